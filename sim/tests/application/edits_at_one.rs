//! The promises of edits at ONE. Redis clients of every node append unique ids to lists, so each list is its own history.
//!
//! The seed draws the size of the cluster's lists, the level of each request, and changes of the default levels.

use futures::future::{join, join_all, join3};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_client::{CallOptions, Key};
use shoal_proto::types::Output;
use shoal_sim::{
    SimCluster, SimRedis, Simulation,
    fault::{FaultKind, Step},
};
use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    error::Error,
    ops::Range,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The first two have one leader. Edits of the second always take a quorum.
const LOGS: [&str; 4] = ["{a}", SAFE, "{b}", "{c}"];
const SAFE: &str = "safe:{a}";
/// Each id in the last list goes into this one too, in the same operation.
const TWIN: &str = "{c}twin";
const LEVELS: &str = "edit_levels.database.0";
const MS: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(3);
/// An edit has left its leader so long after its answer: it gathers, and takes a trip.
const UNSENT: Duration = Duration::from_millis(10);

#[test]
fn without_a_fault_every_answer_is_exact() {
    Simulation::with_nodes(4).run(async |cluster| {
        let run = Run::begin(cluster, 4).await?;
        run.beside(true, async || {
            for turn in 0..20 {
                let ask = async |step: usize, line: &str| {
                    run.ask((turn + step * (turn / 4)) % 4, line).await.unwrap()
                };
                assert_eq!(ask(0, "SET one:n 5").await, Output::ok());
                for (step, (line, reply)) in (1..).zip([
                    ("INCR one:n", 6),
                    ("DEL one:n", 1),
                    ("EXPIRE one:n 9", 0),
                    ("SETNX one:n 1", 1),
                    ("EXPIRE one:n 9", 1),
                ]) {
                    assert_eq!(ask(step, line).await, Output::Integer(reply), "{line} is not exact");
                }
            }
        })
        .await;
        run.judge_exact().await;
        let missed = run.pushes.borrow().iter().find(|it| it.seen < it.place).cloned();
        assert!(missed.is_none(), "a connection has missed its own edit: {missed:?}");
        Ok(())
    });
}

#[test]
fn an_edit_builds_on_the_write_before_it_while_settings_change() {
    Simulation::with_nodes(4).run(async |cluster| {
        let (client, run) = (cluster.client().await, Run::begin(cluster, 4).await?);
        let changes = async {
            for levels in ["ONE -", "ONE ONE"].into_iter().cycle().take(100) {
                client.set_setting(LEVELS, Some(levels)).await.unwrap();
            }
            run.is_over.set(true);
        };
        let writes = (0..8).map(async |key| {
            while !run.is_over.get() {
                assert_eq!(run.ask(run.draw(0..4), &format!("SET one:{key} 5")).await, Ok(Output::ok()));
                let count = run.ask(run.draw(0..4), &format!("INCR one:{key}")).await;
                assert_eq!(count, Ok(Output::Integer(6)), "an edit has missed a write");
            }
        });
        join(changes, join_all(writes)).await;
        Ok(())
    });
}

#[test]
fn an_orderly_restart_and_a_change_of_members_lose_nothing() {
    Simulation::with_nodes(4).run(async |cluster| {
        let mut run = Run::begin(cluster.clone(), 4).await?;
        let leader = run.owners()[0];
        run.avoided = Some(leader);
        run.beside(true, async || {
            let (leaves, away) = (cluster.seed().is_multiple_of(3), run.time(0..1_200));
            if leaves {
                cluster.apply(Step::Leave(leader)).await
            } else {
                cluster.stop(leader).await
            }
            sleep(away).await;
            if leaves {
                cluster.apply(Step::Join(leader)).await
            } else {
                cluster.start(leader).await
            }
            cluster.recover().await;
        })
        .await;
        run.judge_exact().await;
        Ok(())
    });
}

#[test]
fn a_killed_leader_loses_only_what_has_not_left_it() {
    Simulation::with_nodes(3).run(async |cluster| {
        let run = Run::begin(cluster.clone(), 3).await?;
        let [leader, next, last] = run.owners()[..] else { unreachable!() };
        let killed = run
            .beside(false, async || {
                // Only the last owner gets this edit, so the next leader has to ask for it.
                cluster.apply(Step::Cut { from: leader, to: next }).await;
                assert_eq!(run.ask(last, "INCR {a}new").await.unwrap(), Output::Integer(1));
                sleep(run.time(10..100)).await;
                cluster.kill(leader).await;
                let killed = Instant::now();
                sleep(run.time(1_500..2_500)).await;
                assert_eq!(
                    run.ask(last, "INCR {a}new").await.unwrap(),
                    Output::Integer(2),
                    "an edit is lost"
                );
                cluster.apply(Step::Mend { from: leader, to: next }).await;
                killed
            })
            .await;
        run.judge(|push| push.is_under_way(killed)).await;
        Ok(())
    });
}

