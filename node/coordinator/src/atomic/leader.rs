//! Takes the atomic operations that are sent to this node, and hands them to the driver of their lane.

use super::{
    courier::Sent,
    discovery::Discovery,
    driver::Driver,
    in_place::Edit,
    leader_waits::Replies,
    proposal::{Operation, Proposal},
    queue::{Batch, Queue, Waiting},
    replication::Replication,
    undo_log::UndoLogs,
    vnode_locks::VnodeLocks,
    vnode_of,
};
use crate::{Coordinator, CoordinatorError, Hints, RequestOptions, pubsub::Bus};
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, MutexGuard};
use shoal_commands::{TimeLimit, program::Call, touch};
use shoal_node_base::{limits, metrics::Metrics, quota::Quotas};
use shoal_node_replica::{Done, Forwarded, Leads, Loads, MissedExpiry, Replicas, region::Regions};
use shoal_peer::round::RoundResult;
use shoal_proto::types::{
    Decision, OperationNumber, Program, Refusal, ReplicaAnswer, Setback, Tag, Trust, UnixMillis, Vnode,
};
use std::{
    mem,
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock, Weak},
    task::Waker,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The time of an operation that no client waits for.
const REPEAT_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a node that stops looks whether the owners have answered.
const LOOK: Duration = Duration::from_millis(5);

/// Leads whatever it is sent. Two leaders of one vnode cost further rounds, never a wrong answer.
pub(crate) struct Leader {
    pub(crate) replicas: Replicas,
    pub(super) hints: Arc<Hints>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) bus: Arc<Bus>,
    /// Set if there are other regions.
    pub(crate) regions: OnceLock<Arc<Regions>>,
    pub(super) quotas: OnceLock<Arc<Quotas>>,
    /// How long a round waits for an owner before it asks another.
    pub(super) hedge_after: Duration,
    pub(super) undo_logs: UndoLogs,
    pub(crate) replication: Replication,
    pub(crate) lanes: Box<[CachePadded<Lane>]>,
    /// For the drivers that it starts.
    itself: Weak<Self>,
}

/// A leader's part of one lane of vnodes. Its tasks run on one core.
pub(crate) struct Lane {
    /// Never held across an await. No operation is answered under it.
    pub(crate) inbox: Mutex<Inbox>,
    pub(super) locks: Arc<VnodeLocks>,
    pub(super) discovery: Discovery,
    /// What this node waits for as a coordinator.
    pub(super) replies: Arc<Replies>,
}

/// What waits for the driver.
#[derive(Default)]
pub(crate) struct Inbox {
    pub(crate) queue: Queue,
    /// At most one for each message, each round and each load in flight.
    pub(super) news: Vec<News>,
    /// A driver runs. It ends when it has been idle for a while.
    pub(super) has_driver: bool,
    /// Owners owe answers to that driver, perhaps for rounds that have ended.
    pub(super) is_owed_answers: bool,
    /// That of the driver, unless it has been woken since it last looked.
    pub(super) waker: Option<Waker>,
}

/// What other tasks tell the driver.
pub(super) enum News {
    /// The outcome of a message that went apart.
    Heard(Sent, RoundResult),
    /// What slow programs have made of the round with this ballot; `None` if one has panicked.
    Proposed(Vnode, Tag, Option<Proposal>),
    /// Flash has given the values that a batch needs for its round.
    Loaded { batch: Batch, loads: Loads, may_guess: bool },
}

/// The time that slow programs may take.
#[derive(Debug)]
pub(super) struct Allowance {
    began: Instant,
    time: Duration,
}

impl Allowance {
    pub(super) fn from_now(time: Duration) -> Arc<dyn TimeLimit> {
        Arc::new(Self { began: Instant::now(), time })
    }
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
    fn edit_at_one(&self, call: &Call, now: UnixMillis) -> Option<Decision> {
        self.try_edit(Edit { call, number: None, is_at_one: true, origin: None }, now)
    }

