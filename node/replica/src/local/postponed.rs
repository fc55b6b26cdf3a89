//! Postpones the answer to an operation that needs a disk, to load values from flash or to save a vote or a ring record, or that
//! takes several steps.

use crate::{Done, LocalReplica};
use shoal_membership::StateError;
use shoal_node_base::limits;
use shoal_proto::types::{Fence, Refusal, ReplicaAnswer, ReplicaOp, RingVote, Vnode};
use shoal_store::{List, Loads};
use std::sync::Arc;
use tokio::task::yield_now;

/// What waits for a disk, or for its next step.
pub(crate) enum Postponed {
    /// An operation that runs again once its values are loaded. That does no harm.
    Loading { stamp: Option<Fence>, op: ReplicaOp, loads: Loads },
    /// An answer that must not be given while the ledger might forget it.
    Saving(ReplicaAnswer),
    /// A page of a list whose walk goes on after other tasks have had their turn.
    Listing { stamp: Option<Fence>, vnode: Vnode, list: List },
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
        let answer = self.run(stamp, op, &mut loads)?;
        match again.filter(|_| !loads.is_complete()) {
            Some(op) => Err(Box::new(Postponed::Loading { stamp: stamp.cloned(), op, loads })),
            None if is_binding && !self.ring.is_saved() => Err(Box::new(Postponed::Saving(answer))),
            None => Ok(answer),
        }
    }

    /// Gives `done` the answer to a postponed operation.
    pub(crate) fn finish(self: &Arc<Self>, postponed: Box<Postponed>, done: Done) {
        let local = self.clone();
        tokio::spawn(async move { done.call(Ok(local.wait_for(postponed).await)) });
    }

    pub(crate) async fn wait_for(&self, mut postponed: Box<Postponed>) -> ReplicaAnswer {
        loop {
            postponed = match *postponed {
                Postponed::Loading { stamp, op, mut loads } => {
                    return self.load_and_run(stamp, op, &mut loads).await;
                }
                Postponed::Saving(answer) => return if_saved(answer, self.ring.saved().await),
                Postponed::Listing { stamp, vnode, list } => {
                    yield_now().await;
                    match self.repair_source().list_on(stamp.as_ref(), vnode, list) {
                        Ok(answer) => return answer,
                        Err(postponed) => postponed,
                    }
                }
            }
        }
    }

    pub(super) fn finish_blocking(&self, mut postponed: Postponed) -> ReplicaAnswer {
        loop {
            postponed = match postponed {
                Postponed::Loading { .. } => return ReplicaAnswer::Refused(Refusal::Overloaded),
                Postponed::Saving(answer) => return if_saved(answer, self.ring.save()),
                Postponed::Listing { stamp, vnode, list } => {
                    match self.repair_source().list_on(stamp.as_ref(), vnode, list) {
                        Ok(answer) => return answer,
                        Err(postponed) => *postponed,
                    }
                }
            }
        }
    }

    async fn load_and_run(&self, stamp: Option<Fence>, op: ReplicaOp, loads: &mut Loads) -> ReplicaAnswer {
        // Further values may have moved to flash meanwhile.
        for _ in 0..limits::FLASH_LOADS {
            self.store.load(loads).await;
            if let Ok(answer) = self.run(stamp.as_ref(), op.clone(), loads)
                && loads.is_complete()
            {
                return answer;
            }
        }
        ReplicaAnswer::Refused(Refusal::Overloaded)
    }
}

fn reads_values(op: &ReplicaOp) -> bool {
    use ReplicaOp::{Fetch, Peek, Prepare, Read, RebuildPull};
    matches!(op, Read { .. } | Peek { .. } | Prepare(_) | Fetch { .. } | RebuildPull { .. })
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

#[cfg(test)]
mod tests {
    use super::*;

    use shoal_proto::types::{Cause, Entry, Key, Listing, Tag, UnixMillis, Value};

    #[tokio::test]
    async fn a_list_with_a_long_walk_takes_several_steps_and_gives_one_whole_page() {
        let (now, vnode, tag) = (UnixMillis(1_000), Vnode(0), |bits| Tag::from_bits(bits).unwrap());
        let replica = crate::testing::replica(16 << 20, now);
        let view = replica.cluster.view();
        replica.share_seed(&view);
        for number in 0..20_000 {
            let entry =
                Entry::live(tag(if number < 10 { 30 } else { 10 }), 0, None, Value::new("v").unwrap());
            replica.store.put(vnode, &Key::new(number.to_string()).unwrap(), entry, Cause::User, now);
        }
        let op = ReplicaOp::List(Listing {
            vnode,
            above: Some(tag(20)),
            through: tag(40),
            after: None,
            limit: 100,
        });
        let stamp = view.stamp(vnode);
        let Err(postponed) = replica.try_handle(stamp.as_ref(), op.clone()) else {
            panic!("it took one step")
        };
        for answer in [replica.wait_for(postponed).await, replica.handle(stamp.as_ref(), op)] {
            assert!(matches!(answer, ReplicaAnswer::Listed { page, more: false } if page.len() == 10));
        }
    }
}
