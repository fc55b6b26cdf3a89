//! Measures the values under some key prefixes, for quotas.

use super::{Store, arena::Loc, entries::Entries, record};
use bytes::Bytes;
use shoal_proto::types::{Keyspace, Vnode};
use std::sync::Arc;

/// About how many entries one step of the first count visits.
const COUNTED_AT_ONCE: usize = 1024;

/// The bytes under each prefix in one shard. It counts each vnode once, and follows its changes from then on.
#[derive(Default)]
pub(super) struct PrefixBytes {
    prefixes: Arc<[Bytes]>,
    bytes: Vec<u64>,
    /// The vnodes below this one are counted.
    counted: u16,
}

impl PrefixBytes {
    /// Call it after storing an entry.
    #[inline]
    pub(super) fn add(&mut self, entries: &Entries, at: Loc) {
        if self.counted > 0 {
            self.change(entries, at, u64::saturating_add);
        }
    }

    /// Call it before removing an entry.
    #[inline]
    pub(super) fn remove(&mut self, entries: &Entries, at: Loc) {
        if self.counted > 0 {
            self.change(entries, at, u64::saturating_sub);
        }
    }

    #[cold]
    fn change(&mut self, entries: &Entries, at: Loc, by: fn(u64, u64) -> u64) {
        if record::is_value(entries.head(at)) && entries.vnode(at).0 < self.counted {
            let name = Keyspace::name_of(entries.key_start(at));
            for (_, bytes) in
                self.prefixes.iter().zip(&mut self.bytes).filter(|(prefix, _)| name.starts_with(prefix))
            {
                *bytes = by(*bytes, entries.weight(at));
            }
        }
    }

    /// Counts some more vnodes. Returns false if none was left.
    pub(super) fn count(&mut self, entries: &Entries, vnodes: u16) -> bool {
        let mut visited = 0;
        while !self.prefixes.is_empty() && self.counted < vnodes && visited < COUNTED_AT_ONCE {
            self.counted += 1;
            visited += 1;
            for (_, at) in entries.walk(Vnode(self.counted - 1), 0) {
                self.add(entries, at);
                visited += 1;
            }
        }
        visited > 0
    }
}

impl Store {
    /// Measures these prefixes from now on. The numbers are complete once [`Store::count_prefixes`] returns false.
    #[doc(hidden)]
    pub fn measure_prefixes(&self, prefixes: &Arc<[Bytes]>) {
        for shard in &self.shards {
            shard.lock().prefixes =
                PrefixBytes { prefixes: prefixes.clone(), bytes: vec![0; prefixes.len()], counted: 0 };
        }
    }

    /// Takes one short step of the first count. Returns false if none was left.
    #[doc(hidden)]
    pub fn count_prefixes(&self) -> bool {
        self.shards.iter().any(|shard| shard.lock().count_prefixes(self.layout.vnodes))
    }

    /// The bytes charged for the values under each measured prefix, in all keyspaces together.
    #[doc(hidden)]
    pub fn prefix_bytes(&self) -> Vec<u64> {
        let each = self.shards.iter().map(|shard| shard.lock().prefixes.bytes.clone());
        each.reduce(|sums, own| sums.iter().zip(own).map(|(sum, own)| sum + own).collect())
            .unwrap_or_default()
    }
}
