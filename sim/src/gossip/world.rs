//! Nodes that only gossip, and what each of them sees.

use madsim::{runtime::Handle, task::NodeId as Machine};
use parking_lot::Mutex;
use shoal_membership::{
    Addresses, Cluster, Env, NodeInfo, Secrets, Seed,
    config::GossipConfig,
    env::{MemoryState, SystemClock},
    gossip::{Gossip, GossipCounters, GossipSettings},
};
use shoal_proto::types::{NodeId, RingRecord};
use std::{
    net::{IpAddr, SocketAddr},
    ops::Range,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::Xxh3Default;

/// Far more than anything here takes.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);
/// From a kill to the next start.
const DOWNTIME: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct World {
    pub(super) interval: Duration,
    /// So many of the first nodes are seeds.
    pub(super) seeds: usize,
    /// So many of them must never call a start down that they have seen alive, while it runs.
    pub(super) judged: usize,
    pub(super) record: Option<Arc<RingRecord>>,
    pub(super) nodes: Mutex<Vec<Node>>,
    pub(super) counters: Mutex<Vec<Arc<GossipCounters>>>,
    /// Of every view of every node.
    pub(super) digest: Mutex<Xxh3Default>,
}

pub(super) struct Node {
    pub(super) machine: Machine,
    /// The one that runs, or is next.
    generation: u64,
    pub(super) cluster: Option<Arc<Cluster>>,
}

impl World {
    pub(super) fn boot(self, nodes: usize) -> Arc<Self> {
        let (world, began) = (Arc::new(self), Instant::now());
        for number in 0..nodes {
            let shared = world.clone();
            let live = move || shared.clone().live(number, began);
            let machine = Handle::current().create_node().ip(ip(number)).init(live).build().id();
            world.nodes.lock().push(Node { machine, generation: 1, cluster: None });
        }
        world
    }

    pub(super) fn kill(&self, number: usize) -> Machine {
        let node = &mut self.nodes.lock()[number];
        (node.generation, node.cluster) = (node.generation + 1, None);
        Handle::current().kill(node.machine);
        node.machine
    }

    /// Starts a killed node after a moment.
    pub(super) fn revive(machine: Machine) {
        tokio::spawn(async move {
            sleep(DOWNTIME).await;
            Handle::current().restart(machine);
        });
    }

    /// Waits until these nodes see the present start of each other alive.
    pub(super) async fn settle(&self, nodes: Range<usize>) -> Duration {
        let is_present =
            |it: &NodeInfo| it.live && it.generation == self.nodes.lock()[number_of(it)].generation;
        self.all_see(nodes.clone(), nodes, is_present).await
    }

    /// Waits until each of `watchers` sees that something `holds` for each of `watched`. Returns how long that took.
    pub(super) async fn all_see(
        &self,
        watchers: Range<usize>,
        watched: Range<usize>,
        holds: impl Fn(&NodeInfo) -> bool,
    ) -> Duration {
        let (began, is_right) =
            (Instant::now(), |it: &&NodeInfo| watched.contains(&number_of(it)) && holds(it));
        for watcher in watchers {
            let view = || self.nodes.lock()[watcher].cluster.as_ref().map(|cluster| cluster.view());
            while view().is_none_or(|view| view.nodes().values().filter(is_right).count() < watched.len()) {
                assert!(began.elapsed() < PATIENCE, "node {watcher} is wrong about the nodes {watched:?}");
                sleep(POLL).await;
            }
        }
        began.elapsed()
    }

    /// One start of one node.
    async fn live(self: Arc<Self>, number: usize, began: Instant) {
        let (name, generation) = (format!("shoal-cache-{number:03}"), self.nodes.lock()[number].generation);
        let cluster = Arc::new(Cluster::new(NodeInfo {
            node_id: NodeId::new(&name).unwrap(),
            generation,
            addresses: Addresses::default(),
            zone: String::new(),
            capacity: 100,
            ring: None,
            ready: false,
            live: true,
        }));
        let address = SocketAddr::new(ip(number), 7382);
        let settings = GossipSettings {
            cluster: "test".into(),
            incarnation: generation,
            secrets: Secrets::new(["correct horse"]),
            listen: address,
            advertise: address,
            seeds: (0..self.seeds).map(|seed| format!("{}:7382", ip(seed))).collect(),
            timing: GossipConfig { interval: self.interval, ..GossipConfig::lan() },
        };
        let (clock, state) = (Arc::new(SystemClock::default()), Arc::new(MemoryState::default()));
        let env = Env { clock, seed: Seed(generation).derive(&name), state, snapshot: None };
        let gossip = Gossip::start(settings, cluster.clone(), &env).await.unwrap();
        self.record.iter().for_each(|record| cluster.publish_record(record.clone()));
        self.nodes.lock()[number].cluster = Some(cluster.clone());
        self.counters.lock().push(gossip.counters());
        let (mut views, mut seen_alive) = (cluster.subscribe(), vec![0; self.nodes.lock().len()]);
        loop {
            let (view, now) = (views.borrow_and_update().clone(), began.elapsed());
            let mut alive = vec![0; seen_alive.len()];
            view.nodes().values().filter(|it| it.live).for_each(|it| alive[number_of(it)] = it.generation);
            for (other, node) in self.nodes.lock().iter().enumerate().filter(|_| number < self.judged) {
                let is_called_down = seen_alive[other] == node.generation && alive[other] != node.generation;
                assert!(!is_called_down, "{name} calls node {other} down at {now:?}");
            }
            self.digest.lock().update(format!("{now:?} {number} {alive:?}").as_bytes());
            seen_alive = alive;
            assert_eq!(*gossip.events().borrow(), None);
            views.changed().await.unwrap();
        }
    }
}

pub(super) fn ip(number: usize) -> IpAddr {
    IpAddr::from([10, 0, (number / 250) as u8, (number % 250) as u8 + 1])
}

fn number_of(node: &NodeInfo) -> usize {
    node.node_id.as_str().rsplit('-').next().and_then(|number| number.parse().ok()).unwrap()
}
