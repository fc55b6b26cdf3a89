//! The world at one moment, and what can happen next.

use super::{
    rule::{Rule, Sentence},
    scenario::{Record, Scenario},
};
use crate::model::Model;
use shoal_proto::types::Phase;
use std::{
    fmt,
    ops::{BitAnd, BitOr, Sub},
};

/// How many nodes there can be.
const NODES: usize = 6;

/// A set of nodes: a bit each.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Nodes(u8);

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.each()).finish()
    }
}

impl Nodes {
    /// Nobody.
    pub const NONE: Self = Self(0);

    /// These.
    #[must_use]
    pub const fn of(nodes: &[u8]) -> Self {
        let (mut set, mut i) = (0, 0);
        while i < nodes.len() {
            set |= 1 << nodes[i];
            i += 1;
        }
        Self(set)
    }

    fn has(self, node: usize) -> bool {
        self.0 & (1 << node) != 0
    }

    fn with(self, node: usize) -> Self {
        Self(self.0 | (1 << node))
    }

    pub(super) fn count(self) -> u32 {
        self.0.count_ones()
    }

    fn each(self) -> impl Iterator<Item = usize> {
        (0..NODES).filter(move |node| self.has(*node))
    }

    fn quorum(self) -> u32 {
        self.count() / 2 + 1
    }

    /// Whether so many of `owners` are among these that they make a quorum; nobody's quorum is always there.
    fn is_quorum_of(self, owners: Self) -> bool {
        owners == Self::NONE || (self & owners).count() >= owners.quorum()
    }

    /// Whether every quorum of `owners` has one of these.
    fn meets_every_quorum_of(self, owners: Self) -> bool {
        (owners - self).count() < owners.quorum()
    }
}

impl BitOr for Nodes {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl BitAnd for Nodes {
    type Output = Self;
    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl Sub for Nodes {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// The version on its way to its owners at QUORUM: from the client that writes it, or from one that has read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Attempt {
    /// It has begun.
    begun: bool,
    /// The record it was planned by.
    record: u8,
    /// Who has it, under that record.
    acks: Nodes,
}

/// The world.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct State {
    /// The newest record that was chosen.
    chosen: u8,
    /// The newest that each node has adopted.
    adopted: [u8; NODES],
    /// Who holds the version.
    held: Nodes,
    /// Whose part each node has taken over.
    taken_over: [Nodes; NODES],
    /// The write, and what a read has found.
    attempts: [Attempt; 2],
    /// A client was told that the version is there: none may miss it from now on.
    told: bool,
    /// A change has ended without its old owners. Until then, reads may be those of 0.1.2, which confirm no miss.
    has_skipped_old_owners: bool,
}

const WRITE: usize = 0;
const READ: usize = 1;

/// One event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The members agree on the next record.
    Choose,
    /// A node learns of a record.
    Adopt(usize, u8),
    /// A client writes, by this record.
    Write(u8),
    /// A client reads these by this record, and one has the version.
    Read(u8, Nodes),
    /// The version reaches an owner: that of the write (0) or what was read (1).
    Deliver(usize, usize),
    /// It is begun anew by a later record.
    Renew(usize, u8),
    /// The second node takes over what the first holds. While that is on its way nobody reads it there, so that it may as well
    /// arrive at once.
    TakeOver(usize, usize),
}

/// A read at QUORUM can miss what a client was told of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Missed {
    record: u8,
    asked: Nodes,
}

impl fmt::Display for Missed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a read of {:?} by record {} misses what a client was told of", self.asked, self.record)
    }
}

/// What can happen while these records are chosen, under this rule.
#[derive(Debug, Clone, Copy)]
pub struct World {
    /// The rule.
    pub rule: Rule,
    /// The records.
    pub scenario: Scenario,
}

impl World {
    fn record(&self, number: u8) -> &Record {
        &self.scenario.records[usize::from(number)]
    }

    /// In which record the change began of which this one is a step.
    fn began(&self, number: u8) -> u8 {
        let is_outside = |number: &u8| self.record(*number).phase == Phase::New;
        (0..=number).rev().find(is_outside).map_or(0, |before| before + 1)
    }

    fn quorums(&self, number: u8) -> impl Iterator<Item = Nodes> {
        let read = self.record(number).read;
        (0..1 << NODES)
            .map(Nodes)
            .filter(move |asked| *asked - read == Nodes::NONE && asked.count() == read.quorum())
    }

