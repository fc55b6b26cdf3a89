//! Pure: orders the values that a rebuild or a snapshot brings by their ranks, without sorting them.
//!
//! They come in the order of their hashes, so the first ones are a fair sample. Each of those begins a chain, which then takes all
//! ranks up to that of the next. A chain has about a 32nd of the values, and one that has run empty is begun again. The first
//! two always stay: one for rank 0 alone, and one for the ranks below the sample.

use super::KEPT;

const CHAINS: usize = KEPT as usize;

/// The ranks that the chains of the [list](super::INHERITED) stand for.
pub(super) struct Ranks {
    /// The lowest rank of each chain.
    lowest: [u64; CHAINS],
    /// The chains, by ascending rank.
    sorted: [u8; CHAINS],
}

impl Ranks {
    pub(super) fn new() -> Self {
        Self {
            lowest: std::array::from_fn(|chain| (chain > 0).into()),
            sorted: std::array::from_fn(|chain| chain as u8),
        }
    }

    /// The chain that has `place` others below it.
    pub(super) fn chain_at(&self, place: u8) -> u8 {
        self.sorted[usize::from(place)]
    }

    pub(super) fn lowest(&self, chain: u8) -> u64 {
        self.lowest[usize::from(chain) % CHAINS]
    }

    /// The chain for a value of this rank.
    pub(super) fn chain_for(&mut self, rank: u64, is_empty: impl Fn(u8) -> bool) -> u8 {
        let above = self.sorted.partition_point(|chain| self.lowest(*chain) <= rank);
        let below = self.sorted[above - 1];
        let free = (2..CHAINS).find(|place| is_empty(self.sorted[*place]));
        let Some(free) = free.filter(|_| self.lowest(below) != rank) else { return below };
        let chain = self.sorted[free];
        self.lowest[usize::from(chain)] = rank;
        if free < above {
            self.sorted[free..above].rotate_left(1);
        } else {
            self.sorted[above..=free].rotate_right(1);
        }
        chain
    }
}
