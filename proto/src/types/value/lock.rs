//! The mark that tells a held lock from a string with the same bytes.
//!
//! Only the commands of locks set it. It is no part of the version, the hash or the order of values, so owners agree with one
//! of 0.1.4, which keeps no marks. That release knows a lock by its text. What it has sent or stored is read by its own rule, because
//! a held lock must not become evictable in an upgrade.

use super::{Content, Shared, Value};
use crate::types::Version;
use std::sync::Arc;

#[doc(hidden)]
impl Value {
    /// The value of a held lock is this, followed by its fencing token.
    pub const LOCK_PREFIX: &str = "lock:";

    /// Whether it is marked as a held lock.
    #[must_use]
    #[inline]
    pub fn is_lock(&self) -> bool {
        matches!(self.0, Content::Shared(Shared::Lock(_)))
    }

    /// The same string, marked as a held lock. Any change of its bytes drops the mark.
    #[must_use]
    pub fn into_lock(self) -> Self {
        match self.0 {
            Content::String(bytes) => Self(Content::Shared(Shared::Lock(Arc::new(bytes)))),
            Content::Shared(_) => self,
        }
    }

    /// What a message or a snapshot says about the mark. It says nothing where no reader could take the value for a lock.
    #[must_use]
    #[inline]
    pub fn lock_mark(&self) -> Option<bool> {
        (self.is_lock() || self.has_text_of_lock()).then(|| self.is_lock())
    }

    /// The value of `version` that has arrived with this [mark](Self::lock_mark).
    #[must_use]
    #[inline]
    pub fn with_lock_mark(self, mark: Option<bool>, version: &Version) -> Self {
        let is_lock = version.may_be_lock() && mark.unwrap_or_else(|| self.has_text_of_lock());
        if is_lock { self.into_lock() } else { self }
    }

    /// The rule of 0.1.4. Tokens are ticks of the clock, which have 16 digits from 2001 on.
    #[inline]
    fn has_text_of_lock(&self) -> bool {
        let token = || self.as_bytes().strip_prefix(Self::LOCK_PREFIX.as_bytes());
        self.string_len() == Self::LOCK_PREFIX.len() + 16
            && token().is_some_and(|it| it.iter().all(u8::is_ascii_digit))
    }
}

impl Version {
    /// Whether its value can keep the mark of a lock: it is an edit that expires.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn may_be_lock(&self) -> bool {
        self.ballot().is_some() && self.expires_at.is_some()
    }
}
