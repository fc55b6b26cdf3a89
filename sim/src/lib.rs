//! Seeded fault-injection simulation of whole Shoal clusters.
//!
//! To test your own application, begin at [`Simulation`]. The rest of this page is about Shoal's own runs.
//!
//! ```text
//! seed -> options -> cluster + workload + nemesis -> history, snapshots -> invariants -> report
//! ```
//!
//! One seed is one process built with `--cfg madsim`: it boots real nodes on a simulated network, lets clients work
//! while faults bite, heals everything, and checks what was promised against what was seen. The same seed gives the
//! same run, byte for byte.
//!
//! - [`features`] are chosen by flags, and [`options`] draws every other parameter from the seed; [`fault`] is the vocabulary of what can go wrong.
//! - `driver` makes every run, and `launch` chooses its workload. A workload writes its calls and faults into the `journal`, and asks
//!   `steps` before each, so that every run has a timeline and can be shrunk.
//! - `cluster` and `session` are the joints with the product: real nodes, the real client. The
//!   latter is there in plain builds, too, for whoever breaks real processes and has the same judges.
//! - [`calls`] draws what clients ask for; [`atomic`] turns that into counters, locks, compare-and-set and collections.
//!   [`transfers`] has the calls on several keys.
//! - [`scenario`] fixes by hand what seeds leave to chance; [`scripts`] do so for deliberate bugs and rare situations.
//! - `workload` and `nemesis` drive them through a [`SimCluster`]; `run` has the phases of those workloads.
//! - [`history`] and [`snapshot`] are the evidence, [`invariants`] judge it, [`report`] and [`timeline`] tell.
//! - [`regions`] runs several clusters, with steps and promises of its own. [`full`] does so for nodes that are full.
//! - [`churn`] troubles the membership of a cluster, and judges its progress and the honesty of its checks.
//! - [`queues`] is an application like any other, with consumer groups, blocked clients and subscribers.
//! - [`watermark`] and [`handover`] are apart from all that: models of one rule each, in the package `shoal-models`.
//! - `runner` (plain builds) compiles the simulation and runs one process per seed.
//!
//! The evidence and its judges are pure and compile in every build, so their own tests need no simulator. A client that
//! is given a value nobody wrote is a broken promise:
//!
//! ```
//! use shoal_proto::types::{Consistency, Tag, UnixMillis};
//! use shoal_sim::{
//!     content::{Content, KeyId, WriteId},
//!     evidence::Evidence,
//!     history::{Action, Answer, History, Operation, SimTime},
//!     invariants::nothing_invented,
//!     snapshot::Snapshot,
//! };
//! use std::time::Duration;
//!
//! let (key, level) = (KeyId(1), Consistency::Quorum);
//! let answer = Answer::Hit {
//!     content: Content::Of(WriteId { client: 2, sequence: 7, key }),
//!     tag: Tag::from_bits(1).unwrap(),
//!     expires_at: None,
//!     reached: level,
//! };
//! let (start, end) = (SimTime(0), SimTime(900));
//! let read = Operation { client: 1, sequence: 1, via: Some(0), key, action: Action::Read, level, start, end, answer };
//! let history = History {
//!     replicas: 3,
//!     epoch: UnixMillis(0),
//!     clock_bound: Duration::ZERO,
//!     call_timeout: Duration::from_millis(500),
//!     operations: vec![read],
//! };
//! let (at_heal, converged) = (Snapshot::default(), Snapshot::default());
//! let evidence = Evidence {
//!     history,
//!     incidents: Vec::new(),
//!     changes: Vec::new(),
//!     tenures: Vec::new(),
//!     peaks: Default::default(),
//!     evicts: false,
//!     at_heal,
//!     converged,
//! };
//! assert_eq!(nothing_invented::check(&evidence).len(), 1);
//! ```
//!
//! # Extending it
//!
//! - **A fault**: see `sim/src/fault/mod.rs`.
//! - **An invariant**: see `sim/src/invariants/mod.rs`.
//! - **A situation**: `sometimes("name")` where it occurs, and the name in `SITUATIONS`. If few seeds meet it, add a script that
//!   does with every seed, and name both in `SCRIPTED` of `sim/tests/simulation.rs`.
//! - **A mutant**, a deliberate bug: `mutant::active("name")` for the wrong branch, the name in `LATER` of `sim/src/runner/mutants.rs`,
//!   and a script in `sim/src/scripts.rs` that breaks a promise with the bug, whatever the seed, and none without.
//! - **A regression**: a property test if possible. Otherwise pin the seed in `sim/tests/simulation.rs` with the reason, while
//!   it still meets the situation.
//!
//! `cargo test --workspace --test simulation -- --ignored` runs seeds and scripts that must meet every situation of `hooks::SITUATIONS`.
//! `SHOAL_SIM_SEEDS=500` runs more seeds.

pub mod atomic;
pub mod calls;
pub mod churn;
pub mod content;
pub mod evidence;
pub mod fault;
pub mod features;
pub mod flash;
pub mod full;
pub mod history;
pub mod invariants;
pub mod millis;
pub mod options;
pub mod queues;
pub mod regions;
pub mod report;
pub mod scenario;
pub mod scripts;
pub mod session;
pub mod skew;
pub mod snapshot;
pub mod timeline;
pub mod transfers;

mod application;
mod steps;

pub use application::{SimCluster, SimHost, Simulation};
pub use shoal_models::{handover, model, watermark};

#[cfg(madsim)]
mod cluster;
#[cfg(madsim)]
mod disk;
#[cfg(madsim)]
mod driver;
#[cfg(madsim)]
pub mod ending;
#[cfg(madsim)]
mod journal;
#[cfg(madsim)]
mod launch;
#[cfg(madsim)]
mod nemesis;
#[cfg(madsim)]
mod run;
#[cfg(madsim)]
mod state_directory;
#[cfg(madsim)]
mod watch;
#[cfg(madsim)]
mod workload;
#[cfg(madsim)]
#[doc(hidden)]
pub use application::redis::SimRedis;
#[cfg(madsim)]
pub use {
    driver::Outcome,
    launch::run_and_tell,
    run::{run_atomic, run_loaders, run_scenario},
};

#[cfg(not(madsim))]
pub mod runner;

/// Its Rust is tested with this crate.
#[cfg(doctest)]
#[doc = include_str!("../../docs/use/SIMULATION.md")]
struct Manual;
