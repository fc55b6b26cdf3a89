//! Pure: counts a shard's values by keyspace, and knows where the keys of the small keyspaces are.
//!
//! All keyspaces share the index. So a small one lists the [`Spot`] of each of its keys, and a walk of it visits only those. A large
//! one has no such list: a good part of what its walk examines is its own. It gets a list again once it has been empty.
//!
//! The first keyspace costs nothing here while it is the only one, and has a list only beside a large one.

use super::{
    entries::Entries,
    index::Spot,
    record::{self, Fields, Kind},
};
use shoal_proto::types::{DATABASES, Keyspace, KeyspaceSize};

/// The most keys of a small keyspace in one shard.
pub(super) const FEW_KEYS: usize = 4096;

#[derive(Default)]
pub(super) struct Census(Option<Box<Counts>>);

struct Counts {
    /// Of all keyspaces but the first. That one has the remaining values.
    sizes: [KeyspaceSize; DATABASES],
    keys: [Keys; DATABASES],
    /// Of all lists.
    list_bytes: usize,
}

/// The values and tombstones of a keyspace. An eviction record has no key, and belongs to none.
struct Keys {
    count: usize,
    /// Ascending; `None` if they are not listed.
    spots: Option<Vec<Spot>>,
}

impl Census {
    /// Whether the shard has ever held a key outside the first keyspace.
    #[inline]
    pub(super) fn is_used(&self) -> bool {
        self.0.is_some()
    }

    /// Begins to count, in a shard that has so many keys of the first keyspace and no others.
    pub(super) fn begin(&mut self, first_keys: usize) {
        let mut keys = std::array::from_fn(|_| Keys { count: 0, spots: Some(Vec::new()) });
        keys[Keyspace::FIRST.index()] = Keys { count: first_keys, spots: None };
        self.0 = Some(Box::new(Counts { sizes: Default::default(), keys, list_bytes: 0 }));
    }

    #[inline]
    pub(super) fn bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |counts| (size_of::<Counts>() + counts.list_bytes) as u64)
    }

    /// `None` unless it [is used](Self::is_used).
    pub(super) fn sizes(&self) -> Option<&[KeyspaceSize; DATABASES]> {
        self.0.as_ref().map(|counts| &counts.sizes)
    }

    /// Where the keys of `keyspace` are; `None` if they may be anywhere.
    pub(super) fn spots(&self, keyspace: Keyspace) -> Option<&[Spot]> {
        match &self.0 {
            Some(counts) => counts.keys[keyspace.index()].spots.as_deref(),
            None => (keyspace != Keyspace::FIRST).then_some(&[]),
        }
    }

    /// Counts a value or a tombstone that has just been added to `entries`.
    pub(super) fn add(&mut self, keyspace: Keyspace, fields: &Fields, spot: Spot, entries: &Entries) {
        let Some(counts) = &mut self.0 else { return };
        counts.count_value(keyspace, fields, u64::wrapping_add);
        counts.keys[keyspace.index()].count += 1;
        let Some(mut spots) = counts.take_list(keyspace) else { return };
        if spots.len() < FEW_KEYS {
            spots.insert(spots.partition_point(|other| *other < spot), spot);
            return counts.set_list(keyspace, spots);
        }
        // Only while no other one is large does the shard have few entries to look through.
        let first = &counts.keys[Keyspace::FIRST.index()];
        if counts.large_keyspaces() == 1 && first.spots.is_none() && first.count <= FEW_KEYS {
            let of_first = entries.spots().filter(|(_, at)| {
                !record::is_eviction_record(entries.head(*at))
                    && Keyspace::of(entries.key_start(*at)) == Keyspace::FIRST
            });
            counts.set_list(Keyspace::FIRST, of_first.map(|(spot, _)| spot).collect());
        }
    }

    /// Counts one that is removed.
    pub(super) fn remove(&mut self, keyspace: Keyspace, fields: &Fields, spot: Spot) {
        let Some(counts) = &mut self.0 else { return };
        counts.count_value(keyspace, fields, u64::wrapping_sub);
        counts.keys[keyspace.index()].count -= 1;
        let spots = counts.take_list(keyspace);
        if counts.keys[keyspace.index()].count == 0 {
            if keyspace != Keyspace::FIRST || counts.large_keyspaces() > 0 {
                counts.set_list(keyspace, Vec::new());
            }
        } else if let Some(mut spots) = spots {
            spots.remove(spots.partition_point(|other| *other < spot));
            counts.set_list(keyspace, spots);
        }
    }

    /// Counts a new version in the place of an `old` one.
    #[inline]
    pub(super) fn replace(&mut self, key: &[u8], old: &Fields, new: &Fields) {
        if let Some(counts) = &mut self.0 {
            counts.count_value(Keyspace::of(key), old, u64::wrapping_sub);
            counts.count_value(Keyspace::of(key), new, u64::wrapping_add);
        }
    }

    #[cfg(test)]
    pub(super) fn check(&self, entries: &Entries) {
        let Some(counts) = &self.0 else { return };
        let mut found: [Vec<Spot>; DATABASES] = Default::default();
        for (spot, at) in entries.spots().filter(|(_, at)| !record::is_eviction_record(entries.head(*at))) {
            found[Keyspace::of(&entries.key(at)).index()].push(spot);
        }
        for (keys, found) in counts.keys.iter().zip(found) {
            assert!(keys.count == found.len() && keys.spots.as_ref().is_none_or(|spots| *spots == found));
        }
    }
}

impl Counts {
    fn count_value(&mut self, keyspace: Keyspace, fields: &Fields, by: fn(u64, u64) -> u64) {
        if keyspace != Keyspace::FIRST && fields.kind == Kind::Value {
            let size = &mut self.sizes[keyspace.index()];
            size.entries = by(size.entries, 1);
            size.expiring = by(size.expiring, fields.expires_at.is_some().into());
        }
    }

    /// How many are large, apart from the first.
    fn large_keyspaces(&self) -> usize {
        self.keys[Keyspace::FIRST.index() + 1..].iter().filter(|keys| keys.spots.is_none()).count()
    }

    fn take_list(&mut self, keyspace: Keyspace) -> Option<Vec<Spot>> {
        let spots = self.keys[keyspace.index()].spots.take()?;
        self.list_bytes -= spots.capacity() * size_of::<Spot>();
        Some(spots)
    }

    /// The keyspace must have none.
    fn set_list(&mut self, keyspace: Keyspace, spots: Vec<Spot>) {
        self.list_bytes += spots.capacity() * size_of::<Spot>();
        self.keys[keyspace.index()].spots = Some(spots);
    }
}
