//! The commands that monitoring tools send. `tests/tools/` runs the tools.

use crate::support::cluster::{TestCluster, eventually};
use redis::{FromRedisValue, InfoDict, aio::MultiplexedConnection as Connection};

type SlotStats = Vec<(u16, (String, usize))>;
type Log = Vec<(u64, u64, usize, Vec<String>, String, String)>;

fn command(line: &str) -> redis::Cmd {
    let mut command = redis::Cmd::new();
    command.arg(line.split(' ').collect::<Vec<_>>());
    command
}

async fn ask<T: FromRedisValue>(client: &mut Connection, line: &str) -> T {
    command(line).query_async(client).await.unwrap_or_else(|error| panic!("{line:.60}: {error}"))
}

async fn scan(client: &mut Connection, name: &str) -> Vec<String> {
    let (mut cursor, mut keys) = (0, Vec::new());
    loop {
        let page: (u64, Vec<String>) = ask(client, &format!("{name} {cursor} COUNT 7")).await;
        keys.extend(page.1);
        cursor = page.0;
        if cursor == 0 {
            return keys;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tools_get_true_numbers_and_each_key_once() {
    let cluster = TestCluster::start(3).await;
    let client = &mut cluster.connect(0).await;
    commands_are_counted(client).await;
    large_commands_are_logged(client).await;
    nodes_divide_the_keys(&cluster).await;
    for bad in [
        "COMMANDLOG GET 1 fast",
        "COMMANDLOG GET -2 slow",
        "COMMANDLOG LEN",
        "CLUSTER SLOT-STATS",
        "CLUSTER SLOT-STATS SLOTSRANGE 2 1",
        "CLUSTER SLOT-STATS SLOTSRANGE 0 16384",
        "CLUSTER SLOT-STATS ORDERBY CPU-USEC",
        "CLUSTER SLOT-STATS ORDERBY KEY-COUNT LIMIT 0",
    ] {
        assert_eq!(command(bad).exec_async(client).await.unwrap_err().code(), Some("ERR"), "{bad}");
    }
}

async fn commands_are_counted(client: &mut Connection) {
    ask::<()>(client, "CONFIG RESETSTAT").await;
    let mut pipeline = redis::pipe();
    for line in ["CL ALL SET k v", "GET k", "get k", "GET none", "PING", "MULTI", "INCR n", "EXEC"].repeat(5)
    {
        pipeline.add_command(command(line));
    }
    pipeline.exec_async(client).await.unwrap();
    let info: InfoDict = ask(client, "INFO ALL").await;
    for (name, calls) in [("set", 5), ("get", 15), ("ping", 5), ("incr", 5), ("exec", 5)] {
        let line: String = info.get(&format!("cmdstat_{name}")).unwrap();
        assert!(line.starts_with(&format!("calls={calls},")) && !line.contains("usec=0,"), "{name}: {line}");
    }
    let sent = pipeline.get_packed_pipeline().len() + command("INFO ALL").get_packed_command().len();
    assert_eq!(info.get("total_net_input_bytes"), Some(sent));
    let (name, (_, calls, _, buckets)): (String, (String, u64, String, Vec<u64>)) =
        ask(client, "LATENCY HISTOGRAM GET nope").await;
    assert_eq!((&*name, calls, buckets.last()), ("get", 15, Some(&15)));
    ask::<()>(client, "CONFIG RESETSTAT").await;
    assert!(!ask::<String>(client, "INFO commandstats").await.contains("cmdstat_get"));
}

async fn large_commands_are_logged(client: &mut Connection) {
    ask::<()>(client, &format!("CL ALL SET large {}", "x".repeat(1_100_000))).await;
    for read in ["GET large", "CL ALL GET large", "MGET large k", "CL ALL MGET large k", "GET k"] {
        ask::<()>(client, read).await;
    }
    for (kind, names) in [("large-request", &["SET"][..]), ("LARGE-REPLY", &["MGET", "MGET", "GET", "GET"])] {
        let log: Log = ask(client, &format!("COMMANDLOG GET -1 {kind}")).await;
        assert!(log.iter().map(|entry| &entry.3[0]).eq(names), "{log:?}");
        assert!(log.iter().all(|entry| entry.2 / 1_000 == 1_100 && entry.3[1] == "large"), "{log:?}");
        ask::<()>(client, &format!("COMMANDLOG RESET {kind}")).await;
        assert_eq!(ask::<u64>(client, &format!("COMMANDLOG LEN {kind}")).await, 0);
    }
}

async fn nodes_divide_the_keys(cluster: &TestCluster) {
    let keys: Vec<String> = (100..160).map(|number| format!("key:{number}")).collect();
    let mut clients = futures::future::join_all((0..3).map(|node| cluster.connect(node))).await;
    for client in &mut clients {
        ask::<()>(client, "SELECT 2").await;
        ask::<()>(client, &format!("CL ALL MSET {} v", keys.join(" v "))).await;
        ask::<()>(client, "CLUSTER SLOTS").await;
        assert_eq!(scan(client, "SCAN").await.len(), 60, "a client without the name sees all");
        ask::<()>(client, "CLIENT SETNAME shop_cluster_client").await;
        assert_eq!(scan(client, "CLUSTERSCAN").await.len(), 60);
        let ranges: Vec<Vec<redis::Value>> = ask(client, "CLUSTER SLOTS").await;
        assert!(ranges.iter().all(|range| range.len() == 3), "no node may look like a replica");
    }
    // A busy node may seem dead to another for a moment.
    eventually("each key and slot is on one node", async || {
        let (mut listed, mut size, mut slots) = (Vec::new(), 0, SlotStats::new());
        for client in &mut clients {
            listed.extend(scan(client, "SCAN").await);
            size += ask::<usize>(client, "DBSIZE").await;
            slots.extend(ask::<SlotStats>(client, "CLUSTER SLOT-STATS SLOTSRANGE 3 9000").await);
        }
        listed.sort();
        let within =
            keys.iter().filter(|key| (3..=9_000).contains(&cluster.info(0).key_slot(key.as_bytes())));
        let counted: usize = slots.iter().map(|(_, (_, count))| count).sum();
        listed == keys && (size, slots.len(), counted) == (60, 8_998, within.count())
    })
    .await;
    for (order, count) in [("DESC", 1), ("ASC", 0)] {
        let slots: SlotStats =
            ask(&mut clients[0], &format!("CLUSTER SLOT-STATS ORDERBY key-count LIMIT 2 {order}")).await;
        assert!(slots.iter().map(|(_, (_, count))| *count).eq([count; 2]), "{slots:?}");
    }
}
