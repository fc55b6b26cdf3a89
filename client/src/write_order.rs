//! Decides whether a write with a tag of this client is repeated, by the [rule](shoal_membership::write_order) of coordinators.

use shoal_membership::write_order::{Superseded, just_above};
use shoal_proto::types::Tag;
use shoal_proto::wire::kv::v1::{self as kv, Outcome};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use xxhash_rust::xxh3::xxh3_64;

/// Keys that share an entry displace each other.
const ENTRIES: usize = 4_096;
/// The part of an entry that has the hash of the key. The rest has the end of the tag's ticks.
const KEY_BITS: u64 = u64::MAX << 32;

/// The last write of each key that this client has begun. An earlier one that is still under way must not pass it.
pub(crate) struct WriteOrder {
    last: Box<[AtomicU64]>,
    repeats: AtomicU64,
}

/// The second attempt at a write.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Repeat {
    /// The tag of the first.
    pub(crate) first: Tag,
    pub(crate) tag: Tag,
    /// It is sent only if the key holds the plain write with this tag. The answer to a deletion does not tell whether its winner is a
    /// lock that was taken after the deletion had freed it.
    pub(crate) plain_winner: Option<Tag>,
}

impl WriteOrder {
    /// `seed` sets its repeats apart from those of other clients.
    pub(crate) fn new(seed: u64) -> Self {
        Self { last: (0..ENTRIES).map(|_| AtomicU64::new(0)).collect(), repeats: AtomicU64::new(seed) }
    }

    /// Notes that a write of `key` begins.
    pub(crate) fn begin(&self, key: &[u8], tag: Tag) {
        let (entry, mark) = self.entry(key, tag);
        entry.store(mark, Relaxed);
    }

    /// How a `write` of `key` is sent again after this `outcome`, if it is.
    pub(crate) fn repeat(
        &self,
        key: &[u8],
        write: Superseded,
        outcome: &Outcome,
        deletes: bool,
    ) -> Option<Repeat> {
        let winner = Tag::from_bits(outcome.superseded_by).filter(|winner| *winner > write.tag)?;
        let level = kv::Consistency::level(outcome.reached).ok()??;
        let is_ordered = (deletes && !outcome.degraded) || level.is_quorum(outcome.asked as usize);
        (is_ordered && !self.is_followed(key, write.tag) && write.may_follow(winner)).then_some(())?;
        let tag = just_above(winner, self.repeats.fetch_add(1, Relaxed))?;
        let may_free_lock = deletes && !write.is_from_future(winner);
        Some(Repeat { first: write.tag, tag, plain_winner: may_free_lock.then_some(winner) })
    }

    /// Whether this client has begun another write of `key` since the one with `tag`.
    pub(crate) fn is_followed(&self, key: &[u8], tag: Tag) -> bool {
        let (entry, mark) = self.entry(key, tag);
        let last = entry.load(Relaxed);
        last != mark && last & KEY_BITS == mark & KEY_BITS
    }

    fn entry(&self, key: &[u8], tag: Tag) -> (&AtomicU64, u64) {
        let hash = xxh3_64(key);
        (&self.last[hash as usize % ENTRIES], hash & KEY_BITS | tag.ticks() & !KEY_BITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::WriterId;
    use std::time::Duration;

    fn tag(ticks: u64) -> Tag {
        Tag::from_ticks(ticks, WriterId::client(1)).unwrap()
    }

    fn is_repeated(order: &WriteOrder, level: kv::Consistency, winner: u64, deletes: bool) -> bool {
        let superseded_by = tag(winner).to_bits();
        let outcome = Outcome { reached: level.into(), asked: 3, superseded_by, ..Outcome::default() };
        let write = Superseded { tag: tag(5), took: Duration::ZERO, uncertainty: Duration::ZERO };
        order.repeat(b"k", write, &outcome, deletes).is_some_and(|repeat| repeat.plain_winner.is_none())
    }

    #[test]
    fn deletions_and_writes_at_quorum_are_repeated_above_another_write() {
        let order = WriteOrder::new(0);
        order.begin(b"k", tag(5));
        assert!(is_repeated(&order, kv::Consistency::Quorum, 9, false));
        assert!(is_repeated(&order, kv::Consistency::One, 9_000, true));
        assert!(!is_repeated(&order, kv::Consistency::Quorum, 9, true), "it may be a later lock");
        assert!(!is_repeated(&order, kv::Consistency::One, 9, false));
        assert!(!is_repeated(&order, kv::Consistency::Quorum, 5, false), "an edit has built on it");
    }

    #[test]
    fn a_write_never_passes_a_later_one_of_its_own_client() {
        let order = WriteOrder::new(0);
        order.begin(b"k", tag(5));
        order.begin(b"other", tag(6));
        assert!(is_repeated(&order, kv::Consistency::Quorum, 9, false));
        order.begin(b"k", tag(7));
        assert!(!is_repeated(&order, kv::Consistency::Quorum, 9, false));
    }
}
