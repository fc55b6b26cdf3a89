//! Many nodes go through three rolling restarts, beside one in a crash loop, where no datagram above 1,400 bytes passes.
//!
//! `shoal-sim gossip restarts SEED [NODES [WAVES [LOSS]]]`: a restart takes the nodes in so many waves, and so many datagrams in a hundred are
//! lost. It fails if a living node is called down, and prints what gossip costs.

use super::start;
use anyhow::{Context as _, ensure};
use madsim::{
    net::NetSim,
    runtime::{Handle, NodeHandle},
};
use parking_lot::Mutex;
use shoal_membership::{
    Cluster, NodeInfo,
    config::GossipConfig,
    gossip::GossipCounters,
    hooks::{self, Quirk},
};
use shoal_proto::types::{Member, NodeId, OwnerTable, Phase, RingRecord, Settings, WriterId};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const RESTARTS: usize = 3;
/// From a kill to the next start.
const DOWNTIME: Duration = Duration::from_millis(100);
/// How long a start in the crash loop lasts.
const CRASH: Duration = Duration::from_secs(1);
/// How long the cost at rest is measured.
const REST: Duration = Duration::from_secs(3);
/// Far more than a wave takes.
const PATIENCE: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

pub(super) struct Plan {
    nodes: usize,
    waves: usize,
    loss_percent: usize,
}

struct World {
    /// The starts of every node. The last node is in the crash loop.
    nodes: Vec<Mutex<Starts>>,
    counters: Mutex<Vec<Arc<GossipCounters>>>,
    began: Instant,
}

#[derive(Default)]
struct Starts {
    /// The generation that runs, or is about to.
    generation: u64,
    cluster: Option<Arc<Cluster>>,
}

impl Plan {
    pub(super) fn parse(mut words: impl Iterator<Item = String>) -> anyhow::Result<Self> {
        let mut next =
            |default| words.next().map_or(Ok(default), |it| it.parse()).context("expected a number");
        let plan = Self { nodes: next(26)?, waves: next(2)?, loss_percent: next(0)? };
        ensure!((4..=1_024).contains(&plan.nodes), "there must be 4 to 1,024 nodes");
        ensure!(
            (2..=plan.nodes).contains(&plan.waves),
            "there must be at least two waves, and no more than nodes"
        );
        ensure!(plan.loss_percent < 100, "the loss must be below 100");
        Ok(plan)
    }

    pub(super) async fn run(self, seed: u64) {
        hooks::seed(seed);
        NetSim::current().update_config(|config| config.packet_loss_rate = self.loss_percent as f64 / 100.0);
        let nodes = Vec::from_iter((0..=self.nodes).map(|_| Mutex::default()));
        let world = Arc::new(World { nodes, counters: Mutex::default(), began: Instant::now() });
        let machines = Vec::from_iter((0..=self.nodes).map(|number| world.boot(number)));
        println!("{} nodes find each other in {:.1?}", self.nodes, world.settle().await);
        println!("at rest: {}", world.cost(sleep(REST)).await);

        let (looping, machine, last) = (world.clone(), machines[self.nodes].clone(), self.nodes);
        tokio::spawn(async move {
            loop {
                sleep(CRASH).await;
                looping.restart(last, &machine);
            }
        });
        for restart in 1..=RESTARTS {
            let waves = async {
                for wave in 0..self.waves {
                    (wave..self.nodes).step_by(self.waves).for_each(|it| world.restart(it, &machines[it]));
                    world.settle().await;
                }
            };
            println!("rolling restart {restart}: {}", world.cost(waves).await);
        }

        world.nodes[0].lock().generation += 1;
        Handle::current().kill(machines[0].id());
        let is_down = |node: &NodeInfo| number_of(node) != 0 || !node.live;
        let noticed = world.until("a death is noticed", 1, |nodes| nodes.into_iter().all(is_down)).await;
        println!("all notice a death within {noticed:.1?}; no living node was called down");
    }
}

impl World {
    fn boot(self: &Arc<Self>, number: usize) -> NodeHandle {
        hooks::arm("gossip fragments lost", &ip(number).to_string(), Quirk::Percent(100));
        self.nodes[number].lock().generation = 1;
        let world = self.clone();
        Handle::current().create_node().ip(ip(number)).init(move || world.clone().live(number)).build()
    }

