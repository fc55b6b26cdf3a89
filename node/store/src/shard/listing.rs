//! Lists a vnode by the hashes of its keys, so that owners can find their differences.

use super::*;
use crate::list::{List, ListItem, Wanted};

impl Shard {
    /// Adds the entries and eviction records of `vnode` to a list until that is full. Returns whether all fitted.
    pub(crate) fn list(&self, vnode: Vnode, after: u64, list: &mut List) -> bool {
        let (from, is_all) = (list.last(), list.wanted == Wanted::All);
        if !is_all && self.eviction_records.count == 0 {
            return true;
        }
        self.in_order(vnode, after, from, |hash, at| {
            let is_wanted = is_all || record::is_eviction_record(self.entries.head(at));
            if !is_wanted || !list.wants(self.entries.rank(at).stamp()) {
                return true;
            }
            let has_room = list.has_room(hash);
            if has_room {
                list.add(hash, self.listed(at));
            }
            has_room
        })
    }

    /// Adds the hashes of values beyond `after` until there are `most`; says whether there is room for more.
    pub(crate) fn add_hashes(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        most: usize,
        hashes: &mut Vec<u64>,
    ) -> bool {
        self.in_order(vnode, after.unwrap_or(0), after, |hash, at| {
            hashes.extend(self.is_live(at).then_some(hash));
            hashes.len() < most
        })
    }

    /// The entry whose key has this hash.
    pub(crate) fn fetch(&mut self, vnode: Vnode, hash: u64, now: UnixMillis) -> Option<(Key, Held)> {
        let at = self.entries.find_by_hash(vnode, hash)?;
        if record::due(self.entries.head(at)).is_some_and(|due| due <= now) {
            self.expire_value(at, now);
            return self.fetch(vnode, hash, now);
        }
        let key = Key::new(self.entries.key(at)).expect("was a key when it was stored");
        Some((key, self.held(at)))
    }

    fn listed(&self, at: Loc) -> ListItem {
        match self.cold_version(at) {
            Some(version) => ListItem::Cold(version),
            None if record::is_eviction_record(self.entries.head(at)) => {
                ListItem::EvictionRecord(self.entries.rank(at))
            }
            None => ListItem::Entry(self.entry(at)),
        }
    }
}
