//! With `redeliver_pops`, an element returns to its list when the node of its blocking pop dies.

use crate::{
    cluster::eventually,
    databases::{ask, check},
    single_slot::start,
};
use std::time::Duration;
use tokio::time::Instant;

/// A pop whose node lives for a second counts as delivered.
const IN_TIME: Duration = Duration::from_millis(900);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_pop_of_a_client_is_undone_when_its_node_dies() {
    let mut cluster = start(3, &[0]).await;
    let mut lists = (0_u32..).map(|number| format!("list{number}"));
    // One of the three leads. Database 1 is an ordinary one.
    for (dead, database, pop, popped, left) in [
        (0, 0, "BRPOP none jobs 0", "[jobs e]; [jobs d]", "[a b c d]"),
        (1, 0, "BLPOP jobs 0", "[jobs a]; [jobs b]", "[b c d e]"),
        (2, 0, "BLMPOP 0 1 jobs RIGHT COUNT 2", "[jobs [e d]]; [jobs [c b]]", "[a b c]"),
        (0, 1, "BLPOP jobs 0", "[jobs a]; [jobs b]", "[b c d e]"),
    ] {
        // A late kill may or may not undo the pop, so a busy machine tries again with another list.
        for list in lists.by_ref() {
            let named = |text: &str| text.replace("jobs", &list);
            let worker = &mut cluster.connect(dead).await;
            check(worker, &format!("CONFIG SET redeliver_pops true; SELECT {database}"), "OK; OK").await;
            check(worker, &named("RPUSH jobs a b c d e"), "5").await;
            eventually("all links stand", async || ask(worker, "WAIT 2 0").await == "2").await;
            let began = Instant::now();
            check(worker, &named(&format!("{pop}; {pop}")), &named(popped)).await;
            cluster.kill_node(dead).await;
            let is_in_time = began.elapsed() < IN_TIME;
            if is_in_time {
                let observer = &mut cluster.connect((dead + 1) % 3).await;
                let read = named(&format!("SELECT {database}; CL QUORUM LRANGE jobs 0 -1"));
                eventually(pop, async || ask(observer, &read).await == format!("OK; {left}")).await;
            }
            cluster.start_node(dead).await;
            cluster.wait_known().await;
            cluster.wait_ready().await;
            if is_in_time {
                break;
            }
        }
    }
}
