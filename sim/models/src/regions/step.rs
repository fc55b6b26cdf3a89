//! What can happen, and what must not.

use super::{
    rule::Sentence,
    state::{Kind, State, Version, World},
};
use crate::model::Model;
use std::hash::{Hash as _, Hasher as _};
use xxhash_rust::xxh3::Xxh3Default;

/// One event. A region comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The write with this tag happens in its region.
    Write(u8),
    /// A region gets a copy of the write with this tag.
    Copy(usize, u8),
    /// A region evicts its value.
    Evict(usize),
    /// A region settles up to a tag.
    Settle(usize, u8),
    /// A region fetches from another and raises its watermarks.
    Compare(usize, usize),
    /// A region begins a slow comparison with another.
    List(usize, usize),
    /// That comparison imports what it has listed, perhaps again.
    Import,
    /// It raises the watermarks.
    Finish,
}

impl World {
    fn last_tag(&self) -> u8 {
        self.scenario.writes.len() as u8
    }

    /// The region and version of a write.
    fn write(&self, tag: u8) -> Option<(usize, Version)> {
        let (region, kind) = *self.scenario.writes.get(usize::from(tag.checked_sub(1)?))?;
        Some((region, Version { tag, write: tag, kind }))
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        (0..self.scenario.regions).flat_map(|to| self.others(to).map(move |from| (to, from)))
    }

    fn take(&self, state: &mut State, step: Step) -> Option<()> {
        let has_happened = |tag: u8| state.written & (1 << tag) != 0;
        match step {
            Step::Write(tag) => {
                let (region, version) = self.write(tag).filter(|_| !has_happened(tag))?;
                Some(&mut state.regions[region]).filter(|region| region.settled < tag)?.store(version);
                state.written |= 1 << tag;
            }
            Step::Copy(to, tag) => {
                let (_, version) = self.write(tag).filter(|(from, _)| *from != to && has_happened(tag))?;
                let tag = if self.rule.has(Sentence::KeepTag) { tag } else { self.last_tag() + 1 };
                if state.regions[to].settled < tag || !self.rule.has(Sentence::RefuseLateCopies) {
                    state.regions[to].store(Version { tag, ..version });
                }
            }
            Step::Evict(region) => {
                let region = &mut state.regions[region];
                region.evicted = region.value()?;
                region.held.as_mut()?.kind = Kind::EvictionRecord;
            }
            Step::Settle(region, tag) => {
                state.regions[region].settled = state.regions[region].settled.max(tag)
            }
            Step::Compare(to, from) => self.compare(state, to, from),
            Step::List(to, from) => state.slow = Some((self.list(state, to, from)?, false)),
            Step::Import => {
                let (comparison, _) = state.slow?;
                self.import(state, comparison);
                state.slow = Some((comparison, true));
            }
            Step::Finish => state
                .slow
                .filter(|(_, imported)| *imported || !self.rule.has(Sentence::ImportFirst))?
                .0
                .finish(state),
        }
        self.release(state);
        Some(())
    }

    /// The state after all copies are lost, and all regions have settled and compared twice.
    fn healed(&self, mut state: State) -> State {
        for round in 2..4 {
            state.regions.iter_mut().for_each(|region| region.settled = self.last_tag() + round);
            self.release(&mut state);
            self.pairs().for_each(|(to, from)| self.compare(&mut state, to, from));
        }
        state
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
        let mut steps: Vec<Step> = (1..=self.last_tag()).map(Step::Write).collect();
        for region in 0..self.scenario.regions {
            steps.extend((1..=self.last_tag()).map(|tag| Step::Copy(region, tag)));
            // Releasing the last write takes one more comparison.
            steps.extend((1..=self.last_tag() + 1).map(|tag| Step::Settle(region, tag)));
            steps.push(Step::Evict(region));
        }
        steps.extend(self.pairs().flat_map(|(to, from)| [Step::Compare(to, from), Step::List(to, from)]));
        steps.extend([Step::Import, Step::Finish]);
        steps
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        let mut next = *state;
        self.take(&mut next, step)?;
        (next != *state).then_some(next)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        let mut hasher = Xxh3Default::new();
        state.hash(&mut hasher);
        hasher.finish()
    }

    fn judge(&self, state: &State) -> Option<&'static str> {
        if state.regions.iter().any(|region| region.value().is_some_and(|write| write < region.shown)) {
            return Some("a region has gone back behind what it showed");
        }
        let (_, newest) = self.write(state.written.checked_ilog2()? as u8)?;
        let is_evicted = state.regions.iter().any(|region| region.evicted == newest.write);
        self.healed(*state).regions[..self.scenario.regions].iter().find_map(|region| match region.value() {
            Some(write) => (write < newest.write).then_some("an old value stays for ever"),
            None if region.held.is_some() => Some("a tombstone or eviction record stays for ever"),
            None if newest.kind == Kind::Tombstone || region.evicted == newest.write => None,
            None if region.shown == newest.write => Some("a region loses a value that it did not evict"),
            None => (!is_evicted).then_some("a value never arrives"),
        })
    }
}
