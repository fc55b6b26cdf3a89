//! What a caller has read and written, so that no read is behind it.

use crate::call::{Answer, outcome};
use parking_lot::Mutex;
use shoal_proto::types::{self, InvalidSession, Tag};
use shoal_proto::wire::kv::v1::operation::Op;
use std::sync::Arc;

/// Reads that never go back, at any level and by any node: calls of a handle made by
/// [`Client::with_session`](crate::Client::with_session) see what the session has read and written before, or something
/// newer. Where that cannot be had the call fails with [`ClientError::SessionUnmet`](crate::ClientError::SessionUnmet).
/// Clones are the same session.
///
/// It remembers 32 keys. Of a key that it may have forgotten, answers say
/// [`session_unknown`](crate::Outcome::session_unknown).
#[derive(Debug, Clone, Default)]
pub struct Session(
    // Held for a look at 32 numbers; never across an await.
    Arc<Mutex<types::Session>>,
);

impl Session {
    /// The session that was handed on as a token of [`Session::token`], or by another frontend.
    ///
    /// # Errors
    /// When the bytes are no session.
    pub fn from_token(token: &[u8]) -> Result<Self, InvalidSession> {
        Ok(Self(Arc::new(Mutex::new(types::Session::decode(token)?))))
    }

    /// The session as opaque bytes, a few hundred at most, for whoever goes on with it.
    #[must_use]
    pub fn token(&self) -> Vec<u8> {
        self.0.lock().encode()
    }

    /// Remembers what `other` does, and nothing else.
    pub(crate) fn copy_from(&self, other: &Self) {
        let seen = other.0.lock().clone();
        *self.0.lock() = seen;
    }

    /// Holds a read to what it has seen of its key. If there is anything, it returns the read as it was.
    pub(crate) fn hold_read(&self, op: &mut Op) -> Option<Box<Op>> {
        let Op::Get(get) = op else { return None };
        let seen = self.0.lock();
        seen.of(&get.key).at_least?;
        let plain = Box::new(Op::Get(get.clone()));
        get.session = Some(seen.about(&get.key).encode().into());
        Some(plain)
    }

    /// Holds an operation of any kind to what it has seen of its key. Returns what a write must be larger than.
    pub(crate) fn hold(&self, op: &mut Op) -> Option<Tag> {
        let (key, session) = match op {
            Op::Get(get) => (&get.key, &mut get.session),
            Op::Set(set) => (&set.key, &mut set.session),
            Op::Delete(delete) => (&delete.key, &mut delete.session),
            Op::Expire(expire) => (&expire.key, &mut expire.session),
        };
        let seen = self.0.lock();
        *session = Some(seen.about(key).encode().into());
        seen.of(key).newest()
    }

    /// The newest version of `key` that it remembers.
    pub(crate) fn remembered(&self, key: &[u8]) -> Option<Tag> {
        self.0.lock().of(key).at_least
    }

    /// Notes that this version of `key` was read or written.
    pub(crate) fn note_tag(&self, key: &[u8], tag: Tag) {
        self.0.lock().note(key, tag);
    }

    /// Notes a read of the version `tag`, and returns what it knew before; `None` if it has seen a newer one.
    pub(crate) fn admit(&self, key: &[u8], tag: Tag) -> Option<types::Seen> {
        let mut session = self.0.lock();
        let seen = session.of(key);
        session.note(key, tag);
        (seen.at_least <= Some(tag)).then_some(seen)
    }

    /// Notes what was answered of `key`.
    pub(crate) fn note(&self, key: &[u8], answer: &Answer) {
        if let Some(tag) = outcome(answer).and_then(|outcome| Tag::from_bits(outcome.tag)) {
            self.0.lock().note(key, tag);
        }
    }
}
