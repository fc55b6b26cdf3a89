//! Pure: the features of a drawn run, which flags choose.
//!
//! Features and seed together make one *number*, which [`Options::seed`](crate::options::Options::seed) holds. So all that repeats a
//! run needs nothing else, and the numbers that earlier releases have printed still name their runs.

use crate::{
    flash,
    options::{FIRST_ATOMIC_SEED, FLEET_SEEDS, FULL_SEEDS, HOT_SEEDS, REGION_SEEDS, TRANSFER_SEEDS},
};
use std::{fmt, ops::Range, str::FromStr};

/// Which clusters, clients and faults a run draws from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Workload {
    /// Reads, writes, deletes and expiry.
    #[default]
    Plain,
    /// The same on hot keys, with near caches.
    Hot,
    /// Counters, locks, collections and pipelines.
    Atomic,
    /// [Transactions](crate::transfers).
    Transfers,
    /// Consumer groups, blocked clients, redelivery and subscribers.
    Queues,
    /// [Several clusters](crate::regions).
    Regions,
    /// [Full nodes](crate::full).
    Full,
    /// The same, while machines come and go.
    Fleet,
    /// [Trouble with members](crate::churn), their disks and their gossip.
    Churn,
    /// Any of their clients, on any cluster, under any faults.
    Mixed,
    /// A cache that has evicted and has room again, where nothing but a lost memory may cost a key.
    Room,
}

/// Each workload with its name and its numbers. The last that holds a number counts.
const WORKLOADS: [(Workload, &str, Range<u64>); 11] = [
    (Workload::Plain, "plain", 0..FIRST_ATOMIC_SEED),
    (Workload::Hot, "hot", HOT_SEEDS),
    (Workload::Atomic, "atomic", FIRST_ATOMIC_SEED..u64::MAX),
    (Workload::Transfers, "transfers", TRANSFER_SEEDS),
    (Workload::Queues, "queues", 50_000_000..60_000_000),
    (Workload::Regions, "regions", REGION_SEEDS),
    (Workload::Full, "full", FULL_SEEDS),
    (Workload::Fleet, "fleet", FLEET_SEEDS),
    (Workload::Churn, "churn", 60_000_000..70_000_000),
    (Workload::Mixed, "mixed", 70_000_000..80_000_000),
    (Workload::Room, "room", 75_000_000..80_000_000),
];
/// The numbers with flash of each workload that has no room for them among its own.
const FLASH_RUNS: u64 = 1_000_000;

/// What a run has, whatever its seed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Features {
    /// What its clients do.
    pub workload: Workload,
    /// Its nodes have little memory, and [flash].
    pub flash: bool,
}

impl Workload {
    /// With flash or without.
    #[must_use]
    pub const fn with_flash(self, flash: bool) -> Features {
        Features { workload: self, flash }
    }

    /// The number of its run with this seed, without flash.
    #[must_use]
    pub const fn run(self, seed: u64) -> u64 {
        WORKLOADS[self as usize].2.start + seed
    }

    fn runs_with_flash(self) -> Range<u64> {
        match self {
            Self::Plain | Self::Atomic | Self::Transfers => {
                self.run(flash::SEEDS.start)..self.run(flash::SEEDS.end)
            }
            _ => (80 + self as u64) * FLASH_RUNS..(81 + self as u64) * FLASH_RUNS,
        }
    }

    /// Whether its runs are long, and have no atomic operations.
    pub(crate) fn is_plain(self) -> bool {
        matches!(self, Self::Plain | Self::Hot)
    }
}

impl Features {
    /// The features and the seed of the run with this number.
    #[must_use]
    pub fn of(number: u64) -> (Self, u64) {
        if let Some((workload, ..)) = WORKLOADS.iter().find(|(it, ..)| it.runs_with_flash().contains(&number))
        {
            return (workload.with_flash(true), number - workload.runs_with_flash().start);
        }
        let found = WORKLOADS.iter().rfind(|(.., numbers)| numbers.contains(&number));
        let workload = found.map_or(Workload::Atomic, |(workload, ..)| *workload);
        (workload.with_flash(false), number - workload.run(0))
    }

    /// The number of the run with these features and this seed.
    ///
    /// # Errors
    /// When the workload has not so many seeds.
    pub fn run(self, seed: u64) -> Result<u64, String> {
        let first = if self.flash { self.workload.runs_with_flash().start } else { self.workload.run(0) };
        let number = first.checked_add(seed).filter(|number| Self::of(*number) == (self, seed));
        number.ok_or_else(|| format!("the seed {seed} is too large: take one below 900000"))
    }
}

/// The seed and the flags that name the run with this number.
#[must_use]
pub fn label(number: u64) -> String {
    let (Features { workload, flash }, seed) = Features::of(number);
    let workload = (workload != Workload::Plain).then(|| format!(" --workload {workload}"));
    format!("{seed}{}{}", workload.unwrap_or_default(), if flash { " --flash" } else { "" })
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(WORKLOADS[*self as usize].1)
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = WORKLOADS.iter().find(|(_, name, _)| *name == text).map(|(workload, ..)| *workload);
        found.ok_or_else(|| format!("expected one of {}", WORKLOADS.map(|(_, name, _)| name).join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_tells_its_features_and_its_seed() {
        for (workload, name, _) in WORKLOADS {
            assert_eq!((name.parse(), workload.to_string()), (Ok(workload), name.into()));
            for (seed, flash) in [(0, false), (0, true), (899_999, false), (899_999, true)] {
                let features = workload.with_flash(flash);
                assert_eq!(Features::of(features.run(seed).unwrap()), (features, seed));
            }
        }
        assert_eq!(label(Workload::Atomic.with_flash(true).run(3).unwrap()), "3 --workload atomic --flash");
        assert_eq!([17, 10_000_001, 5_000_040].map(label), ["17", "1 --workload atomic", "0 --flash"]);

        assert!(Workload::Hot.with_flash(false).run(1_000_000).is_err());
    }
}
