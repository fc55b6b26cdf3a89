//! The conditions under which a string is stored or deleted.

use crate::{ProgramError, Workspace, is, keyword};
use xxhash_rust::xxh3::xxh3_64;

/// A condition on the old value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition<'a> {
    /// `NX`
    Missing,
    /// `XX`
    Exists,
    /// It compares so with this text.
    Compared(Comparison, &'a [u8]),
}

/// `IFEQ`, `IFNE`, `IFDEQ` or `IFDNE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Comparison {
    of_digest: bool,
    is_equal: bool,
}

impl Comparison {
    pub(crate) const EQUAL: Self = Self { of_digest: false, is_equal: true };

    pub(crate) fn named(word: &[u8]) -> Option<Self> {
        let names = [
            ("IFEQ", (false, true)),
            ("IFNE", (false, false)),
            ("IFDEQ", (true, true)),
            ("IFDNE", (true, false)),
        ];
        keyword(word, &names).ok().map(|(of_digest, is_equal)| Self { of_digest, is_equal })
    }

    /// Whether it holds between the string under `key` and `text`. A missing key equals nothing.
    pub(crate) fn holds(
        self,
        workspace: &mut Workspace<'_>,
        key: &[u8],
        text: &[u8],
    ) -> Result<bool, ProgramError> {
        if !self.of_digest {
            return Ok(workspace.get(key)?.is_some_and(|item| item.value.as_bytes() == text) == self.is_equal);
        }
        match digest(workspace, key)? {
            Some(own) if own.len() != text.len() => {
                Err(ProgramError::Invalid("must be exactly 16 hexadecimal characters"))
            }
            own => Ok(own.is_some_and(|own| is(text, &own)) == self.is_equal),
        }
    }
}

/// The hash by which Redis's `DIGEST` names a string.
pub(crate) fn digest(workspace: &mut Workspace<'_>, key: &[u8]) -> Result<Option<String>, ProgramError> {
    let Some(value) = workspace.get(key)?.map(|item| item.value.to_bytes()) else { return Ok(None) };
    workspace.charge(value.len())?;
    Ok(Some(format!("{:016x}", xxh3_64(&value))))
}

impl Condition<'_> {
    pub(crate) fn holds(self, workspace: &mut Workspace<'_>, key: &[u8]) -> Result<bool, ProgramError> {
        match self {
            Self::Missing => Ok(workspace.item(key)?.is_none()),
            Self::Exists => Ok(workspace.item(key)?.is_some()),
            Self::Compared(comparison, text) => comparison.holds(workspace, key, text),
        }
    }
}
