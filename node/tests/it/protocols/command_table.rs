//! `COMMAND`, `ACL CAT` and `HELP` agree with each other. `clients/command_table.py` compares them with Redis.

use crate::support::cluster::{TestCluster, ask};
use redis::{Value, aio::MultiplexedConnection, from_redis_value};
use std::collections::{BTreeMap, BTreeSet};

type Names = BTreeSet<String>;
/// An entry of `COMMAND INFO`: name, arity, flags, first key, last key, step, categories, tips, keys, subcommands.
type Info = (String, i64, Names, i64, i64, i64, Names, Value, Vec<Value>, Vec<Value>);

/// The commands among `entries`, each followed by its subcommands.
fn flattened(entries: Vec<Value>) -> Vec<Info> {
    let infos = entries.into_iter().map(|entry| from_redis_value::<Info>(entry).unwrap());
    infos.flat_map(|info| [vec![info.clone()], flattened(info.9)].concat()).collect()
}

async fn infos(client: &MultiplexedConnection) -> Vec<Info> {
    let infos = flattened(ask(client, "COMMAND").await.unwrap());
    assert!(infos.len() > 300, "{}", infos.len());
    infos
}

fn documented(docs: Value) -> Names {
    let docs: BTreeMap<String, BTreeMap<String, Value>> = from_redis_value(docs).unwrap();
    let with_subcommands = |(name, mut doc): (String, BTreeMap<String, Value>)| {
        assert!(doc.contains_key("summary") && doc.contains_key("group"), "{name}");
        doc.remove("subcommands").map(documented).unwrap_or_default().into_iter().chain([name])
    };
    docs.into_iter().flat_map(with_subcommands).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_listings_have_the_same_commands_and_categories() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.connect(0).await;
    let infos = infos(&client).await;
    let names = Names::from_iter(infos.iter().map(|info| info.0.clone()));
    assert_eq!(ask::<Names>(&client, "COMMAND LIST").await.unwrap(), names);
    assert_eq!(documented(ask(&client, "COMMAND DOCS").await.unwrap()), names);
    let count = names.iter().filter(|name| !name.contains('|')).count();
    assert_eq!(ask::<usize>(&client, "COMMAND COUNT").await.unwrap(), count);

    for category in ask::<Names>(&client, "ACL CAT").await.unwrap() {
        let members = infos.iter().filter(|info| info.6.contains(&format!("@{category}")));
        let members = Names::from_iter(members.map(|info| info.0.clone()));
        for line in [format!("ACL CAT {category}"), format!("COMMAND LIST FILTERBY ACLCAT {category}")] {
            assert_eq!(ask::<Names>(&client, &line).await.unwrap(), members, "{line}");
        }
    }
    for info @ (name, _, flags, _, _, _, categories, ..) in &infos {
        let asked = flattened(ask(&client, &format!("COMMAND INFO {name}")).await.unwrap());
        assert_eq!(&asked[0], info);
        for flag in ["fast", "write", "blocking", "pubsub"] {
            assert_eq!(flags.contains(flag), categories.contains(&format!("@{flag}")), "{name}: {flag}");
        }
        assert_ne!(categories.contains("@fast"), categories.contains("@slow"), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_subcommand_is_served_and_stands_in_its_help() {
    let cluster = TestCluster::start(1).await;
    let client = cluster.connect(0).await;
    for (name, arity, ..) in infos(&client).await {
        let Some((container, subcommand)) = name.split_once('|') else { continue };
        let help: Vec<String> = ask(&client, &format!("{container} HELP")).await.unwrap();
        assert!(help.iter().any(|line| line.split(' ').next() == Some(&subcommand.to_uppercase())), "{name}");

        let line = format!("{container} {subcommand}{}", " x".repeat(arity.unsigned_abs() as usize - 2));
        if let Err(error) = ask::<Value>(&client, &line).await {
            let error = error.to_string();
            assert!(!error.contains("wrong number") && !error.contains("unknown"), "{line}: {error}");
        }
    }
}
