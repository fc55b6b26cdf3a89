//! Injects faults, one after the other, until told to stop; what it began it always undoes.

mod atomic;
pub(crate) mod episodes;

use crate::{
    SimCluster,
    content::KeyId,
    fault::{Fault, FaultKind, Scene, Step},
    history::NEVER,
    options::Options,
    plan::{Load, pick},
    workload::Loads,
    world::World,
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use shoal_membership::hooks;
use std::{iter, mem, sync::Arc, time::Duration};
use tokio::time::sleep;

/// How long nodes may take to become ready again before no further fault is added.
const RECOVERY: Duration = Duration::from_secs(30);
/// How often a fault is drawn in the hope that it hits an owner.
const REDRAWS: usize = 8;

/// No fault waits longer for a window to end. The default ones outlast a run.
const LONGEST_WINDOW: Duration = Duration::from_secs(12);

/// One source of faults.
struct Nemesis {
    world: Arc<World>,
    /// What takes the steps.
    cluster: SimCluster,
}

/// Begins the scripted faults, or the drawn ones. Those strike in several lanes at once. The lane of episodes makes calls, so it joins the `loads`.
pub(crate) fn start(cluster: &SimCluster, loads: &mut Loads) {
    let world @ World { plan, .. } = &*cluster.0.world;
    let nemesis = || Nemesis { world: cluster.0.world.clone(), cluster: cluster.clone() };
    let (weather, others): (Vec<FaultKind>, Vec<_>) =
        world.options.faults.iter().partition(|it| it.is_weather());
    let (members, trouble) = others.into_iter().partition(|kind| kind.is_change());
    let drawn = [("weather", weather), ("trouble", trouble), ("members", members)];
    let mut lanes = match plan.script.faults.clone() {
        Some(script) => vec![tokio::spawn(nemesis().follow(script))],
        None => drawn.map(|(lane, kinds)| tokio::spawn(nemesis().run(lane, kinds))).into(),
    };
    if plan.has(Load::Atomic) || plan.has(Load::Transfers) {
        lanes.push(tokio::spawn(nemesis().play(plan.script.atomic.clone())));
        lanes.extend((!world.options.faults.is_empty()).then(|| tokio::spawn(nemesis().disturb_rounds())));
    }
    *cluster.0.lanes.lock() = lanes;
    if !plan.episodes.is_empty() {
        loads.add(&cluster.0.world, episodes::run);
    }
}

impl Nemesis {
    /// Injects faults drawn from the stream named `lane` until told to stop.
    async fn run(self, lane: &'static str, kinds: Vec<FaultKind>) {
        let world = self.world.clone();
        let mut rng = self.world.options.stream(lane);
        // Most nodes own none of a few hot keys, and the run may end after two faults. So the first must hit an owner.
        let mut redraws = if self.world.options.is_hot() { REDRAWS } else { 0 };
        while let Some(kind) = kinds.choose(&mut rng).copied() {
            self.unless_stopped(sleep(gap(&mut rng, self.world.options.fault_gap))).await;
            let costs_no_node = kind.is_weather() || !(kind.takes_nodes_out() || kind.is_change());
            let between_episodes = tokio::select! {
                biased;
                shared = world.stage.read() => Some(shared),
                () = world.episode_begins.notified(), if costs_no_node => None,
            };
            if self.is_done(lane) {
                return;
            }
            // Where all calls on some keys are to take effect in one order, the first key is one of them.
            let key = match (kind, pick(&mut rng, &world.plan.shared_keys())) {
                (FaultKind::WritersApart, _) => KeyId(world.plan.first_register()),
                (_, key) => key,
            };
            let mut nodes = world.cluster.nodes_around(key, &mut rng);
            if kind.is_of_members() && kind != FaultKind::LongSplit {
                // A gateway is to stay one, and a node with `--join` would undo the order to leave.
                nodes.retain(|node| {
                    !world.cluster.gateways.contains(node) && !world.cluster.tenant(*node).joins
                });
                if nodes.len() <= world.options.replicas {
                    self.admits(lane).await;
                    continue;
                }
            }
            let Options { weather: calm, hint_window, rebuild_patience: patience, .. } = self.world.options;
            let scene = Scene {
                calm,
                hint_window: hint_window.min(LONGEST_WINDOW),
                patience: patience.min(LONGEST_WINDOW),
            };
            let owners = world.cluster.owners_of(&key.to_key());
            let mut drawn = iter::repeat_with(|| Fault::draw(kind, &mut rng, nodes.clone(), &scene));
            let aimed = drawn
                .by_ref()
                .take(mem::take(&mut redraws))
                .find(|it| it.nodes.iter().any(|node| owners.contains(node)));
            let fault = aimed.or_else(|| drawn.next()).expect("the draws have no end");
            if !self.admits(lane).await {
                continue;
            }
            if between_episodes.is_some() && world.is_calm() {
                world.end_losses();
            }
            // Without room for the keys that the policy spares, no change of members and no rebuild ends.
            let helped = world.clone();
            let help = tokio::spawn(async move {
                sleep(LONGEST_WINDOW).await;
                helped.add_memory(helped.cluster.nodes());
            });
            self.inject(fault, key).await;
            help.abort();
            // Memory may be lost on one node at a time only.
            if !kind.is_weather() && !kind.is_change() && !self.await_ready().await {
                return;
            }
        }
    }

    /// Injects these faults, one after the other.
    async fn follow(self, script: Vec<Fault>) {
        for fault in script {
            if *self.cluster.0.stop.borrow() {
                return;
            }
            self.inject(fault, KeyId(0)).await;
        }
        self.cluster.0.callers.all_answered().await;
    }

    async fn inject(&self, fault: Fault, key: KeyId) {
        let incident = self.world.journal.begin_incident(fault.kind, &fault.nodes);
        self.world.journal.trace(&format!("{fault:?}"));
        tracing::info!(kind = %fault.kind, nodes = ?fault.nodes, "fault");
        if fault.kind.takes_nodes_out() || fault.kind.is_change() {
            self.world.note_absence(&fault.nodes);
        }
        let mut ready = true;
        let mut spared = Vec::new();
        for step in fault.steps {
            self.extend_to_leaders(step);
            match step {
                Step::Wait(_) | Step::AwaitCrash(_) => self.unless_stopped(self.cluster.apply(step)).await,
                Step::Kill(node) | Step::Stop(node) if !ready => spared.push(node),
                Step::Start(node) if spared.contains(&node) => {}
                // Leaps add up in the cluster's time, and no node can notice that. They must not carry it past the judges' bound.
                Step::Leap(node, _) if self.is_far_ahead(node) => {}
                // Not even to stop are these cut short. If one fails, no other node may lose its memory now.
                Step::AwaitReady(_) | Step::Stop(_) => ready = self.cluster.0.take_on(key, step).await,
                // Nor are changes of members: one that has begun comes to its end, whoever watches.
                step => drop(self.cluster.0.take_on(key, step).await),
            }
        }
        let settled = self.world.journal.undo_incident(incident);
        self.world.journal.end_incident(incident, NEVER);
        if fault.kind.takes_nodes_out() && self.await_ready().await && fault.kind == FaultKind::Pause {
            hooks::sometimes("paused node returned");
        }
        self.world.journal.end_incident(incident, self.world.journal.now().max(settled));
    }

    fn is_far_ahead(&self, node: usize) -> bool {
        let World { cluster, journal, .. } = &*self.world;
        let time = cluster.node(node).and_then(|it| it.local().now().checked_add(Options::CLOCK_BOUND / 2));
        time > Some(cluster.fastest_time(journal.now()))
    }

    fn is_done(&self, lane: &str) -> bool {
        *self.cluster.0.stop.borrow() || self.world.journal.steps.has_more(lane) == Some(false)
    }

    /// Returns whether to inject the next fault, when it is time to.
    async fn admits(&self, lane: &str) -> bool {
        self.unless_stopped(self.world.journal.steps.fault(lane)).await
    }

    async fn unless_stopped<T: Default>(&self, work: impl Future<Output = T>) -> T {
        let mut stop = self.cluster.0.stop.subscribe();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => T::default(),
            done = Box::pin(work) => done,
        }
    }

    async fn await_ready(&self) -> bool {
        self.unless_stopped(self.world.cluster.await_ready(RECOVERY)).await
    }
}

fn gap(rng: &mut StdRng, mean: Duration) -> Duration {
    rng.random_range(Duration::ZERO..=mean * 2)
}
