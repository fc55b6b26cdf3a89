//! Pure: the messages that wait for each peer. One batch per peer is in flight, so that none overtakes another.

use shoal_node_base::limits;
use shoal_proto::types::{Message, NodeId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Default)]
pub(super) struct Outbox {
    /// The peers for which a batch is due, be it an empty one.
    due: BTreeMap<NodeId, Queue>,
    in_flight: BTreeSet<NodeId>,
}

#[derive(Default)]
struct Queue {
    messages: VecDeque<Message>,
    bytes: usize,
}

impl Outbox {
    /// Makes a batch due. Returns false if the peer's queue has no room for `message`.
    pub(super) fn push(&mut self, peer: &NodeId, message: Option<&Message>) -> bool {
        let queue = self.due.entry(peer.clone()).or_default();
        let bytes = queue.bytes + message.map_or(0, Message::bytes);
        let fits = bytes <= limits::PUBSUB_QUEUE_BYTES;
        if fits {
            queue.bytes = bytes;
            queue.messages.extend(message.cloned());
        }
        fits
    }

    /// The batches that may leave now.
    pub(super) fn take(&mut self) -> Vec<(NodeId, Vec<Message>)> {
        let mut batches = Vec::new();
        self.due.retain(|peer, queue| {
            let is_idle = self.in_flight.insert(peer.clone());
            if is_idle {
                batches.push((peer.clone(), queue.take()));
            }
            !is_idle || !queue.messages.is_empty()
        });
        batches
    }

    /// The peer's batch has arrived or is lost.
    pub(super) fn finish(&mut self, peer: &NodeId) {
        self.in_flight.remove(peer);
    }
}

impl Queue {
    fn take(&mut self) -> Vec<Message> {
        let (mut batch, before) = (Vec::new(), self.bytes);
        while before - self.bytes < limits::PEER_BATCH_BYTES
            && let Some(message) = self.messages.pop_front()
        {
            self.bytes -= message.bytes();
            batch.push(message);
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::MessageKind;

    #[test]
    fn a_silent_peer_fills_only_its_own_queue() {
        let [silent, quick] = ["silent", "quick"].map(|name| NodeId::new(name).unwrap());
        let message = Message::new(MessageKind::Plain, b"c", &vec![0; limits::PUBSUB_QUEUE_BYTES / 4]);
        let mut outbox = Outbox::default();
        outbox.push(&silent, None);
        assert_eq!(outbox.take(), [(silent.clone(), Vec::new())]);
        for fits in [true, true, true, false] {
            assert_eq!([&silent, &quick].map(|peer| outbox.push(peer, Some(&message))), [fits, true]);
            assert!(outbox.take() == [(quick.clone(), vec![message.clone()])]);
            outbox.finish(&quick);
        }
        outbox.finish(&silent);
        assert!(outbox.take() == [(silent, vec![message])]);
    }
}
