//! Members that cannot write their state files.

use crate::{
    members::processes::Processes,
    support::{
        child::diagnosed,
        cluster::{ask, connect, eventually},
        raw::http_get,
    },
};
use std::{fs, os::unix::fs::symlink};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /dev/full")]
async fn a_full_disk_holds_up_no_flush_and_is_named_until_there_is_room() {
    let processes = Processes::start_with(3, 0, ["--vnodes", "16"]);
    processes.all_ready().await;
    processes.connected(0).await;
    let client = connect(processes.listen[0].resp).await;
    // All have saved their first record then.
    ask::<()>(&client, "FLUSHALL").await.unwrap();
    let draft = |node| processes.state_dir(node).join("node.draft");
    let names_it = async || http_get(processes.listen[2].http, "/health/ready").await.1.contains("No space");

    symlink("/dev/full", draft(2)).unwrap();
    ask::<()>(&client, "SET k v").await.unwrap();
    ask::<()>(&client, "FLUSHALL").await.unwrap();
    eventually("its notice names the cause", names_it).await;
    diagnosed(processes.listen[0].grpc, "No space", "Free space").await;

    symlink("/dev/full", draft(1)).unwrap();
    ask::<()>(&client, "SET k v").await.unwrap();
    let error = ask::<()>(&client, "FLUSHALL").await.unwrap_err().to_string();
    assert!(error.contains("cannot save") && error.contains("No space"), "{error}");
    assert_eq!(processes.running[2].stderr().matches("No space").count(), 1);

    fs::remove_file(draft(2)).unwrap();
    eventually("it has saved its record", async || !names_it().await).await;
}
