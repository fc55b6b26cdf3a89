//! Every row of the table of commands, sent by users who may not do everything.

use crate::{
    protocols::databases::{ask, check},
    security::{
        auth::{APP, PROBE, guarded},
        users::login,
    },
    support::{
        cluster::{PATIENCE, TestCluster, eventually},
        raw::{Raw, command},
    },
};
use shoal_commands::table::{
    self, Command,
    syntax::{self, Argument, Kind},
};
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

const KEY: &str = "session:4711";
const VALUE: &str = "value-of-the-session";
const ADMIN: [&str; 2] = ["app", APP];
/// The scope `read` covers all keys, so this one only must not affect others.
const READER: [&str; 2] = ["probe", PROBE];
const TENANTS: [[&str; 2]; 2] = [["shop", "p"], ["wide", "q"]];
/// The manual's tenant, and one with every command whose very purpose is not to affect others.
const RULES: &str = "ACL SETUSER shop on >p ~shop:* &shop:* +@all -@dangerous; \
    ACL SETUSER wide on >q ~shop:* &* +@all -acl -config|set -client|kill -client|pause -client|unblock";
/// Requests that reach keys without naming them as keys.
const DETOURS: [&str; 5] = [
    "SORT shop:list GET session:*",
    "SORT_RO shop:list BY nosort GET session:*",
    "EVAL return(redis.call('keys','*')) 0",
    "EVAL return(redis.call('scan','0','count','10000')) 0",
    "EVAL return(redis.call('get','session:'..4711)) 0",
];

/// What a request can aim at.
struct Targets {
    slot: String,
    client: String,
}

impl Targets {
    /// Requests of this row: with and without its options, with each of its choices, and with the values that reach the most.
    fn requests(&self, row: &Command) -> BTreeSet<Vec<String>> {
        let arguments = syntax::parse(row.syntax);
        // One request with a foreign key shows whether keys are checked.
        let (choices, texts) =
            if row.keys.is_none() { (0..3, &["1", "0", "*"][..]) } else { (0..1, &["1"][..]) };
        let mut requests = BTreeSet::new();
        for (choice, text) in choices.flat_map(|choice| texts.iter().map(move |text| (choice, *text))) {
            for has_options in [false, row.keys.is_none()] {
                let mut words = Vec::from_iter(row.name.split('|').map(str::to_owned));
                arguments.iter().for_each(|it| self.write(it, (has_options, choice, text), &mut words));
                requests.insert(words);
            }
        }
        requests
    }

    fn write(&self, argument: &Argument, style: (bool, usize, &str), words: &mut Vec<String>) {
        let (has_options, choice, text) = style;
        if argument.is_optional && !has_options {
            return;
        }
        words.extend(argument.token.map(str::to_owned));
        match &argument.kind {
            Kind::Key => words.push(KEY.into()),
            Kind::Text => words.push(self.value(&argument.name).unwrap_or(text).into()),
            Kind::Token => {}
            Kind::OneOf(choices) => self.write(&choices[choice % choices.len()], style, words),
            Kind::Block(parts) => parts.iter().for_each(|part| self.write(part, style, words)),
        }
    }

    fn value(&self, name: &str) -> Option<&str> {
        Some(match name {
            "slot" => &self.slot,
            "client-id" => &self.client,
            "cursor" => "0",
            "count" => "10000",
            "pattern" => "*",
            "timeout" => "1",
            "milliseconds" => "3600000",
            _ => return None,
        })
    }
}

/// All that the node answers to one request on a new connection.
async fn reply(node: SocketAddr, [user, secret]: [&str; 2], words: &[String]) -> String {
    let words = Vec::from_iter(words.iter().map(String::as_bytes));
    let sent =
        [command(&[b"AUTH", user.as_bytes(), secret.as_bytes()]), command(&words), command(&[b"QUIT"])];
    let (mut stream, mut reply) = (TcpStream::connect(node).await.unwrap(), Vec::new());
    stream.write_all(&sent.concat()).await.unwrap();
    timeout(PATIENCE, stream.read_to_end(&mut reply)).await.expect("no answer").unwrap();
    String::from_utf8_lossy(reply.strip_prefix(b"+OK\r\n").expect("not let in")).into_owned()
}

async fn victim(node: SocketAddr, words: &[&[u8]]) -> (Raw, String) {
    let mut client = Raw::connect(node).await;
    assert_eq!(client.ask(&[b"AUTH", b"app", APP.as_bytes()]).await, "+OK");
    let id = client.ask(&[b"CLIENT", b"ID"]).await[1..].to_owned();
    client.send(&command(words)).await;
    (client, id)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limited_user_learns_no_foreign_key_and_affects_no_foreign_client() {
    let cluster = TestCluster::start_with(1, guarded).await;
    let node = cluster.resp(0);
    let admin = &mut login(node, "app", APP).await;
    check(admin, &format!("{RULES}; SET {KEY} {VALUE}; RPUSH shop:list 4711"), "OK; OK; OK; 1").await;
    let (mut worker, client) = victim(node, &[b"BLPOP", b"jobs", b"0"]).await;
    let (_subscriber, subscriber) =
        victim(node, &[b"SUBSCRIBE", format!("__keyspace@0__:{KEY}").as_bytes()]).await;
    let mut busy = admin.clone();
    let load = tokio::spawn(async move {
        loop {
            ask(&mut busy, &vec![format!("GET {KEY}"); 100].join("; ")).await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    let others = format!("CLIENT LIST ID {client} {subscriber}; GET {KEY}");
    let is_whole = |state: &str| ["flags=b", "sub=1", VALUE].iter().all(|it| state.contains(it));
    eventually("the others wait", async || is_whole(&ask(admin, &others).await)).await;
    let targets = Targets { slot: ask(admin, &format!("CLUSTER KEYSLOT {KEY}")).await, client };

    let rows = table::offered_with_subcommands().map(|row| (row.name, targets.requests(row)));
    let detours = DETOURS.iter().map(|it| it.split(' ').map(str::to_owned).collect()).collect();
    let mut listings = 0;
    for (name, requests) in rows.chain([("detours", detours)]) {
        // The same requests do show the key to a user who may read it.
        if ["KEYS", "SCAN", "RANDOMKEY", "CLUSTER|GETKEYSINSLOT", "HOTKEYS|GET", "PUBSUB|CHANNELS"]
            .contains(&name)
        {
            listings += 1;
            eventually(name, async || {
                let replies =
                    futures::future::join_all(requests.iter().map(|it| reply(node, ADMIN, it))).await;
                replies.concat().contains(KEY)
            })
            .await;
        }
        for words in &requests {
            for user in TENANTS {
                let reply = reply(node, user, words).await;
                let names_key =
                    words.iter().any(|word| word.contains("4711") || word.starts_with("session:"));
                assert!(
                    !reply.contains(VALUE) && (names_key || !reply.contains(KEY)),
                    "{user:?} {words:?}: {reply}"
                );
                assert!(
                    !words.iter().any(|it| it == KEY) || reply.starts_with('-'),
                    "{user:?} {words:?}: {reply}"
                );
            }
            reply(node, READER, words).await;
        }
        let state = ask(admin, &others).await;
        assert!(is_whole(&state), "after {name}: {state}");
    }
    assert_eq!(listings, 6);
    load.abort();
    for words in targets.requests(table::row("CLIENT").select(b"UNBLOCK")) {
        reply(node, ADMIN, &words).await;
    }
    assert_eq!(worker.line().await, "*-1", "the same requests do reach the worker");
}
