//! What tells an owner that requests have gone on without it.

use super::HashedKey;
use bytes::Bytes;
use shoal_proto::types::{NodeId, Tag, Version, Vnode};
use std::collections::BTreeSet;

/// Some doubts of one owner.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DoubtPage {
    /// Those about many keys.
    pub patterns: Vec<Doubt>,
    /// Those about one key each.
    pub missed: Vec<MissedKey>,
}

/// A key that a request has taken for missing, and the newest change tag that the value on an absent owner may have.
pub type MissedKey = (HashedKey, Tag);

impl DoubtPage {
    /// Whether it has no doubt.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.missed.is_empty()
    }

    /// The vnodes that it concerns.
    #[must_use]
    pub fn vnodes(&self) -> BTreeSet<Vnode> {
        let listed = self.patterns.iter().flat_map(|doubt| &doubt.vnodes).map(|(vnode, _)| *vnode);
        listed.chain(self.missed.iter().map(|((vnode, _), _)| *vnode)).collect()
    }

    /// Leaves only what concerns some vnodes.
    pub fn retain(&mut self, is_wanted: impl Fn(Vnode) -> bool) {
        self.patterns.iter_mut().for_each(|doubt| doubt.vnodes.retain(|(vnode, _)| is_wanted(*vnode)));
        self.patterns.retain(|doubt| !doubt.vnodes.is_empty());
        self.missed.retain(|((vnode, _), _)| is_wanted(*vnode));
    }
}

impl From<Doubt> for DoubtPage {
    fn from(doubt: Doubt) -> Self {
        Self { patterns: vec![doubt], missed: Vec::new() }
    }
}

/// Values that clients may have removed or replaced without a trace, if only one owner held them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Doubt {
    /// The owner that was not heard.
    pub owner: NodeId,
    /// The keys that it concerns; `None` for all.
    pub keys: Option<KeyPattern>,
    /// The versions that it concerns in each vnode.
    pub vnodes: Vec<(Vnode, TagRange)>,
}

/// The keys that a listing has asked for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyPattern {
    /// The index of their keyspace.
    pub keyspace: u8,
    /// The glob that their names match.
    pub glob: Bytes,
}

/// The versions that were written after one tag, and have not changed since another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TagRange {
    /// Their tags are larger.
    pub above: Option<Tag>,
    /// Their change tags are no larger.
    pub through: Tag,
}

impl TagRange {
    /// Whether `version` is one of them.
    #[must_use]
    pub fn contains(self, version: &Version) -> bool {
        self.above < Some(version.tag) && version.stamp() <= self.through
    }

    /// The smallest range that includes both.
    #[must_use]
    pub fn including(self, other: Self) -> Self {
        Self { above: self.above.min(other.above), through: self.through.max(other.through) }
    }
}
