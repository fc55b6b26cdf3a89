//! What a client asks of reads after what it has read and written.

use crate::fake_cluster::FakeCluster;
use crate::fake_node::{DEFAULTS, Mood, k, v, within};
use shoal_client::{ClientError, Session, Tag};
use shoal_proto::types;
use shoal_proto::wire::kv::v1::{failure::Kind, operation::Op};
use std::time::Duration;

/// The sessions that were told to the first node, of every call.
fn told(cluster: &FakeCluster) -> Vec<Option<types::Session>> {
    let session = |op: Op| match op {
        Op::Get(get) => get.session,
        Op::Set(set) => set.session,
        Op::Delete(delete) => delete.session,
        Op::Expire(expire) => expire.session,
    };
    let decode = |op| session(op).map(|token| types::Session::decode(&token).unwrap());
    cluster.ops(0).into_iter().map(decode).collect()
}

#[tokio::test]
async fn a_read_tells_what_the_client_has_seen_of_its_key_and_of_no_other() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    let written = client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap().outcome.tag;
    client.set(k("b"), v("2"), None, &DEFAULTS).await.unwrap();
    client.clone().get(k("a"), &DEFAULTS).await.unwrap();
    client.get(k("c"), &DEFAULTS).await.unwrap();
    let sessions = told(&cluster);
    assert_eq!((&sessions[..2], &sessions[3..]), (&[None, None][..], &[None][..]));
    let session = sessions[2].as_ref().unwrap();
    assert!(written.is_some() && session.of(b"a").at_least == written);
    assert_eq!(session.of(b"b").at_least, None);
}

#[tokio::test]
async fn where_nobody_holds_what_a_client_has_seen_it_gets_less_and_is_told_so() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    let found = client.get(k("a"), &DEFAULTS).await.unwrap();
    assert!(!found.outcome.stale);
    cluster.feel(Mood::IsBehind);
    let found = client.get(k("a"), &DEFAULTS).await.unwrap();
    assert!(found.outcome.stale && found.value == Some(v("1")), "{found:?}");
}

#[tokio::test]
async fn a_node_that_is_cut_off_does_not_hide_that_the_quorum_is_behind() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    cluster.feel(Mood::IsBehind);
    // It gets the first attempt and the last.
    cluster.nodes[0].feel(Mood::Fails(Kind::Unavailable, false));
    assert!(client.get(k("a"), &DEFAULTS).await.unwrap().outcome.stale);
}

#[tokio::test]
async fn a_frozen_owner_leaves_time_to_read_an_older_version() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    client.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    cluster.feel(Mood::IsBehind);
    cluster.nodes[0].feel(Mood::Silent);
    assert!(client.get(k("a"), &within(Duration::from_secs(6))).await.unwrap().outcome.stale);
}

#[tokio::test]
async fn a_session_of_the_callers_holds_every_call_and_is_met_or_fails() {
    let cluster = FakeCluster::start().await;
    let client = cluster.connect().await;
    let mut elsewhere = types::Session::default();
    elsewhere.note(b"a", Tag::from_bits(77).unwrap());
    let session = Session::from_token(&elsewhere.encode()).unwrap();
    let held = client.with_session(session.clone());
    held.get(k("a"), &DEFAULTS).await.unwrap();
    held.expire(k("a"), None, &DEFAULTS).await.unwrap();
    assert!(told(&cluster).iter().all(|told| told.as_ref() == Some(&elsewhere)), "{:?}", told(&cluster));
    held.set(k("a"), v("1"), None, &DEFAULTS).await.unwrap();
    let seen = types::Session::decode(&session.token()).unwrap();
    assert!(seen.of(b"a").at_least > elsewhere.of(b"a").at_least);

    cluster.feel(Mood::IsBehind);
    let unmet = held.get(k("a"), &DEFAULTS).await.unwrap_err();
    assert!(matches!(unmet, ClientError::SessionUnmet(_)), "{unmet}");
    // Of what the session knows the client itself has seen nothing.
    assert!(!client.get(k("a"), &DEFAULTS).await.unwrap().outcome.stale);
    assert!(Session::from_token(b"none").is_err());
}
