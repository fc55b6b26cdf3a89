//! What a program publishes once its round is decided.

use super::ProgramError;
use crate::limits;
use shoal_proto::types::{Key, KeyEvent, Message};

/// What an event takes beside its key, roughly.
const EVENT_BYTES: usize = 128;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Effect {
    Message(Message),
    Event(KeyEvent, Key),
}

/// The effects of one program, in order.
#[derive(Debug, Clone, Default)]
pub(crate) struct Effects {
    pub(crate) list: Vec<Effect>,
    bytes: usize,
}

impl Effects {
    pub(super) fn push(&mut self, effect: Effect) -> Result<(), ProgramError> {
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

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.min(limits::ATOMIC_BYTES)
    }
}
