//! The deliberate bugs that the simulation must catch.

use super::{Seed, Simulation, batch::in_parallel, process::broken_promise};
use crate::{
    features::{Features, Workload},
    options::{Cut, Options, Profile},
    plan::{Episode, Load, Part, Plan, Trait},
    scripts::{self, Script},
};
use std::{
    collections::BTreeMap,
    iter,
    ops::RangeInclusive,
    process::Command,
    sync::{Arc, Mutex, OnceLock, PoisonError},
};

/// A deliberate bug.
#[derive(Debug, Clone, Copy)]
pub struct Mutant {
    /// What the product knows it by.
    pub name: &'static str,
    /// The seed of its script, or of the drawn run of the profile `ci` that caught it last. That is tried first: most changes
    /// leave it at that.
    pub seed: u64,
}

impl Mutant {
    /// The script that provokes it, unless a drawn run is to catch it.
    #[must_use]
    pub fn script(&self) -> Option<&'static Script> {
        scripts::that_catches(self.name)
    }
}

/// Those of 0.1.2, by the rule that each breaks. Programs rely on the length of this array: see [`all_mutants`].
pub const MUTANTS: [Mutant; 131] = [
    // A quorum is more than half of the owners, asked under the same generations.
    mutant("write_to_one"),
    mutant("read_from_one"),
    mutant("agree_unseen"),
    mutant("refusal_is_a_miss"),
    mutant("count_hints"),
    mutant("acknowledge_at_timeout"),
    mutant("ignore_stamp_generations"),
    mutant("fence_without_generations"),
    // A read at QUORUM writes what it returns to owners that lack it before it answers.
    mutant("skip_write_back"),
    mutant("skip_marker_write_back"),
    mutant("forget_expired_marker"),
    // Retries, hints and repairs are the same write.
    mutant("retry_new_tag"),
    mutant("hint_new_tag"),
    mutant("repair_extends_expiry"),
    // A node without its memory says so, and votes once it is refilled.
    mutant("keep_generation"),
    mutant("vote_when_empty"),
    mutant("rebuild_from_one"),
    mutant("keep_what_others_forgot"),
    mutant("resume_again"),
    // Further sources add all that the first one lacks.
    mutant("copy_only_the_first"),
    mutant("copy_skips_expired"),
    on_full_nodes("copy_trusts_gaps", 47),
    // A node that returns shows no old value at ONE.
    mutant("serve_while_behind"),
    mutant("ready_before_caught_up"),
    // Deletions, expiries and flushes hide exactly what is older.
    mutant("delete_without_marker"),
    mutant("serve_expired"),
    mutant("expired_is_absent"),
    mutant("marker_beats_touch"),
    mutant("ignore_flush"),
    mutant("flush_by_own_clock"),
    mutant("flush_unadopted"),
    // Majorities choose records, and old and new owners share writes.
    mutant("choose_alone"),
    mutant("vote_before_saved"),
    mutant("outlive_recovery"),
    mutant("one_quorum_while_owners_change"),
    mutant("read_owners_that_hold_nothing"),
    // Tags and expiry go by the cluster's time.
    mutant("untrusted_tags"),
    mutant("untrusted_ballots"),
    mutant("time_by_wall_clock"),
    // Levels, sessions, errors and deadlines hold.
    mutant("one_phase_linearizable"),
    mutant("ignore_session"),
    mutant("forget_doubt"),
    mutant("wait_past_deadline"),
    // Copies answer only at ONE, and end in time.
    mutant("copy_at_quorum"),
    mutant("copy_renews_itself"),
    mutant("copy_outlives_all"),
    mutant("ages_add_up"),
    mutant("keep_overtaken_result"),
    mutant("keep_in_silence"),
    mutant("keep_after_break"),
    // Values arrive whole, hints are bounded, tasks end, owners come to agree.
    mutant("cut_values"),
    mutant("unbounded_hints"),
    mutant("leak_a_task"),
    mutant("no_rounds"),
    // One caller loads, and its value loses to every change since the grant.
    mutant("lease_everyone"),
    mutant("unbounded_loads"),
    mutant("tag_after_load"),
    mutant("renew_broken_lease"),
    mutant("deaf_to_deletions"),
    // Both phases of a round need a quorum, and owners keep their promises.
    mutant("edit_own_copy"),
    mutant("decide_alone"),
    mutant("break_promises"),
    // An answer rests only on what every later round finds.
    mutant("build_on_minority"),
    mutant("read_undecided_edit"),
    mutant("trust_undecided_edit"),
    mutant("trust_copied_edit"),
    mutant("hint_undecided_edits"),
    mutant("forget_expired_edit"),
    // An edit ranks above all that is gone, and below every write that it has not seen.
    mutant("edit_with_new_tag"),
    mutant("edit_under_flush"),
    mutant("edit_under_floor"),
    // A repeated operation takes effect once.
    mutant("keep_no_receipts"),
    mutant("carry_no_receipts"),
    mutant("repeat_without_edit"),
    mutant("overlook_rival_round"),
    mutant("inherit_no_promises"),
    // A patch applies only to the version that it was made from.
    mutant("patch_any_base"),
    // A transfer brings all that its base lacks of the very version that a message refers to.
    mutant("transfer_from_wrong_base"),
    mutant("transfer_one_chunk"),
    mutant("transfer_newest_version"),
    // A witness accepts a guess before its leader, and only if it has nothing else to tell. A guess may stand at its witness alone.
    mutant("witness_any_version"),
    mutant("witness_any_operation"),
    mutant("accept_own_guess_first"),
    mutant("trust_guessed_receipt"),
    mutant("forget_abandoned_guess"),
    // Vnodes share a round only while they get the same answers.
    mutant("share_another_vnodes_answer"),
    // An operation on several keys takes effect whole or not at all.
    mutant("store_undecided_transaction"),
    mutant("commit_before_decided"),
    mutant("trust_one_commit"),
    mutant("overlook_staged"),
    mutant("witness_any_transaction"),
    mutant("finish_overtaken_transaction"),
    mutant("finish_under_old_ballot"),
    mutant("finish_under_floor"),
    mutant("inherit_no_transaction"),
    mutant("stage_without_tombstones"),
    // With `redeliver_pops`, a job returns unless its client has it.
    mutant("pop_without_keeper"),
    mutant("keep_doubtful_pop"),
    mutant("undo_delivered_pop"),
    // A message arrives at most once, and a push wakes the clients of every node.
    Mutant { name: "deliver_repeated_batch", seed: Workload::Queues.run(3) },
    Mutant { name: "wake_only_own_clients", seed: Workload::Queues.run(1) },
    // No region goes back behind what it has shown.
    mutant("late_copy_revives"),
    mutant("unguarded_comparison"),
    mutant("edit_above_unreceived"),
    // A read makes no version.
    mutant("repeated_read_edits"),
    mutant("expiry_makes_an_edit"),
    // Every change reaches every region, once and unchanged.
    mutant("release_tombstones_early"),
    mutant("release_eviction_records_early"),
    mutant("receive_without_fetching"),
    mutant("ignore_gap"),
    mutant("flush_one_region"),
    mutant("each_quorum_at_home"),
    mutant("forward_copies"),
    mutant("copy_with_new_tag"),
    // Each region keeps to its own memory.
    mutant("export_evictions"),
    mutant("keep_tombstones_for_ever"),
    // Flash supplies only the bytes of the version that memory holds, and what it loses is an eviction.
    mutant("flash_trusts_any_record"),
    mutant("load_by_key"),
    mutant("flash_drops_without_record"),
    // A value on flash counts as held: by reads, rounds, rebuilds and snapshots.
    mutant("answer_without_flash"),
    mutant("snapshot_without_stubs"),
    // What the policy spares outlasts snapshots, rebuilds and fewer copies.
    on_full_nodes("snapshot_gives_up_when_full", 6),
    on_full_nodes("rebuild_ignores_full", 9),
    on_full_nodes("resize_skips_catch_up", 9),
    // Nothing returns, whatever is evicted and whoever is away.
    on_full_nodes("missing_key_leaves_no_tombstone", 1),
    on_full_nodes("left_behind_without_agreement", 336),
    on_full_nodes("unsettled_tombstones_dropped", 6),
    // A cluster that heals by itself keeps its copies, and has one quorum for each key.
    in_a_fleet("automation_lowers_copies", 29),
    in_a_fleet("cut_off_moves_living_copies", 22),
    in_a_fleet("minority_outlives_its_lease", 9),
    in_a_fleet("cut_off_under_lease", 9),
];

