//! What the clients and the faults of a run share.

use crate::{
    atomic::{calls::Hearsay, collection::Collection},
    cluster::{Cluster, set_weather},
    history::SimTime,
    invariants::Violation,
    journal::{Journal, Watch},
    judges::{
        Event,
        losses::{Miss, Search},
    },
    options::Options,
    plan::{Load, Plan},
    scripts,
    timeline::{Entry, Kind},
};
use madsim::task::JoinHandle;
use parking_lot::Mutex;
use rand::{rngs::StdRng, seq::IndexedRandom as _};
use shoal_membership::{hooks, ring};
use shoal_proto::types::{Key, NodeId, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    ops::Range,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Notify, RwLock, watch},
    time::sleep,
};

pub(crate) struct World {
    pub(crate) plan: Plan,
    /// Those of the plan.
    pub(crate) options: Options,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) journal: Arc<Journal>,
    pub(crate) phase: watch::Sender<Phase>,
    /// An episode holds it alone, because it counts how many nodes the cluster can spare. Other faults share it.
    pub(crate) stage: RwLock<()>,
    /// Wakes the faults that cost no node, and so may strike during an episode.
    pub(crate) episode_begins: Notify,
    /// What the clients of atomic operations have heard.
    pub(crate) hearsay: Mutex<Hearsay>,
    /// Never held across an await.
    pub(crate) state: Mutex<State>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Clients call, even if their budget is used up.
    Episodes,
    Calls,
    /// Clients finish their last calls.
    Ending,
    /// The cluster has healed, and each load checks what it has left there.
    Audit,
    /// The cluster cannot go on.
    Stuck,
}

#[derive(Default)]
pub(crate) struct State {
    /// Calls that are left to be made.
    pub(crate) budget: u32,
    /// The loads that do not wait for the audit yet.
    pub(crate) working: usize,
    /// No load begins a call.
    pub(crate) is_quiet: bool,
    /// An episode has silenced a node, and the cluster has not settled since.
    pub(crate) is_troubled: bool,
    /// The number of copies that the operator has last got, or `None` while it changes.
    pub(crate) copies: Option<usize>,
    /// The operator has removed dead members, which may cost copies until others join.
    pub(crate) has_given_up: bool,
    /// Their memory has died or was given up, since the cluster has last settled.
    pub(crate) lost_nodes: BTreeSet<NodeId>,
    /// From when a quorum of their owners was first among those, until that was last over.
    pub(crate) lost_vnodes: BTreeMap<Vnode, Range<SimTime>>,
    /// The calls that faults have made.
    pub(crate) pressed: Vec<JoinHandle<()>>,
    numbers: u64,
    has_evicted: bool,
}

impl World {
    /// Starts the nodes. They still have to find each other.
    pub(crate) fn boot(plan: Plan, journal: Arc<Journal>) -> Arc<Self> {
        let options = plan.options.clone();
        set_weather(options.weather);
        let cluster = Arc::new(Cluster::boot(&plan, journal.epoch()));
        Watch::start(cluster.clone(), journal.clone());
        let collections = match &plan.script.atomic[..] {
            [] => Collection::draw_all(&options),
            moves => scripts::atomic::collections(moves),
        };
        let state =
            State { budget: options.operations, copies: Some(options.replicas), ..State::default() }.into();
        let phase = watch::Sender::new(if plan.episodes.is_empty() { Phase::Calls } else { Phase::Episodes });
        Arc::new(Self {
            plan,
            options,
            cluster,
            journal,
            phase,
            stage: RwLock::default(),
            episode_begins: Notify::new(),
            hearsay: Hearsay::new(collections).into(),
            state,
        })
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.phase.send_modify(|it| *it = phase.max(*it));
    }

    pub(crate) async fn reached(&self, phase: Phase) {
        _ = self.phase.subscribe().wait_for(|it| *it >= phase).await;
    }

    /// Whether `actor` has a further turn. In a shrunk run, it goes on until its last selected call.
    pub(crate) fn goes_on(&self, actor: &str) -> bool {
        self.journal.steps.has_more(actor).unwrap_or_else(|| *self.phase.borrow() < Phase::Ending)
    }

    /// The same for an actor whose calls come from the budget.
    pub(crate) fn take_call(&self, actor: &str) -> bool {
        self.journal.steps.has_more(actor).unwrap_or_else(|| {
            let (mut state, phase) = (self.state.lock(), *self.phase.borrow());
            let has_budget = state.budget > 0;
            state.budget -= u32::from(has_budget);
            phase == Phase::Episodes || (phase == Phase::Calls && has_budget)
        })
    }

