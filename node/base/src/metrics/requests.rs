//! Requests of clients, frontend by frontend.
//!
//! A request answered at once costs no lock, no look-up and no reading of the clock: it is counted in the [`Tally`] of
//! whoever runs it, and the tally is added up once for everything a turn has answered. They share the turn's time: the
//! client sees none of the replies before it is over.

use super::{
    ThreadCounter,
    histogram::{BOUNDS, Histogram},
    table::{Labels, Table},
};
use crate::{
    hot_keys::HotKeys,
    limits,
    request_log::{Caller, RequestLog},
};
use parking_lot::Mutex;
use prometheus_client::{
    encoding::{EncodeMetric, MetricEncoder},
    metrics::{
        MetricType,
        counter::{ConstCounter, Counter},
    },
    registry::{Registry, Unit},
};
use shoal_proto::types::{Consistency, HotKey};
use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::Instant;

/// Where a request came in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrontendName {
    /// Redis clients.
    Resp,
    /// gRPC clients.
    Grpc,
    /// HTTP clients.
    Rest,
    /// Memcached clients.
    Memcached,
}

/// What a request asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// A value.
    Get,
    /// That a value be stored.
    Set,
    /// That a key be deleted.
    Delete,
    /// That a key expire at another time.
    Expire,
    /// That keys be read and changed in one step.
    Atomic,
}

/// Why a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The node has no ring record yet.
    NotReady,
    /// Too few owners can be asked.
    Unavailable,
    /// Too few owners answered in time.
    Timeout,
    /// A bound was hit.
    Overloaded,
    /// A client's tag is too far ahead.
    TagAhead,
    /// Owners have no room and evict nothing.
    OutOfMemory,
    /// It can never succeed as it is.
    Invalid,
}

pub(super) const FRONTENDS: [&str; 4] = ["resp", "grpc", "rest", "memcached"];
const OPERATIONS: [&str; 5] = ["get", "set", "delete", "expire", "atomic"];
const FAILURES: [&str; 7] =
    ["not_ready", "unavailable", "timeout", "overloaded", "tag_ahead", "out_of_memory", "invalid"];
const LEVELS: usize = Consistency::LEVELS.len();
/// Kinds of requests at one frontend.
const KINDS: usize = OPERATIONS.len() * LEVELS;
const _: () = assert!(KINDS <= u64::BITS as usize);

/// One request in so many is looked at for hot keys. A prime, lest requests that come in rounds of 64 or 100 always show
/// the same one of them.
pub const SAMPLED: u32 = 61;

/// What reads have come to. A `get` that finds a value is answered where nothing is counted but that it was: how many did
/// follows from how many did not.
#[derive(Debug, Default)]
struct Reads {
    missed_gets: ThreadCounter,
    /// Reads that are more than a `get`.
    other_hits: ThreadCounter,
    other_misses: ThreadCounter,
    /// The reads of backups. They count as `get`s, too.
    of_backups: ThreadCounter,
    /// The most hits that were told.
    told_hits: AtomicU64,
}

/// Requests of all frontends.
#[derive(Debug, Clone)]
pub struct Requests(Arc<Counts>);

#[derive(Debug)]
struct Counts {
    /// By frontend, operation and level.
    durations: Table<Histogram>,
    /// By frontend, operation and failure.
    failures: Table<Counter>,
    /// By frontend and level. The released metric has no label for the level.
    failed_levels: [[AtomicU64; LEVELS]; FRONTENDS.len()],
    log: Arc<RequestLog>,
    reads: Reads,
    /// Sampled keys. Taken by one request in [`SAMPLED`], which does without if it would have to wait.
    hot_keys: Mutex<HotKeys>,
    /// Tallies begun, so that each begins its sample elsewhere.
    tallies: ThreadCounter,
}

/// The requests of one frontend at one level.
#[derive(Debug, Clone, Copy)]
pub struct LevelCounts {
    pub protocol: &'static str,
    pub level: Consistency,
    pub errors: u64,
    pub durations: [u64; BOUNDS.len() + 1],
}

