use super::{
    GossipEvent, SEED_GREETING,
    address_book::AddressBook,
    chitchat::{Agent, Descriptions},
    launcher::Launcher,
    schema::{self, Pair},
    sealed_socket::LOG_INTERVAL,
    seeds::Lookups,
};
use crate::{
    LogGate, NodeInfo, Wish, complaints::Complaints, node_info::RingDigest, ring, view::ClusterView,
};
use shoal_proto::types::{NodeId, RingRecord};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, MissedTickBehavior},
};
use tracing::{error, warn};
use xxhash_rust::xxh3::xxh3_64;

/// How many members that do not live, as far as is known, are greeted in a round.
const GREETED: usize = 3;
/// About how many nodes greet at a time. A larger cluster greets in shifts, or it would flood a node that returns.
const SHIFT: usize = 8;
/// For how long after a new start has greeted it the driver looks more often than once a round. Its peer links wait for that.
const ATTENTION: Duration = SEED_GREETING.saturating_mul(3);

/// Carries facts both ways between one node's chitchat and its cluster view.
pub(super) struct Driver {
    launcher: Launcher,
    lookups: Arc<Lookups>,
    book: Arc<AddressBook>,
    /// How many greetings have gone to seeds, and how many to other members: that says whose turn it is.
    greeted: [usize; 2],
    /// How often it has been time for either.
    ticks: [usize; 2],
    events: watch::Sender<Option<GossipEvent>>,
    /// Dropped once it is known whether this node may go on under its id.
    probing: Option<oneshot::Sender<()>>,
    published: Published,
    descriptions: Descriptions,
}

/// What this node last told of itself, so that nothing is computed or sent twice.
#[derive(Default)]
struct Published {
    record: Option<Arc<RingRecord>>,
    ready: Option<bool>,
    generation: Option<u64>,
    complaints: Complaints,
    wish: Option<Wish>,
    has_cluster_port: bool,
}

impl Driver {
    pub(super) fn new(
        launcher: Launcher,
        lookups: Lookups,
        book: AddressBook,
        events: watch::Sender<Option<GossipEvent>>,
        probing: oneshot::Sender<()>,
    ) -> Self {
        Self {
            launcher,
            lookups: Arc::new(lookups),
            book: Arc::new(book),
            greeted: [0; 2],
            ticks: [0; 2],
            events,
            probing: Some(probing),
            published: Published::default(),
            descriptions: Descriptions::default(),
        }
    }

    /// Runs until `stopped` resolves.
    pub(super) async fn run(mut self, mut agent: Agent, mut stopped: oneshot::Receiver<()>) {
        let (lookups, book, cluster) =
            (self.lookups.clone(), self.book.clone(), self.launcher.cluster.clone());
        let (mut looking_up, mut keeping) = (pin!(lookups.run(&cluster)), pin!(book.run(&cluster)));
        loop {
            let why = tokio::select! {
                biased;
                _ = &mut stopped => None,
                why = self.drive(&mut agent) => Some(why),
                never = &mut keeping => match never {},
                never = &mut looking_up => match never {},
            };
            agent.stop().await;
            let Some(why) = why else { return };
            warn!(why, "gossip has failed, and starts again");
            agent = tokio::select! {
                biased;
                _ = &mut stopped => return,
                agent = self.relaunch() => agent,
            };
        }
    }

    async fn relaunch(&mut self) -> Agent {
        self.published = Published::default();
        let mut failures = LogGate::new(LOG_INTERVAL);
        loop {
            // A failure that comes at once must not take a whole core.
            tokio::time::sleep(self.launcher.introduction.timing.interval).await;
            match self.launcher.relaunch().await {
                Ok(agent) => return agent,
                Err(error) if failures.pass(Instant::now()).is_some() => {
                    error!(%error, "gossip cannot start again")
                }
                Err(_) => {}
            }
        }
    }

