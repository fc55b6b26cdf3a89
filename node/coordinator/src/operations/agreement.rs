//! Has the members agree on a changed ring record and adopt it.

use super::waiting::WaitingChanges;
use crate::request::{CoordinatorError, RequestOptions};
use futures::future::join_all;
use shoal_membership::{Cluster, ClusterView, ring::change};
use shoal_node_base::{limits, mutant};
use shoal_node_replica::{
    Replicas,
    ring::{self, EditError, RingEditor, RingLedger},
};
use shoal_peer::message::GetUnsaved;
use shoal_proto::types::{InvalidNamespace, NodeId, OwnerTable, RingRecord, Settings};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long members have to adopt the record before it is sent to them again. It doubles up to the longest, so that a busy member is heard.
const ADOPTION: Duration = Duration::from_millis(300);
const ADOPTION_LONGEST: Duration = Duration::from_millis(1_200);
/// The pause before that.
const PAUSE: Duration = Duration::from_millis(20);
/// How long members have to tell why they do not answer, and how many of the causes an error names.
const INQUIRY: Duration = Duration::from_millis(300);
const CAUSES: usize = 3;

/// Members that cannot write their state files, each with the epoch that it has adopted, and the cause.
type Unsaved = BTreeMap<u16, (u64, String)>;

/// Changes the ring record on behalf of a request.
#[derive(Clone)]
pub(super) struct Agreement {
    pub(super) cluster: Arc<Cluster>,
    pub(super) replicas: Replicas,
    pub(super) ring: Arc<RingEditor>,
    pub(super) waiting: Arc<WaitingChanges>,
}

impl Agreement {
    /// Has the members agree on what `change` makes of the newest record. Returns the record that holds afterwards.
    pub(super) async fn edit(
        &self,
        change: impl Fn(&RingRecord) -> Option<RingRecord>,
        deadline: Instant,
    ) -> Result<Arc<RingRecord>, CoordinatorError> {
        match self.ring.edit(change, deadline).await {
            Ok(record) => Ok(record),
            Err(error) => {
                let view = self.cluster.view();
                Err(with_causes(not_agreed(error), &view, &self.unsaved(&view, view.living(), INQUIRY).await))
            }
        }
    }

