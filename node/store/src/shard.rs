//! Pure: one shard, which holds the keys of a range of hashes.

mod cooling;
mod eviction;
mod fates;
mod imports;
mod keyspaces;
mod listing;
mod reads;
mod renewal;
mod seen;
mod snapshot;
mod stubs;
mod tombstones;
mod trees;

pub(super) use cooling::Due;
pub use seen::{Seen, Sight};

use super::{
    Agreement, Found, Holders, MemoryPolicy, Purpose, PutOutcome, Recency, Role, TierStats,
    agenda::Moment,
    arena::Loc,
    body::{Body, Form},
    census::Census,
    class,
    cold::{Held, Stub},
    effort::Effort,
    entries::{Entries, New, Sum},
    fault,
    flash::Flash,
    index::Index,
    limits::SHARD_OVERHEAD_BYTES,
    listener::Listening,
    order::{GUARDED, INHERITED, STUBS, TOMBSTONES},
    prefixes::PrefixBytes,
    read_times::ReadTimes,
    record::{self, Fields, Kind},
    scan::Page,
    stats::{Counters, Need, StoreStats},
    totals::Tally,
    wheel::{self, Turn, Wheel},
};
use crate::eviction::{
    losses::Losses,
    policy::{
        FirstReads, Policy, SPARED, Spared,
        steering::{Sample, Uses},
    },
    slack::Slack,
};
use cooling::Cooling;
use eviction::{admission::Allowance, copy_order::Copies, edited::Edited, refetch::Refetches};
use shoal_membership::hooks::CopyFate;
use shoal_proto::types::{Cause, Entry, Key, Tag, UnixMillis, Value, Version, Vnode};
use std::{
    cmp::Ordering,
    sync::{Arc, OnceLock},
    time::Duration,
};
use tombstones::Pass;

/// The most values that one step evicts while there is slack for the rest.
const EVICTIONS: usize = 128;
/// Requests between two samples of the policy.
const ASKED: u64 = 16;

/// How much a shard may hold, and for how long.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Bytes of everything.
    pub(super) bytes: u64,
    /// Of them, the loans of long collections, which lie beside the arena.
    pub(super) lent: u64,
    /// Of them, bytes of tombstones and eviction records. Only guarded ones take more.
    pub(super) tombstone_bytes: u64,
    /// How long a tombstone stands.
    pub(super) tombstone_life: Duration,
}

/// The fixed parameters of a shard.
#[derive(Clone, Copy)]
pub(super) struct Layout {
    pub(super) vnodes: u16,
    /// Seed of the hashes of keys.
    pub(super) seed: u64,
    /// Each shard's part of the bytes that the store keeps for all of them.
    pub(super) common_bytes: u64,
    /// Leading bits of a hash that all keys share.
    pub(super) shared_bits: u32,
    pub(super) policy: MemoryPolicy,
}

/// Where a key belongs.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub(super) vnode: Vnode,
    pub(super) hash: u64,
    pub(super) key: &'a [u8],
}

/// The keys of one range of hashes: a state machine without clock or lock.
///
/// Every value stands in a list of the policy, or in that of stubs, and in the wheel if it expires. Every tombstone and every eviction
/// record stands in a list of tombstones.
///
/// Threads that share a shard wait for each cache line that another one has changed. So the fields that an ordinary read
/// changes come first, beside the lock.
#[repr(C)]
pub(super) struct Shard {
    /// Reads that found a value.
    hits: u64,
    /// The uses since the policy's last sample.
    seen: Uses,
    /// `None` while its keys have no other owner, and under a policy that does not go by use.
    copies: Option<Copies>,
    limits: Limits,
    agreement: Arc<Agreement>,
    entries: Entries,
    wheel: Wheel,
    policy: Box<dyn Policy>,
    read_times: ReadTimes,
    spared: Spared,
    counters: Counters,
    pub(super) census: Census,
    pub(super) prefixes: PrefixBytes,
    /// The eviction records in the lists of tombstones.
    eviction_records: Sum,
    /// The tag of the newest that was dropped for room before it was settled.
    newest_dropped_record: Option<Tag>,
    /// See [`Store::newest_forgotten`](crate::Store::newest_forgotten).
    pub(super) newest_forgotten: Option<Tag>,
    /// The records of absences that have gone round again, less those that dropped records have made up for.
    gone_round: u64,
    evicted_in_doubt: u64,
    pass: Pass,
    /// Guarded tombstones exceed their room.
    is_crowded: bool,
    has_room_for_locks: bool,
    /// The shard's fixed overhead, in bytes.
    fixed: u64,
    /// The limit. After that was lowered, the shard's size, which later steps bring down.
    ceiling: u64,
    listening: Listening,
    slack: Arc<Slack>,
    /// The shard's part of the slack.
    beyond: u64,
    cooling: Cooling,
    flash: Option<Arc<Flash>>,
    /// Flash counts as full until its log has reached this position.
    flash_full_until: u64,
    /// Values on flash that were read once.
    read_from_flash: FirstReads,
    edited: Edited,
    losses: Losses,
    refetches: Refetches,
    /// The bytes of victims that may still [stay](Shard::reprieve).
    reprieve: u64,
    /// The spared values that were dropped.
    lost: Sum,
}

