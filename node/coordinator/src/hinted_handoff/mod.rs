//! Hinted handoff: writes kept for owners that could not be reached, and their replay.
//!
//! A hint never counts towards a level. Only the newest version per key and target is kept; an expired one shrinks to
//! its tombstone, so that what it had overwritten does not come back. Bounded in bytes per target and in age. Of a long
//! collection it is the reference: the target fetches the elements from an owner.
//!
//! Dropping expired hints would save memory, but reads at ONE would return overwritten values. So an expired hint uses the
//! memory of its value until it is sent, and one message then.
//!
//! A coordinator keeps the newest missed write per key and owner: at most 128 MiB per owner and a tenth of its memory, for 10
//! min. When the link is back it replays them, unchanged, under a fresh fence. An expired hint becomes its tombstone. An owner
//! refuses a hint at or under `sealed` unless it holds an older value of the key. A node that stops in order
//! hands its hints to other members; those of a killed node are lost.

mod hand_over;
mod logging;

use crate::quorum::plan::Plan;
use bytes::Bytes;
use logging::{Fate, Log};
use parking_lot::Mutex;
use shoal_membership::{Cluster, ClusterView, hooks::sometimes};
use shoal_node_base::{limits, metrics::Metrics, mutant};
use shoal_node_replica::{Done, PendingHints, ReplicaRequest, Replicas};
use shoal_proto::types::{
    Cause, Consistency, Entry, Key, NodeId, Refusal, ReplicaAnswer, ReplicaOp, UnixMillis, Version, WriterId,
};
use std::{collections::BTreeMap, ops::Bound, sync::Arc, time::Duration};
use tokio::{
    sync::{Notify, mpsc},
    time::Instant,
};
use tokio_util::sync::CancellationToken;

/// How often targets are looked at.
const ROUND: Duration = Duration::from_millis(100);
/// How long one replayed hint may take, unless its bytes are still moving.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(2);
/// Batches of which nothing was answered before a target is left alone for this round.
const UNANSWERED_BATCHES: u32 = 3;
/// Hints that one step of a sweep looks at.
const SWEPT_AT_ONCE: usize = 512;
/// What a hint costs beside its key and value.
const OVERHEAD: usize = 128;

/// The hints of one node.
pub struct Hints {
    // Held for one map operation; never across an await.
    targets: Mutex<BTreeMap<NodeId, Target>>,
    /// Bytes kept for one target, and for all together.
    bytes_per_target: usize,
    bytes: usize,
    /// How long a hint is kept.
    window: Duration,
    metrics: Arc<Metrics>,
    log: Arc<Log>,
    /// There is a target again, after a time without any.
    needed: Notify,
}

#[derive(Default)]
struct Target {
    hints: BTreeMap<Key, Hint>,
    bytes: usize,
    /// The key at which the sweep goes on.
    unswept: Option<Key>,
}

struct Hint {
    entry: Entry,
    stored: Instant,
    is_fill: bool,
}

impl Hint {
    fn bytes(&self, key: &Key) -> usize {
        bytes_of(key, &self.entry)
    }
}

fn bytes_of(key: &Key, entry: &Entry) -> usize {
    OVERHEAD + key.as_bytes().len() + entry.value_size()
}

impl Hints {
    /// No hints yet.
    #[must_use]
    pub fn new(bytes_per_target: usize, bytes: usize, window: Duration, metrics: Arc<Metrics>) -> Self {
        let (targets, log, needed) = Default::default();
        Self { targets, bytes_per_target, bytes, window, metrics, log, needed }
    }

    pub(crate) fn has_any(&self, target: &NodeId) -> bool {
        self.targets.lock().get(target).is_some_and(|target| !target.hints.is_empty())
    }

    /// Keeps `entry` for `target`, unless it keeps something newer. False when that would exceed the bound: it is dropped and
    /// counted, and read repair must find it.
    pub fn store(&self, target: &NodeId, key: &Key, entry: &Entry) -> bool {
        self.keep(target, (key, entry), false)
    }

    /// Keeps a fill (`node/replica/src/full_cache/fills.rs`) for `target`.
    pub(crate) fn store_fill(&self, target: &NodeId, key: &Key, entry: &Entry) {
        self.keep(target, (key, entry), true);
    }

