//! The driver of plain reads and writes. Every one that may need another node runs here, from every frontend.
//!
//! A [`Batch`] holds the requests of one caller. Adding one reads or writes this node's copy, and appends a few bytes to the message
//! that the link to each needed owner sends at the end of the turn. The caller then waits once, under one timer.
//!
//! `jobs` says which reads and writes make up a request. `reads` and `writes` drive their state machines, `flash` loads this node's
//! copies, `hedges` chooses whom a read asks and when,
//! `misses` confirms a miss while owners change, `order` keeps the requests on one key in order,
//! `repeats` repeats a write that has lost to an earlier one, `edits` takes an edit at ONE to its leader, and `replies` hands out the results.
//! For operators, `delays` notes whom slow requests have waited for, and `trace` each step of one request.
//!
//! What does not fit a message of the batch, such as a value above 64 KiB, travels as a request of its own, and counts in the
//! same way. A query that scans more than 1 MiB runs on a further thread, and a long reply is encoded in slices. A value on flash
//! is loaded while its request waits (`quorum/batch/flash.rs`, `node/replica/src/local/postponed.rs`).

mod delays;
mod edits;
mod flash;
mod hedges;
mod jobs;
mod misses;
mod order;
mod reads;
mod repeats;
mod replies;
mod trace;
pub(crate) mod writes;

pub(crate) use edits::StoppingLeader;
pub use jobs::Job;
pub use replies::{Ending, Kind};
pub(crate) use replies::{Found, Written};
pub use trace::TraceEvent;

use super::{Places, backoff::LONGEST_PAUSE, read::Read};
use crate::{Coordinator, CoordinatorError, Located, RequestOptions};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use prefetch_index::prefetch_index;
use shoal_membership::{
    ClusterView,
    hooks::{crash_point, sometimes},
};
use shoal_node_base::limits;
use shoal_node_replica::{Links, ReplicaError};
use shoal_peer::{Awaited, batch::fence};
use shoal_proto::types::{Consistency, Key, Output, UnixMicros, Value, Vnode};
use std::{future::poll_fn, slice, sync::Arc, task::Poll, time::Duration};
use tokio::time::{Instant, timeout};
use writes::Writing;

/// Requests that wait together. They are numbered from 0, as they were added.
pub struct Batch<'a> {
    requests: Vec<Request>,
    shared: Shared<'a>,
    /// Those before this one were looked at since the batch last advanced.
    looked_at: usize,
    /// Requests on one key, each after the number of the one that it follows.
    ordered: Vec<(usize, usize)>,
}

/// What the requests of a batch share. Times count from its beginning.
pub(crate) struct Shared<'a> {
    pub(crate) coordinator: &'a Coordinator,
    links: Arc<Links>,
    /// The cluster's time after the arrival of its requests, or after the last wait.
    now: UnixMicros,
    knows_time: bool,
    pub(crate) began: Instant,
    /// As of the last wait.
    pub(crate) elapsed: Duration,
    /// No request has to be woken before then.
    timer: Duration,
    /// The keys of reads, and the strings that they have found.
    bytes: Vec<u8>,
    /// Bytes of the values and outputs that lie beside these.
    held: usize,
    /// The answers that come in the batches of links.
    awaited: Awaited<Asked>,
    last_choice: Option<hedges::LastChoice>,
    loading: Option<Box<flash::Loading>>,
    /// Whatever else requests wait for, each with the number of its request.
    tasks: Option<FuturesUnordered<BoxFuture<'a, (usize, Then<'a>)>>>,
    waiting: usize,
    /// Requests that have not yet earned their part of the budget for hedging.
    unearned: usize,
    /// Some have begun a read that their write builds on.
    reads_to_write: bool,
    /// The simulation may kill the node here, before anyone has the answer.
    pub(crate) crash_point: Option<&'static str>,
    has_failure: bool,
    trace: Option<Box<trace::Trace>>,
}

/// What a request does once a task has ended.
type Then<'a> = Box<dyn FnOnce(&mut Driver<'_, 'a>) + Send + 'a>;

