//! What an owner does with what it is sent, and what else happens to it. A step that cannot happen returns `None`.

use super::{
    history::Seen,
    operation::Kind,
    quorum::{NEWCOMER, has, only},
    rule::Sentence,
    state::{Ballot, NODES, Owner, Phase, Run, State, Tag, Version},
    step::{World, require},
};

/// How many others an owner copies: one of them has all that it may have helped to a quorum.
const SOURCES: u32 = 2;

impl Owner {
    /// Keeps the larger version.
    pub(super) fn keep(&mut self, version: Version) {
        self.held = self.held.max(self.aged(version));
    }

    /// Keeps a version that does not come from its round.
    fn copy(&mut self, version: Version) {
        self.keep(version);
        self.lose_through(version.ballot);
    }

    fn lose_through(&mut self, ballot: Ballot) {
        (self.copied, self.horizon) = (self.copied.max(ballot), self.horizon.max(ballot));
    }
}

impl World {
    /// An owner learns of a later epoch from a request, and refuses one from an earlier epoch.
    pub(super) fn admit<'a>(&self, state: &'a mut State, node: usize, epoch: u8) -> Option<&'a mut Owner> {
        let owner = &mut state.owners[node];
        require(
            has(self.owners(epoch).all(), node)
                && owner.epoch <= epoch
                && (owner.ready || owner.sources != 0),
        )?;
        owner.epoch = epoch;
        Some(owner)
    }

    /// An owner takes part in a round.
    pub(super) fn promise(&self, owner: &mut Owner, ballot: Ballot, floor: Tag) -> Option<()> {
        require(ballot >= owner.promised || !self.rule.has(Sentence::Promise))?;
        require(floor >= owner.floor || !self.rule.has(Sentence::PromiseFloor))?;
        (owner.promised, owner.floor) = (owner.promised.max(ballot), owner.floor.max(floor));
        Some(())
    }

    /// Anti-entropy brings an owner what another holds.
    pub(super) fn copy(&self, state: &mut State, from: usize, to: usize) -> Option<()> {
        let Owner { held, epoch, .. } = state.owners[from];
        require(has(self.owners(epoch).all(), from) && !state.is_confirmed(held))?;
        self.admit(state, to, epoch).map(|owner| owner.copy(held))
    }

    /// An edit comes as a hint, at any time after its leader has stored it.
    pub(super) fn hint(&self, state: &mut State, attempt: usize, to: usize) -> Option<()> {
        let Run { edit, phase, acknowledged, .. } = state.runs[attempt];
        let is_stored = phase != Phase::Spreads && has(acknowledged, self.scenario.attempts[attempt].leader);
        let edit = edit.filter(|edit| is_stored && !state.is_confirmed(*edit))?;
        let may_be_deleted = state.owners[to].held.tag == 0 && edit.tag <= state.confirmed;
        require(!may_be_deleted || !self.rule.has(Sentence::RefuseLateHints))?;
        self.admit(state, to, state.owners[to].epoch).map(|owner| owner.copy(edit))
    }

    /// Anti-entropy finds that all owners have every plain write. It covers an edit if all hold the same.
    pub(super) fn confirm(&self, state: &mut State) -> Option<()> {
        let set = self.owners(state.epoch);
        let owners = (0..NODES).filter(|node| has(set.asked, *node)).map(|node| state.owners[node]);
        let held = owners.clone().map(|owner| owner.held);
        let newest_write = held.clone().filter(|held| held.ballot == 0).max();
        require(owners.clone().all(|owner| owner.ready && owner.epoch == state.epoch))?;
        require(state.confirmed == 0 && set.also == 0 && held.clone().min() >= newest_write)?;
        let ballot = if held.clone().min() == held.max() { state.owners[0].held.ballot } else { 0 };
        (state.confirmed, state.confirmed_ballot) = (state.tick(), ballot);
        Some(())
    }

    /// An owner learns that all have confirmed, and drops its tombstone.
    pub(super) fn settle(state: &mut State, node: usize) -> Option<()> {
        let is_confirmed = state.is_confirmed(state.owners[node].held);
        let owner = &mut state.owners[node];
        require(owner.ready && state.confirmed != 0)?;
        owner.floor = state.confirmed;
        if is_confirmed && owner.held.value == 0 && !owner.held.is_expired {
            owner.held = Version::default();
        }
        Some(())
    }

    /// An owner drops the receipts of its oldest round.
    pub(super) fn drop_receipts(owner: &mut Owner) -> Option<()> {
        let oldest = owner.receipts.iter().position(|receipts| *receipts != 0)?;
        (owner.receipts[oldest], owner.horizon) = (0, owner.horizon.max(oldest as Ballot));
        Some(())
    }

    /// The time of expiry comes by the clock of one owner.
    pub(super) fn expire(&self, state: &mut State, node: usize) -> Option<()> {
        let op = self.scenario.attempts.iter().position(|attempt| attempt.kind == Kind::Expire)?;
        state.call(op);
        let owner = &mut state.owners[node];
        owner.is_late = true;
        owner.keep(owner.held);
        Some(())
    }

    /// An owner loses its memory. What it has sent is still on its way.
    pub(super) fn restart(&self, state: &mut State) -> Option<()> {
        let node = self.scenario.restarts.filter(|_| state.epoch == 0)?;
        state.epoch = 1;
        state.owners[node] = Owner { epoch: 1, ..Owner::default() };
        Some(())
    }

    /// An owner without memory copies another, which learns of the epoch before it answers.
    pub(super) fn take_over(&self, state: &mut State, from: usize) -> Option<()> {
        let (node, epoch) = (self.scenario.restarts.unwrap_or(NEWCOMER), state.epoch);
        require(epoch > 0 && !state.owners[node].ready && state.owners[from].ready)?;
        let source = *self.admit(state, from, epoch)?;
        let owner = &mut state.owners[node];
        require(!has(owner.sources, from))?;
        owner.copy(source.held);
        if self.rule.has(Sentence::InheritPromises) {
            (owner.promised, owner.floor) =
                (owner.promised.max(source.promised), owner.floor.max(source.floor));
            owner.lose_through(source.promised);
        }
        (owner.epoch, owner.sources) = (epoch, owner.sources | only(from));
        owner.ready = owner.sources.count_ones() >= SOURCES;
        Some(())
    }
}

impl State {
    /// Whether anti-entropy has compared the time of `version`: no owner takes it any more.
    pub(super) fn is_confirmed(&self, version: Version) -> bool {
        version.tag <= self.confirmed && version.ballot <= self.confirmed_ballot
    }

    /// A client calls for an operation, unless it has before.
    pub(super) fn call(&mut self, op: usize) {
        if !self.seen[op].begun {
            self.seen[op] = Seen { begun: true, before: self.ended(), ..Seen::default() };
        }
    }
}
