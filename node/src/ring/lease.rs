//! Keeps a partitioned minority from serving quorums after the majority has cut it off.
//!
//! A node coordinates quorums only under a lease from half of the voters. To cut it off takes a majority of them, whose leases have
//! ended and who renew none until the election is over.
//!
//! Where a minority can own a quorum, a node coordinates above ONE only under a lease. It lasts for half of `dead_node_grace`
//! after half of the voters have renewed it, and for 5 s after a start. A voter renews none for a member that it cannot reach, or
//! has voted to remove. Before a cut-off, a majority confirms that its renewals have ended, and renews none for the 8 s that the
//! election may take. If a later election completes that record, a lease may outlast it. Sole owners are never cut off
//! unattended.
//!
//! A node that may have been cut off refuses requests above ONE, and still answers its peers. So reads at ONE and backups keep
//! working after a lost majority.
//!
//! **Rejected:** owners that stop voting. An owner cannot tell a read's level.
//!
//! **Cost:** a node that reaches both sides, and loses the majority just before the cut-off, can use the minority's quorum until
//! its lease ends.

use super::{RingLedger, ask_voters};
use crate::{mutant, replica::Replicas};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_peer::message::{PeerError, RenewLease, RevokeLeases};
use shoal_proto::types::{NodeId, RingRecord};
use std::{convert::Infallible, time::Duration};
use tokio::time::{Instant, sleep};

/// How long voters have to answer, and the pause before they are asked again.
const TIMEOUT: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(250);
/// A node that starts has this long to reach the others.
const FIRST: Duration = Duration::from_secs(5);

/// Renews the lease for ever, and publishes when it has lapsed.
pub(super) async fn keep(replicas: &Replicas, length: Duration) -> Infallible {
    let length = length.min(Duration::from_millis(u32::MAX.into()));
    let (cluster, mut end) = (&replicas.local.cluster, Instant::now() + FIRST.min(length));
    loop {
        // Also before asking: this node may have been paused.
        publish(replicas, end);
        let asked = Instant::now();
        let is_renewed = renew(replicas, &cluster.view(), length).await;
        if is_renewed {
            end = asked + length;
        }
        publish(replicas, end);
        // An isolated node or a new one has to notice a change soon.
        let has_voters = cluster.view().record().is_some();
        sleep(if is_renewed && has_voters { length / 4 } else { RETRY }).await;
    }
}

/// Whether `members` may be cut off within `window` from now. Never beside the last release, which holds no lease.
pub(super) async fn revoke(
    replicas: &Replicas,
    record: &RingRecord,
    members: Vec<NodeId>,
    window: Duration,
) -> bool {
    let call = RevokeLeases { members, window };
    let replies = ask_voters(replicas, record, call, TIMEOUT).await;
    let agreeing = replies.iter().filter(|reply| **reply == Ok(true)).count();
    2 * agreeing > replies.len() && !replies.contains(&Err(PeerError::UnknownCall))
}

fn publish(replicas: &Replicas, end: Instant) {
    let has_lapsed = Instant::now() >= end && !mutant::active("minority_outlives_its_lease");
    match (replicas.local.cluster.set_isolated(has_lapsed), has_lapsed) {
        (true, true) => {
            sometimes("lease of a minority lapsed");
            tracing::warn!(
                "this node is in touch with fewer than half of the members, who may cut it off: it serves only ONE"
            );
        }
        (true, false) => tracing::info!("this node is in touch with half of the members again"),
        (false, _) => {}
    }
}

/// Whether the voters that renew the lease, and know no newer record, leave no majority to the others. Always so where a minority
/// owns no quorum, and among sole owners, who are never cut off.
async fn renew(replicas: &Replicas, view: &ClusterView, length: Duration) -> bool {
    let Some(record) = view.record() else { return true };
    if RingLedger::voter_ids(record).len() <= 2 * record.quorum() || record.quorum() == 1 {
        return true;
    }
    let call = RenewLease { node: view.me().clone(), length };
    let replies = ask_voters(replicas, record, call, TIMEOUT).await;
    let known = replicas.local.ring.record().map_or(0, |record| record.epoch());
    let agreeing = replies.iter().filter(|reply| match reply {
        Ok(epoch) => epoch.is_some_and(|epoch| epoch <= known),
        // The last release cuts off nobody.
        Err(error) => *error == PeerError::UnknownCall,
    });
    2 * agreeing.count() >= replies.len()
}
