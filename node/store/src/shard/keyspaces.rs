//! Tells walks where the entries of a vnode and the keys of a keyspace are.

use super::*;
use shoal_proto::types::Keyspace;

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
