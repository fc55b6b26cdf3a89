//! Hashes, sets, sorted sets, lists and streams.
//!
//! Each is a row of [`Element`]s. Lists and streams keep them as their commands put them. The others keep a few in order of
//! arrival, and many by the hashes of their names. A second row has the elements with a score in the order of that score.

mod difference;
mod element;
mod gaps;
mod sequence;
#[cfg(test)]
mod tests;

pub use difference::Splice;
pub use element::Element;
pub use gaps::Gap;
pub use sequence::Sequence;

use super::{UnixMillis, ValueType};
use element::{Packed, varint};
use gaps::Absent;
use prost::encoding::encode_varint;
use sequence::Spot;
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The most elements of a collection in one argument or payload, and in the releases without long collections.
pub const MAX_ELEMENTS: usize = 1 << 20;
/// So many elements stay in order of arrival, as in Redis.
const FEW: usize = if cfg!(test) { 8 } else { 128 };
/// The encoded type, key expiry and length take at most this.
pub(super) const HEADER_BYTES: usize = 12;
/// Added to the encoded type of a reference.
const REFERENCE: u64 = 32;
/// The same if all its fields expire.
const ALL_EXPIRE: u64 = 64;

/// A hash, a set, a sorted set, a list or a stream. A clone is cheap, and shares memory until one of the two changes.
#[derive(Debug, Clone)]
pub struct Collection {
    value_type: ValueType,
    elements: Sequence,
    by_score: Sequence,
    /// The key's own expiry while all fields expire: its entry then ends with the last of them, which may be sooner.
    pub(super) key_expiry: Option<UnixMillis>,
    /// Only a reference has it.
    absent: Option<Absent>,
}

impl Collection {
    /// An empty collection.
    #[must_use]
    pub fn new(value_type: ValueType) -> Self {
        Self {
            value_type,
            elements: Sequence::default(),
            by_score: Sequence::default(),
            key_expiry: None,
            absent: None,
        }
    }

    /// A collection of `elements`. Their names must differ, except in a list.
    #[must_use]
    pub fn of(value_type: ValueType, mut elements: Vec<Element<'_>>) -> Self {
        let mut collection = Self::new(value_type);
        if !matches!(value_type, ValueType::List | ValueType::Stream) && elements.len() > FEW {
            elements.sort_by_cached_key(|element| order(element.name));
        }
        collection.elements.splice(0..0, elements.iter().copied());
        let mut scored: Vec<_> = elements.iter().filter_map(|it| Some((it.score?, it.name))).collect();
        // Adding zero makes both zeros alike.
        scored.sort_unstable_by(|a, b| (a.0 + 0.0).total_cmp(&(b.0 + 0.0)).then(a.1.cmp(b.1)));
        collection
            .by_score
            .splice(0..0, scored.into_iter().map(|(score, name)| Element::scored(name, score)));
        collection
    }

    /// What the elements of a hash, set or sorted set ascend by, unless they are few.
    #[doc(hidden)]
    #[must_use]
    pub fn order(name: &[u8]) -> (u64, &[u8]) {
        order(name)
    }

    /// Its type.
    #[must_use]
    pub fn value_type(&self) -> ValueType {
        self.value_type
    }

    /// All elements, expired fields included.
    #[must_use]
    pub fn elements(&self) -> &Sequence {
        &self.elements
    }

    /// Names and scores, ascending by score and then by name.
    #[must_use]
    pub fn by_score(&self) -> &Sequence {
        &self.by_score
    }

