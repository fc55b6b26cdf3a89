//! Which records the members agree on, one after the other.

use super::state::Nodes;
use shoal_proto::types::Phase;

/// What a record says of the owners of the vnode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    /// Which step of a change it is.
    pub phase: Phase,
    /// Who is read.
    pub read: Nodes,
    /// Who must be written to as well; nobody outside a change.
    pub also: Nodes,
}

impl Record {
    const fn alone(owners: Nodes) -> Self {
        Self { phase: Phase::New, read: owners, also: Nodes::NONE }
    }

    /// All who hold the vnode by this record.
    #[must_use]
    pub fn holders(&self) -> Nodes {
        self.read | self.also
    }

    /// Who has to take it over.
    #[must_use]
    pub fn joiners(&self) -> Nodes {
        if self.phase == Phase::WriteBothReadOld { self.also - self.read } else { Nodes::NONE }
    }

    /// Who has to catch up, because it stays among fewer owners.
    #[must_use]
    pub fn stayers(&self) -> Nodes {
        let shrinks = self.phase == Phase::WriteBothReadOld && self.also.count() < self.read.count();
        if shrinks { self.also & self.read } else { Nodes::NONE }
    }
}

/// A row of records.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// What happens.
    pub name: &'static str,
    /// The records, in the order in which they are chosen.
    pub records: &'static [Record],
}

const fn read_old(old: Nodes, new: Nodes) -> Record {
    Record { phase: Phase::WriteBothReadOld, read: old, also: new }
}

const fn read_new(old: Nodes, new: Nodes) -> Record {
    Record { phase: Phase::WriteBothReadNew, read: new, also: old }
}

/// A change that comes to its end.
const fn change(old: Nodes, new: Nodes) -> [Record; 4] {
    [Record::alone(old), read_old(old, new), read_new(old, new), Record::alone(new)]
}

/// Two changes in a row.
const fn changes(old: Nodes, between: Nodes, new: Nodes) -> [Record; 7] {
    let ([a, b, c, d], [_, e, f, g]) = (change(old, between), change(between, new));
    [a, b, c, d, e, f, g]
}

const FIRST: Nodes = Nodes::of(&[0, 1, 2]);
const ONE_MOVED: Nodes = Nodes::of(&[0, 1, 3]);
const TWO_MOVED: Nodes = Nodes::of(&[0, 3, 4]);
const ALL_MOVED: Nodes = Nodes::of(&[3, 4, 5]);
const TWO: Nodes = Nodes::of(&[0, 1]);

/// Everything that is tried.
pub const ALL: [Scenario; 10] = [
    ONE,
    GIVEN_UP,
    BOTH_OTHERS,
    STRANGERS,
    FEWER,
    MORE,
    THREE_TO_ONE,
    FIVE_TO_THREE,
    FIVE_TO_TWO,
    FOUR_TO_ONE,
];

/// Another takes the place of one owner.
pub const ONE: Scenario = Scenario { name: "one owner is replaced", records: &change(FIRST, ONE_MOVED) };

/// The change that is under way is given up, and made later.
pub const GIVEN_UP: Scenario = Scenario {
    name: "the change is given up once",
    records: &[
        read_old(FIRST, ONE_MOVED),
        Record::alone(FIRST),
        read_old(FIRST, ONE_MOVED),
        read_new(FIRST, ONE_MOVED),
        Record::alone(ONE_MOVED),
    ],
};

const BOTH_OTHERS: Scenario =
    Scenario { name: "two owners are replaced at once", records: &change(FIRST, TWO_MOVED) };

/// None of the owners stays one.
const STRANGERS: Scenario =
    Scenario { name: "all owners are replaced at once", records: &change(FIRST, ALL_MOVED) };

const FEWER: Scenario = Scenario { name: "three owners become two", records: &change(FIRST, TWO) };

const MORE: Scenario = Scenario { name: "two owners become three", records: &change(TWO, FIRST) };

/// Owners become fewer twice, and nothing mends them in between.
pub const THREE_TO_ONE: Scenario =
    Scenario { name: "three owners become one", records: &changes(FIRST, TWO, Nodes::of(&[0])) };

const FIVE_TO_TWO: Scenario = Scenario {
    name: "five owners become two at once, of whom one is new",
    records: &change(Nodes::of(&[0, 1, 2, 3, 4]), Nodes::of(&[0, 5])),
};

const FOUR_TO_ONE: Scenario = Scenario {
    name: "four owners become one at once",
    records: &change(Nodes::of(&[0, 1, 2, 3]), Nodes::of(&[0])),
};

const FIVE_TO_THREE: Scenario = Scenario {
    name: "five owners become three",
    records: &changes(Nodes::of(&[0, 1, 2, 3, 4]), Nodes::of(&[0, 1, 2, 3]), FIRST),
};
