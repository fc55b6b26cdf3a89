//! The one task that drives the rounds that this node leads in one lane.
//!
//! A turn takes the answers that have come, answers the operations of the rounds that have ended, and begins a round on each vnode
//! that has operations and none in flight. It reads the clocks twice, however many rounds it moves. Its rounds share a
//! ballot, and its guesses for the same owners are one round.

mod begin;

use super::{
    courier::{Address, Courier, Envelope, Now, Sending, Sent},
    evidence::Evidence,
    flight::{Flight, Operations},
    leader::{Allowance, Leader, News},
    memory_check::Room,
    patience,
    phase::Terms,
    proposal::{Circumstances, Decisions, Operation, Proposal, propose},
    queue::{Batch, Waiting},
    round::{Decided, Failure, Message, Round, Step},
    unpublished::Unpublished,
    void::VoidRounds,
};
use crate::{full_cache::search::Searches, late_owners::LateOwners, regions::writer};
use shoal_commands::{TimeLimit, program::is_read_only};
use shoal_membership::{
    ClusterView,
    hooks::{always, crash_point, sometimes},
};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::Loads;
use shoal_peer::round::{RoundAnswer, RoundResult};
use shoal_proto::types::{Decision, Key, Refusal, ReplicaAnswer, Tag, UnixMillis, Vnode};
use std::{
    collections::{BTreeMap, VecDeque},
    future::poll_fn,
    iter, mem,
    pin::{Pin, pin},
    slice,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};
use tokio::time::{Instant, Sleep, sleep_until};

/// How often a driver without rounds looks whether it can end.
const IDLE: Duration = Duration::from_millis(100);
/// How often it looks for late owners while rounds could ask others. One timer serves all of them.
const HEDGE_EVERY: Duration = Duration::from_millis(2);
/// How long the scripts of one turn may run on the driver's thread. Further ones get other threads.
const TURN: Duration = Duration::from_millis(4);

/// The rounds in flight, and the buffers of a turn.
pub(crate) struct Driver {
    pub(crate) leader: Arc<Leader>,
    /// The number of its lane.
    pub(crate) lane: usize,
    courier: Courier,
    /// Rounds count their times from here.
    began: Instant,
    pub(crate) now: Now,
    /// No round has to be woken before then.
    wake: Duration,
    /// When it next looks for late owners.
    hedge: Option<Duration>,
    /// The time that this turn has for scripts, once it has one.
    turn: Option<Arc<dyn TimeLimit>>,
    /// The ballot that the rounds of this turn share.
    ballot: Option<Tag>,
    /// The guesses of this turn that have sent nothing yet.
    open: VecDeque<Box<Flight>>,
    /// By their first vnode; it grows as needed.
    flights: Vec<Option<Box<Flight>>>,
    /// The ballot of the last round of a vnode that has failed.
    failed: BTreeMap<Vnode, Tag>,
    void: VoidRounds,
    unpublished: Unpublished,
    pub(crate) searches: Searches,
    ended: Vec<(Operations, Result<Decided, Decisions>)>,
    /// They go back to the queue, unless they [give way](Self::give_way).
    answered: Vec<Batch>,
    heard: Vec<(Sent, RoundResult)>,
    /// Batches that wait for flash.
    loading: usize,
    /// It has left the inbox to the next driver.
    has_retired: bool,
}

impl Driver {
    pub(super) fn new(leader: Arc<Leader>, lane: usize) -> Self {
        let now = Now { instant: Instant::now(), millis: UnixMillis(0), is_trusted: false };
        Self {
            courier: Courier::new(leader.clone()),
            leader,
            lane,
            began: now.instant,
            now,
            wake: IDLE,
            hedge: None,
            turn: None,
            ballot: None,
            open: VecDeque::new(),
            flights: Vec::new(),
            failed: BTreeMap::new(),
            void: VoidRounds::default(),
            unpublished: Unpublished::default(),
            searches: Searches::default(),
            ended: Vec::new(),
            answered: Vec::new(),
            heard: Vec::new(),
            loading: 0,
            has_retired: false,
        }
    }

