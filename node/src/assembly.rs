//! Builds a node from its modules. The only file that knows them all; it owns the order of starting and stopping.

use crate::{
    admin::ClusterInfo,
    anti_entropy::AntiEntropy,
    auth::Auth,
    config::{NodeConfig, OnLoss},
    coordinator::{Coordinator, CoordinatorConfig, Hints},
    frontend::{
        Authorizer, Door,
        grpc::GrpcDoor,
        resp::{RespCounters, RespDoor, Tracker},
    },
    info::{NodeFacts, Parts},
    limits,
    listen::{BindError, DoorParts, Security, Services, Sockets},
    metrics::{Connections, DoorName, Metrics},
    mutant,
    rebuild::{Rebuild, RebuildConfig},
    replica::{
        InboundLinks, LocalReplica, Peers, PeersConfig, ReplicaService, Replicas, Reporter, VnodeStates,
        handshake::Identity,
    },
    ring::{
        AbsencePatience, Absences, Handovers, LearnError, RingAgent, RingEditor, RingLedger, RingSettings,
    },
    runtime_config::RuntimeConfig,
    snapshot::{self, Resumed},
    store::{Listener, Store, StoreConfig},
    timekeeper::Timekeeper,
};
use futures::future::join_all;
use parking_lot::Mutex;
use rand::Rng as _;
use shoal_membership::{
    Cluster, ClusterTime, Env, HybridClock, NodeInfo, StateError,
    env::SnapshotFile,
    gossip::{Gossip, GossipError, GossipEvent, GossipSettings},
    hooks::sometimes,
};
use shoal_proto::types::{Entry, Key, NodeId, NodeState, Vnode};
use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;

/// How long requests in progress have to be answered when the node stops.
const DRAIN: Duration = Duration::from_secs(5);
/// How long the workers then have to end before they are dropped.
const STOP: Duration = Duration::from_secs(2);
/// How often expired entries are reclaimed, and after how many of them whoever else waits for the thread has its turn.
const EXPIRE_EVERY: Duration = Duration::from_millis(100);
const EXPIRE_STEPS: usize = 128;

/// A node cannot start, or cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// Its state file is unreadable.
    #[error(transparent)]
    State(#[from] StateError),
    /// The state file is another node's.
    #[error(
        "the state file belongs to node {found}, this node is {expected}: give each node its own state directory"
    )]
    OtherNode {
        /// Whose it is.
        found: NodeId,
        /// Who this is.
        expected: NodeId,
    },
    /// The record in the state file does not fit.
    #[error(transparent)]
    Ring(#[from] LearnError),
    /// A door cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The advertised gossip address is no address.
    #[error("advertised gossip address '{0}' is not of the form ip:port")]
    GossipAddress(String),
    /// Gossip cannot start.
    #[error(transparent)]
    Gossip(#[from] GossipError),
    /// Another process runs under this node's id.
    #[error("duplicate node id {node}: another process runs as start {incarnation} at {address}")]
    DuplicateNodeId {
        /// The id.
        node: NodeId,
        /// The other's start.
        incarnation: u64,
        /// Where it gossips.
        address: SocketAddr,
    },
    /// Gossip ended by itself.
    #[error("gossip ended: {0}")]
    GossipEnded(String),
}

/// The server as a library call.
pub struct Node;

/// What a node may be told besides its configuration.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StartOptions {
    /// How many first members the seeds stand for. Without it a name that is one seed of several stands for one, and a name alone
    /// for as many as DNS has told of for a while.
    pub first_members: Option<usize>,
}

impl StartOptions {
    /// With so many first members.
    #[must_use]
    pub fn first_members(self, first_members: Option<usize>) -> Self {
        Self { first_members, ..self }
    }
}

