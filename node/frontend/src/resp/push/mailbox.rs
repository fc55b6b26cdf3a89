//! Pure: the published messages that wait for one subscriber.

use crate::resp::wire::writer::Writer;
use bytes::Bytes;
use shoal_node_base::{auth::Identity, limits};
use shoal_proto::types::{Message, MessageKind};
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(in crate::resp) struct Mailbox {
    /// Each with the pattern that it has matched, if any.
    messages: VecDeque<(Message, Option<Bytes>)>,
    bytes: usize,
    /// Those of them that are payloads, which subscribers share.
    payloads: usize,
    has_overflowed: bool,
}

impl Mailbox {
    pub(in crate::resp) fn push(&mut self, message: &Message, pattern: Option<&Bytes>) {
        self.bytes += bytes(message, pattern);
        self.payloads += message.payload.len();
        if self.has_overflowed || self.bytes > limits::PUBSUB_QUEUE_BYTES {
            *self = Self { has_overflowed: true, ..Self::default() };
        } else {
            self.messages.push_back((message.clone(), pattern.cloned()));
        }
    }

    /// All bytes, and those of payloads. `None` once it has overflowed.
    /// Only the end of its connection tells a subscriber that it has missed messages.
    pub(in crate::resp) fn bytes(&self) -> Option<(usize, usize)> {
        (!self.has_overflowed).then_some((self.bytes, self.payloads))
    }

    /// Takes the oldest messages, of about `most` bytes together.
    pub(in crate::resp) fn take(&mut self, most: usize) -> Self {
        if self.bytes().is_some_and(|(bytes, _)| bytes <= most) {
            return std::mem::take(self);
        }
        let mut taken = Self::default();
        while taken.bytes < most
            && let Some((message, pattern)) = self.messages.pop_front()
        {
            taken.push(&message, pattern.as_ref());
        }
        self.bytes -= taken.bytes;
        self.payloads -= taken.payloads;
        taken
    }

    /// Drops the messages that the client may not receive.
    pub(in crate::resp) fn visible_to(mut self, identity: Option<&Identity>) -> Self {
        if let Some(permissions) = identity.and_then(Identity::restrictions) {
            self.retain(|message| permissions.may_receive(&message.channel, &message.payload));
        }
        self
    }

    pub(in crate::resp) fn retain(&mut self, keeps: impl Fn(&Message) -> bool) {
        self.messages.retain(|(message, _)| keeps(message));
    }

    pub(in crate::resp) fn write(&self, writer: &mut Writer<'_>) {
        for (Message { kind, channel, payload }, pattern) in &self.messages {
            let parts: &[&[u8]] = match (kind, pattern) {
                (_, Some(pattern)) => &[b"pmessage", pattern, channel],
                (MessageKind::Sharded, None) => &[b"smessage", channel],
                (_, None) => &[b"message", channel],
            };
            writer.message(parts.len() + 1);
            parts.iter().for_each(|part| writer.bulk(part));
            writer.shared(payload);
        }
    }
}

fn bytes(message: &Message, pattern: Option<&Bytes>) -> usize {
    message.bytes() + pattern.map_or(0, Bytes::len)
}
