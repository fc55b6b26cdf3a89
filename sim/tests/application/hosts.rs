//! A test sets the nodes' settings, and injects faults into its own application.

use shoal_client::{CallOptions, ClientError, Key, Value};
use shoal_sim::{SimCluster, Simulation};
use std::time::Duration;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);

/// Holds the lock for two of its five seconds. Returns whether it still had the lock then, unless it did not get it.
async fn work(cluster: SimCluster) -> Option<Result<bool, ClientError>> {
    let (client, key, options) = (cluster.client().await, Key::new("lock").unwrap(), CallOptions::default());
    let token = client.lock(key.clone(), 5 * SECOND, &options).await.unwrap()?;
    sleep(2 * SECOND).await;
    Some(client.unlock(key, token, &options).await)
}

#[test]
fn a_host_that_crashes_leaves_its_lock_until_it_expires() {
    Simulation::with_nodes(3).run(async |cluster| {
        let host = cluster.host("worker");
        let first = host.spawn(work);
        sleep(SECOND).await;
        host.pause();
        sleep(2 * SECOND).await;
        host.crash();
        assert!(first.await.is_none());
        assert!(matches!(host.spawn(work).await, Some(None)));
        sleep(4 * SECOND).await;
        assert!(matches!(host.spawn(work).await, Some(Some(Ok(true)))));
        Ok(())
    });
}

#[test]
fn a_host_that_pauses_loses_its_lock() {
    Simulation::with_nodes(3).run(async |cluster| {
        let job = cluster.host("worker").spawn(work);
        sleep(SECOND).await;
        cluster.host("worker").pause();
        sleep(6 * SECOND).await;
        cluster.recover().await;
        assert!(matches!(job.await, Some(Some(Ok(false)))));
        Ok(())
    });
}

#[test]
fn a_host_that_is_cut_off_runs_on_and_reaches_no_node() {
    Simulation::with_nodes(3).run(async |cluster| {
        let host = cluster.host("worker");
        let job = host.spawn(work);
        sleep(SECOND).await;
        host.cut_off();
        assert!(work(cluster.clone()).await.is_none(), "the test itself still reaches the nodes");
        assert!(matches!(job.await, Some(Some(Err(_)))));
        host.reconnect();
        sleep(5 * SECOND).await;
        assert!(matches!(host.spawn(work).await, Some(Some(Ok(true)))));
        Ok(())
    });
}

#[test]
fn settings_hold_at_every_start() {
    let simulation =
        Simulation::with_nodes(1).setting("max_memory", "16MiB").setting("eviction_policy", "noeviction");
    simulation.run(async |cluster| {
        for _ in 0..2 {
            let (client, mut refused) = (cluster.client().await, 0);
            for number in 0..200 {
                let (key, value) = (Key::new(number.to_string())?, Value::new(vec![0; 100_000])?);
                let stored = client.set(key, value, None, &CallOptions::default()).await;
                refused += u32::from(matches!(stored, Err(ClientError::OutOfMemory { .. })));
            }
            assert!((1..100).contains(&refused), "{refused} writes were refused");
            cluster.kill(0).await;
            cluster.recover().await;
        }
        Ok(())
    });
}

#[test]
#[should_panic(expected = "max_memroy = 1: simulated nodes have no such setting")]
fn an_unknown_setting_is_refused() {
    Simulation::with_nodes(1).setting("max_memroy", 1).run(async |_| Ok(()));
}

#[test]
#[should_panic(expected = "write_consistency = TWO: it needs 2 owners")]
fn a_wrong_value_of_a_setting_is_refused() {
    Simulation::with_nodes(1).setting("write_consistency", "TWO").run(async |_| Ok(()));
}

#[test]
#[should_panic(expected = r#"tokio = { package = "madsim-tokio""#)]
fn code_on_the_real_tokio_is_told_what_to_do() {
    Simulation::with_nodes(1).run(async |cluster| {
        cluster.host("driver").spawn(async |_| tokio_real::time::sleep(SECOND).await).await;
        Ok(())
    });
}
