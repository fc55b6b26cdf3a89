//! Takes the atomic operations that are sent to this node, and hands them to the driver of its rounds.

use super::{
    courier::Sent,
    discovery::Discovery,
    driver::Driver,
    proposal::{Operation, Proposal},
    queue::{Batch, Queue, Waiting},
    replies::Replies,
    undo_log::UndoLogs,
    vnode_locks::VnodeLocks,
    vnode_of,
};
use crate::{
    coordinator::Hints,
    limits,
    metrics::Metrics,
    pubsub::Bus,
    quota::Quotas,
    region::Regions,
    replica::{Forwarded, Leads, Loads, Replicas},
};
use parking_lot::{Mutex, MutexGuard};
use shoal_commands::{TimeLimit, program::Call};
use shoal_peer::round::RoundResult;
use shoal_proto::types::{Decision, Refusal, ReplicaAnswer, Setback, Tag, Vnode};
use std::{
    mem,
    sync::{Arc, OnceLock},
    task::Waker,
    time::Duration,
};
use tokio::{runtime::Handle, sync::Semaphore, time::Instant};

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
    pub(super) hedge_after: Duration,
    pub(super) locks: Arc<VnodeLocks>,
    pub(super) discovery: Discovery,
    pub(super) undo_logs: UndoLogs,
    /// Never held across an await. No operation is answered under it.
    pub(super) inbox: Mutex<Inbox>,
    /// What this node waits for as a coordinator.
    pub(super) replies: Arc<Replies>,
    home: Home,
    /// Places of slow programs.
    threads: Arc<Semaphore>,
}

/// What waits for the driver.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) queue: Queue,
    /// At most one for each message, each round and each load in flight.
    pub(super) news: Vec<News>,
    /// A driver runs. It ends when it has been idle for a while.
    pub(super) has_driver: bool,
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

/// The node's runtime. A task that serves all callers must not run on that of one, which may stop.
pub(super) struct Home(Option<Handle>);

impl Home {
    pub(super) fn here() -> Self {
        Self(Handle::try_current().ok())
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(match &self.0 {
            Some(runtime) => runtime.spawn(task),
            None => tokio::spawn(task),
        });
    }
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
    fn lead(self: Arc<Self>, Forwarded { program, number, origin, deadline, done }: Forwarded) {
        let vnode = match vnode_of(&self.replicas.local.cluster.glance(), &program) {
            Ok(vnode) => vnode,
            Err(error) => return done.call(Ok(ReplicaAnswer::Refused(Refusal::Invalid(error.to_string())))),
        };
        if self.replicas.lags(vnode) {
            // Its rounds would wait for the transfer, and outbid those of the next owner.
            let why = Setback::Unavailable;
            return done.call(Ok(ReplicaAnswer::Decision(Decision::Failed { why, maybe: false })));
        }
        let bytes = program.bytes().max(limits::ATOMIC_QUEUE_BYTES / limits::ATOMIC_QUEUE);
        let operation = Operation { program: Call::new(program), number };
        let waiting = Waiting {
            operation,
            origin,
            deadline,
            done,
            bytes,
            expires: None,
            _queued: self.locks.queue(vnode),
        };
        let mut inbox = self.inbox.lock();
        if !inbox.queue.takes(bytes) {
            drop(inbox);
            return waiting.refuse(Refusal::Overloaded);
        }
        inbox.queue.push(vnode, waiting);
        let has_driver = mem::replace(&mut inbox.has_driver, true);
        wake(inbox);
        if !has_driver {
            self.home.spawn(Driver::new(self.clone()).run());
        }
    }
}

impl Leader {
    pub(in crate::coordinator) fn new(
        replicas: Replicas,
        hints: Arc<Hints>,
        metrics: Arc<Metrics>,
        bus: Arc<Bus>,
        hedge_after: Duration,
    ) -> Self {
        Self {
            replicas,
            hints,
            metrics,
            bus,
            regions: OnceLock::new(),
            quotas: OnceLock::new(),
            hedge_after,
            locks: VnodeLocks::new(),
            undo_logs: UndoLogs::default(),
            discovery: Discovery::default(),
            inbox: Mutex::default(),
            replies: Arc::new(Replies::new(Home::here())),
            home: Home::here(),
            threads: Arc::new(Semaphore::new(limits::SLOW_PROGRAMS)),
        }
    }

    /// Runs a task that serves all callers on the node's runtime.
    pub(in crate::coordinator) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.home.spawn(task);
    }

    /// Gives the driver news that it waits for.
    pub(super) fn tell(&self, news: News) {
        let mut inbox = self.inbox.lock();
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
        let place = self.threads.clone().acquire_owned().await.ok()?;
        let limit = Allowance::from_now(timeout / limits::SCRIPT_TIME_DIVISOR);
        #[cfg_attr(madsim, expect(deprecated, reason = "the simulator runs it as a task"))]
        let done = tokio::task::spawn_blocking(move || (work(Some(limit)), place));
        done.await.ok().map(|(result, _)| result)
    }
}

fn wake(mut inbox: MutexGuard<'_, Inbox>) {
    let waker = inbox.waker.take();
    drop(inbox);
    waker.into_iter().for_each(Waker::wake);
}
