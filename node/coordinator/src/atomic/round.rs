//! Pure: one round of edits at its leader: prepare, run the operations, accept.
//!
//! ```text
//! two phases:     Prepare -> Run -> (Spread) -> Accept
//! a guess:                   Run -> Guess    -> Accept, which has its quorum once the leader has accepted
//! a transaction:  Prepare -> Run -> (Spread) -> Staging -> Accept, which commits it
//! finishing one:  Prepare -> Fetch           -> Staging -> Accept; the operations wait for the next round
//! ```
//!
//! The driver takes [steps](Round::next) until there is none, and again after each answer and at [`Round::wake`]. Times count from
//! the start of the driver.

mod share;

pub(super) use share::Share;

use super::{
    evidence::{Evidence, LastTransaction, UNKNOWN},
    offer::Offer,
    phase::{Phase, Terms},
    proposal::{Decisions, Operation, Proposal, renewed},
    unpublished::Effects,
};
use crate::full_cache::search::Unheard;
use shoal_membership::hooks::{always, sometimes};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::{ReplicaError, accept_bytes};
use shoal_peer::{
    batch::{Guess, RoundMessage},
    round::{AcceptKind, RoundAnswer, RoundResult},
};
use shoal_proto::types::{Accept, Decision, Owners, Prepare, Refusal, Setback, Tag, Vnode};
use std::{mem, sync::Arc, time::Duration};

/// What a leader asks of an owner.
#[derive(Debug, Clone)]
pub(super) enum Message {
    Prepare(Arc<Prepare>),
    Guess(Arc<Guess>),
    Accept(Offer),
}

/// What the driver has to do.
#[derive(Debug)]
pub(super) enum Step {
    /// It gives the answer to [`Round::hear`]. The owner may be this node.
    Send(u16, Message),
    /// It runs the operations, and gives the result to [`Round::propose`]. If owners are unheard, it first leaves the operations to a
    /// search whose keys the evidence [seeks](Evidence::seeks).
    Run(Box<Evidence>, Option<Box<Unheard>>),
    /// It begins a round in two phases for the same operations. No owner has accepted the guess, and none will.
    Retry,
    /// It answers the operations.
    End(Result<Decided, Failure>),
}

/// The result of a round.
#[derive(Debug, Default)]
pub(super) struct Decided {
    /// What a quorum has accepted.
    pub(super) edits: Option<Arc<Accept>>,
    /// Of the first operation, and of those that fit the round with it. A round that has finished another's transaction has none.
    pub(super) decisions: Decisions,
    pub(super) effects: Effects,
    /// See [`Proposal::recalled`].
    pub(super) recalled: Vec<u128>,
}

/// Why a round has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Failure {
    pub(super) why: Setback,
    /// An owner may hold edits of the round.
    pub(super) maybe: bool,
}

/// One round at its leader.
#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) terms: Terms,
    /// The operations that were attempted before.
    repeats: Vec<Operation>,
    stage: Stage,
    phase: Phase,
    /// It holds once the last phase has its quorum.
    decided: Decided,
    has_edited: bool,
    kind: Kind,
    /// The owners that were sent its guess.
    witnesses: Owners,
    /// See [`Round::cleared`].
    cleared: Option<Tag>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Owners store its edits when they accept them.
    Direct,
    Guess,
    /// It counts the owners that have no room for it.
    Transaction {
        full: usize,
    },
    /// It proposes the transaction of an earlier round again.
    Finishing,
}

#[derive(Debug)]
enum Stage {
    Prepare(Arc<Prepare>, Box<Evidence>),
    /// An owner sends the unfinished transaction of this ballot.
    Fetch(Arc<Prepare>, Tag),
    /// It has the question of a guess.
    Run(Option<Guess>),
    /// It has the edits with patches, if it has any.
    Guess(Arc<Guess>, Option<Offer>),
    /// Owners store plain writes that the edits build on. The edits follow.
    Spread(Offer, Option<Offer>),
    /// Owners stage a transaction. The commit follows.
    Staging(Offer, Offer),
    Accept(Offer),
    Over(Result<(), Setback>),
    Retry,
}

