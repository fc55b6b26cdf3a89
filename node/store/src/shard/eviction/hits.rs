//! Counts the hits that make keys [popular](crate::eviction::recent_hits), and collects them for the other owners.

use crate::{
    Hits, Role,
    eviction::recent_hits::POPULAR_HITS,
    limits::{HITS_SAMPLED, HITS_WAITING, RECENT_HITS_PART},
    shard::*,
};

impl Shard {
    /// Counts a client's hit of the value at `at`.
    #[inline]
    pub(in crate::shard) fn count_for_owners(&mut self, at: Loc, hash: u64, now: UnixMillis) {
        let Some(Copies { unreported, bursts, .. }) = &mut self.copies else { return };
        let is_sampled = self.hits.is_multiple_of(HITS_SAMPLED);
        if let Some(Hits { sampled, served, .. }) = unreported {
            *served += 1;
            if is_sampled && sampled.len() < HITS_WAITING {
                sampled.push((self.entries.vnode(at), hash));
            }
        }
        let hits = (!record::is_touched(self.entries.head(at)) || bursts.is_first(hash, now)).into();
        self.count_recent(at, hash, hits, is_sampled);
    }

    /// Reports a value that these `hits` make popular. If it `repeats`, also one that is so already: reports may be lost.
    #[inline]
    fn count_recent(&mut self, at: Loc, hash: u64, hits: u8, repeats: bool) {
        let is_evictable = self.entries.list(at) != SPARED;
        let Some(Copies { recent, unreported, .. }) = self.copies.as_mut().filter(|_| is_evictable) else {
            return;
        };
        let due = if hits > 0 { recent.count(hash, hits) } else { recent.of_hot(hash) };
        let Some(hits) = due.or_else(|| repeats.then(|| recent.of_popular(hash))?) else {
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
        let Some(Copies { recent, bursts, unreported, .. }) = &mut self.copies else { return false };
        let Hits { popular, sampled, missed, served } =
            unreported.replace(Hits::default()).unwrap_or_default();
        all.popular.extend(popular);
        all.sampled.extend(sampled);
        all.missed.extend(missed);
        all.served += served;
        let before = recent.bytes() + bursts.bytes();
        if let Some(values) = (room * (held.count - spared.count)).checked_div(held.bytes - spared.bytes) {
            let values = values + self.entries.sum(STUBS).count;
            bursts.resize(values);
            recent.resize(values, (self.limits.bytes - self.limits.lent) / RECENT_HITS_PART);
        }
        recent.bytes() + bursts.bytes() > before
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

    /// Keeps a key that is popular in another region on its home and its partner.
    pub(crate) fn note_popular_elsewhere(&mut self, place: Place<'_>, now: UnixMillis) {
        if self.agreement.roles.of(place.vnode) != Role::Other {
            self.note_popular((place.vnode, place.hash), POPULAR_HITS, false);
            self.used_elsewhere(place, POPULAR_HITS.into(), now);
        }
    }

    /// The hits of a key, if it is popular.
    pub(crate) fn popular_hits(&self, hash: u64) -> Option<u8> {
        self.copies.as_ref()?.recent.of_popular(hash)
    }

    /// Whether it holds a value, in memory or on flash.
    pub(crate) fn holds(&self, vnode: Vnode, hash: u64) -> bool {
        self.entries.find_by_hash(vnode, hash).is_some_and(|at| self.is_live(at))
    }

    /// See [`Store::holds_value_of_quorum`](crate::Store::holds_value_of_quorum).
    pub(crate) fn holds_value_of_quorum(&self, vnode: Vnode, hash: u64) -> bool {
        let found = self.entries.find_by_hash(vnode, hash);
        found.is_some_and(|at| self.is_live(at) && record::is_quorum(self.entries.head(at)))
    }

    /// See [`Store::key_of`](crate::Store::key_of).
    pub(crate) fn key_of(&self, vnode: Vnode, hash: u64) -> Option<Key> {
        let at = self.entries.find_by_hash(vnode, hash).filter(|at| self.is_live(*at))?;
        Key::new(self.entries.key(at)).ok()
    }

    /// See [`Store::changed_at`](crate::Store::changed_at).
    pub(crate) fn changed_at(&self, vnode: Vnode, hash: u64) -> Option<UnixMillis> {
        self.entries.find_by_hash(vnode, hash).map(|at| self.entries.rank(at).stamp().millis())
    }
}
