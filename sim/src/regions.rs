//! The preset `regions`: one caller works through a [`Plan`] of calls and faults, while copies and comparisons race it.

#[cfg(madsim)]
pub use crate::launch::run_regions as run;

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

/// The keys that calls choose from.
pub(crate) const KEYS: usize = 12;
/// Within so many milliseconds the owners of a healthy region have settled a write.
pub(crate) const SETTLED_MS: u64 = 4_000;

/// A call on a key, at QUORUM unless it says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// Reads it.
    Get,
    /// Stores a value that names the call.
    Set,
    /// The same at `EACH_QUORUM`.
    SetEverywhere,
    /// Deletes it.
    Delete,
    /// Has it expire after so many milliseconds.
    Expire(u64),
    /// An atomic operation that keeps the value's beginning.
    Append,
    /// Reads it by a program.
    Look(Look),
}

/// A program that changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Look {
    /// A transaction of reads.
    Transaction,
    /// `WATCH`.
    Watch,
    /// A read of a part of the value, which a node that is no owner leaves to the leader.
    Query,
    /// A deletion whose condition fails.
    FailedDeletion,
    /// A pop, which finds no list.
    FailedPop,
}

impl Look {
    const ALL: [Self; 5] =
        [Self::Transaction, Self::Watch, Self::Query, Self::FailedDeletion, Self::FailedPop];
}

/// What happens in or to a region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// A call on the key of this number.
    Call(Call, usize),
    /// Flushes everything.
    Flush,
    /// Writes more than a small region holds.
    Flood,
    /// Deletes more keys than a small region remembers.
    Purge,
    /// No packet leaves for the next region.
    CutOneWay,
    /// No packet leaves or arrives.
    Cut,
    /// It loses so many percent of the copies.
    LoseCopies(u32),
    /// Copies take so many milliseconds to arrive.
    DelayCopies(u64),
    /// Its answers to comparisons take so many milliseconds.
    DelayAnswers(u64),
    /// Ends all faults of its links.
    Mend,
    /// Kills a node.
    Kill(usize),
    /// Stops a node, which leaves a snapshot.
    Stop(usize),
    /// Kills all nodes.
    Wipe,
    /// A node answers its peers so late that they turn to another leader.
    Stall(usize),
    /// Ends stalls, starts the nodes that are down, and waits until they are ready.
    Start,
    /// A node leaves the ring and joins it again, while the next steps go on.
    Rejoin(usize),
    /// So many milliseconds pass.
    Wait(u64),
}

/// What is special about a region.
#[derive(Debug, Clone, Copy, Default)]
pub struct Region {
    /// It has little memory.
    pub is_small: bool,
    /// How far its clocks are ahead.
    pub ahead_ms: i64,
}

/// A run.
#[derive(Debug, Clone)]
pub struct Plan {
    /// Two or three.
    pub regions: Vec<Region>,
    /// Nodes of each.
    pub nodes: usize,
    /// Each with the number of its region.
    pub steps: Vec<(usize, Step)>,
}

impl Plan {
    /// Calls during three faults. Those of links may last into the next ones.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let rng = &mut StdRng::seed_from_u64(seed);
        let (count, nodes) = match rng.random_range(0..8) {
            0 => (3, 3),
            1 => (2, 4),
            _ => (2, 3),
        };
        let region = |_| Region {
            is_small: rng.random_ratio(1, 3),
            ahead_ms: rng.random_range(0..2) * rng.random_range(0..1_500),
        };
        let mut plan = Self { regions: (0..count).map(region).collect(), nodes, steps: Vec::new() };
        plan.add_calls(rng);
        (0..3).for_each(|_| plan.add_fault(rng));
        plan
    }

    pub(crate) fn add_fault(&mut self, rng: &mut StdRng) {
        let [linked, region] = [(); 2].map(|()| rng.random_range(0..self.regions.len()));
        let of_link = match rng.random_range(0..6) {
            0 => Step::LoseCopies(rng.random_range(30..=100)),
            1 => Step::DelayCopies(rng.random_range(100..10_000)),
            2 => Step::DelayAnswers(rng.random_range(50..1_500)),
            3 => Step::CutOneWay,
            _ => Step::Cut,
        };
        self.steps.push((linked, of_link));
        self.add_calls(rng);
        let (node, is_small) = (rng.random_range(0..self.nodes), self.regions[region].is_small);
        let steps = match rng.random_range(0..13) {
            _ if self.nodes > 3 => vec![Step::Rejoin(node)],
            0 | 1 => vec![Step::Kill(node)],
            2 => vec![Step::Stop(node)],
            3 => vec![Step::Wipe],
            4 => vec![Step::Flush],
            5 | 6 if is_small => vec![Step::Flood],
            7 | 8 if is_small => vec![Step::Purge],
            10.. => vec![Step::Stall(node)],
            _ => vec![Step::Wait(rng.random_range(0..6_000))],
        };
        self.steps.extend(steps.into_iter().map(|step| (region, step)));
        self.add_calls(rng);
        self.steps.push((region, Step::Start));
        self.steps.extend(rng.random_ratio(2, 3).then_some((linked, Step::Mend)));
        self.add_calls(rng);
    }

    /// Keys with small numbers get most writes, so that others keep what a fault did to them.
    pub(crate) fn add_calls(&mut self, rng: &mut StdRng) {
        for _ in 0..24 {
            let (region, any) = (rng.random_range(0..self.regions.len()), rng.random_range(0..KEYS));
            let key = rng.random_range(0..=any);
            let call = match rng.random_range(0..40) {
                0..=7 => Step::Call(Call::Set, key),
                8..=11 => Step::Call(Call::Delete, key),
                12 => Step::Call(Call::SetEverywhere, key),
                13 | 14 => Step::Call(Call::Expire(rng.random_range(100..60_000)), key),
                // Atomic operations on a key belong in one region.
                15..=19 if key % self.regions.len() == region => Step::Call(Call::Append, key),
                30.. => Step::Call(Call::Look(Look::ALL[rng.random_range(0..Look::ALL.len())]), key),
                _ => Step::Call(Call::Get, any),
            };
            self.steps.extend([(region, call), (region, Step::Wait(rng.random_range(0..60)))]);
        }
    }
}
