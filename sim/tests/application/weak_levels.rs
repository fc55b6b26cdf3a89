//! A weak level never costs a strong one. Clients stay with a leader that is cut off or paused, and mix levels by user, key and
//! pipeline. The successor changes only some of their keys: if it changed all, its values would hide a merge of two histories.

use futures::future::{join, join_all};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_client::Key;
use shoal_proto::types::{Consistency, NamespaceLevels, Output};
use shoal_sim::{SimCluster, SimRedis, Simulation, fault::Step};
use std::{cell::RefCell, collections::BTreeSet, ops::Range, time::Duration};
use tokio::time::{Instant, sleep, sleep_until, timeout};

const MS: Duration = Duration::from_millis(1);
const LISTS: usize = 6;
const ASYNC: [(&str, &str); 2] =
    [("levels.database.0", "ONE ONE ONE"), ("edit_levels.database.0", "ONE ONE")];

#[test]
fn a_deposed_leader_leaves_one_history() {
    // Floors rise often, and take a while to reach the other owners.
    Simulation::with_nodes(3).setting("settle_step", "200ms").run(async |cluster| {
        let run = Run::begin(cluster.clone(), &ASYNC).await;
        let [leader, next, last] = run.owners;
        let delay = [1, 5, 30][run.draw(0..3)];
        cluster.delay(delay..=delay + 2).await;
        let fails = Instant::now() + run.time(1_000..1_400);
        let failure = async {
            sleep_until(fails).await;
            run.fail_leader().await;
        };
        let (moves, ()) = join(run.push_until_refused(fails - 100 * MS), failure).await;
        let (door, mut seen) = ([next, last][run.draw(0..2)], Vec::new());
        for list in 0..LISTS / 2 {
            let change = if list == 0 { "LREM # 1 none" } else { "RPUSH # safe" };
            run.insist(door, &format!("CL QUORUM {}", change.replace('#', &format!("{{a}}{list}")))).await;
            seen.push(run.list(door, "QUORUM", list).await);
        }
        // After a short fault, its edits are still on their way.
        sleep(run.time(0..3_000) * run.draw(0..2) as u32).await;
        for to in [next, last] {
            cluster.apply(Step::Mend { from: leader, to }).await;
        }
        cluster.recover().await;
        sleep(6_000 * MS).await;

        let lists = join_all((0..LISTS).map(|list| run.list(leader, "ALL", list))).await;
        assert!(lists[1..LISTS / 2].iter().all(|it| it.contains("safe")), "an edit at QUORUM is undone");
        let mut has_lost = false;
        for (id, keys) in moves.iter().enumerate() {
            let [one, other] = keys.map(|list| lists[list].contains(&id.to_string()));
            assert_eq!(one, other, "operation {id} is torn");
            // The last one has no answer, and may take effect at any time.
            if id + 1 < moves.len() {
                let was_missed =
                    keys.iter().any(|list| seen.get(*list).is_some_and(|it| !it.contains(&id.to_string())));
                assert!(!(one && was_missed), "operation {id} has returned");
                assert!(!(one && has_lost), "operation {id} has outlived an earlier one");
            }
            has_lost |= !one;
        }
        Ok(())
    });
}

#[test]
fn a_leader_alone_acknowledges_nothing_above_one() {
    Simulation::with_nodes(4).run(async |cluster| {
        let client = cluster.client().await;
        client.set_single_slot(Default::default(), true).await?;
        client
            .set_namespace(
                b"login:",
                NamespaceLevels { write: Some(Consistency::Quorum), ..Default::default() },
            )
            .await?;
        let levels =
            [("levels.database.0", "ONE ONE QUORUM"), ASYNC[1], ("edit_levels.namespace.safe:", "QUORUM -")];
        let run = Run::begin(cluster.clone(), &levels).await;
        let door = run.outsider();
        run.insist(door, "RPUSH ids 1").await;
        cluster.partition(&[run.owners[0], door]).await;
        assert!(run.ask(door, "INCR views").await.is_ok(), "the lease has ended");
        let lines = [
            "INCR views;DEL session",
            "INCR views;CL QUORUM EXPIRE views 9",
            "INCR views;INCR safe:n",
            "MULTI;INCR views;DEL session;EXEC",
            "MSET page 1 login:1 1",
            "SORT ids BY nosort GET safe:* STORE copy",
        ];
        let line = lines[cluster.seed() as usize % lines.len()];
        assert!(run.ask(door, line).await.is_err(), "{line} has run below its level");
        Ok(())
    });
}

