//! What clients do in a run with operations on several keys.

use super::{
    World, actor, machine,
    resp::{Connections, is_in_doubt},
};
use crate::{
    features::Workload,
    judges::Event,
    timeline::{Entry, Kind},
    transfers::{Call, Habits, Record},
};
use madsim::task::JoinHandle;

use rand::RngExt;
use shoal_proto::types::Output;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long the second region may take to show what the first has.
const LIMIT: Duration = Duration::from_secs(60);

/// Starts a client. It returns once the calls of the run are used up.
pub(super) fn start(world: &Arc<World>, client: u16) -> JoinHandle<()> {
    let world = world.clone();
    machine(client).spawn(async move {
        let (mut rng, redis) = (world.options.stream(&format!("client {client}")), Connections::default());
        while world.take_call(&actor(client)) {
            sleep(world.options.think.mul_f64(rng.random_range(0.0..2.0))).await;
            let (call, lot) =
                (habits(&world).draw(&mut rng), &mut world.options.stream(&rng.random::<u64>().to_string()));
            let Some((via, _)) = world.turn(&actor(client), None, lot).await else { continue };
            send(&world, &redis, via, call).await;
            if call == Call::Audit {
                audit_abroad(&world, &redis, via).await;
            }
        }
    })
}

/// Has a new client make one call.
pub(crate) fn begin(world: &Arc<World>, client: u16, via: usize, call: Call) -> JoinHandle<()> {
    let world = world.clone();
    machine(client).spawn(async move { _ = send(&world, &Connections::default(), via, call).await })
}

/// Reads the accounts through every node, and waits until a second region shows the same.
pub(super) async fn audit(world: Arc<World>) {
    world.await_audit().await;
    let (redis, mut at_home) = (Connections::default(), None);
    for node in world.cluster.nodes() {
        at_home = send(&world, &redis, node, Call::Audit).await;
    }
    let arrival = async {
        while audit_abroad(&world, &redis, 0).await != at_home {
            sleep(Duration::from_millis(500)).await;
        }
    };
    let is_due =
        !world.plan.shape.regions.is_empty() && !world.has_evicted() && world.forfeited(None).is_none();
    if is_due && timeout(LIMIT, arrival).await.is_err() {
        world.object("regions converge", format!("the second region differs after {LIMIT:?}"));
    }
}

fn habits(world: &World) -> Habits {
    match world.options.workload() {
        _ if !world.plan.script.atomic.is_empty() => Habits::default(),
        Workload::Transfers => Habits::of(&world.options),
        _ => Habits::of(&world.options).beside_others(),
    }
}

/// Audits the second region. No judge sees that: it may find half of a transfer, but must undo nothing.
async fn audit_abroad(world: &World, redis: &Connections, via: usize) -> Option<Output> {
    let via = *world.cluster.region(1).get(via % world.options.nodes)?;
    redis.call((via, ""), &habits(world).lines(0, Call::Audit), world.options.request_timeout).await.ok()
}

async fn send(world: &World, redis: &Connections, via: usize, call: Call) -> Option<Output> {
    let (number, start) = (world.number(), world.journal.now());
    let lines = habits(world).lines(number, call);
    let answer = redis.call((via, ""), &lines, 2 * world.options.request_timeout).await;
    if let Err(failure) = &answer {
        world.journal.note(&format!("call {number}: {}", failure.error));
    }
    let answer = answer
        .map_err(|failure| failure.maybe)
        .and_then(|output| error_in(&output).map(is_in_doubt).map_or(Ok(output), Err));
    let output = answer.clone().ok();
    let record = Record { number, call, start, end: world.journal.now(), answer };
    let outline = record.outline(via);
    let kind =
        if matches!(call, Call::Audit | Call::Balances | Call::Read(_)) { Kind::Read } else { Kind::Write };
    let entry = Entry { kind, row: format!("via node {via}"), ..Entry::of(&outline, record.line()) };
    world.journal.add(entry, Event::Transfer(record, via));
    output
}

/// The error of a command of a transaction.
fn error_in(output: &Output) -> Option<&str> {
    match output {
        Output::Error(error) => Some(error),
        Output::Array(items) => items.iter().find_map(error_in),
        _ => None,
    }
}