    /// Returns the node and the time of the actor's next call, unless shrinking leaves it out. It stays with its `contact`, unless
    /// that has left the cluster.
    pub(crate) async fn turn(
        &self,
        actor: &str,
        contact: Option<usize>,
        rng: &mut StdRng,
    ) -> Option<(usize, Duration)> {
        let mut any = || self.cluster.up().choose(rng).copied().unwrap_or_else(|| self.cluster.nodes()[0]);
        let (node, time) = self.journal.steps.call_via(actor, contact.unwrap_or(any())).await?;
        self.await_leave_to_call().await;
        Some((if self.cluster.nodes().contains(&node) { node } else { any() }, time))
    }

    pub(crate) async fn await_leave_to_call(&self) {
        while self.state.lock().is_quiet {
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Ends the work of a load, and waits until the cluster has healed.
    pub(crate) async fn await_audit(&self) {
        self.state.lock().working -= 1;
        self.reached(Phase::Audit).await;
    }

    /// A number that no other call has.
    pub(crate) fn number(&self) -> u64 {
        let mut state = self.state.lock();
        state.numbers += 1;
        state.numbers
    }

    /// Adds to the history what no call shows: a wait in vain, or a look into a node.
    pub(crate) fn object(&self, promise: &str, what: String) {
        let finding = self.journal.dated(Violation::new(promise, what));
        self.journal.add_since(self.journal.now(), Event::Finding(finding));
    }

    /// Adds to the history that `call` has not found a key, if an owner has held its value all the while.
    pub(crate) fn note_miss(&self, call: Entry, via: Option<usize>, search: Search, key: &Key) {
        let held = self.cluster.whereabouts(key, call.from);
        if !held.holders.is_empty() {
            let (owners, home) = (
                self.cluster.owners_of(key),
                if held.has_left_home { "; its home has evicted it" } else { "" },
            );
            let text =
                format!("{}, while {:?} of its owners {owners:?} hold it{home}", call.text, held.holders);
            self.journal.add_unshown(
                Entry { kind: Kind::Note, text, ..call },
                Event::Missed(Miss { via, search, held }),
            );
        }
    }

    /// Objects, and ends the run.
    pub(crate) async fn abort(&self, promise: &str, what: String) {
        self.object(promise, what);
        self.enter(Phase::Stuck);
        pending().await
    }

    /// Whether no fault goes on, and all nodes know that.
    pub(crate) fn is_calm(&self) -> bool {
        !self.state.lock().is_troubled && self.journal.is_calm() && self.cluster.is_whole()
    }

    /// Whether some node has evicted a value by now, or has had no room for one.
    pub(crate) fn has_evicted(&self) -> bool {
        // Flash takes what memory has no room for, and counts what it loses as evictions.
        let has_gaps = || {
            self.options.evicts()
                && self.plan.shape.flash.is_none()
                && self.cluster.running().any(|(_, node)| node.local().store.may_have_evicted())
        };
        let mut state = self.state.lock();
        state.has_evicted = state.has_evicted || evictions() > 0 || has_gaps();
        state.has_evicted
    }

    /// While this key lacked the memory of a quorum of its owners, or any key did.
    pub(crate) fn forfeited(&self, key: Option<&str>) -> Option<Range<SimTime>> {
        let lost = &self.state.lock().lost_vnodes;
        let of = |key: &str| lost.get(&ring::vnode_of_slot(ring::slot(key.as_bytes()), self.options.vnodes));
        let any = || lost.values().cloned().reduce(|a, b| a.start.min(b.start)..a.end.max(b.end));
        key.map_or_else(any, |key| of(key).cloned())
    }

    /// All owners are ready again, so every promise holds for what is written from now on.
    pub(crate) fn end_losses(&self) {
        let mut state = self.state.lock();
        state.lost_nodes.clear();
        state.lost_vnodes.values_mut().for_each(|lost| lost.end = lost.end.min(self.journal.now()));
    }

    /// Whether all data belongs to the clients that can delete theirs.
    pub(crate) fn has_only_sessions(&self) -> bool {
        self.plan.loads.iter().all(|it| [Load::Sessions, Load::Cache].contains(it))
    }
}

/// How many values all nodes have evicted.
pub(crate) fn evictions() -> u64 {
    hooks::met()["value evicted"]
}
