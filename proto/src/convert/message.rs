//! Published messages.

use super::DecodeError;
use crate::types::{EventClasses, Message, MessageBatch, MessageKind};
use crate::wire::replica::v1 as replica;

impl From<MessageBatch> for replica::Publish {
    fn from(MessageBatch { sequence: (generation, number), events, messages }: MessageBatch) -> Self {
        let message =
            |Message { kind, channel, payload }| replica::Publication { kind: kind as u32, channel, payload };
        Self {
            generation,
            number,
            events: events.to_bits(),
            messages: messages.into_iter().map(message).collect(),
        }
    }
}

impl TryFrom<replica::Publish> for MessageBatch {
    type Error = DecodeError;

    fn try_from(batch: replica::Publish) -> Result<Self, DecodeError> {
        Ok(Self {
            sequence: (batch.generation, batch.number),
            events: EventClasses::from_bits(batch.events),
            messages: batch.messages.iter().map(message).collect::<Result<_, _>>()?,
        })
    }
}

fn message(message: &replica::Publication) -> Result<Message, DecodeError> {
    let kind = match message.kind {
        0 => MessageKind::Plain,
        1 => MessageKind::Sharded,
        2 => MessageKind::WakeUp,
        3 => MessageKind::QuotaUsage,
        other => return Err(DecodeError::OutOfRange { field: "kind of message", value: other.into() }),
    };
    Ok(Message::new(kind, &message.channel, &message.payload))
}