    /// The elements that have not expired at `now`, in the order that users expect.
    pub fn live(&self, now: UnixMillis) -> impl Iterator<Item = Element<'_>> {
        let all = if self.value_type == ValueType::SortedSet { &self.by_score } else { &self.elements };
        all.iter().filter(move |element| self.is_live(element, now))
    }

    /// Whether one of its elements has not expired at `now`.
    #[must_use]
    pub fn is_live(&self, element: &Element<'_>, now: UnixMillis) -> bool {
        self.value_type != ValueType::Hash || outlives(element, now)
    }

    /// How many fields have expired at `now`. They come first in [`Collection::by_score`].
    #[must_use]
    pub fn expired(&self, now: UnixMillis) -> usize {
        if self.value_type != ValueType::Hash {
            return 0;
        }
        self.by_score.partition_point(|field| !outlives(&field, now))
    }

    /// When the last field expires, if this is a hash and all its fields do.
    pub(super) fn last_expiry(&self) -> Option<UnixMillis> {
        let last = self.by_score.len().checked_sub(1).filter(|_| self.all_expire())?;
        Some(UnixMillis(self.by_score.get(last)?.score? as u64).min(UnixMillis::MAX))
    }

    /// Whether this is a hash and all its fields expire.
    pub(super) fn all_expire(&self) -> bool {
        let all_have_scores = !self.by_score.is_empty() && self.by_score.len() == self.elements.len();
        self.absent.map_or(self.value_type == ValueType::Hash && all_have_scores, |it| it.all_expire)
    }

    /// The element of this name, expired or not. Like all methods that take a name, it is not for lists and streams.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<Element<'_>> {
        self.find(name).1
    }

    /// The field of this name, if this is a hash and the field has not expired at `now`.
    #[must_use]
    pub fn field(&self, name: &[u8], now: UnixMillis) -> Option<Element<'_>> {
        self.get(name).filter(|field| self.value_type == ValueType::Hash && outlives(field, now))
    }

    /// [`Collection::field`] of an [encoded](Collection::encode) collection, without a copy.
    #[must_use]
    pub fn encoded_field<'a>(encoded: &'a [u8], name: &[u8], now: UnixMillis) -> Option<Element<'a>> {
        let (_, _, [elements, _]) =
            parts(encoded).filter(|(value_type, ..)| *value_type == ValueType::Hash)?;
        Packed(elements).find(|field| field.name == name).filter(|field| outlives(field, now))
    }

    /// The place that an element has, or would have, in [`Collection::by_score`].
    #[must_use]
    pub fn rank(&self, name: &[u8], score: f64) -> usize {
        self.find_score(name, score).place
    }

    /// Adds an element, or replaces that of its name. Returns whether it is new.
    pub fn put(&mut self, element: Element<'_>) -> bool {
        !self.update(element.name, |_| Some(Some(element)))
    }

    /// Gives a member of a sorted set the score that `choose` makes of its present one. `None` changes nothing.
    #[doc(hidden)]
    pub fn rescore(&mut self, name: &[u8], choose: impl FnOnce(Option<f64>) -> Option<f64>) {
        self.update(name, |old| choose(old).map(|score| Some(Element::scored(name, score))));
    }

    /// Removes the element of this name. Returns whether there was one.
    pub fn remove(&mut self, name: &[u8]) -> bool {
        self.update(name, |_| Some(None))
    }

    /// Removes the elements at these places of [`Collection::by_score`].
    pub fn remove_ranks(&mut self, ranks: Range<usize>) {
        for element in self.by_score.range(ranks.clone()) {
            let (spot, found) = self.find(element.name);
            self.elements.put(spot, found.is_some(), None);
        }
        self.by_score.splice(ranks, None);
    }

    /// Moves a part of its [size](Collection::size) to new allocations. Elements, shape and memory stay the same.
    #[doc(hidden)]
    pub fn reallocate(&mut self, bytes: Range<usize>) {
        let before = self.elements.bytes();
        self.by_score.reallocate(bytes.start.saturating_sub(before)..bytes.end.saturating_sub(before));
        self.elements.reallocate(bytes);
    }

    /// Puts `items` where those at `places` of a list are.
    pub fn splice<'a>(&mut self, places: Range<usize>, items: impl IntoIterator<Item = &'a [u8]>) {
        self.elements.splice(places, items.into_iter().map(Element::named));
    }

    /// Puts `records` where those at `places` of a stream are.
    #[doc(hidden)]
    pub fn splice_elements<'a>(
        &mut self,
        places: Range<usize>,
        records: impl IntoIterator<Item = Element<'a>>,
    ) {
        self.elements.splice(places, records);
    }

    /// The places of about `count` elements from `cursor` on, and the next cursor; 0 is the first and follows the last. A walk
    /// meets every element that stays, whatever else changes.
    #[must_use]
    pub fn scan(&self, cursor: u64, count: usize) -> (Range<usize>, u64) {
        if self.is_small() {
            return (0..self.elements.len(), 0);
        }
        // Clients keep cursors in doubles.
        let position = |element: Element<'_>| order(element.name).0 >> 16;
        let start = self.elements.partition_point(|element| position(element) < cursor);
        let last =
            self.elements.get(start.saturating_add(count.saturating_sub(1))).map_or(u64::MAX, position);
        let end = self.elements.partition_point(|element| position(element) <= last);
        (start..end, self.elements.get(end).map_or(0, position))
    }

    /// Whether it has so few elements that they stay in order of arrival.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.elements.len() <= FEW
    }

    /// Whether this is a clone of `other` that has not changed.
    #[must_use]
    pub fn is_clone_of(&self, other: &Self) -> bool {
        self.elements.address() == other.elements.address()
    }

    /// At least the bytes of its encoding.
    #[must_use]
    pub fn size(&self) -> usize {
        let absent = self.absent.map_or(0, |absent| absent.bytes as usize);
        HEADER_BYTES + self.elements.bytes() + self.by_score.bytes() + absent
    }

    /// The bytes of all its allocations, that of an `Arc` around it included.
    #[must_use]
    pub fn memory(&self) -> usize {
        sequence::allocation(size_of::<Self>()) + self.elements.memory() + self.by_score.memory()
    }

    /// Its form between nodes, in snapshots and in the store. Three varints come first: the type, the key's expiry or 0, and
    /// the bytes of the first row. Both rows follow, packed. A reference has flags in its type, and the bytes of both rows.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut encoded = Vec::with_capacity(HEADER_BYTES + self.elements.bytes() + self.by_score.bytes());
        let (flags, bytes) = self.absent.map_or((0, self.elements.bytes() as u64), |absent| {
            (REFERENCE + ALL_EXPIRE * u64::from(absent.all_expire), absent.bytes.into())
        });
        let header = [self.value_type as u64 + flags, self.key_expiry.map_or(0, |at| at.0), bytes];
        header.into_iter().for_each(|number| encode_varint(number, &mut encoded));
        self.elements.pack_into(&mut encoded);
        self.by_score.pack_into(&mut encoded);
        encoded
    }

    /// The reverse of [`Collection::encode`]; `None` for other bytes. It trusts the order of the elements.
    #[must_use]
    pub fn decode(encoded: &[u8]) -> Option<Self> {
        let (value_type, key_expiry, [elements, by_score]) = parts(encoded)?;
        let (elements, by_score) = (Sequence::unpack(elements)?, Sequence::unpack(by_score)?);
        Some(Self { value_type, elements, by_score, key_expiry, absent: None })
    }

    /// The same for bytes from a node, which may be a reference.
    #[doc(hidden)]
    #[must_use]
    pub fn decode_sent(mut encoded: &[u8]) -> Option<Self> {
        let flags = u64::from(*encoded.first()?) & (REFERENCE | ALL_EXPIRE);
        if flags == 0 {
            return Self::decode(encoded);
        }
        let (value_type, key_expiry, bytes) = header(&mut encoded, flags)?;
        let absent = Absent { bytes: bytes.try_into().ok()?, all_expire: flags & ALL_EXPIRE != 0 };
        Some(Self { key_expiry, absent: Some(absent), ..Self::new(value_type) })
    }

    /// Where the element of this name is or belongs, and that element.
    fn find(&self, name: &[u8]) -> (Spot, Option<Element<'_>>) {
        if self.is_small() {
            let found = self.elements.find(&|element| element.name == name);
            return found.map_or((self.elements.len().into(), None), |(spot, it)| (spot, Some(it)));
        }
        let wanted = order(name);
        let (end, last) =
            self.elements.seek(|keys| Some(keys.hash.cmp(&wanted.0)), |it| order(it.name) <= wanted);
        last.filter(|(_, element)| element.name == name).map_or((end, None), |(spot, it)| (spot, Some(it)))
    }

    /// Where an element is or belongs in [`Collection::by_score`].
    fn find_score(&self, name: &[u8], score: f64) -> Spot {
        let is_before =
            |it: Element<'_>| it.score < Some(score) || (it.score == Some(score) && it.name < name);
        self.by_score.seek(|keys| keys.score.partial_cmp(&score), is_before).0
    }

    /// Replaces or removes the element of this name, if `choose` says so for its score. Returns whether there was one.
    fn update<'a>(
        &mut self,
        name: &[u8],
        choose: impl FnOnce(Option<f64>) -> Option<Option<Element<'a>>>,
    ) -> bool {
        let (spot, old) = self.find(name);
        let (existed, old_score) = (old.is_some(), old.and_then(|old| old.score));
        let Some(new) = choose(old_score).filter(|new| *new != old) else { return existed };
        if let Some(score) = old_score {
            self.by_score.put(self.find_score(name, score), true, None);
        }
        if let Some(score) = new.and_then(|new| new.score) {
            self.by_score.put(self.find_score(name, score), false, Some(Element::scored(name, score)));
        }
        self.elements.put(spot, existed, new);
        if !existed && self.elements.len() == FEW + 1 {
            *self = Self::of(self.value_type, self.elements.iter().collect());
        }
        existed
    }
}

/// The hash makes cursors numbers. Names that collide cost no more than others.
fn order(name: &[u8]) -> (u64, &[u8]) {
    (xxh3_64(name), name)
}

fn outlives(field: &Element<'_>, now: UnixMillis) -> bool {
    field.score.is_none_or(|expires_at| expires_at > now.0 as f64)
}

/// The type, the key's expiry, and both rows.
type Parts<'a> = (ValueType, Option<UnixMillis>, [&'a [u8]; 2]);

fn parts(mut encoded: &[u8]) -> Option<Parts<'_>> {
    let (value_type, key_expiry, len) = header(&mut encoded, 0)?;
    Some((value_type, key_expiry, encoded.split_at_checked(len)?.into()))
}

/// Takes the three numbers off the front. The type has these `flags`.
fn header(encoded: &mut &[u8], flags: u64) -> Option<(ValueType, Option<UnixMillis>, usize)> {
    let value_type =
        ValueType::from_number(varint(encoded)? ^ flags).filter(|it| *it != ValueType::String)?;
    let key_expiry = Some(UnixMillis(varint(encoded)?).min(UnixMillis::MAX)).filter(|at| at.0 != 0);
    Some((value_type, key_expiry, varint(encoded)? as usize))
}
