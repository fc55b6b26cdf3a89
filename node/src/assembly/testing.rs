//! Nodes for unit tests: the real parts, without gossip or frontends. They are given their ring, and their clock stands still.

use super::{StartOptions, core::Core, frontends::Changes};
use crate::{
    config::NodeConfig,
    coordinator::Coordinator,
    frontend::{Dispatcher, resp::Tracker},
    limits,
    metrics::FrontendName,
    replica::{Peers, ReplicaService},
    runtime_config::RuntimeConfig,
    test_support::{config, eventually, node_id},
};
use shoal_membership::{
    Env, NodeInfo, Seed,
    cluster_time::Judgement,
    env::{ManualClock, MemoryState},
};
use shoal_proto::types::{
    Member, NodeId, OwnerTable, Phase, RingRecord, Settings, Trust, UnixMillis, WriterId,
};
use std::sync::Arc;
use tokio_util::sync::DropGuard;

/// What the clocks of all test nodes read.
pub(crate) const NOW: UnixMillis = UnixMillis(1_700_000_000_123);
pub(crate) const VNODES: u16 = 64;

/// A node without a socket. Dropping it stops its workers.
pub(crate) struct TestNode {
    core: Core,
    env: Env,
    _stops: DropGuard,
}

impl TestNode {
    /// Builds a node that has no ring yet. Its peers will dial `address`.
    pub(crate) fn new(number: usize, address: &str) -> Self {
        let mut config = NodeConfig {
            node_id: node_id(number),
            vnodes: VNODES,
            max_memory: 1 << 30,
            // No request gives up or asks another owner because a test has paused one.
            request_timeout: limits::REQUEST_TIMEOUT,
            read_patience: limits::REQUEST_TIMEOUT,
            sampled_reads: 0,
            ..config()
        };
        config.advertise.grpc = address.into();
        let (clock, state) = (Arc::new(ManualClock::new(NOW)), Arc::new(MemoryState::default()));
        let env = Env { clock, seed: Seed(number as u64), state, snapshot: None };
        let core = Core::new(&config, &StartOptions::default(), &env).unwrap();
        Self { _stops: core.shutdown.clone().drop_guard(), core, env }
    }

    /// Builds a node that is the sole owner of all keys. It needs no runtime.
    pub(crate) fn alone() -> Self {
        let node = Self::new(0, "");
        node.own_all_keys();
        node
    }

    /// Starts `count` nodes on loopback sockets, and waits for their links. The first `owners` of them own all keys.
    #[cfg(test)]
    pub(crate) async fn cluster(count: usize, owners: u16) -> Vec<Self> {
        let (mut nodes, mut listeners) = (Vec::new(), Vec::new());
        for number in 0..count {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            nodes.push(Self::new(number, &listener.local_addr().unwrap().to_string()));
            listeners.push(listener);
        }
        let table = OwnerTable::new(owners.into(), (0..VNODES).flat_map(|_| 0..owners).collect());
        Self::form_cluster(&nodes, table.unwrap());
        for (node, listener) in nodes.iter().zip(listeners) {
            let service = node.start();
            tokio::spawn(async move {
                while let Ok((socket, _)) = listener.accept().await {
                    socket.set_nodelay(true).unwrap();
                    tokio::spawn(service.clone().serve_frames(socket));
                }
            });
        }
        // Each peer has a stream for small operations, and one for large values.
        eventually(|| nodes.iter().all(|node| node.peers().links().len() == 2 * (count - 1))).await;
        nodes
    }

    /// Makes it a cluster of one.
    pub(crate) fn own_all_keys(&self) {
        Self::form_cluster(std::slice::from_ref(self), OwnerTable::new(1, vec![0; VNODES.into()]).unwrap());
    }

    /// Makes `nodes` ready members that know each other and the time. `table` names them by their places.
    pub(crate) fn form_cluster(nodes: &[Self], table: OwnerTable) {
        let infos = Vec::from_iter(nodes.iter().map(|node| node.core.cluster.me()));
        let members = infos.iter().zip(1..).map(|(info, writer)| Member {
            node_id: info.node_id.clone(),
            generation_floor: 0,
            writer_id: WriterId::member(writer).unwrap(),
            zone: info.zone.clone(),
            capacity: info.capacity,
            peer_address: info.addresses.grpc.clone(),
            left_behind: false,
        });
        let record =
            RingRecord::new(7, 1, Phase::New, members.collect(), table, Settings::default()).unwrap();
        for node in nodes {
            let local = &node.core.replicas.local;
            local.ring.learn(record.clone()).unwrap();
            local.time.follow(Judgement::Found(local.time.supposed_ahead_us()));
            for vnode in local.cluster.view().held_vnodes() {
                local.vnodes.raise(vnode, Trust::Ready);
            }
            local.cluster.set_ready(true);
        }
        let ready = Vec::from_iter(nodes.iter().map(|node| node.core.cluster.me()));
        nodes.iter().for_each(|node| node.core.cluster.observe_nodes(ready.clone()));
    }

    /// Starts the workers that dial its peers, replicate its writes and drop flushed keys.
    /// Returns the service that answers its peers.
    pub(crate) fn start(&self) -> ReplicaService {
        let Core { identity, replicas, coordinator, shutdown, .. } = &self.core;
        let (local, peers) = (replicas.local.clone(), replicas.peers.clone());
        tokio::spawn(peers.clone().follow());
        tokio::spawn(coordinator.clone().send_gathered_each(shutdown.clone()));
        tokio::spawn(local.clone().sweep(shutdown.clone()));
        let rng = self.env.rng("handshakes");
        ReplicaService::new(identity.clone(), local, Arc::default(), peers, rng, shutdown.clone())
            .with_leader(coordinator.leader())
            .with_bus(coordinator.bus.clone())
            .with_coordinator(coordinator.clone())
    }

    /// Reports the changes of its store to `tracker`.
    pub(crate) fn report_changes(&self, tracker: Arc<Tracker>) {
        self.core.replicas.local.store.listen(Arc::new(Changes(tracker, self.core.coordinator.bus.clone())));
    }

    /// Cuts its links to `peer`, and has it take that for dead, as gossip would.
    pub(crate) fn unplug(&self, peer: &NodeId) {
        let (cluster, view) = (&self.core.cluster, self.core.cluster.view());
        cluster.observe_nodes(
            view.nodes().values().map(|it| NodeInfo { live: it.node_id != *peer, ..it.clone() }),
        );
        cluster.unplug([peer.clone()].into());
        self.peers().break_streams_to(|other| other == peer);
    }

    /// The backend of its RESP frontend.
    pub(crate) fn backend(&self) -> Dispatcher {
        let requests = self.core.metrics.requests.frontend(FrontendName::Resp);
        Dispatcher::new(self.core.coordinator.clone(), requests).without_elements()
    }

    pub(crate) fn id(&self) -> &NodeId {
        &self.core.identity.node_id
    }

    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.core.coordinator
    }

    #[cfg(test)]
    pub(crate) fn replicas(&self) -> &crate::replica::Replicas {
        &self.core.replicas
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.core.replicas.peers
    }

    pub(crate) fn live(&self) -> Arc<RuntimeConfig> {
        self.core.live.clone()
    }
}