    fn keep(&self, target: &NodeId, (key, entry): (&Key, &Entry), is_fill: bool) -> bool {
        // Copied: both are slices of whatever buffer the request came in, which a hint would keep alive for minutes.
        let Some((key, entry)) = detached(key, entry) else { return false };
        let mut targets = self.targets.lock();
        if targets.is_empty() {
            self.needed.notify_one();
        }
        let total: usize = targets.values().map(|target| target.bytes).sum();
        let (node, target) = (target, targets.entry(target.clone()).or_default());
        let older = target.hints.get(&key).map(|hint| (hint.entry.version(), hint.bytes(&key)));
        if older.is_some_and(|(version, _)| version >= entry.version()) {
            return true;
        }
        let hint = Hint { entry, stored: Instant::now(), is_fill };
        let replaced = older.map_or(0, |(_, bytes)| bytes);
        let bytes = target.bytes - replaced + hint.bytes(&key);
        let too_many = bytes > self.bytes_per_target || total - replaced + hint.bytes(&key) > self.bytes;
        if too_many && !mutant::active("unbounded_hints") {
            sometimes("hint refused");
            self.metrics.hints_dropped.inc();
            self.log.note(node, Fate::Dropped("no room for more hints"), 1, hint.bytes(&key));
            return false;
        }
        target.bytes = bytes;
        target.hints.insert(key, hint);
        sometimes("hint stored");
        self.metrics.hints_stored.inc();
        true
    }

    /// How many hints are kept, and their bytes.
    #[must_use]
    pub fn size(&self) -> (u64, u64) {
        let targets = self.targets.lock();
        targets.values().fold((0, 0), |(count, bytes), target| {
            (count + target.hints.len() as u64, bytes + target.bytes as u64)
        })
    }

    /// Whom hints are kept for.
    fn targets(&self) -> Vec<NodeId> {
        self.targets.lock().keys().cloned().collect()
    }

