use crate::{
    database, diagnosis,
    key_commands::Target,
    namespace, output,
    regions::{self, Region},
    remote::Remote,
    settings::ByteSize,
    tiers::{self, Tiers},
    workers::{self, Worker},
};
use clap::Args;
use serde::Serialize;
use shoal_client::{LocalStatus, NodeReport, NodeStatus, Phase, TierStats};
use shoal_membership::cluster_time::DISAGREEMENT;
use shoal_node::diagnosis::{Diagnosis, names};
use std::{collections::BTreeMap, process::ExitCode, time::Duration};

/// `shoal status`.
#[derive(Debug, Args)]
pub(crate) struct Status {
    #[command(flatten)]
    target: Target,
    /// List the node's background workers instead of the cluster
    #[arg(long)]
    workers: bool,
    /// Exit with 1 if keys have no quorum
    #[arg(long)]
    check: bool,
}

#[derive(Serialize)]
struct Cluster<'a> {
    cluster: &'a str,
    cluster_id: String,
    epoch: u64,
    phase: u32,
    vnodes: u32,
    replicas: u32,
    answered_by: &'a str,
    diagnosis: Option<Diagnosis>,
    nodes: Vec<Node<'a>>,
    /// The members that are dead, or out of the answering node's reach.
    members_down: Vec<&'a str>,
    /// The members that answer so late that requests avoid them.
    members_slow: Vec<String>,
    /// The share of the keys, from 0 to 1, of which no majority of the owners is ready and can be reached.
    keys_without_quorum_ratio: f64,
    /// Absent unless the members are changing.
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<crate::members::Progress>,
    local: LocalReport,
    namespaces: Vec<namespace::ValueInfo>,
    /// What the answering node waits for, or what is wrong with its place in the cluster. Absent if nothing is.
    #[serde(skip_serializing_if = "Option::is_none")]
    notice: Option<String>,
    /// Those of the answering node.
    workers: Vec<Worker>,
    /// The other regions as it sees them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    regions: Vec<Region>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    single_slot_databases: Vec<database::Described>,
    /// The nodes that have flash or compressed values.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tiers: Vec<Tiers>,
    /// By node, the share of recent hits that its loss would turn into misses. Absent until the cluster evicts.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    hits_at_risk: BTreeMap<String, f64>,
}

#[derive(Serialize)]
struct Node<'a> {
    node_id: &'a str,
    generation: u64,
    state: &'static str,
    zone: &'a str,
    role: &'static str,
    owned_vnodes: u32,
    resp: &'a str,
    http: &'a str,
    grpc: &'a str,
    gossip: &'a str,
    /// Absent when the node did not tell in time.
    report: Option<Report>,
}

/// What a node says of itself.
#[derive(Serialize)]
struct Report {
    requests_per_second: f64,
    requests: u64,
    hits: u64,
    misses: u64,
    hit_ratio: Option<f64>,
    entries: u64,
    markers: u64,
    bytes: u64,
    max_bytes: u64,
    evictions: u64,
    expirations: u64,
    vnodes_owned: u32,
    vnodes_ready: u32,
    hints: u64,
    hint_bytes: u64,
    connections: u64,
    uptime_ms: u64,
    /// Absent until the node knows the cluster's time.
    wall_ahead_ms: Option<i64>,
    settled_lag_ms: u64,
}

/// The answering node's own share.
#[derive(Serialize)]
struct LocalReport {
    entries: u64,
    bytes: u64,
    max_bytes: u64,
    hits: u64,
    misses: u64,
    hit_ratio: Option<f64>,
    vnodes_owned: u32,
    vnodes_ready: u32,
    hints: u64,
    hint_bytes: u64,
}

