//! Small clusters and settings for the unit tests of all parts of a node.
//!
//! This module and its namesakes in the crates above are always compiled. Behind a feature, `cargo test` could not share the
//! build of `cargo run`. The command calls none of them, so the linker leaves them out.

use crate::{
    config::{ClientGrants, ListenAddresses, NodeConfig},
    runtime_config::RuntimeConfig,
};
use shoal_membership::{Addresses, Cluster, ClusterView, NodeInfo};
use shoal_proto::types::{Handover, Member, NodeId, OwnerTable, Phase, RingRecord, Settings, WriterId};
use std::{fs, path::Path, sync::Arc, time::Duration};

/// Runs a target of the fuzzer over the inputs that are kept for it in `node/fuzz/seeds/`.
#[track_caller]
pub fn replay(seeds: &str, target: fn(&[u8])) {
    let files: Vec<_> = fs::read_dir(Path::new("../fuzz/seeds").join(seeds))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    assert!(files.len() > 3, "only {} inputs are kept for {seeds}", files.len());
    for file in files {
        target(&fs::read(&file).unwrap());
    }
}

/// Waits until `condition` holds, and fails if that takes a minute.
pub async fn eventually(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waiting).await.expect("the condition never held");
}

/// The name of test node `i`.
pub fn node_id(i: usize) -> NodeId {
    NodeId::new(&format!("n{i}")).unwrap()
}

fn info(i: usize) -> NodeInfo {
    NodeInfo {
        node_id: node_id(i),
        generation: 1,
        addresses: Addresses::default(),
        zone: "z".into(),
        capacity: 100,
        ring: None,
        ready: true,
        live: true,
    }
}

/// `nodes` members n0.. of which n0 is this node; vnode v is owned by v, v+1, .. modulo the members.
pub fn cluster_of(nodes: usize, replicas: usize, vnodes: usize) -> Cluster {
    let cluster = Cluster::new(info(0));
    let members = (0..nodes).map(|i| Member {
        node_id: node_id(i),
        generation_floor: 0,
        writer_id: WriterId::member(i as u16 + 1).unwrap(),
        zone: "z".into(),
        capacity: 100,
        peer_address: String::new(),
        left_behind: false,
    });
    let owners = (0..vnodes).flat_map(|v| (0..replicas).map(move |r| ((v + r) % nodes) as u16)).collect();
    let table = OwnerTable::new(replicas, owners).unwrap();
    let record = RingRecord::new(7, 1, Phase::New, members.collect(), table, Settings::default()).unwrap();
    cluster.observe_nodes((1..nodes).map(info));
    cluster.publish_record(Arc::new(record));
    cluster
}

/// Of three members, whose vnodes are on their way from n2 to a fourth.
pub fn handing_over() -> Arc<ClusterView> {
    let cluster = cluster_of(4, 4, 1);
    let record = (**cluster.view().record().unwrap()).clone();
    let table = |owners: [u16; 3]| OwnerTable::new(3, owners.to_vec()).unwrap();
    let (members, settings) = (record.members().to_vec(), record.settings().clone());
    let record = RingRecord::new(7, 2, Phase::WriteBothReadOld, members, table([0, 1, 2]), settings);
    let record = record.unwrap().with_handover(Handover { began: 2, table: table([0, 1, 3]) });
    cluster.publish_record(Arc::new(record.unwrap()));
    cluster.view()
}

/// The view of [`cluster_of`].
pub fn view_of(nodes: usize, replicas: usize, vnodes: usize) -> Arc<ClusterView> {
    cluster_of(nodes, replicas, vnodes).view()
}

/// The view of [`cluster_of`] once `node` has begun this generation.
pub fn with_generation(
    nodes: usize,
    replicas: usize,
    vnodes: usize,
    node: &str,
    generation: u64,
) -> Arc<ClusterView> {
    let cluster = cluster_of(nodes, replicas, vnodes);
    cluster.observe_generation(&NodeId::new(node).unwrap(), generation);
    cluster.view()
}

/// The settings of a node alone.
pub fn live() -> RuntimeConfig {
    live_with(ClientGrants::default())
}

/// The settings of a node that grants this to its clients.
pub fn live_with(clients: ClientGrants) -> RuntimeConfig {
    RuntimeConfig::new(&NodeConfig { clients, ..config() })
}

/// The configuration of a node alone, which listens nowhere.
pub fn config() -> NodeConfig {
    let nowhere = ([127, 0, 0, 1], 1).into();
    let listen =
        ListenAddresses { resp: nowhere, http: nowhere, grpc: nowhere, gossip: nowhere, memcached: None };
    NodeConfig {
        cluster: "test".into(),
        node_id: node_id(0),
        zone: "a".into(),
        sampled_reads: 1,
        told: vec![("zone", "a".into()), ("log", "info".into())],
        ..NodeConfig::local(listen, &[])
    }
}
