//! The client's copies, within a bound on their bytes.

use super::stream::Validity;
use crate::Found;
use crate::config::{HOT_COPY_BYTES, MAX_TIMEOUT};
use bytes::Bytes;
use shoal_proto::copies::{MAX_KEEP, ReadHints};
use shoal_proto::types::{Tag, Value};
use shoal_proto::wire::kv::v1 as kv;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;
use tokio::{sync::watch, time::Instant};

/// How long a key counts as hot after a node said so.
const HOT_FOR: Duration = Duration::from_secs(10);
/// How long after a write other nodes may still serve what it replaced.
const PINNED_FOR: Duration = MAX_KEEP.saturating_mul(2);

/// Owners would evict a key whose reads they never see. So after this many hits one read goes to a node, and tells of them...
const REPORTED_HITS: u32 = 128;
/// ...once the copy has this age.
const REPORTED_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Table {
    slots: BTreeMap<Bytes, Slot>,
    bytes: usize,
    /// The bytes and the longest age of the near cache.
    near: Option<(usize, Duration)>,
    /// Until when any key is hot.
    hot_until: Option<Instant>,
    /// The hand of the CLOCK eviction.
    hand: Bytes,
}

#[derive(Debug, Default)]
struct Slot {
    kept: Option<Kept>,
    /// Dropping the sender wakes the reads that wait.
    fetching: Option<(Arc<Fetch>, watch::Sender<()>)>,
    /// The last fetch gave no copy, so nobody waits for the next.
    was_futile: bool,
    was_used: bool,
    hits: u32,
    hot_until: Option<Instant>,
    /// Until then reads go to the owner that takes this client's writes.
    pinned_until: Option<Instant>,
    /// Likewise, except for reads whose session asks for this tag.
    written: Option<(Tag, Instant)>,
}

/// A read whose result may become a copy.
#[derive(Debug)]
pub(crate) struct Fetch {
    key: Bytes,
    level: i32,
    pub(crate) hints: ReadHints,
}

/// A copy.
#[derive(Debug)]
struct Kept {
    found: Found,
    /// The level that its read named.
    level: i32,
    sent: Instant,
    until: Instant,
    /// Of the stream that tracks it.
    validity: Option<Arc<Validity>>,
}

impl Slot {
    fn value_bytes(&self) -> usize {
        self.kept.as_ref().and_then(|kept| kept.found.value.as_ref()).map_or(0, Value::size)
    }

    /// False if an invalidation has overtaken `fetch`.
    fn end(&mut self, fetch: &Arc<Fetch>) -> bool {
        self.fetching.take_if(|(running, _)| Arc::ptr_eq(running, fetch)).is_some()
    }
}

impl Table {
    pub(super) fn track(&mut self, bytes: usize, max_age: Duration) {
        *self = Self { near: Some((bytes, max_age.min(MAX_TIMEOUT))), ..Self::default() };
    }

    pub(super) fn clear(&mut self) {
        *self = Self { near: self.near, ..Self::default() };
    }

    pub(super) fn clear_if_idle(&mut self, now: Instant) -> bool {
        let is_idle = self.near.is_none() && self.hot_until <= Some(now);
        if is_idle {
            self.clear();
        }
        is_idle
    }

    /// A node has called `key` hot.
    pub(super) fn heat(&mut self, key: &[u8], now: Instant) {
        self.hot_until = Some(now + HOT_FOR);
        self.add(key, now);
        if let Some(slot) = self.slots.get_mut(key) {
            slot.hot_until = self.hot_until;
        }
    }

    /// Whether a read whose session asks for `floor` sees this client's writes at any node. Only owners track keys.
    pub(super) fn spreads(&self, key: &[u8], floor: impl FnOnce() -> Option<Tag>, now: Instant) -> bool {
        self.slots.get(key).is_some_and(|slot| {
            self.near.is_none()
                && Some(now) < slot.hot_until
                && slot.pinned_until <= Some(now)
                && slot.written.is_none_or(|(tag, until)| until <= now || floor() >= Some(tag))
        })
    }

    pub(super) fn hit(&mut self, key: &[u8], level: i32, now: Instant) -> Option<Found> {
        let slot = self.slots.get_mut(key)?;
        let kept = slot.kept.as_ref().filter(|kept| {
            let reached = i32::from(kv::Consistency::from(kept.found.outcome.reached));
            now < kept.until
                && [kept.level, reached].contains(&level)
                && kept.validity.as_ref().is_none_or(|validity| validity.holds(now))
        })?;
        if slot.hits >= REPORTED_HITS && now >= kept.sent + REPORTED_AFTER && slot.fetching.is_none() {
            return None;
        }
        slot.was_used = true;
        slot.hits = slot.hits.saturating_add(1);
        let mut found = kept.found.clone();
        found.outcome.ttl = found.outcome.ttl.map(|ttl| ttl.saturating_sub(now.duration_since(kept.sent)));
        (found.outcome.asked, found.outcome.answered) = (0, 0);
        Some(found)
    }

