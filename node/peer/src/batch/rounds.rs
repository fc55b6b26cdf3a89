//! The messages of rounds in a batch.
//!
//! The guesses or the accepts of a shared round are one operation. It names its first vnode and key as every operation does, and the
//! others ahead of the [compact](super::compact) messages, so that an owner can prefetch them.
//!
//! ```text
//! body     length:u32 (vnode:u16 key_length:u32 key)... message (fence message)...
//! answer   one for all messages, or a kind for each
//! ```
//!
//! An accept [at ONE](Intent::is_at_one) shares no operation. It has one byte in the place of further heads, which 0.1.4 ignores.

use super::{
    Action, Answer, AnswersMut, Guess, Op, Ops, Packed as _, Phase, Source, Unread,
    compact::{Reader, Writer},
    counted,
};
use crate::round::{Intent, Promise, RoundAnswer};
use shoal_proto::types::{Accept, Key, Prepare, Refusal, Vnode};
use std::{iter, sync::Arc};

/// Stands for the further heads of an accept at ONE. It is too short to be one.
const AT_ONE: &[u8] = &[1];

/// Packed messages of rounds, or a packed promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packet<'a> {
    pub(crate) bytes: &'a [u8],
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

/// The guesses or the accepts of one operation. They share the memory of the batch.
pub struct Rounds<'a> {
    ops: &'a Ops,
    heads: Heads<'a>,
    /// That of the first message, until it is read.
    fence: Option<u64>,

    reader: Reader<'a>,
    guess: Option<Guess>,
    accept: Option<Arc<Accept>>,
}

#[derive(Clone)]
struct Heads<'a> {
    first: Option<(Vnode, &'a [u8])>,
    further: &'a [u8],
}

impl<'a> RoundMessage<'a> {
    /// The vnode of its round, and its first key.
    #[must_use]
    #[inline]
    pub fn head(self) -> (Vnode, &'a [u8]) {
        let (vnode, key) = match self {
            Self::Prepare(prepare) | Self::Guess(Guess { prepare, .. }) => {
                (prepare.vnode, prepare.keys.first().map(|(key, _)| key))
            }
            Self::Accept(accept, _) => {
                let patched = || accept.patches.first().map(|patch| &patch.key);
                (accept.vnode, accept.entries.first().map(|(key, _)| key).or_else(patched))
            }
        };
        (vnode, key.map_or(&[], Key::as_bytes))
    }

    /// The operation with `messages`, which have one phase. It lies in `bytes`. `None` if each needs an operation of its own,
    /// as prepares do.
    #[inline]
    pub fn pack(
        messages: impl ExactSizeIterator<Item = Self> + Clone,
        fence: impl Fn(Vnode) -> u64,
        bytes: &'a mut Vec<u8>,
    ) -> Option<Op<'a>> {
        let first = messages.clone().next()?;
        bytes.clear();
        match first {
            Self::Guess(_) | Self::Accept(..) => Self::pack_compact(messages, &fence, bytes),
            Self::Prepare(_) if messages.len() > 1 => return None,
            Self::Prepare(prepare) => prepare.pack(bytes),
        }
        let phase = match first {
            Self::Prepare(_) => Phase::Prepare,
            Self::Accept(..) => Phase::Accept,
            Self::Guess(_) => Phase::Guess,
        };
        let (vnode, key) = first.head();
        Some(Op { vnode, fence: fence(vnode), key, action: Action::Round(phase, Packet { bytes }) })
    }

    fn pack_compact(
        messages: impl Iterator<Item = Self> + Clone,
        fence: impl Fn(Vnode) -> u64,
        bytes: &mut Vec<u8>,
    ) {
        counted(bytes, |bytes| {
            let mut each = messages.clone();
            if let (Some(Self::Accept(_, Intent { is_at_one: true, .. })), None) = (each.next(), each.next())
            {
                bytes.extend_from_slice(AT_ONE);
            }
            for (vnode, key) in messages.clone().skip(1).map(Self::head) {
                vnode.pack(bytes);
                counted(bytes, |bytes| bytes.extend_from_slice(key));
            }
        });
        let mut writer = Writer::new(bytes);
        for (place, message) in messages.enumerate() {
            let vnode;
            (vnode, writer.key) = message.head();
            if place > 0 {
                writer.number(fence(vnode));
            }
            match message {
                Self::Guess(guess) => writer.guess(guess),
                Self::Accept(accept, intent) => {
                    writer.accept(accept);
                    intent.pack(writer.bytes);
                }
                Self::Prepare(_) => unreachable!("all have the phase of the first"),
            }
        }
    }
}

