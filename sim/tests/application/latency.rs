//! A node that stalls does not show in the p99 of the others' clients. Simulated time has no noise, so this is a judge and no benchmark.

use futures::future::{join, join_all, try_join3};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_client::{CallOptions, Client, Consistency, Key, Session, Value};
use shoal_proto::types::Output;
use shoal_sim::{SimCluster, SimRedis, Simulation};
use std::{cell::Cell, time::Duration};
use tokio::time::{Instant, sleep};

const STALLED: usize = 2;
const KEYS: u32 = 100;
/// Requests of each measurement. They leave at a fixed pace, so that one that waits holds up no other.
const REQUESTS: u32 = 2_000;
const PACE: Duration = Duration::from_millis(2);
/// The p99 beside stalls may be so many times that at rest.
const TOLERATED: u32 = 2;
/// How long requests wait for an owner that they do not know to be late.
const READ_PATIENCE: Duration = Duration::from_millis(50);

#[test]
fn the_clients_of_an_owner_do_not_wait_for_a_stalled_one() {
    Simulation::with_nodes(3).run(async |cluster| judge(&cluster, cluster.client_of(0).await).await);
}

#[test]
fn the_clients_of_a_node_without_a_copy_do_not_wait_for_a_stalled_owner() {
    Simulation::with_nodes(5).run(async |cluster| judge(&cluster, cluster.client_of(0).await).await);
}

#[test]
fn the_rust_client_does_not_wait_for_a_stalled_owner() {
    Simulation::with_nodes(3).run(async |cluster| judge(&cluster, cluster.client().await).await);
}

/// One stall of this seed is so long that the client gives up its link, and dials again.
#[test]
fn the_rust_client_does_not_wait_for_a_new_link_to_a_stalled_owner() {
    Simulation::with_nodes(3)
        .seeds(10..=10)
        .run(async |cluster| judge(&cluster, cluster.client().await).await);
}

/// The client's own session does not know of this write, as it knows of no edit.
#[test]
fn the_rust_client_waits_a_moment_for_the_late_owner_that_has_its_write() {
    Simulation::with_nodes(3).run(async |cluster| {
        let (client, options, first) =
            (cluster.client().await, CallOptions::default(), cluster.owners(&key(0))[0]);
        for _ in 0..20 {
            client.with_consistency(Consistency::All).set(key(0), Value::new("old")?, None, &options).await?;
        }
        // No owner counts as late after this.
        sleep(Duration::from_secs(1)).await;
        cluster.partition(&[first]).await;
        client.with_session(Session::default()).set(key(0), Value::new("new")?, None, &options).await?;
        cluster.pause(first).await;
        let resumed = async {
            sleep(Duration::from_millis(35)).await;
            cluster.resume(first).await;
        };
        let (found, ()) = join(client.get(key(0), &options), resumed).await;
        assert_eq!(found?.value, Some(Value::new("new")?), "a read has missed its write");
        Ok(())
    });
}

#[test]
fn the_first_edit_of_a_stall_asks_another_witness() {
    Simulation::with_nodes(3).run(async |cluster| {
        let leader = STALLED - 1;
        let (client, options) = (cluster.client_of(leader).await, CallOptions::default());
        let key = (0..KEYS).map(key).find(|key| cluster.owners(key)[0] == leader).unwrap();
        let mut quickest = Duration::MAX;
        // The simulated network now and then holds a message up.
        for _ in 0..3 {
            for _ in 0..30 {
                client.increment(key.clone(), 1, None, &options).await?;
            }
            // No owner counts as late after this.
            sleep(Duration::from_secs(2)).await;
            cluster.pause(STALLED).await;
            let began = Instant::now();
            client.increment(key.clone(), 1, None, &options).await?;
            quickest = quickest.min(began.elapsed());
            cluster.resume(STALLED).await;
        }
        assert!(quickest < READ_PATIENCE, "an edit has waited {quickest:?}");
        assert_eq!(client.increment(key, 0, None, &options).await?, 93);
        Ok(())
    });
}

