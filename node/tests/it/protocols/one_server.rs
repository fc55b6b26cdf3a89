//! The cluster is one server to a plain client: scripts, functions, subscribers and `WAIT`.

use crate::{
    atomic::{
        series::{pipeline, reply},
        single_slot::start,
    },
    protocols::databases::{ask, check},
    security::users::refused,
    support::{
        cluster::{TestCluster, connect, eventually, for_edits},
        ports::free,
        raw::Raw,
        relay::{self, Fate},
    },
};
use shoal_node::config::Endpoint;
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::SeqCst},
};

/// The digests of `return(1)` and `return(2)`.
fn digests() -> [String; 2] {
    [b"return(1)", b"return(2)"].map(|source| shoal_commands::digest(source))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_and_functions_run_through_every_node_also_after_restarts() {
    let (mut cluster, [one, two]) = (start(3, &[]).await, digests());
    let load = "FUNCTION LOAD #!lua\tname=l\nredis.register_function('f',function()return(3)end)";
    let first = &mut cluster.connect(0).await;
    check(first, &format!("SCRIPT LOAD return(1); EVAL return(2) 0; {load}"), &format!("{one}; 2; l")).await;
    let second = &mut cluster.connect(1).await;
    check(second, &format!("MULTI; EVALSHA {two} 1 k; INCR k; EXEC"), "OK; QUEUED; QUEUED; [2 1]").await;
    check(&mut cluster.connect(2).await, &format!("SCRIPT EXISTS {two} {one} {:040}", 0), "[1 1 0]").await;
    // A cluster client sends a library to every node.
    check(second, load, "l").await;
    for client in [first, second] {
        refused(client, load, "already exists").await;
    }

    // No client calls the script meanwhile, which would fetch it.
    for node in 0..3 {
        cluster.kill_node(node).await;
        cluster.start_node(node).await;
        cluster.wait_known().await;
        eventually("the node has inherited the script", async || {
            ask(&mut cluster.connect(node).await, "INFO memory").await.contains("number_of_cached_scripts:1")
        })
        .await;
    }
    for node in 0..3 {
        check(&mut cluster.connect(node).await, &format!("EVALSHA {one} 0; FCALL f 0"), "1; 3").await;
    }
    check(&mut cluster.connect(0).await, "SCRIPT FLUSH; FUNCTION DELETE l", "OK; OK").await;
    let last = &mut cluster.connect(2).await;
    refused(last, &format!("EVALSHA {one} 0"), "No matching script").await;
    check(
        last,
        "FCALL f 0; FUNCTION DELETE l; FUNCTION DELETE l",
        "Function not found; OK; Library not found",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribers_of_all_nodes_count_in_a_single_slot_database_or_by_a_setting() {
    let (cluster, mut subscribers) = (start(3, &[1]).await, Vec::new());
    for node in 0..3 {
        let mut subscriber = Raw::connect(cluster.resp(node)).await;
        pipeline(&mut subscriber, &format!("SUBSCRIBE c; SUBSCRIBE own{node}; PSUBSCRIBE ?; SSUBSCRIBE s"))
            .await;
        subscribers.push(subscriber);
    }
    let client = &mut cluster.connect(0).await;
    let counts = "PUBLISH c m; SPUBLISH s m; PUBSUB NUMSUB c own2; PUBSUB NUMPAT; PUBSUB CHANNELS own*";
    let (here, all) = ("2; 1; [c 1 own2 0]; 1; [own0]", "6; 3; [c 3 own2 1]; 1; [own0 own1 own2]");
    for (change, expected) in [
        ("SELECT 0", here),
        ("SELECT 1", all),
        ("SELECT 0", here),
        ("CONFIG SET cluster_pubsub true", all),
        ("CLIENT SETNAME cluster_client", here),
    ] {
        check(client, &format!("{change}; {counts}"), &format!("OK; {expected}")).await;
        for message in ["message c m", "pmessage ? c m", "smessage s m"] {
            assert_eq!(reply(&mut subscribers[2]).await, message);
        }
    }
}

/// Sentinel sends two hosts to different nodes, and Redisson waits for as many answers as `PUBLISH` has counted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_standalone_port_counts_the_subscribers_of_all_nodes_as_they_come_and_go() {
    let (mut cluster, ports) = (TestCluster::prepare(2, for_edits), [free(), free()]);
    for (node, port) in ports.into_iter().enumerate() {
        cluster.nodes[node].options.failover.standalone = Some(Endpoint::new(port, port.to_string()));
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let client = &mut connect(ports[0]).await;
    let await_counts = async |client: &mut _, count: &str| {
        for line in ["PUBLISH c m", "SPUBLISH s m"] {
            eventually("the other node has reported", async || ask(client, line).await == count).await;
        }
    };
    for change in ["READWRITE", "READONLY", "CLIENT SETNAME cluster_client"] {
        check(client, change, "OK").await;
        let mut subscriber = Raw::connect(ports[1]).await;
        pipeline(&mut subscriber, "SUBSCRIBE c; PSUBSCRIBE other*; SSUBSCRIBE s").await;
        check(client, "PUBSUB NUMSUB c", "[c 1]").await;
        check(client, "PUBSUB NUMPAT", "1").await;
        await_counts(client, "1").await;
        assert_eq!(reply(&mut subscriber).await, "message c m");
        drop(subscriber);
        await_counts(client, "0").await;
    }
}

/// Redisson's scripts stop announcing expiries at a count of 0, and its sums wait for every subscriber that was counted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_scripts_count_the_subscribers_of_a_silent_node() {
    const SCRIPT: &str = "EVAL return(redis.call('PUBLISH','c','m')) 0";
    let (mut cluster, port) = (TestCluster::prepare(3, for_edits), free());
    cluster.nodes[0].options.failover.standalone = Some(Endpoint::new(port, port.to_string()));
    let is_silent = Arc::new(AtomicBool::new(false));
    let loses = is_silent.clone();
    let fate = move |_, _: &[u8]| if loses.load(SeqCst) { Fate::Lost } else { Fate::Passed };
    relay::install(&mut cluster.nodes[1].config, fate).await;
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let (client, mut subscriber) = (&mut connect(port).await, Raw::connect(cluster.resp(1)).await);
    pipeline(&mut subscriber, "SUBSCRIBE c").await;
    eventually("the other node has reported", async || ask(client, "PUBLISH c m").await == "1").await;
    is_silent.store(true, SeqCst);
    eventually("it is left out", async || ask(client, "PUBLISH c m").await == "0").await;
    check(client, SCRIPT, "1").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wait_counts_the_other_owners_that_hold_the_writes() {
    let mut cluster = start(3, &[]).await;
    let client = &mut cluster.connect(0).await;
    check(client, "SET a 1; INCR b; WAIT 2 0", "OK; 1; 2").await;
    for node in 0..3 {
        assert_eq!(cluster.held(node).len(), 2);
    }
    cluster.kill_node(2).await;
    check(client, "SET a 2; WAIT 1 0", "OK; 1").await;
    assert!(["0", "1"].contains(&&*ask(client, "WAIT 2 50").await));
    refused(client, "WAIT 1 -1", "timeout is negative").await;
}
