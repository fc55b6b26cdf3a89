//! Pure: the part of the owners that stay when keys get fewer owners.
//!
//! A write that a quorum of the old owners holds need not be on a quorum of the new ones, so the next change or restart could
//! lose it. Therefore those that stay catch up before the new owners are read. With as many owners or more, the joiners make up
//! for all that go.

use crate::mutant;
use shoal_proto::types::{Consistency, OwnerTable, Phase, RingRecord, Vnode};
use std::collections::{BTreeMap, BTreeSet};

/// Who has to catch up on which vnodes.
pub(crate) fn stayers(record: &RingRecord) -> BTreeMap<u16, Vec<Vnode>> {
    let mut stayers: BTreeMap<u16, Vec<Vnode>> = BTreeMap::new();
    let Some(new) = smaller_table(record) else { return stayers };
    for vnode in (0..new.vnodes()).map(Vnode) {
        for owner in new.row(vnode).iter().filter(|owner| record.table().row(vnode).contains(owner)) {
            stayers.entry(*owner).or_default().push(vnode);
        }
    }
    stayers
}

/// Whether every vnode has a quorum of new owners that hold everything, once the joiners do, although these stayers are `behind`.
pub(super) fn can_do_without(record: &RingRecord, behind: &BTreeSet<u16>) -> bool {
    let mut rows = smaller_table(record).into_iter().flat_map(OwnerTable::rows).zip(record.table().rows());
    rows.all(|(new, old)| {
        let whole = new.iter().filter(|owner| !(old.contains(owner) && behind.contains(owner)));
        whole.count() >= Consistency::Quorum.required(new.len())
    })
}

fn smaller_table(record: &RingRecord) -> Option<&OwnerTable> {
    let new = &record.handover()?.table;
    let shrinks = record.phase() == Phase::WriteBothReadOld && new.replicas() < record.table().replicas();
    (shrinks && !mutant::active("resize_skips_catch_up")).then_some(new)
}
