//! Pure: the members and copies that a change aims at, and the record that begins it.

use super::{ChangeError, alone, renumber, successor};
use crate::{
    hooks::mutant,
    ring::table::{self, Previous},
};
use shoal_proto::types::{Handover, Member, NodeId, OwnerTable, Owners, Phase, RingRecord, WriterId};
use std::collections::BTreeSet;

/// What a record is to become. Any number of nodes join, leave and change their shares at once.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct Target<'a> {
    record: &'a RingRecord,
    /// Those of the record, and then the newcomers.
    members: Vec<Member>,
    leaving: BTreeSet<u16>,
    /// Owners of each vnode.
    pub replicas: usize,
    /// These members gain no vnode and no home that another one can take.
    pub dead: BTreeSet<u16>,
}

impl<'a> Target<'a> {
    /// The target that changes nothing.
    #[must_use]
    pub fn of(record: &'a RingRecord) -> Self {
        let (members, replicas) = (record.members().to_vec(), record.table().replicas());
        Self { record, members, leaving: BTreeSet::new(), replicas, dead: BTreeSet::new() }
    }

    /// Adds a member, under a writer id that is free.
    ///
    /// # Errors
    /// When none is.
    pub fn add(&mut self, newcomer: Member) -> Result<(), ChangeError> {
        let writer_id = free_writer(&self.members).ok_or(ChangeError::Writers)?;
        self.members.push(Member { writer_id, ..newcomer });
        Ok(())
    }

    /// Gives a member another zone and capacity.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn reshape(&mut self, as_now: &Member) -> Result<(), ChangeError> {
        let index = usize::from(self.index_of(&as_now.node_id)?);
        (self.members[index].zone, self.members[index].capacity) = (as_now.zone.clone(), as_now.capacity);
        Ok(())
    }

    /// Has a member leave.
    ///
    /// # Errors
    /// When there is no such member.
    pub fn remove(&mut self, leaver: &NodeId) -> Result<(), ChangeError> {
        self.leaving.insert(self.index_of(leaver)?);
        Ok(())
    }

    /// How many members there are in the end.
    #[must_use]
    pub fn size(&self) -> usize {
        self.members.len() - self.leaving.len()
    }

    /// The record by which the new owners begin to take over.
    ///
    /// # Errors
    /// While another change is under way, and when there are too few members.
    pub fn begin(&self) -> Result<RingRecord, ChangeError> {
        if self.record.handover().is_some() {
            return Err(ChangeError::UnderWay);
        }
        let dead_gains = |old: &[u16], owner: &u16| self.gains_while_dead(old, owner);
        let (old, table) = (self.record.table(), self.refilled(&self.balanced()?, dead_gains)?);
        let began = self.record.epoch() + 1;
        let next = successor(self.record, Phase::WriteBothReadOld, self.members.clone(), old.clone())?;
        Ok(next.with_handover(Handover { began, table })?)
    }

    /// The record in which those who leave are gone at once, and so is a change that was under way. Their successors get only what
    /// the remaining owners hold, so none of these may lose a place.
    ///
    /// # Errors
    /// When there are too few members.
    pub fn force(&self) -> Result<RingRecord, ChangeError> {
        self.check_size()?;
        let table = match mutant::active("cut_off_moves_living_copies") {
            true => self.balanced()?,
            false => self.refilled(self.record.table(), |_, owner| self.leaving.contains(owner))?,
        };
        Ok(alone(self.record, &self.members, &table)?)
    }

    fn index_of(&self, node: &NodeId) -> Result<u16, ChangeError> {
        self.record.index_of(node).ok_or_else(|| ChangeError::Unknown(node.clone()))
    }

    fn staying(&self) -> impl Iterator<Item = u16> {
        (0..self.members.len() as u16).filter(|member| !self.leaving.contains(member))
    }

    fn check_size(&self) -> Result<(), ChangeError> {
        match self.size() {
            0 => Err(ChangeError::Last),
            size if !(1..=size).contains(&self.replicas) => Err(ChangeError::Replicas(self.replicas, size)),
            _ => Ok(()),
        }
    }

    /// The balanced table that differs least from the one that is read.
    fn balanced(&self) -> Result<OwnerTable, ChangeError> {
        self.check_size()?;
        let staying = Vec::from_iter(self.staying().map(|member| self.members[usize::from(member)].clone()));
        let places = table::places(self.record.members(), &staying);
        let table =
            table::edit(Previous { table: self.record.table(), places: &places }, &staying, self.replicas)?;
        Ok(renumber(&table, &table::places(&staying, &self.members))?)
    }

    /// `table` with others in the places of the owners that `must_go` from a row, given its old owners. No other place moves.
    fn refilled(
        &self,
        table: &OwnerTable,
        must_go: impl Fn(&[u16], &u16) -> bool,
    ) -> Result<OwnerTable, ChangeError> {
        let old = Vec::from_iter(self.record.table().rows());
        let kept = |(row, old): (&[u16], &&[u16])| {
            Owners::from_iter(row.iter().copied().filter(|it| !must_go(old, it)))
        };
        let (mut rows, staying) =
            (Vec::from_iter(table.rows().zip(&old).map(kept)), Vec::from_iter(self.staying()));
        table::fill(&mut rows, self.replicas, (&self.members, &staying), |row, it| {
            self.gains_while_dead(old[row], it)
        });
        for (row, old) in rows.iter_mut().zip(old) {
            // A dead member would return as the home of cold keys that nobody has handed to it.
            if row.first().is_some_and(|first| self.dead.contains(first) && *first != old[0]) {
                let home = row.iter().position(|it| *it == old[0]);
                let home = home.or_else(|| row.iter().position(|it| !self.dead.contains(it)));
                row.rotate_left(home.unwrap_or(0));
            }
        }
        Ok(OwnerTable::new(self.replicas, rows.into_iter().flatten().collect())?)
    }

    fn gains_while_dead(&self, old: &[u16], owner: &u16) -> bool {
        self.dead.contains(owner) && !old.contains(owner)
    }
}

/// A writer id that no member has, one that nobody had lately if possible: who left may not know it yet.
fn free_writer(members: &[Member]) -> Option<WriterId> {
    let taken: BTreeSet<u16> = members.iter().map(|member| member.writer_id.get()).collect();
    let highest = taken.last().copied().unwrap_or(0);
    let free = |id: &u16| !taken.contains(id) && WriterId::member(*id).is_some();
    (highest + 1..=u16::MAX).take(1).chain(1..highest).find(free).and_then(WriterId::member)
}
