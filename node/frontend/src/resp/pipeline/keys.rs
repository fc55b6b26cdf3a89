//! Pure: the keys of the commands under way, and which further commands may use them.
//!
//! Reads of one key overlap. Above ONE, a later one must not find less than an earlier one, so they overlap only within a quorum
//! batch, which keeps them in order.

use hashbrown::HashTable;
use shoal_node_base::limits;
use xxhash_rust::xxh3::xxh3_64;

/// What stands for a key. Of two with the same hash one waits for the other, which does no harm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct KeyHash(u64);

/// What a command does with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Use {
    /// It reads at ONE.
    Read,
    /// It reads at another level, perhaps as the request with this number in the present batch.
    OrderedRead(Option<u16>),
    Write,
    /// It has stored a value or a tombstone, and waits only for the leader. Reads and further such writes follow it on every link.
    Stored,
}

/// The keys that had to be waited for since the pipeline was last empty.
#[derive(Default)]
pub(super) struct OpenKeys {
    /// Each with its last use, and the batch of that.
    uses: HashTable<(KeyHash, Use, u32)>,
    batch: u32,
    /// An `MGET` is under way, which may have to read all its keys again.
    reads_any: bool,
    /// Some key holds reads back.
    is_guarded: bool,
}

impl KeyHash {
    #[inline]
    pub(super) fn of(key: &[u8]) -> Self {
        Self(xxh3_64(key))
    }
}

impl OpenKeys {
    /// Whether a write of `key` may start.
    #[inline]
    pub(super) fn admits_write(&self, key: &[u8]) -> bool {
        !self.reads_any && self.use_of(KeyHash::of(key)).is_none()
    }

    /// Whether a plain write of a value or a tombstone may start.
    #[inline]
    pub(super) fn admits_store(&self, key: &[u8]) -> bool {
        !self.reads_any && matches!(self.use_of(KeyHash::of(key)), None | Some(Use::Stored))
    }

    /// Whether all commands under way wait only for their leaders.
    pub(super) fn are_all_stored(&self) -> bool {
        !self.reads_any && self.uses.iter().all(|(_, used, _)| *used == Use::Stored)
    }

    /// Whether a read of `key` may start. It may be one that `joins_batch`.
    #[inline]
    pub(super) fn admits_read(&self, key: &[u8], joins_batch: bool) -> bool {
        !self.is_guarded
            || match self.use_of(KeyHash::of(key)) {
                None | Some(Use::Read | Use::Stored) => true,
                Some(Use::OrderedRead(number)) => number.is_some() && joins_batch,
                Some(Use::Write) => false,
            }
    }

    /// Notes a use of a key. Returns the number of the read in the present batch that it follows.
    #[inline]
    pub(super) fn note(&mut self, key: KeyHash, used: Use) -> Option<u16> {
        self.is_guarded |= used != Use::Read;
        let entry = self.uses.entry(key.0, |(other, ..)| *other == key, |(key, ..)| key.0);
        let (_, last, batch) = entry.or_insert((key, Use::Read, self.batch)).into_mut();
        let earlier = if let Use::OrderedRead(number) = *last { number } else { None };
        let earlier = earlier.filter(|_| *batch == self.batch);
        if used != Use::Read || *last == Use::Stored {
            (*last, *batch) = (used, self.batch);
        }
        earlier
    }

    pub(super) fn note_mget(&mut self) {
        self.reads_any = true;
    }

    /// Further requests get numbers in another batch.
    pub(super) fn end_batch(&mut self) {
        self.batch = self.batch.wrapping_add(1);
    }

    pub(super) fn clear(&mut self) {
        self.uses.clear();
        self.uses.shrink_to(limits::USUAL_RUN, |(key, ..)| key.0);
        (self.reads_any, self.is_guarded) = (false, false);
    }

    #[inline]
    fn use_of(&self, key: KeyHash) -> Option<Use> {
        let (_, used, batch) = self.uses.find(key.0, |(other, ..)| *other == key)?;
        Some(if matches!(used, Use::OrderedRead(_)) && *batch != self.batch {
            Use::OrderedRead(None)
        } else {
            *used
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_above_one_overlap_on_a_key_only_within_their_batch() {
        let (mut keys, [a, b]) = (OpenKeys::default(), [b"a", b"b"].map(|key| KeyHash::of(key)));
        assert_eq!([keys.note(a, Use::Read), keys.note(b, Use::OrderedRead(Some(1)))], [None, None]);
        assert!(keys.admits_read(b"a", false) && keys.admits_read(b"b", true));
        assert!(!keys.admits_read(b"b", false) && !keys.admits_write(b"a"));
        assert_eq!(keys.note(b, Use::OrderedRead(Some(2))), Some(1));
        assert_eq!(keys.note(b, Use::Read), Some(2));
        keys.end_batch();
        assert!(!keys.admits_read(b"b", true));
        keys.clear();
        assert!(keys.admits_write(b"b"));
    }
}
