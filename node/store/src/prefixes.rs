//! Measures the values under some key prefixes, for quotas.

use super::{Store, arena::Loc, entries::Entries, record};
use bytes::Bytes;
use shoal_proto::types::{Keyspace, Vnode};
use std::sync::{
    Arc,
    atomic::{
        AtomicU64,
        Ordering::{self, Relaxed},
    },
};

/// About how many entries one step of the first count visits.
const COUNTED_AT_ONCE: usize = 1024;

/// One shard's part in measuring the prefixes. It counts each vnode once, and follows its changes from then on.
#[derive(Clone, Default)]
pub(super) struct PrefixBytes {
    prefixes: Arc<[Bytes]>,
    /// The bytes of all shards: a row for each vnode, with a cell for each prefix.
    bytes: Arc<[AtomicU64]>,
    /// The vnodes below this one are counted.
    counted: u16,
}

impl PrefixBytes {
    /// Call it after storing an entry.
    #[inline]
    pub(super) fn add(&mut self, entries: &Entries, at: Loc) {
        if self.counted > 0 {
            self.change(entries, at, AtomicU64::fetch_add);
        }
    }

    /// Call it before removing an entry.
    #[inline]
    pub(super) fn remove(&mut self, entries: &Entries, at: Loc) {
        if self.counted > 0 {
            self.change(entries, at, AtomicU64::fetch_sub);
        }
    }

    #[cold]
    fn change(&mut self, entries: &Entries, at: Loc, by: fn(&AtomicU64, u64, Ordering) -> u64) {
        if record::is_value(entries.head(at)) && entries.vnode(at).0 < self.counted {
            let name = Keyspace::name_of(entries.key_start(at));
            let row = &self.bytes[usize::from(entries.vnode(at).0) * self.prefixes.len()..];
            for (_, bytes) in self.prefixes.iter().zip(row).filter(|(prefix, _)| name.starts_with(prefix)) {
                by(bytes, entries.weight(at), Relaxed);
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
        let cells = usize::from(self.layout.vnodes) * prefixes.len();
        let bytes: Arc<[_]> = (0..cells).map(|_| AtomicU64::new(0)).collect();
        self.next_measured.store(0, Relaxed);
        for mut shard in self.shards.lock_each() {
            shard.prefixes = PrefixBytes { prefixes: prefixes.clone(), bytes: bytes.clone(), counted: 0 };
        }
    }

    /// Takes one short step of the first count. Returns false if none was left.
    #[doc(hidden)]
    pub fn count_prefixes(&self) -> bool {
        let number = self.next_measured.load(Relaxed);
        if number < self.shards.len() && !self.shards.lock(number).count_prefixes(self.layout.vnodes) {
            self.next_measured.store(number + 1, Relaxed);
        }
        number < self.shards.len()
    }

    /// The bytes charged for the values of `vnodes` under each measured prefix, in all keyspaces together.
    #[doc(hidden)]
    pub fn prefix_bytes(&self, vnodes: &[Vnode]) -> Vec<u64> {
        let PrefixBytes { prefixes, bytes, .. } = self.shards.look(0).prefixes.clone();
        let cell = |vnode: &Vnode, prefix| bytes.get(usize::from(vnode.0) * prefixes.len() + prefix);
        let cells = |prefix: usize| vnodes.iter().filter_map(move |vnode| cell(vnode, prefix));
        let sum = |prefix| cells(prefix).map(|it: &AtomicU64| it.load(Relaxed) as i64).sum::<i64>();
        (0..prefixes.len()).map(|prefix| sum(prefix).try_into().unwrap_or(0)).collect()
    }
}
