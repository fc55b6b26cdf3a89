//! Gossip alone: five nodes on a simulated network that is cut, and on which they are killed.
//!
//! `shoal-sim gossip SCENARIO SEED` runs one scenario and prints a digest of all that the nodes saw.

mod restarts;

use anyhow::Context as _;
use madsim::{
    net::NetSim,
    runtime::{Handle, NodeHandle, Runtime},
};
use parking_lot::Mutex;
use shoal_membership::{
    Addresses, Cluster, ClusterView, Env, NodeInfo, Secrets, Seed,
    config::GossipConfig,
    env::{MemoryState, SystemClock},
    gossip::{Gossip, GossipSettings},
};
use shoal_proto::types::NodeId;
use std::{
    collections::BTreeMap,
    future::Future,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::Arc,
    time::Duration,
};
use tokio::time::{Instant, timeout};

type Run = Pin<Box<dyn Future<Output = World>>>;
type Scenario = fn() -> Run;

/// What can be run, by name.
const SCENARIOS: [(&str, Scenario); 4] = [
    ("faults", || Box::pin(faults())),
    ("loss", || Box::pin(loss())),
    ("network", || Box::pin(measure(GossipConfig::lan().interval))),
    ("machine", || Box::pin(measure(GossipConfig::local().interval))),
];

/// Far more than anything here takes.
const PATIENCE: Duration = Duration::from_secs(30);
const NODES: u8 = 5;

/// Five nodes, who can be killed, and what each has seen.
struct World {
    nodes: BTreeMap<u8, NodeHandle>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// The cluster view of each node's last start.
    clusters: Mutex<BTreeMap<u8, Arc<Cluster>>>,
    log: Mutex<Vec<String>>,
}

impl World {
    fn start(interval: Duration) -> Self {
        let shared = Arc::<Shared>::default();
        let start = |number: u8| {
            let shared = shared.clone();
            let init = move || run(number, interval, shared.clone());
            Handle::current().create_node().name(name_of(number)).ip(ip(number)).init(init).build()
        };
        let nodes = (1..=NODES).map(|number| (number, start(number))).collect();
        Self { nodes, shared }
    }

    fn cluster(&self, number: u8) -> Arc<Cluster> {
        self.shared.clusters.lock()[&number].clone()
    }

    /// Waits until each of `watchers` sees each of `watched` as `live`; returns how long that took.
    async fn all_see(&self, watchers: &[u8], watched: &[u8], live: bool) -> Duration {
        let start = Instant::now();
        // The nodes have not run yet when the world is new.
        while self.shared.clusters.lock().len() < usize::from(NODES) {
            tokio::task::yield_now().await;
        }
        for watcher in watchers {
            let others: Vec<_> = watched.iter().filter(|number| *number != watcher).collect();
            let what = format!("n{watcher} sees {watched:?} as live = {live}");
            eventually(&self.cluster(*watcher), &what, |view| {
                others
                    .iter()
                    .all(|number| heard(view, &name_of(**number)).is_some_and(|node| node.live == live))
            })
            .await;
        }
        start.elapsed()
    }

    fn kill(&self, number: u8) {
        Handle::current().kill(self.nodes[&number].id());
    }

    fn restart(&self, number: u8) {
        Handle::current().restart(self.nodes[&number].id());
    }

    fn clog(&self, number: u8) {
        NetSim::current().clog_node(self.nodes[&number].id());
    }

    fn unclog(&self, number: u8) {
        NetSim::current().unclog_node(self.nodes[&number].id());
    }
}

fn name_of(number: u8) -> String {
    format!("n{number}")
}

fn ip(number: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, number])
}

/// Starts to gossip as a node.
async fn start(
    name: &str,
    generation: u64,
    ip: IpAddr,
    seeds: &[IpAddr],
    interval: Duration,
) -> (Arc<Cluster>, Gossip) {
    let cluster = Arc::new(Cluster::new(NodeInfo {
        node_id: NodeId::new(name).unwrap(),
        generation,
        addresses: Addresses::default(),
        zone: String::new(),
        capacity: 100,
        ring: None,
        ready: false,
        live: true,
    }));
    let address = SocketAddr::new(ip, 7382);
    let settings = GossipSettings {
        cluster: "test".into(),
        incarnation: generation,
        secrets: Secrets::new(["correct horse"]),
        listen: address,
        advertise: address,
        seeds: seeds.iter().map(|seed| format!("{seed}:7382")).collect(),
        timing: GossipConfig { interval, ..GossipConfig::lan() },
    };
    let (clock, state) = (Arc::new(SystemClock::default()), Arc::new(MemoryState::default()));
    let env = Env { clock, seed: Seed(generation).derive(name), state, snapshot: None };
    let gossip = Gossip::start(settings, cluster.clone(), &env).await.unwrap();
    (cluster, gossip)
}

