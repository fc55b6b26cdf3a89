//! The joint with the server: boots real nodes on simulated machines and lets the harness reach into them.
//!
//! Machines are numbered: first the founders of each region, then gateways, then spares that are off. A method that names no
//! region concerns the first.

mod clock;
mod contents;
mod copies;
mod disk;
mod orders;
mod process;
mod state_directory;
mod tenant;

pub(crate) use contents::metric;
pub(crate) use disk::SLOW_READ;
pub(crate) use orders::Order;
pub(crate) use tenant::{REGIONS, Tenant};

use crate::{
    content::KeyId,
    evidence::Health,
    fault::{How, Quirk, Step, Weather, apart},
    flash::Disk,
    ledger::Cause,
    plan::Plan,
    skew::Skew,
};
use copies::Copies;
use madsim::{
    net::NetSim,
    runtime::{Handle, NodeHandle},
    task::NodeId as Machine,
};
use parking_lot::MutexGuard;
use process::Process;
use rand::{Rng, seq::SliceRandom};
use shoal_membership::hooks;
use shoal_node::RunningNode;
use shoal_proto::types::{NodeId, Phase, UnixMillis};
use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::{sleep, timeout};

const RESP_PORT: u16 = 7379;
const HTTP_PORT: u16 = 7380;
const GRPC_PORT: u16 = 7381;
const GOSSIP_PORT: u16 = 7382;
/// How long a node may take to stop in order.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// Time between two looks at the nodes.
const POLL: Duration = Duration::from_millis(100);
/// Streams that a node opens to each other node: one for small operations, one for what would hold them up.
const STREAMS_PER_PEER: usize = 2;

pub(crate) const ALWAYS: hooks::Quirk = hooks::Quirk::Percent(100);

/// What orders the records of the ring.
pub(crate) type RecordNumber = (u64, Phase);

/// The nodes of a run.
pub(crate) struct Cluster {
    machines: Vec<(Machine, Arc<Process>)>,
    copies: Arc<Copies>,
    pub(crate) gateways: Range<usize>,
    /// When the run began by the clocks that the cluster began with.
    pub(crate) epoch: UnixMillis,
    /// The keys whose owners are watched.
    keys: Vec<KeyId>,
    /// They may lose what they have confirmed.
    has_lossy_disks: bool,
    /// For each region, the newest epoch that a node had when members were changed.
    newest_epochs: [AtomicU64; REGIONS.len()],
}

impl Cluster {
    /// Starts the founders and the gateways. They still have to find each other.
    pub(crate) fn boot(plan: &Plan, epoch: UnixMillis) -> Self {
        let Plan { options, shape, .. } = plan;
        let founders = options.nodes * shape.regions.len().max(1);
        let gateways = founders..founders + shape.gateways;
        let copies = Copies::new(options.replicas);
        let machines = (0..plan.spare_machines().end)
            .map(|it| Process::create(plan, it, epoch, copies.clone()))
            .collect();
        let ahead_ms =
            Skew::cluster_offset_ms(&options.skews) + shape.regions.first().map_or(0, |it| it.ahead_ms);
        let epoch = UnixMillis(epoch.0.saturating_add_signed(ahead_ms));
        let has_lossy_disks = shape.flash.is_some_and(|it| !matches!(it.disk, Disk::Sound | Disk::Slow));
        let (keys, newest_epochs) = (plan.keys(), Default::default());
        let cluster = Self { machines, copies, gateways, epoch, keys, has_lossy_disks, newest_epochs };
        for machine in 0..cluster.size() {
            if machine >= cluster.gateways.end {
                cluster.apply(Step::Kill(machine));
                cluster.tenant(machine).region = None;
            }
            if shape.loses_fragments {
                hooks::arm("gossip fragments lost", &ip(machine).to_string(), hooks::Quirk::Percent(100));
            }
            if let Some(megabits) = shape.megabits {
                cluster.set_wire(machine, hooks::Wire { megabits, drops_large: false });
            }
        }
        cluster
    }

    /// How many machines there are.
    pub(crate) fn size(&self) -> usize {
        self.machines.len()
    }

