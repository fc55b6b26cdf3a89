//! Pure: one round of edits at its leader: prepare, run the operations, accept.
//!
//! ```text
//! two phases:  Prepare -> Run -> (Spread) -> Accept
//! a guess:                Run -> Guess    -> Accept, which has its quorum once the leader has accepted
//! ```
//!
//! The driver takes [steps](Round::next) until there is none, and again after each answer and at [`Round::wake`]. Times count from
//! the start of the driver.

use super::{
    evidence::{Evidence, UNKNOWN},
    proposal::{Operation, Proposal},
};
use crate::{
    coordinator::quorum::Goal,
    limits, mutant,
    replica::{ReplicaError, ReplicaResult, accept_bytes},
};
use shoal_commands::effect::Effect;
use shoal_membership::hooks::sometimes;
use shoal_peer::batch::Guess;
use shoal_proto::types::{
    Accept, Decision, EditBallot, Entry, Key, Owners, Patch, Prepare, Refusal, ReplicaAnswer, Setback, Tag,
    Vnode,
};
use std::{mem, sync::Arc, time::Duration};

/// A phase that has its quorum waits for further owners for one part in so many of the round's time.
const COURTESY: u32 = 8;

/// What stays the same through a round.
#[derive(Debug)]
pub(super) struct Terms {
    pub(super) vnode: Vnode,
    pub(super) ballot: EditBallot,
    pub(super) goal: Goal,
    pub(super) me: u16,
    /// The owners that forwarded operations. Every phase waits for them, so that their clients read their own writes at ONE.
    /// It waits for lagging owners, too.
    pub(super) origins: Owners,
    /// The owners that count as dead.
    pub(super) dead: Owners,
    /// How long a phase waits for an owner before it asks another.
    pub(super) patience: Duration,
    pub(super) deadline: Duration,
}

/// What a leader asks of an owner.
#[derive(Debug, Clone)]
pub(super) enum Message {
    Prepare(Arc<Prepare>),
    Guess(Arc<Guess>),
    /// With `patched`, that travels in the place of the whole.
    Accept {
        whole: Arc<Accept>,
        patched: Option<Arc<Accept>>,
    },
}

/// What the driver has to do.
#[derive(Debug)]
pub(super) enum Step {
    /// It gives the answer to [`Round::hear`]. The owner may be this node.
    Send(u16, Message),
    /// It runs the operations, and gives the result to [`Round::propose`].
    Run(Evidence),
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
    /// Of the first operation, and of those that fit the round with it.
    pub(super) decisions: Vec<Decision>,
    pub(super) effects: Vec<Effect>,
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
pub(super) struct Round {
    pub(super) terms: Terms,
    /// The operations that were attempted before.
    repeats: Vec<Operation>,
    stage: Stage,
    phase: Phase,
    /// It holds once the last phase has its quorum.
    decided: Decided,
    has_edited: bool,
    is_guess: bool,
}

#[derive(Debug)]
enum Stage {
    Prepare(Arc<Prepare>, Evidence),
    /// It has the question of a guess, and the last round that the leader has accepted.
    Run(Option<(Prepare, Option<Tag>)>),
    /// It has the edits with patches, if it has any.
    Guess(Arc<Guess>),
    /// Owners store plain writes that the edits build on. The patches wait for the edits.
    Spread(Arc<Accept>, Vec<Patch>),
    /// The edits, and the same with patches.
    Accept(Arc<Accept>, Option<Arc<Accept>>),
    Over(Result<(), Setback>),
    Retry,
}

/// Where the owners stand in one phase.
#[derive(Debug)]
struct Phase {
    unasked: Owners,
    awaited: Owners,
    accepted: Owners,
    /// They lack the base of a patch.
    lagging: Owners,
    /// Until when it waits for more than a quorum.
    courtesy: Duration,
    /// When the awaited owners count as silent.
    wake: Duration,
    is_silent: bool,
    /// What it fails with if too few owners agree.
    setback: Setback,
}

impl From<Setback> for Failure {
    fn from(why: Setback) -> Self {
        Self { why, maybe: false }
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
        phase.unasked.sort_by_key(|owner| !terms.origins.contains(owner));
        let stage = Stage::Prepare(Arc::new(prepare), evidence);
        Self { terms, repeats, stage, phase, decided: Decided::default(), has_edited: false, is_guess: false }
    }

