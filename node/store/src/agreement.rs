//! The store's part in anti-entropy: watermarks and digests.

use crate::{
    Digest, Store, Watermarks,
    digest::{self, Digests},
    eviction::{
        absences::Absences, doubts::Doubts, evicted_quorums::EvictedQuorums, policy::Spared, roles::Roles,
    },
    occupancy::Occupancy,
    regions,
    watermarks::Marks,
};
use shoal_membership::hooks::CopyReports;
use shoal_proto::types::{Key, Tag, UnixMillis, Vnode};
use std::sync::{
    OnceLock,
    atomic::{AtomicBool, AtomicIsize, Ordering::Relaxed},
};

/// Versions that one page sums up where digests do not suffice.
const SUMMED_AT_ONCE: usize = 1024;

/// The watermarks and digests that all shards share.
pub(crate) struct Agreement {
    pub(crate) marks: Marks,
    pub(crate) digests: Digests,
    pub(crate) occupancy: Occupancy,
    /// Set if there are other regions.
    pub(crate) retention: OnceLock<regions::Retention>,
    /// The shards whose guarded tombstones exceed their room.
    crowded_shards: AtomicIsize,
    /// See [`Store::set_backpressure`].
    has_backpressure: AtomicBool,
    /// The shards whose locks have reached their share.
    shards_full_of_locks: AtomicIsize,
    pub(crate) doubts: Doubts,
    pub(crate) absences: Absences,
    evicts_shared_keys: AtomicBool,
    /// See [`Store::is_whole`].
    has_gaps: AtomicBool,
    /// It has gaps from before its start that a policy which evicts has left.
    had_evicted: AtomicBool,
    pub(crate) roles: Roles,
    /// The roles while no owner is absent.
    pub(crate) lasting_roles: Roles,
    pub(crate) evicted_quorums: EvictedQuorums,
    pub(crate) reports: CopyReports,
}

impl Agreement {
    pub(crate) fn new(vnodes: u16, shard_bits: u32, digests: Digests) -> Self {
        let (crowded_shards, shards_full_of_locks, doubts, evicts_shared_keys, has_gaps) = Default::default();
        Self {
            marks: Marks::new(vnodes),
            digests,
            occupancy: Occupancy::new(vnodes, shard_bits),
            retention: OnceLock::new(),
            crowded_shards,
            has_backpressure: false.into(),
            shards_full_of_locks,
            doubts,
            absences: Absences::default(),
            evicts_shared_keys,
            has_gaps,
            had_evicted: false.into(),
            roles: Roles::new(vnodes),
            lasting_roles: Roles::new(vnodes),
            evicted_quorums: EvictedQuorums::new(shard_bits),
            reports: CopyReports::default(),
        }
    }

    #[inline]
    pub(crate) fn evicts_shared_keys(&self) -> bool {
        self.evicts_shared_keys.load(Relaxed)
    }

    #[inline]
    pub(crate) fn note_gap(&self) {
        raise(&self.has_gaps);
    }

    #[inline]
    pub(crate) fn note_shared_eviction(&self) {
        raise(&self.evicts_shared_keys);
    }

    pub(crate) fn has_backpressure(&self) -> bool {
        self.has_backpressure.load(Relaxed)
    }

    /// Counts a shard that has run out of room for locks, or has some again.
    pub(crate) fn note_room_for_locks(&self, has_room: bool) {
        self.shards_full_of_locks.fetch_add(if has_room { -1 } else { 1 }, Relaxed);
    }

    /// Counts a shard that has become crowded, or is so no longer.
    pub(crate) fn note_crowding(&self, is_crowded: bool) {
        self.crowded_shards.fetch_add(if is_crowded { 1 } else { -1 }, Relaxed);
    }
}

#[inline]
fn raise(flag: &AtomicBool) {
    // A load leaves the cache line shared between cores.
    if !flag.load(Relaxed) {
        flag.store(true, Relaxed);
    }
}

/// Owners agree on a vnode in steps. Each seals it up to a change tag. They compare digests up to there, and list and
/// fetch the differences. Each confirms, and once all have, each settles.
impl Store {
    /// Refuses writes of `vnode` with a change tag at or under `through` from now on. Once this returns, none is under
    /// way, so only anti-entropy can still add to that range.
    pub fn seal(&self, vnode: Vnode, through: Tag) {
        self.agreement.marks.seal(vnode, through);
        self.shards.await_changes();
    }

