//! Locks and rate limits over RESP.

use crate::{
    protocols::databases::{ask, check},
    support::{
        cluster::{PATIENCE, TestCluster, eventually},
        raw::Raw,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_outlive_a_flush_and_bad_arguments_change_nothing() {
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = PATIENCE).await;
    let mut client = Raw::connect(cluster.resp(0)).await;
    let mut ask = async |line: &str| {
        client.send(format!("{line}\r\n").as_bytes()).await;
        client.line().await
    };
    let first: u64 = ask("SHOAL.LOCK job 900000").await[1..].parse().unwrap();
    assert_eq!(ask("FLUSHALL").await, "+OK");
    let second: u64 = ask("SHOAL.LOCK job 900000").await[1..].parse().unwrap();
    assert!(first < second);
    for (line, answer) in [
        ("SHOAL.LOCK job 1", "$-1"),
        (&format!("SHOAL.UNLOCK job {first}"), ":0"),
        (&format!("SHOAL.RENEW job {second} -1"), "-ERR the TTL in milliseconds must be"),
        ("SHOAL.UNLOCK job mine", "-ERR the token must be"),
        ("SHOAL.LIMIT job 1 1", "-WRONGTYPE the key's value is not a rate limit"),
        (&format!("SHOAL.RENEW job {second} 900000"), ":1"),
        (&format!("SHOAL.UNLOCK job {second}"), ":1"),
        ("SHOAL.LIMIT job -1 1", "-ERR the rate must be"),
        ("SHOAL.LIMIT job 1 1 COST", "-ERR syntax error"),
        ("EXISTS job", ":0"),
        ("SHOAL.LIMIT job 5 3 cost 2 period 60000", "*4"),
    ] {
        let told = ask(line).await;
        assert!(told.starts_with(answer), "{line}: {told}");
    }
    for number in [":1", ":1", ":0", ":24000"] {
        assert_eq!(client.line().await, number);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_locks_are_marked_on_every_owner_through_renewals_rebuilds_and_snapshots() {
    let mut cluster = TestCluster::prepare(3, |_| {});
    cluster.nodes[0].snapshot = Some(Default::default());
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    let client = &mut cluster.connect(0).await;
    for key in ["held", "held-renewed", "held-extended", "replaced"] {
        let token = ask(client, &format!("SHOAL.LOCK {key} 900000")).await;
        check(client, &format!("SET like-{key} lock:{token} NX EX 900"), "OK").await;
        match key {
            "held-renewed" => check(client, &format!("SHOAL.RENEW {key} {token} 800000"), "1").await,
            "held-extended" => {
                check(client, &format!("EXPIRE {key} 990 GT; EXPIRE like-{key} 990 GT"), "1; 1").await
            }
            "replaced" => check(client, &format!("SET {key} lock:{token} XX EX 900"), "OK").await,
            _ => {}
        }
    }
    // Node 0 restarts from its snapshot, and the others rebuild.
    for restarted in [None, Some(0), Some(1), Some(2)] {
        if let Some(i) = restarted {
            cluster.stop_node(i).await;
            cluster.start_node(i).await;
            cluster.wait_known().await;
        }
        let has_marks = |i| {
            let entries = cluster.node(i).dump();
            entries.len() == 8
                && entries.iter().all(|(key, entry)| {
                    entry.value().unwrap().is_lock() == key.as_bytes().starts_with(b"held")
                })
        };
        eventually(&format!("the marks are right after {restarted:?}"), async || (0..3).all(has_marks)).await;
    }
}
