//! Pure: whether the members have room for the spared keys that a change gives them.
//!
//! This is an estimate, and clients go on writing. A new owner that runs out of room all the same has the change undone.
//!
//! Before a change, its proposer asks the members for their limits and the spared bytes of each vnode.

use crate::{Room, ring::stayers};
use shoal_node_base::limits;
use shoal_proto::types::{NodeId, OwnerTable, RingRecord};
use std::collections::BTreeMap;

/// While a member holds both its old and its new vnodes, it may exceed its limit by one part in so many: most of its reserve.
const PEAK_PART: u64 = 5;
/// Owners of the same keys may differ by one part in so many.
const DIFFERENCE_PART: u64 = 50;

/// The members that lack room, each with the missing bytes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("no room for keys that the eviction policy spares: {}; raise max_memory, add a node or delete keys", listed(.0))]
pub struct NoRoom(Vec<(NodeId, u64)>);

fn listed(missing: &[(NodeId, u64)]) -> String {
    Vec::from_iter(missing.iter().map(|(node, bytes)| format!("{node} would lack {bytes} bytes"))).join(", ")
}

/// Checks the successor of `record` that would begin a change, or force it. A member whose room is unknown passes.
pub(crate) fn check_room(
    record: &RingRecord,
    begun: &RingRecord,
    rooms: &BTreeMap<NodeId, Room>,
) -> Result<(), NoRoom> {
    let table = begun.handover().map_or(begun.table(), |handover| &handover.table);
    let known = || rooms.values().map(|room| &room.footprint);
    let size = |vnode: usize| known().filter_map(|it| it.vnodes.get(vnode).copied()).max().unwrap_or(0);
    let sizes = Vec::from_iter((0..begun.table().vnodes().into()).map(size));
    let stayers = stayers(begun);
    let missing = begun.members().iter().zip(0..).filter_map(|(member, index)| {
        let Room { footprint, lacked, .. } = rooms.get(&member.node_id)?;
        let before = record.index_of(&member.node_id);
        let Share { kept, gained, given } = Share::of((before, record.table()), (index, table), &sizes);
        // An owner that stays gains no vnode, but has to copy the keys that it has missed.
        let gained = gained.or(stayers.contains_key(&index).then_some(0));
        let gained = gained.filter(|_| !footprint.vnodes.is_empty())?;
        let limit = footprint.limit;
        let room = if before.is_some() {
            // Beyond this it would refuse every write.
            let for_values = (limit as f64 * (1.0 - limits::TOMBSTONE_SHARE)) as u64;
            for_values.max(footprint.fixed.saturating_add(kept).saturating_add(given))
        } else {
            // A full member can be replaced by one of its size.
            let fullest = known().filter(|it| it.limit <= limit).map(|it| it.bytes()).max().unwrap_or(0);
            limit.max(fullest.saturating_add(fullest / DIFFERENCE_PART))
        };
        let after = footprint.fixed.saturating_add(kept).saturating_add(gained);
        let at_peak = after.saturating_add(given).saturating_sub(limit.saturating_add(limit / PEAK_PART));
        let estimate = match gained {
            0 => at_peak.min(after.saturating_add(given).saturating_sub(footprint.bytes())),
            _ => after.saturating_sub(room).max(at_peak),
        };
        Some((member.node_id.clone(), estimate.max(*lacked))).filter(|(_, missing)| *missing > 0)
    });
    let missing = Vec::from_iter(missing);
    if missing.is_empty() { Ok(()) } else { Err(NoRoom(missing)) }
}

/// The spared bytes in the vnodes of one member.
#[derive(Default)]
struct Share {
    kept: u64,
    /// `None` if it gains no vnode.
    gained: Option<u64>,
    given: u64,
}

impl Share {
    fn of(
        (before, old): (Option<u16>, &OwnerTable),
        (member, new): (u16, &OwnerTable),
        sizes: &[u64],
    ) -> Self {
        let mut share = Self::default();
        for ((old, new), size) in old.rows().zip(new.rows()).zip(sizes) {
            let sum = match (before.is_some_and(|it| old.contains(&it)), new.contains(&member)) {
                (true, true) => &mut share.kept,
                (false, true) => share.gained.get_or_insert(0),
                (true, false) => &mut share.given,
                (false, false) => continue,
            };
            *sum = sum.saturating_add(*size);
        }
        share
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_membership::ring::change;
    use shoal_node_base::testing::cluster_of;
    use shoal_store::Footprint;

    /// The check of going from three copies to two. All members but `n0` hold `held` bytes in each vnode.
    fn fewer_copies(held: u64, first: impl Fn(Room) -> Room) -> Result<(), NoRoom> {
        let record = cluster_of(3, 3, 8).view().record().unwrap().clone();
        let begun = change::resize(&record, 2).unwrap();
        let vnodes = vec![held; begun.table().vnodes().into()];
        let limit = 1000 * vnodes.len() as u64;
        let room = Room { footprint: Footprint { limit, vnodes, ..Footprint::default() }, ..Room::default() };
        let mut rooms =
            BTreeMap::from_iter(begun.members().iter().map(|it| (it.node_id.clone(), room.clone())));
        rooms.insert(begun.members()[0].node_id.clone(), first(room));
        check_room(&record, &begun, &rooms)
    }

    #[test]
    fn an_owner_that_stays_needs_room_for_what_it_has_missed() {
        let behind = |mut room: Room| {
            room.footprint.vnodes.iter_mut().for_each(|bytes| *bytes -= 100);
            room
        };
        assert_eq!(fewer_copies(1000, behind), Ok(()));
        assert_eq!(fewer_copies(1250, |room| room), Ok(()), "it needs nothing, however full it is");
        assert!(fewer_copies(1250, behind).is_err());
    }

    #[test]
    fn a_change_that_an_owner_had_no_room_to_catch_up_for_is_not_begun_again() {
        let refused = fewer_copies(1000, |room| Room { lacked: 33, ..room }).unwrap_err();
        assert!(refused.to_string().contains("would lack 33 bytes"), "{refused}");
    }
}
