//! Queues the atomic operations that are sent to this node, and runs one round at a time on each vnode.

use super::{
    proposal::Operation,
    round::Round,
    vnode_locks::{Queued, VnodeLocks},
    vnode_of,
};
use crate::{
    coordinator::Hints,
    limits,
    metrics::Metrics,
    pubsub::Bus,
    quota::Quotas,
    region::Regions,
    replica::{Done, Forwarded, Leads, Replicas},
};
use parking_lot::Mutex;
use shoal_commands::{TimeLimit, program::Call};
use shoal_membership::hooks::sometimes;
use shoal_proto::types::{Decision, Key, Owners, Refusal, ReplicaAnswer, Setback, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry},
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

/// Leads whatever it is sent. Two leaders of one vnode cost further rounds, never a wrong answer.
pub(in crate::coordinator) struct Leader {
    pub(super) replicas: Replicas,
    pub(super) hints: Arc<Hints>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) bus: Arc<Bus>,
    /// Set if there are other regions.
    pub(in crate::coordinator) regions: OnceLock<Arc<Regions>>,
    pub(super) quotas: OnceLock<Arc<Quotas>>,
    /// How long a round waits for an owner before it asks another.
    pub(super) patience: Duration,
    /// Owners that have refused a patch. The next round waits for them: while edits keep coming, a hint is always too old.
    pub(super) lagging: Mutex<BTreeMap<Vnode, BTreeSet<u16>>>,
    pub(super) locks: Arc<VnodeLocks>,
    /// A vnode has a queue for as long as a task runs its rounds. Never held across an await.
    queues: Mutex<BTreeMap<Vnode, VecDeque<Waiting>>>,
    /// Bytes of operations that may still be queued.
    room: Arc<Semaphore>,
    /// Places of slow programs.
    threads: Arc<Semaphore>,
}

struct Waiting {
    request: Forwarded,
    call: Call,
    _room: OwnedSemaphorePermit,
    _queued: Queued,
}

/// The operations of one round.
#[derive(Default)]
struct Batch {
    waiting: Vec<Waiting>,
    ids: BTreeSet<u128>,
    keys: BTreeSet<Key>,
    key_bytes: usize,
}

#[derive(Debug)]
struct Allowance {
    began: Instant,
    time: Duration,
}

impl TimeLimit for Allowance {
    fn is_over(&self) -> bool {
        self.elapsed() >= self.time
    }

    fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}

impl Leads for Leader {
    fn lead(self: Arc<Self>, request: Forwarded) {
        let vnode = match vnode_of(&self.replicas.local.cluster.glance(), &request.program) {
            Ok(vnode) => vnode,
            Err(error) => return refuse(request.done, Refusal::Invalid(error.to_string())),
        };
        let bytes = request.program.bytes().max(limits::ATOMIC_QUEUE_BYTES / limits::ATOMIC_QUEUE);
        let Ok(_room) = self.room.clone().try_acquire_many_owned(bytes as u32) else {
            return refuse(request.done, Refusal::Overloaded);
        };
        let _queued = self.locks.queue(vnode);
        let waiting = Waiting { call: Call::new(request.program.clone()), request, _room, _queued };
        match self.queues.lock().entry(vnode) {
            Entry::Occupied(mut queue) => return queue.get_mut().push_back(waiting),
            Entry::Vacant(idle) => idle.insert(VecDeque::from([waiting])),
        };
        tokio::spawn(self.drain(vnode));
    }
}

impl Leader {
    pub(in crate::coordinator) fn new(
        replicas: Replicas,
        hints: Arc<Hints>,
        metrics: Arc<Metrics>,
        bus: Arc<Bus>,
        patience: Duration,
    ) -> Self {
        let [room, threads] =
            [limits::ATOMIC_QUEUE_BYTES, limits::SLOW_PROGRAMS].map(|n| Arc::new(Semaphore::new(n)));
        Self {
            replicas,
            hints,
            metrics,
            bus,
            regions: OnceLock::new(),
            quotas: OnceLock::new(),
            patience,
            lagging: Mutex::default(),
            locks: VnodeLocks::new(),
            queues: Mutex::default(),
            room,
            threads,
        }
    }

