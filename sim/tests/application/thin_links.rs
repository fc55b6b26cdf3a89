//! Links with a bandwidth, and links that half work. The seed draws the rates, the sizes and the nodes.

use futures::future::{join, join_all};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_client::{CallOptions, Consistency, Key, Value};
use shoal_membership::hooks::{Wire, carried};
use shoal_sim::{SimCluster, SimRedis, Simulation, fault::Step};
use std::{cell::Cell, time::Duration};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn a_large_read_travels_once() {
    simulation(4).run(async |cluster| {
        let (key, options) = (Key::new("large")?, CallOptions::default());
        let door = (0..4).find(|node| !cluster.owners(&key).contains(node)).unwrap();
        let (client, (wire, value)) = (cluster.client_of(door).await, draw(&cluster));
        client.with_consistency(Consistency::All).set(key.clone(), value.clone(), None, &options).await?;
        lay(&cluster, 4, wire).await;
        judge(&cluster, door, 4 * value.size(), async {
            for level in [Consistency::One, Consistency::Quorum].repeat(2) {
                let found = client.with_consistency(level).get(key.clone(), &options).await;
                assert!(found.is_ok_and(|it| it.value.as_ref() == Some(&value)), "a large read has failed");
            }
        })
        .await;
        Ok(())
    });
}

#[test]
fn a_large_reply_of_a_leader_travels_once() {
    simulation(4).run(async |cluster| {
        let (key, redis) = (Key::new("large")?, SimRedis::new(cluster.clone()));
        let door = (0..4).find(|node| !cluster.owners(&key).contains(node)).unwrap();
        let (wire, value) = draw(&cluster);
        let pushes = vec![format!("RPUSH large {}", "v".repeat(value.size() / 100)); 100];
        assert!(redis.pipeline(door, &pushes, 2 * SECOND).await.iter().all(Result::is_ok));
        lay(&cluster, 4, wire).await;
        judge(&cluster, door, value.size(), async {
            let read = ["MULTI", "LRANGE large 0 -1", "LRANGE {large}other 0 -1", "EXEC"].map(String::from);
            Box::pin(redis.pipeline(door, &read, 2 * SECOND)).await.remove(3).unwrap();
        })
        .await;
        Ok(())
    });
}

#[test]
fn large_writes_travel_once_and_so_does_a_refill() {
    const KEYS: usize = 8;
    simulation(3).run(async |cluster| {
        let (client, (wire, value)) = (cluster.client_of(0).await, draw(&cluster));
        let all_hold_them = async || {
            while (0..3)
                .any(|node| cluster.node(node).local().store.stats().bytes < (KEYS * value.size()) as u64)
            {
                sleep(SECOND / 10).await;
            }
        };
        lay(&cluster, 3, wire).await;
        judge(&cluster, 0, 2 * KEYS * value.size(), async {
            for key in 0..KEYS {
                client
                    .set(Key::new(key.to_string()).unwrap(), value.clone(), None, &CallOptions::default())
                    .await
                    .unwrap();
            }
            all_hold_them().await;
        })
        .await;
        // A refill begins with the keys that are read.
        for key in (0..KEYS).cycle().take(2 * KEYS) {
            client
                .with_consistency(Consistency::All)
                .get(Key::new(key.to_string())?, &CallOptions::default())
                .await?;
        }
        cluster.kill(2).await;
        judge(&cluster, 0, KEYS * value.size(), async {
            cluster.recover().await;
            all_hold_them().await;
        })
        .await;
        Ok(())
    });
}

#[test]
fn one_broken_link_fails_no_request_and_is_no_outage() {
    simulation(3).run(async |cluster| {
        let from = cluster.seed() as usize % 3;
        cluster.apply(Step::Cut { from, to: (from + 1) % 3 }).await;
        cluster.apply(Step::Cut { from: (from + 1) % 3, to: from }).await;
        sleep(12 * SECOND).await;
        let count = async |node| {
            let redis = SimRedis::new(cluster.clone());
            for key in 0..30 {
                assert!(cluster.node(node).info().keys_without_quorum() == 0.0, "it is called an outage");
                redis.pipeline(node, &[format!("INCR {}", key % 6)], 2 * SECOND).await.remove(0).unwrap();
            }
        };
        join_all((0..3).map(count)).await;
        let keys = (0..6).map(|key: u8| key.to_string());
        for (node, key) in (0..3).cycle().zip(keys) {
            let view = cluster.node(node).local().cluster.view();
            let leader = view.leader(view.vnode_of(key.as_bytes()).unwrap());
            assert_eq!(leader, cluster.node((from + 2) % 3).local().cluster.view().my_index());
        }
        Ok(())
    });
}

#[test]
fn no_stop_is_safe_beside_a_member_that_loses_large_packets() {
    simulation(3).run(async |cluster| {
        let ((wire, _), broken) = (draw(&cluster), cluster.seed() as usize % 3);
        let (other, redis) = ((broken + 1) % 3, SimRedis::new(cluster.clone()));
        lay(&cluster, 3, wire).await;
        assert!(cluster.node(other).info().stop_risk().is_none());
        cluster.set_wire(broken, Wire { drops_large: true, ..wire }).await;
        let write = [format!("CL QUORUM SET k {}", "v".repeat(2_000))];
        for tick in 0..80 {
            redis.pipeline(other, &write, 2 * SECOND).await.remove(0).unwrap();
            assert!(
                tick < 40 || cluster.node(other).info().stop_risk().is_some(),
                "a stop would end the quorum"
            );
            sleep(SECOND / 4).await;
        }
        Ok(())
    });
}

fn simulation(nodes: usize) -> Simulation {
    Simulation::with_nodes(nodes).setting("max_memory", "256MiB").setting("settle_step", "10s")
}

/// A wire, and a value that takes up to half of a request's timeout on it.
fn draw(cluster: &SimCluster) -> (Wire, Value) {
    let mut rng = StdRng::seed_from_u64(cluster.seed());
    let megabits = [10, 20, 50, 1_000][rng.random_range(0..4)];
    let bytes = megabits.min(40) as usize * rng.random_range(30_000..60_000);
    (Wire { megabits, drops_large: false }, Value::new(vec![b'v'; bytes]).unwrap())
}

async fn lay(cluster: &SimCluster, nodes: usize, wire: Wire) {
    join_all((0..nodes).map(|node| cluster.set_wire(node, wire))).await;
    sleep(2 * SECOND).await;
}

/// Demands that `work` sends little more than the bytes that are `needed`, and that small requests through `door` succeed beside it.
async fn judge(cluster: &SimCluster, door: usize, needed: usize, work: impl Future<Output = ()>) {
    let (before, is_over, redis) = (carried(), Cell::new(false), SimRedis::new(cluster.clone()));
    let large = async {
        work.await;
        // Repeats would still be on their way.
        sleep(3 * SECOND).await;
        is_over.set(true);
    };
    let small = async {
        while !is_over.get() {
            let replies = redis
                .pipeline(door, &["CL QUORUM SET small 1".into(), "INCR count".into()], 2 * SECOND)
                .await;
            assert!(replies.iter().all(Result::is_ok), "a small request has failed: {replies:?}");
            sleep(SECOND / 5).await;
        }
    };
    join(large, small).await;
    let sent = carried() - before;
    assert!((needed..=needed * 5 / 4).contains(&sent), "{sent} bytes have travelled for {needed}");
}