impl Shard {
    pub(super) fn new(
        limits: Limits,
        layout: Layout,
        agreement: Arc<Agreement>,
        slack: Arc<Slack>,
        listening: Listening,
    ) -> Self {
        let index = Index::new(layout.vnodes, layout.shared_bits);
        let mut entries = Entries::new(index, layout.vnodes, layout.seed, wheel::BUCKETS);
        let counts =
            if layout.policy.spared() == Spared::None { 0 } else { entries.measure_spared(layout.vnodes) };
        Self {
            hits: 0,
            seen: Uses::default(),
            copies: None,
            limits,
            agreement,
            entries,
            wheel: Wheel::default(),
            policy: layout.policy.for_shard(layout.seed),
            read_times: ReadTimes::new(limits.bytes),
            spared: layout.policy.spared(),
            counters: Counters::default(),
            census: Census::default(),
            prefixes: PrefixBytes::default(),
            eviction_records: Sum::default(),
            newest_dropped_record: None,
            newest_forgotten: None,
            gone_round: 0,
            evicted_in_doubt: 0,
            pass: Pass::default(),
            is_crowded: false,
            has_room_for_locks: true,
            fixed: SHARD_OVERHEAD_BYTES + layout.common_bytes + counts,
            ceiling: limits.bytes,
            listening,
            slack,
            beyond: 0,
            cooling: Cooling::default(),
            flash: None,
            flash_full_until: 0,
            read_from_flash: FirstReads::default(),
            edited: Edited::default(),
            losses: Losses::default(),
            refetches: Refetches::default(),
            reprieve: 0,
            lost: Sum::default(),
        }
    }

