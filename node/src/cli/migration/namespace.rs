//! The levels of a namespace as an auxiliary field of an RDB file: `READ WRITE DELETE prefix`, with `-` for no level. Those of a
//! database end with its number.

use super::parse;
use shoal_client::{Namespace, NamespaceLevels};

pub(super) const FIELD: &[u8] = b"shoal-namespace";
pub(super) const DATABASE_FIELD: &[u8] = b"shoal-database-levels";

/// `None` for a prefix that was only flushed.
pub(super) fn encode(namespace: &Namespace) -> Option<Vec<u8>> {
    (namespace.levels != NamespaceLevels::default()).then(|| field(namespace.levels, &namespace.prefix))
}

pub(super) fn field(levels: NamespaceLevels, holder: &[u8]) -> Vec<u8> {
    [levels.to_text().as_bytes(), b" ", holder].concat()
}

pub(super) fn decode(field: &[u8]) -> Option<(&[u8], NamespaceLevels)> {
    let mut parts = field.splitn(4, |byte| *byte == b' ');
    let mut level = || parts.next().map(parse);
    let levels = NamespaceLevels { read: level()?, write: level()?, delete: level()? };
    Some((parts.next()?, levels))
}
