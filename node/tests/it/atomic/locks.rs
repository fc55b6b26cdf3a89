//! Locks and rate limits over RESP.

use crate::support::{
    cluster::{PATIENCE, TestCluster},
    raw::Raw,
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
