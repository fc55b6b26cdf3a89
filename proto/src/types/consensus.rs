//! The two phases in which the owners of a vnode agree on edits. `docs/internals/PROTOCOL.md` has the rules.

use super::{Entry, Key, Output, Splice, Tag, UnixMillis, Value, Version, Vnode};
use smallvec::SmallVec;
use std::sync::Arc;

/// The ballot of one round of edits. An owner refuses a ballot that is under its promise in either part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EditBallot {
    /// Orders the rounds of a vnode, and becomes the revision of this round's edits.
    pub tag: Tag,
    /// Owners may have dropped tombstones up to here, so no edit of the round has a smaller tag.
    pub floor: Option<Tag>,
}

/// The first phase: promise this ballot, and tell what you hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prepare {
    /// The vnode of all keys.
    pub vnode: Vnode,
    /// The round's ballot.
    pub ballot: EditBallot,
    /// Each key with the version whose value the leader holds.
    pub keys: Vec<(Key, Option<Version>)>,
    /// The ids of the round's operations, ascending.
    pub operations: Vec<u128>,
    /// When the oldest of them was issued.
    pub issued: UnixMillis,
}

/// An owner's answer to a [`Prepare`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Promise {
    /// False while the owner rebuilds: what it lacks proves nothing.
    pub votes: bool,
    /// Parallel to the keys.
    pub copies: Vec<Option<KeyCopy>>,
    /// Receipts of the round's operations and of the edits that the leader lacks, each with the ballot it was accepted under.
    pub receipts: Vec<(Tag, Arc<Receipt>)>,
    /// The owner may lack receipts of ballots up to here.
    pub horizon: Option<Tag>,
}

/// What an owner holds under one key of a [`Prepare`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyCopy {
    /// The version; that of an evicted value has no hash.
    pub version: Version,
    /// The value, if the leader lacks it and the message has room.
    pub value: Option<Value>,
    /// Only an eviction record is left.
    pub is_evicted: bool,
    /// It is an edit that came in an [`Accept`], not from a hint, anti-entropy or a rebuild.
    pub is_accepted: bool,
}

/// The second phase: store these, unless you have promised a larger ballot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accept {
    /// The vnode of all keys.
    pub vnode: Vnode,
    /// The round's ballot.
    pub ballot: EditBallot,
    /// Edits of this ballot, or the plain writes that they are to build on.
    pub entries: Vec<(Key, Entry)>,
    /// Further edits, each as its difference from the version before.
    pub patches: Vec<Patch>,
    /// The operations that take effect with the edits.
    pub receipts: Vec<Arc<Receipt>>,
    /// Receipts of ballots up to here may be missing from them.
    pub horizon: Option<Tag>,
}

/// An edit of a value, for an owner that holds the version that it builds on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Patch {
    /// The key that it changes.
    pub key: Key,
    /// The version that it builds on. If another key of the round holds that, its hash covers that key's name too.
    pub base: Version,
    /// The edit's tag.
    pub tag: Tag,
    /// See [`Entry::key_expiry`].
    pub key_expiry: Option<UnixMillis>,
    /// What changes.
    pub splices: Vec<Splice>,
}

impl Patch {
    /// The patch from `base` to `edit`, if both are values of one type.
    #[must_use]
    pub fn between(key: &Key, base: &Entry, edit: &Entry) -> Option<Self> {
        let (old, new) = (base.value()?, edit.value()?);
        (old.value_type() == new.value_type()).then(|| Self {
            key: key.clone(),
            base: base.version(),
            tag: edit.rank().tag,
            key_expiry: edit.key_expiry(),
            splices: match old.collection().zip(new.collection()) {
                Some((old, new)) => new.difference_from(old),
                None => Splice::between_strings(old, new),
            },
        })
    }

    /// The same for a value that was the `base` of another key, its `source`.
    #[doc(hidden)]
    #[must_use]
    pub fn after_rename(key: &Key, (source, base): (&Key, &Entry), edit: &Entry) -> Option<Self> {
        Self::between(key, base, edit).map(|patch| Self { base: held_by(source, patch.base), ..patch })
    }

    /// Whether it builds on what `key` has `held`.
    #[doc(hidden)]
    #[must_use]
    pub fn builds_on(&self, key: &Key, held: Version) -> bool {
        self.base == if *key == self.key { held } else { held_by(key, held) }
    }

    /// The edit of the round of `ballot`; `None` if the patch does not fit `base`.
    #[must_use]
    pub fn apply(&self, base: &Entry, ballot: Tag) -> Option<Entry> {
        self.apply_to(base.value()?.clone(), ballot)
    }

    /// Like [`Patch::apply`], but copies only those parts of the base's `value` that others share.
    #[doc(hidden)]
    #[must_use]
    pub fn apply_to(&self, mut value: Value, ballot: Tag) -> Option<Entry> {
        match value.collection_mut() {
            Some(it) => it.patch(&self.splices).filter(|()| it.size() <= super::MAX_COLLECTION_BYTES)?,
            None => {
                value =
                    self.splices.iter().try_fold(value, |string, splice| splice.apply_to_string(string))?
            }
        }
        Some(Entry::edit(self.tag, ballot, Some((value, self.key_expiry))))
    }

    /// About the bytes that it takes on the wire.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let splices = self.splices.iter().map(|splice| size_of::<Splice>() + splice.inserted.len());
        self.key.as_bytes().len() + splices.sum::<usize>()
    }
}

/// `version` as only `key` holds it. The collections that one round has made may have equal versions.
fn held_by(key: &Key, version: Version) -> Version {
    Version { value_hash: version.value_hash ^ Value::hash_of(key.as_bytes()), ..version }
}

/// Says that an operation is part of a round's edits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receipt {
    /// See [`OperationNumber::id`](super::OperationNumber::id).
    pub operation: u128,
    /// See [`Program::fingerprint`](super::Program::fingerprint).
    pub fingerprint: u64,
    /// [Hashes](Receipt::hash) of its keys that the round edits.
    pub keys: SmallVec<[u64; 2]>,
    /// What it answered; `None` if that is too large to keep, or if it may have changed only some of its keys.
    pub output: Option<Output>,
}

impl Receipt {
    /// What stands for `key` in receipts.
    #[must_use]
    pub fn hash(key: &Key) -> u64 {
        Value::hash_of(key.as_bytes())
    }

    /// About the memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.keys[..]) + 2 * self.output.as_ref().map_or(0, Output::bytes)
    }
}
