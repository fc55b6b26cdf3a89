//! Pure: how the members of a ring change, step by step.
//!
//! Every step is a record of its own epoch, so that a majority agrees on each and no two can be taken at once:
//!
//! ```text
//! `Target` -> write both, read the old owners -> write both, read the new owners -> the new owners alone
//!                            `-> abandoned: the old owners alone
//! ```
//!
//! What must hold before the next step is told by [`joiners`] and [`has_passed`]; the model is Raft's joint consensus
//! (Ongaro and Ousterhout, 2014) on the quorums of each vnode.

mod released;
mod target;

pub use released::{cut_off, join, keeps_replicas, leave, replace, reshape, resize};
pub use target::Target;

use super::table::{self, TableError};
use crate::hooks::mutant;
use shoal_proto::types::{
    Consistency, Handover, InvalidRecord, Member, NodeId, OwnerTable, Phase, RingRecord, Vnode,
};
use std::collections::{BTreeMap, BTreeSet};

/// The members cannot change so.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    /// One change at a time.
    #[error("another change of the members is under way")]
    UnderWay,
    /// There is no such member.
    #[error("{0} is not a member")]
    Unknown(NodeId),
    /// Nobody would be left.
    #[error("the last member cannot leave")]
    Last,
    /// Each owner of a key is another member.
    #[error("keys cannot have {0} owners among {1} members")]
    Replicas(usize, usize),
    /// No writer id is left for another member.
    #[error("there are no more writer ids")]
    Writers,
    /// There is no table for the new members.
    #[error(transparent)]
    Table(#[from] TableError),
    /// The new record breaks a rule.
    #[error(transparent)]
    Record(#[from] InvalidRecord),
}

/// The record in which `newcomer` has the place of `absent`, a first member that never came. Nothing moves: there is nothing
/// that `absent` ever held. The place gets the newcomer's zone and capacity, so a later change may have to even out the table.
///
/// # Errors
/// While a change is under way, when there is no such member, and when `newcomer` is one.
pub fn seat(record: &RingRecord, absent: &NodeId, newcomer: Member) -> Result<RingRecord, ChangeError> {
    if record.handover().is_some() {
        return Err(ChangeError::UnderWay);
    }
    let index = record.index_of(absent).ok_or_else(|| ChangeError::Unknown(absent.clone()))?;
    let mut members = record.members().to_vec();
    let seat = &mut members[usize::from(index)];
    let kept = seat.clone();
    *seat = Member { writer_id: kept.writer_id, left_behind: false, ..newcomer };
    if mutant::active("late_founder_keeps_no_zone") {
        (seat.zone, seat.capacity) = (kept.zone, kept.capacity);
    }
    Ok(successor(record, Phase::New, members, record.table().clone())?)
}

/// Whether keys have `replicas` owners, or are on their way there.
#[must_use]
pub fn has_size(record: &RingRecord, replicas: usize) -> bool {
    let read = record.table().replicas();
    let Some(handover) = record.handover() else { return read == replicas };
    let written = handover.table.replicas();
    let (from, to) =
        if record.phase() == Phase::WriteBothReadOld { (read, written) } else { (written, read) };
    to == replicas || (replicas..from).contains(&to)
}

/// Whether the share of a member stands by its zone and capacity, or it is no member at all.
#[must_use]
pub fn fits(record: &RingRecord, as_now: &Member) -> bool {
    let known = record.members().iter().find(|member| member.node_id == as_now.node_id);
    known.is_none_or(|known| (&known.zone, known.capacity) == (&as_now.zone, as_now.capacity))
}

/// The members whose answers to reads do not count: newcomers, or those who have handed over.
#[doc(hidden)]
pub fn non_owners(record: &RingRecord) -> impl Iterator<Item = &NodeId> {
    let owners = BTreeSet::from_iter(record.table().places());
    let members = (0..).zip(record.members());
    members.filter(move |(index, _)| !owners.contains(index)).map(|(_, member)| &member.node_id)
}

/// Whether no change is under way, and some member's share of the vnodes or of the homes is more than a tenth and a vnode off, or a zone
/// has too many owners of a vnode.
#[doc(hidden)]
#[must_use]
pub fn is_lopsided(record: &RingRecord) -> bool {
    let (table, members) = (record.table(), record.members());
    let is_uneven = |targets: Vec<f64>, places: usize| {
        let mut held = vec![0.0; members.len()];
        table.rows().flat_map(|row| &row[..places]).for_each(|owner| held[usize::from(*owner)] += 1.0);
        targets.iter().zip(held).any(|(it, held)| (it - held).abs() > 1.0 + it / 10.0)
    };
    let targets = table::targets(members, table.replicas(), table.vnodes()).unwrap_or_default();
    record.handover().is_none()
        && (is_uneven(targets, table.replicas())
            || is_uneven(table::home_targets(members, table.vnodes().into()), 1)
            || table::crowds_a_zone(members, table))
}

/// The owners of each key among so many `members`: as many as before, or the `wanted` ones if there were too few members for more.
#[doc(hidden)]
#[must_use]
pub fn copies_after_growth(record: &RingRecord, wanted: usize, members: usize) -> usize {
    let (now, before) = (record.table().replicas(), record.members().len());
    let wanted = if before <= now && members > before { now.max(wanted) } else { now };
    wanted.min(members)
}

/// Whether `member` will own nothing once the change that is under way has come to its end.
#[must_use]
pub fn is_leaving(record: &RingRecord, member: u16) -> bool {
    record.handover().is_some_and(|handover| {
        let is_new = record.phase() == Phase::WriteBothReadOld;
        let table = if is_new { &handover.table } else { record.table() };
        !table.places().contains(&member)
    })
}

/// Of how many vnodes so few owners live that others could not take over everything that was acknowledged.
#[must_use]
pub fn out_of_reach(record: &RingRecord, living: &BTreeSet<u16>) -> usize {
    record.table().rows().filter(|owners| !meets_every_quorum(owners, living)).count()
}

/// The record of the next step; `None` when no change is under way.
#[must_use]
pub fn advance(record: &RingRecord) -> Option<RingRecord> {
    let Handover { began, table } = record.handover()?.clone();
    if record.phase() == Phase::WriteBothReadNew {
        return alone(record, record.members(), record.table()).ok();
    }
    let handover = Handover { began, table: record.table().clone() };
    let next = successor(record, Phase::WriteBothReadNew, record.members().to_vec(), table);
    next.and_then(|next| next.with_handover(handover)).ok()
}

/// The record by which everything stays as it was before the change; `None` unless it may still be given up.
#[must_use]
pub fn abandon(record: &RingRecord) -> Option<RingRecord> {
    record.handover()?;
    // Once the new owners are read, the old ones have nothing that the new have not.
    (record.phase() == Phase::WriteBothReadOld)
        .then(|| alone(record, record.members(), record.table()).ok())?
}

/// The same for only those vnodes that these members were to take over. The other new owners keep what they have copied.
#[doc(hidden)]
#[must_use]
pub fn without(record: &RingRecord, gone: &BTreeSet<u16>) -> Option<RingRecord> {
    keep_rows(record, |old, new| new.iter().any(|it| gone.contains(it) && !old.contains(it)))
}

/// The record that gives up the change for the vnodes whose `absent` home would be replaced; `None` if there are none. The vnodes of a
/// member that leaves have to move, and so have all if the number of copies changes.
#[doc(hidden)]
#[must_use]
pub fn around(record: &RingRecord, absent: &BTreeSet<u16>) -> Option<RingRecord> {
    let next = &record.handover()?.table;
    let staying = BTreeSet::from_iter(next.places());
    let is_kept = |old: &[u16], new: &[u16]| {
        absent.contains(&old[0])
            && old[0] != new[0]
            && old.len() == new.len()
            && old.iter().all(|owner| staying.contains(owner))
    };
    let mut rows = record.table().rows().zip(next.rows());
    rows.any(|(old, new)| is_kept(old, new)).then(|| keep_rows(record, is_kept))?
}

/// Gives up the change for the vnodes whose old and new owners `are_kept`.
fn keep_rows(record: &RingRecord, are_kept: impl Fn(&[u16], &[u16]) -> bool) -> Option<RingRecord> {
    let (old, Handover { began, table: new }) = (record.table(), record.handover()?);
    if record.phase() != Phase::WriteBothReadOld || new.replicas() != old.replicas() {
        return abandon(record);
    }
    let rows = old.rows().zip(new.rows()).flat_map(|(old, new)| if are_kept(old, new) { old } else { new });
    let handover =
        Handover { began: *began, table: OwnerTable::new(old.replicas(), rows.copied().collect()).ok()? };
    let next = successor(record, Phase::WriteBothReadOld, record.members().to_vec(), old.clone()).ok()?;
    next.with_handover(handover).ok().filter(|next| !joiners(next).is_empty()).or_else(|| abandon(record))
}

/// Who has yet to take over which vnodes before the new owners can be read.
#[must_use]
pub fn joiners(record: &RingRecord) -> BTreeMap<u16, Vec<Vnode>> {
    let mut joiners: BTreeMap<u16, Vec<Vnode>> = BTreeMap::new();
    if record.phase() == Phase::WriteBothReadOld {
        for vnode in (0..record.table().vnodes()).map(Vnode) {
            let owners = record.table().row(vnode);
            for owner in record.holders(vnode).iter().filter(|owner| !owners.contains(owner)) {
                joiners.entry(*owner).or_default().push(vnode);
            }
        }
    }
    joiners
}

/// Whether the old owners can be let go, given who has adopted the record by which the new ones are read: of no vnode are
/// so many old owners left that they could still answer a read by themselves.
#[must_use]
pub fn has_passed(record: &RingRecord, adopted: &BTreeSet<u16>) -> bool {
    let vnodes = (0..record.table().vnodes()).map(Vnode);
    vnodes
        .flat_map(|vnode| record.owner_sets(vnode).skip(1))
        .all(|owners| meets_every_quorum(owners, adopted))
}

/// Whether old owners that have not [passed](has_passed) can be let go all the same. A read by the record before needs a quorum of the
/// new owners too, so it is enough that one of the two sets has no quorum left that would answer it.
#[doc(hidden)]
#[must_use]
pub fn is_fenced(record: &RingRecord, adopted: &BTreeSet<u16>) -> bool {
    let mut moving = (0..record.table().vnodes()).map(Vnode).filter(|it| record.owner_sets(*it).count() > 1);
    moving.all(|vnode| record.owner_sets(vnode).any(|owners| meets_every_quorum(owners, adopted)))
}

/// Whether every quorum of `owners` has one of `members` in it.
#[must_use]
pub fn meets_every_quorum(owners: &[u16], members: &BTreeSet<u16>) -> bool {
    let others = owners.iter().filter(|owner| !members.contains(owner)).count();
    others < Consistency::Quorum.required(owners.len())
}

/// The last step: `table` alone, and only those of `members` that own something by it.
fn alone(record: &RingRecord, members: &[Member], table: &OwnerTable) -> Result<RingRecord, InvalidRecord> {
    let owners = BTreeSet::from_iter(table.places());
    let owners = Vec::from_iter(owners.into_iter().map(|owner| members[usize::from(*owner)].clone()));
    let table = renumber(table, &table::places(members, &owners))?;
    successor(record, Phase::New, owners, table)
}

fn successor(
    record: &RingRecord,
    phase: Phase,
    members: Vec<Member>,
    table: OwnerTable,
) -> Result<RingRecord, InvalidRecord> {
    let (cluster_id, epoch) = (record.cluster_id(), record.epoch() + 1);
    RingRecord::new(cluster_id, epoch, phase, members, table, record.settings().clone())
}

/// The same table over other members; `places` tells where each of the owners stands among them.
fn renumber(table: &OwnerTable, places: &[Option<u16>]) -> Result<OwnerTable, InvalidRecord> {
    let moved = table.places().iter().map(|owner| places.get(usize::from(*owner)).copied().flatten());
    let moved: Option<Vec<u16>> = moved.collect();
    OwnerTable::new(table.replicas(), moved.ok_or(InvalidRecord::Members("an owner is no member"))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::{Settings, WriterId};

    const WANTED: usize = 3;

    fn member(i: usize) -> Member {
        Member {
            node_id: NodeId::new(&format!("n{i}")).unwrap(),
            generation_floor: 0,
            writer_id: WriterId::member(i as u16 + 1).unwrap(),
            zone: String::new(),
            capacity: 100,
            peer_address: String::new(),
            left_behind: false,
        }
    }

    fn founded(members: usize) -> RingRecord {
        let members: Vec<Member> = (0..members).map(member).collect();
        let table = table::found(&members, WANTED, 64).unwrap();
        RingRecord::new(7, 1, Phase::New, members, table, Settings::default()).unwrap()
    }

    fn names(record: &RingRecord, owners: &[u16]) -> BTreeSet<NodeId> {
        owners.iter().map(|owner| record.members()[usize::from(*owner)].node_id.clone()).collect()
    }

    fn quorum(owners: usize) -> usize {
        Consistency::Quorum.required(owners)
    }

    proptest! {
        /// Any walk of joins, leaves, steps and retreats: each record follows the last, reads are answered by owners that
        /// have what was written, and what the members are in the end is what was asked for.
        #[test]
        fn every_step_keeps_what_was_written_in_sight(
            founders in 1usize..6, resizes: bool, steps in proptest::collection::vec((0u8..6, 0usize..9), 1..40)
        ) {
            let mut record = founded(founders);
            for (step, node) in steps {
                let next = match step {
                    0 if record.index_of(&member(node).node_id).is_none() => join(&record, member(node), WANTED).ok(),
                    1 => leave(&record, &member(node).node_id).ok(),
                    4 if record.index_of(&member(node).node_id).is_none() => {
                        replace(&record, &record.members()[0].node_id.clone(), member(node)).ok()
                    }
                    2 => abandon(&record),
                    5 if resizes => resize(&record, 1 + node % 6).ok(),
                    _ => advance(&record),
                };
                let Some(next) = next else { continue };
                prop_assert_eq!(next.epoch(), record.epoch() + 1);
                prop_assert_eq!(next.handover().is_some(), next.phase() != Phase::New);
                for vnode in (0..64).map(Vnode) {
                    let before = names(&record, record.table().row(vnode));
                    let after = names(&next, next.table().row(vnode));
                    let written: Vec<BTreeSet<NodeId>> = record.owner_sets(vnode)
                        .map(|owners| names(&record, owners))
                        .collect();
                    // Who is read next has been written to before.
                    prop_assert!(written.contains(&after), "{written:?} {after:?}");
                    // Among those that stay, each quorum of the new owners meets each of the old.
                    let staying = before.intersection(&after).count();
                    prop_assert!(
                        staying < quorum(after.len()) || quorum(after.len()) + quorum(before.len()) > before.len()
                    );
                }
                record = next;
            }
            while let Some(next) = advance(&record) {
                record = next;
            }
            let members = record.members().len();
            if !resizes {
                prop_assert_eq!(record.table().replicas(), WANTED.min(members));
            }
            let writers: BTreeSet<u16> = record.members().iter().map(|m| m.writer_id.get()).collect();
            prop_assert_eq!(writers.len(), members);
        }

        #[test]
        fn whoever_meets_every_quorum_has_a_member_in_each(
            owners in proptest::collection::btree_set(0u16..7, 1..6),
            members in proptest::collection::btree_set(0u16..7, 0..7),
            quorum_of: u8,
        ) {
            let owners: Vec<u16> = owners.into_iter().collect();
            let chosen = owners.iter().enumerate().filter(|(i, _)| quorum_of & (1 << i) != 0);
            let chosen: Vec<u16> = chosen.map(|(_, owner)| *owner).collect();
            if meets_every_quorum(&owners, &members) && chosen.len() >= quorum(owners.len()) {
                prop_assert!(chosen.iter().any(|owner| members.contains(owner)));
            }
        }
    }

    #[test]
    fn who_takes_the_seat_of_an_absent_one_owns_what_was_kept_for_it() {
        let record = founded(3);
        let newcomer = Member { generation_floor: 9, zone: "elsewhere".into(), ..member(7) };
        let seated = seat(&record, &member(1).node_id, newcomer.clone()).unwrap();
        assert_eq!((seated.epoch(), seated.table()), (2, record.table()));
        let expected = Member { writer_id: member(1).writer_id, ..newcomer.clone() };
        assert_eq!(seated.members()[1], expected);
        assert_eq!(
            seat(&seated, &member(1).node_id, member(8)),
            Err(ChangeError::Unknown(member(1).node_id))
        );
        assert!(seat(&seated, &member(2).node_id, newcomer).is_err(), "nobody is two members");
        let moving = leave(&record, &member(0).node_id).unwrap();
        assert_eq!(seat(&moving, &member(1).node_id, member(7)), Err(ChangeError::UnderWay));
    }

    #[test]
    fn the_zones_of_late_first_members_make_the_table_lopsided_until_it_is_evened_out() {
        let zoned = |i: usize| Member { zone: (i % 3).to_string(), ..member(i) };
        let members = Vec::from_iter((0..6).map(|i| if i < 4 { zoned(i) } else { member(i) }));
        let table = table::found(&members, WANTED, 64).unwrap();
        let mut record = RingRecord::new(7, 1, Phase::New, members, table, Settings::default()).unwrap();
        for late in [4, 5] {
            record = seat(&record, &member(late).node_id, zoned(late)).unwrap();
        }
        assert!(table::crowds_a_zone(record.members(), record.table()) && is_lopsided(&record));
        let done = advance(&advance(&Target::of(&record).begin().unwrap()).unwrap()).unwrap();
        assert!(!is_lopsided(&done));
    }

    #[test]
    fn homes_that_ignore_capacity_make_the_table_lopsided_although_all_members_own_all_vnodes() {
        let larger = Member { capacity: 400, ..member(2) };
        let record = seat(&founded(3), &member(2).node_id, larger).unwrap();
        assert!(is_lopsided(&record));
        let done = advance(&advance(&Target::of(&record).begin().unwrap()).unwrap()).unwrap();
        assert!(!is_lopsided(&done));
    }

    #[test]
    fn a_dead_member_gains_no_home() {
        let record = founded(4);
        let mut target = Target::of(&record);
        target.reshape(&Member { capacity: 200, ..member(1) }).unwrap();
        target.remove(&member(3).node_id).unwrap();
        target.dead.insert(1);
        let begun = target.begin().unwrap();
        let mut rows = record.table().rows().zip(begun.handover().unwrap().table.rows());
        assert!(rows.all(|(old, new)| old[0] == 1 || new[0] != 1));
    }

    #[test]
    fn a_change_ends_without_old_owners_that_have_handed_over() {
        let record = founded(5);
        let mut target = Target::of(&record);
        [3, 4].into_iter().for_each(|leaver| target.remove(&member(leaver).node_id).unwrap());
        let reading_new = advance(&target.begin().unwrap()).unwrap();
        assert!(out_of_reach(&record, &[0, 1, 2].into()) > 0, "the two were the quorum of some vnodes");
        assert!(!has_passed(&reading_new, &[0, 1, 2].into()) && is_fenced(&reading_new, &[0, 1, 2].into()));
        assert!(!is_fenced(&reading_new, &[0].into()));
    }

    #[test]
    fn keys_get_more_owners_at_once_and_fewer_one_by_one() {
        let to = |record: &RingRecord, replicas| {
            let mut record = resize(record, replicas).unwrap();
            assert!(has_size(&record, replicas), "it is on its way");
            while let Some(next) = advance(&record) {
                record = next;
            }
            record
        };
        let more = to(&founded(5), 5);
        assert_eq!(more.table().replicas(), 5);
        let fewer = to(&more, 3);
        assert!(fewer.table().replicas() == 4 && !has_size(&fewer, 3));
        assert!(has_size(&to(&fewer, 3), 3));
        assert_eq!(resize(&more, 6), Err(ChangeError::Replicas(6, 5)));
        assert!(!has_size(&join(&founded(3), member(3), WANTED).unwrap(), 2), "another change comes first");
    }

    #[test]
    fn a_fourth_member_takes_over_its_share_and_nobody_else_anything() {
        let record = founded(3);
        let begun = join(&record, member(3), WANTED).unwrap();
        assert_eq!((begun.number(), begun.table()), ((2, Phase::WriteBothReadOld), record.table()));
        let joiners = joiners(&begun);
        assert_eq!(joiners.keys().collect::<Vec<_>>(), [&3]);
        assert_eq!(joiners[&3].len(), 48);
        assert_eq!(join(&begun, member(4), WANTED), Err(ChangeError::UnderWay));
        assert_eq!(abandon(&begun).unwrap().members(), record.members());

        let reading_new = advance(&begun).unwrap();
        assert_eq!(reading_new.handover().unwrap().table, *record.table());
        assert_eq!(abandon(&reading_new), None);
        assert!(!has_passed(&reading_new, &[0, 3].into()) && has_passed(&reading_new, &[0, 1].into()));
        let done = advance(&reading_new).unwrap();
        assert_eq!((done.members().len(), advance(&done)), (4, None));
    }

    #[test]
    fn who_replaces_another_takes_over_what_that_one_held_and_nothing_else_moves() {
        let record = founded(5);
        let leaver = member(2).node_id;
        let begun = replace(&record, &leaver, member(7)).unwrap();
        assert_eq!(joiners(&begun).keys().collect::<Vec<_>>(), [&5]);
        let done = advance(&advance(&begun).unwrap()).unwrap();
        for vnode in (0..64).map(Vnode) {
            let mut expected = names(&record, record.table().row(vnode));
            if expected.remove(&leaver) {
                expected.insert(member(7).node_id);
            }
            assert_eq!(names(&done, done.table().row(vnode)), expected);
        }
        let alone = replace(&founded(1), &member(0).node_id, member(1)).unwrap();
        let done = advance(&advance(&alone).unwrap()).unwrap();
        assert_eq!(done.members().iter().map(|m| &m.node_id).collect::<Vec<_>>(), [&member(1).node_id]);
    }

    #[test]
    fn a_member_of_twice_the_capacity_takes_over_more() {
        let record = founded(5);
        let larger = Member { capacity: 200, ..member(2) };
        assert!(fits(&record, &member(2)) && !fits(&record, &larger));
        let done = advance(&advance(&reshape(&record, &larger).unwrap()).unwrap()).unwrap();
        assert!(fits(&done, &larger));
        let share =
            |record: &RingRecord, member| record.table().places().iter().filter(|m| **m == member).count();
        assert_eq!((0..5).map(|member| share(&record, member)).sum::<usize>(), 64 * WANTED);
        assert_eq!([2, 0].map(|member| share(&done, member)), [64, 32]);
    }

    #[test]
    fn who_is_cut_off_is_gone_at_once_and_so_is_a_change_that_was_under_way() {
        let begun = join(&founded(3), member(3), WANTED).unwrap();
        let cut = cut_off(&begun, &member(1).node_id).unwrap();
        assert_eq!((cut.number(), cut.table().replicas()), ((3, Phase::New), 2));
        assert_eq!(cut.members(), [member(0), member(2)]);
        assert_eq!(leave(&founded(1), &member(0).node_id), Err(ChangeError::Last));
        let stranger = member(8).node_id;
        assert_eq!(leave(&founded(3), &stranger), Err(ChangeError::Unknown(stranger)));
    }
}
