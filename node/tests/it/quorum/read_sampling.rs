//! What is done for a sample of requests once they are answered.

use crate::support::cluster::{TestCluster, eventually};
use redis::AsyncCommands as _;
use shoal_proto::types::{Cause, Entry, Key, Tag, UnixMillis, Value, WriterId};

/// Reads that the store of each node has answered with a value.
fn hits(cluster: &TestCluster) -> Vec<u64> {
    (0..cluster.nodes.len()).map(|node| cluster.node(node).local().store.stats().hits).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sampled_read_compares_all_owners_and_counts_as_no_hit_there() {
    let cluster = TestCluster::start_with(3, |config| config.sampled_reads = 1).await;
    let mut client = cluster.connect(0).await;
    let _: () = client.set("k", "v").await.unwrap();
    eventually("all hold it", async || (0..3).all(|node| cluster.held(node).len() == 1)).await;
    let before = hits(&cluster);
    for _ in 0..50 {
        let _: String = client.get("k").await.unwrap();
    }
    eventually("reads were followed up", async || cluster.metric(0, "shoal_background_reads_total") > 20)
        .await;
    assert_eq!(hits(&cluster), [before[0] + 50, before[1], before[2]]);
    assert_eq!(cluster.metric(0, "shoal_background_repairs_total"), 0, "all agree");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sampled_read_sends_the_newest_version_to_an_owner_that_lags() {
    let cluster = TestCluster::start_with(3, |config| config.sampled_reads = 1).await;
    let (mut client, mut turn) = (cluster.connect(0).await, 0);
    // The first write tells each store the seed of its hashes.
    let _: () = redis::cmd("CL").arg(&["ALL", "SET", "first", "v"]).query_async(&mut client).await.unwrap();
    // Anti-entropy may come first, so each turn has a new key.
    eventually("a repair is made", async || {
        turn += 1;
        let key = Key::new(format!("k{turn}")).unwrap();
        // A young version may still be on its way, and is left alone.
        for (node, minutes) in [(0, 2), (1, 1), (2, 1)] {
            let local = cluster.node(node).local();
            let (vnode, now) = (local.cluster.view().vnode_of(key.as_bytes()).unwrap(), local.now());
            let tag =
                Tag::from_ticks(Tag::first_tick(UnixMillis(now.0 - minutes * 60_000)), WriterId::client(0));
            let entry = Entry::live(tag.unwrap(), 0, None, Value::new("v").unwrap());
            local.store.put(vnode, &key, entry, Cause::Rebuild, now);
        }
        let _: Option<String> = client.get(key.as_bytes()).await.unwrap();
        cluster.metric(0, "shoal_background_repairs_total") > 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_none_is_wanted_no_read_is_followed_up() {
    let cluster = TestCluster::start_with(3, |config| config.sampled_reads = 0).await;
    let mut client = cluster.connect(0).await;
    let _: () = client.set("k", "v").await.unwrap();
    for _ in 0..50 {
        let _: String = client.get("k").await.unwrap();
    }
    eventually("the write was seen everywhere", async || visible(&cluster, "ONE") == 1).await;
    assert_eq!(cluster.metric(0, "shoal_background_reads_total"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn it_is_measured_how_long_writes_take_to_be_seen_everywhere() {
    let cluster = TestCluster::start(3).await;
    let mut client = cluster.connect(0).await;
    // Of so many writes two are watched: the first and one more.
    for n in 0..1_100 {
        let mut set = redis::cmd("CL");
        set.arg(if n == 0 { "QUORUM" } else { "ONE" }).arg("SET").arg(format!("k{n}")).arg("v");
        let _: () = set.query_async(&mut client).await.unwrap();
    }
    eventually("one of each was seen by all", async || {
        (visible(&cluster, "QUORUM"), visible(&cluster, "ONE")) == (1, 1)
    })
    .await;
    assert_eq!(cluster.metric(0, "shoal_writes_unseen_total{level=\"ONE\"}"), 0);
}

/// Writes at `level` that were seen on all owners while node 0 watched.
fn visible(cluster: &TestCluster, level: &str) -> u64 {
    cluster.metric(0, &format!("shoal_write_visibility_seconds_count{{level=\"{level}\"}}"))
}
