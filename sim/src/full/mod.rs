//! Runs of full nodes: clients keep sessions, sets and queues beside a cache that overflows memory, hints and the room for
//! tombstones, while nodes fail and an operator restarts and resizes the cluster.
//! In the runs of a `fleet`, machines come and go without an operator.
//!
//! `plan` draws the steps, `world` takes them on real nodes, `clients` makes the calls, and `promises` judges each answer.
//!
//! A run draws a policy and three to five nodes of 512 to 768 KiB. Redis clients keep sessions, sets, hashes and queues at a
//! quorum, some in a single-slot database, and one queue may be long. A cache beside them overflows memory, hints and the room
//! for tombstones. Each run has two of these episodes, some over slow links:
//!
//! - A node is paused, cut off, stopped or killed, or gossips but takes no connections.
//! - One node lags, the next is away, and a third crashes.
//! - Keys are changed after all owners but one have evicted them.
//! - Nodes restart together or in turn, with or without snapshots, some with less memory than they have filled.
//! - Members leave and join, or the number of copies changes while an owner lags.
//!
//! In most runs that evict, popular keys first return to owners that have evicted them, while clients change them.
//!
//! In a run of a fleet, several nodes join and leave at once, one dies meanwhile, a zone is lost, or two members die or are
//! partitioned for good. Within a minute, exactly the living nodes that want to be members must be, with three copies.
//!
//! - **nothing returns:** What was deleted, replaced, popped or refused is never read, whatever was evicted, also if the removal
//!   found nothing.
//! - **spared keys stay:** No acknowledged element of a key that the policy spares is missing. One node at a time loses its
//!   memory.
//! - **popular keys stay:** In a script, the keys that were read through one node outlive it.
//! - **orderly stop:** Each leaves a snapshot.
//! - **recovery:** Nodes become ready without giving up a vnode, and changes of owners end. A node that stays unready above its
//!   limit gets more memory. One that refuses to start gets back what it had.
//! - **service:** 70 % of the calls are answered. In the end all keys can be read, and deletions make room for writes.
//!
//! `RUST_LOG=warn,journal=debug` shows the steps and calls of a replay. Such small stores have one shard, so no collection
//! borrows room, and reads never use up the 1 MiB beyond the reserve.

#[cfg(madsim)]
pub(crate) mod clients;
#[cfg(madsim)]
pub(crate) mod plan;
#[cfg(any(madsim, test))]
pub(crate) mod promises;
#[cfg(madsim)]
mod world;

#[cfg(madsim)]
pub(crate) use world::drive;
#[cfg(madsim)]
pub use world::run;