impl Requests {
    /// No requests yet; exported by `registry`.
    pub(super) fn new(registry: &mut Registry) -> Self {
        let kinds = |last: (&'static str, Vec<&'static str>)| {
            let (name, values) = last;
            let every = FRONTENDS
                .into_iter()
                .flat_map(|frontend| OPERATIONS.into_iter().map(move |op| (frontend, op)));
            let labels: Vec<Labels> = every
                .flat_map(|(frontend, op)| {
                    values
                        .iter()
                        .map(move |value| vec![("door", frontend), ("operation", op), (name, *value)])
                })
                .collect();
            labels
        };
        let levels = Consistency::LEVELS.map(Consistency::name).to_vec();
        let durations: Table<Histogram> = Table::new(kinds(("level", levels)));
        let failures: Table<Counter> = Table::new(kinds(("kind", FAILURES.to_vec())));
        registry.register("requests", "Requests of clients answered", Totals(durations.clone()));
        registry.register_with_unit(
            "request_duration",
            "How long requests took; those answered in one turn share its time",
            Unit::Seconds,
            durations.clone(),
        );
        registry.register("request_errors", "Requests answered with an error", failures.clone());
        let hot_keys = Mutex::new(HotKeys::new(limits::HOT_KEYS, limits::HOT_KEY_BYTES));
        let (reads, tallies) = (Reads::default(), ThreadCounter::default());
        let (failed_levels, log) = Default::default();
        Self(Arc::new(Counts { durations, failures, failed_levels, log, reads, hot_keys, tallies }))
    }

    /// Those of one frontend.
    #[must_use]
    pub fn frontend(&self, frontend: FrontendName) -> FrontendRequests {
        FrontendRequests { frontend: frontend as usize, counts: self.0.clone() }
    }

    /// The first name of [`Self::frontend`].
    #[deprecated(note = "it is called `frontend`")]
    pub fn door(&self, frontend: FrontendName) -> FrontendRequests {
        self.frontend(frontend)
    }

    /// How many were answered, with success or an error.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.durations.iter().map(|(_, histogram)| histogram.count()).sum()
    }

    #[doc(hidden)]
    pub fn log(&self) -> &RequestLog {
        &self.0.log
    }

    /// The counts of those frontends and levels that have had requests.
    #[doc(hidden)]
    pub fn by_level(&self) -> Vec<LevelCounts> {
        let counts = |frontend: usize, level: Consistency| {
            let mut durations = [0; _];
            for operation in 0..OPERATIONS.len() {
                let part =
                    self.0.durations.at(frontend * KINDS + operation * LEVELS + level as usize).counts();
                durations.iter_mut().zip(part).for_each(|(sum, count)| *sum += count);
            }
            let errors = self.0.failed_levels[frontend][level as usize].load(Relaxed);
            LevelCounts { protocol: FRONTENDS[frontend], level, errors, durations }
        };
        let all = (0..FRONTENDS.len())
            .flat_map(|frontend| Consistency::LEVELS.map(|level| counts(frontend, level)));
        all.filter(|it| it.durations.iter().any(|count| *count > 0)).collect()
    }

    /// The reads that were answered, and those of them that took longer than `bound`, which is one of [`BOUNDS`].
    #[doc(hidden)]
    pub fn reads_beyond(&self, bound: Duration) -> (u64, u64) {
        let quick = BOUNDS.partition_point(|micros| Duration::from_micros(*micros) <= bound);
        let first_rows = (0..FRONTENDS.len()).map(|it| it * KINDS + Operation::Get as usize * LEVELS);
        let counts =
            first_rows.flat_map(|first| first..first + LEVELS).map(|row| self.0.durations.at(row).counts());
        counts.fold((0, 0), |(all, slow), it| {
            (all + it.iter().sum::<u64>(), slow + it[quick..].iter().sum::<u64>())
        })
    }

    /// How many have failed through no fault of their client.
    #[doc(hidden)]
    pub fn failed(&self) -> u64 {
        let of_clients = [Failure::TagAhead as usize, Failure::Invalid as usize];
        let rows = self.0.failures.iter().enumerate();
        rows.filter(|(row, _)| !of_clients.contains(&(row % FAILURES.len())))
            .map(|(_, (_, it))| it.get())
            .sum()
    }

    /// How many were answered, apart from the reads of backups.
    #[doc(hidden)]
    pub fn of_clients(&self) -> u64 {
        self.total().saturating_sub(self.0.reads.of_backups.sum())
    }

    /// Reads that found a value.
    #[must_use]
    pub fn hits(&self) -> u64 {
        let Counts { durations, failures, reads, .. } = &*self.0;
        let frontends = 0..FRONTENDS.len();
        let gets: u64 = frontends
            .clone()
            .flat_map(|frontend| {
                Consistency::LEVELS.map(|level| frontend * KINDS + kind(Operation::Get, level))
            })
            .map(|row| durations.at(row).count())
            .sum();
        let failed_gets: u64 = frontends
            .flat_map(|frontend| {
                (0..FAILURES.len()).map(move |failure| failure_row(frontend, Operation::Get) + failure)
            })
            .map(|row| failures.at(row).get())
            .sum();
        let other = reads.other_hits.sum();
        let hits = (gets + other).saturating_sub(failed_gets + reads.missed_gets.sum());
        // What finds nothing is noted before it counts as answered: a number that seems to fall has not caught up yet.
        reads.told_hits.fetch_max(hits, Relaxed).max(hits)
    }

    /// Reads that found none.
    #[must_use]
    pub fn misses(&self) -> u64 {
        let reads = &self.0.reads;
        reads.missed_gets.sum() + reads.other_misses.sum()
    }

    /// The keys most requests are for, the hottest first, after letting older requests fade by the time `passed` since
    /// the last call.
    #[doc(hidden)]
    #[must_use]
    pub fn hottest(&self, count: usize, passed: Duration) -> Vec<HotKey> {
        let mut hot_keys = self.0.hot_keys.lock();
        hot_keys.fade(passed);
        hot_keys.hottest(count)
    }

    /// Sampled requests whose keys were too long to be kept.
    #[doc(hidden)]
    #[must_use]
    pub fn unkept_keys(&self) -> u64 {
        self.0.hot_keys.lock().too_long()
    }
}

