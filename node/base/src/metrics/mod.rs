//! What one node counts, in a registry of its own: several nodes share a process in `dev` and in simulation.
//!
//! - [`requests`] counts what frontends answer, on the hot path.
//! - [`Metrics`] holds the counters of everything rarer.
//! - [`Family`] tells numbers that other parts keep themselves, read when a scrape comes.

mod connections;
mod handshakes;
mod histogram;
mod load;
mod process;
mod refusals;
mod regions;
pub mod requests;
mod sample;
mod table;
mod thread_counter;

pub use connections::{Connections, Ending, Place};
pub use handshakes::{HandshakeFailure, SecuredFrontend};
pub use histogram::{BOUNDS, Histogram};
pub use load::Load;
pub use process::{cpu_seconds, platform, resident_bytes};
pub use refusals::{FrontendRefusals, Refused};
pub use regions::RegionDurations;
#[expect(deprecated, reason = "programs of the first release use these names")]
pub use requests::{DoorName, DoorRequests};
pub use requests::{Failure, FrontendName, FrontendRequests, LevelCounts, Operation, Requests, Tally};
pub use sample::{Family, Value};
pub use table::{Counters, Durations, Label, Labels};
pub use thread_counter::ThreadCounter;

use parking_lot::Mutex;
use prometheus_client::{
    encoding::text,
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Metric, Registry, Unit},
};
use sample::Scrape;
use shoal_proto::types::Consistency;
use std::fmt;

