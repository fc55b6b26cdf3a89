//! Moves strings to flash and back. A stub keeps key and version in memory, so the entry counts as held.
//!
//! The shard appends under its lock, so its list of stubs is in the order of the log.

use super::*;
use crate::{
    cold::{Extent, Summary},
    compression::Codec,
    eviction::recent_hits::EVENTS_PER_VALUE,
    flash::Flash,
    limits::{COLD_KEY_BYTES, COMPRESSED_UNDER_LOCK_BYTES, FLASH_VALUE_BYTES, STUBS_PER_VALUE_BYTE},
};
use shoal_membership::hooks::sometimes;
use std::ops::Range;

/// The history of reads is sized for so many times the values in memory. It then remembers a quarter as many keys as these.
const REMEMBERED: u64 = 2;
/// Reprieves in a row cover at most one part in so many of a shard, which bounds how long they hold its lock.
const REPRIEVED_PART: u64 = 4;

/// A search for popular values visits at most so many stubs.
const SEARCHED: usize = 4_096;

impl Shard {
    /// `buffer_bytes` are this shard's part of the log's write buffer.
    pub(crate) fn attach(&mut self, flash: Arc<Flash>, buffer_bytes: u64) {
        self.flash = Some(flash);
        self.fixed += buffer_bytes;
    }

    /// Moves a victim of the policy to flash. Returns false if it has to be evicted.
    #[inline]
    pub(super) fn spill(&mut self, at: Loc, hash: u64) -> bool {
        let Some(flash) = &self.flash else { return false };
        if !self.suits_flash(at) || !flash.admits(self.entries.stored_len(at), self.policy.uses(hash)) {
            return false;
        }
        let (summary, stored) = self.stored_form(at);
        let extent = flash.append(summary, stored);
        sometimes("value moved to flash");
        self.counters.spills += 1;
        self.reform(at, hash, &Body::stub(summary, extent), Some(STUBS))
    }

    /// Whether a victim is an extra copy that would displace other values from flash.
    #[inline]
    pub(super) fn is_needless_on_flash(&self, at: Loc, hash: u64) -> bool {
        self.flash.as_ref().is_some_and(|flash| {
            self.is_dispensable(at)
                && self.popular_hits(hash).is_none()
                && flash.head() < self.flash_full_until
        })
    }

    /// Notes that a value on flash is evicted for lack of room. Flash has room again after a whole lap without that.
    pub(super) fn note_flash_full(&mut self) {
        self.flash_full_until = self.flash.as_ref().map_or(0, |flash| flash.head() + flash.size);
    }

    /// The stubs of the popular values that lie before `end` in the log, the oldest first.
    pub(crate) fn popular_stubs(&self, end: u64) -> Vec<Stub> {
        let oldest = self.copies.as_ref().and_then(|_| self.entries.last(STUBS));
        std::iter::successors(oldest, |at| self.entries.before(*at))
            .take(SEARCHED)
            .take_while(|at| self.entries.extent(*at).position < end)
            .filter(|at| self.popular_hits(self.entries.hash(*at)).is_some())
            .filter_map(|at| self.stub(at))
            .collect()
    }

    /// Appends the `stored` bytes of a stub to the log once more.
    pub(crate) fn reinsert(&mut self, stub: &Stub, stored: Vec<u8>) {
        let (Some(at), Some(flash), Some(copies)) = (self.find_stub(stub), &self.flash, &mut self.copies)
        else {
            return;
        };
        if flash.admits(stored.len(), None) {
            // Marks have to end, or a log of popular values alone would go round for ever.
            copies.recent.age(EVENTS_PER_VALUE);
            let extent = flash.append(stub.summary, stored);
            self.reform(at, stub.key_hash, &Body::stub(stub.summary, extent), Some(STUBS));
            self.shed(EVICTIONS, Need::Value);
        }
    }

