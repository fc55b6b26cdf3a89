//! Reads a vnode in pages, across all shards.

use crate::{
    Held, List, Store, Wanted,
    scan::{self, Page},
};
use shoal_proto::types::{Entry, Key, Listed, Tag, UnixMillis, Vnode};

/// After so many entries a list of changes enters no further shard.
const EXAMINED: usize = 16 * 1024;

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

    /// Returns whether the vnode ends with this page.
    pub(crate) fn fill_page(&self, vnode: Vnode, page: &mut Page, now: UnixMillis) -> bool {
        let after = page.last();
        let (first, mut from) = (after.map_or(0, |hash| self.shard_number(hash)), after.unwrap_or(0));
        (first..self.shards.len()).all(|number| {
            let all = self.shards.look(number).scan(vnode, from, now, page);
            from = 0;
            all
        })
    }

    /// Lists the entries and eviction records of `vnode` whose change tags lie above `above` and at or under `through`.
    /// Returns at most `max` of them but at least one, in ascending order of hash beyond `after`, and where the next page
    /// begins, if there is one.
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
        let after = list.last();
        let (first, mut from) = (after.map_or(0, |hash| self.shard_number(hash)), after.unwrap_or(0));
        let end = (first..self.shards.len()).all(|number| {
            let all = self.shards.look(number).list(vnode, from, &mut list);
            from = 0;
            all
        });
        list.finish(end, now)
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
        let (mut list, mut from) = (List::new(Wanted::Changes, above, newest, after, max), after);
        for number in after.map_or(0, |hash| self.shard_number(hash))..self.shards.len() {
            if list.examined >= EXAMINED {
                let first_hash = (number as u64) << (u64::BITS - self.layout.shared_bits);
                return (list.finish(true, now).0, Some(first_hash - 1));
            }
            if !self.shards.look(number).list(vnode, from.take().unwrap_or(0), &mut list) {
                return list.finish(false, now);
            }
        }
        list.finish(true, now)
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
