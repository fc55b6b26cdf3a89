//! The ids of entries, and how arguments spell them.

use super::Result;
use crate::ProgramError;
use shoal_proto::types::Output;
use std::{fmt, ops::RangeInclusive};

pub(super) const INVALID: ProgramError =
    ProgramError::Invalid("Invalid stream ID specified as stream command argument");

/// A millisecond in the upper half, and a sequence number in the lower.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Id(u128);

impl Id {
    pub(crate) const ZERO: Self = Self(0);
    pub(crate) const MAX: Self = Self(u128::MAX);
    pub(crate) const ALL: RangeInclusive<Self> = Self::ZERO..=Self::MAX;

    pub(crate) fn new(millis: u64, sequence: u64) -> Self {
        Self(u128::from(millis) << 64 | u128::from(sequence))
    }

    pub(crate) fn millis(self) -> u64 {
        (self.0 >> 64) as u64
    }

    pub(crate) fn sequence(self) -> u64 {
        self.0 as u64
    }

    /// These bytes sort as ids do.
    pub(crate) fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    pub(crate) fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    pub(super) fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    /// All greater ids.
    pub(super) fn later(self) -> RangeInclusive<Self> {
        self.next().map_or(Self::MAX..=Self::ZERO, |next| next..=Self::MAX)
    }

    /// `millis-sequence`, or `millis` for the first id of that millisecond.
    pub(super) fn parse(text: &[u8]) -> Result<Self> {
        Self::parse_with(text, 0)
    }

    /// The same, or `-` or `+`. `sequence` stands for a missing one.
    pub(super) fn parse_bound(text: &[u8], sequence: u64) -> Result<Self> {
        match text {
            b"-" => Ok(Self::ZERO),
            b"+" => Ok(Self::MAX),
            _ => Self::parse_with(text, sequence),
        }
    }

    /// The first id of an interval. `(` excludes the one that follows it.
    pub(super) fn parse_start(text: &[u8]) -> Result<Self> {
        let Some(excluded) = text.strip_prefix(b"(") else { return Self::parse_bound(text, 0) };
        Self::parse(excluded)?.next().ok_or(ProgramError::Invalid("invalid start ID for the interval"))
    }

    pub(super) fn parse_interval(start: &[u8], end: &[u8]) -> Result<RangeInclusive<Self>> {
        let start = Self::parse_start(start)?;
        let Some(excluded) = end.strip_prefix(b"(") else {
            return Ok(start..=Self::parse_bound(end, u64::MAX)?);
        };
        let end = Self::parse_with(excluded, u64::MAX)?.0.checked_sub(1);
        Ok(start..=Self(end.ok_or(ProgramError::Invalid("invalid end ID for the interval"))?))
    }

    fn parse_with(text: &[u8], missing_sequence: u64) -> Result<Self> {
        let mut parts = text.splitn(2, |byte| *byte == b'-').map(parse_part);
        let millis = parts.next().unwrap_or(Err(INVALID))?;
        Ok(Self::new(millis, parts.next().unwrap_or(Ok(missing_sequence))?))
    }
}

/// One half of an id.
pub(super) fn parse_part(text: &[u8]) -> Result<u64> {
    str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(INVALID)
}

impl fmt::Display for Id {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.millis(), self.sequence())
    }
}

impl From<Id> for Output {
    fn from(id: Id) -> Self {
        Self::Bulk(id.to_string().into())
    }
}
