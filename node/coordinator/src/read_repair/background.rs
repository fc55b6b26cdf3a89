//! Looks into a sample of requests once they are answered, so that a request at a low level costs no more than its level.
//!
//! Of a read that one owner answered, all owners are asked for their versions, so that those that hold an older one are mended.
//! Of a write, how long it takes until all owners show it is measured.

use super::{compare::divergence, samples::WriteSample};
use crate::{
    Coordinator,
    quorum::{Plan, delivery::Address},
};
use futures::{
    StreamExt as _,
    future::{join, join_all, ready},
};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::limits;
use shoal_node_replica::pacing::pause_for;
use shoal_peer::batch::Change;
use shoal_proto::types::{Cause, Consistency, Entry, Key, ReadAnswer, ReplicaAnswer, ReplicaOp, Version};
use std::{ops::RangeInclusive, sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// How often copies of what was read are compared. Rarely enough that a busy node compares many at a time, which costs it little
/// more than one.
const COMPARED_EVERY: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_millis(200);
/// Within those bounds, it waits for so many. The queue has room for a sudden rise.
const COMPARED_TOGETHER: u64 = limits::SAMPLES_WAITING as u64 / 4;
/// How long a write is left to spread before it is looked for again, at first...
const FIRST_PAUSE: Duration = Duration::from_millis(1);
/// ...and at most.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Looks into the samples of a coordinator.
struct Sampler<'a> {
    coordinator: &'a Coordinator,
}

impl Coordinator {
    /// Looks into the samples until `shutdown`.
    pub async fn follow_up(self: Arc<Self>, shutdown: CancellationToken) {
        let Some((reads, writes)) = self.samples.take() else { return };
        let sampler = Sampler { coordinator: &self };
        tokio::select! {
            biased;
            () = shutdown.cancelled() => {}
            _ = join(sampler.compare_each(reads), sampler.watch_each(writes)) => {}
        }
    }
}

impl Sampler<'_> {
    /// Compares the copies of what was read, some at a time: then a node is asked for all of them with one message.
    async fn compare_each(&self, mut reads: mpsc::Receiver<Key>) {
        let (mut some, mut taken_at) = (Vec::new(), Instant::now());
        while let count @ 1.. = reads.recv_many(&mut some, limits::SAMPLES_WAITING).await {
            let passed = std::mem::replace(&mut taken_at, Instant::now()).elapsed();
            let allowed = some.drain(..).filter(|_| self.coordinator.may_add());
            join_all(allowed.map(|key| async move { self.compare(&key).await })).await;
            tokio::time::sleep(pause_for(COMPARED_TOGETHER, (count as u64, passed), COMPARED_EVERY)).await;
        }
    }

    /// Watches writes, so many at once as the bound allows.
    async fn watch_each(&self, writes: mpsc::Receiver<WriteSample>) {
        let allowed = ReceiverStream::new(writes).filter(|_| ready(self.coordinator.may_add()));
        allowed.for_each_concurrent(limits::SAMPLES_AT_ONCE, |sample| self.watch(sample)).await;
    }

    /// Asks all owners of a key that was read at one, and mends those that hold an older version.
    async fn compare(&self, key: &Key) {
        let Some(inquiry) = Inquiry::new(self.coordinator, key) else { return };
        let ask = || ReplicaOp::ReadVersion { key: key.clone() };
        let answers = inquiry.ask_each(&inquiry.plan.owners, ask).await;
        self.coordinator.metrics.background_reads.inc();
        let Some(found) = divergence(&answers, self.coordinator.now()) else { return };
        // One that young may be on its way still, and a dead edit may stand for an eviction.
        let is_young = self.coordinator.now().saturating_since(found.newest.stamp().millis())
            < self.coordinator.config.live.request_timeout();
        // Its leader may yet take back an edit that no other owner has.
        let may_be_unconfirmed = inquiry.view.has_edits_at_one() && found.newest.local_ballot().is_some();
        if is_young || may_be_unconfirmed || (found.newest.dead && found.newest.ballot().is_some()) {
            return;
        }
        let Some(entry) = inquiry.fetch(found.holder, found.newest).await else { return };
        let repair = |owner: &u16| {
            let to = Address { view: &inquiry.view, vnode: inquiry.plan.vnode, owner: *owner, key };
            self.coordinator.deliveries.send(
                to,
                Change::Entry(entry.clone()),
                Cause::Repair,
                inquiry.deadline,
            )
        };
        let outcomes = join_all(Vec::from_iter(found.lagging.iter().map(repair))).await;
        if outcomes.iter().all(|outcome| matches!(outcome, Ok(Ok(ReplicaAnswer::Write(_))))) {
            sometimes("older copy mended in the background");
            self.coordinator.metrics.background_repairs.inc();
        }
    }

    /// Measures how long it takes until all owners of a key show `version`, or a larger one, or have evicted it. An owner
    /// that cannot be asked would be measured for its absence: then nothing is.
    async fn watch(&self, WriteSample { key, version, level, answered }: WriteSample) {
        let mut pause = FIRST_PAUSE;
        loop {
            let Some(inquiry) = Inquiry::new(self.coordinator, &key) else { return };
            if inquiry.view.flushes(key.as_bytes(), version.tag) {
                return;
            }
            let ask = || ReplicaOp::ReadVersion { key: key.clone() };
            let answers = inquiry.ask_each(&inquiry.plan.owners, ask).await;
            let shows = |answer: &ReadAnswer| {
                answer.version >= Some(version)
                    || (answer.version.is_none() && answer.ghost >= Some(version.tag))
                    || answer.settled >= Some(version.stamp())
            };
            let took = answered.elapsed();
            if answers.len() < inquiry.plan.replicas() || version.is_past(self.coordinator.now()) {
                return;
            }
            if answers.iter().all(|(_, answer)| shows(answer)) {
                sometimes("write seen by all owners");
                return self.coordinator.metrics.write_visibility.observe(level, took);
            }
            if took > limits::WATCHED_FOR {
                return self.coordinator.metrics.writes_unseen.inc(level);
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
    }
}

/// Questions to the owners of a key, all under one stamp.
struct Inquiry<'a> {
    coordinator: &'a Coordinator,
    view: Arc<ClusterView>,
    plan: Plan,
    key: &'a Key,
    deadline: Instant,
}

