//! Atomic operations over gRPC, by the Rust client and by a generated one.

use crate::{
    protocols::grpc::channel,
    security::auth::{APP, PROBE, guarded},
    support::cluster::{TestCluster, eventually, patient},
};
use futures::future::join_all;
use shoal_client::{
    CallOptions, Client, ClientConfig, ClientError, Expected, Key, RateLimit, Routing, Value,
};
use shoal_proto::wire::atomic::v1::{
    Increment, OperationNumber, PerformRequest, atomic_client::AtomicClient, perform_request::Operation,
    perform_response::Answer,
};
use std::time::Duration;
use tonic::{Request, Status};
use tonic_types::StatusExt as _;

const HOUR: Duration = Duration::from_secs(3_600);
const PLAIN: &CallOptions = &CallOptions { consistency: None, timeout: None, tag: None };

fn key(name: &'static str) -> Key {
    Key::new(name).unwrap()
}

async fn connect(cluster: &TestCluster, config: ClientConfig) -> Client {
    Client::connect(&[cluster.nodes[0].config.listen.grpc.to_string()], config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rivals_get_one_lock_one_burst_and_each_count_once() {
    let mut cluster = TestCluster::start(3).await;
    let client = connect(&cluster, patient()).await;
    let mut last = None;
    for _ in 0..3 {
        let tries = join_all((0..8).map(|_| client.lock(key("job"), HOUR, PLAIN))).await;
        let tokens: Vec<_> = tries.into_iter().filter_map(Result::unwrap).collect();
        let [token] = tokens[..] else { panic!("{tokens:?}") };
        assert!(last.replace(token) < Some(token));
        assert_eq!(client.renew(key("job"), token, HOUR, PLAIN).await, Ok(true));
        assert_eq!(client.unlock(key("job"), token, PLAIN).await, Ok(true));
        assert_eq!(client.unlock(key("job"), token, PLAIN).await, Ok(false));
    }
    let limit = RateLimit { rate: 1, period: HOUR, burst: 5 };
    let tries = join_all((0..20).map(|_| client.rate_limit(key("ada"), limit, 1, PLAIN))).await;
    assert_eq!(tries.into_iter().map(Result::unwrap).filter(|answer| answer.allowed).count(), 5);

    let names = ["a", "b", "c", "d", "e", "f"];
    let count = || join_all(names.map(|name| client.increment(key(name), 2, Some(HOUR), PLAIN)));
    assert_eq!(count().await, names.map(|_| Ok(2)));
    cluster.kill_node(1).await;
    assert_eq!(count().await, names.map(|_| Ok(4)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_needs_the_present_revision_and_the_scope_write() {
    let cluster = TestCluster::start_with(1, guarded).await;
    let config =
        |secret: &str| ClientConfig { token: secret.parse().ok(), routing: Routing::Contact, ..patient() };
    let (app, probe) = (connect(&cluster, config(APP)).await, connect(&cluster, config(PROBE)).await);
    let read = async || probe.get_with_revision(key("k"), PLAIN).await.unwrap().revision;
    let value = || Value::new("text").unwrap();
    app.set(key("k"), value(), None, PLAIN).await.unwrap();
    let first = read().await.unwrap();
    let second = app.compare_and_set(key("k"), first, value(), None, PLAIN).await.unwrap().unwrap();
    assert_eq!(app.compare_and_set(key("k"), first, value(), None, PLAIN).await, Ok(None));
    assert_eq!(app.set_if_absent(key("k"), value(), None, PLAIN).await, Ok(None));
    let no_number = ClientError::Invalid("value is not an integer or out of range".into());
    assert_eq!(app.increment(key("k"), 1, None, PLAIN).await, Err(no_number));
    let denied = probe.compare_and_delete(key("k"), Expected::Present, PLAIN).await;
    assert!(matches!(denied, Err(ClientError::PermissionDenied(_))), "{denied:?}");
    assert_eq!(read().await, Some(second));
    assert_eq!(app.compare_and_delete(key("k"), second, PLAIN).await, Ok(true));
    assert_eq!(read().await, None);
}

fn add(amount: i64, id: &[u8], issued_ms: u64, first_attempt: bool) -> Request<PerformRequest> {
    Request::new(PerformRequest {
        key: "n".into(),
        deadline_ms: 30_000,
        number: Some(OperationNumber { id: id.to_vec().into(), issued_ms, first_attempt }),
        operation: Some(Operation::Increment(Increment { amount, ttl_ms: 0 })),
    })
}

/// The answer, or the reason of the failure and whether the operation may have happened.
async fn perform(
    cluster: &TestCluster,
    node: usize,
    request: Request<PerformRequest>,
) -> Result<Answer, (String, bool)> {
    let answer = AtomicClient::new(channel(cluster, node).await).perform(request).await;
    answer.map(|answer| answer.into_inner().answer.unwrap()).map_err(|status: Status| {
        let info = status.get_details_error_info().unwrap();
        (info.reason, info.metadata["maybe"] == "true")
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_sent_again_takes_effect_once() {
    let mut cluster = TestCluster::start(2).await;
    let mut now = 0;
    eventually("owners take the time", async || {
        now = cluster.node(0).coordinator().now().0;
        perform(&cluster, 0, add(5, &[1; 16], now, true)).await.is_ok()
    })
    .await;
    for node in [0, 1, 0] {
        assert_eq!(perform(&cluster, node, add(5, &[1; 16], now, false)).await, Ok(Answer::Count(5)));
    }
    for (request, reason) in [
        (add(6, &[1; 16], now, false), "INVALID"),
        (add(1, &[2; 15], now, true), "INVALID"),
        (add(1, &[2; 16], 0, true), "INVALID"),
        (add(1, &[2; 16], u64::MAX, true), "INVALID"),
        (add(1, &[2; 16], now + 3_600_000, true), "TAG_AHEAD"),
        (Request::new(PerformRequest::default()), "INVALID"),
    ] {
        assert_eq!(perform(&cluster, 0, request).await, Err((reason.into(), false)));
    }

    // An owner that has restarted remembers no operation.
    cluster.kill_node(1).await;
    cluster.start_node(1).await;
    cluster.wait_ready().await;
    assert_eq!(connect(&cluster, patient()).await.increment(key("n"), 1, None, PLAIN).await, Ok(6));
    let old = |first_attempt| add(1, &[3; 16], now, first_attempt);
    let mut resent = old(true);
    resent.metadata_mut().insert("grpc-previous-rpc-attempts", 1.into());
    for (request, maybe) in [(old(true), false), (old(false), true), (resent, true)] {
        assert_eq!(perform(&cluster, 0, request).await, Err(("NUMBER_TOO_OLD".into(), maybe)));
    }
}
