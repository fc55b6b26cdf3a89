//! Injects faults, one after the other, until told to stop; what it began it always undoes.

mod atomic;

use crate::{
    content::KeyId,
    evidence::Incident,
    fault::{Fault, FaultKind, Scene, Step},
    history::{Action, SimTime},
    options::Options,
    workload::{self, Callers, World},
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use shoal_membership::hooks;
use std::{iter, mem, time::Duration};
use tokio::{sync::watch, time::sleep};

/// How long nodes may take to become ready again before no further fault is added.
const RECOVERY: Duration = Duration::from_secs(30);
/// Streams that were cut are tried again after as long as they were cut, but at least this often.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How long the packets take that the simulator chooses to delay.
const SPIKE_MAX: Duration = Duration::from_secs(5);
/// Atomic operations per key in a burst. Each one more doubles the orders that their judge tries.
const ATOMIC_BURST: u16 = 6;
/// How often a fault is drawn in the hope that it hits an owner.
const REDRAWS: usize = 8;

/// One source of faults.
pub(crate) struct Nemesis {
    /// What it may inject.
    pub(crate) kinds: Vec<FaultKind>,
    /// The run, its victims, and where faults are written down.
    pub(crate) world: World,
    /// The clients of a script.
    pub(crate) callers: Callers,
    /// Turns true when it must stop.
    pub(crate) stop: watch::Receiver<bool>,
}

impl Nemesis {
    /// Injects faults drawn from the stream named `lane` until told to stop.
    pub(crate) async fn run(mut self, lane: &'static str) {
        let mut rng = self.world.options.stream(lane);
        // Most nodes own none of a few hot keys, and the run may end after two faults. So the first must hit an owner.
        let mut redraws = if self.world.options.is_hot() { REDRAWS } else { 0 };
        while let Some(kind) = self.kinds.choose(&mut rng).copied() {
            self.wait(gap(&mut rng, self.world.options.fault_gap)).await;
            if *self.stop.borrow() {
                return;
            }
            // Where all calls on some keys are to take effect in one order, the first key is one of them.
            let key = match (kind, rng.random_range(0..self.world.options.keys)) {
                (FaultKind::WritersApart, _) => KeyId(0),
                (_, key) => KeyId(key),
            };
            let nodes = self.world.cluster.nodes_around(key, &mut rng);
            let Options { weather: calm, hint_window, rebuild_patience: patience, .. } = *self.world.options;
            let scene = Scene { calm, hint_window, patience };
            let owners = self.world.cluster.owners().remove(&key).unwrap_or_default();
            let mut drawn = iter::repeat_with(|| Fault::draw(kind, &mut rng, nodes.clone(), &scene));
            let aimed = drawn
                .by_ref()
                .take(mem::take(&mut redraws))
                .find(|it| it.nodes.iter().any(|node| owners.contains(node)));
            let fault = aimed.or_else(|| drawn.next()).expect("the draws have no end");
            self.inject(fault, key).await;
            // Memory may be lost on one node at a time only.
            if !kind.is_weather() && !kind.is_change() && !self.await_ready(RECOVERY).await {
                return;
            }
        }
    }

    /// Injects these faults, one after the other.
    pub(crate) async fn follow(mut self, script: Vec<Fault>) {
        for fault in script {
            if *self.stop.borrow() {
                return;
            }
            self.inject(fault, KeyId(0)).await;
        }
        self.callers.all_answered().await;
    }

    async fn inject(&mut self, fault: Fault, key: KeyId) {
        let from = self.world.journal.now();
        self.world.journal.trace(&format!("{fault:?}"));
        tracing::info!(kind = %fault.kind, nodes = ?fault.nodes, "fault");
        let mut ready = true;
        let mut spared = Vec::new();
        for step in fault.steps {
            self.extend_to_leaders(step);
            match step {
                Step::Wait(duration) => self.wait(duration).await,
                // Not even to stop is this cut short: the next step may take the memory of another node.
                Step::AwaitReady(limit) => ready = self.world.cluster.await_ready(limit).await,
                Step::Kill(node) | Step::Stop(node) if !ready => spared.push(node),
                Step::Stop(node) => {
                    // If it did not get to the end, what it held is lost: no other may lose anything now.
                    ready = self.world.cluster.stop(node).await;
                }
                Step::Start(node) if spared.contains(&node) => {}
                Step::AwaitCrash(limit) => self.await_crash(limit).await,
                // Not cut short either: a change that has begun comes to its end, whoever watches.
                Step::Leave(node) => self.world.cluster.change_members(None, Some(node)).await,
                Step::BeginJoin(node) => self.world.cluster.begin_join(node, None).await,
                Step::BeginReplace { node, old } => self.world.cluster.begin_join(node, Some(old)).await,
                Step::Recover(node) => self.world.cluster.recover(node).await,
                Step::Join(node) => self.world.cluster.change_members(Some(node), None).await,
                Step::Replace { node, old } => {
                    self.world.cluster.change_members(Some(node), Some(old)).await;
                }
                Step::Call { client, via, call } => {
                    self.callers.begin(&self.world, client, via, call).await;
                    self.callers.answered(client).await;
                }
                Step::BeginCall { client, via, call } => {
                    self.callers.begin(&self.world, client, via, call).await;
                }
                Step::AwaitAnswer(client) => self.callers.answered(client).await,
                Step::Burst(calls) => self.burst(calls, key),
                Step::Write(via) => workload::press(&self.world, via, key, Action::Write { ttl: None }),
                Step::WriteBriefly(via, ttl) => {
                    workload::press(&self.world, via, key, Action::Write { ttl: Some(ttl) });
                }
                Step::Persist(via) => {
                    workload::press(&self.world, via, key, Action::Touch { ttl: None });
                }
                Step::Read(via) => workload::press(&self.world, via, key, Action::Read),
                step => self.world.cluster.apply(step),
            }
        }
        let undone = self.world.journal.now();
        if fault.kind.takes_nodes_out() && self.await_ready(RECOVERY).await && fault.kind == FaultKind::Pause
        {
            hooks::sometimes("paused node returned");
        }
        let to = self.world.journal.now().max(settled(fault.kind, from, undone));
        self.world.journal.incident(Incident { kind: fault.kind, nodes: fault.nodes, from, to });
    }

    /// Lets time pass, unless it is time to stop.
    async fn wait(&mut self, duration: Duration) {
        tokio::select! {
            biased;
            _ = self.stop.wait_for(|stop| *stop) => {}
            () = sleep(duration) => {}
        }
    }

    /// Waits until the node that is to die at some point has got there.
    async fn await_crash(&mut self, limit: Duration) {
        tokio::select! {
            biased;
            _ = self.stop.wait_for(|stop| *stop) => {}
            node = hooks::crashed() => {
                hooks::sometimes("crash point reached");
                tracing::info!(%node, "crash point reached");
            }
            () = sleep(limit) => {}
        }
    }

    fn burst(&self, calls: u16, first: KeyId) {
        let (nodes, keys) = (self.world.cluster.size(), self.world.options.keys);
        let calls = if self.world.hearsay.is_some() { calls.min(keys * ATOMIC_BURST) } else { calls };
        for call in 0..calls {
            let action = if call % 2 == 0 { Action::Write { ttl: None } } else { Action::Read };
            workload::press(&self.world, usize::from(call) % nodes, KeyId((first.0 + call) % keys), action);
        }
    }

    async fn await_ready(&mut self, limit: Duration) -> bool {
        tokio::select! {
            biased;
            _ = self.stop.wait_for(|stop| *stop) => false,
            ready = self.world.cluster.await_ready(limit) => ready,
        }
    }
}

fn gap(rng: &mut StdRng, mean: Duration) -> Duration {
    rng.random_range(Duration::ZERO..=mean * 2)
}

/// When what a fault held back has arrived, or has certainly been tried again.
fn settled(kind: FaultKind, from: SimTime, undone: SimTime) -> SimTime {
    if kind == FaultKind::Spikes {
        return undone.plus(SPIKE_MAX);
    }
    undone.plus(Duration::from_micros(undone.0 - from.0).min(RETRY_MAX))
}