/// Each leader waits for the stalled owner, which may hold the only copy. So the gateway hears from none of them for a while.
#[test]
fn edits_of_missing_keys_in_a_full_cache_succeed_whichever_owner_stalls() {
    const GATEWAY: usize = 3;
    Simulation::with_nodes(3).gateways(1).full_cache().seeds(1..=4).run(async |cluster| {
        for stalled in 0..3 {
            cluster.pause(stalled).await;
            let increment = async |number: u64| {
                sleep(Duration::from_millis(100 * number)).await;
                let (redis, line) = (SimRedis::new(cluster.clone()), format!("INCR {{a}}{stalled}:{number}"));
                redis.pipeline(GATEWAY, &[line], Duration::from_secs(3)).await
            };
            let replies = join_all((0..10).map(increment)).await.concat();
            assert_eq!(replies, vec![Ok(Output::Integer(1)); 10], "beside node {stalled}");
            cluster.resume(stalled).await;
            sleep(Duration::from_secs(5)).await;
        }
        Ok(())
    });
}

#[test]
fn deletions_and_changes_of_expiry_wait_only_at_the_beginning_of_a_stall() {
    Simulation::with_nodes(3).run(async |cluster| {
        let (client, options) = (cluster.client_of(0).await, CallOptions::default());
        client.with_consistency(Consistency::All).set(key(0), Value::new("v")?, None, &options).await?;
        let expire = |key| client.expire(key, Some(Duration::from_secs(60)), &options);
        let change_all = || try_join3(expire(key(0)), expire(key(1)), client.delete(key(2), &options));
        for _ in 0..20 {
            change_all().await?;
        }
        cluster.pause(STALLED).await;
        change_all().await?;
        sleep(READ_PATIENCE).await;
        let began = Instant::now();
        change_all().await?;
        assert!(began.elapsed() < READ_PATIENCE, "a request has waited {:?}", began.elapsed());
        Ok(())
    });
}

async fn judge(cluster: &SimCluster, client: Client) -> Result<(), Box<dyn std::error::Error>> {
    let mut rng = StdRng::seed_from_u64(cluster.seed());
    let level = if cluster.seed().is_multiple_of(2) { Consistency::One } else { Consistency::Quorum };
    for number in 0..KEYS {
        let all = client.with_consistency(Consistency::All);
        all.set(key(number), Value::new("v")?, None, &CallOptions::default()).await?;
    }
    let client = client.with_consistency(level);
    let at_rest = p99(&client, &mut rng).await;

    let (mut of_stalls, is_over) = (StdRng::seed_from_u64(rng.random()), Cell::new(false));
    let stalls = async {
        while !is_over.get() {
            sleep(Duration::from_millis(of_stalls.random_range(50..500))).await;
            cluster.pause(STALLED).await;
            // From 5 ms to 2 s, and each power of ten as often.
            sleep(Duration::from_millis(5).mul_f64(400_f64.powf(of_stalls.random()))).await;
            cluster.resume(STALLED).await;
        }
    };
    let measured = async {
        let p99 = p99(&client, &mut rng).await;
        is_over.set(true);
        p99
    };
    let (beside_stalls, ()) = join(measured, stalls).await;
    assert!(
        beside_stalls <= TOLERATED * at_rest,
        "the p99 at {level} has risen from {at_rest:?} to {beside_stalls:?}"
    );
    Ok(())
}

/// Sends writes, hits and misses, and returns the p99 of their times.
async fn p99(client: &Client, rng: &mut StdRng) -> Duration {
    let mut requests = Vec::new();
    for _ in 0..REQUESTS {
        let (client, is_write) = (client.clone(), rng.random_ratio(1, 5));
        let key = key(rng.random_range(0..if is_write { KEYS } else { KEYS + KEYS / 4 }));
        requests.push(tokio::spawn(async move {
            let (began, options) = (Instant::now(), CallOptions::default());
            if is_write {
                client.set(key, Value::new("v").unwrap(), None, &options).await.unwrap();
            } else {
                client.get(key, &options).await.unwrap();
            }
            began.elapsed()
        }));
        sleep(PACE).await;
    }
    let mut times = Vec::from_iter(join_all(requests).await.into_iter().map(Result::unwrap));
    times.sort_unstable();
    times[times.len() * 99 / 100]
}

fn key(number: u32) -> Key {
    Key::new(format!("key:{number}")).unwrap()
}
