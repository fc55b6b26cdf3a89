//! The question and the answer by which a node fetches a long collection. Nobody keeps state between two questions.

use shoal_proto::types::{Gap, Key, Splice, Tag};

/// Asks for elements of one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wanted {
    /// The collection's key.
    pub key: Key,
    /// The ballot of the version.
    pub ballot: Tag,
    /// The versions that the asking node has.
    pub bases: Vec<Tag>,
    /// What it still lacks. The first question has none: the answer finds them.
    pub gaps: Vec<Gap>,
    /// About how large the answer may be.
    pub max_bytes: u32,
}

/// The answer of a node that has the version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// To the first question: the base that has the gaps; `None` for an empty collection.
    pub base: Option<Tag>,
    /// To the first question: about the bytes of all gaps.
    pub bytes: u64,
    /// They fill the first gaps.
    pub splices: Vec<Splice>,
    /// The others.
    pub gaps: Vec<Gap>,
}
