//! Pure: bounds what retries, hedges and repairs add to the load: for clients, and for nodes among each other.

/// One extra call is earned by so many calls: at most a tenth is added.
const CALLS_PER_EXTRA: u64 = 10;

/// A token bucket that calls fill and extra ones empty. It begins full, so that a quiet client may retry, and what
/// it holds is enough to send elsewhere everything that was in flight to one node when that dies.
#[derive(Debug)]
pub struct Budget {
    /// In parts of which [`CALLS_PER_EXTRA`] pay for one extra call.
    parts: u64,
    most: u64,
}

impl Budget {
    /// A full bucket of `burst` extra calls.
    #[must_use]
    pub fn new(burst: usize) -> Self {
        let most = burst as u64 * CALLS_PER_EXTRA;
        Self { parts: most, most }
    }

    /// A call was begun.
    pub fn earn(&mut self) {
        self.earn_for(1);
    }

    /// The same for so many calls.
    #[doc(hidden)]
    pub fn earn_for(&mut self, calls: u64) {
        self.parts = self.most.min(self.parts.saturating_add(calls));
    }

    /// Pays for an extra call, if there is enough.
    #[must_use]
    pub fn spend(&mut self) -> bool {
        let left = self.parts.checked_sub(CALLS_PER_EXTRA);
        self.parts = left.unwrap_or(self.parts);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn extra_calls_never_exceed_a_tenth_of_the_calls_and_the_burst(
            burst in 0usize..50,
            events in proptest::collection::vec(any::<bool>(), 0..2_000),
        ) {
            let mut budget = Budget::new(burst);
            let (mut calls, mut extra) = (0, 0);
            for is_call in events {
                if is_call {
                    budget.earn();
                    calls += 1;
                } else {
                    extra += u64::from(budget.spend());
                }
                prop_assert!(extra * CALLS_PER_EXTRA <= calls + burst as u64 * CALLS_PER_EXTRA);
            }
        }
    }

    #[test]
    fn an_emptied_bucket_fills_with_calls_but_not_beyond_its_brim() {
        let mut budget = Budget::new(2);
        assert!(budget.spend() && budget.spend() && !budget.spend());
        (0..9).for_each(|_| budget.earn());
        assert!(!budget.spend());
        budget.earn();
        assert!(budget.spend());
        (0..1_000).for_each(|_| budget.earn());
        assert!(budget.spend() && budget.spend() && !budget.spend());
    }
}
