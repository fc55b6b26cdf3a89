//! What the tests of this frontend share: frontends over real nodes, and fixed facts for the commands that describe a cluster.

#[cfg(test)]
pub(super) mod client;
#[cfg(test)]
pub(super) mod cluster;
#[cfg(test)]
pub(super) mod foreign;

use super::{
    Backend, RespFrontend,
    plan::{ReplyContext, TranslateReply},
    wire::writer::Protocol,
};
use crate::{Authorizer, Dispatcher, Reply};
use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, ready},
    stream::BoxStream,
};
use shoal_membership::{Addresses, NodeInfo, ring::slot};
use shoal_node_base::{
    admin::{
        ClusterInfo, ClusterStatus, HotKey, NodeAddress, NodeReport, NodeStats, NodeStatus, PeerLink,
        SlotRange, StopRisk, Topology,
    },
    auth::Auth,
    metrics::{FrontendName, Metrics},
    runtime_config::RuntimeConfig,
};
use shoal_node_coordinator::{ExistedReply, GetReply, Outcome, testing::TestNode};
use shoal_proto::types::{Key, NodeId, UnixMillis, Value};
use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
    time::Duration,
};

pub(super) use shoal_node_base::testing::live;
pub(super) use shoal_node_coordinator::testing::outcome;

/// The backend of the RESP frontend of `node`.
pub(super) fn backend_of(node: &TestNode) -> Dispatcher {
    let requests = node.coordinator().metrics().requests.frontend(FrontendName::Resp);
    Dispatcher::new(node.coordinator().clone(), requests).without_elements()
}

pub(super) fn value(text: &str) -> Value {
    Value::new(text.to_owned()).unwrap()
}

/// A value that was read, and when it expires.
pub(super) fn hit(text: &str, expires_at: Option<u64>) -> Reply {
    let outcome = Outcome { expires_at: expires_at.map(UnixMillis), ..outcome() };
    Reply::Value(GetReply { value: Some(value(text)), outcome })
}

pub(super) fn miss() -> Reply {
    Reply::Value(GetReply { value: None, outcome: outcome() })
}

/// Functions cannot be compared, but what they answer can.
impl PartialEq for TranslateReply {
    fn eq(&self, other: &Self) -> bool {
        let context = ReplyContext { now: UnixMillis(0), protocol: Protocol::Resp2 };
        let existed = Reply::Touched(ExistedReply { existed: true, outcome: outcome() });
        let answers = |translate: &Self| {
            [hit("a value", None), miss(), existed.clone()].map(|reply| translate.answer(reply, context))
        };
        answers(self) == answers(other)
    }
}

/// The facts of a cluster of three nodes.
pub(super) struct ThreeNodes;

fn address(port: u16) -> NodeAddress {
    NodeAddress {
        node_id: NodeId::new(&format!("node-{port}")).unwrap(),
        redis_id: format!("{port:040x}"),
        host: "127.0.0.1".into(),
        port,
    }
}

impl ClusterInfo for ThreeNodes {
    fn me(&self) -> NodeAddress {
        address(1)
    }

    fn redis_id(&self, node: &NodeId) -> String {
        let port = node.as_str().trim_start_matches("node-");
        address(port.parse().unwrap()).redis_id
    }

    fn key_slot(&self, key: &[u8]) -> u16 {
        slot(key)
    }

    fn slot_ranges(&self) -> Vec<SlotRange> {
        vec![
            SlotRange { start: 0, end: 8191, owners: vec![address(1), address(2)] },
            SlotRange { start: 8192, end: 16_383, owners: vec![address(2), address(3)] },
        ]
    }

    fn stats(&self) -> NodeStats {
        NodeStats {
            entries: 5,
            bytes: 100,
            max_bytes: 1000,
            hits: 3,
            uptime_ms: 90_000,
            ..NodeStats::default()
        }
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        vec![HotKey { key: Key::new("hot").unwrap(), per_second: 12.34 }]
    }

    fn status(&self) -> ClusterStatus {
        let node = |port| NodeStatus {
            info: NodeInfo {
                node_id: address(port).node_id,
                generation: 1,
                addresses: Addresses::default(),
                zone: String::new(),
                capacity: 100,
                ring: None,
                ready: true,
                live: port != 3,
            },
            member: true,
            live: port != 3,
            owned_vnodes: 1,
        };
        ClusterStatus {
            cluster: "test".into(),
            cluster_id: 1,
            epoch: 7,
            phase: 3,
            vnodes: 2,
            replicas: 2,
            me: address(1).node_id,
            nodes: (1..=3).map(node).collect(),
            namespaces: Vec::new(),
        }
    }

    fn survey(&self) -> BoxFuture<'_, BTreeMap<NodeId, NodeReport>> {
        let report = NodeReport { stats: self.stats(), ..NodeReport::default() };
        ready(BTreeMap::from([(address(1).node_id, report)])).boxed()
    }

    fn topologies(&self) -> BoxStream<'static, Topology> {
        futures::stream::empty().boxed()
    }

    fn links(&self) -> Vec<PeerLink> {
        let link = |port, dialled| PeerLink {
            node: address(port).node_id,
            dialled,
            age: Duration::from_millis(123),
        };
        vec![link(2, true), link(2, false)]
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn stop_risk(&self) -> Option<StopRisk> {
        None
    }

    fn resident_bytes(&self) -> Option<u64> {
        Some(150)
    }

    fn metrics_text(&self) -> String {
        String::new()
    }
}

/// The frontend of a new node that owns all keys.
pub(super) fn frontend() -> Arc<RespFrontend> {
    Arc::new(open_frontend())
}

/// A [`frontend`] whose fields a test can still change.
pub(super) fn open_frontend() -> RespFrontend {
    frontend_of(&TestNode::alone(), Arc::default())
}

/// The frontend of `node`, which asks for the credentials of `auth`.
pub(super) fn frontend_of(node: &TestNode, auth: Arc<Auth>) -> RespFrontend {
    let frontend = frontend_over(Arc::new(backend_of(node)), auth, node.live());
    crate::report_changes(node.coordinator(), frontend.tracker());
    frontend
}

/// A frontend that prepares commands and runs none.
pub(super) fn idle_frontend() -> RespFrontend {
    frontend_over(Arc::new(idle_backend()), Arc::default(), Arc::new(live()))
}

/// Tests that prepare thousands of commands share one node, because building it takes longer than they do.
fn idle_backend() -> Dispatcher {
    static SHARED: LazyLock<Dispatcher> = LazyLock::new(|| backend_of(&TestNode::alone()));
    SHARED.clone()
}

fn frontend_over(backend: Arc<dyn Backend>, auth: Arc<Auth>, live: Arc<RuntimeConfig>) -> RespFrontend {
    let gate = Authorizer::new(auth, Metrics::default().auth_refused.frontend(FrontendName::Resp));
    RespFrontend::new(backend, gate, Arc::new(ThreeNodes), Arc::default(), live)
}
