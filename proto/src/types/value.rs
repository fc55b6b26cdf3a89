mod lock;
mod pages;

use super::{Collection, MAX_ELEMENTS, PAGE_BYTES, collection::HEADER_BYTES, paged::PagedString};
use bytes::Bytes;
use std::{cmp::Ordering, fmt, sync::Arc};
use xxhash_rust::xxh3::xxh3_64;

/// The longest string, in bytes, and the largest collection that one message holds.
pub const MAX_VALUE_BYTES: usize = 8 * 1024 * 1024;
/// The largest collection, in bytes.
pub const MAX_COLLECTION_BYTES: usize = 512 * 1024 * 1024;
/// A larger collection is *long*: nodes send each other a reference to it, and its elements in chunks.
#[doc(hidden)]
pub const SHORT_COLLECTION_BYTES: usize = 64 * 1024;

/// A cached value: a string of at most [`MAX_VALUE_BYTES`], or a collection of at most [`MAX_COLLECTION_BYTES`].
#[derive(Clone)]
pub struct Value(Content);

#[derive(Clone)]
enum Content {
    String(Bytes),
    Shared(Shared),
}

/// As variants of [`Content`], they would make every value a word longer.
#[derive(Clone)]
enum Shared {
    Collection(Arc<Collection>),
    Paged(Arc<PagedString>),
    Lock(Arc<Bytes>),
}

/// The type of a value. Nodes exchange and store these numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ValueType {
    /// Any bytes.
    #[default]
    String = 0,
    /// Fields with values.
    Hash = 1,
    /// Distinct members.
    Set = 2,
    /// Distinct members in the order of their scores.
    SortedSet = 3,
    /// Items in the order in which they are put.
    List = 4,
    /// Entries in the order of their ids, and the consumer groups that read them.
    Stream = 5,
}

impl ValueType {
    /// All types.
    pub const ALL: &[Self] =
        &[Self::String, Self::Hash, Self::Set, Self::SortedSet, Self::List, Self::Stream];

    /// The type with this number.
    #[must_use]
    pub fn from_number(number: u64) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| *it as u64 == number)
    }

    /// What Redis's `TYPE` calls it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::List => "list",
            Self::Stream => "stream",
        }
    }
}

/// The collection exceeds [`MAX_COLLECTION_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a collection holds at most {MAX_COLLECTION_BYTES} bytes")]
pub struct CollectionTooLarge;

/// The value is longer than [`MAX_VALUE_BYTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("value of {len} bytes exceeds the limit of {MAX_VALUE_BYTES} bytes")]
pub struct ValueTooLong {
    /// Length of the refused value.
    pub len: usize,
}

impl Value {
    /// Takes the bytes as a value.
    ///
    /// # Errors
    /// When there are more than [`MAX_VALUE_BYTES`].
    pub fn new(bytes: impl Into<Bytes>) -> Result<Self, ValueTooLong> {
        let bytes = bytes.into();
        if bytes.len() > MAX_VALUE_BYTES {
            Err(ValueTooLong { len: bytes.len() })
        } else {
            Ok(Self(Content::String(bytes)))
        }
    }

    /// Its type.
    #[must_use]
    pub fn value_type(&self) -> ValueType {
        self.collection().map_or(ValueType::String, Collection::value_type)
    }

    /// The collection, unless it is a string.
    #[must_use]
    #[inline]
    pub fn collection(&self) -> Option<&Collection> {
        if let Content::Shared(Shared::Collection(collection)) = &self.0 { Some(collection) } else { None }
    }

    pub(super) fn collection_mut(&mut self) -> Option<&mut Collection> {
        let Content::Shared(Shared::Collection(collection)) = &mut self.0 else { return None };
        Some(Arc::make_mut(collection))
    }

    /// The bytes that it takes in a message.
    #[must_use]
    #[inline]
    pub fn size(&self) -> usize {
        match &self.0 {
            Content::String(bytes) => bytes.len(),
            Content::Shared(Shared::Paged(string)) => string.len(),
            Content::Shared(Shared::Lock(bytes)) => bytes.len(),
            Content::Shared(Shared::Collection(reference)) if reference.is_reference() => HEADER_BYTES,
            Content::Shared(Shared::Collection(collection)) => collection.size(),
        }
    }

