//! Empties the cluster, or what begins alike in it: an agreed record says that all of that up to some tag is gone.
//!
//! That tag must lie above everything that was acknowledged before, whosever clock made it, so the members' clocks are
//! read first. Afterwards the flush is answered once no quorum of any key's owners is left that has not adopted it.

use super::{Coordinator, CoordinatorError, RequestOptions};
use crate::{
    limits, mutant,
    ring::{self, EditError},
};
use bytes::Bytes;
use shoal_membership::{ClusterView, hooks::sometimes, ring::change};
use shoal_proto::types::{
    ClockReading, InvalidNamespace, NodeId, OwnerTable, ReplicaAnswer, ReplicaOp, RingRecord, Settings, Tag,
    WriterId,
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    sync::SemaphorePermit,
    time::{Instant, sleep, timeout},
};

/// How long members have to adopt the record before it is sent to them again.
const ADOPTION: Duration = Duration::from_millis(300);
/// The pause before that.
const PAUSE: Duration = Duration::from_millis(20);

/// A flush that was answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlushReply {
    /// All that was flushed at or under this tag is gone.
    pub tag: Tag,
    /// The epoch of the record that says so.
    pub epoch: u64,
    /// Members that have adopted it.
    pub adopted: u32,
    /// Members there are.
    pub members: u32,
}

impl Coordinator {
    /// Drops all keys with `prefix` that were written before: no read at QUORUM or above that begins after the answer
    /// returns a value whose write was acknowledged at QUORUM before the flush began, and no value that is gone comes back.
    /// With `swept` the answer waits until this node has dropped it from memory, too; other nodes do so in the background.
    ///
    /// # Errors
    /// When no majority of the members agrees by the deadline, and when it agrees but does not adopt it in time. The
    /// error says how far it got; the flush may still take effect then, and in the second case certainly does.
    pub async fn flush(
        &self,
        prefix: &Bytes,
        swept: bool,
        options: &RequestOptions,
    ) -> Result<FlushReply, CoordinatorError> {
        self.flush_by(|settings, tag| settings.with_flush(prefix, tag), swept, options).await
    }

    /// The same, where `flush` notes in the settings which keys are gone.
    pub(super) async fn flush_by(
        &self,
        flush: impl Fn(&Settings, Tag) -> Result<Settings, InvalidNamespace>,
        swept: bool,
        options: &RequestOptions,
    ) -> Result<FlushReply, CoordinatorError> {
        let _place = self.flush_place()?;
        let deadline = Instant::now() + patience(options);
        let view = self.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        let (ticks, heard) = self.read_clocks(&view, deadline).await;
        let tag = above(ticks)?;
        let is_above_all = meets_every_quorum(record, &heard);
        let flushed = |settings: &Settings| match flush(settings, tag)? {
            same if same == *settings => Ok(same),
            _ => flush(settings, past_last_flush(settings, tag)),
        };
        let (record, adopted) = self.change_settings(record, flushed, deadline).await?;
        if !is_above_all {
            return Err(unfinished(format!(
                "flush agreed as epoch {}, but of the owners of some keys too few told their clock: what these have \
                 acknowledged may outlive it",
                record.epoch()
            )));
        }
        if swept {
            let left = deadline.saturating_duration_since(Instant::now());
            // Nobody reads what is gone, whether it has been dropped or not.
            let _ = timeout(left, self.replicas.local.wait_swept()).await;
        }
        sometimes("flush finished");
        let (epoch, members) = (record.epoch(), record.members().len() as u32);
        Ok(FlushReply { tag, epoch, adopted, members })
    }

    pub(super) fn flush_place(&self) -> Result<SemaphorePermit<'_>, CoordinatorError> {
        self.flushes.try_acquire().map_err(|_| CoordinatorError::Overloaded("too many flushes are under way"))
    }

    /// The largest tick that any member has made or seen, and the members that are rebuilt among those that told.
    async fn read_clocks(&self, view: &Arc<ClusterView>, deadline: Instant) -> (u64, BTreeSet<u16>) {
        let left = deadline.saturating_duration_since(Instant::now());
        let members = 0..view.members().len() as u16;
        let questions = members.clone().map(|member| (member, ReplicaOp::ReadClock)).collect();
        let answers = self.replicas.ask_each(view, None, questions, Instant::now() + left / 4).await;
        let (mut highest, mut heard) = (self.replicas.local.clock.ticks(), BTreeSet::new());
        for (member, answer) in members.zip(answers) {
            let Some(Ok(ReplicaAnswer::Clock(ClockReading { ticks, ready, .. }))) = answer else { continue };
            if !mutant::active("flush_by_own_clock") {
                highest = highest.max(ticks);
            }
            if ready {
                heard.insert(member);
            }
        }
        (highest, heard)
    }

    /// Has the members agree on other settings and adopt them; where nothing is left to change, at once. Returns the
    /// record, and how many have.
    pub(super) async fn change_settings(
        &self,
        record: &RingRecord,
        changed: impl Fn(&Settings) -> Result<Settings, InvalidNamespace>,
        deadline: Instant,
    ) -> Result<(Arc<RingRecord>, u32), CoordinatorError> {
        let invalid = |error: InvalidNamespace| CoordinatorError::Invalid(error.to_string());
        changed(record.settings()).map_err(invalid)?;
        let change = |record: &RingRecord| {
            let settings =
                changed(record.settings()).ok().filter(|settings| settings != record.settings())?;
            Some(record.with_settings(settings))
        };
        let record = self.ring.edit(change, deadline).await.map_err(not_agreed)?;
        // Others may have taken the last room meanwhile.
        changed(record.settings()).map_err(invalid)?;
        let adopted =
            if mutant::active("flush_unadopted") { 1 } else { self.adopted(&record, deadline).await? };
        Ok((record, adopted))
    }

    /// Has every member adopt `record`, or the one that has taken its place. Returns how many have once all that live have,
    /// and at least so many that no quorum of any vnode's owners is left without it.
    pub(super) async fn adopted(
        &self,
        record: &Arc<RingRecord>,
        deadline: Instant,
    ) -> Result<u32, CoordinatorError> {
        let (mut adopted, mut number) = (BTreeSet::new(), record.number());
        loop {
            let view = self.cluster.view();
            // This node has adopted it already.
            let record = view.record().unwrap_or(record);
            if number != record.number() {
                // Members may have other numbers in it.
                number = record.number();
                adopted.clear();
            }
            let missing = (0..record.members().len() as u16).filter(|member| !adopted.contains(member));
            let until = deadline.min(Instant::now() + ADOPTION);
            adopted.extend(ring::tell(&self.replicas, &view, record, missing.collect(), until).await);
            let waits_for = |member: &u16| !adopted.contains(member);
            if meets_every_quorum(record, &adopted) && !view.living().iter().any(waits_for) {
                return Ok(adopted.len() as u32);
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(not_adopted(record, &adopted));
            }
            sleep(PAUSE).await;
        }
    }
}

