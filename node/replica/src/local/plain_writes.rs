//! What users have written, as a coordinator sends it over gRPC: many at a time.
//!
//! Only what is as plain as can be: the node believes of the key's owners what the coordinator does, and knows of nothing newer.
//! Everything else comes again by itself, and is told what there is to be said.

use super::owns;
use crate::{LocalReplica, digest_seed};
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_proto::types::{
    Cause, Entry, Fence, Key, PlainWrites, PlainWritesMut, Refusal, UnixMillis, WriteAnswer,
};
use std::sync::Arc;

/// Adds the write of `entry`, planned by `view` under `stamp`. False if it is not as plain as that.
pub fn add_write(
    writes: &mut PlainWritesMut,
    view: &ClusterView,
    stamp: &Fence,
    key: &Key,
    entry: &Entry,
) -> bool {
    writes.push(key, entry, write_digest(view, stamp, entry))
}

/// Tells an owner under which stamp a write was planned.
fn write_digest(view: &ClusterView, stamp: &Fence, entry: &Entry) -> u64 {
    stamp.digest(&entry.rank(), digest_seed(view))
}

impl LocalReplica {
    /// Says of each whether it was taken.
    pub(super) fn write_each(&self, writes: &PlainWrites) -> Result<Vec<bool>, Refusal> {
        if writes.len() > limits::WRITES {
            return Err(Refusal::Invalid(format!("more than {} writes", limits::WRITES)));
        }
        if !self.time.is_trusted() {
            return Err(Refusal::Starting);
        }
        let (view, now) = (self.cluster.view(), self.now());
        self.share_seed(&view);
        let mut each = Vec::with_capacity(writes.len());
        each.extend(writes.iter());
        self.prefetch(&view, each.iter().map(|(key, ..)| key.as_bytes()));
        Ok(each.iter().map(|(key, entry, digest)| self.take(&view, key, entry, *digest, now)).collect())
    }

    fn take(&self, view: &Arc<ClusterView>, key: &Key, entry: &Entry, digest: u64, now: UnixMillis) -> bool {
        let Some((vnode, stamp)) = view.stamp_of(key.as_bytes()) else { return false };
        self.vnodes.misses.note_foreign_write(vnode, now);
        owns(view, vnode)
            && write_digest(view, &stamp, entry) == digest
            && matches!(
                self.write_copy(view, vnode, key, entry, Cause::User, now),
                Ok(WriteAnswer { superseded_by: None, .. })
            )
    }
}
