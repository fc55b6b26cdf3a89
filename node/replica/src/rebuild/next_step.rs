//! Pure: what a restarted owner, or a new one, may do about one vnode, given what its owners say.
//!
//! A write acknowledged by W owners may have counted this node's lost memory, but then W-1 others hold it; whoever has
//! asked N-W+1 of the other N-1 has asked one of them. W is a quorum. A new owner asks as many of all N, for the same
//! reason: each write that was acknowledged before it is on W of them.
//!
//! Per vnode, the first rule that applies decides:
//!
//! 1. A co-owner remembers that this very start took part in founding the vnode: Ready. Nothing was lost.
//! 2. Enough co-owners are copied in full: Ready.
//! 3. All co-owners answered and none is Ready: all are empty. They found the vnode anew under these generations, which each
//!    remembers for rule 1.
//! 4. Enough are Ready: copy them.
//! 5. Otherwise wait; once enough have answered, the vnode is Rebuilding. After `rebuild_patience` (1 min) copy from those that
//!    are Ready. If none is left, `on_loss = reset` goes on with what survives and logs an error; `stop` keeps waiting. A node
//!    that gets no answer at all always waits: it may be the one that is cut off.
//!
//! A first member in the start that the founding record names is Ready at once.

use super::Answer;
use shoal_node_base::mutant;
use shoal_proto::types::{Consistency, Generations, NodeId, Tag};
use std::collections::BTreeMap;

/// Another owner of the vnode, as far as this step of the rebuild has learnt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoOwner {
    /// Who.
    pub node: NodeId,
    /// What it said in this step.
    pub answer: Option<Answer>,
    /// Its memory of the vnode has been taken over in full.
    pub pulled: bool,
}

/// What to do about the vnode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// Ask again later.
    Wait {
        /// How many co-owners know of this incarnation.
        answered: usize,
    },
    /// No owner holds anything from before these generations, so there is nothing to take over: what was acknowledged
    /// since, each of them keeps itself.
    Found(Generations),
    /// Take over the memory of these, each as the incarnation that answered.
    Pull(Vec<(NodeId, u64)>),
    /// Enough has been taken over.
    Finished,
    /// Too few co-owners hold memory, and all that do have been taken over.
    Lost,
}

impl Decision {
    /// Whether so many co-owners know of this incarnation that writes planned under an older one cannot be acknowledged
    /// any more, given how many owners there are.
    #[must_use]
    pub fn trusts_writes(&self, owners: usize) -> bool {
        match self {
            Self::Wait { answered } => *answered >= sources_needed(owners),
            _ => true,
        }
    }
}

/// Up to where co-owners refuse writes, and know that all owners have confirmed: what this node must do and know as well
/// before it takes any write.
#[must_use]
pub(super) fn agreed(others: &[CoOwner]) -> (Option<Tag>, Option<Tag>) {
    let states = || others.iter().filter_map(|other| Some(&other.answer.as_ref()?.1));
    let sealed = states().map(|state| state.sealed).max().flatten();
    (sealed, states().map(|state| state.settled).max().flatten())
}

/// Up to where a co-owner has confirmed, if it has answered.
#[must_use]
pub(super) fn confirmed(others: &[CoOwner], source: &NodeId) -> Option<Tag> {
    let source = others.iter().find(|other| other.node == *source)?;
    source.answer.as_ref()?.1.confirmed
}

/// N-W+1.
fn sources_needed(owners: usize) -> usize {
    if mutant::active("rebuild_from_one") {
        return 1;
    }
    owners - Consistency::Quorum.required(owners) + 1
}

