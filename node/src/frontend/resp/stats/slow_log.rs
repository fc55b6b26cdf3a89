//! Commands that had to be waited for longer than is usual.

use super::command_log::{CommandLog, LogEntry};
use crate::{
    frontend::resp::{RespFrontend, plan::answer::Answer},
    limits,
};
use parking_lot::Mutex;
use shoal_proto::types::Key;
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

/// The last slow commands of a node. What is answered at once cannot be slow.
#[derive(Debug, Default)]
pub(in crate::frontend::resp) struct SlowLog {
    pub(in crate::frontend::resp) commands: CommandLog,
    noted: Mutex<Noted>,
}

#[derive(Debug, Default)]
struct Noted {
    /// The seconds in which there were slow commands, the last one last.
    seconds: VecDeque<SlowSecond>,
    worst: Duration,
}

/// A second in which there were slow commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::frontend::resp) struct SlowSecond {
    /// In Unix time.
    pub(in crate::frontend::resp) second: u64,
    pub(in crate::frontend::resp) longest: Duration,
}

/// Of all slow commands since the log was reset: the last second that had one, and how long the slowest took.
pub(in crate::frontend::resp) struct Slowness {
    pub(in crate::frontend::resp) last: SlowSecond,
    pub(in crate::frontend::resp) worst: Duration,
}

impl SlowLog {
    fn note(&self, command: LogEntry) {
        let mut noted = self.noted.lock();
        let second =
            SlowSecond { second: command.at.0 / 1_000, longest: Duration::from_micros(command.amount) };
        match noted.seconds.back_mut().filter(|last| last.second == second.second) {
            Some(last) => last.longest = last.longest.max(second.longest),
            None => noted.seconds.push_back(second),
        }
        noted.worst = noted.worst.max(second.longest);
        self.commands.note(command);
        if noted.seconds.len() > limits::SLOW_SECONDS {
            noted.seconds.pop_front();
        }
    }

    pub(in crate::frontend::resp) fn seconds(&self) -> Vec<SlowSecond> {
        self.noted.lock().seconds.iter().copied().collect()
    }

    pub(in crate::frontend::resp) fn slowness(&self) -> Option<Slowness> {
        let noted = self.noted.lock();
        noted.seconds.back().map(|last| Slowness { last: *last, worst: noted.worst })
    }

    /// Forgets all seconds; says whether there were any.
    pub(in crate::frontend::resp) fn reset_seconds(&self) -> bool {
        let mut noted = self.noted.lock();
        noted.worst = Duration::ZERO;
        !std::mem::take(&mut noted.seconds).is_empty()
    }
}

/// A command that is waited for.
pub(in crate::frontend::resp) struct Waited<'a> {
    pub(in crate::frontend::resp) frontend: &'a RespFrontend,
    /// The number of the connection.
    pub(in crate::frontend::resp) client: u64,
    pub(in crate::frontend::resp) name: &'static str,
    pub(in crate::frontend::resp) key: Option<Key>,
    pub(in crate::frontend::resp) began: Instant,
}

impl Waited<'_> {
    /// It was answered with something that may be large.
    pub(in crate::frontend::resp) fn end_with(self, answer: &Answer) {
        self.frontend.log_reply(self.client, self.name, self.key.as_ref(), answer);
        self.end();
    }

    /// It was answered.
    pub(in crate::frontend::resp) fn end(self) {
        let took = self.began.elapsed();
        if took < limits::SLOW_COMMAND {
            return;
        }
        let key = self.key.as_ref().map_or(&[][..], Key::as_bytes);
        self.frontend.slow.note(self.frontend.log_entry(
            self.client,
            self.name,
            key,
            took.as_micros() as u64,
        ));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::UnixMillis;

    fn slow(at: u64, took: u64) -> LogEntry {
        LogEntry { at: UnixMillis(at), amount: took * 1_000, ..LogEntry::default() }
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
        assert_eq!(log.commands.last(2).iter().map(|command| command.number).collect::<Vec<_>>(), [2, 1]);
        (0..500).for_each(|n| log.note(slow(n * 1_000, 10)));
        assert_eq!((log.commands.len(), log.seconds().len()), (limits::SLOW_COMMANDS, limits::SLOW_SECONDS));
        log.commands.reset();
        assert_eq!((log.commands.len(), log.reset_seconds(), log.reset_seconds()), (0, true, false));
        log.note(slow(1, 10));
        assert_eq!(log.commands.last(9)[0].number, 503, "numbers go on");
    }
}
