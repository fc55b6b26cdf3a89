//! Pure: counts a shard's values by keyspace.

use super::record::{Fields, Kind};
use shoal_proto::types::{DATABASES, Keyspace, KeyspaceSize};

/// The sizes of all keyspaces but the first. That one has the remaining values, so its writes count nothing here.
#[derive(Default)]
pub(super) struct Census(Option<Box<[KeyspaceSize; DATABASES]>>);

impl Census {
    /// Whether the shard has ever held a value outside the first keyspace.
    pub(super) fn is_used(&self) -> bool {
        self.0.is_some()
    }

    /// Counts an entry that is stored.
    #[inline]
    pub(super) fn add(&mut self, key: &[u8], fields: &Fields) {
        if let Some(size) = self.size_of(key, fields) {
            size.entries += 1;
            size.expiring += u64::from(fields.expires_at.is_some());
        }
    }

    /// Counts an entry that is removed. The beginning of its key is enough.
    pub(super) fn remove(&mut self, key: &[u8], fields: &Fields) {
        if let Some(size) = self.size_of(key, fields) {
            size.entries -= 1;
            size.expiring -= u64::from(fields.expires_at.is_some());
        }
    }

    /// `None` unless it [is used](Self::is_used).
    pub(super) fn sizes(&self) -> Option<&[KeyspaceSize; DATABASES]> {
        self.0.as_deref()
    }

    #[inline]
    fn size_of(&mut self, key: &[u8], fields: &Fields) -> Option<&mut KeyspaceSize> {
        let keyspace = Keyspace::of(key);
        let is_counted = keyspace != Keyspace::FIRST && fields.kind == Kind::Value;
        is_counted.then(|| &mut self.0.get_or_insert_default()[keyspace.index()])
    }
}
