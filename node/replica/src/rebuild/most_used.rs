//! Picks the most used keys of a vnode, which a rebuild copies first.

use crate::copying::RepairSource;
use shoal_node_base::limits;
use shoal_proto::types::{Key, UnixMillis, Vnode};
use shoal_store::Held;
use std::cmp::Reverse;

/// A warm-up takes at most one entry in so many, and no large value, because the full copy sends them again.
const SHARE: usize = 10;
/// The first use of a key is its write.
const LEAST_USES: u8 = 2;

impl RepairSource<'_> {
    /// Like [`Store::scan`](shoal_store::Store::scan), but copies only the most used entries. It also tells how many it has examined.
    pub(super) fn scan_popular(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Held)>, Option<u64>, usize) {
        let hashes = self.store.hashes(vnode, after, limits::WARM_UP_SAMPLE);
        let popular = most_used(&hashes, &self.store.uses_of(hashes.iter().copied()));
        let (mut entries, fetched) = self.store.fetch_held(vnode, &popular, max_bytes, now);
        entries.retain(|(_, held)| held.value_size() <= limits::BULK_BYTES);
        let next = if fetched < popular.len() {
            popular[..fetched].last()
        } else {
            hashes.get(limits::WARM_UP_SAMPLE - 1)
        };
        (entries, next.copied(), hashes.len())
    }
}

/// The hashes of the most used keys, ascending. A range of hashes is a fair sample of the keys.
fn most_used(hashes: &[u64], uses: &[u8]) -> Vec<u64> {
    let mut counted: Vec<_> = hashes.iter().zip(uses).filter(|(_, uses)| **uses >= LEAST_USES).collect();
    counted.sort_by_key(|(_, uses)| Reverse(**uses));
    counted.truncate(hashes.len() / SHARE);
    counted.sort_unstable();
    counted.into_iter().map(|(hash, _)| *hash).collect()
}