    /// Does `work`: on another thread if it is slow, so that other clients do not wait. `None` if it panics there.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        is_slow: bool,
        patience: Duration,
        work: impl FnOnce(Option<Arc<dyn TimeLimit>>) -> T + Send + 'static,
    ) -> Option<T> {
        if !is_slow {
            return Some(work(None));
        }
        let place = self.threads.clone().acquire_owned().await.ok()?;
        let limit = Allowance { began: Instant::now(), time: patience / limits::SCRIPT_TIME_DIVISOR };
        #[cfg_attr(madsim, expect(deprecated, reason = "the simulator runs it as a task"))]
        let done = tokio::task::spawn_blocking(move || (work(Some(Arc::new(limit))), place));
        done.await.ok().map(|(result, _)| result)
    }

    async fn drain(self: Arc<Self>, vnode: Vnode) {
        let mut left_over = Vec::new();
        while let Some(batch) = self.next_batch(vnode, left_over) {
            left_over = self.decide(batch).await;
        }
    }

    /// Takes the operations of the next round from the queue, or removes the queue.
    fn next_batch(&self, vnode: Vnode, left_over: Vec<Waiting>) -> Option<Batch> {
        let (mut batch, mut late, now) = (Batch::default(), Vec::new(), Instant::now());
        let mut queues = self.queues.lock();
        let queue = queues.get_mut(&vnode)?;
        left_over.into_iter().rev().for_each(|waiting| queue.push_front(waiting));
        while let Some(waiting) = queue.pop_front_if(|waiting| batch.has_room(&waiting.request)) {
            if waiting.request.deadline > now { batch.push(waiting) } else { late.push(waiting) }
        }
        if batch.waiting.is_empty() {
            queues.remove(&vnode);
        }
        drop(queues);
        late.into_iter().for_each(|waiting| refuse(waiting.request.done, Refusal::Late));
        (!batch.waiting.is_empty()).then_some(batch)
    }

    /// The round for a batch, and its operations; `None` unless this node owns their keys.
    fn round<'a>(self: &'a Arc<Self>, batch: &Batch) -> Option<(Round<'a>, Vec<Operation>)> {
        let view = self.replicas.local.cluster.view();
        let requests = batch.waiting.iter().map(|waiting| &waiting.request);
        let mut origins = Owners::new();
        for origin in requests.clone().filter_map(|request| view.record()?.index_of(request.origin.as_ref()?))
        {
            if !origins.contains(&origin) {
                origins.push(origin);
            }
        }
        let deadline = requests.clone().map(|request| request.deadline).max()?;
        let operations =
            batch.waiting.iter().map(|it| Operation { program: it.call.clone(), number: it.request.number });
        Some((Round::new(self, view, batch.keys.first()?, origins, deadline)?, operations.collect()))
    }

    /// Runs a round and answers its operations. Returns those that did not fit it.
    async fn decide(self: &Arc<Self>, batch: Batch) -> Vec<Waiting> {
        let round = self.round(&batch);
        let Batch { mut waiting, keys, .. } = batch;
        let decided = match round {
            Some((mut round, operations)) => {
                let decided = round.run(keys.into_iter().collect(), operations).await;
                decided.map_err(|why| Decision::Failed { why, maybe: round.has_edited })
            }
            None => Err(Decision::Failed { why: Setback::Unavailable, maybe: false }),
        };
        let decisions = decided.unwrap_or_else(|failed| vec![failed; waiting.len()]);
        self.metrics.atomic_rounds.inc();
        self.metrics.atomic_led.inc_by(decisions.len() as u64);
        if decisions.len() > 1 {
            sometimes("operations share a round");
        }
        for (waiting, decision) in waiting.drain(..decisions.len()).zip(decisions) {
            self.replicas.local.revoke_deleted(&waiting.call);
            self.bus.decided(&waiting.call, &decision);
            waiting.request.done.call(Ok(ReplicaAnswer::Decision(decision)));
        }
        waiting
    }
}

impl Batch {
    /// Two attempts at one operation take a round each: the second finds the receipt of the first.
    fn has_room(&self, request: &Forwarded) -> bool {
        let keys = &request.program.keys;
        let key_bytes: usize = keys.iter().map(|named| named.key.as_bytes().len()).sum();
        self.waiting.len() < limits::ATOMIC_BATCH
            && self.keys.len() + keys.len() <= limits::ATOMIC_KEYS
            && self.key_bytes + key_bytes <= limits::ATOMIC_KEY_BYTES
            && !self.ids.contains(&request.number.id)
    }

    fn push(&mut self, waiting: Waiting) {
        for named in &waiting.request.program.keys {
            if self.keys.insert(named.key.clone()) {
                self.key_bytes += named.key.as_bytes().len();
            }
        }
        self.ids.insert(waiting.request.number.id);
        self.waiting.push(waiting);
    }
}

fn refuse(done: Done, refusal: Refusal) {
    done.call(Ok(ReplicaAnswer::Refused(refusal)));
}
