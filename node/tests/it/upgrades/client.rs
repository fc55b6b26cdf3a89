//! Today's Rust client on a node of the last release.

use super::previous;
use crate::{members::processes::Processes, protocols::commands::open};
use shoal_client::Error;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs node/tests/released/previous.sh"]
async fn calls_and_commands_reach_a_node_of_c36f59f() -> Result<(), Error> {
    let processes = Processes::start_by(&previous(), 1, 0, ["--replicas", "1"]);
    processes.all_ready().await;
    let cache = open("", processes.listen[0].grpc, 2).await;
    cache.set("n", "1").await?;
    cache.command(("INCR", "n")).await?;
    assert_eq!(cache.increment("n", 1).await?, 3);
    Ok(())
}
