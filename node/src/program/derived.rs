//! Keys such as `{key}:old`, which a script derives from a key that it declares. Redis Cluster allows them: they share its slot.
//!
//! A round reads its keys before it runs a program. So the script ends without a change, its error names the key, and the
//! coordinator runs it again with that key.

use super::ProgramError;
use shoal_proto::types::{Key, NamedKey, Output, Program};

const MISSING: &str =
    "ERR Script attempted to access a key that it has not declared: pass it in KEYS. Its name in hex is ";

/// The name that `name` derives from.
fn origin(name: &[u8]) -> Option<&[u8]> {
    let rest = name.strip_prefix(b"{")?;
    Some(&rest[..rest.iter().position(|byte| *byte == b'}')?]).filter(|origin| !origin.is_empty())
}

/// The error that asks for `name`, if it is a derived key that the program lacks.
#[cfg_attr(madsim, expect(dead_code, reason = "the simulation has no scripts"))]
pub(super) fn missing(name: &[u8], is_declared: impl Fn(&[u8]) -> bool) -> Option<ProgramError> {
    (is_declared(origin(name)?) && !is_declared(name))
        .then(|| ProgramError::Script(format!("{MISSING}{}", hex::encode(name))))
}

/// `program` with the key that its `output` asks for, in the database of the key's origin.
pub(crate) fn widened(program: &Program, output: &Output) -> Option<Program> {
    let Output::Error(text) = output else { return None };
    let name = hex::decode(text.strip_prefix(MISSING)?).ok()?;
    let origin = program.keys.iter().find(|named| origin(&name) == Some(&named.name[..]))?;
    let prefix = origin.key.as_bytes().strip_suffix(&origin.name[..])?;
    let key = Key::new([prefix, &name[..]].concat()).ok()?;
    let mut wider = program.clone();
    wider.keys.push(NamedKey { name: name.into(), key });
    Some(wider)
}
