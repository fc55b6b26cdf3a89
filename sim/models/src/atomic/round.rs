//! What the leader of a round does, and the coordinator of a plain request. A step that cannot happen returns `None`.

use super::{
    operation::{Attempt, Kind, Value},
    quorum::{Nodes, has, only},
    rule::Sentence,
    state::{ATTEMPTS, Ballot, Phase, Receipts, Run, State, Version},
    step::{World, require},
};

/// What has become of the earlier attempts at an operation.
enum Fate {
    NotDone,
    Done(Value),
    Unknown,
}

impl World {
    /// The first attempt at the operation of `attempt`.
    fn operation(&self, attempt: usize) -> usize {
        self.scenario.attempts[attempt].repeats.unwrap_or(attempt)
    }

    /// All attempts at the operation of `attempt`.
    pub(super) fn attempts_like(&self, attempt: usize) -> impl Iterator<Item = usize> {
        (0..self.scenario.attempts.len())
            .filter(move |other| self.operation(*other) == self.operation(attempt))
    }

    /// An attempt reaches its leader. The first one may do so after a repeat.
    pub(super) fn begin(&self, state: &mut State, attempt: usize) -> Option<()> {
        let (Attempt { kind, leader, repeats }, op) =
            (self.scenario.attempts[attempt], self.operation(attempt));
        require(state.runs[attempt].phase == Phase::Waits && (repeats.is_none() || !state.seen[op].done))?;
        state.call(op);
        let run = Run { epoch: state.owners[leader].epoch, ..Run::default() };
        state.runs[attempt] = match kind {
            Kind::Expire => return None,
            Kind::Set | Kind::Delete => {
                let write = Version { tag: state.tick(), value: kind.applied(0, op), ..Version::default() };
                Run { phase: Phase::Spreads, base: Some(write), found: Some(0), ..run }
            }
            _ => Run { phase: Phase::Prepares, floor: state.owners[leader].floor, ..run },
        };
        if kind.is_atomic() { self.ask(state, attempt, leader) } else { Some(()) }
    }

    /// An owner tells what it holds, and promises the ballot of a round.
    pub(super) fn ask(&self, state: &mut State, attempt: usize, node: usize) -> Option<()> {
        let Run { phase, epoch, floor, heard, .. } = state.runs[attempt];
        require(phase == Phase::Prepares && heard[node].is_none())?;
        let owner = self.admit(state, node, epoch)?;
        if self.scenario.attempts[attempt].kind.is_atomic() {
            self.promise(owner, attempt as Ballot + 1, floor)?;
        }
        if self.attempts_like(attempt).count() > 1 {
            owner.prepared |= only(attempt);
        }
        state.runs[attempt].heard[node] = Some(*owner);
        Some(())
    }

    /// Enough owners have answered: the leader decides what to send.
    pub(super) fn propose(&self, state: &mut State, attempt: usize) -> Option<()> {
        let (Attempt { kind, leader, .. }, run) = (self.scenario.attempts[attempt], state.runs[attempt]);
        require(
            run.phase == Phase::Prepares && self.owners(run.epoch).is_heard(run.who(|owner| owner.ready)),
        )?;
        let aged = |version| state.owners[leader].aged(version);
        let base = aged(run.answers().map(|owner| owner.held).max()?);
        let is_accepted = |copied| copied < base.ballot || !self.rule.has(Sentence::CopiesProveNothing);
        let holders =
            run.who(|owner| aged(owner.held) == base && (base.ballot == 0 || is_accepted(owner.copied)));
        let is_on_quorum = self.is_quorum(attempt, run.epoch, holders);
        let is_undecided = base.ballot != 0 && !is_on_quorum;
        let spread = (base.ballot == 0 && base.tag > run.floor && !is_on_quorum).then_some(base);
        let mut next = Run { heard: Default::default(), base: spread, found: Some(base.value), ..run };
        if kind == Kind::Read {
            // The product asks again where an answer may be older than a dropped tombstone.
            require(run.answers().all(|owner| owner.floor == run.floor))?;
            require(!is_undecided || !self.rule.has(Sentence::ReadsAskLeader))?;
        } else {
            require(self.is_quorum(attempt, run.epoch, run.who(|_| true)))?;
            next.base = spread.filter(|_| self.rule.has(Sentence::SpreadBase));
            self.run(state, attempt, base, is_undecided, &mut next);
        }
        next.phase = if next.base.is_some() { Phase::Spreads } else { Phase::Accepts };
        state.runs[attempt] = next;
        Some(())
    }

