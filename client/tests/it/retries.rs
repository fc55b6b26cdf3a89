//! What a client repeats, how often, and under which tag.

use crate::fake_cluster::{FakeCluster, config, eventually};
use crate::fake_node::{DEFAULTS, FakeNode, Mood, PAUSE, k, v, within};
use shoal_client::{CallOptions, Client, ClientConfig, ClientError, Tag};
use shoal_proto::wire::kv::v1::failure::Kind;
use shoal_proto::wire::kv::v1::operation::Op;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

#[tokio::test]
async fn a_write_whose_node_dies_is_repeated_elsewhere_as_the_same_write() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::HangsUp);
    let client = cluster.connect().await;
    let ttl = Some(Duration::from_secs(60));
    client.set(k("a"), v("1"), ttl, &DEFAULTS).await.unwrap();
    // It dials the first node again.
    client.status().await.unwrap();
    client.delete(k("a"), &DEFAULTS).await.unwrap();
    assert_eq!(cluster.calls(), [2, 2, 0]);
    let (lost, repeated) = (cluster.tags(0), cluster.tags(1));
    assert_eq!(lost, repeated);
    let tags: Vec<Tag> = lost.into_iter().filter_map(Tag::from_bits).collect();
    assert!(tags.len() == 2 && tags[0] < tags[1] && tags.iter().all(|tag| tag.writer().is_client()));
    let Op::Set(set) = &cluster.ops(0)[0] else { panic!("not a set") };
    assert_eq!(
        cluster.ops(1)[0],
        Op::Set(shoal_proto::wire::kv::v1::SetRequest {
            deadline_ms: if let Op::Set(set) = &cluster.ops(1)[0] { set.deadline_ms } else { 0 },
            ..set.clone()
        })
    );
    assert!(set.expires_at >= 1_700_000_060_000, "the expiry is part of the version: {}", set.expires_at);
    assert_eq!(client.stats().retries, 2);
}

#[tokio::test]
async fn a_life_shorter_than_a_millisecond_does_not_end_before_it_begins() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    // The tag may be made a moment later, but not every time.
    let mut lived = 0;
    for _ in 0..50 {
        client.set(k("k"), v("v"), Some(Duration::from_nanos(1)), &DEFAULTS).await.unwrap();
    }
    for op in cluster.ops(0) {
        let Op::Set(set) = op else { panic!("not a set") };
        let made = Tag::from_bits(set.tag).unwrap().millis().0;
        assert!(set.ttl_ms == 1 && set.expires_at + 1_000 > made, "{set:?}, made at {made}");
        lived += usize::from(set.expires_at > made);
    }
    assert!(lived > 0);
}

#[tokio::test]
async fn tags_count_from_the_clusters_time() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    for _ in 0..50 {
        client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    }
    let tags: Vec<Tag> = cluster.tags(0).into_iter().filter_map(Tag::from_bits).collect();
    assert_eq!(tags.len(), 50);
    assert!(tags.is_sorted_by(|a, b| a < b));
    let told = 1_700_000_000_000;
    assert!(tags.iter().all(|tag| (told..told + 60_000).contains(&tag.millis().0)));
}

#[tokio::test]
async fn reads_are_repeated_whatever_a_node_says() {
    let cluster = FakeCluster::start().await;
    for (calls, kind) in (1..).zip([Kind::Unavailable, Kind::Timeout, Kind::Overloaded, Kind::NotReady]) {
        cluster.nodes[0].feel(Mood::Fails(kind, false));
        cluster.nodes[1].feel(Mood::Fails(kind, false));
        let client = cluster.connect().await;
        client.get(k("a"), &DEFAULTS).await.unwrap();
        assert_eq!((cluster.calls(), client.stats().retries), ([calls; 3], 2), "{kind:?}");
    }
}

#[tokio::test]
async fn a_change_of_expiry_is_repeated_only_if_nothing_was_done() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    cluster.nodes[0].feel(Mood::Fails(Kind::Unavailable, false));
    client.expire(k("a"), None, &DEFAULTS).await.unwrap();
    cluster.nodes[0].feel(Mood::Fails(Kind::Unavailable, true));
    let error = client.expire(k("a"), None, &DEFAULTS).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { maybe: true, .. }), "{error}");
    cluster.nodes[0].feel(Mood::HangsUp);
    let error = client.expire(k("a"), None, &DEFAULTS).await.unwrap_err();
    assert_eq!(error, ClientError::Disconnected { maybe: true });
    assert_eq!(cluster.calls(), [3, 1, 0]);
}

#[tokio::test]
async fn what_no_node_would_do_is_asked_once() {
    let cluster = FakeCluster::start().await;
    cluster.feel(Mood::Fails(Kind::Invalid, false));
    let client = cluster.connect().await;
    assert!(matches!(client.get(k("a"), &DEFAULTS).await, Err(ClientError::Invalid(_))));
    assert_eq!(cluster.calls(), [1, 0, 0]);
}