pub(crate) struct Request {
    key: Name,
    pub(crate) vnode: Vnode,
    pub(crate) job: Job,
    options: RequestOptions,
    pub(crate) level: Consistency,
    pub(crate) timeout: Duration,
    pub(crate) wake: Duration,
    /// Until then its read asks further owners only in place of late ones.
    patient_until: Duration,
    /// Answers to an earlier attempt do not count.
    attempt: u16,
    paused: u8,
    /// The view and links of an attempt after the cluster has changed.
    links: Option<Arc<Links>>,
    pub(crate) stage: Stage,
    payload: Payload,
    pub(crate) history: jobs::History,
    /// Its result stands only once an earlier read of its key has ended.
    awaits_earlier: bool,
    is_reported: bool,
    /// The owners that have made it slow.
    delayed_by: Places,
}

/// A key. A read leaves its own among the bytes of the batch, which spares it an allocation.
enum Name {
    Within(Span),
    Owned(Key),
}

pub(crate) enum Stage {
    Reading(Read),
    Writing(Box<Writing>),
    /// It waits for the leader that runs its edit.
    Editing(edits::Forwarded),
    /// It tries again at its timer: this write, or else its read.
    Paused(Option<Box<Writing>>),
    /// It waits for a task.
    Busy,
    /// It begins once an earlier request on its key has ended.
    Queued,
    Found(Found),
    /// Another node has run its query, or the leader its edit.
    Queried,
    Written(Written),
    Failed(Box<CoordinatorError>),
}

/// What a read has got beside a version.
#[derive(Default)]
enum Payload {
    #[default]
    None,
    String(Span),
    Value(Value),
    Output(Output),
}

/// Where a key or a string lies among the bytes of its batch.
#[derive(Clone, Copy)]
struct Span {
    start: u32,
    end: u32,
}

/// One question to one owner.
#[derive(Clone, Copy, Default)]
struct Asked {
    request: u16,
    attempt: u16,
    place: u8,
    with_payload: bool,
}

/// One request with its batch, while it acts.
pub(crate) struct Driver<'b, 'a> {
    number: usize,
    pub(crate) request: &'b mut Request,
    pub(crate) batch: &'b mut Shared<'a>,
}

impl Coordinator {
    /// An empty batch with room for so many requests. `now` is a [`Coordinator::known_micros`] from after their arrival.
    #[doc(hidden)]
    pub fn batch(&self, now: Option<UnixMicros>, expected: usize) -> Batch<'_> {
        let shared = Shared {
            coordinator: self,
            links: self.links(),
            now: now.unwrap_or_default(),
            knows_time: now.is_some(),
            began: Instant::now(),
            elapsed: Duration::ZERO,
            timer: Duration::MAX,
            bytes: Vec::with_capacity(expected * limits::USUAL_ENTRY_BYTES),
            held: 0,
            awaited: Awaited::default(),
            last_choice: None,
            loading: None,
            tasks: None,
            waiting: 0,
            unearned: 0,
            reads_to_write: false,
            crash_point: None,
            has_failure: false,
            trace: None,
        };
        Batch { requests: Vec::with_capacity(expected), shared, looked_at: 0, ordered: Vec::new() }
    }

    /// Runs one request in a batch of its own, in which it has the number 0.
    #[doc(hidden)]
    pub async fn run(&self, key: Key, job: Job, options: &RequestOptions) -> Batch<'_> {
        let mut batch = self.batch(self.known_micros(), 1);
        batch.add(key, job, options);
        batch.settle().await;
        batch
    }

    fn links(&self) -> Arc<Links> {
        Arc::clone(&self.replicas.peers.links_of(&self.cluster.glance()))
    }
}

impl<'a> Batch<'a> {
    /// Begins a request. Callers add at most [`limits::BATCH_IN_FLIGHT`].
    #[inline]
    pub fn add(&mut self, key: Key, job: Job, options: &RequestOptions) {
        let vnode = self.shared.links.view().vnode_of(key.as_bytes());
        let is_ready = vnode.is_some() && self.shared.knows_time;
        self.push(Name::Owned(key), vnode, job, options).start(is_ready);
    }

