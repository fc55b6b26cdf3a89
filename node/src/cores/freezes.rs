//! Ends the connections of clients after a *freeze*: a pause of the whole node that is long enough for them to go elsewhere.
//!
//! What they have left in its sockets would get new tags, and undo what they have done since. Any task may be the first to run after
//! a freeze, so each connection looks at the clock before it does anything.

use crate::{limits, mutant};
use futures::FutureExt as _;
use parking_lot::Mutex;
use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    task::{Context, Poll, Waker},
};
use tokio::{
    sync::{Notify, futures::OwnedNotified},
    time::Instant,
};

/// Stands for the last sign of life while freezes do not matter.
const UNWATCHED: u64 = u64::MAX;
/// Signs of life are noted only so often, which leaves their cache line shared between cores.
const NOTED_EVERY_MS: u64 = 20;

/// The freezes of a node.
pub(crate) struct Freezes {
    created: Instant,
    /// The last sign of life, in milliseconds since then. It changes under `noting`, after `count`.
    alive: AtomicU64,
    count: AtomicU64,
    noting: Mutex<()>,
    thawed: Arc<Notify>,
}

/// The end of the next freeze. It is cheap to poll, and stays ready.
pub(crate) struct Thaw {
    freezes: Arc<Freezes>,
    count: u64,
    notified: Pin<Box<OwnedNotified>>,
    /// The one that `notified` wakes.
    waker: Option<Waker>,
}

impl Freezes {
    pub(super) fn new() -> Arc<Self> {
        let (count, noting, thawed) = Default::default();
        Arc::new(Self { created: Instant::now(), alive: UNWATCHED.into(), count, noting, thawed })
    }

    /// Call several times a second. A freeze matters only if clients `have_other_nodes`.
    pub(crate) fn tick(&self, have_other_nodes: bool) {
        self.count();
        let _noting = self.noting.lock();
        if !have_other_nodes || mutant::active("run_abandoned_requests") {
            self.alive.store(UNWATCHED, SeqCst);
        } else {
            self.alive.fetch_min(self.now(), SeqCst);
        }
    }

    pub(crate) fn next_thaw(self: &Arc<Self>) -> Thaw {
        let count = self.count();
        Thaw {
            freezes: self.clone(),
            count,
            notified: Box::pin(self.thawed.clone().notified_owned()),
            waker: None,
        }
    }

    /// Serves a `connection` until the next freeze. `None` if that has ended it.
    pub(crate) fn guard<F: Future>(
        self: &Arc<Self>,
        connection: F,
    ) -> impl Future<Output = Option<F::Output>> + use<F> {
        let (mut thaw, mut connection) = (self.next_thaw(), Box::pin(connection));
        poll_fn(move |context| match thaw.poll_unpin(context) {
            Poll::Ready(()) => Poll::Ready(None),
            Poll::Pending => connection.poll_unpin(context).map(Some),
        })
    }

    /// How many there have been. To ask is a sign of life.
    #[inline]
    pub(crate) fn count(&self) -> u64 {
        if self.now().saturating_sub(self.alive.load(SeqCst)) >= NOTED_EVERY_MS {
            self.note_life();
        }
        self.count.load(SeqCst)
    }

    #[cold]
    fn note_life(&self) {
        let (_noting, now) = (self.noting.lock(), self.now());
        let paused_ms = now.saturating_sub(self.alive.load(SeqCst));
        if paused_ms >= limits::FREEZE.as_millis() as u64 {
            self.count.fetch_add(1, SeqCst);
            self.thawed.notify_waiters();
            tracing::warn!(paused_ms, "this node was frozen, and closes the connections of its clients");
        }
        self.alive.fetch_max(now, SeqCst);
    }

    #[inline]
    fn now(&self) -> u64 {
        self.created.elapsed().as_millis() as u64
    }
}

impl Thaw {
    #[inline]
    pub(crate) fn has_come(&self) -> bool {
        self.freezes.count() != self.count
    }
}

impl Clone for Thaw {
    fn clone(&self) -> Self {
        Self { count: self.count, ..self.freezes.next_thaw() }
    }
}

impl Future for Thaw {
    type Output = ();

    #[inline]
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.waker.as_ref().is_none_or(|it| !it.will_wake(context.waker())) {
            self.waker = Some(context.waker().clone());
            let _ = self.notified.poll_unpin(context);
        }
        if self.has_come() { Poll::Ready(()) } else { Poll::Pending }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_a_long_pause_beside_other_nodes_is_a_freeze() {
        for (alive, millis, count) in [(0, 100, 0), (0, 1_700, 1), (UNWATCHED, 1_700, 0)] {
            let created = Instant::now() - Duration::from_millis(millis);
            let freezes =
                Freezes { created, alive: alive.into(), ..Arc::into_inner(Freezes::new()).unwrap() };
            assert_eq!([freezes.count(), freezes.count()], [count; 2], "after {millis} ms");
        }
    }
}