impl Message {
    pub(super) fn vnode(&self) -> Vnode {
        self.as_sent().head().0
    }

    #[inline]
    pub(super) fn as_sent(&self) -> RoundMessage<'_> {
        match self {
            Self::Prepare(prepare) => RoundMessage::Prepare(prepare),
            Self::Guess(guess) => RoundMessage::Guess(guess),
            Self::Accept(offer) => RoundMessage::Accept(offer.sent(), offer.intent),
        }
    }
}

impl Round {
    /// A round whose `evidence` is the leader's own promise. `prepare` is the question for the others.
    pub(super) fn new(
        terms: Terms,
        prepare: Prepare,
        evidence: Evidence,
        repeats: Vec<Operation>,
        now: Duration,
    ) -> Self {
        let mut phase = Phase::new(&terms, now);
        phase.unasked.retain(|owner| *owner != terms.me);
        phase.unasked.sort_by_key(|owner| (terms.rank(*owner), terms.is_spare(*owner)));
        Self {
            repeats,
            ..Self::at(terms, Stage::Prepare(Arc::new(prepare), Box::new(evidence)), phase, Kind::Direct)
        }
    }

    /// A guess, which waits for what the operations [make](Self::propose) of the leader's own promise. It asks the `witnesses` in order.
    pub(super) fn guess(terms: Terms, guess: Guess, witnesses: Owners, now: Duration) -> Self {
        let phase = Phase { unasked: witnesses, ..Phase::new(&terms, now) };
        Self::at(terms, Stage::Run(Some(guess)), phase, Kind::Guess)
    }

    fn at(terms: Terms, stage: Stage, phase: Phase, kind: Kind) -> Self {
        always("the leader of a round is an owner", || terms.goal.targets.contains(&terms.me));
        always("a round needs a majority of each set of owners", || {
            let quorums = &terms.goal.quorums;
            !quorums.is_empty() && quorums.iter().all(|(owners, required)| 2 * required > owners.len())
        });
        let (repeats, decided) = (Vec::new(), Decided::default());
        Self {
            terms,
            repeats,
            stage,
            phase,
            decided,
            has_edited: false,
            kind,
            witnesses: Owners::new(),
            cleared: None,
        }
    }

    /// The keys of which it awaits promises.
    pub(super) fn prepared_keys(&self) -> &[shoal_proto::types::Key] {
        if let Stage::Prepare(_, evidence) = &self.stage { &evidence.keys } else { &[] }
    }

    pub(super) fn is_guess(&self) -> bool {
        self.kind == Kind::Guess
    }

    /// Whether it has failed as a guess that a witness may hold and the leader does not.
    pub(super) fn is_abandoned(&self) -> bool {
        self.kind == Kind::Guess && self.has_edited && !self.phase.accepted.contains(&self.terms.me)
    }

    /// How many owners may ever have the receipts of a round that has failed. `None` for a transaction, which others may finish.
    pub(super) fn possible_holders(&self) -> Option<usize> {
        let Self { terms, phase, .. } = self;
        // A guess reaches further owners only after its leader has accepted.
        let is_passed_over =
            |owner| self.is_abandoned() && owner != terms.me && !self.witnesses.contains(&owner);
        let holders =
            terms.goal.targets.iter().filter(|it| !phase.missed.contains(it) && !is_passed_over(**it));
        let count = if mutant::active("void_every_failed_round") { 0 } else { holders.count() };
        (!self.is_transaction()).then_some(count)
    }

