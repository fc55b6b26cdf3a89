//! What only the programs of earlier releases call. Nothing else in the node uses it.

use crate::{LocalReplica, Peers, ValueInfo, ValueReader, digest_seed};
use shoal_membership::ClusterView;
use shoal_proto::types::{Fence, NodeId, UnixMillis, Version, Vnode};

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
            if !seen.is_string() || !self.acceptor().vouches_for(vnode, &version) {
                return false;
            }
            held = Some((version, stamp.digest(&version, digest_seed(view))));
            look(ValueInfo::of(seen), &mut seen.value());
            true
        });
        held
    }
}

impl Peers {
    /// Always `None`: the handshake refuses a peer without atomic operations.
    #[must_use]
    pub fn without_edits(&self) -> Option<NodeId> {
        None
    }
}
