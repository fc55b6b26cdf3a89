use super::{
    GossipEvent, SEED_GREETING,
    address_book::AddressBook,
    chitchat::Agent,
    schema::{self, Pair},
    seeds::Lookups,
};
use crate::{
    NodeInfo, Wish,
    complaints::Complaints,
    node_info::RingDigest,
    ring,
    view::{Cluster, ClusterView},
};
use shoal_proto::types::RingRecord;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{oneshot, watch},
    time::MissedTickBehavior,
};
use tracing::error;

/// How many members that do not live, as far as is known, are greeted in a round.
const GREETED: usize = 3;

/// Carries facts both ways between one node's chitchat and its cluster view.
pub(super) struct Driver {
    agent: Agent,
    cluster: Arc<Cluster>,
    lookups: Arc<Lookups>,
    book: Arc<AddressBook>,
    /// How many greetings have gone to seeds, and how many to other members: that says whose turn it is.
    greeted: [usize; 2],
    events: watch::Sender<Option<GossipEvent>>,
    published: Published,
}

/// What this node last told of itself, so that nothing is computed or sent twice.
#[derive(Default)]
struct Published {
    record: Option<Arc<RingRecord>>,
    ready: Option<bool>,
    generation: Option<u64>,
    complaints: Complaints,
    wish: Option<Wish>,
}

impl Driver {
    pub(super) fn new(
        agent: Agent,
        cluster: Arc<Cluster>,
        lookups: Lookups,
        book: AddressBook,
        events: watch::Sender<Option<GossipEvent>>,
    ) -> Self {
        let (lookups, published) = (Arc::new(lookups), Published::default());
        Self { agent, cluster, lookups, book: Arc::new(book), greeted: [0; 2], events, published }
    }

    /// Runs until `stopped` resolves or chitchat ends.
    pub(super) async fn run(mut self, interval: Duration, mut stopped: oneshot::Receiver<()>) {
        let mut views = self.cluster.subscribe();
        // A view may have been published before we subscribed.
        views.mark_changed();
        let mut terminated = std::pin::pin!(self.agent.terminated());
        let (lookups, cluster) = (self.lookups.clone(), self.cluster.clone());
        let mut looking_up = std::pin::pin!(lookups.run(&cluster));
        let book = self.book.clone();
        let mut keeping = std::pin::pin!(book.run(&cluster));
        let [mut rounds, mut greetings] = [interval, SEED_GREETING].map(|period| {
            let mut ticks = tokio::time::interval(period);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            ticks
        });
        loop {
            tokio::select! {
                biased;
                _ = &mut stopped => break,
                why = &mut terminated => {
                    error!(why, "gossip has ended");
                    self.report(GossipEvent::Terminated(why));
                    break;
                }
                Ok(()) = views.changed() => {
                    let view = views.borrow_and_update().clone();
                    self.publish(&view).await;
                }
                rates = cluster.key_rates().published() => self.agent.publish(vec![schema::hot(&rates)]).await,
                () = self.agent.changed() => self.observe().await,
                // Nodes that are known and not alive do not announce themselves.
                _ = rounds.tick() => {
                    self.observe().await;
                    self.greet_members();
                }
                _ = greetings.tick() => {
                    // A seed that has lost its disk must see who has greeted it before it founds a cluster.
                    if self.cluster.view().record().is_none() {
                        self.observe().await;
                    }
                    self.greet_seed();
                }
                never = &mut keeping => match never {},
                never = &mut looking_up => match never {},
            }
        }
        self.agent.stop().await;
    }

    async fn publish(&mut self, view: &ClusterView) {
        let (mut news, complaints) = (self.published.news(view), self.cluster.own_complaints());
        if complaints != self.published.complaints {
            news.push(schema::slow(&complaints));
            self.published.complaints = complaints;
        }
        if !news.is_empty() {
            self.agent.publish(news).await;
        }
    }

