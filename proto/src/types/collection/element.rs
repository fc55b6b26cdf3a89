//! One element of a collection, and how elements are packed into bytes.
//!
//! ```text
//! name length * 4 + 2 if it has a value + 1 if it has a score | name | value length, value | score
//! ```
//!
//! Lengths and the score are varints.

use super::order;
use prost::encoding::{decode_varint, encode_varint};

const HAS_VALUE: u64 = 2;
const HAS_SCORE: u64 = 1;
const FLAG_BITS: u32 = 2;

/// A field of a hash, a member of a set or a sorted set, or an item of a list.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Element<'a> {
    /// The field, member or item.
    pub name: &'a [u8],
    /// The value of a field.
    pub value: &'a [u8],
    /// The score of a member of a sorted set, or the Unix millisecond at which a field expires.
    pub score: Option<f64>,
}

impl<'a> Element<'a> {
    /// A member of a set, or an item of a list.
    #[must_use]
    pub fn named(name: &'a [u8]) -> Self {
        Self { name, ..Self::default() }
    }

    /// A member of a sorted set.
    #[must_use]
    pub fn scored(name: &'a [u8], score: f64) -> Self {
        Self { name, value: &[], score: Some(score) }
    }

    fn pack(self, packed: &mut Vec<u8>) {
        let flags =
            HAS_VALUE * u64::from(!self.value.is_empty()) + HAS_SCORE * u64::from(self.score.is_some());
        packed.reserve(self.name.len() + self.value.len() + 16);
        encode_varint((self.name.len() as u64) << FLAG_BITS | flags, packed);
        packed.extend_from_slice(self.name);
        if !self.value.is_empty() {
            encode_varint(self.value.len() as u64, packed);
            packed.extend_from_slice(self.value);
        }
        if let Some(score) = self.score {
            // Round numbers end in zeros, which a varint leaves out once they come first.
            encode_varint(score.to_bits().swap_bytes(), packed);
        }
    }
}

/// What elements are sorted by, before their names.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct SortKeys {
    pub(super) hash: u64,
    pub(super) score: f64,
}

impl SortKeys {
    pub(super) fn of(element: Element<'_>) -> Self {
        Self { hash: order(element.name).0, score: element.score.unwrap_or_default() }
    }
}

pub(super) fn pack<'a>(elements: impl IntoIterator<Item = Element<'a>>) -> Vec<u8> {
    let mut packed = Vec::new();
    elements.into_iter().for_each(|element| element.pack(&mut packed));
    packed
}

/// Packed elements. The iterator ends before bytes that are no element.
#[derive(Debug, Clone, Default)]
pub(super) struct Packed<'a>(pub(super) &'a [u8]);

impl<'a> Packed<'a> {
    /// Takes up to `count` elements off the front, and returns their bytes.
    pub(super) fn split_off(&mut self, count: usize) -> &'a [u8] {
        let all = self.0;
        for _ in 0..count {
            if self.next().is_none() {
                break;
            }
        }
        &all[..all.len() - self.0.len()]
    }

    /// Takes one element off the front, and returns its bytes.
    #[inline(always)]
    pub(super) fn split_first(&mut self) -> &'a [u8] {
        let all = self.0;
        self.next();
        &all[..all.len() - self.0.len()]
    }

    /// How many elements there are; `None` if other bytes follow them.
    pub(super) fn checked_count(mut self) -> Option<usize> {
        let count = self.by_ref().count();
        self.0.is_empty().then_some(count)
    }
}

impl<'a> Iterator for Packed<'a> {
    type Item = Element<'a>;

    // Inlined, a walk that drops its elements decodes no score.
    #[inline(always)]
    fn next(&mut self) -> Option<Element<'a>> {
        let mut rest = self.0;
        let head = varint(&mut rest)?;
        let mut element = Element::named(rest.split_off(..(head >> FLAG_BITS) as usize)?);
        if head & HAS_VALUE != 0 {
            let len = varint(&mut rest)? as usize;
            element.value = rest.split_off(..len)?;
        }
        if head & HAS_SCORE != 0 {
            element.score = Some(f64::from_bits(varint(&mut rest)?.swap_bytes()));
        }
        self.0 = rest;
        Some(element)
    }
}

#[inline(always)]
pub(super) fn varint(bytes: &mut &[u8]) -> Option<u64> {
    const MORE: u64 = 0x8080_8080_8080_8080;
    if *bytes.first()? < 0x80 {
        return bytes.split_off_first().map(|byte| (*byte).into());
    }
    // Most scores end within one word, which is read without a branch for each byte.
    let word = bytes.first_chunk().map_or(MORE, |word| u64::from_le_bytes(*word));
    let ends = !word & MORE;
    if ends == 0 {
        let (number, rest) = long_varint(bytes)?;
        *bytes = rest;
        return Some(number);
    }
    *bytes = &bytes[ends.trailing_zeros() as usize / 8 + 1..];
    let sevens = word & (ends ^ (ends - 1)) & !MORE;
    let fourteens = sevens & 0x007f_007f_007f_007f | (sevens & 0x7f00_7f00_7f00_7f00) >> 1;
    let halves = fourteens & 0x0000_3fff_0000_3fff | (fourteens & 0x3fff_0000_3fff_0000) >> 2;
    Some(halves & 0x0fff_ffff | (halves >> 32) << 28)
}

#[inline(never)]
fn long_varint(mut bytes: &[u8]) -> Option<(u64, &[u8])> {
    Some((decode_varint(&mut bytes).ok()?, bytes))
}
