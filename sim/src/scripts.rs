//! Runs that provoke deliberate bugs, each of which breaks a promise whatever the seed. Some bring about a rare situation instead.
//!
//! Three nodes own every key, and nothing happens by chance: no node keeps hints, clocks agree, and packets are quick.
//! A version stays on the owners that heard of it until a read or a round brings it to the others. Rounds leave out what
//! is younger than two seconds, and more where calls may take longer.
//!
//! `shoal-sim scripts --only NAME` runs one with several seeds, without bugs and with each that it is to catch.

pub mod atomic;
mod flash;
mod hot;
pub mod leases;
pub mod regions;
pub(crate) mod situations;
mod transfers;

use crate::{
    content::KeyId,
    fault::{Fault, FaultKind, How, Quirk, Step, Weather},
    history::Action,
    invariants::{Invariant, copies},
    options::{AMPLE_MEMORY, Access, Options, Profile},
    scenario::{Call, Scenario},
    skew::Skew,
};
use shoal_proto::types::Consistency;
use std::{collections::BTreeSet, time::Duration};

/// A run that provokes deliberate bugs.
#[derive(Debug, Clone, Copy)]
pub struct Script {
    /// What it is called.
    pub name: &'static str,
    /// The deliberate bugs that it catches.
    pub catches: &'static [&'static str],
    /// What is special about its cluster.
    cluster: fn(Options) -> Options,
    /// What happens.
    steps: fn() -> Vec<Vec<Step>>,
}

