//! What can happen, and what must hold.

use super::{
    rule::Sentence,
    state::{Evidence, KEYS, Owner, Set, State, Transaction, Version, World, each},
};
use crate::model::Model;
use std::hash::BuildHasher as _;
use xxhash_rust::xxh3::Xxh3DefaultBuilder;

/// One event. Of two numbers the first is a round and the second an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// The owner promises.
    Prepare(usize, usize),
    /// The leader runs its operation, or takes up an unfinished transaction instead.
    Propose(usize),
    /// The owner stages the transaction.
    Stage(usize, usize),
    /// The owner stores the edit, or commits the transaction.
    Store(usize, usize),
    /// The owner restarts empty, and copies these co-owners.
    Restart(Set),
    /// Anti-entropy settles all rounds that have begun.
    Settle,
}

fn ballot(round: usize) -> u8 {
    round as u8 + 1
}

impl World {
    fn promise<'a>(&self, state: &'a mut State, round: usize, owner: usize) -> Option<&'a mut Owner> {
        let owner = &mut state.owners[owner];
        (!state.rounds[round].is_stale && ballot(round) >= owner.promised).then_some(())?;
        owner.promised = ballot(round);
        Some(owner)
    }

    fn prepare(&self, state: &mut State, round: usize, owner: usize) -> Option<()> {
        let (mut evidence, leader) = (state.rounds[round].evidence, self.rounds[round].0);
        let is_due = each(evidence.owners).all(|it| it != owner) && (evidence.owners != 0 || owner == leader);
        (is_due && state.rounds[round].proposal.is_none()).then_some(())?;
        evidence.add(owner, self.promise(state, round, owner)?);
        state.rounds[round].evidence = evidence;
        Some(())
    }

    fn propose(&self, state: &mut State, number: usize) -> Option<()> {
        let (round, (leader, keys)) = (&mut state.rounds[number], self.rounds[number]);
        let evidence = std::mem::take(&mut round.evidence);
        self.is_quorum(evidence.owners).then_some(())?;
        round.proposal =
            self.finishing(&evidence, ballot(number)).map(|entries| (entries, true)).or_else(|| {
                state.owners[leader].clear(evidence.last.ballot);
                let mut edits = [Version::default(); KEYS];
                for key in each(keys) {
                    edits[key] =
                        Version { ballot: ballot(number), added: evidence.newest[key].added | 1 << number };
                }
                Some((edits, keys.count_ones() > 1))
            });
        Some(())
    }

    fn stage(&self, state: &mut State, number: usize, owner: usize) -> Option<()> {
        let (round, leader) = (state.rounds[number], self.rounds[number].0);
        let (entries, true) = round.proposal? else { return None };
        (owner == leader || (round.staged != 0 && self.owners > 3)).then_some(())?;
        self.promise(state, number, owner)?.keep(Transaction {
            ballot: ballot(number),
            entries,
            is_committed: false,
        });
        state.rounds[number].staged |= 1 << owner;
        Some(())
    }

    fn store(&self, state: &mut State, number: usize, place: usize) -> Option<()> {
        let (round, leader) = (state.rounds[number], self.rounds[number].0);
        let (entries, is_transaction) = round.proposal?;
        let is_due = match is_transaction {
            false => place == leader || round.stored != 0,
            true if self.owners > 3 && self.has(Sentence::StageOnQuorum) => self.is_quorum(round.staged),
            true => {
                round.staged != 0
                    && (place != leader || round.stored != 0 || !self.has(Sentence::CommitWhenDecided))
            }
        };
        let owner = self.promise(state, number, place).filter(|_| is_due)?;
        owner.store(entries);
        match is_transaction {
            true => owner.keep(Transaction { ballot: ballot(number), entries, is_committed: true }),
            false => owner.clear(ballot(number)),
        }
        let stored = round.stored | 1 << place;
        state.rounds[number].stored = stored;
        if self.is_quorum(stored) && each(stored).any(|it| it == leader) {
            state.owners[leader].clear(ballot(number));
            (0..KEYS).for_each(|key| state.acknowledged[key] |= entries[key].added);
        }
        Some(())
    }

    fn restart(&self, state: &mut State, sources: Set) -> Option<()> {
        let place =
            self.restarts.filter(|place| !state.has_restarted && each(sources).all(|it| it != *place))?;
        let mut new = Owner::default();
        for source in each(sources).map(|source| state.owners[source]) {
            new.store(source.store);
            new.promised = new.promised.max(source.promised);
            match source.unfinished {
                Transaction { ballot: 0, .. } if self.has(Sentence::InheritCleared) => {
                    new.clear(source.cleared)
                }
                unfinished if self.has(Sentence::InheritUnfinished) => {
                    new.keep(Transaction { is_committed: false, ..unfinished });
                }
                _ => {}
            }
        }
        (state.owners[place], state.has_restarted) = (new, true);
        for round in &mut state.rounds {
            round.is_stale = round.evidence.owners != 0 || round.proposal.is_some();
        }
        Some(())
    }

    fn settle(&self, state: &mut State) {
        let before = state.owners;
        let through = before.iter().map(|owner| owner.promised).max().unwrap_or(0);
        for owner in &mut state.owners[..self.owners] {
            before.iter().for_each(|other| owner.store(other.store));
            owner.clear(through);
        }
        state.rounds[..through.into()].iter_mut().for_each(|round| round.is_stale = true);
    }
}

impl Model for World {
    type State = State;
    type Step = Step;
    type Broken = &'static str;

    fn founding(&self) -> State {
        State::default()
    }

    fn steps(&self) -> Vec<Step> {
        let rounds = 0..self.rounds.len();
        let pairs = rounds.clone().flat_map(|round| (0..self.owners).map(move |owner| (round, owner)));
        let messages = pairs
            .flat_map(|(round, owner)| [Step::Prepare, Step::Stage, Step::Store].map(|it| it(round, owner)));
        let enough = (0..1 << self.owners).filter(|it: &Set| it.count_ones() as usize == self.owners / 2 + 1);
        let others = enough.map(Step::Restart).chain(self.settles.then_some(Step::Settle));
        messages.chain(rounds.map(Step::Propose)).chain(others).collect()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let next = &mut { *state };
        match step {
            Step::Prepare(round, owner) => self.prepare(next, round, owner)?,
            Step::Propose(round) => self.propose(next, round)?,
            Step::Stage(round, owner) => self.stage(next, round, owner)?,
            Step::Store(round, owner) => self.store(next, round, owner)?,
            Step::Restart(sources) => self.restart(next, sources)?,
            Step::Settle => self.settle(next),
        }
        (next != state).then_some(*next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        Xxh3DefaultBuilder.hash_one(state)
    }

    /// A further round reads both keys at each quorum.
    fn judge(&self, state: &State) -> Option<&'static str> {
        let transactions: Set =
            (0..).zip(self.rounds).map(|(round, (_, keys))| Set::from(keys.count_ones() > 1) << round).sum();
        (0..1 << self.owners).filter(|owners| self.is_quorum(*owners)).find_map(|owners| {
            let mut evidence = Evidence::default();
            each(owners).for_each(|owner| evidence.add(owner, &state.owners[owner]));
            let finished = self.finishing(&evidence, u8::MAX).unwrap_or_default();
            let found = [0, 1].map(|key| evidence.newest[key].max(finished[key]).added);
            if (found[0] ^ found[1]) & transactions != 0 {
                return Some("a transaction is torn");
            }
            (0..KEYS).any(|key| state.acknowledged[key] & !found[key] != 0).then_some("an edit is lost")
        })
    }
}