    /// Replays hints to targets that can be reached again, until shutdown.
    pub async fn replay(
        self: Arc<Self>,
        replicas: Replicas,
        cluster: Arc<Cluster>,
        shutdown: CancellationToken,
    ) {
        loop {
            let next_round = async {
                if self.targets().is_empty() && self.log.is_empty() {
                    self.needed.notified().await;
                }
                tokio::time::sleep(ROUND).await;
            };
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return self.log.write_all(),
                () = next_round => {}
            }
            let waiting = self.targets();
            let view = cluster.view();
            for target in &waiting {
                while self.sweep(target, &view) {
                    tokio::task::yield_now().await;
                }
            }
            for target in waiting.into_iter().filter(|target| replicas.peers.is_up(target)) {
                self.replay_to(&target, &replicas, &cluster).await;
            }
            self.log.write_due();
        }
    }

    /// Replays to one target until nothing is left or it stops answering; so many at once as the bound allows.
    async fn replay_to(&self, target: &NodeId, replicas: &Replicas, cluster: &Cluster) {
        let mut after: Option<Key> = None;
        let mut tries = UNANSWERED_BATCHES;
        while tries > 0 {
            let batch = self.next_batch(target, after.as_ref(), replicas.local.now());
            let Some((last, _)) = batch.last() else { return };
            after = Some(last.clone());
            let (outcomes, mut settled) = mpsc::channel(limits::HINTS_IN_FLIGHT);
            // A deletion that was just refused is probably being repeated. It must find the value itself, to count it.
            let is_due = |(key, entry): &(Key, Entry)| {
                !entry.rank().dead || !self.has(target, key, |it| it.stored.elapsed() < ROUND)
            };
            for (key, entry) in batch.into_iter().filter(is_due) {
                self.send(target, key, entry, replicas, cluster, outcomes.clone());
            }
            drop(outcomes);
            let mut answered = false;
            while let Some((key, version)) = settled.recv().await {
                answered = true;
                self.settle(target, &key, version);
            }
            tries -= u32::from(!answered);
        }
    }

    fn has(&self, target: &NodeId, key: &Key, is_meant: impl Fn(&Hint) -> bool) -> bool {
        self.targets.lock().get(target).and_then(|kept| kept.hints.get(key)).is_some_and(is_meant)
    }

    /// Looks at the next few hints for `target`, and drops those that are not worth their memory. Returns whether there were any.
    ///
    /// These are the hints past the window, those that a flush has deleted, and all for a former member: the handover has given its
    /// keys to their owners. A dead member collects so many hints that a look at all of them would stall the core.
    fn sweep(&self, target: &NodeId, view: &ClusterView) -> bool {
        let (is_member, now) =
            (view.members().iter().any(|member| member.node_id == *target), Instant::now());
        let is_old = |hint: &Hint| now.saturating_duration_since(hint.stored) >= self.window;
        let is_gone =
            |key: &Key, hint: &Hint| !is_member || view.flushes(key.as_bytes(), hint.entry.rank().tag);
        let mut targets = self.targets.lock();
        let Some(kept) = targets.get_mut(target) else { return false };
        let from = kept.unswept.take().map_or(Bound::Unbounded, Bound::Included);
        let mut rest = kept.hints.range((from, Bound::Unbounded));
        let looked_at = rest.by_ref().take(SWEPT_AT_ONCE);
        let useless = looked_at.filter(|(key, hint)| is_old(hint) || is_gone(key, hint));
        let useless = Vec::from_iter(useless.map(|(key, _)| key.clone()));
        kept.unswept = rest.next().map(|(key, _)| key.clone());
        let (mut expired, mut expired_bytes) = (0, 0);
        for (key, hint) in useless.iter().filter_map(|key| kept.hints.remove_entry(key)) {
            kept.bytes -= hint.bytes(&key);
            if !is_gone(&key, &hint) {
                (expired, expired_bytes) = (expired + 1, expired_bytes + hint.bytes(&key));
            }
        }
        if kept.hints.is_empty() {
            targets.remove(target);
        }
        if expired > 0 {
            sometimes("hint expired");
            self.log.note(target, Fate::Dropped("the member was away for too long"), expired, expired_bytes);
            self.metrics.hints_expired.inc_by(expired);
        }
        !useless.is_empty()
    }

    fn next_batch(&self, target: &NodeId, after: Option<&Key>, now: UnixMillis) -> Vec<(Key, Entry)> {
        let targets = self.targets.lock();
        let Some(kept) = targets.get(target) else { return Vec::new() };
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let due = kept.hints.range::<Key, _>((from, Bound::Unbounded)).take(limits::HINTS_IN_FLIGHT);
        let mut bytes = 0;
        let due = due.take_while(|(key, hint)| {
            let has_room = bytes < limits::HINT_BYTES_IN_FLIGHT;
            bytes += hint.bytes(key);
            has_room
        });
        due.map(|(key, hint)| (key.clone(), hint.entry.clone().as_of(now))).collect()
    }

    /// Replays one hint; `settled` hears of it if it need not be kept any longer.
    fn send(
        &self,
        target: &NodeId,
        key: Key,
        entry: Entry,
        replicas: &Replicas,
        cluster: &Cluster,
        settled: mpsc::Sender<(Key, Version)>,
    ) {
        let view = cluster.view();
        let Ok(plan) = Plan::new(&view, &key, Consistency::One) else { return };
        let version = entry.version();
        if !view.holders(plan.vnode).iter().any(|owner| view.member(*owner).node_id == *target) {
            // No longer an owner: whoever is has the entry from the handover. The channel has room for the batch.
            return drop(settled.try_send((key, version)));
        }
        let entry = if mutant::active("hint_new_tag") { retagged(entry, replicas) } else { entry };
        let (log, bytes) = (self.log.clone(), bytes_of(&key, &entry));
        let sealed = replicas.local.store.watermarks(plan.vnode).sealed;
        // A fill goes as a repair, which its target evicts if it is in doubt. Only a hint may replace a value once its time is sealed.
        let is_repair = sealed < Some(version.stamp())
            && self.has(target, &key, |it| it.is_fill)
            && !mutant::active("hint_fill_in_doubt");
        let cause = if is_repair { Cause::Repair } else { Cause::Hint };
        // The owners seal together, so a large value would cross the network only to be refused.
        let sealed = sealed.filter(|sealed| {
            bytes > limits::BULK_BYTES && version.stamp() <= *sealed && view.is_owner(plan.vnode)
        });
        let op = ReplicaOp::Write { key: key.clone(), entry, cause };
        let (local, node, metrics) = (replicas.local.clone(), target.clone(), self.metrics.clone());
        let (stamp, vnode) = (plan.stamp, plan.vnode);
        let done = Done::new(move |outcome| {
            let fate = match outcome {
                Ok(ReplicaAnswer::Write(_)) => {
                    sometimes("hint replayed");
                    metrics.hints_replayed.inc();
                    Fate::Replayed
                }
                Ok(ReplicaAnswer::Refused(Refusal::Invalid(why))) => {
                    tracing::warn!(target = %node, %why, "hint can never be replayed");
                    Fate::Dropped("the member refuses them")
                }
                Ok(ReplicaAnswer::Refused(Refusal::Sealed { .. })) => {
                    metrics.hints_expired.inc();
                    Fate::Dropped("the owners have compared their copies since")
                }
                Ok(ReplicaAnswer::Refused(Refusal::LacksBase)) => {
                    metrics.hints_expired.inc();
                    Fate::Dropped("no owner has that version of the collection any more")
                }
                // Read repair brings the target up once it has room.
                Ok(ReplicaAnswer::Refused(Refusal::Full)) => {
                    metrics.hints_dropped.inc();
                    Fate::Dropped("the member is full")
                }
                Ok(ReplicaAnswer::Refused(refusal)) => return local.learn(&view, vnode, refusal),
                _ => return,
            };
            log.note(&node, fate, 1, bytes);
            let _ = settled.try_send((key, version));
        });
        if let Some(through) = sealed {
            return done.call(Ok(ReplicaAnswer::Refused(Refusal::Sealed { through })));
        }
        let deadline = Instant::now() + REPLAY_TIMEOUT;
        replicas.peers.submit(target, ReplicaRequest { stamp: Some(stamp), op, deadline, done });
    }

    fn settle(&self, target: &NodeId, key: &Key, version: Version) {
        let mut targets = self.targets.lock();
        let Some(kept) = targets.get_mut(target) else { return };
        // A newer one may have come meanwhile; an expired one was sent as its tombstone.
        if kept.hints.get(key).is_some_and(|hint| hint.entry.version() <= version)
            && let Some(hint) = kept.hints.remove(key)
        {
            kept.bytes -= hint.bytes(key);
        }
        if kept.hints.is_empty() {
            targets.remove(target);
        }
    }
}

