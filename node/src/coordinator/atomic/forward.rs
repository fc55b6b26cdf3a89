//! Sends an operation to the leader of its keys, and repeats it under its number until there is an answer.

use crate::{
    coordinator::{
        Coordinator, CoordinatorError,
        attempt::{Attempt, Ended},
        search::Search,
    },
    replica::{Done, Forwarded, ReplicaError, ReplicaRequest, ReplicaResult, Replicas},
};
use shoal_commands::program;
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::{
    Consistency, Decision, Key, OperationNumber, Owners, Program, Refusal, ReplicaAnswer, ReplicaOp, Setback,
    UnixMillis, Vnode,
};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Another owner takes over from a leader that is silent for one part in so many of the request's time.
const PATIENCE: u32 = 4;
/// The longest pause between two attempts is two to this power in milliseconds.
const BACKOFF_STEPS: u32 = 6;

/// The attempts at one operation.
pub(super) struct Forwarding<'a> {
    pub(super) coordinator: &'a Coordinator,
    pub(super) program: Arc<Program>,
    pub(super) number: OperationNumber,
    /// A client made the number, so this node must keep it.
    pub(super) is_clients: bool,
}

/// What follows an attempt.
enum Next {
    End(Result<Decision, CoordinatorError>),
    SameLeader,
    OtherLeader,
}

/// The owners of a vnode in the order in which they lead: the same on all nodes that agree on who lives.
pub(in crate::coordinator) fn leaders(replicas: &Replicas, view: &ClusterView, vnode: Vnode) -> Owners {
    let mut owners = Owners::from_slice(view.owners(vnode));
    owners.sort_by_key(|owner| !replicas.lives(view, *owner));
    owners
}

