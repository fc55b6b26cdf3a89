//! Chitchat, and the only file that names its types.

use super::{
    message::Start,
    runtime::Host,
    schema::{self, Identity, Pair, SchemaError},
    wire::{SharedFilter, Wire},
};
use crate::{Wish, complaints::Complaints, config::GossipConfig, key_rates::KeyRate, node_info::NodeInfo};
use async_trait::async_trait;
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, ChitchatMessage, Deserializable as _,
    FailureDetectorConfig, NodeState, Serializable as _, spawn_chitchat,
    transport::{Socket, Transport},
};
use parking_lot::Mutex;
use shoal_proto::types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
};
use tokio::sync::watch;
use tracing::{debug, warn};

/// For how many intervals chitchat keeps a dead start. It cannot be told to drop one, so the roster remembers the dead instead.
const KEPT_INTERVALS: u32 = 20;
/// How many times between heartbeats the failure detector keeps of each node.
const SAMPLES: usize = 200;
/// Heartbeats further apart than this many intervals say nothing of a node's rhythm: it was away.
const LONGEST_PAUSE_INTERVALS: u32 = 20;

/// One node's chitchat.
pub(super) struct Agent {
    handle: ChitchatHandle,
    host: Host,
    live: watch::Receiver<BTreeMap<ChitchatId, NodeState>>,
}

/// What the other nodes have published, by their names. It outlasts chitchat's own memory, and only changes are parsed.
#[derive(Default)]
pub(super) struct Descriptions {
    nodes: BTreeMap<Arc<str>, Description>,
    /// What the last observation was made of.
    sighted: Vec<Sighting>,
}

/// A node's name and start, whether it lives, and the version of its keys that chitchat has.
type Sighting = (Arc<str>, Start, bool, Option<u64>);

#[derive(Default)]
struct Description {
    /// The start and version that were last read, so that nothing is complained of twice.
    read: Option<(Start, u64)>,
    /// The last start that described itself in full.
    node: Option<(Start, NodeInfo)>,
    wish: Option<Wish>,
    cluster_port: Option<u16>,
}

/// What chitchat knows at one moment.
#[derive(Debug, Default)]
pub(super) struct Observation {
    /// Every other node, as the start that counts describes it.
    pub(super) nodes: Vec<NodeInfo>,
    /// What the living ones are asked for most.
    pub(super) key_rates: Vec<KeyRate>,
    /// Whom they find slow.
    pub(super) complaints: BTreeMap<NodeId, Complaints>,
    pub(super) wishes: BTreeMap<NodeId, Wish>,
    pub(super) cluster_ports: BTreeMap<NodeId, u16>,
}

/// Who starts to gossip.
#[derive(Clone)]
pub(super) struct Introduction {
    /// The name of the cluster.
    pub(super) cluster: String,
    /// This node.
    pub(super) node: NodeId,
    /// Tells its starts apart.
    pub(super) incarnation: u64,
    /// Where others reach its gossip.
    pub(super) advertise: SocketAddr,
    /// Whom it asks first (`ip:port`).
    pub(super) seeds: Vec<String>,
    /// The rhythm.
    pub(super) timing: GossipConfig,
}

impl Agent {
    /// Starts chitchat on `host` with `wire` as its only way out.
    pub(super) async fn start(
        introduction: Introduction,
        pairs: Vec<Pair>,
        wire: Wire,
        mut host: Host,
    ) -> anyhow::Result<Self> {
        let Introduction { cluster, node, incarnation, advertise, seeds, timing } = introduction;
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(node.as_str(), incarnation, advertise),
            cluster_id: cluster,
            gossip_interval: timing.interval,
            listen_addr: advertise,
            seed_nodes: seeds,
            failure_detector_config: FailureDetectorConfig {
                phi_threshold: timing.phi,
                max_interval: timing.interval * LONGEST_PAUSE_INTERVALS,
                initial_interval: timing.interval,
                dead_node_grace_period: timing.interval * KEPT_INTERVALS,
                sampling_window_size: SAMPLES,
            },
            marked_for_deletion_grace_period: timing.grace,
            catchup_callback: None,
            // Its watcher only wakes the driver, and would copy the state of every node that passes.
            extra_liveness_predicate: Some(Box::new(|_| false)),
        };
        let pairs = pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        let transport = SealedTransport(Mutex::new(Some(wire)));
        let handle = host.launch(spawn_chitchat(config, pairs, &transport)).await?;
        let live = handle.chitchat().lock().await.live_nodes_watcher();
        Ok(Self { handle, host, live })
    }

    /// Waits for a change among the live nodes or what they publish.
    pub(super) async fn changed(&mut self) {
        if self.live.changed().await.is_err() {
            // Chitchat is gone, and whoever waits for its end is told by `terminated`.
            std::future::pending().await
        }
    }

    /// Waits for chitchat's task to end and says why; it should not.
    pub(super) fn terminated(&self) -> impl Future<Output = String> + use<> {
        let end = self.handle.termination_watcher();
        async move { end.await.map_or_else(|error| error.to_string(), |()| "stopped".to_owned()) }
    }

    /// Publishes the pairs that differ from what is published.
    pub(super) async fn publish(&self, pairs: Vec<Pair>) {
        let chitchat = self.handle.chitchat();
        let mut chitchat = chitchat.lock().await;
        self.host.enter(|| {
            let state = chitchat.self_node_state();
            for (key, value) in pairs {
                state.set(key, value);
            }
        });
    }

    /// Introduces this node to whoever is at an address.
    pub(super) fn greet(&self, address: SocketAddr) {
        // Fails only once chitchat has ended, which `terminated` tells.
        let _ = self.handle.gossip(address);
    }

    /// What is known now, of dead nodes and of those too new to be believed alive as well. `None` if nothing has changed.
    pub(super) async fn observe(
        &self,
        filter: &SharedFilter,
        descriptions: &mut Descriptions,
    ) -> Option<Observation> {
        let chitchat = self.handle.chitchat();
        let chitchat = chitchat.lock().await;
        descriptions.observe(&chitchat, filter)
    }

    /// Makes chitchat end by itself, as a bug in it would.
    #[cfg(test)]
    pub(super) fn crash(&self) {
        self.handle.abort();
    }

    /// Stops chitchat and closes its socket. There is no farewell: others notice the silence.
    pub(super) async fn stop(self) {
        if let Err(error) = self.handle.shutdown().await {
            warn!(%error, "gossip had failed before it was stopped");
        }
        self.host.stop().await;
    }
}

