//! Atomic operations: what a coordinator asks of the leader of their keys, and what it answers.

use super::{Entry, Key, UnixMillis};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A command that reads and changes keys of one hash slot in one step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// Every key that it may use.
    pub keys: Vec<NamedKey>,
    /// The command's name and its arguments, as Redis spells them.
    pub arguments: Vec<Bytes>,
}

/// A key of a [`Program`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedKey {
    /// What the program's arguments call it.
    pub name: Bytes,
    /// The key that owners store.
    pub key: Key,
}

impl From<Key> for NamedKey {
    fn from(key: Key) -> Self {
        Self { name: key.to_bytes(), key }
    }
}

impl Program {
    /// The command `name key rest...`.
    pub fn on(key: Key, name: &'static str, rest: impl IntoIterator<Item = Bytes>) -> Self {
        let arguments = [name.into(), key.to_bytes()].into_iter().chain(rest).collect();
        Self { keys: vec![key.into()], arguments }
    }

    /// A program without a command, which is answered with [`Decision::Read`].
    #[must_use]
    pub fn read(key: Key) -> Self {
        Self { keys: vec![key.into()], arguments: Vec::new() }
    }

    /// Whether [`Program::read`] made it.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.arguments.is_empty()
    }

    /// At least the bytes that it takes on the wire.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.parts(&self.keys).map(|part| ENVELOPE_BYTES + part.len()).sum()
    }

    /// Tells a repeat of this program from another program under the same number. Keys that a leader has found do not count.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.parts(self.declared()).fold(0, |hash, part| xxh3_64_with_seed(part, hash))
    }

    /// Adds keys that the program uses without having declared them. A repeat of its first key marks where they begin.
    #[doc(hidden)]
    pub fn widen(&mut self, found: impl IntoIterator<Item = NamedKey>) {
        let mark = self.keys.first().filter(|_| self.declared().len() == self.keys.len()).cloned();
        self.keys.extend(mark.into_iter().chain(found));
    }

    fn declared(&self) -> &[NamedKey] {
        let mark = self.keys.iter().skip(1).position(|named| *named == self.keys[0]);
        mark.map_or(&self.keys, |before| &self.keys[..=before])
    }

    fn parts<'a>(&'a self, keys: &'a [NamedKey]) -> impl Iterator<Item = &'a [u8]> {
        let keys = keys.iter().flat_map(|named| [&named.name[..], named.key.as_bytes()]);
        keys.chain(self.arguments.iter().map(|argument| &argument[..]))
    }
}

/// What one more part costs beside its content, on the wire or in memory.
const ENVELOPE_BYTES: usize = 16;

/// What a [`Program`] answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// No value.
    Nil,
    /// A whole number.
    Integer(i64),
    /// Any bytes.
    Bulk(Bytes),
    /// One line, such as `OK`.
    Status(String),
    /// One line that begins with a code, such as `ERR`.
    Error(String),
    /// Several outputs, nested at most [`Output::MAX_DEPTH`] deep.
    Array(Vec<Output>),
    /// No array.
    NilArray,
    /// A floating-point number in decimal.
    Double(String),
    /// Distinct outputs in no order.
    Set(Vec<Output>),
    /// Names, each followed by its value.
    Map(Vec<Output>),
    /// The same where order matters or names repeat. RESP3 has an array for each pair.
    Pairs(Vec<Output>),
}

impl Output {
    /// How deep arrays may nest. Decoders refuse messages that nest 100 deep, and each array takes two levels.
    pub const MAX_DEPTH: usize = 40;

    /// The status `OK`.
    #[must_use]
    pub fn ok() -> Self {
        Self::Status("OK".into())
    }

    /// At least the bytes that it takes on the wire.
    #[must_use]
    pub fn bytes(&self) -> usize {
        ENVELOPE_BYTES
            + match self {
                Self::Nil | Self::NilArray | Self::Integer(_) => 0,
                Self::Bulk(bytes) => bytes.len(),
                Self::Status(text) | Self::Error(text) | Self::Double(text) => text.len(),
                Self::Array(items) | Self::Set(items) | Self::Map(items) | Self::Pairs(items) => {
                    items.iter().map(Self::bytes).sum()
                }
            }
    }

    /// A copy that keeps no larger buffer alive.
    #[must_use]
    pub fn detached(&self) -> Self {
        let each = |items: &[Self]| items.iter().map(Self::detached).collect();
        match self {
            Self::Bulk(bytes) => Self::Bulk(Bytes::copy_from_slice(bytes)),
            Self::Array(items) => Self::Array(each(items)),
            Self::Set(items) => Self::Set(each(items)),
            Self::Map(items) => Self::Map(each(items)),
            Self::Pairs(items) => Self::Pairs(each(items)),
            other => other.clone(),
        }
    }
}

/// Names one atomic operation through all its attempts, so that it takes effect once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OperationNumber {
    /// Unique among all callers.
    pub id: u128,
    /// The cluster's time before the first attempt. Owners remember operations back to some time.
    pub issued: UnixMillis,
    /// An earlier attempt may have taken effect, or may still be on its way.
    pub is_repeat: bool,
}

/// What the leader answers to one attempt at an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// It has taken effect, in this attempt or an earlier one.
    Done(Output),
    /// To [`Program::read`]: the key's decided version.
    Read(Option<Entry>),
    /// Owners no longer remember whether operations issued up to this time took effect. This attempt did nothing.
    TooOld(UnixMillis),
    /// It has no answer.
    Failed {
        /// The cause.
        why: Setback,
        /// It may take effect all the same.
        maybe: bool,
    },
}

/// Why an attempt at an operation has no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setback {
    /// Another ballot or a newer stamp ended the round. The same leader may succeed now.
    Interrupted,
    /// This leader does not reach a quorum.
    Unavailable,
    /// The owners that answered cannot tell what became of an earlier attempt.
    Unknown,
    /// Another operation has the same number.
    Reused,
    /// Owners have no room for the result.
    Full,
    /// Its values or its output do not fit one message.
    TooLarge,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn found_keys_leave_the_fingerprint_alone_and_declared_ones_do_not() {
        let key = |name: &'static str| Key::new(name).unwrap();
        let program = Program::on(key("a"), "EVAL", []);
        let (mut wider, mut other) = (program.clone(), program.clone());
        for found in ["b", "c"] {
            wider.widen([key(found).into()]);
            assert_eq!(wider.fingerprint(), program.fingerprint());
        }
        other.keys.push(key("b").into());
        assert_ne!(other.fingerprint(), program.fingerprint());
    }
}
