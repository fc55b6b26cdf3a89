//! An owner of the last release keeps the doubts about an upgraded one.

use super::previous;
use crate::{
    members::processes::Processes,
    protocols::databases::{ask, check, connect_at_all},
    support::cluster::{connect, connect_by, eventually},
};

/// Values of 100,000 bytes. Only the upgraded member has room for all.
const KEYS: usize = 300;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node/tests/released/previous.sh"]
async fn a_miss_that_the_last_release_keeps_costs_an_absent_owner_no_other_key() {
    let options = ["--request-timeout", "5s", "--vnodes", "8", "--replicas", "2", "--max-memory", "16MiB"];
    let mut processes = Processes::start_by(&previous(), 2, 1, options);
    processes.all_ready().await;
    // Node 0 stays on the release, and node 2 is a gateway.
    for i in [1, 2] {
        processes.running[i].kill();
        processes.running[i] = processes.serve(i);
        processes.ready(i).await;
    }
    processes.connected(0).await;
    processes.connected(1).await;

    let member = &mut connect_at_all(processes.listen[1].resp).await;
    check(member, "CONFIG SET maxmemory 256mb", "OK").await;
    let value = "v".repeat(100_000);
    for n in 0..KEYS {
        check(member, &format!("SET page[{n}] {value}"), "OK").await;
    }

    processes.running[1].signal("STOP");
    let gateway = &mut connect(processes.listen[2].resp).await;
    let mut missed = 0;
    eventually("a key is missed", async || {
        let found = ask(gateway, &format!("EXPIRE page[{missed}] 3600")).await;
        missed += usize::from(found == "1");
        found == "0"
    })
    .await;
    processes.running[1].signal("CONT");

    let (url, mut listed) = (format!("redis://{}/", processes.listen[1].resp), Vec::<String>::new());
    eventually("the member has evicted that key", async || {
        // It closes its connections after such a pause.
        let Ok(mut member) = connect_by(&url).await else { return false };
        let Ok(keys) = redis::cmd("KEYS").arg("*").query_async(&mut member).await else { return false };
        listed = keys;
        !listed.contains(&format!("page[{missed}]"))
    })
    .await;
    assert_eq!(listed.len(), KEYS - 1);
}
