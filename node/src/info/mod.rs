//! [`ClusterInfo`] over the parts of a running node.

mod change;
mod checks;
mod databases;
mod history;
mod incidents;
mod notices;
mod outages;
mod recent;
mod scrape;
mod survey;
mod symptoms;
mod tiers;
mod traffic;
mod troubles;
mod vitals;

use bytes::Bytes;
use checks::stop_risk;
pub(crate) use checks::stop_risk_beside;
use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, join, ready},
    stream::BoxStream,
};
use parking_lot::Mutex;
use prost::Message as _;
use shoal_membership::{
    Addresses, Cluster, ClusterView, NodeInfo,
    gossip::GossipCounters,
    ring::{
        self,
        table::{self, OwnedSlots},
    },
};
use shoal_node_base::{
    admin::{
        ClusterInfo, ClusterStatus, HotKey, HotSpot, NodeAddress, NodeReport, NodeStats, NodeStatus,
        PeerLink, RegionStatus, SingleSlotDatabase, SlotRange, StopRisk, TierStats, Topology, TopologyNode,
        WorkerStatus,
    },
    auth::Auth,
    diagnosis::{Diagnosis, traffic::Moment, wire::NodeTraffic},
    limits,
    metrics::{self, Connections, Load, Metrics},
    request_log::Samples,
    runtime_config::RuntimeConfig,
    tls::Tls,
    workers::Workers,
};
use shoal_node_coordinator::{Hints, HotSpots, failover::Failover};
use shoal_node_frontend::resp::RespCounters;
use shoal_node_replica::{
    InboundLinks, LocalReplica, Peers, Reporter, pacing::rest_after, region::Regions, timekeeper::Timekeeper,
};
use shoal_peer::message::{GetTierStats, Period, Symptoms, Troubles, Vitals};
use shoal_proto::types::{DATABASES, Keyspace, KeyspaceSize, Member, NodeId, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};
use survey::Survey;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// How often the node's load is looked at.
const PULSE: Duration = Duration::from_secs(1);
/// How long after its start a node waits for gossip about all members before it takes clients. A dead one may never appear.
const GOSSIP_WAIT: Duration = Duration::from_secs(2);

/// Reads, never changes.
pub(crate) struct NodeFacts {
    parts: Parts,
    started: Instant,
    // Held for an instant by the worker and by reports.
    pulse: Mutex<Pulse>,
    /// Why a member cannot dial this node. Held for an instant.
    undialled: Mutex<Option<String>>,
    survey: Survey<BTreeMap<NodeId, NodeReport>>,
    gateways: Survey<BTreeMap<NodeId, NodeReport>>,
    tiers: Survey<Vec<(NodeId, TierStats)>>,
    symptoms: Survey<Vec<(NodeId, Symptoms)>>,
    vitals: Survey<Vec<(NodeId, Vitals)>>,
    troubles: Survey<Vec<(NodeId, Troubles)>>,
    traffic: Survey<Vec<(NodeId, Bytes)>>,
    periods: Survey<Vec<(NodeId, Vec<Period>)>>,
}

/// What there is to read of a node.
pub(crate) struct Parts {
    pub(crate) cluster_name: String,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) local: Arc<LocalReplica>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) failover: Arc<Failover>,
    pub(crate) inbound: Arc<InboundLinks>,
    pub(crate) hints: Arc<Hints>,
    pub(crate) hot: Arc<HotSpots>,
    pub(crate) timekeeper: Arc<Timekeeper>,
    pub(crate) regions: Option<Arc<Regions>>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) resp: Arc<RespCounters>,
    pub(crate) http: Arc<Connections>,
    pub(crate) grpc: Arc<Connections>,
    pub(crate) memcached: Arc<Connections>,
    pub(crate) gossip: Arc<GossipCounters>,
    pub(crate) auth: Arc<Auth>,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) live: Arc<RuntimeConfig>,
    /// The setting. The ring record may have fewer.
    pub(crate) replicas: usize,
    /// The settings that are read at the start, and that all members should share.
    pub(crate) shared_settings: Vec<(&'static str, String)>,
}

