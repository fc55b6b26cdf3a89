//! Pure: changes of one member, as programs of earlier releases make them.

use super::{ChangeError, Target, copies_after_growth, non_owners};
use shoal_proto::types::{Member, NodeId, RingRecord};

/// The record by which `newcomer` begins to take over its share; its writer id is replaced by one that is free. Clusters
/// that have had too few members for `replicas` owners per key get them.
///
/// # Errors
/// While another change is under way, and when there is no room for one more.
pub fn join(record: &RingRecord, newcomer: Member, replicas: usize) -> Result<RingRecord, ChangeError> {
    let mut target = Target::of(record);
    target.add(newcomer)?;
    target.replicas = copies_after_growth(record, replicas, target.size());
    target.begin()
}

/// The record by which `newcomer` begins to take over what `leaver` holds, as [`join`] and [`leave`] in one.
///
/// # Errors
/// While another change is under way, when there is no such member, and when there is no room for one more.
pub fn replace(record: &RingRecord, leaver: &NodeId, newcomer: Member) -> Result<RingRecord, ChangeError> {
    let mut target = Target::of(record);
    target.add(newcomer)?;
    target.remove(leaver)?;
    target.begin()
}

/// The record by which a member's share begins to change to what its new zone and capacity entitle it to.
///
/// # Errors
/// While another change is under way, and when there is no such member.
pub fn reshape(record: &RingRecord, as_now: &Member) -> Result<RingRecord, ChangeError> {
    let mut target = Target::of(record);
    target.reshape(as_now)?;
    target.begin()
}

/// The record by which keys begin to have `replicas` owners, or one fewer than now on the way to that.
///
/// # Errors
/// While another change is under way, and when there are not as many members.
pub fn resize(record: &RingRecord, replicas: usize) -> Result<RingRecord, ChangeError> {
    let mut target = Target::of(record);
    if !(1..=target.size()).contains(&replicas) {
        return Err(ChangeError::Replicas(replicas, target.size()));
    }
    target.replicas = replicas.max(target.replicas - 1);
    target.begin()
}

/// The record by which the others begin to take over what `leaver` holds. With fewer members than owners per key, keys
/// have fewer owners from then on: see [`keeps_replicas`].
///
/// # Errors
/// While another change is under way, and for the last member or none.
pub fn leave(record: &RingRecord, leaver: &NodeId) -> Result<RingRecord, ChangeError> {
    without(record, [leaver])?.begin()
}

/// The record by which `leaver` is a member no longer, at once: those who take its place have only what the owners that
/// are left can tell them.
///
/// # Errors
/// As [`leave`], except that a change that is under way is dropped.
pub fn cut_off(record: &RingRecord, leaver: &NodeId) -> Result<RingRecord, ChangeError> {
    without(record, non_owners(record).chain([leaver]))?.force()
}

/// Whether keys keep as many owners when one member leaves.
#[must_use]
pub fn keeps_replicas(record: &RingRecord) -> bool {
    record.members().len() > record.table().replicas()
}

fn without<'a>(
    record: &'a RingRecord,
    leavers: impl IntoIterator<Item = &'a NodeId>,
) -> Result<Target<'a>, ChangeError> {
    let mut target = Target::of(record);
    leavers.into_iter().try_for_each(|leaver| target.remove(leaver))?;
    target.replicas = target.replicas.min(target.size());
    Ok(target)
}