#[test]
fn an_edit_sees_the_write_of_another_user() {
    Simulation::with_nodes(3).run(async |cluster| {
        let run = Run::begin(cluster.clone(), &[("edit_levels.user.fast", "ONE -")]).await;
        let [leader, next, _] = run.owners;
        run.insist(next, "ACL SETUSER fast on >p ~* +@all").await;
        run.insist(leader, "AUTH fast p").await;
        for key in 0..10 {
            cluster.apply(Step::Cut { from: next, to: leader }).await;
            let mend = async {
                sleep(run.time(5..15)).await;
                cluster.apply(Step::Mend { from: next, to: leader }).await;
            };
            let count = async {
                run.insist(next, &format!("CL QUORUM SET {{a}}{key} 100")).await;
                run.insist(leader, &format!("INCR {{a}}{key}")).await
            };
            assert_eq!(join(count, mend).await.0, Output::Integer(101), "an edit has missed a write");
            sleep(100 * MS).await;
        }
        Ok(())
    });
}

#[test]
fn a_leader_does_not_outrun_full_owners() {
    Simulation::with_nodes(3).setting("eviction_policy", "noeviction").run(async |cluster| {
        for owner in cluster.owners(&Key::new("{a}")?).into_iter().skip(1) {
            cluster.set_memory(owner, 1024 * 1024);
            cluster.stop(owner).await;
            cluster.recover().await;
        }
        let run = Run::begin(cluster.clone(), &ASYNC).await;
        let (job, mut pushed) = ("j".repeat(run.draw(8_000..16_000)), Vec::new());
        for key in 0..400 {
            pushed.extend(run.ask(run.owners[0], &format!("RPUSH {{a}}{key} {job}")).await.map(|_| key));
        }
        assert!((1..400).contains(&pushed.len()), "full owners have not stopped the leader");
        cluster.stop(run.owners[0]).await;
        for key in pushed {
            let length = run.insist(run.owners[1], &format!("CL QUORUM LLEN {{a}}{key}")).await;
            assert_eq!(length, Output::Integer(1), "a job is lost");
        }
        Ok(())
    });
}

#[test]
fn wait_vouches_only_for_stored_edits() {
    Simulation::with_nodes(4).run(async |cluster| {
        let run = Run::begin(cluster.clone(), &ASYNC).await;
        let (leader, door) = (run.owners[0], run.outsider());
        assert_eq!(run.ask(door, "INCR {a}n;WAIT 2 500").await, Ok(Output::Integer(2)));
        let cuts = run.owners[1..].iter().map(|to| (leader, *to));
        join_all(cuts.clone().map(|(from, to)| cluster.apply(Step::Cut { from, to }))).await;
        assert_eq!(run.ask(door, "INCR {a}n").await, Ok(Output::Integer(2)));
        if run.draw(0..2) == 0 {
            cluster.kill(leader).await;
        }
        let kept = run.insist(run.owners[1], "CL QUORUM INCRBY {a}n 0").await;
        assert_eq!(kept, Output::Integer(1));
        if run.draw(0..2) == 0 {
            join_all(cuts.map(|(from, to)| cluster.apply(Step::Mend { from, to }))).await;
            cluster.recover().await;
        }
        sleep(run.time(0..4_000)).await;
        let copies = run.ask(door, "WAIT 1 500").await;
        assert!(matches!(copies, Ok(Output::Integer(0)) | Err(_)), "WAIT vouches for a lost edit");
        Ok(())
    });
}

