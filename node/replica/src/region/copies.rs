//! Sends each write once to every other region, and asks them all at `EACH_QUORUM`.

use super::{
    Regions,
    frames::{self, UNEXPECTED},
    link::Link,
    outbox::{COALESCED_FOR, Waiting},
};
use futures::{StreamExt as _, future::join_all, stream};
use shoal_node_base::{limits, mutant};
use shoal_proto::{
    types::{Change, Entry, Key, Keyspace},
    wire::region::v1::envelope::Body,
};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// How long copies gather for one batch.
const GATHERED_FOR: Duration = Duration::from_millis(2);

impl Regions {
    /// Sends a write of this region's clients. Nobody waits for it, and a comparison makes up for its loss.
    pub fn copy(&self, key: &Key, entry: &Entry) {
        let (change, now) = (self.export(key.clone(), entry.clone()), self.started.elapsed());
        for link in &self.links {
            if !link.enqueue(&change, now) {
                link.stats.lock().missed_copies += 1;
            }
        }
    }

    /// Tells of a popular key, so that a region without clients keeps it too.
    pub(crate) fn note_popular(&self, key: &Key) {
        for link in self.links.iter().filter(|_| !self.keeps_value(key)) {
            link.enqueue(&Change::Used(key.clone()), self.started.elapsed());
        }
    }

    /// Writes to a quorum in every other region. The error names the first that failed.
    pub async fn write(&self, key: &Key, entry: &Entry, deadline: Instant) -> Result<(), String> {
        let copies = frames::encode([self.export(key.clone(), entry.clone())]);
        let written = self.call_all(Body::Copies(copies), deadline).await;
        if mutant::active("each_quorum_at_home") { Ok(()) } else { written.map(drop) }
    }

    /// What the quorums of the other regions hold. A value that stays in its region is a tombstone here.
    pub async fn read(&self, key: &Key, deadline: Instant) -> Result<Vec<Entry>, String> {
        let mut found = Vec::new();
        for answer in self.call_all(Body::Read(key.clone().into_bytes()), deadline).await? {
            let Body::Changes(changes) = answer else { return Err(UNEXPECTED.into()) };
            found.extend(frames::decode(changes)?.pop().and_then(|change| match change {
                Change::Entry(_, entry) => Some(entry),
                other => Entry::from_parts(other.version()?.expired(), None),
            }));
        }
        Ok(found)
    }

    async fn call_all(&self, request: Body, deadline: Instant) -> Result<Vec<Body>, String> {
        let calls = self.links.iter().map(|link| {
            let call =
                timeout(deadline.saturating_duration_since(Instant::now()), link.call(request.clone()));
            async move {
                let answer = call.await.unwrap_or_else(|_| Err("no answer in time".into()));
                answer.map_err(|why| format!("region {}: {why}", link.name))
            }
        });
        join_all(calls).await.into_iter().collect()
    }

    /// What other regions learn of an entry.
    pub(super) fn export(&self, key: Key, mut entry: Entry) -> Change {
        let local = &self.replicas.local;
        if entry.value().is_some() && self.keeps_value(&key) {
            let view = local.cluster.view();
            if let Some(vnode) = view.vnode_of(key.as_bytes()) {
                return Change::Invalidate(vnode, local.hash(&view, &key), entry.rank());
            }
        }
        // Another region may run an older release.
        local.shorten_if_oversized(&key, &mut entry);
        match entry.value().zip(entry.rank().tag.next()).filter(|_| mutant::active("copy_with_new_tag")) {
            Some((value, tag)) => Change::Entry(key, Entry::live(tag, 0, None, value.clone())),
            None => Change::Entry(key, entry),
        }
    }

    pub(super) fn keeps_value(&self, key: &Key) -> bool {
        self.config
            .invalidated
            .iter()
            .any(|prefix| Keyspace::name_of(key.as_bytes()).starts_with(prefix.as_bytes()))
    }

    pub(super) async fn send_copies(&self, link: &Link) {
        let batches = stream::repeat(()).then(|()| self.next_batch(link));
        batches.for_each_concurrent(limits::REGION_BATCHES, |batch| self.send_batch(link, batch)).await;
    }

    async fn next_batch(&self, link: &Link) -> Vec<Waiting> {
        loop {
            let batch = link.outbox.lock().take(self.started.elapsed());
            if !batch.is_empty() {
                return batch;
            }
            // Collections become due without a further write.
            let _ = timeout(COALESCED_FOR, link.has_copies.notified()).await;
            sleep(GATHERED_FOR).await;
        }
    }

    async fn send_batch(&self, link: &Link, batch: Vec<Waiting>) {
        let age = |made: Duration| self.started.elapsed().saturating_sub(made);
        let bytes: usize = batch.iter().map(|(change, _)| change.bytes()).sum();
        let writes: Vec<Duration> =
            batch.iter().filter_map(|(change, made)| change.version().map(|_| *made)).collect();
        let is_fresh = batch.last().is_some_and(|(_, made)| age(*made) < limits::REGION_COPY_AGE);
        let changes = batch.into_iter().map(|(change, _)| change);
        let is_taken = is_fresh && link.call(Body::Copies(frames::encode(changes))).await.is_ok();
        link.outbox.lock().bytes -= bytes;
        let mut stats = link.stats.lock();
        if is_taken {
            writes.iter().for_each(|made| link.lag.observe_many(age(*made), 1));
            stats.lag = writes.first().map(|made| age(*made)).or(stats.lag);
            stats.copies += writes.len() as u64;
        } else {
            stats.missed_copies += writes.len() as u64;
        }
    }
}

impl Link {
    fn enqueue(&self, change: &Change, now: Duration) -> bool {
        let is_queued = self.is_up() && self.outbox.lock().push(change.clone(), now);
        if is_queued {
            self.has_copies.notify_one();
        }
        is_queued
    }
}
