//! Waits for the answers of leaders. All waits of a lane share one timer.

use parking_lot::Mutex;
use shoal_membership::hooks::mutant;
use shoal_node_base::cores::Cores;
use shoal_node_replica::{Done, ReplicaError, ReplicaResult};
use shoal_proto::types::{Decision, Output, ReplicaAnswer};
use std::{
    future::poll_fn,
    mem,
    sync::{Arc, Weak},
    task::{Poll, Waker},
    time::Duration,
};
use tokio::time::{Instant, sleep_until};

/// How often the timer looks for new waits. One that is shorter may end so much late.
const SWEEP: Duration = Duration::from_millis(5);

/// The waits that the timer has not seen ended.
pub(super) struct Replies {
    waits: Mutex<Waits>,
    cores: Cores,
    lane: usize,
    /// Whether a long answer is arriving from the member at this index.
    is_answering: Box<dyn Fn(u16) -> bool + Send + Sync>,
}

#[derive(Default)]
struct Waits {
    /// The timer takes them.
    fresh: Vec<Wait>,
    has_timer: bool,
}

/// A reply, and when its next attempt times out.
type Wait = (Instant, Weak<Reply>);

/// Where the outcomes of one task's attempts appear. The first outcome of each counts.
///
/// The task wakes once for all, unless one needs another attempt.
pub(super) struct Reply(Mutex<Attempts>);

/// When an attempt times out.
#[derive(Clone, Copy)]
pub(super) struct Patience {
    pub(super) until: Instant,
    /// While a long answer is arriving from this leader, the attempt goes on up to the deadline. The answer of a second leader would
    /// only share the thin link with it.
    pub(super) leader: u16,
    pub(super) deadline: Instant,
}

struct Attempts {
    /// By place: when the attempt times out, until it has its outcome.
    open: Vec<Option<Patience>>,
    missing: usize,
    ended: Vec<(usize, ReplicaResult)>,
    is_due: bool,
    waker: Option<Waker>,
}

impl Replies {
    pub(super) fn new(
        cores: Cores,
        lane: usize,
        is_answering: impl Fn(u16) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { waits: Mutex::default(), cores, lane, is_answering: Box::new(is_answering) }
    }

    /// Has the timer end the attempts that `reply` expects by now.
    pub(super) fn watch(self: &Arc<Self>, reply: &Arc<Reply>) {
        let Some(until) = reply.next_timeout() else { return };
        let mut waits = self.waits.lock();
        waits.fresh.push((until, Arc::downgrade(reply)));
        if !mem::replace(&mut waits.has_timer, true) {
            self.cores.spawn_shared(self.lane, "lane", self.clone().time_out());
        }
    }

    /// Ends the attempts whose time is over, until there is none.
    async fn time_out(self: Arc<Self>) {
        let mut open: Vec<Wait> = Vec::new();
        loop {
            let mut wake = Instant::now() + SWEEP;
            wake = open.iter().map(|(until, _)| *until).fold(wake, Ord::min);
            sleep_until(wake).await;
            let (now, mut waits) = (Instant::now(), self.waits.lock());
            open.append(&mut waits.fresh);
            waits.has_timer = !open.is_empty();
            if open.is_empty() {
                return;
            }
            drop(waits);
            open.retain_mut(|(until, reply)| match *until > now {
                true => reply.strong_count() > 0,
                false => reply
                    .upgrade()
                    .and_then(|it| it.time_out(now, &self.is_answering))
                    .map(|next| *until = next)
                    .is_some(),
            });
        }
    }
}

impl Reply {
    /// A reply with so many places.
    pub(super) fn new(places: usize) -> Arc<Self> {
        let (open, ended) = (vec![None; places], Vec::with_capacity(places));
        Arc::new(Self(Mutex::new(Attempts { open, missing: 0, ended, is_due: false, waker: None })))
    }

    /// Whom to tell the outcome of the attempt at `place`.
    pub(super) fn expect(self: &Arc<Self>, place: usize, patience: Patience) -> Done {
        let (mut attempts, reply) = (self.0.lock(), self.clone());
        attempts.open[place] = Some(patience);
        attempts.missing += 1;
        Done::new(move |outcome| reply.set(place, outcome))
    }

    /// The outcomes that have appeared since the last call, with their places. There is at least one.
    pub(super) async fn outcomes(&self) -> Vec<(usize, ReplicaResult)> {
        poll_fn(|context| {
            let mut attempts = self.0.lock();
            if mem::take(&mut attempts.is_due) {
                return Poll::Ready(mem::take(&mut attempts.ended));
            }
            attempts.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }

    /// The outcome of its only attempt.
    pub(super) async fn outcome(&self) -> ReplicaResult {
        self.outcomes().await.swap_remove(0).1
    }

    fn set(&self, place: usize, outcome: ReplicaResult) {
        let mut attempts = self.0.lock();
        if attempts.open[place].take().is_none() {
            return;
        }
        attempts.missing -= 1;
        attempts.is_due |= attempts.missing == 0 || !is_success(&outcome);
        attempts.ended.push((place, outcome));
        let waker = if attempts.is_due { attempts.waker.take() } else { None };
        drop(attempts);
        waker.into_iter().for_each(Waker::wake);
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.0.lock().open.iter().flatten().map(|it| it.until).min()
    }

    /// Ends the attempts whose time is over. Returns when the next one times out.
    fn time_out(&self, now: Instant, is_answering: impl Fn(u16) -> bool) -> Option<Instant> {
        let open = self.0.lock().open.clone();
        for (place, patience) in open.into_iter().enumerate() {
            let Some(Patience { leader, deadline, .. }) = patience.filter(|it| it.until <= now) else {
                continue;
            };
            if deadline <= now || !is_answering(leader) || mutant::active("hedge_arriving_answers") {
                self.set(place, Err(ReplicaError::Timeout));
            } else if let Some(patience) = &mut self.0.lock().open[place] {
                patience.until = deadline.min(now + SWEEP);
            }
        }
        self.next_timeout()
    }
}

/// Whether an operation needs no other attempt. Some errors of programs ask for one.
pub(super) fn is_success(outcome: &ReplicaResult) -> bool {
    matches!(outcome, Ok(ReplicaAnswer::Decision(Decision::Done(output))) if !matches!(output, Output::Error(_)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    fn places(outcomes: Vec<(usize, ReplicaResult)>) -> Vec<(usize, bool)> {
        outcomes.iter().map(|(place, outcome)| (*place, is_success(outcome))).collect()
    }

    #[tokio::test]
    async fn a_task_wakes_once_for_all_successes_and_at_once_for_an_attempt_that_times_out() {
        let success = || Ok(ReplicaAnswer::Decision(Decision::Done(Output::Nil)));
        let (replies, reply) = (Arc::new(Replies::new(Cores::here(), 0, |_| false)), Reply::new(4));
        let after = |millis| Instant::now() + Duration::from_millis(millis);
        let [first, late, third, last] =
            [(0, 600_000), (1, 1), (2, 600_000), (3, 600_000)].map(|(place, it)| {
                reply.expect(place, Patience { until: after(it), leader: 0, deadline: after(600_000) })
            });
        first.call(success());
        assert!(reply.outcomes().now_or_never().is_none());
        replies.watch(&reply);
        assert_eq!(places(reply.outcomes().await), [(0, true), (1, false)]);
        [late, last].into_iter().for_each(|done| done.call(success()));
        assert!(reply.outcomes().now_or_never().is_none());
        third.call(success());
        assert_eq!(places(reply.outcomes().await), [(3, true), (2, true)]);
    }
}
