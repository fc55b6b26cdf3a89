//! Transfers and moved jobs take effect whole and once, whatever breaks. A longer run:
//!
//! ```text
//! SHOAL_CHAOS_TRANSFERS=100000 cargo test -p shoal-node --test it -- chaos::transfers --ignored --nocapture
//! ```

use super::{CALL_TIMEOUT, Cluster, Fault, NODES, draw_fault, listen};
use crate::support::{
    cluster::{connect_by, eventually},
    hosts::in_own_network,
};
use futures::future::{join, join_all};
use rand::{SeedableRng as _, rngs::StdRng};
use redis::{FromRedisValue, Pipeline, aio::MultiplexedConnection};
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::time::{Instant, sleep, timeout};

/// Each has a slot of its own, so every node leads some.
const BANKS: usize = 6;
/// Those of one bank use different nodes.
const CLIENTS: usize = BANKS * NODES;
const BROKEN: Duration = Duration::from_millis(700);
/// What clients rest after each call, which leaves the processor to the nodes.
const PACE: Duration = Duration::from_millis(10);
/// After this long, a coordinator turns to another leader.
const INTERRUPTED: Duration = Duration::from_millis(250);
const TRANSFER: &str =
    "redis.call('DECR', KEYS[1]) redis.call('INCR', KEYS[2]) return redis.call('RPUSH', KEYS[3], ARGV[1])";

/// What the clients of one bank were told.
#[derive(Default)]
struct Bank {
    /// By the list that should have a number: whether its call was acknowledged.
    sent: RefCell<BTreeMap<(&'static str, u64), bool>>,
    taken: RefCell<BTreeSet<u64>>,
}

#[derive(Default)]
struct Clients {
    banks: [Bank; BANKS],
    calls: Cell<u64>,
    /// Calls on several keys, and those of them that have failed or met a fault.
    transfers: Cell<u64>,
    interrupted: Cell<u64>,
    is_over: Cell<bool>,
}

fn key(bank: usize, name: &str) -> String {
    format!("{{bank {bank}}}{name}")
}

async fn open(node: usize) -> Option<MultiplexedConnection> {
    timeout(CALL_TIMEOUT, connect_by(&format!("redis://{}/", listen()[node].resp))).await.ok()?.ok()
}

async fn ask<T: FromRedisValue>(connection: &mut MultiplexedConnection, request: &Pipeline) -> Option<T> {
    timeout(CALL_TIMEOUT, request.query_async(connection)).await.ok()?.ok()
}

impl Clients {
    async fn work(&self, bank: usize, node: usize) {
        let mut connection = None;
        while !self.is_over.get() {
            sleep(PACE).await;
            connection = match connection {
                None => open(node).await,
                Some(mut open) => self.call(bank, &mut open).await.then_some(open),
            };
        }
    }

    /// Returns whether it has an answer.
    async fn call(&self, bank: usize, connection: &mut MultiplexedConnection) -> bool {
        let number = self.calls.replace(self.calls.get() + 1);
        let [from, to, log, waiting, working] =
            ["from", "to", "log", "waiting", "working"].map(|name| key(bank, name));
        let mut request = redis::pipe();
        let (list, _) = match number % 4 {
            0 => (Some("log"), request.cmd("EVAL").arg(TRANSFER).arg(3).arg(&[from, to, log]).arg(number)),
            1 => {
                (Some("log"), request.atomic().decr(from, 1).ignore().incr(to, 1).ignore().rpush(log, number))
            }
            2 => (Some("jobs"), request.rpush(waiting, number)),
            _ => (None, request.cmd("BLMOVE").arg(&[waiting, working]).arg(&["LEFT", "RIGHT", "0.01"])),
        };
        let began = Instant::now();
        let answer: Option<(Option<u64>,)> = ask(connection, &request).await;
        let Bank { sent, taken } = &self.banks[bank];
        match (list, answer) {
            (Some(list), _) => _ = sent.borrow_mut().insert((list, number), answer.is_some()),
            (None, Some((Some(job),))) => assert!(taken.borrow_mut().insert(job), "job {job} is taken twice"),
            (None, _) => {}
        }
        if list != Some("jobs") {
            self.transfers.update(|count| count + 1);
            self.interrupted
                .update(|count| count + u64::from(answer.is_none() || began.elapsed() > INTERRUPTED));
        }
        answer.is_some()
    }

    async fn audit(&self, bank: usize) {
        let mut request = redis::pipe();
        request.atomic().incr(key(bank, "from"), 0).incr(key(bank, "to"), 0);
        for list in ["log", "waiting", "working"] {
            request.lrange(key(bank, list), 0, -1);
        }
        let mut found = None;
        eventually("the bank is read", async || {
            let Some(mut connection) = open(bank % NODES).await else { return false };
            found = ask::<(i64, i64, Vec<u64>, Vec<u64>, Vec<u64>)>(&mut connection, &request).await;
            found.is_some()
        })
        .await;
        let ((from, to, log, waiting, working), Bank { sent, taken }) = (found.unwrap(), &self.banks[bank]);
        assert_eq!([-from, to], [log.len() as i64; 2], "a transfer of bank {bank} is torn");
        assert!(taken.borrow().is_subset(&working.iter().copied().collect()), "a job that was taken is lost");
        let mut sent = sent.take();
        let jobs = waiting.into_iter().chain(working).map(|job| ("jobs", job));
        for element in log.into_iter().map(|transfer| ("log", transfer)).chain(jobs) {
            assert!(sent.remove(&element).is_some(), "{element:?} is doubled");
        }
        sent.retain(|_, is_acknowledged| *is_acknowledged);
        assert_eq!(sent, BTreeMap::new(), "these are lost");
    }
}

#[test]
#[ignore = "needs network namespaces"]
fn none_is_torn_lost_or_doubled() {
    if !in_own_network("members::chaos::transfers::none_is_torn_lost_or_doubled") {
        return;
    }
    let wanted = std::env::var("SHOAL_CHAOS_TRANSFERS").map_or(0, |count| count.parse().unwrap());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let (mut cluster, clients, mut rng) =
            (Cluster::start().await, Clients::default(), StdRng::seed_from_u64(1));
        let faults = async {
            let mut first = [Fault::CutOff(0), Fault::Freeze(1), Fault::Kill(2)].into_iter();
            let mut further = || (clients.transfers.get() < wanted).then(|| draw_fault(&mut rng));
            while let Some(fault) = first.next().or_else(&mut further) {
                let enough = clients.transfers.get() + 100 + wanted / 200;
                eventually("transfers go on", async || clients.transfers.get() >= enough).await;
                cluster.suffer(fault, BROKEN).await;
                cluster.all_ready().await;
            }
            clients.is_over.set(true);
        };
        join(faults, join_all((0..CLIENTS).map(|client| clients.work(client / NODES, client % NODES)))).await;
        join_all((0..BANKS).map(|bank| clients.audit(bank))).await;
        eprintln!(
            "{} calls on several keys, {} interrupted",
            clients.transfers.get(),
            clients.interrupted.get()
        );
    });
}
