//! Values that a client may have removed or replaced while this owner was not heard. The node says which are *in doubt*, and asks the
//! other owners about them. Until it has, a read finds such a value evicted, and a write evicts it.

use crate::{Store, eviction::policy::Spared};
use parking_lot::RwLock;
use shoal_proto::types::{Tag, Version, Vnode};
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// Whether a version of a key with this hash is in doubt. The store calls it under a lock.
pub type InDoubt = Box<dyn Fn(u64, &[u8], &Version) -> bool + Send + Sync>;

/// What is in doubt in each vnode. No other lock is taken under its own.
#[derive(Default)]
pub(crate) struct Doubts {
    has_any: AtomicBool,
    vnodes: RwLock<BTreeMap<Vnode, OfVnode>>,
}

struct OfVnode {
    in_doubt: InDoubt,
    is_shown: bool,
}

impl Doubts {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Relaxed)
    }

    pub(crate) fn cover(&self, vnode: Vnode, hash: u64, key: &[u8], version: &Version) -> bool {
        self.vnodes.read().get(&vnode).is_some_and(|it| (it.in_doubt)(hash, key, version))
    }

    pub(crate) fn hide(&self, vnode: Vnode) -> bool {
        self.vnodes.read().get(&vnode).is_some_and(|it| !it.is_shown)
    }
}

#[doc(hidden)]
impl Store {
    /// Says which values of `vnode` are in doubt from now on. One that the policy spares never is.
    pub fn doubt(&self, vnode: Vnode, in_doubt: Option<InDoubt>) {
        let Doubts { has_any, vnodes } = &self.agreement.doubts;
        let mut vnodes = vnodes.write();
        let is_shown = vnodes.remove(&vnode).is_some_and(|it| it.is_shown);
        vnodes.extend(in_doubt.map(|in_doubt| (vnode, OfVnode { in_doubt, is_shown })));
        has_any.store(!vnodes.is_empty(), Relaxed);
    }

    /// Lets requests find the values in doubt of `vnode`, until it has none. Other owners still cannot fetch them.
    pub fn show_in_doubt(&self, vnode: Vnode) {
        self.agreement.doubts.vnodes.write().entry(vnode).and_modify(|it| it.is_shown = true);
    }

    /// Whether the policy may evict a string of this version. A lock or a collection may be spared all the same.
    #[must_use]
    pub fn may_evict(&self, version: &Version) -> bool {
        match self.layout.policy.spared() {
            Spared::None => true,
            Spared::WithoutExpiry => version.expires_at.is_some(),
            Spared::All => false,
        }
    }

    /// The revision of the value with this hash, and whether that value is in doubt.
    #[must_use]
    pub fn revision(&self, vnode: Vnode, hash: u64) -> Option<(Tag, bool)> {
        self.lock_shard(hash).revision(vnode, hash)
    }

    /// Evicts the value with this hash, if it is still in doubt.
    pub fn evict_in_doubt(&self, vnode: Vnode, hash: u64) {
        self.lock_shard(hash).evict_in_doubt(vnode, hash);
    }

    /// How many values it has evicted because they were in doubt.
    #[must_use]
    pub fn evicted_in_doubt(&self) -> u64 {
        self.totals().all.evicted_in_doubt
    }

    /// The newest change whose tombstone or eviction record was dropped for room, before all owners had it.
    #[must_use]
    pub fn newest_forgotten(&self) -> Option<Tag> {
        self.totals().newest_forgotten
    }
}
