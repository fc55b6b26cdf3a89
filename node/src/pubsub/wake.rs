//! Wakes blocked clients. A key's leader decides both the pop that finds nothing and the push that follows, so no push falls
//! between a client's attempt and its waiting. Leaders change and messages get lost, so the client's node also checks the owners'
//! copies for changes.

use super::Bus;
use crate::limits;
use shoal_commands::program::Call;
use shoal_proto::types::{Decision, Message, MessageKind, NamedKey, NodeId, Output};
use xxhash_rust::xxh3::xxh3_64;

impl Bus {
    /// This node has led an attempt at `program`. `origin` is its coordinator, if that is another node.
    pub(crate) fn decided(&self, program: &Call, origin: Option<&NodeId>, decision: &Decision) {
        match decision {
            Decision::Done(Output::Nil | Output::NilArray | Output::Error(_)) if program.is_blocking() => {
                self.await_keys(&program.keys, origin)
            }
            Decision::Done(_) if !program.only_reads() => self.wake(&program.keys),
            _ => {}
        }
    }

    /// A blocking command of `origin` has found nothing under `keys`.
    fn await_keys(&self, keys: &[NamedKey], origin: Option<&NodeId>) {
        let mut awaited = self.awaited.lock();
        if awaited.len() >= limits::AWAITED_KEYS {
            // Clients that still wait are woken by that check.
            awaited.clear();
        }
        for named in keys {
            awaited.entry(xxh3_64(named.key.as_bytes())).or_default().insert(origin.cloned());
        }
    }

    /// An operation may have filled `keys`.
    fn wake(&self, keys: &[NamedKey]) {
        let mut awaited = self.awaited.lock();
        if awaited.is_empty() {
            return;
        }
        for key in keys.iter().map(|named| named.key.as_bytes()) {
            for origin in awaited.remove(&xxh3_64(key)).into_iter().flatten() {
                self.tell(origin.as_ref(), &Message::new(MessageKind::WakeUp, key, b""));
            }
        }
    }

    /// Sends `message` to the clients of one peer, or else to those of this node.
    fn tell(&self, peer: Option<&NodeId>, message: &Message) {
        self.metrics.pubsub_published.inc();
        let Some(peer) = peer else {
            self.deliver(message);
            return;
        };
        if self.cluster.glance().nodes().contains_key(peer) && self.outbox.lock().push(peer, Some(message)) {
            self.queued.notify_one();
        }
    }
}