    /// What a machine starts. Hold it for one statement only.
    pub(crate) fn tenant(&self, machine: usize) -> MutexGuard<'_, Tenant> {
        self.machines[machine].1.tenant.lock()
    }

    pub(crate) fn id(&self, machine: usize) -> NodeId {
        self.tenant(machine).id()
    }

    pub(crate) fn host(&self, machine: usize) -> NodeHandle {
        Handle::current().get_node(self.machines[machine].0).expect("it was created")
    }

    /// The node on a machine, if it runs.
    pub(crate) fn node(&self, machine: usize) -> Option<Arc<RunningNode>> {
        self.machines[machine].1.state.running.lock().clone()
    }

    /// Waits until a node starts on this machine.
    pub(crate) async fn next_start(&self, machine: usize) {
        self.machines[machine].1.state.started.notified().await;
    }

    /// Why a node has ended by itself, if it has since the last call.
    pub(crate) fn take_exit(&self, machine: usize) -> Option<shoal_node::NodeError> {
        self.machines[machine].1.state.exit.lock().take()
    }

    /// Where clients reach a node.
    pub(crate) fn client_address(&self, node: usize) -> String {
        address(node, GRPC_PORT).to_string()
    }

    pub(crate) fn set_wire(&self, node: usize, wire: hooks::Wire) {
        hooks::set_wire(self.id(node).as_str(), &self.client_address(node), wire);
    }

    /// The machines on which a node of this region runs, or will run again.
    pub(crate) fn region(&self, region: usize) -> Vec<usize> {
        (0..self.size()).filter(|machine| self.tenant(*machine).region == Some(region)).collect()
    }

    pub(crate) fn nodes(&self) -> Vec<usize> {
        self.region(0)
    }

    /// The nodes that have started and not died since.
    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, Arc<RunningNode>)> {
        self.nodes().into_iter().filter_map(|node| Some((node, self.node(node)?)))
    }

    pub(crate) fn up(&self) -> Vec<usize> {
        self.running().map(|(node, _)| node).collect()
    }

    /// The nodes of all regions that are not up with all their vnodes rebuilt.
    pub(crate) fn unready(&self) -> Vec<usize> {
        (0..self.size())
            .filter(|node| self.tenant(*node).region.is_some() && self.health(*node) != Health::Ready)
            .collect()
    }

    /// The nodes that have not opened all streams to the other members. A node whose join was given up stays a gateway.
    pub(crate) fn apart(&self) -> Vec<usize> {
        let is_linked = |node: usize| {
            let Some(info) = self.node(node).map(|running| running.info()) else { return false };
            let peers =
                info.status().nodes.iter().filter(|it| it.member && it.info.node_id != self.id(node)).count();
            info.links().iter().filter(|link| link.dialled).count() >= STREAMS_PER_PEER * peers
        };
        self.nodes().into_iter().filter(|node| !is_linked(*node)).collect()
    }

    pub(crate) fn health(&self, node: usize) -> Health {
        match self.node(node) {
            Some(running) if running.info().is_ready() => Health::Ready,
            Some(_) => Health::Rebuilding,
            None => Health::Down,
        }
    }

    /// What the checks of a node object to.
    pub(crate) fn quorum_problem(&self, node: usize) -> Option<String> {
        let is_frozen = self.machines[node].1.state.is_frozen.load(Ordering::Relaxed);
        let Some(info) = self.node(node).filter(|_| !is_frozen).map(|it| it.info()) else {
            return Some("it does not run".into());
        };
        let share = info.keys_without_quorum();
        info.quorum_problem().or_else(|| (share > 0.0).then(|| format!("{share} of the keys have no quorum")))
    }

    /// Whether no owners change, and every node takes all members for ready.
    pub(crate) fn is_whole(&self) -> bool {
        self.unready().is_empty()
            && self.running().map(|(_, node)| node.local().cluster.view()).all(|view| {
                view.record().is_some_and(|it| it.phase() == Phase::New)
                    && (0..).zip(view.members()).all(|(index, member)| member.live && view.is_ready(index))
            })
    }

    /// The tasks that run on each node.
    pub(crate) fn tasks(&self) -> Vec<usize> {
        let running = Handle::current().metrics().num_tasks_by_node();
        (0..self.size()).map(|node| running.get(&format!("node-{node}")).copied().unwrap_or(0)).collect()
    }

    /// Waits until every node is ready, at most `limit`. Returns whether they are.
    pub(crate) async fn await_ready(&self, limit: Duration) -> bool {
        until(limit, || self.unready().is_empty()).await
    }

    /// All nodes in random order, but the owners of `key` first.
    pub(crate) fn nodes_around(&self, key: KeyId, rng: &mut impl Rng) -> Vec<usize> {
        let (mut nodes, owners) = (self.nodes(), self.owners_of(&key.to_key()));
        nodes.shuffle(rng);
        nodes.sort_by_key(|node| !owners.contains(node));
        nodes
    }

    /// The steps that cut these machines off from all others.
    pub(crate) fn isolation(&self, side: &[usize]) -> Vec<Step> {
        apart(side, &Vec::from_iter(0..self.size()))
    }

    /// Does the steps of a fault that take no time to the nodes and the network.
    pub(crate) fn apply(&self, steps: impl IntoIterator<Item = Step>) {
        steps.into_iter().for_each(|step| self.apply_one(step));
    }

    fn apply_one(&self, step: Step) {
        let handle = Handle::current();
        let net = NetSim::current();
        let machine = |node: usize| self.machines[node].0;
        if let Step::Pause(node) | Step::Resume(node) | Step::Kill(node) = step {
            self.machines[node].1.state.is_frozen.store(step == Step::Pause(node), Ordering::Relaxed);
        }
        match step {
            Step::Kill(node) => {
                handle.kill(machine(node));
                self.copies.end(node, Cause::Death);
                self.machines[node].1.state.running.lock().take();
            }
            Step::Start(node) => handle.restart(machine(node)),
            Step::Pause(node) => handle.pause(machine(node)),
            Step::Resume(node) => handle.resume(machine(node)),
            Step::Cut { from, to } => net.clog_link(machine(from), machine(to)),
            Step::Mend { from, to } => net.unclog_link(machine(from), machine(to)),
            Step::BreakStreams(node) => {
                if let Some(running) = self.node(node) {
                    running.break_links();
                }
            }
            Step::Weather(weather) => set_weather(weather),
            Step::Leap(node, by) => {
                let micros = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
                self.machines[node].1.clock.leapt_us.fetch_add(micros, Ordering::Relaxed);
            }
            Step::SetWall { node, ahead_ms } => {
                self.machines[node].1.clock.set_ms.store(ahead_ms, Ordering::Relaxed);
            }
            Step::Misbehave { node, quirk, how } => {
                let how = match how {
                    How::Percent(percent) => hooks::Quirk::Percent(percent),
                    How::Slow(pause) => hooks::Quirk::Slow(pause),
                    How::Crash => hooks::Quirk::Crash,
                };
                hooks::arm(quirk.place(), &self.known_as(node, quirk), how);
            }
            Step::Behave { node, quirk } => hooks::disarm(quirk.place(), &self.known_as(node, quirk)),
            // `Controls::take_on` takes those that need time or a client.
            _ => {}
        }
    }

    /// Has a node stop in order. Returns whether it has left its memory to its next start.
    pub(crate) async fn stop(&self, node: usize) -> bool {
        let state = &self.machines[node].1.state;
        let mut in_time = false;
        if self.node(node).is_some() {
            state.stop.notify_one();
            in_time = timeout(STOP_LIMIT, state.stopped.notified()).await.is_ok();
        }
        // So its process ends, whatever still runs.
        self.apply(Step::Kill(node));
        in_time && state.left_all.load(Ordering::Relaxed)
    }

    /// What a node is called where it is to misbehave.
    fn known_as(&self, node: usize, quirk: Quirk) -> String {
        if quirk.is_of_gossip() { ip(node).to_string() } else { self.id(node).to_string() }
    }
}

