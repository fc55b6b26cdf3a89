//! Checks that a file is whole, before any of it is used.

use super::{
    CHECKSUM, RdbError, Reader,
    file::{HEADER_BYTES, header},
    input::{Input, Result},
    kind,
};
use crc::{Digest, Table};
use std::io::{self, BufRead, Read, Seek, SeekFrom};

const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;
const CHECKSUM_BYTES: usize = 8;
/// Hexadecimal digits that end a diskless transfer. `redis-cli --rdb -` leaves them in its output.
const END_MARK_BYTES: usize = 40;

/// Reads all records of a file, its checksum, and what follows that.
///
/// # Errors
/// Says why the file cannot be used.
pub fn check(file: &mut (impl BufRead + Seek)) -> Result {
    file.rewind()?;
    let outcome = verify_records(file);
    // Damage can look like an unknown type, and only the checksum distinguishes them.
    if matches!(outcome, Err(RdbError::Damaged(_) | RdbError::Unknown(_))) {
        let len = file.seek(SeekFrom::End(0))?;
        file.rewind()?;
        verify(file, len)?;
    }
    outcome
}

/// Compares a file of `len` bytes with the checksum at its end, and decodes nothing. There is no checksum before version 5, or
/// with `rdbchecksum no`.
///
/// # Errors
/// When it is no RDB file, or not the one that was written.
pub fn verify(source: &mut dyn BufRead, len: u64) -> Result {
    const TAIL_BYTES: usize = 1 + CHECKSUM_BYTES + END_MARK_BYTES;
    let mut summed = Summed::new(source);
    let version = header(&mut summed)?;
    let body = len.saturating_sub((HEADER_BYTES + TAIL_BYTES) as u64);
    io::copy(&mut summed.by_ref().take(body), &mut io::sink())?;
    let mut tail = Vec::new();
    summed.source.take(len.saturating_sub(HEADER_BYTES as u64 + body)).read_to_end(&mut tail)?;
    if tail.last_chunk::<END_MARK_BYTES>().is_some_and(|mark| mark.iter().all(u8::is_ascii_hexdigit)) {
        tail.truncate(tail.len() - END_MARK_BYTES);
    }
    if version < FIRST_VERSION_WITH_CHECKSUM {
        return if tail.ends_with(&[kind::END]) { Ok(()) } else { Err(RdbError::Damaged("end")) };
    }
    let Some((records @ [.., kind::END], stated)) = tail.split_last_chunk() else {
        return Err(RdbError::Checksum);
    };
    summed.digest.update(records);
    compare(*stated, summed.digest)
}

/// Finds the checksum behind the last record. The one at the end of the file would also fit several files joined into one.
fn verify_records(file: &mut dyn BufRead) -> Result {
    let mut summed = Summed::new(file);
    let mut reader = Reader::new(&mut summed)?;
    while reader.record()?.is_some() {}
    let (version, digest) = (reader.version, summed.digest);
    if version >= FIRST_VERSION_WITH_CHECKSUM {
        compare(Input::new(file, version).array()?, digest)?;
    }
    for byte in Read::bytes(file) {
        match byte? {
            // A command, or the timestamp before it.
            b'*' | b'#' => return Err(RdbError::AppendOnlyLog),
            // An end mark or padding holds no data.
            byte if byte == 0 || byte.is_ascii_hexdigit() || byte.is_ascii_whitespace() => {}
            _ => return Err(RdbError::TrailingData),
        }
    }
    Ok(())
}

fn compare(stated: [u8; CHECKSUM_BYTES], digest: Digest<'_, u64, Table<16>>) -> Result {
    if [0, digest.finalize()].contains(&u64::from_le_bytes(stated)) {
        Ok(())
    } else {
        Err(RdbError::Checksum)
    }
}

/// Sums what is read through it.
struct Summed<'a> {
    source: &'a mut dyn Read,
    digest: Digest<'static, u64, Table<16>>,
}

impl<'a> Summed<'a> {
    fn new(source: &'a mut dyn Read) -> Self {
        Self { source, digest: CHECKSUM.digest() }
    }
}

impl Read for Summed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.source.read(buffer).inspect(|len| self.digest.update(&buffer[..*len]))
    }
}
