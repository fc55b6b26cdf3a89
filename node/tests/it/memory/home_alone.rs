//! In a full cache, a home that alone serves its keys needs no message for a miss, and its writes still reach all owners.

use super::{
    nothing_returns::{KEYS, NEVER, OFTEN, check_each, each, prepare, start, wait_settled},
    sole_copies::{evict_all, held},
};
use crate::support::{
    cluster::{TestCluster, eventually, owners},
    raw::Raw,
};
use std::time::Duration;

const HOME: usize = 2;
const OPERATIONS: &str = "shoal_peer_operations_total";
const MESSAGES: &str = "shoal_peer_batches_total";
/// The requests whose operations are counted.
const COUNTED: usize = 200;

/// Returns a cluster in which [`HOME`] has evicted the keys `old#` of the returned hash tag. The other owners hold them.
async fn after_eviction(settle_step: Duration) -> (TestCluster, String) {
    let cluster = start(prepare(settle_step)).await;
    let tag = hash_tag(&cluster, HOME).await;
    check_each(&cluster, (HOME, "ONE"), KEYS, &format!("SET {tag}old# v"), "OK").await;
    eventually("all owners have them", async || (0..3).all(|node| held(&cluster, node, &tag) == KEYS)).await;
    evict_all(&cluster, HOME).await;
    (cluster, tag)
}

/// A hash tag whose keys have this `home`.
async fn hash_tag(cluster: &TestCluster, home: usize) -> String {
    let (members, mut number) = (Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen)), 0);
    while owners(&members, &number.to_string()).await[0] != home {
        number += 1;
    }
    format!("{{{number}}}")
}

/// How many operations `node` sends to others while it serves `command` for [`COUNTED`] keys.
async fn sent(cluster: &TestCluster, node: usize, command: &str) -> usize {
    let before = cluster.metric(node, OPERATIONS);
    each(cluster, (node, "ONE"), COUNTED, command).await;
    (cluster.metric(node, OPERATIONS) - before) as usize
}

/// Background work sends operations too, and a pause on a busy machine has misses checked again.
async fn miss_until_final(cluster: &TestCluster, tag: &str) {
    let read = format!("GET {tag}missing#");
    eventually("misses ask nobody", async || sent(cluster, HOME, &read).await < COUNTED / 4).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_miss_of_a_home_is_final_until_another_node_writes() {
    let (cluster, tag) = after_eviction(OFTEN).await;
    miss_until_final(&cluster, &tag).await;
    check_each(&cluster, (0, "ALL"), 1, &format!("SET {tag}foreign v"), "OK").await;
    assert!(sent(&cluster, HOME, &format!("GET {tag}missing#")).await >= COUNTED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_owner_never_believes_its_miss() {
    let (cluster, tag) = after_eviction(OFTEN).await;
    evict_all(&cluster, 0).await;
    each(&cluster, (0, "ONE"), 2_500, &format!("GET {}missing#", hash_tag(&cluster, 0).await)).await;
    assert!(sent(&cluster, 0, &format!("GET {tag}missing#")).await >= COUNTED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn misses_of_other_homes_give_a_home_no_trust_in_its_own() {
    let (cluster, tag) = after_eviction(OFTEN).await;
    each(&cluster, (HOME, "ONE"), 2_500, &format!("GET {}missing#", hash_tag(&cluster, 0).await)).await;
    assert!(sent(&cluster, HOME, &format!("GET {tag}missing#")).await >= COUNTED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_home_that_has_evicted_the_values_of_quorums_checks_its_misses() {
    let (cluster, tag) = after_eviction(OFTEN).await;
    miss_until_final(&cluster, &tag).await;
    check_each(&cluster, (HOME, "ALL"), KEYS, &format!("SET {tag}login# v"), "OK").await;
    evict_all(&cluster, HOME).await;
    // Misses displace nothing on the partner, so their number changes nothing.
    let read = format!("GET {tag}missing#");
    each(&cluster, (HOME, "ONE"), 2 * COUNTED, &read).await;
    assert!(sent(&cluster, HOME, &read).await > COUNTED / 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_refuses_to_be_created_returns_to_its_home() {
    // Until the owners settle, the home has an eviction record.
    for settle_step in [OFTEN, NEVER] {
        let (cluster, tag) = after_eviction(settle_step).await;
        if settle_step == OFTEN {
            wait_settled(&cluster, &[HOME]).await;
        }
        miss_until_final(&cluster, &tag).await;
        check_each(&cluster, (HOME, "ONE"), KEYS, &format!("SET {tag}old# new NX"), "nil").await;
        eventually("the home holds them", async || held(&cluster, HOME, &format!("{tag}old")) == KEYS).await;
        check_each(&cluster, (HOME, "ONE"), KEYS, &format!("GET {tag}old#"), "v").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_orderly_stop_waits_for_the_writes_that_have_gathered() {
    let (mut cluster, tag) = after_eviction(OFTEN).await;
    miss_until_final(&cluster, &tag).await;
    check_each(&cluster, (HOME, "ONE"), COUNTED, &format!("SET {tag}new# v"), "OK").await;
    cluster.stop_node(HOME).await;
    let has_all = |node| held(&cluster, node, &format!("{tag}new")) == COUNTED;
    eventually("the other owners have them", async || has_all(0) && has_all(1)).await;
}

/// Each value would cost a message to both other owners.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fills_share_their_messages_and_reach_all_owners() {
    let (cluster, tag) = after_eviction(OFTEN).await;
    // Few, so that a turn fits between the pauses of a busy machine.
    const FILLS: u64 = 20;
    let (mut client, mut turn) = (Raw::connect(cluster.resp(HOME)).await, 0);
    eventually("fills share messages", async || {
        turn += 1;
        miss_until_final(&cluster, &tag).await;
        let before = cluster.metric(HOME, MESSAGES);
        for key in (0..FILLS).map(|number| format!("{tag}fill{turn}:{number}")) {
            assert_eq!(client.ask(&[b"CL", b"ONE", b"GET", key.as_bytes()]).await, "$-1");
            assert_eq!(client.ask(&[b"CL", b"ONE", b"SET", key.as_bytes(), b"v"]).await, "+OK");
            // On a busy node, any writes share messages.
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        cluster.metric(HOME, MESSAGES) - before < FILLS
    })
    .await;
    let has_some = |node| held(&cluster, node, &format!("{tag}fill{turn}:")) > 0;
    eventually("the other owners have them", async || has_some(0) && has_some(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_home_checks_its_misses_again_once_other_owners_answer_them() {
    let (cluster, tag) = after_eviction(OFTEN).await;
    miss_until_final(&cluster, &tag).await;
    let read = format!("GET {tag}old#");
    let finds_all = async || each(&cluster, (HOME, "ONE"), KEYS, &read).await.iter().all(|it| it == "v");
    // Only the misses of one millisecond in 256 are checked at first, so it reads without a pause.
    let all_found = async { while !finds_all().await {} };
    tokio::time::timeout(Duration::from_secs(120), all_found)
        .await
        .expect("the home still believes its misses");
}
