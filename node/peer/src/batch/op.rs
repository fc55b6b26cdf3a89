//! What a batch asks of an owner.

use super::{Change, Packed, Packet, Source, Touch, Unread, counted, expiry_bytes, tag_bytes};
use crate::limits;
use bytes::Bytes;
use prefetch_index::prefetch_index;
use shoal_proto::types::{
    Accept, Entry, Key, MAX_KEY_BYTES, Prepare, Tag, UnixMillis, Value, Version, Vnode,
};
use std::sync::Arc;

const READ: u8 = 1;
const READ_VERSION: u8 = 2;
const WRITE: u8 = 3;
const WRITE_ABOVE_ONE: u8 = 7;
const DELETE: u8 = 8;
const TOUCH: u8 = 9;
const READ_RANK: u8 = 10;
const QUERY: u8 = 11;
const QUERY_WITH_HASH: u8 = 12;
const PREPARE: u8 = 13;
const ACCEPT: u8 = 14;
const GUESS: u8 = 15;
const EDIT: u8 = 16;
const REPLICATE: u8 = 17;
const FILL: u8 = 18;

/// A plain read or write of one key, or the messages of one round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Op<'a> {
    /// The key's vnode.
    pub vnode: Vnode,
    /// What the coordinator believes of its owners: see [`fence`](super::fence).
    pub fence: u64,
    /// The key; of a round, the first.
    pub key: &'a [u8],
    /// What to do.
    pub action: Action<'a>,
}

/// What an [`Op`] does. Each counts as a use of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action<'a> {
    /// Asks for the value, and for its version without the hash.
    Read,
    /// Asks for the version alone.
    ReadVersion {
        /// It includes the hash of the value, since versions will be compared.
        with_hash: bool,
    },
    /// Asks for the version, and for the output of a command that reads the value.
    Query {
        /// The [`Program`](shoal_proto::types::Program) and the seed of what it draws. [`Ops::unpack`] reads them.
        message: &'a [u8],
        /// As above.
        with_hash: bool,
    },
    /// Stores a user's string.
    Write {
        /// When it was written.
        tag: Tag,
        /// When it expires.
        expires_at: Option<UnixMillis>,
        /// Its bytes.
        value: &'a [u8],
        /// Its level needs several owners.
        is_above_one: bool,
    },
    /// Stores an extra copy of a string that was written at ONE after a miss. It is never sent twice.
    Fill {
        /// When it was written.
        tag: Tag,
        /// When it expires.
        expires_at: Option<UnixMillis>,
        /// Its bytes.
        value: &'a [u8],
    },
    /// Stores a tombstone.
    Delete(Tag),
    /// Changes the expiry of a string.
    Touch(Touch),
    /// Takes part in a round of edits.
    Round(Phase, Packet<'a>),
    /// Asks the leader to run this packed [`Program`](shoal_proto::types::Program) in place. It must not be sent twice.
    Edit(&'a [u8]),
    /// Stores these packed [`Edits`](super::Edits).
    Replicate(&'a [u8]),
}

/// The kinds of messages of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// A [`Prepare`].
    Prepare,
    /// An [`Accept`].
    Accept,
    /// A [`Guess`].
    Guess,
}

/// Both phases of a round for one owner, the *witness*. The leader has run the operations on its own copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Guess {
    /// It has the versions that the leader has read.
    pub prepare: Prepare,
    /// What the witness accepts if it holds the same; `None` if the round changes nothing.
    pub accept: Option<Arc<Accept>>,
    /// The last round of the vnode that the leader has accepted.
    pub previous: Option<Tag>,
    /// The leader knows that every transaction up to this ballot is finished, or will never take effect.
    pub cleared: Option<Tag>,
}

/// The operations of a batch while more are added.
#[derive(Debug)]
pub(crate) struct OpsMut {
    bytes: Vec<u8>,
    len: usize,
}

/// The operations of a batch.
#[derive(Debug, Clone)]
pub struct Ops(pub(crate) Bytes);

impl Action<'_> {
    /// Whether it is a [`Change`] or [`Edits`](super::Edits), which the sender follows up.
    #[must_use]
    #[inline]
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            Self::Write { .. } | Self::Fill { .. } | Self::Delete(_) | Self::Touch(_) | Self::Replicate(_)
        )
    }

    /// This write as a fill, if it can be one.
    #[must_use]
    #[inline]
    pub fn to_fill(self) -> Option<Self> {
        let Self::Write { tag, expires_at, value, is_above_one: false } = self else { return None };
        Some(Self::Fill { tag, expires_at, value })
    }
}

