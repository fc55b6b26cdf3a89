//! The levels of a namespace as an auxiliary field of an RDB file: `READ WRITE DELETE prefix`, with `-` for no level. Those of a
//! database end with its number. The levels of edits and misses are `EDIT MISS=setting`.

use super::parse;
use shoal_client::{Namespace, NamespaceLevels};
use shoal_proto::types::{EditLevels, EditLevelsOf};

pub(super) const FIELD: &[u8] = b"shoal-namespace";
pub(super) const DATABASE_FIELD: &[u8] = b"shoal-database-levels";
pub(super) const EDIT_FIELD: &[u8] = b"shoal-edit-levels";
/// More of them than any cluster has.
pub(super) const EDIT_FIELDS: usize = 1_024;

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

/// `None` for a user, who is not in a backup.
pub(super) fn encode_edit_levels((holder, levels): (EditLevelsOf, EditLevels)) -> Option<String> {
    (!matches!(holder, EditLevelsOf::User(_))).then(|| format!("{}={}", levels.to_text(), holder.setting()))
}

pub(super) fn decode_edit_levels(field: &[u8]) -> Option<(EditLevelsOf, EditLevels)> {
    let (levels, setting) = str::from_utf8(field).ok()?.split_once('=')?;
    EditLevelsOf::of_setting(setting).zip(EditLevels::from_text(levels))
}