#[test]
fn patches_give_all_owners_the_same_list() {
    Simulation::with_nodes(3).run(async |cluster| {
        let run = Run::begin(cluster, 3).await?;
        run.beside(false, async || {}).await;
        run.judge(|_| false).await;
        Ok(())
    });
}

#[test]
fn a_frozen_leader_undoes_nothing_when_it_wakes() {
    Simulation::with_nodes(3).run(async |cluster| {
        let run = Run::begin(cluster.clone(), 3).await?;
        let frozen = run
            .beside(false, async || {
                cluster.pause(run.owners()[0]).await;
                let frozen = Instant::now();
                sleep(run.time(20..2_500)).await;
                cluster.resume(run.owners()[0]).await;
                frozen
            })
            .await;
        run.judge(|push| push.is_under_way(frozen)).await;
        Ok(())
    });
}

#[test]
fn two_leaders_that_both_reach_the_third_owner_lose_nothing() {
    Simulation::with_nodes(3).run(async |cluster| {
        let run = Run::begin(cluster.clone(), 3).await?;
        let [leader, next, _] = run.owners()[..] else { unreachable!() };
        run.beside(false, async || {
            for (from, to) in [(leader, next), (next, leader)] {
                cluster.apply(Step::Cut { from, to }).await;
            }
            sleep(run.time(1_500..2_500)).await;
            for (from, to) in [(leader, next), (next, leader)] {
                cluster.apply(Step::Mend { from, to }).await;
            }
        })
        .await;
        run.judge(|_| false).await;
        Ok(())
    });
}

#[test]
fn a_leader_that_is_cut_off_takes_edits_only_for_a_moment_and_grants_no_lock() {
    Simulation::with_nodes(3).run(async |cluster| {
        let run = Run::begin(cluster.clone(), 3).await?;
        let leader = run.owners()[0];
        assert!(run.ask(leader, "PING").await.is_ok());
        cluster.partition(&[leader]).await;
        assert!(run.ask(leader, "INCR {a}n").await.is_ok(), "an edit at ONE has waited for another owner");
        assert!(run.ask(leader, "SHOAL.LOCK {a}lock 9000").await.is_err(), "one owner has granted a lock");
        // An unconfirmed edit would stop it, too. So it begins again without one.
        cluster.recover().await;
        sleep(5_000 * MS).await;
        cluster.partition(&[leader]).await;
        sleep(300 * MS).await;
        assert!(run.ask(leader, "INCR {a}m").await.is_err(), "a leader edits without its lease");
        Ok(())
    });
}

#[test]
fn under_any_faults_no_edit_runs_twice_and_the_owners_agree() {
    Simulation::with_nodes(4).faults(FaultKind::ALL).run(async |cluster| {
        let run = Run::begin(cluster.clone(), 4).await?;
        run.beside(true, async || {
            for _ in 0..8 {
                sleep(run.time(100..700)).await;
                cluster.apply(Step::BreakStreams(run.draw(0..4))).await;
            }
        })
        .await;
        run.judge(|_| true).await;
        Ok(())
    });
}

/// An `RPUSH`, and the `LLEN` that has followed it on its connection.
#[derive(Debug, Clone)]
struct Push {
    log: &'static str,
    id: String,
    time: Range<Instant>,
    /// The length that it has answered.
    place: Option<usize>,
    seen: Option<usize>,
}

impl Push {
    fn is_under_way(&self, at: Instant) -> bool {
        self.time.start <= at && at <= self.time.end + UNSENT
    }
}

/// The clients of one seed, and what they were told.
struct Run {
    cluster: SimCluster,
    nodes: usize,
    /// A node that gets no clients, because it stops.
    avoided: Option<usize>,
    rng: RefCell<StdRng>,
    redis: SimRedis,
    is_over: Cell<bool>,
    pushes: RefCell<Vec<Push>>,
    enqueued: RefCell<Vec<String>>,
    popped: RefCell<Vec<String>>,
    failures: RefCell<Vec<String>>,
    /// The Rust client numbers its increments and repeats them: how many it has sent, and how many have succeeded.
    increments: Cell<(usize, usize)>,
}