impl Status {
    pub(crate) async fn run(self) -> anyhow::Result<ExitCode> {
        let remote = Remote::connect(&self.target, None).await?;
        let (status, activity) = remote.status_and_activity().await?;
        let single_slot_databases = database::list(&remote).await?;
        let client = remote.client();
        let (tiers, settings) = (client.tiers().await?, crate::level::all_settings(client).await?);
        let keys_without_quorum_ratio = diagnosis::keys_without_quorum(client, &activity).await?;
        let workers = activity.workers.into_iter().map(Worker::from).collect();
        let regions = activity.regions.into_iter().map(Region::from).collect();
        let cluster = Cluster {
            diagnosis: Some(diagnosis::fetch(client).await?),
            keys_without_quorum_ratio,
            change: client.change_progress().await?.map(Into::into),
            notice: activity.notice,
            members_slow: activity.slow_members,
            workers,
            regions,
            single_slot_databases,
            hits_at_risk: TierStats::hits_at_risk(&tiers),
            tiers: tiers::describe(tiers),
            namespaces: namespace::describe(&status.namespaces, settings),
            ..Cluster::from(&status)
        };
        if self.target.json {
            output::json(&cluster)?
        } else if self.workers {
            workers::print(&cluster.workers)?
        } else {
            cluster.print()?
        }
        let lacks_quorum = cluster.epoch == 0 || cluster.keys_without_quorum_ratio > 0.0;
        Ok(u8::from(self.check && lacks_quorum).into())
    }
}

impl<'a> From<&'a shoal_client::Status> for Cluster<'a> {
    fn from(status: &'a shoal_client::Status) -> Self {
        let down = status.nodes.iter().filter(|node| node.member && !node.live);
        Self {
            cluster: &status.cluster,
            cluster_id: format!("{:016x}", status.cluster_id),
            epoch: status.epoch,
            phase: status.phase.number(),
            vnodes: status.vnodes,
            replicas: status.replicas,
            answered_by: status.node_id.as_str(),
            nodes: status.nodes.iter().map(Node::from).collect(),
            members_down: down.map(|node| node.node_id.as_str()).collect(),
            members_slow: Vec::new(),
            diagnosis: None,
            keys_without_quorum_ratio: 0.0,
            local: status.local.into(),
            namespaces: Vec::new(),
            notice: None,
            workers: Vec::new(),
            regions: Vec::new(),
            single_slot_databases: Vec::new(),
            tiers: Vec::new(),
            hits_at_risk: BTreeMap::new(),
            change: None,
        }
    }
}

/// How a node is, in a word.
pub(crate) fn state(live: bool, ready: bool) -> &'static str {
    match (live, ready) {
        (false, _) => "down",
        (true, false) => "rebuilding",
        (true, true) => "up",
    }
}

impl<'a> From<&'a NodeStatus> for Node<'a> {
    fn from(node: &'a NodeStatus) -> Self {
        Self {
            node_id: node.node_id.as_str(),
            generation: node.generation,
            state: state(node.live, node.ready),
            zone: &node.zone,
            role: if node.member { "member" } else { "gateway" },
            owned_vnodes: node.owned_vnodes,
            resp: &node.resp_address,
            http: &node.http_address,
            grpc: &node.grpc_address,
            gossip: &node.gossip_address,
            report: node.report.as_ref().map(Report::from),
        }
    }
}

impl From<&NodeReport> for Report {
    fn from(report: &NodeReport) -> Self {
        let stats = &report.stats;
        Self {
            requests_per_second: report.requests_per_second,
            requests: stats.requests,
            hits: stats.hits,
            misses: stats.misses,
            hit_ratio: ratio(stats.hits, stats.misses),
            entries: stats.entries,
            markers: stats.markers,
            bytes: stats.bytes,
            max_bytes: stats.max_bytes,
            evictions: stats.evictions,
            expirations: stats.expirations,
            vnodes_owned: stats.vnodes_owned,
            vnodes_ready: stats.vnodes_ready,
            hints: stats.hints,
            hint_bytes: stats.hint_bytes,
            connections: stats.connections,
            uptime_ms: stats.uptime_ms,
            wall_ahead_ms: stats.wall_ahead_ms,
            settled_lag_ms: stats.settled_lag_ms,
        }
    }
}

impl From<LocalStatus> for LocalReport {
    fn from(local: LocalStatus) -> Self {
        Self {
            entries: local.entries,
            bytes: local.bytes,
            max_bytes: local.max_bytes,
            hits: local.hits,
            misses: local.misses,
            hit_ratio: ratio(local.hits, local.misses),
            vnodes_owned: local.vnodes_owned,
            vnodes_ready: local.vnodes_ready,
            hints: local.hints,
            hint_bytes: local.hint_bytes,
        }
    }
}

