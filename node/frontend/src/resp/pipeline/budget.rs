use super::Done;
use crate::resp::plan::answer::Answer;
use shoal_node_base::limits;
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

/// The budget while the node's clients hold much memory. Plain reads then wait for their turn, so that their client need not be
/// disconnected. Atomic operations cannot be repeated, so their answers may exceed it.
const TIGHT_BYTES: usize = 4 * limits::RESP_CHUNK_BYTES;

/// Bounds the values one connection keeps alive between the coordinator's reply and its encoding, to about
/// [`limits::RESP_OUTPUT_BYTES`].
#[derive(Debug, Default)]
pub(in crate::resp) struct Budget {
    taken: AtomicUsize,
    is_tight: AtomicBool,
}

/// A share of a budget, given back when dropped.
#[derive(Debug)]
pub(in crate::resp) struct Share {
    budget: Arc<Budget>,
    bytes: usize,
}

/// An answer whose values count in a budget. A pipeline can hold no other kind.
pub(in crate::resp) struct Charged {
    pub(super) answer: Answer,
    _share: Share,
}

impl Budget {
    /// Bytes that are taken.
    pub(in crate::resp) fn taken(&self) -> usize {
        self.taken.load(Relaxed)
    }

    /// Whether anything is left.
    pub(in crate::resp) fn has_room(&self) -> bool {
        self.taken() < self.limit()
    }

    /// Notes whether the node's clients hold much memory.
    pub(in crate::resp) fn set_tight(&self, is_tight: bool) {
        self.is_tight.store(is_tight, Relaxed);
    }

    fn limit(&self) -> usize {
        if self.is_tight.load(Relaxed) { TIGHT_BYTES } else { limits::RESP_OUTPUT_BYTES }
    }
}

impl Share {
    /// A share of nothing yet.
    pub(in crate::resp) fn of(budget: &Arc<Budget>) -> Self {
        Self { budget: Arc::clone(budget), bytes: 0 }
    }

    /// Bytes it has taken.
    pub(in crate::resp) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the budget has so many `bytes` left.
    pub(super) fn has_room_for(&self, bytes: usize) -> bool {
        bytes == 0 || self.budget.taken() + bytes <= self.budget.limit()
    }

    /// Counts so many `bytes` from now on, whether they are left or not. This is for values that arrive before their answer is whole.
    pub(in crate::resp) fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            // Wraps around where it shrinks, which adds up all the same.
            self.budget.taken.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
            self.bytes = bytes;
        }
    }

    /// Counts the values of `answer` instead of what it has counted so far, until the answer is handed out.
    pub(super) fn charge(mut self, answer: Answer) -> Done {
        self.resize(answer.len());
        Done::Answer(Charged { answer, _share: self })
    }

    /// A further share of the same budget, of nothing yet.
    pub(super) fn another(&self) -> Self {
        Self::of(&self.budget)
    }

    /// Whether all together have taken more than there is.
    pub(in crate::resp) fn is_crowded(&self) -> bool {
        self.bytes > 0 && !self.budget.has_room()
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_taken_together_stays_within_the_limit_and_comes_back() {
        let budget = Arc::default();
        let (mut a, mut b) = (Share::of(&budget), Share::of(&budget));
        a.resize(limits::RESP_OUTPUT_BYTES - 1);
        assert!(b.has_room_for(1) && !b.has_room_for(2));
        b.resize(2);
        assert!(b.has_room_for(0) && b.is_crowded() && !budget.has_room());
        let answer = a.charge(Answer::Encoded("+OK\r\n".into()));
        assert_eq!(budget.taken(), 7);
        drop(answer);
        assert_eq!(budget.taken(), 2);
        b.resize(0);
        budget.set_tight(true);
        assert!(b.has_room_for(TIGHT_BYTES) && !b.has_room_for(TIGHT_BYTES + 1));
    }
}
