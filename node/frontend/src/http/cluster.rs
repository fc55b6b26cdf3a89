//! The whole cluster as one JSON document: what the page shows.

use super::{
    percent,
    route::{Form, ResponseSpec, Route, Served},
};
use axum::{
    body::Bytes,
    extract::State,
    http::{HeaderName, HeaderValue, Method, header},
};
use futures::future::join4;
use schemars::JsonSchema;
use serde::Serialize;
use shoal_node_base::{
    admin::{ClusterInfo, ClusterStatus, HotKey, HotSpot, NodeReport, NodeStatus, RegionStatus, TierStats},
    auth::Scope,
    diagnosis::{Diagnosis, traffic::Moment},
    limits,
};
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, sync::Arc};

static CLUSTER: Route = Route {
    method: Method::GET,
    path: "/cluster.json",
    name: "cluster",
    summary: "The cluster as this node sees it: what the page shows",
    scope: Some(Scope::Read),
    parameters: &[],
    body: &[],
    answers: &[ResponseSpec {
        status: 200,
        about: "All nodes, and what those say that answer.",
        forms: &[Form::json::<Document>()],
        headers: &[],
    }],
    problems: &[],
};

pub(super) fn routes(info: Arc<dyn ClusterInfo>) -> Vec<Served> {
    vec![CLUSTER.by(cluster, info)]
}

