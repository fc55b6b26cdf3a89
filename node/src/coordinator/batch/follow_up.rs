//! Writes that an owner did not simply store. This goes on after the client has its answer.

use crate::{
    coordinator::{Hints, write::Delivery},
    replica::{ReplicaError, Replicas},
    runtime_config::RuntimeConfig,
};
use shoal_membership::hooks::sometimes;
use shoal_peer::{Resend, batch::Answer};
use shoal_proto::types::{Cause, Entry, Key, NodeId, WriteAnswer};
use std::sync::Arc;
use tokio::time::Instant;

/// Leaves a hint for an owner that is out of reach, and sends a write apart to one that has more to say.
pub(in crate::coordinator) struct FollowUp {
    pub(in crate::coordinator) replicas: Replicas,
    pub(in crate::coordinator) hints: Arc<Hints>,
    pub(in crate::coordinator) live: Arc<RuntimeConfig>,
}

impl Resend for FollowUp {
    fn follow_up(&self, owner: &NodeId, key: Key, entry: Entry, outcome: Result<Answer<'_>, ReplicaError>) {
        match outcome {
            Ok(Answer::Written(WriteAnswer { superseded_by: Some(version), .. })) => {
                sometimes("superseded");
                self.replicas.local.clock.observe(version.stamp());
            }
            Ok(_) => self.send_apart(owner, key, entry),
            Err(_) => drop(self.hints.store(owner, &key, &entry)),
        }
    }
}

impl FollowUp {
    /// Nobody counts the answer, so the newest view serves.
    fn send_apart(&self, node: &NodeId, key: Key, entry: Entry) {
        let view = self.replicas.local.cluster.view();
        let owner = view.record().and_then(|record| record.index_of(node));
        let Some((owner, (vnode, stamp))) = owner.zip(view.stamp_of(key.as_bytes())) else { return };
        sometimes("write sent once more by itself");
        let (replicas, hints) = (self.replicas.clone(), self.hints.clone());
        let (cause, deadline, tell) = (Cause::User, Instant::now() + self.live.patience(None), |_| ());
        Delivery { replicas, hints, view, vnode, owner, key, entry, cause, deadline, tell }.send(stamp, true);
    }
}
