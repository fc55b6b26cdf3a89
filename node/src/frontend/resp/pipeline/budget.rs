use crate::limits;
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

/// The budget while the node's clients hold much memory. Reads then wait for their turn, so that a client that reads its replies is not
/// disconnected.
const TIGHT_BYTES: usize = 4 * limits::RESP_CHUNK_BYTES;

/// Bounds the values one connection keeps alive between the coordinator's reply and its encoding, to about
/// [`limits::RESP_OUTPUT_BYTES`].
#[derive(Debug, Default)]
pub(in crate::frontend::resp) struct Budget {
    taken: AtomicUsize,
    is_tight: AtomicBool,
}

/// A share of a budget, given back when dropped.
#[derive(Debug)]
pub(in crate::frontend::resp) struct Share {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    /// Bytes that are taken.
    pub(in crate::frontend::resp) fn taken(&self) -> usize {
        self.taken.load(Relaxed)
    }

    /// Whether anything is left.
    pub(in crate::frontend::resp) fn has_room(&self) -> bool {
        self.taken() < self.limit()
    }

    /// Notes whether the node's clients hold much memory.
    pub(in crate::frontend::resp) fn set_tight(&self, is_tight: bool) {
        self.is_tight.store(is_tight, Relaxed);
    }

    fn limit(&self) -> usize {
        if self.is_tight.load(Relaxed) { TIGHT_BYTES } else { limits::RESP_OUTPUT_BYTES }
    }
}

impl Share {
    /// A share of nothing yet.
    pub(in crate::frontend::resp) fn of(budget: &Arc<Budget>) -> Self {
        Self { budget: Arc::clone(budget), bytes: 0 }
    }

    /// Bytes it has taken.
    pub(in crate::frontend::resp) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes `bytes` more if they are left; says whether they were.
    pub(in crate::frontend::resp) fn take(&mut self, bytes: usize) -> bool {
        let before = self.hold(bytes);
        let fits = bytes == 0 || before + bytes <= self.budget.limit();
        if !fits {
            self.budget.taken.fetch_sub(bytes, Relaxed);
            self.bytes -= bytes;
        }
        fits
    }

    /// Takes `bytes` more, whether they are left or not: for what is answered next, or was begun while there was room. Returns how many
    /// all had before.
    pub(in crate::frontend::resp) fn hold(&mut self, bytes: usize) -> usize {
        self.bytes += bytes;
        self.budget.taken.fetch_add(bytes, Relaxed)
    }

    /// A share of its own for a part that takes `bytes` of this one.
    pub(in crate::frontend::resp) fn split(&mut self, bytes: usize) -> Self {
        self.bytes -= bytes;
        Self { budget: Arc::clone(&self.budget), bytes }
    }

    /// Whether all together have taken more than there is.
    pub(in crate::frontend::resp) fn is_crowded(&self) -> bool {
        self.bytes > 0 && !self.budget.has_room()
    }

    /// Gives everything back.
    pub(in crate::frontend::resp) fn clear(&mut self) {
        self.budget.taken.fetch_sub(std::mem::take(&mut self.bytes), Relaxed);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_taken_together_stays_within_the_limit_and_comes_back() {
        let budget = Arc::default();
        let (mut a, mut b) = (Share::of(&budget), Share::of(&budget));
        assert!(a.take(limits::RESP_OUTPUT_BYTES - 1));
        assert!(b.take(1));
        assert!(!b.take(1) && b.take(0) && !budget.has_room());
        drop(a);
        assert!(b.take(limits::RESP_OUTPUT_BYTES - 1));
        b.hold(1);
        assert_eq!(
            (b.bytes(), budget.taken()),
            (limits::RESP_OUTPUT_BYTES + 1, limits::RESP_OUTPUT_BYTES + 1)
        );
        assert!(b.is_crowded());
        let part = b.split(limits::RESP_OUTPUT_BYTES);
        assert_eq!((part.bytes(), b.bytes()), (limits::RESP_OUTPUT_BYTES, 1));
        drop(part);
        assert_eq!(budget.taken(), 1);
        b.clear();
        assert_eq!(budget.taken(), 0);
        budget.set_tight(true);
        assert!(b.take(TIGHT_BYTES) && !b.take(1));
    }
}
