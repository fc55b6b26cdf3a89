//! The store's state for other regions: watermarks per vnode, and checksums of everything that is not released.
//!
//! Above `released` every deletion and eviction leaves a trace. So a version from there may arrive at any time, unchanged.

use super::{Agreement, COOLED_AT_ONCE, Holders, Store, digest::Digests, fault, record::Fields, shard::Due};
use crate::limits;
use parking_lot::{Mutex, MutexGuard};
use shoal_proto::types::{
    Arrival, Cause, Change, CopyState, Entry, Refusal, RegionId, RegionMarks, RegionProgress, Tag,
    UnixMillis, Vnode, VnodeSummary,
};

/// The watermarks of all vnodes.
pub(super) struct Retention {
    /// Those of an empty vnode. They name the configured regions.
    blank: RegionMarks,
    /// No other lock is taken under these.
    vnodes: Box<[Mutex<RegionMarks>]>,
}

impl Agreement {
    /// `None` without regions.
    #[inline]
    pub(super) fn region_marks(&self, vnode: Vnode) -> Option<MutexGuard<'_, RegionMarks>> {
        Some(self.retention.get()?.vnodes.get(usize::from(vnode.0))?.lock())
    }

    /// Whether another region may still need a trace of this version.
    pub(super) fn retains(&self, held: &Fields) -> bool {
        let version = held.rank();
        let bug = if version.dead { "release_tombstones_early" } else { "release_eviction_records_early" };
        self.region_marks(held.vnode).is_some_and(|marks| marks.released < Some(version.stamp()))
            && !fault::active(bug)
    }

    /// Whether every deletion and eviction from `tag` on has left a trace. Only regions keep traces of what is settled.
    pub(super) fn remembers(&self, vnode: Vnode, tag: Tag) -> bool {
        self.region_marks(vnode).is_some_and(|marks| marks.forgotten() <= Some(tag))
    }

    #[inline]
    pub(super) fn note_write(&self, vnode: Vnode, entry: &Entry, cause: Cause) {
        if let Some(mut marks) = self.region_marks(vnode)
            && matches!(cause, Cause::User | Cause::Hint)
        {
            marks.written = marks.written.max(Some(entry.rank().stamp()));
        }
    }

    /// Notes that a tombstone or an eviction record is dropped for lack of room.
    pub(super) fn note_drop(&self, held: &Fields) {
        let Some(mut marks) = self.region_marks(held.vnode) else { return };
        let (version, step) = (held.rank(), self.digests.step().length());
        // A busy cache drops eviction records all the time. While comparisons keep up, copies have done their work.
        let is_cut_off =
            marks.released.zip(self.marks.settled(held.vnode)).is_some_and(|(released, settled)| {
                settled.millis().saturating_since(released.millis()) > step * limits::REGION_OVERDUE_STEPS
            });
        marks.dropped = marks.dropped.max(Some(version.stamp()));
        if is_cut_off || version.state() == CopyState::Tombstone {
            marks.lost = marks.lost.max(Some(version.stamp()));
        }
    }

    pub(super) fn reset_regions(&self, vnode: Vnode) {
        if let Some((mut marks, retention)) = self.region_marks(vnode).zip(self.retention.get()) {
            *marks = retention.blank.clone();
        }
    }
}

impl Store {
    /// The same store, which keeps what these regions have not received. It must be empty.
    #[doc(hidden)]
    pub fn with_regions(self, regions: &[RegionId]) -> Self {
        if !regions.is_empty() {
            let regions = regions.iter().map(|region| (*region, RegionProgress::default())).collect();
            let blank = RegionMarks { regions, ..RegionMarks::default() };
            let vnodes = (0..self.layout.vnodes).map(|_| Mutex::new(blank.clone())).collect();
            let Agreement { digests, retention, .. } = &*self.agreement;
            retention.get_or_init(|| Retention { blank, vnodes });
            digests.unreleased.get_or_init(|| Box::new(Digests::new(self.layout.vnodes, *digests.step())));
        }
        self
    }

    #[doc(hidden)]
    pub fn has_regions(&self) -> bool {
        self.agreement.retention.get().is_some()
    }

    #[doc(hidden)]
    pub fn region_marks(&self, vnode: Vnode) -> Option<RegionMarks> {
        self.agreement.region_marks(vnode).map(|marks| marks.clone())
    }

