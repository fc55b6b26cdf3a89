//! Published messages, as nodes pass them to each other.

use super::EventClasses;
use bytes::Bytes;

/// What a message costs beside its content, on the wire or in memory.
const ENVELOPE_BYTES: usize = 128;

/// A message for clients of every node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// Which clients it is for.
    pub kind: MessageKind,
    /// The channel's name.
    pub channel: Bytes,
    /// The content.
    pub payload: Bytes,
}

/// Which clients a [`Message`] is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// Subscribers of the channel, and of patterns that match it.
    Plain,
    /// Subscribers of the shard channel.
    Sharded,
    /// Clients that are blocked on the key that the channel names.
    WakeUp,
    /// No client. The channel names a node, and the payload has three big-endian `u64` for each quota: the XXH3 of its prefix,
    /// the bytes on that node, and the requests per second there.
    QuotaUsage,
}

impl Message {
    /// Copies both parts, so that a queued message keeps no larger buffer alive.
    #[must_use]
    pub fn new(kind: MessageKind, channel: &[u8], payload: &[u8]) -> Self {
        Self { kind, channel: Bytes::copy_from_slice(channel), payload: Bytes::copy_from_slice(payload) }
    }

    /// At least the bytes that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        ENVELOPE_BYTES + self.channel.len() + self.payload.len()
    }
}

/// Messages from one node to another, in the order of their publication.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageBatch {
    /// The sender's start, and a number that grows with each batch. A batch that another has overtaken is dropped.
    pub sequence: (u64, u64),
    /// The keyspace events that the sender's settings turn on.
    pub events: EventClasses,
    /// There are none if the batch only tells `events`.
    pub messages: Vec<Message>,
}

impl MessageBatch {
    /// At least the bytes of its messages.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.messages.iter().map(Message::bytes).sum()
    }
}
