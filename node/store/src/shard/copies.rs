//! Which copies a shard evicts first and last, given that other owners hold the same keys.
//!
//! Two lists stand beside those of the policy, so the rules are the same under each. A use hands a value of either to the policy.
//!
//! - An *extra copy* is a value that nobody has read here, and whose home is another owner. These go first.
//! - A [popular](crate::recent_hits) value that would be evicted waits in the other list until its mark ends.

use super::*;
use crate::{
    Hits,
    limits::{EXTRA_PERCENT, HITS_SAMPLED, HITS_WAITING, POPULAR_PERCENT, RECENT_HITS_PART},
    policy::CopyLists,
    recent_hits::RecentHits,
};

/// What a shard knows of the reads of all owners.
pub(super) struct Copies {
    lists: CopyLists,
    pub(super) recent: RecentHits,
    /// What the other owners have yet to be told. `None` until the node first asks for it.
    unreported: Option<Hits>,
}

impl Shard {
    /// Begins to count hits.
    pub(crate) fn share_keys(&mut self, lists: CopyLists) {
        if self.copies.is_none() {
            let recent = RecentHits::new(self.limits.bytes / RECENT_HITS_PART);
            self.copies = Some(Copies { lists, recent, unreported: None });
            self.shed_for_table();
        }
    }

    /// Counts a client's hit of the value at `at`.
    #[inline]
    pub(super) fn count_for_owners(&mut self, at: Loc, hash: u64) {
        let Some(Copies { unreported, .. }) = &mut self.copies else { return };
        let is_sampled = self.hits.is_multiple_of(HITS_SAMPLED);
        if let Some(Hits { sampled, served, .. }) = unreported {
            *served += 1;
            if is_sampled && sampled.len() < HITS_WAITING {
                sampled.push((self.entries.vnode(at), hash));
            }
        }
        self.count_recent(at, hash, 1, is_sampled);
    }

    /// Reports a value that these `hits` make popular. If it `repeats`, also one that is so already: reports may be lost.
    #[inline]
    fn count_recent(&mut self, at: Loc, hash: u64, hits: u8, repeats: bool) {
        let is_evictable = self.entries.list(at) != SPARED;
        let Some(Copies { recent, unreported, .. }) = self.copies.as_mut().filter(|_| is_evictable) else {
            return;
        };
        let Some(hits) = recent.count(hash, hits).or_else(|| repeats.then(|| recent.of_popular(hash))?)
        else {
            return;
        };
        match unreported {
            Some(Hits { popular, .. }) if popular.len() >= HITS_WAITING => return,
            Some(Hits { popular, .. }) => popular.push(((self.entries.vnode(at), hash), hits)),
            None => {}
        }
        recent.mark(hash, hits);
    }

    /// See [`Store::count_hits_on_copies`](crate::Store::count_hits_on_copies).
    pub(crate) fn count_hits_on_copies(&mut self, vnode: Vnode, hash: u64, hits: u8) {
        if let Some(at) = self.entries.find_by_hash(vnode, hash).filter(|at| self.is_live(*at)) {
            self.count_recent(at, hash, hits, false);
        }
    }

    /// See [`Store::note_hot`](crate::Store::note_hot).
    pub(crate) fn note_hot(&mut self, hash: u64) {
        if let Some(copies) = &mut self.copies {
            copies.recent.count(hash, u8::MAX);
        }
    }

    /// Moves the hits since the last call to `all`. Returns whether its table has grown, which [needs room](Self::shed_for_table).
    pub(crate) fn take_hits(&mut self, all: &mut Hits) -> bool {
        let (held, spared) = (self.entries.in_memory(), self.entries.sum(SPARED));
        let room = self.capacity().saturating_sub(spared.bytes + self.entries.sum(STUBS).bytes);
        let Some(Copies { recent, unreported, .. }) = &mut self.copies else { return false };
        let Hits { popular, sampled, served } = unreported.replace(Hits::default()).unwrap_or_default();
        all.popular.extend(popular);
        all.sampled.extend(sampled);
        all.served += served;
        let before = recent.bytes();
        if let Some(values) = (room * (held.count - spared.count)).checked_div(held.bytes - spared.bytes) {
            recent.resize(values, (self.limits.bytes - self.limits.lent) / RECENT_HITS_PART);
        }
        recent.bytes() > before
    }

    /// See [`Store::note_popular`](crate::Store::note_popular).
    pub(crate) fn note_popular(&mut self, (vnode, hash): (Vnode, u64), hits: u8, is_inherited: bool) -> bool {
        let Some(Copies { recent, .. }) = &mut self.copies else { return false };
        match is_inherited {
            true => recent.inherit(hash, hits),
            false => recent.mark(hash, hits),
        }
        self.needs_refetch(vnode, hash)
    }

    /// The hits of a key, if it is popular.
    pub(crate) fn popular_hits(&self, hash: u64) -> Option<u8> {
        self.copies.as_ref()?.recent.of_popular(hash)
    }

