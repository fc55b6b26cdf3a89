//! Whole clusters under faults, as every change is checked: three to seven nodes, about a thousand operations each.
#![cfg(not(madsim))]

use shoal_sim::{
    features::Workload::{
        self, Atomic, Churn, Fleet, Full, Hot, Mixed, Plain, Queues, Regions, Room, Transfers,
    },
    options::Profile,
    runner::{Batch, Plan, Simulation, build, cargo, try_scripts},
    scripts,
};
use std::{env, fs, ops::Range};

/// How many seeds are run unless `SHOAL_SIM_SEEDS` says otherwise.
const SEEDS: u64 = 32;
/// Seeds that met the rarer situations amid drawn faults when they were last looked for, by `cargo sim run --seeds 1..500`.
const RARE: &[u64] = &[48, 64, 68, 78, Full.run(25), Queues.run(35)];
/// Seeds in which messages waited for a link that had closed, or behind a batch that a silent stream had swallowed.
const HELD_UP: [u64; 3] = [Queues.run(9), Queues.run(10), Queues.run(13)];
/// Seeds in which a read gave up a paused home without a hedge, while another owner held the key.
const UNHEDGED: [u64; 2] = [Room.run(104), Room.run(179)];
/// A seed in which a read repair failed as a change of members began, and the read missed a key that one owner held.
const UNREPAIRED: u64 = Room.run(217);
/// Runs with atomic operations, which are a quarter as long.
const ATOMIC_SEEDS: u64 = 16;
/// Runs with hot keys and near caches.
const HOT_RUNS: u64 = 4;
/// Runs with flash, one on each kind of disk, in the plain and in the atomic workload.
const FLASH_RUNS: u64 = 5;
/// Runs of full nodes.
const FULL_RUNS: u64 = 24;
/// Runs of a cache that has room again.
const ROOM_RUNS: u64 = 48;
/// Runs of a fleet, after the large one.
const FLEET_RUNS: u64 = 6;
const CHURN_RUNS: u64 = 20;
const QUEUE_RUNS: u64 = 6;
const MIXED_RUNS: u64 = 24;
/// The situations that few seeds meet, each with a script that meets it whatever its seed. Any change to the node shifts what a
/// drawn seed meets.
const SCRIPTED: &[(&str, &str)] = &[
    ("change of expiry beside a first edit", "expiry-beside-the-first-edit"),
    ("change of members given up", "newcomer-that-is-silent"),
    ("dead members cut off", "two-of-five-split-off"),
    ("write repeated above an earlier one", "deletion-by-a-slow-clock"),
    ("edit in place", "down-to-one-copy"),
    ("expiry hid older data", "expiry-that-one-missed"),
    ("flash read failed", "write-lost-on-flash"),
    ("flash reused a segment", "write-lost-on-flash"),
    ("flash write failed", "flash-without-space"),
    ("job redelivered", "death-after-a-pop"),
    ("late fill evicted", "cache-aside-on-a-home"),
    ("owners had seen the same versions", "cache-aside-on-a-home"),
    ("lease of a minority lapsed", "two-of-five-split-off"),
    ("older copy mended in the background", "sampled-read-of-a-missed-write"),
    ("owner caught up for fewer copies", "down-to-one-copy"),
    ("rebuild had no room", "restart-with-too-little-memory"),
    ("subscriber connected again", "death-after-a-pop"),
    ("transfer met a lengthy one", "repeated-edit-of-a-missed-hash"),
    ("value returned from flash", "reads-from-flash"),
];
const SEEDS_WANTED: &str = "SHOAL_SIM_SEEDS";
const OPERATIONS: u64 = 900;
const FAULTS: usize = 4;
/// Names the file in which whoever runs the tests wants to read what the simulation did: cargo hides what a test that
/// passes prints.
const SUMMARY: &str = "SHOAL_SIM_SUMMARY";