    /// What its `failure` means for each of `count` operations. One that it has not run is not in doubt, and can be numbered anew.
    pub(super) fn failures(&self, Failure { why, maybe }: Failure, count: usize) -> Decisions {
        let has_run =
            |place: usize| !matches!(self.decided.decisions.get(place), None | Some(Decision::TooOld(_)));
        (0..count).map(|place| Decision::Failed { why, maybe: maybe && has_run(place) }).collect()
    }

    /// The effects of a round that has failed in doubt.
    pub(super) fn take_effects(&mut self) -> Effects {
        mem::take(&mut self.decided.effects)
    }

    /// The round has shown that every transaction up to this ballot is finished, or will never take effect.
    pub(super) fn cleared(&self) -> Option<Tag> {
        self.cleared
    }

    /// What to do now. Nothing follows [`Step::Retry`] and [`Step::End`].
    pub(super) fn next(&mut self, now: Duration) -> Option<Step> {
        self.phase.is_lingering = false;
        if now >= self.phase.wake {
            self.phase.is_silent = true;
            self.phase.wake = self.terms.wake(now);
        }
        match &self.stage {
            Stage::Prepare(..) => self.prepare(now),
            Stage::Fetch(..) => self.fetch(now),
            Stage::Run(_) => None,
            Stage::Guess(..) => self.ask_witnesses(now),
            Stage::Retry => Some(Step::Retry),
            Stage::Spread(..) | Stage::Staging(..) | Stage::Accept(_) => self.accept(now),
            Stage::Over(result) => Some(self.end(*result)),
        }
    }

    /// When it has a step although nobody answers.
    pub(super) fn wake(&self) -> Option<Duration> {
        let Phase { wake, courtesy, is_lingering, .. } = self.phase;
        (!matches!(self.stage, Stage::Run(_))).then_some(if is_lingering { wake.min(courtesy) } else { wake })
    }

    /// Whether it has its quorum, and waits for an origin that is not prompt.
    pub(super) fn lingers_for_origin(&self) -> bool {
        let Self { terms, phase, .. } = self;
        let holds_up =
            |owner| terms.origins.contains(owner) && (phase.is_silent || terms.slow.contains(owner));
        phase.is_lingering && phase.awaited.iter().any(holds_up)
    }

    /// Whether it could ask further owners in place of those that it waits for.
    pub(super) fn can_hedge(&self) -> bool {
        matches!(self.stage, Stage::Prepare(..) | Stage::Guess(..))
            && self.phase.accepted.is_empty()
            && !self.phase.unasked.is_empty()
    }

    /// Makes its next steps ask the other owners, if it waits for a late one and another is prompt. They would get its edits anyway,
    /// so this needs no budget.
    pub(super) fn hedge(&mut self, is_late: impl Fn(u16) -> bool) {
        let Phase { awaited, unasked, is_hedged, .. } = &mut self.phase;
        *is_hedged |= awaited.iter().any(|it| is_late(*it)) && unasked.iter().any(|it| !is_late(*it));
    }

    /// Whether `message` belongs to the present phase, and `owner` has not answered it.
    pub(super) fn awaits(&self, owner: u16, message: &Message) -> bool {
        self.phase.awaited.contains(&owner)
            && match (&self.stage, message) {
                (Stage::Prepare(asked, _) | Stage::Fetch(asked, _), Message::Prepare(prepare)) => {
                    Arc::ptr_eq(asked, prepare)
                }
                (Stage::Guess(asked, _), Message::Guess(guess)) => Arc::ptr_eq(asked, guess),
                (
                    Stage::Spread(asked, _) | Stage::Staging(asked, _) | Stage::Accept(asked),
                    Message::Accept(offer),
                ) => asked.is(offer),
                _ => false,
            }
    }