#[tokio::test]
async fn a_tag_too_far_ahead_is_left_to_the_node_unless_it_is_the_callers() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::RefusesTags);
    let client = cluster.connect().await;
    client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    let tags = cluster.tags(0);
    assert!(tags.len() == 2 && tags[0] != 0 && tags[1] == 0, "{tags:?}");
    assert_eq!((client.stats().tags_refused, client.stats().retries), (1, 0));
    let mine = CallOptions { tag: Tag::from_bits(99), ..DEFAULTS };
    let error = client.set(k("a"), v("1"), None, &mine).await.unwrap_err();
    assert!(matches!(error, ClientError::TagAhead(_)), "{error}");
    assert_eq!(cluster.tags(0)[2..], [99]);
    assert_eq!(cluster.calls(), [3, 0, 0]);
}

#[tokio::test]
async fn a_tag_that_may_have_been_used_is_never_given_up() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::HangsUp);
    cluster.nodes[1].feel(Mood::RefusesTags);
    let client = cluster.connect().await;
    client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    assert_eq!(cluster.calls(), [1, 1, 1]);
    assert!(
        cluster.tags(0)[0] != 0 && cluster.tags(0) == cluster.tags(2) && cluster.tags(1) == cluster.tags(2)
    );
}

#[tokio::test]
async fn what_an_earlier_attempt_may_have_done_is_told_in_the_end() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Fails(Kind::Unavailable, true));
    cluster.nodes[1].feel(Mood::Fails(Kind::Overloaded, false));
    cluster.nodes[2].feel(Mood::Fails(Kind::Overloaded, false));
    let client = cluster.connect().await;
    let error = client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap_err();
    assert!(error.maybe(), "{error}");
    assert_eq!(cluster.calls().iter().sum::<usize>(), 4);
}

#[tokio::test]
async fn a_silent_node_is_overtaken_in_time() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Silent);
    let client = cluster.connect().await;
    let timeout = within(Duration::from_secs(2));
    let begin = Instant::now();
    client.set(k("a"), v("1"), None, &timeout).await.unwrap();
    assert!(begin.elapsed() >= Duration::from_secs(1));
    assert_eq!(cluster.tags(0), cluster.tags(1));
    assert_eq!((cluster.calls(), client.stats().hedges), ([1, 1, 0], 0));
}

#[tokio::test]
async fn a_silent_node_and_one_that_fails_leave_the_third() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Silent);
    cluster.nodes[1].feel(Mood::HangsUp);
    let client = cluster.connect().await;
    client.set(k("a"), v("1"), None, &within(Duration::from_millis(800))).await.unwrap();
    assert!(cluster.tags(0) == cluster.tags(1) && cluster.tags(1) == cluster.tags(2));
    assert_eq!((cluster.calls(), client.stats().retries), ([1, 1, 1], 2));
}

#[tokio::test]
async fn a_silent_node_and_two_that_fail_for_a_moment_end_no_call() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Silent);
    cluster.nodes[1].feel(Mood::Fails(Kind::Overloaded, false));
    cluster.nodes[2].feel(Mood::Fails(Kind::Overloaded, false));
    let client = cluster.connect().await;
    let relieved = async {
        eventually("the last one is asked", || cluster.calls()[2] == 1).await;
        cluster.feel(Mood::Willing);
    };
    let (read, ()) = tokio::join!(client.get(k("a"), &DEFAULTS), relieved);
    read.unwrap();
    assert_eq!((cluster.calls()[0], client.stats().retries), (1, 3));
}

#[tokio::test]
async fn a_read_asks_a_second_node_after_a_while_if_it_is_told_to() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Silent);
    let hedge_after = Some(Duration::from_millis(20));
    let client = cluster.connect_to(0, ClientConfig { hedge_after, ..config() }).await;
    client.get(k("a"), &within(Duration::from_secs(5))).await.unwrap();
    assert_eq!((cluster.calls(), client.stats().hedges, client.stats().retries), ([1, 1, 0], 1, 0));
    // A write is not hedged; it is overtaken, later.
    client.set(k("a"), v("1"), None, &within(Duration::from_millis(400))).await.unwrap();
    assert_eq!((client.stats().hedges, client.stats().retries), (1, 1));
}

#[tokio::test]
async fn by_default_a_read_hedges_and_later_calls_avoid_the_silent_node() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Silent);
    let client = cluster.connect_to(0, ClientConfig { hedge_after: None, ..config() }).await;
    // On a busy machine, a call may move on before the silent node has taken it.
    while client.stats().hedges == 0 || cluster.calls()[0] == 0 {
        client.get(k("a"), &DEFAULTS).await.unwrap();
        assert!(client.stats().calls < 20, "{:?}", client.stats());
    }
    let before = cluster.calls()[0];
    for _ in 0..10 {
        client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
        client.get(k("b"), &DEFAULTS).await.unwrap();
    }
    assert_eq!(cluster.calls()[0], before);
}

