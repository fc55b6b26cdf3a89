//! Lists that are spread over several keys.

use crate::{
    regions::cells::{QUORUM, key, value},
    support::cluster::{TestCluster, eventually, patient},
};
use shoal_client::{Client, ClientError, Sharded};
use std::collections::BTreeSet;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_get_one_generation_of_a_list_or_a_miss() {
    for (name, shards) in [("list", 0), ("list", 1_025), ("{list}", 2)] {
        assert!(matches!(Sharded::new(name, shards), Err(ClientError::Invalid(_))));
    }
    let cluster = TestCluster::start(1).await;
    let client =
        &Client::connect(&[cluster.nodes[0].config.listen.grpc.to_string()], patient()).await.unwrap();
    let list = Sharded::new("list", 3).unwrap();
    let all = async || list.read_all(client, QUORUM).await.unwrap();
    assert_eq!(all().await, None);
    for items in [&[][..], &[""], &["a", "b", "c", "d"]] {
        list.write(client, items, None, QUORUM).await.unwrap();
        assert_eq!(all().await.unwrap(), items);
    }
    let mut samples = BTreeSet::new();
    eventually("every shard is drawn", async || {
        samples.insert(list.read_one(client, QUORUM).await.unwrap().unwrap().concat());
        samples.iter().eq([&b"ad"[..], b"b", b"c"])
    })
    .await;

    let old = client.get(key("list_1"), QUORUM).await.unwrap().value.unwrap();
    let (x, y) = (["x"; 5], ["y"; 7]);
    futures::try_join!(list.write(client, &x, None, QUORUM), list.write(client, &y, None, QUORUM)).unwrap();
    assert!(all().await.is_some_and(|items| items == x || items == y));
    let error = Sharded::new("list", 2).unwrap().read_all(client, QUORUM).await.unwrap_err();
    assert_eq!(error.to_string(), "the list has 3 shards, not 2");

    client.set(key("list_1"), old.clone(), None, QUORUM).await.unwrap();
    assert_eq!(all().await, None);
    for damaged in [old.part(0..old.size() - 1), value("something else entirely")] {
        client.set(key("list_1"), damaged, None, QUORUM).await.unwrap();
        assert!(matches!(list.read_all(client, QUORUM).await, Err(ClientError::Invalid(_))));
    }
}
