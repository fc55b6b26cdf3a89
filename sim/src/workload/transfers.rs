//! What clients do in a run with operations on several keys.

use super::{
    World, actor, machine,
    resp::{Connections, Endpoint, is_in_doubt},
};
use crate::{
    cluster::Cluster,
    timeline::{Entry, Kind},
    transfers::{Call, Habits, Record},
};
use madsim::task::JoinHandle;
use parking_lot::Mutex;
use rand::RngExt;
use shoal_proto::types::Output;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// What the clients of a run share.
#[derive(Default)]
pub(crate) struct Ledger {
    pub(crate) habits: Habits,
    pub(crate) records: Mutex<Vec<Record>>,
    /// The second region.
    pub(crate) abroad: Option<Arc<Cluster>>,
    begun: AtomicU64,
}

/// Starts all clients. Each returns once the calls of the run are used up.
pub(crate) fn start(world: &World, ledger: &Arc<Ledger>) -> Vec<JoinHandle<()>> {
    let start = |client| {
        let (world, ledger) = (world.clone(), ledger.clone());
        machine(client).spawn(async move {
            let mut rng = world.options.stream(&format!("client {client}"));
            let redis = Connections::default();
            while world.take_call(client) {
                sleep(world.options.think.mul_f64(rng.random_range(0.0..2.0))).await;
                let (via, call) = (rng.random_range(0..world.cluster.size()), ledger.habits.draw(&mut rng));
                if !world.journal.steps.call(&actor(client), None).await {
                    continue;
                }
                ledger.call(&world, &redis, via, call).await;
                if call == Call::Audit {
                    ledger.audit_abroad(&world, &redis, via).await;
                }
            }
        })
    };
    (0..world.options.clients).map(start).collect()
}

/// Has a new client make one call. It returns whether the call has an answer.
pub(crate) fn begin(
    world: &World,
    ledger: &Arc<Ledger>,
    client: u16,
    via: usize,
    call: Call,
) -> JoinHandle<bool> {
    let (world, ledger) = (world.clone(), ledger.clone());
    machine(client).spawn(async move { ledger.call(&world, &Connections::default(), via, call).await })
}

/// Whether the second region comes to show what the last audit has found.
pub(crate) async fn reach_abroad(world: &World, ledger: &Arc<Ledger>, client: u16, limit: Duration) -> bool {
    let (world, ledger) = (world.clone(), ledger.clone());
    let at_home = ledger.records.lock().last().and_then(|audit| audit.answer.clone().ok());
    let arrival = async move {
        let redis = Connections::default();
        while ledger.audit_abroad(&world, &redis, 0).await != at_home {
            sleep(world.options.settle_step).await;
        }
    };
    timeout(limit, machine(client).spawn(arrival)).await.is_ok()
}

impl Ledger {
    pub(crate) fn new(habits: Habits, abroad: Option<Arc<Cluster>>) -> Arc<Self> {
        Arc::new(Self { habits, abroad, ..Self::default() })
    }

    /// Audits the second region. No judge sees that: it may find half of a transfer, but must undo nothing.
    async fn audit_abroad(&self, world: &World, redis: &Connections, via: usize) -> Option<Output> {
        let (address, lines) = (self.abroad.as_ref()?.resp_address(via), self.habits.lines(0, Call::Audit));
        redis.call(Endpoint::new(address), &lines, world.options.request_timeout).await.ok()
    }

    async fn call(&self, world: &World, redis: &Connections, via: usize, call: Call) -> bool {
        let (number, start) = (self.begun.fetch_add(1, Ordering::Relaxed) + 1, world.journal.now());
        let (address, lines) = (world.cluster.resp_address(via), self.habits.lines(number, call));
        let answer = redis.call(Endpoint::new(address), &lines, 2 * world.options.request_timeout).await;
        if let Err(failure) = &answer {
            world.journal.note(&format!("call {number}: {}", failure.error));
        }
        let answer = answer
            .map_err(|failure| failure.maybe)
            .and_then(|output| error_in(&output).map(is_in_doubt).map_or(Ok(output), Err));
        let is_answered = answer.is_ok();
        let record = Record { number, call, start, end: world.journal.now(), answer };
        let outline = record.outline(via);
        let kind = if matches!(call, Call::Audit | Call::Balances | Call::Read(_)) {
            Kind::Read
        } else {
            Kind::Write
        };
        let entry = Entry { kind, row: format!("via node {via}"), ..Entry::of(&outline, record.line()) };
        world.journal.operation(outline, entry);
        self.records.lock().push(record);
        is_answered
    }
}

/// The error of a command of a transaction.
fn error_in(output: &Output) -> Option<&str> {
    match output {
        Output::Error(error) => Some(error),
        Output::Array(items) => items.iter().find_map(error_in),
        _ => None,
    }
}
