//! Pure: which members a node asks for their time. In a large cluster a few are enough, as long as their answers are as expected.

use shoal_membership::{ClusterView, cluster_time::Sample};
use shoal_node_base::limits::CLOCKS_ASKED;
use std::time::Duration;

/// How many members are asked first in a large cluster.
const FEW: usize = 2;
/// So few are believed only about an error of at most this many microseconds.
const SMALL_ERROR_US: u64 = 20_000;
/// How much later each further member asks all, in order to begin the cluster's time.
const TURN: Duration = Duration::from_secs(2);

/// The members whose majority decides: all of them until the time is `known`, then some in each `poll`.
pub(super) fn jury(view: &ClusterView, known: bool, poll: usize) -> Vec<u16> {
    in_turn(view, |_| true, if known { CLOCKS_ASKED } else { usize::MAX }, poll)
}

/// The members that are asked before the jury. There are none in a small cluster.
pub(super) fn few(view: &ClusterView, known: bool, poll: usize) -> Vec<u16> {
    if view.members().len() <= CLOCKS_ASKED + 1 {
        return Vec::new();
    }
    let mut few = in_turn(view, |member| view.member(member).live, FEW, poll);
    if !known {
        // It begins the time, and each node in between would add its error.
        few.extend(view.living().first().filter(|it| Some(**it) != view.my_index() && !few.contains(it)));
    }
    few
}

/// Whether all that were `asked` confirm a time that is `own_ahead_us` ahead of the monotonic clock.
pub(super) fn confirm(samples: &[Sample], asked: usize, own_ahead_us: i64) -> bool {
    let is_near = |it: &Sample| it.trusted && it.ahead_us.abs_diff(own_ahead_us) <= SMALL_ERROR_US;
    asked == FEW && samples.len() == asked && samples.iter().all(is_near)
}

/// Whether a node that has `waited` for the time has left it to those before it for long enough.
pub(super) fn may_begin(view: &ClusterView, waited: Duration) -> bool {
    waited >= TURN * view.living().range(..view.my_index().unwrap_or(u16::MAX)).count() as u32
}

/// At most `most` of the other members, in each poll those after the ones of the poll before. Each node begins at another one.
fn in_turn(view: &ClusterView, is_meant: impl Fn(u16) -> bool, most: usize, poll: usize) -> Vec<u16> {
    let all = (0..view.members().len() as u16).filter(|it| Some(*it) != view.my_index() && is_meant(*it));
    let all: Vec<u16> = all.collect();
    let (count, first) = (all.len().min(most), usize::from(view.my_index().unwrap_or(0)));
    (0..count).map(|i| all[(first + poll * count + i) % all.len()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::{Cluster, NodeInfo};
    use shoal_node_base::testing::{cluster_of, node_id, view_of};
    use std::collections::BTreeSet;

    #[test]
    fn every_other_member_has_its_turn_and_a_large_cluster_is_asked_no_more_than_a_small_one() {
        let (small, large) = (view_of(6, 3, 8), view_of(99, 3, 8));
        assert_eq!((jury(&small, true, 3), few(&small, true, 3)), (vec![1, 2, 3, 4, 5], vec![]));
        assert!(jury(&view_of(1, 1, 8), true, 5).is_empty());
        assert_eq!([true, false].map(|known| jury(&large, known, 3).len()), [CLOCKS_ASKED, 98]);
        let asked = Vec::from_iter((0..49).flat_map(|poll| few(&large, true, poll)));
        assert_eq!((asked.len(), BTreeSet::from_iter(asked)), (98, (1..99).collect()));
    }

    #[test]
    fn a_few_members_only_confirm_a_time() {
        let sample = |ahead_us, trusted| Sample { member: 1, ahead_us, trusted };
        let near = sample(1_000, true);
        assert!(confirm(&[near, near], 2, 0));
        assert!(!confirm(&[near], 2, 0) && !confirm(&[near], 1, 0) && !confirm(&[], 0, 0));
        assert!(!confirm(&[near, sample(-30_000, true)], 2, 0) && !confirm(&[near, sample(0, false)], 2, 0));
    }

    #[test]
    fn a_node_without_the_time_asks_the_first_living_member_and_all_only_when_it_is_its_turn() {
        let first = cluster_of(99, 3, 8);
        let fourth = Cluster::new(NodeInfo { node_id: node_id(3), ..first.me() });
        fourth.publish_record(first.view().record().unwrap().clone());
        fourth.observe_nodes(first.view().nodes().values().cloned());
        fourth.observe_reachable(&node_id(0), false);
        assert_eq!(few(&fourth.view(), false, 0), [5, 6, 1]);
        assert!(may_begin(&first.view(), Duration::ZERO));
        assert_eq!([1, 2].map(|turns| may_begin(&fourth.view(), TURN * turns)), [false, true]);
    }
}
