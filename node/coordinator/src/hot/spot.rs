//! This node's copy of one hot key, and the one read that renews it.

use parking_lot::Mutex;
use shoal_node_base::{limits, mutant};
use shoal_proto::types::{Entry, Key, Value};
use std::{
    sync::{OnceLock, atomic::AtomicU64},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// How long reads go to the owners after the value was too large for a copy.
const TOO_LARGE_FOR: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Spot {
    pub(super) key: OnceLock<Key>,
    /// Reads that this node's copy and those of its clients answered, since the last count.
    pub(super) hits: AtomicU64,
    pub(super) client_hits: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// What the last fetch found. It outlives its term, because owners need not send an unchanged value again.
    entry: Option<Entry>,
    term: Option<Term>,
    /// Numbers the terms.
    fetches: u64,
    too_large_until: Option<Instant>,
}

/// The life of a copy. It begins before an owner is asked, so that a slow answer does not extend it.
struct Term {
    until: Instant,
    /// A flush and a swap of databases each begin a new epoch.
    epoch: u64,
    /// Dropping it wakes the reads that wait for the fetch.
    fetching: Option<watch::Sender<()>>,
}

/// The right to renew the copy.
pub(super) struct Fetch<'a> {
    spot: &'a Spot,
    number: u64,
    pub(super) known: Option<Entry>,
}

impl State {
    fn term(&self, now: Instant) -> Option<&Term> {
        self.term.as_ref().filter(|term| now < term.until)
    }
}

impl Spot {
    /// Whether the spot is for `key`. Of keys with the same hash the first takes it.
    pub(super) fn claim(&self, key: &[u8]) -> bool {
        let claimed = || Key::new(key.to_vec()).ok().map(|key| self.key.get_or_init(|| key));
        self.key.get().or_else(claimed).is_some_and(|own| own.as_bytes() == key)
    }

    pub(super) fn copy(&self, epoch: u64, now: Instant) -> Option<Entry> {
        let state = self.state.lock();
        state.term(now).filter(|term| term.epoch == epoch && term.fetching.is_none())?;
        state.entry.clone()
    }

    /// What remains of the present term.
    pub(super) fn left(&self, now: Instant) -> Option<Duration> {
        self.state.lock().term(now).map(|term| term.until.saturating_duration_since(now))
    }

    pub(super) fn is_too_large(&self, now: Instant) -> bool {
        self.state.lock().too_large_until.is_some_and(|until| now < until)
    }

    /// Closes when the fetch in flight ends. Nobody waits for a key that was missing last time.
    pub(super) fn fetching(&self, now: Instant) -> Option<watch::Receiver<()>> {
        let state = self.state.lock();
        state.entry.as_ref()?;
        Some(state.term(now)?.fetching.as_ref()?.subscribe())
    }

    /// Begins a term, unless another read is fetching.
    pub(super) fn fetch(&self, epoch: u64, now: Instant, keep: Duration) -> Option<Fetch<'_>> {
        let mut state = self.state.lock();
        if state.term(now).is_some_and(|term| term.fetching.is_some()) {
            return None;
        }
        state.term = Some(Term { until: now + keep, epoch, fetching: Some(watch::Sender::new(())) });
        state.fetches += 1;
        Some(Fetch { spot: self, number: state.fetches, known: state.entry.clone() })
    }

    /// Ends the term. A fetch in flight may have read before the write, so its result serves nobody else.
    pub(super) fn invalidate(&self) {
        self.state
            .lock()
            .term
            .take_if(|term| term.fetching.is_none() || !mutant::active("keep_overtaken_result"));
    }
}

impl Fetch<'_> {
    /// Keeps what an owner answered. A kept miss would have more callers load the value.
    pub(super) fn finish(self, found: Option<&Entry>, now: Instant) {
        let mut state = self.spot.state.lock();
        let fits = found.and_then(Entry::value).map(fits);
        if fits == Some(false) {
            state.too_large_until = Some(now + TOO_LARGE_FOR);
        }
        if state.fetches == self.number {
            if state.entry.is_none() || !mutant::active("copy_renews_itself") {
                state.entry = found.filter(|_| fits == Some(true)).cloned();
            }
            if let Some(term) = &mut state.term {
                term.fetching = None;
            }
        }
    }
}

impl Drop for Fetch<'_> {
    fn drop(&mut self) {
        let mut state = self.spot.state.lock();
        if state.fetches == self.number {
            state.term.take_if(|term| term.fetching.is_some());
        }
    }
}

/// A collection travels whole after every edit, while a query at an owner returns only a part.
fn fits(value: &Value) -> bool {
    !value.is_reference()
        && value.size()
            <= value.collection().map_or(limits::HOT_COPY_BYTES, |_| limits::SMALL_COLLECTION_BYTES)
}
