//! Plain keys and values, the options of a call, and its errors.

use crate::fake_cluster::FakeCluster;
use crate::fake_node::Mood;
use shoal_client::{Cache, ClientError, Consistency, Error};
use shoal_proto::wire::kv::v1::{self as kv, failure::Kind, operation::Op};
use std::time::Duration;

#[tokio::test]
async fn strings_bytes_and_numbers_name_the_same_keys() -> Result<(), Error> {
    let cache = Cache::from(FakeCluster::start_alone().await.connect().await);
    cache.with_prefix("a:").with_prefix("b:").set(7, "seven").await?;
    assert_eq!(cache.get(b"a:b:7").await?.unwrap(), "seven");
    assert_eq!(cache.get_many(["none", "a:b:7"]).await?, [None, Some("seven".into())]);
    let name = String::from("a:b:7");
    assert!(cache.expire(&name, None).await? && cache.delete(&name).await? && !cache.delete(name).await?);
    Ok(())
}

#[tokio::test]
async fn a_call_overrides_its_handle_and_that_overrides_the_url() -> Result<(), Error> {
    let cluster = FakeCluster::start_alone().await;
    let defaults = "level=two&ttl=1s&timeout=1m&connect_timeout=1m&prefix=p:";
    let cache = Cache::open(&format!("shoal://{}?{defaults}", cluster.nodes[0].address)).await?;
    let minutes = Duration::from_mins;
    let handle = cache.with_level(Consistency::All).with_ttl(minutes(1)).with_timeout(minutes(2));
    cache.set("k", "v").await?;
    handle.set("k", "v").await?;
    handle.set("k", "v").quorum().ttl(None).timeout(minutes(3)).await?;
    let sent = cluster.ops(0).into_iter().map(|op| match op {
        Op::Set(set) if set.key == "p:k" => (set.consistency(), set.ttl_ms, set.deadline_ms.div_ceil(60_000)),
        other => panic!("{other:?}"),
    });
    use kv::Consistency::{All, Quorum, Two};
    assert_eq!(Vec::from_iter(sent), [(Two, 1_000, 1), (All, 60_000, 2), (Quorum, 0, 3)]);
    Ok(())
}

#[tokio::test]
async fn a_node_without_commands_by_name_fails_them_with_the_version_that_they_need() {
    let cache = Cache::from(FakeCluster::start_alone().await.connect().await);
    let error = cache.command(("INCR", "n")).await.unwrap_err();
    assert!(error.to_string().contains("need Shoal 0.1.3") && !error.may_have_applied(), "{error}");
}

#[tokio::test]
async fn an_error_says_whether_a_retry_is_safe() {
    let cluster = FakeCluster::start_alone().await;
    for (kind, maybe, is_retryable) in [
        (Kind::Unavailable, false, true),
        (Kind::Timeout, true, false),
        (Kind::PermissionDenied, false, false),
    ] {
        cluster.feel(Mood::Fails(kind, maybe));
        let error = Cache::from(cluster.connect().await).set("k", "v").await.unwrap_err();
        assert_eq!((error.may_have_applied(), error.is_retryable()), (maybe, is_retryable), "{error}");
    }
}

#[tokio::test]
async fn what_cannot_be_stored_is_refused_before_it_is_sent() {
    let cluster = FakeCluster::start_alone().await;
    let (cache, huge) = (Cache::from(cluster.connect().await), vec![0_u8; 9 << 20]);
    assert!(matches!(cache.get(&huge).await, Err(Error::Client(ClientError::Invalid(_)))));
    assert!(matches!(cache.set("k", &huge).await, Err(Error::Encode { .. })));
    let loaded = cache.get_or_load("k", async || Ok::<_, ()>("v")).ttl(Duration::ZERO).await;
    assert!(matches!(loaded, Err(Error::Client(ClientError::Invalid(_)))));
    assert_eq!(cluster.calls()[0], 0);
}

#[cfg(feature = "serde")]
#[tokio::test]
async fn a_value_that_does_not_decode_is_an_error_for_a_read_and_a_miss_for_a_loader() {
    let cache = Cache::from(FakeCluster::start_with_leases(1).await.connect().await);
    let points = cache.typed::<(u8, u8)>("point:");
    points.set(1, (2, 3)).await.unwrap();
    assert_eq!(cache.get("point:1").await.unwrap().unwrap(), "[2,3]");
    cache.set("point:1", "2;3").await.unwrap();
    let error = points.get(1).await.unwrap_err().to_string();
    assert!(error.starts_with("the value of point:1 cannot be decoded"), "{error}");
    assert_eq!(points.get_or_load(1, async || Ok::<_, ()>((4, 5))).await.unwrap(), (4, 5));
    assert_eq!(points.get(1).await.unwrap(), Some((4, 5)));
}

#[tokio::test]
async fn calls_use_grpc_where_frames_do_not_get_through() {
    let cluster = FakeCluster::start_alone().await;
    cluster.nodes[0].change(|seen| seen.is_behind_proxy = true);
    let cache = Cache::from(cluster.connect().await);
    cache.set("k", "v").await.unwrap();
    assert_eq!(cache.get("k").await.unwrap().unwrap(), "v");
}

#[cfg(feature = "serde")]
#[tokio::test]
async fn a_typed_handle_keeps_every_bit_of_a_number() -> Result<(), Error> {
    let numbers = Cache::from(FakeCluster::start_alone().await.connect().await).typed::<f64>("");
    numbers.set("k", 12.100_000_000_000_001).await?;
    assert_eq!(numbers.get("k").await?, Some(12.100_000_000_000_001));
    Ok(())
}
