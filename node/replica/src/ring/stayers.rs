//! Pure: the rule for when new owners take over, for any number of copies.
//!
//! A write that a quorum of the old owners holds must be on a quorum of the new ones, or the next change or restart could lose it.
//! With as many owners or more, the joiners make up for all that go. With fewer, the owners that stay catch up, too.
//!
//! A write may be missing on N − W old owners. So it is certain to be on all new owners that have taken over or caught up, and on
//! all but N − W of those that only stay. Together these must make a quorum of the new owners. The joiners suffice unless N
//! falls. Then the owners that stay *catch up*: they copy versions, promises and the last transaction like new owners, but keep
//! voting and count as one of their own sources. Phase 1 waits for all that live.

use shoal_node_base::mutant;
use shoal_proto::types::{Consistency, OwnerTable, Phase, RingRecord, Vnode};
use std::collections::{BTreeMap, BTreeSet};

/// Who has to catch up on which vnodes.
pub(crate) fn stayers(record: &RingRecord) -> BTreeMap<u16, Vec<Vnode>> {
    let mut stayers: BTreeMap<u16, Vec<Vnode>> = BTreeMap::new();
    let Some(new) = new_table(record).filter(|new| new.replicas() < record.table().replicas()) else {
        return stayers;
    };
    for vnode in (0..new.vnodes()).map(Vnode) {
        for owner in new.row(vnode).iter().filter(|owner| record.table().row(vnode).contains(owner)) {
            stayers.entry(*owner).or_default().push(vnode);
        }
    }
    stayers
}

/// Whether the new owners can be read, once the joiners have taken over and these stayers have `caught_up`.
pub(super) fn can_take_over(record: &RingRecord, caught_up: &BTreeSet<u16>) -> bool {
    let mut rows = record.table().rows().zip(new_table(record).into_iter().flat_map(OwnerTable::rows));
    rows.all(|(old, new)| keeps_quorum(old, new, |owner| !old.contains(owner) || caught_up.contains(owner)))
}

/// Whether every write on a quorum of `old` is on a quorum of `new`, of whom those that are `whole` have all such writes.
fn keeps_quorum(old: &[u16], new: &[u16], is_whole: impl Fn(&u16) -> bool) -> bool {
    let whole = new.iter().filter(|owner| is_whole(owner)).count();
    let others = new.iter().filter(|owner| !is_whole(owner) && old.contains(owner)).count();
    let may_lack = old.len() - Consistency::Quorum.required(old.len());
    whole + others.saturating_sub(may_lack) >= Consistency::Quorum.required(new.len())
}

fn new_table(record: &RingRecord) -> Option<&OwnerTable> {
    let is_due = record.phase() == Phase::WriteBothReadOld && !mutant::active("resize_skips_catch_up");
    record.handover().map(|handover| &handover.table).filter(|_| is_due)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rule_holds_exactly_when_no_quorum_of_the_old_owners_is_outvoted() {
        let nodes = |set: u32| Vec::from_iter((0..7).filter(|node| set >> node & 1 == 1));
        let subsets = |of: u32| (0..=of).filter(move |set| set & !of == 0);
        let is_quorum = |some: u32, all: u32| 2 * (some & all).count_ones() > all.count_ones();
        for old in (1..=5).map(|copies| (1 << copies) - 1) {
            for new in 1..1 << 7 {
                for whole in subsets(new) {
                    let mut writes = subsets(old).filter(|holders| is_quorum(*holders, old));
                    let is_safe = writes.all(|holders| is_quorum(holders | whole, new));
                    assert_eq!(keeps_quorum(&nodes(old), &nodes(new), |it| whole >> it & 1 == 1), is_safe);
                    assert!(is_safe || whole != new & !old || new.count_ones() < old.count_ones());
                }
            }
        }
    }
}