    /// A guess, which waits for what the operations [make](Self::propose) of the leader's own promise. It asks the `witnesses` in order.
    pub(super) fn guess(
        terms: Terms,
        prepare: Prepare,
        previous: Option<Tag>,
        witnesses: Owners,
        now: Duration,
    ) -> Self {
        let (stage, phase) =
            (Stage::Run(Some((prepare, previous))), Phase { unasked: witnesses, ..Phase::new(&terms, now) });
        Self {
            terms,
            repeats: Vec::new(),
            stage,
            phase,
            decided: Decided::default(),
            has_edited: false,
            is_guess: true,
        }
    }

    /// Whether it has failed as a guess that a witness may hold and the leader does not.
    pub(super) fn is_abandoned(&self) -> bool {
        self.is_guess && self.has_edited && !self.phase.accepted.contains(&self.terms.me)
    }

    /// What to do now. Nothing follows [`Step::Retry`] and [`Step::End`].
    pub(super) fn next(&mut self, now: Duration) -> Option<Step> {
        if now >= self.phase.wake {
            self.phase.is_silent = true;
            self.phase.wake = self.terms.wake(now);
        }
        match &self.stage {
            Stage::Prepare(..) => self.prepare(now),
            Stage::Run(_) => None,
            Stage::Guess(_) => self.ask_witnesses(now),
            Stage::Retry => Some(Step::Retry),
            Stage::Spread(..) | Stage::Accept(..) => self.accept(now),
            Stage::Over(result) => Some(self.end(*result)),
        }
    }

    /// When it has a step although nobody answers.
    pub(super) fn wake(&self) -> Option<Duration> {
        (!matches!(self.stage, Stage::Run(_))).then_some(self.phase.wake)
    }

    /// Whether `message` belongs to the present phase, and `owner` has not answered it.
    pub(super) fn awaits(&self, owner: u16, message: &Message) -> bool {
        self.phase.awaited.contains(&owner)
            && match (&self.stage, message) {
                (Stage::Prepare(asked, _), Message::Prepare(prepare)) => Arc::ptr_eq(asked, prepare),
                (Stage::Guess(asked), Message::Guess(guess)) => Arc::ptr_eq(asked, guess),
                (Stage::Spread(asked, _) | Stage::Accept(asked, _), Message::Accept { whole, .. }) => {
                    Arc::ptr_eq(asked, whole)
                }
                _ => false,
            }
    }

    /// Takes the outcome of a message that it [awaits](Self::awaits).
    pub(super) fn hear(&mut self, owner: u16, outcome: ReplicaResult, now: Duration) {
        let Self { terms, phase, .. } = self;
        phase.awaited.retain(|other| *other != owner);
        (phase.is_silent, phase.wake) = (false, terms.wake(now));
        if let (Stage::Accept(edits, _), true) = (&self.stage, owner == terms.me) {
            self.has_edited |= match &outcome {
                Ok(ReplicaAnswer::Refused(Refusal::Outbid(_))) => false,
                Ok(ReplicaAnswer::Refused(Refusal::Full)) => edits.entries.len() > 1,
                _ => true,
            };
        }
        match (outcome, &mut self.stage) {
            (Ok(ReplicaAnswer::Promise(promise)), Stage::Prepare(_, evidence))
                if promise.copies.len() == evidence.keys.len() =>
            {
                evidence.promises.push((owner, promise));
            }
            (Ok(ReplicaAnswer::Accepted), _) => phase.accepted.push(owner),
            // The next witness most likely holds the same.
            (Ok(ReplicaAnswer::Refused(_)), Stage::Guess(_)) => phase.unasked.clear(),
            (Err(ReplicaError::Unreachable | ReplicaError::Overloaded), _) => {}
            (_, Stage::Guess(guess)) => self.has_edited |= guess.accept.is_some(),
            (Ok(ReplicaAnswer::Refused(refusal)), stage) if owner == terms.me => {
                *stage = Stage::Over(Err(setback(&refusal)));
            }
            (Ok(ReplicaAnswer::Refused(Refusal::LacksBase)), _) if !phase.lagging.contains(&owner) => {
                phase.lagging.push(owner);
                phase.unasked.push(owner);
            }
            (Ok(ReplicaAnswer::Refused(refusal)), _) if setback(&refusal) != Setback::Unavailable => {
                phase.setback = setback(&refusal);
            }
            _ => {}
        }
    }