#[tokio::test]
async fn by_default_a_write_hedges_under_its_tag_and_the_late_node_is_probed() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect_to(0, ClientConfig { hedge_after: None, ..config() }).await;
    // On a busy machine, a call may move on before the first node has taken it.
    while client.stats().hedges == 0 || cluster.calls()[0] == 0 {
        cluster.nodes[1..].iter().for_each(FakeNode::resume);
        client.set(k(PAUSE), v("1"), None, &DEFAULTS).await.unwrap();
        assert!(client.stats().calls < 20, "{:?}", client.stats());
    }
    assert!([cluster.tags(1), cluster.tags(2)].concat().contains(&cluster.tags(0)[0]));
    // The later its answer, the longer it counts as late.
    tokio::time::sleep(Duration::from_millis(100)).await;
    let is_probed = || {
        cluster.nodes[0].resume();
        cluster.nodes[0].seen(|seen| seen.messages.iter().any(Vec::is_empty))
    };
    eventually("a probe", is_probed).await;
}

#[tokio::test]
async fn a_node_without_a_quorum_is_asked_once_while_others_are_unreached_and_its_refusal_is_the_error() {
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Fails(Kind::Unavailable, false));
    cluster.nodes[1..].iter().for_each(FakeNode::stop);
    for node in &cluster.nodes[1..] {
        while node.connect().await.is_ok() {}
    }
    let error = cluster.connect().await.get(k("a"), &DEFAULTS).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { maybe: false, .. }), "{error}");
    assert_eq!(cluster.calls(), [1, 0, 0]);
}

#[tokio::test]
async fn retries_are_at_most_a_tenth_of_the_calls_beyond_the_burst() {
    let cluster = FakeCluster::start().await;
    cluster.feel(Mood::Fails(Kind::Unavailable, false));
    let client = cluster.connect_to(0, ClientConfig { in_flight_per_node: 20, ..config() }).await;
    for _ in 0..500 {
        client.get(k("a"), &DEFAULTS).await.unwrap_err();
    }
    let stats = client.stats();
    let sent = cluster.calls().iter().sum::<usize>() as u64;
    assert_eq!((stats.calls, stats.failures, sent), (500, 500, 500 + stats.retries));
    assert!((50..=70).contains(&stats.retries), "{stats:?}");
    assert!(stats.budget_exhausted > 400, "{stats:?}");
}

#[tokio::test]
async fn everything_in_flight_to_a_node_that_dies_succeeds_elsewhere() {
    // As many as may be in flight. The default would take a busy machine so long that the client overtakes the first.
    const CALLS: usize = 50;
    let cluster = FakeCluster::start().await;
    cluster.nodes[0].feel(Mood::Silent);
    let client = cluster.connect_to(0, ClientConfig { in_flight_per_node: CALLS, ..config() }).await;
    let mut calls = Vec::new();
    for _ in 0..CALLS {
        let client = client.clone();
        calls.push(tokio::spawn(async move { client.set(k("a"), v("1"), None, &DEFAULTS).await }));
        // The stream takes each call at once, or the client would move it.
        tokio::task::yield_now().await;
    }
    eventually("all are in flight", || cluster.calls()[0] == CALLS).await;
    cluster.nodes[0].stop();
    for call in calls {
        call.await.unwrap().unwrap();
    }
    let [lost, first, second] = [0, 1, 2].map(|i| cluster.tags(i).into_iter().collect::<BTreeSet<_>>());
    assert_eq!((lost.len(), &first | &second), (CALLS, lost));
    assert_eq!((client.stats().retries, client.stats().failures), (CALLS as u64, 0));
    assert_eq!(client.stats().breaker_openings, 1);
}

#[tokio::test]
async fn a_node_that_is_cut_off_and_takes_the_others_for_dead_is_soon_left_alone() {
    let cluster = FakeCluster::start().await;
    let mut told = cluster.topology(1, &[0, 1, 2]);
    told.nodes[1].live = false;
    told.nodes[2].live = false;
    cluster.nodes[0].tell(told);
    cluster.nodes[0].feel(Mood::Fails(Kind::Unavailable, true));
    let client = cluster.connect().await;
    for _ in 0..300 {
        client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    }
    assert!(cluster.calls()[0] <= 11, "{:?}", cluster.calls());
}

#[tokio::test]
async fn an_open_breaker_keeps_calls_away_from_a_dead_node() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    cluster.nodes[0].stop();
    let dead: Client = client.clone();
    while dead.stats().breaker_openings == 0 {
        client.get(k("a"), &DEFAULTS).await.unwrap();
    }
    let before = client.stats();
    for _ in 0..100 {
        client.get(k("a"), &DEFAULTS).await.unwrap();
    }
    assert_eq!((client.stats().moves, client.stats().retries), (before.moves, before.retries));
}
