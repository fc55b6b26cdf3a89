//! Plain reads and writes. Every `GET` and `SET` that needs another node begins here, from every frontend.
//!
//! A [`Batch`] holds the requests of one connection. Adding one reads or writes this node's copy, and appends a few bytes to the
//! message that the link to each needed owner sends at the end of the turn. The connection then waits once, under one timer.
//!
//! A batch answers what owners agree on: values, misses, tombstones and stored writes. It checks a miss, follows a session, hedges
//! and leaves hints. Anything else goes *apart*: `read` or `write` asks the owners again with requests whose answers say more,
//! and repairs, learns of a newer ring or names the error.
//!
//! `reads` and `writes` add requests and count their answers, `votes` judges a read, `flash` loads this node's copies, and `follow_up` sees to the writes that an
//! owner did not store.

mod flash;
mod follow_up;
mod reads;
mod votes;
mod writes;

pub(super) use follow_up::FollowUp;
pub use writes::{Set, UnfinishedSet};

use super::{Coordinator, CoordinatorError, Outcome, RequestOptions};
use crate::{limits, replica::Links};
use reads::Read;
use shoal_membership::hooks::{crash_point, sometimes};
use shoal_peer::Awaited;
use shoal_proto::types::{Consistency, Key, UnixMicros, UnixMillis};
use std::{future::poll_fn, sync::Arc, task::Poll, time::Duration};
use tokio::time::{Instant, timeout};
use writes::Write;

/// Requests that are answered together, under one view of the cluster. They are numbered from 0, as they were added.
pub(crate) struct Batch {
    links: Arc<Links>,
    /// A time after the arrival of its requests, for the tags of its writes.
    arrived: UnixMicros,
    now: UnixMillis,
    began: Instant,
    /// As of the last wait.
    elapsed: Duration,
    /// No request needs a hedge or times out before then, counted from the beginning.
    timer: Duration,
    requests: Vec<Request>,
    /// Their keys, and the values that reads have found.
    bytes: Vec<u8>,
    awaited: Awaited<Asked>,
    loading: Option<Box<flash::Loading>>,
    waiting: usize,
    /// Requests that have not yet earned their part of the budget for hedging.
    unearned: usize,
    /// A request has failed or gone apart.
    has_exceptions: bool,
    /// A write has been acknowledged with a hint.
    has_hinted: bool,
}

struct Request {
    key: Span,
    level: Consistency,
    /// Counted from the beginning of the batch.
    patience: Duration,
    /// Owners that were asked and have not answered.
    unheard: u8,
    status: Status,
    kind: Kind,
}

/// Where a key or a value lies among the bytes of its batch. Small requests keep a turn's batches in the processor's cache.
#[derive(Clone, Copy, Default)]
struct Span {
    start: u32,
    end: u32,
}

impl Span {
    #[inline]
    fn of(self, bytes: &[u8]) -> &[u8] {
        &bytes[self.start as usize..self.end as usize]
    }
}

enum Kind {
    Read(Read),
    /// Empty if this node has answered it alone.
    Write(Option<Box<Write>>),
}

enum Status {
    Waiting,
    Read,
    Stored(Box<Outcome>),
    Failed(Box<CoordinatorError>),
    Apart,
}

/// One question to one owner.
#[derive(Clone, Copy)]
struct Asked {
    request: u16,
    with_value: bool,
}

/// What a request has come to, without a copy of its value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending<'a> {
    Value(&'a [u8]),
    Miss,
    Stored,
    /// It waits, has failed or has gone apart.
    Other,
}

impl Batch {
    /// How many requests it has.
    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Bytes of its keys and of the values that it has found.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn began(&self) -> Instant {
        self.began
    }

    /// For how long it has waited.
    pub(crate) fn elapsed(&self) -> Duration {
        self.elapsed
    }

    /// Whether a request waits for an owner.
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting > 0
    }

    /// Whether a request has failed or gone apart.
    pub(crate) fn has_exceptions(&self) -> bool {
        self.has_exceptions
    }

    /// Whether this request waits for an owner.
    pub(crate) fn waits_for(&self, number: usize) -> bool {
        matches!(self.requests[number].status, Status::Waiting)
    }

    pub(crate) fn is_read(&self, number: usize) -> bool {
        matches!(self.requests[number].kind, Kind::Read(_))
    }

    pub(crate) fn owned_key(&self, number: usize) -> Key {
        Key::new(self.requests[number].key.of(&self.bytes).to_vec()).expect("only valid keys are added")
    }

    pub(crate) fn level(&self, number: usize) -> Consistency {
        self.requests[number].level
    }

    /// What each request has come to, with its level.
    #[inline]
    pub(crate) fn endings(&self) -> impl Iterator<Item = (Ending<'_>, Consistency)> {
        self.requests.iter().map(|request| {
            let ending = match (&request.status, &request.kind) {
                (Status::Read, Kind::Read(read)) => {
                    read.value(&self.bytes).map_or(Ending::Miss, Ending::Value)
                }
                (Status::Stored(_), _) => Ending::Stored,
                _ => Ending::Other,
            };
            (ending, request.level)
        })
    }

    /// Adds a request that waits, and returns its number.
    #[inline]
    fn push(&mut self, key: &[u8], level: Consistency, patience: Duration, kind: Kind) -> usize {
        let key = append(&mut self.bytes, [key]);
        self.requests.push(Request { key, level, patience, unheard: 0, status: Status::Waiting, kind });
        self.timer = self.timer.min(patience);
        self.waiting += 1;
        self.unearned += 1;
        self.requests.len() - 1
    }

    #[inline]
    fn end(&mut self, number: usize, status: Status) {
        if matches!(status, Status::Apart | Status::Failed(_)) {
            sometimes("request left its batch");
            self.has_exceptions = true;
        }
        self.requests[number].status = status;
        self.waiting -= 1;
    }

    fn is_full(&self) -> bool {
        self.requests.len() >= limits::BATCH_IN_FLIGHT
    }

    /// The time that a request has left.
    pub(crate) fn left(&self, number: usize) -> Duration {
        self.requests[number].patience.saturating_sub(self.began.elapsed())
    }

    /// When the next request needs a hedge or times out, counted from the beginning.
    fn next_timer(&self) -> Duration {
        let waiting = self.requests.iter().filter(|request| matches!(request.status, Status::Waiting));
        let timers = waiting.map(|request| match &request.kind {
            Kind::Read(read) => read.hedge_at.min(request.patience),
            Kind::Write(_) => request.patience,
        });
        timers.min().unwrap_or_default()
    }
}

