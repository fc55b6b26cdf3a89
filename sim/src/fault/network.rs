//! Faults of the network: who hears whom, and when.

use super::{FaultKind, Step, Weather, a_while, apart, lasting, undone, wait};
use rand::{Rng, RngExt, seq::SliceRandom};

pub(super) fn split(nodes: &[usize], count: usize, lasts: Step) -> (usize, Vec<Step>) {
    (count, lasting(&apart(&nodes[..count], nodes), lasts))
}

/// The nodes stand in a circle, and each hears as many neighbours on either side as make a majority.
pub(super) fn majorities_ring(rng: &mut impl Rng, nodes: &[usize]) -> Vec<Step> {
    let size = nodes.len();
    let reach = (size / 2).div_ceil(2);
    let distance = |a: usize, b: usize| (b - a).min(size - (b - a));
    let pairs = (0..size).flat_map(|a| (a + 1..size).map(move |b| (a, b)));
    let far = pairs.filter(|(a, b)| distance(*a, *b) > reach);
    lasting(&Vec::from_iter(far.flat_map(|(a, b)| apart(&[nodes[a]], &[nodes[b]]))), a_while(rng))
}

pub(super) fn swizzle_clog(rng: &mut impl Rng, nodes: &[usize]) -> (usize, Vec<Step>) {
    let (count, mut nodes, mut steps) = (rng.random_range(1..nodes.len()), nodes.to_vec(), Vec::new());
    for place in 0..count {
        steps.extend(apart(&[nodes[place]], &nodes[place..]).into_iter().chain(wait(rng, 50, 1_500)));
    }
    nodes[..count].shuffle(rng);
    for place in (0..count).rev() {
        steps
            .extend(undone(&apart(&[nodes[place]], &nodes[place..])).into_iter().chain(wait(rng, 50, 1_500)));
    }
    (count, steps)
}

pub(super) fn weather(kind: FaultKind, rng: &mut impl Rng, calm: Weather) -> Vec<Step> {
    let storm = match kind {
        FaultKind::Loss => Weather { loss_percent: rng.random_range(2..=30), ..calm },
        FaultKind::Spikes => Weather { spikes: true, ..calm },
        _ => {
            let latency_min_ms = rng.random_range(1..=30);
            Weather { latency_min_ms, latency_max_ms: latency_min_ms + rng.random_range(1..=70), ..calm }
        }
    };
    let lasts = if kind == FaultKind::Spikes { wait(rng, 200, 1_500) } else { wait(rng, 2_000, 10_000) };
    vec![Step::Weather(storm), lasts, Step::Weather(calm)]
}