impl Descriptions {
    fn observe(&mut self, chitchat: &Chitchat, filter: &SharedFilter) -> Option<Observation> {
        let id = |name: &Arc<str>, start: Start| ChitchatId::new(name.clone(), start.number, start.address);
        let detected: BTreeSet<_> = chitchat.live_nodes().collect();
        let shown =
            filter.with(|it, now| it.roster.review(|name, start| detected.contains(&id(name, start)), now));
        let sighted = Vec::from_iter(shown.into_iter().map(|(name, start, is_live)| {
            let version = chitchat.node_state(&id(&name, start)).map(NodeState::max_version);
            (name, start, is_live, version)
        }));
        if std::mem::replace(&mut self.sighted, sighted) == self.sighted {
            return None;
        }
        let (mut before, mut seen) = (std::mem::take(&mut self.nodes), Observation::default());
        for (name, start, is_live, _) in self.sighted.iter().cloned() {
            let state = chitchat.node_state(&id(&name, start));
            let description = before.remove(&name).unwrap_or_default();
            let description = self.nodes.entry(name).or_insert(description);
            state.inspect(|state| description.update(start, state));
            let Some((described, node)) = &description.node else { continue };
            let node = NodeInfo { live: is_live && *described == start, ..node.clone() };
            seen.wishes.extend(description.wish.clone().map(|wish| (node.node_id.clone(), wish)));
            seen.cluster_ports.extend(description.cluster_port.map(|port| (node.node_id.clone(), port)));
            if let Some(state) = state.filter(|_| node.live) {
                let complaints = state.get(schema::SLOW).map(schema::parse_slow);
                seen.complaints.extend(complaints.map(|it| (node.node_id.clone(), it)));
                seen.key_rates.extend(state.get(schema::HOT).into_iter().flat_map(schema::parse_hot));
            }
            seen.nodes.push(node);
        }
        Some(seen)
    }
}

impl Description {
    fn update(&mut self, start: Start, state: &NodeState) {
        // Chitchat learns a start that it had dropped from its first version on.
        if self.read.is_some_and(|(read, version)| read == start && version >= state.max_version()) {
            return;
        }
        self.read = Some((start, state.max_version()));
        if let Some(node) = read(state.chitchat_id(), state) {
            self.node = Some((start, node));
            self.wish = state.get(schema::WISH).and_then(schema::parse_wish);
            self.cluster_port = state.get(schema::CLUSTER_PORT).and_then(|port| port.parse().ok());
        }
    }
}

fn read(id: &ChitchatId, state: &NodeState) -> Option<NodeInfo> {
    let node_id = NodeId::new(&id.node_id)
        .inspect_err(
            |error| warn!(%error, address = %id.gossip_advertise_addr, "gossip of a node is ignored"),
        )
        .ok()?;
    let who = Identity { node_id, gossip: id.gossip_advertise_addr.to_string() };
    match schema::parse(who, |key| state.get(key)) {
        Ok(node) => Some(node),
        // A node is heard of before its keys arrive.
        Err(error @ SchemaError::Missing(_)) => {
            debug!(node = ?id, %error, "gossip of a node is incomplete");
            None
        }
        Err(error) => {
            warn!(node = ?id, %error, "gossip of a node is ignored");
            None
        }
    }
}

/// Hands chitchat the one socket that is ready for it.
struct SealedTransport(Mutex<Option<Wire>>);

#[async_trait]
impl Transport for SealedTransport {
    async fn open(&self, _listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let socket = self.0.lock().take().ok_or_else(|| anyhow::anyhow!("the socket is already in use"))?;
        Ok(Box::new(socket))
    }
}

#[async_trait]
impl Socket for Wire {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        Wire::send(self, to, &message.serialize_to_vec()).await;
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let (sender, payload) = self.receive().await?;
            match ChitchatMessage::deserialize(&mut &payload[..]) {
                Ok(message) => return Ok((sender, message)),
                Err(error) => self.undecodable(sender, &error),
            }
        }
    }
}
