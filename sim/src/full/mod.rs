//! Runs of full nodes: clients keep sessions, sets and queues beside a cache that overflows memory, hints and the room for
//! tombstones, while nodes fail and an operator restarts and resizes the cluster.
//! In the runs of a `fleet`, machines come and go without an operator.
//!
//! `plan` draws the steps, `world` takes them on real nodes, `clients` makes the calls, and `promises` judges each answer.

#[cfg(madsim)]
mod clients;
#[cfg(madsim)]
mod plan;
#[cfg(any(madsim, test))]
mod promises;
#[cfg(madsim)]
mod world;

#[cfg(madsim)]
pub use world::run;
