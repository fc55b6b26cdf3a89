//! Postpones an operation that needs values from flash, and runs it again once they are loaded.

use super::{Done, LocalReplica};
use crate::{limits, store::Loads};
use shoal_proto::types::{Fence, Refusal, ReplicaAnswer, ReplicaOp};
use std::sync::Arc;

/// An operation that waits for flash. Running it again does no harm.
pub(crate) struct Postponed {
    stamp: Option<Fence>,
    op: ReplicaOp,
    loads: Loads,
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
        let answer = self.run(stamp, op, &mut loads);
        match again.filter(|_| !loads.is_complete()) {
            Some(op) => Err(Box::new(Postponed { stamp: stamp.cloned(), op, loads })),
            None => Ok(answer),
        }
    }

    /// Gives `done` the answer to a postponed operation.
    pub(crate) fn finish(self: &Arc<Self>, postponed: Box<Postponed>, done: Done) {
        let local = self.clone();
        tokio::spawn(async move { done.call(Ok(local.load_and_run(postponed).await)) });
    }

    pub(super) async fn load_and_run(&self, mut postponed: Box<Postponed>) -> ReplicaAnswer {
        let Postponed { stamp, op, loads } = &mut *postponed;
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
