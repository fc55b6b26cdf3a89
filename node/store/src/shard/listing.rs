//! Lists a vnode by the hashes of its keys, so that owners can find their differences.

use super::*;
use crate::list::{List, ListItem, Wanted};
use shoal_proto::types::Listed;

impl Shard {
    /// Adds the entries and eviction records of `vnode` to a list until that is full or the effort is spent. False if it is full.
    pub(crate) fn list(&self, vnode: Vnode, after: u64, list: &mut List, effort: &mut Effort) -> bool {
        let filter = list.filter;
        let wants_all = filter.wanted != Wanted::EvictionRecords;
        if !(wants_all || self.eviction_records.count > 0)
            || filter.above.is_some_and(|above| !self.entries.may_have_changed(vnode, above.millis()))
        {
            return true;
        }
        let wanted = effort.bound(self.entries.walk(vnode, after)).filter(|(_, at)| {
            (wants_all || record::is_eviction_record(self.entries.head(*at)))
                && filter.includes(&self.entries.rank(*at))
        });
        self.in_order(wanted, list.last(), |hash, at| {
            let has_room = list.has_room(hash);
            if has_room {
                list.add(hash, self.listed(at));
            }
            has_room
        })
    }

    /// See [`Store::lacks`](crate::Store::lacks).
    pub(crate) fn lacks(&self, vnode: Vnode, listed: &Listed, wants_evicted: bool, now: UnixMillis) -> bool {
        let rank = Version { value_hash: 0, ..listed.version };
        let Some(at) = self.entries.find_by_hash(vnode, listed.hash) else {
            let evicted = self.find_eviction_record(vnode, listed.hash).map(|at| self.entries.rank(at));
            return evicted.is_none_or(|it| it < rank || (wants_evicted && it.revision() == rank.revision()));
        };
        match self.entries.rank(at).as_of(now).cmp(&rank) {
            // Two clients may have made the same tag.
            Ordering::Equal if !rank.dead && rank.ballot().is_none() => {
                Seen { entries: &self.entries, at, expanded: &OnceLock::new() }.version() < listed.version
            }
            order => order.is_lt(),
        }
    }

    /// Adds the hashes of values beyond `after` until there are `most`; says whether there is room for more.
    pub(crate) fn add_hashes(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        most: usize,
        hashes: &mut Vec<u64>,
    ) -> bool {
        self.in_order(self.entries.walk(vnode, after.unwrap_or(0)), after, |hash, at| {
            hashes.extend(self.is_live(at).then_some(hash));
            hashes.len() < most
        })
    }

    /// The entry whose key has this hash, for another owner. It gets no value in doubt.
    pub(crate) fn fetch(&mut self, vnode: Vnode, hash: u64, now: UnixMillis) -> Option<(Key, Held)> {
        let at = self.entries.find_by_hash(vnode, hash)?;
        if self.agreement.doubts.has_any() && self.is_in_doubt(vnode, at) {
            return None;
        }
        if record::due(self.entries.head(at)).is_some_and(|due| due <= now) {
            self.expire_value(at, now);
            return self.fetch(vnode, hash, now);
        }
        let key = Key::new(self.entries.key(at)).expect("was a key when it was stored");
        Some((key, self.held(at)))
    }

    fn listed(&self, at: Loc) -> ListItem {
        let small = || {
            let (_, value) = self.entries.small_string(at).filter(|_| self.is_live(at))?;
            Some(Version { value_hash: Value::hash_of(value), ..self.entries.rank(at) })
        };
        match self.cold_version(at).or_else(small) {
            Some(version) => ListItem::Known(version),
            None if record::is_eviction_record(self.entries.head(at)) => {
                ListItem::EvictionRecord(self.entries.rank(at))
            }
            None => ListItem::Entry(self.entry(at)),
        }
    }
}
