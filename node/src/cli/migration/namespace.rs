//! The levels of a namespace as an auxiliary field of an RDB file: `READ WRITE DELETE prefix`, with `-` for no level.

use super::parse;
use shoal_client::{Consistency, Namespace, NamespaceLevels};

pub(super) const FIELD: &[u8] = b"shoal-namespace";

/// `None` for a prefix that was only flushed.
pub(super) fn encode(namespace: &Namespace) -> Option<Vec<u8>> {
    let NamespaceLevels { read, write, delete } = namespace.levels;
    let names = [read, write, delete].map(|level| level.map_or("-", Consistency::name)).join(" ");
    read.or(write).or(delete).map(|_| [names.as_bytes(), b" ", &namespace.prefix].concat())
}

pub(super) fn decode(field: &[u8]) -> Option<(&[u8], NamespaceLevels)> {
    let mut parts = field.splitn(4, |byte| *byte == b' ');
    let mut level = || parts.next().map(parse);
    let levels = NamespaceLevels { read: level()?, write: level()?, delete: level()? };
    Some((parts.next()?, levels))
}
