//! How long tombstones and eviction records stay, and how much memory they take.
//!
//! A version is *guarded* if it is a deletion, an edit, a change of expiry or a write at a quorum, or has replaced one that was not
//! settled. An owner that has missed it would bring the older value back, so its tombstone or eviction record stays until it is
//! settled. Beyond their room, guarded ones displace values. Then the node slows writers down, or, if it cannot settle, the shard
//! refuses writes that would add more.
//!
//! All others stay only while there is room. So a cache that is written at ONE keeps its memory for values.
//!
//! A full cache evicts most new values within seconds. To remember each would take 37 bytes for some 20 s: 74 MB at 100,000
//! writes a second. `ONE` promises no freshness, so one bit of each entry tells whether a quorum relies on it.
//!
//! **Rejected:** guarding every write, which lowers the hit ratio of a busy cache and stops it while a member is down.
//!
//! **Cost:** writes above `ONE` can displace values, and be slowed down or refused under every policy.
//!
//! Unguarded ones come from plain writes at `ONE` and from sole owners. The oldest goes first, and `markers_dropped` and
//! `ghosts_dropped` count them. One that an owner has missed in an [absence](crate::eviction::absences) goes round
//! again instead.

use super::*;
use crate::limits::{GUARDED_PERCENT_FOR_DELETIONS, GUARDED_PERCENT_FOR_VALUES, HURRY_AT_PRESSURE};

/// The pause between two passes, as a part of a settle step.
const PASSES: u32 = 2;
/// The same under pressure.
const HURRIED_PASSES: u32 = 20;
/// So many records of an absence may go round again for each record that is dropped. That bounds the work, and their part of the room.
const KEPT_PER_DROPPED: u64 = 3;

/// A pass over all tombstones and eviction records in search of what is settled.
#[derive(Default)]
pub(super) struct Pass {
    /// Each list, with how many it has still to visit.
    left: [(usize, u64); 2],
    began: Option<UnixMillis>,
    /// How often anything had been settled by then.
    settlings: u64,
}

impl Pass {
    /// Counts one visit, and returns its list.
    fn advance(&mut self) -> Option<usize> {
        let (list, left) = self.left.iter_mut().find(|(_, left)| *left > 0)?;
        *left -= 1;
        Some(*list)
    }
}

impl Shard {
    /// Whether `version` is guarded in the place of what is `known` of its key. If that outranks it, it takes over the guard.
    #[inline]
    pub(super) fn guard(
        &mut self,
        vnode: Vnode,
        known: Option<Loc>,
        version: &Version,
        holders: Holders,
    ) -> bool {
        if holders.guard(version) && self.awaits_owners(vnode, version) {
            known
                .filter(|at| self.entries.rank(*at) >= *version)
                .into_iter()
                .for_each(|at| self.entries.guard(at));
            return true;
        }
        holders != Holders::One
            && known.is_some_and(|at| {
                record::is_guarded(self.entries.head(at)) && self.awaits_owners(vnode, &self.entries.rank(at))
            })
    }

    /// Whether some owner may lack `version`. A vnode that was never sealed has no anti-entropy to wait for.
    fn awaits_owners(&self, vnode: Vnode, version: &Version) -> bool {
        let marks = &self.agreement.marks;
        marks.settled(vnode) < Some(version.stamp()) && marks.sealed(vnode).is_some()
    }

    pub(super) fn list_of_tombstone(&self, fields: &Fields) -> usize {
        let is_needed = fields.is_guarded && self.awaits_owners(fields.vnode, &fields.rank());
        if is_needed && !fault::active("unsettled_tombstones_dropped") { GUARDED } else { TOMBSTONES }
    }