/// Those that were added since.
const LATER: &[Mutant] = &[
    // A popular key has a second copy, which never brings an old value back.
    mutant("keep_hits_to_itself"),
    mutant("refetch_any_value"),
    // Only a person gives up acknowledged data.
    under_churn("cut_off_unasked", 27),
    // Every change ends, and the record follows the settings of the nodes.
    under_churn("await_dead_old_owners", 7),
    under_churn("join_only_once", 57),
    under_churn("replace_at_every_start", 142),
    under_churn("late_founder_keeps_no_zone", 5),
    under_churn("fetch_only_from_members", 17),
    // A newcomer ends no living node, and brings nothing back.
    under_churn("newcomer_wins", 14),
    under_churn("trust_old_snapshot", 21),
    under_churn("hear_other_clusters", 1),
    // A check tells what a request would meet.
    under_churn("count_undialled_owners", 41),
    under_churn("check_one_owner_set", 37),
    // A connection sees its own atomic operations.
    Mutant { name: "read_any_owner_after_edit", seed: Workload::Atomic.run(1) },
    // A node that was frozen or cut off finishes what has begun, and starts nothing that its clients have given up.
    under_churn("thaw_drops_connections", 5),
    under_churn("overlook_cut", 6),
    // The absence of some copies is not the absence of a key.
    on_full_nodes("list_by_volatile_flag", 38),
    on_full_nodes("list_without_doubt", 17),
    on_full_nodes("expire_trusts_a_miss", 1),
    on_full_nodes("forget_without_doubt", 154),
    on_full_nodes("create_over_sole_copy", 8),
    Mutant { name: "track_in_empty_store", seed: Workload::Mixed.run(5) },
];