/// How the node has been, as of the last second.
#[derive(Default)]
struct Pulse {
    load: Load,
    hot_keys: Vec<HotKey>,
    recent: recent::Recent<6>,
    refusals: recent::Recent<7>,
    incidents: incidents::Incidents,
    trends: troubles::Trends,
    history: history::History,
    samples: Samples,
    down_since: Vec<(NodeId, Duration)>,
}

impl NodeFacts {
    /// Facts about a node that starts now.
    pub(crate) fn new(parts: Parts) -> Self {
        Self {
            parts,
            started: Instant::now(),
            pulse: Mutex::default(),
            undialled: Mutex::default(),
            survey: Survey::default(),
            gateways: Survey::default(),
            tiers: Survey::default(),
            symptoms: Survey::default(),
            vitals: Survey::default(),
            troubles: Survey::default(),
            traffic: Survey::default(),
            periods: Survey::default(),
        }
    }

    fn me_and_others(&self) -> (NodeId, Vec<NodeId>) {
        let view = self.parts.cluster.view();
        (view.me().clone(), view.nodes().keys().filter(|node| *node != view.me()).cloned().collect())
    }

    fn living_others(&self, is_meant: fn(&NodeStatus) -> bool) -> Vec<NodeId> {
        let ClusterStatus { me, nodes, .. } = self.status();
        let others = nodes.into_iter().filter(|node| node.live && node.info.node_id != me && is_meant(node));
        others.map(|node| node.info.node_id).collect()
    }

    /// Zero for a node that owns nothing. What was never settled has lagged since the start.
    fn settled_lag(&self, vnodes: &[Vnode]) -> Duration {
        let (local, uptime) = (&self.parts.local, self.started.elapsed());
        let lag = |vnode: &Vnode| {
            let settled = local.store.watermarks(*vnode).settled;
            settled.map_or(uptime, |settled| local.now().saturating_since(settled.millis()))
        };
        vnodes.iter().map(lag).max().unwrap_or_default()
    }

    /// Feels the node's pulse and updates its hot keys every second, and logs outages, until shutdown.
    pub(crate) async fn watch(self: Arc<Self>, shutdown: CancellationToken) {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => {}
            never = self.feel_pulse() => match never {},
            never = self.watch_dialling() => match never {},
        }
    }

    async fn feel_pulse(&self) -> Infallible {
        let (mut before, mut outages) = (Instant::now(), outages::Outages::default());
        let mut warnings = notices::Warnings::default();
        loop {
            self.parts.peers.cores.ticks.next(PULSE).await;
            let (now, requests) = (Instant::now(), &self.parts.metrics.requests);
            outages.observe(&self.parts.cluster.view(), now.duration_since(self.started));
            self.warn(&mut warnings, now);
            self.follow_trends(now.duration_since(self.started));
            let mut hot_keys = requests.hottest(limits::HOT_KEYS_REPORTED, now.duration_since(before));
            self.parts.hot.update(now.duration_since(before));
            self.parts.hot.hashes().into_iter().for_each(|hash| self.parts.local.store.note_hot(hash));
            // Clients that keep a hot key ask for it too rarely to be sampled.
            for key in self.parts.hot.keys() {
                if hot_keys.iter().all(|hot| hot.key != key) {
                    hot_keys.push(HotKey { key, per_second: 0.0 });
                }
            }
            let (counts, refusals) = (self.counts(), self.refusals());
            let (total, passed) = (requests.total(), now.duration_since(before));
            let mut pulse = self.pulse.lock();
            pulse.history.note(self.parts.local.now(), passed, total, || requests.by_level());
            pulse.samples = requests.log().tick(passed);
            pulse.recent.note(counts);
            pulse.refusals.note(refusals);
            let lost_vnodes = self.parts.metrics.rebuild_lost_vnodes.get();
            pulse.incidents.observe(
                &self.parts.cluster.view(),
                lost_vnodes,
                now.duration_since(self.started),
            );
            pulse.down_since = outages.down_since();
            pulse.load.note(now.duration_since(self.started), total);
            pulse.hot_keys = hot_keys;
            before = now;
        }
    }

    /// Whether it holds its keys, and knows where the other members are.
    fn has_started(&self) -> bool {
        self.parts.cluster.me().ready && !awaits_gossip(&self.parts.cluster.view(), self.started.elapsed())
    }
}

