//! Pure: which keys are hot, from the read rates of all nodes.

use shoal_membership::key_rates::KeyRate;
use shoal_node_base::limits;
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

/// A key stays hot until it has had less than half of the threshold for so long.
const COOLING: Duration = Duration::from_secs(10);

/// A hot key over the whole cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Heat {
    pub(crate) reads: u64,
    pub(crate) saved: u64,
    pub(crate) age: Duration,
    cooling: Duration,
}

/// The hot keys by hash, `passed` after they were `before`.
pub(super) fn hot_keys(
    before: &BTreeMap<u64, Heat>,
    rates: impl Iterator<Item = KeyRate>,
    threshold: u64,
    passed: Duration,
) -> BTreeMap<u64, Heat> {
    let older =
        |heat: &Heat| Heat { age: heat.age + passed, cooling: heat.cooling + passed, ..Heat::default() };
    let mut keys: BTreeMap<u64, Heat> = before.iter().map(|(hash, heat)| (*hash, older(heat))).collect();
    for rate in rates {
        let heat = keys.entry(rate.hash).or_default();
        heat.reads += u64::from(rate.reads);
        heat.saved += u64::from(rate.saved);
        if heat.reads * 2 >= threshold {
            heat.cooling = Duration::ZERO;
        }
    }
    let is_hot = |(hash, heat): &(u64, Heat)| {
        threshold > 0
            && if before.contains_key(hash) { heat.cooling < COOLING } else { heat.reads >= threshold }
    };
    let mut hot: Vec<_> = keys.into_iter().filter(is_hot).collect();
    hot.sort_by_key(|(_, heat)| Reverse(heat.reads));
    hot.into_iter().take(limits::HOT_SPOTS).collect()
}

/// Whether one of `nodes` gossips a key that is not hot. What all of them leave out is less than half of the threshold.
pub(super) fn is_candidate(rate: &KeyRate, threshold: u64, nodes: usize) -> bool {
    threshold > 0 && u64::from(rate.reads) * 2 * nodes as u64 >= threshold
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(before: &BTreeMap<u64, Heat>, rates: &[(u64, u32)], threshold: u64) -> BTreeMap<u64, Heat> {
        let rates = rates.iter().map(|&(hash, reads)| KeyRate { hash, reads, ..KeyRate::default() });
        hot_keys(before, rates, threshold, COOLING / 2)
    }

    #[test]
    fn nodes_add_up_and_a_key_cools_only_after_a_while_below_half() {
        let mut hot = next(&BTreeMap::new(), &[(1, 600), (2, 999), (1, 400)], 1_000);
        assert!(next(&hot, &[(1, 9_000)], 0).is_empty(), "0 is off at once");
        for reads in [500, 499, 500, 499] {
            hot = next(&hot, &[(1, reads), (2, 999)], 1_000);
            assert!(hot.keys().eq(&[1]));
        }
        assert_eq!(hot[&1].age, COOLING * 2);
        assert!(next(&hot, &[], 1_000).is_empty());
    }

    #[test]
    fn of_too_many_hot_keys_the_most_read_count() {
        let rates: Vec<_> = (0..100).map(|n| (u64::from(n), n)).collect();
        assert!(next(&BTreeMap::new(), &rates, 1).into_keys().eq(100 - limits::HOT_SPOTS as u64..100));
    }
}