/// Those of plain calls, in the order of the rules that the bugs break.
pub const SCRIPTS: &[Script] = &[
    // A quorum is more than half of the owners, asked under the same generations.
    Script {
        name: "write-heard-by-one",
        catches: &["write_to_one", "acknowledge_at_timeout"],
        cluster: calm,
        steps: || vec![write(0), unheard_by(&[1, 2], write(0)), unheard_by(&[0], read(1))],
    },
    // Node 0 knows that it cannot reach node 2, and node 1 does not answer it.
    Script {
        name: "write-past-one-that-is-away",
        catches: &["count_hints"],
        cluster: calm,
        steps: || {
            let apart = [cut(0, 2), vec![Step::BreakStreams(0)], ms(200)].concat();
            vec![write(0), apart, unheard_by(&[1], write(0)), unheard_by(&[0], read(1)), mend(0, 2)]
        },
    },
    // As below, with requests of their own: a deletion behind a large write joins no batch.
    Script {
        name: "late-deletion-across-restart",
        catches: &["ignore_stamp_generations"],
        cluster: |options| Options { request_timeout: Duration::from_secs(5), ..with_a_gateway(options) },
        steps: || {
            let large = each_call(write(3), |client, via, call| Step::Call {
                client: client + 1,
                via,
                call: Call { bytes: 70_000, ..call },
            });
            let late =
                [cut(3, 1), cut(3, 2), begin(large), begin(delete(3)), ms(50), restart_empty(0), mend(3, 1)]
                    .concat();
            let read = [ms(1), unheard_by(&[1], read(0))].concat();
            vec![vec![Step::Leave(3)], write(0), late, answered(3), read, mend(3, 2), vec![Step::Join(3)]]
        },
    },
    // The write counts on node 0 before its restart and on node 1 after it, and then stands on node 1 alone.
    Script {
        name: "late-across-restart",
        catches: &["fence_without_generations"],
        cluster: |options| Options { request_timeout: Duration::from_secs(5), ..with_a_gateway(options) },
        steps: || {
            let late = [cut(3, 1), cut(3, 2), begin(write(3)), ms(50), restart_empty(0), mend(3, 1)].concat();
            vec![
                vec![Step::Leave(3)],
                late,
                answered(3),
                unheard_by(&[1], read(0)),
                mend(3, 2),
                vec![Step::Join(3)],
            ]
        },
    },
    // Node 3 has not heard of the restart when it reads.
    Script {
        name: "read-by-old-generations",
        catches: &["refusal_is_a_miss"],
        cluster: with_a_gateway,
        steps: || {
            vec![
                vec![Step::Leave(3)],
                write(0),
                told_nothing(&[3], [cut(1, 3), restart_empty(1), read(3), mend(1, 3)].concat()),
                vec![Step::Join(3)],
            ]
        },
    },
    // A read at QUORUM writes what it returns to owners that lack it before it answers.
    Script {
        name: "read-of-half-a-write",
        catches: &["read_from_one", "agree_unseen", "skip_write_back", "repair_extends_expiry", "cut_values"],
        cluster: calm,
        steps: || {
            vec![write(0), unheard_by(&[1, 2], write_for(0, 60_000)), read(0), unheard_by(&[0], read(1))]
        },
    },
    Script {
        name: "read-of-half-a-deletion",
        catches: &["skip_marker_write_back"],
        cluster: calm,
        steps: || vec![write(0), unheard_by(&[1, 2], delete(0)), read(0), unheard_by(&[0], read(1))],
    },
    // The value has expired by the clock of node 0, which reads first, and lives by those of the others.
    Script {
        name: "expired-by-one-clock",
        catches: &["forget_expired_marker"],
        cluster: calm,
        steps: || vec![leap(0), write_for(1, 1_000), ms(750), read(0), unheard_by(&[0], read(1))],
    },
    // Retries, hints and repairs are the same write.
    // No node answers in time, so the client turns to a second one. Each keeps what the client sent it.
    Script {
        name: "retry",
        catches: &["retry_new_tag", "wait_past_deadline"],
        cluster: |options| Options { access: Access::Routed, ..calm(options) },
        steps: || vec![write(0), unheard_by(&[0, 1, 2], write(0))],
    },
    Script {
        name: "hint",
        catches: &["hint_new_tag"],
        cluster: with_hints,
        steps: || vec![write(0), unheard_by(&[2], write(0)), ms(1_000)],
    },
    // A node without its memory says so, and votes once it is refilled.
    // Node 1 restarts empty, and reaches only node 2, which missed the write.
    Script {
        name: "restart-beside-one-that-missed-a-write",
        catches: &["keep_generation", "vote_when_empty", "rebuild_from_one", "resume_again"],
        cluster: |options| Options { request_timeout: Duration::from_secs(4), ..calm(options) },
        steps: || {
            // A rebuild waits twice for the silent node, and anti-entropy begins a second after the read.
            let restart = [vec![Step::Kill(1), Step::Start(1)], ms(4_600), read(1)].concat();
            vec![
                vec![Step::Stop(1), Step::Start(1), Step::AwaitReady(REBUILD)],
                unheard_by(&[2], write(0)),
                unheard_by(&[0], restart),
            ]
        },
    },
    // Further sources add all that the first one lacks. Either co-owner may be the first.
    Script {
        name: "first-source-missed-a-write",
        catches: &["copy_only_the_first"],
        cluster: |options| Options { request_timeout: Duration::from_secs(4), ..calm(options) },
        steps: || {
            let missed_by = |first, further| {
                [unheard_by(&[first], write(1)), restart_empty(1), unheard_by(&[further], read(1))].concat()
            };
            vec![missed_by(0, 2), missed_by(2, 0)]
        },
    },
    // The value is settled, and has expired only by the clock of node 0. Node 1 copies node 2 first, and its clock is between theirs.
    Script {
        name: "first-source-missed-an-expiry",
        catches: &["copy_skips_expired"],
        cluster: calm,
        steps: || {
            let found = [write_for(1, 5_000), ms(4_545), leap(0), unheard_by(&[2], read(0))].concat();
            vec![found, vec![Step::Kill(1), Step::Start(1)], ms(100), unheard_by(&[0], read(2))]
        },
    },
    // Owners forget the tombstone once they have agreed on it. Node 0 was no owner then.
    Script {
        name: "owner-again",
        catches: &["keep_what_others_forgot"],
        cluster: with_a_gateway,
        steps: || {
            vec![
                vec![Step::Leave(3)],
                write(0),
                vec![Step::Replace { node: 3, old: 0 }],
                delete(1),
                ms(5_000),
                vec![Step::Replace { node: 0, old: 3 }],
                read(0),
                vec![Step::Join(3)],
            ]
        },
    },
    // Deletions, expiries and flushes hide exactly what is older.
    Script {
        name: "deletion-that-one-missed",
        catches: &["delete_without_marker"],
        cluster: calm,
        steps: || vec![write(0), unheard_by(&[2], delete(0)), unheard_by(&[0], read(1))],
    },
    // A node reads that owns nothing: an owner looks at its own copy in a way that the bug leaves alone.
    Script {
        name: "expired",
        catches: &["serve_expired"],
        cluster: with_a_gateway,
        steps: || vec![vec![Step::Leave(3)], write_for(0, 300), ms(1_600), read(3), vec![Step::Join(3)]],
    },
    Script {
        name: "expiry-that-one-missed",
        catches: &["expired_is_absent"],
        cluster: calm,
        steps: || vec![write(0), unheard_by(&[2], write_for(0, 300)), ms(400), unheard_by(&[0], read(2))],
    },
    Script {
        name: "persisted-unheard-by-one",
        catches: &["marker_beats_touch"],
        cluster: calm,
        steps: || vec![write_for(0, 300), unheard_by(&[2], persist(0)), ms(350), unheard_by(&[0], read(2))],
    },
    // Node 2 has not seen the tag of the write, which is ahead of its clock.
    Script {
        name: "flush-by-a-slow-clock",
        catches: &["flush_by_own_clock"],
        cluster: calm,
        steps: || vec![leap(0), unheard_by(&[2], write(0)), flush(2), read(1)],
    },
    // Nodes 1 and 2 vote, and hear of the result later than the client.
    Script {
        name: "flush-adopted-late",
        catches: &["flush_unadopted"],
        cluster: |options| Options { request_timeout: Duration::from_secs(3), ..calm(options) },
        steps: || {
            let flushed = [slow(1, 100), slow(2, 100), flush(0), prompt(1), prompt(2)].concat();
            // A failure detector without a history would take the silence of gossip for a death.
            vec![write(0), ms(3_000), told_nothing(&[1, 2], [flushed, unheard_by(&[0], read(1))].concat())]
        },
    },
    // Majorities choose records, and old and new owners share writes.
    // Node 0 must not change the record while no other votes, nor keep its own when the others have changed it.
    Script {
        name: "two-flushes-apart",
        catches: &["choose_alone"],
        cluster: calm,
        steps: || {
            let alone = unheard_by(&[1, 2], [flush(0), at(Consistency::One, write(0))].concat());
            vec![write(0), told_nothing(&[1, 2], [alone, flush(1)].concat()), read(0)]
        },
    },
    // Node 1 dies before its disk has the flush, and is then filled by node 2, which has never heard of that.
    Script {
        name: "flush-lost-in-a-crash",
        catches: &["vote_before_saved"],
        cluster: |options| Options { rebuild_patience: Duration::from_secs(1), ..calm(options) },
        steps: || {
            let (quirk, how) = (Quirk::SlowDisk, How::Slow(REBUILD));
            let slow_disk = vec![Step::Misbehave { node: 1, quirk, how }];
            let flushed = [slow_disk, cut(0, 2), vec![Step::BreakStreams(0)], ms(300), flush(0)].concat();
            let crash = vec![Step::Kill(1), Step::Behave { node: 1, quirk }, Step::Start(1)];
            let apart = [flushed, cut(0, 1), crash, ms(6_000), read(2)].concat();
            vec![at(Consistency::All, write(0)), told_nothing(&[1, 2], apart), mend(0, 1), mend(0, 2)]
        },
    },
    // The majority was only cut off. It must not serve its own copies once it hears of the recovery.
    Script {
        name: "majority-that-returns-after-a-recovery",
        catches: &["outlive_recovery"],
        cluster: calm,
        steps: || {
            let apart = [cut(0, 1), cut(0, 2), vec![Step::Recover(0)], read(0), write(0)].concat();
            let back = [mend(0, 1), mend(0, 2), ms(8_000), read(1)].concat();
            vec![at(Consistency::All, write(0)), apart, back, vec![Step::Join(1), Step::Join(2)], read(2)]
        },
    },
    // Node 3 holds all there was before the write, and takes no part in it. Its co-owner 2 missed the write.
    Script {
        name: "write-while-owners-change",
        catches: &["one_quorum_while_owners_change"],
        cluster: |options| Options { request_timeout: Duration::from_secs(3), ..with_a_gateway(options) },
        steps: || {
            let begin = [vec![Step::BeginReplace { node: 3, old: 0 }], ms(1_500)].concat();
            vec![
                vec![Step::Leave(3)],
                write(0),
                unheard_by(&[3], [begin, unheard_by(&[2], write(0))].concat()),
                vec![Step::Replace { node: 3, old: 0 }],
                unheard_by(&[1], read(3)),
                vec![Step::Join(0)],
            ]
        },
    },
    Script {
        name: "owners-that-hold-nothing-yet",
        catches: &["read_owners_that_hold_nothing"],
        cluster: |options| Options {
            request_timeout: Duration::from_secs(3),
            rebuild_patience: Duration::from_secs(4),
            ..with_a_gateway(options)
        },
        steps: || {
            let replace = |node, old| [vec![Step::BeginReplace { node, old }], ms(1_000)].concat();
            vec![
                vec![Step::Leave(3)],
                unheard_by(&[2], write(0)),
                // The new owners do not get to who alone holds the write and is to leave.
                cut(1, 3),
                replace(3, 0),
                cut(1, 0),
                replace(0, 1),
                mend(1, 3),
                mend(1, 0),
                vec![Step::Join(0), Step::Join(1), Step::Join(3)],
                read(0),
            ]
        },
    },
    // Tags and expiry go by the cluster's time.
    // The others answer too late to tell node 0 the time, and soon enough to take its write.
    Script {
        name: "write-before-the-time-is-known",
        catches: &["untrusted_tags"],
        cluster: |options| Options { request_timeout: Duration::from_secs(3), ..calm(options) },
        steps: || {
            let restart = vec![Step::Kill(0), wall(0, 60_000), Step::Start(0)];
            let early = [begin(write(0)), ms(100), prompt(1), prompt(2), answered(0)].concat();
            vec![slow(1, 1_100), slow(2, 1_100), restart, ms(300), early, vec![wall(0, 0)]]
        },
    },
    Script {
        name: "wall-clock",
        catches: &["time_by_wall_clock"],
        cluster: calm,
        steps: || vec![vec![wall(0, 60_000)], write_for(0, 5_000), read(1), vec![wall(0, 0)]],
    },
    // Levels, sessions, errors and deadlines hold.
    // The first write has a tag ahead of the clock of node 1, which has not heard of it.
    Script {
        name: "writers-apart",
        catches: &["one_phase_linearizable"],
        cluster: |options| Options { linearizable: 100, ..calm(options) },
        steps: || vec![leap(0), unheard_by(&[1], write(0)), write(1), read(2)],
    },
    Script {
        name: "session-at-one-that-lags",
        catches: &["ignore_session"],
        cluster: calm,
        steps: || {
            let read = at(Consistency::One, read(2));
            vec![write(0), in_session(unheard_by(&[2], write(0))), in_session(read)]
        },
    },
    // The first attempt may have taken effect. Those after it find that no node reaches another.
    Script {
        name: "last-word-of-a-retry",
        catches: &["forget_doubt"],
        cluster: |options| Options {
            access: Access::Routed,
            request_timeout: Duration::from_secs(3),
            ..calm(options)
        },
        steps: || {
            let pairs = [(0, 1), (0, 2), (1, 2)];
            let each =
                |does: fn(usize, usize) -> Vec<Step>| pairs.iter().flat_map(|(a, b)| does(*a, *b)).collect();
            let broken = (0..3).map(Step::BreakStreams).collect();
            vec![write(0), each(cut), begin(write(0)), ms(20), broken, answered(0), each(mend)]
        },
    },
    // Values arrive whole, hints are bounded, tasks end, owners come to agree.
    Script {
        name: "hints-beyond-their-room",
        catches: &["unbounded_hints"],
        cluster: |options| Options { memory: AMPLE_MEMORY / 256, keys: 6, ..with_hints(options) },
        steps: || {
            let large = (0..6).flat_map(|key| large(KeyId(key), write(0))).collect();
            vec![unheard_by(&[2], [large, ms(500)].concat())]
        },
    },
    Script {
        name: "quiet",
        catches: &["ignore_flush", "leak_a_task", "no_rounds"],
        cluster: calm,
        steps: || vec![write(0), read(1), flush(0), read(0)],
    },
];