/// Changes the network between all machines.
pub(crate) fn set_weather(weather: Weather) {
    if weather.spikes {
        madsim::buggify::enable();
    } else {
        madsim::buggify::disable();
    }
    NetSim::current().update_config(|config| {
        config.packet_loss_rate = f64::from(weather.loss_percent) / 100.0;
        let shortest = Duration::from_millis(weather.latency_min_ms);
        config.send_latency =
            shortest..Duration::from_millis(weather.latency_max_ms.max(1) + 1).max(shortest);
    });
}

/// Whether a condition has come true within `limit`.
pub(crate) async fn until(limit: Duration, holds: impl Fn() -> bool) -> bool {
    let come = async {
        while !holds() {
            sleep(POLL).await;
        }
    };
    timeout(limit, come).await.is_ok()
}

/// Has the node of this name misbehave at a place of its code, or behave again.
pub(crate) fn set_hook(place: &'static str, node: &NodeId, how: Option<hooks::Quirk>) {
    match how {
        Some(how) => hooks::arm(place, node.as_str(), how),
        None => hooks::disarm(place, node.as_str()),
    }
}

/// Where Redis clients reach the node on this machine.
pub(crate) fn resp_address(node: usize) -> SocketAddr {
    address(node, RESP_PORT)
}

/// Where it gossips.
pub(crate) fn gossip_address(node: usize) -> SocketAddr {
    address(node, GOSSIP_PORT)
}

fn address(node: usize, port: u16) -> SocketAddr {
    SocketAddr::new(ip(node), port)
}

fn ip(node: usize) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, 1 + node as u8).into()
}
