//! Runs in which the membership of a small cluster is in trouble, while Redis clients call at QUORUM through every node.
//!
//! `plan` draws the settings and one or two episodes, `world` plays them on real nodes, and `clients` makes the calls.
//! If the cluster may not remove dead members by itself, a simulated operator gives them up.
//!
//! `progress` and `honesty` judge one promise each. Values are judged as those of [full nodes](crate::full) are. These are all promises:
//!
//! - **Nothing returns, non-evictable keys stay, counters.** A write that was acknowledged at QUORUM stays, a key that was deleted at
//!   QUORUM stays gone, and no counter returns a number twice. A vnode is exempt if two of its owners crash in one episode, or if the
//!   operator or `accept_loss` gives them up.
//! - **Nodes stay.** No node exits because of a newcomer or of gossip.
//! - **Clusters stay apart.** No node knows of a node of the second cluster.
//! - **Progress.** Within 60 s of the last fault, every change of members has ended, and all health checks succeed. The cluster's
//!   configuration agrees with each node's zone, capacity and `--join`.
//! - **Honesty.** While a node's health checks say that all keys have a quorum, its requests at QUORUM succeed. The first 5.5 s of a fault
//!   are exempt, because the failure detector needs time. Stopping a node that reports that it is safe to stop makes no request fail.
//!
//! `RUST_LOG=warn,journal=debug cargo sim replay 17 --workload churn` shows each step and call.

#[cfg(madsim)]
mod clients;
#[cfg(any(madsim, test))]
mod honesty;
#[cfg(madsim)]
mod plan;
#[cfg(any(madsim, test))]
mod progress;
#[cfg(madsim)]
mod world;

#[cfg(madsim)]
pub(crate) use world::drive;
