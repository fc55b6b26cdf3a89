//! Keeps the node's copy of the cluster's time: asks the members for theirs, and follows what is judged of the answers.
//!
//! Once a second each node asks the members for their time (`ReadClock`). A reading counts as taken half-way between question
//! and answer, so half the round trip bounds its error; answers slower than 500 ms do not count. The node approaches the median
//! of a majority by at most a twentieth of the time that passes. If it is over 500 ms off, as in a virtual machine that was paused, it sets its time
//! at once.
//!
//! A node that starts takes the time of any member that knows it. If none does, the first member in the ring record begins with
//! the median of the members' wall clocks, but not before the last flush: all tags lie above that, and would never be settled.

mod readings;

use crate::{
    limits,
    metrics::Metrics,
    replica::{Done, ReplicaRequest, Replicas},
};
use parking_lot::Mutex;
use readings::{Reading, Readings};
use shoal_membership::{
    Cluster, ClusterTime, ClusterView,
    cluster_time::{Judgement, Sample, Standing, judge},
};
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
/// The same as long as the time is not known.
const HURRY: Duration = Duration::from_millis(20);
/// How often a member is asked in a poll.
const QUESTIONS: u32 = 3;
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
                self.poll(&view, poll, waited, &mut readings).await;
                let known = self.time().is_trusted();
                tokio::time::sleep(if known { EVERY } else { HURRY }).await;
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

    async fn poll(&self, view: &Arc<ClusterView>, poll: usize, waited: Duration, readings: &mut Readings) {
        let known = self.time().is_trusted();
        let members = others(view, if known { limits::CLOCKS_ASKED } else { usize::MAX }, poll);
        let name = |member: u16| &view.member(member).node_id;
        let (questions, patience) = if known { (QUESTIONS, ANSWER) } else { (1, FIRST_ANSWER) };
        readings.forget(self.time().monotonic());
        for _ in 0..questions {
            for reading in self.ask(view, &members, patience).await {
                readings.hear(name(reading.sample.member), reading);
            }
        }
        let mut heard = readings.of(members.iter().map(|member| (*member, name(*member))));
        if !known {
            let Some(good) = readings.to_begin_with(heard, self.time().monotonic()) else { return };
            heard = good;
        }
        let samples: Vec<Sample> = heard.iter().map(|reading| reading.sample).collect();
        let own_ahead_us = self.time().ahead_us();
        let judgement = judge(&Standing {
            me: view.my_index(),
            asked: members.len(),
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

/// At most `most` of the other members, in each poll those after the ones of the poll before.
fn others(view: &ClusterView, most: usize, poll: usize) -> Vec<u16> {
    let all = (0..view.members().len() as u16).filter(|member| Some(*member) != view.my_index());
    let all: Vec<u16> = all.collect();
    let count = all.len().min(most);
    (0..count).map(|i| all[(poll * count + i) % all.len()]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::view_of;

    #[test]
    fn every_other_member_has_its_turn() {
        let view = view_of(6, 3, 8);
        assert_eq!(others(&view, usize::MAX, 3), [1, 2, 3, 4, 5]);
        let mut seen: Vec<u16> = (0..3).flat_map(|poll| others(&view, 2, poll)).collect();
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen, [1, 2, 3, 4, 5]);
        assert!(others(&view_of(1, 1, 8), 8, 5).is_empty());
    }
}
