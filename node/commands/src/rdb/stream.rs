//! Streams in RDB: listpacks of entries, counters, and consumer groups. Each revision adds to the one before.
//!
//! A listpack begins with its counts of live and of deleted entries, and with the fields that its entries may share. An entry has
//! flags, its distance from the id of the listpack, its fields unless it shares them, its values, and its own length.

use super::{
    Decoded, RdbError, Unsupported,
    decode::parse,
    elements::validated_stream,
    encode::{number, string},
    input::{Input, Result},
    packed::{Entries, Listpack, Packing},
};
use crate::stream::{Consumer, Delivery, Entry, Group, Head, Id, Stream};
use std::collections::BTreeMap;

/// The first revision with counts of added and read entries, with active times, with idempotent producers, and with pending
/// entries that no consumer has.
const COUNTERS: usize = 2;
pub(super) const ACTIVE_TIMES: usize = 3;
const PRODUCERS: usize = 4;
const RELEASED: usize = 5;

const IS_DELETED: i64 = 1;
const SHARES_FIELDS: i64 = 2;
/// A listpack ends at either bound, as in Redis.
const PACK_ENTRIES: usize = 100;
const PACK_BYTES: usize = 4096;

const DAMAGED: RdbError = RdbError::Damaged("stream");

struct Decoder {
    stream: Stream,
    revision: usize,
}

/// Reads a stream to its end, even one that is too large. It drops what Redis keeps of idempotent producers.
pub(super) fn decode(input: &mut Input<'_>, revision: usize) -> Result<Decoded> {
    let mut decoder = Decoder { stream: Stream::default(), revision };
    input.each(|input| {
        let (base, packed) = (input.string()?, input.string()?);
        if decoder.is_skipping(input) {
            Ok(())
        } else {
            decoder.entries(&base, &packed, input.bounds.bytes).ok_or(DAMAGED)
        }
    })?;
    let (len, last) = (input.number()?, read_id(input)?);
    let mut head = Head { last, max_deleted: Id::ZERO, added: len };
    if revision >= COUNTERS {
        (_, head.max_deleted, head.added) = (read_id(input)?, read_id(input)?, input.number()?);
    }
    decoder.stream.set_head(head);
    input.each(|input| decoder.group(input))?;
    if revision >= PRODUCERS {
        // Two settings, the ids that each producer has used, and two counters.
        input.skip_numbers(2)?;
        input.each(|producer| {
            producer.string()?;
            producer.each(|id| id.string().and_then(|_| id.skip_numbers(2)))
        })?;
        input.skip_numbers(2)?;
    }
    if decoder.is_skipping(input) {
        Ok(Err(Unsupported::TooLarge))
    } else {
        validated_stream(decoder.stream.0)
    }
}

impl Decoder {
    fn is_skipping(&self, input: &Input<'_>) -> bool {
        input.is_skipping() || self.stream.0.size() > input.bounds.bytes
    }

    fn entries(&mut self, base: &[u8], packed: &[u8], most_bytes: usize) -> Option<()> {
        let (base, mut pack) =
            (Id::from_bytes(base.try_into().ok()?), Entries::new(Packing::Listpack, packed)?);
        let integer = |pack: &mut Entries<'_>| parse::<i64>(&pack.entry()?);
        let (_live, _deleted, fields) = (integer(&mut pack)?, integer(&mut pack)?, integer(&mut pack)?);
        let shared: Vec<_> = (0..fields).map(|_| pack.entry()).collect::<Option<_>>()?;
        integer(&mut pack)?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        // Shared fields could make a short listpack stand for gigabytes.
        while !pack.is_empty() && bytes <= most_bytes {
            let (flags, millis, sequence) = (integer(&mut pack)?, integer(&mut pack)?, integer(&mut pack)?);
            let id = Id::new(
                base.millis().wrapping_add_signed(millis),
                base.sequence().wrapping_add_signed(sequence),
            );
            let pairs: Option<Vec<_>> = match flags & SHARES_FIELDS {
                0 => (0..integer(&mut pack)?).map(|_| Some([pack.entry()?, pack.entry()?])).collect(),
                _ => shared.iter().map(|field| Some([field.clone(), pack.entry()?])).collect(),
            };
            let (words, _own_length) = (pairs?.into_flattened(), integer(&mut pack)?);
            if flags & IS_DELETED == 0 {
                bytes += words.iter().map(|word| 1 + word.len()).sum::<usize>();
                entries.push((id, words));
            }
        }
        // Records out of order could not be found again.
        let last = self.stream.last_entry().map(|entry| entry.id);
        let ascends = last.into_iter().chain(entries.iter().map(|(id, _)| *id)).is_sorted_by(|a, b| a < b);
        ascends.then(|| self.stream.append(entries))
    }