    /// Runs until it has nothing to do for a while.
    pub(super) async fn run(mut self) {
        let (mut timer, mut batches) = (pin!(sleep_until(self.began + self.wake)), Vec::new());
        loop {
            self.turn = None;
            self.read_clocks();
            self.hear_all();
            if self.hedge.is_some_and(|hedge| self.elapsed() >= hedge) {
                self.hedge_rounds();
            }
            let is_idle = self.elapsed() >= self.wake && self.wake_rounds();
            if self.ended.iter().any(|(_, result)| result.as_ref().is_ok_and(|it| it.edits.is_some())) {
                crash_point("decided, not answered", self.leader.replicas.local.cluster.view().me().as_str())
                    .await;
            }
            self.leave_hints();
            self.answer_all();
            self.advance_searches();
            self.exchange(&mut batches, is_idle);
            if self.has_retired {
                return;
            }
            self.begin_all(&mut batches);
            let mut has_paused = false;
            poll_fn(|context| match mem::replace(&mut has_paused, true) {
                true => Poll::Ready(()),
                false => self.pause(timer.as_mut(), context),
            })
            .await;
        }
    }

    /// Lets other tasks run after every turn, and has this one woken when there is work.
    fn pause(&mut self, mut timer: Pin<&mut Sleep>, context: &mut Context<'_>) -> Poll<()> {
        let others = self.answered.iter().map(|it| it.resumes).chain(self.hedge).chain(self.searches.wake());
        let wake = self.began + others.fold(self.wake, Ord::min);
        if timer.deadline() != wake {
            timer.as_mut().reset(wake);
        }
        let mut inbox = self.leader.lanes[self.lane].inbox.lock();
        let has_work = inbox.queue.is_due()
            || !inbox.news.is_empty()
            || !self.ended.is_empty()
            || self.searches.has_news();
        inbox.is_owed_answers = !self.courier.is_idle();
        inbox.waker = Some(context.waker().clone());
        drop(inbox);
        if has_work || self.courier.poll(context) || timer.poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn read_clocks(&mut self) {
        let local = &self.leader.replicas.local;
        self.now = Now { is_trusted: local.time.is_trusted(), instant: Instant::now(), millis: local.now() };
        self.ballot = None;
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.now.instant.saturating_duration_since(self.began)
    }

    /// Gives back the batches that are answered, and takes the next ones. A driver that `is_idle` retires if there is none.
    fn exchange(&mut self, batches: &mut Vec<Batch>, is_idle: bool) {
        let (mut inbox, mut expired) = (self.leader.lanes[self.lane].inbox.lock(), Vec::new());
        let now = self.elapsed();
        self.answered
            .extract_if(.., |batch| batch.resumes <= now)
            .for_each(|batch| inbox.queue.put_back(batch, self.now.instant, &mut expired));
        inbox.queue.take(batches);
        self.has_retired =
            is_idle && batches.is_empty() && self.answered.is_empty() && self.searches.is_empty();
        inbox.has_driver = !self.has_retired;
        drop(inbox);
        expired.into_iter().for_each(|waiting| waiting.refuse(Refusal::Late));
    }

    /// Moves the rounds whose owners are silent. Returns whether nothing is in flight.
    fn wake_rounds(&mut self) -> bool {
        let (now, mut is_idle) = (self.elapsed(), self.courier.is_idle() && self.loading == 0);
        self.wake = now + IDLE;
        for number in 0..self.flights.len() {
            if let Some(flight) = self.flights[number].take() {
                is_idle = false;
                self.advance(flight, now);
            }
        }
        is_idle
    }

    /// Moves the rounds whose owners are late.
    fn hedge_rounds(&mut self) {
        self.hedge = None;
        for number in 0..self.flights.len() {
            if let Some(mut flight) = self.flights[number].take_if(|it| heeds_lateness(&it.round)) {
                let links = self.leader.replicas.peers.links_of(&flight.envelope.view);
                let late = LateOwners::new(&links, flight.round.terms.vnode, self.leader.hedge_after);
                if flight.round.can_hedge() {
                    flight.round.hedge(|owner| late.is_late(owner, self.now.instant));
                } else if self.holds_up_others(&flight) {
                    let Flight { round: Round { terms, .. }, envelope, operations, .. } = &mut *flight;
                    let hold = patience::hold(terms.deadline.saturating_sub(terms.began));
                    terms.origins.retain(|owner| {
                        let delay = late
                            .last_delay(*owner)
                            .max(late.stalled_for(iter::once(*owner), self.now.instant));
                        // An owner that lacks the base of patches catches up only if one round waits for it.
                        delay <= hold
                            && (!envelope.view.is_slow(*owner) || operations.batch.lagging.contains(owner))
                    });
                }
                self.advance(flight, self.elapsed());
            }
        }
    }

    /// Whether more than one operation of a vnode waits for this round.
    fn holds_up_others(&self, flight: &Flight) -> bool {
        let inbox = self.leader.lanes[self.lane].inbox.lock();
        let mut all = iter::once(&flight.operations).chain(flight.shares.iter().map(|(_, it)| it));
        all.any(|Operations { batch, .. }| batch.waiting.len() > 1 || inbox.queue.has_waiting(batch.vnode))
    }

    fn hear_all(&mut self) {
        let (mut heard, now) = (mem::take(&mut self.heard), self.elapsed());
        self.courier.collect(&mut heard);
        let news = mem::take(&mut self.leader.lanes[self.lane].inbox.lock().news);
        for news in news {
            match news {
                News::Heard(sent, outcome) => {
                    self.courier.returned(&sent, &outcome);
                    heard.push((sent, outcome));
                }
                News::Loaded { batch, loads, may_guess } => {
                    self.loading = self.loading.saturating_sub(1);
                    self.begin(batch, &self.leader.replicas.local.cluster.view(), may_guess, loads);
                }
                News::Proposed(vnode, ballot, proposal) => {
                    if let Some(mut flight) =
                        self.flight(vnode).take_if(|it| it.round.terms.ballot.tag == ballot)
                    {
                        proposal.iter().for_each(|it| self.note_first_edits(vnode, ballot, it));
                        flight.round.propose(proposal, now);
                        self.advance(flight, now);
                    }
                }
            }
        }
        self.send_guesses(0);
        let mut unheard = heard.drain(..);
        while let Some(next) = unheard.as_slice().chunks(limits::PREFETCHED).next() {
            // The leader stores the edits of a guess when its witness has answered.
            let guesses =
                next.iter().map(|(sent, _)| &sent.messages[0]).filter(|it| matches!(it, Message::Guess(_)));
            self.leader.replicas.local.acceptor().prefetch_rounds(guesses.map(|it| it.as_sent().head()));
            unheard.by_ref().take(limits::PREFETCHED).for_each(|(sent, it)| self.take_outcome(sent, it, now));
        }
        drop(unheard);
        self.heard = heard;
    }

    /// Gives the outcome of messages to the rounds that await it. Several messages have the same only if all are accepted.
    fn take_outcome(
        &mut self,
        Sent { owner, messages, envelope }: Sent,
        outcome: RoundResult,
        now: Duration,
    ) {
        let outcomes = iter::once(outcome).chain(iter::repeat_with(|| Ok(RoundAnswer::Accepted)));
        for (message, outcome) in messages.iter().zip(outcomes) {
            let awaits = |it: &mut Box<Flight>| it.round.awaits(owner, message);
            let Some(mut flight) = self.flight(message.vnode()).take_if(awaits) else {
                if let Message::Prepare(prepare) = message {
                    self.hear_late(&envelope.view, owner, prepare, outcome);
                }
                continue;
            };
            if messages.len() == 1 && !mutant::active("share_another_vnodes_answer") {
                flight.separate().for_each(|alone| self.keep(alone));
            }
            let is_for_all = !flight.shares.is_empty();
            self.hear(&mut flight, owner, outcome, now);
            self.advance(flight, now);
            if is_for_all {
                return;
            }
        }
    }

    fn hear(&self, flight: &mut Flight, owner: u16, outcome: RoundResult, now: Duration) {
        if let Ok(RoundAnswer::Refused(refusal)) = &outcome {
            self.learn(&flight.envelope.view, flight.round.terms.vnode, refusal);
        }
        let (view, keys) = (&flight.envelope.view, (flight.round.terms.vnode, flight.round.prepared_keys()));
        // The round goes on as if that owner were still away.
        let outcome = match outcome {
            Ok(RoundAnswer::Promise(promise)) if self.leader.is_in_doubt(view, keys, owner, &promise) => {
                Ok(RoundAnswer::Refused(Refusal::Starting))
            }
            outcome => outcome,
        };
        flight.round.hear(owner, outcome, now);
    }

    /// Learns what a refusal tells, so that the next round is not refused for the same reason.
    pub(crate) fn learn(&self, view: &ClusterView, vnode: Vnode, refusal: &Refusal) {
        let local = &self.leader.replicas.local;
        match refusal {
            Refusal::Outbid(promised) => {
                sometimes("ballot of edits outbid");
                self.leader.metrics.atomic_outbid.inc();
                local.acceptor().learn_promise(vnode, *promised);
            }
            Refusal::StaleStamp { .. } => local.learn(view, vnode, refusal.clone()),
            _ => {}
        }
    }

    /// Takes the steps of a round until it waits or ends.
    fn advance(&mut self, mut flight: Box<Flight>, now: Duration) {
        while let Some(step) = flight.round.next(now) {
            match step {
                Step::Send(owner, message) => self.send(&mut flight, owner, message, now),
                Step::Run(mut evidence, unheard) => {
                    if let Some(unheard) = unheard {
                        *evidence = self.set_aside(&mut flight, &evidence, *unheard);
                        if flight.operations.count == 0 {
                            flight.round.propose(Some(Proposal::default()), now);
                            continue;
                        }
                    }
                    let Flight { round, envelope: Envelope { view, deadline }, operations, .. } =
                        &mut *flight;
                    self.run_operations(round, operations, (view, *deadline), *evidence, now);
                }
                Step::End(Ok(decided)) => {
                    self.conclude(&flight.round, true);
                    self.ended.push((flight.operations, Ok(decided)));
                    let shares = flight.shares.into_iter();
                    return self
                        .ended
                        .extend(shares.map(|(share, operations)| (operations, Ok(share.decided))));
                }
                Step::End(Err(failure)) => {
                    flight.separate().for_each(|alone| self.fail(*alone, failure));
                    return self.fail(*flight, failure);
                }
                Step::Retry => {
                    let view = self.leader.replicas.local.cluster.view();
                    let mut all = Vec::from_iter(flight.separate());
                    all.insert(0, flight);
                    for Flight { round, operations: Operations { mut batch, .. }, .. } in
                        all.into_iter().map(|it| *it)
                    {
                        if self.give_way(&round.terms, &mut batch) {
                            self.ended.push((Operations { batch, count: 0 }, Ok(Decided::default())));
                        } else {
                            self.begin(batch, &view, false, Loads::default());
                        }
                    }
                    return;
                }
            }
        }
        if !flight.round.seeks_witness() {
            flight.separate().for_each(|alone| self.keep(alone));
        }
        self.keep(flight);
    }

    /// Sends a message for each vnode of a round. They go on alone if their messages do.
    fn send(&mut self, flight: &mut Flight, owner: u16, message: Message, now: Duration) {
        let may_gather = matches!(message, Message::Accept(_)) && flight.round.terms.is_spare(owner);
        match self.courier.send(
            &flight.envelope,
            Address { owner, may_gather },
            flight.messages(message),
            self.now,
        ) {
            Sending::Together => {}
            Sending::Accepted => self.hear(flight, owner, Ok(RoundAnswer::Accepted), now),
            Sending::Each(outcomes) => {
                let mut outcomes = outcomes.into_iter();
                let first = outcomes.next().flatten();
                for (mut alone, outcome) in flight.separate().zip(outcomes) {
                    outcome.into_iter().for_each(|outcome| self.hear(&mut alone, owner, outcome, now));
                    self.advance(alone, now);
                }
                first.into_iter().for_each(|outcome| self.hear(flight, owner, outcome, now));
            }
        }
    }

    /// Keeps a round that waits.
    fn keep(&mut self, flight: Box<Flight>) {
        self.wake = flight.round.wake().map_or(self.wake, |wake| wake.min(self.wake));
        if self.hedge.is_none() && heeds_lateness(&flight.round) {
            self.hedge = Some(self.elapsed() + HEDGE_EVERY);
        }
        let vnode = flight.round.terms.vnode;
        let earlier = self.flight(vnode).replace(flight);
        always("a leader has one round of a vnode at a time", || earlier.is_none());
    }

    fn fail(&mut self, Flight { mut round, mut operations, .. }: Flight, failure: Failure) {
        self.conclude(&round, false);
        self.give_way(&round.terms, &mut operations.batch);
        if failure.maybe {
            self.unpublished.keep(round.terms.vnode, round.take_effects());
            if let Some(holders) = round.possible_holders() {
                self.void.note((round.terms.vnode, round.terms.ballot.tag), &round.terms.goal, holders);
            }
        }
        let failures = round.failures(failure, operations.count);
        tracing::debug!(ballot = ?round.terms.ballot.tag, ?failures, "round failed");
        self.ended.push((operations, Err(failures)));
    }

    /// Keeps `batch` out for a while if another leader has interrupted its round, and returns whether it does. The pauses of
    /// coordinators would not do: each new operation begins a round at once.
    fn give_way(&self, Terms { vnode, ballot, began, deadline, .. }: &Terms, batch: &mut Batch) -> bool {
        let (local, now) = (&self.leader.replicas.local, self.elapsed());
        let promised = local.acceptor().promised(*vnode).map(|it| it.tag);
        let has_rival = promised.is_some_and(|rival| {
            let is_slow = |view: &ClusterView| {
                let mut slow = view.owners(*vnode).iter().filter(|it| view.is_slow(**it));
                slow.any(|it| writer(view, *it, self.leader.regions.get()) == Some(rival.writer()))
            };
            // The clients of prompt nodes do not wait for the rounds of a slow one.
            rival > ballot.tag && rival.writer() != ballot.tag.writer() && !is_slow(&local.cluster.glance())
        });
        if has_rival {
            batch.resumes =
                now + patience::give_way(now.saturating_sub(*began), deadline.saturating_sub(now));
        }
        has_rival
    }

    /// Notes how a round has ended.
    fn conclude(&mut self, round: &Round, is_decided: bool) {
        let (local, Terms { vnode, ballot, .. }) = (&self.leader.replicas.local, &round.terms);
        round.cleared().into_iter().for_each(|through| local.acceptor().clear_transactions(*vnode, through));
        if !is_decided && !mutant::active("hint_undecided_edits") {
            self.failed.insert(*vnode, ballot.tag);
        }
        if !is_decided {
            local.acceptor().doubt_edits(*vnode, ballot.tag);
        }
        if !is_decided && round.is_abandoned() {
            local.acceptor().abandon_guess(*vnode, ballot.tag);
        }
    }

    fn leave_hints(&mut self) {
        self.courier.leave_hints(|vnode, ballot| {
            let flight = self.flights.get(usize::from(vnode.0)).and_then(Option::as_ref);
            let has_ended = flight.is_none_or(|flight| flight.round.terms.ballot.tag != ballot);
            has_ended.then(|| self.failed.get(&vnode) < Some(&ballot))
        });
    }

    fn flight(&mut self, vnode: Vnode) -> &mut Option<Box<Flight>> {
        let number = usize::from(vnode.0);
        if self.flights.len() <= number {
            self.flights.resize_with(number + 1, || None);
        }
        &mut self.flights[number]
    }

    /// Runs the operations of a round: here, or on another thread if they take long.
    fn run_operations(
        &mut self,
        round: &mut Round,
        Operations { batch, count }: &Operations,
        (view, deadline): (&Arc<ClusterView>, Instant),
        evidence: Evidence,
        now: Duration,
    ) {
        let (vnode, operations) = (batch.vnode, batch.operations(*count));
        if batch.sync.is_some() {
            return round.propose(Some(self.leader.propose_sync(vnode, &evidence, self.now.millis)), now);
        }
        // A log that opens after a guess has begun lies after that guess.
        if self.leader.undo_logs.cover(vnode) && !round.is_guess() {
            let may_write = operations.clone().any(|it| !is_read_only(&it.program));
            self.leader.undo_logs.note(vnode, &evidence, may_write, self.now.millis);
        }
        if !round.is_guess() && operations.clone().any(|it| !is_read_only(&it.program)) {
            self.leader.doubt_unheard_owners(view, vnode, &evidence);
        }
        let mut slow = operations.clone().filter(|it| it.program.is_slow()).peekable();
        let time_limit =
            slow.peek().map(|_| self.turn.get_or_insert_with(|| Allowance::from_now(TURN)).clone());
        let circumstances = || self.circumstances(view, &round.terms, &evidence.keys);
        if slow.all(|it| it.program.is_small()) {
            let brief = Circumstances { time_limit, must_be_brief: true, ..circumstances() };
            let proposal = propose(&evidence, operations.clone(), brief, |key| flush_of(view, key));
            if !proposal.decisions.is_empty() {
                self.note_first_edits(vnode, evidence.ballot.tag, &proposal);
                return round.propose(Some(proposal), now);
            }
        }
        let circumstances = circumstances();
        let (leader, view, ballot) = (self.leader.clone(), view.clone(), evidence.ballot.tag);
        let (operations, left) =
            (Vec::from_iter(operations.cloned()), deadline.saturating_duration_since(self.now.instant));
        let work = move |time_limit| {
            let circumstances = Circumstances { time_limit, ..circumstances };
            propose(&evidence, &operations, circumstances, |key| flush_of(&view, key))
        };
        tokio::spawn(async move {
            leader.tell(vnode, News::Proposed(vnode, ballot, leader.compute(true, left, work).await))
        });
    }

    #[inline]
    fn note_first_edits(&self, vnode: Vnode, ballot: Tag, proposal: &Proposal) {
        for (key, base) in &proposal.first_edits {
            self.leader.replicas.local.acceptor().note_first_edit(
                (vnode, key),
                ballot,
                *base,
                self.now.millis,
            );
        }
    }

    /// It is read after the promises: these may have missed a tombstone that was just dropped.
    fn circumstances(&self, view: &Arc<ClusterView>, terms: &Terms, keys: &[Key]) -> Circumstances {
        let local = &self.leader.replicas.local;
        Circumstances {
            now: self.now.millis,
            time_limit: None,
            must_be_brief: false,
            raises_events: !self.leader.bus.events().is_empty(),
            subscribers: Some(self.leader.bus.clone()),
            databases: local.cluster.databases(),
            room: Room::new(local, self.leader.quotas.get()),
            dropped: local.acceptor().newest_dropped(view, terms.vnode, keys),
        }
    }

    /// Answers the operations of the rounds that have ended.
    fn answer_all(&mut self) {
        let Leader { replicas, metrics, bus, regions, .. } = &*self.leader;
        let (mut rounds, mut led) = (0, 0);
        for (Operations { mut batch, count }, result) in self.ended.drain(..) {
            let is_decided = result.is_ok();
            let Decided { edits, decisions, effects, recalled } =
                result.unwrap_or_else(|decisions| Decided { decisions, ..Decided::default() });
            if let Some((regions, edits)) = regions.get().zip(edits) {
                let own = edits.entries.iter().filter(|(_, entry)| entry.rank().local_ballot().is_some());
                own.for_each(|(key, entry)| regions.copy(key, entry));
            }
            let answered = batch.operations(if is_decided { decisions.len() } else { 0 });
            let earlier = self
                .unpublished
                .take(batch.vnode, &recalled, |id| answered.clone().any(|it| it.number.id == id));
            drop(answered);
            earlier
                .iter()
                .chain(&effects)
                .for_each(|(_, effect)| bus.publish_effects(slice::from_ref(effect)));
            (rounds, led) = (rounds + u64::from(count > 0), led + decisions.len() as u64);
            if decisions.len() > 1 {
                sometimes("operations share a round");
            }
            let vnode = batch.vnode;
            for (waiting, decision) in batch.remove(decisions.len()).zip(decisions) {
                let Waiting { operation: Operation { program, number }, origin, done, .. } = waiting;
                if !self.searches.is_empty() && matches!(decision, Decision::Done(_) | Decision::Read(_)) {
                    self.searches.forget(vnode, number.id);
                }
                replicas.local.revoke_deleted(&program);
                bus.decided(&program, origin.as_ref(), &decision);
                done.call(Ok(ReplicaAnswer::Decision(decision)));
            }
            batch.sync = None;
            self.answered.push(batch);
        }
        if rounds > 0 {
            metrics.atomic_rounds.inc_by(rounds);
            metrics.atomic_led.inc_by(led);
        }
    }
}

/// A command that panics costs the operations at this leader an attempt. The next one starts another driver.
impl Drop for Driver {
    fn drop(&mut self) {
        if !self.has_retired {
            let abandoned = mem::take(&mut *self.leader.lanes[self.lane].inbox.lock());
            drop(abandoned);
        }
    }
}

/// Whether `round` may go on sooner once an owner is late.
fn heeds_lateness(round: &Round) -> bool {
    round.can_hedge() || round.lingers_for_origin()
}

/// The last flush that covers `key`.
fn flush_of(view: &ClusterView, key: &Key) -> Option<Tag> {
    view.record()?.settings().flush_of(key.as_bytes())
}
