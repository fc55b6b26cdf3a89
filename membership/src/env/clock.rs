use shoal_proto::types::UnixMillis;
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};
use system::{Moment, now};

/// One node's clocks. Injected, because a simulator's single clock cannot be skewed per node.
pub trait Clock: Send + Sync + 'static {
    /// What the wall clock reads now. May jump either way.
    fn wall(&self) -> UnixMillis;

    /// The time since any fixed moment, sleep included. Nobody sets it, but it may run a little too fast or too slow.
    fn monotonic(&self) -> Duration;
}

/// The machine's clocks.
#[derive(Debug, Clone, Copy)]
pub struct SystemClock {
    started: Moment,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { started: now() }
    }
}

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "the one place that reads the machine's clocks")]
    fn wall(&self) -> UnixMillis {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        UnixMillis(since.map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX)))
    }

    fn monotonic(&self) -> Duration {
        now() - self.started
    }
}

/// `Instant` stands still while these systems are suspended, so TTLs and leases would outlast a sleep.
#[cfg(all(any(target_os = "linux", target_os = "macos"), not(madsim)))]
mod system {
    use rustix::time::{ClockId, clock_gettime};

    #[cfg(target_os = "linux")]
    const WITH_SLEEP: ClockId = ClockId::Boottime;
    #[cfg(target_os = "macos")]
    const WITH_SLEEP: ClockId = ClockId::Monotonic;

    pub(super) type Moment = std::time::Duration;

    pub(super) fn now() -> Moment {
        let time = clock_gettime(WITH_SLEEP);
        Moment::new(time.tv_sec as u64, time.tv_nsec as u32)
    }
}

#[cfg(not(all(any(target_os = "linux", target_os = "macos"), not(madsim))))]
mod system {
    pub(super) type Moment = std::time::Instant;

    #[expect(clippy::disallowed_methods, reason = "the one place that reads the machine's clocks")]
    pub(super) fn now() -> Moment {
        Moment::now()
    }
}

/// Clocks that move only when told to.
#[derive(Debug, Default)]
pub struct ManualClock {
    wall_ms: AtomicU64,
    monotonic_us: AtomicU64,
}

impl ManualClock {
    /// A wall clock that reads `start`.
    #[must_use]
    pub fn new(start: UnixMillis) -> Self {
        Self { wall_ms: AtomicU64::new(start.0), monotonic_us: AtomicU64::new(0) }
    }

    /// Sets the wall clock, and nothing else.
    pub fn set_wall(&self, now: UnixMillis) {
        self.wall_ms.store(now.0, Ordering::SeqCst);
    }

    /// Lets time pass on both.
    pub fn advance(&self, by: Duration) {
        self.wall_ms.fetch_add(by.as_millis() as u64, Ordering::SeqCst);
        self.monotonic_us.fetch_add(by.as_micros() as u64, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn wall(&self) -> UnixMillis {
        UnixMillis(self.wall_ms.load(Ordering::SeqCst))
    }

    fn monotonic(&self) -> Duration {
        Duration::from_micros(self.monotonic_us.load(Ordering::SeqCst))
    }
}
