//! Sessions that callers carry between frontends and nodes.

use crate::support::cluster::{TestCluster, patient};
use crate::support::rest_client::{BYTES, JSON, send};
use shoal_client::{CallOptions, Client, ClientError, Consistency, Key, Value};
use shoal_proto::types::{Session, Tag, WriterId};
use shoal_proto::wire::kv::v1::{self as kv, kv_client::KvClient};

fn key(name: &str) -> Key {
    Key::new(name.to_owned()).unwrap()
}

async fn client(cluster: &TestCluster, i: usize) -> Client {
    let address = cluster.nodes[i].config.listen.grpc.to_string();
    Client::connect(&[address], patient()).await.unwrap()
}

/// A version a little newer than `tag`.
fn newer(tag: Tag) -> Tag {
    Tag::from_ticks(tag.ticks() + 10, WriterId::client(7)).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_goes_from_frontend_to_frontend_and_reads_what_it_wrote() {
    let cluster = TestCluster::start(3).await;
    let begun = [BYTES, ("shoal-session", "new")];
    for n in 0..30 {
        let target = format!("/cache/k{n}");
        let stored = send(cluster.http(n % 3), "PUT", &target, &begun, b"v").await;
        assert_eq!((stored.status, stored.header("shoal-reached")), (204, "ONE"));
        // Carried on at once, by another node: the other owners may not have it yet.
        let session = stored.header("shoal-session").to_owned();
        let carried = [("accept", BYTES.1), ("shoal-session", session.as_str())];
        let found = send(cluster.http((n + 1) % 3), "GET", &target, &carried, b"").await;
        assert_eq!((found.status, found.body.as_slice()), (200, b"v".as_slice()));
        let missed = send(cluster.http(0), "GET", "/cache/never", &carried, b"").await;
        assert_eq!((missed.status, missed.header("shoal-session")), (404, session.as_str()));
        let found = send(cluster.http((n + 2) % 3), "GET", &target, &[("accept", BYTES.1)], b"").await;
        assert_eq!(found.header("shoal-session"), "", "nobody asked for one");
    }

    let body = br#"{"entries": [{"key": "a", "value": "1"}, {"key": "b", "value": "2"}]}"#;
    let many = send(cluster.http(0), "POST", "/cache", &[JSON, ("shoal-session", "new")], body).await;
    assert_eq!(many.status, 200, "{}", many.text());
    let carried = [("shoal-session", many.header("shoal-session"))];
    let found = send(cluster.http(1), "GET", "/cache?keys=a,b", &carried, b"").await;
    assert_eq!(found.json(), serde_json::json!({ "a": "1", "b": "2" }));
    assert_eq!(found.header("shoal-session"), carried[0].1);

    let one = Consistency::One;
    let address = format!("http://{}", cluster.nodes[2].config.listen.grpc);
    let mut grpc = KvClient::connect(address).await.unwrap();
    let set = kv::SetRequest {
        key: "g".into(),
        value: "v".into(),
        consistency: kv::Consistency::from(one).into(),
        session: Some(Default::default()),
        ..Default::default()
    };
    let stored = grpc.set(set).await.unwrap().into_inner();
    let session = Session::decode(&stored.session.unwrap()).unwrap();
    assert_eq!(session.of(b"g").at_least.map(Tag::to_bits), Some(stored.outcome.unwrap().tag));
    let token = Some(session.encode().into());
    let get = kv::BatchGetRequest { keys: vec!["g".into()], session: token, ..Default::default() };
    let found = grpc.batch_get(get).await.unwrap().into_inner();
    assert_eq!(found.session.as_deref(), Some(session.encode().as_slice()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_no_session_is_refused() {
    let cluster = TestCluster::start(1).await;
    for (token, why) in [("!", "expected 'new'"), ("AAAA", "another number"), ("AQ", "cut off")] {
        let refused = send(cluster.http(0), "GET", "/cache/k", &[("shoal-session", token)], b"").await;
        let (kind, detail) = refused.problem();
        assert_eq!((refused.status, kind.as_str()), (400, "invalid"));
        assert!(detail.starts_with("shoal-session: ") && detail.contains(why), "{detail}");
    }
    let address = format!("http://{}", cluster.nodes[0].config.listen.grpc);
    let mut grpc = KvClient::connect(address).await.unwrap();
    let session = Some(vec![7u8; 600].into());
    let get = kv::GetRequest { key: "k".into(), session, ..Default::default() };
    let refused = grpc.get(get).await.unwrap_err();
    assert!(refused.message().starts_with("session: not a session"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_session_has_seen_is_gone_only_where_nobody_holds_anything() {
    let mut cluster = TestCluster::start(3).await;
    let client = client(&cluster, 0).await;
    let options = CallOptions::default();
    let stored = client.set(key("k"), Value::new("old").unwrap(), None, &options).await.unwrap();
    let mut seen = Session::default();
    seen.note(b"k", newer(stored.outcome.tag.unwrap()));
    let session = shoal_client::Session::from_token(&seen.encode()).unwrap();
    let held = client.with_session(session.clone());

    let mut lost = seen.clone();
    lost.note(b"lost", newer(stored.outcome.tag.unwrap()));
    let bereft = client.with_session(shoal_client::Session::from_token(&lost.encode()).unwrap());
    for level in [Consistency::One, Consistency::Quorum, Consistency::All] {
        let options = CallOptions { consistency: Some(level), ..options };
        let missed = bereft.get(key("lost"), &options).await.unwrap();
        assert!(missed.value.is_none() && missed.outcome.unknown, "{level}: {missed:?}");
        assert_eq!((missed.outcome.asked, missed.outcome.answered), (3, 3));

        // An older one is there: it is neither shown nor called gone.
        let unmet = held.get(key("k"), &options).await.unwrap_err();
        assert!(matches!(&unmet, ClientError::SessionUnmet(why) if why.contains("3 of 3")), "{unmet}");
        assert_eq!(client.get(key("k"), &options).await.unwrap().value, Some(Value::new("old").unwrap()));
    }
    cluster.stop_node(2).await;
    let unmet = held.get(key("k"), &options).await.unwrap_err();
    assert!(matches!(&unmet, ClientError::SessionUnmet(why) if why.contains("2 of 3")), "{unmet}");

    // Its next write is larger than what it has seen, whoever makes the tag.
    let linearizable = CallOptions { consistency: Some(Consistency::Linearizable), ..options };
    let stored = held.set(key("k"), Value::new("new").unwrap(), None, &linearizable).await.unwrap();
    assert!(stored.outcome.tag > seen.of(b"k").at_least, "{stored:?}");
    assert_eq!(held.get(key("k"), &options).await.unwrap().value, Some(Value::new("new").unwrap()));
    assert_eq!(Session::decode(&session.token()).unwrap().of(b"k").at_least, stored.outcome.tag);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_has_forgotten_says_so() {
    let cluster = TestCluster::start(3).await;
    let held = client(&cluster, 0).await.with_session(shoal_client::Session::default());
    let options = CallOptions { consistency: Some(Consistency::All), ..CallOptions::default() };
    for n in 0..40 {
        held.set(key(&format!("k{n}")), Value::new("v").unwrap(), None, &options).await.unwrap();
    }
    let of = async |name: &str| held.get(key(name), &options).await.unwrap().outcome.session_unknown;
    assert!(!of("k39").await && !of("k20").await, "remembered");
    assert!(of("k0").await, "forgotten, and older than what else was");
    assert!(of("never").await);
    // The last one forgotten is the newest of those: whatever is as new cannot be less.
    assert!(!of("k7").await);
}
