//! Confirms a miss with the new owners of a vnode that moves.
//!
//! A change of members may end without old owners that are silent. If those are only partitioned, they still answer by the old record.
//! A hit needs a quorum of the new owners anyway, who would refuse its fence. A miss has to ask them, or it could hide a later write.

use super::{Driver, Stage};
use crate::{
    CoordinatorError, Goal, Plan,
    quorum::{Places, each_place},
};
use shoal_membership::hooks::sometimes;
use shoal_node_replica::{Done, Outcomes, ReplicaRequest};
use shoal_proto::types::{Consistency, Owners, Phase, Refusal, ReplicaAnswer, ReplicaOp};
use tokio::time::{Instant, timeout};

/// Why the new owners have not confirmed a fence.
enum Unconfirmed {
    Stale(Refusal),
    Unavailable,
    TimedOut,
}

impl Driver<'_, '_> {
    /// Concludes a read that has found nothing on the owners that have `answered`, once a quorum of the new owners accepts its fence.
    #[cold]
    pub(super) fn confirm_miss(&mut self, answered: Places) {
        let (view, vnode, level) = (self.view().clone(), self.request.vnode, self.read_level());
        let plan =
            Plan::of_vnode(&view, vnode, level).ok().filter(|it| it.stamp.phase == Phase::WriteBothReadOld);
        let Some(new) = plan.and_then(|plan| plan.counterparts) else { return self.conclude_read() };
        let confirmed: Owners = each_place(answered).map(|place| view.owners(vnode)[place]).collect();
        let mut goal = Goal::default();
        goal.require(&new, Consistency::Quorum.required(new.len()));
        if goal.is_met(|owner| confirmed.contains(&owner)) {
            return self.conclude_read();
        }
        sometimes("miss confirmed by new owners");
        let (outcomes, deadline) = (Outcomes::default(), self.deadline());
        for owner in new.iter().copied().filter(|owner| !confirmed.contains(owner)) {
            let (op, done) =
                (ReplicaOp::ReadVersion { key: self.owned_key() }, Done::new(outcomes.of(owner)));
            let request = ReplicaRequest { stamp: view.stamp(vnode), op, deadline, done };
            self.batch.coordinator.replicas.submit(&view, owner, request);
        }
        let found = self.found();
        self.enter(Stage::Busy);
        self.on_output(count(goal, confirmed, outcomes, deadline), move |driver, result| {
            let required = level.required(view.owners(vnode).len()) as u8;
            let error: CoordinatorError = match result {
                Ok(()) => return driver.after_owners(found),
                Err(Unconfirmed::Stale(refusal)) => {
                    driver.batch.coordinator.replicas.local.learn(&view, vnode, refusal);
                    if driver.is_outdated() {
                        return driver.restart_read();
                    }
                    driver.unavailable(level, usize::from(required - 1), false)
                }
                Err(Unconfirmed::Unavailable) => driver.unavailable(level, usize::from(required - 1), false),
                Err(Unconfirmed::TimedOut) => driver.timed_out(level, (required, required - 1), false),
            };
            driver.fail_read(error);
        });
    }
}

/// Adds the owners that accept the fence to those that have `confirmed` it, until they meet the `goal` or no longer can.
async fn count(
    goal: Goal,
    mut confirmed: Owners,
    mut outcomes: Outcomes,
    deadline: Instant,
) -> Result<(), Unconfirmed> {
    let mut failed = Owners::new();
    while !goal.is_met(|owner| confirmed.contains(&owner)) {
        if !goal.is_met(|owner| !failed.contains(&owner)) {
            return Err(Unconfirmed::Unavailable);
        }
        let next = timeout(deadline.saturating_duration_since(Instant::now()), outcomes.next());
        match next.await.map_err(|_| Unconfirmed::TimedOut)? {
            // An owner with an older record has not adopted a later one either.
            (owner, Ok(ReplicaAnswer::Read(_) | ReplicaAnswer::Refused(Refusal::Behind { .. }))) => {
                confirmed.push(owner);
            }
            (_, Ok(ReplicaAnswer::Refused(refusal @ Refusal::StaleStamp { .. }))) => {
                return Err(Unconfirmed::Stale(refusal));
            }
            (owner, _) => failed.push(owner),
        }
    }
    Ok(())
}
