//! Compression and flash on whole nodes, with real files.

use crate::support::{
    child::{Said, run},
    cluster::{TestCluster, ask, at, eventually, for_edits},
    raw::http_get,
};
use futures::future::BoxFuture;
use redis::aio::MultiplexedConnection as Connection;
use shoal_node::store::{FlashConfig, FlashDevice, FlashFile};
use shoal_proto::types::Consistency::{self, One, Quorum};
use std::{fs, io, ops::Range, os::unix::fs::FileExt as _, sync::Arc};
use tempfile::TempDir;

const MEMORY: u64 = 2 << 20;
const FLASH: u64 = 32 << 20;
/// Of 16 KiB each: four times the memory.
const KEYS: usize = 512;

/// Nodes with flash and snapshots.
struct Flashed {
    cluster: TestCluster,
    directories: Vec<TempDir>,
}

impl Flashed {
    async fn start(count: usize) -> Self {
        let mut cluster = TestCluster::prepare(count, |config| {
            for_edits(config);
            config.max_memory = MEMORY;
        });
        let directories: Vec<_> = (0..count).map(|_| tempfile::tempdir().unwrap()).collect();
        for (i, directory) in directories.iter().enumerate() {
            let device = Arc::new(FlashFile::open(directory.path(), FLASH).unwrap());
            cluster.nodes[i].options.flash = Some(FlashConfig { device, size: FLASH, write_rate: None });
            cluster.nodes[i].snapshot = Some(Default::default());
            cluster.start_node(i).await;
        }
        cluster.wait_known().await;
        Self { cluster, directories }
    }

    /// Writes keys no faster than the logs take them.
    async fn fill(&self, numbers: Range<usize>) {
        let mut client = self.cluster.connect(0).await;
        for number in numbers {
            let mut set = at(Consistency::All, "SET");
            set.arg(format!("k{number}")).arg(value(number)).exec_async(&mut client).await.unwrap();
            for i in 0..self.directories.len() {
                let local = self.cluster.node(i).local();
                eventually("the log keeps up", async || {
                    let stats = local.store.tier_stats();
                    stats.flash_bytes < stats.flash_written_bytes + (128 << 10)
                })
                .await;
            }
        }
    }

    fn flash_hits(&self) -> u64 {
        let hits = |i| self.cluster.metric(i, "shoal_store_tier_hits_total{tier=\"flash\"}");
        (0..self.directories.len()).map(hits).sum()
    }
}

fn value(number: usize) -> String {
    format!("{number:>15},").repeat(1_024)
}

async fn get(client: &mut Connection, level: Consistency, number: usize) -> Option<String> {
    at(level, "GET").arg(format!("k{number}")).query_async(client).await.unwrap()
}

async fn assert_all(cluster: &TestCluster, via: usize, level: Consistency, numbers: Range<usize>) {
    let mut client = cluster.connect(via).await;
    for number in numbers {
        assert!(get(&mut client, level, number).await == Some(value(number)), "k{number} at {level:?}");
    }
}

async fn shoal(cluster: &TestCluster, line: &str) -> Said {
    let node = cluster.nodes[0].config.listen.grpc.to_string();
    run(&line.split(' ').chain(["--node", &node]).collect::<Vec<_>>(), b"").await
}

