//! Tells walks where the entries of a vnode and the keys of a keyspace are.

use super::*;
use shoal_proto::types::Keyspace;

/// A sample has about so many values, and tells nothing of a keyspace with fewer than the least.
const SAMPLED: u64 = 8_192;
const LEAST_SAMPLED: u32 = 100;

impl Shard {
    /// Notes an entry that has just been stored.
    #[inline]
    pub(super) fn note_added(&mut self, new: &New<'_>) {
        let (vnode, keyspace) = (new.fields.vnode, Keyspace::of(new.key));
        if self.entries.table_len(vnode) == 1 {
            self.agreement.occupancy.add(vnode, None, new.hash);
        }
        if keyspace != Keyspace::FIRST {
            self.agreement.occupancy.add(vnode, Some(keyspace), new.hash);
            if !self.census.is_used() {
                let keys =
                    self.values().count + self.entries.tombstones().count - self.eviction_records.count;
                self.census.begin(keys as usize - 1);
            }
        }
        if self.census.is_used() && !matches!(new.fields.kind, Kind::EvictionRecord { .. }) {
            self.census.add(keyspace, &new.fields, self.entries.spot(vnode, new.hash), &self.entries);
        }
    }

    /// Notes an entry that is about to be removed.
    #[inline]
    pub(super) fn note_removed(&mut self, at: Loc, fields: &Fields, hash: u64) {
        if self.census.is_used() && !record::is_eviction_record(self.entries.head(at)) {
            let keyspace = Keyspace::of(self.entries.key_start(at));
            self.census.remove(keyspace, fields, self.entries.spot(fields.vnode, hash));
        }
    }

    /// See [`Store::share_of_values`](crate::Store::share_of_values).
    pub(crate) fn share_of_values(&self, keyspace: Keyspace, chosen: impl Fn(Vnode) -> bool) -> Option<f64> {
        let last_mark = (u64::from(u16::MAX) * SAMPLED).checked_div(self.values().count)?;
        let is_counted = |at| self.is_live(at) && Keyspace::of(self.entries.key_start(at)) == keyspace;
        let (mut part, mut all) = (0, 0);
        for vnode in (0..self.entries.vnodes()).map(Vnode) {
            let sample = self.entries.walk(vnode, 0).take_while(|(mark, _)| u64::from(*mark) <= last_mark);
            let count = sample.filter(|(_, at)| is_counted(*at)).count() as u32;
            all += count;
            part += if chosen(vnode) { count } else { 0 };
        }
        (all >= LEAST_SAMPLED).then(|| f64::from(part) / f64::from(all))
    }

    /// Whether it can leave the [occupancy](crate::occupancy) of `vnode`. Clearing a vnode must also reach its refetches.
    pub(crate) fn is_vacant(&self, vnode: Vnode, keyspace: Option<Keyspace>) -> bool {
        match keyspace.and_then(|keyspace| self.census.spots(keyspace)) {
            Some(spots) => self.entries.spots_within(spots, vnode, 0).is_empty(),
            None => self.entries.table_len(vnode) == 0 && self.refetches.is_empty(),
        }
    }

    /// Adds entries of `vnode` that follow the page's last one, until it is full or the effort is spent. False if it is full.
    pub(crate) fn scan(
        &self,
        vnode: Vnode,
        after: u64,
        now: UnixMillis,
        page: &mut Page,
        effort: &mut Effort,
    ) -> bool {
        let keyspace = page.keyspace;
        let is_wanted = |(_, at): &(u16, Loc)| {
            !record::is_eviction_record(self.entries.head(*at))
                && keyspace.is_none_or(|keyspace| Keyspace::of(self.entries.key_start(*at)) == keyspace)
        };
        match keyspace.and_then(|keyspace| self.census.spots(keyspace)) {
            Some(spots) => {
                let walk = self.entries.walk_spots(spots, vnode, after);
                self.add_to_page(effort.bound(walk).filter(is_wanted), now, page)
            }
            None => {
                self.add_to_page(effort.bound(self.entries.walk(vnode, after)).filter(is_wanted), now, page)
            }
        }
    }
}
