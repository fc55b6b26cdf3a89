//! `--trace` of `shoal get`, `set` and `del`.

use crate::{
    members::processes::Processes,
    support::{
        child::run,
        cluster::{TestCluster, ask, eventually, for_edits},
    },
};
use shoal_proto::types::{Cause, Entry, Key, Tag, Value};

/// The kinds of the steps of each node, in a request through the first one.
async fn steps(processes: &Processes, words: &str) -> [String; 3] {
    let line = format!("{words} --trace --json --node {}", processes.listen[0].grpc);
    let said = run(&Vec::from_iter(line.split(' ')), b"").await;
    println!("{words}: {}{}", said.text(), said.stderr);
    let report: serde_json::Value = serde_json::from_str(said.text()).unwrap_or_default();
    [0, 1, 2].map(|node| {
        let events = report["trace"].as_array().into_iter().flatten();
        let own = events.filter(|it| it["node_id"] == processes.listen[node].gossip.to_string());
        Vec::from_iter(own.map(|it| it["kind"].as_str().unwrap())).join(" ")
    })
}

/// A busy machine adds hedges to some attempts.
async fn expect(processes: &Processes, words: &str, expected: [&str; 3]) {
    eventually(words, async || steps(processes, words).await == expected).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_tells_who_was_asked_hedged_and_hinted() {
    const READS: &str = "begins asked answered replies";
    const WRITES: &str = "begins sent stored replies";
    let mut processes = Processes::start_with(3, 0, ["--vnodes=16"]);
    processes.all_ready().await;
    expect(&processes, "set k v --consistency ONE", [WRITES, "sent stored", "sent stored"]).await;
    expect(&processes, "get k --consistency ALL", [READS, "asked answered", "asked answered"]).await;
    expect(&processes, "get k --consistency ONE", [READS, "skipped", "skipped"]).await;
    let said = run(&["get", "k", "--trace", "--node", &processes.listen[0].grpc.to_string()], b"").await;
    assert!(said.text().trim_end() == "v" && said.stderr.contains("newest value"), "{}", said.stderr);

    eventually("a read is hedged", async || {
        processes.connected(0).await;
        processes.running[1..].iter().for_each(|node| node.signal("STOP"));
        let steps = steps(&processes, "get k --consistency QUORUM").await;
        processes.running[1..].iter().for_each(|node| node.signal("CONT"));
        steps.iter().any(|steps| steps.starts_with("hedged"))
    })
    .await;

    processes.running[2].kill();
    expect(&processes, "del k --consistency QUORUM", [WRITES, "sent stored", "sent hinted"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_tells_who_was_behind_and_repaired() {
    let cluster = TestCluster::start_with(2, for_edits).await;
    let (local, client, key) = (cluster.node(0).local(), cluster.connect(0).await, Key::new("k").unwrap());
    let vnode = local.cluster.view().vnode_of(key.as_bytes()).unwrap();
    let node = cluster.nodes[0].config.listen.grpc.to_string();
    // Anti-entropy may come first.
    eventually("a read repairs the other owner", async || {
        ask::<()>(&client, "CL ALL SET k old").await.unwrap();
        let old = local.store.peek(vnode, &key, local.now()).unwrap().rank().tag;
        let newer =
            Entry::live(Tag::from_bits(old.to_bits() + 1).unwrap(), 0, None, Value::new("new").unwrap());
        let _ = local.store.put(vnode, &key, newer, Cause::User, local.now());
        let said = run(&["get", "k", "--consistency=ALL", "--trace", "--node", &node], b"").await;
        println!("{}", said.stderr);
        let other = cluster.info(1).me().node_id;
        ["answered  older value", "repairing", "repaired"]
            .iter()
            .all(|step| said.stderr.contains(&format!("{other}  {step}")))
    })
    .await;
}
