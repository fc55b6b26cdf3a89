//! Pure: whether the members have room for the spared keys that a change gives them.
//!
//! This is an estimate, and clients go on writing. A new owner that runs out of room all the same has the change undone.

use crate::{limits, replica::Room};
use shoal_proto::types::{NodeId, OwnerTable, RingRecord};
use std::collections::BTreeMap;

/// While a member holds both its old and its new vnodes, it may exceed its limit by one part in so many: most of its reserve.
const PEAK_PART: u64 = 5;
/// Owners of the same keys may differ by one part in so many.
const DIFFERENCE_PART: u64 = 50;

/// The members that lack room, each with the missing bytes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("no room for keys that the eviction policy spares: {}; raise max_memory, add a node or delete keys", listed(.0))]
pub(crate) struct NoRoom(Vec<(NodeId, u64)>);

fn listed(missing: &[(NodeId, u64)]) -> String {
    Vec::from_iter(missing.iter().map(|(node, bytes)| format!("{node} would lack {bytes} bytes"))).join(", ")
}

/// Checks the record that would begin a change. A member whose room is unknown passes.
pub(crate) fn check_room(begun: &RingRecord, rooms: &BTreeMap<NodeId, Option<Room>>) -> Result<(), NoRoom> {
    let Some(handover) = begun.handover() else { return Ok(()) };
    let known = || rooms.values().flatten().map(|room| &room.footprint);
    let size = |vnode: usize| known().filter_map(|it| it.vnodes.get(vnode).copied()).max().unwrap_or(0);
    let sizes = Vec::from_iter((0..begun.table().vnodes().into()).map(size));
    let missing = begun.members().iter().zip(0..).filter_map(|(member, index)| {
        let Room { footprint, lacked, .. } = rooms.get(&member.node_id)?.as_ref()?;
        let Share { kept, gained, given } = Share::of(index, begun.table(), &handover.table, &sizes);
        let gained = gained.filter(|_| !footprint.vnodes.is_empty())?;
        let limit = footprint.limit;
        let room = if begun.table().places().contains(&index) {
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
        let estimate = if gained == 0 { 0 } else { after.saturating_sub(room).max(at_peak) };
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
    fn of(member: u16, old: &OwnerTable, new: &OwnerTable, sizes: &[u64]) -> Self {
        let mut share = Self::default();
        for ((old, new), size) in old.rows().zip(new.rows()).zip(sizes) {
            let sum = match (old.contains(&member), new.contains(&member)) {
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
