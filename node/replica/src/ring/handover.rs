//! Drives a change of the members from step to step. The first few living members do, one after the other: a step is an
//! edit of the very record for which it was found to be due, so that two who take it do no harm.
//!
//! A new owner takes over data like a restarted one, but asks all N old owners that have adopted phase 1, because it was none of
//! them. If it is silent for `rebuild_patience` in phase 1, the next record restores the old owners of its vnodes; if it has no
//! room for spared keys, those of all vnodes. A node forgets vnodes that it no longer owns.
//!
//! While vnodes move, writes need old and new owners, so no read misses them. Every step has its own epoch, and a majority agrees
//! on it.
//!
//! **Rejected:** one epoch with several phases. One member could complete a change while another cancels it.
//!
//! **Cost:** a change takes three elections, and the next one waits for its end. `ALL` needs the new owner too.
//!
//! | Phase | Reads ask | Writes need their level among | Ends when |
//! |---|---|---|---|
//! | 1 | old owners | old and new | every acknowledged write is on a quorum of each vnode's new owners, and the living old ones have handed their values to the new homes |
//! | 2 | new owners | new and old | N − R + 1 old owners of every moved vnode have adopted this record; after 3 s, as many new ones will do |
//! | 3 | new owners | new | |
//!
//! In phases 1 and 2 a read at QUORUM returns a version only when a quorum of both old and new owners holds it, and writes it to
//! owners that lack it first. In phase 1 a miss needs both quorums, too. So after phase 2 nobody can read by an older record, even if
//! the old owners have died or are partitioned.
//! Anti-entropy leaves out vnodes that move.

