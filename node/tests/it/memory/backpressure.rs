//! Tombstones come faster than owners can settle them.

use crate::support::{
    cluster::{TestCluster, eventually},
    raw::{Raw, command},
};
use shoal_node::limits::MIN_MEMORY_BYTES;
use std::time::Duration;

const KEY_BYTES: usize = 2_000;
const PIPELINE: usize = 50;

/// Sends a pipeline of commands on new keys, which stand in the place of `KEY`. Returns the errors.
async fn write(client: &mut Raw, line: &str, written: &mut usize) -> Vec<String> {
    let keys = (*written..*written + PIPELINE).map(|number| format!("{number:0KEY_BYTES$}"));
    let commands = keys.flat_map(|key| {
        command(&Vec::from_iter(
            line.split(' ').map(|word| if word == "KEY" { &key } else { word }.as_bytes()),
        ))
    });
    client.send(&Vec::from_iter(commands)).await;
    *written += PIPELINE;
    let mut errors = Vec::new();
    for _ in 0..PIPELINE {
        errors.extend(Some(client.line().await).filter(|answer| answer.starts_with('-')));
    }
    errors
}

async fn start(members: usize) -> TestCluster {
    let cluster = TestCluster::start_with(members, |config| {
        (config.max_memory, config.vnodes) = (MIN_MEMORY_BYTES, 16);
        (config.settle_step, config.request_timeout) = (Duration::from_secs(10), Duration::from_secs(3));
    })
    .await;
    eventually("passes have begun", async || {
        let mut locals = (0..members).map(|node| cluster.node(node).local());
        locals.all(|it| {
            it.cluster
                .view()
                .my_vnodes()
                .into_iter()
                .all(|vnode| it.store.watermarks(vnode).settled.is_some())
        })
    })
    .await;
    cluster
}

/// Leaves more tombstones than may wait at once.
async fn no_write_is_refused(line: &str) {
    let cluster = start(3).await;
    let (mut client, mut written) = (Raw::connect(cluster.resp(0)).await, 0);
    while written * KEY_BYTES < MIN_MEMORY_BYTES as usize {
        let errors = write(&mut client, line, &mut written).await;
        assert!(!errors.iter().any(|it| it.starts_with("-OOM")), "after {written} keys: {}", errors[0]);
        assert!(cluster.node(1).local().store.guarded_share() < 0.75, "after {written} keys");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edits_with_short_ttls_are_slowed_down_and_not_refused() {
    no_write_is_refused("SET KEY 1 NX PX 50").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletions_are_slowed_down_and_not_refused() {
    no_write_is_refused("CL QUORUM DEL KEY").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crowded_owners_settle_within_a_step() {
    let cluster = start(3).await;
    let (mut client, mut written) = (Raw::connect(cluster.resp(0)).await, 0);
    let store = &cluster.node(1).local().store;
    eventually("a part of a step is settled", async || {
        write(&mut client, "CL QUORUM DEL KEY", &mut written).await;
        let settled = store.watermarks(shoal_proto::types::Vnode(0)).settled;
        settled.is_some_and(|it| store.splits_step(it))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_are_refused_when_no_wait_would_make_room() {
    let mut cluster = start(2).await;
    cluster.kill_node(1).await;
    let (mut client, mut written) = (Raw::connect(cluster.resp(0)).await, 0);
    while !write(&mut client, "CL ONE DEL KEY", &mut written).await.iter().any(|it| it.starts_with("-OOM")) {
        assert!(written * KEY_BYTES < MIN_MEMORY_BYTES as usize);
    }
}