    /// Refuses a client's write that there is no room to guard. Copies from other owners are taken, because they lead to
    /// settling. So are edits: their leader has asked [`Self::admits_guarded`].
    #[inline]
    pub(super) fn crowded_out(
        &mut self,
        new: &New<'_>,
        known: Option<Loc>,
        cause: Cause,
    ) -> Option<PutOutcome> {
        let is_plain = || matches!(cause, Cause::User | Cause::Hint) && new.fields.rank().ballot().is_none();
        if !self.is_crowded || !new.fields.is_guarded || !is_plain() {
            return None;
        }
        let (bytes, has_value) = (self.entries.cost(new), new.fields.kind == Kind::Value);
        let is_taken = match known {
            // The tombstone of a tiny value is larger than the value.
            Some(at) => has_value || bytes <= self.entries.weight(at) || self.overdraft() < self.reserve(),
            None => self.can_guard_another(has_value),
        };
        (!self.counted(is_taken)).then_some(PutOutcome::Full { bytes, limit: self.limits.bytes })
    }

    /// Whether the leader of a round may store a value or a tombstone under this key.
    pub(crate) fn admits_guarded(&mut self, place: Place<'_>, has_value: bool) -> bool {
        let is_taken = !self.is_crowded
            || self.can_guard_another(has_value)
            || self.entries.find(place.vnode, place.hash, place.key).is_some()
            || self.eviction_record(place).is_some();
        self.counted(is_taken)
    }

    /// Whether a client's deletion of an unknown key, with this version, would be refused.
    pub(super) fn lacks_room_for_tombstone(&self, vnode: Vnode, version: &Version) -> bool {
        self.is_crowded && self.awaits_owners(vnode, version) && !self.can_guard_another(false)
    }

    fn can_guard_another(&self, has_value: bool) -> bool {
        let percent = if has_value { GUARDED_PERCENT_FOR_VALUES } else { GUARDED_PERCENT_FOR_DELETIONS };
        let has_room =
            self.entries.sum(GUARDED).bytes * 100 < (self.limits.bytes - self.limits.lent) * percent;
        (has_room || self.agreement.has_backpressure()) && self.overdraft() < self.reserve() / 2
    }

    /// The used part of the room for tombstones and eviction records.
    pub(crate) fn pressure(&self) -> f64 {
        self.entries.tombstones().bytes as f64 / self.limits.tombstone_bytes.max(1) as f64
    }

    /// The same for the guarded ones.
    pub(crate) fn guarded_pressure(&self) -> f64 {
        self.entries.sum(GUARDED).bytes as f64 / self.limits.tombstone_bytes.max(1) as f64
    }

    /// Drops the oldest that are not guarded, until all fit their room.
    pub(super) fn shed_tombstones(&mut self) {
        while self.entries.tombstones().bytes > self.limits.tombstone_bytes
            && !fault::active("keep_tombstones_for_ever")
            && let Some(at) = self.entries.last(TOMBSTONES)
        {
            let held = self.entries.fields(at);
            if self.may_go_round(&held) {
                self.gone_round += 1;
                self.entries.move_first(at, TOMBSTONES);
                continue;
            }
            self.gone_round = self.gone_round.saturating_sub(KEPT_PER_DROPPED);
            self.agreement.note_drop(&held);
            let is_settled = self.is_settled(&held);
            self.newest_forgotten = self.newest_forgotten.max((!is_settled).then_some(held.tag));
            match (is_settled, held.kind) {
                (true, _) => self.counters.settled += 1,
                (false, Kind::EvictionRecord { .. }) => {
                    self.counters.eviction_records_dropped += 1;
                    self.newest_dropped_record = self.newest_dropped_record.max(Some(held.tag));
                }
                (false, _) => self.counters.tombstones_dropped += 1,
            }
            self.remove_for_room(at, &held, self.entries.hash(at));
        }
        self.note_crowding();
    }

    /// Whether an owner that is [back](crate::eviction::absences) may still lack this version, and there is room to keep its record.
    #[inline]
    fn may_go_round(&self, held: &Fields) -> bool {
        self.agreement.absences.keep(held.tag.millis())
            && self.awaits_owners(held.vnode, &held.rank())
            && self.gone_round
                < self.entries.sum(TOMBSTONES).count * KEPT_PER_DROPPED / (KEPT_PER_DROPPED + 1)
    }

