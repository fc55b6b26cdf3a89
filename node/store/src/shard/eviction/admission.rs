//! Which writes a shard takes when it cannot evict enough for them.
//!
//! A full shard must let clients drain it. So it takes every value that is no larger than the one it replaces, although the
//! entry may need a longer header or a page of another class. Some other writes may use a reserve beyond the limit.
//!
//! A rebuild may use the reserves of all shards together, so the order of keys does not matter. Meanwhile the node counts the
//! spared values that it has yet to copy, and refuses writes that would take their room. A decided transaction is stored even
//! beyond the reserves.
//!
//! A full shard takes spared keys from anti-entropy until half of its reserve is used, and edits that their leader has admitted
//! until all is used. Edits that too few owners hold, when a read or a pop needs them, may go 1 MiB beyond that. The node's own snapshot
//! is always taken, unless the limit or the policy has changed. The write that reaches a bound may exceed it by its own size.
//!
//! A full owner answers `Full` and stores nothing. No hint is kept for it, as that would take memory elsewhere. The write fails
//! with `OUT_OF_MEMORY` if its level needs that owner. Otherwise read repair brings the value, unless anti-entropy has counted it
//! as evicted there. The node fetches a spared value itself once it has room.

use crate::{
    limits::{FINISHING_BYTES, STORE_RESERVE_PART, STORE_SHARD_BYTES_MAX},
    shard::*,
};
use shoal_membership::hooks::sometimes;

/// The reserve of the largest shard ends here, which leaves the arena room for one more round.
const MOST_BYTES: u64 = STORE_SHARD_BYTES_MAX + 8 * 1024 * 1024;

/// The most that a change of expiry adds to an entry.
const EXPIRY_BYTES: u64 = 32;

/// The memory that a write may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Allowance {
    Limit,
    /// Half of the reserve, too, beside the tombstones in it: those may be waiting for this copy.
    HalfReserve,
    /// The reserve, too. The write that exhausts it may be of any size.
    Reserve,
    /// Any: [`Shard::takes_edit`] has admitted its round as a whole.
    Granted,
    /// Whatever the arena can address: the store as a whole has room for a spared value.
    Arena,
}

impl Allowance {
    pub(in crate::shard) fn of(entry: &Entry, cause: Cause, is_spared: bool) -> Self {
        match cause {
            Cause::User if entry.rank().local_ballot().is_some() => Self::Granted,
            // An owner that had no room for a value must not keep clients from reading it, or from changing its expiry.
            Cause::User if entry.rank().touched_at.is_some() => Self::Reserve,
            Cause::Repair => Self::Reserve,
            // The source may have used its reserve.
            Cause::Rebuild => Self::Reserve,
            // Owners fill up at slightly different moments, which must not cost a key its copies.
            Cause::Round if is_spared => Self::HalfReserve,
            Cause::User | Cause::Hint | Cause::Round => Self::Limit,
        }
    }
}