    fn lead(&self, Forwarded { program, number, is_at_one, origin, deadline, done }: Forwarded) {
        let decline = |done: Done| {
            done.call(Ok(ReplicaAnswer::Decision(Decision::Failed {
                why: Setback::Unavailable,
                maybe: false,
            })))
        };
        let vnode = match vnode_of(&self.replicas.local.cluster.glance(), &program) {
            Ok(vnode) => vnode,
            // This node lacks a lease or a ring record, which the next owner may have.
            Err(CoordinatorError::Unavailable { .. } | CoordinatorError::NotReady) => return decline(done),
            Err(error) => return done.call(Ok(ReplicaAnswer::Refused(Refusal::Invalid(error.to_string())))),
        };
        if self.replicas.lags(vnode) {
            // Its rounds would wait for the transfer, and outbid those of the next owner.
            return decline(done);
        }
        if self.leaves_to_others(vnode) {
            return decline(done);
        }
        let bytes = program.bytes().max(limits::ATOMIC_QUEUE_BYTES / limits::ATOMIC_QUEUE);
        let operation = Operation { program: Call::new(program), number };
        let edit =
            Edit { call: &operation.program, number: Some(number), is_at_one, origin: origin.as_ref() };
        if is_at_one && let Some(decision) = self.try_edit(edit, self.replicas.local.now()) {
            return done.call(Ok(ReplicaAnswer::Decision(decision)));
        }
        let lane = self.lane(vnode);
        let waiting = Waiting {
            operation,
            is_at_one,
            origin,
            deadline,
            done,
            bytes,
            expires: None,
            _queued: lane.locks.queue(vnode),
        };
        let mut inbox = lane.inbox.lock();
        if !inbox.queue.takes(bytes) {
            drop(inbox);
            return waiting.refuse(Refusal::Overloaded);
        }
        inbox.queue.push(vnode, waiting);
        self.drive(vnode, inbox);
    }
}

impl Leader {
    pub(crate) fn new(
        replicas: Replicas,
        hints: Arc<Hints>,
        metrics: Arc<Metrics>,
        bus: Arc<Bus>,
        hedge_after: Duration,
    ) -> Arc<Self> {
        let lane = |number| Lane {
            inbox: Mutex::default(),
            locks: VnodeLocks::new(),
            discovery: Discovery::default(),
            replies: {
                let peers = replicas.peers.clone();
                Arc::new(Replies::new(peers.cores.clone(), number, move |leader| peers.is_answering(leader)))
            },
        };
        let lanes = (0..replicas.local.lanes().count()).map(lane).map(CachePadded::new).collect();
        let leader = Arc::new_cyclic(|itself| Self {
            replicas,
            hints,
            metrics,
            bus,
            regions: OnceLock::new(),
            quotas: OnceLock::new(),
            hedge_after,
            undo_logs: UndoLogs::default(),
            replication: Replication::default(),
            lanes,
            itself: itself.clone(),
        });
        let itself = leader.itself.clone();
        leader.replicas.local.lanes().on_missed_expiry.get_or_init(|| {
            AssertUnwindSafe(Box::new(move |missed| {
                itself.upgrade().iter().for_each(|leader| leader.repeat_expiry(&missed))
            }))
        });
        leader
    }

    /// Makes a change of expiry again that a round of this node has missed. Later operations of its client queue behind it.
    fn repeat_expiry(&self, &MissedExpiry { key, change, replaced }: &MissedExpiry<'_>) {
        let (view, now) = (self.replicas.local.cluster.view(), self.replicas.local.now());
        let Some(id) = self.next_tag(&view, now) else { return };
        let number = OperationNumber { id: id.to_bits().into(), issued: id.millis(), is_repeat: false };
        let program = Arc::new(touch::repeat(key.clone(), change, replaced));
        self.lead_own(program, number, Instant::now() + REPEAT_TIMEOUT);
    }

