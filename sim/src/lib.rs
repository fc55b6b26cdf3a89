//! Seeded fault-injection simulation of whole Shoal clusters.
//!
//! To test your own application, begin at [`Simulation`]. The rest of this page is about Shoal's own runs.
//!
//! ```text
//! seed -> plan: cluster + loads + faults -> history, snapshots -> judges -> report
//! ```
//!
//! One seed is one process built with `--cfg madsim`: it boots real nodes on a simulated network, lets clients work
//! while faults bite, heals everything, and checks what was promised against what was seen. The same seed gives the
//! same run, byte for byte.
//!
//! - [`features`] are chosen by flags. From them and the seed, [`options`] and `plan` draw all else. A [`scenario`] fixes by hand what
//!   seeds leave to chance; [`scripts`] do so for deliberate bugs and rare situations.
//! - `driver` gives a run its simulator, `run` has its phases, and `world` is what they share.
//! - `cluster` and [`session`] are the joints with the product: real nodes, the real client.
//! - `workload` has the loads. [`calls`], [`atomic`], [`transfers`] and [`regions`] draw what some of them ask for.
//! - `nemesis` injects all faults: each [`fault`] of fixed steps, and the episodes, which depend on how the cluster reacts.
//! - All of them write into the `journal`, and ask `steps` before each call and fault, so every run has a [`timeline`] and can be shrunk.
//! - The `ledger` follows every copy in the stores, so that each key that is lost names its cause.
//! - `judges` read the history. Those that compare versions are the [`invariants`], whose [`evidence`] is public.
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
//! - **A trait of clusters, a load, a fault or a judge**: see `docs/internals/TESTING.md`.
//! - **A situation**: `sometimes("name")` where it occurs, and the name in `SITUATIONS`. If few seeds meet it, add a script that
//!   does with every seed, and name both in `SCRIPTED` of `sim/tests/simulation.rs`.
//! - **A mutant**, a deliberate bug: `mutant::active("name")` for the wrong branch, and a script in `sim/src/scripts/` that names it,
//!   and breaks a promise with the bug, whatever the seed, and none without. If drawn runs are to catch it instead, give it a row of
//!   `DRAWN` in `sim/src/runner/mutants.rs`.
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
mod judges;
mod ledger;
mod plan;
mod steps;

pub use application::{SimCluster, SimHost, Simulation};
pub use shoal_models::{handover, model, watermark};

#[cfg(madsim)]
mod cluster;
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
mod workload;
#[cfg(madsim)]
mod world;
#[cfg(madsim)]
#[doc(hidden)]
pub use application::redis::SimRedis;
#[cfg(madsim)]
pub use {
    driver::Outcome,
    launch::{run_and_tell, run_atomic, run_loaders, run_scenario},
};

#[cfg(not(madsim))]
pub mod runner;

/// Its Rust is tested with this crate.
#[cfg(doctest)]
#[doc = include_str!("../../docs/use/SIMULATION.md")]
struct Manual;
