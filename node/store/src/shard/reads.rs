//! Reads entries, and tells the policy of their use.

use super::*;

impl Shard {
    /// A user's read, which counts as a use, and as a hit or a miss. A stub counts when its value is loaded.
    pub(crate) fn read(
        &mut self,
        place: Place<'_>,
        purpose: Purpose,
        now: UnixMillis,
    ) -> Result<Found, Stub> {
        let at = self.find_shown(place, now);
        self.found(place, at).inspect(|_| self.count_read(place, at, purpose, now))
    }

    #[inline]
    fn count_read(&mut self, place: Place<'_>, found: Option<Loc>, purpose: Purpose, now: UnixMillis) {
        match found.filter(|at| self.is_live(*at)) {
            Some(at) if purpose == Purpose::Compare && self.is_dispensable(at) => {
                self.hits += 1;
                self.read_times.note(place.hash, now);
            }
            Some(at) => self.count_hit(at, place.hash, now),
            None => {
                self.counters.misses += 1;
                if found.is_none() {
                    self.watch_miss(place);
                }
            }
        }
    }

    /// It may move any entry.
    #[inline]
    fn count_hit(&mut self, at: Loc, hash: u64, now: UnixMillis) {
        self.hits += 1;
        self.read_times.note(hash, now);
        self.entries.note_read(now);
        self.count_for_owners(at, hash, now);
        self.note_use(at, hash, 1);
        if record::is_cold(self.entries.head(at)) {
            self.note_compressed_hit(at, hash, now);
        }
    }

    /// Passes a live value in memory to `visit` in place. It counts as a user's read if `visit` returns true.
    pub(crate) fn visit(
        &mut self,
        place: Place<'_>,
        now: UnixMillis,
        visit: impl FnOnce(&Seen<'_>) -> bool,
    ) -> bool {
        let found = self.find_shown(place, now).filter(|at| self.is_live(*at) && !self.is_stub(*at));
        let expanded = &OnceLock::new();
        let Some(at) = found.filter(|at| visit(&Seen { entries: &self.entries, at: *at, expanded })) else {
            return false;
        };
        self.count_hit(at, place.hash, now);
        true
    }

    /// Passes what is held to `visit` in place. It counts as a user's read if `visit` returns true.
    #[inline]
    pub(crate) fn see(
        &mut self,
        place: Place<'_>,
        purpose: Purpose,
        now: UnixMillis,
        visit: impl FnOnce(Sight<'_>) -> bool,
    ) {
        let (found, expanded) = (self.find_shown(place, now), &OnceLock::new());
        let sight = match found {
            Some(at) => match self.stub(at) {
                Some(stub) => Sight::Stub(stub),
                None => Sight::Held(Seen { entries: &self.entries, at, expanded }),
            },
            None => self.eviction_record(place).map_or(Sight::Nothing, Sight::Evicted),
        };
        if visit(sight) && !found.is_some_and(|at| self.is_stub(at)) {
            self.count_read(place, found, purpose, now);
        }
    }

    /// Prefetches the address of the vnode's table in the index.
    #[inline]
    pub(crate) fn prefetch_table(&self, vnode: Vnode) {
        self.entries.prefetch_table(vnode);
    }

    /// Prefetches the key's cell in the index, its use count and its read time.
    #[inline]
    pub(crate) fn prefetch_cell(&self, vnode: Vnode, hash: u64) {
        self.entries.prefetch_cell(vnode, hash);
        self.policy.prefetch(hash);
        self.read_times.prefetch(hash);
        self.copies.iter().for_each(|copies| copies.recent.prefetch(hash));
    }

    /// Prefetches what evicting the last entry of `list` needs. The removal of the one before has just changed its header.
    pub(super) fn prefetch_last(&self, list: usize) {
        let Some(at) = self.entries.last(list) else { return };
        let vnode = self.entries.vnode(at);
        self.prefetch_table(vnode);
        self.agreement.digests.prefetch(vnode);
        self.agreement.marks.prefetch(vnode);
        let hash = self.entries.hash(at);
        self.copies.iter().for_each(|copies| copies.recent.prefetch(hash));
        self.entries.prefetch(at, hash);
    }

    /// Prefetches the key's use count.
    pub(crate) fn prefetch_uses(&self, hash: u64) {
        self.policy.prefetch(hash);
    }

    /// Prefetches the entry. Returns where it lies, if it may have a second piece.
    pub(crate) fn prefetch_entry(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        self.entries.prefetch_entry(vnode, hash)
    }

    /// Prefetches that piece.
    pub(crate) fn prefetch_piece(&self, at: Loc) {
        self.entries.prefetch_piece(at);
    }

    /// Reports a use of a value in memory to the policy.
    #[inline]
    pub(super) fn note_use(&mut self, at: Loc, hash: u64, times: u32) {
        self.seen.requests += 1;
        self.promote(at, hash);
        self.policy.used(&mut self.entries, at, hash, times, &mut self.seen);
    }

    /// Reports a use that every owner sees, and that therefore makes no extra copy worth keeping.
    #[inline]
    pub(super) fn note_shared_use(&mut self, at: Loc, hash: u64, times: u32) {
        if !self.is_stub(at) && !self.is_dispensable(at) {
            self.note_use(at, hash, times);
        }
    }

    /// Counts reads of the key that others have served as use.
    pub(crate) fn used_elsewhere(&mut self, place: Place<'_>, times: u32, now: UnixMillis) {
        if let Some(at) = self.find_shown(place, now).filter(|at| self.is_live(*at)) {
            self.note_shared_use(at, place.hash, times);
        }
    }
}
