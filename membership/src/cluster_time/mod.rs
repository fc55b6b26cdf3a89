//! The time that a cluster agrees on, as one node keeps it.
//!
//! Each node counts it by its own monotonic clock, and slews to the median of what the members say (`judge` decides,
//! [`Slew`] makes up for errors). Wall clocks count once, when a cluster starts; whatever they do later concerns nobody.

mod judge;
mod slew;

pub use judge::{DISAGREEMENT, Judgement, Sample, Standing, judge};
pub use slew::Slew;

use crate::{Deadline, env::Clock};
use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard};
use shoal_proto::types::UnixMillis;
use std::{
    sync::{
        Arc, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::SetOnce;

/// One node's clock of the cluster's time. Until it is trusted it reads the node's wall clock, which nothing but the
/// founding of a cluster may be built on.
pub struct ClusterTime {
    clock: Arc<dyn Clock>,
    // Held for a few instructions; never across an await. Readers on different threads seldom share a shard.
    slew: ShardedLock<Option<Slew>>,
    trusted: SetOnce<()>,
    /// How far the wall clock was ahead of the cluster's time when that was last known, in microseconds.
    last_error_us: i64,
    uncertainty_us: AtomicU64,
}

impl ClusterTime {
    /// A clock that knows no time yet.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self::resumed(clock, 0)
    }

    /// A clock that knows no time yet, but how far the wall clock was ahead of it before: together with that, it tells what
    /// the time must be by now.
    #[must_use]
    pub fn resumed(clock: Arc<dyn Clock>, last_error_us: i64) -> Self {
        Self {
            clock,
            slew: ShardedLock::default(),
            trusted: SetOnce::new(),
            last_error_us,
            uncertainty_us: AtomicU64::new(0),
        }
    }

    /// The cluster's time.
    #[must_use]
    pub fn now(&self) -> UnixMillis {
        UnixMillis(self.now_us().0 / 1_000)
    }

    /// The cluster's time in microseconds, and whether it is that: it is the wall clock's otherwise.
    #[must_use]
    pub fn now_us(&self) -> (u64, bool) {
        match *self.slew() {
            Some(slew) => (u64::try_from(slew.read_us(self.clock.monotonic())).unwrap_or(0), true),
            None => {
                (self.clock.wall().0.saturating_mul(1_000).saturating_add_signed(-self.last_error_us), false)
            }
        }
    }

    /// What the node's wall clock reads.
    #[must_use]
    pub fn wall(&self) -> UnixMillis {
        self.clock.wall()
    }

    /// Whether it knows the cluster's time. Once it does, it does for good.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.trusted.initialized()
    }

    /// Waits until it knows the cluster's time.
    pub async fn wait_trusted(&self) {
        self.trusted.wait().await;
    }

    /// The node's monotonic clock.
    #[must_use]
    pub fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }

    /// The moment at which `time` has passed on the node's monotonic clock.
    #[doc(hidden)]
    #[must_use]
    pub fn deadline(&self, time: Duration) -> Deadline {
        Deadline::after(time, self.clock.clone())
    }

    /// How far the cluster's time must be ahead of the node's monotonic clock by its wall clock, in microseconds.
    #[must_use]
    pub fn supposed_ahead_us(&self) -> i64 {
        self.wall_ahead_us().saturating_sub(self.last_error_us)
    }

    /// How far the node's wall clock is ahead of its monotonic clock, in microseconds.
    #[must_use]
    pub fn wall_ahead_us(&self) -> i64 {
        let wall_us = i64::try_from(self.clock.wall().0.saturating_mul(1_000)).unwrap_or(i64::MAX);
        wall_us.saturating_sub(slew::micros(self.clock.monotonic()))
    }

    /// How far the cluster's time is ahead of the node's monotonic clock, in microseconds; `None` until it is trusted.
    #[must_use]
    pub fn ahead_us(&self) -> Option<i64> {
        self.slew().map(|slew| slew.ahead_us(self.clock.monotonic()))
    }

    /// How far the node's wall clock is ahead of the cluster's time, in microseconds; `None` until that is trusted.
    #[must_use]
    pub fn wall_error_us(&self) -> Option<i64> {
        self.ahead_us().map(|ahead_us| self.wall_ahead_us().saturating_sub(ahead_us))
    }

    /// How far this clock may be from those of the members, by their last answers.
    #[doc(hidden)]
    #[must_use]
    pub fn uncertainty(&self) -> Duration {
        Duration::from_micros(self.uncertainty_us.load(Relaxed))
    }

    /// Notes a new [uncertainty](Self::uncertainty).
    #[doc(hidden)]
    pub fn set_uncertainty(&self, uncertainty: Duration) {
        self.uncertainty_us.store(slew::micros(uncertainty).unsigned_abs(), Relaxed);
    }

    fn slew(&self) -> ShardedLockReadGuard<'_, Option<Slew>> {
        self.slew.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Does what was judged.
    pub fn follow(&self, judgement: Judgement) {
        let mut slew = self.slew.write().unwrap_or_else(PoisonError::into_inner);
        let now = self.clock.monotonic();
        *slew = match (judgement, *slew) {
            (Judgement::Keep, slew) => slew,
            (Judgement::Slew(error_us), slew) => slew.map(|slew| slew.corrected(now, error_us)),
            (Judgement::Adopt(ahead_us) | Judgement::Found(ahead_us) | Judgement::Step(ahead_us), _) => {
                Some(Slew::new(now, ahead_us))
            }
        };
        let knows = slew.is_some();
        drop(slew);
        if knows {
            // An error says that it knew already.
            let _ = self.trusted.set(());
        }
    }
}

#[cfg(test)]
mod tests;