    #[inline]
    pub(super) fn note_crowding(&mut self) {
        let is_crowded = self.entries.sum(GUARDED).bytes > self.limits.tombstone_bytes;
        if is_crowded != self.is_crowded {
            self.is_crowded = is_crowded;
            self.agreement.note_crowding(is_crowded);
        }
    }

    pub(super) fn outlived_tombstone(&self, now: UnixMillis) -> Option<Loc> {
        self.mortal_tombstone().filter(|(_, end)| *end <= now).map(|(at, _)| at)
    }

    /// The oldest tombstone and the end of its life. Time ends a tombstone only where owners have never begun to agree, because an
    /// owner may be away for longer.
    pub(super) fn mortal_tombstone(&self) -> Option<(Loc, UnixMillis)> {
        let at = self.entries.last(TOMBSTONES)?;
        let fields = self.entries.fields(at);
        if self.agreement.marks.sealed(fields.vnode).is_some() {
            return None;
        }
        let since = match fields {
            Fields { kind: Kind::Tombstone { since }, .. } => since,
            eviction_record => eviction_record.rank().stamp().millis(),
        };
        Some((at, since.checked_add(self.limits.tombstone_life)?))
    }

    /// Whether a tombstone or an eviction record has served its purpose.
    fn is_settled(&self, held: &Fields) -> bool {
        let version = held.rank();
        let Some(settled) = self.agreement.marks.settled(held.vnode) else { return false };
        // An owner whose clock is slow may show an expired value for as long as others do not remember its expiry.
        let may_show = version.dead && version.expires_at.is_some_and(|at| at > settled.millis());
        version.stamp() <= settled && !may_show
    }

    /// Visits the next tombstone or eviction record of a pass, and drops it if it is settled. Returns whether there was
    /// anything to visit.
    pub(super) fn drop_settled(&mut self, now: UnixMillis) -> bool {
        let Some(list) = self.pass.advance().or_else(|| self.begin_pass(now)?.advance()) else {
            return false;
        };
        let Some(at) = self.entries.last(list) else { return true };
        let held = self.entries.fields(at);
        if self.is_settled(&held) && !self.agreement.retains(&held) {
            self.remove(at);
            self.counters.settled += 1;
        } else {
            // All of them go round once, which leaves them in their order.
            self.entries.move_first(at, self.list_of_tombstone(&held));
        }
        self.shed_tombstones();
        true
    }

    /// When the next pass can drop something.
    pub(super) fn next_pass(&self) -> Moment {
        if self.entries.tombstones().count == 0 {
            Moment::NEVER
        } else if self.agreement.marks.settlings() == self.pass.settlings {
            Moment { settlings: self.pass.settlings + 1, ..Moment::NEVER }
        } else {
            let rested = self.pass.began.and_then(|began| began.checked_add(self.pause_of_passes()));
            Moment { time: rested.unwrap_or_default(), ..Moment::NEVER }
        }
    }

    fn pause_of_passes(&self) -> Duration {
        let passes = if self.guarded_pressure() < HURRY_AT_PRESSURE { PASSES } else { HURRIED_PASSES };
        self.agreement.digests.step().length() / passes
    }

    /// A pass begins only when more has been settled.
    fn begin_pass(&mut self, now: UnixMillis) -> Option<&mut Pass> {
        let (settlings, pause) = (self.agreement.marks.settlings(), self.pause_of_passes());
        // A clock that was set back does not make it rest any longer.
        let rests = self.pass.began.is_some_and(|began| began <= now && now.saturating_since(began) < pause);
        if rests || settlings == self.pass.settlings {
            return None;
        }
        let left = [TOMBSTONES, GUARDED].map(|list| (list, self.entries.sum(list).count));
        self.pass = Pass { left, began: Some(now), settlings };
        Some(&mut self.pass)
    }
}