/// A node at work. Dropped, it stops at once; [`RunningNode::shutdown`] stops it in order.
pub struct RunningNode {
    auth: Arc<Auth>,
    info: Arc<NodeFacts>,
    live: Arc<RuntimeConfig>,
    cluster: Arc<Cluster>,
    local: Arc<LocalReplica>,
    peers: Arc<Peers>,
    coordinator: Arc<Coordinator>,
    hints: Arc<Hints>,
    gossip: Option<Gossip>,
    /// Closes the doors.
    closing: CancellationToken,
    doors: Vec<JoinHandle<()>>,
    /// Ends everything else, and the doors with it.
    shutdown: CancellationToken,
    workers: Vec<JoinHandle<()>>,
    leave_on_stop: Duration,
    snapshot: Option<Arc<dyn SnapshotFile>>,
}

/// A node that has stopped, and what it held.
pub struct StoppedNode {
    local: Arc<LocalReplica>,
    snapshot: Option<Arc<dyn SnapshotFile>>,
    /// Nothing of it runs any more.
    is_still: bool,
}

impl Node {
    /// Starts a node on bound sockets. It serves at once; it is ready when [`ClusterInfo::is_ready`] says so.
    ///
    /// # Errors
    /// When its state, its configuration or its sockets do not allow it.
    pub async fn start(config: NodeConfig, env: Env, sockets: Sockets) -> Result<RunningNode, NodeError> {
        Self::start_with(StartOptions::default(), config, env, sockets).await
    }

