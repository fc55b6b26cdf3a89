//! Keeps a full cluster warm through the loss of a node: each popular key stays on two owners, and a cold one on its home.
//!
//! ```text
//! hits -> the store marks a key as popular -> reports: to its partner -> popular: keep it, or refetch it
//! an owner goes or comes                   -> handover: all popular keys of its vnodes, the same way
//! another owner is to be the home          -> heirs: all values of its vnodes -> inherit: refetch them
//! ```
//!
//! `full_cache/homes.rs` chooses homes and partners, and `roles` tells them to the store. Other regions get the reports too. None of this
//! begins until some member has evicted a value (`evictions`). `docs/operate/MEMORY.md` has the promises.

pub(super) mod bequest;
mod evictions;
mod heirs;
mod inherit;
mod owner_changes;
pub(crate) mod popular;
mod refetch;
mod reports;
mod roles;
mod sole_hits;

pub use owner_changes::before_stop;

use crate::{Replicas, full_cache::homes, region::Regions};
use futures::future::{join, join4};
use shoal_membership::ClusterView;
use shoal_node_base::{metrics::Metrics, mutant};
use shoal_proto::types::Vnode;
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// How often an idle part of this work looks for more. The store wakes nobody, which would cost each hit and each eviction.
const IDLE: Duration = Duration::from_millis(100);
/// How long another node has to answer a report or an announcement.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Works until `shutdown`.
pub async fn run(
    replicas: Replicas,
    regions: Option<Arc<Regions>>,
    metrics: Arc<Metrics>,
    shutdown: CancellationToken,
) {
    let replicas = &replicas;
    let work = join4(
        roles::follow(replicas),
        evictions::announce(replicas),
        reports::send_each(replicas, regions.as_deref(), &metrics),
        replicas
            .peers
            .cores
            .in_background(join(owner_changes::follow_owners(replicas), heirs::follow(replicas))),
    );
    tokio::select! {
        biased;
        () = shutdown.cancelled() => {}
        _ = work => {}
    }
}

/// The owner that is told of the keys which are popular here.
fn partner(view: &ClusterView, vnode: Vnode) -> Option<u16> {
    homes::own_partner(view, vnode).filter(|_| !mutant::active("keep_hits_to_itself"))
}
