//! A node's clocks over simulated time.

use crate::skew::Skew;
use madsim::time::TimeHandle;
use shoal_membership::Clock;
use shoal_proto::types::UnixMillis;
use std::{
    sync::atomic::{AtomicI64, AtomicU64, Ordering},
    time::Duration,
};

pub(crate) struct SkewedClock {
    pub(crate) epoch: UnixMillis,
    pub(crate) skew: Skew,
    pub(crate) time: TimeHandle,
    /// By how many milliseconds the wall clock has been set.
    pub(crate) set_ms: AtomicI64,
    /// By how many microseconds the monotonic clock has leapt ahead.
    pub(crate) leapt_us: AtomicU64,
}

impl Clock for SkewedClock {
    fn wall(&self) -> UnixMillis {
        let passed = u64::try_from(self.monotonic().as_millis()).unwrap_or(u64::MAX);
        let off = self.skew.offset_ms + self.set_ms.load(Ordering::Relaxed);
        UnixMillis((self.epoch.0 + passed).saturating_add_signed(off))
    }

    fn monotonic(&self) -> Duration {
        let elapsed = self.time.elapsed();
        let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
        let leapt = self.leapt_us.load(Ordering::Relaxed);
        Duration::from_micros(micros.saturating_add_signed(self.skew.drifted_us(elapsed)) + leapt)
    }
}
