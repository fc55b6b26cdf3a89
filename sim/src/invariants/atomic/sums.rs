//! Finds the increments in doubt that a sum consists of.

/// Steps that one search takes.
const STEPS: usize = 1 << 24;
/// Sets that it returns.
const SETS: usize = 256;

/// The sets of amounts that add up to one sum.
pub(super) struct Sums {
    /// Each has places in the amounts. Of equal amounts it has the last ones.
    pub(super) sets: Vec<Vec<usize>>,
    steps: usize,
    /// The search has ended at a bound, so there may be further sets.
    pub(super) is_partial: bool,
}

impl Sums {
    /// The sets of at most `count` of the ascending `amounts` that add up to `sum`.
    pub(super) fn find(amounts: &[u64], sum: u64, count: usize) -> Self {
        let mut totals = vec![0];
        amounts.iter().for_each(|amount| totals.push(totals[totals.len() - 1] + amount));
        let mut sums = Self { sets: Vec::new(), steps: 0, is_partial: false };
        sums.complete(&mut Vec::new(), amounts, &totals, sum, count);
        sums
    }

    /// Completes `set` from `amounts`. `totals[n]` is the sum of the first `n`.
    fn complete(&mut self, set: &mut Vec<usize>, amounts: &[u64], totals: &[u64], sum: u64, count: usize) {
        if sum == 0 {
            return self.sets.push(set.clone());
        }
        for place in (0..amounts.len()).rev() {
            let (amount, most) =
                (amounts[place], totals[place + 1] - totals[(place + 1).saturating_sub(count)]);
            self.is_partial |= most >= sum && (self.steps >= STEPS || self.sets.len() >= SETS);
            if most < sum || self.is_partial {
                return;
            }
            if amount <= sum && amounts.get(place + 1) != Some(&amount) {
                self.steps += 1;
                set.push(place);
                self.complete(set, &amounts[..place], totals, sum - amount, count - 1);
                set.pop();
            }
        }
    }
}
