//! Keys such as `{key}:old`, which a script derives from a key that it declares. Redis Cluster allows them: they share its slot.
//!
//! A round reads its keys before it runs a program. So the script ends without a change, its error names the key, and the
//! coordinator runs it again with that key.

use shoal_proto::types::{Key, NamedKey, Output, Program};

/// The error that asks for a key. The name follows.
pub(crate) const MISSING: &str =
    "ERR Script attempted to access a key that it has not declared: pass it in KEYS. Its name in hex is ";

/// The name that `name` derives from.
pub(crate) fn origin(name: &[u8]) -> Option<&[u8]> {
    let rest = name.strip_prefix(b"{")?;
    Some(&rest[..rest.iter().position(|byte| *byte == b'}')?]).filter(|origin| !origin.is_empty())
}

/// `program` with the key that its `output` asks for, in the database of the key's origin.
pub fn widened(program: &Program, output: &Output) -> Option<Program> {
    let Output::Error(text) = output else { return None };
    let name = hex::decode(text.strip_prefix(MISSING)?).ok()?;
    let origin = program.keys.iter().find(|named| origin(&name) == Some(&named.name[..]))?;
    let prefix = origin.key.as_bytes().strip_suffix(&origin.name[..])?;
    let key = Key::new([prefix, &name[..]].concat()).ok()?;
    let mut wider = program.clone();
    wider.keys.push(NamedKey { name: name.into(), key });
    Some(wider)
}