/// Whether a drawn run has what a mutant needs in order to show. The search for a seed skips the others, so it stays short when a
/// change to the node has shifted what each seed does.
fn may_catch(plan: &Plan, mutant: &str) -> bool {
    use Episode::*;
    let (has, heals) = (|episode| plan.has_part(Part::Episode(episode)), plan.has_trait(Trait::SelfHealing));
    match mutant {
        "copy_trusts_gaps" => has(UnevenMemory),
        "snapshot_gives_up_when_full" | "rebuild_ignores_full" => has(RestartWhenFull) && plan.spares(false),
        "resize_skips_catch_up" => has(ChangeOfCopies),
        "left_behind_without_agreement" => has(OutagesInTurn) && plan.options.forget_after.as_secs() < 10,
        "unsettled_tombstones_dropped" => has(Outage) && plan.spares(false),
        "missing_key_leaves_no_tombstone" | "create_over_sole_copy" | "expire_trusts_a_miss" => {
            has(SoleCopies)
        }
        "list_by_volatile_flag" | "list_without_doubt" => {
            has(SoleCopies) && plan.options.old_nodes.is_empty()
        }
        "forget_without_doubt" => has(Forgetting) && plan.options.old_nodes.is_empty(),
        "automation_lowers_copies" => has(Deaths) && plan.options.nodes == 3,
        "cut_off_moves_living_copies" => has(DeadPair) || has(SplitPair),
        "minority_outlives_its_lease" | "cut_off_under_lease" => has(SplitPair),
        "cut_off_unasked" => has(Split) && heals && !plan.shape.accept_loss && plan.options.nodes >= 5,
        "join_only_once" => has(Split) && plan.shape.founders_join && heals,
        "await_dead_old_owners" | "check_one_owner_set" => has(Change) && plan.options.nodes >= 5,
        "replace_at_every_start" => has(Deaths),
        "late_founder_keeps_no_zone" | "fetch_only_from_members" => plan.shape.late > 0,
        "newcomer_wins" => has(Clones),
        "trust_old_snapshot" => has(Rollback),
        "hear_other_clusters" => has(Neighbours),
        "count_undialled_owners" => has(Undialable),
        "thaw_drops_connections" => has(Standstill),
        "overlook_cut" => has(Blackout),
        "track_in_empty_store" => plan.has(Load::Tracking) && plan.has_trait(Trait::Room),
        _ => true,
    }
}

