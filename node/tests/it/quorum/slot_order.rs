//! With `pipeline_order = "slot"`, commands keep their order within a slot, and wait for no other.

use super::order::{copies, start};
use crate::{
    protocols::databases::{ask, check},
    support::{
        cluster::{self, eventually},
        raw::{Raw, http_get},
    },
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use std::collections::BTreeMap;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_passes_one_that_waits_on_another_slot_but_not_on_its_own() {
    let cluster = start(3).await;
    let (mut other, mut shared) = (cluster.connect(0).await, Raw::connect(cluster.resp(0)).await);
    check(&mut other, "CONFIG GET pipeline_order", "[pipeline_order connection]").await;
    assert!(ask(&mut other, "CONFIG SET pipeline_order key").await.ends_with("expected connection or slot"));
    check(&mut other, "CONFIG SET pipeline_order slot; CL QUORUM", "OK; OK").await;
    let (_, token, ..): (Option<String>, String, i64, String) =
        cluster::ask(&other, "SHOAL.LEASE {a}page FOR 600000").await.unwrap();

    shared.send(b"SHOAL.LEASE {a}page WAIT 60000\r\nINCRBY b 7\r\nINCR {a}views\r\n").await;
    eventually("the other slot goes on", async || ask(&mut other, "GET b").await == "7").await;
    check(&mut other, "GET {a}views", "nil").await;
    check(&mut other, &format!("SHOAL.FILL {{a}}page {token} loaded"), "1").await;
    shared.until("loaded").await;
    shared.until(":7").await;
    assert_eq!(shared.line().await, ":1");
}

/// The count of `DEL` is approximate, so only the later commands show whether it kept its place.
const ZERO_OR_ONE: &str = "0|1";

/// A command on counters and its reply, given what they hold.
fn draw(rng: &mut StdRng, held: &mut BTreeMap<String, i64>) -> (String, String) {
    let mut key = || format!("{{{}}}{}", rng.random_range(0..6), rng.random_range(0..2));
    let (key, other, number) = (key(), key(), rng.random_range(1..100));
    let shown = |key: &str| held.get(key).map_or("nil".into(), i64::to_string);
    let (before, existed) = (shown(&key), u8::from(held.contains_key(&key)).to_string());
    match rng.random_range(0..13) {
        0..3 => (format!("GET {key}"), before),
        3..5 => {
            held.insert(key.clone(), number);
            (format!("SET {key} {number}"), "OK".into())
        }
        5..8 => {
            let sum = *held.entry(key.clone()).and_modify(|it| *it += number).or_insert(number);
            (format!("INCRBY {key} {number}"), sum.to_string())
        }
        8 => {
            held.remove(&key);
            (format!("GETDEL {key}"), before)
        }
        9 => {
            held.remove(&key);
            (format!("DEL {key}"), ZERO_OR_ONE.into())
        }
        10 => (format!("EXPIRE {key} 1000"), existed),
        11 => (format!("EVAL return(redis.call('GET',KEYS[1])) 1 {key}"), before),
        _ => (
            format!("EXISTS {key} {other}"),
            [key, other].iter().filter(|it| held.contains_key(*it)).count().to_string(),
        ),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelines_and_transactions_answer_as_if_each_command_ran_alone_while_the_setting_changes() {
    let cluster = start(5).await;
    let (mut client, mut operator) = (cluster.connect(0).await, cluster.connect(0).await);
    let (mut rng, mut held) = (StdRng::seed_from_u64(1), BTreeMap::new());
    check(&mut client, "CL QUORUM", "OK").await;
    for round in 0..24 {
        let (commands, replies): (Vec<_>, Vec<_>) = (0..60).map(|_| draw(&mut rng, &mut held)).unzip();
        let change =
            format!("CONFIG SET pipeline_order {}", if round % 4 == 3 { "connection" } else { "slot" });
        let (commands, replies) = if round % 3 == 2 {
            let queued = "QUEUED; ".repeat(commands.len());
            (format!("MULTI; {}; EXEC", commands.join("; ")), format!("OK; {queued}{}", replies.join(" ")))
        } else {
            (commands.join("; "), replies.join("; "))
        };
        let (answered, ()) =
            tokio::join!(in_order(&mut client, &commands), check(&mut operator, &change, "OK"));
        let words = |text: &str| Vec::from_iter(text.replace(';', "").split(' ').map(String::from));
        let (got, expected) = (words(&answered), words(&replies));
        let fits = |(got, expected): (&String, &String)| expected.split('|').any(|it| it == got);
        let all_fit = got.len() == expected.len() && got.iter().zip(&expected).all(fits);
        assert!(all_fit, "{commands}\n{answered}\n{replies}");
    }
}

/// The replies to `commands`, with those within an array in their order.
async fn in_order(client: &mut redis::aio::MultiplexedConnection, commands: &str) -> String {
    ask(client, commands).await.replace(['[', ']'], "")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_owner_has_a_value_before_the_command_of_its_slot_that_tells_of_it() {
    let cluster = start(5).await;
    let mut writer = cluster.connect(0).await;
    check(&mut writer, "CONFIG SET pipeline_order slot", "OK").await;
    let large = "x".repeat(300_000);
    for round in 0..8 {
        let cases = [
            "SET k x; RPUSH {#}queue job".to_owned(),
            "INCR other; SET k x; RPUSH {#}queue job".to_owned(),
            format!("INCR other; SET k {large}; INCR another; RPUSH {{#}}queue job"),
            format!("INCR other; SET k {large}; SET {{#}}ready 1"),
            format!("INCR other; SET k {large}; PUBLISH news job"),
            format!("MULTI; INCR other; SET k {large}; INCR {{#}}jobs; EXEC"),
        ];
        for (case, commands) in cases.iter().enumerate() {
            let tag = format!("{round}:{case}");
            ask(&mut writer, &commands.replace(" k ", " {#}job ").replace('#', &tag)).await;
            assert_eq!(copies(&cluster, &format!("{{{tag}}}job")), 3, "case {case}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_diagnosis_names_the_setting_once_a_connection_has_waited_long_for_its_order() {
    let cluster = start(3).await;
    let mut client = cluster.connect(0).await;
    let is_named =
        async || http_get(cluster.http(1), "/cluster.json").await.1.contains("pipeline_order slot");
    let commands = Vec::from_iter((0..200).map(|n| format!("INCR a{n}; SADD b{n} x"))).join("; ");
    check(&mut client, "CONFIG SET pipeline_order slot", "OK").await;
    ask(&mut client, &commands).await;
    assert!(!is_named().await);
    check(&mut client, "CONFIG SET pipeline_order connection", "OK").await;
    let mut repeats = 0;
    eventually("the setting is named", async || {
        // Longer and longer, however quick the machine is.
        repeats += 1;
        ask(&mut client, &vec![&*commands; repeats].join("; ")).await;
        is_named().await
    })
    .await;
}