    /// Takes the result of [`Step::Run`]; `None` if there is none.
    pub(super) fn propose(&mut self, proposal: Option<Proposal>, now: Duration) {
        let Some(Proposal { bases, edits, patches, receipts, horizon, decisions, effects }) = proposal else {
            self.stage = Stage::Over(Err(Setback::Unavailable));
            return;
        };
        let has_edits = !edits.is_empty() || !receipts.is_empty();
        let edits = has_edits.then(|| Arc::new(Accept { receipts, horizon, ..self.terms.accept(edits) }));
        self.decided = Decided { edits, decisions, effects };
        if let Stage::Run(Some((prepare, previous))) = mem::replace(&mut self.stage, Stage::Retry) {
            let accept = self
                .decided
                .edits
                .as_ref()
                .map(|edits| patched(edits, patches).unwrap_or_else(|| edits.clone()));
            if bases.is_empty() && accept.as_deref().map_or(0, accept_bytes) <= limits::BULK_BYTES {
                self.stage = Stage::Guess(Arc::new(Guess { prepare, accept, previous }));
                (self.phase.is_silent, self.phase.wake) = (false, self.terms.wake(now));
            }
            return;
        }
        if bases.is_empty() {
            return self.offer_edits(patches, now);
        }
        sometimes("base of an edit spread");
        self.stage = Stage::Spread(Arc::new(self.terms.accept(bases)), patches);
        self.phase = Phase::new(&self.terms, now);
    }

    fn offer_edits(&mut self, patches: Vec<Patch>, now: Duration) {
        let accept = |edits: &Arc<Accept>| Stage::Accept(edits.clone(), patched(edits, patches));
        self.stage = self.decided.edits.as_ref().map_or(Stage::Over(Ok(())), accept);
        self.phase = Phase::new(&self.terms, now);
    }

    /// Asks as few owners as a quorum needs, and more when one is slow or the fate of an operation is in doubt.
    fn prepare(&mut self, now: Duration) -> Option<Step> {
        let Self { terms, repeats, phase, stage: Stage::Prepare(prepare, evidence), .. } = self else {
            return None;
        };
        let has_quorum = evidence.suffices(&[]) || mutant::active("edit_own_copy");
        let is_in_doubt =
            has_quorum && repeats.iter().any(|it| evidence.fate(&it.program, it.number) == Some(UNKNOWN));
        // A repeat may come from a silent leader, which is the first owner that this one would ask.
        let asks_all = phase.is_silent || !repeats.is_empty();
        let is_possible = evidence.suffices(&phase.awaited);
        if let Some(owner) = phase.ask_if(|owner| asks_all || !is_possible || terms.origins.contains(&owner))
        {
            return Some(Step::Send(owner, Message::Prepare(prepare.clone())));
        }
        if !has_quorum {
            let (is_over, why) = (!is_possible || phase.is_lost() || now >= terms.deadline, phase.setback);
            return is_over.then(|| self.end(Err(why)));
        }
        if phase.waits_for(now, |owner| is_in_doubt || terms.origins.contains(owner)) {
            return None;
        }
        let Stage::Prepare(_, evidence) = mem::replace(&mut self.stage, Stage::Run(None)) else {
            return None;
        };
        Some(Step::Run(evidence))
    }

