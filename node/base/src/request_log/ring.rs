//! The latest entries of one kind.
//!
//! Once it has been filled within a tenth of a second, it takes only new records of size or duration until the next tenth. Further
//! entries would push each other out before anybody could read them.

use super::Entry;
use crate::limits;
use parking_lot::Mutex;
use shoal_proto::types::UnixMillis;
use std::{
    collections::VecDeque,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

const WINDOW_MS: u64 = 100;
/// `LATENCY` tells whole milliseconds, so only those make a record.
const RECORD_STEP: u64 = 1_000;

#[derive(Debug, Default)]
pub struct Ring {
    kept: Mutex<Kept>,
    /// The last window in which it was filled, and the amount that it takes all the same.
    full_window: AtomicU64,
    next_record: AtomicU64,
}

#[derive(Debug, Default)]
struct Kept {
    /// The latest first.
    entries: VecDeque<Entry>,
    next_number: u64,
    window: u64,
    /// Of the entries of that window.
    count: usize,
    largest: u64,
}

impl Ring {
    #[inline]
    pub(super) fn takes(&self, now: UnixMillis, amount: u64) -> bool {
        now.0 / WINDOW_MS != self.full_window.load(Relaxed) || amount >= self.next_record.load(Relaxed)
    }

    pub fn push(&self, at: UnixMillis, amount: u64, entry: Entry) {
        let (kept, window) = (&mut *self.kept.lock(), at.0 / WINDOW_MS);
        kept.entries.truncate(limits::SLOW_COMMANDS - 1);
        kept.entries.push_front(Entry { number: kept.next_number, at, amount, ..entry });
        kept.next_number += 1;
        if kept.window != window {
            (kept.window, kept.count, kept.largest) = (window, 0, 0);
        }
        (kept.count, kept.largest) = (kept.count + 1, kept.largest.max(amount));
        if kept.count >= limits::SLOW_COMMANDS {
            self.next_record.store((kept.largest + 1).next_multiple_of(RECORD_STEP), Relaxed);
            self.full_window.store(window, Relaxed);
        }
    }

    /// The latest first, at most `count`.
    pub fn last(&self, count: usize) -> Vec<Entry> {
        self.kept.lock().entries.iter().take(count).cloned().collect()
    }

    pub fn len(&self) -> usize {
        self.kept.lock().entries.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Forgets all entries. Their numbers go on.
    pub fn reset(&self) {
        let kept = &mut *self.kept.lock();
        *kept = Kept { next_number: kept.next_number, ..Kept::default() };
        self.next_record.store(0, Relaxed);
    }
}