/// Declares each metric once: its help text, its field with its type, and its exported name with its unit.
macro_rules! metrics {
    ($(#[doc = $help:literal] $field:ident: $type:ty = $name:literal $(in $unit:ident)?;)*) => {
        /// Everything a node counts outside its store.
        pub struct Metrics {
            // Written once, read by scrapes.
            registry: Mutex<Registry>,
            /// Requests of clients, by frontend.
            pub requests: Requests,
            $(#[doc = $help] pub $field: $type,)*
        }

        impl Default for Metrics {
            fn default() -> Self {
                let mut registry = Registry::with_prefix("shoal");
                Self {
                    requests: Requests::new(&mut registry),
                    $($field: registered(&mut registry, $name, $help, None$(.or(Some(Unit::$unit)))?),)*
                    registry: Mutex::new(registry),
                }
            }
        }
    };
}

metrics! {
    /// Refused clients and requests: the password is missing, wrong, revoked or late, or the request is forbidden to its user.
    auth_refused: Counters<(FrontendName, Refused)> = "auth_refused";
    /// When the newest backup of a schedule that asks this node began, in Unix time; 0 without one.
    backup_taken_at: Gauge = "backup_taken_at" in Seconds;
    /// The time between the backups of that schedule; 0 without one.
    backup_interval: Gauge = "backup_interval" in Seconds;
    /// Lines of the log that were dropped because standard error was stalled, closed or full.
    log_lines_dropped: Counter = "log_lines_dropped";
    /// Requests that ran while the node held others back, because it had as many under way as it could finish in time.
    throttled_requests: Counter = "throttled_requests";
    /// Requests whose level was out of reach.
    unavailable: Counters<Consistency> = "coordinator_unavailable";
    /// Requests whose deadline passed.
    timeouts: Counters<Consistency> = "coordinator_timeouts";
    /// Requests begun anew because a replica knew a newer ring or generation.
    stale_restarts: Counters<Consistency> = "coordinator_stale_restarts";
    /// Writes that met a larger version.
    superseded: Counters<Consistency> = "coordinator_superseded";
    /// Reads that brought owners up to date before they answered.
    read_repairs: Counters<Consistency> = "read_repairs";
    /// Reads at one owner whose other owners were asked afterwards.
    background_reads: Counter = "background_reads";
    /// Reads at one owner after which other owners were brought up to date.
    background_repairs: Counter = "background_repairs";
    /// How long sampled writes took from their acknowledgement until all owners showed them.
    write_visibility: Durations<Consistency> = "write_visibility" in Seconds;
    /// Sampled writes that some owner did not show for as long as they were watched.
    writes_unseen: Counters<Consistency> = "writes_unseen";
    /// Hedged reads and background repairs left out because they would add more than a tenth to the load.
    extra_refused: Counter = "coordinator_extra_refused";
    /// Deletes that met ONE where QUORUM was out of reach.
    degraded_deletes: Counter = "degraded_deletes";
    /// Edits at ALL that only a quorum was known to hold at their answer.
    degraded_edits: Counter = "degraded_edits";
    /// Writes kept for an owner that could not be reached.
    hints_stored: Counter = "hints_stored";
    /// Hints delivered to their owner.
    hints_replayed: Counter = "hints_replayed";
    /// Hints not kept because their bound was reached.
    hints_dropped: Counter = "hints_dropped";
    /// Hints dropped for their age.
    hints_expired: Counter = "hints_expired";
    /// Entries taken over from co-owners after a restart.
    rebuild_entries: Counter = "rebuild_entries";
    /// Much used entries that a rebuild has copied ahead of the rest.
    rebuild_warm_entries: Counter = "rebuild_warm_entries";
    /// Vnodes rebuilt.
    rebuild_vnodes: Counter = "rebuild_vnodes";
    /// TLS handshakes that led to a connection.
    handshakes: Counters<SecuredFrontend> = "tls_handshakes";
    /// Failed TLS handshakes; `refused_by_client`: it does not trust the node; `crowded`: too many others arrived meanwhile.
    handshakes_failed: Counters<(SecuredFrontend, HandshakeFailure)> = "tls_handshakes_failed";
    /// Requests that had to wait until the node knew the cluster's time.
    clock_waits: Counter = "clock_waits";
    /// Times the node's copy of the cluster's time was too far off to be slewed, and was set.
    clock_steps: Counter = "clock_steps";
    /// Vnodes reset to what survived.
    rebuild_lost_vnodes: Counter = "rebuild_lost_vnodes";
    /// Vnodes settled further by this node's passes of anti-entropy.
    rounds_settled: Counter = "rounds_settled_vnodes";
    /// Vnodes on which this node's anti-entropy found owners to differ.
    rounds_differing: Counter = "rounds_differing_vnodes";
    /// Entries and eviction records that this node's anti-entropy sent to owners that lacked them.
    rounds_repaired: Counter = "rounds_repaired_entries";
    /// Entries of those that owners had no room for and took as evicted.
    rounds_declined: Counter = "rounds_declined_entries";
    /// Bytes, roughly, of lists and entries that were sent for this node's anti-entropy.
    rounds_bytes: Counter = "rounds_bytes";
    /// Writes refused for coming after their time was sealed.
    sealed_writes: Counters<Consistency> = "coordinator_sealed_writes";
    /// Reads begun anew because an answer was older than what owners had agreed on since.
    unconfirmed_reads: Counters<Consistency> = "coordinator_unconfirmed_reads";
    /// Reads in batches whose owners all held the same version.
    confirmed_reads: Counters<Consistency> = "reads_confirmed";
    /// Time from a write here until another region has acknowledged its copy.
    region_lag: RegionDurations = "region_lag" in Seconds;
    /// Reads of hot keys that this node answered from a copy, without an owner.
    hot_copy_hits: Counter = "hot_copy_hits";
    /// Reads that made or renewed such a copy.
    hot_copy_fetches: Counter = "hot_copy_fetches";
    /// Reads of hot keys that clients report to have answered from their own copies.
    hot_client_hits: Counter = "hot_client_hits";
    /// Messages, keyspace events and wake-ups of blocked clients that this node has published.
    pubsub_published: Counter = "pubsub_published";
    /// Messages queued for subscribers on this node, once per subscription.
    pubsub_delivered: Counter = "pubsub_delivered";
    /// Messages that a peer may have missed because it was unreachable or too slow, once per peer.
    pubsub_dropped: Counter = "pubsub_dropped";
    /// Leases that this node's clients have got.
    leases_granted: Counter = "leases_granted";
    /// Answers that another caller holds the lease.
    leases_taken: Counter = "leases_taken";
    /// Answers that the key's owner has too many leases out, or is slow.
    leases_busy: Counter = "leases_busy";
    /// Loaded values that lost to a change of their key.
    leases_superseded: Counter = "leases_superseded";
    /// Requests with a token that held no lease.
    leases_lost: Counter = "leases_lost";
    /// Requests that have waited at this node for another caller's load.
    lease_waits: Counter = "lease_waits";
    /// Rounds of atomic operations that this node has led.
    atomic_rounds: Counter = "atomic_rounds";
    /// Attempts at atomic operations in the rounds that this node has led.
    atomic_led: Counter = "atomic_led";
    /// Atomic operations that this node has run in place, at ONE or as the sole owner of their keys. Each counts as a round, too.
    atomic_in_place: Counter = "atomic_in_place";
    /// Refusals of this node's ballots by owners that had promised a larger one.
    atomic_outbid: Counter = "atomic_outbid";
    /// Further attempts at atomic operations that this node has coordinated.
    atomic_retries: Counter = "atomic_retries";
    /// Interrupted atomic operations whose result the owners could not tell.
    atomic_unknown: Counter = "atomic_unknown";
}

fn registered<M: Metric + Clone + Default>(
    registry: &mut Registry,
    name: &str,
    help: &str,
    unit: Option<Unit>,
) -> M {
    // The registry adds a full stop of its own.
    let (metric, help) = (M::default(), help.trim().trim_end_matches('.'));
    match unit {
        Some(unit) => registry.register_with_unit(name, help, unit, metric.clone()),
        None => registry.register(name, help, metric.clone()),
    }
    metric
}

impl Metrics {
    /// Everything in OpenMetrics text, together with what was `sampled` for it and what the process uses.
    #[must_use]
    pub fn text(&self, sampled: Vec<Family>) -> String {
        let mut text = String::new();
        match self.write(&mut text, sampled) {
            Ok(()) => text,
            Err(error) => format!("# cannot encode metrics: {error}\n"),
        }
    }

    fn write(&self, text: &mut String, sampled: Vec<Family>) -> fmt::Result {
        text::encode_registry(text, &self.registry.lock())?;
        let mut registry = Registry::with_prefix("shoal");
        registry.register_collector(Box::new(Scrape(sampled)));
        text::encode_registry(text, &registry)?;
        let mut registry = Registry::default();
        registry.register_collector(Box::new(Scrape(process::families())));
        text::encode_registry(text, &registry)?;
        text::encode_eof(text)
    }
}

/// The first name of [`SecuredFrontend`].
#[deprecated(note = "it is called `SecuredFrontend`")]
pub type SecuredDoor = SecuredFrontend;

/// The first name of [`FrontendRefusals`].
#[deprecated(note = "it is called `FrontendRefusals`")]
pub type DoorRefusals = FrontendRefusals;