    /// Keeps the larger of `entry`, which comes with the body of its value, and what is held.
    pub(super) fn put(
        &mut self,
        place: Place<'_>,
        entry: (&Entry, &Body<'_>),
        cause: Cause,
        holders: Holders,
        now: UnixMillis,
    ) -> PutOutcome {
        self.put_used(None, place, entry, cause, holders, now)
    }

    /// Stores a value that comes with its `recency`.
    pub(super) fn put_used(
        &mut self,
        recency: Option<Recency>,
        place: Place<'_>,
        entry: (&Entry, &Body<'_>),
        cause: Cause,
        holders: Holders,
        now: UnixMillis,
    ) -> PutOutcome {
        self.copies.iter_mut().for_each(|copies| copies.keeps_share = cause == Cause::User);
        self.doubt_if_late(place.vnode, entry.0.rank().stamp());
        self.put_within((None, recency), place, entry, cause, holders, now)
    }

    /// A version with this `stamp` may take the place of a newer one that has left no trace. Only a comparison of keys would tell.
    #[inline]
    fn doubt_if_late(&self, vnode: Vnode, stamp: Tag) {
        if let Some(dropped) = self.agreement.marks.dropped(vnode).filter(|it| stamp <= *it) {
            self.agreement.digests.doubt(vnode, dropped);
        }
    }

    /// The same with another allowance than that of its cause.
    fn put_within(
        &mut self,
        (allowance, recency): (Option<Allowance>, Option<Recency>),
        place: Place<'_>,
        (entry, body): (&Entry, &Body<'_>),
        cause: Cause,
        holders: Holders,
        now: UnixMillis,
    ) -> PutOutcome {
        if entry.value().is_some() {
            self.policy.prefetch(place.hash);
        }
        self.agreement.digests.prefetch(place.vnode);
        self.agreement.marks.prefetch(place.vnode);
        self.entries.note_time(now);
        // A value in doubt bars a late copy as its eviction record would. It stays, because another owner may yet vouch for it.
        let hidden = self
            .hidden(place.vnode, place.hash)
            .filter(|at| cause != Cause::Rebuild && entry.rank() <= self.entries.rank(*at));
        let found = if hidden.is_none() { self.find(place, now) } else { None };
        let was_live = found.is_some_and(|at| self.is_live(at));
        let eviction_record = match found {
            None => hidden.or_else(|| self.find_eviction_record(place.vnode, place.hash)),
            Some(_) => None,
        };
        let known = found.or(eviction_record);
        self.refetches.cancel(place.hash);
        let is_late =
            cause != Cause::Rebuild && self.refetches.has_overtaken(place.hash, entry.rank().stamp());
        if is_late {
            // The target of a refetch may have the older value again.
            self.agreement.digests.doubt(place.vnode, entry.rank().stamp());
        }
        let is_quorum = self.is_quorum((entry, body), found, (cause, holders));
        let is_extra = !self.agreement.roles.of(place.vnode).keeps(is_quorum);
        let holders = if is_late { Holders::Quorum } else { holders };
        let is_guarded = self.guard(place.vnode, known, &entry.rank(), holders);
        if let Some(at) = found {
            match self.compare(at, entry) {
                Ordering::Less => {
                    self.agreement.digests.note_passed(place.vnode, place.hash, &entry.rank());
                    let by = self.cold_version(at).unwrap_or_else(|| self.entry(at).version());
                    return PutOutcome::Superseded { by, was_live };
                }
                Ordering::Equal => {
                    // A read repair may have come first, which does not know the level.
                    if is_quorum && entry.quorum_mark() == Some(true) {
                        self.entries.mark_quorum(at);
                    }
                    if was_live && cause == Cause::User && !is_extra && !self.is_stub(at) {
                        self.note_use(at, place.hash, 1);
                    }
                    return PutOutcome::Unchanged { was_live };
                }
                Ordering::Greater => {}
            }
        }
        // Who takes over another's memory has not evicted anything itself yet: the value is better than its eviction record.
        let revived =
            eviction_record.filter(|_| cause == Cause::Rebuild).and_then(|at| self.revived(at, entry, now));
        let barred = eviction_record.filter(|_| revived.is_none()).and_then(|at| self.haunted(at, entry));
        let entry = revived.as_ref().unwrap_or(entry);
        let closed = |shard: &mut Self| shard.closed(place.vnode, entry, cause, was_live);
        let is_tombstone = self.is_tombstone_of(found, entry);
        if let Some(outcome) = barred.or_else(|| (!is_tombstone).then(|| closed(self)).flatten()) {
            return outcome;
        }
        if !matches!(cause, Cause::User | Cause::Rebuild)
            && known.is_some_and(|at| self.was_missed_by_edit(at, entry))
        {
            self.put_eviction_record(place.vnode, place.hash, entry.rank(), holders, now);
            return PutOutcome::Unchanged { was_live };
        }
        if cause != Cause::Rebuild && self.lacks_value_of(place.vnode, known, entry) {
            if entry.rank().ballot().is_none() {
                self.put_eviction_record(place.vnode, place.hash, entry.rank(), holders, now);
                return PutOutcome::Unchanged { was_live };
            }
            // An edit has a value of its own. But a late copy may have lost to a tombstone that is dropped by now.
            // So an edit that has created its key waits for anti-entropy. Its hint might also come without that of a later deletion.
            if matches!(cause, Cause::Hint | Cause::Repair) {
                return PutOutcome::Unchanged { was_live };
            }
        }
        if found.is_some_and(|at| self.is_stub(at) && self.renew_stub(at, place, (entry, is_quorum), now)) {
            return PutOutcome::Stored { was_live };
        }
        let body = Some(body).filter(|_| entry.value().is_some());
        let is_spared = self.spared.includes(entry) || self.spares_lock(entry, found);
        let new = New {
            is_extra,
            recency,
            ..new(place, (entry.rank(), is_quorum), body, is_spared, is_guarded, now)
        };
        if let Some(refused) = self.crowded_out(&new, known, cause) {
            return refused;
        }
        let allowance = || allowance.unwrap_or_else(|| Allowance::of(entry, cause, new.is_spared));
        if let Some(refused) = self.refused((&new, entry), found, allowance) {
            return refused;
        }
        if let Some(at) = eviction_record {
            if let Some(evicted) = Some(self.entries.rank(at)).filter(|it| it.stamp() < entry.rank().stamp())
            {
                self.agreement.digests.note_passed(place.vnode, place.hash, &evicted);
            }
            self.displace(at, place.vnode, place.hash);
        }
        let kept = found.filter(|at| was_live == entry.value().is_some() && !self.is_stub(*at));
        let bytes = self.entries.bytes();
        match (kept, found) {
            (Some(at), _) => self.replace(at, &new, cause),
            (None, Some(at)) => {
                let old = self.entries.fields_in(at, place.vnode);
                self.unlink(at, &old, place.hash);
                self.add_in_place_of(Some(&old), &new, cause);
            }
            (None, None) => self.add(&new, cause),
        }
        // A client may have read the value from another owner, while this one had missed it.
        if !was_live
            && entry.value().is_none()
            && holders != Holders::One
            && !shoal_membership::hooks::mutant::track_in_empty_store()
            && let Some(listener) = self.listening.listener()
        {
            listener.changed(place.hash, place.key);
        }
        self.note_plain(&new, entry.value(), (cause != Cause::Rebuild).then_some(now));
        self.edited.note(place.hash, cause == Cause::User && entry.rank().ballot().is_some());
        self.earn_reprieve(entry.value());
        if let Some(copies) = self
            .copies
            .as_mut()
            .filter(|_| cause == Cause::User && !was_live && new.fields.touched_at.is_some())
        {
            copies.bursts.begin(place.hash, now);
        }
        let is_overwritten = was_live && kept.is_some() && self.entries.bytes() == bytes;
        if !is_overwritten || self.values().bytes > self.capacity() {
            self.shed(EVICTIONS, if new.fields.kind == Kind::Value { Need::Value } else { Need::Tombstone });
        }
        PutOutcome::Stored { was_live }
    }

    /// Adds the entries of a `walk` that follow the page's last one, until it is full; says whether all fitted.
    fn add_to_page(&self, walk: impl Iterator<Item = (u16, Loc)>, now: UnixMillis, page: &mut Page) -> bool {
        self.in_order(walk, page.last(), |hash, at| {
            let has_room = page.has_room(hash);
            if has_room && !self.scan_compressed(at, hash, now, page) {
                let (key, held) = match self.entries.small_string(at) {
                    Some((key, value)) => {
                        let value = || Value::new(page.copy(value)).expect("was a value when it was stored");
                        let entry = seen::entry(&self.entries, at, value);
                        (page.copy(key), Held::Entry(entry))
                    }
                    None => (self.entries.key(at).into(), self.held(at)),
                };
                page.add(hash, Key::new(key).expect("was a key when it was stored"), held.judged_at(now));
            }
            has_room
        })
    }

    /// Visits the entries and eviction records of a `walk` in ascending order of hash, beyond `beyond`, until the visitor
    /// stops. Returns whether it visited all.
    fn in_order(
        &self,
        walk: impl Iterator<Item = (u16, Loc)>,
        beyond: Option<u64>,
        mut visit: impl FnMut(u64, Loc) -> bool,
    ) -> bool {
        let mut walk = walk.peekable();
        let mut alike = Vec::new();
        while let Some((mark, first)) = walk.next() {
            // In order of the bits that the index keeps; those alike in them are put in order here.
            alike.clear();
            alike.push((self.entries.hash(first), first));
            while let Some((_, at)) = walk.next_if(|(other, _)| *other == mark) {
                alike.push((self.entries.hash(at), at));
            }
            alike.retain(|(hash, _)| beyond.is_none_or(|beyond| *hash > beyond));
            alike.sort_unstable();
            if !alike.iter().all(|(hash, at)| visit(*hash, *at)) {
                return false;
            }
        }
        true
    }

    /// Turns expired values into tombstones, drops tombstones and eviction records that have outlived their life or their purpose and
    /// catches up with a limit that is exceeded; at most `budget` steps of all these.
    pub(super) fn expire(&mut self, now: UnixMillis, budget: usize) -> usize {
        self.note_crowding();
        for done in 0..budget {
            match self.wheel.turn(&mut self.entries, now) {
                Turn::Due(at) => self.expire_value(at, now),
                Turn::Moved => {}
                Turn::Idle => {
                    if let Some(at) = self.outlived_tombstone(now) {
                        self.remove(at);
                    } else if !self.drop_settled(now) && !self.catch_up() {
                        return done;
                    }
                }
            }
        }
        budget
    }

    /// When it has more to expire or to compress, if nobody touches it. Ask when [`Self::expire`] has found nothing left at `now`.
    pub(super) fn next_due(&self, now: UnixMillis) -> Moment {
        // Eviction may have found only values that stay for now.
        let has_excess =
            self.values().bytes > self.capacity() && self.values().count > self.entries.sum(SPARED).count;
        let outlived = self.mortal_tombstone().map(|(_, end)| end);
        let times = [self.wheel.next_turn(now), outlived, self.cooling_due(), has_excess.then_some(now)];
        let pass = self.next_pass();
        Moment { time: times.into_iter().flatten().fold(pass.time, Ord::min), ..pass }
    }

    /// Forgets the key's entry if its tag is at or under `through`.
    pub(super) fn forget(&mut self, place: Place<'_>, through: Tag) -> bool {
        let found = self.entries.find(place.vnode, place.hash, place.key);
        let found = found.filter(|at| self.entries.tag(*at) <= through);
        let eviction_record = self.find_eviction_record(place.vnode, place.hash);
        if let Some(at) = found.or(eviction_record.filter(|at| self.entries.tag(*at) <= through)) {
            self.report(at, CopyFate::Removed);
            self.remove(at);
        }
        found.is_some()
    }

    /// Forgets entries of `vnode`, at most `budget` of them. Returns how many.
    pub(super) fn clear_vnode(&mut self, vnode: Vnode, budget: usize) -> usize {
        self.refetches.cancel_all();
        let mut from = 0;
        for forgotten in 0..budget {
            let Some((_, at)) = self.entries.walk(vnode, from).next() else { return forgotten };
            from = self.entries.hash(at);
            self.report(at, CopyFate::Disowned);
            self.remove(at);
        }
        budget
    }

    /// Hashes keys by another seed from now on; only while there are none.
    pub(super) fn reseed(&mut self, seed: u64) {
        self.entries.reseed(seed);
    }

    /// Sets new limits. Later steps evict the excess.
    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
        self.ceiling = self.used().max(limits.bytes);
        self.may_wait();
    }

    /// A sample of the uses of values, whenever enough have accumulated.
    #[inline]
    pub(super) fn sample(&mut self) -> Option<Sample> {
        let is_time = self.seen.requests.is_multiple_of(ASKED);
        if is_time { self.policy.sample(&self.entries, &mut self.seen) } else { None }
    }

    /// See [`Policy::steer`].
    #[inline]
    pub(super) fn steer(&mut self, share: f64) {
        self.policy.steer(share);
    }

    /// How often the key was used lately, if the policy knows.
    pub(super) fn uses(&self, hash: u64) -> Option<u32> {
        self.policy.uses(hash)
    }

    /// Raises that count to `uses`.
    pub(super) fn inherit_uses(&mut self, hash: u64, uses: u32) {
        if let Some(sketch) = self.policy.sketch() {
            (sketch.uses(hash)..uses).for_each(|_| sketch.count(hash));
        }
    }

    /// See [`Store::last_read`](super::Store::last_read).
    pub(super) fn last_read(&mut self, hash: u64) -> UnixMillis {
        let before = self.read_times.bytes();
        self.read_times.grow(self.values().count, self.limits.bytes - self.limits.lent);
        if self.read_times.bytes() > before {
            self.shed_for_table();
        }
        self.read_times.get(hash)
    }

    /// Its part of the store's totals.
    pub(super) fn tally(&self) -> Tally {
        let (overdraft, reserve) = (self.overdraft(), self.reserve());
        let mut tally = Tally {
            evicted_in_doubt: self.evicted_in_doubt,
            lost: (self.lost.count, self.lost.bytes),
            overdraft,
            reserve,
            short_of_reserve: (overdraft > reserve / 2).into(),
            with_trees: self.has_trees().into(),
            ..Tally::default()
        };
        self.add_to(&mut tally.stats);
        self.add_tiers_to(&mut tally.tiers);
        tally
    }

    /// Adds this shard's numbers to `stats`.
    pub(super) fn add_to(&self, stats: &mut StoreStats) {
        let (values, tombstones) = (self.values(), self.entries.tombstones());
        stats.entries += values.count;
        stats.expiring += self.entries.expiring();
        stats.markers += tombstones.count - self.eviction_records.count;
        stats.ghosts += self.eviction_records.count;
        stats.bytes += values.bytes;
        stats.marker_bytes += tombstones.bytes - self.eviction_records.bytes;
        stats.ghost_bytes += self.eviction_records.bytes;
        stats.overhead_bytes += self.used() - values.bytes - tombstones.bytes;
        stats.index_bytes += self.entries.index_bytes();
        stats.sketch_bytes += self.policy.bytes();
        stats.slack_bytes +=
            self.entries.bytes() - self.entries.index_bytes() - values.bytes - tombstones.bytes;
        stats.max_bytes += self.limits.bytes;
        stats.hits += self.hits;
        self.counters.add_to(stats);
    }

    /// The same for the numbers of compression and flash.
    pub(super) fn add_tiers_to(&self, stats: &mut TierStats) {
        stats.memory_hits += self.hits - self.counters.flash_hits;
        stats.flash_hits += self.counters.flash_hits;
        stats.flash_evictions += self.counters.flash_evictions;
        self.entries.add_to(stats);
    }

    /// See [`PrefixBytes::count`].
    pub(super) fn count_prefixes(&mut self, vnodes: u16) -> bool {
        self.prefixes.count(&self.entries, vnodes)
    }

    /// Bytes of everything.
    fn used(&self) -> u64 {
        let tables = self.read_times.bytes() + self.cooling.bytes() + self.read_from_flash.bytes();
        let for_copies = self.copies.as_ref().map_or(0, |it| it.recent.bytes() + it.bursts.bytes())
            + self.refetches.bytes();
        self.entries.bytes() + self.policy.bytes() + tables + for_copies + self.census.bytes() + self.fixed
    }

    /// Including stubs.
    fn values(&self) -> Sum {
        self.entries.values()
    }

    /// Bytes that values may take: what all else leaves them. Tombstones cannot displace spared values, so their part stays free.
    fn capacity(&self) -> u64 {
        let for_tombstones = match self.spared {
            Spared::None => 0,
            _ => self.limits.tombstone_bytes.saturating_sub(self.entries.tombstones().bytes),
        };
        let others = self.used() - self.values().bytes;
        self.limits.bytes.saturating_sub(others + for_tombstones)
    }

    #[inline]
    fn is_live(&self, at: Loc) -> bool {
        record::is_value(self.entries.head(at))
    }

    /// A copy of the entry that was found, or else the key's eviction record.
    pub(super) fn found(&self, place: Place<'_>, found: Option<Loc>) -> Result<Found, Stub> {
        match found {
            Some(at) => self.stub(at).map_or_else(|| Ok(Found::Held(self.entry(at))), Err),
            None => Ok(self.eviction_record(place).map_or(Found::Nothing, Found::Ghost)),
        }
    }

    /// A copy of the entry or stub at `at`.
    fn held(&self, at: Loc) -> Held {
        self.stub(at).map_or_else(|| Held::Entry(self.entry(at)), Held::Stub)
    }

    /// A copy of an entry that is no stub.
    fn entry(&self, at: Loc) -> Entry {
        seen::entry(&self.entries, at, || self.entries.value(at))
    }

    /// The version of a cold string, which needs no bytes of it.
    fn cold_version(&self, at: Loc) -> Option<Version> {
        Some(Version { value_hash: self.entries.summary(at)?.hash, ..self.entries.rank(at) })
    }

    /// How `entry` compares with what is held. For a cold string, equal hashes count as equal values.
    fn compare(&self, at: Loc, entry: &Entry) -> Ordering {
        // Only where all else is equal does it come to the values, which have to be read for it.
        entry.rank().cmp(&self.entries.rank(at)).then_with(|| match self.cold_version(at) {
            Some(held) => entry.version().cmp(&held),
            None => entry.cmp(&self.entry(at)),
        })
    }

    /// The key's entry for a write, which must not build on a value that reads do not find.
    #[inline]
    pub(super) fn find(&mut self, place: Place<'_>, now: UnixMillis) -> Option<Loc> {
        if self.hidden(place.vnode, place.hash).is_some() {
            self.evict_in_doubt(place.vnode, place.hash);
        }
        self.find_unexpired(place, now)
    }

    fn find_unexpired(&mut self, place: Place<'_>, now: UnixMillis) -> Option<Loc> {
        let at = self.entries.find(place.vnode, place.hash, place.key)?;
        let due = record::due(self.entries.head(at)).filter(|_| !fault::active("resurrect_expired"));
        if due.is_none_or(|due| due > now) {
            return Some(at);
        }
        self.expire_value(at, now);
        self.entries.find(place.vnode, place.hash, place.key)
    }

    fn add(&mut self, new: &New<'_>, cause: Cause) {
        self.add_in_place_of(None, new, cause);
    }

    /// Stores a new entry. In the digests it replaces an `old` one that is unlinked.
    fn add_in_place_of(&mut self, old: Option<&Fields>, new: &New<'_>, cause: Cause) {
        let is_stored = self.insert(new, cause);
        self.agreement.digests.replace(new.hash, old, is_stored.then_some(&new.fields));
        if !is_stored {
            self.note_lost((new.key.len() + new.fields.value_len) as u64);
        }
    }

    /// Stores a new entry without adding it to the digests. Returns false if the arena is exhausted.
    fn insert(&mut self, new: &New<'_>, cause: Cause) -> bool {
        let rank = self.inherit(new);
        let list = match new.fields.kind {
            _ if rank.is_some() => INHERITED,
            Kind::Value if new.is_spared => SPARED,
            Kind::Value if new.form() == Form::Stub => STUBS,
            Kind::Value => self.list_of_value(new, cause),
            Kind::Tombstone { .. } | Kind::EvictionRecord { .. } => self.list_of_tombstone(&new.fields),
        };
        let Some(at) = self.entries.insert(new, list, rank) else { return false };
        if new.recency.is_some() {
            self.note_rebuilt(at, new.hash);
        }
        self.note_added(new);
        self.prefixes.add(&self.entries, at);
        self.wheel.add(&mut self.entries, at);
        self.notify_change(new);
        if matches!(new.fields.kind, Kind::EvictionRecord { .. }) {
            self.eviction_records.count += 1;
            self.eviction_records.bytes += self.entries.weight(at);
        }
        true
    }

    /// Puts a new value in a value's place, or a new tombstone in a tombstone's.
    fn replace(&mut self, at: Loc, new: &New<'_>, cause: Cause) {
        let before = self.entries.fields_in(at, new.fields.vnode);
        let Some((at, old)) = self.rewrite(at, new) else {
            return self.note_lost((new.key.len() + new.fields.value_len) as u64);
        };
        self.census.replace(new.key, &before, &new.fields);
        self.agreement.digests.replace(new.hash, Some(&before), Some(&new.fields));
        self.notify_change(new);
        if new.fields.kind != Kind::Value {
            // Guarded ones are never dropped by age, and a move waits for the memory of both neighbours.
            let list = self.list_of_tombstone(&new.fields);
            if list != GUARDED || self.entries.list(at) != GUARDED {
                self.entries.move_first(at, list);
            }
        } else if new.is_spared != (self.entries.list(at) == SPARED) {
            let list = if new.is_spared { SPARED } else { self.list_of_value(new, cause) };
            self.entries.set_uses(at, 0);
            self.entries.move_first(at, list);
        } else {
            self.note_overwritten(at, new, cause);
        }
        if let Some(old) = old {
            self.entries.free(old);
        }
    }

    /// [Replaces](Entries::replace) an entry, in the wheel and the counts of prefixes too.
    #[inline]
    fn rewrite(&mut self, at: Loc, new: &New<'_>) -> Option<(Loc, Option<Loc>)> {
        // Most edits keep their expiry and most renewals its bucket. Leaving the wheel waits for the memory of both neighbours.
        let due = new.fields.expires_at.filter(|_| new.fields.kind == Kind::Value);
        let was_due = record::due(self.entries.head(at));
        let stays_due = due.zip(was_due).is_some_and(|(new, old)| self.wheel.shares_bucket(new, old));
        let changes_bucket = !stays_due && due.or(was_due).is_some();
        if changes_bucket {
            self.forget_due(at);
        }
        self.prefixes.remove(&self.entries, at);
        let replaced = self.entries.replace(at, new, stays_due);
        let at = replaced.map_or(at, |(at, _)| at);
        self.prefixes.add(&self.entries, at);
        if changes_bucket {
            self.wheel.add(&mut self.entries, at);
        }
        replaced
    }

    fn expire_value(&mut self, at: Loc, now: UnixMillis) {
        let value = self.entries.fields(at);
        let fields = Fields { kind: Kind::Tombstone { since: now }, value_len: 0, ..value };
        let key = self.entries.key(at);
        let new = New::without_value(self.entries.hash(at), fields, &key);
        let with_last_field = value.expires_at.is_some_and(|end| self.entries.has_no_field_left(at, end));
        self.report(at, CopyFate::Removed);
        self.unlink(at, &value, new.hash);
        if !self.insert(&new, Cause::Repair) {
            self.agreement.digests.remove(new.hash, &value);
        }
        self.counters.expirations += 1;
        self.listening.expired(&key, with_last_field);
        self.shed(EVICTIONS, Need::Tombstone);
    }

    /// Forgets an entry without a trace.
    fn remove(&mut self, at: Loc) {
        self.remove_read(at, &self.entries.fields(at), self.entries.hash(at));
    }

    /// The same for a caller that has read its fields, and the hash of its key.
    fn remove_read(&mut self, at: Loc, fields: &Fields, hash: u64) {
        self.refetches.cancel(hash);
        self.agreement.marks.note_dropped(fields.vnode, fields.rank().stamp());
        self.displace(at, fields.vnode, hash);
    }

    /// Removes an entry for lack of room. Its version still counts as seen.
    fn remove_for_room(&mut self, at: Loc, fields: &Fields, hash: u64) {
        self.agreement.digests.note_passed(fields.vnode, hash, &fields.rank());
        let list = self.entries.list(at);
        self.remove_read(at, fields, hash);
        self.prefetch_last(list);
    }

    /// Forgets an entry in favour of a newer version.
    fn displace(&mut self, at: Loc, vnode: Vnode, hash: u64) {
        let fields = self.entries.fields_in(at, vnode);
        self.agreement.digests.remove(hash, &fields);
        self.unlink(at, &fields, hash);
    }

    /// Forgets an entry that goes on to count among what is held, since something takes its place.
    fn unlink(&mut self, at: Loc, fields: &Fields, hash: u64) {
        if record::is_eviction_record(self.entries.head(at)) {
            self.eviction_records.count -= 1;
            self.eviction_records.bytes -= self.entries.weight(at);
        }
        if self.is_live(at)
            && let Some(listener) = self.listening.listener()
        {
            listener.changed(hash, &self.entries.key(at));
        }
        self.report(at, CopyFate::Unnamed);
        self.note_removed(at, fields, hash);
        self.prefixes.remove(&self.entries, at);
        self.forget_due(at);
        self.entries.remove(at, fields.vnode, hash);
    }

    /// Notifies the listener of a new value.
    fn notify_change(&self, new: &New<'_>) {
        self.report_stored(new);
        if new.fields.kind == Kind::Value
            && let Some(listener) = self.listening.listener()
        {
            listener.changed(new.hash, new.key);
        }
    }

    fn forget_due(&mut self, at: Loc) {
        if record::due(self.entries.head(at)).is_some() {
            self.entries.remove_due(at);
        }
    }
}

fn new<'a>(
    place: Place<'a>,
    (rank, is_quorum): (Version, bool),
    body: Option<&'a Body<'a>>,
    is_spared: bool,
    is_guarded: bool,
    now: UnixMillis,
) -> New<'a> {
    let Version { tag, dead, touch, expires_at, touched_at, .. } = rank;
    let fields = Fields {
        vnode: place.vnode,
        tag,
        touch,
        expires_at,
        touched_at,
        kind: if dead { Kind::Tombstone { since: now } } else { Kind::Value },
        is_guarded,
        is_quorum,
        key_len: place.key.len(),
        value_len: body.map_or(0, Body::len),
    };
    New { hash: place.hash, fields, key: place.key, body, is_spared, is_extra: false, recency: None }
}

#[cfg(test)]
impl Shard {
    /// Checks that all structures agree and that the limits hold.
    pub(super) fn check(&self) {
        self.entries.check(wheel::BUCKETS);
        self.census.check(&self.entries);
        assert_eq!(self.eviction_records, self.entries.count_eviction_records());
        let has_evictable = self.values().count > self.entries.sum(SPARED).count;
        assert!(
            self.used() <= self.ceiling + self.beyond
                || ((self.spared != Spared::None || self.is_crowded) && !has_evictable)
        );
        assert!(
            self.entries.tombstones().bytes
                <= self.limits.tombstone_bytes.max(self.entries.sum(GUARDED).bytes)
        );
    }
}
