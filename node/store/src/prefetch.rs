//! Fetches the memory of several keys side by side, before a batch reads them.

use crate::{Store, shard::Shard};
use shoal_proto::types::Vnode;

/// Keys whose memory is fetched side by side.
const PREFETCHED_AT_ONCE: usize = 16;

impl Store {
    /// Prefetches the entries of these keys, so that the reads that follow wait for memory once and not once each. It
    /// does nothing for a single key.
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = (Vnode, &'a [u8])>) {
        self.prefetch_hashed(keys.map(|(vnode, key)| (vnode, self.hash_of(key))));
    }

    /// The same for keys whose [hashes](Store::hash_of) are known.
    #[doc(hidden)]
    pub fn prefetch_hashed(&self, mut keys: impl Iterator<Item = (Vnode, u64)>) {
        let (mut places, mut count) = ([(Vnode(0), 0); PREFETCHED_AT_ONCE], PREFETCHED_AT_ONCE);
        while count == PREFETCHED_AT_ONCE {
            count = 0;
            for key in keys.by_ref().take(PREFETCHED_AT_ONCE) {
                places[count] = key;
                count += 1;
            }
            if count > 1 {
                self.prefetch_together(&places[..count]);
            }
        }
    }

    /// Fetches the watermarks and the digest of a vnode, which every change needs.
    #[doc(hidden)]
    #[inline]
    pub fn prefetch_vnode(&self, vnode: Vnode) {
        self.agreement.digests.prefetch(vnode);
        self.agreement.marks.prefetch(vnode);
    }

    /// Holds the locks of all the shards at once, because the processor overlaps no fetches across a locked instruction. It skips
    /// the shards that another thread holds, so it never waits with a lock.
    fn prefetch_together(&self, places: &[(Vnode, u64)]) {
        let mut locked: [_; PREFETCHED_AT_ONCE] = Default::default();
        for (lock, (_, hash)) in locked.iter_mut().zip(places) {
            *lock = self.shards.try_look(self.shard_number(*hash));
        }
        // A shard is locked for the first of its keys.
        let mut numbers = [usize::MAX; PREFETCHED_AT_ONCE];
        let mut shards: [Option<&Shard>; PREFETCHED_AT_ONCE] = Default::default();
        for (at, (_, hash)) in places.iter().enumerate() {
            numbers[at] = self.shard_number(*hash);
            let first = || numbers.iter().position(|number| *number == numbers[at]);
            shards[at] = locked[at].as_deref().or_else(|| locked[first()?].as_deref());
        }
        let each = || {
            shards.iter().zip(places).filter_map(|(shard, (vnode, hash))| Some(((*shard)?, *vnode, *hash)))
        };
        // Each step reads the memory that the one before has prefetched.
        each().for_each(|(shard, vnode, _)| shard.prefetch_table(vnode));
        each().for_each(|(shard, vnode, hash)| shard.prefetch_cell(vnode, hash));
        let (mut long, mut count) = ([None; PREFETCHED_AT_ONCE], 0);
        for (shard, vnode, hash) in each() {
            if let Some(at) = shard.prefetch_entry(vnode, hash) {
                long[count] = Some((shard, at));
                count += 1;
            }
        }
        long[..count].iter().flatten().for_each(|(shard, at)| shard.prefetch_piece(*at));
    }
}
