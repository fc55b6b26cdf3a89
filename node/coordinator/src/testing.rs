//! Nodes for unit tests: a [`TestReplica`] with its coordinator.

use crate::{
    Coordinator, CoordinatorConfig, Hints, Outcome,
    failover::roster::{Reach, Roster, Target},
};
use rand::{SeedableRng as _, rngs::StdRng};
use shoal_membership::Seed;
use shoal_node_base::{auth::Auth, limits, metrics::Metrics, testing::node_id};
use shoal_node_replica::{
    ReplicaService,
    ring::RingEditor,
    testing::{TestReplica, config_of},
};
use shoal_proto::types::{Consistency, Database, OwnerTable};
use std::{borrow::Borrow, ops::Deref, sync::Arc};

/// A node without a socket, gossip or frontends. Dropping it stops its workers.
pub struct TestNode {
    replica: TestReplica,
    coordinator: Arc<Coordinator>,
}

impl TestNode {
    /// Builds a node that has no ring yet. Its peers will dial `address`.
    pub fn new(number: usize, address: &str) -> Self {
        let (config, metrics) = (config_of(number, address), Arc::<Metrics>::default());
        let bytes = (config.max_memory / limits::HINT_MEMORY_DIVISOR) as usize;
        let hints =
            Arc::new(Hints::new(limits::HINT_BYTES_PER_TARGET, bytes, config.hint_window, metrics.clone()));
        let replica = TestReplica::with_hints(&config, Seed(number as u64), hints.clone());
        let (replicas, rng) = (replica.replicas().clone(), StdRng::seed_from_u64(number as u64));
        let cluster = replicas.local.cluster.clone();
        let editor = Arc::new(RingEditor::new(
            replicas.local.ring.clone(),
            cluster.clone(),
            replicas.peers.clone(),
            rng,
        ));
        let config = CoordinatorConfig {
            live: replica.live(),
            read_patience: config.read_patience,
            replicas: config.replicas,
            sampled_reads: config.sampled_reads,
        };
        let coordinator = Arc::new(Coordinator::new(cluster, replicas, editor, hints, metrics, config));
        coordinator.enforce_quotas(Auth::default().quotas.clone());
        Self { replica, coordinator }
    }

    /// Builds a node that is the sole owner of all keys. It needs no runtime.
    pub fn alone() -> Self {
        let node = Self::new(0, "");
        node.own_all_keys();
        node
    }

    /// Starts `count` nodes on loopback sockets, and waits for their links. The first `owners` of them own all keys.
    #[cfg(not(madsim))]
    pub async fn cluster(count: usize, owners: u16) -> Vec<Self> {
        shoal_node_replica::testing::linked(count, owners, Self::new, Self::start).await
    }

    /// See [`TestReplica::form_cluster`].
    pub fn form_cluster(nodes: &[Self], table: OwnerTable) {
        TestReplica::form_cluster(nodes, table);
    }

    /// Starts the workers of its replica, and the one that replicates its writes. Returns the service that answers its peers.
    pub fn start(&self) -> ReplicaService {
        let (service, coordinator) = (self.replica.start(), &self.coordinator);
        tokio::spawn(coordinator.clone().send_gathered_each(self.shutdown()));
        service
            .with_leader(coordinator.leader())
            .with_bus(coordinator.bus.clone())
            .with_coordinator(coordinator.clone())
    }

    /// Its coordinator.
    pub fn coordinator(&self) -> &Arc<Coordinator> {
        &self.coordinator
    }
}

impl Deref for TestNode {
    type Target = TestReplica;

    fn deref(&self) -> &TestReplica {
        &self.replica
    }
}

impl Borrow<TestReplica> for TestNode {
    fn borrow(&self) -> &TestReplica {
        &self.replica
    }
}

/// Of an answer at ONE that nothing is to be said of.
pub fn outcome() -> Outcome {
    Outcome {
        revision: None,
        tag: None,
        expires_at: None,
        ttl: None,
        reached: Consistency::One,
        asked: 1,
        answered: 1,
        superseded_by: None,
        repaired: false,
        hinted: false,
        degraded: false,
        unknown: false,
        session_unknown: false,
    }
}

impl Roster {
    /// Of three members, of which these take clients. Database 1 has a single slot, and the owners n2, n1 and n0.
    pub fn of(numbers: &[usize]) -> Self {
        let target = |number: &usize| Target {
            node: node_id(*number),
            resp: format!("10.0.0.{number}:7379"),
            standalone: format!("10.0.0.{number}:27379"),
            sentinel: format!("10.0.0.{number}:26379"),
        };
        Self {
            targets: numbers.iter().map(target).collect(),
            owners: [(Database::new(1).unwrap(), [2, 1, 0].map(node_id).into())].into(),
            reach: Reach { reached: numbers.len(), members: 3 },
        }
    }
}
