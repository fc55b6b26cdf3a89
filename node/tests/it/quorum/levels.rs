//! Levels beyond counting: writes in two phases, and levels that name regions.

use crate::support::cluster::{TestCluster, at, patient};
use shoal_client::{CallOptions, Client, ClientConfig, ClientError, Consistency, Key, Routing, Tag, Value};
use shoal_membership::{Clock as _, env::SystemClock};
use shoal_proto::types::{UnixMillis, WriterId};
use std::time::Duration;

fn key(name: &str) -> Key {
    Key::new(name.to_owned()).unwrap()
}

fn linearizable() -> CallOptions {
    CallOptions { consistency: Some(Consistency::Linearizable), ..CallOptions::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linearizable_write_stands_above_what_was_written_ahead_of_its_clock() {
    let cluster = TestCluster::start(4).await;
    let grpc = cluster.nodes[0].config.listen.grpc.to_string();
    let config = ClientConfig { routing: Routing::Contact, ..patient() };
    let ahead = Client::connect(&[grpc], config).await.unwrap();
    let mut clients = Vec::new();
    for node in 0..4 {
        let mut client = cluster.connect(node).await;
        let _: () = redis::cmd("SHOAL.OUTCOME").arg("ON").query_async(&mut client).await.unwrap();
        clients.push(client);
    }
    // Each key is owned by three of the four nodes: most rounds have a writer that has not seen what came before.
    for (round, writer) in (0..12).zip([1, 2, 3].into_iter().cycle()) {
        let name = format!("k{round}");
        let in_450_ms = UnixMillis(cluster.node(0).local().now().0 + 450);
        let tag = Tag::from_ticks(Tag::first_tick(in_450_ms), WriterId::client(7));
        let options = CallOptions { tag, consistency: Some(Consistency::Quorum), ..CallOptions::default() };
        ahead.set(key(&name), Value::new("ahead").unwrap(), None, &options).await.unwrap();

        let mut set = at(Consistency::Linearizable, "SET");
        let written: redis::Value =
            set.arg(&name).arg(format!("by {writer}")).query_async(&mut clients[writer]).await.unwrap();
        assert!(!format!("{written:?}").contains("superseded\""), "{written:?}");
        let mut get = at(Consistency::Linearizable, "GET");
        let (found, _): (String, redis::Value) =
            get.arg(&name).query_async(&mut clients[round % 4]).await.unwrap();
        assert_eq!(found, format!("by {writer}"));
        let mut del = at(Consistency::Linearizable, "DEL");
        let (deleted, _): (u32, redis::Value) = del.arg(&name).query_async(&mut clients[0]).await.unwrap();
        assert_eq!(deleted, 1);
        let mut get = at(Consistency::Linearizable, "GET");
        let (found, _): (Option<String>, redis::Value) =
            get.arg(&name).query_async(&mut clients[3]).await.unwrap();
        assert_eq!(found, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linearizable_write_takes_no_tag_and_a_miss_proves_nothing() {
    let cluster = TestCluster::start(3).await;
    let address = cluster.nodes[0].config.listen.grpc.to_string();
    let config = patient();
    let client = Client::connect(&[address], config).await.unwrap();
    let value = || Value::new("v").unwrap();

    let missed = client.get(key("never"), &linearizable()).await.unwrap();
    assert!(missed.value.is_none() && missed.outcome.unknown, "{missed:?}");
    let missed = client.get(key("never"), &CallOptions::default()).await.unwrap();
    assert!(!missed.outcome.unknown, "{missed:?}");

    let tag = Tag::from_ticks(Tag::first_tick(SystemClock::default().wall()), WriterId::client(7));
    let error =
        client.set(key("k"), value(), None, &CallOptions { tag, ..linearizable() }).await.unwrap_err();
    assert!(matches!(&error, ClientError::TagUnusable(why) if why.contains("LINEARIZABLE")), "{error}");

    let stored = client.set(key("k"), value(), None, &linearizable()).await.unwrap();
    let tag = stored.outcome.tag.unwrap();
    assert!(!tag.writer().is_client(), "made by the node that coordinated: {tag:?}");
    assert_eq!((stored.outcome.reached, stored.outcome.superseded_by), (Consistency::Linearizable, None));
    let touched = client.expire(key("k"), Some(Duration::from_secs(60)), &linearizable()).await.unwrap();
    assert!(
        touched.existed && touched.outcome.tag == Some(tag),
        "a change of expiry keeps the tag: {touched:?}"
    );
    let found = client.get(key("k"), &linearizable()).await.unwrap();
    assert!(!found.outcome.unknown && found.outcome.ttl.is_some(), "{found:?}");
    let deleted = client.delete(key("k"), &linearizable()).await.unwrap();
    assert!(deleted.existed && deleted.outcome.tag > Some(tag), "{deleted:?}");
    let missed = client.get(key("k"), &linearizable()).await.unwrap();
    assert!(missed.value.is_none() && !missed.outcome.unknown, "its tombstone was found: {missed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_the_nodes_default_is_linearizable_the_client_lets_go_of_its_tag() {
    let cluster = TestCluster::start_with(3, |config| {
        config.write_consistency = Consistency::Linearizable;
    })
    .await;
    let address = cluster.nodes[0].config.listen.grpc.to_string();
    let config = patient();
    let client = Client::connect(&[address], config).await.unwrap();
    let stored = client.set(key("k"), Value::new("v").unwrap(), None, &CallOptions::default()).await.unwrap();
    assert_eq!(stored.outcome.reached, Consistency::Linearizable);
    assert!(!stored.outcome.tag.unwrap().writer().is_client());
    assert_eq!((client.stats().tags_refused, client.stats().retries), (1, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn levels_that_name_regions_are_the_plain_ones_and_keep_their_names() {
    let mut cluster = TestCluster::start(3).await;
    let mut client = cluster.connect(0).await;
    let _: () = redis::cmd("SHOAL.OUTCOME").arg("ON").query_async(&mut client).await.unwrap();
    for level in [Consistency::LocalOne, Consistency::LocalQuorum, Consistency::EachQuorum] {
        let mut set = at(level, "SET");
        let reply: redis::Value = set.arg("k").arg(level.name()).query_async(&mut client).await.unwrap();
        assert!(format!("{reply:?}").contains(level.name()), "{reply:?}");
        let mut get = at(level, "GET");
        let (found, worth): (String, redis::Value) = get.arg("k").query_async(&mut client).await.unwrap();
        assert!(found == level.name() && format!("{worth:?}").contains(level.name()), "{worth:?}");
    }
    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    for level in [Consistency::LocalQuorum, Consistency::EachQuorum, Consistency::Linearizable] {
        let mut set = at(level, "SET");
        let refused = set.arg("k").arg("v").query_async::<redis::Value>(&mut client).await.unwrap_err();
        assert_eq!(refused.code(), Some("NOQUORUM"), "{refused}");
        assert!(refused.to_string().contains(&format!("{level} needs 2")), "{refused}");
    }
}
