//! Tells a *loss* from an ordinary miss. An application stores a cached value again after a miss. It cannot do that for a session or a
//! token, which is then gone for good.

use std::collections::VecDeque;

/// The most misses that are watched at once.
const WATCHED: usize = 32;

#[derive(Default)]
pub(super) struct Losses {
    /// The hashes of keys that were missed, each with the count of writes at which it is lost.
    watched: VecDeque<(u64, u64)>,
    writes: u64,
}

impl Losses {
    /// Watches a key that a read has missed for so many `writes`.
    pub(super) fn watch(&mut self, hash: u64, writes: u64) {
        if self.watched.len() < WATCHED && self.watched.iter().all(|(other, _)| *other != hash) {
            self.watched.push_back((hash, self.writes + writes));
        }
    }

    /// Notes the write of a new value. Returns whether another key has turned out to be lost.
    #[inline]
    pub(super) fn note_write(&mut self, hash: u64) -> bool {
        self.writes += 1;
        self.watched.retain(|(other, _)| *other != hash);
        self.watched.pop_front_if(|(_, due)| *due <= self.writes).is_some()
    }
}
