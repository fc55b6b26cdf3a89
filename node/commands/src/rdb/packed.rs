//! The encodings that Redis packs into one string: zipmaps, ziplists, listpacks, intsets, and LZF. `None` means damage.

use std::borrow::Cow;

const END: u8 = 0xff;

/// How a string holds several entries.
#[derive(Debug, Clone, Copy)]
pub(super) enum Packing {
    Zipmap,
    Ziplist,
    Listpack,
    Intset,
}

/// The entries of such a string. Integers appear in decimal.
pub(super) struct Entries<'a> {
    packing: Packing,
    rest: &'a [u8],
    /// Bytes of each integer of an intset.
    width: usize,
    /// How many entries are left, if the header can hold their number.
    left: Option<usize>,
    /// The next entry of a zipmap is a value.
    is_at_value: bool,
}

impl<'a> Entries<'a> {
    pub(super) fn new(packing: Packing, bytes: &'a [u8]) -> Option<Self> {
        let mut entries = Self { packing, rest: bytes, width: 0, left: None, is_at_value: false };
        let first = entries.unsigned(if matches!(packing, Packing::Zipmap) { 1 } else { 4 })?;
        match packing {
            Packing::Zipmap => {
                entries.left = (first < 0xfe).then_some(2 * first);
                entries.rest = entries.rest.strip_suffix(&[END])?;
                return Some(entries);
            }
            Packing::Intset => {
                (entries.width, entries.left) = (first, Some(entries.unsigned(4)?));
                return matches!(first, 2 | 4 | 8).then_some(entries);
            }
            // The place of its last entry.
            Packing::Ziplist => entries.rest = entries.rest.get(4..)?,
            Packing::Listpack => {}
        }
        entries.left = Some(entries.unsigned(2)?).filter(|count| *count < 0xffff);
        entries.rest = entries.rest.strip_suffix(&[END])?;
        (first == bytes.len()).then_some(entries)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rest.is_empty() && self.left.unwrap_or(0) == 0
    }

    pub(super) fn entry(&mut self) -> Option<Cow<'a, [u8]>> {
        if let Some(left) = &mut self.left {
            *left = left.checked_sub(1)?;
        }
        match self.packing {
            Packing::Zipmap => self.zipmap_entry(),
            Packing::Ziplist => self.ziplist_entry(),
            Packing::Listpack => self.listpack_entry(),
            Packing::Intset => self.integer(self.width),
        }
    }

    /// A value also states how many unused bytes follow it.
    fn zipmap_entry(&mut self) -> Option<Cow<'a, [u8]>> {
        let len = match self.unsigned(1)? {
            len @ ..0xfe => len,
            0xfe => self.unsigned(4)?,
            _ => return None,
        };
        let unused = if self.is_at_value { self.unsigned(1)? } else { 0 };
        self.is_at_value = !self.is_at_value;
        let entry = self.string(len)?;
        self.take(unused).map(|_| entry)
    }

    /// It begins with the length of the entry before it.
    fn ziplist_entry(&mut self) -> Option<Cow<'a, [u8]>> {
        if self.unsigned(1)? == 0xfe {
            self.take(4)?;
        }
        let len = match self.unsigned(1)? {
            len @ ..0x40 => len,
            high @ 0x40..0x80 => (high & 0x3f) << 8 | self.unsigned(1)?,
            0x80 => (self.unsigned(4)? as u32).swap_bytes() as usize,
            0xfe => return self.integer(1),
            0xc0 => return self.integer(2),
            0xf0 => return self.integer(3),
            0xd0 => return self.integer(4),
            0xe0 => return self.integer(8),
            small @ 0xf1..=0xfd => return Some(decimal(small as i64 - 0xf1)),
            _ => return None,
        };
        self.string(len)
    }

    /// It ends with its own length, seven bits to a byte.
    fn listpack_entry(&mut self) -> Option<Cow<'a, [u8]>> {
        let before = self.rest.len();
        let entry = match self.unsigned(1)? {
            small @ ..0x80 => decimal(small as i64),
            len @ 0x80..0xc0 => self.string(len & 0x3f)?,
            high @ 0xc0..0xe0 => decimal(signed((high << 8 | self.unsigned(1)?) as u64, 13)),
            high @ 0xe0..0xf0 => self.unsigned(1).and_then(|low| self.string((high & 0xf) << 8 | low))?,
            0xf0 => self.unsigned(4).and_then(|len| self.string(len))?,
            code @ 0xf1..=0xf4 => self.integer([2, 3, 4, 8][code - 0xf1])?,
            _ => return None,
        };
        // Some releases spend a leading zero on lengths such as 16,383.
        let padding = usize::from(self.rest.first() == Some(&0));
        self.take(padding + (before - self.rest.len()).ilog2() as usize / 7 + 1).map(|_| entry)
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..len)
    }

    fn string(&mut self, len: usize) -> Option<Cow<'a, [u8]>> {
        self.take(len).map(Cow::Borrowed)
    }

    fn unsigned(&mut self, width: usize) -> Option<usize> {
        self.take(width).map(|bytes| little_endian(bytes) as usize)
    }

    fn integer(&mut self, width: usize) -> Option<Cow<'a, [u8]>> {
        self.take(width).map(|bytes| decimal(signed(little_endian(bytes), 8 * width)))
    }
}

