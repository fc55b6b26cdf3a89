//! Nodes whose connections run on several threads, with io_uring and without.

use crate::{
    members::processes::Processes,
    protocols::databases::{ask, check},
    support::{
        cluster::connect,
        raw::{Raw, command, http_get, metric},
    },
};
use futures::future::join_all;

const CLIENTS: usize = 12;

#[tokio::test]
async fn clients_on_all_cores_share_one_store_and_the_links() {
    for io_uring in ["true", "false"] {
        let options = [
            ["--threads", "3"],
            ["--io-uring", io_uring],
            ["--replicas", "2"],
            ["--write-consistency", "ALL"],
            ["--request-timeout", "30s"],
        ];
        let mut processes = Processes::start_with(2, 0, options.concat());
        processes.all_ready().await;
        join_all([0, 1].map(|node| processes.connected(node))).await;
        let listen = processes.listen[0];
        let mut clients = join_all((0..CLIENTS).map(|_| Raw::connect(listen.resp))).await;
        // The last value exceeds what a socket holds for its turn.
        let value = |number: usize| format!("{number:x}").repeat(1 + number * 2_000);
        join_all(clients.iter_mut().enumerate().map(async |(number, client)| {
            let (key, value) = (format!("k{number}"), value(number));
            assert_eq!(client.ask(&[b"SET", key.as_bytes(), value.as_bytes()]).await, "+OK");
            assert!(client.ask(&[b"INCR", b"count"]).await.starts_with(':'));
        }))
        .await;
        join_all(clients.iter_mut().enumerate().map(async |(number, client)| {
            let (key, value) = (format!("k{}", (number + 1) % CLIENTS), value((number + 1) % CLIENTS));
            client.send(&[command(&[b"GET", b"missing"]), command(&[b"GET", key.as_bytes()])].concat()).await;
            for line in ["$-1", &format!("${}", value.len()), &value] {
                assert_eq!(client.line().await, line);
            }
            let (status, body) = http_get(listen.http, &format!("/cache/{key}")).await;
            assert!(status == 200 && body.contains(&format!("\"{value}\"")), "{status} for {key}");
        }))
        .await;
        assert_eq!(clients[0].ask(&[b"INCR", b"count"]).await, format!(":{}", CLIENTS + 1));
        let has_it = io_uring == "true" && !processes.running[0].stderr().contains("refuses io_uring");
        let info = ask(&mut connect(listen.resp).await, "INFO server").await;
        assert!(info.contains(if has_it { "io_uring:yes" } else { "io_uring:no" }), "{info}");
        processes.running[0].signal("TERM");
        assert!(processes.running[0].ended().await.success());
        assert!(!processes.running[0].stderr().contains("in time"), "a core kept the node waiting");
    }
}

#[tokio::test]
async fn a_reply_keeps_the_large_value_that_later_writes_replace() {
    let processes = Processes::start_with(1, 0, vec!["--threads", "2", "--replicas", "1"]);
    processes.all_ready().await;
    let mut client = Raw::connect(processes.listen[0].resp).await;
    let lengths = [16_383, 16_384, 16_385, 100_000, 100_000, 3 << 20, 3 << 20, 32_768, 5];
    let value = |number: usize| {
        format!("{number}abcdef").repeat(lengths[number] / 7 + 1)[..lengths[number]].to_owned()
    };
    let write_and_read =
        |number| [command(&[b"SET", b"k", value(number).as_bytes()]), command(&[b"GET", b"k"])];
    client.send(&(0..lengths.len()).flat_map(write_and_read).collect::<Vec<_>>().concat()).await;
    for (number, length) in lengths.into_iter().enumerate() {
        assert_eq!([client.line().await, client.line().await], ["+OK".to_owned(), format!("${length}")]);
        assert!(client.line().await == value(number), "value {number} has changed");
    }
}

#[tokio::test]
async fn large_batches_of_a_peer_keep_the_order_of_each_key() {
    const KEYS: usize = 300;
    let options = [
        ["--threads", "3"],
        ["--replicas", "2"],
        ["--write-consistency", "ALL"],
        ["--request-timeout", "30s"],
    ];
    let processes = Processes::start_with(2, 0, options.concat());
    processes.all_ready().await;
    join_all([0, 1].map(|node| processes.connected(node))).await;
    let mut clients = join_all([0, 1].map(|node| Raw::connect(processes.listen[node].resp))).await;
    let (key, value) = (|number| format!("k{}", number % KEYS), |number: usize| format!("{number:0900}"));
    let set = |number| command(&[b"SET", key(number).as_bytes(), value(number).as_bytes()]);
    clients[0].send(&(0..4 * KEYS).flat_map(set).collect::<Vec<_>>()).await;
    for _ in 0..4 * KEYS {
        assert_eq!(clients[0].line().await, "+OK");
    }
    for number in 3 * KEYS..4 * KEYS {
        assert_eq!(clients[1].ask(&[b"GET", key(number).as_bytes()]).await, "$900");
        assert_eq!(clients[1].line().await, value(number));
    }
}

