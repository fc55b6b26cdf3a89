//! Postpones the answer to an operation that needs a disk: to load values from flash, or to save a vote or a ring record.

use super::{Done, LocalReplica};
use crate::{limits, store::Loads};
use shoal_membership::StateError;
use shoal_proto::types::{Fence, Refusal, ReplicaAnswer, ReplicaOp, RingVote};
use std::sync::Arc;

/// What waits for a disk.
pub(crate) enum Postponed {
    /// An operation that runs again once its values are loaded. That does no harm.
    Loading { stamp: Option<Fence>, op: ReplicaOp, loads: Loads },
    /// An answer that must not be given while the ledger might forget it.
    Saving(ReplicaAnswer),
}

impl LocalReplica {
    /// As [`LocalReplica::handle`], unless the operation has to wait.
    pub(crate) fn try_handle(
        &self,
        stamp: Option<&Fence>,
        op: ReplicaOp,
    ) -> Result<ReplicaAnswer, Box<Postponed>> {
        let (again, mut loads) =
            ((self.store.has_flash() && reads_values(&op)).then(|| op.clone()), Loads::default());
        let is_binding = is_binding(&op);
        let answer = self.run(stamp, op, &mut loads);
        match again.filter(|_| !loads.is_complete()) {
            Some(op) => Err(Box::new(Postponed::Loading { stamp: stamp.cloned(), op, loads })),
            None if is_binding && !self.ring.is_saved() => Err(Box::new(Postponed::Saving(answer))),
            None => Ok(answer),
        }
    }

    /// Gives `done` the answer to a postponed operation.
    pub(crate) fn finish(self: &Arc<Self>, postponed: Box<Postponed>, done: Done) {
        let local = self.clone();
        tokio::spawn(async move { done.call(Ok(local.wait_for_disk(postponed).await)) });
    }

    pub(super) async fn wait_for_disk(&self, postponed: Box<Postponed>) -> ReplicaAnswer {
        match *postponed {
            Postponed::Loading { stamp, op, mut loads } => self.load_and_run(stamp, op, &mut loads).await,
            Postponed::Saving(answer) => if_saved(answer, self.ring.saved().await),
        }
    }

    pub(super) fn finish_blocking(&self, postponed: Postponed) -> ReplicaAnswer {
        match postponed {
            Postponed::Loading { .. } => ReplicaAnswer::Refused(Refusal::Overloaded),
            Postponed::Saving(answer) => if_saved(answer, self.ring.save()),
        }
    }

    async fn load_and_run(&self, stamp: Option<Fence>, op: ReplicaOp, loads: &mut Loads) -> ReplicaAnswer {
        // Further values may have moved to flash meanwhile.
        for _ in 0..limits::FLASH_LOADS {
            self.store.load(loads).await;
            let answer = self.run(stamp.as_ref(), op.clone(), loads);
            if loads.is_complete() {
                return answer;
            }
        }
        ReplicaAnswer::Refused(Refusal::Overloaded)
    }
}

fn reads_values(op: &ReplicaOp) -> bool {
    use ReplicaOp::{Fetch, Prepare, Read, RebuildPull};
    matches!(op, Read { .. } | Prepare(_) | Fetch { .. } | RebuildPull { .. })
}

/// Whether others rely on this node to remember its answer through a crash.
fn is_binding(op: &ReplicaOp) -> bool {
    use ReplicaOp::{RingAccept, RingLearn, RingPrepare};
    matches!(op, RingPrepare { .. } | RingAccept { .. } | RingLearn(_))
}

fn if_saved(answer: ReplicaAnswer, saved: Result<(), StateError>) -> ReplicaAnswer {
    match (saved, answer) {
        (Ok(()), answer) => answer,
        (Err(error), ReplicaAnswer::RingVote(_)) => {
            ReplicaAnswer::RingVote(RingVote::Refused(error.to_string()))
        }
        (Err(error), _) => ReplicaAnswer::Refused(Refusal::Invalid(error.to_string())),
    }
}
