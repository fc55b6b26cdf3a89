//! With `redeliver_pops`, a job reaches its worker or returns to its list.

use futures::future::join;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_proto::types::Output;
use shoal_sim::{SimRedis, Simulation};
use std::time::Duration;
use tokio::time::sleep;

const MS: Duration = Duration::from_millis(1);

/// Some pauses are long enough to close the connection, and too short for the keeper to take the node for dead. The job
/// must then reach its client, or stay in the list.
#[test]
fn a_job_returns_if_its_node_pauses_during_the_pop() {
    Simulation::with_nodes(4).run(async |cluster| {
        let (redis, mut rng) = (SimRedis::new(cluster.clone()), StdRng::seed_from_u64(cluster.seed()));
        let node = rng.random_range(0..4);
        let ask = async |line: &str| redis.pipeline(node, &[line.into()], 10_000 * MS).await.remove(0);
        cluster.client().await.set_setting("redeliver_pops", Some("true")).await?;
        sleep(3_000 * MS).await;
        ask("RPUSH jobs job").await?;

        let pause = async {
            sleep(rng.random_range(0..25) * MS).await;
            cluster.pause(node).await;
            sleep(rng.random_range(1_400..2_600) * MS).await;
            cluster.recover().await;
        };
        let (popped, ()) = join(ask("BLPOP jobs 0"), pause).await;
        if popped.is_err() {
            sleep(6_000 * MS).await;
            assert_eq!(ask("CL QUORUM LLEN jobs").await?, Output::Integer(1), "the job is lost or doubled");
        }
        Ok(())
    });
}
