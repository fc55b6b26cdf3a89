//! What an owner answers to a batch.

use super::{Packed as _, Packet, Source, Unread, counted, expiry_bytes, tag_bytes};
use crate::{Completeness, limits};
use bytes::Bytes;
use shoal_proto::types::{Tag, Version, WriteAnswer};

const APART: u8 = 0;
const ABSTAINS: u8 = 1;
const NOTHING: u8 = 2;
const HELD: u8 = 3;
const WRITTEN: u8 = 4;
const ACCEPTED: u8 = 6;
const REFUSED: u8 = 7;
const HELD_COLLECTION: u8 = 8;
const PROMISE: u8 = 9;
const EACH: u8 = 10;
const EDITED: u8 = 11;
// A coordinator of 0.1.3 takes it for `APART`.
const LARGE: u8 = 12;

/// The answer to one [`Op`](super::Op).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer<'a> {
    /// The coordinator has to send it as a request of its own, whose answer can say more.
    Apart,
    /// The read needs a request of its own, because its string is large.
    Large,
    /// The owner is not rebuilt and holds nothing, which proves nothing.
    Abstains,
    /// The owner holds nothing.
    Nothing {
        /// The tag of what it evicted before all owners had confirmed it.
        evicted: Option<Tag>,
        /// It comes last, where a coordinator of protocol 5 ignores it.
        completeness: Option<Completeness>,
    },
    /// The owner holds a value or a tombstone. The bytes are the string or the packed output that was asked for, if any.
    Held(Held, &'a [u8]),
    /// The owner has taken the write, or holds something newer.
    Written(WriteAnswer),
    /// The owner has promised the ballot of a round.
    Promised(Packet<'a>),
    /// The owner has accepted the edits of a round.
    Accepted,
    /// The owner has not accepted a guess, and never will.
    Refused,
    /// The [`Verdict`] on each message of a shared round.
    Each(&'a [u8]),
    /// The leader has run an edit. It tells the ballot of its last edit in the vnode, and the packed output. There is no output if
    /// it had room for only a part of the result.
    Edited(Option<Tag>, &'a [u8]),
}

/// The answer to a guess or an accept, as one byte.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Verdict {
    /// [`Answer::Apart`]
    Apart = APART,
    /// [`Answer::Accepted`]
    Accepted = ACCEPTED,
    /// [`Answer::Refused`]
    Refused = REFUSED,
}

/// What an owner holds, apart from the bytes of the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Held {
    /// It has the hash of the value only where the value does not come along.
    pub version: Version,
    /// The owner is rebuilt.
    pub votes: bool,
    /// It is no edit, or the owner has accepted it in a round.
    pub vouches: bool,
    /// The value is no string.
    pub is_collection: bool,
}

/// The answers to a batch while more are added.
#[derive(Debug, Default)]
pub struct AnswersMut(Vec<u8>);

/// The answers to a batch.
#[derive(Debug, Default)]
pub struct Answers {
    bytes: Bytes,
    /// Where each begins.
    starts: Vec<u32>,
}

impl<'a> Answer<'a> {
    /// The answer to the message at `place` of its operation.
    pub(super) fn at(self, place: usize) -> Self {
        let Self::Each(verdicts) = self else { return self };
        verdicts.get(place..=place).map(Unread).and_then(Self::decode).unwrap_or(Self::Apart)
    }

    #[inline]
    fn decode(mut bytes: Unread<'a>) -> Option<Self> {
        Some(match bytes.byte()? {
            LARGE => Self::Large,
            ABSTAINS => Self::Abstains,
            NOTHING => Self::Nothing { evicted: bytes.tag()?, completeness: Source::copy(bytes.0) },
            kind @ (HELD | HELD_COLLECTION) => {
                let [votes, vouches] = bytes.array()?.map(|flag| flag != 0);
                let (version, is_collection) = (read_version(&mut bytes)?, kind == HELD_COLLECTION);
                Self::Held(Held { version, votes, vouches, is_collection }, bytes.0)
            }
            WRITTEN => {
                let was_live = bytes.byte()? != 0;
                let superseded_by = if bytes.0.is_empty() { None } else { Some(read_version(&mut bytes)?) };
                Self::Written(WriteAnswer { superseded_by, was_live })
            }
            PROMISE => Self::Promised(Packet { bytes: bytes.0 }),
            ACCEPTED => Self::Accepted,
            REFUSED => Self::Refused,
            EACH => Self::Each(bytes.0),
            EDITED => Self::Edited(bytes.tag()?, bytes.0),
            _ => return None,
        })
    }
}

impl AnswersMut {
    /// Adds the next answer. The bytes of a value may follow in further `pieces`.
    #[inline]
    pub fn push<'a>(&mut self, answer: Answer<'a>, pieces: impl IntoIterator<Item = &'a [u8]>) {
        counted(&mut self.0, |bytes| match answer {
            Answer::Apart => bytes.push(APART),
            Answer::Large => bytes.push(LARGE),
            Answer::Abstains => bytes.push(ABSTAINS),
            Answer::Nothing { evicted, completeness } => {
                bytes.push(NOTHING);
                bytes.extend_from_slice(&tag_bytes(evicted));
                completeness.iter().for_each(|it| it.pack(bytes));
            }
            Answer::Held(Held { version, votes, vouches, is_collection }, value) => {
                let kind = if is_collection { HELD_COLLECTION } else { HELD };
                bytes.extend_from_slice(&[kind, votes.into(), vouches.into()]);
                write_version(&version, bytes);
                [value].into_iter().chain(pieces).for_each(|piece| bytes.extend_from_slice(piece));
            }
            Answer::Written(WriteAnswer { superseded_by, was_live }) => {
                bytes.extend_from_slice(&[WRITTEN, was_live.into()]);
                superseded_by.iter().for_each(|version| write_version(version, bytes));
            }
            Answer::Promised(promise) => {
                bytes.push(PROMISE);
                bytes.extend_from_slice(promise.bytes);
            }
            Answer::Accepted => bytes.push(ACCEPTED),
            Answer::Edited(last, output) => {
                bytes.push(EDITED);
                bytes.extend_from_slice(&tag_bytes(last));
                bytes.extend_from_slice(output);
            }
            Answer::Refused => bytes.push(REFUSED),
            Answer::Each(verdicts) => bytes.extend([EACH].iter().chain(verdicts)),
        });
    }

    /// Adds the answer to an operation with guesses or accepts. One verdict stands for all that are the same.
    pub fn push_verdicts(&mut self, verdicts: &[Verdict]) {
        counted(&mut self.0, |bytes| match verdicts {
            [first, rest @ ..] if rest.iter().all(|it| it == first) => bytes.push(*first as u8),
            _ => bytes.extend([EACH].into_iter().chain(verdicts.iter().map(|it| *it as u8))),
        });
    }

    /// Whether it takes another value.
    #[must_use]
    #[inline]
    pub fn has_room(&self) -> bool {
        self.0.len() < limits::BATCH_ANSWER_BYTES
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.0.into()
    }

    /// Empties it for the next batch. One large answer must not keep its memory for the life of a stream.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
        self.0.shrink_to(limits::PEER_BATCH_BYTES);
    }
}