    /// Runs an atomic operation on `base`, and puts its answer, its edit and its receipts into `next`.
    pub(super) fn run(
        &self,
        state: &mut State,
        attempt: usize,
        base: Version,
        is_undecided: bool,
        next: &mut Run,
    ) {
        let (Attempt { kind, leader, repeats }, run) = (self.scenario.attempts[attempt], state.runs[attempt]);
        let (mut value, mut is_contested) = (base.value, false);
        match self.fate(state, attempt, base) {
            Fate::Done(found) => next.found = Some(found),
            Fate::Unknown => next.found = None,
            Fate::NotDone => {
                value = kind.applied(value, self.operation(attempt));
                if value != base.value || (repeats.is_some() && self.rule.has(Sentence::RepeatsLeaveReceipts))
                {
                    next.receipts = only(attempt);
                }
                let mut rivals =
                    self.attempts_like(attempt).filter(|it| self.scenario.attempts[*it].leader != leader);
                is_contested = repeats.is_some()
                    && self.rule.has(Sentence::RepeatsEdit)
                    && rivals.any(|rival| run.answers().any(|owner| has(owner.prepared, rival)));
            }
        }
        let needs_deciding = (is_undecided && self.rule.has(Sentence::DecideAnew))
            || (base.is_expired && self.rule.has(Sentence::DecideExpiry));
        if needs_deciding && self.rule.has(Sentence::CarryReceipts) {
            next.receipts |= receipts_under(&run, base.ballot);
            // An owner that has accepted the base has got its receipts with it.
            let holders = run.answers().filter(|owner| owner.held == base && owner.copied < base.ballot);
            next.horizon = holders.map(|owner| owner.horizon).min().unwrap_or(horizon(&run)).min(base.ballot);
        }
        if needs_deciding || is_contested || value != base.value {
            let floor = if self.rule.has(Sentence::RaiseToFloor) { run.floor } else { 0 };
            let tag =
                if self.rule.has(Sentence::KeepsTag) { base.tag.max(floor).max(1) } else { state.tick() };
            next.edit = Some(Version { tag, ballot: attempt as Ballot + 1, is_expired: false, value });
        }
    }

    fn fate(&self, state: &State, attempt: usize, base: Version) -> Fate {
        let run = &state.runs[attempt];
        let its: Receipts = self.attempts_like(attempt).map(only).sum();
        if !self.rule.has(Sentence::Receipts) || self.scenario.attempts[attempt].kind == Kind::Look {
            return Fate::NotDone;
        }
        for ballot in 1..=ATTEMPTS as Ballot {
            let holders = run.who(|owner| owner.receipts[usize::from(ballot)] & its != 0);
            // A leader accepts its round before it sends it, unless that is a guess.
            let witnesses = run.who(|owner| has(owner.witnessed, usize::from(ballot) - 1));
            let is_sent = holders & !witnesses != 0 || !self.rule.has(Sentence::GuessesProveNothing);
            let round = self.scenario.attempts.get(usize::from(ballot) - 1).filter(|_| is_sent);
            let leader = round.map_or(0, |it| only(it.leader));
            let is_decided = self.is_quorum(attempt, run.epoch, holders | leader)
                || !self.rule.has(Sentence::DecidedReceipts);
            if holders != 0 && (is_decided || ballot == base.ballot) {
                let answered = (receipts_under(run, ballot) & its).trailing_zeros() as usize;
                return state.runs[answered].found.map_or(Fate::Unknown, Fate::Done);
            }
        }
        // An operation is issued before the ballots of all its attempts.
        let is_too_old = (its.trailing_zeros() as Ballot) < horizon(run) && self.rule.has(Sentence::Horizon);
        let is_ruled_out = |round: usize| {
            let without = run.who(|owner| owner.ready && owner.receipts[round + 1] & its == 0);
            let is_own = self.scenario.attempts[round].leader == self.scenario.attempts[attempt].leader;
            self.owners(run.epoch).is_heard(without) || (is_own && state.runs[round].is_void)
        };
        let is_open = !(0..self.scenario.attempts.len()).all(is_ruled_out);
        if is_too_old || is_open { Fate::Unknown } else { Fate::NotDone }
    }

