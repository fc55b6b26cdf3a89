//! On a healthy cluster, a connection sees its own increment at ONE, also through a node that holds no copy.
//!
//! A fault may make a read ask another owner, and faults fill most of a run. So this follows the heal.

use super::{
    World, machine,
    resp::{Connections, Timeout},
};
use crate::{
    cluster::set_weather,
    fault::Weather,
    judges::{Event, Fact},
    timeline::Entry,
};
use futures::future::join_all;
use shoal_proto::types::Key;
use std::{sync::Arc, time::Duration};

/// One message may take longer than two others in a row.
const UNEVEN: Weather = Weather { loss_percent: 0, latency_min_ms: 1, latency_max_ms: 12, spikes: false };
const ROUND_TRIP: Duration = Duration::from_millis(30);
/// The counters of each node's client.
const COUNTERS: usize = 20;
/// No other client has a number near this one.
const FIRST_CLIENT: u16 = 61_000;

/// Increments counters through every node, and reads each back.
pub(crate) async fn run(world: &Arc<World>) {
    // A read that hedges may get the answer of the third owner first.
    if world.options.read_patience < ROUND_TRIP || !is_calm(world) {
        return;
    }
    set_weather(UNEVEN);
    let start = |node| machine(FIRST_CLIENT + node as u16).spawn(read_back(world.clone(), node));
    let calls = join_all(world.cluster.up().into_iter().map(start)).await;
    if is_calm(world) {
        calls.into_iter().flatten().flatten().for_each(|(entry, event)| world.journal.add(entry, event));
    }
}

/// Whether all nodes agree on whom to ask first.
fn is_calm(world: &Arc<World>) -> bool {
    world.cluster.running().all(|(_, running)| {
        let (status, slow) = (running.info().status(), running.info().slow_members());
        slow.is_empty() && status.nodes.iter().all(|it| !it.member || (it.live && it.info.ready))
    })
}

async fn read_back(world: Arc<World>, node: usize) -> Vec<Fact> {
    let is_elsewhere = |name: &String| {
        Key::new(name.clone()).is_ok_and(|key| !world.cluster.owners_of(&key).contains(&node))
    };
    let names = (0..10 * COUNTERS).map(|number| format!("seen:{node}:{number}"));
    let keys: Vec<String> = names.filter(is_elsewhere).take(COUNTERS + 1).collect();
    let (connections, timeout) = (Connections::default(), Timeout::Total(world.options.request_timeout));
    let mut calls = Vec::new();
    let pairs = keys.iter().zip(keys.iter().skip(1));
    // Only the second turn can meet an old value: a miss is checked with another owner.
    for (other, counter) in pairs.clone().chain(pairs) {
        // The first key has a message leave for an owner that the counter may have, too.
        let lines = [format!("INCR {counter}"), format!("MGET {other} {counter}")];
        for (entry, reply) in connections.timed(&world.journal, (node, ""), &lines, timeout).await {
            calls.push((Entry { key: Some(counter.clone()), ..entry }, Event::OwnEdit(reply.ok())));
        }
    }
    calls
}
