//! Small clusters and plain answers for unit tests.

use crate::{
    config::{ClientGrants, ListenAddresses, NodeConfig},
    coordinator::{Hints, Outcome},
    replica::{Leases, LocalReplica, VnodeStates, ledger::RingLedger},
    runtime_config::RuntimeConfig,
    store::{EvictionPolicy, Store, StoreConfig},
};
use shoal_membership::{
    Addresses, Cluster, ClusterTime, ClusterView, HybridClock, NodeInfo,
    cluster_time::Judgement,
    env::{ManualClock, MemoryState},
};
use shoal_peer::message::{Doubt, DoubtPage, KeyPattern, TagRange};
use shoal_proto::types::{
    Cause, Consistency, Entry, Handover, Key, Member, NodeId, NodeState, OwnerTable, Phase, RingRecord,
    Settings, Trust, UnixMillis, Value, Vnode, WriterId,
};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;

/// Waits until `condition` holds, and fails if that takes a minute.
pub(crate) async fn eventually(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), waiting).await.expect("the condition never held");
}

/// Of an answer at ONE that nothing is to be said of.
pub(crate) fn outcome() -> Outcome {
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

pub(crate) fn node_id(i: usize) -> NodeId {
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
pub(crate) fn cluster_of(nodes: usize, replicas: usize, vnodes: usize) -> Cluster {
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
pub(crate) fn handing_over() -> Arc<ClusterView> {
    let cluster = cluster_of(4, 4, 1);
    let record = (**cluster.view().record().unwrap()).clone();
    let table = |owners: [u16; 3]| OwnerTable::new(3, owners.to_vec()).unwrap();
    let (members, settings) = (record.members().to_vec(), record.settings().clone());
    let record = RingRecord::new(7, 2, Phase::WriteBothReadOld, members, table([0, 1, 2]), settings);
    let record = record.unwrap().with_handover(Handover { began: 2, table: table([0, 1, 3]) });
    cluster.publish_record(Arc::new(record.unwrap()));
    cluster.view()
}

pub(crate) fn view_of(nodes: usize, replicas: usize, vnodes: usize) -> Arc<ClusterView> {
    cluster_of(nodes, replicas, vnodes).view()
}

pub(crate) fn with_generation(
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

/// The copies of one of three owners of the only vnode. It is rebuilt, and its clock stands still.
pub(crate) fn replica(max_bytes: u64, now: UnixMillis) -> LocalReplica {
    let (cluster, vnodes) = (Arc::new(cluster_of(3, 3, 1)), Arc::new(VnodeStates::new(1)));
    let (state, file) = (NodeState::new(node_id(0), 1), Arc::new(MemoryState::default()));
    let ring = RingLedger::new(state, file, cluster.clone(), Arc::default(), Vec::new(), 1, vnodes.clone());
    let time = ClusterTime::new(Arc::new(ManualClock::new(now)));
    time.follow(Judgement::Found(time.supposed_ahead_us()));
    vnodes.raise(Vnode(0), Trust::Ready);
    let (policy, marker_life) = (EvictionPolicy::default(), Duration::from_secs(60));
    let store =
        Store::new(StoreConfig { max_bytes, policy, vnodes: 1, seed: 1, marker_life, marker_share: 0.1 });
    LocalReplica {
        cluster,
        store: Arc::new(store),
        vnodes,
        clock: Arc::default(),
        time: Arc::new(time),
        ring: Arc::new(ring.unwrap()),
        hints: Arc::new(Hints::new(0, 0, Duration::ZERO, Arc::default())),
        swept: watch::Sender::new(0),
        agreeing: Default::default(),
        promises: Default::default(),
        leases: Leases::new(Arc::new(live())),
        reporter: Default::default(),
    }
}

/// Stores a value in this copy alone, under a tag from a minute ago.
pub(crate) fn put_value(local: &LocalReplica, name: &str) -> (Key, Vnode) {
    let (view, key, now) = (local.cluster.view(), Key::new(name.to_owned()).unwrap(), local.now());
    let tag = HybridClock::default().tick(UnixMillis(now.0 - 60_000), WriterId::client(0)).unwrap();
    let (vnode, value) = (view.vnode_of(key.as_bytes()).unwrap(), Value::new("v").unwrap());
    local.write(&view, vnode, &key, Entry::live(tag, 0, None, value), Cause::User, now).unwrap();
    (key, vnode)
}

/// The doubt that a listing of `glob` in all vnodes leaves for `owner`.
pub(crate) fn doubt_about(keeper: &LocalReplica, owner: &NodeId, glob: &'static str) -> DoubtPage {
    let tags =
        TagRange { above: None, through: keeper.clock.tick(keeper.now(), WriterId::client(0)).unwrap() };
    let vnodes = keeper.cluster.view().my_vnodes().into_iter().map(|vnode| (vnode, tags)).collect();
    Doubt { owner: owner.clone(), keys: Some(KeyPattern { keyspace: 0, glob: glob.into() }), vnodes }.into()
}

/// The settings of a node alone.
pub(crate) fn live() -> RuntimeConfig {
    live_with(ClientGrants::default())
}

/// The settings of a node that grants this to its clients.
pub(crate) fn live_with(clients: ClientGrants) -> RuntimeConfig {
    RuntimeConfig::new(&NodeConfig { clients, ..config() })
}

/// The configuration of a node alone, which listens nowhere.
pub(crate) fn config() -> NodeConfig {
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
