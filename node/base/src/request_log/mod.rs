//! What a node remembers of single requests, of all protocols. `SLOWLOG`, `COMMANDLOG`, `LATENCY`, `MONITOR` and `shoal top` read it.
//!
//! A quick request that succeeds leaves nothing here unless somebody watches. Under overload, when all are slow, most cost two
//! loads of a number: see `ring`.

mod monitors;
mod ring;
mod sampler;
mod slow_seconds;

pub use monitors::{Monitors, monitor_line};
pub use ring::Ring;
pub use sampler::Samples;
pub use slow_seconds::SlowSecond;

use crate::limits;
use bytes::Bytes;
use parking_lot::Mutex;
use sampler::Sampler;
use shoal_proto::types::{Consistency, Keyspace, UnixMillis};
use slow_seconds::SlowSeconds;
use std::{
    cmp::Reverse,
    fmt::Display,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU8, Ordering::Relaxed},
    },
    time::Duration,
};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// For how many seconds a node samples after it was last asked.
const WATCHED_SECONDS: u8 = 10;

/// Its locks are held for an instant.
#[derive(Debug, Default)]
pub struct RequestLog {
    pub slow: Ring,
    /// Apart from the slow ones, which a flood of quick failures would push out.
    pub failed: Ring,
    pub large_requests: Ring,
    pub large_replies: Ring,
    pub slow_seconds: Mutex<SlowSeconds>,
    pub monitors: Monitors,
    is_sampling: AtomicBool,
    watched_seconds: AtomicU8,
    sampler: Mutex<Sampler>,
}

/// Who has sent a request.
#[derive(Debug, Default)]
pub struct Caller {
    #[doc(hidden)]
    pub protocol: &'static str,
    /// Empty where a program serves a frontend on sockets of its own.
    #[doc(hidden)]
    pub address: Arc<str>,
    #[doc(hidden)]
    pub user: String,
    /// What it calls itself.
    #[doc(hidden)]
    pub name: Bytes,
}

/// A logged request.
#[derive(Debug, Clone)]
pub struct Entry {
    pub number: u64,
    pub at: UnixMillis,
    /// Microseconds, or the bytes of a large one.
    pub amount: u64,
    pub command: &'static str,
    /// See [`shown_key`].
    pub key: Bytes,
    pub caller: Arc<Caller>,
    pub level: Option<Consistency>,
    /// The names of owners.
    pub waited_for: Vec<String>,
    pub error: Option<String>,
}

impl Caller {
    #[doc(hidden)]
    pub fn new(protocol: &'static str, address: Arc<str>, user: &str, name: &[u8]) -> Arc<Self> {
        Arc::new(Self { protocol, address, user: user.into(), name: shown(name) })
    }

    /// A hash of all but its port, so that the connections of a pool count as one caller.
    fn group(&self) -> u64 {
        let parts = [self.protocol, self.address.rsplit_once(':').map_or("", |(host, _)| host), &self.user];
        parts.iter().fold(xxh3_64(&self.name), |hash, part| xxh3_64_with_seed(part.as_bytes(), hash))
    }
}

impl Entry {
    fn kind(&self) -> impl PartialEq {
        (self.caller.group(), self.command, self.level, &self.waited_for, self.error.is_some())
    }

    /// The log adds its number, time, amount and error.
    pub fn new(caller: Arc<Caller>, command: &'static str, key: &[u8]) -> Self {
        let (at, key) = (UnixMillis(0), shown_key(key));
        Self {
            number: 0,
            at,
            amount: 0,
            command,
            key,
            caller,
            level: None,
            waited_for: Vec::new(),
            error: None,
        }
    }
}

impl RequestLog {
    /// Whether [`Self::note`] would keep such a request.
    #[inline]
    pub fn takes(&self, now: UnixMillis, took: Duration, has_failed: bool) -> bool {
        (took >= limits::SLOW_COMMAND && self.slow.takes(now, took.as_micros() as u64))
            || (has_failed && self.failed.takes(now, took.as_micros() as u64))
    }

    /// Keeps a request that has ended, if it was slow or has failed.
    #[inline]
    pub fn note(
        &self,
        now: UnixMillis,
        took: Duration,
        error: Option<impl Display>,
        describe: impl FnOnce() -> Entry,
    ) {
        if self.takes(now, took, error.is_some()) {
            self.keep(Entry { error: error.map(|error| error.to_string()), ..describe() }, now, took);
        }
    }

    #[cold]
    fn keep(&self, mut entry: Entry, now: UnixMillis, took: Duration) {
        let micros = took.as_micros() as u64;
        if let Some(error) = &mut entry.error {
            error.truncate(error.floor_char_boundary(2 * limits::SHOWN_BYTES));
            self.failed.push(now, micros, entry.clone());
        }
        if took >= limits::SLOW_COMMAND {
            self.slow_seconds.lock().note(now, took);
            self.slow.push(now, micros, entry);
        }
    }

    /// The slow and the failed requests, the latest first.
    pub fn latest(&self, count: usize) -> Vec<Entry> {
        let mut entries = self.slow.last(usize::MAX);
        entries.retain(|slow| slow.error.is_none());
        entries.extend(self.failed.last(count));
        entries.sort_by_key(|entry| Reverse(entry.at));
        entries.truncate(count);
        entries
    }

    /// Recent entries. The latest of each kind comes before all repeats, so that one pipeline does not hide the rest.
    pub fn varied(&self, count: usize) -> Vec<Entry> {
        let (mut firsts, mut repeats) = (Vec::<Entry>::new(), Vec::new());
        for entry in self.latest(usize::MAX) {
            let is_first = firsts.len() < count && firsts.iter().all(|it| it.kind() != entry.kind());
            if is_first { firsts.push(entry) } else { repeats.push(entry) }
        }
        firsts.into_iter().chain(repeats).take(count).collect()
    }

    /// Samples requests from the next second on, for a while.
    pub fn watch(&self) {
        self.watched_seconds.store(WATCHED_SECONDS, Relaxed);
    }

    #[inline]
    pub fn is_sampling(&self) -> bool {
        self.is_sampling.load(Relaxed)
    }

    /// Counts a sample that stands for so many `requests`.
    pub(crate) fn sample(&self, caller: &Arc<Caller>, key: &[u8], requests: u32) {
        if self.is_sampling() {
            self.sampler.lock().count_requests(caller, key, requests);
        }
    }

    /// Whether a request or a reply of this size is to be given to [`Self::count_big`].
    #[inline]
    pub fn counts_as_big(&self, bytes: usize) -> bool {
        bytes > limits::BIG_VALUE_BYTES && self.is_sampling()
    }

    /// Each one counts, because a few can fill a network.
    #[cold]
    pub fn count_big(&self, caller: &Arc<Caller>, key: &[u8], bytes: usize) {
        self.sampler.lock().count_big(caller, key, bytes);
    }

    /// Call it every second, with the time that has `passed`.
    pub fn tick(&self, passed: Duration) -> Samples {
        let is_watched =
            self.watched_seconds.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok();
        let mut sampler = self.sampler.lock();
        if self.is_sampling.swap(is_watched, Relaxed) {
            return sampler.conclude(passed);
        }
        *sampler = Sampler::default();
        Samples::default()
    }
}

/// The beginning of a stored key, as its clients call it.
pub fn shown_key(key: &[u8]) -> Bytes {
    shown(Keyspace::name_of(key))
}

/// A copy, because the original keeps alive the buffer that it was read into.
fn shown(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&bytes[..bytes.len().min(limits::SHOWN_BYTES)])
}

#[cfg(test)]
mod tests;
