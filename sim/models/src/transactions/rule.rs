//! The rule, sentence by sentence. Each can be left out, to show that it is needed.

/// A sentence of the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sentence {
    /// An owner commits a transaction only when it is decided.
    CommitWhenDecided,
    /// Only with three owners does the second one decide it.
    StageOnQuorum,
    /// A round finishes the newest transaction, also if it is only staged,
    FinishStaged,
    /// unless a whole quorum has committed it,
    FinishUntilQuorum,
    /// or an owner has accepted a later round.
    DropOvertaken,
    /// The edits get the ballot of the round that finishes them.
    NewBallot,
    /// A restarted owner takes over what its co-owners have cleared,
    InheritCleared,
    /// and their unfinished transaction.
    InheritUnfinished,
}
