//! Clients can drain a node whose memory is full, and a prefix beyond its quota.

use crate::{
    protocols::databases::{ask, check, connect_at_all},
    security::users::refused,
    support::{
        child::{diagnosed, run},
        cluster::{TestCluster, eventually, patient},
        raw::Raw,
    },
};
use redis::aio::MultiplexedConnection;
use shoal_client::{CallOptions, Client, ClientError, Key, collections::End};
use shoal_node::store::{EvictionPolicy, MemoryPolicy};
use shoal_proto::types::Quota;
use std::time::Duration;

const MAX_BYTES: u64 = 4 << 20;
const NO_EVICTION: MemoryPolicy = MemoryPolicy::AllKeys(EvictionPolicy::NoEviction);
const FULL: &str = "command not allowed when used memory > 'maxmemory'.";
const RELEASE: &str = "if(redis.call('get',KEYS[1])==ARGV[1])then\treturn(redis.call('del',KEYS[1]))end";

async fn start(nodes: usize, policy: MemoryPolicy) -> TestCluster {
    let mut cluster = TestCluster::prepare(nodes, |config| {
        config.max_memory = MAX_BYTES;
        config.request_timeout = Duration::from_secs(30);
    });
    for i in 0..nodes {
        cluster.nodes[i].options.memory_policy = Some(policy);
        cluster.nodes[i].snapshot = Some(Default::default());
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    cluster
}

/// Sets values of several sizes until no owner has room for a small one.
async fn fill(client: &mut MultiplexedConnection) {
    for size in [100_000, 2000, 100] {
        let value = "v".repeat(size);
        for n in 0.. {
            let answer = ask(client, &format!("SET fill:{size}:{n} {value}")).await;
            if answer != "OK" {
                assert!(answer.starts_with(FULL), "{answer}");
                break;
            }
        }
    }
}

/// Gives `prefix` keys of every type, with elements of `size` bytes.
async fn populate(client: &mut MultiplexedConnection, prefix: &str, size: usize) {
    let pad = "x".repeat(size);
    let twenty = |each: &dyn Fn(usize) -> String| String::from_iter((0..20).map(each));
    let (members, fields) = (twenty(&|n| format!(" {n}{pad}")), twenty(&|n| format!(" {n} {n}{pad}")));
    let commands = "RPUSH @list+; SADD @set+; SADD @other 1; HSET @hash*; ZADD @zset*; SET @lock me; SET @page p; SET @login l";
    let commands = commands.replace('@', prefix).replace('+', &members).replace('*', &fields);
    check(client, &commands, "20; 20; 1; 20; 20; OK; OK; OK").await;
    check(client, &format!("RPUSH {prefix}large {}", "x".repeat(150_000)), "1").await;
}

/// Runs what Redis allows without free memory on the keys of [`populate`].
async fn drain(client: &mut MultiplexedConnection, prefix: &str, size: usize) {
    let pad = "x".repeat(size);
    for (commands, replies) in [
        ("LPOP @list; BRPOP @list 1; LTRIM @list 1 -1; LLEN @list", "0+; [@list 19+]; OK; 17"),
        ("HDEL @hash 1; HGETDEL @hash FIELDS 1 2; ZPOPMIN @zset; SREM @set 0+", "1; [2+]; [0+ 0]; 1"),
        (
            "HEXPIRE @hash 999 FIELDS 2 3 4; HPERSIST @hash FIELDS 1 3; HGETEX @hash EX 999 FIELDS 1 5",
            "[1 1]; [1]; [5+]",
        ),
        (
            "EXPIRE @page 999; PERSIST @page; GETEX @login EX 999; EXPIRE @list 999 NX; PERSIST @list",
            "1; 1; l; 1; 1",
        ),
        ("LMOVE @list @work LEFT LEFT; SMOVE @set @other 1+; RENAME @zset @due; ZCARD @due", "2+; 1; OK; 19"),
        ("MOVE @other 1; SORT @work ALPHA; BITFIELD @page GET u8 0", "1; [2+]; [112]"),
        ("MULTI; LPOP @list; HDEL @hash 6; EXPIRE @hash 999; EXEC", "OK; QUEUED; QUEUED; QUEUED; [3+ 1 1]"),
        ("EVAL return(redis.call('llen',KEYS[1])) 1 @list", "15"),
        ("EVAL return(redis.call('zadd',KEYS[2],1,redis.call('lpop',KEYS[1]))) 2 @list @active", "1"),
        ("EVAL #!lua\tflags=allow-oom\nreturn(redis.call('incr',KEYS[1])) 1 @count", "1"),
        (&format!("EVAL {RELEASE} 1 @lock me"), "1"),
    ] {
        let filled = |text: &str| text.replace('@', prefix).replace('+', &pad);
        check(client, &filled(commands), &filled(replies)).await;
    }
}

/// Each of these is refused, and changes nothing.
async fn cannot_grow(client: &mut MultiplexedConnection, prefix: &str, why: &str) {
    let before = ask(client, &format!("LLEN {prefix}list")).await;
    for commands in [
        "SET @new +",
        "RPUSH @list +",
        "COPY @large @new",
        "SORT @large ALPHA STORE @new",
        "EVAL redis.call('set',KEYS[2],ARGV[1]);redis.call('lpop',KEYS[1]) 2 @list @new +",
        "EVAL #!lua\nredis.call('lpop',KEYS[1]);redis.call('set',KEYS[2],ARGV[1]) 2 @list @new +",
        "MULTI; LPOP @list; RPUSH @new +; EXEC",
    ] {
        refused(client, &commands.replace('@', prefix).replace('+', &"x".repeat(150_000)), why).await;
    }
    check(client, &format!("LLEN {prefix}list; EXISTS {prefix}new"), &format!("{before}; 0")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_nodes_drain_by_every_command_that_redis_allows() {
    for nodes in [1, 3] {
        let cluster = start(nodes, NO_EVICTION).await;
        let client = &mut connect_at_all(cluster.resp(0)).await;
        let sizes = [1, 100, 10_000].map(|size| (format!("{{{size}}}"), size));
        for (prefix, size) in &sizes {
            populate(client, prefix, *size).await;
        }
        for (prefix, size) in &sizes {
            fill(client).await;
            cannot_grow(client, prefix, FULL).await;
            drain(client, prefix, *size).await;
        }
        assert!((0..nodes).all(|i| cluster.metric(i, "shoal_store_evictions_total") == 0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_nodes_move_data_between_slots_and_refuse_to_copy_it() {
    let cluster = start(3, NO_EVICTION).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    let member = "m".repeat(200_000);
    check(client, &format!("SADD set {member} small"), "2").await;
    fill(client).await;
    diagnosed(cluster.nodes[1].config.listen.grpc, "memory is full", "`shoal config set max_memory").await;
    check(client, "SUNIONSTORE copy set; EXISTS copy", &format!("{FULL}; 0")).await;
    check(client, &format!("RENAME set renamed; SMOVE renamed moved {member}"), "OK; 1").await;
    check(client, "EXISTS set; SMEMBERS renamed; SCARD moved", "0; [small]; 1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_protocols_drain_a_full_node() {
    let cluster = start(1, NO_EVICTION).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    let (a, b) = ("v".repeat(200), "v".repeat(400));
    check(client, &format!("MSET a {a} b {b}; RPUSH list {a} {b}"), "OK; 2").await;
    fill(client).await;
    let listen = cluster.nodes[0].config.listen;
    let mut memcached = Raw::connect(listen.memcached.unwrap()).await;
    memcached.send(b"touch a 999\r\n").await;
    assert_eq!(memcached.line().await, "TOUCHED");
    let grpc = Client::connect(&[listen.grpc.to_string()], patient()).await.unwrap();
    let (key, options) = (|name| Key::new(name).unwrap(), CallOptions::default());
    grpc.expire(key("b"), Some(Duration::from_secs(999)), &options).await.unwrap();
    check(client, "PERSIST a; PERSIST b", "1; 1").await;
    let list = grpc.list(key("list"));
    let error = list.push(End::Back, ["v".repeat(150_000)]).await.unwrap_err();
    assert!(matches!(error, ClientError::OutOfMemory { maybe: false, .. }), "{error:?}");
    assert_eq!(list.pop(End::Back, 1).await.unwrap(), [b]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_whose_repair_finds_no_room_says_so() {
    let mut cluster = start(3, NO_EVICTION).await;
    cluster.kill_node(2).await;
    cluster.node(0).live().set(&[("max_memory", "64MiB")]).unwrap();
    let (mut client, value) = (cluster.connect(0).await, "v".repeat(100_000));
    for n in 0.. {
        check(&mut client, &format!("SET {n} {value}"), "OK").await;
        let answer = ask(&mut client, &format!("CL QUORUM GET {n}")).await;
        if answer != value {
            return assert!(answer.starts_with(FULL), "{answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pops_succeed_beside_pushes_that_find_no_room() {
    let cluster = start(3, NO_EVICTION).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    check(client, &format!("RPUSH queue{}", " job".repeat(50)), "50").await;
    fill(client).await;
    let push = format!("RPUSH queue {}", "x".repeat(100_000));
    let (producer, consumer) = (&mut cluster.connect(1).await, &mut cluster.connect(2).await);
    for _ in 0..50 {
        tokio::join!(check(producer, &push, FULL), check(consumer, "LPOP queue", "job"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_push_that_only_its_leader_has_room_for_leaves_the_list_as_it_was() {
    let cluster = start(3, NO_EVICTION).await;
    cluster.node(0).live().set(&[("max_memory", "64MiB")]).unwrap();
    let (client, view) = (&mut cluster.connect(0).await, cluster.node(0).local().cluster.view());
    let is_led = |key: &String| view.leader(view.vnode_of(key.as_bytes()).unwrap()) == view.my_index();
    let lists = Vec::from_iter((0..).map(|n| format!("list{n}")).filter(is_led).take(90));
    for list in &lists {
        check(client, &format!("RPUSH {list} a b"), "2").await;
    }
    let (element, mut refusals) = ("x".repeat(100_000), 0);
    for list in &lists {
        let answer = ask(client, &format!("RPUSH {list} {element}")).await;
        if answer != "3" {
            assert_eq!(answer, FULL);
            check(client, &format!("LPOP {list}; LRANGE {list} 0 -1"), "a; [b]").await;
            refusals += 1;
        }
    }
    assert!(refusals > 20, "{refusals}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reserve_is_bounded_and_survives_a_restart_and_a_rebuild() {
    let mut cluster = start(3, NO_EVICTION).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    check(client, "RPUSH {a}queue 1 2 3", "3").await;
    fill(client).await;
    let value = "v".repeat(50_000);
    let script =
        |n| format!("EVAL redis.call('del',KEYS[1]);redis.call('set',KEYS[1],ARGV[1]) 1 {{a}}{n} {value}");
    let mut taken = 0;
    while ask(client, &script(taken)).await == "nil" {
        taken += 1;
        assert!(taken < 20, "the script has no bound");
    }
    assert!(taken > 10, "{taken}");
    check(client, "LMOVE {a}queue {a}work LEFT LEFT; LPOP {a}queue", &format!("{FULL}; 1")).await;

    let keys = ask(client, "KEYS *").await.split(' ').count();
    let holds_all = async |cluster: &TestCluster, i| {
        eventually("the node has every key", async || cluster.held(i).len() == keys).await;
        assert!(cluster.metric(i, "shoal_store_bytes") < MAX_BYTES * 5 / 4);
    };
    cluster.kill_node(2).await;
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    holds_all(&cluster, 2).await;
    for i in 0..3 {
        cluster.stop_node(i).await;
    }
    cluster.start_node(0).await;
    holds_all(&cluster, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_volatile_cache_spares_waiting_jobs_and_drains_when_only_they_are_left() {
    let cluster = start(3, MemoryPolicy::Volatile(EvictionPolicy::WTinyLfu)).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    check(client, "CONFIG GET maxmemory-policy", "[maxmemory-policy volatile-wtinylfu]").await;
    check(client, "CONFIG SET maxmemory-policy volatile-wtinylfu", "OK").await;
    refused(client, "INFO memory", "maxmemory_policy:volatile-wtinylfu\r\n").await;
    assert_eq!(cluster.metric(0, r#"shoal_store_policy_info{policy="volatile-wtinylfu"}"#), 1);
    populate(client, "{jobs}", 100).await;
    check(client, "SET kept 1 EX 999; PERSIST kept; HSETEX fields EX 999 FIELDS 1 f v", "OK; 1; 1").await;
    check(client, &format!("SET lost {}; EXPIRE lost 999", "v".repeat(200_000)), "OK; 1").await;
    let page = "v".repeat(100_000);
    for n in 0..100 {
        check(client, &format!("CL ALL SET page{n} {page} EX 999; STRLEN page{n}"), "OK; 100000").await;
    }
    fill(client).await;
    check(client, "EXISTS kept fields; EXISTS lost page0 page99", "2; 0").await;
    cannot_grow(client, "{jobs}", FULL).await;
    check(
        client,
        "LLEN {jobs}list; LTRIM {jobs}list 1 -1; HDEL {jobs}hash 1; GET {jobs}lock",
        "20; OK; 1; me",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_settings_take_the_policy_names_of_redis() {
    for name in
        ["volatile-lru", "volatile-lfu", "volatile-ttl", "volatile-random", "allkeys-random", "allkeys-lru"]
    {
        let said = run(&["check-config", "--bootstrap", "--eviction-policy", name], b"").await;
        assert_eq!(said.code, Some(0), "{}", said.stderr);
    }
    let said = run(&["check-config", "--bootstrap", "--eviction-policy", "volatile-noeviction"], b"").await;
    assert!(said.code == Some(2) && said.stderr.contains("volatile-wtinylfu, "), "{}", said.stderr);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_beyond_its_quota_drains_and_scripts_cannot_grow_it() {
    let cluster = TestCluster::start_with(3, |config| config.request_timeout = Duration::from_secs(30)).await;
    let client = &mut connect_at_all(cluster.resp(0)).await;
    populate(client, "café{a}", 100).await;
    check(client, &format!("SET café:big {}; RPUSH {{a}}outside 1", "v".repeat(100_000)), "OK; 1").await;
    let admin = Client::connect(&[cluster.nodes[0].config.listen.grpc.to_string()], patient()).await.unwrap();
    let quota = Quota::new(1000, 0);
    admin.set_quota("café".as_bytes(), quota).await.unwrap();
    let used = |node| {
        let usage = r#"shoal_quota_usage{prefix="café",resource="memory"}"#;
        cluster.info(node).metrics_text().contains(usage) && cluster.metric(node, usage) > 250_000
    };
    eventually("all nodes know the usage", async || (0..3).all(used)).await;

    let why = "have reached their quota of 1000 bytes";
    cannot_grow(client, "café{a}", why).await;
    drain(client, "café{a}", 100).await;
    check(
        client,
        "RENAME café{a}due {a}due; EVAL redis.call('set',KEYS[2],1) 2 café{a}list {a}free",
        "OK; nil",
    )
    .await;
    refused(client, "RENAME {a}due café{a}due", why).await;
    refused(client, "LMOVE {a}outside café{a}list LEFT LEFT", why).await;

    let library = "#!lua\tname=l\nlocal\tfunction\tf(keys)return(redis.call('incr',keys[1]))end;redis.register_function('plain',f)\
                   redis.register_function{function_name='exempt',callback=f,flags={'allow-oom'}}";
    check(client, &format!("FUNCTION LOAD {library}; FCALL exempt 1 café{{a}}count"), "l; 2").await;
    refused(client, "FCALL plain 1 café{a}count", why).await;

    let value = "v".repeat(100_000);
    let script = |n| {
        format!("EVAL redis.call('del',KEYS[1]);redis.call('set',KEYS[1],ARGV[1]) 1 café{{a}}{n} {value}")
    };
    let mut taken = 0;
    while ask(client, &script(taken)).await == "nil" {
        taken += 1;
        assert!(taken < 10, "the script has no bound");
    }
    assert!(taken >= 2, "{taken}");
}