/// A listpack while it is written.
pub(super) struct Listpack {
    entries: Vec<u8>,
    len: usize,
    /// It pads the [`DISPUTED`] lengths.
    pads: bool,
}

/// Before Redis 8.8 and Valkey 9.1, these lengths of entries take one byte more than they need.
const DISPUTED: [usize; 2] = [16_383, 2_097_151];

/// Whether the entry of a string has such a length.
pub(super) fn is_disputed(string: &[u8]) -> bool {
    DISPUTED.contains(&(5 + string.len()))
}

impl Listpack {
    pub(super) fn new(pads: bool) -> Self {
        Self { entries: Vec::new(), len: 0, pads }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn integer(&mut self, number: i64) {
        match number {
            0..0x80 => self.push(&[number as u8], &[]),
            _ => self.push(&[0xf4], &number.to_le_bytes()),
        }
    }

    pub(super) fn string(&mut self, bytes: &[u8]) {
        let [a, b, c, d] = (bytes.len() as u32).to_le_bytes();
        match bytes.len() {
            ..0x40 => self.push(&[0x80 | a], bytes),
            0x40..0x1000 => self.push(&[0xe0 | b, a], bytes),
            _ => self.push(&[0xf0, a, b, c, d], bytes),
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        let (bytes, count) = (self.entries.len() as u32 + 7, u16::try_from(self.len).unwrap_or(u16::MAX));
        [&bytes.to_le_bytes()[..], &count.to_le_bytes(), &self.entries, &[END]].concat()
    }

    /// The entry's own length follows it.
    fn push(&mut self, head: &[u8], body: &[u8]) {
        let len = head.len() + body.len();
        let width = 1 + len.ilog2() as usize / 7 + usize::from(self.pads && DISPUTED.contains(&len));
        let digit = |place: usize| (len >> (7 * place)) as u8 & 0x7f | u8::from(place + 1 < width) << 7;
        self.entries.extend(head.iter().chain(body).copied().chain((0..width).rev().map(digit)));
        self.len += 1;
    }
}

fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The lowest `bits` of a number in two's complement.
fn signed(number: u64, bits: usize) -> i64 {
    (number << (64 - bits)).cast_signed() >> (64 - bits)
}

fn decimal(number: i64) -> Cow<'static, [u8]> {
    number.to_string().into_bytes().into()
}

/// LZF: runs of literal bytes, and references to earlier output. The result must have `len` bytes.
pub(super) fn decompress(mut input: &[u8], len: usize) -> Option<Vec<u8>> {
    let byte = |input: &mut &[u8]| input.split_off_first().map(|byte| usize::from(*byte));
    let mut output = Vec::new();
    while let Some(control) = byte(&mut input).filter(|_| output.len() <= len) {
        if control < 0x20 {
            output.extend_from_slice(input.split_off(..=control)?);
            continue;
        }
        let end = output.len() + 2 + (control >> 5) + if control >= 0xe0 { byte(&mut input)? } else { 0 };
        let start = output.len().checked_sub(((control & 0x1f) << 8 | byte(&mut input)?) + 1)?;
        // A reference may overlap its own output.
        while output.len() < end {
            output.extend_from_within(start..output.len().min(start + end - output.len()));
        }
    }
    (output.len() == len).then_some(output)
}