/// Decides. `my_place` is this node's place in the preference list, of which `others` are the rest in order; `None` for a
/// node that is still to become an owner. Such a node founds nothing and never goes on with less than it needs: it is the
/// change of owners that is given up then.
#[must_use]
pub fn decide(
    my_place: Option<usize>,
    my_generation: u64,
    others: &[CoOwner],
    lost_patience: bool,
) -> Decision {
    let lost_patience = lost_patience && my_place.is_some();
    let answers = || others.iter().filter_map(|other| other.answer.as_ref());
    // An owner that shared this very start with the rest has nothing to take over: whatever was written since, it was
    // asked to hold itself.
    let founding = answers().filter_map(|(_, state)| state.founding.as_ref());
    if let Some(place) = my_place
        && let Some(generations) = founding.into_iter().find(|g| g.get(place) == Some(&my_generation))
    {
        return Decision::Found(generations.clone());
    }
    let needed = sources_needed(others.len() + usize::from(my_place.is_some()));
    let pulled = others.iter().filter(|other| other.pulled).count();
    if pulled >= needed {
        return Decision::Finished;
    }
    let ready = |other: &&CoOwner| other.answer.as_ref().is_some_and(|(_, state)| state.ready);
    let answered = answers().count();
    if let Some(place) = my_place
        && answered == others.len()
        && pulled == 0
        && others.iter().all(|other| !ready(&other))
    {
        let mut generations: Generations = answers().map(|(generation, _)| *generation).collect();
        generations.insert(place, my_generation);
        return Decision::Found(generations);
    }
    let sources = Vec::from_iter(untapped(others));
    if sources.len() + pulled >= needed {
        return Decision::Pull(sources.into_iter().take(needed - pulled).collect());
    }
    match (lost_patience, sources.is_empty()) {
        // Without a single answer there is no quorum to vote in either: nothing would be gained by going on.
        (true, true) if answered == 0 => Decision::Wait { answered },
        (true, true) => Decision::Lost,
        (true, false) => Decision::Pull(sources),
        (false, _) => Decision::Wait { answered },
    }
}

/// What becomes of the memory of an owner that was left behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Memory {
    /// Nobody has settled without it, so it stays.
    Current,
    /// A pass of anti-entropy has gone on without it, so any one co-owner replaces it.
    Covered,
    /// It may be out of date, and enough co-owners are ready for an ordinary rebuild.
    Replaceable,
    /// It may be out of date, but stays, because nobody can replace it.
    LastCopy,
}

/// Up to where ready `others` have confirmed in passes without a memory that has these watermarks; `None` if there was no such pass.
pub(super) fn confirmed_without(
    sealed: Option<Tag>,
    confirmed: Option<Tag>,
    others: &[CoOwner],
) -> Option<Tag> {
    let ready = others.iter().filter_map(|other| Some(&other.answer.as_ref()?.1)).filter(|state| state.ready);
    // A pass with this owner seals here before anyone confirms, and confirms here before anyone settles.
    let ahead = ready.filter(|state| state.confirmed > sealed || state.settled > confirmed);
    ahead.filter_map(|state| state.confirmed.max(state.settled)).max()
}

/// A co-owner that another has confirmed a pass without is no source. It runs on an old snapshot, and has yet to notice.
pub(super) fn without_outdated(mut others: Vec<CoOwner>) -> Vec<CoOwner> {
    for place in 0..others.len() {
        let Some((_, state)) = &others[place].answer else { continue };
        let is_outdated = confirmed_without(state.sealed, state.confirmed, &others).is_some();
        others[place].answer.iter_mut().for_each(|(_, state)| state.ready &= !is_outdated);
    }
    others
}

/// Judges it by its own watermarks and those of the `others`; `None` if it has to ask again.
pub(super) fn memory(
    sealed: Option<Tag>,
    confirmed: Option<Tag>,
    others: &[CoOwner],
    has_timed_out: bool,
) -> Option<Memory> {
    let answers = || others.iter().filter_map(|other| Some(&other.answer.as_ref()?.1));
    let ready = || answers().filter(|state| state.ready);
    let has_heard_all = answers().count() == others.len();
    if confirmed_without(sealed, confirmed, others).is_some() {
        return Some(Memory::Covered);
    }
    let sources = ready().count();
    if sources > 0 && (has_heard_all || ready().all(|state| state.confirmed <= confirmed)) {
        Some(Memory::Current)
    } else if sources >= sources_needed(others.len() + 1) {
        Some(Memory::Replaceable)
    } else {
        (has_heard_all || (has_timed_out && answers().count() > 0)).then_some(Memory::LastCopy)
    }
}

