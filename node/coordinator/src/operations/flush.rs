//! Empties the cluster, or what begins alike in it: an agreed record says that all of that up to some tag is gone.
//!
//! That tag must lie above everything that was acknowledged before, whosever clock made it, so the members' clocks are
//! read first. Afterwards the flush is answered once no quorum of any key's owners is left that has not adopted it.
//!
//! To flush, a coordinator
//!
//! 1. takes the largest reading of all members' hybrid clocks. An owner merges every tag it acknowledges, so the flush is above
//!    everything acknowledged at QUORUM once N − W + 1 rebuilt owners of every key have answered. Until the flush ends, the
//!    members also seal nothing above their readings, so that no edit lifts an older value over the flush;
//! 2. proposes the record with this flush;
//! 3. sends it until all living members and N − W + 1 owners of every key have adopted it. Then no quorum is left that accepts
//!    requests under the older record.
//!
//! If time runs out, the error says how far the flush got; an agreed record takes effect all the same. A flushed write that was
//! not yet sent gets a new tag; a client's own tag is refused (`TAG_FLUSHED`). If it was sent, the client receives `maybe`. At
//! ONE, an owner out of sight may still acknowledge a write under the older record, and drops it later.
//!
//! The record notes the flush of a database as that of its key prefix. The empty prefix stands for database 0 alone. Each flush
//! gets a tag above all earlier ones, because owners sweep when the largest tag grows.
//!
//! Owners with the same record still agree. A node that adopts the record moves its clock past the flush, so later writes are
//! kept. Of the flush tags that cover a key, the largest counts.

use super::agreement::{Agreement, invalid, meets_every_quorum, patience, unfinished};
use crate::request::{CoordinatorError, RequestOptions};
use bytes::Bytes;
use futures::future::join_all;
use shoal_membership::{Cluster, ClusterView, hooks::sometimes};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::Replicas;
use shoal_peer::message::HoldSeals;
use shoal_proto::types::{
    ClockReading, InvalidNamespace, NodeId, ReplicaAnswer, ReplicaOp, Settings, Tag, WriterId,
};
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{Instant, timeout},
};

/// How long an answered flush waits for the members to end their holds. One that does not hear of it holds until the flush's deadline.
const RELEASE: Duration = Duration::from_millis(50);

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

/// Flushes keys by prefix or by keyspace, and swaps databases.
pub struct Keyspaces {
    pub(super) cluster: Arc<Cluster>,
    pub(super) replicas: Replicas,
    pub(super) agreement: Agreement,
    places: Semaphore,
    /// Numbers them.
    flushes: AtomicU64,
}

impl Keyspaces {
    pub(super) fn new(cluster: Arc<Cluster>, replicas: Replicas, agreement: Agreement) -> Self {
        Self {
            cluster,
            replicas,
            agreement,
            places: Semaphore::new(limits::FLUSHES),
            flushes: AtomicU64::new(0),
        }
    }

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
        let name = (view.me().clone(), self.flushes.fetch_add(1, Relaxed));
        let peers = &self.replicas.peers;
        let may_answer = |node: &&NodeId| *node == view.me() || peers.is_up(node) || peers.is_new(node);
        let members = Vec::from_iter(view.members().iter().map(|it| &it.node_id).filter(may_answer));
        let length = patience(options);
        let hold = self.hold_seals(members, HoldSeals { flush: name.clone(), length }, length / 4);
        let ((ticks, heard), held) = futures::join!(self.read_clocks(&view, deadline), hold);
        let told = held.iter().map(|(_, ticks)| *ticks).fold(ticks, u64::max);
        let own = self.replicas.local.clock.ticks();
        let ticks = if mutant::active("flush_by_own_clock") { own } else { own.max(told) };
        // Writes of other regions may not have arrived.
        let now = self.replicas.local.store.has_regions().then(|| Tag::first_tick(self.replicas.local.now()));
        let ticks = ticks.max(now.filter(|_| self.replicas.local.time.is_trusted()).unwrap_or(0));
        let tag = above(ticks)?;
        let is_above_all = meets_every_quorum(record, &heard);
        let flushed = |settings: &Settings| match flush(settings, tag).map_err(invalid)? {
            same if same == *settings => Ok(same),
            _ => flush(settings, past_last_flush(settings, tag)).map_err(invalid),
        };
        let agreed = self.agreement.change_settings(record, flushed, deadline).await;
        if matches!(agreed, Ok(_) | Err(CoordinatorError::Invalid(_))) {
            let release = HoldSeals { flush: name, length: Duration::ZERO };
            self.hold_seals(held.into_iter().map(|(node, _)| node).collect(), release, RELEASE).await;
        }
        let (record, adopted) = agreed?;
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
        self.places.try_acquire().map_err(|_| CoordinatorError::Overloaded("too many flushes are under way"))
    }

    /// Returns those of `members` that do as `call` says, with their ticks.
    async fn hold_seals<'a>(
        &self,
        members: Vec<&'a NodeId>,
        call: HoldSeals,
        patience: Duration,
    ) -> Vec<(&'a NodeId, u64)> {
        let replies =
            join_all(members.iter().map(|node| self.replicas.ask(node, call.clone(), patience))).await;
        members.into_iter().zip(replies).filter_map(|(node, reply)| Some((node, reply.ok()??))).collect()
    }

    /// The largest tick that any member has made or seen, and the members that are rebuilt among those that told.
    async fn read_clocks(&self, view: &Arc<ClusterView>, deadline: Instant) -> (u64, BTreeSet<u16>) {
        let left = deadline.saturating_duration_since(Instant::now());
        let members = 0..view.members().len() as u16;
        let questions = members.clone().map(|member| (member, ReplicaOp::ReadClock)).collect();
        let answers = self.replicas.ask_each(view, None, questions, Instant::now() + left / 4).await;
        let (mut highest, mut heard) = (0, BTreeSet::new());
        for (member, answer) in members.zip(answers) {
            let Some(Ok(ReplicaAnswer::Clock(ClockReading { ticks, ready, .. }))) = answer else { continue };
            highest = highest.max(ticks);
            if ready {
                heard.insert(member);
            }
        }
        (highest, heard)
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

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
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
}
