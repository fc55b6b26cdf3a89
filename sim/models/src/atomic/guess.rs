//! A round in one round trip: the leader runs the operation on its own copy, and a witness takes both phases at once.
//!
//! A refused guess is an attempt that gets no further. Its operation then runs like a first attempt, which other runs cover.

use super::{
    quorum::only,
    rule::Sentence,
    state::{Ballot, Owner, Phase, Receipts, Run, State},
    step::{World, require},
};

impl World {
    /// The leader of a first attempt has only its own promise, and that has nothing to tell but a version.
    pub(super) fn guess(&self, state: &mut State, attempt: usize) -> Option<()> {
        let (first, run) = (self.scenario.attempts[attempt], state.runs[attempt]);
        require(
            first.repeats.is_none()
                && run.phase == Phase::Prepares
                && run.who(|_| true) == only(first.leader),
        )?;
        let own = run.heard[first.leader].filter(|own| is_calm(own) && self.lacks_receipts(own, attempt))?;
        require(self.owners(run.epoch).also == 0)?;
        // Any witness makes the same promise.
        state.runs[attempt].heard.fill(Some(own));
        let mut next = Run { phase: Phase::Guesses, heard: Default::default(), read: Some(own.held), ..run };
        let base = state.owners[first.leader].aged(own.held);
        next.found = Some(base.value);
        self.run(state, attempt, base, false, &mut next);
        state.runs[attempt] = next;
        Some(())
    }

    /// A guess reaches a witness. Another one may have accepted it before.
    pub(super) fn witness(&self, state: &mut State, attempt: usize, node: usize) -> Option<()> {
        let (leader, run) = (self.scenario.attempts[attempt].leader, state.runs[attempt]);
        let read = run
            .read
            .filter(|_| node != leader && self.is_quorum(attempt, run.epoch, only(leader) | only(node)))?;
        let owner = self.admit(state, node, run.epoch)?;
        require(usize::from(owner.promised) <= attempt || !self.rule.has(Sentence::Promise))?;
        self.promise(owner, attempt as Ballot + 1, run.floor)?;
        if self.attempts_like(attempt).count() > 1 {
            owner.prepared |= only(attempt);
        }
        let has_version = (is_calm(owner) && owner.held == read) || !self.rule.has(Sentence::SameVersion);
        if !has_version || (!self.lacks_receipts(owner, attempt) && self.rule.has(Sentence::NoReceipt)) {
            return Some(());
        }
        if run.has_second_phase() {
            owner.witnessed |= if self.attempts_like(attempt).count() > 1 { only(attempt) } else { 0 };
            self.store(state, attempt, node)?;
        }
        if run.phase == Phase::Guesses {
            state.runs[attempt].phase = Phase::Accepts;
        }
        Some(())
    }

    /// Whether an owner knows that it has accepted no attempt at the operation.
    fn lacks_receipts(&self, owner: &Owner, attempt: usize) -> bool {
        let its: Receipts = self.attempts_like(attempt).map(only).sum();
        owner.receipts.iter().all(|receipts| receipts & its == 0)
            && owner.horizon <= its.trailing_zeros() as Ballot
    }
}

/// Whether two such owners prove that their version is on a quorum.
fn is_calm(owner: &Owner) -> bool {
    owner.ready && (owner.held.ballot == 0 || owner.copied < owner.held.ballot)
}