    /// Runs until chitchat ends, and says why.
    async fn drive(&mut self, agent: &mut Agent) -> String {
        let cluster = self.launcher.cluster.clone();
        let mut views = cluster.subscribe();
        // A view may have been published before we subscribed.
        views.mark_changed();
        let mut terminated = pin!(agent.terminated());
        let [mut rounds, mut greetings] =
            [self.launcher.introduction.timing.interval, SEED_GREETING].map(|period| {
                let mut ticks = tokio::time::interval(period);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
                ticks
            });
        let (news, mut seeds) = (self.launcher.filter.news.clone(), self.lookups.subscribe());
        // While all seeds live and nobody is new, only the rounds wake it.
        let mut is_alert = true;
        loop {
            tokio::select! {
                biased;
                why = &mut terminated => return why,
                Ok(()) = views.changed() => {
                    let view = views.borrow_and_update().clone();
                    self.publish(agent, &view).await;
                    is_alert = true;
                }
                Ok(()) = seeds.changed() => is_alert = true,
                () = news.notified() => is_alert = true,
                rates = cluster.key_rates().published() => agent.publish(vec![schema::hot(&rates)]).await,
                () = agent.changed() => self.observe(agent).await,
                // Nodes that are known and not alive do not announce themselves.
                _ = rounds.tick() => {
                    self.forget();
                    self.observe(agent).await;
                    self.greet_members(agent);
                }
                _ = greetings.tick(), if is_alert => {
                    let is_attentive = self.is_attentive();
                    if is_attentive {
                        self.observe(agent).await;
                    }
                    let may_lack_seeds = self.greet_seed(agent);
                    self.follow_claim();
                    is_alert = is_attentive || may_lack_seeds || self.probing.is_some();
                }
            }
        }
    }

    async fn publish(&mut self, agent: &Agent, view: &ClusterView) {
        let cluster_id = view.record().map(|record| record.cluster_id());
        self.launcher.filter.with(|filter, _| filter.allegiance.recorded = cluster_id);
        let (mut news, complaints) = (self.published.news(view), self.launcher.cluster.own_complaints());
        if complaints != self.published.complaints {
            news.push(schema::slow(&complaints));
            self.published.complaints = complaints;
        }
        if !news.is_empty() {
            agent.publish(news).await;
        }
    }

    async fn observe(&mut self, agent: &Agent) {
        let Launcher { cluster, filter, .. } = &self.launcher;
        let Some(observation) = agent.observe(filter, &mut self.descriptions).await else { return };
        cluster.observe_wishes(observation.wishes);
        cluster.observe_cluster_ports(observation.cluster_ports);
        cluster.observe_nodes(observation.nodes);
        cluster.observe_complaints(observation.complaints);
        cluster.key_rates().observe(observation.key_rates);
    }

    fn is_attentive(&self) -> bool {
        // A seed that has lost its disk must see who has greeted it before it founds a cluster.
        self.launcher.cluster.view().record().is_none()
            || self.launcher.filter.with(|it, now| it.roster.greeted.is_some_and(|at| now - at < ATTENTION))
    }

    fn forget(&self) {
        let view = self.launcher.cluster.view();
        let is_member = |name: &str| {
            NodeId::new(name).is_ok_and(|node| view.record().is_some_and(|it| it.index_of(&node).is_some()))
        };
        self.launcher.filter.with(|filter, now| filter.roster.forget(is_member, now));
    }

    /// Reports a rival, and the end of the probe.
    fn follow_claim(&mut self) {
        let (rival, is_probing) =
            self.launcher.filter.with(|it, now| (it.claim.rival(), it.claim.is_probing(now)));
        if let Some(rival) = rival.filter(|_| self.events.borrow().is_none()) {
            error!(incarnation = rival.number, address = %rival.address, "duplicate node id");
            let event = GossipEvent::DuplicateNodeId { incarnation: rival.number, gossip: rival.address };
            self.events.send_replace(Some(event));
        }
        if rival.is_some() || !is_probing {
            self.probing = None;
        }
    }

