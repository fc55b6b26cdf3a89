//! How long a call waits for the loads of others.

use crate::config::{LONGEST_LEASE, MAX_TIMEOUT};
use crate::{CallOptions, ClientError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Without a timeout, a wait outlasts the lease of a loader that hangs.
const PATIENCE: Duration = LONGEST_LEASE.saturating_add(Duration::from_secs(10));
/// The shortest and the longest pause between two requests for a lease.
const PAUSE: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(500));

/// The wait of one call. It begins after the read, which uses up the whole timeout if the cluster is frozen.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait {
    began: Instant,
    timeout: Option<Duration>,
}

impl Wait {
    pub(super) fn begin(options: &CallOptions) -> Self {
        Self { began: Instant::now(), timeout: options.timeout }
    }

    pub(super) fn is_over(self) -> bool {
        self.left().is_zero()
    }

    pub(super) async fn until<T>(self, event: impl Future<Output = T>) -> Result<T, ClientError> {
        timeout(self.left(), event).await.map_err(|_| self.error())
    }

    /// Waits for another call of this client. Without a timeout, that call's own wait and its loader are the bound.
    pub(super) async fn behind<T>(self, other: impl Future<Output = T>) -> Result<T, ClientError> {
        if self.timeout.is_some() { self.until(other).await } else { Ok(other.await) }
    }

    /// Pauses grow with the wait: faster while the cluster is busy, since many keys wait then.
    pub(super) async fn pause(self, is_busy: bool) -> Result<(), ClientError> {
        if self.is_over() {
            return Err(self.error());
        }
        let share = if is_busy { 2 } else { 16 };
        sleep((self.began.elapsed() / share).clamp(PAUSE.0, PAUSE.1).min(self.left())).await;
        Ok(())
    }

    fn left(self) -> Duration {
        self.timeout.unwrap_or(PATIENCE).min(MAX_TIMEOUT).saturating_sub(self.began.elapsed())
    }

    fn error(self) -> ClientError {
        let message = format!("other loads have held up this one for {:.1?}", self.began.elapsed());
        match self.timeout {
            Some(_) => ClientError::Timeout { message, maybe: false },
            None => ClientError::Overloaded(message),
        }
    }
}