/// One start of one node: gossips and logs every view until it is killed.
async fn run(number: u8, interval: Duration, shared: Arc<Shared>) {
    let before = shared.clusters.lock().get(&number).map_or(0, |cluster| cluster.me().generation);
    let (cluster, gossip) = start(&name_of(number), before + 1, ip(number), &[ip(1), ip(2)], interval).await;
    shared.clusters.lock().insert(number, cluster.clone());
    let (mut views, events) = (cluster.subscribe(), gossip.events());
    loop {
        let view = views.borrow_and_update().clone();
        let seen: Vec<_> =
            view.nodes().values().map(|n| (&n.node_id, n.generation, n.live, n.ready)).collect();
        shared.log.lock().push(format!("{:?} n{number} {seen:?}", Instant::now()));
        assert_eq!(*events.borrow(), None);
        views.changed().await.unwrap();
    }
}

/// Death, partition and restart are seen by all.
async fn faults() -> World {
    let world = World::start(Duration::from_millis(100));
    let all = [1, 2, 3, 4, 5];
    world.all_see(&all, &all, true).await;

    world.kill(3);
    world.all_see(&[1, 2, 4, 5], &[3], false).await;
    world.all_see(&[1, 2, 4, 5], &[1, 2, 4, 5], true).await;

    world.clog(5);
    world.all_see(&[1, 2, 4], &[5], false).await;
    world.all_see(&[5], &[1, 2, 4], false).await;
    world.unclog(5);
    world.all_see(&[1, 2, 4, 5], &[1, 2, 4, 5], true).await;

    world.restart(3);
    for watcher in [1, 2, 4, 5] {
        eventually(&world.cluster(watcher), "n3 is back as its second start", |view| {
            heard(view, "n3").is_some_and(|node| node.live && node.generation == 2)
        })
        .await;
    }
    world.cluster(1).set_ready(true);
    for watcher in [2, 3, 4, 5] {
        eventually(&world.cluster(watcher), "n1 is ready", |view| heard(view, "n1").is_some_and(|n| n.ready))
            .await;
    }
    world
}

/// Runs the scenario that `words` name, by the seed after it.
pub(crate) fn main(mut words: impl Iterator<Item = String>) -> anyhow::Result<()> {
    let name = words.next().context("which scenario?")?;
    let seed = words.next().context("which seed?")?.parse().context("the seed must be a number")?;
    let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
    if name == "restarts" {
        runtime.block_on(restarts::Plan::parse(words)?.run(seed));
        std::process::exit(0)
    }
    let (_, scenario) = SCENARIOS.iter().find(|(known, _)| *known == name).context("no such scenario")?;
    let world = runtime.block_on(scenario());
    let log = world.shared.log.lock().join("\n");
    println!("digest {:016x} of {} lines", xxhash_rust::xxh3::xxh3_64(log.as_bytes()), log.lines().count());
    // As after a run of a whole cluster: tearing down tasks outside of the simulation would only risk a panic.
    std::process::exit(0)
}

/// Nobody is taken for dead because one datagram in ten is lost.
async fn loss() -> World {
    NetSim::current().update_config(|config| config.packet_loss_rate = 0.1);
    let world = World::start(Duration::from_millis(500));
    let all = [1, 2, 3, 4, 5];
    world.all_see(&all, &all, true).await;
    let start = Instant::now();
    let mut views = world.cluster(1).subscribe();
    while start.elapsed() < Duration::from_secs(300) {
        let _ = timeout(Duration::from_secs(10), views.changed()).await;
        let view = views.borrow_and_update().clone();
        assert!((1..=NODES).all(|number| heard(&view, &name_of(number)).is_some_and(|node| node.live)));
    }
    world
}

/// Discovery and detection take a few rounds.
async fn measure(interval: Duration) -> World {
    let (world, all) = (World::start(interval), [1, 2, 3, 4, 5]);
    let discovered = world.all_see(&all, &all, true).await;
    // Long enough for the detector to know the rhythm.
    tokio::time::sleep(60 * interval).await;
    world.kill(4);
    let detected = world.all_see(&[1, 2, 3, 5], &[4], false).await;
    assert!(discovered < 10 * interval, "discovered in {discovered:?}");
    assert!(detected < 10 * interval, "death detected in {detected:?}");
    world
}

fn heard<'a>(view: &'a ClusterView, name: &str) -> Option<&'a NodeInfo> {
    view.nodes().get(&NodeId::new(name).ok()?)
}

/// Waits until the view of `cluster` is as described.
async fn eventually(cluster: &Cluster, what: &str, holds: impl Fn(&ClusterView) -> bool) {
    let mut views = cluster.subscribe();
    let found = timeout(PATIENCE, views.wait_for(|view| holds(view))).await.is_ok();
    assert!(found, "never saw that {what}: {:#?}", cluster.view().nodes());
}
