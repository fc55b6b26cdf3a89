//! The process stays near `max_memory`, whatever it has held before and however many threads it has.

use crate::{
    members::stops::{Single, fill},
    support::cluster::{ask, eventually},
};

async fn resident_mib(node: &Single) -> u64 {
    node.metric("process_resident_memory_bytes").await >> 20
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
async fn strings_take_the_memory_of_deleted_collections() {
    const LISTS: usize = 2_500;
    let node = Single::new();
    let (_process, mut client) =
        node.start("--threads=2 --max-memory=128MiB --eviction-policy=noeviction").await;
    let idle = resident_mib(&node).await;
    let items = |list: usize| vec![format!("{list:>8}").repeat(1_500); 3];
    for list in 0..LISTS {
        redis::cmd("RPUSH")
            .arg(format!("list{list}"))
            .arg(items(list))
            .exec_async(&mut client)
            .await
            .unwrap();
    }
    let doomed: Vec<_> = (0..LISTS).filter(|list| list % 8 > 0).map(|list| format!("list{list}")).collect();
    for keys in doomed.chunks(100) {
        redis::cmd("DEL").arg(keys).exec_async(&mut client).await.unwrap();
    }
    fill(&mut client, 0..1_200).await.unwrap();
    // The store counts 86 MiB, and the deleted lists took 75.
    eventually("the memory of the lists is returned", async || resident_mib(&node).await < idle + 128).await;
    for list in (0..LISTS).step_by(8) {
        assert!(ask(&client, &format!("LRANGE list{list} 0 -1")).await == Ok(items(list)));
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux's /proc")]
async fn an_idle_thread_takes_less_than_half_a_mebibyte() {
    let mut resident = Vec::new();
    for threads in [1, 65] {
        let node = Single::new();
        let _running = node.start(&format!("--threads={threads}")).await;
        resident.push(resident_mib(&node).await);
    }
    assert!(resident[1] < resident[0] + 32, "{resident:?}");
}
