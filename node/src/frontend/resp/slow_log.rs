//! Commands that had to be waited for longer than is usual.

use super::{RespFrontend, clients::ClientState};
use crate::limits;
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_proto::types::{Key, Keyspace, UnixMillis};
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

/// The last slow commands of a node. What is answered at once cannot be slow.
#[derive(Debug, Default)]
pub(super) struct SlowLog(Mutex<Noted>);

#[derive(Debug, Default)]
struct Noted {
    count: u64,
    commands: VecDeque<SlowCommand>,
    /// The seconds in which there were slow commands, the last one last.
    seconds: VecDeque<SlowSecond>,
    worst: Duration,
}

/// A command that took long.
#[derive(Debug, Clone)]
pub(super) struct SlowCommand {
    pub(super) number: u64,
    /// When it was answered.
    pub(super) at: UnixMillis,
    pub(super) took: Duration,
    pub(super) name: &'static str,
    pub(super) key: Bytes,
    /// The client's address, and what it calls itself.
    pub(super) peer: String,
    pub(super) client: Bytes,
}

/// A second in which there were slow commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SlowSecond {
    /// In Unix time.
    pub(super) second: u64,
    pub(super) longest: Duration,
}

/// Of all slow commands since the log was reset: the last second that had one, and how long the slowest took.
pub(super) struct Slowness {
    pub(super) last: SlowSecond,
    pub(super) worst: Duration,
}

impl SlowLog {
    fn note(&self, command: SlowCommand) {
        let mut noted = self.0.lock();
        let second = SlowSecond { second: command.at.0 / 1_000, longest: command.took };
        match noted.seconds.back_mut().filter(|last| last.second == second.second) {
            Some(last) => last.longest = last.longest.max(second.longest),
            None => noted.seconds.push_back(second),
        }
        noted.worst = noted.worst.max(command.took);
        let number = noted.count;
        noted.count += 1;
        noted.commands.push_back(SlowCommand { number, ..command });
        if noted.commands.len() > limits::SLOW_COMMANDS {
            noted.commands.pop_front();
        }
        if noted.seconds.len() > limits::SLOW_SECONDS {
            noted.seconds.pop_front();
        }
    }

    /// The last ones first, at most `count`.
    pub(super) fn last(&self, count: usize) -> Vec<SlowCommand> {
        self.0.lock().commands.iter().rev().take(count).cloned().collect()
    }

    pub(super) fn len(&self) -> usize {
        self.0.lock().commands.len()
    }

    /// Forgets all commands, but not how they are counted.
    pub(super) fn reset_commands(&self) {
        self.0.lock().commands.clear();
    }

    pub(super) fn seconds(&self) -> Vec<SlowSecond> {
        self.0.lock().seconds.iter().copied().collect()
    }

    pub(super) fn slowness(&self) -> Option<Slowness> {
        let noted = self.0.lock();
        noted.seconds.back().map(|last| Slowness { last: *last, worst: noted.worst })
    }

    /// Forgets all seconds; says whether there were any.
    pub(super) fn reset_seconds(&self) -> bool {
        let mut noted = self.0.lock();
        noted.worst = Duration::ZERO;
        !std::mem::take(&mut noted.seconds).is_empty()
    }
}

/// A command that is waited for.
pub(super) struct Waited<'a> {
    pub(super) frontend: &'a RespFrontend,
    /// The number of the connection.
    pub(super) client: u64,
    pub(super) name: &'static str,
    pub(super) key: Option<Key>,
    pub(super) began: Instant,
}

impl Waited<'_> {
    /// It was answered.
    pub(super) fn end(self) {
        let took = self.began.elapsed();
        if took < limits::SLOW_COMMAND {
            return;
        }
        let client = self.frontend.clients.seen(self.client);
        let (peer, client) = client.map_or_else(Default::default, |ClientState { session, .. }| {
            (session.peer.to_string(), session.name)
        });
        let key = Keyspace::name_of(self.key.as_ref().map_or(&[][..], Key::as_bytes));
        // A copy: a key keeps alive the buffer it was read into.
        let key = Bytes::copy_from_slice(&key[..key.len().min(limits::SHOWN_BYTES)]);
        let (at, name) = (self.frontend.backend.now(), self.name);
        self.frontend.slow.note(SlowCommand { number: 0, at, took, name, key, peer, client });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slow(at: u64, took: u64) -> SlowCommand {
        let (at, took) = (UnixMillis(at), Duration::from_millis(took));
        let (key, client) = (Bytes::new(), Bytes::new());
        SlowCommand { number: 0, at, took, name: "GET", key, peer: String::new(), client }
    }

    #[test]
    fn the_last_slow_commands_and_seconds_are_remembered() {
        let log = SlowLog::default();
        assert!(log.slowness().is_none());
        for (at, took) in [(1_000, 20), (1_900, 50), (3_000, 30)] {
            log.note(slow(at, took));
        }
        let seconds: Vec<_> = log.seconds().iter().map(|s| (s.second, s.longest.as_millis())).collect();
        assert_eq!(seconds, [(1, 50), (3, 30)]);
        let slowness = log.slowness().unwrap();
        assert_eq!((slowness.last.second, slowness.worst.as_millis()), (3, 50));
        assert_eq!(log.last(2).iter().map(|command| command.number).collect::<Vec<_>>(), [2, 1]);
        (0..500).for_each(|n| log.note(slow(n * 1_000, 10)));
        assert_eq!((log.len(), log.seconds().len()), (limits::SLOW_COMMANDS, limits::SLOW_SECONDS));
        log.reset_commands();
        assert_eq!((log.len(), log.reset_seconds(), log.reset_seconds()), (0, true, false));
        log.note(slow(1, 10));
        assert_eq!(log.last(9)[0].number, 503, "numbers go on");
    }
}