    /// The same with options.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_with(
        options: StartOptions,
        config: NodeConfig,
        env: Env,
        sockets: Sockets,
    ) -> Result<RunningNode, NodeError> {
        let start = next_start(&config, &env)?;
        let store_config = StoreConfig {
            max_bytes: config.max_memory,
            policy: config.eviction_policy,
            vnodes: config.vnodes,
            seed: env.seed.derive("store index").0,
            marker_life: limits::MARKER_LIFE,
            marker_share: limits::MARKER_SHARE,
        };
        let (state, store, resumed) =
            take_back(start, &env, || Store::with_bucket(store_config, config.settle_step))?;
        let shutdown = CancellationToken::new();
        let closing = shutdown.child_token();
        let metrics = Arc::new(Metrics::default());
        let auth = Arc::new(Auth::new(config.credentials.clone()));
        let identity = Identity {
            cluster: config.cluster.clone(),
            secrets: config.secrets.clone(),
            node_id: config.node_id.clone(),
            generation: state.generation,
        };

        let live = Arc::new(RuntimeConfig::new(&config));
        let cluster = Arc::new(Cluster::new(describe(&config, &state)));
        let clock = Arc::<HybridClock>::default();
        let vnodes = Arc::new(VnodeStates::new(config.vnodes));
        let incarnation = state.incarnation;
        let mut wall_ahead_us = 0;
        if let Some(resumed) = &resumed {
            resumed.restore(&vnodes, &clock);
            wall_ahead_us = resumed.wall_ahead_us();
        }
        let ledger = Arc::new(RingLedger::new(
            state,
            env.state.clone(),
            cluster.clone(),
            clock.clone(),
            config.seeds.clone(),
            config.vnodes,
            vnodes.clone(),
        )?);
        let store = Arc::new(store);
        let hints = Arc::new(Hints::new(
            limits::HINT_BYTES_PER_TARGET,
            hint_bytes(&config),
            config.hint_window,
            metrics.clone(),
        ));
        let local = Arc::new(LocalReplica {
            cluster: cluster.clone(),
            store: store.clone(),
            vnodes,
            clock,
            time: Arc::new(ClusterTime::resumed(env.clock.clone(), wall_ahead_us)),
            ring: ledger.clone(),
            swept: watch::Sender::new(0),
            agreeing: Mutex::default(),
            promises: Mutex::default(),
            reporter: OnceLock::new(),
            hints: hints.clone(),
        });
        resumed.iter().for_each(|resumed| resumed.restore_promises(&local));
        let peers = Arc::new(Peers::new(
            PeersConfig { identity: identity.clone(), tls: config.tls.clone() },
            cluster.clone(),
            env.clone(),
            shutdown.clone(),
        ));
        let replicas = Replicas { local: local.clone(), peers: peers.clone() };
        let editor = RingEditor::new(ledger.clone(), cluster.clone(), peers.clone(), env.rng("ring edits"));
        let editor = Arc::new(editor);
        let coordinator = Arc::new(Coordinator::new(
            cluster.clone(),
            replicas.clone(),
            editor.clone(),
            hints.clone(),
            metrics.clone(),
            CoordinatorConfig {
                live: live.clone(),
                read_patience: config.read_patience,
                replicas: config.replicas,
                sampled_reads: config.sampled_reads,
            },
        ));
        let timekeeper =
            Arc::new(Timekeeper::new(cluster.clone(), replicas.clone(), metrics.clone(), patience(&config)));
        let inbound = Arc::<InboundLinks>::default();
        let resp_counters = Arc::new(RespCounters::default());
        let [http_connections, grpc_connections, memcached_connections] =
            [(); 3].map(|()| Arc::<Connections>::default());

        // Gossip first: if it cannot start, no door has been opened.
        let gossip = Gossip::start(gossip_settings(&config, incarnation)?, cluster.clone(), &env).await?;
        let info = Arc::new(NodeFacts::new(Parts {
            cluster_name: config.cluster.clone(),
            cluster: cluster.clone(),
            local: local.clone(),
            peers: peers.clone(),
            inbound: inbound.clone(),
            hints: hints.clone(),
            timekeeper: timekeeper.clone(),
            metrics: metrics.clone(),
            resp: resp_counters.clone(),
            http: http_connections.clone(),
            grpc: grpc_connections.clone(),
            memcached: memcached_connections.clone(),
            gossip: gossip.counters(),
            tls: config.tls.clone(),
        }));
        let reporter: Weak<dyn Reporter> = Arc::<NodeFacts>::downgrade(&info);
        let _ = local.reporter.set(reporter);

        let settings = RingSettings { replicas: config.replicas, vnodes: config.vnodes };
        let agent = RingAgent::new(ledger, cluster.clone(), peers.clone(), settings, env.rng("ring"))
            .knowing(gossip.seeds(), options.first_members);
        let patience =
            AbsencePatience { forget_after: config.forget_after, remove_after: config.dead_node_grace };
        let absences = Absences::new(editor.clone(), cluster.clone(), local.clone(), patience);
        let handovers = Handovers::new(editor, cluster.clone(), replicas.clone(), config.rebuild_patience);
        let rebuild_config = RebuildConfig { patience: config.rebuild_patience, on_loss: config.on_loss };
        let rebuild = Rebuild::new(cluster.clone(), replicas.clone(), metrics.clone(), rebuild_config);
        let settle = AntiEntropy::new(
            cluster.clone(),
            replicas.clone(),
            live.clone(),
            metrics.clone(),
            config.settle_step,
            env.rng("rounds"),
        );
        let mut workers = vec![
            tokio::spawn(peers.clone().follow()),
            tokio::spawn(agent.run(shutdown.clone())),
            tokio::spawn(timekeeper.clone().run(shutdown.clone())),
            tokio::spawn(rebuild.run(shutdown.clone())),
            tokio::spawn(handovers.run(shutdown.clone())),
            tokio::spawn(absences.run(shutdown.clone())),
            tokio::spawn(settle.run(shutdown.clone())),
            tokio::spawn(hints.clone().replay(replicas, cluster.clone(), shutdown.clone())),
            tokio::spawn(coordinator.clone().follow_up(shutdown.clone())),
            tokio::spawn(coordinator.clone().send_gathered_each(shutdown.clone())),
            tokio::spawn(expire(local.clone(), shutdown.clone())),
            tokio::spawn(resize(local.clone(), live.clone(), shutdown.clone())),
            tokio::spawn(local.clone().sweep(shutdown.clone())),
            tokio::spawn(info.clone().watch(shutdown.clone())),
        ];
        let rng = env.rng("handshakes");
        let replica =
            ReplicaService::new(identity, local.clone(), inbound, peers.clone(), rng, closing.clone())
                .with_leader(coordinator.leader());
        let door = |name| Door::new(coordinator.clone(), metrics.requests.door(name));
        let gate = |name| Authorizer::new(auth.clone(), metrics.auth_refused.door(name));
        let grpc = GrpcDoor::new(door(DoorName::Grpc), gate(DoorName::Grpc), info.clone(), closing.clone());
        let backend = Arc::new(door(DoorName::Resp));
        let resp = RespDoor::new(backend, gate(DoorName::Resp), info.clone(), resp_counters, live.clone());
        let rest = |name, connections| DoorParts { door: door(name), gate: gate(name), connections };
        let (rest, memcached) =
            (rest(DoorName::Rest, http_connections), rest(DoorName::Memcached, memcached_connections));
        let resp = Arc::new(resp);
        local.store.listen(Arc::new(Changes(resp.tracker())));
        workers.push(tokio::spawn(resp.clone().sweep(shutdown.clone().cancelled_owned())));
        workers.push(tokio::spawn(resp.clone().follow_owners(shutdown.clone().cancelled_owned())));
        workers.push(tokio::spawn(resp.clone().follow_swaps(shutdown.clone().cancelled_owned())));
        let services =
            Services { replica, grpc, grpc_connections, resp, rest, memcached, info: info.clone() };
        let security = Security { tls: config.tls.clone(), metrics: metrics.clone() };
        let doors = sockets.open(services, &security, &closing);
        let gossip = Some(gossip);
        Ok(RunningNode {
            auth,
            info,
            live,
            cluster,
            local,
            peers,
            coordinator,
            hints,
            gossip,
            closing,
            doors,
            shutdown,
            workers,
            leave_on_stop: config.leave_on_stop,
            snapshot: env.snapshot,
        })
    }
}