    /// Takes over the watermarks of a co-owner or a snapshot. One without regions has released all that it has settled.
    #[doc(hidden)]
    pub fn adopt_region_marks(&self, vnode: Vnode, marks: Option<&RegionMarks>, settled: Option<Tag>) {
        let alone = RegionMarks { released: settled, written: settled, ..RegionMarks::default() };
        self.raise_region_marks(vnode, marks.unwrap_or(&alone));
    }

    /// Raises the watermarks, and releases what all regions have acknowledged.
    #[doc(hidden)]
    pub fn raise_region_marks(&self, vnode: Vnode, to: &RegionMarks) {
        let Agreement { digests, retention, .. } = &*self.agreement;
        let Some((mut marks, retention)) = self.agreement.region_marks(vnode).zip(retention.get()) else {
            return;
        };
        marks.merge(to);
        marks.regions.retain(|region, _| retention.blank.regions.contains_key(region));
        let acknowledged = marks.regions.values().map(|progress| progress.acknowledged).min().flatten();
        marks.released = marks.released.max(acknowledged);
        let bucket = marks.released.and_then(|released| digests.step().last_closed(released));
        drop(marks);
        if let Some((unreleased, bucket)) = digests.unreleased.get().zip(bucket) {
            unreleased.settle(vnode, bucket);
        }
    }

    /// The smallest tag of a new edit. With regions it stays under the writes that have not arrived, so that these win.
    #[doc(hidden)]
    pub fn edit_floor(&self, vnode: Vnode) -> Option<Tag> {
        let settled = self.agreement.marks.settled(vnode);
        let Some(marks) = self.agreement.region_marks(vnode) else { return settled };
        let received =
            marks.regions.values().filter_map(|it| it.received).filter(|tag| *tag > Tag::FIRST).min();
        if received.is_none() || fault::active("edit_above_unreceived") {
            return settled;
        }
        // Whole buckets, because every rise of the floor costs a round.
        let bucket = self.agreement.digests.step();
        settled.min(received.max(marks.forgotten().map(|tag| bucket.end(bucket.of(tag)))))
    }

    /// The watermarks of a vnode, and the checksum of its settled changes between two change tags.
    #[doc(hidden)]
    pub fn summary(&self, vnode: Vnode, above: Option<Tag>, through: Option<Tag>) -> Option<VnodeSummary> {
        let unreleased = self.agreement.digests.unreleased.get()?;
        let through = through.min(self.agreement.marks.settled(vnode));
        let between = unreleased
            .of(vnode)
            .into_iter()
            .filter(|it| above < Some(it.through) && Some(it.through) <= through);
        let checksum = between.fold(0, |sum: u64, digest| sum.wrapping_add(digest.sum));
        let marks = self.region_marks(vnode)?;
        let covers =
            marks.released <= above && through.is_some_and(|through| unreleased.separates(vnode, through));
        Some(VnodeSummary { marks, through, checksum: covers.then_some(checksum) })
    }

    /// Takes a change from another region, unless something newer is held or may have been forgotten. A full store refuses
    /// a value that its policy spares, and counts any other as evicted.
    #[doc(hidden)]
    pub fn import(
        &self,
        vnode: Vnode,
        change: &Change,
        arrival: Arrival,
        now: UnixMillis,
    ) -> Result<(), Refusal> {
        match change {
            Change::Entry(key, entry) => {
                let (place, entry) =
                    (self.place(vnode, key), entry.clone().touched_at(entry.rank().exported().touched_at));
                let entry = entry.as_of(now);
                if self.prepare_put(vnode, key, &entry, Holders::Several, now) {
                    self.lock_shard(place.hash).import(place, &entry, arrival, now)?;
                    self.cool(self.shard_number(place.hash), Due::Overflow, COOLED_AT_ONCE, now);
                } else if self.spares(&entry) {
                    return Err(Refusal::Full);
                } else {
                    // The older value must not stay.
                    self.lock_shard(place.hash).invalidate(vnode, place.hash, entry.rank(), arrival, now)?;
                }
            }
            Change::Invalidate(_, hash, version) => {
                self.lock_shard(*hash).invalidate(vnode, *hash, version.exported(), arrival, now)?;
            }
            Change::Forget(_, hash, version) => {
                self.lock_shard(*hash).evict_through(vnode, *hash, version.tag, now)
            }
            Change::Used(key) => {
                let place = self.place(vnode, key);
                self.lock_shard(place.hash).note_popular_elsewhere(place, now);
            }
        }
        Ok(())
    }
}