    fn restart(&self, number: usize, machine: &NodeHandle) {
        let mut starts = self.nodes[number].lock();
        *starts = Starts { generation: starts.generation + 1, cluster: None };
        drop(starts);
        let machine = machine.id();
        Handle::current().kill(machine);
        tokio::spawn(async move {
            sleep(DOWNTIME).await;
            Handle::current().restart(machine);
        });
    }

    /// One start of one node. A start that it has seen alive must stay so while it runs.
    async fn live(self: Arc<Self>, number: usize) {
        let (name, generation) = (format!("shoal-cache-{number:03}"), self.nodes[number].lock().generation);
        let seeds = Vec::from_iter((0..self.nodes.len() - 1).map(ip));
        let (cluster, gossip) =
            start(&name, generation, ip(number), &seeds, GossipConfig::lan().interval).await;
        cluster.publish_record(record());
        self.nodes[number].lock().cluster = Some(cluster.clone());
        self.counters.lock().push(gossip.counters());
        let (mut views, mut seen_alive) = (cluster.subscribe(), vec![0; self.nodes.len()]);
        loop {
            let view = views.borrow_and_update().clone();
            let mut alive = vec![0; self.nodes.len()];
            view.nodes().values().filter(|it| it.live).for_each(|it| alive[number_of(it)] = it.generation);
            for (other, starts) in self.nodes.iter().enumerate() {
                let runs = starts.lock().generation;
                assert!(
                    seen_alive[other] != runs || alive[other] == runs,
                    "{name} calls node {other} down at {:?}",
                    self.began.elapsed()
                );
            }
            seen_alive = alive;
            assert_eq!(*gossip.events().borrow(), None);
            views.changed().await.unwrap();
        }
    }

    /// Waits until all see the present start of all others alive, the crash loop aside.
    async fn settle(&self) -> Duration {
        let steady = self.nodes.len() - 1;
        let is_present = |node: &&NodeInfo| {
            let number = number_of(node);
            number < steady && node.live && node.generation == self.nodes[number].lock().generation
        };
        self.until("all see each other", 0, |nodes| nodes.into_iter().filter(is_present).count() == steady)
            .await
    }

    /// Waits until `holds` for the nodes in the view of each node from `first` on. Returns how long that took.
    async fn until(&self, what: &str, first: usize, holds: impl Fn(Vec<&NodeInfo>) -> bool) -> Duration {
        let began = Instant::now();
        for watcher in &self.nodes[first..self.nodes.len() - 1] {
            let view = || watcher.lock().cluster.as_ref().map(|cluster| cluster.view());
            while !view().is_some_and(|view| holds(view.nodes().values().collect())) {
                assert!(began.elapsed() < PATIENCE, "not within {PATIENCE:?}: {what}");
                sleep(POLL).await;
            }
        }
        began.elapsed()
    }

    /// What a node sends on average while `work` goes on.
    async fn cost(&self, work: impl Future<Output = ()>) -> String {
        let sent = || {
            let counters = self.counters.lock();
            let datagrams: u64 = counters.iter().map(|it| it.snapshot().sealed).sum();
            (counters.iter().map(|it| it.sealed_bytes()).sum::<u64>() as f64, datagrams as f64)
        };
        let (began, before) = (Instant::now(), sent());
        work.await;
        let (took, after) = (began.elapsed(), sent());
        let per = took.as_secs_f64() * self.nodes.len() as f64;
        let (bytes, datagrams) = ((after.0 - before.0) / per, (after.1 - before.1) / per);
        format!("{bytes:.0} bytes in {datagrams:.0} datagrams per node and second, for {took:.1?}")
    }
}

/// Gossip takes only its cluster's id and its number from a record, so one member will do.
fn record() -> Arc<RingRecord> {
    let member = Member {
        node_id: NodeId::new("shoal-cache-000").unwrap(),
        generation_floor: 0,
        writer_id: WriterId::member(1).unwrap(),
        zone: String::new(),
        capacity: 100,
        peer_address: String::new(),
        left_behind: false,
    };
    let table = OwnerTable::new(1, vec![0]).unwrap();
    Arc::new(RingRecord::new(1, 1, Phase::New, vec![member], table, Settings::default()).unwrap())
}

fn ip(number: usize) -> IpAddr {
    IpAddr::from([10, 0, (number / 250) as u8, (number % 250) as u8 + 1])
}

fn number_of(node: &NodeInfo) -> usize {
    node.node_id.as_str().rsplit('-').next().and_then(|number| number.parse().ok()).unwrap()
}