/// Everybody who asks at about the same time shares one survey: see [`ClusterInfo::survey`].
async fn cluster(State(info): State<Arc<dyn ClusterInfo>>) -> ([(HeaderName, HeaderValue); 2], Bytes) {
    let (mut reports, tiers, diagnosis, history) =
        join4(info.survey_with_gateways(), info.tiers(), info.diagnosis(), info.history()).await;
    let regions = info.regions().into_iter().map(Region::from).collect();
    let databases = info.single_slot_databases().await.into_iter().map(|it| Database {
        database: it.database.number(),
        slot: it.slot,
        owners: it.owners.iter().map(ToString::to_string).collect(),
        keys: it.keys,
    });
    let document = Document {
        diagnosis,
        history,
        keys_without_quorum_ratio: info.keys_without_quorum(),
        read_repairs: info.read_repairs(),
        members_slow: info.slow_members().iter().map(ToString::to_string).collect(),
        change: info.change_progress().await.map(|it| Change {
            vnodes: it.vnodes,
            vnodes_done: it.vnodes_done,
            left_ms: it.left.map(|left| left.as_millis() as u64),
        }),
        regions,
        single_slot_databases: databases.collect(),
        hits_at_risk: TierStats::hits_at_risk(&tiers),
        tiers: tiers.into_iter().filter(|(_, stats)| stats.is_used()).map(Tiers::from).collect(),
        ..Document::new(info.status(), info.hot_spots(&reports), &mut reports)
    };
    let headers = [
        (header::CONTENT_TYPE, HeaderValue::from_static("application/json")),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-store")),
    ];
    // Names, numbers and text always serialize.
    (headers, Bytes::from(serde_json::to_vec(&document).unwrap_or_default()))
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Cluster")]
struct Document {
    cluster: String,
    cluster_id: String,
    epoch: u64,
    phase: u32,
    vnodes: u32,
    replicas: u32,
    answered_by: String,
    /// The `verdict`, its `summary`, and the `causes`, each with its `kind`, `nodes`, `problem` and `remedy`.
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>")]
    diagnosis: Option<Diagnosis>,
    /// The last five minutes of all nodes that answer, oldest first: `at_unix_ms`, `requests_per_second`, `errors_per_second`,
    /// `p50_us` and `p99_us`.
    #[schemars(with = "Vec<serde_json::Map<String, serde_json::Value>>")]
    history: Vec<Moment>,
    nodes: Vec<Node>,
    /// The members that are dead, or out of the answering node's reach.
    members_down: Vec<String>,
    /// The members that answer so late that requests avoid them.
    members_slow: Vec<String>,
    /// The share of the keys, from 0 to 1, of which no majority of the owners is up and ready.
    keys_without_quorum_ratio: f64,
    /// Reads through the answering node that have updated an owner before they answered.
    read_repairs: u64,
    /// Absent unless the members are changing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<Change>,
    /// The keys that copies serve.
    hot_spots: Vec<Spot>,
    /// The other regions as the answering node sees them; absent without any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    regions: Vec<Region>,
    /// Absent without any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    single_slot_databases: Vec<Database>,
    /// The nodes that have flash or compressed values; absent without any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    tiers: Vec<Tiers>,
    /// By node, the share of recent hits that its loss would turn into misses. Absent until the cluster evicts.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    hits_at_risk: BTreeMap<String, f64>,
}

#[derive(Serialize, JsonSchema)]
struct Change {
    /// The copies of vnodes that new owners have to take over.
    vnodes: u32,
    vnodes_done: u32,
    /// At the pace so far; `None` before the first is done.
    left_ms: Option<u64>,
}

/// Counts are since the node's start.
#[derive(Serialize, JsonSchema)]
struct Tiers {
    node_id: String,
    memory_hits: u64,
    flash_hits: u64,
    flash_bytes: u64,
    /// 0 without flash.
    flash_size: u64,
    flash_written_bytes_per_second: u64,
    /// The mean; `None` before the first read.
    flash_read_us: Option<u64>,
    flash_errors: u64,
    /// `None` without compressed values.
    compression_ratio: Option<f64>,
}

impl From<(NodeId, TierStats)> for Tiers {
    fn from((node, stats): (NodeId, TierStats)) -> Self {
        Self {
            node_id: node.to_string(),
            memory_hits: stats.memory_hits,
            flash_hits: stats.flash_hits,
            flash_bytes: stats.flash_bytes,
            flash_size: stats.flash_size,
            flash_written_bytes_per_second: stats.flash_write_rate,
            flash_read_us: stats.flash_read_time().map(|time| time.as_micros() as u64),
            flash_errors: stats.flash_read_errors + stats.flash_write_errors,
            compression_ratio: stats.compression_ratio(),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Database {
    database: u8,
    slot: u16,
    /// The living ones first. The first leads.
    owners: Vec<String>,
    /// `None` if the leader does not answer.
    keys: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct Region {
    name: String,
    /// Why the link is down; `None` while it is up.
    problem: Option<String>,
    /// From the last copy's write to its acknowledgement there.
    lag_ms: Option<u64>,
    /// The node has all of the region's changes that are older than this.
    behind_ms: Option<u64>,
    backlog_bytes: u64,
    gaps: u64,
}

#[derive(Serialize, JsonSchema)]
struct Node {
    node_id: String,
    generation: u64,
    state: &'static str,
    zone: String,
    role: &'static str,
    capacity: u32,
    owned_vnodes: u32,
    /// What it would own if vnodes went by capacity alone.
    fair_vnodes: f64,
    resp: String,
    http: String,
    grpc: String,
    gossip: String,
    /// `None` when it did not answer.
    report: Option<Report>,
}

#[derive(Serialize, JsonSchema)]
struct Report {
    requests: u64,
    requests_per_second: f64,
    entries: u64,
    bytes: u64,
    max_bytes: u64,
    hits: u64,
    misses: u64,
    evictions: u64,
    expirations: u64,
    vnodes_owned: u32,
    vnodes_ready: u32,
    hints: u64,
    hint_bytes: u64,
    uptime_ms: u64,
    /// How far its wall clock is ahead of the cluster's time; `None` until it knows that.
    wall_ahead_ms: Option<i64>,
    /// How long ago that was up to which its vnodes are settled, of the one that lags most; 0 if it owns none.
    settled_lag_ms: u64,
    hot_keys: Vec<Hot>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "HotKey")]
struct Hot {
    /// Percent-encoded, and no longer than it is shown.
    key: String,
    key_bytes: usize,
    per_second: f64,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "HotSpot")]
struct Spot {
    /// Its rate includes the reads that clients answer themselves.
    #[serde(flatten)]
    hot: Hot,
    age_ms: u64,
    /// Reads that a copy answers.
    saved_per_second: u64,
}

impl From<HotSpot> for Spot {
    fn from(HotSpot { key, age, reads_per_second, saved_per_second }: HotSpot) -> Self {
        let hot = HotKey { key, per_second: reads_per_second as f64 }.into();
        Self { hot, age_ms: age.as_millis() as u64, saved_per_second }
    }
}

impl Document {
    fn new(
        status: ClusterStatus,
        hot_spots: Vec<HotSpot>,
        reports: &mut BTreeMap<NodeId, NodeReport>,
    ) -> Self {
        let members = status.nodes.iter().filter(|node| node.member);
        let capacities: f64 = members.map(|node| f64::from(node.info.capacity)).sum();
        let places = f64::from(status.vnodes) * f64::from(status.replicas);
        let fair = |node: &NodeStatus| {
            let share = places * f64::from(node.info.capacity) / capacities;
            // No node owns a vnode twice.
            if node.member && capacities > 0.0 { share.min(status.vnodes.into()) } else { 0.0 }
        };
        let nodes = status.nodes.iter().map(|node| {
            let report = reports.remove(&node.info.node_id).map(Report::from);
            Node::new(node, fair(node), report)
        });
        let down = status.nodes.iter().filter(|node| node.member && !node.live);
        Self {
            diagnosis: None,
            history: Vec::new(),
            nodes: nodes.collect(),
            members_down: down.map(|node| node.info.node_id.to_string()).collect(),
            members_slow: Vec::new(),
            keys_without_quorum_ratio: 0.0,
            read_repairs: 0,
            change: None,
            regions: Vec::new(),
            single_slot_databases: Vec::new(),
            tiers: Vec::new(),
            hits_at_risk: BTreeMap::new(),
            hot_spots: hot_spots.into_iter().map(Spot::from).collect(),
            cluster: status.cluster,
            cluster_id: format!("{:016x}", status.cluster_id),
            epoch: status.epoch,
            phase: status.phase,
            vnodes: status.vnodes,
            replicas: status.replicas,
            answered_by: status.me.to_string(),
        }
    }
}

impl Node {
    fn new(node: &NodeStatus, fair_vnodes: f64, report: Option<Report>) -> Self {
        let info = &node.info;
        Self {
            node_id: info.node_id.to_string(),
            generation: info.generation,
            state: match (node.live, info.ready) {
                (false, _) => "down",
                (true, false) => "rebuilding",
                (true, true) => "up",
            },
            zone: info.zone.clone(),
            role: if node.member { "member" } else { "gateway" },
            capacity: info.capacity,
            owned_vnodes: node.owned_vnodes,
            fair_vnodes,
            resp: info.addresses.resp.clone(),
            http: info.addresses.http.clone(),
            grpc: info.addresses.grpc.clone(),
            gossip: info.addresses.gossip.clone(),
            report,
        }
    }
}

impl From<RegionStatus> for Region {
    fn from(RegionStatus { name, problem, lag, behind, backlog_bytes, gaps }: RegionStatus) -> Self {
        let [lag_ms, behind_ms] = [lag, behind].map(|time| Some(time?.as_millis() as u64));
        Self { name, problem, lag_ms, behind_ms, backlog_bytes, gaps }
    }
}

impl From<NodeReport> for Report {
    fn from(report: NodeReport) -> Self {
        let stats = report.stats;
        Self {
            requests: stats.requests,
            requests_per_second: report.requests_per_second,
            entries: stats.entries,
            bytes: stats.bytes,
            max_bytes: stats.max_bytes,
            hits: stats.hits,
            misses: stats.misses,
            evictions: stats.evictions,
            expirations: stats.expirations,
            vnodes_owned: stats.vnodes_owned,
            vnodes_ready: stats.vnodes_ready,
            hints: stats.hints,
            hint_bytes: stats.hint_bytes,
            uptime_ms: stats.uptime_ms,
            wall_ahead_ms: stats.wall_ahead_ms,
            settled_lag_ms: stats.settled_lag_ms,
            hot_keys: report.hot_keys.into_iter().map(Hot::from).collect(),
        }
    }
}

impl From<HotKey> for Hot {
    fn from(hot: HotKey) -> Self {
        let key = hot.key.as_bytes();
        let shown = &key[..key.len().min(limits::HOT_KEY_SHOWN_BYTES)];
        Self { key: percent::encode(shown), key_bytes: key.len(), per_second: hot.per_second }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{route::router, testing::*},
        *,
    };

    #[tokio::test]
    async fn nodes_that_do_not_answer_are_shown_without_a_report() {
        let answer = ask(router(routes(info(true))), "GET", "/cluster.json").await;
        assert_eq!((answer.status, answer.header("content-type")), (200, "application/json"));
        let document: serde_json::Value = serde_json::from_str(&answer.body).unwrap();
        let [me, other] = document["nodes"].as_array().unwrap().as_slice() else { panic!("{document}") };
        assert_eq!((&document["answered_by"], &me["state"]), (&me["node_id"], &"up".into()));
        assert_eq!((&me["fair_vnodes"], &me["report"]["requests_per_second"]), (&2.0.into(), &2.5.into()));
        assert_eq!((&other["state"], &other["fair_vnodes"]), (&"down".into(), &6.0.into()));
        assert!(other["report"].is_null());
        let hot = &me["report"]["hot_keys"];
        assert_eq!((&hot[0]["key"], &hot[0]["key_bytes"]), (&"a%2F%FF".into(), &3.into()));
        assert_eq!((hot[1]["key"].as_str().unwrap().len(), &hot[1]["key_bytes"]), (256, &300.into()));
    }
}
