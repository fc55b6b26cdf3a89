//! Tests of other people's code, as they write them. `simulation.rs` builds these for the simulator, and runs them.
#![cfg(madsim)]

#[path = "application/edits_at_one.rs"]
mod edits_at_one;
#[path = "application/failures.rs"]
mod failures;
#[path = "application/hosts.rs"]
mod hosts;
#[path = "application/latency.rs"]
mod latency;
#[path = "application/redelivery.rs"]
mod redelivery;
#[path = "application/round_trips.rs"]
mod round_trips;
#[expect(unreachable_pub, reason = "it is the root of a crate")]
#[path = "../examples/shop/src/lib.rs"]
mod shop;
#[path = "application/storefront.rs"]
mod storefront;
#[path = "application/thin_links.rs"]
mod thin_links;
#[path = "application/weak_levels.rs"]
mod weak_levels;

use shoal_client::{CallOptions, Consistency, Key, Value};
use shoal_sim::{Simulation, fault::FaultKind};
use std::time::Duration;

#[test]
fn writes_at_quorum_outlive_a_node() {
    Simulation::with_nodes(3).run(async |cluster| {
        let (client, options) =
            (cluster.client().await.with_consistency(Consistency::Quorum), CallOptions::default());
        for number in 0..50 {
            client.set(Key::new(format!("order:{number}"))?, Value::new("paid")?, None, &options).await?;
        }
        cluster.kill(0).await;
        for number in 0..50 {
            assert!(client.get(Key::new(format!("order:{number}"))?, &options).await?.value.is_some());
        }
        Ok(())
    });
}

#[test]
fn faults_by_hand_take_effect_and_end() {
    Simulation::with_nodes(4).run(async |cluster| {
        let (key, options) = (Key::new("k")?, CallOptions::default());
        let [one, other, third] = cluster.owners(&key)[..] else { panic!("a key has three owners") };
        let (near, far) = (cluster.client_of(one).await, cluster.client_of(other).await);
        let write = async |level, value: &'static str| {
            near.with_consistency(level)
                .set(key.clone(), Value::new(value).unwrap(), None, &options)
                .await
                .is_ok()
        };
        assert!(write(Consistency::All, "old").await);
        cluster.partition(&[other]).await;
        assert!(write(Consistency::Quorum, "new").await && !write(Consistency::All, "new").await);
        assert_eq!(far.get(key.clone(), &options).await?.value, Some(Value::new("old")?));
        cluster.pause(third).await;
        assert!(!write(Consistency::Quorum, "new").await);
        cluster.resume(third).await;
        cluster.skew(one, -60_000).await;
        cluster.stop(third).await;
        cluster.start(third).await;
        cluster.recover().await;
        let mut tries = 0..300;
        while far.get(key.clone(), &options).await.ok().and_then(|it| it.value) != Some(Value::new("new")?) {
            assert!(tries.next().is_some(), "the write does not arrive");
            cluster.sleep(Duration::from_millis(100)).await;
        }
        cluster.delay(900..=950).await;
        assert!(!write(Consistency::One, "late").await);
        Ok(())
    });
}

#[test]
fn a_gateway_joins_and_a_member_leaves_over_thin_links() {
    Simulation::with_nodes(3).gateways(1).bandwidth(10).run(async |cluster| {
        let (key, options) = (Key::new("k")?, CallOptions::default());
        let (client, began) =
            (cluster.client_of(3).await.with_consistency(Consistency::Quorum), tokio::time::Instant::now());
        client.set(key.clone(), Value::new(vec![0; 100_000])?, None, &options).await?;
        assert!(began.elapsed() > Duration::from_millis(150), "two copies have passed a thin link at once");
        assert!(!cluster.owners(&key).contains(&3));
        assert!(cluster.join(3).await && cluster.leave(0).await);
        assert!(cluster.owners(&key).contains(&3) && client.get(key, &options).await?.value.is_some());
        Ok(())
    });
}

