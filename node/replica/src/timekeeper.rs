//! Keeps the node's copy of the cluster's time: asks the members for theirs, and follows what is judged of the answers.
//!
//! Once a second each node asks the members for their time (`ReadClock`). A reading counts as taken half-way between question
//! and answer, so half the round trip bounds its error; answers slower than 500 ms do not count, and `readings` takes the
//! delay of load out of the others. The node approaches the median
//! of a majority by at most a twentieth of the time that passes. If it is over 500 ms off, as in a virtual machine that was paused, it sets its time
//! at once. A large cluster is `asked` no more often than a small one.
//!
//! A node that starts takes the time of any member that knows it. If none does, the first member in the ring record begins with
//! the median of the members' wall clocks, but not before the last flush: all tags lie above that, and would never be settled.

mod asked;
mod readings;

use crate::{Done, ReplicaRequest, Replicas};
use parking_lot::Mutex;
use readings::{Reading, Readings};
use shoal_membership::{
    Cluster, ClusterTime, ClusterView,
    cluster_time::{Judgement, Sample, Standing, judge},
};
use shoal_node_base::{limits::CLOCKS_ASKED, metrics::Metrics};
use shoal_proto::types::{NodeId, ReplicaAnswer, ReplicaOp};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{sync::mpsc, time::Instant};
use tokio_util::sync::CancellationToken;

/// Time between two polls of the other members' clocks.
const EVERY: Duration = Duration::from_secs(1);
/// Time between two polls while the time is not known. In a large cluster it is taken for each member that was asked.
const HURRY: Duration = Duration::from_millis(20);
/// How often a member is asked in a poll.
const QUESTIONS: u32 = 3;
/// A node that starts asks those who know the time so often again. It is busy, so one answer may be off by milliseconds, and a write
/// with such a time could be repeated above a later deletion.
const FURTHER_QUESTIONS: u32 = 8;
/// It spends no more time on those.
const FURTHER_TIME: Duration = Duration::from_millis(50);
/// An answer that takes longer says too little.
const ANSWER: Duration = Duration::from_millis(500);
/// To who knows nothing yet any is better than none.
const FIRST_ANSWER: Duration = Duration::from_secs(1);

/// The worker that keeps [`ClusterTime`].
pub struct Timekeeper {
    cluster: Arc<Cluster>,
    replicas: Replicas,
    metrics: Arc<Metrics>,
    /// How long members that do not answer are waited for, before the node goes on with those that do; `None` for ever.
    patience: Option<Duration>,
    // Held to put or copy a few numbers; never across an await.
    offsets: Mutex<BTreeMap<NodeId, i64>>,
    /// Microseconds that each poll adds, to approach the time of other regions.
    drift_us: AtomicI64,
}

impl Timekeeper {
    /// A worker that is yet to be run.
    #[must_use]
    pub fn new(
        cluster: Arc<Cluster>,
        replicas: Replicas,
        metrics: Arc<Metrics>,
        patience: Option<Duration>,
    ) -> Self {
        Self { cluster, replicas, metrics, patience, offsets: Mutex::default(), drift_us: AtomicI64::new(0) }
    }

    pub(crate) fn set_drift(&self, micros: i64) {
        self.drift_us.store(micros, Relaxed);
    }

    /// How far the cluster time of each member that answered last is ahead of this node's, in microseconds.
    #[must_use]
    pub fn offsets(&self) -> BTreeMap<NodeId, i64> {
        self.offsets.lock().clone()
    }

