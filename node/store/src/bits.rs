//! A set of numbers that threads share without a lock.

use std::{
    ops::Range,
    sync::atomic::{
        AtomicU64,
        Ordering::{Acquire, Relaxed, Release},
    },
};

const WORD: usize = u64::BITS as usize;

/// One bit for each number. A thread that finds a number gone also sees what its remover did before.
pub(crate) struct Bits(Box<[AtomicU64]>);

impl Bits {
    /// An empty set for the numbers below `end`.
    pub(crate) fn new(end: usize) -> Self {
        Self((0..end.div_ceil(WORD)).map(|_| AtomicU64::new(0)).collect())
    }

    pub(crate) fn insert(&self, number: usize) {
        let (word, bit) = (&self.0[number / WORD], 1 << (number % WORD));
        // A load leaves the cache line shared between cores.
        if word.load(Relaxed) & bit == 0 {
            word.fetch_or(bit, Release);
        }
    }

    pub(crate) fn remove(&self, number: usize) {
        self.0[number / WORD].fetch_and(!(1 << (number % WORD)), Release);
    }

    /// The members in `range`, ascending. It has each number that is a member throughout.
    pub(crate) fn within(&self, mut range: Range<usize>) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            while range.start < range.end {
                let rest = self.0[range.start / WORD].load(Acquire) >> (range.start % WORD);
                if rest != 0 {
                    range.start += rest.trailing_zeros() as usize;
                    return range.next();
                }
                range.start = (range.start / WORD + 1) * WORD;
            }
            None
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_found_within_a_range_across_words() {
        let bits = Bits::new(300);
        [0, 63, 64, 70, 200, 299].into_iter().for_each(|number| bits.insert(number));
        bits.remove(70);
        assert_eq!(Vec::from_iter(bits.within(0..300)), [0, 63, 64, 200, 299]);
        assert_eq!(Vec::from_iter(bits.within(1..200)), [63, 64]);
        assert_eq!(bits.within(65..199).next(), None);
    }
}
