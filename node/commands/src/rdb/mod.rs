//! RDB, the format of Redis's snapshots and of the payloads of `DUMP`.
//!
//! It reads what Redis up to 8.8 and Valkey write. It writes only the plain encodings, which Redis from 5 on and Valkey read.

mod check;
mod decode;
mod elements;
mod encode;
mod file;
mod input;
mod kind;
mod packed;
mod skip;
mod stream;

pub use check::{check, verify};
pub(crate) use elements::{fit_type, validated, validated_stream};
pub use encode::{Format, has_disputed_length, has_expiring_fields};
pub use file::{Reader, Record, Writer};

use crc::{CRC_64_REDIS, Crc, Table};
use input::Input;
use shoal_proto::types::{UnixMillis, Value, ValueType};
use std::io::{self, Read};

static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// Why the rest of a file or a payload cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RdbError {
    /// The file has another format.
    #[error("it is no RDB file of Redis or Valkey; unpack it first if it is compressed")]
    NotRdb,
    /// The checksum does not match.
    #[error("its checksum is wrong: it is damaged or cut short")]
    Checksum,
    /// The named part breaks the format.
    #[error("it is damaged: bad {0}")]
    Damaged(&'static str),
    /// The length of an unknown record is unknown, too.
    #[error("it has a record of type {0}, which this version of Shoal does not know")]
    Unknown(u8),
    /// The file holds commands, perhaps behind a snapshot, or lists the files that do.
    #[error("it belongs to an append-only log, which Shoal does not replay: import the dump.rdb of a BGSAVE")]
    AppendOnlyLog,
    /// Something else follows the snapshot.
    #[error("other data follows the end of its snapshot")]
    TrailingData,
    /// Valkey was importing slots, of whose keys it had only a part.
    #[error("it was saved while slots were moving to its server: import again when resharding has ended")]
    SlotsMoving,
    /// Only the module can find the end of such a value.
    #[error("it has a module's value from a release candidate of Redis 4.0, which only that module can read")]
    OpaqueModule,
    /// Reading has failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for RdbError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Damaged("end") } else { Self::Io(error) }
    }
}

/// Well-formed data that Shoal cannot hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unsupported {
    /// A stream, in releases that had none.
    #[error("streams")]
    Stream,
    /// An array of Redis 8.8.
    #[error("arrays")]
    Array,
    /// A value of a module.
    #[error("values of modules")]
    Module,
    /// It exceeds the limits of a value.
    #[error("values beyond 8 MiB or 1,048,576 elements, except collections of up to 512 MiB from files")]
    TooLarge,
    /// Old releases of Redis could leave these behind.
    #[error("empty collections")]
    Empty,
}

/// A value, or why Shoal cannot hold it.
pub type Decoded = Result<Value, Unsupported>;

/// The payload of `DUMP`: a type, the value, a version and a checksum. Only expiring fields and streams need a recent format.
#[must_use]
pub fn to_payload(value: &Value, now: UnixMillis) -> Vec<u8> {
    payload(value, Format::Valkey9, now)
}

/// A payload of [`to_payload`] in another format; `None` if it is the same there.
pub fn convert_payload(original: &[u8], format: Format) -> Option<Vec<u8>> {
    let differs = match *original.first()? {
        kind::VALKEY_EXPIRING_HASH => format != Format::Valkey9,
        kind::WRITTEN_STREAM => format == Format::Portable,
        _ => false,
    };
    if !differs {
        return None;
    }
    // It keeps the fields that have expired since, lest the hash be empty.
    Some(payload(&from_payload(original).ok()?.ok()?, format, UnixMillis(0)))
}

fn payload(value: &Value, format: Format, now: UnixMillis) -> Vec<u8> {
    /// Redis from 7.2 on and every Valkey read the streams of this version.
    const VERSION_OF_STREAMS: u16 = 11;
    let version = match value.value_type() {
        ValueType::Stream => format.version().min(VERSION_OF_STREAMS),
        _ if has_expiring_fields(value, now) => format.version(),
        _ => Format::Portable.version(),
    };
    let mut payload = Vec::with_capacity(value.size() + 16);
    encode::record(&mut payload, None, value, format, now);
    payload.extend(version.to_le_bytes());
    let checksum = CHECKSUM.checksum(&payload);
    payload.extend(checksum.to_le_bytes());
    payload
}

/// The value in a payload of `DUMP`.
///
/// # Errors
/// When the payload is damaged or has an unknown type.
pub fn from_payload(payload: &[u8]) -> Result<Decoded, RdbError> {
    decode_payload(payload, |body, version| Input::new(body, version))
}

/// The same within the bounds of a file, for a payload that an operator has asked for.
#[doc(hidden)]
pub fn from_long_payload(payload: &[u8]) -> Result<Decoded, RdbError> {
    decode_payload(payload, |body, version| Input::of_file(body, version))
}

fn decode_payload(payload: &[u8], input: fn(&mut dyn Read, u16) -> Input<'_>) -> Result<Decoded, RdbError> {
    let (mut body, version) = open_payload(payload)?;
    let mut input = input(&mut body, version);
    let mut kind = input.byte()?;
    if kind == kind::KEY_METADATA && !input.is_valkey {
        skip::key_metadata(&mut input)?;
        kind = input.byte()?;
    }
    let decoded = decode::value(&mut input, kind)?;
    if body.is_empty() { Ok(decoded) } else { Err(RdbError::Damaged("end")) }
}

/// The sources of the libraries in a payload of `FUNCTION DUMP`.
#[doc(hidden)]
pub fn libraries_of_payload(payload: &[u8]) -> Result<Vec<Vec<u8>>, RdbError> {
    let ((mut body, version), mut sources) = (open_payload(payload)?, Vec::new());
    while !body.is_empty() {
        let mut input = Input::new(&mut body, version);
        match input.byte()? {
            kind::LIBRARY => sources.push(input.string()?),
            other => return Err(RdbError::Unknown(other)),
        }
    }
    Ok(sources)
}

/// The body and the version of a payload whose checksum is right.
fn open_payload(payload: &[u8]) -> Result<(&[u8], u16), RdbError> {
    let checked =
        payload.split_last_chunk().filter(|(rest, sum)| CHECKSUM.checksum(rest).to_le_bytes() == **sum);
    let (body, version) = checked.and_then(|(rest, _)| rest.split_last_chunk()).ok_or(RdbError::Checksum)?;
    Ok((body, u16::from_le_bytes(*version)))
}

/// Whether a payload claims to hold a string.
pub fn is_string(payload: &[u8]) -> bool {
    payload.first() == Some(&kind::STRING)
}

/// An expiry as Shoal stores it. One that lies before 1970 has passed all the same.
#[must_use]
pub fn instant(unix_millis: i64) -> UnixMillis {
    UnixMillis(unix_millis.max(1).unsigned_abs()).min(UnixMillis::MAX)
}
