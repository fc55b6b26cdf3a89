//! Pure: what the product promises, one promise per file, each a function over the evidence of a run.
//!
//! A new one is a file here, listed in `ALWAYS` or `UNLESS_EVICTED`. It may look at nothing but the `Evidence`, so a bug in the
//! product cannot excuse itself. Test it with a history that it accepts and one that it rejects, and add a mutant that only it
//! catches.

pub mod atomic;
pub mod availability;
pub mod cluster_time;
pub mod convergence;
pub mod copies;
pub mod deadlines;
pub mod durability;
pub mod expiry;
mod floor;
pub mod flush;
pub mod freshness;
pub mod leases;
pub mod lifetime;
pub mod linearizable;
pub mod memory;
pub mod monotonic;
pub mod no_resurrection;
pub mod nothing_invented;
pub mod sessions;
pub mod settled;
#[cfg(test)]
pub(crate) mod testing;
pub mod transfers;
mod violation;
pub(crate) mod write_order;

pub use violation::Violation;

use crate::evidence::Evidence;

/// A promise: every way in which the run broke it.
pub type Invariant = fn(&Evidence) -> Vec<Violation>;

/// Those that hold whatever happens, in the order in which their violations are told.
pub const ALWAYS: [Invariant; 8] = [
    nothing_invented::check,
    expiry::check,
    cluster_time::check,
    settled::check,
    sessions::check,
    memory::check,
    deadlines::check,
    availability::check,
];

/// Those that hold where no node has to evict: a value that one owner evicted leaves no trace.
pub const UNLESS_EVICTED: [Invariant; 8] = [
    freshness::check,
    monotonic::check,
    linearizable::check,
    no_resurrection::check,
    flush::check,
    lifetime::check,
    durability::check,
    convergence::check,
];

/// Those that can be judged by what clients saw alone, on a machine of any speed.
pub const SEEN_BY_CLIENTS: [Invariant; 8] = [
    nothing_invented::check,
    expiry::check,
    sessions::check,
    freshness::check,
    monotonic::check,
    linearizable::check,
    no_resurrection::check,
    lifetime::check,
];

/// How many promises there are.
pub const COUNT: usize = ALWAYS.len() + UNLESS_EVICTED.len();

/// The promises that bind a run.
pub fn binding(evidence: &Evidence) -> impl Iterator<Item = Invariant> {
    let if_kept: &[Invariant] = if evidence.evicts { &[] } else { &UNLESS_EVICTED };
    ALWAYS.iter().chain(if_kept).copied()
}

/// Every broken promise of a run.
#[must_use]
pub fn check_all(evidence: &Evidence) -> Vec<Violation> {
    binding(evidence).flat_map(|invariant| invariant(evidence)).collect()
}
