//! Notices connections that wait long for their own order, so that a diagnosis can name `pipeline_order`.

use super::refusals::{Counted, client_of};
use crate::resp::session::Session;
use shoal_peer::message::RefusedCommands;
use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};
use tokio::time::Instant;

/// A connection waits long if so many commands in a row have waited for those on other keys, and for so much time.
const MANY: u32 = 32;
const LONG: Duration = Duration::from_millis(50);

const REASON: &str = "their order, so that they waited for each other's round trips";
const REMEDY: &str =
    "If no client relies on order between hash slots, run `shoal config set pipeline_order slot`";

/// The commands of one connection that have waited since it last had none waiting.
#[derive(Default)]
pub(in crate::resp) struct Backlog(Option<(u32, Instant)>);

/// The long waits of all connections.
#[derive(Debug, Default)]
pub struct OrderWaits(Mutex<Counted>);

impl Backlog {
    /// Counts a command that waits. Returns whether that ends a long wait.
    pub(in crate::resp) fn grow(&mut self, now: Instant) -> bool {
        self.0.get_or_insert((0, now)).0 += 1;
        self.0.take_if(|(count, since)| *count >= MANY && now - *since >= LONG).is_some()
    }
}

impl OrderWaits {
    #[cold]
    pub(in crate::resp) fn note(&self, session: &Session) {
        let last = format!("to overlap the commands from {}", client_of(session));
        self.0.lock().unwrap_or_else(PoisonError::into_inner).note(last);
    }

    pub fn recent(&self) -> Option<RefusedCommands> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).told(REASON, REMEDY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_long_only_by_both_count_and_time() {
        let start = Instant::now();
        let waits = |count: u32, step: Duration| {
            let mut backlog = Backlog::default();
            (0..count).filter(|number| backlog.grow(start + *number * step)).count()
        };
        assert_eq!([waits(MANY - 1, LONG), waits(9 * MANY, LONG / 999), waits(2 * MANY, LONG)], [0, 0, 2]);
    }
}
