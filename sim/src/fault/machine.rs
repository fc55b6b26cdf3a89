//! Faults of single machines: death, sleep, slowness.

use super::{How, Quirk, REBUILD, Step, a_while, apart, lasting, wait};
use rand::{Rng, RngExt, seq::IndexedRandom};
use std::time::Duration;

/// How long a node may take to get to the point at which it is to die, before it dies anywhere.
const CRASH_PATIENCE: Duration = Duration::from_secs(3);

pub(super) fn rolling_restart(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let goes_down = goes_down(rng);
    let restart = |&node| [goes_down(node), wait(rng, 50, 500), Step::Start(node), Step::AwaitReady(REBUILD)];
    nodes.iter().flat_map(restart).collect()
}

/// Either way, half of the time.
pub(super) fn goes_down(rng: &mut impl Rng) -> fn(usize) -> Step {
    if rng.random_ratio(1, 2) { Step::Stop } else { Step::Kill }
}

/// All nodes stop in order, and start again: nothing may be lost.
pub(super) fn full_restart(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let mut steps = Vec::new();
    nodes.iter().for_each(|node| steps.extend([Step::Stop(*node), wait(rng, 0, 300)]));
    steps.push(wait(rng, 100, 3_000));
    nodes.iter().for_each(|node| steps.extend([Step::Start(*node), wait(rng, 0, 300)]));
    steps.push(Step::AwaitReady(REBUILD));
    steps
}

pub(super) fn crash_point(rng: &mut impl Rng, node: usize) -> Vec<Step> {
    const POINTS: [Quirk; 3] = [Quirk::DieBeforeAcknowledging, Quirk::DieAfterHint, Quirk::DieAfterRepair];
    let quirk = POINTS.choose(rng).copied().unwrap_or(POINTS[0]);
    vec![
        // It also forgets the votes and records of its last moments.
        Step::Misbehave { node, quirk: Quirk::SlowDisk, how: How::Slow(CRASH_PATIENCE) },
        Step::Misbehave { node, quirk, how: How::Crash },
        Step::AwaitCrash(CRASH_PATIENCE),
        Step::Kill(node),
        Step::Behave { node, quirk },
        Step::Behave { node, quirk: Quirk::SlowDisk },
        wait(rng, 50, 3_000),
        Step::Start(node),
    ]
}

/// Peers wait for answers that never come, on streams that never end.
pub(super) fn silent_death(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let node = nodes[0];
    let frozen = lasting(&[Step::Pause(node)], a_while(rng));
    lasting(&apart(&[node], nodes), [frozen, lasting(&[Step::Kill(node)], wait(rng, 10, 500))].concat())
}

pub(super) fn slow_owner(rng: &mut impl Rng, node: usize) -> Vec<Step> {
    let how = How::Slow(Duration::from_millis(rng.random_range(30..=1_500)));
    let slow = [Quirk::SlowOwner, Quirk::SlowDisk].map(|quirk| Step::Misbehave { node, quirk, how });
    lasting(&slow, a_while(rng))
}

/// In half of the cases the node comes back in the place of another, which joins in its turn.
pub(super) fn leave_and_join(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let mut steps = vec![Step::Leave(nodes[0]), wait(rng, 100, 5_000)];
    let mut last = nodes[0];
    if rng.random_ratio(1, 2) {
        steps.extend([Step::Replace { node: last, old: nodes[1] }, wait(rng, 100, 2_000)]);
        last = nodes[1];
    }
    steps.push(Step::Join(last));
    steps
}

/// The second change is asked for before the first is done, and must wait for it.
pub(super) fn two_at_once(one: usize, other: usize) -> Vec<Step> {
    vec![Step::Leave(one), Step::BeginJoin(one), Step::Leave(other), Step::Join(one), Step::Join(other)]
}

/// What it held is with the others by the time it dies.
pub(super) fn die_joining(node: usize, away: Step) -> Vec<Step> {
    vec![
        Step::Leave(node),
        Step::Kill(node),
        Step::BeginJoin(node),
        away,
        Step::Start(node),
        Step::Join(node),
    ]
}
