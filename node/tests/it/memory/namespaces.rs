//! What the members agree on for keys that begin alike.

use crate::support::cluster::{TestCluster, eventually, patient};
use redis::AsyncCommands as _;
use shoal_client::{CallOptions, Client, ClientError, Consistency, Key, NamespaceLevels, Value};

fn key(name: &str) -> Key {
    Key::new(name.to_owned()).unwrap()
}

fn value() -> Value {
    Value::new("v").unwrap()
}

async fn client(cluster: &TestCluster, i: usize) -> Client {
    let address = cluster.nodes[i].config.listen.grpc.to_string();
    Client::connect(&[address], patient()).await.unwrap()
}

fn levels(read: Consistency, write: Consistency, delete: Option<Consistency>) -> NamespaceLevels {
    NamespaceLevels { read: Some(read), write: Some(write), delete }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_that_name_no_level_take_that_of_the_longest_prefix_at_every_node() {
    use Consistency::{All, Linearizable, One, Quorum, Three};
    let mut cluster = TestCluster::start(3).await;
    let client = client(&cluster, 0).await;
    let set = client.set_namespace(b"user:", levels(Quorum, Quorum, None)).await.unwrap();
    assert_eq!((set.adopted, set.members), (3, 3));
    client.set_namespace(b"user:admin:", levels(All, Linearizable, Some(Three))).await.unwrap();
    let again = client.set_namespace(b"user:", levels(Quorum, Quorum, None)).await.unwrap();
    assert_eq!(again.epoch, set.epoch + 1, "nothing was left to change");

    let options = CallOptions::default();
    for (name, read, write, delete) in [
        ("other", One, One, Quorum),
        ("user:1", Quorum, Quorum, Quorum),
        ("user:admin:1", All, Linearizable, Three),
    ] {
        for i in 0..3 {
            let mut resp = cluster.connect(i).await;
            let _: () = redis::cmd("SHOAL.OUTCOME").arg("ON").query_async(&mut resp).await.unwrap();
            let said: redis::Value = resp.set(name, "v").await.unwrap();
            assert!(format!("{said:?}").contains(&format!("\"{write}\"")), "{name} at {i}: {said:?}");
            let said: redis::Value = resp.get(name).await.unwrap();
            assert!(format!("{said:?}").contains(&format!("\"{read}\"")), "{name} at {i}: {said:?}");
            // What the connection or the command chooses counts more.
            let said: redis::Value =
                redis::cmd("CL").arg("TWO").arg("GET").arg(name).query_async(&mut resp).await.unwrap();
            assert!(format!("{said:?}").contains("\"TWO\""), "{name} at {i}: {said:?}");
        }
        assert_eq!(client.set(key(name), value(), None, &options).await.unwrap().outcome.reached, write);
        assert_eq!(client.get(key(name), &options).await.unwrap().outcome.reached, read);
        assert_eq!(client.delete(key(name), &options).await.unwrap().outcome.reached, delete);
    }

    let told: Vec<_> = client.status().await.unwrap().namespaces.into_iter().map(|n| n.prefix).collect();
    assert_eq!(told, [b"user:".as_slice(), b"user:admin:".as_slice()]);
    client.set_namespace(b"user:admin:", NamespaceLevels::default()).await.unwrap();
    assert_eq!(client.get(key("user:admin:1"), &options).await.unwrap().outcome.reached, Quorum);
    // The agreed record outlives restarts.
    cluster.stop_node(1).await;
    cluster.start_node(1).await;
    cluster.wait_ready().await;
    let back = self::client(&cluster, 1).await;
    assert_eq!(back.get(key("user:2"), &options).await.unwrap().outcome.reached, Quorum);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flush_of_a_prefix_leaves_the_rest_alone_and_lets_nothing_come_back() {
    let mut cluster = TestCluster::start(3).await;
    let client = client(&cluster, 0).await;
    let (all, one) = (Some(Consistency::All), Some(Consistency::One));
    let options = CallOptions { consistency: all, ..CallOptions::default() };
    for n in 0..50 {
        for prefix in ["a:", "b:"] {
            client.set(key(&format!("{prefix}{n}")), value(), None, &options).await.unwrap();
        }
    }
    // One owner does not hear of it, and comes back with nothing of it.
    let flushed = client.flush_prefix(b"a:").await.unwrap();
    assert_eq!(flushed.adopted, 3);
    // The node that was asked has dropped it by now, the others do so soon.
    let is_dropped = |i: usize| cluster.held(i).keys().all(|key| key.starts_with(b"b:"));
    eventually("all drop it from memory", async || (0..3).all(is_dropped)).await;
    for level in [all, one] {
        let options = CallOptions { consistency: level, ..options };
        for n in 0..50 {
            assert_eq!(client.get(key(&format!("a:{n}")), &options).await.unwrap().value, None);
            assert_eq!(client.get(key(&format!("b:{n}")), &options).await.unwrap().value, Some(value()));
        }
    }
    // A write under a tag from before the flush is gone before it arrives; one from after it stays.
    let old = CallOptions { tag: Some(flushed.tag), ..options };
    let refused = client.set(key("a:1"), value(), None, &old).await.unwrap_err();
    assert!(matches!(refused, ClientError::TagFlushed(_)), "{refused}");
    client.set(key("b:new"), value(), None, &old).await.unwrap();
    client.set(key("a:1"), value(), None, &options).await.unwrap();
    assert_eq!(client.get(key("a:1"), &options).await.unwrap().value, Some(value()));
    cluster.stop_node(2).await;
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    assert_eq!(client.get(key("a:2"), &options).await.unwrap().value, None);
    assert_eq!(client.get(key("a:1"), &options).await.unwrap().value, Some(value()));

    let told = client.status().await.unwrap().namespaces;
    assert_eq!(told.len(), 1);
    assert_eq!((told[0].prefix.as_ref(), told[0].flush_tag), (b"a:".as_slice(), flushed.tag.to_bits()));
    client.flush().await.unwrap();
    assert_eq!(client.status().await.unwrap().namespaces, []);
    assert_eq!(client.get(key("b:1"), &options).await.unwrap().value, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn namespaces_have_bounds_and_need_a_majority() {
    let mut cluster = TestCluster::start(3).await;
    let client = client(&cluster, 0).await;
    let quorum = levels(Consistency::Quorum, Consistency::Quorum, None);
    let why =
        async |prefix: &[u8], levels| client.set_namespace(prefix, levels).await.unwrap_err().to_string();
    assert!(why(&[b'x'; 257], quorum).await.contains("prefix of 257 bytes exceeds the limit of 256"));
    for n in 0..64 {
        client.set_namespace(format!("{n}:").as_bytes(), quorum).await.unwrap();
    }
    assert!(why(b"one more", quorum).await.contains("at most 64 namespaces"));
    let refused = client.flush_prefix(b"one more").await.unwrap_err();
    assert!(matches!(refused, ClientError::Invalid(_)), "{refused}");
    client.set_namespace(b"7:", NamespaceLevels::default()).await.unwrap();
    client.set_namespace(b"", quorum).await.unwrap();
    let found = client.get(key("any"), &CallOptions::default()).await.unwrap();
    assert_eq!(found.outcome.reached, Consistency::Quorum);

    cluster.stop_node(1).await;
    cluster.stop_node(2).await;
    let refused = client.set_namespace(b"8:", NamespaceLevels::default()).await.unwrap_err();
    assert!(
        matches!(&refused, ClientError::Unavailable { message, .. } if message.contains("1 of 3 members")),
        "{refused}"
    );
}
