//! The only owner of a key edits it in place.

use crate::{
    atomic::series::{pipeline, reply},
    support::{
        cluster::{TestCluster, ask, eventually},
        raw::Raw,
    },
};
use futures::future::join_all;
use shoal_membership::ring::change;
use shoal_node::coordinator::{CoordinatorError, RequestOptions};
use shoal_proto::types::{Key, Member, OperationNumber, Output, Program, WriterId};
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::time::timeout;

/// One member, and further nodes that own nothing yet.
async fn start(nodes: usize, replicas: usize) -> TestCluster {
    let mut cluster = TestCluster::prepare(nodes, |config| {
        config.seeds.truncate(1);
        config.replicas = replicas;
        config.request_timeout = Duration::from_secs(30);
    });
    for node in 0..nodes {
        cluster.start_node(node).await;
    }
    cluster.wait_ready().await;
    eventually("all nodes know each other", async || {
        (0..nodes).all(|node| cluster.info(node).status().nodes.iter().filter(|it| it.live).count() == nodes)
    })
    .await;
    cluster
}

impl TestCluster {
    /// The operations that a node has run in place, and those in rounds.
    fn edits(&self, node: usize) -> (u64, u64) {
        let led = self.metric(node, "shoal_atomic_led_total");
        let in_place = self.metric(node, "shoal_atomic_in_place_total");
        (in_place, led.saturating_sub(in_place))
    }
}

/// A script without blanks.
fn eval(source: &str, key: &str) -> String {
    format!("EVAL {} 1 {key}", source.replace(' ', "\t"))
}

/// The replies to one turn of [`work`]; `None` where a change of owners has interrupted a round.
type Turn = [Option<usize>; 7];

/// Counts, pushes and sets fields, all with expiries, until `stop`.
async fn work(mut client: Raw, name: usize, stop: Arc<AtomicBool>) -> Vec<Turn> {
    let mut turns = Vec::new();
    while !stop.load(SeqCst) {
        let (turn, script) = (turns.len(), eval("return redis.call('INCR', KEYS[1])", "scripted"));
        let lines = format!(
            "INCR shared; EXPIRE shared 9000; RPUSH list{name} {turn}; PEXPIRE list{name} 9000000 NX; \
             HSET hash{name}:{} f{turn} x; EXPIRE hash{name}:{0} 9000; {script}",
            turn % 8
        );
        let replies = pipeline(&mut client, &lines).await;
        let number =
            |reply: &String| (!reply.contains("may have taken effect")).then(|| reply.parse().expect(reply));
        turns.push(std::array::from_fn(|at| number(&replies[at])));
    }
    turns
}

