//! Which operations run, and what else may happen to them.

use super::operation::{Attempt, Kind::*, again, at};

/// A small world.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// What it is about.
    pub name: &'static str,
    /// In the order of their ballots. They begin in any order, as if clocks disagreed.
    pub attempts: &'static [Attempt],
    /// The key has no value at first.
    pub is_empty: bool,
    /// Hints and anti-entropy copy versions.
    pub copies: bool,
    /// Owners agree once, and drop tombstones.
    pub settles: bool,
    /// Owners drop receipts.
    pub drops_receipts: bool,
    /// This owner restarts empty.
    pub restarts: Option<usize>,
    /// A newcomer replaces the last owner.
    pub replaces: bool,
}

const CALM: Scenario = Scenario {
    name: "",
    attempts: &[],
    is_empty: false,
    copies: false,
    settles: false,
    drops_receipts: false,
    restarts: None,
    replaces: false,
};

pub(super) const TWO_LEADERS: Scenario = Scenario {
    name: "three edits by three leaders",
    attempts: &[at(0, Add), at(1, Add), at(2, Add)],
    ..CALM
};
pub(super) const EDIT_AND_WRITE: Scenario =
    Scenario { name: "two edits and a write", attempts: &[at(0, Add), at(1, Set), at(2, Add)], ..CALM };
pub(super) const LOCK_AND_WRITE: Scenario = Scenario {
    name: "a lock, a write and an edit",
    attempts: &[at(0, SetIfNone), at(1, Set), at(2, Add)],
    ..CALM
};
pub(super) const LOCKS: Scenario = Scenario {
    name: "three callers take a lock",
    attempts: &[at(0, SetIfNone), at(1, SetIfNone), at(2, SetIfNone)],
    is_empty: true,
    ..CALM
};
pub(super) const EDITS_AND_READ: Scenario = Scenario {
    name: "an edit, a write and a read",
    attempts: &[at(0, Add), at(1, Set), at(2, Read)],
    ..CALM
};
pub(super) const COPIED: Scenario = Scenario {
    name: "undecided edits are copied",
    attempts: &[at(0, Add), at(1, Add), at(2, Read)],
    copies: true,
    ..CALM
};
pub(super) const EXPIRING: Scenario = Scenario {
    name: "a lock expires by three clocks",
    attempts: &[at(0, Add), at(1, Look), at(2, SetIfNone), at(0, Expire)],
    ..CALM
};
pub(super) const DROPPED: Scenario = Scenario {
    name: "edits while a tombstone is dropped",
    attempts: &[at(0, Add), at(1, Delete), at(2, Add)],
    settles: true,
    ..CALM
};
pub(super) const DROPPED_AND_HINTED: Scenario = Scenario {
    name: "a hint comes after a tombstone is dropped",
    attempts: &[at(0, Add), at(1, Delete)],
    settles: true,
    copies: true,
    ..CALM
};
pub(super) const DROPPED_EDIT: Scenario = Scenario {
    name: "edits while the tombstone of an edit is dropped",
    attempts: &[at(0, Take), at(1, Add), at(2, Add)],
    settles: true,
    ..CALM
};
pub(super) const RESTART: Scenario = Scenario {
    name: "an owner restarts between leaders",
    attempts: &[at(2, Add), at(0, Add), at(1, Look)],
    restarts: Some(1),
    ..CALM
};
pub(super) const REPLACED: Scenario = Scenario {
    name: "edits while an owner is replaced",
    attempts: &[at(0, Add), at(1, Add)],
    replaces: true,
    ..CALM
};
pub(super) const REPEAT: Scenario = Scenario {
    name: "an operation is repeated twice",
    attempts: &[at(0, Add), again(0, 1, Add), again(0, 2, Add)],
    ..CALM
};
pub(super) const REPEAT_BESIDE: Scenario = Scenario {
    name: "a repeat beside another edit",
    attempts: &[at(0, Add), at(1, Add), again(0, 2, Add)],
    ..CALM
};
pub(super) const REPEAT_AND_WRITE: Scenario = Scenario {
    name: "a repeat beside a write",
    attempts: &[at(0, Add), at(0, Set), again(0, 1, Add)],
    ..CALM
};
pub(super) const REPEAT_FORGOTTEN: Scenario = Scenario {
    name: "a repeat while receipts are dropped",
    attempts: &[at(0, Add), at(1, Add), again(0, 2, Add)],
    drops_receipts: true,
    ..CALM
};
pub(super) const REPEAT_AND_RESTART: Scenario = Scenario {
    name: "a repeat after its leader restarts",
    attempts: &[at(0, Add), at(1, Set), again(0, 2, Add)],
    restarts: Some(0),
    ..CALM
};
pub(super) const REPEATED_LOCK: Scenario = Scenario {
    name: "a repeat overtakes the first attempt at a lock",
    attempts: &[again(1, 1, SetIfNone), at(0, SetIfNone), at(2, Delete)],
    ..CALM
};
pub(super) const REPEATED_LOCK_AND_RELEASE: Scenario = Scenario {
    name: "a repeat misses the release that the first attempt at a lock has built on",
    attempts: &[at(0, Take), at(0, SetIfNone), again(1, 1, SetIfNone)],
    ..CALM
};
pub(super) const REPEAT_AT_ONE_LEADER: Scenario = Scenario {
    name: "a leader repeats its own guess",
    attempts: &[at(0, Add), again(0, 0, Add), at(1, Add)],
    ..CALM
};

