//! Reads a vnode in pages, across all shards.

use crate::{
    Held, List, Store, Wanted,
    effort::Effort,
    scan::{self, Page},
    shard::Shard,
};
use shoal_proto::types::{Entry, Key, Keyspace, Listed, Tag, UnixMillis, Vnode};
use std::ops::ControlFlow;

/// The entries that one step of a scan examines.
const SCANNED_AT_ONCE: usize = 1024;
/// The same for a list, which skips most entries by their headers.
pub(crate) const LISTED_AT_ONCE: usize = 4 * 1024;
/// The same where the next step costs a round trip.
const LISTED_FOR_A_PAGE: usize = 16 * 1024;

/// One step of a scan.
pub struct Scanned {
    /// There may be none, although more follow.
    pub entries: Vec<(Key, Held)>,
    /// The hash after which the next step begins, if there is one.
    pub next: Option<u64>,
    /// What it has cost, in entries examined.
    pub examined: usize,
}

/// Why a walk has stopped.
#[derive(PartialEq, Eq)]
enum Stop {
    End,
    Full,
    /// Its effort is spent, and it has passed all up to this hash.
    Paused(u64),
}

impl Store {
    /// The entries of `vnode` whose hash is larger than `after`, in ascending order of hash, about `max_bytes` of them
    /// but at least one; and where the next page begins, `None` if there is none. An entry that is held throughout a
    /// walk is seen exactly once, whatever happens to others meanwhile. Hashes depend on the store's seed.
    #[must_use]
    pub fn scan(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Entry)>, Option<u64>) {
        let (page, next) = self.scan_held(vnode, after, max_bytes, now);
        (scan::in_memory(page), next)
    }

    /// The same with the stubs of values on flash.
    #[doc(hidden)]
    #[must_use]
    pub fn scan_held(
        &self,
        vnode: Vnode,
        after: Option<u64>,
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Held)>, Option<u64>) {
        let mut page = Page::new(after, max_bytes);
        let end = self.fill_page(vnode, &mut page, now);
        page.finish(end)
    }

    /// The same for the keys of one `keyspace`, or of all, in a step of bounded length.
    #[doc(hidden)]
    #[must_use]
    pub fn scan_some(
        &self,
        vnode: Vnode,
        keyspace: Option<Keyspace>,
        after: Option<u64>,
        max_bytes: usize,
        now: UnixMillis,
    ) -> Scanned {
        let (mut page, mut effort) = (Page::new(after, max_bytes), Effort::new(SCANNED_AT_ONCE));
        page.keyspace = keyspace;
        let end = self.fill_page_with(vnode, &mut page, &mut effort, now);
        let (entries, next) = page.finish(end);
        Scanned { entries, next, examined: effort.spent }
    }

    /// Returns whether the vnode ends with this page.
    pub(crate) fn fill_page(&self, vnode: Vnode, page: &mut Page, now: UnixMillis) -> bool {
        self.fill_page_with(vnode, page, &mut Effort::unbounded(), now)
    }

    fn fill_page_with(&self, vnode: Vnode, page: &mut Page, effort: &mut Effort, now: UnixMillis) -> bool {
        let stop = self.walk((vnode, page.keyspace), page.last(), effort, |shard, from, effort| {
            shard.scan(vnode, from, now, page, effort)
        });
        if let Stop::Paused(hash) = stop {
            page.skip_to(hash);
        }
        stop == Stop::End
    }

    /// Passes each shard that may hold something of a vnode beyond `after` to `visit`, with the hash from which to walk it. `visit`
    /// returns false if its page is full.
    fn walk(
        &self,
        (vnode, keyspace): (Vnode, Option<Keyspace>),
        after: Option<u64>,
        effort: &mut Effort,
        mut visit: impl FnMut(&Shard, u64, &mut Effort) -> bool,
    ) -> Stop {
        let (occupancy, keyspace) = (&self.agreement.occupancy, keyspace.filter(|it| *it != Keyspace::FIRST));
        let first = after.map_or(0, |hash| self.shard_number(hash));
        for number in occupancy.shards(vnode, keyspace, first) {
            let before = |mark: u16| {
                let place = (number as u64) << u16::BITS | u64::from(mark);
                Stop::Paused((place << (u64::BITS - u16::BITS - self.layout.shared_bits)) - 1)
            };
            if !effort.enter_shard() {
                return before(0);
            }
            let shard = self.shards.look(number);
            if shard.is_vacant(vnode, keyspace) {
                occupancy.remove(vnode, keyspace, number);
            } else if !visit(&shard, after.filter(|_| number == first).unwrap_or(0), effort) {
                return Stop::Full;
            } else if let Some(mark) = effort.stopped_at {
                return before(mark);
            }
        }
        Stop::End
    }

    /// The hashes of the values of `vnode` beyond `after`, ascending. Fewer than `most` means that these are all.
    #[doc(hidden)]
    pub fn hashes(&self, vnode: Vnode, after: Option<u64>, most: usize) -> Vec<u64> {
        let mut hashes = Vec::new();
        self.walk((vnode, None), after, &mut Effort::unbounded(), |shard, from, _| {
            shard.add_hashes(vnode, after.filter(|after| *after == from), most, &mut hashes)
        });
        hashes
    }

    /// Lists the entries and eviction records of `vnode` whose change tags lie above `above` and at or under `through`.
    /// Returns at most `max` of them but at least one, in ascending order of hash beyond `after`, and where the next page
    /// begins, if there is one. A page that has an entry ends after a bounded walk.
    #[must_use]
    pub fn list(
        &self,
        vnode: Vnode,
        above: Option<Tag>,
        through: Tag,
        after: Option<u64>,
        max: usize,
        now: UnixMillis,
    ) -> (Vec<Listed>, Option<u64>) {
        self.fill(vnode, List::new(Wanted::All, above, through, after, max), now)
    }

    /// The same for any list.
    #[doc(hidden)]
    pub fn fill(&self, vnode: Vnode, mut list: List, now: UnixMillis) -> (Vec<Listed>, Option<u64>) {
        loop {
            let stop = self.add_to_list(vnode, &mut list, LISTED_FOR_A_PAGE);
            if !(matches!(stop, Stop::Paused(_)) && list.is_empty()) {
                return list.finish(stop == Stop::End, now);
            }
        }
    }

    /// Takes one short step towards a page that is full, or the last one. Until then it gives the list back.
    #[doc(hidden)]
    pub fn fill_some(
        &self,
        vnode: Vnode,
        mut list: List,
        now: UnixMillis,
    ) -> ControlFlow<(Vec<Listed>, Option<u64>), List> {
        match self.add_to_list(vnode, &mut list, LISTED_AT_ONCE) {
            Stop::Paused(_) => ControlFlow::Continue(list),
            stop => ControlFlow::Break(list.finish(stop == Stop::End, now)),
        }
    }

    fn add_to_list(&self, vnode: Vnode, list: &mut List, most_examined: usize) -> Stop {
        let stop =
            self.walk((vnode, None), list.last(), &mut Effort::new(most_examined), |shard, from, effort| {
                shard.list(vnode, from, list, effort)
            });
        if let Stop::Paused(hash) = stop {
            list.skip_to(hash);
        }
        stop
    }

    /// Lists what has [changed](Wanted::Changes) in `vnode` above a change tag. A page may be empty: it ends after a bounded walk.
    #[doc(hidden)]
    pub fn changes(
        &self,
        vnode: Vnode,
        above: Option<Tag>,
        after: Option<u64>,
        max: usize,
        now: UnixMillis,
    ) -> (Vec<Listed>, Option<u64>) {
        let newest = Tag::from_bits(u64::MAX).expect("it is not zero");
        let mut list = List::new(Wanted::Changes, above, newest, after, max);
        let stop = self.add_to_list(vnode, &mut list, LISTED_FOR_A_PAGE);
        list.finish(stop == Stop::End, now)
    }

    /// Whether another owner has listed a newer version than this store holds, or one that it has evicted and wants back.
    #[doc(hidden)]
    pub fn lacks(&self, vnode: Vnode, listed: &Listed, wants_evicted: bool, now: UnixMillis) -> bool {
        self.lock_shard(listed.hash).lacks(vnode, listed, wants_evicted, now)
    }

    /// The entries of `vnode` whose keys have these hashes, as far as they are held, about `max_bytes` of them; and how many
    /// of the hashes that answers, at least one.
    #[must_use]
    pub fn fetch(
        &self,
        vnode: Vnode,
        hashes: &[u64],
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Entry)>, usize) {
        let (page, answered) = self.fetch_held(vnode, hashes, max_bytes, now);
        (scan::in_memory(page), answered)
    }

    /// The same with the stubs of values on flash.
    #[doc(hidden)]
    #[must_use]
    pub fn fetch_held(
        &self,
        vnode: Vnode,
        hashes: &[u64],
        max_bytes: usize,
        now: UnixMillis,
    ) -> (Vec<(Key, Held)>, usize) {
        let mut page = Page::new(None, max_bytes);
        for (number, hash) in hashes.iter().enumerate() {
            if number > 0 && !page.has_room(*hash) {
                return (page.finish(false).0, number);
            }
            let held = self.lock_shard(*hash).fetch(vnode, *hash, now);
            if let Some((key, held)) = held {
                page.add(*hash, key, held);
            }
        }
        (page.finish(true).0, hashes.len())
    }
}