impl PendingHints for Hints {
    fn pending(&self, key: &Key) -> Vec<NodeId> {
        let targets = self.targets.lock();
        targets.iter().filter(|(_, t)| t.hints.contains_key(key)).map(|(node, _)| node.clone()).collect()
    }

    fn keep(&self, node: &NodeId, key: &Key, entry: &Entry) -> bool {
        self.store(node, key, entry)
    }
}

fn detached(key: &Key, entry: &Entry) -> Option<(Key, Entry)> {
    let key = Key::new(Bytes::copy_from_slice(key.as_bytes())).ok()?;
    let value = entry.value().map(|value| value.shortened().detached());
    Some((key, Entry::from_parts(entry.version(), value)?.with_quorum_mark(entry.quorum_mark())))
}

/// The deliberate bug of a hint that becomes a new write.
fn retagged(entry: Entry, replicas: &Replicas) -> Entry {
    let writer = WriterId::client(0);
    let tag = replicas.local.clock.tick(replicas.local.now(), writer);
    match (tag, entry.value()) {
        (Some(tag), Some(value)) => Entry::live(tag, 0, entry.rank().expires_at, value.clone()),
        _ => entry,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_node_base::testing::{cluster_of, node_id};
    use shoal_proto::types::Tag;
    use shoal_proto::types::Value;

    fn key(i: u8) -> Key {
        Key::new(vec![i]).unwrap()
    }

    fn entry(tick: u64, bytes: usize) -> Entry {
        let tag = Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap();
        Entry::live(tag, 0, Some(UnixMillis(100)), Value::new(vec![0; bytes]).unwrap())
    }

    proptest! {
        #[test]
        fn the_newest_version_per_key_is_kept_within_the_bound_and_bytes_are_exact(
            stores in proptest::collection::vec((0u8..5, 1u64..9, 0usize..200, any::<bool>()), 0..60)
        ) {
            const BOUND: usize = 900;
            let hints = Hints::new(BOUND, usize::MAX, Duration::MAX, Arc::default());
            for (k, tick, bytes, settle) in stores {
                if settle {
                    hints.settle(&node_id(1), &key(k), entry(tick, bytes).version());
                } else {
                    let before = hints.next_batch(&node_id(1), None, UnixMillis(0));
                    hints.store(&node_id(1), &key(k), &entry(tick, bytes));
                    let kept = hints.next_batch(&node_id(1), None, UnixMillis(0));
                    for (k, old) in before {
                        let now = kept.iter().find(|(other, _)| *other == k).map(|(_, e)| e);
                        prop_assert!(now.is_some_and(|now| *now >= old));
                    }
                }
                let (count, bytes) = hints.size();
                let kept = hints.next_batch(&node_id(1), None, UnixMillis(0));
                let exact: usize = kept.iter().map(|(k, e)| OVERHEAD + k.as_bytes().len() + e.value().map_or(0, |v| v.as_bytes().len())).sum();
                prop_assert_eq!((count, bytes), (kept.len() as u64, exact as u64));
                prop_assert!(exact <= BOUND);
            }
        }
    }

    #[test]
    fn a_batch_has_many_small_hints_or_one_large() {
        for (bytes, count) in
            [(10, 100), (limits::HINT_BYTES_IN_FLIGHT / 2, 2), (limits::HINT_BYTES_IN_FLIGHT, 1)]
        {
            let hints = Hints::new(usize::MAX, usize::MAX, Duration::MAX, Arc::default());
            assert!((0..100).all(|i| hints.store(&node_id(1), &key(i), &entry(5, bytes))));
            assert_eq!(hints.next_batch(&node_id(1), None, UnixMillis(0)).len(), count);
        }
    }

    #[tokio::test]
    async fn a_sweep_takes_bounded_steps_and_reaches_every_hint() {
        let (view, member) = (cluster_of(3, 3, 4).view(), node_id(1));
        let hints = Hints::new(usize::MAX, usize::MAX, Duration::from_secs(1), Arc::default());
        for number in 0..3 * SWEPT_AT_ONCE {
            hints.store(&member, &Key::new(format!("{number:05}")).unwrap(), &entry(5, 1));
        }
        let date = |hint: &mut Hint, is_old| match is_old {
            true => hint.stored -= Duration::from_secs(2),
            false => hint.stored += Duration::from_secs(3_600),
        };
        let each = |kept: &mut Target| {
            kept.hints.values_mut().enumerate().for_each(|(place, hint)| date(hint, place >= SWEPT_AT_ONCE));
        };
        hints.targets.lock().values_mut().for_each(each);
        let steps = [(); 4].map(|()| (hints.sweep(&member, &view), hints.size().0 as usize / SWEPT_AT_ONCE));
        assert_eq!(steps, [(false, 3), (true, 2), (true, 1), (false, 1)]);
        assert_eq!(hints.metrics.hints_expired.get() as usize, 2 * SWEPT_AT_ONCE);
    }

    #[test]
    fn a_hint_does_not_keep_the_buffer_alive_that_it_was_cut_from() {
        let hints = Hints::new(1000, 1000, Duration::MAX, Arc::default());
        let buffer = Bytes::from(vec![7; 1 << 20]);
        let tag = entry(5, 0).version().tag;
        let cut = Entry::live(tag, 0, None, Value::new(buffer.slice(100..110)).unwrap());
        hints.store(&node_id(1), &Key::new(buffer.slice(..8)).unwrap(), &cut);
        drop(cut);
        assert!(buffer.is_unique(), "the hint shares the buffer");
        assert_eq!(hints.size().0, 1);
    }

    #[tokio::test]
    async fn an_expired_hint_is_replayed_as_its_tombstone_and_then_forgotten() {
        let hints = Hints::new(1000, 1000, Duration::MAX, Arc::default());
        hints.store(&node_id(1), &key(1), &entry(5, 10));
        let batch = hints.next_batch(&node_id(1), None, UnixMillis(100));
        assert!(batch[0].1.version().dead);
        assert_eq!(hints.pending(&key(1)), [node_id(1)]);
        hints.settle(&node_id(1), &key(1), batch[0].1.version());
        assert_eq!(hints.size(), (0, 0));
    }
}