impl RunningNode {
    /// Facts about the node and its cluster.
    #[must_use]
    pub fn info(&self) -> Arc<dyn ClusterInfo> {
        self.info.clone()
    }

    /// The settings that can change while the node runs.
    #[must_use]
    pub fn live(&self) -> Arc<RuntimeConfig> {
        self.live.clone()
    }

    /// The credentials that clients are asked for, to be replaced when they change.
    #[must_use]
    pub fn auth(&self) -> Arc<Auth> {
        self.auth.clone()
    }

    /// The node's coordinator, for callers in the same process.
    #[must_use]
    pub fn coordinator(&self) -> Arc<Coordinator> {
        self.coordinator.clone()
    }

    /// The node's own copy, for callers in the same process.
    #[must_use]
    pub fn local(&self) -> Arc<LocalReplica> {
        self.local.clone()
    }

    /// Everything the node holds, as of now, in no particular order.
    #[must_use]
    pub fn dump(&self) -> Vec<(Key, Entry)> {
        let vnodes = self.cluster.view().record().map_or(0, |record| record.table().vnodes());
        let now = self.local.now();
        let mut entries = Vec::new();
        for vnode in (0..vnodes).map(Vnode) {
            let mut after = None;
            loop {
                let (page, next) = self.local.store.scan(vnode, after, usize::MAX, now);
                entries.extend(page);
                match next {
                    Some(hash) => after = Some(hash),
                    None => break,
                }
            }
        }
        entries
    }

    /// Drops every stream to a peer; each is opened again.
    pub fn break_links(&self) {
        self.peers.break_streams();
    }

    /// Waits for something after which the node must not go on.
    pub async fn wait_fatal(&self) -> NodeError {
        let Some(gossip) = &self.gossip else { return NodeError::GossipEnded("stopped".into()) };
        let mut events = gossip.events();
        let event = match events.wait_for(Option::is_some).await {
            Ok(event) => event.clone(),
            Err(_) => None,
        };
        match event {
            Some(GossipEvent::DuplicateNodeId { incarnation, gossip }) => {
                NodeError::DuplicateNodeId { node: self.cluster.me().node_id, incarnation, address: gossip }
            }
            Some(GossipEvent::Terminated(why)) => NodeError::GossipEnded(why),
            None => NodeError::GossipEnded("its driver is gone".into()),
        }
    }

