//! Nodes whose connections run on several threads, with io_uring and without.

use crate::{
    processes::Processes,
    raw::{Raw, command, http_get},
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
