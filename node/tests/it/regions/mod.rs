//! Regions of real processes. `benches/regions.py` measures their times.

pub(crate) mod cells;
mod failover;
mod reads;
mod refusals;
mod upgrades;
mod world;

use crate::support::{child::run, cluster::patient};
use redis::cmd;
use shoal_client::{CallOptions, Failover, Key, Regions, Value};
use std::{ops::Range, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use world::{DISTANCE, Region, link, until};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const SMALL: &str = "--vnodes 8 --settle-step 1s";
const VALUE_BYTES: usize = 512;

/// Bytes that do not compress.
fn value(key: &str, bytes: usize) -> Vec<u8> {
    (0..bytes as u64 / 8).flat_map(|word| xxh3_64_with_seed(key.as_bytes(), word).to_le_bytes()).collect()
}

fn keys(prefix: &str, numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("{prefix}{number}")).collect()
}

async fn fill(region: &Region, keys: &[String], bytes: usize) {
    region
        .pipe::<()>(
            keys.iter().map(|key| cmd("CL").arg(&["QUORUM", "SET", key]).arg(value(key, bytes)).clone()),
        )
        .await;
}

async fn delete(region: &Region, keys: &[String]) {
    region.pipe::<()>(keys.iter().map(|key| cmd("DEL").arg(key).clone())).await;
}

/// How many of `keys` have a value. It must be the right one.
async fn held(region: &Region, keys: &[String]) -> usize {
    let found: Vec<Option<Vec<u8>>> = region.pipe(keys.iter().map(|key| cmd("GET").arg(key).clone())).await;
    let found = keys.iter().zip(found).filter_map(|(key, found)| Some((key, found?)));
    found.inspect(|(key, found)| assert!(*found == value(key, found.len().max(8)), "{key} differs")).count()
}

/// Waits until the watermark behind a gauge of seconds has passed the present.
async fn passed(region: &Region, gauge: &str, present: Instant) {
    until(gauge, async || {
        let waited = present.elapsed().as_secs_f64() - 0.1;
        region.samples(gauge).await.iter().all(|behind| *behind < waited)
    })
    .await;
}