#[test]
#[ignore = "needs minutes to build the simulator"]
fn clusters_keep_their_promises_under_faults() {
    let simulation = build().unwrap();
    let wanted = env::var(SEEDS_WANTED).ok().map(|wanted| wanted.parse().expect(SEEDS_WANTED));
    let seeds = wanted.unwrap_or(SEEDS);
    let plan = Plan { seeds: 1..=seeds, profile: Profile::Ci, mutant: None, jobs: 2 };
    let mut batch = plan.run(&simulation, || {});
    for (workload, seeds) in [
        (Atomic, 0..ATOMIC_SEEDS),
        (Transfers, 0..ATOMIC_SEEDS),
        (Hot, 0..HOT_RUNS),
        (Queues, 1..1 + QUEUE_RUNS),
        (Full, 0..FULL_RUNS),
        (Room, 1..1 + ROOM_RUNS),
        (Fleet, 1..1 + FLEET_RUNS),
        (Churn, 1..1 + CHURN_RUNS),
        (Mixed, 1..1 + MIXED_RUNS),
    ] {
        batch.merge(plan.run_these(runs(workload, seeds), &simulation, || {}));
    }
    // Seven apart, they differ in policy and compression too.
    let with_flash =
        (0..FLASH_RUNS).flat_map(|run| [Plain, Atomic].map(|it| it.with_flash(true).run(7 * run).unwrap()));
    batch.merge(plan.run_these(with_flash, &simulation, || {}));
    if wanted.is_none() {
        let pinned = RARE.iter().copied().chain(HELD_UP).chain(UNHEDGED).chain([UNREPAIRED]);
        batch.merge(plan.run_these(pinned, &simulation, || {}));
    }
    println!("{batch}");
    tell(&batch);
    assert!(batch.is_good());
    assert!(batch.reports.len() as u64 >= seeds, "only {} seeds ran", batch.reports.len());
    assert!(batch.repeated >= 2, "nothing shows that runs repeat");
    if wanted.is_none() {
        assert_every_situation_is_met(&simulation, &batch);
    }
    assert!(batch.totals().superseded.part > 0, "no writer was told of a larger version");
    for report in batch
        .reports
        .iter()
        .filter(|it| ![Full, Room, Fleet, Churn, Queues, Mixed].contains(&it.options.workload()))
    {
        let (seed, operations) = (report.options.seed, report.operations);
        assert!((3..=7).contains(&report.options.nodes), "seed {seed}");
        assert!(report.options.faults.len() >= FAULTS, "seed {seed}");
        let least = if [Plain, Hot].contains(&report.options.workload()) && report.options.flash().is_none() {
            OPERATIONS
        } else {
            OPERATIONS / 4
        };
        assert!(operations >= least, "seed {seed} made only {operations} operations");
    }
}

#[test]
#[ignore = "needs minutes to build the simulator"]
fn no_load_brings_back_a_changed_row_under_faults() {
    let script = scripts::find("loads-under-faults").unwrap();
    for trial in try_scripts(&build().unwrap(), &[script], 1..=3, 2, |_| ()) {
        assert!(trial.is_good(), "{trial:?}");
    }
}

#[test]
#[ignore = "needs minutes to build the simulator"]
fn regions_keep_their_promises_under_faults() {
    let plan = Plan { seeds: Regions.run(0)..=Regions.run(7), profile: Profile::Ci, mutant: None, jobs: 2 };
    let batch = plan.run(&build().unwrap(), || {});
    assert!(batch.is_good(), "{batch}");
}

#[test]
#[ignore = "needs minutes to build the simulator"]
fn gossip_finds_all_nodes_and_notices_deaths_and_partitions() {
    let simulation = build().unwrap();
    for scenario in ["faults", "loss", "network", "machine"] {
        simulation.gossip(scenario, 7).unwrap();
    }
    let [once, again, other] = [7, 7, 8].map(|seed| simulation.gossip("faults", seed).unwrap());
    assert_eq!(once, again, "one seed gave two logs");
    assert_ne!(once, other);
}

#[test]
#[ignore = "needs minutes to build the simulator"]
fn gossip_passes_rolling_restarts_and_a_crash_loop_without_ip_fragments() {
    let simulation = build().unwrap();
    simulation.gossip("restarts", 7).unwrap();
    let mut broken = simulation.gossip_command(["restarts", "7"].map(String::from));
    let log = broken.env("SHOAL_MUTANT", "gossip_in_one_datagram").output().unwrap().stderr;
    assert!(String::from_utf8_lossy(&log).contains(" down at "), "large datagrams have passed");
}

/// With the example, whose own `cargo test` runs 200 seeds.
#[test]
#[ignore = "needs minutes to build the simulator"]
fn tests_of_other_peoples_code_run_on_a_simulated_cluster() {
    // A stale price is rare, and its test ends at the first.
    for (filter, seeds) in [("--skip=prices_at_one", "1..3"), ("prices_at_one", "1..200")] {
        let (mut cargo, _) = cargo("test").unwrap();
        // The tests of shrinking turn it on again.
        cargo.env("SHOAL_SHRINK", "0");
        let output =
            cargo.args(["--test", "application", "--", filter]).env("SHOAL_SEEDS", seeds).output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && said.contains("test shop::tests::prices_at"), "{said}");
    }
}

