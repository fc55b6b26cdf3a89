//! Whether two owners hold the same under a key, told by one number each. Coordinators of older releases ask this.
//!
//! The number covers the version and the stamp ([`Fence::digest`]), so owners with the same number would have answered a read
//! under one stamp, and alike. How far owners have come to agree need not be compared: who still holds a version has not
//! forgotten that it was deleted.

use super::{LocalReplica, ValueInfo, ValueReader};
use crate::limits;
use shoal_membership::ClusterView;
use shoal_proto::types::{Fence, KeyDigests, Refusal, UnixMillis, Version, Vnode};

impl LocalReplica {
    /// Shows `look` the value of a key where it lies, and tells its version and digest, for other owners to be asked whether they
    /// hold the same. `None` if there is no value that is to be shown so; then nothing counts as read.
    pub fn show_with_digest(
        &self,
        view: &ClusterView,
        (vnode, stamp): (Vnode, &Fence),
        key: &[u8],
        now: UnixMillis,
        look: ValueReader<'_>,
    ) -> Option<(Version, u64)> {
        let mut held = None;
        self.show(view, vnode, key, now, |seen| {
            let version = seen.version();
            if !seen.is_string() || !self.vouches_for(vnode, &version) {
                return false;
            }
            held = Some((version, stamp.digest(&version, seed(view))));
            look(ValueInfo::of(seen), &mut seen.value());
            true
        });
        held
    }

    /// Says of each key whether this node votes and holds the same as who asks.
    pub(super) fn compare(&self, asked: &KeyDigests) -> Result<Vec<bool>, Refusal> {
        if asked.len() > limits::DIGESTS {
            return Err(Refusal::Invalid(format!("more than {} digests", limits::DIGESTS)));
        }
        if !self.time.is_trusted() {
            return Err(Refusal::Starting);
        }
        let (view, now) = (self.cluster.view(), self.now());
        self.share_seed(&view);
        self.prefetch(&view, asked.iter().map(|(key, _)| key));
        Ok(asked.iter().map(|(key, digest)| self.holds(&view, key, digest, now)).collect())
    }

    fn holds(&self, view: &ClusterView, key: &[u8], digest: u64, now: UnixMillis) -> bool {
        let Some((vnode, stamp)) = view.stamp_of(key) else { return false };
        view.my_index().is_some_and(|me| view.owners(vnode).contains(&me))
            && self.show(view, vnode, key, now, |seen| {
                let version = seen.version();
                stamp.digest(&version, seed(view)) == digest && self.vouches_for(vnode, &version)
            })
    }

    /// Equal copies of an edit prove that it is decided only if their owners have accepted it.
    #[inline]
    pub(super) fn vouches_for(&self, vnode: Vnode, version: &Version) -> bool {
        version.local_ballot().is_none() || self.has_accepted(vnode, version)
    }
}

/// The seed of all digests in the cluster.
pub(super) fn seed(view: &ClusterView) -> u64 {
    view.record().map_or(0, |record| record.settings().hash_seed)
}