impl Reporter for NodeFacts {
    fn symptoms(&self) -> Symptoms {
        self.own_symptoms()
    }

    fn vitals(&self) -> Vitals {
        self.own_vitals()
    }

    fn troubles(&self) -> Troubles {
        self.own_troubles()
    }

    fn encoded_traffic(&self) -> Vec<u8> {
        self.own_traffic().encode_to_vec()
    }

    fn periods(&self) -> Vec<Period> {
        self.pulse.lock().history.periods()
    }

    fn report(&self) -> NodeReport {
        let pulse = self.pulse.lock();
        NodeReport {
            stats: self.stats(),
            requests_per_second: pulse.load.per_second(),
            hot_keys: pulse.hot_keys.clone(),
        }
    }
}

impl ClusterInfo for NodeFacts {
    fn me(&self) -> NodeAddress {
        let view = self.parts.cluster.view();
        address(&view, view.me())
    }

    fn redis_id(&self, node: &NodeId) -> String {
        redis_id(node)
    }

    fn key_slot(&self, key: &[u8]) -> u16 {
        ring::slot(key)
    }

    fn slot_ranges(&self) -> Vec<SlotRange> {
        let view = self.parts.cluster.view();
        let Some(record) = view.record() else { return Vec::new() };
        let dialable = |owner: u16| {
            let address = address(&view, &view.member(owner).node_id);
            (!address.host.is_empty() && address.port != 0).then_some(address)
        };
        let ranges =
            table::slot_ranges(record.table()).into_iter().map(|OwnedSlots { start, end, owners }| {
                // Gossip may not have told of an owner yet. Every node answers for every key, so this one can stand in.
                let mut owners: Vec<NodeAddress> = owners.into_iter().filter_map(dialable).collect();
                if owners.is_empty() {
                    owners.push(address(&view, view.me()));
                }
                SlotRange { start, end, owners }
            });
        ranges.collect()
    }

    fn cluster_ports(&self) -> BTreeMap<NodeId, u16> {
        self.parts.cluster.view().cluster_ports().clone()
    }

    fn stats(&self) -> NodeStats {
        let store = self.parts.local.store.stats();
        let (hints, hint_bytes) = self.parts.hints.size();
        let view = self.parts.cluster.view();
        let owned = view.held_vnodes().len() as u32;
        let requests = &self.parts.metrics.requests;
        NodeStats {
            entries: store.entries,
            expiring: store.expiring,
            markers: store.markers,
            bytes: store.charged_bytes(),
            max_bytes: store.max_bytes,
            hits: requests.hits(),
            misses: requests.misses(),
            evictions: store.evictions,
            expirations: store.expirations,
            vnodes_owned: owned,
            vnodes_ready: self.parts.local.vnodes.ready_count().min(owned),
            hints,
            hint_bytes,
            connections: self.parts.resp.connections.open(),
            commands: self.parts.resp.commands(),
            requests: requests.total(),
            uptime_ms: self.started.elapsed().as_millis() as u64,
            wall_ahead_ms: self.parts.local.time.wall_error_us().map(|ahead_us| ahead_us / 1_000),
            settled_lag_ms: self.settled_lag(&view.my_vnodes()).as_millis() as u64,
        }
    }

    fn read_repairs(&self) -> u64 {
        self.parts.metrics.read_repairs.total()
    }