impl Shard {
    /// Why `new`, which holds `entry`, is not stored, if there is a reason.
    pub(in crate::shard) fn refused(
        &mut self,
        (new, entry): (&New<'_>, &Entry),
        found: Option<Loc>,
        allowance: impl Fn() -> Allowance,
    ) -> Option<PutOutcome> {
        if new.fields.kind != Kind::Value {
            return None;
        }
        let len = new.fields.header_len(false) + new.key.len() + new.fields.value_len;
        let shelved = new.body.map_or(0, Body::shelved_bytes);
        let limit = self.room_when_empty();
        if self.spared == Spared::None && class::cost_at_most(len) + shelved <= limit {
            return None;
        }
        let bytes = class::cost(len, |_| false) + shelved;
        // Loans may have left the shard smaller than a value that it must keep.
        if bytes > limit
            && !(new.is_spared && (allowance() == Allowance::Arena || self.is_no_larger(entry, found)))
        {
            self.counters.refused.too_large += 1;
            return Some(PutOutcome::TooLarge { bytes, limit });
        }
        if self.spared == Spared::None {
            return None;
        }
        let freed =
            found.filter(|at| self.entries.list(*at) == SPARED).map_or(0, |at| self.entries.weight(at));
        let cost = self.entries.cost(new) + shelved;
        let is_taken = (self.fits(cost, freed) && (!new.is_spared || self.fits_beside_awaited(cost, freed)))
            || self.is_no_larger(entry, found)
            || match allowance() {
                Allowance::Limit => false,
                Allowance::HalfReserve => {
                    self.overdraft()
                        < self.reserve().min(self.reserve() / 2 + self.entries.sum(GUARDED).bytes)
                }
                Allowance::Reserve => self.overdraft() < self.reserve(),
                Allowance::Granted => true,
                Allowance::Arena => self.used() < MOST_BYTES + self.limits.lent,
            };
        (!self.counted(is_taken)).then_some(PutOutcome::Full { bytes, limit: self.limits.bytes })
    }

    /// A put that neither the limit nor the reserve of this shard refuses.
    pub(crate) fn put_spared(
        &mut self,
        place: Place<'_>,
        entry: (&Entry, &Body<'_>),
        cause: Cause,
        now: UnixMillis,
    ) -> PutOutcome {
        self.doubt_if_late(place.vnode, entry.0.rank().stamp());
        self.put_within((Some(Allowance::Arena), None), place, entry, cause, Holders::of(cause), now)
    }

    pub(crate) fn add_footprint_to(&self, footprint: &mut crate::Footprint) {
        footprint.limit += self.limits.bytes;
        footprint.fixed += self.fixed;
        self.entries.add_spared_to(footprint);
    }

    /// Counts a value that is gone although the policy has not chosen it.
    pub(crate) fn note_lost(&mut self, bytes: u64) {
        self.agreement.note_gap();
        self.lost.count += 1;
        self.lost.bytes += bytes;
    }

    /// The bytes that it could give to one entry.
    #[inline]
    pub(crate) fn room_when_empty(&self) -> u64 {
        let tables = self.policy.bytes() + self.entries.index_bytes() + self.read_times.bytes();
        self.limits.bytes.saturating_sub(self.fixed + tables)
    }

    /// Whether this owner takes an entry that the leader of a round has admitted.
    pub(crate) fn takes_edit(&mut self, place: Place<'_>, entry: &Entry) -> bool {
        let is_taken = entry.value().is_none()
            || self.overdraft() < self.reserve()
            || self.is_no_larger(entry, self.entries.find(place.vnode, place.hash, place.key));
        self.counted(is_taken)
    }

    /// Whether it may refuse the edit of a round that begins now. Other rounds may take the rest of the reserve meanwhile.
    pub(crate) fn is_nearly_exhausted(&self) -> bool {
        self.overdraft() >= self.reserve() / 4 * 3
    }

    /// Whether this owner takes an edit that a read has to decide.
    pub(crate) fn can_finish(&self) -> bool {
        if self.overdraft() >= self.reserve() {
            sometimes("edit decided beyond the reserve");
        }
        self.overdraft() < self.reserve() + FINISHING_BYTES && self.used() < MOST_BYTES + self.limits.lent
    }

    /// Whether the leader of a round may add `bytes`. It leaves half of the reserve to owners that are fuller: an edit that only
    /// the leader holds would keep all later ones from their quorum.
    pub(crate) fn admits_growth(&mut self, bytes: u64, may_use_reserve: bool) -> bool {
        self.counted(if may_use_reserve {
            self.overdraft() < self.reserve() / 2
        } else {
            self.fits(bytes, 0) && self.fits_beside_awaited(bytes, 0)
        })
    }

    /// Whether `bytes` fit beside the spared values, of which `freed` bytes go.
    pub(in crate::shard) fn fits(&self, bytes: u64, freed: u64) -> bool {
        self.entries.sum(SPARED).bytes + bytes <= self.capacity() + freed
    }

    /// The same beside those that a rebuild has yet to bring. A write may replace one of them, so it gets half of the reserve.
    #[inline]
    fn fits_beside_awaited(&self, bytes: u64, freed: u64) -> bool {
        let awaited = self.slack.awaited();
        awaited == 0 || self.fits(bytes + awaited, freed + self.reserve() / 2)
    }

    fn is_no_larger(&self, entry: &Entry, found: Option<Loc>) -> bool {
        let held = found.filter(|at| self.is_live(*at));
        match held.map(|at| entry.value_size().cmp(&self.entries.value_size(at))) {
            Some(Ordering::Less) => true,
            Some(Ordering::Equal) => self.used() < MOST_BYTES + self.limits.lent,
            Some(Ordering::Greater) | None => false,
        }
    }

    /// Bytes beyond the limit that no eviction would free.
    pub(crate) fn overdraft(&self) -> u64 {
        let evictable = self.values().bytes - self.entries.sum(SPARED).bytes;
        self.used().saturating_sub(self.limits.bytes + evictable)
    }

    /// It covers what changes of expiry may have added, so that a snapshot of small values fits again.
    pub(crate) fn reserve(&self) -> u64 {
        let for_expiries = self.entries.expiring() * EXPIRY_BYTES;
        let own = self.limits.bytes - self.limits.lent;
        (own / STORE_RESERVE_PART + for_expiries).min(MOST_BYTES - own)
    }

    /// Counts a refusal.
    pub(in crate::shard) fn counted(&mut self, is_taken: bool) -> bool {
        self.counters.refused.full += u64::from(!is_taken);
        is_taken
    }
}
