//! The last commands that were slow or large.

use crate::{
    frontend::resp::{RespFrontend, plan::answer::Answer},
    limits,
};
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_proto::types::{Key, Keyspace, UnixMillis};
use std::collections::VecDeque;

/// How many commands were ever logged, and the last ones.
#[derive(Debug, Default)]
pub(in crate::frontend::resp) struct CommandLog(Mutex<(u64, VecDeque<LogEntry>)>);

/// A logged command.
#[derive(Debug, Clone, Default)]
pub(in crate::frontend::resp) struct LogEntry {
    pub(in crate::frontend::resp) number: u64,
    pub(in crate::frontend::resp) at: UnixMillis,
    /// Microseconds or bytes.
    pub(in crate::frontend::resp) amount: u64,
    pub(in crate::frontend::resp) name: &'static str,
    pub(in crate::frontend::resp) key: Bytes,
    /// The client's address, and what it calls itself.
    pub(in crate::frontend::resp) peer: String,
    pub(in crate::frontend::resp) client: Bytes,
}

impl CommandLog {
    pub(in crate::frontend::resp) fn note(&self, entry: LogEntry) {
        let (count, entries) = &mut *self.0.lock();
        entries.push_front(LogEntry { number: *count, ..entry });
        entries.truncate(limits::SLOW_COMMANDS);
        *count += 1;
    }

    /// The last ones first, at most `count`.
    pub(in crate::frontend::resp) fn last(&self, count: usize) -> Vec<LogEntry> {
        self.0.lock().1.iter().take(count).cloned().collect()
    }

    pub(in crate::frontend::resp) fn len(&self) -> usize {
        self.0.lock().1.len()
    }

    /// Forgets all commands. Their numbers go on.
    pub(in crate::frontend::resp) fn reset(&self) {
        self.0.lock().1.clear();
    }
}

impl RespFrontend {
    /// Describes a command of the connection `client`.
    pub(in crate::frontend::resp) fn log_entry(
        &self,
        client: u64,
        name: &'static str,
        key: &[u8],
        amount: u64,
    ) -> LogEntry {
        let session = self.clients.seen(client).map(|client| client.session);
        let (peer, client) =
            session.map(|session| (session.peer.to_string(), session.name)).unwrap_or_default();
        let key = Keyspace::name_of(key);
        // A copy: a key keeps alive the buffer it was read into.
        let key = Bytes::copy_from_slice(&key[..key.len().min(limits::SHOWN_BYTES)]);
        LogEntry { number: 0, at: self.backend.now(), amount, name, key, peer, client }
    }

    /// Logs an answer if it is large.
    pub(in crate::frontend::resp) fn log_reply(
        &self,
        client: u64,
        name: &'static str,
        key: Option<&Key>,
        answer: &Answer,
    ) {
        if self.stats.is_on() {
            self.log_reply_bytes(client, name, key.map_or(&[], Key::as_bytes), answer.len());
        }
    }

    /// The same for a reply of so many bytes that is encoded already.
    #[inline]
    pub(in crate::frontend::resp) fn log_reply_bytes(
        &self,
        client: u64,
        name: &'static str,
        key: &[u8],
        bytes: usize,
    ) {
        if bytes > limits::LARGE_COMMAND_BYTES && self.stats.is_on() {
            self.large_replies.note(self.log_entry(client, name, key, bytes as u64));
        }
    }
}