#[test]
fn a_full_cache_evicts_keys_that_nobody_reads() {
    Simulation::with_nodes(3).full_cache().setting("eviction_policy", "lru").run(async |cluster| {
        let (client, options, mut missed) = (cluster.client().await, CallOptions::default(), 0);
        assert!(cluster.node(0).local().store.stats().evictions > 0);
        for number in 0..30 {
            client
                .set(Key::new(format!("cold:{number}"))?, Value::new(vec![0; 10_000])?, None, &options)
                .await?;
        }
        cluster.sleep(Duration::from_secs(60)).await;
        for number in 0..30 {
            missed +=
                usize::from(client.get(Key::new(format!("cold:{number}"))?, &options).await?.value.is_none());
        }
        assert!(missed > 0);
        Ok(())
    });
}

#[test]
fn the_judges_pass_drawn_faults() {
    Simulation::with_nodes(4).faults(FaultKind::ALL).judged().run(async |cluster| {
        cluster.client().await.increment(Key::new("visits")?, 1, None, &CallOptions::default()).await.ok();
        cluster.sleep(Duration::from_secs(10)).await;
        Ok(())
    });
}

#[test]
#[should_panic(expected = "availability")]
fn the_judges_object_to_a_cluster_without_a_majority() {
    Simulation::with_nodes(3).judged().run(async |cluster| {
        cluster.kill(0).await;
        cluster.kill(1).await;
        cluster.sleep(Duration::from_secs(30)).await;
        Ok(())
    });
}

#[test]
#[should_panic(expected = "the second has run")]
fn a_test_may_have_several_simulations() {
    Simulation::with_nodes(1).run(async |_| Ok(()));
    Simulation::with_nodes(1).run(async |_| Err("the second has run".into()));
}

#[test]
#[should_panic(expected = "time limit exceeded")]
fn a_test_that_hangs_fails() {
    Simulation::with_nodes(1).time_limit(Duration::from_secs(20)).run(async |_| std::future::pending().await);
}

/// What only a build for the simulator has of the last release's API. `node/tests/released/api/` pins the rest.
const _: () = {
    use shoal_sim::{
        Outcome, SimRedis, ending,
        evidence::Evidence,
        full,
        options::Options,
        queues, regions,
        report::Report,
        scenario::{self, Scenario},
        scripts::{Script, atomic, leases},
    };
    use std::{path::Path, process::ExitCode};

    let _: fn(&Scenario, fn()) -> Outcome = shoal_sim::run_scenario;
    let _: fn(&Scenario, Vec<atomic::Move>, fn()) -> Outcome = shoal_sim::run_atomic;
    let _: fn(&Scenario, Vec<leases::Move>, fn()) -> Outcome = shoal_sim::run_loaders;
    let _: fn(Options, fn()) -> Outcome = full::run;
    let _: fn(regions::Plan, Options, fn()) -> Outcome = regions::run;
    let _: fn(&Options, Option<&Path>, &str) -> ExitCode = queues::run;
    let _: fn(&Outcome, Option<&Path>, &str) -> ExitCode = ending::tell;
    let _: fn(fn(u64) -> Scenario) -> ExitCode = scenario::main;
    let _ = |script: Option<&Script>, options: Options, mutant: Option<String>, page: Option<&Path>| {
        let _: ExitCode = shoal_sim::run_and_tell(script, options, mutant, page, "", || ());
    };
    let _ = async |cluster: shoal_sim::SimCluster, lines: &[String]| {
        let _: Vec<Result<shoal_proto::types::Output, String>> =
            SimRedis::new(cluster).pipeline(0, lines, Duration::ZERO).await;
    };
    let _ = async |cluster: shoal_sim::SimCluster, wire: shoal_membership::hooks::Wire| {
        cluster.set_memory(0_usize, 0_u64);
        cluster.set_wire(0_usize, wire).await;
        let _: std::sync::Arc<shoal_node::RunningNode> = cluster.node(0_usize);
    };
    let _: fn(Report, Evidence) -> Outcome = |report, evidence| Outcome { report, evidence };
};