    /// Takes the outcome of a message that it [awaits](Self::awaits).
    pub(super) fn hear(&mut self, owner: u16, outcome: RoundResult, now: Duration) {
        let Self { terms, phase, .. } = self;
        always("a round hears only an owner that it awaits", || phase.awaited.contains(&owner));
        phase.awaited.retain(|other| *other != owner);
        (phase.is_silent, phase.wake) = (false, terms.wake(now));
        let is_full = matches!(outcome, Ok(RoundAnswer::Refused(Refusal::Full)));
        match (&self.stage, &mut self.kind, owner == terms.me) {
            (Stage::Staging(..), _, true) => self.has_edited |= matches!(outcome, Ok(RoundAnswer::Accepted)),
            (Stage::Accept(_), Kind::Transaction { full }, false) => *full += usize::from(is_full),
            (Stage::Accept(edits), _, true) if is_full => self.has_edited |= edits.whole.entries.len() > 1,
            (Stage::Accept(_), _, true) => {
                self.has_edited |= !matches!(outcome, Ok(RoundAnswer::Refused(Refusal::Outbid(_))));
            }
            _ => {}
        }
        let has_missed = match &outcome {
            Ok(RoundAnswer::Refused(refusal)) => *refusal != Refusal::LacksBase,
            outcome => matches!(outcome, Err(ReplicaError::Unreachable | ReplicaError::Overloaded)),
        };
        if has_missed && matches!(self.stage, Stage::Accept(_)) {
            phase.missed.push(owner);
        }
        match (outcome, &mut self.stage) {
            (Ok(RoundAnswer::Promise(promise)), Stage::Prepare(_, evidence))
                if promise.copies.len() == evidence.keys.len() =>
            {
                evidence.add(owner, promise);
            }
            (Ok(RoundAnswer::Promise(promise)), Stage::Fetch(_, ballot)) => {
                if let Some(unfinished) = promise.unfinished.filter(|it| it.ballot.tag == *ballot) {
                    self.finish(Arc::unwrap_or_clone(unfinished), now);
                }
            }
            (Ok(RoundAnswer::Accepted), _) => phase.accepted.push(owner),
            // The next witness most likely holds the same.
            (Ok(RoundAnswer::Refused(_)), Stage::Guess(..)) => phase.unasked.clear(),
            (Err(ReplicaError::Unreachable | ReplicaError::Overloaded), _) => {}
            (_, Stage::Guess(guess, _)) => self.has_edited |= guess.accept.is_some(),
            (Ok(RoundAnswer::Refused(refusal)), stage) if owner == terms.me => {
                *stage = Stage::Over(Err(setback(&refusal)));
            }
            (Ok(RoundAnswer::Refused(Refusal::LacksBase)), _) if !phase.lagging.contains(&owner) => {
                phase.lagging.push(owner);
                phase.unasked.push(owner);
            }
            (Ok(RoundAnswer::Refused(refusal)), _) if setback(&refusal) != Setback::Unavailable => {
                phase.setback = setback(&refusal);
            }
            _ => {}
        }
    }

    /// Takes the result of [`Step::Run`]; `None` if there is none.
    pub(super) fn propose(&mut self, proposal: Option<Proposal>, now: Duration) {
        always("a round runs its operations once", || matches!(self.stage, Stage::Run(_)));
        let Some(Proposal {
            bases,
            edits,
            first_edits: _,
            patches,
            receipts,
            horizon,
            is_transaction,
            lacks_owners,
            only_decides,
            decisions,
            effects,
            recalled,
        }) = proposal
        else {
            self.stage = Stage::Over(Err(Setback::Unavailable));
            return;
        };
        let has_edits = !edits.is_empty() || !receipts.is_empty();
        let edits = has_edits.then(|| Arc::new(Accept { receipts, horizon, ..self.terms.accept(edits) }));
        let offer = edits.clone().map(|edits| Offer::new(edits, patches));
        self.decided = Decided { edits, decisions, effects, recalled };
        if let Stage::Run(Some(guess)) = mem::replace(&mut self.stage, Stage::Retry) {
            let accept = offer.as_ref().map(|offer| offer.sent().clone());
            let is_small = accept.as_deref().map_or(0, accept_bytes) <= limits::BULK_BYTES;
            if bases.is_empty() && is_small && !is_transaction && !lacks_owners {
                self.stage = Stage::Guess(Arc::new(Guess { accept, ..guess }), offer);
                (self.phase.is_silent, self.phase.wake) = (false, self.terms.wake(now));
            }
            return;
        }
        let with_intent = |offer: Offer| match only_decides && !offer.whole.entries.is_empty() {
            true => offer.finishing(),
            false => offer,
        };
        let offer = offer.map(|offer| with_intent(offer).at_one(self.terms.is_at_one));
        if is_transaction {
            self.kind = Kind::Transaction { full: 0 };
        }
        if bases.is_empty() {
            return self.offer_edits(offer, now);
        }
        sometimes("base of an edit spread");
        let bases = with_intent(Offer::new(Arc::new(self.terms.accept(bases)), Vec::new()));
        self.stage = Stage::Spread(bases, offer);
        self.phase = Phase::new(&self.terms, now);
    }