    /// Whether the members may agree on the next record.
    fn is_due(&self, state: &State) -> bool {
        let (now, next) = (self.record(state.chosen), self.record(state.chosen + 1));
        match (now.phase, next.phase) {
            (Phase::WriteBothReadOld, Phase::WriteBothReadNew) if self.rule.has(Sentence::NewOwnersHold) => {
                let holds = |node: &usize| {
                    state.adopted[*node] == state.chosen
                        && state.taken_over[*node].with(*node).meets_every_quorum_of(now.read)
                };
                let whole = now.also.each().filter(holds).fold(Nodes::NONE, Nodes::with);
                let whole = whole & (now.joiners() | now.stayers());
                let may_lack = now.read.count() - now.read.quorum();
                let holders =
                    whole.count() + ((now.also & now.read) - whole).count().saturating_sub(may_lack);
                now.joiners() - whole == Nodes::NONE
                    && (holders >= now.also.quorum() || !self.rule.has(Sentence::StayersCatchUp))
            }
            (Phase::WriteBothReadNew, Phase::New) if self.rule.has(Sentence::OldOwnersHavePassed) => {
                self.have_passed(state, now.also) || self.have_passed(state, now.read)
            }
            _ => true,
        }
    }

    /// Whether every quorum of `owners` has one that has adopted the newest record.
    fn have_passed(&self, state: &State, owners: Nodes) -> bool {
        let passed = owners.each().filter(|node| state.adopted[*node] == state.chosen);
        passed.fold(Nodes::NONE, Nodes::with).meets_every_quorum_of(owners)
    }

    /// Whether a node serves a request that was planned by a record; it has adopted that then.
    fn serve(&self, state: &mut State, node: usize, record: u8) -> bool {
        if state.adopted[node] > record {
            return !self.rule.has(Sentence::RefuseOlder);
        }
        self.adopt(state, node, record);
        true
    }

    fn adopt(&self, state: &mut State, node: usize, number: u8) {
        let before = state.adopted[node];
        if before >= number {
            return;
        }
        state.adopted[node] = number;
        let holds = |known: u8| self.record(known).holders().has(node);
        let held_on = if self.rule.has(Sentence::TakeOverAnew) {
            (before + 1..=number).all(holds)
        } else {
            holds(number)
        };
        if self.record(number).stayers().has(node) {
            state.taken_over[node] = Nodes::NONE;
        }
        // What others own is forgotten, and so is what was held before such a time.
        if !held_on {
            state.held = state.held - Nodes::NONE.with(node);
            state.taken_over[node] = Nodes::NONE;
        }
    }

    /// Whether a miss by this record would get the confirmation that it needs from the new owners.
    fn confirms_miss(&self, state: &State, number: u8) -> bool {
        let record = self.record(number);
        let confirming = record.also.each().filter(|node| self.serve(&mut state.clone(), *node, number));
        record.phase != Phase::WriteBothReadOld
            || !state.has_skipped_old_owners
            || confirming.fold(Nodes::NONE, Nodes::with).is_quorum_of(record.also)
    }

    /// Notes that a client may have been told of the version.
    fn conclude(&self, state: &mut State, attempt: usize) {
        let Attempt { record, acks, .. } = state.attempts[attempt];
        let record = self.record(record);
        let needed = if attempt == WRITE { Sentence::WriteBoth } else { Sentence::ReadSpreadsToBoth };
        let both = acks.is_quorum_of(record.also) || !self.rule.has(needed);
        state.told |= acks.is_quorum_of(record.read) && both;
    }

    fn deliver(&self, state: &mut State, attempt: usize, node: usize) -> bool {
        let Attempt { begun, record, .. } = state.attempts[attempt];
        if !begun || !self.record(record).holders().has(node) || !self.serve(state, node, record) {
            return false;
        }
        state.held = state.held.with(node);
        state.attempts[attempt].acks = state.attempts[attempt].acks.with(node);
        self.conclude(state, attempt);
        true
    }

    fn read(&self, state: &mut State, record: u8, asked: Nodes) -> bool {
        if state.attempts[READ].begun || !asked.each().all(|node| self.serve(state, node, record)) {
            return false;
        }
        let acks = asked & state.held;
        state.attempts[READ] = Attempt { begun: true, record, acks };
        self.conclude(state, READ);
        acks != Nodes::NONE
    }

