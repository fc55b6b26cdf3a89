//! The one task that drives the rounds that this node leads in one lane.
//!
//! A turn takes the answers that have come, answers the operations of the rounds that have ended, and begins a round on each vnode
//! that has operations and none in flight. It reads the clocks twice, however many rounds it moves. Its rounds share a
//! ballot, and its guesses for the same owners are one round.

use super::{
    courier::{Address, Courier, Envelope, Now, Sending, Sent},
    evidence::Evidence,
    flight::{Flight, Operations},
    leader::{Allowance, Leader, News},
    memory_check::Room,
    patience,
    phase::Terms,
    proposal::{Circumstances, Decisions, Operation, Proposal, propose},
    queue::{Batch, Names, Waiting},
    round::{Decided, Failure, Message, Round, Step, setback},
    sync,
    unpublished::Unpublished,
    void::VoidRounds,
};
use crate::{
    Plan,
    full_cache::search::Searches,
    late_owners::LateOwners,
    quorum::{Goal, read_first_by},
    regions::writer,
};
use shoal_commands::{TimeLimit, program::is_read_only};
use shoal_membership::{
    ClusterView,
    hooks::{always, crash_point, sometimes},
};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::{FenceCheck, Loads, OwnPromise, Replicas, is_calm};
use shoal_peer::{
    batch::{Guess, fence},
    round::{Promise, RoundAnswer, RoundResult},
};
use shoal_proto::types::{
    Consistency, Decision, EditBallot, Key, Keyspace, Owners, Prepare, Refusal, ReplicaAnswer, Setback, Tag,
    UnixMillis, Vnode,
};
use smallvec::{SmallVec, smallvec};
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

