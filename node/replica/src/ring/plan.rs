//! Pure: the planner. It turns any wishes for members and copies into one change, or names the obstacle.
//!
//! Commands pass their wishes. Nodes that act by themselves gossip theirs, and propose those of all.

use super::OutOfReach;
use crate::{
    Room,
    full_cache::spared::room_for_change::{NoRoom, check_room},
};
use shoal_membership::ring::change::{self, ChangeError, Target};
use shoal_proto::types::{Member, NodeId, RingRecord};
use std::collections::{BTreeMap, BTreeSet};

/// What is to change. A wish that is fulfilled already does no harm.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wishes {
    /// Newcomers, and members that may have another zone or capacity.
    pub joining: BTreeMap<NodeId, Member>,
    pub leaving: BTreeSet<NodeId>,
    /// Those of them who leave only because they are down. They may join again by themselves.
    pub absent: BTreeSet<NodeId>,
    pub replicas: Option<usize>,
    /// Shares are evened out, even if nothing else changes.
    pub rebalances: bool,
    /// Keys may get fewer owners for lack of members.
    pub accepts_fewer_copies: bool,
    /// Those who leave may be cut off, although they hold acknowledged writes that no living member has.
    pub accepts_loss: bool,
}

/// What is known of the nodes.
#[derive(Debug, Clone, Default)]
pub struct Situation {
    pub living: BTreeSet<NodeId>,
    pub(crate) ready: BTreeSet<NodeId>,
    /// Of those that have answered.
    pub(crate) rooms: BTreeMap<NodeId, Room>,
    /// The copies that keys get once there are as many members.
    pub(crate) replicas: usize,
}

/// Why wishes cannot be fulfilled now.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error(
        "keys would have {0} owners instead of {1}; add another node first, or accept that with --accept-loss"
    )]
    FewerCopies(usize, usize),
    #[error("{0}")]
    OutOfReach(OutOfReach),
    #[error("{0} is down, and would have to take over vnodes; wait for it, or replace it")]
    Dead(NodeId),
    #[error("there are too few vnodes to give {0} a share")]
    NoShare(NodeId),
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
}

impl Wishes {
    /// Whether they are fulfilled, or will be when the change that is under way ends.
    pub fn are_met_by(&self, record: &RingRecord) -> bool {
        let stays = |node| record.index_of(node).is_some_and(|member| !change::is_leaving(record, member));
        self.joining.values().all(|it| stays(&it.node_id) && change::fits(record, it))
            && !self.leaving.iter().any(stays)
            && self.replicas.is_none_or(|replicas| change::has_size(record, replicas))
            && !(self.rebalances && change::is_lopsided(record))
    }
}

/// The record that begins to fulfil `wishes`; `None` if none is needed.
pub fn plan(
    record: &RingRecord,
    wishes: &Wishes,
    situation: &Situation,
) -> Result<Option<RingRecord>, Obstacle> {
    let next = aim(record, wishes, situation)?;
    next.iter().try_for_each(|next| check(record, next, situation))?;
    Ok(next)
}

/// The same, whether or not the members can take it.
pub fn aim(
    record: &RingRecord,
    wishes: &Wishes,
    situation: &Situation,
) -> Result<Option<RingRecord>, Obstacle> {
    let indices =
        |nodes: &BTreeSet<NodeId>| BTreeSet::from_iter(nodes.iter().filter_map(|it| record.index_of(it)));
    let (living, leaving) = (indices(&situation.living), indices(&wishes.leaving));
    let out_of_reach = OutOfReach::of(record, &living);
    // A change that is under way cannot end without these vnodes, whatever it aims at.
    let must_cut_off = wishes.accepts_loss && out_of_reach.is_some() && !leaving.is_empty();
    if !must_cut_off && wishes.are_met_by(record) {
        return Ok(None);
    }
    if !must_cut_off && record.handover().is_some() {
        let obstacle = || out_of_reach.map_or(ChangeError::UnderWay.into(), Obstacle::OutOfReach);
        return without_newcomers(record, &leaving).map(Some).ok_or_else(obstacle);
    }
    let mut target = Target::of(record);
    target.dead = (0..record.members().len() as u16).filter(|it| !living.contains(it)).collect();
    for node in wishes.joining.values() {
        match record.index_of(&node.node_id) {
            Some(_) => target.reshape(node)?,
            None => target.add(node.clone())?,
        }
    }
    let dropped = change::non_owners(record).filter(|node| !wishes.joining.contains_key(node));
    for node in wishes.leaving.iter().chain(dropped).filter(|node| record.index_of(node).is_some()) {
        target.remove(node)?;
    }
    let (copies, size) = (target.replicas, target.size());
    target.replicas = match wishes.replicas {
        Some(replicas) => replicas,
        None if size < copies && !wishes.accepts_fewer_copies => {
            return Err(Obstacle::FewerCopies(size, copies));
        }
        None if must_cut_off => copies.min(size),
        None => change::copies_after_growth(record, situation.replicas, size),
    };
    // Owners that stay among fewer would wait in vain for the memory of a dead one.
    let cannot_catch_up = wishes.accepts_loss
        && target.replicas < copies
        && !leaving.is_subset(&living)
        && change::out_of_reach(record, &(&living & &indices(&situation.ready))) > 0;
    match out_of_reach {
        _ if must_cut_off || cannot_catch_up => Ok(Some(target.force()?)),
        Some(out_of_reach) => Err(Obstacle::OutOfReach(out_of_reach)),
        None => Ok(Some(target.begin()?)),
    }
}

/// The record in which the change that is under way goes on without those newcomers that are `leaving`, if there are any. Nothing else
/// ends the change of one that answers and never finishes its copy, as in a crash loop.
fn without_newcomers(record: &RingRecord, leaving: &BTreeSet<u16>) -> Option<RingRecord> {
    let (joiners, others) = (change::joiners(record), change::non_owners(record));
    let newcomers = others.filter_map(|node| record.index_of(node)).filter(|it| joiners.contains_key(it));
    let gone = BTreeSet::from_iter(newcomers.filter(|it| leaving.contains(it)));
    (!gone.is_empty()).then(|| change::without(record, &gone))?
}

/// Whether the members can take the change that `next` begins.
pub fn check(record: &RingRecord, next: &RingRecord, situation: &Situation) -> Result<(), Obstacle> {
    if record.handover().is_some() && next.handover().is_some() {
        // It only gives up a part of the change that is under way.
        return Ok(());
    }
    let joiners = change::joiners(next);
    for (member, node) in (0..).zip(next.members().iter().map(|it| &it.node_id)) {
        match record.index_of(node) {
            Some(_) if joiners.contains_key(&member) && !situation.living.contains(node) => {
                return Err(Obstacle::Dead(node.clone()));
            }
            None if change::is_leaving(next, member) => return Err(Obstacle::NoShare(node.clone())),
            _ => {}
        }
    }
    Ok(check_room(record, next, &situation.rooms)?)
}

#[cfg(test)]
pub(super) mod tests;