/// Those of plain calls, and those of atomic operations.
pub fn all() -> impl Iterator<Item = &'static Script> {
    SCRIPTS
        .iter()
        .chain(atomic::SCRIPTS.iter().chain(transfers::SCRIPTS).map(|(script, _)| script))
        .chain(leases::SCRIPTS.iter().map(|(script, _)| script))
        .chain(regions::SCRIPTS.iter().map(|(script, _)| script))
        .chain(hot::SCRIPTS)
        .chain(flash::SCRIPTS)
        .chain(situations::EPISODES.iter().map(|(script, _)| script))
        .chain(situations::SCRIPTS)
}

/// The script of this name.
#[must_use]
pub fn find(name: &str) -> Option<&'static Script> {
    all().find(|script| script.name == name)
}

/// The script that catches a deliberate bug, if there is one.
#[must_use]
pub fn that_catches(mutant: &str) -> Option<&'static Script> {
    all().find(|script| script.catches.contains(&mutant))
}

impl Script {
    /// The run. The seed decides what should not matter: which packet takes a millisecond longer.
    #[must_use]
    pub fn scenario(&self, seed: u64) -> Scenario {
        let options = (self.cluster)(Options::draw(seed, Profile::Ci));
        let (nodes, steps) = ((0..options.nodes).collect(), (self.steps)().concat());
        let script = vec![Fault { kind: FaultKind::Restart, nodes, steps }];
        let judges = Vec::from_iter(options.is_hot().then_some(copies::check_script as Invariant));
        Scenario { script: Some(script), judges, ..Scenario::drawn(options) }
    }
}

