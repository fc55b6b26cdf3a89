//! Faults of single machines: death, sleep, slowness.

use super::{
    Fault, FaultKind, REBUILD, Scene,
    links::{both_ways, cut, links, mend},
    step::{How, Quirk, Step},
    wait,
};
use rand::{Rng, RngExt, seq::IndexedRandom};
use std::time::Duration;

/// How long a node may take to get to the point at which it is to die, before it dies anywhere.
const CRASH_PATIENCE: Duration = Duration::from_secs(3);

pub(super) fn restart(rng: &mut impl Rng, node: usize) -> Fault {
    Fault::new(FaultKind::Restart, [node], [goes_down(rng)(node), wait(rng, 100, 8_000), Step::Start(node)])
}

pub(super) fn rolling_restart(rng: &mut impl Rng, nodes: Vec<usize>) -> Fault {
    let goes_down = goes_down(rng);
    let mut steps = Vec::new();
    for node in &nodes {
        steps.extend([goes_down(*node), wait(rng, 50, 500), Step::Start(*node), Step::AwaitReady(REBUILD)]);
    }
    Fault::new(FaultKind::RollingRestart, nodes, steps)
}

/// Either way, half of the time.
fn goes_down(rng: &mut impl Rng) -> fn(usize) -> Step {
    if rng.random_ratio(1, 2) { Step::Stop } else { Step::Kill }
}

/// All nodes stop in order, and start again: nothing may be lost.
pub(super) fn full_restart(rng: &mut impl Rng, nodes: Vec<usize>) -> Fault {
    let mut steps = Vec::new();
    nodes.iter().for_each(|node| steps.extend([Step::Stop(*node), wait(rng, 0, 300)]));
    steps.push(wait(rng, 100, 3_000));
    nodes.iter().for_each(|node| steps.extend([Step::Start(*node), wait(rng, 0, 300)]));
    steps.push(Step::AwaitReady(REBUILD));
    Fault::new(FaultKind::FullRestart, nodes, steps)
}

pub(super) fn crash_point(rng: &mut impl Rng, node: usize) -> Fault {
    const POINTS: [Quirk; 3] = [Quirk::DieBeforeAcknowledging, Quirk::DieAfterHint, Quirk::DieAfterRepair];
    let quirk = POINTS.choose(rng).copied().unwrap_or(POINTS[0]);
    let steps = [
        // It also forgets the votes and records of its last moments.
        Step::Misbehave { node, quirk: Quirk::SlowDisk, how: How::Slow(CRASH_PATIENCE) },
        Step::Misbehave { node, quirk, how: How::Crash },
        Step::AwaitCrash(CRASH_PATIENCE),
        Step::Kill(node),
        Step::Behave { node, quirk },
        Step::Behave { node, quirk: Quirk::SlowDisk },
        wait(rng, 50, 3_000),
        Step::Start(node),
    ];
    Fault::new(FaultKind::CrashPoint, [node], steps)
}

/// Peers wait for answers that never come, on streams that never end.
pub(super) fn silent_death(rng: &mut impl Rng, nodes: &[usize]) -> Fault {
    let node = nodes[0];
    let around = both_ways(&links(&[node], &nodes[1..]));
    let mut steps: Vec<Step> = cut(&around).collect();
    steps.extend([Step::Pause(node), wait(rng, 1_000, 8_000), Step::Resume(node), Step::Kill(node)]);
    steps.extend([wait(rng, 10, 500), Step::Start(node)]);
    steps.extend(mend(&around));
    Fault::new(FaultKind::SilentDeath, [node], steps)
}

pub(super) fn long_death(rng: &mut impl Rng, node: usize, scene: &Scene) -> Fault {
    let beyond = scene.hint_window + Duration::from_millis(rng.random_range(200..=2_000));
    Fault::new(FaultKind::LongDeath, [node], [Step::Kill(node), Step::Wait(beyond), Step::Start(node)])
}

pub(super) fn pause(rng: &mut impl Rng, node: usize) -> Fault {
    Fault::new(FaultKind::Pause, [node], [Step::Pause(node), wait(rng, 100, 8_000), Step::Resume(node)])
}

pub(super) fn slow_owner(rng: &mut impl Rng, node: usize) -> Fault {
    let how = How::Slow(Duration::from_millis(rng.random_range(30..=1_500)));
    let quirks = [(Quirk::SlowOwner, how), (Quirk::SlowDisk, how)];
    Fault::misbehaving(FaultKind::SlowOwner, node, &quirks, wait(rng, 1_000, 8_000))
}

pub(super) fn minimal_quorum(rng: &mut impl Rng, node: usize) -> Fault {
    let quirks = [(Quirk::MinimalQuorum, How::Percent(rng.random_range(30..=100)))];
    Fault::misbehaving(FaultKind::MinimalQuorum, node, &quirks, wait(rng, 1_000, 8_000))
}

/// In half of the cases the node comes back in the place of another, which joins in its turn.
pub(super) fn leave_and_join(rng: &mut impl Rng, nodes: &[usize]) -> Fault {
    let mut steps = vec![Step::Leave(nodes[0]), wait(rng, 100, 5_000)];
    let mut last = nodes[0];
    if rng.random_ratio(1, 2) {
        steps.extend([Step::Replace { node: last, old: nodes[1] }, wait(rng, 100, 2_000)]);
        last = nodes[1];
    }
    steps.push(Step::Join(last));
    Fault::new(FaultKind::LeaveAndJoin, nodes[..2].iter().copied(), steps)
}

/// The second change is asked for before the first is done, and must wait for it.
pub(super) fn two_at_once(nodes: &[usize]) -> Fault {
    let (one, other) = (nodes[0], nodes[1]);
    let steps =
        [Step::Leave(one), Step::BeginJoin(one), Step::Leave(other), Step::Join(one), Step::Join(other)];
    Fault::new(FaultKind::TwoAtOnce, [one, other], steps)
}

/// What it held is with the others by the time it dies.
pub(super) fn die_joining(rng: &mut impl Rng, node: usize, scene: &Scene) -> Fault {
    let beyond = scene.patience + Duration::from_millis(rng.random_range(500..=3_000));
    let dies = [Step::Leave(node), Step::Kill(node), Step::BeginJoin(node), Step::Wait(beyond)];
    Fault::new(FaultKind::DieJoining, [node], dies.into_iter().chain([Step::Start(node), Step::Join(node)]))
}

pub(super) fn break_streams(rng: &mut impl Rng, node: usize) -> Fault {
    Fault::new(FaultKind::BreakStreams, [node], [Step::BreakStreams(node), wait(rng, 100, 1_000)])
}

pub(super) fn burst(rng: &mut impl Rng, nodes: Vec<usize>) -> Fault {
    Fault::new(FaultKind::Burst, nodes, [Step::Burst(rng.random_range(20..=80)), wait(rng, 100, 1_000)])
}