    /// Records that this owner has every version up to `through` that any owner held at the seal: as an entry, as an
    /// eviction record, or as something newer. Nothing is stored in that range from now on. The watermark rises no
    /// further than the vnode is sealed.
    pub fn confirm(&self, vnode: Vnode, through: Tag) {
        self.agreement.marks.confirm(vnode, through);
        self.shards.await_changes();
    }

    /// Records that all owners have confirmed, up to the last bucket that ends at or under `through`. In that range
    /// eviction leaves no eviction records, and [`Store::expire`] drops eviction records and tombstones. The tombstone of
    /// an expired value goes once the watermark has passed its expiry too. The watermark rises no further than this owner
    /// has confirmed. A late call does no harm.
    pub fn settle(&self, vnode: Vnode, through: Tag) {
        let Agreement { marks, digests, .. } = &*self.agreement;
        if let Some(bucket) = marks.settle(vnode, through, digests.bucket()) {
            digests.settle(vnode, bucket);
        }
    }

    /// Takes over another owner's watermarks where they are higher. A rebuild begins with it, before any put.
    pub fn adopt(&self, vnode: Vnode, watermarks: Watermarks) {
        let Watermarks { sealed, confirmed, settled } = watermarks;
        sealed.max(confirmed).max(settled).into_iter().for_each(|through| self.seal(vnode, through));
        confirmed.max(settled).into_iter().for_each(|through| self.confirm(vnode, through));
        settled.into_iter().for_each(|through| self.settle(vnode, through));
        settled.into_iter().for_each(|through| self.agreement.marks.note_dropped(vnode, through));
    }

    /// Whether it may lack values that other owners hold, although it has missed no write. Ask after the read that has found none.
    /// It holds for the data and not for the process: snapshots and rebuilds pass it on.
    #[doc(hidden)]
    #[inline]
    pub fn may_have_evicted(&self) -> bool {
        self.agreement.has_gaps.load(Relaxed)
    }

    /// Whether it may lack values because its policy evicts, or an earlier one did, so that even a quorum of the owners may lack one.
    #[doc(hidden)]
    #[inline]
    pub fn lacks_evicted_values(&self) -> bool {
        self.may_have_evicted()
            && (self.layout.policy.spared() != Spared::All || self.agreement.had_evicted.load(Relaxed))
    }

    /// Notes that it [lacks evicted values](Self::lacks_evicted_values) from before its start, whatever its policy is now.
    #[doc(hidden)]
    pub fn note_earlier_evictions(&self) {
        raise(&self.agreement.had_evicted);
        self.note_gap();
    }

    /// Whether it has run out of memory since it [shares its keys](Self::share_keys).
    #[doc(hidden)]
    pub fn evicts_shared_keys(&self) -> bool {
        self.agreement.evicts_shared_keys()
    }

    /// Whether [`Self::admits_lock`] may refuse one. It waits for no shard.
    #[doc(hidden)]
    #[inline]
    pub fn has_many_locks(&self) -> bool {
        self.agreement.shards_full_of_locks.load(Relaxed) > 0
    }

    /// Whether it holds every value that any owner holds up to `confirmed`. Ask after the walk that relies on it. Other regions
    /// send versions long after their time is confirmed, to one owner after the other.
    #[doc(hidden)]
    pub fn is_whole(&self) -> bool {
        !self.agreement.has_gaps.load(Relaxed) && !self.has_regions()
    }

    /// Notes that it is not [whole](Self::is_whole), although it may have evicted nothing itself.
    #[doc(hidden)]
    pub fn note_gap(&self) {
        self.agreement.note_gap();
    }

    /// The change tag of the newest version in `vnode` that has left no trace.
    #[doc(hidden)]
    pub fn newest_dropped(&self, vnode: Vnode) -> Option<Tag> {
        self.agreement.marks.dropped(vnode)
    }

    /// Up to where `vnode` is agreed on.
    #[must_use]
    pub fn watermarks(&self, vnode: Vnode) -> Watermarks {
        self.agreement.marks.of(vnode)
    }

    /// The last change tag of the last bucket that is over at `now`. A pass of anti-entropy can go up to it.
    #[must_use]
    pub fn last_closed(&self, now: UnixMillis) -> Option<Tag> {
        self.agreement.digests.step().last_end(now)
    }

    /// As [`Self::last_closed`], but it may lie within a [divided](Self::with_divided_steps) step.
    #[doc(hidden)]
    pub fn last_closed_part(&self, now: UnixMillis) -> Option<Tag> {
        self.agreement.digests.bucket().last_end(now)
    }

