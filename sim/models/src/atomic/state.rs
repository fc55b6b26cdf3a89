//! The world at one moment.

use super::{
    history::Seen,
    operation::{Value, expires},
    quorum::{Nodes, only},
};

/// Three owners and a newcomer.
pub const NODES: usize = 4;
/// Attempts of a scenario at most.
pub const ATTEMPTS: usize = 5;

/// The tag of a write: writes get theirs in the order in which they begin.
pub type Tag = u8;
/// The ballot of an attempt is its place in the scenario, from 1 on; 0 is none.
pub type Ballot = u8;
/// Attempts whose answers a round's receipts hold, a bit each.
pub type Receipts = u8;

/// What an owner holds, ordered by its fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Version {
    /// 0 if it holds nothing.
    pub tag: Tag,
    /// 0 of a plain write.
    pub ballot: Ballot,
    /// The value has expired.
    pub is_expired: bool,
    /// 0 of a tombstone.
    pub value: Value,
}

/// A node that holds the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Owner {
    /// Its copy.
    pub held: Version,
    /// The largest ballot that it has promised.
    pub promised: Ballot,
    /// The largest floor that it has promised, or up to which it drops tombstones.
    pub floor: Tag,
    /// The attempts at repeated operations whose first phase it has answered.
    pub(super) prepared: Receipts,
    /// Edits up to this ballot may have come by another way than their round.
    pub copied: Ballot,
    /// By the ballot that it has accepted them under.
    pub receipts: [Receipts; ATTEMPTS + 1],
    /// The attempts that it has accepted as a witness.
    pub(super) witnessed: Receipts,
    /// Receipts up to this ballot may be missing.
    pub horizon: Ballot,
    /// The time of expiry has come by its clock.
    pub is_late: bool,
    /// The latest epoch that it knows.
    pub epoch: u8,
    /// It is rebuilt.
    pub ready: bool,
    /// The owners that it has copied since it started empty.
    pub sources: Nodes,
}

impl Owner {
    /// `version` by this owner's clock.
    #[must_use]
    pub fn aged(&self, version: Version) -> Version {
        if self.is_late && expires(version.value) {
            Version { is_expired: true, value: 0, ..version }
        } else {
            version
        }
    }
}

/// How far an attempt is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Phase {
    /// It has not begun.
    #[default]
    Waits,
    /// It asks what owners hold.
    Prepares,
    /// It has run its operation on the leader's own copy, and looks for a witness.
    Guesses,
    /// It sends a plain write.
    Spreads,
    /// It sends its edit.
    Accepts,
    /// It has its answer, or none for good.
    Over,
}

/// An attempt at its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Run {
    /// How far it is.
    pub phase: Phase,
    /// The epoch that it was planned in.
    pub epoch: u8,
    /// The floor of its ballot.
    pub floor: Tag,
    /// The owners as they were when they answered.
    pub heard: [Option<Owner>; NODES],
    /// The plain write that it spreads.
    pub base: Option<Version>,
    /// What its leader held, if it is a guess.
    pub(super) read: Option<Version>,
    /// Its edit.
    pub edit: Option<Version>,
    /// The receipts that go with the edit, or alone.
    pub receipts: Receipts,
    /// Receipts up to this ballot may be missing from them.
    pub horizon: Ballot,
    /// The owners that have acknowledged this phase.
    pub acknowledged: Nodes,
    /// Its leader knows that no quorum will accept it.
    pub(super) is_void: bool,
    /// Its answer once the phases are over; `None` says that the operation may have happened.
    pub found: Option<Value>,
}

impl Run {
    /// The answers so far.
    pub fn answers(&self) -> impl Iterator<Item = &Owner> {
        self.heard.iter().flatten()
    }

    /// Whether owners have anything to accept.
    pub(super) fn has_second_phase(&self) -> bool {
        self.edit.is_some() || self.receipts != 0
    }

    /// The owners that gave such an answer.
    pub fn who(&self, said: impl Fn(&Owner) -> bool) -> Nodes {
        (0..NODES).filter(|node| self.heard[*node].as_ref().is_some_and(&said)).map(only).sum()
    }
}

/// Everything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct State {
    /// The nodes.
    pub owners: [Owner; NODES],
    /// The attempts.
    pub runs: [Run; ATTEMPTS],
    /// What clients have seen, at the place of each first attempt.
    pub seen: [Seen; ATTEMPTS],
    /// The latest epoch.
    pub epoch: u8,
    /// The last tag that was made.
    pub clock: Tag,
    /// All owners have confirmed the plain writes up to this tag,
    pub confirmed: Tag,
    /// and the edits up to this ballot.
    pub confirmed_ballot: Ballot,
}

impl State {
    /// The operations that are answered, a bit each.
    #[must_use]
    pub fn ended(&self) -> u8 {
        (0..ATTEMPTS).filter(|op| self.seen[*op].done).map(only).sum()
    }

    /// A new tag.
    pub fn tick(&mut self) -> Tag {
        self.clock += 1;
        self.clock
    }
}
