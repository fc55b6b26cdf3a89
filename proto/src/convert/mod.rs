//! The only mapping between the wire and the domain types. Encoding cannot fail; decoding names what was wrong.

mod answer;
mod atomic;
mod entry;
mod lease;
mod level;
mod message;
mod region;
mod request;
mod ring;
mod snapshot;
mod tiers;

use crate::types::{
    InvalidEntry, InvalidKeyDigests, InvalidNodeId, InvalidPlainWrites, InvalidRecord, KeyTooLong, Phase,
    Tag, UnixMillis, UnknownConsistency, ValueTooLong, Vnode,
};

/// A message from the wire that no node of this version would send.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// A field that must be there is not.
    #[error("message without {0}")]
    Missing(&'static str),
    /// A number outside its range.
    #[error("{field} {value} is out of range")]
    OutOfRange {
        /// Which field.
        field: &'static str,
        /// What it said.
        value: u64,
    },
    /// A rate that is no number.
    #[error("{0} is not a finite number")]
    NotFinite(&'static str),
    /// The key is too long.
    #[error(transparent)]
    Key(#[from] KeyTooLong),
    /// The value is too long.
    #[error(transparent)]
    Value(#[from] ValueTooLong),
    /// The entry contradicts itself.
    #[error(transparent)]
    Entry(#[from] InvalidEntry),
    /// Keys and their digests do not fit.
    #[error(transparent)]
    Digests(#[from] InvalidKeyDigests),
    /// Writes that were sent together do not fit.
    #[error(transparent)]
    Writes(#[from] InvalidPlainWrites),
    /// The node id is not allowed.
    #[error(transparent)]
    NodeId(#[from] InvalidNodeId),
    /// The ring record breaks a rule.
    #[error("ring record: {0}")]
    Record(#[from] InvalidRecord),
    /// There is no such consistency level.
    #[error(transparent)]
    Level(#[from] UnknownConsistency),
}

fn narrow<T: TryFrom<u64>>(field: &'static str, value: impl Into<u64>) -> Result<T, DecodeError> {
    let value = value.into();
    T::try_from(value).map_err(|_| DecodeError::OutOfRange { field, value })
}

fn finite(field: &'static str, value: f64) -> Result<f64, DecodeError> {
    if value.is_finite() { Ok(value) } else { Err(DecodeError::NotFinite(field)) }
}

fn phase(number: u32) -> Result<Phase, DecodeError> {
    Phase::from_number(number).ok_or(DecodeError::Record(InvalidRecord::Phase(number)))
}

fn expiry(millis: u64) -> Result<Option<UnixMillis>, DecodeError> {
    match UnixMillis(millis) {
        UnixMillis(0) => Ok(None),
        at if at <= UnixMillis::MAX => Ok(Some(at)),
        _ => Err(InvalidEntry::ExpiryOutOfRange(millis).into()),
    }
}

fn expiry_to_wire(at: Option<UnixMillis>) -> u64 {
    at.map_or(0, |at| at.0)
}

fn tag_to_wire(tag: Option<Tag>) -> u64 {
    tag.map_or(0, Tag::to_bits)
}

fn vnodes_to_wire(vnodes: Vec<Vnode>) -> Vec<u32> {
    vnodes.into_iter().map(|v| u32::from(v.0)).collect()
}

fn vnodes(numbers: Vec<u32>) -> Result<Vec<Vnode>, DecodeError> {
    numbers.into_iter().map(|n| Ok(Vnode(narrow("vnode", n)?))).collect()
}