    fn renew(&self, state: &mut State, attempt: usize, record: u8) -> bool {
        let under_way = &mut state.attempts[attempt];
        if !under_way.begun || under_way.record >= record {
            return false;
        }
        let kept = if self.rule.has(Sentence::CountUnderOneRecord) { Nodes::NONE } else { under_way.acks };
        *under_way = Attempt { begun: true, record, acks: kept };
        self.conclude(state, attempt);
        true
    }

    fn take_over(&self, state: &mut State, from: usize, to: usize) -> bool {
        let change = state.adopted[to];
        let record = self.record(change);
        let has_adopted =
            state.adopted[from] >= self.began(change) || !self.rule.has(Sentence::SourcesHaveAdopted);
        if !(record.joiners() | record.stayers()).has(to) || !record.read.has(from) || !has_adopted {
            return false;
        }
        state.taken_over[to] = state.taken_over[to].with(from);
        if state.held.has(from) {
            state.held = state.held.with(to);
        }
        true
    }
}

impl Model for World {
    type State = State;
    type Step = Step;
    type Broken = Missed;

    fn founding(&self) -> State {
        State {
            chosen: 0,
            adopted: [0; NODES],
            held: Nodes::NONE,
            taken_over: [Nodes::NONE; NODES],
            attempts: [Attempt::default(); 2],
            told: false,
            has_skipped_old_owners: false,
        }
    }

    fn steps(&self) -> Vec<Step> {
        let records = 0..self.scenario.records.len() as u8;
        let everyone =
            self.scenario.records.iter().fold(Nodes::NONE, |nodes, record| nodes | record.holders());
        let mut steps = vec![Step::Choose];
        for number in records {
            steps.extend([Step::Write(number), Step::Renew(WRITE, number), Step::Renew(READ, number)]);
            steps.extend(self.quorums(number).map(|asked| Step::Read(number, asked)));
            steps.extend(everyone.each().map(|node| Step::Adopt(node, number)));
        }
        for node in everyone.each() {
            steps.extend([Step::Deliver(WRITE, node), Step::Deliver(READ, node)]);
            let others = everyone.each().filter(|other| *other != node);
            steps.extend(others.map(|from| Step::TakeOver(from, node)));
        }
        steps
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let mut next = *state;
        let is_known = |record: u8| record <= state.chosen;
        let happens = match step {
            Step::Choose => {
                let is_last = usize::from(state.chosen) + 1 == self.scenario.records.len();
                let due = !is_last && self.is_due(state);
                let now = self.record(state.chosen);
                next.chosen += u8::from(due);
                next.has_skipped_old_owners |= now.phase == Phase::WriteBothReadNew
                    && self.rule.has(Sentence::OldOwnersHavePassed)
                    && !self.have_passed(state, now.also);
                due
            }
            Step::Adopt(node, record) => {
                if is_known(record) {
                    self.adopt(&mut next, node, record);
                }
                true
            }
            Step::Write(record) => {
                let fresh = !state.attempts[WRITE].begun && is_known(record);
                next.attempts[WRITE] = Attempt { begun: true, record, acks: Nodes::NONE };
                fresh
            }
            Step::Read(record, asked) => is_known(record) && self.read(&mut next, record, asked),
            Step::Deliver(attempt, node) => self.deliver(&mut next, attempt, node),
            Step::Renew(attempt, record) => is_known(record) && self.renew(&mut next, attempt, record),
            Step::TakeOver(from, to) => self.take_over(&mut next, from, to),
        };
        (happens && next != *state).then_some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let mut bytes =
            vec![state.chosen, state.held.0, u8::from(state.told), u8::from(state.has_skipped_old_owners)];
        bytes.extend(state.adopted);
        bytes.extend(state.taken_over.map(|sources| sources.0));
        for Attempt { begun, record, acks } in state.attempts {
            bytes.extend([u8::from(begun), record, acks.0]);
        }
        xxhash_rust::xxh3::xxh3_64(&bytes)
    }

    fn judge(&self, state: &State) -> Option<Missed> {
        if !state.told {
            return None;
        }
        let misses = |record: u8| {
            let missed = self.quorums(record).find(|asked| {
                let mut then = *state;
                asked.each().all(|node| self.serve(&mut then, node, record))
                    && *asked & then.held == Nodes::NONE
            });
            missed.filter(|_| self.confirms_miss(state, record)).map(|asked| Missed { record, asked })
        };
        (0..=state.chosen).find_map(misses)
    }
}
