//! Fake nodes that tell of each other.

use crate::fake_node::{FakeNode, LONG, Mood, tag};
use shoal_client::{Client, ClientConfig};
use shoal_proto::wire::kv::v1 as kv;
use shoal_proto::wire::kv::v1::operation::Op;
use tokio::time::Instant;

pub(crate) struct FakeCluster {
    pub(crate) nodes: [FakeNode; 3],
}

impl FakeCluster {
    /// Three nodes of cluster 7. All own every key, in their order.
    pub(crate) async fn start() -> Self {
        let cluster = Self { nodes: FakeNode::start().await };
        cluster.tell(&cluster.topology(1, &[0, 1, 2]));
        cluster
    }

    /// A cluster of node 0 alone. Thousands of calls hold up the test's thread, and the client would move the late ones to another node.
    pub(crate) async fn start_alone() -> Self {
        let cluster = Self::start().await;
        let mut told = cluster.topology(1, &[0]);
        told.nodes.truncate(1);
        cluster.tell(&told);
        cluster
    }

    /// A cluster of node 0 alone, which grants so many leases at once.
    pub(crate) async fn start_with_leases(source_loads: usize) -> Self {
        let cluster = Self::start_alone().await;
        cluster.nodes[0].change(|seen| seen.source_loads = source_loads);
        cluster
    }

    /// A ring of one vnode with these owners.
    pub(crate) fn topology(&self, epoch: u64, owners: &[u32]) -> kv::TopologyResponse {
        let node = |(i, node): (usize, &FakeNode)| kv::TopologyNode {
            node_id: format!("node-{i}"),
            zone: format!("zone-{i}"),
            grpc_address: node.address.clone(),
            live: true,
            ready: true,
            member: true,
            capacity: 100,
        };
        kv::TopologyResponse {
            cluster_id: 7,
            epoch,
            phase: 3,
            replicas: owners.len() as u32,
            nodes: self.nodes.iter().enumerate().map(node).collect(),
            owners: owners.to_vec(),
            node_id: "node-0".into(),
            clock_ms: 1_700_000_000_000,
            digest: epoch,
        }
    }

    /// All nodes say so.
    pub(crate) fn tell(&self, told: &kv::TopologyResponse) {
        self.nodes.iter().for_each(|node| node.tell(told.clone()));
    }

    pub(crate) fn feel(&self, mood: Mood) {
        self.nodes.iter().for_each(|node| node.feel(mood));
    }

    /// A client that was given the address of node `i` alone, and has a stream to each owner that runs.
    pub(crate) async fn connect_to(&self, i: usize, config: ClientConfig) -> Client {
        let client = Client::connect(std::slice::from_ref(&self.nodes[i].address), config).await.unwrap();
        self.open_streams(&client, &self.nodes[i]).await;
        client
    }

    /// Makes the client dial each owner: the `contact` names it as the only living node, and the client asks it for its status.
    /// Tests count the calls of each node, and on a busy machine a call that waits for a dial moves on to the next.
    async fn open_streams(&self, client: &Client, contact: &FakeNode) {
        let told = contact.told().unwrap();
        let follow = async |told: kv::TopologyResponse| {
            let digest = told.digest;
            contact.tell(told);
            eventually("the client follows", || client.topology().current.unwrap().digest == digest).await;
        };
        for owner in told.owners.iter().map(|owner| &told.nodes[*owner as usize].grpc_address) {
            let is_member = |node: &FakeNode| node.told().unwrap().cluster_id == told.cluster_id;
            if !self.nodes.iter().any(|node| node.address == *owner && !node.is_stopped() && is_member(node))
            {
                continue;
            }
            let mut alone = told.clone();
            alone.nodes.iter_mut().for_each(|other| other.live = other.grpc_address == *owner);
            alone.digest = client.topology().current.unwrap().digest + 1;
            follow(alone).await;
            assert_eq!(client.status().await.unwrap().node_id.as_str(), owner);
        }
        follow(told).await;
    }

    pub(crate) async fn connect(&self) -> Client {
        self.connect_to(0, config()).await
    }

    /// How many operations each node was sent.
    pub(crate) fn calls(&self) -> [usize; 3] {
        std::array::from_fn(|i| self.ops(i).len())
    }

    /// All operations node `i` was sent.
    pub(crate) fn ops(&self, i: usize) -> Vec<Op> {
        self.nodes[i].seen(|seen| seen.messages.concat())
    }

    /// The tags of all operations node `i` was sent.
    pub(crate) fn tags(&self, i: usize) -> Vec<u64> {
        self.ops(i).iter().map(tag).collect()
    }
}

pub(crate) fn config() -> ClientConfig {
    // Tests count calls, so a busy machine must not make a node late.
    ClientConfig { timeout: LONG, hedge_after: Some(LONG), seed: Some(1), ..ClientConfig::default() }
}

/// Waits for a condition.
pub(crate) async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + LONG;
    while !holds() {
        assert!(Instant::now() < deadline, "not within {LONG:?}: {what}");
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
}
