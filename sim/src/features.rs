//! Pure: the features of a drawn run, which flags choose.
//!
//! Features and seed together make one *number*, which [`Options::seed`](crate::options::Options::seed) holds. So all that repeats a
//! run needs nothing else, and the numbers that earlier releases have printed still name their runs.

use crate::{
    flash,
    options::{FIRST_ATOMIC_SEED, FLEET_SEEDS, FULL_SEEDS, HOT_SEEDS, REGION_SEEDS, TRANSFER_SEEDS},
};
use std::{fmt, ops::Range, str::FromStr};

/// What the clients of a run do.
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
}

/// Each workload with its name and its numbers. The last that holds a number counts.
const WORKLOADS: [(Workload, &str, Range<u64>); 9] = [
    (Workload::Plain, "plain", 0..FIRST_ATOMIC_SEED),
    (Workload::Hot, "hot", HOT_SEEDS),
    (Workload::Atomic, "atomic", FIRST_ATOMIC_SEED..u64::MAX),
    (Workload::Transfers, "transfers", TRANSFER_SEEDS),
    (Workload::Queues, "queues", 50_000_000..60_000_000),
    (Workload::Regions, "regions", REGION_SEEDS),
    (Workload::Full, "full", FULL_SEEDS),
    (Workload::Fleet, "fleet", FLEET_SEEDS),
    (Workload::Churn, "churn", 60_000_000..70_000_000),
];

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

    /// Whether its runs are long, and have no atomic operations.
    pub(crate) fn is_plain(self) -> bool {
        matches!(self, Self::Plain | Self::Hot)
    }
}

impl Features {
    /// The features and the seed of the run with this number.
    #[must_use]
    pub fn of(number: u64) -> (Self, u64) {
        let found = WORKLOADS.iter().rfind(|(.., numbers)| numbers.contains(&number));
        let workload = found.map_or(Workload::Atomic, |(workload, ..)| *workload);
        let seed = number - workload.run(0);
        let flash = matches!(workload, Workload::Plain | Workload::Atomic | Workload::Transfers)
            && flash::SEEDS.contains(&seed);
        (Self { workload, flash }, if flash { seed - flash::FIRST_SEED } else { seed })
    }

    /// The number of the run with these features and this seed.
    ///
    /// # Errors
    /// When the workload has no flash, or not so many seeds.
    pub fn run(self, seed: u64) -> Result<u64, String> {
        let first = self.workload.run(if self.flash { flash::FIRST_SEED } else { 0 });
        if Self::of(first).0 != self {
            return Err("--flash needs the workload plain, atomic or transfers".into());
        }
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
            for seed in [0, 17, 899_999] {
                let features = workload.with_flash(false);
                assert_eq!(Features::of(features.run(seed).unwrap()), (features, seed));
            }
        }
        assert_eq!(label(Workload::Atomic.with_flash(true).run(3).unwrap()), "3 --workload atomic --flash");
        assert_eq!([17, 10_000_001, 5_000_040].map(label), ["17", "1 --workload atomic", "0 --flash"]);
        assert!(Workload::Full.with_flash(true).run(1).is_err());
        assert!(Workload::Hot.with_flash(false).run(1_000_000).is_err());
    }
}
