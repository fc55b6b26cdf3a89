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
mod situations;
mod transfers;

use crate::{
    content::KeyId,
    fault::{Fault, FaultKind, How, Quirk, Step, Weather, lasting},
    history::Action,
    invariants::{Invariant, copies},
    options::{AMPLE_MEMORY, Access, Options, Profile},
    plan::Episode,
    scenario::{Call, Scenario},
    skew::Skew,
};
use rand::rngs::StdRng;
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
    timeout_ms: u64,
    pub(crate) play: Play,
}

/// What happens in a script.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Play {
    Steps(fn() -> Vec<Vec<Step>>),
    Moves(fn() -> Vec<Vec<atomic::Move>>),
    Loads(fn(&mut StdRng) -> Vec<leases::Move>),
    Regions(fn() -> Vec<(usize, crate::regions::Step)>),
    Episode(Episode),
}

/// Those of plain calls, in the order of the rules that the bugs break.
pub const SCRIPTS: &[Script] = &[
    // A quorum is more than half of the owners, asked under the same generations.
    script("write-heard-by-one", &["write_to_one", "acknowledge_at_timeout"])
        .steps(|| vec![write(0), unheard_by(&[1, 2], write(0)), unheard_by(&[0], read(1))]),
    // Node 0 knows that it cannot reach node 2, and node 1 does not answer it.
    script("write-past-one-that-is-away", &["count_hints"]).steps(|| {
        let apart = [cut(0, 2), vec![Step::BreakStreams(0)], ms(200)].concat();
        vec![write(0), apart, unheard_by(&[1], write(0)), unheard_by(&[0], read(1)), mend(0, 2)]
    }),
    // As below, with requests of their own: a deletion behind a large write joins no batch.
    script("late-deletion-across-restart", &["ignore_stamp_generations"])
        .on(with_a_gateway)
        .timeout(5_000)
        .steps(|| {
            let large = by(client(3) + 1, changed(write(3), |call| Call { bytes: 70_000, ..call }));
            let late =
                [cut(3, 1), cut(3, 2), begin(large), begin(delete(3)), ms(50), restart_empty(0), mend(3, 1)]
                    .concat();
            let read = [ms(1), unheard_by(&[1], read(0))].concat();
            vec![write(0), late, answered(3), read, mend(3, 2)]
        }),
    // The write counts on node 0 before its restart and on node 1 after it, and then stands on node 1 alone.
    script("late-across-restart", &["fence_without_generations"]).on(with_a_gateway).timeout(5_000).steps(
        || {
            let late = [cut(3, 1), cut(3, 2), begin(write(3)), ms(50), restart_empty(0), mend(3, 1)].concat();
            vec![late, answered(3), unheard_by(&[1], read(0)), mend(3, 2)]
        },
    ),
    // Node 3 has not heard of the restart when it reads.
    script("read-by-old-generations", &["refusal_is_a_miss"]).on(with_a_gateway).steps(|| {
        vec![write(0), told_nothing(&[3], [cut(1, 3), restart_empty(1), read(3), mend(1, 3)].concat())]
    }),
    // A read at QUORUM writes what it returns to owners that lack it before it answers.
    script(
        "read-of-half-a-write",
        &["read_from_one", "agree_unseen", "skip_write_back", "repair_extends_expiry", "cut_values"],
    )
    .steps(|| vec![write(0), unheard_by(&[1, 2], write_for(0, 60_000)), read(0), unheard_by(&[0], read(1))]),
    script("read-of-half-a-deletion", &["skip_marker_write_back"])
        .steps(|| vec![write(0), unheard_by(&[1, 2], delete(0)), read(0), unheard_by(&[0], read(1))]),
    // The value has expired by the clock of node 0, which reads first, and lives by those of the others.
    script("expired-by-one-clock", &["forget_expired_marker"])
        .steps(|| vec![leap(0), write_for(1, 1_000), ms(750), read(0), unheard_by(&[0], read(1))]),
    // Retries, hints and repairs are the same write.
    // No node answers in time, so the client turns to a second one. Each keeps what the client sent it.
    script("retry", &["retry_new_tag", "wait_past_deadline"])
        .on(|options| Options { access: Access::Routed, ..calm(options) })
        .steps(|| vec![write(0), unheard_by(&[0, 1, 2], write(0))]),
    script("hint", &["hint_new_tag"])
        .on(with_hints)
        .steps(|| vec![write(0), unheard_by(&[2], write(0)), ms(1_000)]),
    // A node without its memory says so, and votes once it is refilled.
    // Node 1 restarts empty, and reaches only node 2, which missed the write.
    script(
        "restart-beside-one-that-missed-a-write",
        &["keep_generation", "vote_when_empty", "rebuild_from_one", "resume_again"],
    )
    .timeout(4_000)
    .steps(|| {
        // A rebuild waits twice for the silent node, and anti-entropy begins a second after the read.
        let restart = [vec![Step::Kill(1), Step::Start(1)], ms(4_600), read(1)].concat();
        vec![
            vec![Step::Stop(1), Step::Start(1), Step::AwaitReady(REBUILD)],
            unheard_by(&[2], write(0)),
            unheard_by(&[0], restart),
        ]
    }),
    // Further sources add all that the first one lacks. Either co-owner may be the first.
    script("first-source-missed-a-write", &["copy_only_the_first"]).timeout(4_000).steps(|| {
        let missed_by = |first, further| {
            [unheard_by(&[first], write(1)), restart_empty(1), unheard_by(&[further], read(1))].concat()
        };
        vec![missed_by(0, 2), missed_by(2, 0)]
    }),
    // The value is settled, and has expired only by the clock of node 0. Node 1 copies node 2 first, and its clock is between theirs.
    script("first-source-missed-an-expiry", &["copy_skips_expired"]).steps(|| {
        let found = [write_for(1, 5_000), ms(4_545), leap(0), unheard_by(&[2], read(0))].concat();
        vec![found, vec![Step::Kill(1), Step::Start(1)], ms(100), unheard_by(&[0], read(2))]
    }),
    // Owners forget the tombstone once they have agreed on it. Node 0 was no owner then.
    script("owner-again", &["keep_what_others_forgot"]).on(with_a_gateway).steps(|| {
        let replace = |node, old| vec![Step::Replace { node, old }];
        vec![write(0), replace(3, 0), delete(1), ms(5_000), replace(0, 3), read(0)]
    }),
    // Deletions, expiries and flushes hide exactly what is older.
    script("deletion-that-one-missed", &["delete_without_marker"])
        .steps(|| vec![write(0), unheard_by(&[2], delete(0)), unheard_by(&[0], read(1))]),
    // A node reads that owns nothing: an owner looks at its own copy in a way that the bug leaves alone.
    script("expired", &["serve_expired"])
        .on(with_a_gateway)
        .steps(|| vec![write_for(0, 300), ms(1_600), read(3)]),
    script("expiry-that-one-missed", &["expired_is_absent"])
        .steps(|| vec![write(0), unheard_by(&[2], write_for(0, 300)), ms(400), unheard_by(&[0], read(2))]),
    script("persisted-unheard-by-one", &["marker_beats_touch"])
        .steps(|| vec![write_for(0, 300), unheard_by(&[2], persist(0)), ms(350), unheard_by(&[0], read(2))]),
    // Node 2 has not seen the tag of the write, which is ahead of its clock.
    script("flush-by-a-slow-clock", &["flush_by_own_clock"])
        .steps(|| vec![leap(0), unheard_by(&[2], write(0)), flush(2), read(1)]),
    // Nodes 1 and 2 vote, and hear of the result later than the client.
    script("flush-adopted-late", &["flush_unadopted"]).timeout(3_000).steps(|| {
        let flushed = [slow(1, 100), slow(2, 100), flush(0), prompt(1), prompt(2)].concat();
        // A failure detector without a history would take the silence of gossip for a death.
        vec![write(0), ms(3_000), told_nothing(&[1, 2], [flushed, unheard_by(&[0], read(1))].concat())]
    }),
    // Majorities choose records, and old and new owners share writes.
    // Node 0 must not change the record while no other votes, nor keep its own when the others have changed it.
    script("two-flushes-apart", &["choose_alone"]).steps(|| {
        let alone = unheard_by(&[1, 2], [flush(0), at(Consistency::One, write(0))].concat());
        vec![write(0), told_nothing(&[1, 2], [alone, flush(1)].concat()), read(0)]
    }),
    // Node 1 dies before its disk has the flush, and is then filled by node 2, which has never heard of that.
    script("flush-lost-in-a-crash", &["vote_before_saved"])
        .on(|options| Options { rebuild_patience: Duration::from_secs(1), ..calm(options) })
        .steps(|| {
            let (quirk, how) = (Quirk::SlowDisk, How::Slow(REBUILD));
            let slow_disk = vec![Step::Misbehave { node: 1, quirk, how }];
            let flushed = [slow_disk, cut(0, 2), vec![Step::BreakStreams(0)], ms(300), flush(0)].concat();
            let crash = vec![Step::Kill(1), Step::Behave { node: 1, quirk }, Step::Start(1)];
            let apart = [flushed, cut(0, 1), crash, ms(6_000), read(2)].concat();
            vec![at(Consistency::All, write(0)), told_nothing(&[1, 2], apart), mend(0, 1), mend(0, 2)]
        }),
    // The majority was only cut off. It must not serve its own copies once it hears of the recovery.
    script("majority-that-returns-after-a-recovery", &["outlive_recovery"]).steps(|| {
        let apart = [cut(0, 1), cut(0, 2), vec![Step::Recover(0)], read(0), write(0)].concat();
        let back = [mend(0, 1), mend(0, 2), ms(8_000), read(1)].concat();
        vec![at(Consistency::All, write(0)), apart, back, vec![Step::Join(1), Step::Join(2)], read(2)]
    }),
    // Node 3 holds all there was before the write, and takes no part in it. Its co-owner 2 missed the write.
    script("write-while-owners-change", &["one_quorum_while_owners_change"])
        .on(with_a_gateway)
        .timeout(3_000)
        .steps(|| {
            let begin = [vec![Step::BeginReplace { node: 3, old: 0 }], ms(1_500)].concat();
            vec![
                write(0),
                unheard_by(&[3], [begin, unheard_by(&[2], write(0))].concat()),
                vec![Step::Replace { node: 3, old: 0 }],
                unheard_by(&[1], read(3)),
                vec![Step::Join(0)],
            ]
        }),
    script("owners-that-hold-nothing-yet", &["read_owners_that_hold_nothing"])
        .on(|options| Options { rebuild_patience: Duration::from_secs(4), ..with_a_gateway(options) })
        .timeout(3_000)
        .steps(|| {
            let replace = |node, old| [vec![Step::BeginReplace { node, old }], ms(1_000)].concat();
            vec![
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
        }),
    // Tags and expiry go by the cluster's time.
    // The others answer too late to tell node 0 the time, and soon enough to take its write.
    script("write-before-the-time-is-known", &["untrusted_tags"]).timeout(3_000).steps(|| {
        let restart = vec![Step::Kill(0), wall(0, 60_000), Step::Start(0)];
        let early = [begin(write(0)), ms(100), prompt(1), prompt(2), answered(0)].concat();
        vec![slow(1, 1_100), slow(2, 1_100), restart, ms(300), early, vec![wall(0, 0)]]
    }),
    script("wall-clock", &["time_by_wall_clock"])
        .steps(|| vec![vec![wall(0, 60_000)], write_for(0, 5_000), read(1), vec![wall(0, 0)]]),
    // Levels, sessions, errors and deadlines hold.
    // The first write has a tag ahead of the clock of node 1, which has not heard of it.
    script("writers-apart", &["one_phase_linearizable"])
        .on(|options| Options { linearizable: 100, ..calm(options) })
        .steps(|| vec![leap(0), unheard_by(&[1], write(0)), write(1), read(2)]),
    script("quorum-writers-apart", &["lose_to_earlier_write"])
        .steps(|| vec![leap(0), unheard_by(&[1], write(0)), write(1), read(2)]),
    // The second client has learned the time before all clocks leapt.
    script("quorum-writers-apart-with-own-tags", &["client_loses_to_earlier_write"])
        .on(|options| Options { access: Access::Routed, ..calm(options) })
        .steps(|| vec![read(1), leap(0), leap(1), leap(2), read(0), write(0), write(1), read(2)]),
    script("session-at-one-that-lags", &["ignore_session"]).steps(|| {
        let read = at(Consistency::One, read(2));
        vec![write(0), by(0, unheard_by(&[2], write(0))), by(0, read)]
    }),
    // The first attempt may have taken effect. Those after it find that no node reaches another.
    script("last-word-of-a-retry", &["forget_doubt"])
        .on(|options| Options { access: Access::Routed, ..calm(options) })
        .timeout(3_000)
        .steps(|| {
            let cuts = [cut(0, 1), cut(0, 2), cut(1, 2)].concat();
            let broken = (0..3).map(Step::BreakStreams).collect();
            vec![write(0), lasting(&cuts, [begin(write(0)), ms(20), broken, answered(0)].concat())]
        }),
    // Values arrive whole, hints are bounded, tasks end, owners come to agree.
    script("hints-beyond-their-room", &["unbounded_hints"])
        .on(|options| Options { memory: AMPLE_MEMORY / 256, keys: 6, ..with_hints(options) })
        .steps(|| {
            let large = (0..6).flat_map(|key| large(KeyId(key), write(0))).collect();
            vec![unheard_by(&[2], [large, ms(500)].concat())]
        }),
    script("quiet", &["ignore_flush", "leak_a_task", "no_rounds"])
        .steps(|| vec![write(0), read(1), flush(0), read(0)]),
];

/// All lists of scripts.
pub(crate) const LISTS: &[&[Script]] = &[
    SCRIPTS,
    atomic::SCRIPTS,
    transfers::SCRIPTS,
    leases::SCRIPTS,
    regions::SCRIPTS,
    hot::SCRIPTS,
    flash::SCRIPTS,
    situations::SCRIPTS,
];

/// Every script.
pub fn all() -> impl Iterator<Item = &'static Script> {
    LISTS.iter().copied().flatten()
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
        let request_timeout = Duration::from_millis(self.timeout_ms);
        let options = Options { request_timeout, ..(self.cluster)(Options::draw(seed, Profile::Ci)) };
        let mut steps = if let Play::Steps(steps) = self.play { steps().concat() } else { Vec::new() };
        if options.nodes > options.replicas {
            steps = [vec![Step::Leave(3)], steps, vec![Step::Join(3)]].concat();
        }
        let script = vec![Fault { kind: FaultKind::Restart, nodes: (0..options.nodes).collect(), steps }];
        let judges = Vec::from_iter(options.is_hot().then_some(copies::check_script as Invariant));
        Scenario { script: Some(script), judges, ..Scenario::drawn(options) }
    }

    const fn on(self, cluster: fn(Options) -> Options) -> Self {
        Self { cluster, ..self }
    }

    const fn timeout(self, timeout_ms: u64) -> Self {
        Self { timeout_ms, ..self }
    }

    const fn playing(self, play: Play) -> Self {
        Self { play, ..self }
    }

    const fn steps(self, steps: fn() -> Vec<Vec<Step>>) -> Self {
        self.playing(Play::Steps(steps))
    }

    const fn moves(self, moves: fn() -> Vec<Vec<atomic::Move>>) -> Self {
        self.playing(Play::Moves(moves))
    }
}

/// A script on a calm cluster, in which nothing happens yet.
const fn script(name: &'static str, catches: &'static [&'static str]) -> Script {
    Script { name, catches, cluster: calm, timeout_ms: 400, play: Play::Steps(Vec::new) }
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

/// A fourth node, which leaves before the steps and joins after them.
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

fn changed(steps: Vec<Step>, change: impl Fn(Call) -> Call) -> Vec<Step> {
    each_call(steps, |client, via, call| Step::Call { client, via, call: change(call) })
}

fn at(level: Consistency, steps: Vec<Step>) -> Vec<Step> {
    changed(steps, |call| Call { level, ..call })
}

fn large(key: KeyId, steps: Vec<Step>) -> Vec<Step> {
    changed(steps, |call| Call { key, bytes: 50_000, ..call })
}

/// By one client, whatever the node. One with an even number keeps a session.
fn by(client: u16, steps: Vec<Step>) -> Vec<Step> {
    each_call(steps, |_, via, call| Step::Call { client, via, call })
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
    lasting(&Vec::from_iter(begin), steps)
}

fn slow(node: usize, millis: u64) -> Vec<Step> {
    vec![Step::slow(node, millis)]
}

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