    /// Those of `members` that cannot write their state files.
    async fn unsaved(&self, view: &ClusterView, members: BTreeSet<u16>, timeout: Duration) -> Unsaved {
        let ask = async |member: u16| {
            Some((member, self.replicas.ask(&view.member(member).node_id, GetUnsaved, timeout).await.ok()??))
        };
        join_all(members.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// Has the members agree on other settings and adopt them; where nothing is left to change, at once. Returns the
    /// record, and how many have.
    pub(super) async fn change_settings(
        &self,
        known: &RingRecord,
        changed: impl Fn(&Settings) -> Result<Settings, CoordinatorError>,
        deadline: Instant,
    ) -> Result<(Arc<RingRecord>, u32), CoordinatorError> {
        let record = self.agree(known, changed, deadline).await?;
        if mutant::active("flush_unadopted") {
            return Ok((record, 1));
        }
        self.spread(known, record, deadline).await
    }

    /// [`Self::change_settings`] for a change that an earlier request may take into its election.
    pub(super) async fn share_election(
        &self,
        known: &RingRecord,
        changed: impl Fn(&Settings) -> Result<Settings, CoordinatorError> + Send + Sync + 'static,
        deadline: Instant,
    ) -> Result<(Arc<RingRecord>, u32), CoordinatorError> {
        let change = self.waiting.add(changed);
        let record = match self.agree(known, &change.apply, deadline).await {
            Err(CoordinatorError::Unfinished { maybe: false, .. }) if change.was_proposed() => {
                Err(unfinished("not agreed in time: the change was proposed together with another".into()))
            }
            agreed => agreed,
        };
        // Later elections must not repeat it.
        drop(change);
        self.spread(known, record?, deadline).await
    }

    /// Has the members agree on the `changed` settings, and on the changes that wait.
    async fn agree(
        &self,
        known: &RingRecord,
        changed: impl Fn(&Settings) -> Result<Settings, CoordinatorError>,
        deadline: Instant,
    ) -> Result<Arc<RingRecord>, CoordinatorError> {
        changed(known.settings())?;
        let change = |record: &RingRecord| {
            let alone = changed(record.settings()).ok().filter(|settings| settings != record.settings())?;
            // This change comes last as well, so that the election settles it.
            Some(record.with_settings(changed(&self.waiting.apply(alone.clone())).unwrap_or(alone)))
        };
        let record = self.edit(change, self.shortened(deadline)).await?;
        // Others may have taken the last room meanwhile.
        changed(record.settings())?;
        Ok(record)
    }

    /// Takes the time for which no majority has been there off the `deadline` of an election. One attempt remains.
    fn shortened(&self, deadline: Instant) -> Instant {
        let (view, now) = (self.cluster.view(), Instant::now());
        let Some(record) = view.record() else { return deadline };
        let voters = RingLedger::voter_ids(record);
        let members = voters.iter().filter_map(|voter| record.index_of(voter));
        let outage = self.replicas.peers.outage(&view, members, voters.len() / 2 + 1);
        deadline.min(now + PAUSE.max(deadline.saturating_duration_since(now).saturating_sub(outage)))
    }

    /// [`Self::adopted`] after an edit of the `known` record, which may have had nothing to change.
    async fn spread(
        &self,
        known: &RingRecord,
        record: Arc<RingRecord>,
        deadline: Instant,
    ) -> Result<(Arc<RingRecord>, u32), CoordinatorError> {
        match self.adopted(&record, deadline).await {
            Err(_) if record.number() == known.number() => {
                let why =
                    "nothing was changed: it is so on this node already, but not all members confirm that";
                Err(CoordinatorError::Unfinished { why: why.into(), maybe: false })
            }
            adopted => Ok((record, adopted?)),
        }
    }

    /// Has every member adopt `record`, or the one that has taken its place. Returns how many have once all that live have,
    /// and at least so many that no quorum of any vnode's owners is left without it.
    pub(super) async fn adopted(
        &self,
        record: &Arc<RingRecord>,
        deadline: Instant,
    ) -> Result<u32, CoordinatorError> {
        let (mut adopted, mut unsaved, mut number) = (BTreeSet::new(), Unsaved::new(), record.number());
        let mut timeout = ADOPTION;
        loop {
            let view = self.cluster.view();
            // This node has adopted it already.
            let record = view.record().unwrap_or(record);
            if number != record.number() {
                // Members may have other numbers in it.
                number = record.number();
                adopted.clear();
                unsaved.clear();
            }
            let missing = (0..record.members().len() as u16).filter(|member| !adopted.contains(member));
            let until = deadline.min(Instant::now() + timeout);
            timeout = ADOPTION_LONGEST.min(2 * timeout);
            adopted.extend(ring::tell(&self.replicas, &view, record, missing.collect(), until).await);
            let left = INQUIRY.min(deadline.saturating_duration_since(Instant::now()));
            unsaved.extend(self.unsaved(&view, &view.living() - &adopted, left).await);
            // A member with a full disk acts on the record, but might forget it.
            let knows = |member: &u16| unsaved.get(member).is_some_and(|(epoch, _)| *epoch >= record.epoch());
            let waits_for = |member: &u16| !adopted.contains(member) && !knows(member);
            if meets_every_quorum(record, &adopted) && !view.living().iter().any(waits_for) {
                return Ok(adopted.len() as u32);
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(with_causes(not_adopted(record, &adopted), &view, &unsaved));
            }
            sleep(PAUSE).await;
        }
    }
}

/// Whether every quorum of every vnode's owners has one of `members` in it, those before and after a change.
pub(super) fn meets_every_quorum(record: &RingRecord, members: &BTreeSet<u16>) -> bool {
    let tables = std::iter::once(record.table()).chain(record.handover().map(|handover| &handover.table));
    tables.flat_map(OwnerTable::rows).all(|owners| change::meets_every_quorum(owners, members))
}

/// How long the members may take to agree on a change and to adopt it.
pub(super) fn patience(options: &RequestOptions) -> Duration {
    options.timeout.unwrap_or(limits::FLUSH_PATIENCE).min(limits::REQUEST_TIMEOUT)
}

pub(super) fn invalid(error: InvalidNamespace) -> CoordinatorError {
    CoordinatorError::Invalid(error.to_string())
}

fn not_agreed(error: EditError) -> CoordinatorError {
    match error {
        EditError::NoRecord => CoordinatorError::NotReady,
        EditError::NoMajority { maybe: false, .. } => {
            CoordinatorError::Unfinished { why: format!("nothing was changed: {error}"), maybe: false }
        }
        EditError::NoMajority { .. } | EditError::NotAdopted(_) => unfinished(format!("not agreed: {error}")),
    }
}

fn with_causes(mut error: CoordinatorError, view: &ClusterView, unsaved: &Unsaved) -> CoordinatorError {
    if let CoordinatorError::Unfinished { why, .. } = &mut error {
        let named = unsaved.iter().take(CAUSES);
        why.extend(
            named.map(|(member, (_, cause))| {
                format!("; {} cannot save: {cause}", view.member(*member).node_id)
            }),
        );
    }
    error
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

pub(super) fn unfinished(why: String) -> CoordinatorError {
    CoordinatorError::Unfinished { why, maybe: true }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_node_base::testing::view_of;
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
    }

    #[test]
    fn of_three_owners_any_two_will_do_and_one_will_not() {
        let view = view_of(3, 3, 8);
        let record = view.record().unwrap();
        assert!(meets_every_quorum(record, &[0, 2].into()));
        assert!(!meets_every_quorum(record, &[1].into()));
    }
}