    /// Proposes an unfinished transaction under this round's ballot.
    fn finish(&mut self, Accept { entries, receipts, horizon, .. }: Accept, now: Duration) {
        sometimes("transaction finished by a later round");
        let entries = entries.into_iter().map(|(key, entry)| (key, renewed(entry, self.terms.ballot)));
        let edits = Arc::new(Accept { receipts, horizon, ..self.terms.accept(entries.collect()) });
        (self.kind, self.decided.edits) = (Kind::Finishing, Some(edits.clone()));
        self.offer_edits(Some(Offer::new(edits, Vec::new()).finishing()), now);
    }

    fn offer_edits(&mut self, offer: Option<Offer>, now: Duration) {
        self.phase = Phase::new(&self.terms, now);
        self.stage = match offer {
            None => Stage::Over(Ok(())),
            Some(offer) if self.kind == Kind::Direct => Stage::Accept(offer),
            Some(offer) => {
                Stage::Staging(offer.with_kind(AcceptKind::Stage), offer.with_kind(AcceptKind::Commit))
            }
        };
    }

    /// Asks as few owners as a quorum needs, and more when one is slow, a key is missing or the fate of an operation is in doubt.
    fn prepare(&mut self, now: Duration) -> Option<Step> {
        let Self { terms, repeats, phase, stage: Stage::Prepare(prepare, evidence), .. } = self else {
            return None;
        };
        let has_quorum = evidence.suffices(&[]) || mutant::active("edit_own_copy");
        let has_no_answer = |it: &Operation| {
            matches!(evidence.fate(&it.program, it.number), Some(UNKNOWN | Decision::TooOld(_)))
        };
        let is_in_doubt = has_quorum && repeats.iter().any(has_no_answer);
        let lacks_key = (0..evidence.keys.len()).any(|place| evidence.may_be_elsewhere(place));
        let needs_all = terms.asks_all || evidence.lacks_room();
        // A repeat may come from a silent leader, which is the first owner that this one would ask.
        let asks_all = phase.is_silent || phase.is_hedged || !repeats.is_empty() || needs_all || lacks_key;
        let is_possible = evidence.suffices(&phase.awaited);
        if let Some(owner) = phase.ask_if(|owner| asks_all || !is_possible || terms.origins.contains(&owner))
        {
            return Some(Step::Send(owner, Message::Prepare(prepare.clone())));
        }
        if !has_quorum {
            let (is_over, why) = (!is_possible || phase.is_lost() || now >= terms.deadline, phase.setback);
            return is_over.then(|| self.end(Err(why)));
        }
        let seeks = lacks_key && now < phase.search && (0..evidence.keys.len()).any(|it| evidence.seeks(it));
        let mut sought = Owners::new();
        sought.extend(phase.awaited.iter().copied().filter(|it| seeks && !terms.dead.contains(it)));
        // The promise of a prompt owner comes sooner than another round would.
        let is_prompt = |owner: &u16| !terms.slow.contains(owner) && sought.contains(owner);
        let is_silent = phase.is_silent;
        if (terms.insists && !sought.is_empty())
            || phase.waits_for(now, |owner| {
                let is_needed = is_in_doubt || (needs_all && !terms.dead.contains(owner));
                terms.origins.contains(owner)
                    || (is_needed && !terms.tardy.contains(owner))
                    || (!is_silent && is_prompt(owner))
            })
        {
            return None;
        }
        let unheard = (!sought.is_empty())
            .then(|| Box::new(Unheard { owners: sought, until: phase.search, held_until: phase.courtesy }));
        let Stage::Prepare(prepare, evidence) = mem::replace(&mut self.stage, Stage::Run(None)) else {
            return None;
        };
        match evidence.last_transaction() {
            LastTransaction::Over(ballot) => self.cleared = ballot,
            LastTransaction::Unfinished { ballot, holder } => {
                let inquiry = Prepare { keys: Vec::new(), operations: Vec::new(), ..*prepare };
                self.stage = Stage::Fetch(Arc::new(inquiry), ballot);
                self.phase = Phase { unasked: Owners::from_slice(&[holder]), ..Phase::new(&self.terms, now) };
                return self.fetch(now);
            }
        }
        Some(Step::Run(evidence, unheard))
    }

