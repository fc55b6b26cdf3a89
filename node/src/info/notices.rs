//! What is wrong with a node, with the node as the subject.

use super::{NodeFacts, Parts};
use shoal_membership::{ClusterView, LogGate};
use shoal_node_base::{
    diagnosis::{AWAITS_CALL, FewCopies},
    limits,
    metrics::Connections,
};
use std::{convert::Infallible, time::Duration};
use tokio::time::Instant;

/// How often a node looks whether the members can dial it.
const LOOK: Duration = Duration::from_secs(2);
/// Clients' tags may take a flush a little ahead of the cluster's time.
const FLUSH_AHEAD: Duration = Duration::from_secs(60);

/// What the log has warned of.
pub(super) struct Warnings {
    few_copies: Option<FewCopies>,
    refused_connections: u64,
    gate: LogGate,
}

impl Default for Warnings {
    fn default() -> Self {
        Self { few_copies: None, refused_connections: 0, gate: LogGate::new(limits::LOGGED_AGAIN) }
    }
}

impl NodeFacts {
    /// Logs the causes of a diagnosis that no other part logs.
    pub(super) fn warn(&self, warned: &mut Warnings, now: Instant) {
        let few_copies =
            FewCopies::of(&self.parts.cluster.view(), self.parts.replicas).filter(FewCopies::degrades);
        if few_copies != warned.few_copies {
            few_copies.iter().for_each(|few| tracing::warn!("{}", few.cause()));
            warned.few_copies = few_copies;
        }
        let refused = self.connections(Connections::refused) - warned.refused_connections;
        if refused > 0 && warned.gate.pass(now).is_some() {
            tracing::warn!(refused, "connections refused: too many are open");
            warned.refused_connections += refused;
        }
    }

    /// The gravest.
    pub(super) fn first_notice(&self) -> Option<String> {
        let Parts { local, failover, cluster, .. } = &self.parts;
        let unsaved =
            local.ring.save_error().map(|why| format!("cannot vote, nor keep the ring record: {why}"));
        unsaved
            .or_else(|| local.shortage_notice())
            .or_else(|| local.ring.notice())
            .or_else(|| failover.is_cut_off().then(|| format!("is cut off: it {}", failover.roster().reach)))
            .or_else(|| self.undialled.lock().clone())
            .or_else(|| self.undialled_member(&cluster.view()))
            .or_else(|| self.awaited_caller())
            .or_else(|| self.future_flush(&cluster.view()))
    }

    /// The gravest of those that a diagnosis cannot derive from other facts.
    pub(super) fn inner_notice(&self) -> Option<String> {
        let Parts { local, cluster, .. } = &self.parts;
        local
            .shortage_notice()
            .or_else(|| local.ring.notice())
            .or_else(|| self.undialled.lock().clone())
            .or_else(|| self.awaited_caller())
            .or_else(|| self.future_flush(&cluster.view()))
    }

    fn awaited_caller(&self) -> Option<String> {
        let standing = self.parts.local.vnodes.standing.lock();
        standing.awaited_caller.as_ref().map(|member| format!("{AWAITS_CALL} {member}"))
    }

    fn undialled_member(&self, view: &ClusterView) -> Option<String> {
        let (member, by) =
            (0..).zip(view.members()).find_map(|(index, it)| Some((it, view.undialled_by(index)?)))?;
        let (member, by) = (&member.node_id, &view.member(by).node_id);
        Some(match self.parts.peers.dial_error(member) {
            Some(cause) => format!("hears the gossip of {member}, but cannot dial its gRPC port: {cause}"),
            None => {
                format!("knows that {by} hears the gossip of {member}, but gets no answer from its gRPC port")
            }
        })
    }

    /// A node that had missed the flush, or runs an older release, may have begun the cluster's time.
    fn future_flush(&self, view: &ClusterView) -> Option<String> {
        let local = &self.parts.local;
        let ahead = view.record()?.settings().last_flush()?.millis().saturating_since(local.now());
        (local.time.is_trusted() && ahead > FLUSH_AHEAD).then(|| {
            let seconds = ahead.as_secs();
            format!("has a flush that lies {seconds} s in the future, so no tombstone can be dropped: restart all nodes at once")
        })
    }

    /// Asks a member why it cannot dial this node, whenever there is a sign of that. Only the caller sees the cause.
    pub(super) async fn watch_dialling(&self) -> Infallible {
        let (Parts { cluster, inbound, peers, .. }, mut gate) =
            (&self.parts, LogGate::new(limits::LOGGED_AGAIN));
        loop {
            peers.cores.ticks.next(LOOK).await;
            let view = cluster.view();
            // Nobody complains of a gateway.
            let any = || {
                view.living()
                    .into_iter()
                    .find(|it| Some(*it) != view.my_index())
                    .filter(|_| inbound.list().is_empty())
            };
            let mut notice = None;
            if let Some(asked) = view.my_index().and_then(|me| view.undialled_by(me)).or_else(any)
                && let member = &view.member(asked).node_id
                && let Some(cause) = peers.dial_from(member, view.me()).await
            {
                let address = cluster.me().addresses.grpc;
                if gate.pass(Instant::now()).is_some() {
                    tracing::error!(%member, address, cause, "a member cannot dial this node");
                }
                notice = Some(format!("cannot be dialled by {member} at {address}: {cause}"));
            }
            *self.undialled.lock() = notice;
        }
    }
}