    fn keyspace_sizes(&self) -> [KeyspaceSize; DATABASES] {
        self.parts.local.store.keyspace_sizes()
    }

    fn share_of_slots(&self, keyspace: Keyspace, slots: &[u16]) -> Option<f64> {
        let store = Some(&self.parts.local.store).filter(|store| store.lacks_evicted_values())?;
        let vnodes = self.parts.cluster.view().record()?.table().vnodes();
        let mut is_chosen = vec![false; vnodes.into()];
        slots.iter().for_each(|slot| {
            is_chosen[usize::from(shoal_membership::ring::vnode_of_slot(*slot, vnodes).0)] = true
        });
        store.share_of_values(keyspace, |vnode| is_chosen.get(usize::from(vnode.0)) == Some(&true))
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        self.pulse.lock().hot_keys.clone()
    }

    fn hot_spots(&self, reports: &BTreeMap<NodeId, NodeReport>) -> Vec<HotSpot> {
        let keys: BTreeSet<_> =
            reports.values().flat_map(|report| &report.hot_keys).map(|hot| &hot.key).collect();
        keys.into_iter().filter_map(|key| self.parts.hot.describe(key)).collect()
    }

    fn status(&self) -> ClusterStatus {
        let view = self.parts.cluster.view();
        let record = view.record();
        // Members that gossip does not tell of are members all the same.
        let silent = record.iter().flat_map(|record| record.members());
        let silent = silent.filter(|member| !view.nodes().contains_key(&member.node_id)).map(unseen);
        let nodes = view.nodes().values().cloned().chain(silent).map(|info| {
            let index = record.and_then(|record| record.index_of(&info.node_id));
            let owned = record.zip(index).map_or(0, |(record, index)| {
                record.table().places().iter().filter(|owner| **owner == index).count()
            });
            NodeStatus {
                member: index.is_some(),
                live: index.map_or(info.live, |index| view.member(index).live),
                owned_vnodes: owned as u32,
                info,
            }
        });
        let mut nodes: Vec<NodeStatus> = nodes.collect();
        nodes.sort_by(|a, b| a.info.node_id.cmp(&b.info.node_id));
        ClusterStatus {
            cluster: self.parts.cluster_name.clone(),
            cluster_id: record.map_or(0, |r| r.cluster_id()),
            epoch: record.map_or(0, |r| r.epoch()),
            phase: record.map_or(0, |r| r.phase().number()),
            vnodes: record.map_or(0, |r| r.table().vnodes().into()),
            replicas: record.map_or(0, |r| r.table().replicas() as u32),
            me: view.me().clone(),
            nodes,
            namespaces: record.map(|r| r.settings().namespaces().to_vec()).unwrap_or_default(),
        }
    }

