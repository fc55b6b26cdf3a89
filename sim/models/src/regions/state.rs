//! What regions hold, and what they do with a version.

use super::{
    rule::{Rule, Sentence},
    scenario::Scenario,
};

const MAX_REGIONS: usize = 3;

/// A scenario under a rule.
#[derive(Debug, Clone, Copy)]
pub struct World {
    /// The rule.
    pub rule: Rule,
    /// The scenario.
    pub scenario: Scenario,
}

/// What is held of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Kind {
    /// Reads return it.
    Value,
    /// It was a deletion.
    Tombstone,
    /// Only its tag is left.
    EvictionRecord,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Version {
    pub(super) tag: u8,
    /// The tag that it was written with. Only promises look at it.
    pub(super) write: u8,
    pub(super) kind: Kind,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Region {
    pub(super) held: Option<Version>,
    /// It takes no write up to here.
    pub(super) settled: u8,
    /// By other region: this one has its changes up to here.
    received: [u8; MAX_REGIONS],
    /// By other region: that one has the changes of all up to here.
    acknowledged: [u8; MAX_REGIONS],
    /// For promises: the newest write that it ever showed, and the newest that it evicted.
    pub(super) shown: u8,
    pub(super) evicted: u8,
}

/// Region `to` fetches what `from` has between two tags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Comparison {
    to: usize,
    from: usize,
    above: u8,
    through: u8,
    /// Up to where the source had received all others.
    seen: u8,
    listed: Option<Version>,
}

/// All regions at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub(super) regions: [Region; MAX_REGIONS],
    /// A bit for the tag of each write that has happened. Its copies may arrive at any time.
    pub(super) written: u8,
    /// A comparison that others overtake, and whether it has imported.
    pub(super) slow: Option<(Comparison, bool)>,
}

impl Region {
    /// The write that a read returns.
    pub(super) fn value(&self) -> Option<u8> {
        self.held.filter(|held| held.kind == Kind::Value).map(|held| held.write)
    }

    pub(super) fn store(&mut self, version: Version) {
        if self.held.is_none_or(|held| held.tag < version.tag) {
            self.held = Some(version);
            if version.kind != Kind::EvictionRecord {
                self.shown = self.shown.max(version.write);
            }
        }
    }
}

impl World {
    pub(super) fn others(&self, me: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.scenario.regions).filter(move |other| *other != me)
    }

    fn released(&self, state: &State, me: usize) -> u8 {
        let marks = self.others(me).map(|other| state.regions[me].acknowledged[other]);
        if self.rule.has(Sentence::WaitForAll) { marks.min() } else { marks.max() }.unwrap_or(0)
    }

    /// Drops the tombstones and eviction records that nobody needs.
    pub(super) fn release(&self, state: &mut State) {
        for me in 0..self.scenario.regions {
            let (released, settled) = (self.released(state, me), state.regions[me].settled);
            let through = |keep| if self.rule.has(keep) { released } else { settled };
            state.regions[me].held.take_if(|held| match held.kind {
                Kind::Value => false,
                Kind::Tombstone => held.tag <= through(Sentence::KeepTombstones),
                Kind::EvictionRecord => held.tag <= through(Sentence::KeepEvictionRecords),
            });
        }
    }

    /// Begins a comparison, if both regions have settled further.
    pub(super) fn list(&self, state: &State, to: usize, from: usize) -> Option<Comparison> {
        let (ours, theirs) = (&state.regions[to], &state.regions[from]);
        let through = if self.rule.has(Sentence::CompareSettled) {
            ours.settled.min(theirs.settled)
        } else {
            ours.settled
        };
        let (above, seen) =
            (ours.received[from], self.others(from).map(|other| theirs.received[other]).min()?);
        let listed = theirs.held.filter(|held| above < held.tag && held.tag <= through);
        (above < through).then_some(Comparison { to, from, above, through, seen, listed })
    }

    pub(super) fn import(&self, state: &mut State, Comparison { to, seen, listed, .. }: Comparison) {
        let Some(version) = listed else { return };
        let remembers = self.released(state, to) <= seen.max(version.tag);
        let region = &mut state.regions[to];
        if version.kind == Kind::EvictionRecord {
            if !self.rule.has(Sentence::InvalidateOlder) {
                return;
            }
            region.held.take_if(|held| held.tag == version.tag && !self.rule.has(Sentence::EvictLocally));
        }
        if region.value().is_some() || remembers || !self.rule.has(Sentence::GuardComparisons) {
            region.store(version);
        }
    }

    /// A whole comparison, with nothing in between.
    pub(super) fn compare(&self, state: &mut State, to: usize, from: usize) {
        if let Some(comparison) = self.list(state, to, from) {
            self.import(state, comparison);
            comparison.finish(state);
            self.release(state);
        }
    }
}

impl Comparison {
    /// Raises the watermarks.
    pub(super) fn finish(self, state: &mut State) {
        let Region { received, acknowledged, .. } = &mut state.regions[self.to];
        received[self.from] = received[self.from].max(self.through);
        acknowledged[self.from] = acknowledged[self.from].max(self.seen.min(self.above));
    }
}