    /// Leaves the ring, if it was told to do so before it stops. Requests go on meanwhile.
    pub async fn leave(&self) {
        if self.leave_on_stop.is_zero() || self.cluster.view().my_index().is_none() {
            return;
        }
        match self.coordinator.leave(self.leave_on_stop).await {
            Ok(()) => tracing::info!("this node has left, others hold what it held"),
            Err(error) => tracing::warn!(%error, "this node stops without having left"),
        }
    }

    /// Stops: doors close, requests in progress are answered, hints are handed over, workers end, gossip falls silent.
    pub async fn shutdown(mut self) -> StoppedNode {
        self.closing.cancel();
        let doors = std::mem::take(&mut self.doors);
        let answered = tokio::time::timeout(DRAIN, join_all(doors)).await.is_ok();
        if !answered {
            tracing::warn!("some requests were not answered in time");
        }
        self.coordinator.send_gathered();
        let replicas = Replicas { local: self.local.clone(), peers: self.peers.clone() };
        self.hints.hand_over(&replicas, &self.cluster, limits::HINT_FAREWELL).await;
        // Not before: requests in progress and hints need the links to their owners.
        self.shutdown.cancel();
        let workers = std::mem::take(&mut self.workers);
        let ended = tokio::time::timeout(STOP, join_all(workers)).await.is_ok();
        if !ended {
            tracing::warn!("some workers did not stop in time");
        }
        if let Some(gossip) = self.gossip.take() {
            gossip.shutdown().await;
        }
        StoppedNode {
            local: self.local.clone(),
            snapshot: self.snapshot.clone(),
            is_still: answered && ended,
        }
    }
}

