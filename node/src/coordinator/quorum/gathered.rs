//! Writes at ONE that this node has acknowledged, on their way to the other owners. An idle core sends them at once. On a busy
//! one they leave with the next message of each link, after 1 ms at the latest. The edits for a spare owner of a single-slot
//! database always gather, because its clients do not read there.

use crate::coordinator::{Coordinator, RequestOptions, order_timeout};
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio_util::sync::CancellationToken;

/// How long writes that nobody waits for gather after others were sent. A message to another node costs as much as some ten writes:
/// one in a millisecond is few, and soon enough.
const GATHERED_FOR: Duration = Duration::from_millis(1);

impl Coordinator {
    /// Sends what gathers, and the values that owners lack for a change of expiry, until `shutdown`.
    pub async fn send_gathered_each(self: Arc<Self>, shutdown: CancellationToken) {
        let peers = &self.replicas.peers;
        let writes = async {
            loop {
                peers.gathered().writes.notified().await;
                self.send_gathered();
                peers.gathered().is_busy.store(true, Relaxed);
                peers.cores.until_idle(GATHERED_FOR).await;
                peers.gathered().is_busy.store(false, Relaxed);
            }
        };
        let rounds = async {
            loop {
                peers.gathered().rounds.notified().await;
                self.send_gathered();
                tokio::time::sleep(GATHERED_FOR).await;
            }
        };
        shutdown
            .run_until_cancelled(futures::future::join3(writes, rounds, self.deliveries.serve_touches()))
            .await;
    }

    /// Sends what has gathered by now.
    pub fn send_gathered(&self) {
        self.replicas.peers.send_gathered();
    }

    /// On an idle node, lets the writes of this turn leave before their replies. A client would otherwise reach another owner first.
    #[inline]
    pub(crate) fn send_before_replies(&self) -> Option<impl Future<Output = ()> + Send> {
        let peers = &self.replicas.peers;
        (peers.gathered().has_writes.load(Relaxed) && !peers.gathered().is_busy.load(Relaxed)).then(|| {
            peers.send_gathered();
            Box::pin(async { _ = tokio::time::timeout(GATHERED_FOR, peers.until_sent()).await })
        })
    }

    /// Waits until all living owners have the plain writes that this node has sent or gathered so far. It waits for a silent
    /// owner only once. `None` if there is nothing to wait for.
    pub(crate) fn await_writes(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        self.send_gathered();
        self.replicas.peers.writes_answered(order_timeout(self.timeout(&RequestOptions::default())))
    }
}
