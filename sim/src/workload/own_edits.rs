//! On a healthy cluster, a connection sees its own increment at ONE, also through a node that holds no copy.
//!
//! A fault may make a read ask another owner, and faults fill most of a run. So this follows the heal.

use super::{
    World, machine,
    resp::{Connections, Endpoint, Timeout, entry},
};
use crate::{cluster::set_weather, fault::Weather, timeline::Entry};
use futures::future::join_all;
use shoal_proto::types::{Key, Output};
use std::{sync::Arc, time::Duration};

/// One message may take longer than two others in a row.
const UNEVEN: Weather = Weather { loss_percent: 0, latency_min_ms: 1, latency_max_ms: 12, spikes: false };
const ROUND_TRIP: Duration = Duration::from_millis(30);
/// The counters of each node's client.
const COUNTERS: usize = 20;
/// No other client has a number near this one.
const FIRST_CLIENT: u16 = 61_000;

/// Increments counters through every node, and reads each back. Returns the reads that missed their increment.
pub(crate) async fn missed(world: &Arc<World>) -> Vec<String> {
    // A read that hedges may get the answer of the third owner first.
    if world.options.read_patience < ROUND_TRIP || !is_calm(world) {
        return Vec::new();
    }
    set_weather(UNEVEN);
    let clients = world
        .cluster
        .up()
        .into_iter()
        .map(|node| machine(FIRST_CLIENT + node as u16).spawn(read_back(world.clone(), node)));
    let missed: Vec<String> =
        join_all(clients).await.into_iter().flat_map(|it| it.unwrap_or_default()).collect();
    if is_calm(world) { missed } else { Vec::new() }
}

/// Whether all nodes agree on whom to ask first.
fn is_calm(world: &Arc<World>) -> bool {
    world.cluster.up().into_iter().filter_map(|node| world.cluster.node(node)).all(|running| {
        let (status, slow) = (running.info().status(), running.info().slow_members());
        slow.is_empty() && status.nodes.iter().all(|it| !it.member || (it.live && it.info.ready))
    })
}

async fn read_back(world: Arc<World>, node: usize) -> Vec<String> {
    let is_elsewhere = |name: &String| {
        Key::new(name.clone()).is_ok_and(|key| !world.cluster.owners_of(&key).contains(&node))
    };
    let names = (0..10 * COUNTERS).map(|number| format!("seen:{node}:{number}"));
    let keys: Vec<String> = names.filter(is_elsewhere).take(COUNTERS + 1).collect();
    let (connections, endpoint) = (Connections::default(), Endpoint::new(world.cluster.resp_address(node)));
    let mut missed = Vec::new();
    let pairs = keys.iter().zip(keys.iter().skip(1));
    // Only the second turn can meet an old value: a miss is checked with another owner.
    for (other, counter) in pairs.clone().chain(pairs) {
        // The first key has a message leave for an owner that the counter may have, too.
        let lines = [format!("INCR {counter}"), format!("MGET {other} {counter}")];
        let from = world.journal.now();
        let replies = connections
            .pipeline(endpoint.clone(), &lines, Timeout::Total(world.options.request_timeout))
            .await;
        let calls = [0, 1].map(|index| Entry {
            key: Some(counter.clone()),
            ..entry(node, &lines[index], from..world.journal.now(), &replies[index])
        });
        if let [Ok(Output::Integer(count)), Ok(Output::Array(values))] = &replies[..]
            && values.last() != Some(&Output::Bulk(count.to_string().into()))
        {
            missed.push(format!(
                "a read misses the increment before it\n  {}\n  {}",
                calls[0].text, calls[1].text
            ));
        }
        calls.into_iter().for_each(|call| world.journal.record(call));
    }
    missed
}