    fn fetch(&mut self, now: Duration) -> Option<Step> {
        let Self { terms, phase, stage: Stage::Fetch(inquiry, _), .. } = self else { return None };
        if let Some(holder) = phase.ask_if(|_| true) {
            return Some(Step::Send(holder, Message::Prepare(inquiry.clone())));
        }
        (phase.awaited.is_empty() || now >= terms.deadline).then(|| self.end(Err(Setback::Interrupted)))
    }

    /// Asks one witness and those that are origins, and another when these fail or are silent. One that accepts completes a quorum.
    fn ask_witnesses(&mut self, now: Duration) -> Option<Step> {
        let Self { terms, phase, stage: Stage::Guess(guess, offer), .. } = self else { return None };
        let has_witness = !phase.accepted.is_empty();
        let asks_more = !has_witness && (phase.awaited.is_empty() || phase.is_silent || phase.is_hedged);
        if let Some(owner) = phase.ask_if(|owner| asks_more || terms.origins.contains(&owner)) {
            self.witnesses.push(owner);
            return Some(Step::Send(owner, Message::Guess(guess.clone())));
        }
        if has_witness && phase.waits_for(now, |owner| terms.origins.contains(owner)) {
            return None;
        }
        if has_witness {
            let (accepted, offer) = (mem::take(&mut phase.accepted), offer.take());
            self.phase = Phase { accepted, ..Phase::new(terms, now) };
            self.phase.unasked.retain(|owner| !self.phase.accepted.contains(owner));
            self.stage = offer.map_or(Stage::Over(Ok(())), Stage::Accept);
            self.has_edited = self.decided.edits.is_some();
            return self.next(now);
        }
        // Where all living owners are silent, two phases would fare no better.
        let may_come =
            !phase.is_silent || phase.awaited.len() + terms.dead.len() + 1 >= terms.goal.targets.len();
        if !phase.awaited.is_empty() && may_come && now < terms.deadline {
            return None;
        }
        self.has_edited |= guess.accept.is_some() && !phase.awaited.is_empty();
        Some(match (now < terms.deadline, self.has_edited) {
            (true, false) => Step::Retry,
            (true, true) => self.end(Err(Setback::Interrupted)),
            (false, _) => self.end(Err(Setback::Unavailable)),
        })
    }