impl Run {
    async fn begin(cluster: SimCluster, nodes: usize) -> Result<Self, Box<dyn Error>> {
        let client = cluster.client().await;
        for (name, levels) in [
            ("edit_levels.namespace.safe:", "QUORUM -"),
            (
                "edit_levels.namespace.one:",
                if cluster.seed().is_multiple_of(2) { "ONE ONE" } else { "ONE -" },
            ),
            ("levels.database.0", "ONE ONE ONE"),
            (LEVELS, "ONE ONE"),
        ] {
            // Drawn faults may have begun.
            while client.set_setting(name, Some(levels)).await.is_err() {
                sleep(100 * MS).await;
            }
        }
        let (pushes, enqueued, popped, failures, is_over, increments) = Default::default();
        let rng = StdRng::seed_from_u64(cluster.seed()).into();
        let run = Self {
            redis: SimRedis::new(cluster.clone()),
            cluster,
            nodes,
            avoided: None,
            rng,
            is_over,
            pushes,
            enqueued,
            popped,
            failures,
            increments,
        };
        if run.draw(0..3) == 0 {
            // A list above 64 KiB travels only as patches and in chunks.
            let padding = String::from_iter((0..70).map(|number| format!(" {number:01000}")));
            let _ = run.ask(0, &format!("CL QUORUM RPUSH {}{padding}", LOGS[0])).await;
        }
        // A short list travels whole.
        let _ = run.ask(0, &format!("CL QUORUM RPUSH {} {:0600}", LOGS[2], 0)).await;
        // The leaders need gossip to tell them that the other owners are ready.
        sleep(2_000 * MS).await;
        Ok(run)
    }

    /// Runs the clients before, during and after an `event`.
    async fn beside<T>(&self, changes_levels: bool, event: impl AsyncFnOnce() -> T) -> T {
        let clients = (0..self.nodes).filter(|node| Some(*node) != self.avoided).map(|node| self.call(node));
        let event = async {
            sleep(self.time(100..300)).await;
            let result = event().await;
            sleep(500 * MS).await;
            self.is_over.set(true);
            result
        };
        Box::pin(join(event, join3(join_all(clients), self.count(), self.change_levels(changes_levels))))
            .await
            .0
    }

    async fn change_levels(&self, is_wanted: bool) {
        let client = self.cluster.client().await;
        while is_wanted && !self.is_over.get() {
            sleep(self.time(100..900)).await;
            let _ = client
                .set_setting(
                    LEVELS,
                    [None, Some("QUORUM ONE"), Some("ONE -"), Some("ONE ONE"), Some("ONE ONE")]
                        [self.draw(0..5)],
                )
                .await;
        }
    }

    async fn count(&self) {
        let client = self.cluster.client().await;
        while !self.is_over.get() {
            let result =
                client.increment(Key::new("{a}count").unwrap(), 1, None, &CallOptions::default()).await;
            self.increments.update(|(sent, done)| (sent + 1, done + usize::from(result.is_ok())));
            sleep(self.time(0..60)).await;
        }
    }

    /// The Redis client of `node`.
    async fn call(&self, node: usize) {
        let redis = SimRedis::new(self.cluster.clone());
        for number in (0..).take_while(|_| !self.is_over.get()) {
            let (id, level) =
                (format!("{node}.{number}"), if self.draw(0..10) == 0 { "CL QUORUM " } else { "" });
            let log = [0, 0, 0, 1, 2, 3].get(self.draw(0..7)).map(|place| LOGS[*place]);
            let lines = match log {
                Some(log @ "{c}") => {
                    format!("MULTI;RPUSH {TWIN} {id};{level}RPUSH {log} {id};EXEC;LLEN {log}")
                }
                Some(log) => format!("{level}RPUSH {log} {id};LLEN {log}"),
                None => format!("{level}LPUSH {{a}}queue {id};RPOP {{a}}queue"),
            };
            let (lines, began) = (Vec::from_iter(lines.split(';').map(String::from)), Instant::now());
            let replies = redis.pipeline(node, &lines, TIMEOUT).await;
            self.failures
                .borrow_mut()
                .extend(replies.iter().filter_map(|it| Some(format!("{lines:?}: {}", it.as_ref().err()?))));
            let [.., pushed, last] = &replies[..] else { unreachable!() };
            if let Some(log) = log {
                let [place, seen] = [pushed, last].map(|it| number_in(it.as_ref().ok()?));
                self.pushes.borrow_mut().push(Push { log, id, time: began..Instant::now(), place, seen });
            } else {
                self.enqueued.borrow_mut().push(id);
                self.popped.borrow_mut().extend(last.iter().flat_map(texts));
            }
            sleep(self.time(0..10)).await;
        }
    }

