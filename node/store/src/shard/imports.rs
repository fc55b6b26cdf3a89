//! Versions from other regions.

use super::*;
use shoal_proto::types::{Arrival, Refusal};

impl Shard {
    pub(crate) fn import(
        &mut self,
        place: Place<'_>,
        entry: &Entry,
        arrival: Arrival,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let found = self.find(place, now);
        let known = found.or_else(|| self.find_eviction_record(place.vnode, place.hash));
        if !self.admits(place.vnode, known, entry.rank(), arrival)? {
            return Ok(());
        }
        // The other region may have far more memory, and a refusal would fail its deletions at EACH_QUORUM. An eviction record outranks
        // older values too, and leaves out the key.
        if entry.value().is_none()
            && found.is_none()
            && self.lacks_room_for_tombstone(place.vnode, &entry.rank())
        {
            self.put_eviction_record(place.vnode, place.hash, entry.rank(), Holders::Quorum, now);
            // A client may have read the value from another owner.
            self.listening.listener().into_iter().for_each(|it| it.changed(place.hash, place.key));
            return Ok(());
        }
        // A key that is here already should not stay stale.
        let is_spared = known.is_some_and(|at| self.entries.list(at) == SPARED);
        // It stands for the write of a client.
        self.copies.iter_mut().for_each(|copies| copies.keeps_share = true);
        match self.put_within(
            (Some(if is_spared { Allowance::Reserve } else { Allowance::Limit }), None),
            place,
            (entry, &Body::of(entry.value())),
            Cause::Rebuild,
            Holders::Several,
            now,
        ) {
            // A comparison brings it once there is room.
            PutOutcome::Full { .. } if self.spared.includes(entry) => return Err(Refusal::Full),
            // The older value must not stay.
            PutOutcome::Full { bytes, .. } | PutOutcome::TooLarge { bytes, .. } => {
                if self.spared.includes(entry) {
                    self.note_lost(bytes);
                }
                self.put_eviction_record(place.vnode, place.hash, entry.rank(), Holders::Several, now)
            }
            PutOutcome::Stored { .. } if arrival == Arrival::Copy => self.used_elsewhere(place, 1, now),
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn invalidate(
        &mut self,
        vnode: Vnode,
        hash: u64,
        version: Version,
        arrival: Arrival,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        let known = self.entries.find_by_hash(vnode, hash).or_else(|| self.find_eviction_record(vnode, hash));
        if self.admits(vnode, known, Version { dead: false, value_hash: 0, ..version }, arrival)? {
            self.put_eviction_record(vnode, hash, version, Holders::Several, now);
        }
        Ok(())
    }

    /// Evicts a value unless its tag is above `through`, or the policy spares it. The other region may lack it only because it is full,
    /// or has not received it yet.
    pub(crate) fn evict_through(&mut self, vnode: Vnode, hash: u64, through: Tag, now: UnixMillis) {
        self.refetches.note_purge(now);
        let found = self.entries.find_by_hash(vnode, hash);
        let may_go = |at: &Loc| self.is_live(*at) && self.entries.list(*at) != SPARED;
        if let Some(at) = found.filter(|at| may_go(at) && self.entries.tag(*at) <= through) {
            self.report(at, CopyFate::Purged);
            self.evict(at, hash);
        }
    }

    /// Whether `version` may take the place of what is `known` of its key.
    fn admits(
        &self,
        vnode: Vnode,
        known: Option<Loc>,
        version: Version,
        arrival: Arrival,
    ) -> Result<bool, Refusal> {
        let has_value = known.is_some_and(|at| self.is_live(at));
        let is_news = match known.map(|at| version.cmp(&self.entries.rank(at).exported())) {
            // Two clients may have made the same tag: then the values decide.
            Some(Ordering::Equal) => has_value && version.ballot().is_none(),
            order => order != Some(Ordering::Less),
        };
        if !is_news || fault::active("late_copy_revives") {
            return Ok(is_news);
        }
        // The version has survived all deletions under its tag, and those that its region had received.
        let survived = match (arrival, self.agreement.marks.sealed(vnode)) {
            (Arrival::Copy, Some(through)) if version.stamp() <= through => {
                return Err(Refusal::Sealed { through });
            }
            (Arrival::Comparison { .. }, _) if fault::active("unguarded_comparison") => return Ok(true),
            (Arrival::Comparison { seen: Some(seen) }, _) => seen.max(version.tag),
            _ => version.tag,
        };
        Ok(has_value || self.agreement.remembers(vnode, survived))
    }
}
