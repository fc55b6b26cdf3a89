//! Today's Rust client on a node of a release.

use super::{LAST_RELEASE, RELEASE_WITH_LEVELS, command_of};
use crate::{
    members::processes::Processes,
    protocols::{commands::open, databases::check},
    support::cluster::connect,
};
use shoal_client::Error;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn a_call_works_or_names_the_version_that_it_needs() -> Result<(), Error> {
    let folder = tempfile::tempdir().unwrap();
    let processes = Processes::start_by(&command_of(RELEASE_WITH_LEVELS, &folder), 1, 0, ["--replicas", "1"]);
    processes.all_ready().await;
    let cache = open("", processes.listen[0].grpc, 2).await;
    cache.set("n", "1").await?;
    assert_eq!(cache.increment("n", 1).await?, 2);
    let error = cache.command(("INCR", "n")).await.unwrap_err();
    assert!(error.to_string().contains("need Shoal 0.1.3") && !error.may_have_applied(), "{error}");
    check(&mut connect(processes.listen[0].resp).await, "SELECT 2; GET n", "OK; 2").await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the releases in SHOAL_RELEASED"]
async fn calls_and_commands_reach_a_node_of_6411937() -> Result<(), Error> {
    let folder = tempfile::tempdir().unwrap();
    let processes = Processes::start_by(&command_of(LAST_RELEASE, &folder), 1, 0, ["--replicas", "1"]);
    processes.all_ready().await;
    let cache = open("", processes.listen[0].grpc, 2).await;
    cache.set("n", "1").await?;
    cache.command(("INCR", "n")).await?;
    assert_eq!(cache.increment("n", 1).await?, 3);
    Ok(())
}
