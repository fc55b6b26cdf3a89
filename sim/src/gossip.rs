//! Gossip alone: five nodes on a simulated network that is cut, and on which they are killed.
//!
//! `shoal-sim gossip SCENARIO SEED` runs one scenario and prints a digest of all that the nodes saw.

mod restarts;
mod world;

use anyhow::{Context as _, bail};
use madsim::{net::NetSim, runtime::Runtime};
use shoal_membership::config::GossipConfig;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;
use world::World;

/// Runs the scenario that `words` name, by the seed after it.
pub(crate) fn main(mut words: impl Iterator<Item = String>) -> anyhow::Result<()> {
    let name = words.next().context("which scenario?")?;
    let seed = words.next().context("which seed?")?.parse().context("the seed must be a number")?;
    let runtime = Runtime::with_seed_and_config(seed, madsim::Config::default());
    let world = match name.as_str() {
        "faults" => runtime.block_on(faults()),
        "loss" => runtime.block_on(loss()),
        "network" => runtime.block_on(measure(GossipConfig::lan().interval)),
        "machine" => runtime.block_on(measure(GossipConfig::local().interval)),
        "restarts" => runtime.block_on(restarts::Plan::parse(words)?.run(seed)),
        _ => bail!("no such scenario"),
    };
    println!("digest {:016x}", world.digest.lock().digest());
    // As after a run of a whole cluster: tearing down tasks outside of the simulation would only risk a panic.
    std::process::exit(0)
}

fn five(interval: Duration, judged: usize) -> Arc<World> {
    World { interval, seeds: 2, judged, ..World::default() }.boot(5)
}

/// Death, partition and restart are seen by all.
async fn faults() -> Arc<World> {
    let world = five(Duration::from_millis(100), 0);
    world.settle(0..5).await;

    let dead = world.kill(4);
    world.all_see(0..4, 4..5, |it| !it.live).await;
    world.settle(0..4).await;

    let cut_off = world.nodes.lock()[3].machine;
    NetSim::current().clog_node(cut_off);
    world.all_see(0..3, 3..4, |it| !it.live).await;
    world.all_see(3..4, 0..3, |it| !it.live).await;
    NetSim::current().unclog_node(cut_off);
    world.settle(0..4).await;

    World::revive(dead);
    world.settle(0..5).await;
    world.nodes.lock()[0].cluster.as_ref().expect("it runs").set_ready(true);
    world.all_see(1..5, 0..1, |it| it.ready).await;
    world
}

/// Nobody is taken for dead because one datagram in ten is lost.
async fn loss() -> Arc<World> {
    NetSim::current().update_config(|config| config.packet_loss_rate = 0.1);
    let world = five(Duration::from_millis(500), 1);
    world.settle(0..5).await;
    sleep(Duration::from_secs(300)).await;
    world
}

/// Discovery and detection take a few rounds.
async fn measure(interval: Duration) -> Arc<World> {
    let world = five(interval, 0);
    let discovered = world.settle(0..5).await;
    // Long enough for the detector to know the rhythm.
    sleep(60 * interval).await;
    world.kill(4);
    let detected = world.all_see(0..4, 4..5, |it| !it.live).await;
    assert!(discovered < 10 * interval, "discovered in {discovered:?}");
    assert!(detected < 10 * interval, "death detected in {detected:?}");
    world
}