    /// No request has failed, each has got the answer that one server would give, and nothing is lost.
    async fn judge_exact(&self) {
        let lists = self.judge(|_| false).await;
        assert_eq!(*self.failures.borrow(), [""; 0], "requests have failed");
        for push in self.pushes.borrow().iter() {
            assert_eq!(lists[push.log][push.place.unwrap() - 1], push.id, "an answer is not exact: {push:?}");
        }
        let [mut enqueued, mut popped] = [self.enqueued.take(), self.popped.take()];
        enqueued.sort();
        popped.sort();
        assert_eq!(popped, enqueued, "an element was not popped once");
        assert!(self.counted().await >= self.increments.get().1, "an increment is lost");
    }

    /// The owners agree, no edit has run twice, and every acknowledged one stands unless it `may_be_lost`. Returns the lists.
    async fn judge(&self, may_be_lost: impl Fn(&Push) -> bool) -> BTreeMap<&'static str, Vec<String>> {
        self.cluster.recover().await;
        let mut lists = BTreeMap::new();
        for log in LOGS.into_iter().chain([TWIN]) {
            let list = self.agreed(log).await;
            assert_eq!(BTreeSet::from_iter(&list).len(), list.len(), "an edit of {log} has run twice");
            lists.insert(log, list);
        }
        assert!(self.counted().await <= self.increments.get().0, "an increment has run twice");
        for push in self.pushes.borrow().iter().filter(|it| it.place.is_some()) {
            let place = lists[push.log].iter().position(|id| *id == push.id);
            assert!(place.is_some() || (push.log != SAFE && may_be_lost(push)), "an edit is lost: {push:?}");
            assert!(
                place.is_none_or(|place| Some(place + 1) == push.place),
                "a patch is on the wrong base: {push:?}"
            );
        }
        assert_eq!(lists[TWIN], lists[LOGS[3]], "an operation has changed only one of its keys");
        lists
    }

    /// The list that every owner comes to hold.
    async fn agreed(&self, log: &str) -> Vec<String> {
        // A round decides what a failed one has left. After a while, no node asks the leader in place of its own copy.
        for attempt in 0..60 {
            let _ = self.ask(0, &format!("CL QUORUM LREM {log} 1 none")).await;
            sleep(if attempt > 0 || log == LOGS[0] { 2_100 * MS } else { UNSENT }).await;
            let mut copies = Vec::new();
            for owner in self.cluster.owners(&Key::new(log.to_owned()).unwrap()) {
                copies.push(self.ask(owner, &format!("LRANGE {log} 0 -1")).await.ok());
            }
            if let Some(first) = copies[0].as_ref().filter(|_| copies.iter().all(|it| *it == copies[0])) {
                return texts(first);
            }
        }
        panic!("the owners of {log} keep different values");
    }

    async fn counted(&self) -> usize {
        number_in(&self.ask(0, "CL QUORUM INCRBY {a}count 0").await.unwrap()).unwrap()
    }

    async fn ask(&self, node: usize, line: &str) -> Result<Output, String> {
        self.redis.pipeline(node, &[line.into()], TIMEOUT).await.remove(0)
    }

    /// Those of the first list.
    fn owners(&self) -> Vec<usize> {
        self.cluster.owners(&Key::new(LOGS[0]).unwrap())
    }

    fn draw(&self, range: Range<usize>) -> usize {
        self.rng.borrow_mut().random_range(range)
    }

    fn time(&self, millis: Range<usize>) -> Duration {
        self.draw(millis) as u32 * MS
    }
}

/// A number, or the last one of a transaction.
fn number_in(output: &Output) -> Option<usize> {
    match output {
        Output::Integer(number) => usize::try_from(*number).ok(),
        Output::Array(outputs) => number_in(outputs.last()?),
        _ => None,
    }
}

fn texts(output: &Output) -> Vec<String> {
    match output {
        Output::Bulk(text) => vec![String::from_utf8_lossy(text).into()],
        Output::Array(outputs) => outputs.iter().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}