    /// Keeps the time until shutdown.
    pub async fn run(self: Arc<Self>, shutdown: CancellationToken) {
        let mut views = self.cluster.subscribe();
        let (mut began, mut poll, mut readings) = (None, 0, Readings::default());
        loop {
            let view = views.borrow_and_update().clone();
            if view.record().is_none() {
                tokio::select! {
                    biased;
                    () = shutdown.cancelled() => return,
                    changed = views.changed() => if changed.is_err() { return },
                }
                continue;
            }
            let waited = began.get_or_insert_with(Instant::now).elapsed();
            let turn = async {
                let asked = self.poll(&view, poll, waited, &mut readings).await;
                if self.time().is_trusted() {
                    self.replicas.peers.cores.ticks.next(EVERY).await;
                } else {
                    let is_large = view.members().len() > CLOCKS_ASKED + 1;
                    tokio::time::sleep(if is_large { EVERY.min(HURRY * asked as u32) } else { HURRY }).await;
                }
            };
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = turn => poll += 1,
            }
        }
    }

    fn time(&self) -> &Arc<ClusterTime> {
        &self.replicas.local.time
    }

    /// Asks members for their time, and follows their answers. Returns how many it has asked at once.
    async fn poll(
        &self,
        view: &Arc<ClusterView>,
        poll: usize,
        waited: Duration,
        readings: &mut Readings,
    ) -> usize {
        let known = self.time().is_trusted();
        let is_member = |node: &NodeId| view.record().is_some_and(|it| it.index_of(node).is_some());
        readings.forget(self.time().monotonic(), known, is_member);
        let (few, jury) = (asked::few(view, known, poll), asked::jury(view, known, poll));
        let heard = self.hear(view, &few, known, readings).await;
        let samples = Vec::from_iter(heard.iter().map(|reading| reading.sample));
        if self.time().ahead_us().is_some_and(|own| asked::confirm(&samples, few.len(), own)) {
            self.follow(view, heard, few.len(), waited, readings);
            return few.len();
        }
        if !known && !few.is_empty() {
            // Any member that knows the time will do, also one of an earlier poll.
            let mut knowing = readings.of(named(view, &jury), None);
            knowing.retain(|reading| reading.sample.trusted);
            if !knowing.is_empty() {
                self.follow(view, knowing, jury.len(), waited, readings);
                return few.len();
            }
            if !asked::may_begin(view, waited) {
                return few.len();
            }
        }
        let heard = self.hear(view, &jury, known, readings).await;
        self.follow(view, heard, jury.len(), waited, readings);
        jury.len()
    }

    /// Asks `members`, and returns what the best answer of each proves.
    async fn hear(
        &self,
        view: &Arc<ClusterView>,
        members: &[u16],
        known: bool,
        readings: &mut Readings,
    ) -> Vec<Reading> {
        let (questions, patience) = if known { (QUESTIONS, ANSWER) } else { (1, FIRST_ANSWER) };
        let mut knowing = Vec::new();
        for _ in 0..questions {
            for reading in self.ask(view, members, patience).await {
                knowing.extend(reading.sample.trusted.then_some(reading.sample.member));
                readings.hear(&view.member(reading.sample.member).node_id, reading);
            }
        }
        let end = Instant::now() + FURTHER_TIME;
        for _ in (0..FURTHER_QUESTIONS).take_while(|_| !known && Instant::now() < end) {
            for reading in self.ask(view, &knowing, end.saturating_duration_since(Instant::now())).await {
                readings.hear(&view.member(reading.sample.member).node_id, reading);
            }
        }
        readings.of(named(view, members), self.time().ahead_us())
    }

    /// Sets the time by what was `heard` of so many members as were `asked`.
    fn follow(
        &self,
        view: &ClusterView,
        mut heard: Vec<Reading>,
        asked: usize,
        waited: Duration,
        readings: &Readings,
    ) {
        if !self.time().is_trusted() {
            let Some(good) = readings.to_begin_with(heard, self.time().monotonic()) else { return };
            heard = good;
        }
        let samples: Vec<Sample> = heard.iter().map(|reading| reading.sample).collect();
        let own_ahead_us = self.time().ahead_us();
        let judgement = judge(&Standing {
            me: view.my_index(),
            asked,
            samples: &samples,
            wall_ahead_us: self.time().supposed_ahead_us(),
            own_ahead_us,
            waited,
            patience: self.patience,
        });
        self.time().follow(match judgement {
            Judgement::Found(ahead_us) => Judgement::Found(self.past_last_flush(view, ahead_us)),
            Judgement::Slew(error_us) => Judgement::Slew(error_us + self.drift_us.load(Relaxed)),
            other => other,
        });
        if let Some(own) = self.time().ahead_us() {
            self.time().set_uncertainty(readings.uncertainty(&samples, own));
        }
        self.tell(view, &samples, judgement, own_ahead_us);
    }

    /// Moves a time that is so far ahead of the monotonic clock to the last flush, if that is later.
    fn past_last_flush(&self, view: &ClusterView, ahead_us: i64) -> i64 {
        let Some(flush) = view.record().and_then(|record| record.settings().last_flush()) else {
            return ahead_us;
        };
        // A tag has 42 bits of milliseconds.
        let least_us = flush.millis().0.cast_signed() * 1_000 - self.time().monotonic().as_micros() as i64;
        if least_us > ahead_us {
            let seconds = least_us.saturating_sub(ahead_us) / 1_000_000;
            tracing::warn!(
                seconds,
                "the last flush lies ahead of the wall clocks: the cluster's time begins there"
            );
        }
        least_us.max(ahead_us)
    }

    /// Asks each of `members` once.
    async fn ask(&self, view: &Arc<ClusterView>, members: &[u16], patience: Duration) -> Vec<Reading> {
        let (answers, mut heard) = mpsc::channel(members.len().max(1));
        for member in members.iter().copied() {
            let (answers, time) = (answers.clone(), self.time().clone());
            let sent = time.monotonic();
            // The channel has room for everyone who is asked.
            let done = Done::new(move |outcome| {
                if let Ok(ReplicaAnswer::Clock(reading)) = outcome
                    && let Some(reading) = Reading::new(member, reading, sent, time.monotonic())
                    // Whoever was frozen meanwhile hears it all the same.
                    && reading.took <= patience
                {
                    let _ = answers.try_send(reading);
                }
            });
            let deadline = Instant::now() + patience;
            let request = ReplicaRequest { stamp: None, op: ReplicaOp::ReadClock, deadline, done };
            self.replicas.submit(view, member, request);
        }
        drop(answers);
        let mut all = Vec::with_capacity(members.len());
        while let Some(one) = heard.recv().await {
            all.push(one);
        }
        all
    }

    fn tell(&self, view: &ClusterView, samples: &[Sample], judgement: Judgement, own: Option<i64>) {
        match judgement {
            Judgement::Found(_) => tracing::info!("began the cluster's time with the members' wall clocks"),
            Judgement::Adopt(_) => tracing::info!("took over the cluster's time"),
            Judgement::Step(ahead_us) => {
                let by_ms = ahead_us.saturating_sub(own.unwrap_or(ahead_us)) / 1_000;
                tracing::warn!(by_ms, "this node's copy of the cluster's time was off and has been set");
                self.metrics.clock_steps.inc();
            }
            Judgement::Slew(_) | Judgement::Keep => {}
        }
        let own = self.time().ahead_us().unwrap_or_default();
        let trusted = samples.iter().filter(|sample| sample.trusted);
        let offsets = trusted
            .map(|sample| (view.member(sample.member).node_id.clone(), sample.ahead_us.saturating_sub(own)));
        *self.offsets.lock() = offsets.collect();
    }
}

fn named<'a>(view: &'a ClusterView, members: &'a [u16]) -> impl Iterator<Item = (u16, &'a NodeId)> {
    members.iter().map(|member| (*member, &view.member(*member).node_id))
}
