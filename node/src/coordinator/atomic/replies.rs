//! Waits for the answers of leaders. All waits of a node share one timer.

use super::leader::Home;
use crate::replica::{Done, ReplicaError, ReplicaResult};
use parking_lot::Mutex;
use std::{
    future::poll_fn,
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
    home: Home,
}

#[derive(Default)]
struct Waits {
    /// The timer takes them.
    fresh: Vec<Wait>,
    has_timer: bool,
}

type Wait = (Instant, Weak<Reply>);

/// Where one outcome appears. The first one counts.
#[derive(Default)]
pub(super) struct Reply(Mutex<(Option<ReplicaResult>, Option<Waker>)>);

impl Replies {
    pub(super) fn new(home: Home) -> Self {
        Self { waits: Mutex::default(), home }
    }

    /// A reply that times out at `until`, and whom to tell the answer.
    pub(super) fn expect(self: &Arc<Self>, until: Instant) -> (Arc<Reply>, Done) {
        let reply = Arc::<Reply>::default();
        let mut waits = self.waits.lock();
        waits.fresh.push((until, Arc::downgrade(&reply)));
        if !std::mem::replace(&mut waits.has_timer, true) {
            self.home.spawn(self.clone().time_out());
        }
        let told = reply.clone();
        (reply, Done::new(move |outcome| told.set(outcome)))
    }

    /// Ends the waits whose time is over, until there is none.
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
            open.retain(|(until, reply)| {
                if *until <= now {
                    reply.upgrade().inspect(|reply| reply.set(Err(ReplicaError::Timeout)));
                }
                *until > now && reply.strong_count() > 0
            });
        }
    }
}

impl Reply {
    pub(super) async fn outcome(&self) -> ReplicaResult {
        poll_fn(|context| {
            let (outcome, waker) = &mut *self.0.lock();
            if outcome.is_none() {
                *waker = Some(context.waker().clone());
            }
            outcome.take().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    fn set(&self, outcome: ReplicaResult) {
        let mut reply = self.0.lock();
        reply.0.get_or_insert(outcome);
        let waker = reply.1.take();
        drop(reply);
        waker.into_iter().for_each(Waker::wake);
    }
}