/// `decision` for a vnode that is [covered](Memory::Covered): it takes the usual sources if they are there, and else one.
pub(super) fn with_one_source(decision: Decision, others: &[CoOwner]) -> Decision {
    let source = others.iter().find_map(|other| {
        other
            .answer
            .as_ref()
            .filter(|(_, state)| state.ready)
            .map(|(generation, _)| (other.node.clone(), *generation))
    });
    match (decision, source) {
        (Decision::Wait { .. } | Decision::Lost, _) if others.iter().any(|other| other.pulled) => {
            Decision::Finished
        }
        (Decision::Wait { .. }, Some(source)) => Decision::Pull(vec![source]),
        (decision, _) => decision,
    }
}

/// From whom an owner that `stays` among fewer has yet to copy; `None` once it has caught up. Its own memory counts as one
/// source. Those that go are copied whenever they answer, since they may hold the only copy of a write at ONE.
pub(super) fn catch_up(others: &[CoOwner], stays: impl Fn(&NodeId) -> bool) -> Option<Vec<(NodeId, u64)>> {
    let pulled = 1 + others.iter().filter(|other| other.pulled).count();
    let needed = sources_needed(others.len() + 1).saturating_sub(pulled);
    let (staying, mut sources): (Vec<_>, Vec<_>) = untapped(others).partition(|(node, _)| stays(node));
    sources.extend(staying.into_iter().take(needed.saturating_sub(sources.len())));
    (needed > 0 || !sources.is_empty()).then_some(sources)
}

/// The same for an owner that has been away. It copies all that are ready, and waits for silent ones only while it has copied none.
pub(super) fn after_return(others: &[CoOwner]) -> Option<Vec<(NodeId, u64)>> {
    let sources = Vec::from_iter(untapped(others));
    let is_done =
        others.iter().any(|other| other.pulled) || others.iter().all(|other| other.answer.is_some());
    (!sources.is_empty() || !is_done).then_some(sources)
}

/// Those that are ready and not yet copied, each with its generation.
fn untapped(others: &[CoOwner]) -> impl Iterator<Item = (NodeId, u64)> {
    others.iter().filter(|other| !other.pulled).filter_map(|other| {
        let (generation, _) = other.answer.as_ref().filter(|(_, state)| state.ready)?;
        Some((other.node.clone(), *generation))
    })
}