/// A script whose steps are listed beside it.
const fn script(name: &'static str, catches: &'static [&'static str]) -> Script {
    Script { name, catches, cluster: calm, steps: Vec::new }
}

/// How long a restarted node is given to rebuild.
const REBUILD: Duration = Duration::from_secs(20);

/// Three nodes that own every key, to which nothing happens but what a script says.
pub(crate) fn calm(Options { seed, profile, mix, .. }: Options) -> Options {
    Options {
        seed,
        profile,
        nodes: 3,
        old_nodes: BTreeSet::new(),
        replicas: 3,
        zones: 1,
        vnodes: 8,
        clients: 0,
        access: Access::Contact,
        operations: 0,
        keys: 1,
        linearizable: 0,
        mix,
        ttl_min: Duration::ZERO,
        ttl_max: Duration::ZERO,
        think: Duration::ZERO,
        request_timeout: Duration::from_millis(400),
        read_patience: Duration::from_millis(30),
        sampled_reads: 0,
        gossip_interval: Duration::from_millis(200),
        rebuild_patience: Duration::from_secs(10),
        settle_step: Duration::from_millis(500),
        rounds_alone: false,
        hint_window: Duration::ZERO,
        forget_after: Duration::from_secs(600),
        memory: AMPLE_MEMORY,
        weather: Weather { loss_percent: 0, latency_min_ms: 1, latency_max_ms: 2, spikes: false },
        skews: vec![Skew::default(); 3],
        faults: BTreeSet::new(),
        fault_gap: Duration::ZERO,
    }
}

/// A fourth node, which owns nothing once it has left.
fn with_a_gateway(options: Options) -> Options {
    Options { nodes: 4, skews: vec![Skew::default(); 4], ..calm(options) }
}

/// Nodes keep what others missed.
fn with_hints(options: Options) -> Options {
    Options { hint_window: Duration::from_secs(10), ..calm(options) }
}

/// A call at QUORUM through a node, by a client of its own without a session.
fn call(via: usize, action: Action) -> Vec<Step> {
    let call = Call { key: KeyId(0), action, level: Consistency::Quorum, bytes: 400 };
    // Of two calls that meet in one microsecond none comes before the other.
    vec![Step::Call { client: client(via), via, call }, Step::Wait(Duration::from_millis(1))]
}

fn client(via: usize) -> u16 {
    2 * via as u16 + 1
}

fn write(via: usize) -> Vec<Step> {
    call(via, Action::Write { ttl: None })
}

fn write_for(via: usize, millis: u64) -> Vec<Step> {
    call(via, Action::Write { ttl: Some(Duration::from_millis(millis)) })
}

fn persist(via: usize) -> Vec<Step> {
    call(via, Action::Touch { ttl: None })
}

fn delete(via: usize) -> Vec<Step> {
    call(via, Action::Delete)
}

fn flush(via: usize) -> Vec<Step> {
    call(via, Action::Flush)
}

fn read(via: usize) -> Vec<Step> {
    call(via, Action::Read)
}

/// Changes every call among `steps`.
fn each_call(steps: Vec<Step>, change: impl Fn(u16, usize, Call) -> Step) -> Vec<Step> {
    let changed = |step| match step {
        Step::Call { client, via, call } => change(client, via, call),
        step => step,
    };
    steps.into_iter().map(changed).collect()
}

fn at(level: Consistency, steps: Vec<Step>) -> Vec<Step> {
    each_call(steps, |client, via, call| Step::Call { client, via, call: Call { level, ..call } })
}

fn large(key: KeyId, steps: Vec<Step>) -> Vec<Step> {
    each_call(steps, |client, via, call| Step::Call {
        client,
        via,
        call: Call { key, bytes: 50_000, ..call },
    })
}

/// By one client, whatever the node, which keeps a session.
fn in_session(steps: Vec<Step>) -> Vec<Step> {
    each_call(steps, |_, via, call| Step::Call { client: 0, via, call })
}

/// Nobody waits for the answers.
fn begin(steps: Vec<Step>) -> Vec<Step> {
    each_call(steps, |client, via, call| Step::BeginCall { client, via, call })
}

/// Waits for the answer to the last call through a node.
fn answered(via: usize) -> Vec<Step> {
    vec![Step::AwaitAnswer(client(via))]
}

fn ms(millis: u64) -> Vec<Step> {
    vec![Step::Wait(Duration::from_millis(millis))]
}

/// What others ask of these nodes meanwhile vanishes.
fn unheard_by(nodes: &[usize], steps: Vec<Step>) -> Vec<Step> {
    // What was sent last must have arrived before they hear again.
    meanwhile(nodes, Quirk::SwallowRequests, [steps, ms(10)].concat())
}

/// Gossip tells these nodes nothing meanwhile.
fn told_nothing(nodes: &[usize], steps: Vec<Step>) -> Vec<Step> {
    meanwhile(nodes, Quirk::SwallowGossip, steps)
}

fn meanwhile(nodes: &[usize], quirk: Quirk, steps: Vec<Step>) -> Vec<Step> {
    let begin = nodes.iter().map(|node| Step::Misbehave { node: *node, quirk, how: How::Percent(100) });
    let end = nodes.iter().map(|node| Step::Behave { node: *node, quirk });
    begin.chain(steps).chain(end).collect()
}

/// What others ask of a node from now on waits for so long before it is looked at.
fn slow(node: usize, millis: u64) -> Vec<Step> {
    let how = How::Slow(Duration::from_millis(millis));
    vec![Step::Misbehave { node, quirk: Quirk::SlowOwner, how }]
}

/// What comes from now on no longer does.
fn prompt(node: usize) -> Vec<Step> {
    vec![Step::Behave { node, quirk: Quirk::SlowOwner }]
}

fn restart_empty(node: usize) -> Vec<Step> {
    vec![Step::Kill(node), Step::Start(node), Step::AwaitReady(REBUILD)]
}

fn cut(one: usize, other: usize) -> Vec<Step> {
    vec![Step::Cut { from: one, to: other }, Step::Cut { from: other, to: one }]
}

fn mend(one: usize, other: usize) -> Vec<Step> {
    vec![Step::Mend { from: one, to: other }, Step::Mend { from: other, to: one }]
}

/// A node's monotonic clock leaps ahead, by less than what has it set its time at once.
fn leap(node: usize) -> Vec<Step> {
    vec![Step::Leap(node, Duration::from_millis(450))]
}

fn wall(node: usize, ahead_ms: i64) -> Step {
    Step::SetWall { node, ahead_ms }
}
