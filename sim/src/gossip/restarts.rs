//! Many nodes go through three rolling restarts, beside one in a crash loop, where no datagram above 1,400 bytes passes.
//!
//! `shoal-sim gossip restarts SEED [NODES [WAVES [LOSS]]]`: a restart takes the nodes in so many waves, and so many datagrams in a hundred are
//! lost. It fails if a living node is called down, and prints what gossip costs.

use super::world::{World, ip};
use anyhow::{Context as _, ensure};
use madsim::net::NetSim;
use shoal_membership::{
    config::GossipConfig,
    hooks::{self, Quirk},
};
use shoal_proto::types::{Member, NodeId, OwnerTable, Phase, RingRecord, Settings, WriterId};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const RESTARTS: usize = 3;
/// How long a start in the crash loop lasts.
const CRASH: Duration = Duration::from_secs(1);
/// How long the cost at rest is measured.
const REST: Duration = Duration::from_secs(3);

pub(super) struct Plan {
    nodes: usize,
    waves: usize,
    loss_percent: usize,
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

    pub(super) async fn run(self, seed: u64) -> Arc<World> {
        hooks::seed(seed);
        NetSim::current().update_config(|config| config.packet_loss_rate = self.loss_percent as f64 / 100.0);
        // The last node is in the crash loop.
        let (interval, record, last) = (GossipConfig::lan().interval, Some(record()), self.nodes);
        (0..=last)
            .for_each(|it| hooks::arm("gossip fragments lost", &ip(it).to_string(), Quirk::Percent(100)));
        let world =
            World { interval, seeds: last, judged: last + 1, record, ..World::default() }.boot(last + 1);
        println!("{} nodes find each other in {:.1?}", self.nodes, world.settle(0..last).await);
        println!("at rest: {}", world.cost(sleep(REST)).await);

        let looping = world.clone();
        tokio::spawn(async move {
            loop {
                sleep(CRASH).await;
                World::revive(looping.kill(last));
            }
        });
        for restart in 1..=RESTARTS {
            let waves = async {
                for wave in 0..self.waves {
                    (wave..self.nodes).step_by(self.waves).for_each(|it| World::revive(world.kill(it)));
                    world.settle(0..last).await;
                }
            };
            println!("rolling restart {restart}: {}", world.cost(waves).await);
        }

        world.kill(0);
        let noticed = world.all_see(1..last, 0..1, |it| !it.live).await;
        println!("all notice a death within {noticed:.1?}; no living node was called down");
        world
    }
}

impl World {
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
        let per = took.as_secs_f64() * self.nodes.lock().len() as f64;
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