/// The total of each histogram, as a counter.
#[derive(Debug)]
struct Totals(Table<Histogram>);

impl EncodeMetric for Totals {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for (labels, histogram) in self.0.iter() {
            ConstCounter::new(histogram.count()).encode(encoder.encode_family(labels)?)?;
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Counter
    }
}

/// Requests of one frontend.
#[derive(Debug, Clone)]
pub struct FrontendRequests {
    frontend: usize,
    counts: Arc<Counts>,
}

/// What somebody who runs requests has answered since it was last added up.
#[derive(Debug)]
pub struct Tally {
    answered: [u32; KINDS],
    /// A bit for each of these counts that is not zero.
    kinds: u64,
    /// When the first of them began.
    since: Option<Instant>,
    /// Requests until the next sample.
    unsampled: u32,
    /// Whose requests they are.
    #[doc(hidden)]
    pub caller: Option<Arc<Caller>>,
}

impl FrontendRequests {
    #[doc(hidden)]
    #[inline]
    pub fn log(&self) -> &Arc<RequestLog> {
        &self.counts.log
    }

    #[doc(hidden)]
    pub fn protocol(&self) -> &'static str {
        FRONTENDS[self.frontend]
    }

    /// A tally for one connection, or for one call.
    #[must_use]
    pub fn tally(&self) -> Tally {
        let begun = self.counts.tallies.next();
        Tally {
            answered: [0; KINDS],
            kinds: 0,
            since: None,
            unsampled: (begun % u64::from(SAMPLED)) as u32,
            caller: None,
        }
    }

    /// How many requests for an operation were answered, at this frontend and all others.
    #[must_use]
    pub fn at_all_frontends(&self, operation: Operation) -> u64 {
        let first = |frontend| frontend * KINDS + operation as usize * LEVELS;
        let kinds = (0..FRONTENDS.len()).flat_map(|frontend| first(frontend)..first(frontend) + LEVELS);
        kinds.map(|kind| self.counts.durations.at(kind).count()).sum()
    }

    /// Notes that a request for `key` begins.
    #[inline]
    pub fn begin(&self, tally: &mut Tally, key: &[u8]) {
        if tally.since.is_none() {
            tally.since = Some(Instant::now());
        }
        match tally.unsampled.checked_sub(1) {
            Some(left) => tally.unsampled = left,
            None => self.sample(tally, key),
        }
    }

    #[inline(never)]
    fn sample(&self, tally: &mut Tally, key: &[u8]) {
        tally.unsampled = SAMPLED - 1;
        if let Some(mut hot_keys) = self.counts.hot_keys.try_lock() {
            hot_keys.observe(key, SAMPLED);
        }
        if let Some(caller) = &tally.caller {
            self.counts.log.sample(caller, key, SAMPLED);
        }
    }

    /// Adds up what `tally` has answered, each as long as it took since the first of them began.
    pub fn conclude(&self, tally: &mut Tally) {
        let Some(since) = tally.since.take().filter(|_| tally.kinds != 0) else { return };
        let took = since.elapsed();
        while tally.kinds != 0 {
            let kind = tally.kinds.trailing_zeros() as usize;
            tally.kinds &= !(1 << kind);
            let times = std::mem::take(&mut tally.answered[kind]);
            self.counts.durations.at(self.frontend * KINDS + kind).observe_many(took, times.into());
        }
    }

    /// Counts a request that others had to be waited for.
    pub fn waited(&self, operation: Operation, level: Consistency, took: Duration) {
        self.counts.durations.at(self.frontend * KINDS + kind(operation, level)).observe_many(took, 1);
    }

    /// Counts requests, each by its level, that others had to be waited for together.
    pub fn waited_together(
        &self,
        operation: Operation,
        levels: impl Iterator<Item = Consistency>,
        took: Duration,
    ) {
        let mut answered = [0; LEVELS];
        levels.for_each(|level| answered[level as usize] += 1);
        self.waited_by_level(operation, answered, took);
    }

    /// The same for so many at each level.
    #[doc(hidden)]
    pub fn waited_by_level(&self, operation: Operation, answered: [u64; LEVELS], took: Duration) {
        for (level, times) in answered.into_iter().enumerate().filter(|(_, times)| *times > 0) {
            let kind = operation as usize * LEVELS + level;
            self.counts.durations.at(self.frontend * KINDS + kind).observe_many(took, times);
        }
    }

    /// Notes that a request which is counted now was the read of a backup.
    #[doc(hidden)]
    pub fn read_for_backup(&self) {
        self.counts.reads.of_backups.add(1);
    }

    /// Notes an error, before its request is counted.
    pub fn failed(&self, operation: Operation, failure: Failure) {
        self.counts.failures.at(failure_row(self.frontend, operation) + failure as usize).inc();
    }

    /// Counts a failed request of this `level`.
    #[doc(hidden)]
    pub fn failed_at(&self, operation: Operation, level: Consistency, failure: Failure) {
        self.failed(operation, failure);
        self.counts.failed_levels[self.frontend][level as usize].fetch_add(1, Relaxed);
    }

    /// Notes whether a read found a value, before it is counted. A `get` that did need not be noted.
    #[inline]
    pub fn read(&self, operation: Operation, is_found: bool) {
        let reads = &self.counts.reads;
        let count = match (operation, is_found) {
            (Operation::Get, true) => return,
            (Operation::Get, false) => &reads.missed_gets,
            (_, true) => &reads.other_hits,
            (_, false) => &reads.other_misses,
        };
        count.add(1);
    }
}

