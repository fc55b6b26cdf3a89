//! The rule, sentence by sentence. Each can be left out, to show that it is needed.

/// A sentence of the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sentence {
    /// An edit keeps the tag of the write that it builds on.
    KeepsTag,
    /// An owner takes no part in a round under the ballot that it has promised.
    Promise,
    /// A round builds on a plain write only when a quorum holds it.
    SpreadBase,
    /// It spreads that write under its ballot.
    SpreadUnderBallot,
    /// It stores an edit that it finds anew, unless a quorum has accepted that.
    DecideAnew,
    /// An edit from a hint, anti-entropy or a rebuild does not count as accepted.
    CopiesProveNothing,
    /// A plain read returns an edit only if a quorum has accepted it.
    ReadsAskLeader,
    /// A round that finds an expired value stores a tombstone.
    DecideExpiry,
    /// No edit has a tag under the floor: up to there owners may have dropped tombstones.
    RaiseToFloor,
    /// An owner takes no part in a round whose floor is under its own.
    PromiseFloor,
    /// An owner that may have dropped a tombstone takes no hint of an older edit.
    RefuseLateHints,
    /// An owner that rebuilds takes over the promises of the others, and knows that it lacks their receipts.
    InheritPromises,
    /// While owners change, both phases take a quorum of the old owners and one of the new.
    BothQuorums,
    /// An operation runs only if no quorum can have its receipts from any one round.
    Receipts,
    /// A receipt answers a repeat only if a quorum has accepted it, or if the round builds on its edit.
    DecidedReceipts,
    /// A round that builds on an undecided edit carries the receipts of that.
    CarryReceipts,
    /// No operation runs whose receipt an owner may have lost.
    Horizon,
    /// A repeat that changes nothing stores an edit if another leader may have run the operation.
    RepeatsEdit,
    /// A repeat leaves a receipt, even if it changes nothing.
    RepeatsLeaveReceipts,
    /// A witness accepts a guess only if it holds the version that the leader has read.
    SameVersion,
    /// It accepts none if it has a receipt of the operation, or may have lost one.
    NoReceipt,
    /// The leader accepts its guess only after a witness.
    WitnessFirst,
    /// A receipt from a guess does not prove that the leader has accepted it.
    GuessesProveNothing,
}

impl Sentence {
    /// All of them.
    pub const ALL: [Self; 23] = [
        Self::KeepsTag,
        Self::Promise,
        Self::SpreadBase,
        Self::SpreadUnderBallot,
        Self::DecideAnew,
        Self::CopiesProveNothing,
        Self::ReadsAskLeader,
        Self::DecideExpiry,
        Self::RaiseToFloor,
        Self::PromiseFloor,
        Self::RefuseLateHints,
        Self::InheritPromises,
        Self::BothQuorums,
        Self::Receipts,
        Self::DecidedReceipts,
        Self::CarryReceipts,
        Self::Horizon,
        Self::RepeatsEdit,
        Self::RepeatsLeaveReceipts,
        Self::SameVersion,
        Self::NoReceipt,
        Self::WitnessFirst,
        Self::GuessesProveNothing,
    ];

    pub(super) fn is_about_guesses(self) -> bool {
        matches!(self, Self::SameVersion | Self::NoReceipt | Self::WitnessFirst | Self::GuessesProveNothing)
    }
}

/// The rule, whole or without a sentence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Rule {
    /// What is left out.
    pub without: Option<Sentence>,
}

impl Rule {
    /// Whether `sentence` holds.
    #[must_use]
    pub fn has(self, sentence: Sentence) -> bool {
        self.without != Some(sentence)
    }
}
