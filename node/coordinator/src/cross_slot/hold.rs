//! Takes and releases the hold of one key.
//!
//! Compare-and-set alone never succeeds on a busy key. A hold lives only in the owners' memory and ends by itself, so a dead
//! coordinator leaves nothing to clean up.
//!
//! **Rejected:** taking the source first, or parking it under a third key. A coordinator that dies would leave the value under
//! neither name.
//!
//! **Cost:** atomic operations on these keys wait for about four rounds, and for half of the timeout if the coordinator dies.

use super::gate::{self, HOLD, UNHOLD};
use crate::{Coordinator, atomic::leaders};
use shoal_membership::ClusterView;
use shoal_node_replica::{Done, Forwarded, Outcomes, ReplicaRequest};
use shoal_proto::types::{Key, OperationNumber, Owners, Program, ReplicaOp};
use std::sync::Arc;
use tokio::time::{Instant, timeout};

/// Releases its key when dropped.
pub(super) struct Hold<'a> {
    coordinator: &'a Coordinator,
    view: Arc<ClusterView>,
    pub(super) key: &'a Key,
    number: OperationNumber,
    /// The owners that were asked.
    owners: Owners,
}

impl<'a> Hold<'a> {
    /// Holds `key` for half of the time until `deadline`, so that delayed writers outlast a coordinator that dies. `None` if its
    /// leader is silent.
    pub(super) async fn take(coordinator: &'a Coordinator, key: &'a Key, deadline: Instant) -> Option<Self> {
        let view = coordinator.cluster.view();
        let mut owners = leaders(&coordinator.replicas, &view, view.vnode_of(key.as_bytes())?);
        owners.retain(|owner| coordinator.replicas.can_ask(&view, *owner));
        let (leader, others) = owners.split_first()?;
        let number = coordinator.numbering(&view, coordinator.now()).of(None).ok()?;
        let mut hold = Self { coordinator, view, key, number, owners: Owners::from_slice(&[*leader]) };
        let half = || deadline.saturating_duration_since(Instant::now()) / 2;
        let (mut outcomes, until) = (Outcomes::default(), deadline - half());
        hold.send(*leader, HOLD, until, Done::new(outcomes.of(*leader)));
        if timeout(half() / 2, outcomes.next()).await.ok()?.1 != Ok(gate::done()) {
            return None;
        }
        // Writers turn to the other owners when the leader keeps them waiting.
        others.iter().for_each(|owner| hold.send(*owner, HOLD, until, Done::new(drop)));
        hold.owners = owners;
        Some(hold)
    }

    fn send(&self, owner: u16, name: &'static str, deadline: Instant, done: Done) {
        let (program, number) = (Arc::new(Program::on(self.key.clone(), name, [])), self.number);
        if self.view.my_index() == Some(owner) {
            return self.coordinator.leader().lead(Forwarded {
                is_at_one: false,
                program,
                number,
                origin: None,
                deadline,
                done,
            });
        }
        let request = ReplicaRequest { stamp: None, op: ReplicaOp::Perform(program, number), deadline, done };
        self.coordinator.replicas.submit(&self.view, owner, request);
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        let deadline = self.coordinator.deadline(&Default::default());
        self.owners.iter().for_each(|owner| self.send(*owner, UNHOLD, deadline, Done::new(drop)));
    }
}
