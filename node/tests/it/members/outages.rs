//! What a survivor tells its operator when members die and return.

use crate::{
    members::processes::{Processes, serve},
    protocols::databases::{ask, check},
    support::{
        child::{Process, diagnosed, run},
        cluster::{connect, eventually},
        raw::{http_get, metric},
    },
};
use serde_json::{Value, json};

/// Waits for a line with all `parts` in the log of the first node.
async fn logs(processes: &Processes, parts: &[&str]) {
    let has_all = |line: &str| parts.iter().all(|part| line.contains(part));
    eventually(&format!("the log has {parts:?}"), async || {
        processes.running[0].stderr().lines().any(has_all)
    })
    .await;
}

/// Waits until the command, the page's document and the metrics of the first node show this. Returns the command's text.
async fn shows(processes: &Processes, down: usize, share: f64) -> String {
    let (http, grpc) = (processes.listen[0].http, processes.listen[0].grpc.to_string());
    eventually("the metrics show it", async || {
        let text = http_get(http, "/metrics").await.1;
        let ratio = text.lines().find_map(|line| line.strip_prefix("shoal_keys_without_quorum_ratio "));
        (metric(&text, "shoal_members_down"), ratio.unwrap().parse()) == (down as u64, Ok(share))
    })
    .await;
    eventually("the command and the page show it", async || {
        let page: Value = serde_json::from_str(&http_get(http, "/cluster.json").await.1).unwrap();
        [page, run(&["status", "--json", "--node", &grpc], b"").await.json()].iter().all(|it| {
            it["members_down"].as_array().unwrap().len() == down
                && it["keys_without_quorum_ratio"] == json!(share)
                && (it["diagnosis"]["verdict"] == "UNAVAILABLE") == (share > 0.0)
        })
    })
    .await;
    run(&["status", "--node", &grpc], b"").await.text().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_members_and_keys_without_a_quorum_are_logged_and_shown() {
    let mut processes = Processes::start_with(3, 0, ["--vnodes", "16"]);
    processes.all_ready().await;
    let [second, third] = [1, 2].map(|node| processes.listen[node].gossip.to_string());
    shows(&processes, 0, 0.0).await;
    let grpc = processes.listen[0].grpc;
    diagnosed(grpc, "OK: ", "all keys have a quorum").await;

    processes.running[2].kill();
    logs(&processes, &["WARN", "member is down", &third]).await;
    shows(&processes, 1, 0.0).await;
    diagnosed(grpc, "nothing listens", &format!("`shoal serve --replace {third}`")).await;

    processes.running[1].signal("STOP");
    logs(&processes, &["ERROR", "keys have no quorum", "percent=100"]).await;
    let text = shows(&processes, 2, 1.0).await;
    assert!(
        text.contains("2 of 3 members are down: ") && text.contains("100.0 % of the keys have no quorum"),
        "{text}"
    );
    diagnosed(grpc, "may be frozen", "resume or restart it").await;
    diagnosed(grpc, "no majority", "`shoal recover`").await;
    let refused = async |words: &str, code| {
        let said = run(&Vec::from_iter(words.split(' ').chain(["--node", &grpc.to_string()])), b"").await;
        let text = format!("{}{}", said.text(), said.stderr);
        assert!(text.contains("no majority") && text.contains("`shoal recover`"), "{words}: {text}");
        assert_eq!(said.code, Some(code), "{words}: {text}");
    };
    let remove = format!("remove {third}");
    tokio::join!(refused("plan", 1), refused(&remove, 2), refused("backup -", 2));

    processes.running[1].signal("CONT");
    logs(&processes, &["member is up", &second]).await;
    logs(&processes, &["all keys have a quorum again"]).await;

    let mut command = serve(&processes.listen, processes.listen[2], &processes.state_dir(2));
    processes.running[2] =
        Process::start("node 2", command.arg("--vnodes=16").env("SHOAL_SECRET", "not the secret at all"));
    diagnosed(grpc, &format!("{third} runs with another secret"), "secret_file").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_and_replayed_hints_are_logged_with_their_size() {
    let options =
        ["--vnodes", "16", "--max-memory", "16MiB", "--settle-step", "1m", "--request-timeout", "20s"];
    let mut processes = Processes::start_with(3, 0, options);
    processes.all_ready().await;
    let (first, third) = (processes.listen[0], processes.listen[2].gossip.to_string());
    let (client, value) = (&mut connect(first.resp).await, "v".repeat(500_000));
    processes.running[2].kill();
    check(client, "SET small v", "OK").await;
    let mut keys = 0..;
    eventually("hints overflow", async || {
        assert_eq!(ask(client, &format!("SET {} {value}", keys.next().unwrap())).await, "OK");
        metric(&http_get(first.http, "/metrics").await.1, "shoal_hints_dropped_total") > 0
    })
    .await;
    logs(&processes, &["WARN", "hints dropped", &third, "hints=", "bytes=", "no room"]).await;
    processes.running[2] = processes.serve(2);
    logs(&processes, &["hints replayed", &third, "hints=", "bytes="]).await;
}
