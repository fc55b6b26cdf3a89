//! Faults that bring the writes along for which they are dangerous.

use super::{REBUILD, Step, apart, cuts, lasting, undone, wait};
use rand::{Rng, RngExt};
use std::time::Duration;

/// A write counted on an owner before its empty restart and on another after it stands on one owner alone.
pub(super) fn late_across_restart(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let (victim, late, later) = (nodes[0], nodes[1], nodes[2]);
    let coordinator = nodes.get(3).copied().unwrap_or(later);
    let mut steps = vec![Step::Cut { from: coordinator, to: late }];
    steps.extend([200, 100].into_iter().flat_map(|ms| [Step::Write(coordinator), wait(rng, 20, ms)]));
    steps.extend([Step::Kill(victim), wait(rng, 1, 200), Step::Start(victim), Step::AwaitReady(REBUILD)]);
    steps.push(Step::Mend { from: coordinator, to: late });
    for _ in 0..3 {
        steps.extend([wait(rng, 20, 400), Step::Read(victim), Step::Read(later)]);
    }
    if coordinator == later { steps } else { lasting(&cuts(&[coordinator], &[later]), steps) }
}

/// A write that stood on the victim and one other owner: after the restart it stands on the other alone, which nobody
/// reaches, and the victim together with the third owner must not pretend to know better.
pub(super) fn restart_apart(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let (victim, holder, lagging) = (nodes[0], nodes[1], nodes[2]);
    let [behind, beyond] = [lagging, holder].map(|node| apart(&[node], &[&[victim], &nodes[3..]].concat()));
    let mut steps = behind.clone();
    steps.extend([wait(rng, 10, 200), Step::Write(victim), wait(rng, 50, 500), Step::Kill(victim)]);
    steps.extend([beyond.clone(), undone(&behind)].concat());
    steps.extend([wait(rng, 10, 1_000), Step::Start(victim)]);
    for _ in 0..4 {
        steps.extend([wait(rng, 50, 800), Step::Read(victim), Step::Read(lagging)]);
    }
    lasting(&apart(&[lagging], &[holder]), [steps, undone(&beyond)].concat())
}

/// Once one coordinator has judged a value expired, none may show it any more, however slow its clock.
pub(super) fn expiry_apart(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let (fast, slow) = (nodes[0], nodes[1]);
    let ttl = Duration::from_millis(rng.random_range(500..=900));
    let leap = Duration::from_millis(rng.random_range(100..=300));
    let mut steps = vec![Step::Leap(fast, leap), Step::WriteBriefly(slow, ttl), Step::Wait(ttl - leap)];
    for _ in 0..10 {
        steps.extend([Step::Read(fast), wait(rng, 5, 40), Step::Read(slow), wait(rng, 5, 40)]);
    }
    steps
}

/// What is persisted stays, whatever an owner makes of the expiry it knows.
pub(super) fn persist_apart(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let (late, via, other) = (nodes[0], nodes[1], nodes[2]);
    let ttl = Duration::from_millis(rng.random_range(700..=1_500));
    let mut steps = vec![Step::WriteBriefly(other, ttl), wait(rng, 100, 200)];
    steps.extend([Step::Cut { from: via, to: late }, Step::Persist(via), Step::Wait(ttl)]);
    for _ in 0..4 {
        steps.extend([Step::Read(late), wait(rng, 20, 100), Step::Read(other), wait(rng, 20, 100)]);
    }
    steps.extend([Step::Mend { from: via, to: late }, wait(rng, 100, 1_000), Step::Read(late)]);
    steps
}

/// Two writes, one after the other: the first by a clock that is ahead, and the second by one that has not heard of it.
pub(super) fn writers_apart(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let (fast, slow, other) = (nodes[0], nodes[1], nodes[2]);
    let leap = Duration::from_millis(rng.random_range(100..=200));
    let mut steps = vec![Step::Leap(fast, leap), Step::Cut { from: fast, to: slow }];
    steps.extend([Step::Write(fast), wait(rng, 20, 80), Step::Write(slow), wait(rng, 20, 100)]);
    for _ in 0..3 {
        steps.extend([Step::Read(other), wait(rng, 20, 100), Step::Read(slow), wait(rng, 20, 100)]);
    }
    steps.push(Step::Mend { from: fast, to: slow });
    steps
}