    async fn observe(&mut self) {
        let observation = self.agent.observe().await;
        self.cluster.observe_wishes(observation.wishes);
        self.cluster.observe_nodes(observation.nodes);
        self.cluster.observe_complaints(observation.complaints);
        self.cluster.key_rates().observe(observation.key_rates);
        if let Some(rival) = observation.rival {
            let event = GossipEvent::DuplicateNodeId { incarnation: rival.incarnation, gossip: rival.gossip };
            if self.report(event) {
                error!(incarnation = rival.incarnation, address = %rival.gossip, "duplicate node id");
            }
        }
    }

    fn greet_seed(&mut self) {
        self.greeted[0] = self.greet(self.lookups.addresses(), self.greeted[0], 1);
    }

    fn greet_members(&mut self) {
        let seeds = self.lookups.addresses();
        let members = self.book.addresses().into_iter().filter(|address| !seeds.contains(address));
        self.greeted[1] = self.greet(members.collect(), self.greeted[1], GREETED);
    }

    /// Greets the next `most` of the `addresses` at which nobody lives, as far as is known. Returns the next `turn`.
    fn greet(&self, mut addresses: BTreeSet<SocketAddr>, turn: usize, most: usize) -> usize {
        let view = self.cluster.view();
        // Streams tell of a death before the failure detector does, and of a new start before gossip does.
        let members = BTreeMap::from_iter(view.members().iter().map(|it| (&it.node_id, it)));
        let is_current = |node: &NodeInfo| {
            members.get(&node.node_id).is_none_or(|it| it.live && it.generation <= node.generation)
        };
        let live = view.nodes().values().filter(|node| node.live && is_current(node));
        for address in live.filter_map(|node| node.addresses.gossip.parse().ok()) {
            addresses.remove(&address);
        }
        let count = most.min(addresses.len());
        addresses.iter().cycle().skip(turn).take(count).for_each(|address| self.agent.greet(*address));
        (turn + count).checked_rem(addresses.len()).unwrap_or(0)
    }

    /// Returns whether it is the first event: the others do not matter any more.
    fn report(&self, event: GossipEvent) -> bool {
        self.events.send_if_modified(|first| {
            let is_first = first.is_none();
            first.get_or_insert(event);
            is_first
        })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Addresses, NodeInfo, Secrets, Seed,
        config::GossipConfig,
        gossip::{
            GossipCounters,
            chitchat::Introduction,
            runtime,
            sealed_socket::{SealedSocket, Sealing},
        },
    };
    use shoal_proto::types::NodeId;

    #[tokio::test]
    async fn the_end_of_chitchat_is_reported_and_ends_the_driver() {
        let node = NodeInfo {
            node_id: NodeId::new("n").unwrap(),
            generation: 1,
            addresses: Addresses::default(),
            zone: String::new(),
            capacity: 100,
            ring: None,
            ready: false,
            live: true,
        };
        let cluster = Arc::new(Cluster::new(node.clone()));
        let timing = GossipConfig::local();
        let (host, socket, advertise) =
            runtime::bind("127.0.0.1:0".parse().unwrap(), timing.interval).await.unwrap();
        let counters = Arc::new(GossipCounters::default());
        let socket = SealedSocket::new(
            socket,
            Sealing::new("c", Secrets::new(["s"])),
            advertise,
            Seed(1).stream("nonces"),
            counters,
        );
        let introduction =
            Introduction { cluster: "c".into(), node, incarnation: 1, advertise, seeds: vec![], timing };
        let agent = Agent::start(introduction, vec![], socket, host).await.unwrap();
        agent.crash();
        let (events_tx, events) = watch::channel(None);
        let (_stop, stopped) = oneshot::channel();
        let book = AddressBook::open(Arc::new(crate::env::MemoryState::default()));
        Driver::new(agent, cluster, Lookups::new(&[]), book, events_tx)
            .run(Duration::from_millis(100), stopped)
            .await;
        assert!(matches!(&*events.borrow(), Some(GossipEvent::Terminated(_))));
    }
}
