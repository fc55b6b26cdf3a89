//! The rule, sentence by sentence. Each can be left out, to show that it is needed.

/// A sentence of the rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sentence {
    /// A version keeps its tag in every region.
    KeepTag,
    /// A region refuses a copy whose time it has settled.
    RefuseLateCopies,
    /// A comparison fills an empty key only if its source had received every deletion that the region has released.
    GuardComparisons,
    /// A comparison covers only what its source has settled.
    CompareSettled,
    /// `received` rises only after the import.
    ImportFirst,
    /// A tombstone stays until it is released.
    KeepTombstones,
    /// So does an eviction record.
    KeepEvictionRecords,
    /// A region releases only what every other one has acknowledged.
    WaitForAll,
    /// An eviction record removes older versions elsewhere.
    InvalidateOlder,
    /// It does not remove its own version.
    EvictLocally,
}

impl Sentence {
    /// All of them.
    pub const ALL: [Self; 10] = [
        Self::KeepTag,
        Self::RefuseLateCopies,
        Self::GuardComparisons,
        Self::CompareSettled,
        Self::ImportFirst,
        Self::KeepTombstones,
        Self::KeepEvictionRecords,
        Self::WaitForAll,
        Self::InvalidateOlder,
        Self::EvictLocally,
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
