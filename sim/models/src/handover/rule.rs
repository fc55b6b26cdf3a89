//! The rule, sentence by sentence. Each can be left out, to show that it is needed.

/// A sentence of the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Sentence {
    /// A write counts once a quorum of the old owners and one of the new have it.
    WriteBoth,
    /// A read tells a version only once that is so of it.
    ReadSpreadsToBoth,
    /// Nobody serves a request that was planned by an older record.
    RefuseOlder,
    /// Only answers given under one record are counted together.
    CountUnderOneRecord,
    /// New owners are read only once each has taken over from so many old ones that one of them has every write.
    NewOwnersHold,
    /// Only what an old owner says that has adopted the change counts for that.
    SourcesHaveAdopted,
    /// What was taken over for a change that was given up does not count for the next.
    TakeOverAnew,
    /// The old owners are let go only once too few are left, of those who know of no better, to answer a read. Where a miss needs a
    /// quorum of the new owners too, it is enough that too few of those are left.
    OldOwnersHavePassed,
    /// New owners are read only once every write is on a quorum of them. So where they are fewer, those that stay take over like new
    /// ones, each its own source, too.
    StayersCatchUp,
}

impl Sentence {
    /// All of them.
    pub const ALL: [Self; 9] = [
        Self::WriteBoth,
        Self::ReadSpreadsToBoth,
        Self::RefuseOlder,
        Self::CountUnderOneRecord,
        Self::NewOwnersHold,
        Self::SourcesHaveAdopted,
        Self::TakeOverAnew,
        Self::OldOwnersHavePassed,
        Self::StayersCatchUp,
    ];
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