    /// The same for a read of a valid key that lies elsewhere.
    #[inline]
    pub fn add_read(&mut self, (key, at): (&[u8], Located), job: Job, options: &RequestOptions) {
        let name = Name::Within(self.shared.append([key]));
        let is_ready = self.shared.knows_time;
        self.push(name, Some(at.vnode), job, options).start(is_ready);
    }

    /// Begins a request whose key the caller has located.
    #[inline]
    pub fn add_located(&mut self, (key, at): (Key, Located), job: Job, options: &RequestOptions) {
        let is_ready = self.shared.knows_time;
        self.push(Name::Owned(key), Some(at.vnode), job, options).start(is_ready);
    }

    #[inline]
    fn push(
        &mut self,
        key: Name,
        vnode: Option<Vnode>,
        job: Job,
        options: &RequestOptions,
    ) -> Driver<'_, 'a> {
        self.requests.push(Request {
            key,
            vnode: vnode.unwrap_or(Vnode(0)),
            job,
            options: *options,
            level: Consistency::One,
            timeout: self.shared.coordinator.timeout(options),
            wake: Duration::MAX,
            patient_until: Duration::ZERO,
            attempt: 0,
            paused: 0,
            links: None,
            stage: Stage::Busy,
            payload: Payload::None,
            history: jobs::History::default(),
            awaits_earlier: false,
            is_reported: false,
            delayed_by: 0,
        });
        self.shared.waiting += 1;
        self.shared.unearned += 1;
        self.driver(self.requests.len() - 1)
    }

    /// How many requests it has.
    pub fn len(&self) -> usize {
        self.requests.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of the keys of its reads, and of what they have found.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.shared.bytes.len() + self.shared.held
    }

    /// For how long it has waited.
    pub fn elapsed(&self) -> Duration {
        self.shared.elapsed
    }

