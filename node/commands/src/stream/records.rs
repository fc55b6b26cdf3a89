//! A stream as a collection: one row of records in the order of their names. So owners store, patch and repair it as any other.
//!
//! | Name | Value |
//! |---|---|
//! | 0 | the [`Head`] |
//! | 1, id | the fields and values of an entry |
//! | 2, group | a [`Group`] |
//! | 3, group, consumer | a [`Consumer`] |
//! | 4, group, id | a [`Delivery`] that is not acknowledged |
//! | 5, group, consumer, id | none: it lists the same by consumer |
//!
//! A name that another part follows has its length in front. Lengths and numbers are varints, and ids take 16 bytes.

use super::Id;
use prost::encoding::{decode_varint, encode_varint};
use shoal_proto::types::{Collection, Element, ValueType};
use std::ops::{Range, RangeInclusive};

const HEAD: u8 = 0;
const ENTRY: u8 = 1;
const GROUP: u8 = 2;
const CONSUMER: u8 = 3;
const PENDING: u8 = 4;
const OWNED: u8 = 5;

/// Entries, and the consumer groups that read them. A clone is cheap.
#[derive(Debug, Clone)]
pub(crate) struct Stream(pub(crate) Collection);

/// What a stream remembers even without entries.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Head {
    pub(crate) last: Id,
    /// The greatest id that `XDEL` has removed.
    pub(crate) max_deleted: Id,
    /// Entries since the stream began.
    pub(crate) added: u64,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    pub(crate) id: Id,
    packed: &'a [u8],
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Group {
    pub(crate) last_delivered: Id,
    /// How many entries the stream had added up to that one, if that is known.
    pub(crate) read: Option<u64>,
}

/// Its times are Unix milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Consumer {
    /// When it last asked.
    pub(crate) seen: u64,
    /// When it last got an entry.
    pub(crate) active: Option<u64>,
}

/// An entry that a consumer has got and not acknowledged.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Delivery<'a> {
    pub(crate) id: Id,
    pub(crate) consumer: &'a [u8],
    /// The Unix millisecond of the last delivery.
    pub(crate) at: u64,
    pub(crate) count: u64,
}

impl<'a> Entry<'a> {
    /// Each field, followed by its value.
    pub(crate) fn words(self) -> impl Iterator<Item = &'a [u8]> {
        let mut unread = Unread(self.packed);
        std::iter::from_fn(move || unread.counted())
    }

    pub(crate) fn bytes(self) -> usize {
        self.packed.len()
    }
}

impl Default for Stream {
    fn default() -> Self {
        let mut stream = Self(Collection::new(ValueType::Stream));
        stream.set_head(Head::default());
        stream
    }
}

/// Entries.
impl Stream {
    pub(crate) fn head(&self) -> Head {
        self.get(&[HEAD]).and_then(read_head).unwrap_or_default()
    }

    pub(crate) fn set_head(&mut self, Head { last, max_deleted, added }: Head) {
        self.put(&[HEAD], &Packed::default().id(last).id(max_deleted).number(added).0);
    }

    pub(crate) fn len(&self) -> usize {
        self.below(&[ENTRY]).len()
    }

    /// The places of the entries with these ids.
    pub(crate) fn places(&self, ids: RangeInclusive<Id>) -> Range<usize> {
        self.between(name(ENTRY, []), ids)
    }

