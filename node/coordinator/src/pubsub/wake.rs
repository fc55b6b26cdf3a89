//! Wakes blocked clients. A key's leader decides both the pop that finds nothing and the push that follows, so no push falls
//! between a client's attempt and its waiting.
//!
//! Nodes hear of a new leader one after the other. So an earlier leader that is still an owner also wakes its clients when it stores
//! an edit of the new one. That does not cover every case, and messages get lost, so the client's node also checks the owners' copies.

use super::Bus;
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use shoal_commands::program::Call;
use shoal_node_base::{limits, mutant};
use shoal_node_replica::edited_keys;
use shoal_proto::types::{Accept, Decision, Key, Message, MessageKind, NamedKey, NodeId, Output};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// Every edit looks into one.
const SHARDS: usize = 32;

/// The shortest and the longest pause between two wake-ups for another leader's edits of a key. It doubles while they keep coming:
/// two leaders may last as long as a link is broken, and each attempt at one outbids the rounds of the other.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(60));
/// For how many keys a node remembers such a wake-up. Forgetting one costs an attempt.
const PAUSED_KEYS: usize = 16 * 1024;

/// The nodes whose clients are blocked on a key. `None` is this node.
type Origins = BTreeSet<Option<NodeId>>;

/// Keys that this node has led, by their hashes.
#[derive(Default)]
struct Shard {
    origins: BTreeMap<u64, Origins>,
    /// When an edit of another leader has last woken their clients, and the pause until the next may.
    woken_by_other: BTreeMap<u64, (Instant, Duration)>,
}

#[derive(Default)]
pub(super) struct Awaited {
    shards: [CachePadded<Mutex<Shard>>; SHARDS],
    /// A client has ever blocked. Until then edits need not look.
    is_used: AtomicBool,
}

impl Awaited {
    fn shard(&self, hash: u64) -> MutexGuard<'_, Shard> {
        self.shards[hash as usize % SHARDS].lock()
    }
}

impl Shard {
    fn take(&mut self, hash: u64) -> Option<Origins> {
        self.origins.remove(&hash)
    }

    fn take_for_other_leader(&mut self, hash: u64, now: impl FnOnce() -> Instant) -> Option<Origins> {
        let now = self.origins.contains_key(&hash).then(now)?;
        let pause = match self.woken_by_other.get(&hash).copied() {
            Some((last, pause)) if now < last + pause => return None,
            Some((last, pause)) if now < last + 2 * pause => PAUSES.1.min(2 * pause),
            _ => PAUSES.0,
        };
        if self.woken_by_other.len() >= PAUSED_KEYS / SHARDS {
            self.woken_by_other.clear();
        }
        self.woken_by_other.insert(hash, (now, pause));
        self.take(hash)
    }
}

impl Bus {
    /// This node has led an attempt at `program`. `origin` is its coordinator, if that is another node.
    pub(crate) fn decided(&self, program: &Call, origin: Option<&NodeId>, decision: &Decision) {
        match decision {
            Decision::Done(Output::Nil | Output::NilArray | Output::Error(_)) if program.is_blocking() => {
                self.await_keys(&program.keys, origin)
            }
            Decision::Done(_) if !program.only_reads() => {
                self.wake(program.keys.iter().map(|it| &it.key), Shard::take)
            }
            _ => {}
        }
    }

    /// This node has stored `edits` of another leader, which does not know the clients that are blocked here.
    pub(super) fn wake_for_other_leader(&self, edits: &Accept) {
        // A consumer that finds nothing edits its group. Those of two leaders would keep waking each other.
        let mut receipts = edits.receipts.iter().filter(|it| !it.keys.is_empty()).peekable();
        if receipts.peek().is_none() || receipts.any(|it| it.output != Some(Output::NilArray)) {
            self.wake(edited_keys(edits), |shard, hash| shard.take_for_other_leader(hash, Instant::now));
        }
    }