impl<'a> Op<'a> {
    /// Bytes of its key and value.
    #[must_use]
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        self.key.len()
            + match self.action {
                Action::Write { value: body, .. }
                | Action::Fill { value: body, .. }
                | Action::Query { message: body, .. }
                | Action::Edit(body)
                | Action::Replicate(body)
                | Action::Round(_, Packet { bytes: body, .. }) => body.len(),
                Action::Read | Action::ReadVersion { .. } | Action::Delete(_) | Action::Touch(_) => 0,
            }
    }

    #[inline]
    fn decode(mut bytes: Unread<'a>) -> Option<Self> {
        let (kind, vnode, fence) = (bytes.byte()?, bytes.array().map(u16::from_le_bytes)?, bytes.number()?);
        let key = bytes.counted().filter(|key| key.len() <= MAX_KEY_BYTES)?;
        let packet = Packet { bytes: bytes.0 };
        let action = match kind {
            READ => Action::Read,
            READ_VERSION | READ_RANK => Action::ReadVersion { with_hash: kind == READ_VERSION },
            QUERY | QUERY_WITH_HASH => Action::Query { message: bytes.0, with_hash: kind == QUERY_WITH_HASH },
            DELETE => Action::Delete(bytes.tag()??),
            EDIT => Action::Edit(bytes.0),
            REPLICATE => Action::Replicate(bytes.0),
            TOUCH => Action::Touch(Touch {
                tag: bytes.tag()??,
                expires_at: bytes.expiry()?,
                stamp: bytes.tag()??,
                value_hash: bytes.number()?,
                count: bytes.array().map(u16::from_le_bytes).filter(|count| *count != Version::EDIT)?,
            }),
            WRITE | WRITE_ABOVE_ONE => Action::Write {
                tag: bytes.tag()??,
                expires_at: bytes.expiry()?,
                value: bytes.0,
                is_above_one: kind == WRITE_ABOVE_ONE,
            },
            FILL => Action::Fill { tag: bytes.tag()??, expires_at: bytes.expiry()?, value: bytes.0 },
            PREPARE => Action::Round(Phase::Prepare, packet),
            ACCEPT => Action::Round(Phase::Accept, packet),
            GUESS => Action::Round(Phase::Guess, packet),
            _ => return None,
        };
        Some(Self { vnode: Vnode(vnode), fence, key, action })
    }
}

impl OpsMut {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), len: 0 }
    }

    /// Adds `op`, and returns its place.
    #[inline]
    pub(crate) fn push(&mut self, op: &Op<'_>) -> usize {
        // The buffer is new. Without this, the unlock after each operation waits for its cache lines.
        for ahead in [128, 192, 256] {
            prefetch_index(&self.bytes, self.bytes.len() + ahead);
        }
        counted(&mut self.bytes, |bytes| {
            let mut head = [0; 15];
            head[0] = match op.action {
                Action::Read => READ,
                Action::ReadVersion { with_hash: true } => READ_VERSION,
                Action::ReadVersion { .. } => READ_RANK,
                Action::Query { with_hash: true, .. } => QUERY_WITH_HASH,
                Action::Query { .. } => QUERY,
                Action::Delete(_) => DELETE,
                Action::Touch(_) => TOUCH,
                Action::Edit(_) => EDIT,
                Action::Replicate(_) => REPLICATE,
                Action::Write { is_above_one: false, .. } => WRITE,
                Action::Write { .. } => WRITE_ABOVE_ONE,
                Action::Fill { .. } => FILL,
                Action::Round(Phase::Prepare, _) => PREPARE,
                Action::Round(Phase::Accept, _) => ACCEPT,
                Action::Round(Phase::Guess, _) => GUESS,
            };
            head[1..3].copy_from_slice(&op.vnode.0.to_le_bytes());
            head[3..11].copy_from_slice(&op.fence.to_le_bytes());
            head[11..].copy_from_slice(&(op.key.len() as u32).to_le_bytes());
            bytes.extend_from_slice(&head);
            bytes.extend_from_slice(op.key);
            match op.action {
                Action::Read | Action::ReadVersion { .. } => {}
                Action::Query { message, .. }
                | Action::Edit(message)
                | Action::Replicate(message)
                | Action::Round(_, Packet { bytes: message, .. }) => bytes.extend_from_slice(message),
                Action::Write { tag, expires_at, value, .. } | Action::Fill { tag, expires_at, value } => {
                    bytes.extend_from_slice([tag_bytes(Some(tag)), expiry_bytes(expires_at)].as_flattened());
                    bytes.extend_from_slice(value);
                }
                Action::Delete(tag) => tag.pack(bytes),
                Action::Touch(Touch { tag, count, expires_at, stamp, value_hash }) => {
                    bytes.extend_from_slice([tag_bytes(Some(tag)), expiry_bytes(expires_at)].as_flattened());
                    ((stamp, value_hash), count).pack(bytes);
                }
            }
        });
        self.len += 1;
        self.len - 1
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// What it holds; it is empty afterwards.
    pub(crate) fn take(&mut self) -> Ops {
        self.len = 0;
        Ops(std::mem::take(&mut self.bytes).into())
    }
}

impl Ops {
    /// Each in order, `None` for one that this release cannot read. They end at the limit, and where their lengths break.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = Option<Op<'_>>> {
        let mut unread = Unread(&self.0);
        let next = move || {
            // Each length says where the next one lies, so the processor cannot read ahead by itself.
            [384, 448].into_iter().for_each(|ahead| prefetch_index(unread.0, ahead));
            unread.counted()
        };
        std::iter::from_fn(next).take(limits::BATCH_OPS).map(Unread).map(Op::decode)
    }

    /// The message of one of them. It shares the memory of the batch.
    #[must_use]
    pub fn unpack<T: Packed>(&self, message: &[u8]) -> Option<T> {
        Source::read(&self.0, message)
    }

    /// The key and the change of one of them, if it is a write. Both share the memory of the batch.
    #[must_use]
    #[inline]
    pub fn written(&self, op: &Op<'_>) -> Option<(Key, Change)> {
        let change = match op.action {
            Action::Write { tag, expires_at, value, .. } | Action::Fill { tag, expires_at, value } => {
                let entry = Entry::live(tag, 0, expires_at, Value::new(self.0.slice_ref(value)).ok()?);
                Change::Entry(
                    entry.with_quorum_mark(matches!(op.action, Action::Write { is_above_one: true, .. })),
                )
            }
            Action::Delete(tag) => Change::Entry(Entry::tombstone(tag)),
            Action::Touch(touch) => Change::Touch(touch),
            _ => return None,
        };
        Some((Key::new(self.0.slice_ref(op.key)).ok()?, change))
    }
}
