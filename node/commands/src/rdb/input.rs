//! Reads the numbers and strings of which records consist.

use super::{Format, RdbError, packed};
use crate::limits;
use shoal_proto::types::{MAX_COLLECTION_BYTES, MAX_ELEMENTS, MAX_VALUE_BYTES};
use std::io::{self, Read};

pub(super) type Result<T = ()> = std::result::Result<T, RdbError>;

/// The bytes of one record.
pub(super) struct Input<'a> {
    source: &'a mut dyn Read,
    pub(super) is_valkey: bool,
    /// Bytes of strings that the record may still take; `None` once it has more.
    room: Option<u64>,
    pub(super) bounds: Bounds,
}

/// How large a collection may be.
#[derive(Clone, Copy)]
pub(super) struct Bounds {
    pub(super) bytes: usize,
    pub(super) elements: usize,
}

impl<'a> Input<'a> {
    /// A payload. Any client may send one, and a few bytes may stand for many.
    pub(super) fn new(source: &'a mut dyn Read, version: u16) -> Self {
        let bounds = Bounds { bytes: MAX_VALUE_BYTES, elements: MAX_ELEMENTS };
        Self {
            source,
            is_valkey: version >= Format::Valkey9.version(),
            room: Some(limits::RDB_RECORD_BYTES),
            bounds,
        }
    }

    /// A record of a file, which may hold a long collection.
    pub(super) fn of_file(source: &'a mut dyn Read, version: u16) -> Self {
        let bounds = Bounds { bytes: MAX_COLLECTION_BYTES, elements: limits::RDB_FILE_ELEMENTS };
        Self { room: Some(limits::RDB_FILE_RECORD_BYTES), bounds, ..Self::new(source, version) }
    }

    /// Whether strings are skipped, and read as empty, because the record is too large.
    pub(super) fn is_skipping(&self) -> bool {
        self.room.is_none()
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.source.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    pub(super) fn byte(&mut self) -> Result<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(super) fn millis(&mut self) -> Result<i64> {
        self.array().map(i64::from_le_bytes)
    }

    pub(super) fn number(&mut self) -> Result<u64> {
        let first = self.byte()?;
        self.number_from(first)
    }

    fn number_from(&mut self, first: u8) -> Result<u64> {
        Ok(match first {
            ..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(RdbError::Damaged("length")),
        })
    }

    pub(super) fn string(&mut self) -> Result<Vec<u8>> {
        let integer: i32 = match self.byte()? {
            0xc0 => i8::from_le_bytes(self.array()?).into(),
            0xc1 => i16::from_le_bytes(self.array()?).into(),
            0xc2 => i32::from_le_bytes(self.array()?),
            0xc3 => return self.compressed(),
            first => return self.number_from(first).and_then(|len| self.bytes(len)),
        };
        Ok(integer.to_string().into_bytes())
    }

    fn compressed(&mut self) -> Result<Vec<u8>> {
        let (stored, len) = (self.number()?, self.number()?);
        self.charge(len.saturating_sub(stored));
        let bytes = self.bytes(stored)?;
        if self.is_skipping() {
            return Ok(bytes);
        }
        packed::decompress(&bytes, len as usize).ok_or(RdbError::Damaged("compression"))
    }

    pub(super) fn bytes(&mut self, len: u64) -> Result<Vec<u8>> {
        self.charge(len);
        if self.is_skipping() {
            return self.skip(len).map(|()| Vec::new());
        }
        let (mut bytes, len) = (Vec::new(), len as usize);
        while bytes.len() < len {
            // Memory grows with the bytes that arrive, not with the length that was claimed.
            let filled = bytes.len();
            bytes.resize(len.min(2 * filled + limits::RDB_TRUSTED_BYTES), 0);
            self.source.read_exact(&mut bytes[filled..])?;
        }
        Ok(bytes)
    }

    pub(super) fn skip(&mut self, len: u64) -> Result {
        let skipped = io::copy(&mut Read::take(&mut *self.source, len), &mut io::sink())?;
        if skipped == len { Ok(()) } else { Err(RdbError::Damaged("end")) }
    }

    pub(super) fn skip_numbers(&mut self, count: usize) -> Result {
        (0..count).try_for_each(|_| self.number().map(drop))
    }

    /// Reads a count, and calls `part` so often.
    pub(super) fn each(&mut self, mut part: impl FnMut(&mut Self) -> Result) -> Result {
        for _ in 0..self.number()? {
            part(self)?;
        }
        Ok(())
    }

    fn charge(&mut self, len: u64) {
        self.room =
            self.room.filter(|_| len <= limits::RDB_RECORD_BYTES).and_then(|room| room.checked_sub(len));
    }
}