    fn group(&mut self, input: &mut Input<'_>) -> Result {
        let (name, last_delivered) = (input.string()?, read_id(input)?);
        let read = match self.revision {
            COUNTERS.. => Some(input.number()?).filter(|read| read.cast_signed() >= 0),
            _ => self.stream.counts().added_through(last_delivered),
        };
        let mut unowned = BTreeMap::new();
        input.each(|input| {
            let (id, at, count) =
                (Id::from_bytes(input.array()?), input.millis()?.max(0).cast_unsigned(), input.number()?);
            // So many could not be stored anyway.
            if unowned.len() < input.bounds.bytes / size_of::<Id>() {
                unowned.insert(id, Delivery { id, consumer: b"", at, count });
            }
            Ok(())
        })?;
        if !self.is_skipping(input) {
            self.stream.set_group(&name, Group { last_delivered, read });
        }
        input.each(|input| {
            let (consumer, seen) = (input.string()?, input.millis()?);
            let active = if self.revision >= ACTIVE_TIMES { input.millis()? } else { seen };
            let times = Consumer { seen: seen.max(0).cast_unsigned(), active: active.try_into().ok() };
            if !self.is_skipping(input) {
                self.stream.set_consumer(&name, &consumer, times);
            }
            self.deliveries(input, [&name, &consumer], &mut unowned)
        })?;
        if self.revision >= RELEASED {
            // `XNACK` has released them. A consumer without a name holds them for whoever claims them.
            if !unowned.is_empty() && self.stream.consumer(&name, b"").is_none() {
                self.stream.set_consumer(&name, b"", Consumer { seen: 0, active: None });
            }
            self.deliveries(input, [&name, b""], &mut unowned)?;
        }
        if unowned.is_empty() || self.is_skipping(input) { Ok(()) } else { Err(DAMAGED) }
    }

    /// Reads the ids of the pending entries of one consumer.
    fn deliveries(
        &mut self,
        input: &mut Input<'_>,
        [group, consumer]: [&[u8]; 2],
        unowned: &mut BTreeMap<Id, Delivery<'static>>,
    ) -> Result {
        input.each(|input| {
            let id = Id::from_bytes(input.array()?);
            if !self.is_skipping(input) {
                self.stream.deliver(group, Delivery { consumer, ..unowned.remove(&id).ok_or(DAMAGED)? });
            }
            Ok(())
        })
    }
}

fn read_id(input: &mut Input<'_>) -> Result<Id> {
    Ok(Id::new(input.number()?, input.number()?))
}

/// Appends a stream in the first revision or in that with active times.
pub(super) fn encode(out: &mut Vec<u8>, stream: &Stream, revision: usize) {
    let packs = packs(stream);
    number(out, packs.len() as u64);
    for entries in &packs {
        string(out, &entries[0].id.to_bytes());
        string(out, &listpack(entries, revision < COUNTERS));
    }
    let head = stream.head();
    number(out, stream.len() as u64);
    write_id(out, head.last);
    if revision >= COUNTERS {
        write_id(out, stream.first_entry().map_or(Id::ZERO, |entry| entry.id));
        write_id(out, head.max_deleted);
        number(out, head.added);
    }
    number(out, stream.groups().count() as u64);
    stream.groups().for_each(|group| write_group(out, stream, group, revision));
}

/// The entries of each listpack.
fn packs(stream: &Stream) -> Vec<Vec<Entry<'_>>> {
    let (mut packs, mut bytes) = (Vec::<Vec<_>>::new(), 0);
    for entry in stream.entries(stream.places(Id::ALL)) {
        match packs.last_mut() {
            Some(pack) if pack.len() < PACK_ENTRIES && bytes < PACK_BYTES => pack.push(entry),
            _ => {
                packs.push(vec![entry]);
                bytes = 0;
            }
        }
        bytes += entry.bytes();
    }
    packs
}

/// Its entries share the fields of the first where they can.
fn listpack(entries: &[Entry<'_>], is_portable: bool) -> Vec<u8> {
    let (first, mut pack) = (entries[0], Listpack::new(is_portable));
    let shared = Vec::from_iter(first.words().step_by(2));
    [entries.len(), 0, shared.len()].into_iter().for_each(|count| pack.integer(count as i64));
    shared.iter().for_each(|field| pack.string(field));
    pack.integer(0);
    for entry in entries {
        let (shares_fields, start) = (entry.words().step_by(2).eq(shared.iter().copied()), pack.len());
        pack.integer(if shares_fields { SHARES_FIELDS } else { 0 });
        pack.integer(entry.id.millis().wrapping_sub(first.id.millis()).cast_signed());
        pack.integer(entry.id.sequence().wrapping_sub(first.id.sequence()).cast_signed());
        if shares_fields {
            entry.words().skip(1).step_by(2).for_each(|value| pack.string(value));
        } else {
            pack.integer(entry.words().count() as i64 / 2);
            entry.words().for_each(|word| pack.string(word));
        }
        pack.integer((pack.len() - start) as i64);
    }
    pack.finish()
}

fn write_group(out: &mut Vec<u8>, stream: &Stream, (name, group): (&[u8], Group), revision: usize) {
    string(out, name);
    write_id(out, group.last_delivered);
    if revision >= COUNTERS {
        number(out, group.read.unwrap_or(u64::MAX));
    }
    number(out, stream.count_pending(name, None) as u64);
    for Delivery { id, at, count, .. } in stream.pending(name, None, Id::ALL) {
        out.extend(id.to_bytes().into_iter().chain(at.to_le_bytes()));
        number(out, count);
    }
    number(out, stream.consumers(name).count() as u64);
    for (consumer, Consumer { seen, active }) in stream.consumers(name) {
        string(out, consumer);
        out.extend(seen.to_le_bytes());
        if revision >= ACTIVE_TIMES {
            out.extend(active.unwrap_or(u64::MAX).to_le_bytes());
        }
        number(out, stream.count_pending(name, Some(consumer)) as u64);
        out.extend(stream.pending(name, Some(consumer), Id::ALL).flat_map(|delivery| delivery.id.to_bytes()));
    }
}

fn write_id(out: &mut Vec<u8>, id: Id) {
    number(out, id.millis());
    number(out, id.sequence());
}