impl Tally {
    /// Whether the key of the next request is looked at.
    #[must_use]
    pub fn is_sample_due(&self) -> bool {
        self.unsampled == 0
    }

    /// Counts a request that was answered at once.
    pub fn answered(&mut self, operation: Operation, level: Consistency) {
        self.answered[kind(operation, level)] += 1;
        self.kinds |= 1 << kind(operation, level);
    }
}

fn kind(operation: Operation, level: Consistency) -> usize {
    operation as usize * LEVELS + level as usize
}

/// The first of a frontend's failures of an operation.
fn failure_row(frontend: usize, operation: Operation) -> usize {
    (frontend * OPERATIONS.len() + operation as usize) * FAILURES.len()
}

/// The first name of [`FrontendName`].
#[deprecated(note = "it is called `FrontendName`")]
pub type DoorName = FrontendName;

/// The first name of [`FrontendRequests`].
#[deprecated(note = "it is called `FrontendRequests`")]
pub type DoorRequests = FrontendRequests;

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::Key;

    const ALL_FRONTENDS: [FrontendName; 4] =
        [FrontendName::Resp, FrontendName::Grpc, FrontendName::Rest, FrontendName::Memcached];
    const ALL: [Operation; 4] = [Operation::Get, Operation::Set, Operation::Delete, Operation::Expire];

    fn key(n: usize) -> Key {
        Key::new(n.to_string()).unwrap()
    }

    fn text(registry: &Registry) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, registry).unwrap();
        text
    }

    proptest! {
        /// Every request is counted once, at its own frontend, operation and level, however it was answered.
        #[test]
        fn each_request_is_counted_under_its_own_labels(
            answered in proptest::collection::vec((0usize..3, 0usize..4, 0usize..5, any::<bool>()), 0..60)
        ) {
            let mut registry = Registry::default();
            let requests = Requests::new(&mut registry);
            let frontends = ALL_FRONTENDS.map(|frontend| requests.frontend(frontend));
            let mut tallies = [0, 1, 2].map(|frontend| frontends[frontend].tally());
            for (frontend, op, level, at_once) in &answered {
                let (operation, level) = (ALL[*op], Consistency::LEVELS[*level]);
                if *at_once {
                    frontends[*frontend].begin(&mut tallies[*frontend], b"0");
                    tallies[*frontend].answered(operation, level);
                } else {
                    frontends[*frontend].waited(operation, level, Duration::from_millis(3));
                }
            }
            frontends.iter().zip(&mut tallies).for_each(|(frontend, tally)| frontend.conclude(tally));
            prop_assert_eq!(requests.total(), answered.len() as u64);
            let text = text(&registry);
            for (frontend, op, level, _) in &answered {
                let same = answered.iter().filter(|(d, o, l, _)| (d, o, l) == (frontend, op, level)).count();
                let line = format!(
                    "requests_total{{door=\"{}\",operation=\"{}\",level=\"{}\"}} {same}",
                    FRONTENDS[*frontend], OPERATIONS[*op], Consistency::LEVELS[*level]
                );
                prop_assert!(text.lines().any(|found| found == line), "no {:?} in {}", line, text);
            }
        }
    }

    #[test]
    fn nothing_is_counted_before_its_turn_is_over_and_nothing_twice() {
        let requests = Requests::new(&mut Registry::default());
        let frontend = requests.frontend(FrontendName::Resp);
        let mut tally = frontend.tally();
        for n in 0..5 {
            frontend.begin(&mut tally, key(n).as_bytes());
            tally.answered(Operation::Get, Consistency::One);
        }
        assert_eq!(requests.total(), 0);
        frontend.conclude(&mut tally);
        assert_eq!(requests.total(), 5);
        frontend.conclude(&mut tally);
        // Handed back to be waited for: counted by whoever waits.
        frontend.begin(&mut tally, key(9).as_bytes());
        frontend.conclude(&mut tally);
        assert_eq!(requests.total(), 5);
    }

    #[test]
    fn reads_are_hits_misses_or_errors_and_hits_never_fall() {
        let requests = Requests::new(&mut Registry::default());
        let (resp, rest) = (requests.frontend(FrontendName::Resp), requests.frontend(FrontendName::Rest));
        let took = Duration::from_millis(1);
        let counted = || (requests.hits(), requests.misses());
        let mut tally = resp.tally();
        for _ in 0..3 {
            resp.begin(&mut tally, b"k");
            tally.answered(Operation::Get, Consistency::One);
        }
        resp.conclude(&mut tally);
        assert_eq!(counted(), (3, 0));
        rest.read(Operation::Get, false);
        assert_eq!(counted(), (3, 1), "the request is not counted yet");
        rest.waited(Operation::Get, Consistency::Quorum, took);
        resp.failed(Operation::Get, Failure::Timeout);
        resp.waited(Operation::Get, Consistency::All, took);
        assert_eq!(counted(), (3, 1));
        // A read that moves the expiry.
        for is_found in [true, false] {
            rest.read(Operation::Expire, is_found);
            rest.waited(Operation::Expire, Consistency::One, took);
        }
        resp.waited(Operation::Set, Consistency::One, took);
        assert_eq!(counted(), (4, 2));
        rest.read(Operation::Get, true);
        rest.waited(Operation::Get, Consistency::One, took);
        assert_eq!(counted(), (5, 2));
    }

    #[test]
    fn errors_are_counted_under_their_own_labels() {
        let mut registry = Registry::default();
        let requests = Requests::new(&mut registry);
        requests.frontend(FrontendName::Rest).failed(Operation::Expire, Failure::Invalid);
        requests.frontend(FrontendName::Resp).failed(Operation::Get, Failure::NotReady);
        assert_eq!(requests.failed(), 1, "an invalid request is the fault of its client");
        let text = text(&registry);
        let counted: Vec<&str> =
            text.lines().filter(|l| l.starts_with("request_errors_total") && l.ends_with(" 1")).collect();
        assert_eq!(
            counted,
            [
                r#"request_errors_total{door="resp",operation="get",kind="not_ready"} 1"#,
                r#"request_errors_total{door="rest",operation="expire",kind="invalid"} 1"#,
            ]
        );
    }

    #[test]
    fn one_request_in_so_many_is_sampled_however_long_connections_live() {
        for per_tally in [1, 7, 64, 10_000] {
            let requests = Requests::new(&mut Registry::default());
            let frontend = requests.frontend(FrontendName::Grpc);
            let mut begun = 0;
            while begun < 20_000 {
                let mut tally = frontend.tally();
                (0..per_tally).for_each(|_| frontend.begin(&mut tally, key(1).as_bytes()));
                begun += per_tally;
            }
            let hot = requests.hottest(1, Duration::from_secs(1));
            let counted = hot[0].per_second;
            let error = (counted / f64::from(begun) - 1.0).abs();
            assert!(error < 0.1, "{counted} of {begun} in tallies of {per_tally}");
        }
    }
}
