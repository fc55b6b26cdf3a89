//! Wakes blocked clients. A key's leader decides both the pop that finds nothing and the push that follows, so no push falls
//! between a client's attempt and its waiting. Leaders change and messages get lost, so the client's node also checks the owners'
//! copies for changes.

use super::Bus;
use crate::{limits, mutant};
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use shoal_commands::program::Call;
use shoal_proto::types::{Decision, Message, MessageKind, NamedKey, NodeId, Output};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// Every edit looks into one.
const SHARDS: usize = 32;

/// Hashes of the keys that this node leads, each with the nodes whose clients are blocked on it. `None` is this node.
type Origins = BTreeMap<u64, BTreeSet<Option<NodeId>>>;

#[derive(Default)]
pub(super) struct Awaited([CachePadded<Mutex<Origins>>; SHARDS]);

impl Awaited {
    fn shard(&self, hash: u64) -> MutexGuard<'_, Origins> {
        self.0[hash as usize % SHARDS].lock()
    }
}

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
        for named in keys {
            let hash = xxh3_64(named.key.as_bytes());
            let mut awaited = self.awaited.shard(hash);
            if awaited.len() >= limits::AWAITED_KEYS / SHARDS {
                // Clients that still wait are woken by that check.
                awaited.clear();
            }
            awaited.entry(hash).or_default().insert(origin.cloned());
        }
    }

    /// An operation may have filled `keys`.
    fn wake(&self, keys: &[NamedKey]) {
        for key in keys.iter().map(|named| named.key.as_bytes()) {
            let hash = xxh3_64(key);
            let origins = self.awaited.shard(hash).remove(&hash);
            for origin in origins.into_iter().flatten() {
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
        let is_known =
            self.cluster.glance().nodes().contains_key(peer) && !mutant::active("wake_only_own_clients");
        if is_known && self.outbox.lock().push(peer, Some(message)) {
            self.queued.notify_one();
        }
    }
}
