//! Nodes 0 and 1 are recovered into a cluster of their own, while the majority may only be partitioned and goes on. The key's owners are
//! 0, 1 and 2 at epoch 1. From epoch 2 on, node 3 has the place of node 0. A later write has the higher number.

use crate::{
    model::Model,
    testing::{Without, assert_kept, assert_needed, hash},
};

const NODES: usize = 4;
const SURVIVORS: usize = 2;
const WRITES: u8 = 3;
const LAST_EPOCH: u8 = 3;
const LEAP: u8 = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sentence {
    /// The plan goes by the newest record among the survivors.
    ShareNewestRecord,
    /// No epoch of the old cluster is one of the new.
    LeapEpoch,
    /// An old member that returns forgets its keys.
    ReturnEmpty,
}

#[derive(Clone, Copy, Default, Hash)]
struct Node {
    epoch: u8,
    is_recovered: bool,
    held: u8,
}

#[derive(Clone, Copy, Hash)]
struct State {
    nodes: [Node; NODES],
    /// The old cluster's newest record.
    epoch: u8,
    writes: u8,
    /// The last write that the old cluster has acknowledged.
    acknowledged: u8,
    /// What the recovered cluster has to return.
    promised: Option<u8>,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    /// A coordinator of the old cluster writes to two owners, which compare only the epoch of its fence.
    WriteOld(usize, usize),
    Change,
    Learn(usize),
    /// The operator asks this survivor.
    Recover(usize),
    WriteNew,
    /// An old member adopts the new record, and joins.
    Return(usize),
}

type Rule = Without<Sentence>;

fn is_owner(node: usize, epoch: u8) -> bool {
    node != if epoch == 1 { 3 } else { 0 }
}

impl Rule {
    fn recover(&self, state: &mut State, asked: usize) {
        let survivors = &mut state.nodes[..SURVIVORS];
        let known = survivors
            .iter()
            .enumerate()
            .filter(|(i, _)| *i == asked || self.has(Sentence::ShareNewestRecord));
        let epoch = known.map(|(_, it)| it.epoch).max().unwrap_or_default();
        let copies =
            Vec::from_iter((0..SURVIVORS).filter(|i| is_owner(*i, epoch)).map(|i| survivors[i].held));
        let held = copies.iter().copied().max().unwrap_or_default();
        // With a single copy, the plan tells the operator that writes may be lost.
        state.promised = Some(if copies.len() == SURVIVORS { state.acknowledged.max(held) } else { held });
        let epoch = epoch + if self.has(Sentence::LeapEpoch) { LEAP } else { 1 };
        survivors.fill(Node { epoch, is_recovered: true, held });
    }
}

impl Model for Rule {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        let nodes = [Node { epoch: 1, ..Node::default() }; NODES];
        State { nodes, epoch: 1, writes: 0, acknowledged: 0, promised: None }
    }

    fn steps(&self) -> Vec<Step> {
        use Step::*;
        let writes = (0..NODES).flat_map(|one| (0..one).map(move |other| WriteOld(one, other)));
        let each = (0..NODES).flat_map(|i| [Learn(i), Return(i)]);
        writes.chain(each).chain([Change, Recover(0), Recover(1), WriteNew]).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let (mut next, only_if) = (*state, |holds: bool| holds.then_some(()));
        let nodes = &mut next.nodes;
        match step {
            Step::WriteOld(one, other) => {
                let takes = |i: usize| nodes[i].epoch == state.epoch && is_owner(i, state.epoch);
                only_if(state.writes < WRITES && takes(one) && takes(other))?;
                next.writes += 1;
                (nodes[one].held, nodes[other].held, next.acknowledged) =
                    (next.writes, next.writes, next.writes);
            }
            Step::Change => {
                // New owners take over only after a quorum of the old ones has adopted the record.
                let has_quorum = !nodes[1].is_recovered && !nodes[2].is_recovered;
                only_if(state.epoch < LAST_EPOCH && (state.epoch > 1 || has_quorum))?;
                next.epoch += 1;
                if state.epoch == 1 {
                    (nodes[1].epoch, nodes[2].epoch, nodes[3].held) = (2, 2, state.acknowledged);
                }
            }
            Step::Learn(i) => {
                only_if(!nodes[i].is_recovered)?;
                nodes[i].epoch = state.epoch;
            }
            Step::Recover(asked) => {
                only_if(state.promised.is_none())?;
                self.recover(&mut next, asked);
            }
            Step::WriteNew => {
                only_if(state.promised.is_some() && state.writes < WRITES)?;
                next.writes += 1;
                next.promised = Some(next.writes);
                nodes.iter_mut().filter(|it| it.is_recovered).for_each(|it| it.held = next.writes);
            }
            Step::Return(i) => {
                only_if(state.promised.is_some() && !nodes[i].is_recovered)?;
                let kept = if self.has(Sentence::ReturnEmpty) { 0 } else { nodes[i].held };
                nodes[i] = Node { held: kept.max(nodes[0].held), ..nodes[0] };
            }
        }
        Some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        hash(state)
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        let newest = state.nodes.iter().filter(|it| it.is_recovered).map(|it| it.held).max();
        (newest != state.promised)
            .then_some("the recovered cluster has an unannounced loss, or a write of the old one")
    }
}

#[test]
fn the_plan_tells_every_loss_and_the_old_cluster_stays_out() {
    assert_kept("recovery", &Without::<Sentence>(None));
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    for sentence in [Sentence::ShareNewestRecord, Sentence::LeapEpoch, Sentence::ReturnEmpty] {
        assert_needed(sentence, "recovery", &Without(Some(sentence)), &Without::<Sentence>(None));
    }
}
