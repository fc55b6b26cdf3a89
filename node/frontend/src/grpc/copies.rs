//! Tells the client of a pipeline which values it may keep, and when they change.

use super::{
    caller::Caller,
    pipeline::{Begun, Worker},
};
use crate::tracking::{Invalidations, Tracker};
use shoal_node_base::limits;
use shoal_node_coordinator::Coordinator;
use shoal_proto::{
    copies::{self, ReadHints},
    results::EncodedResults,
    types::{Key, Keyspace, UnixMillis},
    wire::kv::v1::{self as kv, operation::Op, operation_result::Result as Answer},
};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// Adds grants and invalidations to the work of a [`Caller`].
pub(super) struct Granting {
    caller: Caller,
    coordinator: Arc<Coordinator>,
    /// `None` for a client that keeps no copies.
    tracker: Option<Arc<Tracker>>,
    grants: Vec<kv::CopyGrant>,
    tracked: Option<Tracked>,
}

struct Tracked {
    invalidations: Invalidations,
    /// Of the ring, and of the credentials under which the keys were read.
    epoch: ([u64; 4], u64),
    reads: usize,
}

/// What a read is granted unless it is refused. It is fixed before the read, so that no change falls between the two.
struct Offer {
    id: u64,
    key: Key,
    keep: Option<Duration>,
    tracked_hash: Option<u64>,
}

impl Granting {
    pub(super) fn new(caller: Caller, coordinator: Arc<Coordinator>, tracker: Option<Arc<Tracker>>) -> Self {
        Self { caller, coordinator, tracker, grants: Vec::new(), tracked: None }
    }

    #[inline]
    fn offer(&mut self, operation: &kv::Operation) -> Option<Offer> {
        let (Some(_), Some(Op::Get(get))) = (&self.tracker, &operation.op) else { return None };
        let (keep, track) = (self.coordinator.keep_for(&get.key), ReadHints::of(operation.id).track);
        if keep.is_none() && !track {
            return None;
        }
        let level = kv::Consistency::level(get.consistency).ok()?;
        let level = level.unwrap_or_else(|| self.caller.read_level(&get.key));
        let key = Key::new(get.key.clone()).ok().filter(|_| copies::serve(level))?;
        let tracked_hash = if track { self.track(&key) } else { None };
        Some(Offer { id: operation.id, key, keep, tracked_hash })
    }

    fn epoch(&self) -> ([u64; 4], u64) {
        (self.coordinator.tracking_epoch(), self.caller.credentials())
    }

    fn track(&mut self, key: &Key) -> Option<u64> {
        let (tracker, epoch) = (self.tracker.as_ref()?, self.epoch());
        // An invalidation names a key without its keyspace.
        let hash =
            self.coordinator.hears_of(key).filter(|_| Keyspace::name_of(key.as_bytes()) == key.as_bytes())?;
        let begin = || Tracked { invalidations: Invalidations::new(tracker.clone()), epoch, reads: 0 };
        let tracked = self.tracked.get_or_insert_with(begin);
        tracked.invalidations.track(hash, key.as_bytes());
        tracked.reads += 1;
        Some(hash)
    }

    /// The store reports only changes of its own values, so a read that `asks_others` is not tracked.
    fn grant(&mut self, Offer { id, key, keep, tracked_hash }: Offer, asks_others: bool) {
        self.coordinator.count_client_hits(key.as_bytes(), ReadHints::of(id));
        self.grants.push(kv::CopyGrant {
            id,
            hot_key: keep.map(|_| key.into_bytes()),
            keep_ms: keep.unwrap_or_default().as_millis() as u32,
            tracked: tracked_hash.is_some() && !asks_others,
        });
    }

    /// A client must not learn when a key changes that it may not read.
    fn withdraw(&self, offer: &Offer) {
        if let Some((tracked, hash)) = self.tracked.as_ref().zip(offer.tracked_hash) {
            tracked.invalidations.untrack(hash, offer.key.as_bytes());
        }
    }
}

impl Worker for Granting {
    type Waiting = <Caller as Worker>::Waiting;
    type Results = <Caller as Worker>::Results;

    fn clock(&self) -> UnixMillis {
        self.caller.clock()
    }

    fn expect(&self, operations: &[kv::Operation]) {
        self.caller.expect(operations);
    }

    fn show(&mut self, operation: &kv::Operation, results: &mut EncodedResults) -> bool {
        if self.tracker.is_some() && ReadHints::of(operation.id).track {
            return false;
        }
        let offer = self.offer(operation);
        let is_shown = self.caller.show(operation, results);
        if let Some(offer) = offer.filter(|_| is_shown) {
            self.grant(offer, false);
        }
        is_shown
    }

    fn begin(&mut self, operation: kv::Operation) -> Begun<Self::Waiting> {
        let Some(offer) = self.offer(&operation) else { return self.caller.begin(operation) };
        let begun = self.caller.begin(operation);
        match &begun {
            Begun::Done(kv::OperationResult { result: Some(Answer::Get(_)), .. }) => self.grant(offer, false),
            Begun::Done(_) => self.withdraw(&offer),
            Begun::Waiting(_) => self.grant(offer, true),
        }
        begun
    }

    fn rest(&mut self) {
        self.caller.rest();
    }

    fn ask(&self, operations: Vec<Self::Waiting>) -> Self::Results {
        self.caller.ask(operations)
    }

    fn hold(&mut self, bytes: usize) -> bool {
        self.caller.hold(bytes)
    }

    fn take_notices(&mut self) -> Option<kv::CopyNotices> {
        let mut notices = kv::CopyNotices { grants: std::mem::take(&mut self.grants), ..Default::default() };
        if let Some(Tracked { invalidations, epoch, reads }) = &self.tracked {
            let goes_on = *epoch == self.epoch() && *reads < limits::PIPELINE_TRACKED_READS;
            match invalidations.take().filter(|_| goes_on) {
                Some(changed) => notices.changed = changed,
                None => (notices.all_changed, self.tracked) = (true, None),
            }
        }
        (notices != kv::CopyNotices::default()).then_some(notices)
    }

    async fn notices_due(&mut self) {
        match &self.tracked {
            Some(tracked) => _ = timeout(copies::HEARTBEAT, tracked.invalidations.arrived()).await,
            None => std::future::pending().await,
        }
    }
}