    /// Whether it holds a value, in memory or on flash.
    pub(crate) fn holds(&self, vnode: Vnode, hash: u64) -> bool {
        self.entries.find_by_hash(vnode, hash).is_some_and(|at| self.is_live(at))
    }

    /// See [`Store::would_have_evicted`](crate::Store::would_have_evicted).
    pub(crate) fn would_have_evicted(&self, vnode: Vnode, hash: u64, version: &Version) -> bool {
        let is_evictable = self.spared == Spared::None || version.expires_at.is_some();
        (is_evictable && !version.dead && version.touched_at.is_none())
            && self.agreement.has_other_home(vnode)
            && Some(version.tag) <= self.newest_dropped_record
            && self.popular_hits(hash).is_none()
            && !self.holds(vnode, hash)
    }

    /// The list for a new value that is not the policy's yet. Edits, and writes above ONE, have readers that need a quorum of copies.
    #[inline]
    pub(super) fn list_of_copy(&self, new: &New<'_>, cause: Cause) -> Option<usize> {
        let Copies { lists, recent, .. } = self.copies.as_ref()?;
        if cause != Cause::User && recent.of_popular(new.hash).is_some() {
            return Some(lists.popular);
        }
        let needs_quorum =
            new.fields.rank().ballot().is_some() || (cause == Cause::User && new.fields.is_guarded);
        // The first use of a key is its write.
        let was_read_elsewhere = cause == Cause::Rebuild && self.policy.uses(new.hash) > Some(1);
        (self.agreement.has_other_home(new.fields.vnode) && !needs_quorum && !was_read_elsewhere)
            .then_some(lists.extra)
    }

    /// Hands a value to the policy, unless that has it.
    #[inline]
    pub(super) fn promote(&mut self, at: Loc, hash: u64) {
        let Some(Copies { lists, .. }) = &self.copies else { return };
        if [lists.extra, lists.popular].contains(&self.entries.list(at)) {
            self.entries.set_uses(at, 0);
            self.entries.move_first(at, self.policy.list_of_new(hash, true));
        }
    }

    /// The part of `capacity` that the policy manages.
    #[inline]
    pub(super) fn capacity_of_policy(&self, capacity: u64) -> u64 {
        let copies = self.copies.as_ref().map_or(0, |Copies { lists, .. }| {
            let extra = self.entries.sum(lists.extra).bytes.min(self.share(capacity, EXTRA_PERCENT));
            extra + self.entries.sum(lists.popular).bytes
        });
        capacity.saturating_sub(self.entries.sum(STUBS).bytes + copies)
    }

    /// A value that goes before the policy's next victim.
    #[inline]
    pub(super) fn needless_copy(&mut self, capacity: u64) -> Option<(Loc, u64)> {
        let copies = self.copies.as_mut()?;
        copies.recent.age(1);
        self.agreement.note_shared_eviction();
        let CopyLists { extra, popular } = copies.lists;
        if let Some((at, hash)) = self.oldest(popular) {
            if self.popular_hits(hash).is_none()
                || self.entries.sum(popular).bytes > self.share(capacity, POPULAR_PERCENT)
            {
                return Some((at, hash));
            }
            self.entries.move_first(at, popular);
        }
        // The policy may have nothing left but a large value that was just written, or is being edited.
        let outside: u64 = [extra, popular, SPARED].map(|list| self.entries.sum(list).count).iter().sum();
        let is_exhausted = self.entries.in_memory().count - outside <= edited::KEYS as u64;
        let Sum { count, bytes } = self.entries.sum(extra);
        if count > 1 && (is_exhausted || bytes > self.share(capacity, EXTRA_PERCENT)) {
            return self.oldest(extra);
        }
        is_exhausted.then(|| self.oldest(popular))?
    }

    /// The victim where the policy has none.
    pub(super) fn last_copy(&self) -> Option<(Loc, u64)> {
        self.oldest(self.copies.as_ref()?.lists.extra)
    }

    /// Keeps a victim that is popular. Returns whether it stays.
    #[inline]
    pub(super) fn keep_popular(&mut self, at: Loc, hash: u64) -> bool {
        let Some(Copies { lists, recent, .. }) = &self.copies else { return false };
        let stays = self.entries.list(at) != lists.popular && recent.of_popular(hash).is_some();
        if stays {
            self.entries.move_first(at, lists.popular);
        }
        stays
    }

    fn oldest(&self, list: usize) -> Option<(Loc, u64)> {
        self.entries.last(list).map(|at| (at, self.entries.hash(at)))
    }

    /// So many percent of the memory for values that may be evicted.
    fn share(&self, capacity: u64, percent: u64) -> u64 {
        capacity.saturating_sub(self.entries.sum(SPARED).bytes + self.entries.sum(STUBS).bytes) * percent
            / 100
    }
}
