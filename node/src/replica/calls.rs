//! The calls about a node's copies and memory. A caller need not know whether that node is this one.

use super::{LocalReplica, Replicas};
use shoal_peer::message::{Call, PeerError, RenewLease, Reply, Request, RevokeLeases};
use shoal_proto::types::{NodeId, Trust};
use std::time::Duration;
use tokio::time::Instant;

impl LocalReplica {
    /// `None` if the call is for another part of the node.
    pub(super) fn answer_call(&self, request: &Request) -> Option<Reply> {
        Some(match request {
            Request::Ping(_) => Reply::Ping(()),
            Request::CountKeys(_) => {
                Reply::CountKeys(self.store.keyspace_sizes().map(|it| it.entries).into())
            }
            Request::GetTierStats(_) => Reply::GetTierStats(self.store.tier_stats()),
            Request::GetCapacity(_) => Reply::GetCapacity(self.capacity()),
            Request::GetProgress(_) => Reply::GetProgress(self.vnodes.standing.lock().progress),
            Request::GetAbsent(_) => {
                Reply::GetAbsent(Vec::from_iter(self.vnodes.standing.lock().absentees.verdicts.clone()))
            }
            Request::RenewLease(RenewLease { node, length }) => {
                let renew =
                    || self.vnodes.standing.lock().absentees.renew(node.clone(), *length, Instant::now());
                Reply::RenewLease(self.ring.epoch_unless_removing(node).filter(|_| renew()))
            }
            Request::RevokeLeases(RevokeLeases { members, window }) => {
                let absentees = &mut self.vnodes.standing.lock().absentees;
                Reply::RevokeLeases(absentees.revoke(members, *window, Instant::now()))
            }
            Request::Decommission(call) => {
                self.vnodes.standing.lock().decommissioned.send_replace(call.epoch);
                Reply::Decommission(())
            }
            Request::GetChunk(call) => Reply::GetChunk(self.chunk(&call.wanted)),
            Request::GetChecksums(call) => Reply::GetChecksums(self.checksums(&call.keys)),
            Request::GetLastUses(call) => Reply::GetLastUses(self.last_uses(&call.keys)),
            Request::ListReadyVnodes(_) => {
                let held = self.cluster.view().held_vnodes().into_iter();
                Reply::ListReadyVnodes(held.filter(|it| self.vnodes.trust(*it) == Trust::Ready).collect())
            }
            Request::HasRival(call) => {
                Reply::HasRival(self.lanes().promises(call.vnode).has_rival(call.vnode, call.ballot))
            }
            Request::NoteResume(call) => {
                Reply::NoteResume(self.vnodes.standing.lock().starts.note(&self.cluster.view(), call))
            }
            Request::GetUnsaved(_) => Reply::GetUnsaved(
                self.ring.save_error().map(|cause| (self.ring.record().map_or(0, |it| it.epoch()), cause)),
            ),
            _ => return None,
        })
    }
}

impl Replicas {
    /// Makes such a call to `node`.
    pub(crate) async fn ask<C: Call>(
        &self,
        node: &NodeId,
        call: C,
        timeout: Duration,
    ) -> Result<C::Reply, PeerError> {
        if node == self.local.cluster.view().me() {
            return self.local.answer_call(&call.into()).and_then(C::open).ok_or(PeerError::UnknownCall);
        }
        self.peers.ask(node, call, timeout).await
    }
}
