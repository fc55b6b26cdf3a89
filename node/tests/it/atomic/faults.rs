//! Counters and a lock on real processes, each of which is frozen and then killed.

use crate::{
    members::processes::Processes,
    support::cluster::{connect_by, eventually, patient},
};
use futures::future::{join_all, join3};
use shoal_client::{CallOptions, Client, Key};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    ops::Range,
    time::Duration,
};
use tokio::time::{Instant, sleep};

const KEYS: [&str; 4] = ["north", "east", "south", "west"];
/// Clients rest between calls, so that they leave the machine to the nodes.
const PACE: Duration = Duration::from_millis(2);
/// A lock whose answer is lost stays taken for this long.
const LEASE: Duration = Duration::from_secs(2);

/// What all clients were told.
#[derive(Default)]
struct History {
    counts: RefCell<[BTreeSet<usize>; KEYS.len()]>,
    /// Increments without an answer, by key.
    doubtful: RefCell<[usize; KEYS.len()]>,
    /// Fencing tokens, each with a time through which it certainly held the lock.
    holds: RefCell<Vec<(u64, Range<Instant>)>>,
    is_over: Cell<bool>,
}

impl History {
    /// A Redis client that stays with one node.
    async fn count(&self, url: String) {
        let mut keys = (0..KEYS.len()).cycle();
        while self.goes_on().await {
            let Ok(mut node) = connect_by(&url).await else { continue };
            while let Some(key) = keys.next()
                && self.goes_on().await
            {
                let Ok(count) = redis::cmd("INCR").arg(KEYS[key]).query_async(&mut node).await else {
                    self.doubtful.borrow_mut()[key] += 1;
                    break;
                };
                assert!(self.counts.borrow_mut()[key].insert(count), "{} answered {count} twice", KEYS[key]);
            }
        }
    }

    async fn lock(&self, client: &Client) {
        let (key, options) = (Key::new("lock").unwrap(), CallOptions::default());
        while self.goes_on().await {
            let Ok(Some(token)) = client.lock(key.clone(), LEASE, &options).await else { continue };
            let taken = Instant::now();
            sleep(PACE).await;
            let held = taken..Instant::now();
            if matches!(client.unlock(key.clone(), token, &options).await, Ok(true)) {
                self.holds.borrow_mut().push((token.0, held));
            }
        }
    }

    async fn goes_on(&self) -> bool {
        sleep(PACE).await;
        !self.is_over.get()
    }

    /// Waits until every counter and the lock have had further answers.
    async fn advances(&self) {
        let answers = || {
            self.counts
                .borrow()
                .iter()
                .map(BTreeSet::len)
                .chain([self.holds.borrow().len()])
                .collect::<Vec<_>>()
        };
        let before = answers();
        eventually("operations go on", async || {
            answers().iter().zip(&before).all(|(now, before)| *now >= before + 2)
        })
        .await;
    }
}

async fn disturb(processes: &mut Processes, history: &History) {
    for node in 0..3 {
        history.advances().await;
        for signal in ["STOP", "CONT"] {
            processes.running[node].signal(signal);
            history.advances().await;
        }
        processes.running[node].kill();
        history.advances().await;
        processes.running[node] = processes.serve(node);
        processes.ready(node).await;
    }
    history.is_over.set(true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_count_is_lost_or_answered_twice_and_no_lock_held_twice() {
    let mut processes = Processes::start();
    processes.all_ready().await;
    let (history, listen) = (History::default(), processes.listen.clone());
    let client = Client::connect(&[listen[0].grpc.to_string()], patient()).await.unwrap();
    let counters =
        join_all((0..6).map(|number| history.count(format!("redis://{}/", listen[number % 3].resp))));
    let lockers = join_all((0..3).map(|_| history.lock(&client)));
    join3(counters, lockers, disturb(&mut processes, &history)).await;

    for (key, (counts, doubtful)) in
        KEYS.into_iter().zip(history.counts.take().into_iter().zip(history.doubtful.take()))
    {
        let mut total = 0;
        eventually("the counter is read", async || {
            let read = client.increment(Key::new(key).unwrap(), 0, None, &CallOptions::default()).await;
            read.map(|count| total = count as usize).is_ok()
        })
        .await;
        eprintln!("{key}: {total}, of {} increments with an answer and {doubtful} without", counts.len());
        assert!(counts.last() <= Some(&total), "{key} fell back to {total}");
        assert!(total <= counts.len() + doubtful, "{key} counted something twice");
    }
    let mut holds = history.holds.take();
    holds.sort_by_key(|(_, held)| held.start);
    eprintln!("the lock was held {} times", holds.len());
    for [(token, held), (next_token, next_held)] in holds.array_windows() {
        assert!(token < next_token && held.end <= next_held.start, "{token} and {next_token} held the lock");
    }
}
