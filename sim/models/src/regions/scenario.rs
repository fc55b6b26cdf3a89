//! Who writes what.

use super::state::Kind::{self, Tombstone, Value};

/// The writes of one run.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// What happens.
    pub name: &'static str,
    /// Two or three.
    pub regions: usize,
    /// The region and kind of the writes with the tags 1, 2, ... Clocks differ, so they happen in any order.
    pub writes: &'static [(usize, Kind)],
}

/// Everything that is tried.
pub const ALL: [Scenario; 5] = [DELETED, REPLACED, REWRITTEN, BYSTANDER, ALL_WRITE];

/// One region deletes what the other wrote.
pub const DELETED: Scenario =
    Scenario { name: "a value is deleted elsewhere", regions: 2, writes: &[(0, Value), (1, Tombstone)] };

/// Both regions write.
pub const REPLACED: Scenario =
    Scenario { name: "a value is replaced elsewhere", regions: 2, writes: &[(0, Value), (1, Value)] };

const REWRITTEN: Scenario = Scenario {
    name: "a deleted key is written again",
    regions: 2,
    writes: &[(0, Value), (1, Tombstone), (0, Value)],
};

/// A third region only receives.
pub const BYSTANDER: Scenario = Scenario { name: "a third region only receives", regions: 3, ..DELETED };

const ALL_WRITE: Scenario =
    Scenario { name: "three regions write", regions: 3, writes: &[(0, Value), (1, Value), (2, Tombstone)] };
