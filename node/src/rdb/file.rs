//! Files: a header, records, and a checksum of both.

use super::{
    CHECKSUM, Decoded, Format, RdbError, decode, encode,
    input::{Input, Result},
    instant, kind, skip,
};
use crc::{Digest, Table};
use shoal_proto::types::{UnixMillis, Value};
use std::io::{self, BufRead, Read, Write};

const HEADER_BYTES: usize = 9;
const CHECKSUM_BYTES: usize = 8;

/// One part of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// A key with its value.
    Key {
        /// The number of its database.
        database: u64,
        /// Its name.
        key: Vec<u8>,
        /// Its value.
        value: Decoded,
        /// When it expires.
        expires_at: Option<UnixMillis>,
    },
    /// The name and the value of a fact about the file. Readers ignore names that they do not know.
    Auxiliary(Vec<u8>, Vec<u8>),
    /// A library of functions.
    Library,
}

/// Compares a file of `len` bytes with its checksum. Redis writes 0 there with `rdbchecksum no`.
///
/// # Errors
/// When it is no RDB file, or not the one that was written.
pub fn verify(source: &mut dyn BufRead, len: u64) -> Result {
    let (header, version) = header(source)?;
    let mut digest = CHECKSUM.digest();
    digest.update(&header);
    let mut records = Read::take(&mut *source, len.saturating_sub((HEADER_BYTES + CHECKSUM_BYTES) as u64));
    let mut last = 0;
    while let chunk @ [.., end] = records.fill_buf()? {
        digest.update(chunk);
        last = *end;
        let len = chunk.len();
        records.consume(len);
    }
    let stated = u64::from_le_bytes(Input::new(source, version).array()?);
    if last == kind::END && [0, digest.finalize()].contains(&stated) {
        Ok(())
    } else {
        Err(RdbError::Checksum)
    }
}

/// The header and the version in it.
fn header(source: &mut dyn Read) -> Result<(Vec<u8>, u16)> {
    let mut header = Vec::new();
    source.take(HEADER_BYTES as u64).read_to_end(&mut header)?;
    let version = header.strip_prefix(b"REDIS").or(header.strip_prefix(b"VALKEY")).and_then(decode::parse);
    Ok((header, version.ok_or(RdbError::NotRdb)?))
}

/// Reads a file, with one record in memory at a time. [`verify`] checks its checksum.
pub struct Reader<'a> {
    source: &'a mut dyn Read,
    version: u16,
    database: u64,
}

impl<'a> Reader<'a> {
    /// # Errors
    /// When it is no RDB file.
    pub fn new(source: &'a mut dyn Read) -> Result<Self> {
        Ok(Self { version: header(source)?.1, source, database: 0 })
    }

    /// The next record; `None` at the end.
    ///
    /// # Errors
    /// When the file is damaged or has an unknown record.
    pub fn record(&mut self) -> Result<Option<Record>> {
        let mut expires_at = None;
        loop {
            let input = &mut Input::new(self.source, self.version);
            match input.byte()? {
                kind::END => return Ok(None),
                kind::AUXILIARY => return Ok(Some(Record::Auxiliary(input.string()?, input.string()?))),
                kind::LIBRARY => return input.string().map(|_| Some(Record::Library)),
                kind::DATABASE => self.database = input.number()?,
                kind::EXPIRY => expires_at = Some(instant(input.millis()?)),
                kind::EXPIRY_SECONDS => {
                    expires_at = Some(instant(1000 * i64::from(i32::from_le_bytes(input.array()?))))
                }
                kind::FREQUENCY => input.byte().map(drop)?,
                kind::IDLE_TIME => input.skip_numbers(1)?,
                kind::DATABASE_SIZES => input.skip_numbers(2)?,
                kind::SLOT_SIZES => input.skip_numbers(3)?,
                kind::MODULE_STATE => skip::module(input)?,
                kind::KEY_METADATA if !input.is_valkey => skip::key_metadata(input)?,
                kind if kind > kind::ARRAY => return Err(RdbError::Unknown(kind)),
                kind => {
                    let (key, value) = (input.string()?, decode::value(input, kind)?);
                    return Ok(Some(Record::Key { database: self.database, key, value, expires_at }));
                }
            }
        }
    }
}

/// Writes a file. Its methods fail when the sink does.
pub struct Writer<'a> {
    sink: &'a mut dyn Write,
    format: Format,
    digest: Digest<'static, u64, Table<16>>,
    database: Option<u64>,
    /// What the sink gets with the next key.
    pending: Vec<u8>,
}

impl<'a> Writer<'a> {
    /// Begins a file.
    pub fn new(sink: &'a mut dyn Write, format: Format) -> Self {
        let name = if format == Format::Valkey9 { "VALKEY" } else { "REDIS0" };
        let pending = format!("{name}{:03}", format.version()).into_bytes();
        Self { sink, format, digest: CHECKSUM.digest(), database: None, pending }
    }

    /// Adds a [`Record::Auxiliary`].
    pub fn auxiliary(&mut self, name: &[u8], value: &[u8]) {
        self.pending.push(kind::AUXILIARY);
        encode::string(&mut self.pending, name);
        encode::string(&mut self.pending, value);
    }

    /// Adds a key as it is at `now`. Redis refuses a file that has a key twice.
    pub fn key(
        &mut self,
        database: u64,
        key: &[u8],
        value: &Value,
        expires_at: Option<UnixMillis>,
        now: UnixMillis,
    ) -> io::Result<()> {
        if self.database.replace(database) != Some(database) {
            self.pending.push(kind::DATABASE);
            encode::number(&mut self.pending, database);
        }
        if let Some(at) = expires_at {
            self.pending.push(kind::EXPIRY);
            self.pending.extend(at.0.to_le_bytes());
        }
        encode::record(&mut self.pending, Some(key), value, self.format, now);
        self.write_pending()
    }

    /// Ends the file, and flushes the sink.
    pub fn finish(mut self) -> io::Result<()> {
        self.pending.push(kind::END);
        self.write_pending()?;
        self.sink.write_all(&self.digest.finalize().to_le_bytes())?;
        self.sink.flush()
    }

    fn write_pending(&mut self) -> io::Result<()> {
        self.digest.update(&self.pending);
        self.sink.write_all(&self.pending).map(|()| self.pending.clear())
    }
}