    pub(crate) fn entries(&self, places: Range<usize>) -> impl Iterator<Item = Entry<'_>> {
        self.0.elements().range(places).filter_map(|it| Some(Entry { id: last_id(it)?, packed: it.value }))
    }

    pub(super) fn entry(&self, id: Id) -> Option<Entry<'_>> {
        self.get(&name(ENTRY, []).id(id).0).map(|packed| Entry { id, packed })
    }

    pub(crate) fn first_entry(&self) -> Option<Entry<'_>> {
        self.entries(self.below(&[ENTRY])).next()
    }

    pub(crate) fn last_entry(&self) -> Option<Entry<'_>> {
        let last = self.below(&[ENTRY]).next_back()?;
        self.entries(last..last + 1).next()
    }

    /// Adds entries whose ids ascend, and exceed those of all others.
    pub(crate) fn append<W: AsRef<[u8]>>(
        &mut self,
        entries: impl IntoIterator<Item = (Id, impl IntoIterator<Item = W>)>,
    ) {
        let pack = |packed: Packed, word: W| packed.counted(word.as_ref());
        let records = entries
            .into_iter()
            .map(|(id, words)| (name(ENTRY, []).id(id).0, words.into_iter().fold(Packed::default(), pack).0));
        let (records, end) = (Vec::from_iter(records), self.below(&[ENTRY]).end);
        self.0.splice_elements(
            end..end,
            records.iter().map(|(name, value)| Element { name, value, score: None }),
        );
    }

    pub(super) fn remove_places(&mut self, places: Range<usize>) {
        self.0.splice_elements(places, None);
    }
}

/// Consumer groups.
impl Stream {
    pub(crate) fn groups(&self) -> impl Iterator<Item = (&[u8], Group)> {
        let records = self.0.elements().range(self.below(&[GROUP]));
        records.filter_map(|it| Some((it.name.get(1..)?, read_group(it.value)?)))
    }

    pub(super) fn group(&self, group: &[u8]) -> Option<Group> {
        self.get(&name(GROUP, []).rest(group).0).and_then(read_group)
    }

    pub(crate) fn set_group(&mut self, group: &[u8], Group { last_delivered, read }: Group) {
        self.put(&name(GROUP, []).rest(group).0, &Packed::default().id(last_delivered).optional(read).0);
    }

    /// Returns whether there was such a group.
    pub(super) fn remove_group(&mut self, group: &[u8]) -> bool {
        for kind in [CONSUMER, PENDING, OWNED] {
            self.remove_places(self.below(&name(kind, [group]).0));
        }
        self.remove(&name(GROUP, []).rest(group).0)
    }

    pub(crate) fn consumers(&self, group: &[u8]) -> impl Iterator<Item = (&[u8], Consumer)> {
        let prefix = name(CONSUMER, [group]).0;
        let records = self.0.elements().range(self.below(&prefix));
        records.filter_map(move |it| Some((it.name.get(prefix.len()..)?, read_consumer(it.value)?)))
    }

    pub(crate) fn consumer(&self, group: &[u8], consumer: &[u8]) -> Option<Consumer> {
        self.get(&name(CONSUMER, [group]).rest(consumer).0).and_then(read_consumer)
    }

    pub(crate) fn set_consumer(
        &mut self,
        group: &[u8],
        consumer: &[u8],
        Consumer { seen, active }: Consumer,
    ) {
        self.put(
            &name(CONSUMER, [group]).rest(consumer).0,
            &Packed::default().number(seen).optional(active).0,
        );
    }

    /// Its deliveries end with it. Returns whether there was such a consumer.
    pub(super) fn remove_consumer(&mut self, group: &[u8], consumer: &[u8]) -> bool {
        for delivery in self.clone().pending(group, Some(consumer), Id::ALL) {
            self.acknowledge(group, delivery.id);
        }
        self.remove(&name(CONSUMER, [group]).rest(consumer).0)
    }