    /// A blocking command of `origin` has found nothing under `keys`.
    fn await_keys(&self, keys: &[NamedKey], origin: Option<&NodeId>) {
        self.awaited.is_used.store(true, Relaxed);
        for named in keys {
            let hash = xxh3_64(named.key.as_bytes());
            let awaited = &mut self.awaited.shard(hash).origins;
            if awaited.len() >= limits::AWAITED_KEYS / SHARDS {
                // Clients that still wait are woken by that check.
                awaited.clear();
            }
            awaited.entry(hash).or_default().insert(origin.cloned());
        }
    }

    /// An operation may have filled `keys`. `take` gives the nodes that are told of each.
    fn wake<'a>(
        &self,
        keys: impl Iterator<Item = &'a Key>,
        take: impl Fn(&mut Shard, u64) -> Option<Origins>,
    ) {
        if !self.awaited.is_used.load(Relaxed) {
            return;
        }
        for key in keys.map(Key::as_bytes) {
            let hash = xxh3_64(key);
            let origins = take(&mut self.awaited.shard(hash), hash);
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

#[cfg(test)]
mod tests {
    use super::{super::Audience, *};
    use crate::{RequestOptions, testing::TestNode};
    use bytes::Bytes;
    use shoal_node_base::testing::eventually;
    use shoal_proto::types::Program;
    use std::sync::Arc;

    /// The keys whose clients were woken, in order.
    #[derive(Default)]
    struct Woken(Mutex<Vec<Bytes>>);

    impl Audience for Woken {
        fn deliver(&self, message: &Message) -> usize {
            self.0.lock().push(message.channel.clone());
            0
        }
    }

    #[test]
    fn another_leader_wakes_the_clients_of_a_key_ever_less_often_until_its_edits_stop() {
        let (mut shard, start) = (Shard::default(), Instant::now());
        let mut wakes = |hash, millis| {
            shard.origins.entry(hash).or_default().insert(None);
            shard.take_for_other_leader(hash, || start + Duration::from_millis(millis)).is_some()
        };
        let woken = Vec::from_iter((0..5_000).chain(20_000..21_000).filter(|millis| wakes(1, *millis)));
        assert_eq!(woken, [0, 500, 1_500, 3_500, 20_000, 20_500]);
        assert!(wakes(2, 21_000), "each key has its own pause");
        assert!(shard.take(1).is_some(), "this node's own rounds still wake them");
    }

    #[tokio::test]
    async fn an_earlier_leader_wakes_its_clients_for_a_push_but_not_for_a_read_that_finds_nothing() {
        let nodes = TestNode::cluster(3, 3).await;
        let perform = async |key: &'static str, line: &'static str| {
            let arguments = line.split(' ').map(Bytes::from).collect();
            let program = Program { keys: vec![Key::new(key).unwrap().into()], arguments };
            nodes[0].coordinator().perform(Arc::new(program), None, &RequestOptions::default()).await.unwrap()
        };
        // With the third owner away, the second has stored each edit before its answer.
        nodes[0].unplug(nodes[2].id());
        perform("s", "XGROUP CREATE s g $ MKSTREAM").await;
        let (bus, woken) = (&nodes[1].coordinator().bus, Arc::new(Woken::default()));
        bus.serve(woken.clone());
        bus.await_keys(&["s", "q", "long"].map(|key| Key::new(key).unwrap().into()), None);

        assert_eq!(perform("s", "XREADGROUP GROUP g new BLOCK 0 STREAMS s >").await, Output::NilArray);
        perform("q", "RPUSH q x").await;
        // Its edit is too large for a batch.
        perform("long", format!("RPUSH long {}", "x".repeat(2 * limits::BULK_BYTES)).leak()).await;
        perform("s", "XADD s * f x").await;
        eventually(|| woken.0.lock().len() == 3).await;
        assert_eq!(*woken.0.lock(), ["q", "long", "s"]);
    }
}
