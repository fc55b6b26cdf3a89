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

    /// Adds the size of each keyspace to `sums`, given `all` values of the shard.
    pub(super) fn add_to(&self, all: KeyspaceSize, sums: &mut [KeyspaceSize; DATABASES]) {
        let mut sizes = self.0.as_deref().copied().unwrap_or_default();
        sizes[Keyspace::FIRST.index()] = sizes.iter().fold(all, |rest, size| KeyspaceSize {
            entries: rest.entries - size.entries,
            expiring: rest.expiring - size.expiring,
        });
        for (sum, size) in sums.iter_mut().zip(sizes) {
            sum.entries += size.entries;
            sum.expiring += size.expiring;
        }
    }

    #[inline]
    fn size_of(&mut self, key: &[u8], fields: &Fields) -> Option<&mut KeyspaceSize> {
        let keyspace = Keyspace::of(key);
        let is_counted = keyspace != Keyspace::FIRST && fields.kind == Kind::Value;
        is_counted.then(|| &mut self.0.get_or_insert_default()[keyspace.index()])
    }
}