    /// Whether `through` ends a part of a step, and not the whole step.
    #[doc(hidden)]
    pub fn splits_step(&self, through: Tag) -> bool {
        self.agreement.digests.bucket().ends_at(through) && !self.agreement.digests.step().ends_at(through)
    }

    /// One sum for each non-empty bucket of `vnode` that is not settled, the oldest first. An eviction record counts like
    /// its value. In the sealed range only anti-entropy, rebuilds, drops for room and settling change the sums.
    ///
    /// Owners may merge different buckets, but always neighbouring ones. They hold the same up to a change tag if their
    /// sums up to there add up to the same.
    #[must_use]
    pub fn digests(&self, vnode: Vnode) -> Vec<Digest> {
        self.agreement.digests.of(vnode)
    }

    /// One sum over the unsettled entries of `vnode` up to `through`. It adds up digests, or reads all entries if a much
    /// later change tag has merged the digests past `through`.
    #[must_use]
    pub fn sum(&self, vnode: Vnode, through: Tag, now: UnixMillis) -> Digest {
        let up_to = self.digests(vnode).into_iter().filter(|digest| digest.through <= through);
        let nothing = Digest { through, sum: 0, count: 0 };
        let sum = up_to.fold(nothing, |all, digest| all.plus(digest.sum, digest.count));
        // Asked after: what is merged stays so until it is settled.
        if self.agreement.digests.separates(vnode, through) {
            sum
        } else {
            self.sum_of_all(vnode, nothing, now)
        }
    }

    /// One sum over the unsettled versions of `vnode` up to `through` that it has seen, whether or not it still knows them. Owners
    /// with equal sums lack nothing. `None` if it would prove nothing.
    #[doc(hidden)]
    #[must_use]
    pub fn sum_seen(&self, vnode: Vnode, through: Tag) -> Option<u64> {
        self.agreement.digests.seen(vnode, through).filter(|_| !self.has_regions())
    }

    fn sum_of_all(&self, vnode: Vnode, nothing: Digest, now: UnixMillis) -> Digest {
        let (mut sum, mut after) = (nothing, None);
        loop {
            let above = self.watermarks(vnode).settled;
            let (page, next) = self.list(vnode, above, sum.through, after, SUMMED_AT_ONCE, now);
            let each = page.iter().map(|listed| digest::of_version(listed.hash, &listed.version));
            sum = each.fold(sum, |all, digest| all.plus(digest, 1));
            let Some(last) = next else { return sum };
            after = Some(last);
        }
    }

    /// The last change tag of the oldest bucket of `vnode` in which there is something that is not settled.
    #[must_use]
    pub fn oldest_unsettled(&self, vnode: Vnode) -> Option<Tag> {
        self.digests(vnode).first().map(|digest| digest.through)
    }

    /// The used part of the room for tombstones and eviction records, in the shard where it is highest. From 1 on they
    /// are dropped or displace values, so the cluster should stop waiting for an absent owner.
    #[must_use]
    pub fn pressure(&self) -> f64 {
        self.totals().pressures.iter().map(|(all, _)| *all).fold(0.0, f64::max)
    }

    /// The same for those that stay until they are settled.
    #[doc(hidden)]
    pub fn guarded_pressure(&self) -> f64 {
        self.totals().pressures.iter().map(|(_, guarded)| *guarded).fold(0.0, f64::max)
    }

    /// Whether that is above 1. It takes no lock.
    #[doc(hidden)]
    #[inline]
    pub fn is_crowded(&self) -> bool {
        self.agreement.crowded_shards.load(Relaxed) > 0
    }

    /// The part of the memory that guarded tombstones take, in the shard where it is highest.
    #[doc(hidden)]
    pub fn guarded_share(&self) -> f64 {
        self.guarded_pressure() * self.tombstone_share
    }

    /// Tells whether writers are slowed down to the rate at which tombstones settle. Those that are already under way may then displace
    /// all values before one is refused.
    #[doc(hidden)]
    pub fn set_backpressure(&self, is_applied: bool) {
        if self.agreement.has_backpressure() != is_applied {
            self.agreement.has_backpressure.store(is_applied, Relaxed);
        }
    }

    /// Whether the leader of a round has room to remember an edit of `key` until that is settled.
    #[doc(hidden)]
    pub fn admits_guarded(&self, vnode: Vnode, key: &Key, has_value: bool) -> bool {
        let place = self.place(vnode, key);
        self.lock_shard(place.hash).admits_guarded(place, has_value)
    }
}