    /// Has the leader accept, then all other owners, and waits for a quorum.
    ///
    /// Where two owners are a quorum, only the leader stages a transaction. Another owner decides it by accepting, so that one
    /// commits at once, and the leader after it.
    fn accept(&mut self, now: Duration) -> Option<Step> {
        let is_staged_alone = self.is_transaction() && self.terms.takes_two();
        let Self { terms, phase, stage, has_edited, .. } = self;
        let (Stage::Spread(offer, _) | Stage::Staging(offer, _) | Stage::Accept(offer)) = &*stage else {
            return None;
        };
        let has_own = phase.accepted.contains(&terms.me);
        let commits_last = is_staged_alone && matches!(stage, Stage::Accept(_));
        if is_staged_alone && has_own && matches!(stage, Stage::Staging(..)) {
            return self.go_on(now);
        }
        let is_decided = !phase.accepted.is_empty() || mutant::active("commit_before_decided");
        let is_due =
            |owner| if owner == terms.me { !commits_last || is_decided } else { commits_last || has_own };
        if let Some(owner) = phase.ask_if(is_due) {
            always("a round is in doubt before its edits leave the leader", || {
                *has_edited || owner == terms.me || matches!(stage, Stage::Spread(..))
            });
            let lags = phase.lagging.contains(&owner);
            return Some(Step::Send(
                owner,
                Message::Accept(if lags { offer.without_patches() } else { offer.clone() }),
            ));
        }
        let has_accepted = |owner| phase.accepted.contains(&owner);
        if !terms.goal.is_met(has_accepted) && !mutant::active("decide_alone") {
            let may_accept =
                |owner| owner == terms.me || has_accepted(owner) || phase.awaited.contains(&owner);
            let is_over = !terms.goal.is_met(may_accept)
                || now >= terms.deadline
                || (phase.is_silent && phase.is_lost());
            let why = phase.setback;
            return is_over.then(|| self.end(Err(why)));
        }
        // On the bulk stream it would be overtaken by whatever tells other clients of it.
        let is_large = accept_bytes(offer.sent()) > limits::BULK_BYTES;
        if phase.waits_for(now, |owner| {
            terms.origins.contains(owner)
                || (is_large && !terms.dead.contains(owner) && !terms.tardy.contains(owner))
        }) {
            return None;
        }
        self.go_on(now)
    }

    /// Enough owners have accepted the offer of this stage.
    fn go_on(&mut self, now: Duration) -> Option<Step> {
        match mem::replace(&mut self.stage, Stage::Over(Ok(()))) {
            Stage::Spread(_, edits) => self.offer_edits(edits, now),
            Stage::Staging(_, commit) => {
                (self.stage, self.phase) = (Stage::Accept(commit), Phase::new(&self.terms, now));
            }
            _ => {}
        }
        self.next(now)
    }

    fn is_transaction(&self) -> bool {
        matches!(self.kind, Kind::Transaction { .. } | Kind::Finishing)
    }

    fn end(&mut self, result: Result<(), Setback>) -> Step {
        always("a quorum has accepted the edits that a round decides", || {
            let has_quorum = self.terms.goal.is_met(|owner| self.phase.accepted.contains(&owner));
            has_quorum || result.is_err() || self.decided.edits.is_none()
        });
        let others = self.terms.goal.targets.len() - 1;
        // Only the leader holds it, and gives it up.
        let is_refused = self.terms.takes_two() && self.kind == Kind::Transaction { full: others };
        if is_refused || (self.is_transaction() && result.is_ok()) {
            self.cleared = Some(self.terms.ballot.tag);
        }
        let maybe = self.has_edited && !is_refused && self.kind != Kind::Finishing;
        Step::End(result.map_err(|why| Failure { why, maybe }).map(|()| mem::take(&mut self.decided)))
    }
}

/// What a refusal means for the operations of a round.
pub(super) fn setback(refusal: &Refusal) -> Setback {
    match refusal {
        Refusal::Outbid(_) | Refusal::StaleStamp { .. } | Refusal::Behind { .. } | Refusal::Sealed { .. } => {
            Setback::Interrupted
        }
        Refusal::Full => Setback::Full,
        _ => Setback::Unavailable,
    }
}
