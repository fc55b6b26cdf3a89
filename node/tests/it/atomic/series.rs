//! A change of expiry joins the pipelined edits of its key.

use crate::support::{
    cluster::TestCluster,
    raw::{Raw, command},
};
use std::time::Duration;

/// `@` stands for a prefix of the keys. No reply depends on the time.
const COMMANDS: &str = "HSET @h f 1; EXPIRE @h 1000; HSET @h g 2; EXPIRE @h 2000 NX; EXPIRE @h 500 GT; \
    PEXPIRE @h 3000000 XX GT; EXPIREAT @h 4000000000 LT; EXPIREAT @h 4000000000; HINCRBY @h f 5; EXPIRETIME @h; \
    INCR @n; EXPIRE @n 1000 XX; EXPIRE @n 1000 NX; INCR @n; PERSIST @n; PERSIST @n; EXPIRE @n 9 GT; TTL @n; \
    INCR @n; EXPIRE @n nine; INCR @n; PEXPIRE @n 9000000000000000000; INCR @n; EXPIRE @n -1 LT; INCR @n; EXPIRE @n 0; INCR @n; \
    ZADD @z 1 a; PEXPIREAT @z 4000000000123; ZINCRBY @z 2 a; EXPIRE @h 7000; PEXPIRETIME @z; ZREM @z a; EXPIRE @z 1000; \
    SET @s text; LPUSH @s x; EXPIREAT @s 4000000000; EXPIRETIME @s; GET @s";

async fn start(nodes: usize) -> TestCluster {
    TestCluster::start_with(nodes, |config| config.request_timeout = Duration::from_secs(30)).await
}

/// Sends the commands in one write, and returns each reply as its words.
pub(crate) async fn pipeline(client: &mut Raw, lines: &str) -> Vec<String> {
    let encoded = |line: &str| command(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
    client.send(&Vec::from_iter(lines.split("; ").flat_map(encoded))).await;
    let mut replies = Vec::new();
    for _ in lines.split("; ") {
        replies.push(reply(client).await);
    }
    replies
}

pub(crate) async fn reply(client: &mut Raw) -> String {
    let (mut words, mut wanted) = (Vec::new(), 1);
    while words.len() < wanted {
        match client.line().await.split_at(1) {
            ("*" | "$", "-1") => words.push("nil".to_owned()),
            ("*", len) => wanted = wanted + len.parse::<usize>().unwrap() - 1,
            ("$", _) => words.push(client.line().await),
            (_, text) => words.push(text.to_owned()),
        }
    }
    words.join(" ")
}

/// The events of each key with this prefix, in order. `client` ends them with a message.
async fn events(client: &mut Raw, subscriber: &mut Raw, prefix: &str) -> Vec<String> {
    pipeline(client, "PUBLISH end now").await;
    let mut events = Vec::new();
    while let Some((_, event)) = reply(subscriber).await.split_once(prefix) {
        events.push(event.to_owned());
    }
    events.sort_by_key(|event| event.as_bytes()[0]);
    events
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pipelines_and_transactions_get_the_replies_and_events_of_single_commands() {
    for nodes in [1, 3] {
        let cluster = start(nodes).await;
        // Its events precede its messages.
        let mut leader = 0;
        if nodes > 1 {
            let addresses = Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen));
            leader = crate::support::cluster::owners(&addresses, "a").await[0];
        }
        let client = &mut Raw::connect(cluster.resp(leader)).await;
        let subscriber = &mut Raw::connect(cluster.resp(leader)).await;
        pipeline(client, "CONFIG SET notify-keyspace-events KA").await;
        pipeline(subscriber, "PSUBSCRIBE *").await;
        let counts = || ["expire", "atomic"].map(|operation| cluster.requests(leader, operation));
        for database in [0, 3] {
            pipeline(client, &format!("SELECT {database}")).await;
            let (mut replies, before) = (Vec::new(), counts());
            for line in COMMANDS.replace('@', "{a}single").split("; ") {
                replies.extend(pipeline(client, line).await);
            }
            let (raised, between) = (events(client, subscriber, "single").await, counts());
            assert_eq!(raised[..4], ["h hset", "h expire", "h hset", "h expire"]);

            assert_eq!(pipeline(client, &COMMANDS.replace('@', "{a}piped")).await, replies);
            assert_eq!(events(client, subscriber, "piped").await, raised);
            assert_eq!(counts(), [0, 1].map(|at| 2 * between[at] - before[at]));

            // A key of another slot makes the commands of a transaction run one after another.
            for (prefix, last) in [("whole", "{a}none"), ("split", "none")] {
                let lines = COMMANDS.replace('@', &format!("{{a}}{prefix}"));
                let answered = pipeline(client, &format!("MULTI; {lines}; EXISTS {last}; EXEC")).await;
                assert_eq!(answered.last(), Some(&format!("{} 0", replies.join(" "))), "{prefix}");
                assert_eq!(events(client, subscriber, prefix).await, raised, "{prefix}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_with_its_expiry_is_one_edit() {
    let cluster = start(3).await;
    let client = &mut Raw::connect(cluster.resp(0)).await;
    let led = || (0..3).map(|node| cluster.metric(node, "shoal_atomic_led_total")).sum::<u64>();
    let retried = || cluster.metric(0, "shoal_atomic_retries_total");
    for (lines, edits) in [
        ("HSET h f 1; EXPIRE h 100", 1),
        ("INCR a; PEXPIRE a 100000 NX; INCR b; PEXPIRE b 100000 NX; INCR a; EXPIREAT a 4000000000", 3),
        ("MULTI; ZADD z 1 m; EXPIRE z 100; EXEC", 1),
        ("MULTI; SADD s m; EXPIRE s 100; RPUSH l x; EXPIRE l 100; EXEC", 2),
        ("HSET h f 2; CL ALL EXPIRE h 200", 2),
    ] {
        let before = (led(), retried());
        pipeline(client, lines).await;
        let made = led() - before.0;
        assert!((edits..=edits + retried() - before.1).contains(&made), "{lines}: {made} edits");
    }
}