#[test]
#[ignore = "needs minutes to build the simulator"]
fn the_judges_of_stalls_and_of_edits_at_one_catch_their_deliberate_bugs() {
    for (mutant, test, complaint) in [
        ("wait_for_late_owners", "the_clients_of_a_node_without_a_copy", "has risen"),
        ("wait_for_late_owners", "the_first_edit_of_a_stall", "has waited"),
        ("wait_for_late_owners", "deletions_and_changes_of_expiry", "has waited"),
        ("call_late_owners", "the_rust_client_does_not_wait", "has risen"),
        ("read_any_owner_after_write", "the_rust_client_waits_a_moment", "has missed its write"),
        ("hedge_arriving_values", "a_large_read_travels", "panic: sim/tests/application/thin_links.rs"),
        ("hedge_arriving_answers", "a_large_reply", "panic: sim/tests/application/thin_links.rs"),
        ("time_out_moving_copies", "large_writes_travel", "bytes have travelled"),
        ("discount_broken_link", "one_broken_link", "called an outage"),
        ("small_handshake", "loses_large_packets", "would end the quorum"),
        ("write_past_leader", "without_a_fault_every_answer", "is not exact"),
        ("skip_leader_when_stale", "an_edit_builds_on_the_write", "has missed a write"),
        ("read_lagging_copy", "without_a_fault_every_answer", "missed its own edit"),
        // The seed decides whether an edit is lost first, or runs twice.
        ("lead_without_handover", "two_leaders_that_both", "an edit "),
        ("lead_without_comparing", "a_killed_leader_loses", "an edit is lost"),
        ("outlive_leader_lease", "a_leader_that_is_cut_off", "without its lease"),
        ("lock_in_place", "a_leader_that_is_cut_off", "granted a lock"),
        ("repeat_lost_edit", "under_any_faults_no_edit", "run twice"),
        ("empty_patch", "patches_give_all_owners", "keep different values"),
        ("keep_deposed_edits", "a_deposed_leader", "panic: sim/tests/application/weak_levels.rs"),
        ("store_deposed_edits", "a_deposed_leader", "panic: sim/tests/application/weak_levels.rs"),
        ("level_of_first_command", "a_leader_alone", "below its level"),
        ("level_of_first_key", "a_leader_alone", "below its level"),
        ("level_of_declared_keys", "a_leader_alone", "below its level"),
        ("overlook_other_users", "the_write_of_another_user", "has missed a write"),
        ("lease_when_full", "does_not_outrun_full_owners", "have not stopped the leader"),
        ("wait_without_leader", "wait_vouches_only", "vouches for a lost edit"),
        ("run_abandoned_requests", "a_frozen_node_does_not_run", "abandoned request has run"),
        // The owners disagree, or repair spreads the wrong list. The seed decides which judge objects.
        ("patch_any_base", "under_any_faults_no_edit", "panic: sim/tests/application/edits_at_one.rs"),
    ] {
        let (mut cargo, _) = cargo("test").unwrap();
        cargo
            .args(["--test", "application", "--", test])
            .env("SHOAL_MUTANT", mutant)
            .env("SHOAL_SHRINK", "0")
            .env("SHOAL_SEEDS", "1..200");
        let output = cargo.output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(complaint), "{mutant} has passed: {said}");
    }
}

/// Runs the scripts of [`SCRIPTED`], and demands that the seeds of `batch` have met all other situations.
fn assert_every_situation_is_met(simulation: &Simulation, batch: &Batch) {
    let mut unmet = batch.never_met();
    for &(situation, name) in SCRIPTED {
        let report = simulation.run_script(scripts::find(name).expect(name), 1).expect(name);
        assert!(report.violations.is_empty(), "the script {name} broke promises: {:?}", report.violations);
        assert!(
            report.situations.get(situation).is_some_and(|count| *count > 0),
            "the script {name} no longer meets '{situation}': adapt its steps in sim/src/scripts/"
        );
        unmet.retain(|other| other != situation);
    }
    assert!(
        unmet.is_empty(),
        "no seed has met {unmet:?}: write a script for each in sim/src/scripts/, and add it to SCRIPTED. \
         `cargo sim soak` names seeds that show how a situation comes about"
    );
}

fn runs(workload: Workload, seeds: Range<u64>) -> impl Iterator<Item = u64> {
    seeds.map(move |seed| workload.run(seed))
}

fn tell(batch: &Batch) {
    let Some(file) = env::var_os(SUMMARY) else { return };
    let summary = serde_json::json!({
        "seeds": batch.reports.len(),
        "operations": batch.reports.iter().map(|report| report.operations).sum::<u64>(),
        "repeated": batch.repeated,
        "failed": batch.failures.len() + batch.mismatches.len(),
    });
    fs::write(file, summary.to_string()).unwrap();
}
