//! Pipelines of plain reads and writes on a cluster with more nodes than copies.

use crate::{
    atomic::series::{pipeline, reply},
    support::{
        cluster::{PATIENCE, TestCluster, ask, at, connect_by, eventually, owners},
        raw::Raw,
    },
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use redis::Value;
use shoal_proto::types::{self, Cause, Consistency, Entry, Key, WriterId};
use std::{collections::BTreeMap, net::SocketAddr};
use tokio::net::{TcpListener, TcpStream};

async fn cluster(level: Consistency) -> TestCluster {
    TestCluster::start_with(5, |config| {
        (config.read_consistency, config.write_consistency) = (level, level);
        (config.read_patience, config.request_timeout) = (PATIENCE, PATIENCE);
    })
    .await
}

/// Few keys, so that most commands follow another on theirs. Some values leave the batch for their size.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_answers_as_if_its_commands_ran_one_by_one() {
    for (level, protocol) in [(Consistency::One, "resp2"), (Consistency::Quorum, "resp3")] {
        let cluster = cluster(level).await;
        let url = format!("redis://{}?protocol={protocol}", cluster.resp(0));
        let (mut client, mut rng) = (connect_by(&url).await.unwrap(), StdRng::seed_from_u64(1));
        let mut model: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        for turn in 0..12 {
            let (mut pipeline, mut expected) = (redis::pipe(), Vec::new());
            for number in 0..60 {
                let keys = [(); 4].map(|()| format!("key {}", rng.random_range(0..10 + 3 * turn)));
                let read = |key: &String| model.get(key).cloned().map_or(Value::Nil, Value::BulkString);
                match rng.random_range(0..10) {
                    0..5 => {
                        pipeline.get(&keys[0]);
                        expected.push(read(&keys[0]));
                    }
                    5 => {
                        pipeline.cmd("MGET").arg(&keys);
                        expected.push(Value::Array(keys.iter().map(read).collect()));
                    }
                    _ => {
                        let mut value = format!("{turn} {number}").into_bytes();
                        value.resize(
                            [20, 20, 20, 20, 20, 2_000, 20_000, 70_000][rng.random_range(0..8)],
                            b'.',
                        );
                        pipeline.set(&keys[0], &value);
                        expected.push(Value::Okay);
                        model.insert(keys[0].clone(), value);
                    }
                }
            }
            let replies: Vec<Value> = pipeline.query_async(&mut client).await.unwrap();
            let wrong = replies.iter().zip(&expected).position(|(reply, expected)| reply != expected);
            assert_eq!((wrong, replies.len()), (None, expected.len()), "{level}, turn {turn}");
        }
    }
}

/// A sole owner that gets one command at a time is the model. The user's rules, the database and the types refuse some commands.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_plain_commands_answer_in_a_pipeline_as_on_one_node() {
    const COMMANDS: &str = "GET K; GET K; EXISTS K; EXISTS K L; MGET K L; SET K N; SET K N PXAT 4000000000N; DEL K; DEL K L; \
        PEXPIREAT K 4000000000N; PERSIST K; PEXPIRETIME K; GETEX K PERSIST; STRLEN K; TYPE K; HGET K f; HLEN K; GET denied; SELECT D";
    let commands = Vec::from_iter(COMMANDS.split("; "));
    let (model, cluster) = tokio::join!(TestCluster::start(1), cluster(Consistency::Quorum));
    let mut clients = [Raw::connect(model.resp(0)).await, Raw::connect(cluster.resp(0)).await];
    for client in &mut clients {
        let lines = "ACL SETUSER app on >p ~k* +@all; HSET k0 f 1; HSET k1 g 1; HSET k2 f 2";
        assert_eq!(pipeline(client, lines).await, ["OK", "1", "1", "1"]);
        eventually("the user is known", async || pipeline(client, "AUTH app p").await == ["OK"]).await;
    }
    let mut rng = StdRng::seed_from_u64(1);
    for turn in 0..20 {
        let mut draw = |_| {
            let command = commands[rng.random_range(0..commands.len())];
            let [key, other] = [(); 2].map(|()| format!(" k{}", rng.random_range(0..8 + turn)));
            let number = rng.random_range(100..1_000);
            let line =
                command.replace(" K", &key).replace(" L", &other).replace(" D", &format!(" {}", number % 2));
            line.replace(" N", &format!(" {number}")).replace("0N", &format!("0{number}"))
        };
        let lines = Vec::from_iter((0..50).map(&mut draw));
        let replies = pipeline(&mut clients[1], &lines.join("; ")).await;
        for (line, reply) in lines.iter().zip(replies) {
            assert_eq!([reply], *pipeline(&mut clients[0], line).await, "{line} in {lines:?}");
        }
    }
}