    fn suits_flash(&self, at: Loc) -> bool {
        let head = self.entries.head(at);
        record::form(head).is_string()
            && record::key_len(head) < COLD_KEY_BYTES
            && self.entries.value_len(at) >= FLASH_VALUE_BYTES
    }

    /// Each byte of a new string that could move to flash lets a byte that cannot stay in memory for one more lap.
    #[inline]
    pub(super) fn earn_reprieve(&mut self, value: Option<&Value>) {
        if self.flash.is_some()
            && let len @ FLASH_VALUE_BYTES.. = value.map_or(0, Value::string_len)
        {
            self.reprieve = (self.reprieve + len as u64).min(self.limits.bytes / REPRIEVED_PART);
        }
    }

    /// Keeps a victim that would be lost, so that the policy comes to one that flash takes. Returns whether it stays.
    #[inline]
    pub(super) fn reprieve(&mut self, at: Loc) -> bool {
        let stays = self.reprieve > 0 && self.entries.weight(at) <= self.reprieve && !self.suits_flash(at);
        if stays {
            self.reprieve -= self.entries.weight(at);
            self.entries.move_first(at, self.policy.list_of_edited(self.entries.list(at)));
        }
        stays
    }

    /// The bytes of a string for the log.
    fn stored_form(&self, at: Loc) -> (Summary, Vec<u8>) {
        let stored = self.entries.stored(at, Flash::OVERHEAD);
        if let Some(summary) = self.entries.summary(at) {
            return (summary, stored);
        }
        // The policy may evict a value before it has turned cold.
        let codec = self.cooling.codec(self.entries.key_start(at), stored.len());
        match (stored.len() <= COMPRESSED_UNDER_LOCK_BYTES).then(|| codec.compress(&stored)).flatten() {
            Some(compressed) => (Summary::of(&stored, codec), compressed),
            None => (Summary::of(&stored, Codec::Off), stored),
        }
    }

    /// Gives a stub the version of an edit or a new expiry that leaves its value as it is. Returns false for any other entry.
    ///
    /// One round may store thousands of values anew. In memory they would displace others faster than the log takes those.
    #[cold]
    pub(super) fn renew_stub(
        &mut self,
        at: Loc,
        place: Place<'_>,
        (entry, is_quorum): (&Entry, bool),
        now: UnixMillis,
    ) -> bool {
        let (Some(flash), Some(Stub { summary, extent, .. }), Some(value)) =
            (&self.flash, self.stub(at), entry.value())
        else {
            return false;
        };
        let is_renewed = entry.rank().touched_at.is_some()
            && !self.spared.includes(entry)
            && !flash.overwrites_soon(extent)
            && value.string_len() == summary.len as usize
            && value.hash() == summary.hash;
        if is_renewed {
            let body = Body::stub(summary, extent);
            // The policy does not know stubs, so this is no use.
            self.replace(
                at,
                &new(place, (entry.rank(), is_quorum), Some(&body), false, true, now),
                Cause::Repair,
            );
            self.shed(EVICTIONS, Need::Value);
        }
        is_renewed
    }

    /// The oldest stub, if stubs have outgrown their share of the memory that the policy manages.
    #[inline]
    pub(super) fn surplus_stub(&self) -> Option<Loc> {
        let evictable = self.entries.in_memory().bytes - self.entries.sum(SPARED).bytes;
        (self.entries.sum(STUBS).bytes > evictable * STUBS_PER_VALUE_BYTE)
            .then(|| self.entries.last(STUBS))?
    }

