//! Pure: tells a *loss* from an ordinary miss. An application stores a cached value again after a miss. It cannot do that for a session
//! or a token, which is then gone for good.

use shoal_proto::types::Vnode;
use std::collections::VecDeque;

/// The most misses that are watched at once.
const WATCHED: usize = 32;
/// A key that was missed counts as lost once one new value has come for so many that are held.
const VALUES_PER_AWAITED_WRITE: u64 = 16;

#[derive(Default)]
pub(crate) struct Losses {
    /// The vnodes and hashes of keys that were missed, each with the count of writes at which it is lost.
    watched: VecDeque<((Vnode, u64), u64)>,
    writes: u64,
}

impl Losses {
    /// Watches a key that a read has missed in a shard of so many `values`.
    pub(crate) fn watch(&mut self, key: (Vnode, u64), values: u64) {
        if self.watched.len() < WATCHED && self.watched.iter().all(|(other, _)| *other != key) {
            self.watched.push_back((key, self.writes + values / VALUES_PER_AWAITED_WRITE));
        }
    }

    /// Notes the write of a new value. Returns another key that nobody has stored again.
    #[inline]
    pub(crate) fn note_write(&mut self, hash: u64) -> Option<(Vnode, u64)> {
        self.writes += 1;
        self.watched.retain(|((_, other), _)| *other != hash);
        self.watched.pop_front_if(|(_, due)| *due <= self.writes).map(|(key, _)| key)
    }
}
