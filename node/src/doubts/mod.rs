//! Keeps what clients have removed from coming back with an owner that was not heard.
//!
//! Once owners evict, one of them may be alone with a value. A change of a named key leaves a version that outranks that value. Where
//! there is no such version, the owner gets a *doubt*, which names keys and tags:
//!
//! - A listing has gone on without it, so a client may have deleted all that it was shown (`operations/scan/pages.rs`).
//! - A round has found a key missing, and its edit may rank below a recent value (`coordinator/atomic/unheard.rs`).
//! - A change of expiry has found nothing on half of the owners, who can run no round (`coordinator/quorum/batch/jobs.rs`).
//! - The others have forgotten writes that it has missed (`forgotten`).
//!
//! `replica/doubts.rs` keeps doubts, and snapshots carry them. This module delivers them, and `resolve` evicts the values in doubt that
//! no other owner holds. Any owner may evict those at any time, so quorums and rounds need no rule for it.
//!
//! A copy that is made before the doubt arrives would keep its value for good. So a refetch skips such a value, a pass of anti-entropy
//! forwards the doubts first, and a listing asks the owners again once they keep its doubt.
//!
//! **Rejected:** dropping all sole copies after every absence, which empties a third of the cache at each restart. Failing a listing
//! while one owner is down.
//!
//! **Cost:** a client that only looks at a listing still costs the absent owner those cold keys.

mod forgotten;
mod resolve;

use crate::replica::Replicas;
use futures::future::{join_all, join3};
use shoal_peer::message::{KeepDoubt, PeerError};
use shoal_proto::types::NodeId;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The pause between attempts. An owner that has returned serves its values in doubt for about so long.
const RETRY: Duration = Duration::from_millis(20);
/// How long another node has to answer.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Works until `shutdown`.
pub(crate) async fn run(replicas: Replicas, shutdown: CancellationToken) {
    let resolving = replicas.peers.cores.in_background(resolve::own_doubts(&replicas));
    tokio::select! {
        biased;
        () = shutdown.cancelled() => {}
        _ = join3(deliver_all(&replicas), forgotten::watch(&replicas), resolving) => {}
    }
}

async fn deliver_all(replicas: &Replicas) {
    let doubts = &replicas.local.vnodes.doubts;
    let mut added = doubts.added.subscribe();
    loop {
        let mut owners = doubts.owners();
        owners.retain(|owner| owner != replicas.local.cluster.glance().me());
        if !owners.is_empty() {
            join_all(Vec::from_iter(owners.iter().map(|owner| deliver(replicas, owner)))).await;
            sleep(RETRY).await;
        } else if added.changed().await.is_err() {
            return;
        }
    }
}

/// Sends `owner` its doubts if it can be reached. A node that is no member any more has no values left.
async fn deliver(Replicas { local, peers }: &Replicas, owner: &NodeId) {
    let is_member = local.cluster.view().record().is_some_and(|record| record.index_of(owner).is_some());
    if is_member && !peers.is_up(owner) {
        return;
    }
    let each = local.vnodes.doubts.of(owner).into_iter().map(|doubt| async move {
        let call = KeepDoubt { doubt: doubt.clone() };
        if !is_member || peers.ask(owner, call, TIMEOUT).await != Err(PeerError::NoReply) {
            local.end_doubt(&doubt);
        }
    });
    join_all(Vec::from_iter(each)).await;
}
