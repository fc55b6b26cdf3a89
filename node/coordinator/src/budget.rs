//! The [`Budget`] of a node, which all cores earn for. Only those that spend take its lock.

use parking_lot::Mutex;
use shoal_membership::Budget;
use shoal_node_base::metrics::ThreadCounter;

pub(crate) struct SharedBudget {
    calls: ThreadCounter,
    /// With the number of calls that it has counted.
    budget: Mutex<(Budget, u64)>,
}

impl SharedBudget {
    pub(crate) fn new(burst: usize) -> Self {
        Self { calls: ThreadCounter::default(), budget: Mutex::new((Budget::new(burst), 0)) }
    }

    #[inline]
    pub(crate) fn earn(&self, calls: u64) {
        self.calls.add(calls);
    }

    /// Whether one more call may be made.
    pub(crate) fn spend(&self) -> bool {
        let (budget, counted) = &mut *self.budget.lock();
        let calls = self.calls.sum();
        budget.earn_for(calls - std::mem::replace(counted, calls));
        budget.spend()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_earn_a_tenth_up_to_the_burst() {
        let budget = SharedBudget::new(3);
        let spent = [0, 9, 11, 1_000].map(|calls| {
            budget.earn(calls);
            (0..).take_while(|_| budget.spend()).count()
        });
        assert_eq!(spent, [3, 0, 2, 3]);
    }
}