#[test]
fn a_frozen_node_does_not_run_what_its_clients_have_left() {
    Simulation::with_nodes(4).run(async |cluster| {
        let run = Run::begin(cluster.clone(), &ASYNC[..cluster.seed() as usize % 3]).await;
        let frozen = run.draw(0..4);
        let other = (frozen + 1) % 4;
        // Otherwise the connection waits to be accepted.
        if run.draw(0..3) > 0 {
            run.insist(frozen, "PING").await;
        }
        cluster.pause(frozen).await;
        let abandoned = ["SET {a}k old", "DEL {a}k", "APPEND {a}k old"][run.draw(0..3)];
        assert!(run.ask(frozen, abandoned).await.is_err());
        run.insist(other, "CL QUORUM SET {a}k new").await;
        sleep(run.time(0..3_000)).await;
        cluster.recover().await;
        sleep(1_000 * MS).await;
        let value = run.insist(frozen, "CL ALL GET {a}k").await;
        assert_eq!(value, Output::Bulk("new".into()), "an abandoned request has run");
        Ok(())
    });
}

/// The client of one seed.
struct Run {
    cluster: SimCluster,
    redis: SimRedis,
    /// Those of all its keys, the leader first.
    owners: [usize; 3],
    rng: RefCell<StdRng>,
}

impl Run {
    async fn begin(cluster: SimCluster, settings: &[(&str, &str)]) -> Self {
        let client = cluster.client().await;
        for (name, levels) in settings {
            client.set_setting(name, Some(levels)).await.unwrap();
        }
        // The leaders need gossip to tell them that the other owners are ready.
        sleep(3_000 * MS).await;
        let owners = cluster.owners(&Key::new("{a}").unwrap()).try_into().unwrap();
        let rng = StdRng::seed_from_u64(cluster.seed()).into();
        Self { redis: SimRedis::new(cluster.clone()), cluster, owners, rng }
    }

    /// Pushes each number onto one or two lists at the leader. Returns the lists of each.
    async fn push_until_refused(&self, begins: Instant) -> Vec<[usize; 2]> {
        sleep_until(begins).await;
        let mut moves = Vec::new();
        loop {
            let (id, lists) = (moves.len(), [self.draw(0..LISTS), self.draw(0..LISTS)]);
            let pushes = lists.map(|list| format!("RPUSH {{a}}{list} {id}")).join(";");
            moves.push(lists);
            let answer = timeout(200 * MS, self.ask(self.owners[0], &format!("MULTI;{pushes};EXEC"))).await;
            if !matches!(answer, Ok(Ok(_))) {
                return moves;
            }
        }
    }

    /// Keeps the messages of the leader from one owner, and then from both.
    async fn fail_leader(&self) {
        let (leader, first) = (self.owners[0], self.draw(1..3));
        if self.draw(0..3) == 0 {
            self.cluster.apply(Step::BreakStreams(leader)).await;
            sleep(self.time(0..150)).await;
        }
        for to in [self.owners[first], self.owners[3 - first]] {
            self.cluster.apply(Step::Cut { from: leader, to }).await;
            sleep(self.time(0..30)).await;
        }
        match self.draw(0..3) {
            0 => self.cluster.pause(leader).await,
            1 => self.cluster.partition(&[leader]).await,
            _ => {}
        }
    }

    async fn list(&self, node: usize, level: &str, list: usize) -> BTreeSet<String> {
        let Output::Array(elements) = self.insist(node, &format!("CL {level} LRANGE {{a}}{list} 0 -1")).await
        else {
            panic!("a list is an array");
        };
        let text = |it: &Output| {
            if let Output::Bulk(text) = it { String::from_utf8(text.to_vec()).ok() } else { None }
        };
        elements.iter().filter_map(text).collect()
    }

    /// The last reply to commands that are separated by semicolons.
    async fn ask(&self, node: usize, lines: &str) -> Result<Output, String> {
        let lines = Vec::from_iter(lines.split(';').map(String::from));
        self.redis.pipeline(node, &lines, 2_000 * MS).await.pop().unwrap()
    }

    async fn insist(&self, node: usize, line: &str) -> Output {
        for _ in 0..20 {
            match self.ask(node, line).await {
                Ok(output) => return output,
                Err(_) => sleep(200 * MS).await,
            }
        }
        self.ask(node, line).await.expect(line)
    }

    /// The one of four nodes that holds no copy.
    fn outsider(&self) -> usize {
        (0..4).find(|node| !self.owners.contains(node)).unwrap()
    }

    fn draw(&self, range: Range<usize>) -> usize {
        self.rng.borrow_mut().random_range(range)
    }

    fn time(&self, millis: Range<usize>) -> Duration {
        self.draw(millis) as u32 * MS
    }
}
