//! Keeps members from stopping together, each because the others are still there.
//!
//! A member first notes that it is about to stop, and then asks the others whether they are. So of two that ask at once, at least one
//! hears of the other. Both may, and then both try again.

use super::{Failover, TIMEOUT};
use futures::future::join_all;
use shoal_peer::message::{IsAboutToStop, PeerError};
use shoal_proto::types::NodeId;
use std::{collections::BTreeSet, sync::atomic::Ordering::SeqCst};

impl Failover {
    pub fn is_about_to_stop(&self) -> bool {
        self.claims_stop.load(SeqCst) || self.is_stopping()
    }

    /// Returns the `risk` of stopping together with the members that are about to stop, or do not answer. If there is none, this node
    /// is about to stop from now on.
    pub async fn claim_stop<R>(&self, risk: impl FnOnce(&BTreeSet<NodeId>) -> Option<R>) -> Option<R> {
        self.claims_stop.store(true, SeqCst);
        let view = self.cluster.view();
        let others = view.members().iter().filter(|member| member.live && member.node_id != *view.me());
        let stopping = others.map(|member| async {
            let reply = self.peers.ask(&member.node_id, IsAboutToStop, TIMEOUT).await;
            // An earlier release cannot say, and must not hold up its own upgrade.
            let stays = matches!(reply, Ok(false) | Err(PeerError::UnknownCall));
            (!stays).then(|| member.node_id.clone())
        });
        let risk = risk(&join_all(Vec::from_iter(stopping)).await.into_iter().flatten().collect());
        self.claims_stop.store(risk.is_none(), SeqCst);
        risk
    }
}
