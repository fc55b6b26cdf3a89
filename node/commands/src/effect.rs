//! The messages and events that a program publishes once its round is decided.

use crate::{ProgramError, limits};
use shoal_proto::types::{Key, KeyEvent, Message};

/// The size of an event without its key, roughly.
const EVENT_BYTES: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq)]
/// One thing to publish.
pub enum Effect {
    /// A message of `PUBLISH`.
    Message(Message),
    /// A keyspace event.
    Event(KeyEvent, Key),
}

/// Knows who subscribes, for the reply of `PUBLISH`.
pub trait Subscribers: std::fmt::Debug + Send + Sync {
    /// How many subscriptions `message` would reach.
    fn receivers(&self, message: &Message) -> u64;
}

/// The effects of one program, in order.
#[derive(Debug, Clone, Default)]
pub struct Effects {
    /// The effects.
    pub list: Vec<Effect>,
    bytes: usize,
}

impl Effects {
    pub(crate) fn push(&mut self, effect: Effect) -> Result<(), ProgramError> {
        self.bytes += match &effect {
            Effect::Message(message) => message.bytes(),
            Effect::Event(_, key) => EVENT_BYTES + key.as_bytes().len(),
        };
        if self.bytes > limits::ATOMIC_BYTES {
            return Err(ProgramError::Invalid("the messages of an atomic operation exceed 9 MiB"));
        }
        self.list.push(effect);
        Ok(())
    }

    /// Their size, roughly.
    pub fn bytes(&self) -> usize {
        self.bytes.min(limits::ATOMIC_BYTES)
    }
}
