//! Keeps a partitioned minority from serving quorums after the majority has cut it off.
//!
//! A node coordinates quorums only for a lease after half of the voters have answered it. They cut off nobody before an absence of
//! twice that length.

use super::RingLedger;
use crate::{mutant, replica::Replicas};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::{ReplicaAnswer, ReplicaOp};
use std::{convert::Infallible, time::Duration};
use tokio::time::{Instant, sleep};

/// How long voters have to answer, and the pause before they are asked again.
const TIMEOUT: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(250);
/// A node that starts has this long to reach the others.
const FIRST: Duration = Duration::from_secs(5);

/// Renews the lease for ever, and publishes when it has lapsed.
pub(super) async fn keep(replicas: &Replicas, length: Duration) -> Infallible {
    let (cluster, mut end) = (&replicas.local.cluster, Instant::now() + FIRST.min(length));
    loop {
        // Also before asking: this node may have been paused.
        publish(replicas, end);
        let asked = Instant::now();
        let is_renewed = reaches_half(replicas, &cluster.view()).await;
        if is_renewed {
            end = asked + length;
        }
        publish(replicas, end);
        // An isolated node or a new one has to notice a change soon.
        let has_voters = cluster.view().record().is_some();
        sleep(if is_renewed && has_voters { length / 4 } else { RETRY }).await;
    }
}

fn publish(replicas: &Replicas, end: Instant) {
    let has_lapsed = Instant::now() >= end && !mutant::active("minority_outlives_its_lease");
    match (replicas.local.cluster.set_isolated(has_lapsed), has_lapsed) {
        (true, true) => {
            sometimes("lease of a minority lapsed");
            tracing::warn!(
                "this node reaches fewer than half of the members, who may cut it off: it serves only ONE"
            );
        }
        (true, false) => tracing::info!("this node reaches half of the members again"),
        (false, _) => {}
    }
}

/// Whether the voters that know no newer record leave no majority to the others. Always so where a minority owns no quorum,
/// and among sole owners, who are never cut off.
async fn reaches_half(replicas: &Replicas, view: &ClusterView) -> bool {
    let Some(record) = view.record() else { return true };
    let voters = RingLedger::voters(record);
    if voters.len() <= 2 * record.quorum() || record.quorum() == 1 {
        return true;
    }
    let asked =
        (0..).zip(view.members()).filter(|(_, it)| voters.iter().any(|voter| voter == it.node_id.as_str()));
    let questions = asked.map(|(voter, _)| (voter, ReplicaOp::RingFetch)).collect();
    let answers = replicas.ask_each(view, None, questions, Instant::now() + TIMEOUT).await;
    let known = replicas.local.ring.record().map(|record| record.number());
    let agreeing = answers.iter().filter(|answer| {
        matches!(answer, Some(Ok(ReplicaAnswer::RingState(Some(theirs)))) if Some(theirs.number()) <= known)
    });
    2 * agreeing.count() >= voters.len()
}
