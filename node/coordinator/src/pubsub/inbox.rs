//! Takes the batches of peers.

use super::{Bus, audiences::is_for_subscribers};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::Delivers;
use shoal_peer::message::{Reply, Request};
use shoal_proto::types::{Accept, EventClasses, MessageBatch, NodeId};
use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed};
use tokio::time::Instant;

/// The last batch of each peer that has sent one lately.
#[derive(Default)]
pub(super) struct Inbox(BTreeMap<NodeId, Heard>);

struct Heard {
    sequence: (u64, u64),
    events: EventClasses,
    at: Instant,
}

impl Inbox {
    /// Refuses a batch that its sender has given up and followed with another, perhaps on another stream.
    fn admit(&mut self, peer: &NodeId, batch: &MessageBatch, now: Instant) -> bool {
        let is_next = self.0.get(peer).is_none_or(|heard| heard.sequence < batch.sequence);
        if is_next {
            self.0.insert(peer.clone(), Heard { sequence: batch.sequence, events: batch.events, at: now });
        }
        is_next
    }

    /// The events that peers have turned on. It forgets silent peers.
    fn events(&mut self, now: Instant) -> EventClasses {
        self.0.retain(|_, heard| now.saturating_duration_since(heard.at) < limits::PUBSUB_LEASE);
        self.0.values().fold(EventClasses::default(), |all, heard| all | heard.events)
    }
}

impl Delivers for Bus {
    fn receive(&self, peer: &NodeId, batch: &MessageBatch) {
        // The lock keeps the batches of two streams apart.
        let mut inbox = self.inbox.lock();
        if inbox.admit(peer, batch, Instant::now()) || mutant::active("deliver_repeated_batch") {
            self.unite_events(&mut inbox);
            let unwanted = batch.messages.iter().filter(|it| self.deliver(it) == 0 && is_for_subscribers(it));
            if unwanted.count() > 0 {
                self.decline(peer);
            }
        }
    }

    fn edited(&self, edits: &Accept) {
        self.wake_for_other_leader(edits);
    }

    fn connected(&self, peer: &NodeId) {
        self.audiences.write().forget(peer);
    }

    fn answer(&self, peer: &NodeId, request: &Request) -> Option<Reply> {
        let Request::SetInterest(call) = request else { return self.audience.get()?.answer(peer, request) };
        self.audiences.write().hear(peer, call, Instant::now());
        Some(Reply::SetInterest(()))
    }
}

impl Bus {
    /// Applies a change of this node's settings.
    pub fn refresh_events(&self) {
        self.unite_events(&mut self.inbox.lock());
    }

    fn unite_events(&self, inbox: &mut Inbox) {
        self.events.store((self.live.keyspace_events() | inbox.events(Instant::now())).to_bits(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_batches_are_dropped_and_silent_peers_forgotten() {
        let (mut inbox, peer, now) = (Inbox::default(), NodeId::new("peer").unwrap(), Instant::now());
        for (sequence, is_next) in [((1, 5), true), ((1, 5), false), ((1, 4), false), ((2, 1), true)] {
            let batch = MessageBatch { sequence, events: EventClasses::HASH, messages: Vec::new() };
            assert_eq!(inbox.admit(&peer, &batch, now), is_next, "{sequence:?}");
        }
        assert_eq!(inbox.events(now + limits::PUBSUB_HEARTBEAT), EventClasses::HASH);
        assert!(inbox.events(now + limits::PUBSUB_LEASE).is_empty());
    }
}
