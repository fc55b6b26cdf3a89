//! Files: a header, records, and a checksum of both.

use super::{
    CHECKSUM, Decoded, Format, RdbError, decode, encode,
    input::{Input, Result},
    instant, kind, skip,
};
use crc::{Digest, Table};
use shoal_proto::types::{UnixMillis, Value};
use std::io::{self, Read, Write};

pub(super) const HEADER_BYTES: usize = 9;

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

/// Reads the header, and returns the version in it.
pub(super) fn header(source: &mut dyn Read) -> Result<u16> {
    /// A command, a timestamp, and a line of a manifest.
    const LOG_BEGINNINGS: [&[u8]; 3] = [b"*2\r\n$6\r\n", b"#TS:", b"file "];
    let mut header = Vec::new();
    source.take(HEADER_BYTES as u64).read_to_end(&mut header)?;
    if LOG_BEGINNINGS.iter().any(|beginning| header.starts_with(beginning)) {
        return Err(RdbError::AppendOnlyLog);
    }
    let version = header.strip_prefix(b"REDIS").or(header.strip_prefix(b"VALKEY")).and_then(decode::parse);
    version.ok_or(RdbError::NotRdb)
}

/// Reads a file, with one record in memory at a time. [`check`](super::check()) checks its checksum.
pub struct Reader<'a> {
    source: &'a mut dyn Read,
    pub(super) version: u16,
    database: u64,
    library: Option<Vec<u8>>,
}

impl<'a> Reader<'a> {
    /// # Errors
    /// When it is no RDB file.
    pub fn new(source: &'a mut dyn Read) -> Result<Self> {
        Ok(Self { version: header(source)?, source, database: 0, library: None })
    }

    /// The source of the last [`Record::Library`], unless that is from a release candidate of Redis 7.0.
    #[doc(hidden)]
    pub fn take_library(&mut self) -> Option<Vec<u8>> {
        self.library.take()
    }

    /// The next record; `None` at the end.
    ///
    /// # Errors
    /// When the file is damaged or has an unknown record.
    pub fn record(&mut self) -> Result<Option<Record>> {
        let mut expires_at = None;
        loop {
            let input = &mut Input::of_file(self.source, self.version);
            match input.byte()? {
                kind::END => return Ok(None),
                kind::AUXILIARY => return Ok(Some(Record::Auxiliary(input.string()?, input.string()?))),
                kind::LIBRARY => {
                    self.library = Some(input.string()?);
                    return Ok(Some(Record::Library));
                }
                kind::CANDIDATE_LIBRARY => {
                    return skip::candidate_library(input).map(|()| Some(Record::Library));
                }
                kind::DATABASE => self.database = input.number()?,
                kind::EXPIRY => expires_at = Some(instant(input.millis()?)),
                kind::EXPIRY_SECONDS => {
                    expires_at = Some(instant(1000 * i64::from(i32::from_le_bytes(input.array()?))))
                }
                kind::FREQUENCY => input.byte().map(drop)?,
                kind::IDLE_TIME | kind::ENTERPRISE_IDLE_TIME | kind::ENTERPRISE_SLOT => {
                    input.skip_numbers(1)?
                }
                kind::DATABASE_SIZES => input.skip_numbers(2)?,
                kind::SLOT_SIZES => input.skip_numbers(3)?,
                kind::MODULE_STATE => skip::module(input)?,
                kind::VALKEY_SLOT_IMPORT if input.is_valkey => return Err(RdbError::SlotsMoving),
                kind::KEY_METADATA => skip::key_metadata(input)?,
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
    /// The bytes that go to the sink with the next key.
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

    /// Adds a [`Record::Library`], which Redis reads from 7.0 on.
    #[doc(hidden)]
    pub fn library(&mut self, source: &[u8]) {
        self.pending.push(kind::LIBRARY);
        encode::string(&mut self.pending, source);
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