    /// Asks one witness and those that are origins, and another when these fail or are silent. One that accepts completes a quorum.
    fn ask_witnesses(&mut self, now: Duration) -> Option<Step> {
        let Self { terms, phase, stage: Stage::Guess(guess), .. } = self else { return None };
        let has_witness = !phase.accepted.is_empty();
        let asks_more = !has_witness && (phase.awaited.is_empty() || phase.is_silent);
        if let Some(owner) = phase.ask_if(|owner| asks_more || terms.origins.contains(&owner)) {
            return Some(Step::Send(owner, Message::Guess(guess.clone())));
        }
        if has_witness && phase.waits_for(now, |owner| terms.origins.contains(owner)) {
            return None;
        }
        if has_witness {
            let (accepted, patched) = (mem::take(&mut phase.accepted), guess.accept.clone());
            self.phase = Phase { accepted, ..Phase::new(terms, now) };
            self.phase.unasked.retain(|owner| !self.phase.accepted.contains(owner));
            self.stage =
                self.decided.edits.clone().map_or(Stage::Over(Ok(())), |edits| Stage::Accept(edits, patched));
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
    fn accept(&mut self, now: Duration) -> Option<Step> {
        let Self { terms, phase, stage, .. } = self;
        let (whole, patched) = match &*stage {
            Stage::Spread(bases, _) => (bases, None),
            Stage::Accept(edits, patched) => (edits, patched.as_ref()),
            _ => return None,
        };
        let has_own = phase.accepted.contains(&terms.me);
        if let Some(owner) = phase.ask_if(|owner| has_own || owner == terms.me) {
            let patched = patched.filter(|_| has_own && !phase.lagging.contains(&owner)).cloned();
            return Some(Step::Send(owner, Message::Accept { whole: whole.clone(), patched }));
        }
        let has_accepted = |owner| phase.accepted.contains(&owner);
        if !terms.goal.is_met(has_accepted) && !mutant::active("decide_alone") {
            let is_possible =
                terms.goal.is_met(|owner| has_accepted(owner) || phase.awaited.contains(&owner));
            let is_over = !is_possible || now >= terms.deadline || (phase.is_silent && phase.is_lost());
            let why = phase.setback;
            return is_over.then(|| self.end(Err(why)));
        }
        // On the bulk stream it would be overtaken by whatever tells other clients of it.
        let is_large = accept_bytes(patched.unwrap_or(whole)) > limits::BULK_BYTES;
        if phase.waits_for(now, |owner| {
            terms.origins.contains(owner) || (is_large && !terms.dead.contains(owner))
        }) {
            return None;
        }
        let Stage::Spread(_, patches) = stage else { return Some(self.end(Ok(()))) };
        let patches = mem::take(patches);
        self.offer_edits(patches, now);
        self.next(now)
    }

    fn end(&mut self, result: Result<(), Setback>) -> Step {
        let failure = |why| Failure { why, maybe: self.has_edited };
        Step::End(result.map_err(failure).map(|()| mem::take(&mut self.decided)))
    }
}

impl Terms {
    /// The living owners that make a quorum with the leader, the origins first. The others follow the leader in the order of members,
    /// so that most guesses of a turn share a message.
    pub(super) fn witnesses(&self) -> Owners {
        let Self { goal, me, .. } = self;
        let completes = |other: &u16| other != me && goal.is_met(|owner| owner == *me || owner == *other);
        let living = goal.targets.iter().copied().filter(|owner| !self.dead.contains(owner));
        let mut witnesses: Owners =
            living.filter(|owner| goal.quorums.len() == 1 && completes(owner)).collect();
        witnesses.sort_unstable_by_key(|owner| (!self.origins.contains(owner), owner.wrapping_sub(*me)));
        witnesses
    }

    fn wake(&self, now: Duration) -> Duration {
        self.deadline.min(now + self.patience)
    }

    fn accept(&self, entries: Vec<(Key, Entry)>) -> Accept {
        let Self { vnode, ballot, .. } = *self;
        Accept { vnode, ballot, entries, patches: Vec::new(), receipts: Vec::new(), horizon: None }
    }
}

impl Phase {
    /// Nobody is asked yet. The leader comes first.
    fn new(terms: &Terms, now: Duration) -> Self {
        Self {
            unasked: Owners::from_slice(&terms.goal.targets),
            awaited: Owners::new(),
            accepted: Owners::new(),
            lagging: Owners::new(),
            courtesy: now + terms.deadline.saturating_sub(now) / COURTESY,
            wake: terms.wake(now),
            is_silent: false,
            setback: Setback::Unavailable,
        }
    }

    /// The next owner, if it is to be asked now.
    fn ask_if(&mut self, is_due: impl Fn(u16) -> bool) -> Option<u16> {
        let owner = self.unasked.first().copied().filter(|owner| is_due(*owner))?;
        self.awaited.push(self.unasked.remove(0));
        Some(owner)
    }

    /// Whether it waits for one of these owners although it has a quorum.
    fn waits_for(&self, now: Duration, is_wanted: impl Fn(&u16) -> bool) -> bool {
        self.awaited.iter().any(is_wanted) && now < self.courtesy
    }

    /// Whether another round is a better bet than the owners that are still silent.
    fn is_lost(&self) -> bool {
        self.setback == Setback::Interrupted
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

/// `whole` with `patches` in the place of their edits; `None` without patches.
fn patched(whole: &Accept, patches: Vec<Patch>) -> Option<Arc<Accept>> {
    if patches.is_empty() {
        return None;
    }
    sometimes("edit sent as a patch");
    let others = whole.entries.iter().filter(|(key, _)| patches.iter().all(|patch| patch.key != *key));
    Some(Arc::new(Accept {
        entries: others.cloned().collect(),
        patches,
        receipts: whole.receipts.clone(),
        ..*whole
    }))
}