impl Answers {
    /// The answers to a batch of `len` operations.
    pub(crate) fn new(bytes: Bytes, len: usize) -> Self {
        let (mut starts, mut unread) = (Vec::with_capacity(len), Unread(&bytes));
        while starts.len() < len && !unread.0.is_empty() {
            starts.push((bytes.len() - unread.0.len()) as u32);
            if unread.counted().is_none() {
                break;
            }
        }
        Self { bytes, starts }
    }

    /// The answer to the operation at `place`. One that is missing or malformed is [`Answer::Apart`].
    #[must_use]
    #[inline]
    pub fn get(&self, place: usize) -> Answer<'_> {
        let bytes = self.starts.get(place).and_then(|start| Unread(&self.bytes[*start as usize..]).counted());
        bytes.map(Unread).and_then(Answer::decode).unwrap_or(Answer::Apart)
    }
}

#[inline]
pub(super) fn write_version(version: &Version, bytes: &mut Vec<u8>) {
    let Version { tag, touch, expires_at, touched_at, dead, value_hash } = *version;
    let numbers =
        [tag_bytes(Some(tag)), expiry_bytes(expires_at), tag_bytes(touched_at), value_hash.to_le_bytes()];
    bytes.extend_from_slice(numbers.as_flattened());
    let [low, high] = touch.to_le_bytes();
    bytes.extend_from_slice(&[low, high, dead.into()]);
}

#[inline]
pub(super) fn read_version(bytes: &mut Unread<'_>) -> Option<Version> {
    Some(Version {
        tag: bytes.tag()??,
        expires_at: bytes.expiry()?,
        touched_at: bytes.tag()?,
        value_hash: bytes.number()?,
        touch: bytes.array().map(u16::from_le_bytes)?,
        dead: bytes.byte()? != 0,
    })
}