impl Forwarding<'_> {
    /// Returns [`Decision::Done`] or [`Decision::Read`]. `key` is one of the program's.
    pub(super) async fn run(mut self, key: &Key, deadline: Instant) -> Result<Decision, CoordinatorError> {
        let Coordinator { replicas, metrics, .. } = self.coordinator;
        let mut search = Search::new(self.coordinator, key, Consistency::Quorum, deadline);
        let (mut passed_over, mut tries) = (Owners::new(), 0);
        loop {
            let attempt = search.attempt()?;
            let mut reachable = leaders(replicas, &attempt.view, attempt.plan.vnode);
            reachable.retain(|owner| replicas.can_ask(&attempt.view, *owner));
            let Some(leader) = reachable.iter().copied().find(|owner| !passed_over.contains(owner)) else {
                let unavailable =
                    |maybe| attempt.plan.unavailable(reachable.len().min(attempt.plan.required - 1), maybe);
                let looked = search.go_on(Ended::<()>::Settled(Err(unavailable(false))), "").await;
                looked.map_err(|_| unavailable(self.may_have_happened()))?;
                passed_over.clear();
                continue;
            };
            let has_successor =
                reachable.iter().any(|owner| *owner != leader && !passed_over.contains(owner));
            let outcome = self.ask(&attempt, leader, has_successor).await;
            let gives_up =
                || (attempt.began + (deadline - attempt.began) / 2..deadline).contains(&Instant::now());
            let pause = match self.judge(outcome, gives_up) {
                Next::End(result) => return result,
                Next::SameLeader => self.pause(tries),
                Next::OtherLeader => {
                    passed_over.push(leader);
                    Duration::ZERO
                }
            };
            if Instant::now() + pause >= deadline {
                return Err(attempt.timed_out(attempt.plan.required, 0, self.may_have_happened()));
            }
            metrics.atomic_retries.inc();
            tries += 1;
            tokio::time::sleep(pause).await;
        }
    }

    async fn ask(&self, attempt: &Attempt<'_>, leader: u16, has_successor: bool) -> ReplicaResult {
        let (tell, told) = oneshot::channel();
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        let (program, number, deadline) = (self.program.clone(), self.number, attempt.deadline);
        let mut patience = deadline.saturating_duration_since(Instant::now());
        if attempt.view.my_index() == Some(leader) {
            self.coordinator.leader().lead(Forwarded { program, number, origin: None, deadline, done });
        } else {
            if has_successor {
                patience = patience.min(deadline.saturating_duration_since(attempt.began) / PATIENCE);
            }
            let request =
                ReplicaRequest { stamp: None, op: ReplicaOp::Perform(program, number), deadline, done };
            self.coordinator.replicas.submit(&attempt.view, leader, request);
        }
        timeout(patience, told).await.ok().and_then(Result::ok).unwrap_or(Err(ReplicaError::Timeout))
    }

    /// `gives_up` says whether the request is in the second half of its time, where another attempt would end in doubt.
    fn judge(&mut self, outcome: ReplicaResult, gives_up: impl Fn() -> bool) -> Next {
        let error = match outcome {
            Ok(ReplicaAnswer::Decision(Decision::TooOld(horizon)))
                if !self.is_clients && !self.number.is_repeat =>
            {
                self.number.issued = UnixMillis(horizon.0 + 1);
                return Next::SameLeader;
            }
            Ok(ReplicaAnswer::Decision(Decision::TooOld(_))) if self.is_clients => {
                CoordinatorError::TooLate { maybe: self.number.is_repeat }
            }
            Ok(ReplicaAnswer::Decision(Decision::TooOld(_))) => self.unknown(),
            Ok(ReplicaAnswer::Decision(Decision::Failed { why, maybe })) => {
                self.number.is_repeat |= maybe;
                match why {
                    Setback::Interrupted => return Next::SameLeader,
                    Setback::Unavailable => return Next::OtherLeader,
                    Setback::Full => CoordinatorError::Full { maybe: self.may_have_happened() },
                    Setback::Reused => {
                        CoordinatorError::Invalid("another operation has used this operation number".into())
                    }
                    Setback::TooLarge if !self.may_have_happened() => super::TOO_LARGE,
                    Setback::TooLarge | Setback::Unknown => self.unknown(),
                }
            }
            Ok(ReplicaAnswer::Decision(decision)) => return Next::End(Ok(decision)),
            // The leader has not begun it, and works off a backlog.
            Ok(ReplicaAnswer::Refused(Refusal::Late)) if !gives_up() => return Next::SameLeader,
            Ok(ReplicaAnswer::Refused(Refusal::Overloaded | Refusal::Late))
            | Err(ReplicaError::Overloaded) => match self.may_have_happened() {
                true => return Next::SameLeader,
                false => CoordinatorError::Overloaded("too many atomic operations wait for their leader"),
            },
            Ok(ReplicaAnswer::Refused(Refusal::Invalid(why))) if !self.may_have_happened() => {
                CoordinatorError::Invalid(why)
            }
            Err(ReplicaError::Unreachable) => return Next::OtherLeader,
            Ok(_) | Err(ReplicaError::Timeout | ReplicaError::Disconnected) => {
                sometimes("operation repeated at another leader");
                self.number.is_repeat = true;
                return Next::OtherLeader;
            }
        };
        Next::End(Err(error))
    }

    fn may_have_happened(&self) -> bool {
        self.number.is_repeat && !program::is_read_only(&self.program)
    }

    fn unknown(&self) -> CoordinatorError {
        self.coordinator.metrics.atomic_unknown.inc();
        let why = "the owners cannot tell the result of an interrupted operation; it may have taken effect";
        CoordinatorError::Unfinished { why: why.into(), maybe: true }
    }

    /// Grows with the tries and differs between operations, so that two leaders stop outbidding each other.
    fn pause(&self, tries: u32) -> Duration {
        let chance = xxh3_64_with_seed(&self.number.id.to_le_bytes(), tries.into());
        Duration::from_millis(chance % (1 << tries.min(BACKOFF_STEPS)))
    }
}