/// A leader repeats rounds that it knows to be void. They stand apart because the length of [`ALL`] is public.
#[cfg(test)]
pub(super) const VOID: [Scenario; 2] = [
    Scenario {
        name: "a leader repeats its own round twice",
        attempts: &[at(0, Add), again(0, 0, Add), again(0, 0, Add)],
        ..CALM
    },
    Scenario {
        name: "a leader repeats its own round after another edit",
        attempts: &[at(0, Add), at(1, Add), again(0, 0, Add)],
        ..CALM
    },
];

/// Scenarios that are small enough to explore.
pub const ALL: [Scenario; 20] = [
    LOCK_AND_WRITE,
    TWO_LEADERS,
    EDIT_AND_WRITE,
    LOCKS,
    EDITS_AND_READ,
    COPIED,
    EXPIRING,
    DROPPED,
    DROPPED_AND_HINTED,
    DROPPED_EDIT,
    RESTART,
    REPLACED,
    REPEAT,
    REPEAT_BESIDE,
    REPEAT_AND_WRITE,
    REPEAT_FORGOTTEN,
    REPEAT_AND_RESTART,
    REPEATED_LOCK,
    REPEATED_LOCK_AND_RELEASE,
    REPEAT_AT_ONE_LEADER,
];

const STORM: Scenario = Scenario { name: "everything at once", copies: true, settles: true, ..CALM };
const COUNTING: &[Attempt] = &[at(0, Add), at(1, Add), again(0, 2, Add), at(1, Delete), at(2, Read)];
const LOCKING: &[Attempt] = &[at(1, Take), again(3, 1, SetIfNone), at(2, Set), at(0, SetIfNone), at(2, Add)];
const LIMITING: &[Attempt] = &[at(2, Add), at(1, Look), at(0, Add), again(0, 1, Add), at(0, Expire)];

/// Scenarios for random walks.
pub const WILD: [Scenario; 9] = [
    Scenario { attempts: COUNTING, drops_receipts: true, ..STORM },
    Scenario { attempts: COUNTING, restarts: Some(0), ..STORM },
    Scenario { attempts: COUNTING, replaces: true, ..STORM },
    Scenario { attempts: LOCKING, drops_receipts: true, ..STORM },
    Scenario { attempts: LOCKING, restarts: Some(1), ..STORM },
    Scenario { attempts: LOCKING, replaces: true, ..STORM },
    Scenario { attempts: LIMITING, drops_receipts: true, ..STORM },
    Scenario { attempts: LIMITING, restarts: Some(2), ..STORM },
    Scenario { attempts: LIMITING, replaces: true, ..STORM },
];