use super::{
    RingEditor, living_before,
    stayers::{can_take_over, stayers},
    tell, turn,
};
use crate::{Replicas, pacing::rest_after};
use futures::future::{join, join_all};
use parking_lot::Mutex;
use shoal_membership::{Cluster, ClusterView, LogGate, hooks::sometimes, ring::change};
use shoal_node_base::{limits, mutant};
use shoal_peer::message::{GetBequest, PeerError};
use shoal_proto::types::{Phase, ReplicaAnswer, ReplicaOp, RingRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How many members drive a change. Each asks all new owners again and again, so all members of a large cluster would starve those.
const DRIVERS: u32 = 5;
/// How often it is looked whether the next step is due.
const LOOK: Duration = Duration::from_millis(100);
/// How long members have to answer.
const ANSWER: Duration = Duration::from_secs(1);
/// How long members have to agree on a step.
const AGREEMENT: Duration = Duration::from_secs(5);
/// How long silent old owners are waited for in phase 2. One that only has a hiccup would go on serving ONE from a copy that gets no
/// more writes.
const OLD_OWNERS: Duration = Duration::from_secs(3);

/// The driver of changes of the members.
pub struct Handovers {
    editor: Arc<RingEditor>,
    cluster: Arc<Cluster>,
    replicas: Replicas,
    /// How long a new owner may be silent before the change is given up.
    patience: Duration,
    complaints: Mutex<LogGate>,
}

/// What is known of the members while one record stands.
struct Watch {
    record: Arc<RingRecord>,
    since: Instant,
    adopted: BTreeSet<u16>,
    /// When new owners were last heard of.
    heard: BTreeMap<u16, Instant>,
    /// How far each old owner has come in handing over its values, and since when.
    bequests: BTreeMap<u16, ((u64, u64), Instant)>,
}

/// What becomes of a change while the old owners are read.
enum Verdict {
    Wait,
    Advance,
    Abandon,
    /// Only the vnodes of these new owners stay with their old ones.
    Without(BTreeSet<u16>),
}

impl Handovers {
    /// A driver; [`Handovers::run`] drives it.
    #[must_use]
    pub fn new(
        editor: Arc<RingEditor>,
        cluster: Arc<Cluster>,
        replicas: Replicas,
        patience: Duration,
    ) -> Self {
        let complaints = Mutex::new(LogGate::new(limits::LOGGED_AGAIN));
        Self { editor, cluster, replicas, patience, complaints }
    }

    /// Takes the steps that are due until shutdown.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut views = self.cluster.subscribe();
        let mut watch: Option<Watch> = None;
        loop {
            let view = views.borrow_and_update().clone();
            self.note_change(&view);
            let drives = || view.my_index().is_some() && living_before(&view) < DRIVERS;
            let record = view.record().filter(|record| record.handover().is_some() && drives());
            let Some(record) = record.cloned() else {
                watch = None;
                tokio::select! {
                    biased;
                    () = shutdown.cancelled() => return,
                    changed = views.changed() => if changed.is_err() { return },
                }
                continue;
            };
            let watch = watch.get_or_insert_with(|| Watch::new(record.clone()));
            watch.follow(record);
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = self.look(&view, watch) => {}
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                _ = join(rest_after(&view), tokio::time::timeout(LOOK, views.changed())) => {}
            }
        }
    }

    /// Remembers when a change began, for the estimate of its end.
    fn note_change(&self, view: &ClusterView) {
        let Some(handover) = view.record().and_then(|record| record.handover()) else { return };
        let change = &mut self.replicas.local.vnodes.standing.lock().change;
        if change.is_none_or(|(began, _)| began != handover.began) {
            *change = Some((handover.began, Instant::now()));
        }
    }

    async fn look(&self, view: &ClusterView, watch: &mut Watch) {
        if watch.since.elapsed() < turn(view) {
            return;
        }
        self.bring_up(view, watch).await;
        let record = watch.record.clone();
        let next = match record.phase() {
            Phase::WriteBothReadOld => match self.judge(view, watch).await {
                Verdict::Wait => return,
                Verdict::Advance if let Some(next) = self.around_absent_homes(view, &record) => Some(next),
                Verdict::Advance if self.awaits_values(view, watch).await => return,
                Verdict::Advance => change::advance(&record),
                Verdict::Abandon => {
                    sometimes("change of members given up");
                    change::abandon(&record)
                }
                Verdict::Without(gone) => {
                    sometimes("change of members given up");
                    change::without(&record, &gone)
                }
            },
            Phase::WriteBothReadNew if watch.can_let_go() => change::advance(&record),
            _ => return,
        };
        let step = |newest: &RingRecord| next.clone().filter(|_| newest.number() == record.number());
        match self.editor.edit(step, Instant::now() + AGREEMENT).await {
            Ok(chosen) => {
                if chosen.handover().is_none() {
                    sometimes("change of members finished");
                }
                // Those who leave as well: they would hear of it a little later from gossip.
                let everyone = (0..view.members().len() as u16).collect();
                tell(&self.replicas, view, &chosen, everyone, Instant::now() + ANSWER).await;
            }
            Err(error) => {
                if let Some(held_back) = self.complaints.lock().pass(Instant::now()) {
                    tracing::warn!(%error, held_back, "a change of members has to wait");
                }
            }
        }
    }

    /// Tells members that may not know it yet of the record.
    async fn bring_up(&self, view: &ClusterView, watch: &mut Watch) {
        let all = 0..view.members().len() as u16;
        let missing: Vec<u16> = all.filter(|member| !watch.adopted.contains(member)).collect();
        let adopted = tell(&self.replicas, view, &watch.record, missing, Instant::now() + ANSWER).await;
        watch.adopted.extend(adopted);
    }

    async fn judge(&self, view: &ClusterView, watch: &mut Watch) -> Verdict {
        let have_joined = self.have_joined(view, watch).await;
        let record = watch.record.clone();
        let (joiners, stayers) = (change::joiners(&record), stayers(&record));
        if have_joined && stayers.is_empty() && can_take_over(&record, &BTreeSet::new()) {
            return Verdict::Advance;
        }
        let (epoch, began) = (record.epoch(), record.handover().map_or(0, |handover| handover.began));
        let asked = BTreeSet::from_iter(joiners.keys().chain(stayers.keys()).copied());
        let ask = |member: &u16| self.replicas.progress(&view.member(*member).node_id, ANSWER);
        let questions = Vec::from_iter(asked.iter().map(ask));
        let (mut caught_up, mut failed, mut is_awaited) = (BTreeSet::new(), BTreeMap::new(), false);
        for (member, progress) in asked.into_iter().zip(join_all(questions).await) {
            let heard = watch.heard.entry(member).or_insert(watch.since);
            if progress.is_some() && !joiners.contains_key(&member) {
                *heard = Instant::now();
            }
            let missing = progress.filter(|it| it.missing_in == began).map_or(0, |it| it.missing);
            if missing > 0 || heard.elapsed() > self.patience {
                failed.insert(member, missing);
            }
            match progress {
                Some(it) if it.caught_up >= began => drop(caught_up.insert(member)),
                // An owner that leaves may hold the only copy of a write at ONE.
                Some(_) => is_awaited |= stayers.contains_key(&member) && missing == 0,
                None => {}
            }
        }
        if have_joined && !is_awaited && can_take_over(&record, &caught_up) {
            return Verdict::Advance;
        }
        let may_catch_up = stayers.into_keys().filter(|member| !failed.contains_key(member)).collect();
        if !failed.keys().any(|member| joiners.contains_key(member)) && can_take_over(&record, &may_catch_up)
        {
            return Verdict::Wait;
        }
        for (member, missing_bytes) in &failed {
            let node = &view.member(*member).node_id;
            if *missing_bytes > 0 {
                tracing::warn!(epoch, %node, missing_bytes, "a new owner has no room: its change of members is given up");
            } else {
                tracing::warn!(epoch, %node, "a new owner is gone: its part of the change of members is given up");
            }
        }
        match failed.values().any(|missing| *missing > 0) {
            true => Verdict::Abandon,
            false => Verdict::Without(failed.into_keys().collect()),
        }
    }

    /// The record that leaves the absent homes of a full cache their vnodes, if they would lose any. They may return with the only copies
    /// of cold keys. The healer evens out the shares then.
    fn around_absent_homes(&self, view: &ClusterView, record: &RingRecord) -> Option<RingRecord> {
        let absent = (0..record.members().len() as u16).filter(|it| !self.is_present(view, *it)).collect();
        self.replicas.local.cluster_evicts().then(|| change::around(record, &absent))?
    }

    /// Whether `member` can hand over its values. One that only this node cannot reach may well reach its heirs, and one that has just
    /// started has links before gossip believes it.
    fn is_present(&self, view: &ClusterView, member: u16) -> bool {
        let node = &view.member(member).node_id;
        view.is_gossiping(node) || node == view.me() || self.replicas.peers.is_up(node)
    }

    /// Whether an old owner is still handing values to their new homes (`second_copies/heirs.rs`). No quorum depends on those, so the
    /// change goes on without an owner that stays down, or gets no further.
    async fn awaits_values(&self, view: &ClusterView, watch: &mut Watch) -> bool {
        let Some(handover) = watch.record.handover().filter(|_| self.replicas.local.cluster_evicts()) else {
            return false;
        };
        // A new home has to note what it owes its partner.
        let changed = watch.record.table().rows().zip(handover.table.rows()).filter(|(old, new)| old != new);
        let mut owners =
            BTreeSet::from_iter(changed.flat_map(|(old, new)| old.iter().chain(new.first())).copied());
        owners.retain(|owner| self.is_present(view, *owner));
        let mut awaits = false;
        let call = GetBequest { change: handover.began };
        let ask = |owner: &u16| self.replicas.ask(&view.member(*owner).node_id, call.clone(), ANSWER);
        for (owner, reply) in owners.iter().zip(join_all(Vec::from_iter(owners.iter().map(ask))).await) {
            let progress = match reply {
                Ok(None) | Err(PeerError::UnknownCall) => continue,
                Ok(Some(progress)) => progress,
                Err(PeerError::NoReply) => (0, 0),
            };
            let furthest = watch.bequests.entry(*owner).or_insert((progress, Instant::now()));
            if progress > furthest.0 {
                *furthest = (progress, Instant::now());
            }
            if furthest.1.elapsed() <= self.patience {
                awaits = true;
            } else if let Some(held_back) = self.complaints.lock().pass(Instant::now()) {
                let node = &view.member(*owner).node_id;
                tracing::warn!(%node, held_back, "an owner does not hand over its cold keys: the change of members goes on without them");
            }
        }
        awaits
    }

    /// Whether all new owners hold what they need to be read.
    async fn have_joined(&self, view: &ClusterView, watch: &mut Watch) -> bool {
        if mutant::trusts_new_owners() {
            return true;
        }
        let joiners = change::joiners(&watch.record);
        let me = self.cluster.me();
        let ask = |(member, vnodes): (&u16, &Vec<_>)| {
            let (node, vnodes) = (me.node_id.clone(), vnodes.clone());
            (*member, ReplicaOp::RebuildBegin { node, generation: me.generation, vnodes })
        };
        let questions = joiners.iter().map(ask).collect();
        let answers = self.replicas.ask_each(view, None, questions, Instant::now() + ANSWER).await;
        let mut all = true;
        for (member, answer) in joiners.keys().zip(answers) {
            let since = watch.since;
            let heard = watch.heard.entry(*member).or_insert(since);
            let Some(Ok(ReplicaAnswer::RebuildStates(states))) = answer else {
                all = false;
                continue;
            };
            *heard = Instant::now();
            all &= states.number >= watch.record.number()
                && states.states.len() == joiners[member].len()
                && states.states.iter().all(|state| state.ready);
        }
        all
    }
}

impl Watch {
    fn new(record: Arc<RingRecord>) -> Self {
        let (adopted, heard, bequests) = Default::default();
        Self { record, since: Instant::now(), adopted, heard, bequests }
    }

    /// Whether the old owners are no longer needed.
    fn can_let_go(&self) -> bool {
        let has_waited = self.since.elapsed() > OLD_OWNERS && !mutant::active("await_dead_old_owners");
        change::has_passed(&self.record, &self.adopted)
            || (has_waited && change::is_fenced(&self.record, &self.adopted))
    }

    /// Goes on with a later record. Who was silent stays so if it is about the same change.
    fn follow(&mut self, record: Arc<RingRecord>) {
        if self.record.number() == record.number() {
            return;
        }
        let began = |record: &RingRecord| record.handover().map(|handover| handover.began);
        let heard = std::mem::take(&mut self.heard);
        let is_same = began(&record) == began(&self.record);
        *self = Self { heard: if is_same { heard } else { BTreeMap::new() }, ..Self::new(record) };
    }
}
