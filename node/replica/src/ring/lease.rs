//! Keeps a partitioned minority from serving quorums after the majority has cut it off.
//!
//! A node coordinates quorums only under a lease from half of the voters. To cut it off takes a majority of them, whose leases have
//! ended and who renew none until the election is over.
//!
//! Where a minority can own a quorum, a node coordinates above ONE only under a lease. It lasts for half of `dead_node_grace`
//! after half of the voters have renewed it, so it has ended when the cluster asks an operator for a cut-off. With `accept_loss`, and
//! after a start, it lasts for 5 s, since what a minority acknowledges may be lost then. A voter renews none for a member that it cannot reach, or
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
use crate::Replicas;
use shoal_membership::{Deadline, hooks::sometimes};
use shoal_node_base::mutant;
use shoal_peer::message::{RenewLease, RevokeLeases};
use shoal_proto::types::{NodeId, RingRecord};
use std::{convert::Infallible, time::Duration};
use tokio::time::sleep;

/// How long voters have to answer, and the pause before they are asked again.
const TIMEOUT: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_millis(250);
/// How often a node looks whether a renewal is due.
const LOOK: Duration = Duration::from_millis(200);
/// It outlasts a hiccup, and lets a node that starts reach the others.
pub(super) const SHORT: Duration = Duration::from_secs(5);

/// Renews the lease for ever, and publishes its end.
pub(super) async fn keep(replicas: &Replicas, length: Duration) -> Infallible {
    let length = length.min(Duration::from_millis(u32::MAX.into()));
    let (cluster, time) = (&replicas.local.cluster, &replicas.local.time);
    let (mut end, mut had_lapsed) = (time.deadline(SHORT), false);
    loop {
        let (view, next_end) = (cluster.view(), time.deadline(length));
        let record = view.record().filter(|record| is_needed(record));
        let publish = |end: &Deadline| cluster.hold_lease(record.map(|_| end.clone()));
        publish(&end);
        let is_renewed = match record {
            Some(record) => renew(replicas, record, length).await,
            None => true,
        };
        if is_renewed {
            end = next_end;
            publish(&end);
        }
        let has_lapsed = cluster.view().is_isolated();
        if std::mem::replace(&mut had_lapsed, has_lapsed) != has_lapsed {
            log(has_lapsed);
        }
        // An isolated node or a new one has to notice a change soon.
        if !is_renewed || view.record().is_none() {
            sleep(RETRY).await;
            continue;
        }
        let renewal = time.deadline(length / 4);
        // One long timer would stand still while the machine sleeps.
        while !renewal.has_passed() {
            replicas.peers.cores.ticks.next(LOOK).await;
        }
    }
}

/// Whether `members` may be cut off within `window` from now.
pub(super) async fn revoke(
    replicas: &Replicas,
    record: &RingRecord,
    members: Vec<NodeId>,
    window: Duration,
) -> bool {
    let call = RevokeLeases { members, window };
    let replies = ask_voters(replicas, record, call, TIMEOUT).await;
    let agreeing = replies.iter().filter(|reply| **reply == Ok(true)).count();
    2 * agreeing > replies.len()
}

fn log(has_lapsed: bool) {
    if has_lapsed {
        sometimes("lease of a minority lapsed");
        tracing::warn!(
            "this node is in touch with fewer than half of the members, who may cut it off: it serves only ONE"
        );
    } else {
        tracing::info!("this node is in touch with half of the members again");
    }
}

/// Pure: whether a minority can own a quorum. Sole owners are never cut off.
fn is_needed(record: &RingRecord) -> bool {
    RingLedger::voter_ids(record).len() > 2 * record.quorum()
        && record.quorum() > 1
        && !mutant::active("minority_outlives_its_lease")
}

/// Whether the voters that renew the lease, and know no newer record, leave no majority to the others.
async fn renew(replicas: &Replicas, record: &RingRecord, length: Duration) -> bool {
    let call = RenewLease { node: replicas.local.cluster.view().me().clone(), length };
    let replies = ask_voters(replicas, record, call, TIMEOUT).await;
    let known = replicas.local.ring.record().map_or(0, |record| record.epoch());
    let agreeing = replies.iter().filter(|reply| matches!(reply, Ok(Some(epoch)) if *epoch <= known));
    2 * agreeing.count() >= replies.len()
}