impl Coordinator {
    /// An empty batch with room for so many requests. `now` is a [`Coordinator::known_micros`] from after their arrival.
    pub(crate) fn batch(&self, now: UnixMicros, expected: usize) -> Batch {
        Batch {
            links: Arc::clone(&self.replicas.peers.links_of(&self.cluster.glance())),
            arrived: now,
            now: now.millis(),
            began: Instant::now(),
            elapsed: Duration::ZERO,
            timer: self.config.read_patience,
            requests: Vec::with_capacity(expected),
            bytes: Vec::with_capacity(expected * limits::USUAL_ENTRY_BYTES),
            awaited: Awaited::default(),
            loading: None,
            waiting: 0,
            unearned: 0,
            has_exceptions: false,
            has_hinted: false,
        }
    }

    /// Waits until no request of `batch` does.
    pub(crate) async fn settle(&self, batch: &mut Batch) {
        while batch.is_waiting() {
            self.advance(batch).await;
        }
    }

    /// Waits for the next answers or the next timer of a batch that waits, and acts on them. Nothing is lost when it is dropped.
    pub(crate) async fn advance(&self, batch: &mut Batch) {
        if batch.unearned > 0 {
            let mut budget = self.budget.lock();
            (0..std::mem::take(&mut batch.unearned)).for_each(|_| budget.earn());
        }
        let patience = batch.timer.saturating_sub(batch.began.elapsed());
        let landed = poll_fn(|context| match self.poll_flash(batch, context) {
            Poll::Pending => batch.awaited.poll_landed(context).map(drop),
            loaded => loaded,
        });
        let _ = timeout(patience, landed).await;
        (batch.now, batch.elapsed) = (self.now(), batch.began.elapsed());
        while let Some(landed) = batch.awaited.try_next() {
            for (asked, answer) in landed.answers() {
                let number = asked.request.into();
                match () {
                    () if !batch.waits_for(number) => {}
                    () if batch.is_read(number) => self.count_read(batch, asked, answer),
                    () => self.count_write(batch, number, answer),
                }
            }
        }
        if batch.elapsed >= batch.timer {
            (0..batch.len()).for_each(|number| self.look_at_timers(batch, number));
            // An owner that is asked from now on may be slow that much later.
            batch.timer = batch.next_timer().min(batch.elapsed + self.config.read_patience);
        }
        if batch.has_hinted {
            crash_point("hinted, not acknowledged", batch.links.view().me().as_str()).await;
        }
    }

    fn look_at_timers(&self, batch: &mut Batch, number: usize) {
        match () {
            () if !batch.waits_for(number) => {}
            () if batch.is_read(number) => self.hedge_or_time_out(batch, number),
            () => self.time_out_write(batch, number),
        }
    }

    /// Ends a request of whose `required` owners only `answered` have answered in time.
    fn time_out(&self, batch: &mut Batch, number: usize, required: u8, answered: u8) {
        let (level, waited_ms, maybe) =
            (batch.level(number), batch.elapsed.as_millis() as u64, !batch.is_read(number));
        let (required, answered) = (required.into(), answered.into());
        self.metrics.timeouts.inc(level);
        let error = CoordinatorError::Timeout { level, required, answered, waited_ms, maybe };
        batch.end(number, Status::Failed(Box::new(error)));
    }
}

impl RequestOptions {
    /// The same for a request that has only so much time left.
    pub(crate) fn within(&self, left: Duration) -> Self {
        Self { timeout: Some(left), ..*self }
    }
}

/// Appends `pieces`, and returns where they lie.
#[inline]
fn append<'a>(bytes: &mut Vec<u8>, pieces: impl IntoIterator<Item = &'a [u8]>) -> Span {
    let start = bytes.len() as u32;
    pieces.into_iter().for_each(|piece| bytes.extend_from_slice(piece));
    Span { start, end: bytes.len() as u32 }
}
