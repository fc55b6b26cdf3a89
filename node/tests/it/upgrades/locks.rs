//! The mark of a held lock passes between today's nodes and those of the last release.

use super::{previous, restart};
use crate::{
    members::processes::Processes,
    protocols::databases::{ask, check, connect_at_all},
    support::child::shoal,
};
use std::path::Path;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node/tests/released/previous.sh"]
async fn locks_exclude_in_a_full_cache_at_each_step_of_an_upgrade() {
    let options =
        ["--request-timeout", "20s", "--vnodes", "64", "--max-memory", "16MiB", "--eviction-policy", "lru"];
    let mut processes = Processes::start_by(&previous(), 3, 0, options);
    processes.all_ready().await;
    let (mut locks, value) = (Vec::new(), "x".repeat(50_000));
    for i in 0..3 {
        let client = &mut connect_at_all(processes.listen[i].resp).await;
        for key in (0..12).map(|n| format!("job:{i}:{n}")) {
            locks.push((ask(client, &format!("SHOAL.LOCK {key} 900000")).await, key));
        }
        restart(&mut processes, i, Path::new(shoal().get_program())).await;
        let client = &mut connect_at_all(processes.listen[i].resp).await;
        for n in 0..1_200 {
            check(client, &format!("SET flood:{i}:{n} {value}"), "OK").await;
        }
        for (token, key) in &locks {
            check(client, &format!("SHOAL.LOCK {key} 1; SHOAL.RENEW {key} {token} 900000"), "nil; 1").await;
        }
    }
}