    fn single_slot_databases(&self) -> BoxFuture<'_, Vec<SingleSlotDatabase>> {
        self.databases().boxed()
    }

    fn survey(&self) -> BoxFuture<'_, BTreeMap<NodeId, NodeReport>> {
        let (me, others) = self.me_and_others();
        let asked = self.survey.answers(survey::ask(self.parts.peers.clone(), others));
        async move {
            let mut reports = asked.await;
            reports.insert(me, self.report());
            reports
        }
        .boxed()
    }

    fn survey_with_gateways(&self) -> BoxFuture<'_, BTreeMap<NodeId, NodeReport>> {
        let ask = survey::ask_gateways(self.parts.peers.clone(), self.living_others(|node| !node.member));
        Box::pin(async {
            let (mut reports, gateways) = join(self.survey(), self.gateways.answers(ask)).await;
            reports.extend(gateways);
            reports
        })
    }

    fn diagnosis(&self) -> BoxFuture<'_, Option<Diagnosis>> {
        Box::pin(async { Some(self.diagnose().await) })
    }

    fn traffic(&self) -> BoxFuture<'_, Vec<NodeTraffic>> {
        Box::pin(self.survey_traffic())
    }

    fn history(&self) -> BoxFuture<'_, Vec<Moment>> {
        Box::pin(self.survey_history())
    }

    fn tiers(&self) -> BoxFuture<'_, BTreeMap<NodeId, TierStats>> {
        let (me, others) = (self.parts.cluster.me().node_id, self.living_others(|_| true));
        let asked = self.tiers.answers(survey::call_each(self.parts.peers.clone(), others, GetTierStats));
        let own = move || (me, self.parts.local.tier_stats());
        asked.map(|others| others.into_iter().chain([own()]).collect()).boxed()
    }

    fn topologies(&self) -> BoxStream<'static, Topology> {
        let mut last = None;
        let views = futures::stream::unfold(
            (self.parts.cluster.subscribe(), None::<Arc<ClusterView>>),
            async |(mut views, before)| {
                if let Some(before) = before {
                    rest_after(&before).await;
                    views.changed().await.ok()?;
                }
                let view = views.borrow_and_update().clone();
                Some((view.clone(), (views, Some(view))))
            },
        );
        // Most views differ in what clients need not know.
        let changes = views.filter_map(move |view| {
            let topology = topology(&view);
            let news = last.as_ref() != Some(&topology);
            last = Some(topology.clone());
            ready(news.then_some(topology))
        });
        changes.boxed()
    }

    fn links(&self) -> Vec<PeerLink> {
        [self.parts.peers.links(), self.parts.inbound.list()].concat()
    }

    fn is_ready(&self) -> bool {
        let failover = &self.parts.failover;
        self.has_started() && !(failover.config.close_when_cut_off && failover.is_cut_off())
    }

    fn quorum_problem(&self) -> Option<String> {
        let reach = self.parts.failover.roster().reach;
        if self.parts.failover.is_stopping() {
            Some("this node is stopping".into())
        } else if !self.has_started() {
            Some("this node is not ready".into())
        } else if reach.is_majority() && self.parts.cluster.view().is_isolated() {
            Some("this node has no lease from half of the members, and serves only ONE".into())
        } else {
            (!reach.is_majority()).then(|| format!("this node {reach}"))
        }
    }

    fn notice(&self) -> Option<String> {
        self.first_notice()
    }

    fn keys_without_quorum(&self) -> f64 {
        checks::keys_without_quorum(&self.parts.cluster.view())
    }

    fn slow_members(&self) -> Vec<NodeId> {
        outages::slow_members(&self.parts.cluster.view()).cloned().collect()
    }

    fn change_progress(&self) -> BoxFuture<'_, Option<shoal_node_base::admin::ChangeProgress>> {
        Box::pin(async {
            let record = self.parts.cluster.view().record().filter(|it| it.handover().is_some())?.clone();
            let (_, since) = self.parts.local.vnodes.standing.lock().change?;
            Some(change::progress(&record, &self.survey().await, since.elapsed()))
        })
    }

    fn regions(&self) -> Vec<RegionStatus> {
        self.parts.regions.as_ref().map(|regions| regions.status()).unwrap_or_default()
    }

    fn workers(&self) -> Vec<WorkerStatus> {
        self.parts.workers.status()
    }

    fn stop_risk(&self) -> Option<StopRisk> {
        let view = self.parts.cluster.view();
        stop_risk(&view, |member| member.node_id == *view.me())
            .or_else(|| checks::risk_of_pending_work(&self.parts.local))
    }

    fn zone_stop_risk(&self) -> Option<StopRisk> {
        let (view, zone) = (self.parts.cluster.view(), self.parts.cluster.me().zone);
        // A member whose zone has changed keeps the old one in the record until it joins again.
        let gossiped = |member: &Member| view.nodes().get(&member.node_id).map(|node| &node.zone);
        stop_risk(&view, |member| *gossiped(member).unwrap_or(&member.zone) == zone)
            .or_else(|| checks::risk_of_pending_work(&self.parts.local))
    }

    fn resident_bytes(&self) -> Option<u64> {
        metrics::resident_bytes()
    }

    fn cpu_seconds(&self) -> Option<(f64, f64)> {
        metrics::cpu_seconds()
    }

    fn value_bytes(&self) -> Option<u64> {
        Some(self.parts.local.store.stats().bytes)
    }

    fn metrics_text(&self) -> String {
        let mut families = scrape::families(&self.parts, &self.stats());
        families.push(self.troubles_family());
        self.parts.metrics.text(families)
    }
}