impl Cluster<'_> {
    fn print(&self) -> anyhow::Result<()> {
        if let Some(diagnosis) = &self.diagnosis {
            output::line(diagnosis::text(diagnosis))?;
        }
        output::line(self.summary())?;
        if let Some(change) = &self.change {
            output::line(format!("the members are changing: {change}"))?;
        }
        if !self.workers.is_empty() {
            output::line(workers::summary(&self.workers))?;
        }
        let headings = [
            "node",
            "state",
            "role",
            "zone",
            "requests/s",
            "hits",
            "entries",
            "memory",
            "hints",
            "vnodes",
            "clock",
            "agreed",
            "RESP",
        ];
        output::table(&headings, &self.rows())?;
        let gone =
            Vec::from_iter(self.nodes.iter().filter(|it| it.is_gone()).map(|it| it.node_id.to_owned()));
        if !gone.is_empty() {
            output::line(format!("gone, and owning no keys: {}", names(&gone)))?;
        }
        if !self.hits_at_risk.is_empty() {
            let row = |(node, share): (&String, &f64)| vec![node.clone(), format!("{:.1} %", 100.0 * share)];
            output::table(
                &["node", "hits that would miss without it"],
                &Vec::from_iter(self.hits_at_risk.iter().map(row)),
            )?;
        }
        tiers::print(&self.tiers)?;
        database::print(&self.single_slot_databases)?;
        regions::print(&self.regions)?;
        namespace::print(&self.namespaces)
    }

    fn rows(&self) -> Vec<Vec<String>> {
        self.nodes.iter().filter(|node| !node.is_gone()).map(|node| node.row(self.epoch > 0)).collect()
    }

    fn summary(&self) -> String {
        let local = &self.local;
        let ring = match self.epoch {
            0 => "no ring yet".to_owned(),
            epoch => format!(
                "epoch {epoch}{}, {} vnodes x {} replicas",
                if self.phase == Phase::New.number() { "" } else { " (members are changing)" },
                self.vnodes,
                self.replicas
            ),
        };
        let hits =
            local.hit_ratio.map_or_else(|| "no reads".into(), |ratio| format!("{} hits", percent(ratio)));
        format!(
            "cluster {}: {ring}\nnode {}: {} entries, {} of {}, {hits}, {} of {} vnodes ready, {} hints",
            self.cluster,
            self.answered_by,
            local.entries,
            about(local.bytes),
            ByteSize(local.max_bytes),
            local.vnodes_ready,
            local.vnodes_owned,
            local.hints,
        )
    }
}

impl Node<'_> {
    /// Gossip remembers a node that has left for a while.
    fn is_gone(&self) -> bool {
        (self.state, self.role) == ("down", "gateway")
    }

    /// What a node did not tell is left blank. Only the ring gives it a role.
    fn row(&self, has_ring: bool) -> Vec<String> {
        let (state, role) = if has_ring { (self.state, self.role) } else { ("waiting", "-") };
        let told = |tell: fn(&Report) -> String| self.report.as_ref().map_or_else(|| "-".into(), tell);
        let vnodes = self.report.as_ref().map_or_else(
            || self.owned_vnodes.to_string(),
            |report| format!("{}/{}", report.vnodes_ready, report.vnodes_owned),
        );
        vec![
            self.node_id.to_owned(),
            state.to_owned(),
            role.to_owned(),
            self.zone.to_owned(),
            told(|report| format!("{:.0}", report.requests_per_second)),
            told(|report| report.hit_ratio.map_or_else(|| "-".into(), percent)),
            told(|report| report.entries.to_string()),
            told(|report| format!("{} of {}", about(report.bytes), ByteSize(report.max_bytes))),
            told(|report| report.hints.to_string()),
            vnodes,
            told(|report| clock(report.wall_ahead_ms)),
            told(|report| settled(report.settled_lag_ms)),
            self.resp.to_owned(),
        ]
    }
}

fn ratio(hits: u64, misses: u64) -> Option<f64> {
    let reads = hits + misses;
    (reads > 0).then(|| hits as f64 / reads as f64)
}

fn percent(ratio: f64) -> String {
    format!("{:.1} %", 100.0 * ratio)
}

