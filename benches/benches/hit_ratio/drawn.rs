//! Workloads that recorded traces have little of: scans, loops and changes of popularity. A fixed seed draws them.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use rand_distr::Zipf;

const REQUESTS: u32 = 600_000;
/// Sets of keys lie so far apart.
const SET: u32 = 1 << 20;

/// Appends the keys of a workload.
type Draw = fn(&mut StdRng, &mut Vec<u32>);

pub(crate) const WORKLOADS: [(&str, Draw); 6] = [
    ("steady", steady),
    ("scans", scans),
    ("loops", loops),
    ("moving loops", moving_loops),
    ("news", news),
    ("shifts", shifts),
];

pub(crate) fn keys(draw: Draw) -> Vec<u32> {
    let mut keys = Vec::new();
    draw(&mut StdRng::seed_from_u64(1), &mut keys);
    keys
}

fn popular(rng: &mut StdRng, keys: u32, skew: f64) -> u32 {
    rng.sample(Zipf::new(f64::from(keys), skew).expect("there are keys")) as u32
}

/// Popularity never changes.
fn steady(rng: &mut StdRng, keys: &mut Vec<u32>) {
    keys.extend((0..REQUESTS).map(|_| popular(rng, 200_000, 0.8)));
}

/// Scans of a large table interrupt the ordinary requests.
fn scans(rng: &mut StdRng, keys: &mut Vec<u32>) {
    let mut table = (SET..SET + 150_000).cycle();
    while keys.len() < REQUESTS as usize {
        keys.extend((0..20_000).map(|_| popular(rng, 30_000, 0.7)));
        keys.extend(table.by_ref().take(rng.random_range(0..60_000)));
    }
}

/// Three loops run beside ordinary requests.
fn loops(rng: &mut StdRng, keys: &mut Vec<u32>) {
    let mut loops =
        [(1, 700), (2, 3_000), (3, 12_000)].map(|(set, len)| (set * SET..set * SET + len).cycle());
    keys.extend((0..REQUESTS).map(|_| {
        loops
            .get_mut(rng.random_range(0..4))
            .and_then(Iterator::next)
            .unwrap_or_else(|| popular(rng, 30_000, 0.9))
    }));
}

/// One loop after another, each over new keys.
fn moving_loops(rng: &mut StdRng, keys: &mut Vec<u32>) {
    while keys.len() < REQUESTS as usize {
        let (first, len) = (keys.len() as u32, rng.random_range(500..6_500));
        (0..rng.random_range(3..23)).for_each(|_| keys.extend(first..first + len));
    }
}

/// Keys are most popular when they are new.
fn news(rng: &mut StdRng, keys: &mut Vec<u32>) {
    keys.extend((0..REQUESTS).map(|request| SET + request / 6 - popular(rng, 200_000, 0.9)));
}

/// Other keys become popular, all at once.
fn shifts(rng: &mut StdRng, keys: &mut Vec<u32>) {
    keys.extend((0..REQUESTS).map(|request| request / 100_000 * SET + popular(rng, 30_000, 0.9)));
}
