//! The repair within a read: its answer waits until a quorum holds the newest version.

use crate::{
    CoordinatorError,
    quorum::{
        Places,
        batch::{Driver, Found, Stage, writes::Writing},
        mutants,
        read::{Mode, Read},
        write::{Failure, Quorums},
    },
};
use shoal_membership::hooks::sometimes;
use shoal_peer::batch::Change;
use shoal_proto::types::Consistency;

impl Driver<'_, '_> {
    /// Spreads a version that stands on too few owners to be sure of. A later read could miss it.
    pub(crate) fn repair(&mut self, holders: Places, lagging: Places) {
        let goal = self.plan().and_then(|(at, plan)| plan.spread_goal(&at(holders), &at(lagging)));
        let (Some(goal), Stage::Reading(read)) = (goal, &self.request.stage) else {
            return self.conclude_read();
        };
        let (read, found) = (read.clone(), self.found());
        // A brief answer has the bytes of a string, but not the mark of a lock.
        let found =
            if found.version.is_some_and(|it| it.may_be_lock()) { found } else { self.with_value(found) };
        let Some(winner) = found.entry() else { return self.read(Mode::Detailed) };
        // Made in any case, since the answer depends on it; less is left for what does not.
        let _ = self.batch.coordinator.may_add();
        let quorums = Quorums::of(&goal, &self.view().holders(self.request.vnode));
        // Answers do not tell how the value was written. A read above ONE relies on a quorum from now on, as such a write does.
        let change =
            Change::Entry(mutants::repaired(winner).with_quorum_mark(self.request.level != Consistency::One));
        self.spread(Writing::of_repair(self.owned_key(), change, quorums, (read, found)));
    }

    /// Goes on once the repair has ended. It has timed out if it has no `result`.
    pub(crate) fn after_repair(&mut self, (read, found): (Read, Found), result: Option<Result<(), Failure>>) {
        let level = self.read_level();
        if let Some(Ok(())) = result {
            sometimes("blocking repair");
            self.batch.crash_point = Some("repaired, not answered");
            self.batch.coordinator.metrics.read_repairs.inc(level);
            return self.after_owners(Found { repaired: true, is_agreed: false, ..found });
        }
        sometimes("repair failed");
        let lacked_room = matches!(result, Some(Err(Failure::Full { .. })));
        match (result, read.without_repair(lacked_room)) {
            (Some(_), Some(mode)) => self.read(mode),
            (Some(_), None) if lacked_room => self.fail_read(CoordinatorError::Full { maybe: false }),
            (Some(_), None) => self.fail_read(self.unavailable(level, read.holders().into(), false)),
            (None, _) => self.fail_read(self.timed_out(level, (read.terms.required, read.answered()), false)),
        }
    }
}
