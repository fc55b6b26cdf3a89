//! One call's way through the cluster: attempts, one after another or side by side, until one is answered.

use crate::attempt::{Attempt, Reply, first_answer};
use crate::call::{Answer, Call, Job, key, outcome};
use crate::cluster::{Cluster, Routes};
use crate::config::{ROUND_PAUSE, SEND_PATIENCE};
use crate::copies::Fetch;
use crate::node::{Node, Room};
use crate::recent_writes::Written;
use crate::retry::{self, ATTEMPTS, Kind, TagOrigin, Verdict};
use crate::span::CallSpan;
use crate::write_order::Repeat;
use crate::{Client, ClientError, mutant};
use shoal_membership::{hooks::sometimes, write_order::Superseded};
use shoal_proto::types::Tag;
use shoal_proto::wire::kv::v1::{Consistency, operation::Op};
use smallvec::SmallVec;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// How often all nodes are tried in turn.
pub(crate) const ROUNDS: u32 = 3;
/// No attempt is waited for longer than this before another one is made beside it.
pub(crate) const SLOW: Duration = Duration::from_secs(1);

/// A write of a larger value is not hedged: its size may be what makes it late.
const HEDGED_VALUE_BYTES: usize = 16 * 1024;

/// A call under way.
pub(crate) struct Course<'a> {
    cluster: &'a Cluster,
    span: &'a mut CallSpan,
    routes: Arc<Routes>,
    op: Op,
    kind: Kind,
    slot: u16,
    fetch: Option<Arc<Fetch>>,
    /// The first attempt goes to any node in turn.
    turn: Option<usize>,
    /// The first attempt of a read follows this write of the client.
    written: Option<Written>,
    begun: Instant,
    /// When the call last woke. One reading of the clock serves all that it then decides.
    woken: Instant,
    deadline: Instant,
    /// Nodes this round has been to.
    tried: SmallVec<[u16; 8]>,
    rounds: u32,
    /// When the next round begins beside attempts that are slow.
    next_round_at: Option<Instant>,
    /// Attempts that may still be answered, oldest first.
    running: SmallVec<[Attempt; 2]>,
    /// Attempts that were sent.
    sent: u32,
    hedged: bool,
    /// The call does not look before then whether its node is late.
    patient_until: Instant,
    /// An attempt that failed may have taken effect, or may yet.
    maybe: bool,
    /// Nodes that could not be reached, and why.
    unreached: Vec<(String, String)>,
    /// Nodes that cannot reach enough owners, and what the last one has said.
    cut_off: SmallVec<[Arc<Node>; 2]>,
    refusal: Option<ClientError>,
    /// Why a node that has reached enough owners could not meet the session.
    unmet: Option<String>,
    /// The deadline from then on.
    unmet_deadline: Instant,
}

/// Something to do while no answer comes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Alarm {
    /// See whether the newest attempt was sent at all.
    LookAfter,
    /// Ask a second node as well.
    Hedge,
    /// Hedge if the node is late, and another is prompt.
    HedgeIfLate,
    /// The newest attempt takes so long that another is made beside it.
    Slow,
    /// Ask every node again that is not silent.
    NextRound,
    /// The time is up.
    Deadline,
}

enum Event {
    Answered(usize, Reply),
    Rang(Alarm),
}

