//! Which blocked client gets an element, when, and from which database.

use crate::{
    protocols::databases::{ask, check},
    support::cluster::{TestCluster, eventually, owners},
};
use std::time::Duration;
use tokio::task::JoinHandle;

async fn start() -> TestCluster {
    TestCluster::start_with(3, |config| config.request_timeout = Duration::from_secs(20)).await
}

/// Has a new client of node 0 send `commands`, and waits until the last of them blocks. The task returns their answers.
pub(crate) async fn block(cluster: &TestCluster, commands: &str) -> JoinHandle<String> {
    block_at(cluster, 0, commands).await
}

async fn block_at(cluster: &TestCluster, node: usize, commands: &str) -> JoinHandle<String> {
    let blocked = || cluster.metric(node, "shoal_resp_blocked_clients");
    let (mut client, commands, before) = (cluster.connect(node).await, commands.to_owned(), blocked());
    let answers = tokio::spawn(async move { ask(&mut client, &commands).await });
    eventually("the client blocks", async || blocked() > before).await;
    answers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_newcomer_takes_the_element_of_a_blocked_client() {
    let cluster = start().await;
    let mut newcomer = cluster.connect(0).await;
    for (first, served, push, pop, answer) in [
        ("BLPOP q 0", "[q x]", "RPUSH q x", "BLPOP q 0.01", "nil"),
        ("BLPOP a q 0", "[q x]", "RPUSH q x", "BRPOP {q}a q 0.01", "nil"),
        ("BLMPOP 0 2 {q}a q LEFT", "[q [x]]", "RPUSH q x", "BLMPOP 0.01 2 b q LEFT", "nil"),
        ("BLMOVE q {q}to LEFT LEFT 0", "x", "RPUSH q x", "BRPOPLPUSH q {q}to 0.01", "nil"),
        ("BZPOPMIN z 0", "[z x 1]", "ZADD z 1 x", "BZMPOP 0.01 1 z MAX", "nil"),
        ("BZPOPMIN z 0", "[z x 1]", "ZADD z 1 x", "ZPOPMAX z", "[]"),
        ("BLPOP q 0", "[q x]", "RPUSH q x", "LPOP q", "nil"),
    ] {
        for _ in 0..3 {
            let waiting = block(&cluster, first).await;
            check(&mut newcomer, &format!("{push}; {pop}"), &format!("1; {answer}")).await;
            assert_eq!(waiting.await.unwrap(), served);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newcomer_behind_blocked_clients_keeps_its_errors_and_the_order_of_its_keys() {
    let cluster = start().await;
    let mut newcomer = cluster.connect(0).await;
    let (first, second) = (block(&cluster, "BLPOP high 0").await, block(&cluster, "BLPOP high 0").await);
    check(&mut newcomer, "BLMPOP 0 1 high SIDEWAYS", "syntax error").await;
    check(&mut newcomer, "RPUSH low 1 2; BLPOP high low 0", "2; [low 1]").await;
    check(&mut newcomer, "RPUSH high a b c; BLPOP high low 0", "3; [high c]").await;
    assert_eq!([first.await.unwrap(), second.await.unwrap()], ["[high a]", "[high b]"]);

    let waiting = block(&cluster, "BLPOP {t}a {t}b 0").await;
    check(&mut newcomer, "SETNX {t}a text", "1").await;
    assert!(ask(&mut newcomer, "BLPOP {t}a 0").await.contains("wrong kind of value"));
    check(&mut newcomer, "RPUSH {t}b x", "1").await;
    assert_eq!(waiting.await.unwrap(), "[{t}b x]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_client_stays_in_its_database_through_swaps_and_flushes() {
    let cluster = start().await;
    let mut other = cluster.connect(1).await;
    let waiting = block(&cluster, "BLPOP q 0").await;
    check(&mut other, "SWAPDB 0 1; SELECT 1; RPUSH q foreign; SELECT 0; FLUSHDB", "OK; OK; 1; OK; OK").await;
    check(&mut other, "RPUSH q own", "1").await;
    assert_eq!(waiting.await.unwrap(), "[q own]");

    let waiting = block(&cluster, "SELECT 2; BLMOVE q {q}to LEFT LEFT 0").await;
    check(&mut other, "SWAPDB 1 2", "OK").await;
    assert_eq!(waiting.await.unwrap(), "OK; foreign");
    check(&mut other, "SELECT 2; LPOP {q}to", "OK; foreign").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocking_pop_in_a_transaction_tries_keys_of_several_slots_once() {
    let cluster = TestCluster::start(1).await;
    let mut client = cluster.connect(0).await;
    check(&mut client, "RPUSH b 1 2; ZADD y 1 m", "2; 1").await;
    let pops = "BLPOP a b 1; BLMPOP 0 2 a b RIGHT; BRPOP a b 0; BZPOPMIN x y 0";
    let answers = ask(&mut client, &format!("MULTI; {pops}; EXEC")).await;
    assert_eq!(answers, format!("OK; {}[[b 1] [b [2]] nil [y m 1]]", "QUEUED; ".repeat(4)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_clients_cost_no_rounds() {
    const EACH: u64 = 8;
    let cluster = start().await;
    let mut other = cluster.connect(1).await;
    for n in 0..EACH {
        check(&mut other, &format!("XGROUP CREATE s{n} g $ MKSTREAM"), "OK").await;
        block(&cluster, &format!("XREADGROUP GROUP g c BLOCK 0 STREAMS s{n} >")).await;
        block(&cluster, &format!("XREAD BLOCK 0 STREAMS s{n} $")).await;
        block(&cluster, &format!("BLPOP q{n} 0")).await;
    }
    let led = || (0..3).map(|node| cluster.metric(node, "shoal_atomic_led_total")).sum::<u64>();
    // The first check of a stream costs an attempt.
    eventually("two checks pass without an attempt", async || {
        let before = led();
        check(&mut other, "BLPOP nothing 2.2", "nil").await;
        led() - before < EACH
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_is_woken_although_the_new_leader_does_not_know_of_it() {
    let mut cluster = TestCluster::start_with(4, |config| {
        config.seeds.truncate(3);
        config.request_timeout = Duration::from_secs(20);
    })
    .await;
    let order = owners(&Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen)), "q").await;
    let mut writer = cluster.connect(order[1]).await;
    check(&mut writer, "XGROUP CREATE {q}s g $ MKSTREAM", "OK").await;
    let mut waiting = Vec::new();
    // An owner and the gateway.
    for node in [order[2], 3] {
        for command in ["BLPOP q 0", "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS {q}s >"] {
            waiting.push(block_at(&cluster, node, command).await);
        }
    }
    cluster.kill_node(order[0]).await;
    check(&mut writer, "RPUSH q x x; XADD {q}s 1 f x; XADD {q}s 2 f x", "2; 1-0; 2-0").await;
    for client in waiting {
        assert!(client.await.unwrap().contains(" x]"));
    }
}

/// Otherwise the next push wakes nobody, and the client waits for the check of the copies.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_client_registers_with_its_restarted_leader() {
    let mut cluster = start().await;
    let order = owners(&Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen)), "q").await;
    let waiting = block_at(&cluster, order[1], "BLPOP q 0").await;
    cluster.stop_node(order[0]).await;
    cluster.start_node(order[0]).await;
    cluster.wait_ready().await;
    let led = || cluster.metric(order[0], "shoal_atomic_led_total");
    eventually("the leader has seen an attempt", async || led() > 0).await;
    check(&mut cluster.connect(order[2]).await, "RPUSH q x", "1").await;
    assert_eq!(waiting.await.unwrap(), "[q x]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_whose_wake_up_falls_into_a_pause_is_served_after_it() {
    let cluster = start().await;
    let waiting = block(&cluster, "BLPOP q 0").await;
    check(&mut cluster.connect(0).await, "CLIENT PAUSE 2500 WRITE", "OK").await;
    check(&mut cluster.connect(1).await, "RPUSH q x", "1").await;
    assert_eq!(waiting.await.unwrap(), "[q x]");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wake_up_tries_only_the_key_that_has_changed() {
    const SLOTS: u64 = 20;
    let cluster = start().await;
    let keys = Vec::from_iter((0..SLOTS).map(|number| format!("q{number}")));
    let led = || (0..3).map(|node| cluster.metric(node, "shoal_atomic_led_total")).sum::<u64>();
    let mut other = cluster.connect(1).await;
    // A check that finds an owner slow wakes all keys.
    eventually("a wake-up costs few attempts", async || {
        let blocked = block(&cluster, &format!("BRPOP {} 0", keys.join(" "))).await;
        let before = led();
        check(&mut other, "LPUSH q19 job", "1").await;
        assert_eq!(blocked.await.unwrap(), "[q19 job]");
        led() - before < SLOTS / 4
    })
    .await;
}
