//! Faults of wall clocks, which somebody sets.

use super::{REBUILD, Step, lasting, wait};
use crate::skew::Skew;
use rand::{Rng, RngExt};

pub(super) fn set(rng: &mut impl Rng, node: usize) -> Step {
    Step::SetWall { node, ahead_ms: Skew::draw_offset_ms(rng) }
}

pub(super) fn strobe(rng: &mut impl Rng, node: usize) -> Vec<Step> {
    let set = [set(rng, node)];
    (0..rng.random_range(5..40))
        .flat_map(|_| lasting(&set, wait(rng, 1, 100)).into_iter().chain(wait(rng, 1, 100)))
        .collect()
}

/// Whoever begins with a wrong clock must not let anyone feel it.
pub(super) fn restart_astray(rng: &mut impl Rng, node: usize) -> Vec<Step> {
    let mut steps = vec![Step::Kill(node), set(rng, node), wait(rng, 100, 3_000), Step::Start(node)];
    for _ in 0..6 {
        steps.extend([wait(rng, 2, 60), Step::Write(node)]);
    }
    steps.extend([Step::AwaitReady(REBUILD), Step::Read(node), Step::SetWall { node, ahead_ms: 0 }]);
    steps
}