    /// The deliveries of a group with these ids, or of one of its consumers.
    pub(crate) fn pending<'a>(
        &'a self,
        group: &'a [u8],
        consumer: Option<&[u8]>,
        ids: RangeInclusive<Id>,
    ) -> impl Iterator<Item = Delivery<'a>> + use<'a> {
        self.0.elements().range(self.between(pending_name(group, consumer), ids)).filter_map(move |it| {
            if it.value.is_empty() {
                self.delivery(group, last_id(it)?)
            } else {
                read_delivery(last_id(it)?, it.value)
            }
        })
    }

    pub(crate) fn count_pending(&self, group: &[u8], consumer: Option<&[u8]>) -> usize {
        self.below(&pending_name(group, consumer).0).len()
    }

    pub(super) fn last_pending(&self, group: &[u8]) -> Option<Id> {
        last_id(self.0.elements().get(self.below(&name(PENDING, [group]).0).next_back()?)?)
    }

    pub(super) fn delivery(&self, group: &[u8], id: Id) -> Option<Delivery<'_>> {
        read_delivery(id, self.get(&name(PENDING, [group]).id(id).0)?)
    }

    /// Notes a delivery, in place of an earlier one of its entry.
    pub(crate) fn deliver(&mut self, group: &[u8], Delivery { id, consumer, at, count }: Delivery<'_>) {
        if self.delivery(group, id).is_some_and(|earlier| earlier.consumer != consumer) {
            self.acknowledge(group, id);
        }
        self.put(
            &name(PENDING, [group]).id(id).0,
            &Packed::default().number(at).number(count).rest(consumer).0,
        );
        self.put(&name(OWNED, [group, consumer]).id(id).0, &[]);
    }

    /// Returns whether the entry was pending.
    pub(super) fn acknowledge(&mut self, group: &[u8], id: Id) -> bool {
        let Some(owned) = self.delivery(group, id).map(|it| name(OWNED, [group, it.consumer]).id(id)) else {
            return false;
        };
        self.remove(&owned.0);
        self.remove(&name(PENDING, [group]).id(id).0)
    }
}

/// Records.
impl Stream {
    /// Whether records from elsewhere keep the rules of a stream.
    pub(crate) fn is_valid(&self) -> bool {
        let records = self.0.elements();
        let count = |kind| self.below(&[kind]).len();
        records.iter().map(|it| it.name).is_sorted_by(|before, after| before < after)
            && self.0.by_score().is_empty()
            && count(HEAD) == 1
            && count(PENDING) == count(OWNED)
            && self.last_entry().is_none_or(|last| last.id <= self.head().last)
            && records.iter().all(|record| record.score.is_none() && self.check(record) == Some(true))
    }

    /// This valid stream with further records that nobody has checked, if it stays valid.
    pub(crate) fn with_records(mut self, records: &[Element<'_>]) -> Option<Self> {
        for record in records {
            self.get(record.name).is_none().then(|| self.put(record.name, record.value))?;
        }
        let is_valid = self.below(&[PENDING]).len() == self.below(&[OWNED]).len()
            && self.last_entry().is_none_or(|last| last.id <= self.head().last)
            && records.iter().all(|record| self.check(*record) == Some(true));
        is_valid.then_some(self)
    }

    /// The records of a stream, each pending one with the record that lists it by consumer.
    pub(crate) fn records_in_pairs(
        stream: &Collection,
    ) -> impl Iterator<Item = (Element<'_>, Option<Element<'_>>)> {
        let records = stream.elements();
        let owned = |pending: Element<'_>| {
            let mut rest = Unread(pending.name.strip_prefix(&[PENDING])?);
            let (group, id) = (rest.counted()?, rest.id()?);
            let owned = name(OWNED, [group, read_delivery(id, pending.value)?.consumer]).id(id).0;
            records.get(records.partition_point(|it| it.name < &owned[..]))
        };
        records
            .iter()
            .take_while(|it| it.name.first() != Some(&OWNED))
            .map(move |record| (record, owned(record)))
    }

    fn check(&self, record: Element<'_>) -> Option<bool> {
        let (kind, rest) = record.name.split_first()?;
        let (mut rest, mut value) = (Unread(rest), Unread(record.value));
        Some(match *kind {
            HEAD => rest.0.is_empty() && read_head(value.0).is_some(),
            ENTRY => {
                let words = std::iter::from_fn(|| value.counted()).count();
                rest.id()? > Id::ZERO && rest.0.is_empty() && words > 0 && words % 2 == 0
            }
            GROUP => read_group(value.0).is_some(),
            CONSUMER => self.group(rest.counted()?).and(read_consumer(value.0)).is_some(),
            PENDING => {
                let (group, id) = (rest.counted()?, rest.id()?);
                let consumer = read_delivery(id, value.0)?.consumer;
                self.consumer(group, consumer)?;
                rest.0.is_empty() && self.get(&name(OWNED, [group, consumer]).id(id).0).is_some()
            }
            OWNED => value.0.is_empty(),
            _ => false,
        })
    }