    /// Closes when the fetch in flight ends.
    pub(super) fn fetching(&self, key: &[u8]) -> Option<watch::Receiver<()>> {
        Some(self.slots.get(key).filter(|slot| !slot.was_futile)?.fetching.as_ref()?.1.subscribe())
    }

    /// Begins a fetch, unless one is in flight or the key is not to be kept.
    pub(super) fn fetch(&mut self, key: &[u8], level: i32, now: Instant) -> Option<Arc<Fetch>> {
        let track = self.near.is_some();
        if track {
            self.add(key, now);
        }
        let slot = self
            .slots
            .get_mut(key)
            .filter(|slot| slot.fetching.is_none() && (track || Some(now) < slot.hot_until))?;
        let hints = ReadHints { hits: std::mem::take(&mut slot.hits), track };
        let fetch = Arc::new(Fetch { key: Bytes::copy_from_slice(key), level, hints });
        slot.fetching = Some((fetch.clone(), watch::Sender::new(())));
        Some(fetch)
    }

    /// Keeps what a fetch has found, as far as the node grants it. A kept miss would have more callers load the value.
    pub(super) fn finish(
        &mut self,
        fetch: &Arc<Fetch>,
        found: Found,
        grant: &kv::CopyGrant,
        sent: Instant,
        validity: Arc<Validity>,
    ) {
        let room = self.capacity().saturating_sub(slot_bytes(&fetch.key));
        let Some(slot) = self.slots.get_mut(&fetch.key) else { return };
        if !slot.end(fetch) {
            return;
        }
        let (keep, validity) = match self.near.filter(|_| grant.tracked) {
            Some((_, max_age)) => (max_age, Some(validity)),
            None => (Duration::from_millis(grant.keep_ms.into()).min(MAX_KEEP), None),
        };
        let until = sent + keep.min(found.outcome.ttl.unwrap_or(keep));
        let is_granted = grant.tracked || grant.hot_key.is_some();
        self.bytes -= slot.value_bytes();
        slot.kept = found.value.filter(|value| is_granted && value.size() <= room).map(|value| {
            // The value is a slice of a whole message.
            let found = Found { value: Some(value.detached()), outcome: found.outcome };
            Kept { found, level: fetch.level, sent, until, validity }
        });
        self.bytes += slot.value_bytes();
        slot.was_futile = slot.kept.is_none();
        slot.hot_until = slot.hot_until.filter(|_| grant.hot_key.is_some());
        self.evict();
    }

    pub(super) fn abandon(&mut self, fetch: &Arc<Fetch>) {
        if let Some(slot) = self.slots.get_mut(&fetch.key) {
            slot.end(fetch);
        }
    }

    /// Drops the copy of `key`, and the fetch in flight, which may have read before the change.
    pub(super) fn invalidate(&mut self, key: &[u8]) {
        if let Some(slot) = self.slots.get_mut(key) {
            self.bytes -= slot.value_bytes();
            (slot.kept, slot.fetching) = (None, None);
        }
    }

    /// This client may have changed `key`.
    pub(super) fn written(&mut self, key: &[u8], tag: Option<Tag>, now: Instant) {
        self.invalidate(key);
        let Some(slot) = self.slots.get_mut(key) else { return };
        match tag {
            Some(tag) => slot.written = slot.written.max(Some((tag, now + PINNED_FOR))),
            None => slot.pinned_until = Some(now + PINNED_FOR),
        }
    }

    /// A new slot is pinned, because nothing has recorded this client's earlier writes.
    fn add(&mut self, key: &[u8], now: Instant) {
        if !self.slots.contains_key(key) {
            let slot = Slot { pinned_until: Some(now + PINNED_FOR), was_used: true, ..Slot::default() };
            self.slots.insert(Bytes::copy_from_slice(key), slot);
            self.bytes += slot_bytes(key);
            self.evict();
        }
    }

    fn capacity(&self) -> usize {
        self.near.map_or(HOT_COPY_BYTES, |(bytes, _)| bytes)
    }

    fn evict(&mut self) {
        while self.bytes > self.capacity() {
            let mut ahead = self.slots.range::<Bytes, _>((Bound::Excluded(&self.hand), Bound::Unbounded));
            let Some((key, _)) = ahead.next().or(self.slots.first_key_value()) else { return };
            self.hand = key.clone();
            if self.slots.get_mut(&self.hand).is_some_and(|slot| !std::mem::take(&mut slot.was_used)) {
                self.bytes -= slot_bytes(&self.hand)
                    + self.slots.remove(&self.hand).map_or(0, |slot| slot.value_bytes());
            }
        }
    }
}

fn slot_bytes(key: &[u8]) -> usize {
    size_of::<(Bytes, Slot)>() + key.len()
}
