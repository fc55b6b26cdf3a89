//! Pure: which peers answer much later than the others.
//!
//! It goes by the quickest answer of each second, which load hardly raises, and by the other peers, so that a node that is slow
//! itself blames nobody. A verdict is quick to come and slow to go, because each change moves leaders.

use shoal_proto::types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// An answer is late if it takes this long, and so many times as long as that of the median peer.
const LATE: Duration = Duration::from_millis(20);
const FACTOR: u32 = 4;
/// How many samples in a row make a peer slow, and how many end that.
const SAMPLES_TO_SLOW: u8 = 3;
const SAMPLES_TO_RECOVER: u8 = 20;

#[derive(Debug, Default)]
pub(super) struct Slowness(BTreeMap<NodeId, Verdict>);

#[derive(Debug, Clone, Copy, Default)]
struct Verdict {
    is_slow: bool,
    /// The samples in a row that say otherwise.
    against: u8,
}

impl Slowness {
    /// Takes a sample of each peer, or `None` of one that has not answered. Returns the slow ones.
    pub(super) fn judge(&mut self, delays: &BTreeMap<NodeId, Option<Duration>>) -> BTreeSet<NodeId> {
        self.0.retain(|peer, _| delays.contains_key(peer));
        let mut sorted = Vec::from_iter(delays.values().flatten().copied());
        sorted.sort_unstable();
        let median = sorted.get(sorted.len().saturating_sub(1) / 2).copied().unwrap_or_default();
        for (peer, delay) in delays.iter().filter_map(|(peer, delay)| Some((peer, (*delay)?))) {
            self.0.entry(peer.clone()).or_default().note(delay >= LATE.max(FACTOR * median));
        }
        self.0.iter().filter(|(_, verdict)| verdict.is_slow).map(|(peer, _)| peer.clone()).collect()
    }

    /// The peers that are slow or have just been late. Their verdicts need a sample each second.
    pub(super) fn suspects(&self) -> impl Iterator<Item = &NodeId> {
        self.0.iter().filter(|(_, verdict)| verdict.is_slow || verdict.against > 0).map(|(peer, _)| peer)
    }
}

impl Verdict {
    fn note(&mut self, is_late: bool) {
        self.against = if is_late == self.is_slow { 0 } else { self.against + 1 };
        if self.against == if self.is_slow { SAMPLES_TO_RECOVER } else { SAMPLES_TO_SLOW } {
            *self = Self { is_slow: is_late, against: 0 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::node_id;

    /// The number of slow peers after so many samples of these milliseconds.
    fn after(slowness: &mut Slowness, samples: u8, millis: &[u64]) -> usize {
        let delays = millis.iter().enumerate().map(|(i, ms)| (node_id(i), Some(Duration::from_millis(*ms))));
        let delays = delays.collect();
        (0..samples).map(|_| slowness.judge(&delays).len()).fold(0, |_, count| count)
    }

    #[test]
    fn a_peer_is_slow_only_beside_quicker_ones() {
        let cases: [(&[u64], usize); 5] =
            [(&[1, 200], 1), (&[0, 19], 0), (&[200, 200], 0), (&[200], 0), (&[1, 30, 30, 31, 200], 1)];
        for (millis, slow) in cases {
            assert_eq!(after(&mut Slowness::default(), SAMPLES_TO_SLOW, millis), slow, "{millis:?}");
        }
    }

    #[test]
    fn a_peer_is_a_suspect_from_its_first_late_answer_until_it_has_recovered() {
        let mut slowness = Slowness::default();
        for (samples, late, suspects) in
            [(1, 1, 0), (1, 100, 1), (5, 100, 1), (1, 1, 1), (SAMPLES_TO_RECOVER, 1, 0)]
        {
            after(&mut slowness, samples, &[1, 1, late]);
            assert_eq!(slowness.suspects().count(), suspects);
        }
    }

    #[test]
    fn hiccups_and_brief_recoveries_change_no_verdict() {
        let (slowness, quick, late) = (&mut Slowness::default(), &[1, 1], &[1, 200]);
        for _ in 0..3 {
            assert_eq!(after(slowness, SAMPLES_TO_SLOW - 1, late) + after(slowness, 1, quick), 0);
        }
        for _ in 0..3 {
            assert_eq!(after(slowness, SAMPLES_TO_SLOW, late), 1);
            assert_eq!(after(slowness, SAMPLES_TO_RECOVER - 1, quick), 1);
        }
        assert_eq!(after(slowness, 1, quick), 0);
    }
}