    /// The place of the record of this name, or the empty range where it belongs.
    fn find(&self, name: &[u8]) -> (Range<usize>, Option<&[u8]>) {
        let place = self.0.elements().partition_point(|it| it.name < name);
        let value = self.0.elements().get(place).filter(|it| it.name == name).map(|it| it.value);
        (place..place + usize::from(value.is_some()), value)
    }

    fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.find(name).1
    }

    fn put(&mut self, name: &[u8], value: &[u8]) {
        let (places, old) = self.find(name);
        if old != Some(value) {
            self.0.splice_elements(places, [Element { name, value, score: None }]);
        }
    }

    fn remove(&mut self, name: &[u8]) -> bool {
        let places = self.find(name).0;
        self.remove_places(places.clone());
        !places.is_empty()
    }

    /// The places of the records whose names begin with `prefix`.
    fn below(&self, prefix: &[u8]) -> Range<usize> {
        let records = self.0.elements();
        records.partition_point(|it| it.name < prefix)
            ..records.partition_point(|it| it.name < prefix || it.name.starts_with(prefix))
    }

    /// The places of the records whose names are `prefix` and one of `ids`.
    fn between(&self, prefix: Packed, ids: RangeInclusive<Id>) -> Range<usize> {
        let (first, last) = (prefix.clone().id(*ids.start()).0, prefix.id(*ids.end()).0);
        let start = self.0.elements().partition_point(|it| it.name < &first[..]);
        start..start.max(self.0.elements().partition_point(|it| it.name <= &last[..]))
    }
}

fn name<const N: usize>(kind: u8, parts: [&[u8]; N]) -> Packed {
    parts.into_iter().fold(Packed::default().rest(&[kind]), Packed::counted)
}

fn pending_name(group: &[u8], consumer: Option<&[u8]>) -> Packed {
    consumer.map_or_else(|| name(PENDING, [group]), |consumer| name(OWNED, [group, consumer]))
}

fn last_id(record: Element<'_>) -> Option<Id> {
    record.name.last_chunk().copied().map(Id::from_bytes)
}

fn read_head(value: &[u8]) -> Option<Head> {
    let mut value = Unread(value);
    Some(Head { last: value.id()?, max_deleted: value.id()?, added: value.number()? })
}

fn read_group(value: &[u8]) -> Option<Group> {
    let mut value = Unread(value);
    Some(Group { last_delivered: value.id()?, read: value.number()?.checked_sub(1) })
}

fn read_consumer(value: &[u8]) -> Option<Consumer> {
    let mut value = Unread(value);
    Some(Consumer { seen: value.number()?, active: value.number()?.checked_sub(1) })
}

fn read_delivery(id: Id, value: &[u8]) -> Option<Delivery<'_>> {
    let mut value = Unread(value);
    Some(Delivery { id, at: value.number()?, count: value.number()?, consumer: value.0 })
}

/// A name or a value while it is written.
#[derive(Clone)]
struct Packed(Vec<u8>);

impl Default for Packed {
    fn default() -> Self {
        Self(Vec::with_capacity(64))
    }
}

impl Packed {
    fn rest(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    fn number(mut self, number: u64) -> Self {
        encode_varint(number, &mut self.0);
        self
    }

    /// 0 stands for none.
    fn optional(self, number: Option<u64>) -> Self {
        self.number(number.map_or(0, |number| number.saturating_add(1)))
    }

    fn counted(self, bytes: &[u8]) -> Self {
        self.number(bytes.len() as u64).rest(bytes)
    }

    fn id(self, id: Id) -> Self {
        self.rest(&id.to_bytes())
    }
}

/// The rest of a name or a value while it is read.
struct Unread<'a>(&'a [u8]);

impl<'a> Unread<'a> {
    fn number(&mut self) -> Option<u64> {
        if self.0.is_empty() { None } else { decode_varint(&mut self.0).ok() }
    }

    fn counted(&mut self) -> Option<&'a [u8]> {
        let len = self.number()?.try_into().ok()?;
        self.0.split_off(..len)
    }

    fn id(&mut self) -> Option<Id> {
        self.0.split_off(..16)?.try_into().ok().map(Id::from_bytes)
    }
}
