//! A *sync* is a round without operations that clears a leader's tail: its edits in place that no other owner has confirmed.
//!
//! Every other round of the vnode waits for it, since that would decide single keys of the tail. It also runs when an owner has
//! refused an edit, or none has answered in time.
//!
//! | If the promises show | The leader |
//! |---|---|
//! | an edit of the tail | confirms the tail up to there |
//! | another leader since, and the lease has ended | takes the rest back |
//! | no other leader | proposes the rest as one transaction, which even a full owner takes |
//! | an owner that lacks a confirmed edit | stores that key anew |
//!
//! **Rejected:** merging the edits of two leaders key by key, which tears operations. Rebuilding a deposed leader, as Redis does:
//! a pause of 0.3 s would cost all its memory.

use super::{
    Leader,
    evidence::Evidence,
    proposal::{Proposal, renewed},
};
use crate::Coordinator;
use shoal_node_base::{limits, mutant};
use shoal_node_replica::LeaderLease;
use shoal_proto::types::{Tag, UnixMillis, Vnode};
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// How long a sync may take that no operation waits for.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);
/// How often a leader looks for tails that are stuck.
const CHECK: Duration = Duration::from_millis(50);

impl Coordinator {
    /// Syncs the vnodes whose tails are stuck, until `shutdown`. It idles unless some level of edits is ONE.
    #[doc(hidden)]
    pub async fn sync_stuck_tails(self: Arc<Self>, shutdown: CancellationToken) {
        let (mut views, acceptor) = (self.cluster.subscribe(), self.replicas.local.acceptor());
        let syncing = async {
            while !acceptor.vnodes_with_tails().is_empty()
                || views.wait_for(|it| it.has_edits_at_one()).await.is_ok()
            {
                sleep(CHECK).await;
                acceptor.stuck_vnodes().into_iter().for_each(|vnode| self.leader.sync(vnode));
            }
        };
        shutdown.run_until_cancelled(syncing).await;
    }

    /// Waits until other owners have stored the edits that this node has made in place, or a sync has had its time.
    #[doc(hidden)]
    pub async fn await_tails(&self) {
        let cleared = async {
            while !self.replicas.local.acceptor().vnodes_with_tails().is_empty() {
                sleep(CHECK).await;
            }
        };
        let _ = tokio::time::timeout(limits::LEADER_LEASE + TIMEOUT, cleared).await;
    }
}

impl Leader {
    /// Acts on the promises of a sync, and says what the owners have to accept. The next sync confirms what this one decides.
    pub(super) fn propose_sync(&self, vnode: Vnode, evidence: &Evidence, now: UnixMillis) -> Proposal {
        let (local, acceptor) = (&self.replicas.local, self.replicas.local.acceptor());
        let term = acceptor.term(vnode, evidence.ballot.tag.millis());
        if let Some(tail) = acceptor.tail(vnode) {
            let stored = evidence
                .edits_of_others()
                .filter(|it| tail.contains(it) && it.writer() == tail.end().writer())
                .max();
            if term.is_none() && evidence.may_have_successor(*tail.end()) {
                stored.into_iter().for_each(|ballot| self.confirm(&[(vnode, ballot)]));
                acceptor.discard_tail(vnode);
                return Proposal::default();
            }
            stored.into_iter().for_each(|ballot| self.note_stored(vec![(vnode, ballot)]));
        }
        let (tail, mut proposal) = (acceptor.tail(vnode), Proposal::default());
        let is_unconfirmed = |ballot: Tag| tail.as_ref().is_some_and(|it| it.contains(&ballot));
        for (place, key) in evidence.keys.iter().enumerate() {
            let Some(ballot) = evidence.base_ballot(place) else { continue };
            let is_decided =
                term.is_some_and(|it| ballot > it.doubted && ballot.writer() == it.claim.writer());
            let base = match evidence.base(place, now) {
                Ok(base) if is_unconfirmed(ballot) => base,
                Ok(base) if is_decided && !base.is_evicted && !evidence.is_unanimous(place) => base,
                // The refused keys have filled the promise. The next sync has none.
                Err(_) if is_unconfirmed(ballot) => return Proposal::default(),
                _ => continue,
            };
            proposal.is_transaction |= is_unconfirmed(ballot);
            proposal.edits.extend(base.entry.map(|it| (key.clone(), renewed(it, evidence.ballot))));
        }
        if !proposal.is_transaction {
            tail.into_iter().for_each(|it| self.confirm(&[(vnode, *it.end())]));
            return proposal;
        }
        if local.store.can_fill_up() && !mutant::leases_when_full() {
            // The owners may be full. Edits take rounds until one of them grants a lease again.
            acceptor.hold_leases(vnode, vec![LeaderLease::default()]);
        }
        Proposal { receipts: acceptor.receipts_of_tail(vnode), only_decides: true, ..proposal }
    }
}