/// Every kind of command on keys that lie on flash, each on a key of its own. The policy keeps the first keys in memory.
async fn commands_see_no_difference(flashed: &Flashed) {
    let mut client = flashed.cluster.connect(0).await;
    ask::<()>(&client, "CL QUORUM").await.unwrap();
    let (len, before) = (value(0).len(), flashed.flash_hits());
    for (line, expected) in [
        ("STRLEN k401", len),
        ("EXISTS k402", 1),
        ("APPEND k403 end", len + 3),
        ("EXPIRE k404 1000", 1),
        ("SETRANGE k405 0 x", len),
        ("DEL k406", 1),
        ("EXISTS k406", 0),
        ("COPY k407 {k407}copy", 1),
        ("STRLEN {k407}copy", len),
        ("EVAL return(#redis.call('GET',KEYS[1])) 1 k408", len),
        ("SETNX k409 other", 0),
    ] {
        assert_eq!(ask::<usize>(&client, line).await.unwrap(), expected, "{line}");
    }
    assert!(get(&mut client, Quorum, 403).await == Some(value(403) + "end"));
    assert!(get(&mut client, Quorum, 404).await == Some(value(404)));
    assert!(ask::<Vec<String>>(&client, "MGET k410 k411").await.unwrap() == [value(410), value(411)]);
    let mut pipeline = redis::pipe();
    let (old, (), new): (String, (), String) =
        pipeline.get("k412").set("k412", "new").get("k412").query_async(&mut client).await.unwrap();
    assert!(old == value(412) && new == "new", "a write does not overtake a read that waits for flash");
    assert!(http_get(flashed.cluster.http(0), "/cache/k413").await.1.contains(&value(413)));
    assert!(flashed.flash_hits() > before + 5);

    let before = flashed.flash_hits();
    assert_eq!(ask::<Vec<String>>(&client, "KEYS *").await.unwrap().len(), KEYS);
    assert_eq!(flashed.flash_hits(), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_owner_serves_and_edits_values_on_flash() {
    let flashed = Flashed::start(1).await;
    flashed.fill(0..KEYS).await;
    commands_see_no_difference(&flashed).await;
    assert_all(&flashed.cluster, 0, One, 0..400).await;

    let status = shoal(&flashed.cluster, "status --json").await.json();
    assert!(status["tiers"][0]["flash_hits"].as_u64().unwrap() > 200, "{status}");
    assert!(shoal(&flashed.cluster, "status").await.text().contains("of 32.00 MiB"));
    assert!(http_get(flashed.cluster.http(0), "/cluster.json").await.1.contains("\"flash_size\":33554432"));

    ask::<()>(&flashed.cluster.connect(0).await, "FLUSHALL").await.unwrap();
    eventually("a flush drops the stubs", async || flashed.cluster.metric(0, "shoal_flash_entries") == 0)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn four_nodes_serve_and_edit_values_on_flash() {
    let flashed = Flashed::start(4).await;
    flashed.fill(0..KEYS).await;
    commands_see_no_difference(&flashed).await;
    for (via, level) in [One, Quorum, Consistency::All, Consistency::Linearizable].into_iter().enumerate() {
        assert_all(&flashed.cluster, via, level, 200 + 50 * via..250 + 50 * via).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_disk_costs_no_answer_and_a_rebuild_reads_flash() {
    let mut flashed = Flashed::start(3).await;
    flashed.fill(0..KEYS).await;
    flashed.cluster.kill_node(1).await;
    flashed.cluster.start_node(1).await;
    flashed.cluster.wait_known().await;
    let rebuilt = flashed.cluster.node(1).local().store.stats();
    assert!(
        rebuilt.entries + rebuilt.evictions >= KEYS as u64 && rebuilt.entries > KEYS as u64 / 2,
        "{rebuilt:?}"
    );

    let file =
        fs::File::options().write(true).open(flashed.directories[0].path().join("node.flash")).unwrap();
    file.write_all_at(&vec![7; 1 << 20], 0).unwrap();
    file.set_len(2 << 20).unwrap();
    flashed.cluster.stop_node(1).await;
    assert_all(&flashed.cluster, 0, Quorum, 0..KEYS).await;
    assert!(flashed.cluster.metric(0, "shoal_flash_errors_total{operation=\"read\"}") > 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_keeps_the_log_and_does_without_it() {
    let mut flashed = Flashed::start(1).await;
    flashed.fill(0..KEYS).await;
    let cluster = &mut flashed.cluster;
    cluster.stop_node(0).await;
    cluster.nodes[0].options.flash = None;
    // The stopped node's last tasks may still have the file.
    eventually("the file is free", async || {
        let device = FlashFile::open(flashed.directories[0].path(), FLASH).ok();
        let flash =
            device.map(|device| FlashConfig { device: Arc::new(device), size: FLASH, write_rate: None });
        cluster.nodes[0].options.flash = flash;
        cluster.nodes[0].options.flash.is_some()
    })
    .await;
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    assert_all(cluster, 0, One, 0..KEYS).await;

    cluster.stop_node(0).await;
    cluster.nodes[0].options.flash = None;
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    let held = cluster.held(0);
    assert!((20..KEYS / 2).contains(&held.len()), "only what was in memory: {}", held.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_namespace_is_compressed_on_all_nodes() {
    let cluster = TestCluster::start_with(3, for_edits).await;
    let mut client = cluster.connect(0).await;
    for (number, prefix) in (0..20).flat_map(|number| [(number, "k"), (number, "plain")]) {
        let mut set = at(Consistency::All, "SET");
        set.arg(format!("{prefix}{number}")).arg(value(number)).exec_async(&mut client).await.unwrap();
    }
    assert_eq!(shoal(&cluster, "namespace set k --compression zstd").await.code, Some(0));
    let compressed = |count| (0..3).all(|i| cluster.metric(i, "shoal_compressed_entries") == count);
    eventually("the namespace is compressed", async || compressed(20)).await;
    let listed = shoal(&cluster, "namespace list --json").await.json();
    assert_eq!((&listed[0]["prefix"], &listed[0]["compression"]), (&"k".into(), &"zstd".into()));

    assert_eq!(shoal(&cluster, "config set compression lz4").await.code, Some(0));
    eventually("all keys are compressed", async || compressed(40)).await;
    eventually("the status has all nodes", async || {
        let status = shoal(&cluster, "status --json").await.json();
        (0..3).all(|i| status["tiers"][i]["compression_ratio"].as_f64() > Some(10.0))
    })
    .await;
    assert_eq!(ask::<usize>(&client, "APPEND plain1 end").await.unwrap(), value(1).len() + 3);
    assert_all(&cluster, 1, Quorum, 0..20).await;
    assert_all(&cluster, 2, One, 0..20).await;

    assert_eq!(shoal(&cluster, "namespace rm k").await.code, Some(0));
    assert_eq!(shoal(&cluster, "namespace list").await.text(), "");
    assert!(
        shoal(&cluster, "config set compression.k gzip").await.stderr.contains("expected off, lz4 or zstd")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_that_make_no_flash_are_refused_with_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("file"), "").unwrap();
    for (flags, cause) in [
        ("--flash-dir DIR --flash-size 31MiB", "at least two segments, which make 32MiB"),
        ("--flash-dir DIR", "flash_size must be set"),
        ("--flash-size 1GiB", "it needs flash_dir"),
        ("--flash-dir DIR/file/below --flash-size 32MiB", "not a directory"),
        ("--flash-dir DIR --flash-size 100000000GiB", "are free"),
        ("--flash-dir DIR --flash-size 32MiB --eviction-policy noeviction", "flash takes evicted values"),
    ] {
        for command in ["serve", "check-config"] {
            let line = format!("{command} --bootstrap {flags}");
            let words = line.split(' ').map(|word| word.replace("DIR", directory.path().to_str().unwrap()));
            let said = run(&words.collect::<Vec<_>>(), b"").await;
            assert!(said.code == Some(2) && said.stderr.contains(cause), "{line}: {}", said.stderr);
        }
    }
}

/// A file that cannot be synced.
#[derive(Debug)]
struct Unsynced(Arc<dyn FlashDevice>);

impl FlashDevice for Unsynced {
    fn read(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        self.0.read(offset, len)
    }

    fn read_blocking(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        self.0.read_blocking(offset, len)
    }

    fn write(&self, offset: u64, parts: Vec<bytes::Bytes>) -> BoxFuture<'_, io::Result<()>> {
        self.0.write(offset, parts)
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::Error::other("bad block"))
    }

    fn is_blank(&self) -> bool {
        false
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_syncs_flash_and_reports_a_failure_but_keeps_its_snapshot() {
    let mut flashed = Flashed::start(1).await;
    flashed.cluster.stop_node(0).await;
    let flash = flashed.cluster.nodes[0].options.flash.as_mut().unwrap();
    flash.device = Arc::new(Unsynced(flash.device.clone()));
    flashed.cluster.start_node(0).await;
    flashed.cluster.wait_ready().await;
    flashed.fill(0..200).await;
    let stopped = flashed.cluster.nodes[0].running.take().unwrap().shutdown().await;
    let error = stopped.try_leave_memory().unwrap_err().to_string();
    assert!(error.ends_with("flash cannot be synced: bad block"), "{error}");
    flashed.cluster.start_node(0).await;
    assert_eq!(flashed.cluster.held(0).len(), 200);
}