impl<'a> Inquiry<'a> {
    fn new(coordinator: &'a Coordinator, key: &'a Key) -> Option<Self> {
        let (view, deadline) =
            (coordinator.cluster.view(), Instant::now() + coordinator.config.live.request_timeout());
        Some(Self { coordinator, plan: Plan::new(&view, key, Consistency::One).ok()?, view, key, deadline })
    }

    /// What `owners` answer in time to `ask`; those that can be trusted with it.
    async fn ask_each(&self, owners: &[u16], ask: impl Fn() -> ReplicaOp) -> Vec<(u16, ReadAnswer)> {
        let replicas = &self.coordinator.replicas;
        let questions: Vec<(u16, ReplicaOp)> = (owners.iter().copied())
            .filter(|owner| replicas.can_ask(&self.view, *owner))
            .map(|owner| (owner, ask()))
            .collect();
        let asked: Vec<u16> = questions.iter().map(|(owner, _)| *owner).collect();
        let answers = replicas.ask_each(&self.view, Some(&self.plan.stamp), questions, self.deadline).await;
        let each = asked.into_iter().zip(answers).filter_map(|(owner, answer)| match answer {
            Some(Ok(ReplicaAnswer::Read(read))) if read.votes => Some((owner, read)),
            _ => None,
        });
        each.collect()
    }

    /// The entry of `version`, from the owner that has it. `None` if that has another by now.
    async fn fetch(&self, holder: u16, version: Version) -> Option<Entry> {
        if version.dead {
            return Entry::from_parts(version, None);
        }
        // The answer to a read lacks the mark of the level.
        let replicas = &self.coordinator.replicas;
        let hashes = vec![replicas.local.hash(&self.view, self.key)];
        let op = ReplicaOp::Fetch { vnode: self.plan.vnode, hashes, max_bytes: limits::STEP_PAGE_BYTES };
        let mut answers =
            replicas.ask_each(&self.view, Some(&self.plan.stamp), vec![(holder, op)], self.deadline).await;
        let ReplicaAnswer::Fetched { entries, .. } = answers.pop()??.ok()? else { return None };
        entries
            .into_iter()
            .find(|(key, entry)| key == self.key && entry.version() == version)
            .map(|(_, entry)| entry)
    }
}