/// Within how many seeds each must be caught that gets away with its script.
const SEEDS: u64 = 200;

/// A script that races with background work provokes its mutant only with some seeds, so it gets so many.
const SCRIPT_SEEDS: u64 = 16;

/// A mutant that a script provokes.
const fn mutant(name: &'static str) -> Mutant {
    Mutant { name, seed: 1 }
}

/// A mutant that drawn runs of [full nodes](crate::full) catch, most likely that of `seed`.
const fn on_full_nodes(name: &'static str, seed: u64) -> Mutant {
    Mutant { name, seed: Workload::Full.run(seed) }
}

/// The same for a fleet.
const fn in_a_fleet(name: &'static str, seed: u64) -> Mutant {
    Mutant { name, seed: Workload::Fleet.run(seed) }
}

/// A mutant that drawn runs of [churn](crate::churn) catch, most likely that of `seed`.
const fn under_churn(name: &'static str, seed: u64) -> Mutant {
    Mutant { name, seed: Workload::Churn.run(seed) }
}

/// Every deliberate bug.
pub fn all_mutants() -> impl Iterator<Item = Mutant> {
    MUTANTS.into_iter().chain(LATER.iter().copied())
}

/// What those of [`MUTANTS`] are called.
#[must_use]
pub fn mutant_names() -> [&'static str; MUTANTS.len()] {
    MUTANTS.map(|mutant| mutant.name)
}

/// How a mutant was caught.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Catch {
    /// The promise that was broken.
    pub by: String,
    /// The seed of the run.
    pub seed: u64,
}

/// Tries each mutant with its script, or with the seed that caught it last, `jobs` at a time, and those that get away with drawn
/// runs. Returns how each was caught, if it was; calls `progress` after every run with a mutant, with how that one caught it.
pub fn catch_all(
    simulation: &Simulation,
    profile: Profile,
    mutants: &[Mutant],
    jobs: usize,
    progress: impl Fn(&Mutant, Option<&Catch>) + Sync,
) -> Vec<Option<Catch>> {
    let (scripted, drawn) = (Sound::default(), Sound::default());
    let attempt = |mutant: &Mutant, seed: u64| {
        let command = |mutant: Option<&str>| {
            let mutant = mutant.map(str::to_owned);
            Seed { seed, profile, mutant, cut: Cut::default() }.command(simulation)
        };
        let caught = catch(mutant, command, || drawn.is(seed, || command(None)));
        let caught = caught.map(|by| Catch { by, seed });
        progress(mutant, caught.as_ref());
        caught
    };
    let begin = |mutant: &Mutant| {
        let Some(script) = mutant.script() else { return attempt(mutant, mutant.seed) };
        let caught = (mutant.seed..mutant.seed + SCRIPT_SEEDS).find_map(|seed| {
            let command = |name: Option<&str>| simulation.script(script, seed, name);
            let caught = catch(mutant, command, || scripted.is((script.name, seed), || command(None)));
            caught.map(|by| Catch { by, seed })
        });
        progress(mutant, caught.as_ref());
        caught
    };
    let search = |mutant: &Mutant| {
        let base = Features::of(mutant.seed).0.workload.run(0);
        let is_apt = |seed: &u64| may_catch(&Plan::of(Options::draw(*seed, profile)), mutant.name);
        let seeds = (base + 1..base + 100 * SEEDS).filter(is_apt).take(SEEDS as usize);
        let seeds = Vec::from_iter(seeds.filter(|seed| *seed != mutant.seed));
        let mut chunks = seeds.chunks(jobs.max(1));
        chunks.find_map(|chunk| {
            in_parallel(jobs, chunk, |seed| attempt(mutant, *seed)).into_iter().flatten().next()
        })
    };
    let caught = in_parallel(jobs, mutants, begin);
    mutants.iter().zip(caught).map(|(mutant, caught)| caught.or_else(|| search(mutant))).collect()
}