/// Checks that every answered command of [`work`] took effect once, and every other at most once.
async fn check(client: &mut Raw, workers: &[Vec<Turn>]) {
    let mut ask = async |line: String| pipeline(client, &format!("CL ALL {line}")).await.remove(0);
    let all = workers.concat();
    for (key, at) in [("shared", 0), ("scripted", 6)] {
        let mut counts = Vec::from_iter(all.iter().filter_map(|turn| turn[at]));
        counts.sort_unstable();
        assert!(counts.is_sorted_by(|one, next| one < next), "{key} has lost an increment");
        let total = ask(format!("GET {key}")).await.parse().unwrap();
        assert!((counts[counts.len() - 1]..=all.len()).contains(&total), "{key}: {total} of {}", all.len());
    }
    for (name, turns) in workers.iter().enumerate() {
        let list = ask(format!("LRANGE list{name} 0 -1")).await;
        let list = Vec::from_iter(list.split(' ').map(|item| item.parse::<usize>().unwrap()));
        assert!(list.is_sorted_by(|one, next| one < next), "{list:?}");
        for (number, [.., pushed, _, added, expires, _]) in turns.iter().enumerate() {
            assert!(pushed.is_none_or(|len| list[len - 1] == number), "{number} in {list:?}");
            if added.and(*expires).is_some() {
                let hash = format!("hash{name}:{}", number % 8);
                assert_eq!([*added, *expires], [Some(1); 2]);
                assert_eq!(ask(format!("HGET {hash} f{number}")).await, "x");
                assert!((8_000..=9_000).contains(&ask(format!("TTL {hash}")).await.parse::<i32>().unwrap()));
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_or_doubled_while_a_second_node_joins_and_leaves() {
    for replicas in [1, 3] {
        let (cluster, stop) = (start(2, replicas).await, Arc::<AtomicBool>::default());
        let mut workers = Vec::new();
        for (name, node) in [0, 0, 0, 1].into_iter().enumerate() {
            workers.push(tokio::spawn(work(Raw::connect(cluster.resp(node)).await, name, stop.clone())));
        }
        let goes_on = async |members: usize| {
            eventually("the change has ended", async || {
                let statuses = [0, 1].map(|node| cluster.info(node).status());
                statuses
                    .iter()
                    .all(|it| it.phase == 3 && it.nodes.iter().filter(|it| it.member).count() == members)
            })
            .await;
            let (requests, (in_place, _)) = (cluster.requests(0, "atomic"), cluster.edits(0));
            eventually("clients go on", async || {
                let is_alone = members == 1 || replicas == 1;
                cluster.requests(0, "atomic") > requests + 50 && (cluster.edits(0).0 > in_place) == is_alone
            })
            .await;
        };
        let (coordinator, second) = (cluster.node(0).coordinator(), &cluster.nodes[1].config.node_id);
        let (members, options) = (&coordinator.operations().members, RequestOptions::default());
        goes_on(1).await;
        members.add(second, None, &options).await.unwrap();
        goes_on(2).await;
        if replicas == 1 {
            members.remove(second, false, &options).await.unwrap();
            goes_on(1).await;
        }
        stop.store(true, SeqCst);
        let workers = Vec::from_iter(join_all(workers).await.into_iter().map(Result::unwrap));
        check(&mut Raw::connect(cluster.resp(1)).await, &workers).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn much_work_takes_a_round_and_takes_effect_once() {
    let cluster = start(1, 1).await;
    let client = &mut Raw::connect(cluster.resp(0)).await;
    let long =
        "local n = redis.call('INCR', KEYS[1]) redis.call('PUBLISH', 'c', n) for i = 1, 1e5 do end return n";
    let subscriber = &mut Raw::connect(cluster.resp(0)).await;
    pipeline(subscriber, "SUBSCRIBE c").await;
    for (lines, answers, rounds) in [
        (format!("INCR n; {}; INCR n", eval(long, "n")), "1, 2, 3", 1),
        (format!("MULTI; INCR n; {}; EXEC", eval(long, "n")), "OK, QUEUED, QUEUED, 4 5", 1),
        ("APPEND s ab; SETRANGE s 1000000 c; APPEND s d".into(), "2, 1000001, 1000002", 2),
    ] {
        let before = cluster.edits(0).1;
        assert_eq!(pipeline(client, &lines).await.join(", "), answers);
        // A leader counts its rounds after it has answered them.
        eventually(&lines, async || cluster.edits(0).1 >= before + rounds).await;
    }
    pipeline(client, "PUBLISH c end").await;
    for message in ["2", "5", "end"] {
        assert_eq!(reply(subscriber).await, format!("message c {message}"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_in_place_keep_their_order_with_writes_flushes_watches_and_blocked_clients() {
    let cluster = start(1, 1).await;
    let (client, other) =
        (&mut Raw::connect(cluster.resp(0)).await, &mut Raw::connect(cluster.resp(0)).await);
    let lines =
        "INCR n; SET n 10; INCR n; GET n; DEL n; INCR n; FLUSHALL; INCR n; PEXPIRE n -1 LT; INCR n; GET n";
    assert_eq!(pipeline(client, lines).await.join(" "), "1 OK 11 11 1 1 OK 1 1 1 1");
    for (change, answer) in
        [("INCR n", "nil"), ("EXPIRE n 100", "nil"), ("SADD {n}s m; SREM {n}s m", "nil"), ("SETNX n 0", "3")]
    {
        pipeline(client, "WATCH n {n}s").await;
        pipeline(other, change).await;
        assert_eq!(pipeline(client, "MULTI; INCR n; EXEC").await[2], answer, "{change}");
    }
    other.send(b"BLPOP jobs 0\r\n").await;
    eventually("the client is blocked", async || cluster.metric(0, "shoal_resp_blocked_clients") == 1).await;
    assert_eq!(pipeline(client, "RPUSH jobs a b").await, ["2"]);
    assert_eq!(reply(other).await, "jobs a");
    let (in_place, in_rounds) = cluster.edits(0);
    // Only a change of the view sends one of them to a round.
    assert!(in_place > 3 * in_rounds, "{in_place} in place, {in_rounds} in rounds");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeats_of_a_command_share_an_operation_and_keep_their_answers() {
    let cluster = start(1, 1).await;
    let client = &mut Raw::connect(cluster.resp(0)).await;
    let lines = Vec::from_iter((1..=60).map(|number| format!("RPUSH list {number}"))).join("; ");
    let numbers = Vec::from_iter((1..=60).map(|number| number.to_string()));
    assert_eq!(pipeline(client, &lines).await, numbers);
    assert_eq!(cluster.requests(0, "atomic"), 60);
    assert!(cluster.metric(0, "shoal_atomic_led_total") < 30);
    assert_eq!(pipeline(client, "LRANGE list 0 -1").await, [numbers.join(" ")]);

    let answers = pipeline(client, "INCRBY n 1; INCRBY n x; INCRBY n 2; INCRBY n2 4; GET n").await;
    assert_eq!(answers, ["1", "ERR value is not an integer or out of range", "3", "4", "3"]);
    let lines = "SETBIT s 0 1; SETBIT s 8000000 1; SETBIT s 0 0; BITCOUNT s";
    assert_eq!(pipeline(client, lines).await, ["0", "0", "1", "1"], "much work runs command by command");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_numbered_operation_leaves_a_receipt() {
    let cluster = start(1, 1).await;
    let coordinator = cluster.node(0).coordinator();
    let add = async |amount: &'static str, number| {
        let program = Arc::new(Program::on(Key::new("n").unwrap(), "INCRBY", [amount.into()]));
        coordinator.perform(program, Some(number), &RequestOptions::default()).await
    };
    for id in 1..=3 {
        let issued = coordinator.now().saturating_add(Duration::from_millis(300));
        let first = OperationNumber { id, issued, is_repeat: false };
        for number in [first, OperationNumber { is_repeat: true, ..first }, first] {
            assert_eq!(add("1", number).await, Ok(Output::Integer(id as i64)));
        }
        assert!(matches!(add("2", first).await, Err(CoordinatorError::Invalid(_))));
    }
    assert!((1..=3).contains(&cluster.edits(0).0));
}

/// An edit that only the old owner holds may be lost with the change.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_at_quorum_needs_the_next_owner_too() {
    let mut cluster = start(3, 1).await;
    let (record, gateway) = (cluster.node(0).local().ring.record().unwrap(), cluster.connect(2).await);
    let node_id = cluster.nodes[1].config.node_id.clone();
    let joiner = Member { node_id, writer_id: WriterId::member(9).unwrap(), ..record.members()[0].clone() };
    let joining = change::join(&record, joiner, 1).unwrap();
    let view = cluster.node(0).local().cluster.view();
    let moves = |key: &String| joining.holders(view.vnode_of(key.as_bytes()).unwrap()).len() == 2;
    let key = (0..).map(|number| format!("h{number}")).find(moves).unwrap();
    ask::<()>(&gateway, &format!("HSET {key} field 1")).await.unwrap();
    let query = format!("CL QUORUM HGET {key} field");
    assert_eq!(ask(&gateway, &query).await, Ok(1));
    cluster.kill_node(1).await;
    for node in [0, 2] {
        cluster.node(node).local().ring.learn(joining.clone()).unwrap();
    }
    let answer = timeout(Duration::from_millis(500), ask::<u64>(&gateway, &query)).await;
    assert!(!matches!(answer, Ok(Ok(_))), "{answer:?}");
}