    /// A round fails, and its leader knows that at most one owner will accept it. That matters only if it leads a repeat.
    pub(super) fn void(&self, state: &mut State, attempt: usize) -> Option<()> {
        let (leader, run) = (self.scenario.attempts[attempt].leader, &mut state.runs[attempt]);
        let is_own_repeat = |other: usize| other > attempt && self.scenario.attempts[other].leader == leader;
        require(self.attempts_like(attempt).any(is_own_repeat) && run.has_second_phase())?;
        require(run.phase != Phase::Spreads && run.acknowledged.count_ones() <= 1)?;
        run.is_void = true;
        Some(())
    }

    /// A plain write reaches an owner, in time or late.
    pub(super) fn spread(&self, state: &mut State, attempt: usize, node: usize) -> Option<()> {
        let (kind, run) = (self.scenario.attempts[attempt].kind, state.runs[attempt]);
        let (base, is_confirmed) = (run.base?, state.is_confirmed(run.base?));
        // What is confirmed is refused to its writer, and counts as held for a repair.
        require(!is_confirmed || kind.tells_value())?;
        let owner = self.admit(state, node, run.epoch)?;
        if kind.is_atomic() && self.rule.has(Sentence::SpreadUnderBallot) {
            self.promise(owner, attempt as Ballot + 1, run.floor)?;
        }
        if !is_confirmed {
            owner.keep(base);
        }
        let run = &mut state.runs[attempt];
        if run.phase == Phase::Spreads {
            run.acknowledged |= only(node);
            if self.is_quorum(attempt, run.epoch, run.acknowledged) {
                (run.phase, run.acknowledged) = (Phase::Accepts, 0);
            }
        }
        Some(())
    }

    /// An edit reaches an owner, its leader first. An owner that holds a newer write accepts it, too.
    pub(super) fn accept(&self, state: &mut State, attempt: usize, node: usize) -> Option<()> {
        let (leader, run) = (self.scenario.attempts[attempt].leader, state.runs[attempt]);
        require(run.has_second_phase() && run.phase != Phase::Spreads)?;
        require(run.phase != Phase::Guesses || (node == leader && !self.rule.has(Sentence::WitnessFirst)))?;
        require(node == leader || has(run.acknowledged, leader))?;
        self.store(state, attempt, node)
    }

    /// An owner takes the second phase.
    pub(super) fn store(&self, state: &mut State, attempt: usize, node: usize) -> Option<()> {
        let run = state.runs[attempt];
        require(run.edit.is_none_or(|edit| !state.is_confirmed(edit)))?;
        require(!run.is_void || (run.acknowledged | only(node)).count_ones() <= 1)?;
        let owner = self.admit(state, node, run.epoch)?;
        self.promise(owner, attempt as Ballot + 1, run.floor)?;
        run.edit.into_iter().for_each(|edit| owner.keep(edit));
        (owner.receipts[attempt + 1], owner.horizon) = (run.receipts, owner.horizon.max(run.horizon));
        state.runs[attempt].acknowledged |= only(node);
        Some(())
    }

    /// The answer reaches the client, which no longer heeds the first attempt once it has sent a repeat.
    pub(super) fn answer(&self, state: &mut State, attempt: usize) -> Option<()> {
        let run = state.runs[attempt];
        require(
            run.phase == Phase::Accepts
                && (!run.has_second_phase() || self.is_quorum(attempt, run.epoch, run.acknowledged)),
        )?;
        let mut others = self.scenario.attempts.iter().zip(&state.runs);
        require(others.all(|(other, run)| other.repeats != Some(attempt) || run.phase == Phase::Waits))?;
        let seen = &mut state.seen[self.operation(attempt)];
        require(!seen.done)?;
        (seen.done, seen.found) = (true, run.found?);
        state.runs[attempt].phase = Phase::Over;
        Some(())
    }

    pub(super) fn is_quorum(&self, attempt: usize, epoch: u8, nodes: Nodes) -> bool {
        let needs_both =
            self.rule.has(Sentence::BothQuorums) || !self.scenario.attempts[attempt].kind.is_atomic();
        if needs_both { self.owners(epoch).is_held(nodes) } else { self.owners(epoch).is_heard(nodes) }
    }
}

fn receipts_under(run: &Run, ballot: Ballot) -> Receipts {
    run.answers().fold(0, |all, owner| all | owner.receipts[usize::from(ballot)])
}

fn horizon(run: &Run) -> Ballot {
    run.answers().map(|owner| owner.horizon).max().unwrap_or(0)
}
