//! The messages of rounds in a batch.

use super::{Action, Answer, AnswersMut, Guess, Ops, Packed as _, Phase, Source};
use crate::{
    Link,
    round::{Intent, Promise, RoundAnswer},
};
use shoal_proto::types::{self as released, Accept, Prepare, Refusal};
use std::sync::Arc;

/// A packed message of a round, or a packed promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packet<'a> {
    pub(crate) bytes: &'a [u8],
    /// It has the form of protocol 3.
    pub(crate) has_marks: bool,
}

/// What a leader sends.
#[derive(Debug, Clone, Copy)]
pub enum RoundMessage<'a> {
    /// The first phase.
    Prepare(&'a Prepare),
    /// The second.
    Accept(&'a Arc<Accept>, Intent),
    /// Both.
    Guess(&'a Guess),
}

impl Link {
    /// `message` as the peer takes it. It lies in `bytes`.
    #[inline]
    pub fn pack_round<'b>(&self, message: RoundMessage<'_>, bytes: &'b mut Vec<u8>) -> Action<'b> {
        let has_marks = self.is_older();
        bytes.clear();
        let phase = match message {
            RoundMessage::Prepare(prepare) => {
                prepare.pack(bytes);
                Phase::Prepare
            }
            RoundMessage::Accept(accept, intent) if has_marks => {
                intent.mark(accept).pack(bytes);
                Phase::Accept
            }
            RoundMessage::Accept(accept, intent) => {
                accept.pack(bytes);
                intent.pack(bytes);
                Phase::Accept
            }
            RoundMessage::Guess(guess) => {
                guess.pack(bytes);
                Phase::Guess
            }
        };
        Action::Round(phase, Packet { bytes, has_marks })
    }
}

impl Ops {
    /// The message of a [`Phase::Prepare`]. Like the two below, it shares the memory of the batch.
    #[must_use]
    pub fn prepare(&self, packet: Packet<'_>) -> Option<Prepare> {
        self.unpack(packet.bytes)
    }

    /// The message of a [`Phase::Accept`].
    #[must_use]
    #[inline]
    pub fn accept(&self, packet: Packet<'_>) -> Option<(Accept, Intent)> {
        if !packet.has_marks {
            return self.unpack(packet.bytes);
        }
        let mut accept = self.unpack(packet.bytes)?;
        let intent = Intent::unmark(&mut accept);
        Some((accept, intent))
    }

    /// The message of a [`Phase::Guess`].
    #[must_use]
    #[inline]
    pub fn guess(&self, packet: Packet<'_>) -> Option<Guess> {
        self.unpack(packet.bytes)
    }
}

impl AnswersMut {
    /// Adds the answer to a `prepare`, in the form that its leader takes.
    pub fn push_promise(&mut self, prepare: Packet<'_>, promise: Promise) {
        let mut bytes = Vec::new();
        match prepare.has_marks {
            true => released::Promise::from(promise).pack(&mut bytes),
            false => promise.pack(&mut bytes),
        }
        self.push(Answer::Promised(Packet { bytes: &bytes, ..prepare }), []);
    }
}

impl Answer<'_> {
    /// What it says to a message of a round. `None` if that has to go apart.
    #[must_use]
    pub fn to_round(self) -> Option<RoundAnswer> {
        Some(match self {
            Self::Accepted => RoundAnswer::Accepted,
            Self::Refused => RoundAnswer::Refused(Refusal::LacksBase),
            Self::Promised(Packet { bytes, has_marks: false }) => RoundAnswer::Promise(Source::copy(bytes)?),
            Self::Promised(Packet { bytes, .. }) => {
                RoundAnswer::Promise(Source::copy::<released::Promise>(bytes)?.into())
            }
            _ => return None,
        })
    }
}
