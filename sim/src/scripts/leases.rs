//! Scripts in which clients load rows from a source that changes. They name nodes by their place among the owners of row 0.

use super::{Play::Loads, Script, script};
use crate::{
    fault::{How, Quirk, Step},
    options::Options,
};
use rand::{RngExt as _, rngs::StdRng};
use std::time::Duration;

/// It grants the leases of row 0.
const A: usize = 0;
const B: usize = 1;

/// A step of such a script.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Move {
    /// A new process calls `get_or_load` at QUORUM: through this node, for this row, with a load of so many milliseconds.
    Load(usize, u16, u64),
    /// A process takes the lease of a row through this node, and dies.
    Abandon(usize, u16),
    /// A row changes in the source, and its key is deleted at QUORUM through this node.
    Change(usize, u16),
    /// Sets `source_loads` on every node.
    Bound(usize),
    /// Waits for so many milliseconds.
    Wait(u64),
    /// Waits until all calls have ended and every node is ready.
    Await,
    /// A fault at this node, made from its number.
    Apply(usize, fn(usize) -> Step),
}

use Move::{Abandon, Apply, Await, Bound, Change, Load, Wait};

pub(super) const SCRIPTS: &[Script] = &[
    // One caller loads, and its value loses to every change since the grant.
    // The load outlasts a lease, and the time for which owners take its tag.
    script("stampede", &["lease_everyone"]).playing(Loads(|_| {
        let crowd = (0..6).map(|process| Load(process % 3, 0, 7_000));
        [Abandon(B, 0)].into_iter().chain(crowd).collect()
    })),
    script("cold-source", &["unbounded_loads"]).playing(Loads(|_| {
        [Bound(1)].into_iter().chain((0..9).map(|row| Load(usize::from(row) % 3, row, 200))).collect()
    })),
    script("deletion-that-the-grantor-missed", &["tag_after_load"])
        .playing(Loads(|_| [vec![Apply(A, leap)], deletion_during_load(300)].concat())),
    // Only anti-entropy tells A of the deletion, and owners drop its tombstone before the load ends.
    script("deletion-during-a-slow-load", &["renew_broken_lease", "deaf_to_deletions"])
        .playing(Loads(|_| deletion_during_load(9_000))),
    script("loads-under-faults", &[]).playing(Loads(|rng| (0..3).flat_map(|_| under_a_fault(rng)).collect())),
];

/// The moves of `script` in the run with these options, if it is one of these.
#[must_use]
pub fn moves(script: &Script, options: &Options) -> Option<Vec<Move>> {
    let Loads(moves) = script.play else { return None };
    Some(moves(&mut options.stream("loads")))
}

fn deletion_during_load(millis: u64) -> Vec<Move> {
    vec![Load(A, 0, millis), Wait(100), Apply(A, deaf), Change(B, 0), Apply(A, hearing), Await, Load(B, 0, 0)]
}

fn under_a_fault(rng: &mut StdRng) -> Vec<Move> {
    type BeginAndEnd = [fn(usize) -> Step; 2];
    let faults: [BeginAndEnd; 4] =
        [[Step::Kill, Step::Start], [Step::Pause, Step::Resume], [deaf, hearing], [Step::BreakStreams; 2]];
    let (node, [begin, end]) = (rng.random_range(0..3), faults[rng.random_range(0..faults.len())]);
    let reads = vec![Await, Load(A, 0, 0), Load(B, 1, 0)];
    [traffic(rng), vec![Apply(node, begin)], traffic(rng), vec![Apply(node, end)], traffic(rng), reads]
        .concat()
}

pub(crate) fn traffic(rng: &mut StdRng) -> Vec<Move> {
    let draw = |_| {
        let (via, row) = (rng.random_range(0..3), rng.random_range(0..2));
        let next = match rng.random_range(0..20) {
            0 => Abandon(via, row),
            1..3 => Load(via, row, rng.random_range(1_000..20_000)),
            3..13 => Load(via, row, rng.random_range(100..1_000)),
            _ => Change(via, row),
        };
        [next, Wait(rng.random_range(20..400))]
    };
    (0..8).flat_map(draw).collect()
}

fn deaf(node: usize) -> Step {
    Step::Misbehave { node, quirk: Quirk::SwallowRequests, how: How::Percent(100) }
}

fn hearing(node: usize) -> Step {
    Step::Behave { node, quirk: Quirk::SwallowRequests }
}

fn leap(node: usize) -> Step {
    Step::Leap(node, Duration::from_millis(400))
}