    /// Counts a user's read of a loaded value. One that was read a moment ago, too, returns to memory.
    pub(crate) fn count_flash_hit(&mut self, stub: &Stub, value: &Value, now: UnixMillis) {
        self.hits += 1;
        self.counters.flash_hits += 1;
        self.read_times.note(stub.key_hash, now);
        self.find_stub(stub).into_iter().for_each(|at| self.count_for_owners(at, stub.key_hash, now));
        let returns =
            self.read_from_flash.returns(stub.key_hash, self.entries.in_memory().count * REMEMBERED);
        // Another value makes way for it, and would be lost if the log did not take that.
        let has_room = || self.flash.as_ref().is_some_and(|flash| flash.has_room());
        if let Some(at) = (returns && has_room()).then(|| self.find_stub(stub)).flatten() {
            sometimes("value returned from flash");
            let list = self.policy.list_of_new(stub.key_hash, true);
            self.store_plain(at, stub.key_hash, value, Some(list), now);
        } else if let Some(sketch) = self.policy.sketch() {
            // The policy admits it by this count when it returns.
            sketch.count(stub.key_hash);
        }
        self.shed(EVICTIONS, Need::Value);
    }

    /// Evicts a stub whose value cannot be read. Returns false if it has gone already.
    pub(crate) fn evict_unreadable(&mut self, stub: &Stub) -> bool {
        self.find_stub(stub).map(|at| self.evict_lost(at)).is_some()
    }

    /// Evicts stubs whose positions lie in `lost`, which covers one end of the log. Returns false if `budget` was too small.
    pub(crate) fn evict_stubs(&mut self, lost: &Range<u64>, budget: usize) -> bool {
        for _ in 0..budget {
            let mut ends = self.entries.last(STUBS).into_iter().chain(self.entries.first(STUBS));
            let Some(at) = ends.find(|at| lost.contains(&self.entries.extent(*at).position)) else {
                return true;
            };
            if lost.end < u64::MAX {
                self.note_flash_full();
            }
            self.evict_lost(at);
        }
        false
    }

    /// Its eviction record may exceed a limit.
    fn evict_lost(&mut self, at: Loc) {
        self.evict_stub(at);
        self.shed(EVICTIONS, Need::Tombstone);
    }

    pub(super) fn evict_stub(&mut self, at: Loc) {
        self.report_eviction(at);
        self.counters.flash_evictions += 1;
        if fault::active("flash_drops_without_record") {
            sometimes("value evicted");
            return self.remove(at);
        }
        self.evict(at, self.entries.hash(at));
    }

    /// Takes a stub from a snapshot. [`Shard::sort_stubs`] must follow the last one.
    pub(crate) fn put_stub(
        &mut self,
        place: Place<'_>,
        marked: (Version, bool),
        parts: (Summary, Extent),
        now: UnixMillis,
    ) {
        self.entries.note_time(now);
        if self.find(place, now).is_none() && self.eviction_record(place).is_none() {
            let body = Body::stub(parts.0, parts.1);
            self.add(&new(place, marked, Some(&body), false, true, now), Cause::Rebuild);
            self.shed(EVICTIONS, Need::Value);
        }
    }

    /// Restores the order of the log. A snapshot has stubs in the order of their hashes.
    pub(crate) fn sort_stubs(&mut self) {
        let all = std::iter::successors(self.entries.last(STUBS), |at| self.entries.before(*at));
        let mut all: Vec<_> = all.map(|at| (self.entries.extent(at).position, at)).collect();
        all.sort_unstable();
        all.into_iter().for_each(|(_, at)| self.entries.move_first(at, STUBS));
    }

    /// The stub at `at`, if the entry is one.
    #[inline]
    pub(super) fn stub(&self, at: Loc) -> Option<Stub> {
        let summary = self.is_stub(at).then(|| self.entries.summary(at))??;
        let (vnode, key_hash, rank) = (self.entries.vnode(at), self.entries.hash(at), self.entries.rank(at));
        let is_quorum = record::is_quorum(self.entries.head(at));
        Some(Stub { vnode, key_hash, rank, is_quorum, summary, extent: self.entries.extent(at) })
    }

    #[inline]
    pub(super) fn is_stub(&self, at: Loc) -> bool {
        self.entries.list(at) == STUBS
    }

    fn find_stub(&self, stub: &Stub) -> Option<Loc> {
        let found = self.entries.find_by_hash(stub.vnode, stub.key_hash);
        found.filter(|at| self.is_stub(*at) && self.entries.extent(*at) == stub.extent)
    }
}
