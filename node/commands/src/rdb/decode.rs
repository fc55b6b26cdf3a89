//! Reads a value in any of its encodings.

use super::{
    Decoded, RdbError, Unsupported,
    elements::{Elements, validated},
    input::{Input, Result},
    instant, kind,
    packed::{Entries, Packing},
    skip, stream,
};
use shoal_proto::types::{Value, ValueType};
use std::str::FromStr;

/// Reads a value to its end, even one that Shoal cannot hold. A hash keeps its expired fields.
pub(super) fn value(input: &mut Input<'_>, kind: u8) -> Result<Decoded> {
    if kind > kind::VALKEY_EXPIRING_HASH && input.is_valkey {
        return Err(RdbError::Unknown(kind));
    }
    if kind == kind::STRING {
        let string = Value::new(input.string()?).ok();
        return Ok(string.filter(|_| !input.is_skipping()).ok_or(Unsupported::TooLarge));
    }
    if let Some(place) = kind::STREAMS.iter().position(|stream| *stream == kind) {
        return stream::decode(input, place + 1);
    }
    let Some((value_type, packing)) = layout(kind) else { return skip::value(input, kind).map(Err) };
    let mut decoder = Decoder { kind, value_type, earliest: 0, elements: Elements::within(input.bounds) };
    if matches!(kind, kind::EXPIRING_HASH | kind::EXPIRING_HASH_LISTPACK) {
        decoder.earliest = input.millis()?;
    }
    match (kind, packing) {
        (_, None) => input.each(|input| decoder.plain(input)),
        (kind::LIST_ZIPLISTS, Some(packing)) => input.each(|input| decoder.packed(input, packing)),
        (kind::LIST_LISTPACKS, Some(packing)) => input.each(|input| match input.number()? {
            1 => decoder.plain(input),
            2 => decoder.packed(input, packing),
            _ => Err(RdbError::Damaged("node of a list")),
        }),
        (_, Some(packing)) => decoder.packed(input, packing),
    }?;
    if input.is_skipping() || decoder.elements.is_too_large() {
        return Ok(Err(Unsupported::TooLarge));
    }
    validated(value_type, decoder.elements.iter().collect())
}

/// The type of a collection in this encoding, and how its elements are packed.
fn layout(kind: u8) -> Option<(ValueType, Option<Packing>)> {
    use Packing::{Intset, Listpack, Ziplist, Zipmap};
    use ValueType::{Hash, List, Set, SortedSet};
    Some(match kind {
        kind::HASH | kind::EXPIRING_HASH | kind::VALKEY_EXPIRING_HASH => (Hash, None),
        kind::HASH_ZIPMAP => (Hash, Some(Zipmap)),
        kind::HASH_ZIPLIST => (Hash, Some(Ziplist)),
        kind::HASH_LISTPACK | kind::EXPIRING_HASH_LISTPACK | kind::CANDIDATE_EXPIRING_HASH_LISTPACK => {
            (Hash, Some(Listpack))
        }
        kind::LIST => (List, None),
        kind::LIST_ZIPLIST | kind::LIST_ZIPLISTS => (List, Some(Ziplist)),
        kind::LIST_LISTPACKS => (List, Some(Listpack)),
        kind::SET => (Set, None),
        kind::SET_INTSET => (Set, Some(Intset)),
        kind::SET_LISTPACK => (Set, Some(Listpack)),
        kind::SORTED_SET | kind::SORTED_SET_DECIMAL => (SortedSet, None),
        kind::SORTED_SET_ZIPLIST => (SortedSet, Some(Ziplist)),
        kind::SORTED_SET_LISTPACK => (SortedSet, Some(Listpack)),
        _ => return None,
    })
}

struct Decoder {
    kind: u8,
    value_type: ValueType,
    /// When the first field expires. Redis counts the others from there, and its release candidates from 0.
    earliest: i64,
    elements: Elements,
}

impl Decoder {
    /// Reads one element.
    fn plain(&mut self, input: &mut Input<'_>) -> Result {
        let delay = match self.kind {
            kind::EXPIRING_HASH => input.number()?.checked_sub(1),
            kind::CANDIDATE_EXPIRING_HASH if !input.is_valkey => Some(input.number()?).filter(|at| *at != 0),
            _ => None,
        };
        let name = input.string()?;
        let value = if self.value_type == ValueType::Hash { input.string()? } else { Vec::new() };
        let score = match self.kind {
            kind::SORTED_SET => Some(f64::from_le_bytes(input.array()?)),
            kind::SORTED_SET_DECIMAL => decimal_score(input)?,
            kind::VALKEY_EXPIRING_HASH if input.is_valkey => {
                Some(input.millis()?).filter(|at| *at != -1).map(expiry)
            }
            _ => delay.map(|delay| expiry(self.earliest.saturating_add_unsigned(delay))),
        };
        self.elements.push(&name, &value, score);
        Ok(())
    }

    /// Reads a string of elements.
    fn packed(&mut self, input: &mut Input<'_>, packing: Packing) -> Result {
        let bytes = input.string()?;
        if input.is_skipping() {
            return Ok(());
        }
        let unpacked = Entries::new(packing, &bytes).and_then(|entries| self.unpack(entries));
        unpacked.ok_or(RdbError::Damaged("packed collection"))
    }

    fn unpack(&mut self, mut entries: Entries<'_>) -> Option<()> {
        while !entries.is_empty() && !self.elements.is_too_large() {
            let name = entries.entry()?;
            let value =
                if self.value_type == ValueType::Hash { entries.entry()? } else { Default::default() };
            let score = match (self.value_type, self.kind) {
                (ValueType::SortedSet, _) => Some(parse(&entries.entry()?)?),
                (_, kind::EXPIRING_HASH_LISTPACK | kind::CANDIDATE_EXPIRING_HASH_LISTPACK) => {
                    Some(parse::<i64>(&entries.entry()?)?).filter(|at| *at != 0).map(expiry)
                }
                _ => None,
            };
            self.elements.push(&name, &value, score);
        }
        Some(())
    }
}

fn decimal_score(input: &mut Input<'_>) -> Result<Option<f64>> {
    Ok(match input.byte()? {
        253 => None,
        254 => Some(f64::INFINITY),
        255 => Some(f64::NEG_INFINITY),
        len => parse(&input.bytes(len.into())?),
    })
}

fn expiry(unix_millis: i64) -> f64 {
    instant(unix_millis).0 as f64
}

pub(super) fn parse<T: FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}
