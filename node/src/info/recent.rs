//! Pure: how much a node's counters of trouble have grown lately.

use std::collections::VecDeque;

/// At one sample a second: long enough for an operator to ask after an error, and short enough to show that a remedy works.
const SAMPLES: usize = 30;

pub(super) struct Recent<const N: usize> {
    samples: VecDeque<[u64; N]>,
    /// The last sample that was dropped.
    base: [u64; N],
}

impl<const N: usize> Default for Recent<N> {
    fn default() -> Self {
        Self { samples: VecDeque::new(), base: [0; N] }
    }
}

impl<const N: usize> Recent<N> {
    pub(super) fn note(&mut self, counts: [u64; N]) {
        if self.samples.len() == SAMPLES {
            self.base = self.samples.pop_front().unwrap_or(self.base);
        }
        self.samples.push_back(counts);
    }

    pub(super) fn growth(&self, now: [u64; N]) -> [u64; N] {
        std::array::from_fn(|at| now[at].saturating_sub(self.base[at]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_shows_at_once_and_is_forgotten_later() {
        let mut recent = Recent::default();
        for _ in 0..=SAMPLES {
            assert_eq!(recent.growth([7; 6]), [7; 6]);
            recent.note([7; 6]);
        }
        assert_eq!(recent.growth([9, 7, 7, 7, 7, 7]), [2, 0, 0, 0, 0, 0]);
    }
}