/// The smallest tag that lies above all that were made by a clock which reads `ticks`, by whomever.
fn above(ticks: u64) -> Result<Tag, CoordinatorError> {
    Tag::from_ticks(ticks, WriterId::client(u64::MAX))
        .ok_or_else(|| CoordinatorError::Invalid("the clock is past the year 2109".into()))
}

/// Owners sweep when the last flush tag grows. Flushes of different keys with no write between them read the same clocks.
fn past_last_flush(settings: &Settings, tag: Tag) -> Tag {
    let last = settings.last_flush().filter(|last| *last >= tag);
    last.and_then(|last| above(last.ticks() + 1).ok()).unwrap_or(tag)
}

/// Whether every quorum of every vnode's owners has one of `members` in it, those before and after a change.
fn meets_every_quorum(record: &RingRecord, members: &BTreeSet<u16>) -> bool {
    let tables = std::iter::once(record.table()).chain(record.handover().map(|handover| &handover.table));
    tables.flat_map(OwnerTable::rows).all(|owners| change::meets_every_quorum(owners, members))
}

/// How long the members may take to agree on a change and to adopt it.
pub(super) fn patience(options: &RequestOptions) -> Duration {
    options.timeout.unwrap_or(limits::FLUSH_PATIENCE).min(limits::REQUEST_TIMEOUT)
}

pub(super) fn not_agreed(error: EditError) -> CoordinatorError {
    match error {
        EditError::NoRecord => CoordinatorError::NotReady,
        EditError::NoMajority { maybe: false, .. } => {
            CoordinatorError::Unfinished { why: format!("nothing was changed: {error}"), maybe: false }
        }
        EditError::NoMajority { .. } | EditError::NotAdopted(_) => unfinished(format!("not agreed: {error}")),
    }
}

fn not_adopted(record: &RingRecord, adopted: &BTreeSet<u16>) -> CoordinatorError {
    let members = record.members().iter().enumerate();
    let missing: Vec<&str> = members
        .filter(|(index, _)| !adopted.contains(&(*index as u16)))
        .map(|(_, member)| NodeId::as_str(&member.node_id))
        .collect();
    unfinished(format!(
        "agreed as epoch {}, adopted by {} of {} members; it takes effect on {} when they are back",
        record.epoch(),
        adopted.len(),
        record.members().len(),
        missing.join(", ")
    ))
}

fn unfinished(why: String) -> CoordinatorError {
    CoordinatorError::Unfinished { why, maybe: true }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::view_of;
    use proptest::prelude::*;
    use shoal_proto::types::Consistency;

    proptest! {
        #[test]
        fn whoever_meets_every_quorum_has_a_member_in_each(
            nodes in 1usize..7, replicas in 1usize..6, members in proptest::collection::btree_set(0u16..7, 0..7), quorum: u8
        ) {
            let replicas = replicas.min(nodes);
            let view = view_of(nodes, replicas, 8);
            let record = view.record().unwrap();
            if meets_every_quorum(record, &members) {
                for row in record.table().rows() {
                    let chosen = row.iter().enumerate().filter(|(i, _)| quorum & (1 << i) != 0);
                    let chosen: Vec<u16> = chosen.map(|(_, owner)| *owner).collect();
                    if chosen.len() >= Consistency::Quorum.required(replicas) {
                        prop_assert!(chosen.iter().any(|owner| members.contains(owner)));
                    }
                }
            }
        }

        #[test]
        fn no_tag_of_a_reading_lies_above_its_flush_and_every_later_one_does(ticks in 0u64..1 << 51, writer in 1u16..2048) {
            let flush = above(ticks).unwrap();
            let settings = Settings::default().with_flush(&Bytes::new(), flush).unwrap();
            let writers = [WriterId::member(writer).unwrap(), WriterId::client(writer.into())];
            for writer in writers {
                prop_assert!(settings.flushes(b"k", Tag::from_ticks(ticks, writer).unwrap()));
                prop_assert!(!settings.flushes(b"k", Tag::from_ticks(ticks + 1, writer).unwrap()));
            }
        }
    }

    #[test]
    fn of_three_owners_any_two_will_do_and_one_will_not() {
        let view = view_of(3, 3, 8);
        let record = view.record().unwrap();
        assert!(meets_every_quorum(record, &[0, 2].into()));
        assert!(!meets_every_quorum(record, &[1].into()));
    }
}
