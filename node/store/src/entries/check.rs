//! Checks that all structures agree.

use super::*;
use std::collections::BTreeSet;

impl Entries {
    /// Panics unless every slot belongs to an entry, every entry is in the index and in the list it names, and the sums
    /// are right. Returns the values that expire.
    pub(crate) fn check(&self, wheel_lists: usize) {
        let mut slots: BTreeSet<Loc> = self.arena.slots().collect();
        let charged: u64 = slots.iter().map(|at| self.arena.class(*at).charge()).sum();
        let classes: BTreeSet<usize> = slots.iter().map(|at| self.arena.class(*at).number()).collect();
        assert_eq!(self.arena.charged(), charged + (classes.len() * shoal_pages::PAGE) as u64);

        let mut due = BTreeSet::new();
        let (mut count, mut shelved, mut cold) = (0, 0, cold::Sums::default());
        for list in 0..LISTS {
            let mut sum = Sum::default();
            let mut next = self.last(list);
            while let Some(at) = next {
                assert_eq!(self.list(at), list);
                sum.count += 1;
                sum.bytes += self.check_entry(at, &mut slots);
                shelved += self.weight(at) - self.slots_weight(at);
                assert_eq!(list == STUBS, self.form(at) == Form::Stub);
                if record::is_cold(self.head(at)) {
                    cold = self.cold_sums(&cold, at, u64::wrapping_add);
                }
                if let Some(newer) = self.before(at).filter(|_| list == STUBS) {
                    assert!(
                        self.extent(at).position < self.extent(newer).position,
                        "stubs are in the order of the log"
                    );
                }
                if record::due(self.arena.slot(at)).is_some() {
                    due.insert(at);
                }
                next = self.before(at);
            }
            assert_eq!(self.sums[list], sum, "of list {list}");
            count += sum.count;
        }
        assert_eq!(cold, self.cold);
        self.check_spared();
        assert_eq!(shelved, self.shelf.bytes(), "shelved values that belong to no entry");
        assert_eq!(slots, BTreeSet::new(), "slots that belong to no entry");
        assert_eq!((self.index.len() as u64, self.all.count), (count, count));
        assert_eq!(self.all.bytes, self.sums.iter().map(|sum| sum.bytes).sum::<u64>());
        assert_eq!(self.expiring, due.len() as u64);
        for bucket in 0..wheel_lists {
            let mut next = self.any_due(bucket);
            while let Some(at) = next {
                assert!(due.remove(&at), "in the wheel once, and expires");
                next =
                    Some(self.ends.before(&self.arena, Chain::Wheel, at)).filter(|at| at.as_end().is_none());
            }
        }
        assert_eq!(due, BTreeSet::new(), "values that expire, but not by the wheel");
    }

    /// How much of the lists is eviction records.
    pub(crate) fn count_eviction_records(&self) -> Sum {
        let each = |list| std::iter::successors(self.last(list), |at| self.before(*at));
        let records =
            each(TOMBSTONES).chain(each(GUARDED)).filter(|at| record::is_eviction_record(self.head(*at)));
        records
            .fold(Sum::default(), |sum, at| Sum { count: sum.count + 1, bytes: sum.bytes + self.weight(at) })
    }

    /// Takes the entry's slots out of `slots`; returns what they are charged.
    fn check_entry(&self, at: Loc, slots: &mut BTreeSet<Loc>) -> u64 {
        let (vnode, hash) = (self.vnode(at), self.hash(at));
        if record::is_eviction_record(self.head(at)) {
            assert_eq!(
                (self.find_eviction_record(vnode, hash), self.find_by_hash(vnode, hash)),
                (Some(at), None)
            );
        } else {
            assert_eq!(self.find(vnode, hash, &self.key(at)), Some(at));
        }
        let bytes = self.check_pieces(at, slots);
        assert_eq!(bytes, self.slots_weight(at));
        self.weight(at)
    }

    fn check_pieces(&self, at: Loc, slots: &mut BTreeSet<Loc>) -> u64 {
        let mut bytes = self.arena.class(at).charge();
        assert!(slots.remove(&at));
        let (mut prev, mut next) = (at, self.second(at));
        while let Some(piece) = next {
            assert!(slots.remove(&piece));
            bytes += self.arena.class(piece).charge();
            let tail = self.arena.slot(piece);
            assert!(!record::is_head(tail));
            assert_eq!(Loc::read(&tail[record::TAIL_PREV_AT..]), prev);
            prev = piece;
            next = Some(Loc::read(&tail[record::TAIL_NEXT_AT..])).filter(|next| *next != Loc::NONE);
        }
        bytes
    }
}
