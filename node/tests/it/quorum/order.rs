//! No command overtakes an earlier write, whatever its size and whichever owners have it.

use crate::{
    members::processes::Processes,
    protocols::databases::{ask, check},
    support::{
        cluster::{TestCluster, connect, eventually},
        raw::{Raw, command, http_get, metric},
        rest_client::{JSON, send},
    },
};
use shoal_proto::{
    types::{Cause, Entry, Key, ReplicaAnswer, ReplicaOp, Value, WriterId},
    wire::kv::v1::{self as kv, kv_client::KvClient},
};
use std::{net::SocketAddr, time::Duration};

/// It travels on the bulk stream.
const LARGE: usize = 300_000;

/// Nodes with eight threads that neither give up on a slow owner nor repair a missing copy during a test.
pub(super) async fn start(count: usize) -> TestCluster {
    start_on(count, 8).await
}

/// The same with so many `threads`, of which the test's runtime has two.
async fn start_on(count: usize, threads: usize) -> TestCluster {
    let mut cluster = TestCluster::prepare(count, |config| {
        (config.request_timeout, config.read_patience) = (Duration::from_secs(20), Duration::from_secs(5));
        (config.settle_step, config.sampled_reads) = (Duration::from_secs(600), 0);
    });
    for node in 0..count {
        cluster.nodes[node].options.own_threads = threads - 2;
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    cluster
}

/// Keys that node `node` does not own.
fn foreign_keys(cluster: &TestCluster, node: usize) -> impl Iterator<Item = String> {
    let view = cluster.node(node).local().cluster.view();
    let is_foreign = move |key: &String| {
        !view.owners(view.vnode_of(key.as_bytes()).unwrap()).contains(&view.my_index().unwrap())
    };
    (0..).map(|number| format!("k{number}")).filter(is_foreign)
}

/// How many nodes hold `key`.
pub(super) fn copies(cluster: &TestCluster, key: &str) -> usize {
    let key = Key::new(key.to_owned()).unwrap();
    let holds = |node: &usize| {
        let local = cluster.node(*node).local();
        let vnode = local.cluster.view().vnode_of(key.as_bytes()).unwrap();
        local.store.peek(vnode, &key, local.now()).is_some()
    };
    (0..cluster.nodes.len()).filter(holds).count()
}

/// Stores `v` on one owner alone, as a write at ONE does in its first millisecond.
fn store_on(cluster: &TestCluster, node: usize, name: &str, ttl: Option<u64>) {
    let (key, local) = (Key::new(name.to_owned()).unwrap(), cluster.node(node).local());
    let tag = local.clock.tick(local.now(), WriterId::client(7)).unwrap();
    (0..cluster.nodes.len()).for_each(|other| cluster.node(other).local().clock.observe(tag));
    let expires_at = ttl.and_then(|ttl| local.now().checked_add(Duration::from_secs(ttl)));
    let entry = Entry::live(tag, 0, expires_at, Value::new("v").unwrap());
    let view = local.cluster.view();
    let stamp = view.stamp(view.vnode_of(key.as_bytes()).unwrap());
    let op = ReplicaOp::Write { key, entry, cause: Cause::User };
    assert!(matches!(local.handle(stamp.as_ref(), op), ReplicaAnswer::Write(_)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_through_the_same_node_overtakes_a_large_write() {
    let cluster = start(5).await;
    let (mut writer, mut other) = (cluster.connect(0).await, cluster.connect(0).await);
    let mut memcached = Raw::connect(cluster.nodes[0].config.listen.memcached.unwrap()).await;
    let (value, mut keys) = ("x".repeat(LARGE), foreign_keys(&cluster, 0));
    for _ in 0..4 {
        for (command, answer) in [
            ("EXPIRE k 1000", "1"),
            ("SET k y NX", "nil"),
            ("APPEND k y", "300001"),
            ("STRLEN k", "300000"),
            ("GETBIT k 1", "1"),
            ("CL ONE DEL k", "1"),
        ] {
            let key = keys.next().unwrap();
            let (set, command) = (format!("SET {key} {value}"), command.replace(" k", &format!(" {key}")));
            let delete = format!("CL ALL SET {key} old; CL ALL DEL {key}");
            ask(&mut writer, &delete).await;
            assert_eq!(
                ask(&mut writer, &format!("{set}; {command}")).await,
                format!("OK; {answer}"),
                "{command}"
            );
            ask(&mut writer, &delete).await;
            ask(&mut writer, &set).await;
            check(&mut other, &command, answer).await;
        }
        let key = keys.next().unwrap();
        memcached.send(format!("set {key} 0 0 {LARGE} noreply\r\n{value}\r\n").as_bytes()).await;
        memcached.send(format!("add {key} 0 0 1\r\ny\r\ntouch {key} 1000\r\n").as_bytes()).await;
        assert_eq!([memcached.line().await, memcached.line().await], ["NOT_STORED", "TOUCHED"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_owner_has_a_value_before_the_command_that_tells_of_it() {
    let cluster = start(5).await;
    let mut writer = cluster.connect(0).await;
    let (small, large) = ("x", "x".repeat(LARGE));
    for round in 0..8 {
        let cases = [
            format!("SET k {small}; RPUSH queue job"),
            format!("SET k {small}; PUBLISH news job"),
            format!("SET k {large}; PUBLISH news job"),
            format!("SET k {large}; SET ready 1"),
            format!("HSET k f {large}; PUBLISH news job"),
            format!("MULTI; SET k {large}; INCR jobs; EXEC"),
        ];
        for (case, commands) in cases.iter().enumerate() {
            let key = format!("k{round}:{case}");
            ask(&mut writer, &commands.replace(" k ", &format!(" {key} "))).await;
            assert_eq!(copies(&cluster, &key), 3, "case {case}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_links_to_a_peer_keep_the_order_of_a_key_and_of_its_events() {
    const KEYS: usize = 300;
    let cluster = start_on(3, 16).await;
    let dialled = || cluster.info(0).links().iter().filter(|link| link.dialled).count();
    eventually("each peer has two links for operations, and one for bulk", async || dialled() == 6).await;
    let (mut writer, mut subscriber) = (cluster.connect(0).await, Raw::connect(cluster.resp(1)).await);
    check(&mut writer, "CONFIG SET notify-keyspace-events E$", "OK").await;
    subscriber.send(&command(&[b"SUBSCRIBE", b"__keyevent@0__:set"])).await;
    subscriber.until(":1").await;
    let (mut writes, value) = (redis::pipe(), "x".repeat(2_000));
    (0..KEYS).for_each(|number| _ = writes.set(format!("k{number}"), &value));
    let events = async {
        let local = cluster.node(1).local();
        for _ in 0..KEYS {
            subscriber.until("__keyevent@0__:set").await;
            subscriber.line().await;
            let key = Key::new(subscriber.line().await).unwrap();
            let vnode = local.cluster.view().vnode_of(key.as_bytes()).unwrap();
            assert!(local.store.peek(vnode, &key, local.now()).is_some(), "the event of {key:?} came first");
        }
    };
    tokio::join!(writes.exec_async(&mut writer), events).0.unwrap();

    let commands =
        (0..KEYS / 10).map(|n| format!("SET k{n} 1; INCR k{n}; EXPIRE k{n} 1000; CL ALL GET k{n}"));
    for commands in commands {
        check(&mut writer, &commands, "OK; 2; 1; 2").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_finds_a_write_that_only_one_other_owner_has() {
    let cluster = start(3).await;
    let mut client = cluster.connect(0).await;
    let listen = cluster.nodes[0].config.listen;
    let mut memcached = Raw::connect(listen.memcached.unwrap()).await;
    let mut grpc = KvClient::connect(format!("http://{}", listen.grpc)).await.unwrap();
    for (holder, before) in [(1, "EXISTS k"), (2, "EXISTS k"), (1, "DEL k"), (2, "SET k old")] {
        let mut prepare = async |name: &str, ttl| {
            let key = format!("{name}{holder}{}", &before[..3]);
            ask(&mut client, &format!("CL ALL {}", before.replace(" k", &format!(" {key}")))).await;
            store_on(&cluster, holder, &key, ttl);
            key
        };
        let mut expected = Vec::new();
        for (case, (command, old_ttl, answer, ttl)) in [
            ("EXPIRE k 1000", None, "1", 1000),
            ("PEXPIRE k 1000000 NX", None, "1", 1000),
            ("CL ONE EXPIRE k 1000 GT", Some(500), "1", 1000),
            ("PERSIST k", Some(500), "1", -1),
            ("GETEX k EX 1000", None, "v", 1000),
            ("SET k v KEEPTTL", Some(1000), "OK", 1000),
            ("CL ONE DEL k", None, "1", -2),
            ("DEL k", None, "1", -2),
        ]
        .into_iter()
        .enumerate()
        {
            let key = prepare(&format!("resp{case}:"), old_ttl).await;
            check(&mut cluster.connect(0).await, &command.replace(" k", &format!(" {key}")), answer).await;
            expected.push((key, ttl));
        }
        let [touch, gat, rest, call] = [
            prepare("t", None).await,
            prepare("g", None).await,
            prepare("r", None).await,
            prepare("c", None).await,
        ];
        memcached.send(format!("touch {touch} 1000\r\ngat 1000 {gat}\r\n").as_bytes()).await;
        for line in ["TOUCHED", &format!("VALUE {gat} 0 1"), "v", "END"] {
            assert_eq!(memcached.line().await, line);
        }
        let patch =
            send(listen.http, "PATCH", &format!("/cache/{rest}"), &[JSON], br#"{"ttlSeconds":1000}"#).await;
        assert_eq!(patch.status, 200);
        let request = kv::ExpireRequest { key: call.clone().into(), ttl_ms: 1_000_000, ..Default::default() };
        assert!(grpc.expire(request).await.unwrap().into_inner().existed);
        for (key, ttl) in expected.into_iter().chain([touch, gat, rest, call].map(|key| (key, 1000))) {
            let told: i64 = ask(&mut client, &format!("CL ALL TTL {key}")).await.parse().unwrap();
            assert!(told == ttl || (ttl > 0 && (800..ttl).contains(&told)), "{key}: {told}");
        }
    }
}

/// A large value takes a second request, which the small read behind it overtakes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipelined_read_at_quorum_finds_no_older_version_than_the_one_before_it() {
    let cluster = start(4).await;
    let (mut writer, mut reader) = (cluster.connect(1).await, cluster.connect(0).await);
    let (key, padding) = (foreign_keys(&cluster, 0).next().unwrap(), "x".repeat(70_000));
    let mut write =
        async |number: u32| ask(&mut writer, &format!("CL ALL SET {key} v{number:04}{padding}")).await;
    write(0).await;
    let reads = format!("CL QUORUM GET {key}; CL QUORUM GETRANGE {key} 0 4");
    for number in 1..200 {
        let (_, replies) = tokio::join!(write(number), ask(&mut reader, &reads));
        let (earlier, later) = replies.split_once("; ").unwrap();
        assert!(earlier.starts_with('v') && &earlier[..5] <= later, "{later} after {}", &earlier[..5]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_command_runs_in_its_database_after_a_swap() {
    let cluster = start(2).await;
    let (mut admin, mut paused) = (cluster.connect(1).await, Raw::connect(cluster.resp(0)).await);
    // The node has prepared the write by the time it answers the pause.
    paused.send(b"CLIENT PAUSE 600000 WRITE\r\nCL ALL SET k v\r\n").await;
    assert_eq!(paused.line().await, "+OK");
    check(&mut admin, "SWAPDB 0 1", "OK").await;
    check(&mut cluster.connect(0).await, "CLIENT UNPAUSE", "OK").await;
    assert_eq!(paused.line().await, "+OK");
    check(&mut admin, "GET k", "v").await;
}

/// Separate processes take a large value at different speeds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_command_through_a_gateway_overtakes_a_large_write() {
    let processes = Processes::start_with(3, 1, ["--request-timeout", "20s", "--threads", "8"]);
    processes.all_ready().await;
    let gateway = processes.listen[3];
    eventually("it reaches all owners", async || measured(gateway.http, "shoal_peers_up").await == 3).await;
    let (mut writer, mut other) = (connect(gateway.resp).await, connect(gateway.resp).await);
    let value = "x".repeat(LARGE);
    for round in 0..25 {
        for (command, answer) in [("STRLEN k", "300000"), ("EXPIRE k 1000", "1"), ("APPEND k y", "300001")] {
            let key = format!("k{round}");
            ask(&mut writer, &format!("CL ALL DEL {key}")).await;
            check(&mut writer, &format!("SET {key} {value}"), "OK").await;
            check(&mut other, &command.replace(" k", &format!(" {key}")), answer).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_agree_on_leaders_before_gossip_believes_them_alive() {
    let processes = Processes::start_with(3, 0, ["--request-timeout", "20s"]);
    processes.all_ready().await;
    for node in 0..3 {
        processes.connected(node).await;
    }
    let mut leaders = 0;
    for (node, listen) in processes.listen.iter().enumerate() {
        check(&mut connect(listen.resp).await, "INCR count", &(node + 1).to_string()).await;
    }
    for listen in &processes.listen {
        leaders += usize::from(measured(listen.http, "shoal_atomic_led_total").await > 0);
    }
    assert_eq!(leaders, 1, "rival leaders may leave the result of an operation in doubt");
}

async fn measured(http: SocketAddr, name: &str) -> u64 {
    metric(&http_get(http, "/metrics").await.1, name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reads_of_a_transaction_find_no_flag_before_its_data() {
    let cluster = start(5).await;
    let (mut writer, mut reader) = (cluster.connect(0).await, cluster.connect(1).await);
    // The reader's own copy of the data answers at once, while the flag comes from another node, behind many other keys.
    let foreign = Vec::from_iter(foreign_keys(&cluster, 1).take(200));
    let (flag, view) = (&foreign[199], cluster.node(1).local().cluster.view());
    let is_own = |key: &String| view.is_owner(view.vnode_of(key.as_bytes()).unwrap());
    let data = (0..).map(|number| format!("data{number}")).find(is_own).unwrap();
    let mut transaction = redis::pipe();
    foreign.iter().chain([&data]).for_each(|key| _ = transaction.atomic().cmd("GET").arg(key));

    let write = async {
        for number in 1.. {
            check(&mut writer, &format!("CL ALL SET {data} {number}"), "OK").await;
            check(&mut writer, &format!("CL ALL SET {flag} {number}"), "OK").await;
        }
    };
    let read = async {
        let (mut last, mut changes) = (None, 0);
        while changes < 30 {
            let found: Vec<Option<u64>> = transaction.query_async(&mut reader).await.unwrap();
            assert!(found[199] <= found[200], "{:?}", &found[199..]);
            changes += usize::from(std::mem::replace(&mut last, found[199]) != found[199]);
        }
    };
    tokio::select! {
        biased;
        () = read => {}
        () = write => {}
    }
}