impl<'a> Course<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        op: Op,
        kind: Kind,
        slot: u16,
        (begun, patience): (Instant, Duration),
        span: &'a mut CallSpan,
    ) -> Self {
        let patience =
            if mutant::active("wait_past_deadline") { patience + Duration::from_secs(5) } else { patience };
        let follows_writes = kind == Kind::Read
            && cluster.config.hedge_after.is_none()
            && !mutant::active("read_any_owner_after_write");
        let written =
            follows_writes.then(|| cluster.recent_writes.of(slot, cluster.heard.time_at(begun))).flatten();
        Self {
            cluster,
            span,
            routes: cluster.routes(),
            fetch: None,
            turn: cluster.heard.copies.spreads(&op).then(|| cluster.next_turn()),
            written,
            op,
            kind,
            slot,
            begun,
            woken: begun,
            deadline: begun + patience,
            tried: SmallVec::new(),
            rounds: 0,
            next_round_at: None,
            running: SmallVec::new(),
            sent: 0,
            hedged: false,
            patient_until: begun + written.map_or(Duration::ZERO, |it| it.left),
            maybe: false,
            unreached: Vec::new(),
            cut_off: SmallVec::new(),
            refusal: None,
            unmet: None,
            unmet_deadline: begun + patience,
        }
    }

    /// The result may become a copy.
    pub(crate) fn fetching(&mut self, fetch: Option<Arc<Fetch>>) -> &mut Self {
        self.fetch = fetch;
        self
    }

    /// If the caller then reads without the session, half of the time is left for that. A frozen owner would take all of it.
    pub(crate) fn with_fallback(&mut self, has_fallback: bool) -> &mut Self {
        if has_fallback {
            self.unmet_deadline = self.begun + (self.deadline - self.begun) / 2;
        }
        self
    }

    /// Goes on until an attempt is answered, nothing more can be tried, or the time is up.
    pub(crate) async fn run(&mut self, client: &Client) -> Result<Answer, ClientError> {
        let answer = self.attempt_all().await.map_err(|error| retry::reported(error, self.unmet.take()))?;
        match self.repeat_after(&answer) {
            Some(repeat) => Box::pin(self.repeat(client, repeat, answer)).await,
            None => Ok(answer),
        }
    }

    /// How a write is sent again, because it has lost to one that may be earlier.
    fn repeat_after(&self, answer: &Answer) -> Option<Repeat> {
        (self.kind == Kind::Tagged(TagOrigin::Client) && !mutant::active("client_loses_to_earlier_write"))
            .then_some(())?;
        let outcome = outcome(answer).filter(|outcome| outcome.superseded_by != 0)?;
        let (tag, took) = (Tag::from_bits(outcome.tag)?, self.begun.elapsed());
        let write = Superseded { tag, took, uncertainty: self.cluster.heard.uncertainty() };
        self.cluster.write_order.repeat(key(&self.op), write, &outcome, matches!(self.op, Op::Delete(_)))
    }

    /// Sends a write again, after its `first` answer.
    async fn repeat(
        &mut self,
        client: &Client,
        repeat: Repeat,
        first: Answer,
    ) -> Result<Answer, ClientError> {
        let (tag, key) = (repeat.tag, key(&self.op).clone());
        if let Some(winner) = repeat.plain_winner {
            let patience = self.deadline.saturating_duration_since(Instant::now()) / 2;
            // Where the client cannot tell, a value that outlives its deletion is the greater harm.
            let is_other = client.holds_write(&key, winner, patience, self.span).await == Some(false);
            self.woken = Instant::now();
            if is_other || self.cluster.write_order.is_followed(&key, repeat.first) {
                return Ok(first);
            }
        }
        sometimes("client's write repeated above an earlier one");
        self.cluster.heard.tag(tag);
        let mut op = self.op.clone();
        set_tag(&mut op, tag.to_bits());
        // Hedges of the first attempt must not answer this one.
        self.running.clear();
        let now = Instant::now();
        let time = (now, self.deadline.saturating_duration_since(now));
        let mut again = Course::new(self.cluster, op, self.kind, self.slot, time, self.span);
        let answer = again.attempt_all().await;
        self.woken = again.woken;
        let mut answer = answer.map_err(|error| retry::last(error, true))?;
        if let (Answer::Delete(first), Answer::Delete(second)) = (first, &mut answer) {
            second.existed |= first.existed;
        }
        Ok(answer)
    }

    /// How long it has run.
    pub(crate) fn took(&self) -> Duration {
        self.woken - self.begun
    }

    async fn attempt_all(&mut self) -> Result<Answer, ClientError> {
        self.cluster.earn();
        // What is rare is boxed, because every call would pay for copying its state.
        match self.launch() {
            Launch::Started => {}
            failed => Box::pin(self.start_after(failed)).await?,
        }
        loop {
            let (at, alarm) = self.alarm();
            let event = tokio::select! {
                biased;
                (index, answer) = first_answer(&mut self.running) => Event::Answered(index, answer),
                () = sleep_until(at) => Event::Rang(alarm),
            };
            self.woken = Instant::now();
            match event {
                Event::Answered(index, answer) => {
                    let attempt = self.running.remove(index);
                    let node = attempt.index;
                    match self.settle(attempt, answer) {
                        Ok(answer) if self.kind == Kind::Read => return Ok(answer),
                        Ok(answer) => {
                            self.cluster.note_write(self.slot, node);
                            return Ok(answer);
                        }
                        Err(error) => Box::pin(self.go_on(error)).await?,
                    }
                }
                Event::Rang(Alarm::LookAfter) => Box::pin(self.look_after()).await?,
                Event::Rang(Alarm::Hedge) => self.hedge(),
                Event::Rang(Alarm::HedgeIfLate) => self.hedge_if_late(),
                Event::Rang(Alarm::Slow) => self.overtake(),
                Event::Rang(Alarm::NextRound) => self.ask_again(),
                Event::Rang(Alarm::Deadline) => return Err(self.time_is_up()),
            }
        }
    }

    /// What to do next if no answer comes, and when.
    fn alarm(&self) -> (Instant, Alarm) {
        let mut next = (self.deadline, Alarm::Deadline);
        let Some(newest) = self.running.last() else { return next };
        let mut consider = |at: Instant, alarm| {
            if at < next.0 {
                next = (at, alarm);
            }
        };
        if !newest.is_slow {
            let left = self.deadline.saturating_duration_since(newest.begun);
            consider(newest.begun + (left / 2).min(SLOW), Alarm::Slow);
        }
        match self.cluster.config.hedge_after {
            _ if self.hedged => {}
            Some(after) if self.kind == Kind::Read => consider(newest.begun + after, Alarm::Hedge),
            None if self.may_hedge() => {
                let due = newest.begun + newest.node.answer_timeout();
                consider(due.max(self.patient_until), Alarm::HedgeIfLate);
            }
            _ => {}
        }
        if !newest.looked_after {
            consider(newest.begun + SEND_PATIENCE, Alarm::LookAfter);
        }
        if let Some(at) = self.next_round_at {
            consider(at, Alarm::NextRound);
        }
        next
    }

    /// A write with a tag counts once however often it arrives. A second deletion would report that the key was missing.
    fn may_hedge(&self) -> bool {
        match (&self.op, self.kind) {
            (Op::Set(set), Kind::Tagged(_)) => set.value.len() <= HEDGED_VALUE_BYTES,
            (_, kind) => kind == Kind::Read,
        }
    }

    /// Makes an attempt on the best node left; waits for room or for another round if it must.
    async fn start(&mut self) -> Result<(), ClientError> {
        let launch = self.launch();
        self.start_after(launch).await
    }

    async fn start_after(&mut self, mut launch: Launch) -> Result<(), ClientError> {
        loop {
            let crowded = match launch {
                Launch::Started => return Ok(()),
                Launch::Crowded(index, node) => Some((index, node)),
                Launch::NobodyLeft => None,
            };
            match crowded {
                Some((index, node)) => {
                    // Who waits for longer is served too late to be of use, and takes the room of those who are not late yet.
                    let room = timeout(self.left() / 2, node.room()).await;
                    self.woken = Instant::now();
                    let Ok(Some(room)) = room else {
                        let why = "too many calls are in flight to every node that could be asked";
                        return Err(retry::last(ClientError::Overloaded(why.into()), self.maybe));
                    };
                    let job = self.attempt(index, node.clone(), room);
                    // Its ticket tells if nobody took it in time.
                    let _ = timeout(self.left(), node.submit(job)).await;
                    return Ok(());
                }
                None => self.next_round().await?,
            }
            launch = self.launch();
        }
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Makes an attempt on the best node left that has room.
    fn launch(&mut self) -> Launch {
        let mut crowded = None;
        let routes = self.routes.clone();
        let mut first = self.first_choice(&routes);
        while let Some((index, node)) = first.take().or_else(|| self.best(&routes)) {
            self.tried.push(index);
            let Some(room) = node.try_room() else {
                self.cluster.counters.crowded.count();
                crowded = crowded.or(Some((index, node.clone())));
                continue;
            };
            let job = self.attempt(index, node.clone(), room);
            if node.try_submit(job) {
                return Launch::Started;
            }
            self.cluster.counters.crowded.count();
            self.running.pop();
            crowded = crowded.or(Some((index, node.clone())));
        }
        crowded.map_or(Launch::NobodyLeft, |(index, node)| Launch::Crowded(index, node))
    }

    /// The node that only the first attempt of a read prefers: the next in turn for a hot key, or the one that has taken a write.
    fn first_choice<'r>(&mut self, routes: &'r Routes) -> Option<(u16, &'r Arc<Node>)> {
        let (turn, written) = (self.turn.take(), self.written.take());
        let is_prompt = |node: &Node| self.now().is_none_or(|now| node.lateness(now).is_zero());
        let in_turn = turn.and_then(|turn| routes.any(turn)).filter(|(_, node)| is_prompt(node));
        in_turn.or_else(|| routes.sound(written?.node))
    }

    /// The best node that is left.
    fn best<'r>(&self, routes: &'r Routes) -> Option<(u16, &'r Arc<Node>)> {
        match self.now() {
            Some(now) if self.tried.is_empty() && self.suits_any_owner() => routes.in_company(self.slot, now),
            Some(now) => routes.next_prompt(self.slot, &self.tried, now),
            None => routes.next(self.slot, &self.tried),
        }
    }

    /// A write below QUORUM stays with the first owner, whose next atomic operation then sees it. So does a read that may become a copy.
    fn suits_any_owner(&self) -> bool {
        match &self.op {
            Op::Get(get) => self.fetch.is_none() && get.consistency() != Consistency::Linearizable,
            Op::Set(set) => set.consistency() == Consistency::Quorum,
            Op::Delete(_) | Op::Expire(_) => false,
        }
    }

    /// The time by which nodes are late; `None` if the client hedges after a fixed time, and avoids nobody.
    fn now(&self) -> Option<Duration> {
        let avoids_late = self.cluster.config.hedge_after.is_none() && !mutant::active("call_late_owners");
        avoids_late.then(|| self.time())
    }

    fn time(&self) -> Duration {
        self.cluster.heard.time_at(self.woken)
    }

    fn attempt(&mut self, index: u16, node: Arc<Node>, room: Room) -> Job {
        node.on_call(self.time());
        self.span.attempt(&node.address);
        if mutant::active("retry_new_tag")
            && self.kind != Kind::Untagged
            && self.cluster.heard.cluster_time().is_some()
        {
            let tag = self.cluster.heard.next_tag();
            set_tag(&mut self.op, tag.map_or(0, Tag::to_bits));
        }
        let (call, ticket) = Call::new(self.op.clone(), self.deadline, self.fetch.clone());
        self.running.push(Attempt::new(index, node, ticket, room, self.woken));
        Job::Call(call)
    }

    /// After every node was tried: a pause, and all of them again, as they are then. While some are unreached, those that are cut off
    /// get no further attempt: the unreached may be the majority.
    async fn next_round(&mut self) -> Result<(), ClientError> {
        let Some(wake) = self.round_ends() else {
            let attempts = std::mem::take(&mut self.unreached);
            let error = self.refusal.take().unwrap_or(ClientError::Connect { attempts });
            return Err(retry::last(error, self.maybe));
        };
        sleep_until(wake.min(self.deadline)).await;
        self.woken = Instant::now();
        if wake >= self.deadline {
            return Err(self.time_is_up());
        }
        self.routes = self.cluster.routes();
        self.tried.clear();
        if !std::mem::take(&mut self.unreached).is_empty() {
            self.tried.extend(self.cut_off.iter().filter_map(|node| self.routes.index_of(node)));
        }
        Ok(())
    }

    /// When the round after this one begins; `None` after the last one.
    fn round_ends(&mut self) -> Option<Instant> {
        self.rounds += 1;
        let pause = (ROUND_PAUSE.0 * (1 << self.rounds)).min(ROUND_PAUSE.1);
        (self.rounds < ROUNDS).then(|| Instant::now() + self.cluster.about(pause))
    }

    /// What an attempt came to. Tells its node's breaker.
    fn settle(&mut self, attempt: Attempt, answer: Reply) -> Result<Answer, Failed> {
        self.span.node(&attempt.node.address);
        let was_sent = attempt.ticket.give_up();
        let answer = match answer {
            Ok(Ok(Answer::Failure(failure))) => Err(ClientError::from(failure)),
            Ok(answer) => answer,
            Err(_) => Err(ClientError::Disconnected { maybe: was_sent && self.kind != Kind::Read }),
        };
        self.sent += u32::from(was_sent);
        match &answer {
            Err(ClientError::Connect { attempts }) => {
                self.unreached.extend(attempts.iter().cloned());
                attempt.node.on_unreachable();
            }
            // Another node would have said the same of this call.
            Ok(_)
            | Err(
                ClientError::Invalid(_)
                | ClientError::SessionUnmet(_)
                | ClientError::TagAhead(_)
                | ClientError::TagUnusable(_)
                | ClientError::TagFlushed(_)
                | ClientError::TagTooOld(_)
                | ClientError::PermissionDenied(_)
                | ClientError::OutOfMemory { .. },
            ) => attempt.node.on_success(self.time()),
            Err(error) if error.is_over_quota() => attempt.node.on_success(self.time()),
            // A node that reaches no other is as good as gone to those who need several.
            Err(_) => attempt.node.on_failure(),
        }
        if let Err(refusal @ ClientError::Unavailable { maybe: false, .. }) = &answer {
            self.cut_off.push(attempt.node.clone());
            self.refusal = Some(refusal.clone());
        }
        answer.map_err(|error| Failed { error, was_sent, index: attempt.index })
    }

    /// Goes on after a failed attempt, if that is of use and allowed.
    async fn go_on(&mut self, failed: Failed) -> Result<(), ClientError> {
        let Failed { error, was_sent, index } = failed;
        let others_may = self.running.iter().any(|attempt| attempt.ticket.was_sent());
        let verdict = retry::decide(self.kind, &error, self.maybe || others_may);
        self.maybe |= was_sent && self.kind != Kind::Read && error.maybe();
        if verdict == Verdict::Fail {
            return Err(retry::last(error, self.maybe || (others_may && self.kind != Kind::Read)));
        }
        tracing::debug!(%error, "attempt failed");
        if let ClientError::SessionUnmet(why) = &error {
            (self.unmet, self.deadline) = (Some(why.clone()), self.unmet_deadline);
        }
        if !self.running.is_empty() {
            if self.running.iter().all(|attempt| attempt.is_slow) {
                if self.routes.next(self.slot, &self.tried).is_some() {
                    self.launch_beside();
                } else {
                    self.next_round_at = self.round_ends();
                }
            }
            return Ok(());
        }
        if verdict == Verdict::RetryUntagged {
            self.cluster.counters.tags_refused.count();
            self.kind = Kind::Untagged;
            set_tag(&mut self.op, 0);
            self.tried.retain(|tried| *tried != index);
        } else if was_sent {
            if self.sent >= ATTEMPTS || !self.cluster.spend() {
                return Err(retry::last(error, self.maybe));
            }
            sometimes("call repeated");
            self.cluster.counters.retries.count();
        } else {
            self.cluster.counters.moves.count();
        }
        let doubt = self.maybe;
        let is_connect = matches!(error, ClientError::Connect { .. });
        // That nobody is left to ask says less than what the last one asked said.
        self.start().await.map_err(|nobody| match nobody {
            ClientError::Connect { .. } if !is_connect => retry::last(error, doubt),
            other => other,
        })
    }

    /// Takes the newest attempt back if no node has taken it yet, and tries another node.
    async fn look_after(&mut self) -> Result<(), ClientError> {
        let Some(newest) = self.running.last_mut() else { return Ok(()) };
        newest.looked_after = true;
        if self.routes.next(self.slot, &self.tried).is_none() || newest.ticket.give_up() {
            return Ok(());
        }
        newest.node.on_failure();
        self.running.pop();
        self.cluster.counters.moves.count();
        if self.running.is_empty() {
            return self.start().await;
        }
        self.launch();
        Ok(())
    }

    fn hedge(&mut self) {
        self.hedged = true;
        if self.routes.next(self.slot, &self.tried).is_some() && self.cluster.spend() {
            sometimes("call hedged");
            self.cluster.counters.hedges.count();
            self.launch();
        }
    }

    /// If all nodes are late, the cause is this process or the load, and a hedge would only add to it.
    fn hedge_if_late(&mut self) {
        let is_late = |node: &Node| self.now().is_some_and(|now| !node.lateness(now).is_zero());
        let has_prompt = self.best(&self.routes).is_some_and(|(_, node)| !is_late(node));
        if has_prompt && self.running.iter().all(|attempt| is_late(&attempt.node)) {
            return self.hedge();
        }
        // The pauses double, so that a long wait wakes the call only a few times.
        let now = Instant::now();
        self.patient_until = now + (now - self.begun);
    }

    /// Makes another attempt beside the newest one, which takes too long, unless its answer may be arriving.
    fn overtake(&mut self) {
        let Some(newest) = self.running.last_mut() else { return };
        newest.is_slow = true;
        if !newest.node.is_sending() {
            newest.node.on_failure();
            self.launch_beside();
        }
    }

    /// Goes to the nodes again that have answered, if only with a failure.
    fn ask_again(&mut self) {
        self.next_round_at = None;
        self.tried = self.running.iter().map(|attempt| attempt.index).collect();
        self.launch_beside();
    }

    /// Makes another attempt beside those that may still be answered, if that is of use and allowed.
    fn launch_beside(&mut self) {
        let is_repeatable = matches!(self.kind, Kind::Read | Kind::Tagged(_));
        let attempts = self.sent + self.running.len() as u32;
        if is_repeatable
            && attempts < ATTEMPTS
            && self.routes.next(self.slot, &self.tried).is_some()
            && self.cluster.spend()
        {
            sometimes("call repeated");
            self.cluster.counters.retries.count();
            self.launch();
        }
    }

    fn time_is_up(&mut self) -> ClientError {
        let mut maybe = self.maybe;
        for attempt in &self.running {
            if attempt.ticket.give_up() {
                maybe |= self.kind != Kind::Read;
            }
            if !attempt.is_slow {
                attempt.node.on_failure();
            }
        }
        let waited = self.deadline.saturating_duration_since(self.begun).as_millis();
        ClientError::Timeout { message: format!("no answer within {waited} ms"), maybe }
    }
}

enum Launch {
    Started,
    /// All that are left have too many calls in flight; this is the best of them.
    Crowded(u16, Arc<Node>),
    NobodyLeft,
}

/// An attempt that failed.
struct Failed {
    error: ClientError,
    was_sent: bool,
    index: u16,
}

fn set_tag(op: &mut Op, tag: u64) {
    match op {
        Op::Set(set) => set.tag = tag,
        Op::Delete(delete) => delete.tag = tag,
        Op::Get(_) | Op::Expire(_) => {}
    }
}
