//! Pure: whether the other members have gone on without this node, during a *gap* in which it has not heard them.
//!
//! Times are milliseconds. Silence is counted in probes, so a node that is only starved is as patient as it is slow.

use super::Reach;
use shoal_node_base::{cores::pauses::FREEZE_MS, limits, mutant};
use shoal_proto::types::NodeId;
use std::{collections::BTreeSet, ops::Range};

/// The time between two probes.
pub(super) const PROBE_MS: u64 = 200;
/// After so many probes without an answer, clients may have left.
const SILENT: u64 = FREEZE_MS / PROBE_MS;
/// After so many, the members that are still silent count as having gone on. It outlasts the retries in a single-slot database.
const GIVEN_UP: u64 = 2 * SILENT + 1;
/// A large cluster is asked only at one in so many repeats. Otherwise a late answer would have each node ask all others, five times a
/// second, which makes more answers late.
const STRIDE: u64 = 3;
/// What arrives so long after the first unanswered probe was sent during the cut, so its client still reaches this node.
const IN_FLIGHT_MS: u64 = 500;
/// Nodes that pause together may stop and resume this far apart.
const STAGGER_MS: u64 = 1_000;

/// The members of the cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    /// With this node, unless it is a gateway.
    pub(super) count: usize,
    pub(super) includes_me: bool,
    /// The others that were believed to run before the gap.
    pub(super) living: Vec<NodeId>,
}

/// What becomes of the connections that were last heard before a gap's [horizon](Gap::horizon).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Serve,
    Hold,
    Revoke,
}

/// It begins with a freeze, or with a probe.
#[derive(Debug)]
pub(super) struct Gap {
    members: Members,
    began: u64,
    /// The end of the freeze.
    thawed: Option<u64>,
    /// How often the probe has been repeated.
    repeats: u64,
    pub(super) heard: BTreeSet<NodeId>,
    has_another_run: bool,
}

impl Gap {
    pub(super) fn new(members: Members, began: u64) -> Self {
        Self { members, began, thawed: None, repeats: 0, heard: BTreeSet::new(), has_another_run: false }
    }

    /// The gap of a `freeze`. It includes this one, unless that is settled.
    pub(super) fn frozen(self, mut members: Members, freeze: Range<u64>) -> Self {
        let began = if self.verdict() == Verdict::Hold { self.began } else { freeze.start };
        // After a long freeze, gossip takes everybody for dead.
        members.living.extend(self.members.living);
        members.living.sort();
        members.living.dedup();
        Self { thawed: Some(freeze.end), ..Self::new(members, began) }
    }

    /// Counts an unanswered probe. The silent members may have been removed meanwhile.
    pub(super) fn repeat(&mut self, members: &Members) {
        self.repeats += 1;
        (self.members.count, self.members.includes_me) = (members.count, members.includes_me);
    }

    /// Whether the present repeat goes to all silent members.
    pub(super) fn asks_all(&self) -> bool {
        self.repeats.is_multiple_of(self.stride())
    }

    /// Whether each member has been asked some time ago, and dialled if its answer matters.
    pub(super) fn has_asked_all(&self) -> bool {
        self.repeats > self.stride() + 1
    }

    fn stride(&self) -> u64 {
        if limits::is_large_cluster(self.members.count) { STRIDE } else { 1 }
    }

    pub(super) fn horizon(&self) -> u64 {
        self.thawed.unwrap_or(self.began + IN_FLIGHT_MS)
    }

    /// Whether clients may have given up.
    pub(super) fn is_long(&self) -> bool {
        self.thawed.is_some() || self.repeats >= SILENT
    }

    /// Takes the answer of `member`: how long before `now` each of its `pauses` began and ended.
    pub(super) fn hear(&mut self, member: NodeId, pauses: &[(u64, u64)], now: u64) {
        if !self.is_over() && self.heard.insert(member) && self.is_long() {
            let end = self.thawed.unwrap_or(now);
            let within = |ago: u64| now.saturating_sub(ago).max(self.began).min(end);
            let paused: u64 = pauses.iter().map(|(from, to)| within(*to).saturating_sub(within(*from))).sum();
            self.has_another_run |= self.began + paused + STAGGER_MS <= end;
        }
    }