    /// Whether a request has not ended.
    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.shared.waiting > 0
    }

    /// Whether this one has not.
    #[inline]
    pub fn waits_for(&self, number: usize) -> bool {
        self.requests[number].is_waiting()
    }

    /// Whether a value or a tombstone has met its level, and waits only for its leader. Later plain writes of the key outrank it.
    #[inline]
    pub fn is_stored(&self, number: usize) -> bool {
        let Request { job: Job::Set(..) | Job::Delete, stage: Stage::Writing(writing), .. } =
            &self.requests[number]
        else {
            return false;
        };
        writing.attempt.leader != 0 && writing.attempt.is_stored()
    }

    /// Waits until all requests have ended.
    pub async fn settle(&mut self) {
        while self.is_waiting() {
            self.advance().await;
        }
    }

    /// Waits for a request that has ended and was not returned before.
    pub async fn next_ended(&mut self) -> Option<usize> {
        loop {
            while let Some(request) = self.requests.get_mut(self.looked_at) {
                self.looked_at += 1;
                if !request.is_waiting() && !std::mem::replace(&mut request.is_reported, true) {
                    return Some(self.looked_at - 1);
                }
            }
            if !self.is_waiting() {
                return None;
            }
            self.advance().await;
        }
    }

    /// Waits for the next answers or the next timer, and acts on them. Nothing is lost when it is dropped.
    pub async fn advance(&mut self) {
        let shared = &mut self.shared;
        let coordinator = shared.coordinator;
        coordinator.budget.earn(std::mem::take(&mut shared.unearned) as u64);
        // Tasks have their own deadlines, so this only keeps the timer in range.
        let pause = shared.timer.saturating_sub(shared.began.elapsed()).min(limits::REQUEST_TIMEOUT);
        let mut ended = Vec::new();
        let news = poll_fn(|context| {
            while let Some(Poll::Ready(Some(task))) =
                shared.tasks.as_mut().map(|it| it.poll_next_unpin(context))
            {
                ended.push(task);
            }
            let has_news = shared.poll_flash(context).is_ready() || !ended.is_empty();
            if has_news { Poll::Ready(()) } else { shared.awaited.poll_landed(context) }
        });
        let _ = timeout(pause, news).await;
        let before = shared.elapsed;
        (shared.now, shared.elapsed) = (coordinator.replicas.local.now_micros(), shared.began.elapsed());
        (self.looked_at, shared.last_choice) = (0, None);
        self.note_delays(before);
        self.prefetch_for_writes();
        self.count_loaded();
        for (number, then) in ended {
            then(&mut self.driver(number));
        }
        while let Some(landed) = self.shared.awaited.try_next() {
            self.prefetch_requests(landed.labels());
            for (asked, place, answer) in landed.answers() {
                let mut driver = self.driver(asked.request.into());
                match driver.request.stage {
                    Stage::Reading(_) if driver.awaits(asked) => driver.on_read_answer(asked, answer),
                    Stage::Editing(..) if driver.awaits(asked) => driver.on_edit_answer(answer),
                    _ => driver.on_write_answer(asked, answer, || landed.resent(place)),
                }
            }
        }
        if self.shared.elapsed >= self.shared.timer {
            self.shared.timer = Duration::MAX;
            (0..self.len()).for_each(|number| self.driver(number).on_timer());
        }
        if !self.ordered.is_empty() {
            self.keep_order();
        }
        if let Some(point) = self.shared.crash_point.take() {
            crash_point(point, self.shared.links.view().me().as_str()).await;
        }
    }

    /// Fetches what the answers to these questions will change. Other connections have run since they were asked.
    #[inline]
    fn prefetch_requests(&self, answered: impl Iterator<Item = Asked>) {
        for request in answered.map(|asked| &self.requests[usize::from(asked.request)]) {
            prefetch_index(slice::from_ref(&request.attempt), 0);
            prefetch_index(slice::from_ref(&request.payload), 0);
            match &request.stage {
                Stage::Editing(_) => {
                    self.shared.coordinator.replicas.local.vnodes.lag.prefetch(request.vnode)
                }
                Stage::Writing(writing) => {
                    prefetch_index(slice::from_ref(&writing.attempt), 0);
                    prefetch_index(slice::from_ref(&writing.change), 0);
                }
                _ => {}
            }
        }
    }

    /// Fetches the entries that requests will change once their reads end. Other connections have run since these began.
    #[inline]
    fn prefetch_for_writes(&mut self) {
        if std::mem::take(&mut self.shared.reads_to_write) {
            let Shared { coordinator, links, bytes, .. } = &self.shared;
            let writers = self.requests.iter().filter(|it| it.job.builds_on_read());
            coordinator
                .replicas
                .local
                .prefetch_placed(links.view(), writers.map(|it| (it.vnode, it.key.of(bytes))));
        }
    }

    #[inline]
    fn driver(&mut self, number: usize) -> Driver<'_, 'a> {
        Driver { number, request: &mut self.requests[number], batch: &mut self.shared }
    }

    /// The request that still waits for the answer to `asked`.
    #[inline]
    fn driver_of(&mut self, asked: Asked) -> Option<Driver<'_, 'a>> {
        Some(self.driver(asked.request.into())).filter(|it| it.awaits(asked))
    }
}

impl Shared<'_> {
    /// Appends `pieces`, and returns where they lie.
    #[inline]
    fn append<'p>(&mut self, pieces: impl IntoIterator<Item = &'p [u8]>) -> Span {
        Span::append(&mut self.bytes, pieces)
    }
}

impl Span {
    #[inline]
    fn append<'p>(bytes: &mut Vec<u8>, pieces: impl IntoIterator<Item = &'p [u8]>) -> Self {
        let start = bytes.len() as u32;
        pieces.into_iter().for_each(|piece| bytes.extend_from_slice(piece));
        Self { start, end: bytes.len() as u32 }
    }

    #[inline]
    fn of(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start as usize..self.end as usize]
    }
}

impl Name {
    #[inline]
    fn of<'k>(&'k self, bytes: &'k [u8]) -> &'k [u8] {
        match self {
            Self::Within(span) => span.of(bytes),
            Self::Owned(key) => key.as_bytes(),
        }
    }

    #[inline]
    fn to_key(&self, bytes: &[u8]) -> Key {
        match self {
            Self::Within(span) => Key::new(span.of(bytes).to_vec()).expect("only valid keys are added"),
            Self::Owned(key) => key.clone(),
        }
    }
}