/// Waits until every region has compared all that was written so far.
async fn compared(regions: &[Region]) {
    let present = Instant::now();
    for region in regions {
        passed(region, "shoal_region_behind_seconds", present).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn regions_come_through_outages() {
    let mut regions = [0, 1].map(|_| Region::new(3, SMALL));
    let cut = link(&mut regions).await;
    writes_cross_at_once(&regions).await;
    let written = a_cut_is_made_up_for(&regions, &cut, 500).await;
    a_killed_region_is_refilled_and_gets_its_clients_back(&mut regions, &written).await;

    cut.send_replace(true);
    regions[0].run("FLUSHALL").await;
    assert_eq!(held(&regions[1], &written[..10]).await, 10);
    cut.send_replace(false);
    regions[1].shows(&format!("GET {}", written[0]), None).await;
    until("us has freed its memory", async || regions[1].sum("shoal_store_entries").await == 0.0).await;
}

async fn writes_cross_at_once(regions: &[Region]) {
    let eu = &regions[0];
    for key in keys("quick", 0..5) {
        eu.run(&format!("SET {key} 1")).await;
        regions[1].shows(&format!("GET {key}"), Some("1")).await;
    }
    until("a lag is recorded", async || {
        eu.run("SET quick 1").await;
        eu.sum("shoal_region_lag_seconds_count").await > 0.0
    })
    .await;

    let began = Instant::now();
    eu.run("CL EACH_QUORUM SET everywhere 1").await;
    assert!(began.elapsed() >= 2 * DISTANCE);
    let read = cmd("CL").arg(&["QUORUM", "GET", "everywhere"]).clone();
    assert_eq!(regions[1].pipe::<Option<u8>>([read].into_iter()).await, [Some(1)]);
}

async fn a_cut_is_made_up_for(regions: &[Region], cut: &watch::Sender<bool>, sets: usize) -> Vec<String> {
    let (eu, us) = (&regions[0], &regions[1]);
    let (deleted, from_eu, from_us) =
        (keys("old", 0..sets / 10), keys("eu", 0..sets), keys("us", 0..sets / 100));
    fill(eu, &deleted, VALUE_BYTES).await;
    until("us has the old keys", async || held(us, &deleted).await == deleted.len()).await;
    cut.send_replace(true);
    until("EACH_QUORUM names the region", async || {
        let error = eu.try_ask::<()>("CL EACH_QUORUM SET everywhere 2").await.unwrap_err().to_string();
        error.contains("region us") && error.contains("may still take effect")
    })
    .await;
    fill(eu, &from_eu, VALUE_BYTES).await;
    delete(eu, &deleted).await;
    fill(us, &from_us, VALUE_BYTES).await;
    us.linked(0).await;
    assert_eq!(held(us, &deleted).await, deleted.len());

    cut.send_replace(false);
    compared(regions).await;
    let written = [from_eu, from_us].concat();
    for region in regions {
        assert_eq!((held(region, &written).await, held(region, &deleted).await), (written.len(), 0));
    }
    written
}

async fn a_killed_region_is_refilled_and_gets_its_clients_back(regions: &mut [Region], written: &[String]) {
    let addresses = |region: &Region| region.listen.iter().map(|listen| listen.grpc.to_string()).collect();
    let list = [("us", addresses(&regions[1])), ("eu", addresses(&regions[0]))];
    let failover = Failover { back_after: Duration::from_secs(2), ..Failover::default() };
    let client = Regions::connect(&list, patient(), failover).await.unwrap();
    let caller = client.clone();
    let (load_wanted, wanting) = watch::channel(());
    let load = tokio::spawn(async move {
        while !load_wanted.is_closed() {
            let (key, value) = (Key::new("load").unwrap(), Value::new(caller.active().to_owned()).unwrap());
            // It fails until the client has left the killed region.
            let _ = caller.set(key, value, None, &CallOptions::default()).await;
            sleep(Duration::from_millis(20)).await;
        }
    });
    regions[0].shows("GET load", Some("us")).await;
    regions[1].running.clear();
    crate::support::cluster::eventually("the client has left", async || client.active() == "eu").await;
    regions[0].shows("GET load", Some("eu")).await;
    regions[1].start();
    regions[1].ready().await;
    passed(&regions[1], "shoal_region_behind_seconds", Instant::now()).await;
    assert_eq!(held(&regions[1], written).await, written.len());
    regions[0].shows("GET load", Some("us")).await;
    // No write may follow the flush, so the load finishes its last one.
    drop(wanting);
    load.await.unwrap();
    regions[1].run("CL EACH_QUORUM DEL load").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_small_region_evicts_alone_and_leaves_a_gap_when_it_cannot_keep_its_deletions() {
    let (count, bytes) = (160, 128 << 10);
    let mut regions = [256, 16].map(|mib| Region::new(1, &format!("{SMALL} --max-memory {mib}MiB")));
    let cut = link(&mut regions).await;
    let ([eu, us], written) = (&regions, keys("key", 0..count));
    fill(eu, &written, bytes).await;
    compared(&regions).await;
    assert!(us.sum("shoal_store_evictions_total").await > 0.0);
    assert_eq!(held(eu, &written).await, count);

    cut.send_replace(true);
    delete(us, &written[..10]).await;
    delete(us, &keys(&"long".repeat(4_000), 0..200)).await;
    assert!(us.sum("shoal_store_markers ").await < 200.0);
    cut.send_replace(false);
    compared(&regions).await;
    assert!(eu.sum("shoal_region_gaps_total").await > 0.0);
    assert_eq!((held(eu, &written[..10]).await, held(us, &written[..10]).await), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_costs_no_value_that_the_policy_may_not_evict() {
    let flags = format!("{SMALL} --max-memory 16MiB --eviction-policy volatile-lru");
    let mut regions = [(); 2].map(|()| Region::new(1, &flags));
    let cut = link(&mut regions).await;
    let ([eu, us], sessions) = (&regions, keys("session", 0..50));
    us.run("SET page old EX 3600").await;
    compared(&regions).await;

    cut.send_replace(true);
    fill(eu, &sessions, VALUE_BYTES).await;
    us.run("DEL page").await;
    delete(us, &keys(&"long".repeat(4_000), 0..200)).await;
    cut.send_replace(false);
    compared(&regions).await;
    assert!(eu.sum("shoal_region_gaps_total").await > 0.0);
    assert_eq!(held(eu, &sessions).await, sessions.len());
    eu.shows("GET page", None).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_that_was_out_of_memory_fetches_the_keys_that_it_has_refused() {
    let flags = |mib| format!("{SMALL} --max-memory {mib}MiB --eviction-policy noeviction");
    let mut regions = [256, 16].map(|mib| Region::new(1, &flags(mib)));
    let cut = link(&mut regions).await;
    let ([eu, us], written, bytes) = (&regions, keys("key", 0..200), 128 << 10);
    fill(eu, &written, bytes).await;
    let mut number = 0;
    until("EACH_QUORUM says that us is out of memory", async || {
        number += 1;
        let answer =
            eu.try_ask::<()>(&format!("CL EACH_QUORUM SET more{number} {}", "x".repeat(bytes))).await;
        answer.is_err_and(|error| error.to_string().contains("out of memory"))
    })
    .await;

    // Only a comparison can bring the deletions that make room.
    cut.send_replace(true);
    eu.linked(0).await;
    let (deleted, kept) = written.split_at(170);
    delete(eu, &[deleted, &keys("more", 1..number + 1)].concat()).await;
    cut.send_replace(false);
    compared(&regions).await;
    assert_eq!((held(us, deleted).await, held(us, kept).await), (0, kept.len()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_without_room_in_a_region_holds_up_no_smaller_ones() {
    let flags = |mib| format!("{SMALL} --max-memory {mib}MiB --eviction-policy noeviction");
    let mut regions = [256, 16].map(|mib| Region::new(1, &flags(mib)));
    let cut = link(&mut regions).await;
    let ([eu, us], small) = (&regions, keys("{a}", 0..50));
    fill(eu, &keys("ballast", 0..96), 128 << 10).await;
    compared(&regions).await;
    cut.send_replace(true);
    eu.linked(0).await;
    let push = cmd("RPUSH").arg("{a}list").arg(vec!["x".repeat(10_000); 50]).clone();
    eu.pipe::<()>(std::iter::repeat_n(push, 14)).await;
    fill(eu, &small, 500).await;
    cut.send_replace(false);
    until("us has the small values", async || held(us, &small).await == small.len()).await;
    assert_eq!(us.try_ask::<u64>("LLEN {a}list").await.unwrap(), 0, "the list has found room");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_standby_fetches_the_keys_again_that_have_become_popular() {
    let mut regions =
        [256, 16].map(|mib| Region::new(1, &format!("{SMALL} --max-memory {mib}MiB --eviction-policy lru")));
    let _cut = link(&mut regions).await;
    let ([eu, us], popular) = (&regions, keys("popular", 0..10));
    fill(eu, &popular, VALUE_BYTES).await;
    until("us has the keys", async || held(us, &popular).await == popular.len()).await;
    fill(eu, &keys("cold", 0..160), 128 << 10).await;
    compared(&regions).await;
    assert_eq!(held(us, &popular).await, 0);
    until("us has them again", async || held(eu, &popular).await == held(us, &popular).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_change_crosses() {
    let mut regions = [0, 1].map(|_| Region::new(1, &format!("{SMALL} --region-invalidate page:")));
    let _cut = link(&mut regions).await;
    let [eu, us] = &regions;
    let long = format!("HSET hash large {}", "x".repeat(100_000));
    for command in
        ["SET page:1 old", "SET text 1", "EXPIREAT text 4000000000", &long, "HSET hash field 1", "SET a:1 1"]
    {
        eu.run(command).await;
    }
    us.shows("EXPIRETIME text", Some("4000000000")).await;
    us.shows("CL QUORUM HGET hash field", Some("1")).await;
    us.run("HSET hash other 2").await;
    eu.shows("HLEN hash", Some("3")).await;
    eu.shows("CL EACH_QUORUM HGET hash other", Some("2")).await;
    assert!(eu.sum("shoal_region_bytes_total").await < 100_000.0, "batches are compressed");

    us.run("SET page:1 new").await;
    eu.shows("GET page:1", None).await;
    compared(&regions).await;
    assert_eq!(eu.try_ask::<Option<String>>("GET page:1").await.unwrap(), None);
    us.shows("GET page:1", Some("new")).await;

    let node = eu.listen[0].grpc.to_string();
    assert_eq!(run(&["flush", "--prefix", "a:", "--yes", "--node", &node], b"").await.code, Some(0));
    us.shows("GET a:1", None).await;
    us.run("MOVE text 1").await;
    us.run("FLUSHDB").await;
    until("only database 1 is left", async || {
        let keyspaces: String = eu.try_ask("INFO keyspace").await.unwrap();
        keyspaces.contains("db1:keys=1") && eu.sum("shoal_store_entries").await == 1.0
    })
    .await;
    assert!(eu.try_ask::<()>("SWAPDB 0 1").await.unwrap_err().to_string().contains("with regions"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_slot_database_holds_in_every_region() {
    let mut regions = [Region::new(1, SMALL), Region::new(1, SMALL)];
    let _cut = link(&mut regions).await;
    let node = regions[0].listen[0].grpc.to_string();
    let said = run(&["database", "set", "0", "--single-slot", "--node", &node], b"").await;
    assert_eq!(said.code, Some(0), "{}", said.stderr);
    regions[0].run("MSETNX a 1 b 2").await;
    regions[1].shows("GET b", Some("2")).await;
    regions[1].run("RENAME b c").await;
    regions[0].shows("GET c", Some("2")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_list_crosses_in_chunks_and_its_edits_cost_what_they_change() {
    const TRANSFERRED: &str = "shoal_collection_transfer_bytes_total";
    let options = format!("{SMALL} --replicas 1 --request-timeout 3s");
    let mut regions = [Region::new(1, &options), Region::new(1, &options)];
    let _line = link(&mut regions).await;
    let length = async |region: &Region| region.try_ask::<usize>("LLEN list").await.ok();
    let filled = regions[0].pipe::<usize>(crate::quorum::long_collections::pushes("list")).await.pop();
    until("the list has crossed", async || length(&regions[1]).await == filled).await;
    // Only a comparison brings it to a region that has lost it.
    regions[1].start();
    regions[1].linked(1).await;
    until("the list is back", async || length(&regions[1]).await == filled).await;
    let before = regions[1].sum(TRANSFERRED).await;
    regions[0].run("LSET list 7 edited").await;
    regions[1].shows("LINDEX list 7", Some("edited")).await;
    let fetched = regions[1].sum(TRANSFERRED).await - before;
    assert!(before > 8e6 && fetched < 2e5, "{before}, then {fetched}");
}