impl Ops {
    /// The message of a [`Phase::Prepare`]. It shares the memory of the batch.
    #[must_use]
    pub fn prepare(&self, packet: Packet<'_>) -> Option<Prepare> {
        self.unpack(packet.bytes)
    }

    /// The messages of one of them, if it has another phase.
    #[must_use]
    pub fn rounds<'a>(&'a self, op: &Op<'a>) -> Option<Rounds<'a>> {
        let Action::Round(_, Packet { bytes }) = op.action else { return None };
        let mut unread = Unread(bytes);
        let further = unread.counted()?;
        Some(Rounds {
            ops: self,
            heads: Heads { first: Some((op.vnode, op.key)), further },
            fence: Some(op.fence),
            reader: Reader::new(Source::of(&self.0, unread.0)),
            guess: None,
            accept: None,
        })
    }
}

impl<'a> Rounds<'a> {
    /// The vnode and the first key of each message that is still to be read.
    pub fn heads(&self) -> impl Iterator<Item = (Vnode, &'a [u8])> + Clone + use<'a> {
        let mut heads = self.heads.clone();
        iter::from_fn(move || heads.next())
    }

    /// The next message of a [`Phase::Guess`], with its fence. `None` after the last one, and where the bytes are malformed.
    #[inline]
    pub fn next_guess(&mut self) -> Option<(u64, &Guess)> {
        let (vnode, key, fence) = self.next_head()?;
        let guess = self.reader.guess((vnode, &key), self.guess.take())?;
        Some((fence, self.guess.insert(guess)))
    }

    /// The same for a [`Phase::Accept`].
    #[inline]
    pub fn next_accept(&mut self) -> Option<(u64, &Accept, Intent)> {
        let (vnode, key, fence) = self.next_head()?;
        let accept = self.reader.accept((vnode, &key), self.accept.take())?;
        let intent = Intent { is_at_one: self.heads.further == AT_ONE, ..self.reader.source.next()? };
        Some((fence, self.accept.insert(accept), intent))
    }

    #[inline]
    fn next_head(&mut self) -> Option<(Vnode, Key, u64)> {
        let (vnode, key) = self.heads.next()?;
        let fence = self.fence.take().or_else(|| self.reader.number())?;
        Some((vnode, Key::new(self.ops.0.slice_ref(key)).ok()?, fence))
    }
}

impl<'a> Heads<'a> {
    #[inline]
    fn next(&mut self) -> Option<(Vnode, &'a [u8])> {
        self.first.take().or_else(|| {
            let mut unread = Unread(self.further);
            let head = (Vnode(unread.array().map(u16::from_le_bytes)?), unread.counted()?);
            self.further = unread.0;
            Some(head)
        })
    }
}

impl AnswersMut {
    /// Adds the answer to a prepare.
    pub fn push_promise(&mut self, promise: &Promise) {
        let mut bytes = Vec::new();
        promise.pack(&mut bytes);
        self.push(Answer::Promised(Packet { bytes: &bytes }), []);
    }
}

impl Answer<'_> {
    /// What it says to the message at `place` of its operation. `None` if that has to go apart.
    #[must_use]
    pub fn to_round(self, place: usize) -> Option<RoundAnswer> {
        Some(match self.at(place) {
            Self::Accepted => RoundAnswer::Accepted,
            Self::Refused => RoundAnswer::Refused(Refusal::LacksBase),
            Self::Promised(Packet { bytes }) => RoundAnswer::Promise(Source::copy(bytes)?),
            _ => return None,
        })
    }
}
