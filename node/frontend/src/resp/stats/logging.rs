//! Gives the node's request log the commands that were slow or large, or have failed.

use crate::{
    dispatcher::Subject,
    resp::{RespFrontend, plan::answer::Answer},
};
use shoal_node_base::{
    limits,
    request_log::{Entry, Ring},
};
use shoal_node_coordinator::CoordinatorError;
use shoal_proto::types::Key;
use tokio::time::Instant;

/// A command that is waited for.
pub(in crate::resp) struct Waited<'a> {
    pub(in crate::resp) frontend: &'a RespFrontend,
    /// The number of the connection.
    pub(in crate::resp) client: u64,
    pub(in crate::resp) subject: Subject,
    pub(in crate::resp) began: Instant,
}

impl Waited<'_> {
    /// It was answered with something that may be large.
    pub(in crate::resp) fn end_with(self, answer: &Answer) {
        self.frontend.log_reply(self.client, self.subject.name, self.subject.key.as_ref(), answer);
        self.end(answer.failure());
    }

    /// It was answered.
    pub(in crate::resp) fn end(self, error: Option<&CoordinatorError>) {
        let (RespFrontend { log, backend, dispatcher, clients, .. }, took) =
            (self.frontend, self.began.elapsed());
        if took >= limits::SLOW_COMMAND || error.is_some() {
            log.note(backend.now(), took, error, || {
                self.subject.entry(dispatcher.as_ref(), clients.caller(self.client))
            });
        }
    }
}

impl RespFrontend {
    /// Whether anybody wants to know of large replies.
    #[inline]
    pub(in crate::resp) fn logs_replies(&self) -> bool {
        self.stats.is_on() || self.log.is_sampling()
    }

    /// Logs an answer if it is large.
    pub(in crate::resp) fn log_reply(
        &self,
        client: u64,
        name: &'static str,
        key: Option<&Key>,
        answer: &Answer,
    ) {
        if self.logs_replies() {
            self.log_reply_bytes(client, name, key.map_or(&[], Key::as_bytes), answer.len());
        }
    }

    /// Logs an encoded reply of so many bytes, if that is big.
    #[inline]
    pub(in crate::resp) fn log_reply_bytes(&self, client: u64, name: &'static str, key: &[u8], bytes: usize) {
        if bytes > limits::BIG_VALUE_BYTES {
            self.log_big_reply(client, name, key, bytes);
        }
    }

    #[cold]
    fn log_big_reply(&self, client: u64, name: &'static str, key: &[u8], bytes: usize) {
        if self.log.counts_as_big(bytes) && !key.is_empty() {
            self.log.count_big(&self.clients.caller(client), key, bytes);
        }
        if bytes > limits::LARGE_COMMAND_BYTES && self.stats.is_on() {
            self.log_large(&self.log.large_replies, client, name, key, bytes);
        }
    }

    pub(super) fn log_large(&self, ring: &Ring, client: u64, name: &'static str, key: &[u8], bytes: usize) {
        ring.push(self.backend.now(), bytes as u64, Entry::new(self.clients.caller(client), name, key));
    }
}