/// The promise that a run breaks, or that of reporting, if it is fine without the deliberate bug.
fn catch(
    mutant: &Mutant,
    command: impl Fn(Option<&str>) -> Command,
    is_sound: impl FnOnce() -> bool,
) -> Option<String> {
    broken_promise(command(Some(mutant.name))).filter(|_| is_sound())
}

/// Which runs break no promise without a deliberate bug. One run catches several bugs, and is made without them once.
struct Sound<T>(Mutex<BTreeMap<T, Arc<OnceLock<bool>>>>);

impl<T> Default for Sound<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Ord> Sound<T> {
    fn is(&self, run: T, command: impl FnOnce() -> Command) -> bool {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(run).or_default().clone();
        *known.get_or_init(|| broken_promise(command()).is_none())
    }
}

/// What came of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trial {
    /// Its name.
    pub script: &'static str,
    /// The deliberate bug that was switched on.
    pub mutant: Option<&'static str>,
    /// The seed of the run.
    pub seed: u64,
    /// The promise that was broken.
    pub broken: Option<String>,
}

impl Trial {
    /// Whether a promise was broken if there was a reason to.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.broken.is_some() == self.mutant.is_some()
    }
}

/// Runs scripts with each of `seeds`, without any deliberate bug and with each that they are to catch. Calls `progress` after
/// every run.
pub fn try_scripts(
    simulation: &Simulation,
    scripts: &[&'static Script],
    seeds: RangeInclusive<u64>,
    jobs: usize,
    progress: impl Fn(&Trial) + Sync,
) -> Vec<Trial> {
    let runs = scripts.iter().copied().flat_map(|script| {
        let mutants = iter::once(None).chain(script.catches.iter().copied().map(Some));
        let seeds = seeds.clone();
        mutants.flat_map(move |mutant| seeds.clone().map(move |seed| (script, mutant, seed)))
    });
    in_parallel(jobs, &runs.collect::<Vec<_>>(), |(script, mutant, seed)| {
        let broken = broken_promise(simulation.script(script, *seed, *mutant));
        let trial = Trial { script: script.name, mutant: *mutant, seed: *seed, broken };
        progress(&trial);
        trial
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering};

    #[test]
    fn every_mutant_has_one_script_or_a_seed_of_a_workload() {
        let mut caught: Vec<&str> = scripts::all().flat_map(|script| script.catches).copied().collect();
        caught.extend(
            all_mutants().filter(|it| !Features::of(it.seed).0.workload.is_plain()).map(|it| it.name),
        );
        let mut names = Vec::from_iter(all_mutants().map(|it| it.name));
        caught.sort_unstable();
        names.sort_unstable();
        assert_eq!(caught, names);
    }

    #[test]
    fn a_seed_that_fails_without_the_deliberate_bug_catches_nothing() {
        let (simulation, runs) = (Simulation { program: "/bin/false".into() }, AtomicU64::new(0));
        let count = |_: &Mutant, _: Option<&Catch>| {
            runs.fetch_add(1, Ordering::Relaxed);
        };
        assert_eq!(catch_all(&simulation, Profile::Ci, &MUTANTS[..2], 2, count), [None, None]);
        assert_eq!(runs.into_inner(), 2 * SEEDS, "and all others are tried, each once");
    }
}
