//! `CLIENT PAUSE`: commands that wait.

use parking_lot::Mutex;
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// A year: whoever says more means for ever.
const LONGEST: Duration = Duration::from_secs(365 * 24 * 3600);

/// Which commands wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PauseScope {
    /// Those that may change something.
    Writes,
    /// All.
    All,
}

/// Whether clients of the frontend are paused.
#[derive(Debug, Default)]
pub(super) struct Pause {
    /// Whether there may be a pause: connections look at this before every command.
    may_hold: AtomicBool,
    held: Mutex<Option<(PauseScope, Instant)>>,
    ended: Notify,
}

impl Pause {
    /// Lets these commands wait for so long. Of two pauses at once the longer one counts, and the stricter.
    pub(super) fn begin(&self, what: PauseScope, lasts: Duration) {
        let (mut held, now) = (self.held.lock(), Instant::now());
        let end = now + lasts.min(LONGEST);
        let before = held.filter(|(_, end)| *end > now);
        *held = Some(before.map_or((what, end), |(other, until)| (what.max(other), end.max(until))));
        self.may_hold.store(true, Relaxed);
    }

    /// Ends it at once.
    pub(super) fn end(&self) {
        *self.held.lock() = None;
        self.may_hold.store(false, Relaxed);
        self.ended.notify_waiters();
    }

    /// Whether any commands may have to wait.
    pub(super) fn may_hold(&self) -> bool {
        self.may_hold.load(Relaxed)
    }

    /// Whether a command has to wait that changes something, or does not.
    pub(super) fn holds(&self, is_write: bool) -> bool {
        self.may_hold() && self.until().is_some_and(|(held, _)| is_write || held == PauseScope::All)
    }

    /// Waits until commands may go on.
    pub(super) async fn over(&self) {
        loop {
            let ended = self.ended.notified();
            let Some((_, end)) = self.until() else { return };
            tokio::select! {
                biased;
                () = ended => {}
                () = tokio::time::sleep_until(end) => {}
            }
        }
    }

    fn until(&self) -> Option<(PauseScope, Instant)> {
        let mut held = self.held.lock();
        if held.is_some_and(|(_, end)| end <= Instant::now()) {
            *held = None;
            self.may_hold.store(false, Relaxed);
        }
        *held
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::pin::pin;

    const HOUR: Duration = Duration::from_secs(3600);

    #[tokio::test]
    async fn the_longer_and_stricter_of_two_pauses_counts() {
        let pause = Pause::default();
        assert!(!pause.holds(true));
        pause.begin(PauseScope::Writes, HOUR);
        assert!(pause.holds(true) && !pause.holds(false));
        pause.begin(PauseScope::All, Duration::ZERO);
        assert!(pause.holds(false));
        assert!(pause.over().now_or_never().is_none());
    }

    #[tokio::test]
    async fn one_that_is_over_is_forgotten() {
        let pause = Pause::default();
        let began = Instant::now();
        pause.begin(PauseScope::All, Duration::from_millis(5));
        pause.over().await;
        assert!(began.elapsed() >= Duration::from_millis(5));
        assert!(!pause.holds(true) && !pause.may_hold());
        pause.begin(PauseScope::Writes, HOUR);
        assert!(!pause.holds(false));
    }

    #[tokio::test]
    async fn who_waits_goes_on_once_it_is_ended() {
        let pause = Pause::default();
        pause.begin(PauseScope::All, Duration::MAX);
        let mut over = pin!(pause.over());
        assert!(over.as_mut().now_or_never().is_none());
        pause.end();
        over.await;
    }
}