/// What the record tells of a member that gossip does not know.
fn unseen(member: &Member) -> NodeInfo {
    NodeInfo {
        node_id: member.node_id.clone(),
        generation: member.generation_floor,
        addresses: Addresses { grpc: member.peer_address.clone(), ..Addresses::default() },
        zone: member.zone.clone(),
        capacity: member.capacity,
        ring: None,
        ready: false,
        live: false,
    }
}

fn topology(view: &ClusterView) -> Topology {
    let record = view.record();
    let members =
        record.iter().flat_map(|record| record.members()).zip(view.members()).map(|(member, seen)| {
            let gossiped = view.nodes().get(&member.node_id);
            TopologyNode {
                node_id: member.node_id.clone(),
                zone: gossiped.map_or(&member.zone, |node| &node.zone).clone(),
                grpc_address: seen.peer_address.clone(),
                live: seen.live,
                ready: gossiped.is_some_and(|node| node.ready),
                member: true,
                capacity: member.capacity,
            }
        });
    let names = BTreeSet::from_iter(view.members().iter().map(|member| &member.node_id));
    let gateways =
        view.nodes().values().filter(|node| !names.contains(&node.node_id)).map(|node| TopologyNode {
            node_id: node.node_id.clone(),
            zone: node.zone.clone(),
            grpc_address: node.addresses.grpc.clone(),
            live: node.live,
            ready: node.ready,
            member: false,
            capacity: node.capacity,
        });
    Topology {
        cluster_id: record.map_or(0, |r| r.cluster_id()),
        epoch: record.map_or(0, |r| r.epoch()),
        phase: record.map_or(0, |r| r.phase().number()),
        digest: record.map_or(0, |r| ring::digest(r)),
        replicas: record.map_or(0, |r| r.table().replicas() as u32),
        nodes: members.chain(gateways).collect(),
        owners: record.map_or_else(Vec::new, |r| r.table().places().to_vec()),
    }
}

fn redis_id(node: &NodeId) -> String {
    let name = node.as_str().as_bytes();
    format!("{:032x}{:08x}", xxh3_128(name), xxh3_64(name) as u32)
}

/// The ring record may arrive before the members' addresses. A cluster client would then learn only some of the nodes.
fn awaits_gossip(view: &ClusterView, uptime: Duration) -> bool {
    uptime < GOSSIP_WAIT && view.members().iter().any(|member| !view.nodes().contains_key(&member.node_id))
}

fn address(view: &ClusterView, node_id: &NodeId) -> NodeAddress {
    let resp = view.nodes().get(node_id).map(|node| node.addresses.resp.as_str()).unwrap_or_default();
    let (host, port) = resp.rsplit_once(':').unwrap_or((resp, ""));
    NodeAddress {
        node_id: node_id.clone(),
        redis_id: redis_id(node_id),
        host: host.trim_matches(['[', ']']).to_owned(),
        port: port.parse().unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::cluster_of;

    #[test]
    fn a_new_node_waits_a_while_for_gossip_about_every_member() {
        let cluster = cluster_of(3, 3, 8);
        let all = cluster.view();
        cluster.observe_nodes(all.nodes().values().filter(|node| node.node_id != *all.me()).take(1).cloned());
        assert!(!awaits_gossip(&all, Duration::ZERO));
        assert_eq!([Duration::ZERO, GOSSIP_WAIT].map(|it| awaits_gossip(&cluster.view(), it)), [true, false]);
    }
}
