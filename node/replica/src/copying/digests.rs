//! Whether two owners hold the same under a key, told by one number each. No node asks this, but released
//! programs may, through `LocalReplica`.
//!
//! The number covers the version and the stamp ([`digest`](shoal_proto::types::Fence::digest)), so owners with the same number would have answered a read
//! under one stamp, and alike. How far owners have come to agree need not be compared: who still holds a version has not
//! forgotten that it was deleted.

use super::RepairSource;
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_proto::types::{KeyDigests, Refusal, UnixMillis};

impl RepairSource<'_> {
    /// Says of each key whether this node votes and holds the same as who asks.
    pub(crate) fn compare_digests(&self, asked: &KeyDigests) -> Result<Vec<bool>, Refusal> {
        if asked.len() > limits::DIGESTS {
            return Err(Refusal::Invalid(format!("more than {} digests", limits::DIGESTS)));
        }
        if !self.local.time.is_trusted() {
            return Err(Refusal::Starting);
        }
        let (view, now) = (self.cluster.view(), self.local.now());
        self.local.share_seed(&view);
        self.local.prefetch(&view, asked.iter().map(|(key, _)| key));
        Ok(asked.iter().map(|(key, digest)| self.holds(&view, key, digest, now)).collect())
    }

    fn holds(&self, view: &ClusterView, key: &[u8], digest: u64, now: UnixMillis) -> bool {
        let Some((vnode, stamp)) = view.stamp_of(key) else { return false };
        view.my_index().is_some_and(|me| view.owners(vnode).contains(&me))
            && self.local.show(view, vnode, key, now, |seen| {
                let version = seen.version();
                stamp.digest(&version, seed(view)) == digest
                    && self.local.acceptor().vouches_for(vnode, &version)
            })
    }
}

/// The seed of all digests in the cluster.
pub(crate) fn seed(view: &ClusterView) -> u64 {
    view.record().map_or(0, |record| record.settings().hash_seed)
}
