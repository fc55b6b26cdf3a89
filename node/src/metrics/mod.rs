//! What one node counts, in a registry of its own: several nodes share a process in `dev` and in simulation.
//!
//! - [`requests`] counts what doors answer, on the hot path.
//! - [`Metrics`] holds the counters of everything rarer.
//! - [`Family`] tells numbers that other parts keep themselves, read when a scrape comes.

mod connections;
mod handshakes;
mod histogram;
mod process;
mod refusals;
pub mod requests;
mod sample;
mod table;

pub use connections::{Connections, Ending, Place};
pub use handshakes::{HandshakeFailure, SecuredDoor};
pub use histogram::Histogram;
pub use process::resident_bytes;
pub use refusals::{DoorRefusals, Refused};
pub use requests::{DoorName, DoorRequests, Failure, Operation, Requests, Tally};
pub use sample::{Family, Value};
pub use table::{Counters, Durations, Label, Labels};

use parking_lot::Mutex;
use prometheus_client::{
    encoding::text,
    metrics::counter::Counter,
    registry::{Metric, Registry, Unit},
};
use sample::Scrape;
use shoal_proto::types::Consistency;
use std::fmt;

/// Everything a node counts outside its store.
pub struct Metrics {
    // Written once, read by scrapes.
    registry: Mutex<Registry>,
    /// Requests of clients, by door.
    pub requests: Requests,
    /// Clients that were not let in, or not let do what they asked for.
    pub auth_refused: Counters<(DoorName, Refused)>,
    /// Requests that could not reach their level.
    pub unavailable: Counters<Consistency>,
    /// Requests whose deadline passed.
    pub timeouts: Counters<Consistency>,
    /// Requests begun anew because a replica knew a newer record or generation.
    pub stale_restarts: Counters<Consistency>,
    /// Writes that met a larger version.
    pub superseded: Counters<Consistency>,
    /// Reads that brought owners up to date before they answered.
    pub read_repairs: Counters<Consistency>,
    /// Reads at one owner whose other owners were asked afterwards.
    pub background_reads: Counter,
    /// Of them, those that brought owners up to date.
    pub background_repairs: Counter,
    /// How long sampled writes took from their acknowledgement until all owners showed them.
    pub write_visibility: Durations<Consistency>,
    /// Sampled writes that some owner did not show for as long as they were watched.
    pub writes_unseen: Counters<Consistency>,
    /// Hedges, and looks at answered requests, that would have added too much to the load.
    pub extra_refused: Counter,
    /// Deletes that met ONE where QUORUM was out of reach.
    pub degraded_deletes: Counter,
    /// Writes kept for an owner that could not be reached.
    pub hints_stored: Counter,
    /// Hints delivered.
    pub hints_replayed: Counter,
    /// Hints not kept because the bound was reached.
    pub hints_dropped: Counter,
    /// Hints dropped for their age.
    pub hints_expired: Counter,
    /// Entries taken over from co-owners after a restart.
    pub rebuild_entries: Counter,
    /// Vnodes rebuilt.
    pub rebuild_vnodes: Counter,
    /// TLS handshakes that led to a connection.
    pub handshakes: Counters<SecuredDoor>,
    /// TLS handshakes that did not.
    pub handshakes_failed: Counters<(SecuredDoor, HandshakeFailure)>,
    /// Requests that had to wait until the node knew the cluster's time.
    pub clock_waits: Counter,
    /// Times the node's copy of the cluster's time was too far off to be slewed and was set.
    pub clock_steps: Counter,
    /// Vnodes that went on with what survived because too few owners still held memory.
    pub rebuild_lost_vnodes: Counter,
    /// Vnodes that were settled further by rounds of this node.
    pub rounds_settled: Counter,
    /// Vnodes on which a round found owners to differ.
    pub rounds_differing: Counter,
    /// Entries and ghosts that rounds sent to owners that lacked them.
    pub rounds_repaired: Counter,
    /// Entries of those that owners had no room for, and took as evicted.
    pub rounds_declined: Counter,
    /// About how many bytes of lists and entries rounds caused to be sent.
    pub rounds_bytes: Counter,
    /// Writes that came to owners after these had sealed what they belonged to.
    pub sealed_writes: Counters<Consistency>,
    /// Reads begun anew because an owner's answer was older than what all owners had agreed on since.
    pub unconfirmed_reads: Counters<Consistency>,
    /// Reads of this node's own copies of which other owners said that they hold the same.
    pub confirmed_reads: Counters<Consistency>,
    /// Rounds of atomic operations that this node has led.
    pub atomic_rounds: Counter,
    /// Attempts at atomic operations in the rounds that this node has led.
    pub atomic_led: Counter,
    /// Refusals of this node's ballots by owners that had promised a larger one.
    pub atomic_outbid: Counter,
    /// Further attempts at atomic operations that this node has coordinated.
    pub atomic_retries: Counter,
    /// Interrupted atomic operations whose result the owners could not tell.
    pub atomic_unknown: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::with_prefix("shoal");
        let r = &mut registry;
        Self {
            requests: Requests::new(r),
            auth_refused: added(
                r,
                "auth_refused",
                "Clients and requests refused for what they have not proven or may not do",
            ),
            unavailable: added(r, "coordinator_unavailable", "Requests whose level was out of reach"),
            timeouts: added(r, "coordinator_timeouts", "Requests whose deadline passed"),
            stale_restarts: added(
                r,
                "coordinator_stale_restarts",
                "Requests begun anew because a replica knew a newer ring or generation",
            ),
            superseded: added(r, "coordinator_superseded", "Writes that met a larger version"),
            read_repairs: added(
                r,
                "read_repairs",
                "Reads that brought owners up to date before they answered",
            ),
            background_reads: added(
                r,
                "background_reads",
                "Reads at one owner whose other owners were asked afterwards",
            ),
            background_repairs: added(
                r,
                "background_repairs",
                "Reads at one owner after which other owners were brought up to date",
            ),
            write_visibility: timed(
                r,
                "write_visibility",
                "How long sampled writes took from their acknowledgement until all owners showed them",
            ),
            writes_unseen: added(
                r,
                "writes_unseen",
                "Sampled writes that some owner did not show for as long as they were watched",
            ),
            extra_refused: added(
                r,
                "coordinator_extra_refused",
                "Hedged reads and background repairs left out because they would add more than a tenth to the load",
            ),
            degraded_deletes: added(
                r,
                "degraded_deletes",
                "Deletes that met ONE where QUORUM was out of reach",
            ),
            hints_stored: added(r, "hints_stored", "Writes kept for an owner that could not be reached"),
            hints_replayed: added(r, "hints_replayed", "Hints delivered to their owner"),
            hints_dropped: added(r, "hints_dropped", "Hints not kept because their bound was reached"),
            hints_expired: added(r, "hints_expired", "Hints dropped for their age"),
            rebuild_entries: added(r, "rebuild_entries", "Entries taken over from co-owners after a restart"),
            rebuild_vnodes: added(r, "rebuild_vnodes", "Vnodes rebuilt"),
            handshakes: added(r, "tls_handshakes", "TLS handshakes that led to a connection"),
            handshakes_failed: added(
                r,
                "tls_handshakes_failed",
                "TLS handshakes that led to none, whose clients were let go",
            ),
            clock_waits: added(
                r,
                "clock_waits",
                "Requests that had to wait until the node knew the cluster's time",
            ),
            clock_steps: added(
                r,
                "clock_steps",
                "Times the node's copy of the cluster's time was too far off to be slewed, and was set",
            ),
            rebuild_lost_vnodes: added(r, "rebuild_lost_vnodes", "Vnodes reset to what survived"),
            rounds_settled: added(
                r,
                "rounds_settled_vnodes",
                "Vnodes settled further by rounds of this node",
            ),
            rounds_differing: added(
                r,
                "rounds_differing_vnodes",
                "Vnodes on which a round of this node found owners to differ",
            ),
            rounds_repaired: added(
                r,
                "rounds_repaired_entries",
                "Entries and ghosts that rounds of this node sent to owners that lacked them",
            ),
            rounds_declined: added(
                r,
                "rounds_declined_entries",
                "Entries of those that owners had no room for and took as evicted",
            ),
            rounds_bytes: added(
                r,
                "rounds_bytes",
                "Bytes, roughly, of lists and entries that were sent for rounds of this node",
            ),
            sealed_writes: added(
                r,
                "coordinator_sealed_writes",
                "Writes refused for coming after their time was sealed",
            ),
            unconfirmed_reads: added(
                r,
                "coordinator_unconfirmed_reads",
                "Reads begun anew because an answer was older than what owners had agreed on since",
            ),
            confirmed_reads: added(
                r,
                "reads_confirmed",
                "Reads of this node's own copies, many at once, of which other owners said that they hold the same",
            ),
            atomic_rounds: added(r, "atomic_rounds", "Rounds of atomic operations that this node has led"),
            atomic_led: added(
                r,
                "atomic_led",
                "Attempts at atomic operations in the rounds that this node has led",
            ),
            atomic_outbid: added(
                r,
                "atomic_outbid",
                "Refusals of this node's ballots by owners that had promised a larger one",
            ),
            atomic_retries: added(
                r,
                "atomic_retries",
                "Further attempts at atomic operations that this node has coordinated",
            ),
            atomic_unknown: added(
                r,
                "atomic_unknown",
                "Interrupted atomic operations whose result the owners could not tell",
            ),
            registry: Mutex::new(registry),
        }
    }
}

fn timed<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register_with_unit(name, help, Unit::Seconds, metric.clone());
    metric
}

fn added<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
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
