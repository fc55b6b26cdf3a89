//! Use counts and times of reads, by the hashes of keys. Nothing here copies a key or a value.

use crate::Store;
use shoal_proto::types::UnixMillis;

/// How many use counts are prefetched and read under one lock.
const TOGETHER: usize = 32;

impl Store {
    /// Whether the eviction policy counts uses.
    #[doc(hidden)]
    pub fn counts_uses(&self) -> bool {
        self.lock_shard(0).uses(0).is_some()
    }

    /// The use count of each; none at all unless the store [counts uses](Self::counts_uses).
    #[doc(hidden)]
    pub fn uses_of(&self, hashes: impl Iterator<Item = u64>) -> Vec<u8> {
        let hashes = Vec::from_iter(hashes);
        let mut uses = Vec::with_capacity(hashes.len());
        // Hashes mostly ascend, so neighbours share a shard.
        let by_shard = hashes.chunk_by(|one, next| self.shard_number(*one) == self.shard_number(*next));
        for together in by_shard.flat_map(|of_shard| of_shard.chunks(TOGETHER)) {
            let shard = self.lock_shard(together[0]);
            together.iter().for_each(|hash| shard.prefetch_uses(*hash));
            uses.extend(
                together.iter().map_while(|hash| Some(shard.uses(*hash)?.try_into().unwrap_or(u8::MAX))),
            );
        }
        uses
    }

    /// When `key` was last read, to the second. It may name a later read of another key, which calls make rarer from now on.
    #[doc(hidden)]
    pub fn last_read(&self, key: &[u8]) -> UnixMillis {
        let hash = self.hash_of(key);
        self.lock_shard(hash).last_read(hash)
    }
}
