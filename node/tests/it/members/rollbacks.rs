//! Nodes whose disks are put back to old images.

use crate::support::cluster::{TestCluster, ask, eventually};
use shoal_membership::{StateFile as _, env::SnapshotFile as _};
use shoal_proto::types::NodeState;
use std::{sync::atomic::Ordering, time::Duration};

/// The disk of a stopped node.
struct Image {
    node: usize,
    state: NodeState,
    snapshot: Vec<u8>,
}

impl TestCluster {
    async fn stop_for_image(&mut self, node: usize) -> Image {
        self.stop_node(node).await;
        let (disk, mut snapshot) = (&self.nodes[node], Vec::new());
        disk.snapshot.as_ref().unwrap().open().unwrap().unwrap().read_to_end(&mut snapshot).unwrap();
        Image { node, state: disk.state.load().unwrap().unwrap(), snapshot }
    }

    /// Kills the node, and starts it from `image` a minute later by its clock.
    async fn roll_back(&mut self, image: &Image) {
        self.kill_node(image.node).await;
        let disk = &self.nodes[image.node];
        disk.state.save(&image.state).unwrap();
        disk.snapshot.as_ref().unwrap().write(&mut |file| file.write_all(&image.snapshot)).unwrap();
        disk.clock.ahead_ms.fetch_add(60_000, Ordering::SeqCst);
        self.start_node(image.node).await;
    }

    async fn send(&self, node: usize, line: &str) {
        let client = self.connect(node).await;
        eventually(line, async || ask::<()>(&client, line).await.is_ok()).await;
    }

    async fn delete_and_settle(&self) {
        self.send(0, "CL ALL DEL deleted").await;
        self.send(0, "CL ALL SET replaced new").await;
        eventually("the tombstones are gone", async || (0..3).all(|i| self.info(i).stats().markers == 0))
            .await;
    }

    /// Waits until all nodes are ready, and hold just these pairs.
    async fn all_hold(&self, pairs: &[(&str, &str)]) {
        let pairs =
            pairs.iter().map(|(key, value)| (key.as_bytes().to_vec(), value.as_bytes().to_vec())).collect();
        eventually("all owners hold the present", async || {
            (0..3).all(|i| self.info(i).is_ready() && self.held(i) == pairs)
        })
        .await;
    }
}

async fn start(settle_step: Duration) -> TestCluster {
    let mut cluster = TestCluster::prepare(3, |config| {
        (config.vnodes, config.settle_step, config.request_timeout) =
            (4, settle_step, Duration::from_secs(1));
    });
    for i in 0..3 {
        cluster.nodes[i].snapshot = Some(Default::default());
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    cluster.send(0, "CL ALL MSET deleted old replaced old").await;
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_image_brings_back_nothing_that_was_settled() {
    let mut cluster = start(Duration::from_millis(200)).await;
    let image = cluster.stop_for_image(2).await;
    cluster.start_node(2).await;
    cluster.delete_and_settle().await;
    cluster.roll_back(&image).await;
    let client = cluster.connect(2).await;
    eventually("it is ready", async || {
        assert_ne!(ask(&client, "CL ONE GET deleted").await, Ok("old".to_owned()));
        cluster.info(2).is_ready()
    })
    .await;
    cluster.all_hold(&[("replaced", "new")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_old_images_yield_to_the_third_owner_and_keep_what_they_acknowledged_before_it_came() {
    let mut cluster = start(Duration::from_millis(200)).await;
    let images = [cluster.stop_for_image(1).await, cluster.stop_for_image(2).await];
    for image in &images {
        cluster.start_node(image.node).await;
    }
    cluster.delete_and_settle().await;
    cluster.stop_node(0).await;
    cluster.kill_node(2).await;
    for image in &images {
        cluster.roll_back(image).await;
    }
    cluster.nodes[1..].iter().for_each(|node| node.clock.ahead_ms.store(0, Ordering::SeqCst));
    cluster.send(1, "CL QUORUM SET meanwhile kept").await;
    cluster.start_node(0).await;
    cluster.all_hold(&[("meanwhile", "kept"), ("replaced", "new")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_was_taken_back_before_does_not_vote_under_its_generation() {
    let mut cluster = start(Duration::from_secs(3_600)).await;
    let image = cluster.stop_for_image(2).await;
    cluster.start_node(2).await;
    cluster.send(2, "CL ALL SET replaced new").await;
    cluster.roll_back(&image).await;
    cluster.all_hold(&[("deleted", "old"), ("replaced", "new")]).await;
    assert!(cluster.node(2).local().cluster.me().generation > image.state.generation);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_from_before_a_crash_outranks_the_generation_that_it_has_forgotten() {
    let mut cluster = start(Duration::from_secs(3_600)).await;
    let image = cluster.stop_for_image(2).await;
    cluster.nodes[2].snapshot = Some(Default::default());
    cluster.start_node(2).await;
    cluster.send(2, "CL ALL SET replaced new").await;
    cluster.roll_back(&image).await;
    cluster.all_hold(&[("deleted", "old"), ("replaced", "new")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_owner_outranks_the_generation_that_its_image_has_forgotten() {
    let mut cluster = TestCluster::prepare(3, |config| (config.vnodes, config.replicas) = (8, 1));
    cluster.nodes[2].snapshot = Some(Default::default());
    for i in 0..3 {
        cluster.start_node(i).await;
    }
    cluster.wait_known().await;
    let image = cluster.stop_for_image(2).await;
    let forgotten = image.state.generation + 1;
    for i in 0..2 {
        cluster.node(i).local().cluster.observe_generation(&image.state.node_id, forgotten);
    }
    cluster.start_node(2).await;
    eventually("it is ready under a later generation", async || {
        cluster.info(2).is_ready() && cluster.node(2).local().cluster.me().generation > forgotten
    })
    .await;
}
