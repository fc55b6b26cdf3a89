//! The joint with the server: boots real nodes on simulated machines and lets the harness reach into them.

use crate::{
    content::KeyId,
    disk::SimulatedDisk,
    evidence::{Health, OwnerGroups, Peak},
    fault::{How, Quirk, Step, Weather},
    journal::Journal,
    options::Options,
    skew::{Skew, SkewedClock},
    snapshot::{Agreed, Snapshot},
    state_directory::StateDirectory,
};
use madsim::{net::NetSim, runtime::Handle, task::NodeId as Machine, time::TimeHandle};
use rand::{Rng, RngExt as _, seq::SliceRandom};
use shoal_membership::{ClusterView, Env, Secrets, Seed, config::GossipConfig, hooks};
use shoal_node::{
    Node, NodeError, RunningNode, Sockets, StartOptions,
    config::{ListenAddresses, NodeConfig},
    coordinator::RequestOptions,
    limits,
    region::RegionConfig,
    store::{EvictionPolicy, FlashConfig, MemoryPolicy},
};
use shoal_proto::types::{Key, NodeId, Phase, Tag, Trust, UnixMillis};
use std::{
    collections::BTreeMap,
    future::pending,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

const RESP_PORT: u16 = 7379;
const HTTP_PORT: u16 = 7380;
const GRPC_PORT: u16 = 7381;
const GOSSIP_PORT: u16 = 7382;
/// How long one node may take to begin a change of the members, and how long all may until it is done.
const CHANGE_PATIENCE: Duration = Duration::from_secs(3);
const CHANGE_LIMIT: Duration = Duration::from_secs(60);
/// How long a node may take to stop in order.
const STOP_LIMIT: Duration = Duration::from_secs(20);
/// Time between two looks at the nodes.
const POLL: Duration = Duration::from_millis(100);

/// The hook by which the handshake of a node offers only the lowest protocol.
const OLD_PROTOCOL: &str = "speaks the oldest protocol";

/// The hook by which a node gossips, but nobody can dial it.
pub(crate) const UNREACHABLE: &str = "takes no connections";

/// Streams that a node opens to each other node: one for small operations, one for what would hold them up.
const STREAMS_PER_PEER: usize = 2;

/// What orders the records of the ring.
pub(crate) type RecordNumber = (u64, Phase);

/// The nodes of a run.
pub(crate) struct Cluster {
    members: Vec<Member>,
    keys: u16,
    /// When the run began by the clocks that the cluster began with.
    epoch: UnixMillis,
    /// Of the ring records that nodes had when members were changed, the number of the newest.
    newest_record: AtomicU64,
}

struct Member {
    machine: Machine,
    name: NodeId,
    clock: Arc<SkewedClock>,
    running: Slot,
    stopping: Arc<Stopping>,
    /// The `max_memory` of the next start.
    memory: Arc<AtomicU64>,
    installed: Arc<parking_lot::Mutex<Installation>>,
}

/// What a machine starts.
#[derive(Clone)]
pub(crate) struct Installation {
    pub(crate) config: NodeConfig,
    pub(crate) start: StartOptions,
    pub(crate) directory: Arc<StateDirectory>,
    /// `--join`
    pub(crate) joins: bool,
    /// `--replace`
    pub(crate) replaces: Option<NodeId>,
    /// Settings as for `CONFIG SET`, which the node gets before it serves.
    pub(crate) live: Vec<(String, String)>,
}

/// How a node is told to stop, and tells that it has, and whether its next start has all that it held.
#[derive(Default)]
struct Stopping {
    asked: Notify,
    done: Notify,
    left_all: AtomicBool,
    /// Why it has ended by itself.
    exit: parking_lot::Mutex<Option<NodeError>>,
}

/// Where a node that has started can be reached by the harness; empty while it is down.
type Slot = Arc<Mutex<Option<Arc<RunningNode>>>>;

impl Cluster {
    /// Starts all nodes. They still have to find each other.
    pub(crate) fn boot(options: &Options, epoch: UnixMillis) -> Self {
        Self::boot_with(options, epoch, &StartOptions::default(), options.nodes, |_| (Duration::ZERO, false))
    }

    /// Starts all nodes with further settings. `healing` gives the `dead_node_grace` and the `accept_loss` of each.
    pub(crate) fn boot_with(
        options: &Options,
        epoch: UnixMillis,
        start: &StartOptions,
        founders: usize,
        healing: impl Fn(usize) -> (Duration, bool),
    ) -> Self {
        let seeds = || (0..founders).map(|seed| address(seed, GOSSIP_PORT).to_string()).collect();
        let config = |node| NodeConfig {
            dead_node_grace: healing(node).0,
            seeds: seeds(),
            ..node_config(node, options)
        };
        let member = |node| {
            Member::create(node, config(node), start.clone().accept_loss(healing(node).1), options, epoch)
        };
        let members = (0..options.nodes).map(member).collect();
        let epoch = UnixMillis(epoch.0.saturating_add_signed(Skew::cluster_offset_ms(&options.skews)));
        Self { members, keys: options.all_keys(), epoch, newest_record: AtomicU64::new(0) }
    }

    /// Starts one of several clusters of equal size. Its nodes evict the least recently used value, which scripts can foresee.
    pub(crate) fn boot_region(options: &Options, epoch: UnixMillis, names: &[&str], region: usize) -> Self {
        let addresses = |region: usize, port| -> Vec<String> {
            (0..options.nodes).map(|node| address(region * options.nodes + node, port).to_string()).collect()
        };
        let others = names.iter().enumerate().filter(|(other, _)| *other != region);
        let others = others.map(|(other, name)| ((*name).to_owned(), addresses(other, GRPC_PORT)));
        let regions = RegionConfig::new(
            names[region].into(),
            others.collect(),
            Secrets::new(["a secret of the regions"]),
        );
        let member = |node| {
            let config = NodeConfig {
                seeds: addresses(region, GOSSIP_PORT),
                eviction_policy: EvictionPolicy::Lru,
                ..node_config(region * options.nodes + node, options)
            };
            Member::create(
                node,
                config,
                StartOptions::default().regions(Some(regions.clone())),
                options,
                epoch,
            )
        };
        Self {
            members: (0..options.nodes).map(member).collect(),
            keys: options.keys,
            epoch,
            newest_record: AtomicU64::new(0),
        }
    }

    /// What a machine starts.
    pub(crate) fn installation(&self, node: usize) -> Installation {
        self.members[node].installed.lock().clone()
    }

    /// Replaces the node that a machine starts. [`Cluster::name`] stays that of the machine.
    pub(crate) fn install(&self, node: usize, installation: Installation) {
        *self.members[node].installed.lock() = installation;
    }

    /// Why a node has ended by itself, if it has since the last call.
    pub(crate) fn take_exit(&self, node: usize) -> Option<NodeError> {
        self.members[node].stopping.exit.lock().take()
    }

    /// A node's machine, and the node if it runs.
    pub(crate) fn machine(&self, node: usize) -> (Machine, Option<Arc<RunningNode>>) {
        (self.members[node].machine, self.members[node].running())
    }

    /// When the run began by the clocks that the cluster began with.
    pub(crate) fn epoch(&self) -> UnixMillis {
        self.epoch
    }

    /// How many nodes there are.
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// A node's id.
    pub(crate) fn name(&self, node: usize) -> &str {
        self.members[node].name.as_str()
    }

    /// Where clients reach a node.
    pub(crate) fn client_address(&self, node: usize) -> String {
        address(node, GRPC_PORT).to_string()
    }

    /// Where Redis clients reach it.
    pub(crate) fn resp_address(&self, node: usize) -> SocketAddr {
        address(node, RESP_PORT)
    }

    /// The nodes that have started and not died since.
    pub(crate) fn up(&self) -> Vec<usize> {
        (0..self.size()).filter(|node| self.members[*node].running().is_some()).collect()
    }

    /// The nodes that are not up with all their vnodes rebuilt.
    pub(crate) fn unready(&self) -> Vec<usize> {
        let is_ready = |node: &Member| node.running().is_some_and(|running| running.info().is_ready());
        (0..self.size()).filter(|node| !is_ready(&self.members[*node])).collect()
    }

    /// The nodes that have not opened all streams to the other members. A node whose join was given up stays a gateway.
    pub(crate) fn apart(&self) -> Vec<usize> {
        let is_linked = |node: &Member| {
            let Some(info) = node.running().map(|running| running.info()) else { return false };
            let peers =
                info.status().nodes.iter().filter(|it| it.member && it.info.node_id != node.name).count();
            info.links().iter().filter(|link| link.dialled).count() >= STREAMS_PER_PEER * peers
        };
        (0..self.size()).filter(|node| !is_linked(&self.members[*node])).collect()
    }

    /// How a node is.
    pub(crate) fn health(&self, node: usize) -> Health {
        match self.members[node].running() {
            Some(running) if running.info().is_ready() => Health::Ready,
            Some(_) => Health::Rebuilding,
            None => Health::Down,
        }
    }

    /// What a node holds, if it runs.
    pub(crate) fn held(&self, node: usize) -> Option<Peak> {
        let stats = self.members[node].running()?.info().stats();
        Some(Peak {
            bytes: stats.bytes,
            max_bytes: stats.max_bytes,
            hint_bytes: stats.hint_bytes,
            max_hint_bytes: stats.max_bytes / limits::HINT_MEMORY_DIVISOR,
        })
    }

    /// Sets the `max_memory` with which a node starts from now on.
    pub(crate) fn set_memory(&self, node: usize, bytes: u64) {
        self.members[node].memory.store(bytes, Ordering::Relaxed);
    }

    /// The tasks that run on each node.
    pub(crate) fn tasks(&self) -> Vec<usize> {
        let running = Handle::current().metrics().num_tasks_by_node();
        self.members.iter().map(|member| running.get(member.name.as_str()).copied().unwrap_or(0)).collect()
    }

    /// Waits until every node is ready, at most `limit`. Returns whether they are.
    pub(crate) async fn await_ready(&self, limit: Duration) -> bool {
        until(limit, || self.unready().is_empty()).await
    }

    /// Waits until every node has opened its streams to all others, at most `limit`. Returns whether they have.
    pub(crate) async fn await_links(&self, limit: Duration) -> bool {
        until(limit, || self.apart().is_empty()).await
    }

    /// All nodes in random order, but the owners of `key` first.
    pub(crate) fn nodes_around(&self, key: KeyId, rng: &mut impl Rng) -> Vec<usize> {
        let mut nodes = self.owners().remove(&key).unwrap_or_default();
        nodes.shuffle(rng);
        let mut others: Vec<usize> = (0..self.size()).filter(|node| !nodes.contains(node)).collect();
        others.shuffle(rng);
        nodes.extend(others);
        nodes
    }

    /// Stands for a crowd that is too dear to simulate: each node samples some 600 reads a second of every key, so that the keys
    /// are hot wherever gossip adds up two nodes.
    pub(crate) async fn heat_keys(self: Arc<Self>) {
        loop {
            for node in self.members.iter().filter_map(Member::running) {
                for key in 0..self.keys {
                    node.coordinator().sample_read(&KeyId(key).to_key(), &RequestOptions::default());
                }
            }
            sleep(POLL).await;
        }
    }

    /// Does one step of a fault to a node or the network.
    pub(crate) fn apply(&self, step: Step) {
        let handle = Handle::current();
        let net = NetSim::current();
        let machine = |node: usize| self.members[node].machine;
        match step {
            Step::Kill(node) => {
                handle.kill(machine(node));
                self.members[node].forget();
            }
            Step::Start(node) => handle.restart(machine(node)),
            Step::Pause(node) => handle.pause(machine(node)),
            Step::Resume(node) => handle.resume(machine(node)),
            Step::Cut { from, to } => net.clog_link(machine(from), machine(to)),
            Step::Mend { from, to } => net.unclog_link(machine(from), machine(to)),
            Step::BreakStreams(node) => {
                if let Some(running) = self.members[node].running() {
                    running.break_links();
                }
            }
            Step::Weather(weather) => set_weather(weather),
            Step::Leap(node, by) => {
                let micros = u64::try_from(by.as_micros()).unwrap_or(u64::MAX);
                self.members[node].clock.leapt_us.fetch_add(micros, Ordering::Relaxed);
            }
            Step::SetWall { node, ahead_ms } => {
                self.members[node].clock.set_ms.store(ahead_ms, Ordering::Relaxed);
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
            Step::Write(_) | Step::WriteBriefly(..) | Step::Persist(_) | Step::Read(_) | Step::Burst(_) => {}
            Step::Stop(_) | Step::Wait(_) | Step::AwaitReady(_) | Step::AwaitCrash(_) => {}
            Step::Leave(_) | Step::BeginJoin(_) | Step::Join(_) | Step::Recover(_) => {}
            Step::Replace { .. } | Step::BeginReplace { .. } => {}
            Step::Call { .. } | Step::BeginCall { .. } | Step::AwaitAnswer(_) => {}
        }
    }

    /// Has a node stop in order. Returns whether it has left its memory to its next start.
    pub(crate) async fn stop(&self, node: usize) -> bool {
        let stopping = &self.members[node].stopping;
        let mut in_time = false;
        if self.members[node].running().is_some() {
            stopping.asked.notify_one();
            in_time = timeout(STOP_LIMIT, stopping.done.notified()).await.is_ok();
        }
        // So its process ends, whatever still runs.
        self.apply(Step::Kill(node));
        in_time && stopping.left_all.load(Ordering::Relaxed)
    }

    /// Has a node tell what a recovery would lose, and confirms that.
    pub(crate) async fn recover(&self, node: usize) {
        let Some(coordinator) = self.members[node].running().map(|running| running.coordinator()) else {
            return;
        };
        let Ok(plan) = coordinator.operations().recover(None).await else { return };
        let recovered = coordinator.operations().recover(Some(&plan.confirmation)).await;
        tracing::info!(node, error = ?recovered.err(), "recovery");
    }

    /// Asks the nodes, until one agrees, to begin to make a node a member, perhaps in the place of another.
    pub(crate) async fn begin_join(&self, node: usize, old: Option<usize>) {
        for asked in 0..self.size() {
            if self.order(asked, Some(node), old).await {
                return;
            }
        }
    }

    /// Asks a node to add or remove a member, and returns whether it has begun. The call runs on its machine, because it opens links.
    async fn order(&self, asked: usize, comes: Option<usize>, goes: Option<usize>) -> bool {
        let Some(coordinator) = self.members[asked].running().map(|running| running.coordinator()) else {
            return false;
        };
        let [comes, goes] = [comes, goes].map(|node| node.map(|node| self.members[node].name.clone()));
        let options = RequestOptions { timeout: Some(CHANGE_PATIENCE), ..RequestOptions::default() };
        let Some(machine) = Handle::current().get_node(self.members[asked].machine) else { return false };
        // A paused machine must not act on an order that was given up.
        let (_waiting, mut given_up) = tokio::sync::oneshot::channel::<()>();
        let begun = machine.spawn(async move {
            let members = &coordinator.operations().members;
            let begin = async {
                match (&comes, &goes) {
                    (Some(comes), goes) => members.add(comes, goes.as_ref(), &options).await.map(drop),
                    (None, Some(goes)) => members.remove(goes, false, &options).await.map(drop),
                    (None, None) => Ok(()),
                }
            };
            let begun = tokio::select! {
                biased;
                _ = &mut given_up => return false,
                begun = Box::pin(begin) => begun,
            };
            tracing::debug!(?comes, ?goes, ?begun, "change of members");
            begun.is_ok()
        });
        matches!(timeout(2 * CHANGE_PATIENCE, begun).await, Ok(Ok(true)))
    }

    /// Has one node become a member, another be one no longer, or one take the place of the other, asking one node after the
    /// other until that is done; at most as long as [`CHANGE_LIMIT`].
    pub(crate) async fn change_members(&self, comes: Option<usize>, goes: Option<usize>) {
        let name = |node: usize| &self.members[node].name;
        let changed = async {
            for asked in (0..self.size()).cycle() {
                sleep(POLL).await;
                // Some may not have heard of the last change, and the others all be down.
                let known = self.members.iter().filter_map(Member::running).map(|node| node.info().status());
                let Some(status) = known.max_by_key(|status| status.epoch) else { continue };
                if self.newest_record.fetch_max(status.epoch, Ordering::Relaxed) > status.epoch {
                    continue;
                }
                let is_member = |node: usize| {
                    status.nodes.iter().any(|known| known.info.node_id == *name(node) && known.member)
                };
                let is_done = comes.is_none_or(is_member) && !goes.is_some_and(is_member);
                if status.phase == Phase::New.number() && is_done {
                    return;
                }
                self.order(asked, comes, goes).await;
            }
        };
        if timeout(CHANGE_LIMIT, changed).await.is_err() {
            tracing::info!(?comes, ?goes, "members did not change in time");
        }
    }

    /// The stores of all nodes that are up, judged by the fastest clock.
    pub(crate) fn snapshot(&self, journal: &Journal) -> Snapshot {
        let at = journal.now();
        let fastest = UnixMillis(self.epoch.0 + at.plus(Options::CLOCK_BOUND).0 / 1_000);
        let stores = self.members.iter().enumerate();
        let stores = stores.filter_map(|(node, member)| Some((node, member.running()?.dump())));
        Snapshot { agreed: self.agreed(), ..Snapshot::new(at, fastest, stores, self.owners()) }
    }

    /// What every node that is up, and votes, knows to be agreed of the vnodes it owns. Who has yet to hear of the newest
    /// record votes on nothing: it may take itself for an owner that it is no longer.
    fn agreed(&self) -> BTreeMap<u16, Vec<(usize, Agreed)>> {
        let mut agreed: BTreeMap<u16, Vec<(usize, Agreed)>> = BTreeMap::new();
        let number = |node: &RunningNode| node.local().cluster.view().record().map(|record| record.number());
        let newest = self.members.iter().filter_map(Member::running).filter_map(|node| number(&node)).max();
        for (node, member) in self.members.iter().enumerate() {
            let Some(running) = member.running().filter(|running| number(running) == newest) else {
                continue;
            };
            let local = running.local();
            for vnode in local.cluster.view().my_vnodes() {
                if local.vnodes.trust(vnode) == Trust::Ready {
                    let marks = local.store.watermarks(vnode);
                    let [confirmed, settled] =
                        [marks.confirmed, marks.settled].map(|tag| tag.map_or(0, Tag::to_bits));
                    agreed.entry(vnode.0).or_default().push((node, Agreed { confirmed, settled }));
                }
            }
        }
        agreed
    }

    /// Who owns the keys of the workload, as the node sees it that knows the newest record.
    pub(crate) fn owners(&self) -> BTreeMap<KeyId, Vec<usize>> {
        let first =
            |(key, groups): (KeyId, Vec<Vec<usize>>)| (key, groups.into_iter().next().unwrap_or_default());
        self.newest_view()
            .map_or_else(BTreeMap::new, |view| self.groups(&view).into_iter().map(first).collect())
    }

    /// Who owns any key, in the same way.
    pub(crate) fn owners_of(&self, key: &Key) -> Vec<usize> {
        let Some(view) = self.newest_view() else { return Vec::new() };
        let owners = view.vnode_of(key.as_bytes()).and_then(|vnode| view.owner_sets(vnode).next());
        owners
            .into_iter()
            .flatten()
            .filter_map(|owner| self.number_of(&view.member(*owner).node_id))
            .collect()
    }

    /// The number of the newest record that any node knows, and the owners by it, unless it is `known`.
    pub(crate) fn owners_unless(&self, known: Option<RecordNumber>) -> Option<(RecordNumber, OwnerGroups)> {
        let view = self.newest_view()?;
        let number = view.record()?.number();
        (Some(number) != known).then(|| (number, self.groups(&view)))
    }

    fn newest_view(&self) -> Option<Arc<ClusterView>> {
        let views = self.members.iter().filter_map(Member::running).map(|node| node.local().cluster.view());
        views.max_by_key(|view| view.record().map(|record| record.number()))
    }

    /// The owners of every key of the workload: one group, or two while they change.
    fn groups(&self, view: &ClusterView) -> OwnerGroups {
        let numbers = |group: &[u16]| -> Vec<usize> {
            group.iter().filter_map(|owner| self.number_of(&view.member(*owner).node_id)).collect()
        };
        let groups_of = |key: KeyId| {
            let vnode = view.vnode_of(key.to_key().as_bytes())?;
            Some((key, view.owner_sets(vnode).map(numbers).collect()))
        };
        (0..self.keys).map(KeyId).filter_map(groups_of).collect()
    }

    /// What a node is called where it is to misbehave.
    fn known_as(&self, node: usize, quirk: Quirk) -> String {
        if quirk.is_of_gossip() { ip(node).to_string() } else { self.members[node].name.to_string() }
    }

    fn number_of(&self, name: &NodeId) -> Option<usize> {
        self.members.iter().position(|member| member.name == *name)
    }
}

impl Installation {
    /// With an empty disk.
    pub(crate) fn new(config: NodeConfig, start: StartOptions) -> Self {
        Self { config, start, directory: Arc::default(), joins: false, replaces: None, live: Vec::new() }
    }
}

impl Member {
    /// Makes a machine that starts the node now, and again whenever it is restarted.
    fn create(
        node: usize,
        mut config: NodeConfig,
        mut start: StartOptions,
        options: &Options,
        epoch: UnixMillis,
    ) -> Self {
        let (name, ip) = (config.node_id.clone(), config.listen.grpc.ip());
        // Most nodes have one to four lanes. The others have enough cores for four links to each of ten peers.
        let mut threads = options.stream(&format!("threads of {name}"));
        start.own_threads = if threads.random_ratio(1, 6) { 127 } else { threads.random_range(0..10) };
        if let Some(plan) = options.flash() {
            let rng = options.stream(&format!("disk of {name}"));
            let device = Arc::new(SimulatedDisk::new(plan.disk, name.to_string(), rng));
            start.flash = Some(FlashConfig { device, size: plan.disk.size(), write_rate: None });
            start.memory_policy = MemoryPolicy::named(plan.policy);
            let codec = ["lz4", "zstd"].get(node).filter(|_| plan.compresses);
            config.told.extend(codec.map(|codec| ("compression", (*codec).to_owned())));
        }
        let (running, stopping) = (Slot::default(), Arc::<Stopping>::default());
        let clock = Arc::new(SkewedClock {
            epoch,
            skew: options.skews[node].clone(),
            time: TimeHandle::current(),
            set_ms: AtomicI64::new(0),
            leapt_us: AtomicU64::new(0),
        });
        let memory = Arc::new(AtomicU64::new(config.max_memory));
        let installed = Arc::new(Installation::new(config, start).into());
        let boot = Arc::new(Boot {
            memory: memory.clone(),
            installed: Arc::clone(&installed),
            clock: clock.clone(),
            seed: Seed(options.seed).derive(name.as_str()),
            stopping: stopping.clone(),
            boots: AtomicU64::new(0),
            begins_old: options.old_nodes.contains(&node),
            running: running.clone(),
        });
        let handle = Handle::current();
        let machine = handle.create_node().name(name.as_str()).ip(ip);
        let machine = machine.init(move || boot.clone().run()).build();
        Self { machine: machine.id(), name, clock, running, stopping, memory, installed }
    }

    fn running(&self) -> Option<Arc<RunningNode>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn forget(&self) {
        *self.running.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// What a machine needs to start its node, and what it keeps when the node dies.
struct Boot {
    installed: Arc<parking_lot::Mutex<Installation>>,
    clock: Arc<SkewedClock>,
    seed: Seed,
    stopping: Arc<Stopping>,
    /// The `max_memory` of the next start.
    memory: Arc<AtomicU64>,
    boots: AtomicU64,
    /// It speaks the lowest protocol at its first start, and at every second one from there.
    begins_old: bool,
    running: Slot,
}

impl Boot {
    async fn run(self: Arc<Self>) {
        // A node that starts again draws new randomness, as it would in production.
        let boot = self.boots.fetch_add(1, Ordering::Relaxed);
        let seed = self.seed.derive(&format!("boot {boot}"));
        let Installation { config, start, directory, joins, replaces, live } = self.installed.lock().clone();
        let name = config.node_id.clone();
        if self.begins_old && boot.is_multiple_of(2) {
            hooks::arm(OLD_PROTOCOL, name.as_str(), hooks::Quirk::Percent(100));
        } else {
            hooks::disarm(OLD_PROTOCOL, name.as_str());
        }
        let snapshot = Some(directory.snapshot.clone() as _);
        let env = Env { clock: self.clock.clone(), seed, state: directory, snapshot };
        let ending = match self.start(config, start, env).await {
            Ok(node) => {
                for (name, value) in &live {
                    node.live().set(&[(name, value)]).unwrap_or_else(|error| panic!("{error}"));
                }
                self.serve(Arc::new(node), joins, replaces).await
            }
            Err(error) => Err(error),
        };
        match ending {
            Ok(()) => self.stopping.done.notify_one(),
            Err(error) => {
                tracing::error!(node = %name, %error, "node exits");
                *self.stopping.exit.lock() = Some(error);
            }
        }
        // The machine ends when this returns.
        pending::<()>().await;
    }
}

impl Boot {
    /// Runs a node until it is told to stop or cannot go on, as `shoal serve` does.
    async fn serve(
        &self,
        node: Arc<RunningNode>,
        joins: bool,
        replaces: Option<NodeId>,
    ) -> Result<(), NodeError> {
        *self.running.lock().unwrap_or_else(PoisonError::into_inner) = Some(node.clone());
        let stay = async {
            if joins {
                node.coordinator().operations().members.stay(replaces.as_ref()).await;
            }
            pending().await
        };
        let ending = tokio::select! {
            biased;
            () = self.stopping.asked.notified() => Ok(()),
            error = node.wait_fatal() => Err(error),
            never = Box::pin(stay) => never,
        };
        drop(node);
        self.stop().await;
        ending
    }

    async fn stop(&self) {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(mut running) = running else { return };
        let node = loop {
            match Arc::try_unwrap(running) {
                Ok(node) => break node,
                // Somebody looks at it just now.
                Err(shared) => running = shared,
            }
            sleep(Duration::from_millis(1)).await;
        };
        self.stopping.left_all.store(node.shutdown().await.leave_memory(), Ordering::Relaxed);
    }

    async fn start(
        &self,
        config: NodeConfig,
        start: StartOptions,
        env: Env,
    ) -> Result<RunningNode, NodeError> {
        let sockets = Sockets::bind(&config.listen).await?;
        let config = NodeConfig { max_memory: self.memory.load(Ordering::Relaxed), ..config };
        Node::start_with(start, config, env, sockets).await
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

/// The configuration of a first member on this machine.
pub(crate) fn node_config(node: usize, options: &Options) -> NodeConfig {
    let listen = ListenAddresses {
        resp: address(node, RESP_PORT),
        http: address(node, HTTP_PORT),
        grpc: address(node, GRPC_PORT),
        gossip: address(node, GOSSIP_PORT),
        memcached: None,
    };
    let seeds: Vec<_> = (0..options.nodes).map(|seed| address(seed, GOSSIP_PORT)).collect();
    NodeConfig {
        cluster: "simulation".to_owned(),
        secrets: Secrets::new(["a secret that only the nodes of this run share"]),
        node_id: NodeId::new(&format!("node-{node}")).unwrap_or_else(|_| unreachable!("a plain name")),
        zone: format!("zone-{}", node % options.zones),
        gossip: GossipConfig { interval: options.gossip_interval, ..GossipConfig::local() },
        replicas: options.replicas,
        vnodes: options.vnodes,
        request_timeout: options.request_timeout,
        read_patience: options.read_patience,
        sampled_reads: options.sampled_reads,
        hint_window: options.hint_window,
        forget_after: options.forget_after,
        max_memory: options.memory,
        rebuild_patience: options.rebuild_patience,
        settle_step: options.settle_step,
        ..NodeConfig::local(listen, &seeds)
    }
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

/// Where the node on this machine gossips.
pub(crate) fn gossip_address(node: usize) -> SocketAddr {
    address(node, GOSSIP_PORT)
}

fn address(node: usize, port: u16) -> SocketAddr {
    SocketAddr::new(ip(node), port)
}

fn ip(node: usize) -> IpAddr {
    Ipv4Addr::new(10, 0, 0, 1 + node as u8).into()
}