impl StoppedNode {
    /// Leaves what the node held to its next start, if there is a place for it. Takes as long as writing all of it does.
    /// Returns whether the next start has all of it.
    pub fn leave_memory(self) -> bool {
        if self.local.cluster.view().my_index().is_none() {
            // It held nothing.
            return true;
        }
        let Some(file) = self.snapshot.filter(|_| self.is_still && self.local.time.is_trusted()) else {
            return false;
        };
        let left = snapshot::save(&self.local, &*file)
            .map_err(|error| error.to_string())
            .and_then(|checksum| self.local.ring.leave_snapshot(checksum).map_err(|error| error.to_string()));
        match &left {
            Ok(()) => tracing::info!("what this node held is kept for its next start"),
            Err(error) => {
                tracing::warn!(error, "what this node held cannot be kept for its next start");
                // Half of it would only take room. If it cannot go either, it is known to be of no use.
                let _ = file.remove();
            }
        }
        left.is_ok()
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

/// A start that has been counted.
struct Start {
    state: NodeState,
    /// The checksum of the memory that the last one has left, and its generation.
    left: Option<(u64, u64)>,
}

/// Counts this start of the node, durably, before anyone hears of it, and before anything is made of what the last one has
/// left: that is good for one start.
fn next_start(config: &NodeConfig, env: &Env) -> Result<Start, NodeError> {
    let node_id = config.node_id.clone();
    // Salted: a node that lost its state file must not take a generation it had before, under which its empty memory would
    // be believed.
    let new = || NodeState::new(node_id.clone(), env.rng("generation").next_u64());
    let mut state = env.state.load()?.unwrap_or_else(new);
    if state.node_id != node_id {
        return Err(NodeError::OtherNode { found: state.node_id, expected: node_id });
    }
    let left = state.snapshot.map(|checksum| (checksum, state.generation));
    if !mutant::active("resume_again") {
        state.snapshot = None;
    }
    state.incarnation = state.next_generation();
    if state.record.is_none() || !mutant::active("keep_generation") {
        state.generation = state.incarnation;
    }
    env.state.save(&state)?;
    Ok(Start { state, left })
}

/// Takes up the memory that the last start has left, and its generation with it; otherwise the node begins with an empty one.
fn take_back(
    Start { mut state, left }: Start,
    env: &Env,
    new_store: impl Fn() -> Store,
) -> Result<(NodeState, Store, Option<Resumed>), NodeError> {
    let store = new_store();
    let (Some((checksum, generation)), Some(file)) = (left, &env.snapshot) else {
        return Ok((state, store, None));
    };
    if let Some(record) = &state.record {
        store.share_seed(record.settings().hash_seed);
    }
    let loaded = snapshot::load(&**file, checksum, &*env.clock, &store);
    if !mutant::active("resume_again")
        && let Err(error) = file.remove()
    {
        tracing::warn!(%error, "the snapshot of the last start is still there");
    }
    match loaded {
        Ok(resumed) => {
            state.generation = generation;
            env.state.save(&state)?;
            tracing::info!(
                entries = resumed.entries,
                stopped_at_ms = resumed.at().0,
                "took back what this node held"
            );
            sometimes("memory taken back");
            Ok((state, store, Some(resumed)))
        }
        Err(error) => {
            tracing::warn!(%error, "the snapshot of the last start is refused: this node begins empty");
            Ok((state, new_store(), None))
        }
    }
}

fn describe(config: &NodeConfig, state: &NodeState) -> NodeInfo {
    NodeInfo {
        node_id: config.node_id.clone(),
        generation: state.generation,
        addresses: config.advertise.clone(),
        zone: config.zone.clone(),
        capacity: config.capacity,
        ring: None,
        ready: false,
        live: true,
    }
}

fn gossip_settings(config: &NodeConfig, incarnation: u64) -> Result<GossipSettings, NodeError> {
    let advertise = &config.advertise.gossip;
    Ok(GossipSettings {
        cluster: config.cluster.clone(),
        incarnation,
        secrets: config.secrets.clone(),
        listen: config.listen.gossip,
        advertise: advertise.parse().map_err(|_| NodeError::GossipAddress(advertise.clone()))?,
        seeds: config.seeds.clone(),
        timing: config.gossip.clone(),
    })
}

/// What all hints together may take.
fn hint_bytes(config: &NodeConfig) -> usize {
    usize::try_from(config.max_memory / limits::HINT_MEMORY_DIVISOR).unwrap_or(usize::MAX)
}

/// How long a node that is cut off waits before it goes on with what there is.
fn patience(config: &NodeConfig) -> Option<Duration> {
    (config.on_loss == OnLoss::Reset).then_some(config.rebuild_patience)
}

async fn expire(local: Arc<LocalReplica>, shutdown: CancellationToken) {
    // By a wall clock that is ahead the store would get there first, and then wait for the cluster's time to come after.
    tokio::select! {
        biased;
        () = shutdown.cancelled() => return,
        () = local.time.wait_trusted() => {}
    }
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(EXPIRE_EVERY) => {}
        }
        if mutant::active("serve_expired") {
            continue;
        }
        // However many expire at once, all are reclaimed now, and nobody waits for more than a few of them.
        while local.store.expire(local.now(), EXPIRE_STEPS) == EXPIRE_STEPS && !shutdown.is_cancelled() {
            tokio::task::yield_now().await;
        }
    }
}

/// Passes on what the store tells of changes to the clients of the RESP door.
struct Changes(Arc<Tracker>);

impl Listener for Changes {
    fn listens(&self) -> bool {
        self.0.listens()
    }

    fn changed(&self, hash: u64, key: &[u8]) {
        self.0.changed(hash, key);
    }
}

/// Lets the store follow its limit.
async fn resize(local: Arc<LocalReplica>, live: Arc<RuntimeConfig>, shutdown: CancellationToken) {
    let mut changes = live.changes();
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            // The sender lives as long as `live`.
            _ = changes.changed() => local.store.set_max_bytes(live.max_memory()),
        }
    }
}
