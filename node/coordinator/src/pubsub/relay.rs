//! Sends the outbox to peers. It never sends a batch twice.

use super::Bus;
use futures::{StreamExt as _, stream::FuturesUnordered};
use shoal_node_base::limits;
use shoal_proto::types::{EventClasses, MessageBatch, NodeId};
use std::sync::Arc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

impl Bus {
    /// Works until `shutdown`. `send_writes` sends the writes that still wait for other owners: a message often tells of one.
    pub async fn run(self: Arc<Self>, incarnation: u64, send_writes: impl Fn(), shutdown: CancellationToken) {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => {}
            () = self.advertise_events() => {}
            () = self.relay(incarnation, send_writes) => {}
        }
    }

    /// Tells peers which events this node's settings turn on. Nothing is sent while they stay off.
    async fn advertise_events(&self) {
        let (mut changes, mut told) = (self.live.changes(), EventClasses::default());
        loop {
            self.refresh_events();
            let before = std::mem::replace(&mut told, self.live.keyspace_events());
            if !(before | told).is_empty() {
                self.queue(None);
            }
            // Either outcome calls for another look.
            let _ = timeout(limits::PUBSUB_HEARTBEAT, changes.changed()).await;
        }
    }

    async fn relay(&self, incarnation: u64, send_writes: impl Fn()) {
        let (mut in_flight, mut number) = (FuturesUnordered::new(), 0);
        loop {
            let batches = self.outbox.lock().take();
            if !batches.is_empty() {
                send_writes();
                number += 1;
                // A generation would not do: a start from a snapshot keeps it, and peers would drop its batches as repeats.
                let (sequence, events) = ((incarnation, number), self.live.keyspace_events());
                for (peer, messages) in batches {
                    in_flight.push(self.send(peer, MessageBatch { sequence, events, messages }));
                }
            }
            tokio::select! {
                biased;
                Some(()) = in_flight.next() => {}
                () = self.queued.notified() => {}
            }
        }
    }

    async fn send(&self, peer: NodeId, batch: MessageBatch) {
        let count = batch.messages.len() as u64;
        if !self.peers.publish(&peer, batch).await {
            self.metrics.pubsub_dropped.inc_by(count);
        }
        self.outbox.lock().finish(&peer);
    }
}
