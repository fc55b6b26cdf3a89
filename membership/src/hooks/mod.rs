//! What the simulation sees of the product and does to it. Compiled in under `--cfg madsim` alone; in any other
//! build every hook is empty, except that debug builds check invariants. Deliberate bugs also need `--cfg shoal_mutants`.
//!
//! - `always` states an invariant.
//! - [`sometimes`](fn@sometimes) tells that a situation has come about which runs must meet somewhere.
//! - [`buggify`](fn@buggify), [`stall`] and [`crash_point`] misbehave as networks and machines do.
//! - `CopyReports` tells why each copy of a key vanishes.
//! - `wired` gives the links between nodes a bandwidth, queues and an MTU.
//! - [`mutant`] misbehaves as nobody may: each deliberate bug has to be caught.
//! - [`witness`](fn@witness) adds what nodes say to each other to the hash by which two runs of a seed are compared.
//!
//! They act on a whole process, which runs one seed.

mod always;
mod buggify;
mod copies;
pub mod mutant;
mod sometimes;
mod wire;
mod witness;

#[doc(hidden)]
pub use always::always;
pub use buggify::{buggify, crash_point, stall};
#[doc(hidden)]
pub use copies::*;
pub use sometimes::{SITUATIONS, sometimes};
#[doc(hidden)]
pub use wire::*;
pub use witness::witness;

#[cfg(madsim)]
pub use {
    buggify::{Quirk, arm, crashed, disarm, seed},
    sometimes::met,
    witness::witnessed,
};
