//! Reads at QUORUM that come together, of which other owners only say that they hold the same.

use crate::support::cluster::{PATIENCE, TestCluster, at, eventually};
use redis::aio::MultiplexedConnection;
use shoal_node::config::NodeConfig;
use shoal_proto::types::Consistency;
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
};

const KEYS: usize = 60;
/// How often all keys are read, and written meanwhile, before an owner dies and after it.
const READS: usize = 20;
const WRITTEN: u64 = 3;

fn quorum(config: &mut NodeConfig) {
    config.read_consistency = Consistency::Quorum;
    config.write_consistency = Consistency::Quorum;
}

fn key(number: usize) -> String {
    format!("key {number}")
}

async fn read_all(client: &mut MultiplexedConnection) -> redis::RedisResult<Vec<Option<String>>> {
    let mut pipeline = redis::pipe();
    for number in 0..KEYS {
        pipeline.get(key(number));
    }
    pipeline.query_async(client).await
}

fn confirmed(cluster: &TestCluster) -> u64 {
    cluster.metric(0, "shoal_reads_confirmed_total{level=\"QUORUM\"}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_that_come_together_are_confirmed_together() {
    let cluster = TestCluster::start_with(3, |config| {
        quorum(config);
        // Of owners that are slow to confirm them keys would be read one by one.
        (config.read_patience, config.request_timeout) = (PATIENCE, PATIENCE);
    })
    .await;
    let mut client = cluster.connect(0).await;
    for number in (0..KEYS).filter(|number| number % 10 != 0) {
        let mut set = at(Consistency::All, "SET");
        let set = set.arg(key(number)).arg(format!("value {number}"));
        // One of them is about to expire, and one too long to be shown where it lies.
        let set = if number == 1 { set.arg("PX").arg(300) } else { set };
        set.query_async::<()>(&mut client).await.unwrap();
    }
    let long = "x".repeat(100_000);
    at(Consistency::All, "SET").arg(key(2)).arg(&long).query_async::<()>(&mut client).await.unwrap();
    let expected = |number: usize| match number {
        2 => Some(long.clone()),
        number if number % 10 == 0 => None,
        number => Some(format!("value {number}")),
    };
    let confirmed_before = confirmed(&cluster);
    let found = read_all(&mut client).await.unwrap();
    for (number, found) in found.iter().enumerate().filter(|(number, _)| *number != 1) {
        assert_eq!(*found, expected(number), "{number}");
    }
    let confirmed = confirmed(&cluster) - confirmed_before;
    assert!((40..KEYS as u64).contains(&confirmed), "{confirmed}");

    let mut get = redis::cmd("MGET");
    for number in 0..KEYS {
        get.arg(key(number));
    }
    let found: Vec<Option<String>> = get.query_async(&mut client).await.unwrap();
    assert_eq!(found[2..], (2..KEYS).map(expected).collect::<Vec<_>>());

    eventually("the value expires", async || read_all(&mut client).await.unwrap()[1].is_none()).await;
}

/// Another node writes all the time and a third dies: no read may miss what was acknowledged before it began.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_that_come_together_see_what_was_acknowledged_elsewhere() {
    let mut cluster = TestCluster::start_with(3, quorum).await;
    let acknowledged: Arc<Vec<AtomicU64>> = Arc::new((0..KEYS).map(|_| AtomicU64::new(0)).collect());
    let over = Arc::new(AtomicBool::new(false));
    let mut writer = cluster.connect(1).await;
    let writing = tokio::spawn({
        let (acknowledged, over) = (acknowledged.clone(), over.clone());
        async move {
            for turn in 1.. {
                for number in 0..KEYS {
                    if over.load(SeqCst) {
                        return;
                    }
                    let written: redis::RedisResult<()> =
                        redis::cmd("SET").arg(key(number)).arg(turn).query_async(&mut writer).await;
                    if written.is_ok() {
                        acknowledged[number].store(turn, SeqCst);
                    }
                }
            }
        }
    });
    let mut reader = cluster.connect(0).await;
    for owner_dies in [false, true] {
        if owner_dies {
            cluster.kill_node(2).await;
        }
        let enough = acknowledged[0].load(SeqCst) + WRITTEN;
        let mut reads = 0;
        while reads < READS || acknowledged[0].load(SeqCst) < enough {
            let before: Vec<u64> = acknowledged.iter().map(|turn| turn.load(SeqCst)).collect();
            let Ok(found) = read_all(&mut reader).await else { continue };
            reads += 1;
            for (number, (found, before)) in found.iter().zip(before).enumerate() {
                let found = found.as_ref().map_or(0, |turn| turn.parse().unwrap());
                assert!(found >= before, "{number}: {found} was read after {before} was acknowledged");
            }
        }
    }
    over.store(true, SeqCst);
    writing.await.unwrap();
    assert!(confirmed(&cluster) > 0);
    assert_eq!(read_all(&mut reader).await.unwrap().len(), KEYS);
}