/// Guesses that further ones may still join. Each new guess is compared with all of them.
const OPEN_GUESSES: usize = 16;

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

    fn begin_all(&mut self, batches: &mut Vec<Batch>) {
        if batches.is_empty() {
            return;
        }
        // An operation takes effect after it has arrived.
        self.read_clocks();
        let (view, mut batches) = (self.leader.replicas.local.cluster.view(), batches.drain(..));
        while let Some(next) = batches.as_slice().chunks(limits::PREFETCHED).next() {
            let heads =
                next.iter().filter_map(|batch| Some((batch.vnode, first_key(&batch.waiting)?.as_bytes())));
            self.leader.replicas.local.acceptor().prefetch_rounds(heads);
            batches
                .by_ref()
                .take(limits::PREFETCHED)
                .for_each(|batch| self.begin(batch, &view, true, Loads::default()));
        }
        self.send_guesses(0);
    }

    /// Begins the round of `batch`. A guess stays open until [`Self::send_guesses`].
    fn begin(&mut self, mut batch: Batch, view: &Arc<ClusterView>, may_guess: bool, mut loads: Loads) {
        batch.refuse_late(self.now.instant);
        if !self.searches.is_empty() {
            self.rejoin_searches(&mut batch);
        }
        self.leader.discover(&mut batch, view, self.now.millis);
        if self.edit_in_place(&mut batch, view) {
            // The scripts behind them were rehearsed on older values, and perhaps not at all.
            return self.ended.push((Operations { batch, count: 0 }, Ok(Decided::default())));
        }
        let names = batch.names();
        let (count, now) = (names.ids.len(), self.elapsed());
        let promised = match self.keys_to_sync(&mut batch) {
            Some(keys) => self.promise_sync(&batch, keys, view, now, &mut loads),
            None => self.promise_here(&batch, names, view, may_guess, now, &mut loads),
        };
        let (mut round, deadline, evidence) = match promised {
            Ok(promised) => promised,
            Err(_) if !loads.is_complete() => return self.load(batch, loads, may_guess),
            Err(why) => {
                return self.ended.push((
                    Operations { batch, count },
                    Err(smallvec![Decision::Failed { why, maybe: false }; count]),
                ));
            }
        };
        let operations = Operations { batch, count };
        evidence
            .into_iter()
            .for_each(|it| self.run_operations(&mut round, &operations, (view, deadline), it, now));
        let flight =
            |round, operations| Flight::new(round, Envelope { view: view.clone(), deadline }, operations);
        if !round.seeks_witness() {
            self.advance(flight(round, operations), now);
        } else if let Some(shared) = self.open.iter_mut().rev().find(|it| it.takes(&round, view, now)) {
            sometimes("vnodes share a round");
            shared.join(round, operations);
        } else {
            self.open.push_back(flight(round, operations));
            self.send_guesses(OPEN_GUESSES);
        }
    }

    /// Answers the first operations of `batch` that need no round, and returns whether there were any. Otherwise a busy vnode would
    /// never return to edits in place: each would arrive during the round of the last.
    fn edit_in_place(&self, batch: &mut Batch, view: &Arc<ClusterView>) -> bool {
        let first = batch.waiting.iter().take(limits::ATOMIC_BATCH);
        let decisions = Vec::from_iter(
            first.map_while(|it| self.leader.try_queued(view, batch.vnode, it, self.now.millis)),
        );
        let count = decisions.len();
        if count > 0 {
            batch
                .remove(count)
                .zip(decisions)
                .for_each(|(it, decision)| it.done.call(Ok(ReplicaAnswer::Decision(decision))));
        }
        count > 0
    }

    /// Sends the open guesses, but for the last `kept`.
    fn send_guesses(&mut self, kept: usize) {
        while self.open.len() > kept
            && let Some(flight) = self.open.pop_front()
        {
            self.advance(flight, self.elapsed());
        }
    }

    /// Begins the round of `batch` again once flash has given its values. Its vnode has no other round meanwhile.
    fn load(&mut self, batch: Batch, mut loads: Loads, may_guess: bool) {
        let leader = self.leader.clone();
        self.loading += 1;
        tokio::spawn(async move {
            leader.replicas.local.store.load(&mut loads).await;
            leader.tell(batch.vnode, News::Loaded { batch, loads, may_guess });
        });
    }

    /// Makes the round of `batch` a sync if its vnode needs one, and returns the keys of that.
    #[inline]
    fn keys_to_sync(&self, batch: &mut Batch) -> Option<SmallVec<[Key; 1]>> {
        let (acceptor, vnode) = (self.leader.replicas.local.acceptor(), batch.vnode);
        batch.sync = acceptor.needs_sync(vnode).then(|| self.leader.lane(vnode).locks.queue(vnode));
        batch.sync.as_ref().map(|_| acceptor.take_keys_to_sync(vnode, self.now.millis).into_iter().collect())
    }

    /// As [`Self::promise_here`], for a sync. The operations of `batch` fail with it, or else wait for the next round.
    fn promise_sync(
        &mut self,
        batch: &Batch,
        keys: SmallVec<[Key; 1]>,
        view: &Arc<ClusterView>,
        now: Duration,
        loads: &mut Loads,
    ) -> Result<(Round, Instant, Option<Evidence>), Setback> {
        let deadline =
            batch.waiting.iter().map(|it| it.deadline).max().unwrap_or(self.now.instant + sync::TIMEOUT);
        let terms = self.terms(batch, &[], view, now, deadline).ok_or(Setback::Unavailable)?;
        let (acceptor, Terms { vnode, ballot, me, .. }) = (self.leader.replicas.local.acceptor(), &terms);
        let mut prepare = Prepare {
            vnode: *vnode,
            ballot: *ballot,
            keys: keys.iter().map(|key| (key.clone(), None)).collect(),
            // Without any it would be an inquiry.
            operations: vec![0],
            // Owners tell of the rivals since then.
            issued: acceptor.tail(*vnode).map_or(self.now.millis, |it| it.end().millis()),
        };
        let own = acceptor.prepare(FenceCheck::Hash(fence(view, *vnode)), &prepare, self.now.millis, loads);
        let own = own.inspect_err(|refusal| self.learn(view, *vnode, refusal)).map_err(|it| setback(&it))?;
        note_versions(&mut prepare, &own);
        let evidence = Evidence {
            ballot: *ballot,
            keys,
            goal: terms.goal.clone(),
            promises: smallvec![(*me, own)],
            writers: SmallVec::new(),
            has_regions: self.leader.regions.get().is_some(),
            owners: terms.goal.targets.len(),
            may_have_evicted: false,
            must_hold: None,
            void: Vec::new(),
            findings: Vec::new(),
        };
        Ok((Round::new(terms, prepare, evidence, Vec::new(), now), deadline, None))
    }

    /// Draws a ballot, and gets this owner's promise for it. A guess comes with the evidence that its operations run on.
    fn promise_here(
        &mut self,
        batch: &Batch,
        Names { keys, ids }: Names,
        view: &Arc<ClusterView>,
        may_guess: bool,
        now: Duration,
        loads: &mut Loads,
    ) -> Result<(Round, Instant, Option<Evidence>), Setback> {
        let (vnode, waiting) = (batch.vnode, &batch.waiting[..ids.len()]);
        let deadline = waiting.iter().map(|waiting| waiting.deadline).max().ok_or(Setback::Unavailable)?;
        let mut terms = self.terms(batch, waiting, view, now, deadline).ok_or(Setback::Unavailable)?;
        let findings = if self.searches.is_empty() {
            Some(Vec::new())
        } else {
            self.findings(view, &terms, &keys, &ids)
        };
        terms.insists |= findings.is_none();
        // A witness would compare only the leader's copies.
        let may_guess = may_guess && findings.as_ref().is_some_and(Vec::is_empty);
        let Leader { replicas: Replicas { local, .. }, regions, .. } = &*self.leader;
        let (ballot, me, check) = (terms.ballot, terms.me, FenceCheck::Hash(fence(view, vnode)));
        let operations = batch.operations(ids.len());
        let issued = operations.clone().map(|it| it.number.issued).min().unwrap_or_default();
        let unknown = keys.iter().map(|key| (key.clone(), None)).collect();
        let mut prepare = Prepare { vnode, ballot, keys: unknown, operations: ids, issued };
        let repeats: Vec<_> = operations.clone().filter(|it| it.number.is_repeat).cloned().collect();
        let (has_regions, owners) = (regions.get().is_some(), terms.goal.targets.len());
        self.void.begin(vnode, &terms.goal);
        let void = if repeats.is_empty() { Vec::new() } else { self.void.of(vnode) };
        let evidence = |goal, own, writers| Evidence {
            ballot,
            keys,
            goal,
            promises: smallvec![(me, own)],
            writers,
            has_regions,
            owners,
            may_have_evicted: local.store.may_have_evicted(),
            must_hold: view.my_index().filter(|_| view.has_edits_at_one()),
            void,
            findings: findings.unwrap_or_default(),
        };

        let witnesses = terms.witnesses();
        // A large round would run twice.
        let is_small =
            || operations.clone().map(|it| it.program.bytes()).sum::<usize>() <= limits::BULK_BYTES;
        let may_be_transaction = |it: &Operation| it.program.keys.len() > 1 && !is_read_only(&it.program);
        if may_guess
            && !terms.asks_all
            && !self.leader.undo_logs.cover(vnode)
            && repeats.is_empty()
            && !witnesses.is_empty()
            && is_small()
            && !operations.clone().any(may_be_transaction)
            && let Some(OwnPromise { promise: own, previous, cleared }) =
                local.acceptor().begin_guess(check, &prepare, self.now.millis, loads)
            && own
                .copies
                .iter()
                .flatten()
                .flat_map(|it| &it.value)
                .all(|it| it.string_len() <= limits::BULK_BYTES)
        {
            note_versions(&mut prepare, &own);
            // The witness makes the same promise, or none.
            let evidence = evidence(Goal::all(&[me]), own, SmallVec::new());
            let guess = Guess { prepare, accept: None, previous, cleared };
            return Ok((Round::guess(terms, guess, witnesses, now), deadline, Some(evidence)));
        }

        let own = local.acceptor().prepare(check, &prepare, self.now.millis, loads);
        let own = own.inspect_err(|refusal| self.learn(view, vnode, refusal)).map_err(|it| setback(&it))?;
        note_versions(&mut prepare, &own);
        let with_writer = |owner: &u16| Some((*owner, writer(view, *owner, regions.get())?));
        let evidence =
            evidence(terms.goal.clone(), own, terms.goal.targets.iter().filter_map(with_writer).collect());
        Ok((Round::new(terms, prepare, evidence, repeats, now), deadline, None))
    }

    /// The terms of a round for `waiting`; `None` unless this node owns their vnode and knows the time.
    fn terms(
        &mut self,
        batch: &Batch,
        waiting: &[Waiting],
        view: &Arc<ClusterView>,
        now: Duration,
        deadline: Instant,
    ) -> Option<Terms> {
        let plan = Plan::of_vnode(view, batch.vnode, Consistency::Quorum).ok()?;
        let (me, goal) = (view.my_index().filter(|me| plan.owners.contains(me))?, plan.write_goal());
        let mut dead = Owners::from_slice(&goal.targets);
        dead.retain(|owner| !self.leader.replicas.lives(view, *owner));
        let mut origins = batch.lagging.clone();
        // The members may have changed since those were noted.
        origins.retain(|owner| goal.targets.contains(owner));
        let coordinators = waiting.iter().filter_map(|it| Some(view.record()?.index_of(it.origin.as_ref()?)));
        for origin in
            coordinators.flat_map(|coordinator| read_first_by(view, batch.vnode, coordinator)).flatten()
        {
            if !origins.contains(&origin) {
                origins.push(origin);
            }
        }
        let issued = waiting.iter().map(|it| it.operation.number.issued).max().unwrap_or_default();
        let (links, now) = (self.leader.replicas.peers.links_of(view), self.began + now);
        let late = LateOwners::new(&links, batch.vnode, self.leader.hedge_after);
        let mut slow = Owners::from_slice(&goal.targets);
        slow.retain(|owner| view.is_slow(*owner) || late.is_late(*owner, now));
        let has_lease = || self.leader.replicas.local.acceptor().term(batch.vnode, self.now.millis).is_some();
        let asks_all = (view.has_edits_at_one() || batch.sync.is_some())
            && !has_lease()
            && !mutant::leads_without_handover();
        let is_tardy = |owner: &u16| {
            let lag = if view.is_slow(*owner) { late.last_delay(*owner) } else { Duration::ZERO };
            // An owner that may be alone with edits in place is given up only after the leader lease.
            let stalled = if asks_all { Duration::ZERO } else { late.stalled_for(iter::once(*owner), now) };
            patience::is_tardy(lag, stalled, deadline.saturating_duration_since(now))
        };
        let mut tardy = Owners::new();
        tardy.extend(slow.iter().copied().filter(is_tardy));
        let mut given_up_at = None;
        if asks_all || self.leader.replicas.local.store.may_have_evicted() {
            let patience = if asks_all { limits::LEADER_LEASE } else { limits::SOLE_COPY_PATIENCE };
            // If every round waited for an owner that has stalled, two leaders would keep outbidding each other.
            for owner in Owners::from_iter(slow.iter().copied().filter(|it| !dead.contains(it))) {
                let stalled = late.stalled_for(iter::once(owner), now);
                if stalled > patience {
                    dead.push(owner);
                } else if !stalled.is_zero() {
                    // An owner that always takes so long has not stalled yet.
                    let left = limits::SOLE_COPY_PATIENCE
                        .saturating_sub(stalled.saturating_sub(late.last_delay(owner)));
                    given_up_at = given_up_at.max(Some(now - self.began + left));
                }
            }
        }
        if asks_all {
            // The coordinators' next reads may ask the owner that usually leads.
            origins.extend(view.leader(batch.vnode).filter(|it| !origins.contains(it) && !dead.contains(it)));
        }
        Some(Terms {
            vnode: batch.vnode,
            asks_all,
            ballot: self.ballot(view, batch.vnode, me, issued)?,
            dead,
            slow,
            tardy,
            insists: batch.sync.is_some() || mutant::active("search_holds_up_vnode"),
            given_up_at,
            unlikely: self.leader.replicas.local.unlikely_holders(view, batch.vnode),
            is_at_one: waiting.iter().all(|it| it.is_at_one),
            goal,
            me,
            origins,
            is_single_slot: first_key(waiting)
                .is_some_and(|key| view.single_slot(Keyspace::of(key.as_bytes())).is_some()),
            hedge_after: self.leader.hedge_after,
            began: now - self.began,
            deadline: deadline.saturating_duration_since(self.began),
        })
    }

    /// A ballot above all that this node knows of in `vnode`, and not older than `issued`. Mostly that of the turn will do.
    fn ballot(
        &mut self,
        view: &ClusterView,
        vnode: Vnode,
        me: u16,
        issued: UnixMillis,
    ) -> Option<EditBallot> {
        let local = &self.leader.replicas.local;
        // A tick by the wall clock would take this node's tags along, and then those of all others.
        if !self.now.is_trusted && !mutant::active("untrusted_ballots") {
            return None;
        }
        let promised = local.acceptor().ballot_to_beat(vnode);
        let writer = writer(view, me, self.leader.regions.get())?;
        let beats =
            |tag: &Tag| promised.is_none_or(|it| it.tag.ticks() < tag.ticks()) && tag.millis() >= issued;
        let tag = self.ballot.filter(|tag| tag.writer() == writer && beats(tag)).or_else(|| {
            promised.iter().for_each(|promised| local.clock.observe(promised.tag));
            local.clock.tick(self.now.millis.max(issued), writer)
        })?;
        always("a new ballot beats the leader's promise", || {
            promised.is_none_or(|it| it.tag.ticks() < tag.ticks())
        });
        self.ballot = Some(tag);
        Some(EditBallot { tag, floor: promised.and_then(|promised| promised.floor) })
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

/// Tells the other owners what the leader holds: they need not send that. An edit that it has not accepted has to come with its receipts.
fn note_versions(prepare: &mut Prepare, own: &Promise) {
    for ((_, known), copy) in prepare.keys.iter_mut().zip(&own.copies) {
        *known = copy.as_ref().filter(|copy| is_calm(copy)).map(|copy| copy.version);
    }
}

/// Whether `round` may go on sooner once an owner is late.
fn heeds_lateness(round: &Round) -> bool {
    round.can_hedge() || round.lingers_for_origin()
}

/// A leader queues only operations with keys.
fn first_key(waiting: &[Waiting]) -> Option<&Key> {
    waiting.first().map(|it| &it.operation.program.keys[0].key)
}

/// The last flush that covers `key`.
fn flush_of(view: &ClusterView, key: &Key) -> Option<Tag> {
    view.record()?.settings().flush_of(key.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Entry, KeyCopy};

    #[test]
    fn a_leader_asks_for_the_receipts_of_an_edit_that_it_holds_only_as_a_copy() {
        let version = Entry::edit(Tag::FIRST, Tag::FIRST, None).version();
        let known = [true, false].map(|is_accepted| {
            let (ballot, keys) =
                (EditBallot { tag: Tag::FIRST, floor: None }, vec![(Key::new("k").unwrap(), None)]);
            let mut prepare =
                Prepare { vnode: Vnode(0), ballot, keys, operations: vec![1], issued: UnixMillis(1) };
            let copies = vec![Some(KeyCopy { version, value: None, is_evicted: false, is_accepted })];
            note_versions(&mut prepare, &Promise { copies, ..Promise::default() });
            prepare.keys[0].1
        });
        assert_eq!(known, [Some(version), None]);
    }
}