    /// The collection, if it is long and has its elements.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn long(&self) -> Option<&Collection> {
        self.collection().filter(|_| self.size() > SHORT_COLLECTION_BYTES)
    }

    /// Whether it stands for a long collection, and lacks the elements.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_reference(&self) -> bool {
        self.collection().is_some_and(Collection::is_reference)
    }

    /// A reference if it is a long collection, and else a clone.
    #[doc(hidden)]
    #[must_use]
    pub fn shortened(&self) -> Self {
        self.long().map_or_else(
            || self.clone(),
            |long| Self(Content::Shared(Shared::Collection(long.reference().into()))),
        )
    }

    /// Whether it is, or stands for, a collection that exceeds one message. Older releases have none.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_oversized(&self) -> bool {
        self.collection().is_some_and(|it| it.size() > MAX_VALUE_BYTES || it.elements().len() > MAX_ELEMENTS)
    }

    /// A part of a string, sharing its buffer. Panics past its end.
    #[must_use]
    pub fn part(&self, range: std::ops::Range<usize>) -> Self {
        Self(Content::String(self.to_bytes().slice(range)))
    }

    /// The bytes of a string. A collection has none. The first call copies a long string that has come from a store.
    #[must_use]
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Content::String(bytes) => bytes,
            Content::Shared(Shared::Paged(string)) => string.joined(),
            Content::Shared(Shared::Lock(bytes)) => bytes,
            Content::Shared(Shared::Collection(_)) => &[],
        }
    }

    /// The shared buffer of a string.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        match self.0 {
            Content::String(bytes) => bytes,
            Content::Shared(Shared::Paged(string)) => string.joined().clone(),
            Content::Shared(Shared::Lock(bytes)) => Arc::unwrap_or_clone(bytes),
            Content::Shared(Shared::Collection(_)) => Bytes::new(),
        }
    }

    /// A handle on the shared buffer of a string.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        self.clone().into_bytes()
    }

    /// Whether it is a string whose buffer nothing else shares.
    #[must_use]
    pub fn is_unique(&self) -> bool {
        matches!(&self.0, Content::String(bytes) if bytes.is_unique())
    }

    /// A copy that keeps no larger buffer alive.
    #[must_use]
    pub fn detached(&self) -> Self {
        match &self.0 {
            Content::String(bytes) => Self(Content::String(Bytes::copy_from_slice(bytes))),
            Content::Shared(Shared::Paged(string)) => Self(Content::String(string.join())),
            Content::Shared(Shared::Lock(bytes)) => {
                Self(Content::String(Bytes::copy_from_slice(bytes))).into_lock()
            }
            Content::Shared(Shared::Collection(_)) => self.clone(),
        }
    }

    /// The hash that stands for the value in a [`Version`](super::Version). That of a collection covers only its size: it is
    /// always an edit, and the ballot tells it from all others.
    #[must_use]
    pub fn hash(&self) -> u64 {
        match &self.0 {
            Content::String(bytes) => Self::hash_of(bytes),
            Content::Shared(Shared::Paged(string)) => string.hash(),
            Content::Shared(Shared::Lock(bytes)) => Self::hash_of(bytes),
            Content::Shared(Shared::Collection(it)) => Self::hash_of(&(it.size() as u64).to_le_bytes()),
        }
    }

    /// The same of a value that lies elsewhere.
    #[must_use]
    pub fn hash_of(bytes: &[u8]) -> u64 {
        xxh3_64(bytes)
    }
}

impl TryFrom<Collection> for Value {
    type Error = CollectionTooLarge;

    fn try_from(collection: Collection) -> Result<Self, CollectionTooLarge> {
        let fits = collection.size() <= MAX_COLLECTION_BYTES;
        fits.then(|| Self(Content::Shared(Shared::Collection(Arc::new(collection)))))
            .ok_or(CollectionTooLarge)
    }
}

impl Default for Value {
    fn default() -> Self {
        Self(Content::String(Bytes::new()))
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match self.collection().zip(other.collection()) {
            Some((a, b)) if a.is_reference() != b.is_reference() => {
                return b.is_reference().cmp(&a.is_reference());
            }
            Some((a, b)) if !a.elements().is_empty() && a.is_clone_of(b) && a.key_expiry == b.key_expiry => {
                return Ordering::Equal;
            }
            _ => {}
        }
        let encoded = |value: &Self| value.collection().map(Collection::encode);
        let pages =
            (0..=self.string_len() / PAGE_BYTES).map(|number| (self.page(number), other.page(number)));
        let mut orders = pages.filter(|(a, b)| !std::ptr::eq(*a, *b)).map(|(a, b)| a.cmp(b));
        orders.find(|order| order.is_ne()).unwrap_or_else(|| encoded(self).cmp(&encoded(other)))
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Value({} bytes)", self.size())
    }
}