/// Three nodes whose lanes differ.
async fn unlike_nodes() -> Processes {
    let mut processes = Processes::start_with(3, 0, ["--request-timeout", "30s"]);
    processes.threads = vec![8, 1, 3];
    for node in 0..3 {
        processes.running[node].kill();
        processes.running[node].ended().await;
        processes.running[node] = processes.serve(node);
    }
    processes.all_ready().await;
    join_all([0, 1, 2].map(|node| processes.connected(node))).await;
    processes
}

#[tokio::test]
async fn pipelined_edits_of_scattered_keys_count_once_in_every_lane() {
    const KEYS: usize = 200;
    const PASSES: usize = 3;
    let processes = unlike_nodes().await;
    let counts = join_all((0..CLIENTS).map(async |number| {
        let (mut client, mut pipeline) = (connect(processes.listen[number % 3].resp).await, redis::pipe());
        for key in (0..KEYS * PASSES).map(|key| key % KEYS) {
            pipeline.incr(format!("k{key}"), 1);
        }
        pipeline.query_async::<Vec<usize>>(&mut client).await.unwrap()
    }))
    .await;
    for key in 0..KEYS {
        let each = counts.iter().map(|counts| Vec::from_iter(counts[key..].iter().step_by(KEYS).copied()));
        let mut all =
            Vec::from_iter(each.inspect(|own| assert!(own.is_sorted(), "k{key}: {own:?}")).flatten());
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(1..=CLIENTS * PASSES), "k{key}");
    }
}

#[tokio::test]
async fn pipelined_edits_of_one_slot_share_rounds_and_fail_alone() {
    const PIPELINES: usize = 10;
    let processes = unlike_nodes().await;
    let mut client = connect(processes.listen[1].resp).await;
    let wrong = "Operation against a key holding the wrong kind of value";
    for number in 1..=PIPELINES {
        let commands = format!(
            "INCR {{a}}count; HSET {{a}}hash {number} v; LPUSH {{a}}hash v; EXPIRE {{a}}hash 1000; \
             RPUSH {{a}}from {number}; RPOPLPUSH {{a}}from {{a}}to; SADD {{a}}set {number}; INCR {{a}}other"
        );
        check(&mut client, &commands, &format!("{number}; 1; {wrong}; 1; 1; {number}; 1; {number}")).await;
    }
    let sizes = ask(&mut client, "CL QUORUM; HLEN {a}hash; LLEN {a}from; LLEN {a}to; PERSIST {a}hash").await;
    assert_eq!(sizes, format!("OK; {PIPELINES}; 0; {PIPELINES}; 1"));
    let rounds = async |http| metric(&http_get(http, "/metrics").await.1, "shoal_atomic_rounds_total");
    let rounds: u64 = join_all(processes.listen.iter().map(|it| rounds(it.http))).await.into_iter().sum();
    assert!(rounds <= 4 * PIPELINES as u64, "{rounds} rounds");
}

#[tokio::test]
async fn a_long_reply_keeps_its_place_in_a_pipeline() {
    const ELEMENTS: usize = 30_000;
    let processes = unlike_nodes().await;
    let elements = Vec::from_iter((0..ELEMENTS).map(|number| format!("{number:060}")));
    let mut fill = redis::pipe();
    fill.cmd("CL").arg("ALL");
    for elements in elements.chunks(1_000) {
        fill.rpush("list", elements);
    }
    fill.exec_async(&mut connect(processes.listen[0].resp).await).await.unwrap();
    for (listen, level) in processes.listen.iter().zip(["ONE", "QUORUM", "ALL"]) {
        let mut pipeline = redis::pipe();
        pipeline.cmd("CL").arg(level).ignore().llen("list").lrange("list", 0, -1).lindex("list", 7);
        let (length, all, one): (usize, Vec<String>, String) =
            pipeline.query_async(&mut connect(listen.resp).await).await.unwrap();
        assert!((length, &all, &one) == (ELEMENTS, &elements, &elements[7]), "at {level}");
    }
}