/// Moves the source to the front that is the first for the fewest vnodes so far: that one sends nearly all bytes.
pub(super) fn spread(sources: &mut [(NodeId, u64)], firsts: &mut BTreeMap<NodeId, usize>) {
    sources.sort_by_key(|(node, _)| firsts.get(node).copied());
    if let Some((first, _)) = sources.first() {
        *firsts.entry(first.clone()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_node_base::testing::node_id;
    use shoal_proto::types::RebuildState;

    fn other(i: usize, generation: u64, ready: bool) -> CoOwner {
        CoOwner {
            node: node_id(i),
            answer: Some((generation, RebuildState { ready, ..RebuildState::default() })),
            pulled: false,
        }
    }

    fn silent(i: usize) -> CoOwner {
        CoOwner { node: node_id(i), answer: None, pulled: false }
    }

    #[test]
    fn a_first_boot_founds_the_vnode_empty_once_everyone_has_spoken() {
        let decision = decide(Some(1), 7, &[other(0, 5, false), silent(2)], false);
        assert_eq!(decision, Decision::Wait { answered: 1 });
        assert!(!decision.trusts_writes(3));
        let decision = decide(Some(1), 7, &[other(0, 5, false), other(2, 6, false)], false);
        assert_eq!(decision, Decision::Found(Generations::from_slice(&[5, 7, 6])));
        assert_eq!(decide(Some(0), 3, &[], false), Decision::Found(Generations::from_slice(&[3])));
    }

    #[test]
    fn whoever_shared_the_founding_joins_it_and_a_later_incarnation_does_not() {
        let mut founder = other(0, 5, true);
        founder.answer.as_mut().unwrap().1.founding = Some(Generations::from_slice(&[5, 7, 6]));
        let others = [founder, other(2, 6, false)];
        assert_eq!(decide(Some(1), 7, &others, false), Decision::Found(Generations::from_slice(&[5, 7, 6])));
        assert_eq!(decide(Some(1), 8, &others, false), Decision::Wait { answered: 2 });
    }

    #[test]
    fn with_three_owners_both_others_must_be_taken_over() {
        let mut others = [other(1, 1, true), other(2, 1, true)];
        assert_eq!(
            decide(Some(0), 2, &others, false),
            Decision::Pull(vec![(node_id(1), 1), (node_id(2), 1)])
        );
        others[0].pulled = true;
        assert_eq!(decide(Some(0), 2, &others, false), Decision::Pull(vec![(node_id(2), 1)]));
        others[1].pulled = true;
        assert_eq!(decide(Some(0), 2, &others, false), Decision::Finished);
    }

    #[test]
    fn a_lost_owner_is_waited_for_and_then_done_without() {
        let mut others = [other(1, 1, true), silent(2)];
        assert_eq!(decide(Some(0), 2, &others, false), Decision::Wait { answered: 1 });
        assert_eq!(decide(Some(0), 2, &others, true), Decision::Pull(vec![(node_id(1), 1)]));
        others[0].pulled = true;
        assert_eq!(decide(Some(0), 2, &others, true), Decision::Lost);
        // Nobody to be heard means that this node is cut off, not that the others are lost.
        assert_eq!(decide(Some(0), 2, &[silent(1), silent(2)], true), Decision::Wait { answered: 0 });
    }

    #[test]
    fn a_new_owner_takes_over_from_a_read_quorum_of_all_owners_and_founds_nothing() {
        let mut others = [other(0, 1, true), other(1, 1, false), other(2, 1, true)];
        others[0].answer.as_mut().unwrap().1.founding = Some(Generations::from_slice(&[7, 7, 7]));
        assert_eq!(decide(None, 7, &others, false), Decision::Pull(vec![(node_id(0), 1), (node_id(2), 1)]));
        others[0].pulled = true;
        others[2] = other(2, 1, false);
        assert_eq!(decide(None, 7, &others, true), Decision::Wait { answered: 3 });
        let empty = [0, 1, 2].map(|i| other(i, 1, false));
        assert_eq!(decide(None, 7, &empty, true), Decision::Wait { answered: 3 });
    }

    #[test]
    fn an_owner_that_returns_copies_all_that_are_ready_and_waits_only_for_its_first_source() {
        assert_eq!(after_return(&[]), None);
        assert_eq!(after_return(&[other(1, 1, false), other(2, 1, false)]), None);
        assert_eq!(after_return(&[other(1, 1, false), silent(2)]), Some(vec![]));
        let copied = || CoOwner { pulled: true, ..other(1, 1, true) };
        assert_eq!(after_return(&[copied(), other(2, 7, true)]), Some(vec![(node_id(2), 7)]));
        assert_eq!(after_return(&[copied(), silent(2)]), None);
    }

    #[test]
    fn a_co_owner_that_has_missed_a_pass_is_not_copied() {
        let mut others = vec![other(1, 1, true), other(2, 1, true)];
        assert_eq!(without_outdated(others.clone()), others);
        let state = &mut others[1].answer.as_mut().unwrap().1;
        (state.sealed, state.confirmed) = (Some(Tag::FIRST), Some(Tag::FIRST));
        assert_eq!(
            decide(Some(0), 2, &without_outdated(others), true),
            Decision::Pull(vec![(node_id(2), 1)])
        );
    }

    #[test]
    fn sources_take_turns_to_be_the_first() {
        let mut firsts = BTreeMap::new();
        for _ in 0..10 {
            spread(&mut [(node_id(1), 1), (node_id(2), 1)], &mut firsts);
        }
        assert_eq!(firsts, [(node_id(1), 5), (node_id(2), 5)].into());
    }

    proptest! {
        /// Whatever was acknowledged by a quorum that counted this node is on one of the co-owners taken over.
        #[test]
        fn what_finishes_a_rebuild_meets_every_quorum(owners in 2usize..8, pulled in any::<u8>(), quorum in any::<u8>()) {
            let others: Vec<CoOwner> = (1..owners)
                .map(|i| CoOwner { pulled: pulled & (1 << i) != 0, ..other(i, 1, true) })
                .collect();
            let w = Consistency::Quorum.required(owners);
            let holders: Vec<usize> = (1..owners).filter(|i| quorum & (1 << i) != 0).collect();
            prop_assume!(holders.len() == w - 1);
            if decide(Some(0), 2, &others, false) == Decision::Finished {
                prop_assert!(holders.iter().any(|i| others[i - 1].pulled) || w == 1);
            }
        }
    }
}
