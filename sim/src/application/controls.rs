//! Acts on a cluster and on the hosts of its application, whether a test, a script or a drawn fault asks for that.

use super::{
    host::{self, Task},
    hosts::Hosts,
};
use crate::{
    cluster::{Order, set_weather, until},
    content::KeyId,
    fault::{Fault, FaultKind, Step, Weather, undone},
    history::Action,
    options::Options,
    plan::Load,
    workload::{Callers, press},
    world::World,
};
use futures::future::join_all;
use madsim::task::JoinHandle;
use parking_lot::Mutex;
use rand::{RngExt as _, rngs::StdRng, seq::SliceRandom as _};
use shoal_client::{Client, ClientConfig, Key};
use shoal_membership::hooks;
use std::{mem, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

/// How long after the last fault every node must be ready again, and how long a client tries to connect.
const LIMIT: Duration = Duration::from_secs(60);
const CONNECT_PAUSE: Duration = Duration::from_millis(100);
/// After its last selected step, a test waits a second for every so many steps that are left out.
const SPINS: u64 = 1_000;
/// Atomic operations per key in a burst. Each one more doubles the orders that their judge tries.
const ATOMIC_BURST: u16 = 6;
/// The network once everything is healed.
pub(crate) const PERFECT: Weather =
    Weather { loss_percent: 0, latency_min_ms: 1, latency_max_ms: 3, spikes: false };

/// No lock is held across an await.
pub(crate) struct Controls {
    pub(crate) world: Arc<World>,
    /// The clients of a script.
    pub(crate) callers: Callers,
    /// The tasks that inject faults, and what tells them to stop.
    pub(crate) lanes: Mutex<Vec<JoinHandle<()>>>,
    pub(crate) stop: watch::Sender<bool>,
    /// The faults that a test has begun, each with the number of its incident.
    by_hand: Mutex<Vec<(Fault, usize)>>,
    clients: Mutex<StdRng>,
    hosts: Arc<Hosts>,
}

impl Controls {
    pub(crate) fn new(world: Arc<World>, hosts: Arc<Hosts>) -> Self {
        let (clients, stop) = (world.options.stream("application").into(), watch::Sender::new(false));
        Self {
            world,
            callers: Callers::default(),
            lanes: Mutex::default(),
            stop,
            by_hand: Mutex::default(),
            clients,
            hosts,
        }
    }

    pub(super) fn options(&self) -> &Options {
        &self.world.options
    }

    pub(super) fn size(&self) -> usize {
        self.world.cluster.size()
    }

    pub(super) fn owners(&self, key: &Key) -> Vec<usize> {
        self.world.cluster.owners_of(key)
    }

    pub(super) async fn step(&self, name: &str) -> bool {
        // The name becomes a part of a shell command. Its dot keeps it apart from Shoal's own actors.
        let actor = format!("test.{}", name.replace(|it: char| !it.is_alphanumeric(), "-"));
        let steps = &self.world.journal.steps;
        let passes = steps.call(&actor, None).await;
        // A loop that waits for a step that was left out must reach the time limit, instead of spinning for ever.
        if !passes && steps.has_more(&actor) == Some(false) && steps.omitted_calls().is_multiple_of(SPINS) {
            sleep(Duration::from_secs(1)).await;
        }
        passes
    }

    pub(super) fn spawn_on(&self, host: &str, task: Task) {
        self.hosts.spawn(&self.world.journal, host, task);
    }

    pub(super) fn act_on(&self, host: &str, action: host::Action) {
        self.hosts.act(&self.world.journal, host, action);
    }

    /// Connects to one node, or to any.
    pub(super) async fn connect(&self, node: Option<usize>, config: ClientConfig) -> Client {
        let nodes = self.checked(node.as_slice());
        let mut nodes = if nodes.is_empty() { Vec::from_iter(0..self.size()) } else { nodes };
        nodes.shuffle(&mut *self.clients.lock());
        let addresses = Vec::from_iter(nodes.into_iter().map(|node| self.world.cluster.client_address(node)));
        let seed = config.seed.unwrap_or_else(|| self.clients.lock().random());
        let (config, began) = (ClientConfig { seed: Some(seed), ..config }, Instant::now());
        loop {
            match Client::connect(&addresses, config.clone()).await {
                Ok(client) => return client,
                Err(error) if began.elapsed() > LIMIT => {
                    panic!("no client connects within {LIMIT:?}: {error}")
                }
                Err(_) => sleep(CONNECT_PAUSE).await,
            }
        }
    }

    pub(super) async fn change_members(&self, node: usize, change: fn(usize) -> Step) -> bool {
        self.checked(&[node]);
        self.take(change(node)).await
    }

    /// Takes a step, and notes it in the timeline.
    pub(super) async fn take(&self, step: Step) -> bool {
        if !matches!(step, Step::Wait(_)) {
            self.world.journal.note(&format!("{step:?}"));
        }
        self.take_on(KeyId(0), step).await
    }

    /// Takes a step of a fault that is about `key`. Returns false if a wait or a change has timed out, or a stop has left no snapshot.
    pub(crate) async fn take_on(&self, key: KeyId, step: Step) -> bool {
        let (world, cluster) = (&self.world, &self.world.cluster);
        match step {
            Step::Wait(time) => sleep(time).await,
            Step::AwaitReady(limit) => return cluster.await_ready(limit).await,
            Step::Stop(node) => return cluster.stop(node).await,
            Step::AwaitCrash(limit) => {
                if let Ok(node) = timeout(limit, hooks::crashed()).await {
                    hooks::sometimes("crash point reached");
                    tracing::info!(%node, "crash point reached");
                }
            }
            Step::Leave(node) => return cluster.change(0, Order::Remove(node)).await,
            Step::Join(node) => return cluster.change(0, Order::Add(node, None)).await,
            Step::Replace { node, old } => return cluster.change(0, Order::Add(node, Some(old))).await,
            Step::BeginJoin(node) => _ = cluster.begin(Order::Add(node, None)).await,
            Step::BeginReplace { node, old } => _ = cluster.begin(Order::Add(node, Some(old))).await,
            Step::Recover(node) => cluster.recover(node).await,
            Step::Call { client, via, call } => {
                self.callers.begin(world, client, via, call).await;
                self.callers.answered(client).await;
            }
            Step::BeginCall { client, via, call } => self.callers.begin(world, client, via, call).await,
            Step::AwaitAnswer(client) => self.callers.answered(client).await,
            Step::Burst(calls) => self.burst(calls, key),
            Step::Write(via) => press(world, via, key, Action::Write { ttl: None }),
            Step::WriteBriefly(via, ttl) => press(world, via, key, Action::Write { ttl: Some(ttl) }),
            Step::Persist(via) => press(world, via, key, Action::Touch { ttl: None }),
            Step::Read(via) => press(world, via, key, Action::Read),
            step => cluster.apply(step),
        }
        true
    }

    /// Begins a fault that lasts until the test ends it.
    pub(super) async fn begin(&self, kind: FaultKind, nodes: &[usize], steps: Vec<Step>) {
        let nodes = self.checked(nodes);
        let incident = self.world.journal.begin_incident(kind, &nodes);
        self.by_hand.lock().push((Fault { kind, nodes, steps: steps.clone() }, incident));
        for step in steps {
            self.take_on(KeyId(0), step).await;
        }
    }

    /// Ends those of a kind, on one node or on all.
    pub(super) fn end(&self, kind: FaultKind, node: Option<usize>) {
        self.checked(node.as_slice());
        self.undo(|it| it.kind == kind && node.is_none_or(|node| it.nodes == [node]));
    }

    /// Ends every fault, and waits until the nodes are ready and linked.
    pub(crate) async fn recover(&self) -> Result<(), String> {
        self.stop.send_replace(true);
        self.hosts.recover(&self.world.journal);
        self.undo(|_| true);
        self.await_lanes().await;
        set_weather(PERFECT);
        self.await_health().await
    }

    /// Waits until all faults that are drawn or scripted have ended, with their calls.
    pub(crate) async fn await_lanes(&self) {
        let lanes = mem::take(&mut *self.lanes.lock());
        join_all(lanes).await;
        let calls = mem::take(&mut self.world.state.lock().pressed);
        join_all(calls).await;
    }

    pub(crate) async fn await_health(&self) -> Result<(), String> {
        let cluster = &self.world.cluster;
        // The network is not perfect while the simulator still holds back packets, and the listeners that wait for them.
        sleep(self.world.journal.aftermath(FaultKind::Spikes)).await;
        if !cluster.await_ready(LIMIT).await {
            return Err(format!("nodes {:?} are not ready {LIMIT:?} after the heal", cluster.unready()));
        }
        if !until(LIMIT, || cluster.apart().is_empty()).await {
            return Err(format!("nodes {:?} lack streams to others {LIMIT:?} after that", cluster.apart()));
        }
        Ok(())
    }

    fn undo(&self, is_meant: impl Fn(&Fault) -> bool) {
        let world = &self.world;
        for (fault, incident) in self.by_hand.lock().extract_if(.., |(fault, _)| is_meant(fault)) {
            let calm = fault.kind.is_weather().then_some(Step::Weather(world.options.weather));
            world.cluster.apply(undone(&fault.steps).into_iter().chain(calm));
            world.journal.undo_incident(incident);
        }
    }

    fn burst(&self, calls: u16, first: KeyId) {
        let (nodes, keys) = (self.world.cluster.nodes(), self.world.plan.shared_keys());
        let most = if self.world.plan.has(Load::Atomic) { keys.len() as u16 * ATOMIC_BURST } else { calls };
        let targets = nodes.iter().cycle().zip(keys.iter().cycle().skip(first.0.into()));
        for (call, (via, key)) in (0..calls.min(most)).zip(targets) {
            press(
                &self.world,
                *via,
                *key,
                if call % 2 == 0 { Action::Write { ttl: None } } else { Action::Read },
            );
        }
    }

    fn checked(&self, nodes: &[usize]) -> Vec<usize> {
        let last = self.size() - 1;
        nodes.iter().for_each(|node| assert!(*node <= last, "there is no node {node}: the last is {last}"));
        nodes.to_vec()
    }
}