    /// Leads an operation that has no coordinator to send it again, so this does after an interrupted round.
    fn lead_own(&self, program: Arc<Program>, number: OperationNumber, deadline: Instant) {
        let (itself, again) = (self.itself.clone(), program.clone());
        let done = Done::new(move |outcome| {
            if let Ok(ReplicaAnswer::Decision(Decision::Failed { why: Setback::Interrupted, .. })) = outcome
                && let Some(leader) = itself.upgrade().filter(|_| Instant::now() < deadline)
            {
                // The lane that reports the outcome may hold its lock.
                tokio::spawn(async move {
                    leader.lead_own(again, OperationNumber { is_repeat: true, ..number }, deadline)
                });
            }
        });
        self.lead(Forwarded { program, number, is_at_one: false, origin: None, deadline, done });
    }

    #[inline]
    pub(super) fn lane(&self, vnode: Vnode) -> &Lane {
        &self.lanes[self.replicas.local.lanes().of(vnode)]
    }

    /// Whether this node is still copying `vnode` from owners that may edit it at ONE. Their rounds would interrupt each other, and
    /// the copies would then leave the repeats in doubt.
    fn leaves_to_others(&self, vnode: Vnode) -> bool {
        let local = &self.replicas.local;
        if local.vnodes.trust(vnode) == Trust::Ready && !local.vnodes.is_behind() {
            return false;
        }
        let view = local.cluster.glance();
        // Right after a start, gossip has told nothing of the others.
        let may_be_ready = |owner| view.is_ready(owner) || !view.member(owner).live;
        view.has_edits_at_one()
            && view.my_index().is_some_and(|me| !view.is_ready(me))
            && view.co_owners(vnode).any(|it| may_be_ready(it) && self.replicas.can_ask(&view, it))
    }

    /// Begins a [sync](super::sync) of `vnode`, unless it has a round.
    pub(super) fn sync(&self, vnode: Vnode) {
        let mut inbox = self.lane(vnode).inbox.lock();
        inbox.queue.make_due(vnode);
        self.drive(vnode, inbox);
    }

    /// Wakes or starts the driver of `vnode`.
    fn drive(&self, vnode: Vnode, mut inbox: MutexGuard<'_, Inbox>) {
        let has_driver = mem::replace(&mut inbox.has_driver, true);
        wake(inbox);
        if let Some(leader) = (!has_driver).then(|| self.itself.upgrade()).flatten() {
            let number = self.replicas.local.lanes().of(vnode);
            self.replicas.peers.cores.spawn_shared(number, "lane", Driver::new(leader, number).run());
        }
    }

    /// Gives the driver of `vnode` news that it waits for.
    pub(super) fn tell(&self, vnode: Vnode, news: News) {
        let mut inbox = self.lane(vnode).inbox.lock();
        inbox.news.push(news);
        wake(inbox);
    }

    /// Does `work`: on another thread if it is slow, so that other clients do not wait. `None` if it panics there.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        is_slow: bool,
        timeout: Duration,
        work: impl FnOnce(Option<Arc<dyn TimeLimit>>) -> T + Send + 'static,
    ) -> Option<T> {
        if !is_slow {
            return Some(work(None));
        }
        let time = timeout / limits::SCRIPT_TIME_DIVISOR;
        self.replicas.peers.cores.run_aside(move || work(Some(Allowance::from_now(time)))).await
    }
}

impl Coordinator {
    /// Waits until the edits that this node has led are on all owners or have become hints. A round ends with a quorum, and the
    /// other owners would have to wait for anti-entropy.
    ///
    /// It waits only for a quarter of a request's timeout. While another owner hangs, there is no quorum until this node is back.
    #[doc(hidden)]
    pub async fn await_rounds(&self) {
        let is_owed_answers = |lane: &CachePadded<Lane>| {
            let inbox = lane.inbox.lock();
            inbox.has_driver && inbox.is_owed_answers
        };
        let answered = async {
            while self.leader.lanes.iter().any(is_owed_answers) {
                sleep(LOOK).await;
            }
        };
        let timeout = (self.timeout(&RequestOptions::default()) / 4).min(limits::DRAIN);
        let _ = tokio::time::timeout(timeout, answered).await;
    }
}

fn wake(mut inbox: MutexGuard<'_, Inbox>) {
    let waker = inbox.waker.take();
    drop(inbox);
    waker.into_iter().for_each(Waker::wake);
}
