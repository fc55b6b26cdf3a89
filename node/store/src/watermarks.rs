//! Up to where the owners of each vnode agree.

use super::digest::Bucket;
use prefetch_index::prefetch_index;
use shoal_membership::hooks::always;
use shoal_proto::types::{Tag, Vnode};
use std::sync::atomic::{AtomicU64, Ordering};

/// The change tags ([`Version::stamp`](shoal_proto::types::Version::stamp)) up to which owners agree on a vnode. `sealed`
/// is never less than `confirmed`, and that never less than `settled`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Watermarks {
    /// Writes at or under it are refused, because owners are comparing that range.
    pub sealed: Option<Tag>,
    /// This owner holds everything up to here, or has seen it pass; nothing installs there any more.
    pub confirmed: Option<Tag>,
    /// All owners have confirmed up to here.
    pub settled: Option<Tag>,
}

/// The watermarks of all vnodes. They only ever rise, but for [`Marks::reset`].
///
/// They are raised without a lock and read under that of a shard. Once the raising thread has taken that lock, every
/// later holder sees the new mark.
pub(super) struct Marks {
    vnodes: Box<[Mark]>,
    /// How often any vnode was settled further.
    settlings: AtomicU64,
}

/// Bits of tags, 0 for none.
#[derive(Default)]
#[repr(align(32))]
struct Mark {
    sealed: AtomicU64,
    confirmed: AtomicU64,
    settled: AtomicU64,
    /// The newest change that has left no trace.
    dropped: AtomicU64,
}

impl Mark {
    #[inline]
    fn read(&self) -> Watermarks {
        let read = |bits: &AtomicU64| Tag::from_bits(bits.load(Ordering::Acquire));
        // The lowest first, so that none is read to be above the next.
        let settled = read(&self.settled);
        let confirmed = read(&self.confirmed);
        Watermarks { sealed: read(&self.sealed), confirmed, settled }
    }
}

impl Marks {
    pub(super) fn new(vnodes: u16) -> Self {
        let vnodes = (0..vnodes).map(|_| Mark::default()).collect();
        Self { vnodes, settlings: AtomicU64::new(0) }
    }

    /// The bytes that the watermarks take.
    pub(super) fn bytes(&self) -> u64 {
        size_of_val(&*self.vnodes) as u64
    }

    pub(super) fn of(&self, vnode: Vnode) -> Watermarks {
        let Some(mark) = self.mark(vnode) else { return Watermarks::default() };
        let marks = mark.read();
        // A reset may come between the loads of one reading, but not of the next one too.
        always("what is settled is confirmed, and what is confirmed is sealed", || {
            [marks, mark.read()].iter().any(|it| it.settled <= it.confirmed && it.confirmed <= it.sealed)
        });
        marks
    }

    #[inline]
    pub(super) fn prefetch(&self, vnode: Vnode) {
        prefetch_index(&self.vnodes, usize::from(vnode.0));
    }

    pub(super) fn sealed(&self, vnode: Vnode) -> Option<Tag> {
        Tag::from_bits(self.mark(vnode)?.sealed.load(Ordering::Acquire))
    }

    pub(super) fn settled(&self, vnode: Vnode) -> Option<Tag> {
        Tag::from_bits(self.mark(vnode)?.settled.load(Ordering::Acquire))
    }

    pub(super) fn seal(&self, vnode: Vnode, through: Tag) {
        if let Some(mark) = self.mark(vnode) {
            mark.sealed.fetch_max(through.to_bits(), Ordering::AcqRel);
        }
    }

    /// No further than the vnode is sealed.
    pub(super) fn confirm(&self, vnode: Vnode, through: Tag) {
        if let Some(mark) = self.mark(vnode) {
            let through = through.to_bits().min(mark.sealed.load(Ordering::Acquire));
            mark.confirmed.fetch_max(through, Ordering::AcqRel);
        }
    }

    /// No further than the vnode is confirmed, and to the end of a bucket. Returns that bucket if the watermark rose.
    pub(super) fn settle(&self, vnode: Vnode, through: Tag, bucket: &Bucket) -> Option<u64> {
        let mark = self.mark(vnode)?;
        let through = through.to_bits().min(mark.confirmed.load(Ordering::Acquire));
        let closed = bucket.last_closed(Tag::from_bits(through)?)?;
        let end = bucket.end(closed).to_bits();
        always("an owner settles no further than all have confirmed", || end <= through);
        let rose = mark.settled.fetch_max(end, Ordering::AcqRel) < end;
        rose.then(|| {
            self.settlings.fetch_add(1, Ordering::AcqRel);
            closed
        })
    }

    pub(super) fn dropped(&self, vnode: Vnode) -> Option<Tag> {
        Tag::from_bits(self.mark(vnode)?.dropped.load(Ordering::Acquire))
    }

    /// Notes that a change with this tag may have left no trace.
    pub(super) fn note_dropped(&self, vnode: Vnode, change_tag: Tag) {
        // Most evictions are of older values, and then need not write what all shards share.
        if let Some(mark) = self.mark(vnode).filter(|_| self.dropped(vnode) < Some(change_tag)) {
            mark.dropped.fetch_max(change_tag.to_bits(), Ordering::AcqRel);
        }
    }

    pub(super) fn settlings(&self) -> u64 {
        self.settlings.load(Ordering::Acquire)
    }

    pub(super) fn reset(&self, vnode: Vnode) {
        if let Some(mark) = self.mark(vnode) {
            for bits in [&mark.settled, &mark.confirmed, &mark.sealed] {
                bits.store(0, Ordering::Release);
            }
        }
    }

    fn mark(&self, vnode: Vnode) -> Option<&Mark> {
        self.vnodes.get(usize::from(vnode.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::WriterId;
    use std::time::Duration;

    const HERE: Vnode = Vnode(1);

    fn tag(millis: u64) -> Tag {
        Tag::from_ticks(millis << 10, WriterId::member(1).unwrap()).unwrap()
    }

    proptest! {
        #[test]
        fn they_only_rise_and_stay_in_order(steps in proptest::collection::vec((0..3u8, 0..100u64), 1..40)) {
            let (marks, bucket) = (Marks::new(2), Bucket::new(Duration::from_millis(10)));
            let mut before = Watermarks::default();
            for (which, millis) in steps {
                match which {
                    0 => marks.seal(HERE, tag(millis)),
                    1 => marks.confirm(HERE, tag(millis)),
                    _ => drop(marks.settle(HERE, tag(millis), &bucket)),
                }
                let now = marks.of(HERE);
                prop_assert!(now.sealed >= now.confirmed && now.confirmed >= now.settled);
                prop_assert!(now.sealed >= before.sealed && now.confirmed >= before.confirmed);
                prop_assert!(now.settled >= before.settled);
                // The end of a bucket of 10 ms is the last tag before a multiple of that.
                prop_assert!(now.settled.is_none_or(|at| (at.to_bits() + 1) % (10 << 22) == 0));
                before = now;
            }
            prop_assert_eq!(marks.of(Vnode(0)), Watermarks::default());
        }
    }
}
