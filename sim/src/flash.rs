//! Pure: the flash and compression of a run, which follow from its seed.
//!
//! Runs with flash have little memory and a log on a simulated disk. Their seeds go through all kinds of
//! disks, then through the policies, then through compression.

use crate::features::Features;
use std::ops::Range;

/// Counted within the plain, the atomic and the transfer workload. It is a multiple of `KINDS` in the first.
pub const FIRST_SEED: u64 = 5_000_040;
/// The plain workload's seeds with flash.
pub const SEEDS: Range<u64> = FIRST_SEED..6_000_000;
/// So many seeds in a row have all combinations.
const KINDS: u64 = 36;

/// How the disks of a run behave.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disk {
    /// It never fails, and is large. So nothing should be evicted, and every promise holds.
    Sound = 0,
    /// It is small, and silently loses every write after the first lap.
    Forgetful = 1,
    /// It is large, and every read takes 300 ms.
    Slow = 2,
    /// It is large, and has spells of read errors, torn writes, stalls, no space, and absence.
    Faulty = 3,
    /// The same with a log that is reused often.
    SmallAndFaulty = 4,
}

/// What the nodes of a run have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Plan {
    /// Their disks.
    pub disk: Disk,
    /// The name of their eviction policy.
    pub policy: &'static str,
    /// The first node compresses with LZ4, and the second with zstd.
    pub compresses: bool,
}

impl Plan {
    /// `None` for a seed without flash.
    #[must_use]
    pub fn of(seed: u64) -> Option<Self> {
        use Disk::{Faulty, Forgetful, Slow, SmallAndFaulty, Sound};
        let kind = Some(Features::of(seed)).filter(|(features, _)| features.flash)?.1 % KINDS;
        Some(Self {
            disk: [Sound, Forgetful, Slow, Faulty, SmallAndFaulty, Faulty][kind as usize % 6],
            policy: ["lru", "wtinylfu", "s3fifo"][kind as usize / 6 % 3],
            compresses: kind >= KINDS / 2,
        })
    }
}

impl Disk {
    /// The bytes of its log.
    #[must_use]
    pub fn size(self) -> u64 {
        if matches!(self, Self::Forgetful | Self::SmallAndFaulty) { 1 << 20 } else { 1 << 30 }
    }

    /// The `number`th seed with this disk, LRU and no compression: a script can foresee what moves to flash.
    #[must_use]
    pub fn seed(self, number: u64) -> u64 {
        FIRST_SEED + number % 1_000 * KINDS + self as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::REGION_SEEDS;

    #[test]
    fn a_script_gets_the_disk_that_it_asks_for() {
        for disk in [Disk::Sound, Disk::Forgetful, Disk::Slow, Disk::Faulty, Disk::SmallAndFaulty] {
            assert_eq!(Plan::of(disk.seed(7)), Some(Plan { disk, policy: "lru", compresses: false }));
        }
        assert_eq!([1, FIRST_SEED - 1, REGION_SEEDS.start + FIRST_SEED].map(Plan::of), [None; 3]);
    }
}