    /// Whether this node is in touch again.
    pub(super) fn is_over(&self) -> bool {
        let Members { count, includes_me, living } = &self.members;
        let reach = Reach { reached: self.heard.len() + usize::from(*includes_me), members: *count };
        match self.thawed {
            // One member is enough for clients to go on at ONE.
            Some(_) if !self.is_lost() => {
                !reach.is_cut_off() && living.iter().all(|it| self.heard.contains(it))
            }
            None if self.repeats < self.stride() && !self.heard.is_empty() => true,
            _ => !reach.is_cut_off(),
        }
    }

    pub(super) fn verdict(&self) -> Verdict {
        match () {
            () if self.thawed.is_none() && mutant::active("overlook_cut") => Verdict::Serve,
            () if self.is_lost() => Verdict::Revoke,
            () if self.is_long() && !self.is_over() => Verdict::Hold,
            () => Verdict::Serve,
        }
    }

    fn is_lost(&self) -> bool {
        self.has_another_run || self.repeats >= GIVEN_UP
    }
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};
    use shoal_node_base::testing::node_id;

    /// Of member 0, from 10 s on.
    fn gap(count: usize, repeats: u64) -> Gap {
        let members = Members { count, includes_me: true, living: (1..count).map(node_id).collect() };
        Gap { repeats, ..Gap::new(members, 10_000) }
    }

    /// The verdict at 12 s, when some members have told for how long they have just paused.
    fn verdict(mut gap: Gap, paused: &[u64]) -> Verdict {
        for (number, paused) in (1..).zip(paused) {
            gap.hear(node_id(number), &[(*paused, 0), (9_000, 5_000)], 12_000);
        }
        gap.verdict()
    }

    #[test]
    fn a_freeze_is_harmless_only_if_every_living_member_has_shared_it() {
        let frozen = |count| gap(count, 0).frozen(gap(count, 0).members, 10_000..12_000);
        assert_eq!(verdict(frozen(1), &[]), Serve);
        assert_eq!(verdict(frozen(3), &[2_000]), Hold);
        assert_eq!(verdict(frozen(3), &[2_000, 1_500]), Serve);
        assert_eq!(verdict(frozen(3), &[2_000, 0]), Revoke);
        assert_eq!(verdict(frozen(6), &[600]), Revoke);
        assert_eq!(verdict(Gap { repeats: GIVEN_UP, ..frozen(3) }, &[2_000]), Revoke);
    }

    #[test]
    fn silence_is_a_cut_unless_the_silent_members_have_paused() {
        assert_eq!(verdict(gap(3, SILENT - 1), &[0]), Serve);
        assert_eq!(verdict(gap(3, SILENT), &[]), Hold);
        assert_eq!(verdict(gap(3, SILENT), &[0]), Revoke);
        assert_eq!(verdict(gap(3, SILENT), &[2_000]), Serve);
        assert_eq!(verdict(gap(3, GIVEN_UP), &[]), Revoke);
    }

    #[test]
    fn a_member_on_the_same_side_neither_ends_a_gap_nor_has_gone_on() {
        for (paused, expected) in [(&[0][..], Hold), (&[0, 2_000], Serve), (&[0, 0], Revoke)] {
            let mut gap = gap(6, 1);
            gap.hear(node_id(1), &[], 10_200);
            assert_eq!(verdict(Gap { repeats: SILENT, ..gap }, paused), expected);
        }
    }

    #[test]
    fn a_large_cluster_is_asked_less_often_and_its_silence_judged_as_soon() {
        let asked_at = |count| Vec::from_iter((1..SILENT).filter(|repeats| gap(count, *repeats).asks_all()));
        assert_eq!((asked_at(5), asked_at(99)), (Vec::from_iter(1..SILENT), vec![3, 6]));
        assert!(!gap(99, 4).has_asked_all() && gap(99, SILENT - 1).has_asked_all());
        let is_over_after_one_answer = |mut gap: Gap| {
            gap.hear(node_id(1), &[], 10_500);
            gap.is_over()
        };
        assert_eq!([gap(5, 1), gap(99, 2), gap(99, 3)].map(is_over_after_one_answer), [false, true, false]);
        assert_eq!([SILENT - 1, SILENT, GIVEN_UP].map(|it| gap(99, it).verdict()), [Serve, Hold, Revoke]);
    }

    #[test]
    fn a_shared_freeze_does_not_excuse_the_cut_before_it() {
        let mut gap = gap(3, SILENT).frozen(gap(3, 0).members, 12_000..14_000);
        gap.hear(node_id(1), &[(2_000, 0)], 14_000);
        assert_eq!((gap.verdict(), gap.horizon()), (Revoke, 14_000));
    }
}
