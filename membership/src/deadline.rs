//! A moment by a node's own [`Clock`]. Unlike tokio's `Instant`, it also passes while the machine sleeps.

use crate::env::Clock;
use std::{fmt, panic::AssertUnwindSafe, sync::Arc, time::Duration};

/// When a lease ends.
#[derive(Clone)]
pub struct Deadline {
    // Reading a clock changes nothing, and views are released as safe to unwind.
    clock: Arc<AssertUnwindSafe<Arc<dyn Clock>>>,
    at: Duration,
}

impl Deadline {
    pub(crate) fn after(time: Duration, clock: Arc<dyn Clock>) -> Self {
        Self { at: clock.monotonic() + time, clock: Arc::new(AssertUnwindSafe(clock)) }
    }

    /// Reads the clock.
    #[must_use]
    #[inline]
    pub fn has_passed(&self) -> bool {
        self.clock.monotonic() >= self.at
    }
}

impl PartialEq for Deadline {
    fn eq(&self, other: &Self) -> bool {
        self.at == other.at && Arc::ptr_eq(&self.clock.0, &other.clock.0)
    }
}

impl fmt::Debug for Deadline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.at.fmt(f)
    }
}
