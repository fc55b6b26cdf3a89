//! Atomic operations over REST.

use crate::support::{
    cluster::{PATIENCE, TestCluster},
    rest_client::{BYTES, JSON, send},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conditional_write_needs_the_present_etag() {
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = PATIENCE).await;
    let ask = async |method, condition: (&str, &str)| {
        let body: &[u8] = if method == "PUT" { b"v" } else { b"" };
        send(cluster.http(0), method, "/cache/k", &[BYTES, condition], body).await
    };
    assert_eq!(ask("PUT", ("if-match", "*")).await.problem().0, "precondition_failed");
    let first = ask("PUT", ("if-none-match", "*")).await;
    assert_eq!(ask("PUT", ("if-none-match", "*")).await.status, 412);
    let second = ask("PUT", ("if-match", first.header("etag"))).await;
    assert_eq!((first.status, second.status), (204, 204));
    let (stale, present) = (first.header("etag"), second.header("etag"));
    for (method, condition, status) in [
        ("GET", ("if-none-match", stale), 200),
        ("PUT", ("if-match", stale), 412),
        ("DELETE", ("if-match", stale), 412),
        ("GET", ("if-none-match", present), 304),
        ("DELETE", ("if-match", present), 200),
        ("GET", ("if-none-match", present), 404),
    ] {
        assert_eq!(ask(method, condition).await.status, status, "{method} {condition:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counters_locks_and_limits_answer_by_status() {
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = PATIENCE).await;
    let ask = async |method, target: &str, body: &str| {
        send(cluster.http(0), method, target, &[JSON], body.as_bytes()).await
    };
    assert_eq!(ask("POST", "/counters/n", r#"{"ttlSeconds":900}"#).await.json()["value"], 1);
    assert_eq!(ask("POST", "/counters/n", r#"{"amount":-3.0}"#).await.json()["value"], -2);
    let read = ask("GET", "/cache/n", "").await;
    assert_eq!(read.json()["value"], "-2");
    assert!((600_000..=900_000).contains(&read.header("shoal-ttl-ms").parse::<u64>().unwrap()));

    let lease = r#"{"ttlMs":900000}"#;
    assert_eq!(ask("POST", "/locks/n", lease).await.problem().0, "inapplicable");
    let held = format!("/locks/job?token={}", ask("POST", "/locks/job", lease).await.json()["token"]);
    assert_eq!(ask("POST", "/locks/job", lease).await.problem().0, "locked");
    assert_eq!(ask("PATCH", &held, lease).await.status, 204);
    assert_eq!(ask("DELETE", &held, "").await.status, 204);
    assert_eq!(ask("PATCH", &held, lease).await.problem().0, "lock_lost");

    let limit = r#"{"rate":1,"burst":3,"periodMs":900000,"cost":2}"#;
    assert_eq!(ask("POST", "/limits/ada", limit).await.status, 200);
    let denied = ask("POST", "/limits/ada", limit).await;
    assert_eq!((denied.status, denied.json()["remaining"].as_u64()), (429, Some(1)));
    assert!((600..=900).contains(&denied.header("retry-after").parse::<u64>().unwrap()));
}