    /// Returns false if it has found all seeds alive.
    fn greet_seed(&mut self, agent: &Agent) -> bool {
        if self.lookups.are_only(self.launcher.introduction.advertise) {
            self.launcher.filter.with(|filter, _| filter.allegiance.await_no_seed());
        }
        if !self.is_on_shift(0) {
            return true;
        }
        let silent = self.silent(self.lookups.addresses());
        self.greeted[0] = self.greet(agent, &silent, self.greeted[0], 1);
        !silent.is_empty()
    }

    fn greet_members(&mut self, agent: &Agent) {
        if !self.is_on_shift(1) {
            return;
        }
        let seeds = self.lookups.addresses();
        let members = self.book.addresses().into_iter().filter(|address| !seeds.contains(address));
        self.greeted[1] = self.greet(agent, &self.silent(members.collect()), self.greeted[1], GREETED);
    }

    /// Counts a tick of one kind of greetings. Returns whether this node greets at it.
    fn is_on_shift(&mut self, kind: usize) -> bool {
        let living = self.launcher.cluster.view().nodes().values().filter(|node| node.live).count();
        self.ticks[kind] = (self.ticks[kind] + 1) % living.div_ceil(SHIFT).max(1);
        self.ticks[kind] == self.shift_among(living)
    }

    /// The shift of this node, if there are so many `nodes`.
    fn shift_among(&self, nodes: usize) -> usize {
        xxh3_64(self.launcher.introduction.node.as_str().as_bytes()) as usize % nodes.div_ceil(SHIFT).max(1)
    }

    /// Those of the `addresses` at which nobody lives, as far as is known.
    fn silent(&self, mut addresses: BTreeSet<SocketAddr>) -> BTreeSet<SocketAddr> {
        if addresses.is_empty() {
            return addresses;
        }
        let view = self.launcher.cluster.view();
        // Streams tell of a death before the failure detector does, and of a new start before gossip does.
        let members = BTreeMap::from_iter(view.members().iter().map(|it| (&it.node_id, it)));
        let is_current = |node: &NodeInfo| {
            members.get(&node.node_id).is_none_or(|it| it.live && it.generation <= node.generation)
        };
        let live = view.nodes().values().filter(|node| node.live && is_current(node));
        for address in live.filter_map(|node| node.addresses.gossip.parse().ok()) {
            addresses.remove(&address);
        }
        addresses
    }

    /// Greets the next `most` of the `addresses`. Returns the next `turn`.
    fn greet(&self, agent: &Agent, addresses: &BTreeSet<SocketAddr>, turn: usize, most: usize) -> usize {
        let count = most.min(addresses.len());
        // Nodes that start together begin at different seeds.
        let first = turn + SHIFT * self.shift_among(addresses.len());
        addresses.iter().cycle().skip(first).take(count).for_each(|address| agent.greet(*address));
        (turn + count).checked_rem(addresses.len()).unwrap_or(0)
    }
}

impl Published {
    /// The pairs that `view` changes.
    fn news(&mut self, view: &ClusterView) -> Vec<Pair> {
        let mut news = Vec::new();
        if let Some(record) = view.record().filter(|record| !self.has(record)) {
            let (epoch, phase) = record.number();
            news.push(schema::ring(RingDigest { epoch, phase, digest: ring::digest(record) }));
            self.record = Some(record.clone());
        }
        if self.wish.as_ref() != view.wishes().get(view.me()) {
            self.wish = view.wishes().get(view.me()).cloned();
            news.push(schema::wish(self.wish.as_ref()));
        }
        if let Some(port) = view.cluster_ports().get(view.me()).filter(|_| !self.has_cluster_port) {
            self.has_cluster_port = true;
            news.push((schema::CLUSTER_PORT, port.to_string()));
        }
        let Some(me) = view.nodes().get(view.me()) else { return news };
        if self.ready.replace(me.ready) != Some(me.ready) {
            news.push(schema::ready(me.ready));
        }
        if self.generation.replace(me.generation) != Some(me.generation) {
            news.push(schema::generation(me.generation));
        }
        news
    }

    fn has(&self, record: &Arc<RingRecord>) -> bool {
        self.record.as_ref().is_some_and(|known| Arc::ptr_eq(known, record))
    }
}