#[tokio::test]
async fn misses_and_keys_of_other_nodes_share_messages_and_count_once() {
    const KEYS: u64 = 300;
    let cluster = cluster(Consistency::One).await;
    let mut client = cluster.connect(0).await;
    let counts =
        || ["shoal_peer_batches_total", "shoal_peer_operations_total"].map(|name| cluster.metric(0, name));
    let mut turns = 0;
    // Background work sends messages too, now and then many.
    eventually("a pipeline takes few messages", async || {
        let (mut pipeline, before) = (redis::pipe(), counts());
        for number in 0..KEYS {
            pipeline.get(format!("missing {number}"));
        }
        let replies: Vec<Option<String>> = pipeline.query_async(&mut client).await.unwrap();
        assert_eq!(replies, vec![None; KEYS as usize]);
        let [messages, operations] = counts();
        assert!(operations - before[1] > KEYS, "two owners are asked for each");
        turns += 1;
        messages - before[0] < KEYS / 10
    })
    .await;
    assert_eq!(cluster.requests(0, "get"), turns * KEYS);
    let stats: String = ask(&client, "INFO stats").await.unwrap();
    assert!(stats.contains(&format!("keyspace_misses:{}\r", turns * KEYS)), "{stats}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_that_one_owner_lacks_is_found_through_every_node() {
    let cluster = cluster(Consistency::One).await;
    let addresses: Vec<_> = cluster.nodes.iter().map(|node| node.config.listen).collect();
    let (key, owners) = (Key::new("k").unwrap(), owners(&addresses, "k").await);
    let local = |node: usize| cluster.node(node).local();
    let tag = local(0).clock.tick(local(0).now(), WriterId::client(1)).unwrap();
    for owner in owners[1..].iter().map(|owner| local(*owner)) {
        let (view, entry) =
            (owner.cluster.view(), Entry::live(tag, 0, None, types::Value::new("v").unwrap()));
        owner.write(&view, view.vnode_of(b"k").unwrap(), &key, entry, Cause::Rebuild, owner.now()).unwrap();
    }
    for node in 0..cluster.nodes.len() {
        let mut pipeline = redis::pipe();
        pipeline.get("k").cmd("MGET").arg("k").arg("missing");
        let found: (String, (String, Option<String>)) =
            pipeline.query_async(&mut cluster.connect(node).await).await.unwrap();
        assert_eq!(found, ("v".into(), ("v".into(), None)), "through {node}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn collections_counters_and_deleted_keys_read_alike_through_every_node() {
    let cluster = cluster(Consistency::Quorum).await;
    let mut client = cluster.connect(0).await;
    for command in ["HSET hash field 1", "INCR counter", "SET deleted 1", "DEL deleted"] {
        ask::<Value>(&client, command).await.unwrap();
    }
    at(Consistency::All, "SET").arg("empty").arg("").query_async::<()>(&mut client).await.unwrap();
    for node in 0..cluster.nodes.len() {
        let client = cluster.connect(node).await;
        let found: Vec<Option<String>> = ask(&client, "MGET hash counter deleted empty").await.unwrap();
        assert_eq!(found, [None, Some("1".into()), None, Some(String::new())], "through {node}");
        assert_eq!(ask::<Value>(&client, "GET hash").await.unwrap_err().code(), Some("WRONGTYPE"));
    }
}

/// Passes HTTP/2 on to `node` and hangs up on anything else, as a service mesh may.
async fn proxy(listener: TcpListener, node: SocketAddr) {
    while let Ok((mut client, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut first = [0];
            client.peek(&mut first).await?;
            if first == *b"P" {
                tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(node).await?).await?;
            }
            std::io::Result::Ok(())
        });
    }
}

async fn behind_proxies(replicas: usize) -> TestCluster {
    let mut cluster =
        TestCluster::prepare(2, |config| (config.request_timeout, config.replicas) = (PATIENCE, replicas));
    for node in 0..2 {
        let (listener, config) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), &mut cluster.nodes[node].config);
        config.advertise.grpc = listener.local_addr().unwrap().to_string();
        tokio::spawn(proxy(listener, config.listen.grpc));
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_has_expired_raises_an_event_for_the_value_that_it_ends_elsewhere() {
    let cluster = behind_proxies(1).await;
    let (client, subscriber) =
        (&mut Raw::connect(cluster.resp(0)).await, &mut Raw::connect(cluster.resp(0)).await);
    pipeline(client, "CONFIG SET notify-keyspace-events Eg").await;
    pipeline(subscriber, "SUBSCRIBE __keyevent@0__:del").await;
    for key in 0..16 {
        pipeline(client, &format!("SET missing{key} v PXAT 1; SET k{key} v; SET k{key} v PXAT 1")).await;
        let event = reply(subscriber).await;
        assert!(event.contains(&format!("k{key}")), "{event}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_behind_a_proxy_that_refuses_frames_fall_back_to_grpc() {
    let cluster = behind_proxies(2).await;
    let (writer, reader) = (cluster.connect(0).await, cluster.connect(1).await);
    ask::<()>(&writer, "CL ALL SET k v").await.unwrap();
    assert_eq!(cluster.held(1).len(), 1);
    let found: (String, Option<String>) = ask(&reader, "CL ALL MGET k missing").await.unwrap();
    assert_eq!(found, ("v".into(), None));
}
