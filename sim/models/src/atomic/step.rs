//! Everything that can happen, and what must never be.

use super::{
    history::{Seen, Told, explains},
    operation::{FIRST, Kind, Value},
    quorum::{NEWCOMER, Nodes, Owners, has, may_change, only},
    rule::{Rule, Sentence},
    scenario::Scenario,
    state::{NODES, Owner, State, Version},
};
use crate::model::Model;
use std::{fmt, hash::Hash};
use xxhash_rust::xxh3::Xxh3Default;

/// One event. Of two numbers, the first is an attempt and the second an owner, unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// An attempt reaches its leader.
    Begin(usize),
    /// An owner answers its first phase.
    Ask(usize, usize),
    /// Its leader has enough answers.
    Propose(usize),
    /// Its leader runs it on its own copy.
    Guess(usize),
    /// An owner takes both phases of its guess.
    Witness(usize, usize),
    /// Its plain write reaches an owner.
    Spread(usize, usize),
    /// Its edit reaches an owner.
    Accept(usize, usize),
    /// Its edit reaches an owner as a hint.
    Hint(usize, usize),
    /// Its answer reaches the client, or its leader learns that at most one owner will accept it.
    Answer(usize),
    /// Anti-entropy copies from one owner to another.
    Copy(usize, usize),
    /// All owners confirm.
    Confirm,
    /// An owner drops its tombstone.
    Settle(usize),
    /// An owner drops its oldest receipts.
    DropReceipts(usize),
    /// The time of expiry comes at an owner.
    Expire(usize),
    /// An owner restarts empty.
    Restart,
    /// The owner without memory copies this one.
    TakeOver(usize),
    /// The members agree on the next phase of a change.
    Change,
    /// An owner learns of the latest epoch.
    Adopt(usize),
}

/// A scenario under a rule.
#[derive(Debug, Clone, Copy)]
pub struct World {
    /// The rule.
    pub rule: Rule,
    /// The scenario.
    pub scenario: Scenario,
}

/// Answers that no order of the operations explains. The last is of a round that could begin now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unexplained(pub Vec<Told>);

impl fmt::Display for Unexplained {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no order explains {:x?}", self.0)
    }
}

/// `None` unless the condition holds.
pub(super) fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl World {
    pub(super) fn owners(&self, epoch: u8) -> Owners {
        Owners::of(&self.scenario, epoch)
    }

    fn first(&self) -> Value {
        if self.scenario.is_empty { 0 } else { FIRST }
    }

    /// What a round of the latest epoch would find at these owners; `None` if they are too few.
    fn found(&self, state: &State, nodes: Nodes) -> Option<Value> {
        let (set, asked) = (self.owners(state.epoch), (0..NODES).filter(|node| has(nodes, *node)));
        let ready = asked.clone().filter(|node| state.owners[*node].ready).map(only).sum();
        require(nodes & !set.all() == 0 && set.is_held(nodes) && set.is_heard(ready))?;
        asked.map(|node| state.owners[node].held).max().map(|newest| newest.value)
    }
}

impl Model for World {
    type State = State;
    type Step = Step;
    type Broken = Unexplained;

    fn founding(&self) -> State {
        let held = Version {
            tag: if self.scenario.is_empty { 0 } else { 2 },
            value: self.first(),
            ..Version::default()
        };
        let mut state = State { clock: 2, ..State::default() };
        state.owners[..NEWCOMER].fill(Owner { held, ready: true, ..Owner::default() });
        state
    }

    fn steps(&self) -> Vec<Step> {
        let Scenario { attempts, copies, settles, drops_receipts, restarts, replaces, .. } = self.scenario;
        let nodes = 0..if replaces { NODES } else { NEWCOMER };
        // Guesses only lengthen the search for what goes wrong without a sentence on two phases.
        let guesses = self.rule.without.is_none_or(Sentence::is_about_guesses);
        let mut steps =
            vec![(Step::Confirm, settles), (Step::Restart, restarts.is_some()), (Step::Change, replaces)];
        for (attempt, kind) in attempts.iter().map(|attempt| attempt.kind).enumerate() {
            steps.extend([Step::Begin, Step::Propose, Step::Answer].map(|step| (step(attempt), true)));
            steps.push((Step::Guess(attempt), guesses && kind.is_atomic()));
            for node in nodes.clone() {
                steps.push((Step::Witness(attempt, node), kind.is_atomic()));
                steps.extend([Step::Ask, Step::Spread, Step::Accept].map(|step| (step(attempt, node), true)));
                steps.extend([
                    (Step::Hint(attempt, node), copies),
                    (Step::Expire(node), kind == Kind::Expire),
                ]);
            }
        }
        for node in nodes.clone() {
            steps.extend(nodes.clone().map(|to| (Step::Copy(node, to), copies && to != node)));
            steps.extend([(Step::Settle(node), settles), (Step::DropReceipts(node), drops_receipts)]);
            steps.extend([
                (Step::TakeOver(node), replaces || restarts.is_some()),
                (Step::Adopt(node), replaces),
            ]);
        }
        steps.into_iter().filter_map(|(step, is_possible)| is_possible.then_some(step)).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let next = &mut { *state };
        match step {
            Step::Begin(attempt) => self.begin(next, attempt),
            Step::Ask(attempt, node) => self.ask(next, attempt, node),
            Step::Propose(attempt) => self.propose(next, attempt),
            Step::Guess(attempt) => self.guess(next, attempt),
            Step::Witness(attempt, node) => self.witness(next, attempt, node),
            Step::Spread(attempt, node) => self.spread(next, attempt, node),
            Step::Accept(attempt, node) => self.accept(next, attempt, node),
            Step::Hint(attempt, node) => self.hint(next, attempt, node),
            Step::Answer(attempt) => self.void(next, attempt).or_else(|| self.answer(next, attempt)),
            Step::Copy(from, to) => self.copy(next, from, to),
            Step::Confirm => self.confirm(next),
            Step::Settle(node) => Self::settle(next, node),
            Step::DropReceipts(node) => Self::drop_receipts(&mut next.owners[node]),
            Step::Expire(node) => self.expire(next, node),
            Step::Restart => self.restart(next),
            Step::TakeOver(from) => self.take_over(next, from),
            Step::Change => may_change(state).then(|| next.epoch += 1),
            Step::Adopt(node) => state.owners[node].ready.then(|| next.owners[node].epoch = state.epoch),
        }?;
        (next != state).then_some(*next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let mut hasher = Xxh3Default::new();
        state.hash(&mut hasher);
        hasher.digest()
    }

    fn judge(&self, state: &State) -> Option<Unexplained> {
        let told = self.scenario.attempts.iter().map(|attempt| attempt.kind).zip(state.seen);
        let mut found: Vec<Value> = (0..1 << NODES).filter_map(|nodes| self.found(state, nodes)).collect();
        found.dedup();
        found.into_iter().find_map(|found| {
            let look = (Kind::Look, Seen { begun: true, done: true, before: state.ended(), found });
            let told: Vec<Told> = told.clone().chain([look]).collect();
            (!explains(&told, self.first())).then_some(Unexplained(told))
        })
    }
}