/// How a node's wall clock stands to the cluster's time.
fn clock(wall_ahead_ms: Option<i64>) -> String {
    match wall_ahead_ms {
        None => "unknown".to_owned(),
        Some(ahead) if u128::from(ahead.unsigned_abs()) <= DISAGREEMENT.as_millis() => "ok".to_owned(),
        Some(ahead) => format!("{:+.1} s", ahead as f64 / 1e3),
    }
}

/// Up to when the owners agree on everything the node holds.
fn settled(lag_ms: u64) -> String {
    match lag_ms {
        0 => "-".to_owned(),
        lag => format!("{} ago", output::time(Duration::from_secs(lag / 1_000))),
    }
}

/// A number of bytes for people, to a tenth of a unit.
pub(crate) fn about(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_client::{NodeId, NodeStats, Status};

    fn node(live: bool, ready: bool, member: bool) -> NodeStatus {
        NodeStatus {
            node_id: NodeId::new("n1").unwrap(),
            generation: 1,
            zone: "a".into(),
            member,
            live,
            ready,
            owned_vnodes: 7,
            resp_address: "h:1".into(),
            http_address: "h:2".into(),
            grpc_address: "h:3".into(),
            gossip_address: "h:4".into(),
            report: None,
        }
    }

    fn row(node: &NodeStatus) -> String {
        Node::from(node).row(true).join(" | ")
    }

    #[test]
    fn the_table_tells_who_is_down_and_who_rebuilds() {
        assert_eq!(
            row(&node(true, true, true)),
            "n1 | up | member | a | - | - | - | - | - | 7 | - | - | h:1"
        );
        assert!(row(&node(true, false, true)).starts_with("n1 | rebuilding | member | a"));
        assert!(row(&node(false, true, true)).starts_with("n1 | down | member | a"));
        assert_eq!(
            [true, false].map(|member| Node::from(&node(false, true, member)).is_gone()),
            [false, true]
        );
        assert_eq!(Node::from(&node(true, false, false)).row(false)[1..3], ["waiting", "-"]);
    }

    #[test]
    fn the_table_tells_what_a_node_says_of_itself() {
        let mut told = node(true, true, true);
        let stats = NodeStats {
            entries: 5,
            bytes: 1536,
            max_bytes: 1 << 30,
            hits: 3,
            misses: 1,
            hints: 2,
            vnodes_owned: 7,
            vnodes_ready: 6,
            wall_ahead_ms: Some(-300),
            settled_lag_ms: 17_400,
            ..NodeStats::default()
        };
        told.report = Some(NodeReport { stats, requests_per_second: 1234.5, hot_keys: Vec::new() });
        let expected =
            "n1 | up | member | a | 1234 | 75.0 % | 5 | 1.50 KiB of 1GiB | 2 | 6/7 | ok | 17s ago | h:1";
        assert_eq!(row(&told), expected);
        told.report = Some(NodeReport::default());
        assert!(row(&told).contains("| 0 | - | 0 |"), "{}", row(&told));
        assert!(row(&told).ends_with("| 0/0 | unknown | - | h:1"), "{}", row(&told));
        let stats = NodeStats { wall_ahead_ms: Some(-287_940), ..NodeStats::default() };
        told.report = Some(NodeReport { stats, ..NodeReport::default() });
        assert!(row(&told).ends_with("| -287.9 s | - | h:1"), "{}", row(&told));
    }

    #[test]
    fn the_summary_tells_the_ring_and_the_share_of_the_node() {
        let shares = LocalStatus {
            entries: 5,
            bytes: 1536,
            max_bytes: 1 << 30,
            hits: 3,
            misses: 1,
            ..Default::default()
        };
        let mut status = Status {
            node_id: NodeId::new("n1").unwrap(),
            cluster: "shoal".into(),
            cluster_id: 1,
            epoch: 2,
            phase: Phase::New,
            vnodes: 1024,
            replicas: 3,
            nodes: Vec::new(),
            local: shares,
            namespaces: Vec::new(),
        };
        let summary = Cluster::from(&status).summary();
        assert!(summary.contains("epoch 2, 1024 vnodes x 3 replicas"), "{summary}");
        assert!(summary.contains("5 entries, 1.50 KiB of 1GiB, 75.0 % hits"), "{summary}");
        status.epoch = 0;
        status.local = LocalStatus::default();
        let summary = Cluster::from(&status).summary();
        assert!(summary.contains("no ring yet") && summary.contains("no reads"), "{summary}");
    }
}