impl Request {
    #[inline]
    fn is_waiting(&self) -> bool {
        self.is_running() || self.awaits_earlier
    }

    #[inline]
    fn is_running(&self) -> bool {
        matches!(
            self.stage,
            Stage::Reading(_)
                | Stage::Writing(_)
                | Stage::Editing(..)
                | Stage::Paused(_)
                | Stage::Busy
                | Stage::Queued
        )
    }
}

impl<'a> Driver<'_, 'a> {
    #[inline]
    pub(crate) fn links(&self) -> &Links {
        self.request.links.as_ref().unwrap_or(&self.batch.links)
    }

    /// The view of its attempt.
    #[inline]
    pub(crate) fn view(&self) -> &Arc<ClusterView> {
        self.links().view()
    }

    #[inline]
    fn key(&self) -> &[u8] {
        self.request.key.of(&self.batch.bytes)
    }

    #[inline]
    pub(crate) fn owned_key(&self) -> Key {
        self.request.key.to_key(&self.batch.bytes)
    }

    /// The place of the leader among the owners of its key.
    #[inline]
    fn leader(&self) -> super::Places {
        let leader = self.view().leader(self.request.vnode);
        super::places_of(self.view().owners(self.request.vnode), |owner| Some(owner) == leader)
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.batch.began + self.request.timeout
    }

    #[inline]
    pub(crate) fn left(&self) -> Duration {
        self.request.timeout.saturating_sub(self.batch.elapsed)
    }

    #[inline]
    fn asked(&self, place: usize, with_payload: bool) -> Asked {
        Asked { request: self.number as u16, attempt: self.request.attempt, place: place as u8, with_payload }
    }

    /// Whether `asked` belongs to its current attempt.
    #[inline]
    fn awaits(&self, asked: Asked) -> bool {
        self.request.attempt == asked.attempt
    }

    /// Goes on to `stage`. What it has waited for until now counts no longer.
    #[inline]
    pub(crate) fn enter(&mut self, stage: Stage) -> Stage {
        self.request.attempt = self.request.attempt.wrapping_add(1);
        self.request.wake = Duration::MAX;
        std::mem::replace(&mut self.request.stage, stage)
    }

    #[inline]
    fn end(&mut self, stage: Stage) {
        self.batch.has_failure |= matches!(stage, Stage::Failed(_));
        self.enter(stage);
        self.batch.waiting -= 1;
    }

    /// Ends it with an error that nobody has counted yet.
    fn fail(&mut self, level: Consistency, error: CoordinatorError) {
        self.batch.coordinator.count_failure(level, &error);
        self.end(Stage::Failed(Box::new(error)));
    }

    /// Has its timer fire after `pause`, or at its timeout.
    #[inline]
    pub(crate) fn wake_after(&mut self, pause: Duration) {
        self.request.wake = self.request.timeout.min(self.batch.elapsed.saturating_add(pause));
        self.batch.timer = self.batch.timer.min(self.request.wake);
    }

    fn on_timer(&mut self) {
        if self.request.wake > self.batch.elapsed {
            self.batch.timer = self.batch.timer.min(self.request.wake);
            return;
        }
        match &mut self.request.stage {
            Stage::Reading(_) => self.on_read_timer(),
            Stage::Writing(_) => self.on_write_timer(),
            Stage::Editing(..) => self.on_edit_answer(Err(ReplicaError::Timeout)),
            Stage::Paused(writing) => {
                let writing = writing.take();
                self.try_again(writing);
            }
            _ => {}
        }
    }

    /// Runs `then` with the output of `task`, unless the request has entered another stage by then.
    pub(crate) fn on_output<T: Send + 'a>(
        &mut self,
        task: impl Future<Output = T> + Send + 'a,
        then: impl FnOnce(&mut Driver<'_, 'a>, T) + Send + 'a,
    ) {
        let asked = self.asked(0, false);
        self.on_any_output(task, move |driver, output| {
            if driver.awaits(asked) {
                then(driver, output);
            }
        });
    }

    /// Runs `then` with the output of `task`, in whatever stage the request is.
    fn on_any_output<T: Send + 'a>(
        &mut self,
        task: impl Future<Output = T> + Send + 'a,
        then: impl FnOnce(&mut Driver<'_, 'a>, T) + Send + 'a,
    ) {
        let number = self.number;
        let task = task.map(move |output| {
            let then: Then<'a> = Box::new(move |driver| then(driver, output));
            (number, then)
        });
        self.batch.tasks.get_or_insert_default().push(task.boxed());
    }

    /// The same for a request that waits for nothing else, and ends with the error of `task`.
    pub(crate) fn hand_over<T: Send + 'a>(
        &mut self,
        task: impl Future<Output = Result<T, CoordinatorError>> + Send + 'a,
        then: impl FnOnce(&mut Driver<'_, 'a>, T) + Send + 'a,
    ) {
        self.enter(Stage::Busy);
        self.on_output(task, |driver, result| match result {
            Ok(output) => then(driver, output),
            Err(error) => driver.end(Stage::Failed(Box::new(error))),
        });
    }

    /// Takes the newest view for its next attempt. False if there is no ring: then it has failed.
    fn renew(&mut self) -> bool {
        self.request.links = Some(self.batch.coordinator.links());
        match self.view().vnode_of(self.key()) {
            Some(vnode) => self.request.vnode = vnode,
            None => self.fail(self.request.level, CoordinatorError::NotReady),
        }
        self.request.is_running()
    }

    /// Whether more is known of the cluster than when its attempt began. Otherwise another one would be refused again.
    fn is_outdated(&self) -> bool {
        !Arc::ptr_eq(self.view(), &self.batch.coordinator.cluster.glance())
    }

    /// Whether the fence of its attempt is still the newest.
    fn keeps_fence(&self) -> bool {
        let vnode = self.request.vnode;
        fence(self.view(), vnode) == fence(&self.batch.coordinator.cluster.glance(), vnode)
    }

    /// Begins another attempt at a write, or else at its read, because an owner knew better. `situation` names that.
    fn restart(&mut self, level: Consistency, situation: &'static str, writing: Option<Box<Writing>>) {
        sometimes(situation);
        self.batch.coordinator.metrics.stale_restarts.inc(level);
        self.try_again(writing);
    }

    pub(crate) fn try_again(&mut self, writing: Option<Box<Writing>>) {
        match writing {
            _ if !self.renew() => {}
            Some(writing) => self.write(writing),
            None => self.begin_read(),
        }
    }

    /// How long it waits before it tries again after `error`, if it does.
    fn backoff(&mut self, error: &CoordinatorError) -> Option<Duration> {
        let Request { vnode, paused, timeout, .. } = *self.request;
        self.request.paused = paused.saturating_add(1);
        let (coordinator, elapsed) = (self.batch.coordinator, self.batch.elapsed);
        coordinator.backoff(vnode, error, paused, (elapsed, timeout)).or_else(|| {
            let lacks_quorum =
                matches!(error, CoordinatorError::Unavailable { .. } | CoordinatorError::Timeout { .. });
            let goes_on = lacks_quorum
                && self.request.options.timeout.is_none()
                && coordinator.outlasts(self.key(), self.batch.began);
            goes_on.then(|| {
                coordinator.call_owners(vnode);
                self.request.timeout = elapsed + coordinator.timeout(&self.request.options);
                LONGEST_PAUSE
            })
        })
    }

    pub(crate) fn unavailable(&self, level: Consistency, available: usize, maybe: bool) -> CoordinatorError {
        let replicas = self.view().owners(self.request.vnode).len();
        CoordinatorError::Unavailable {
            level,
            required: level.required(replicas),
            available,
            replicas,
            maybe,
        }
    }

    /// The error for `required` owners of whom only `answered` have answered in time.
    pub(crate) fn timed_out(
        &self,
        level: Consistency,
        (required, answered): (u8, u8),
        maybe: bool,
    ) -> CoordinatorError {
        let (required, answered) = (required.into(), answered.into());
        let waited_ms = self.batch.elapsed.as_millis() as u64;
        CoordinatorError::Timeout { level, required, answered, waited_ms, maybe }
    }
}
