//! What regions exchange, and how far each has come.

use super::{Entry, Key, Tag, Version, Vnode};
use std::{collections::BTreeMap, time::Duration};
use xxhash_rust::xxh3::xxh3_64;

/// The hash of a region's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RegionId(pub u64);

impl RegionId {
    /// Of the region with this name.
    #[must_use]
    pub fn of(name: &str) -> Self {
        Self(xxh3_64(name.as_bytes()))
    }
}

/// What one region tells another about a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// A value or a tombstone.
    Entry(Key, Entry),
    /// A version without its value, by the hash of its key. It removes older versions.
    Invalidate(Vnode, u64, Version),
    /// A value that may have been deleted during a gap, by the hash of its key.
    Forget(Vnode, u64, Version),
    /// Clients read the key often.
    Used(Key),
}

impl Change {
    /// About the memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let payload = match self {
            Self::Entry(key, entry) => key.as_bytes().len() + entry.value_size(),
            Self::Used(key) => key.as_bytes().len(),
            Self::Invalidate(..) | Self::Forget(..) => 0,
        };
        size_of::<Self>() + payload
    }

    /// The version that it is about.
    #[must_use]
    pub fn version(&self) -> Option<Version> {
        match self {
            Self::Entry(_, entry) => Some(entry.rank()),
            Self::Invalidate(.., version) | Self::Forget(.., version) => Some(*version),
            Self::Used(_) => None,
        }
    }
}

/// How changes arrive from another region.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    /// Right after their write. Owners refuse them once their time is sealed.
    Copy,
    /// By a comparison, at any age.
    Comparison {
        /// Up to where their region had received all others when it listed them.
        seen: Option<Tag>,
    },
}

/// The watermarks of a vnode towards other regions. They are change tags, only rise, and hold for all owners once one has them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RegionMarks {
    /// By other region.
    pub regions: BTreeMap<RegionId, RegionProgress>,
    /// Every region has everything up to here. Owners keep the tombstones and eviction records above it.
    pub released: Option<Tag>,
    /// The newest tombstone or eviction record that was dropped for lack of room.
    pub dropped: Option<Tag>,
    /// The newest of those that another region may still have needed.
    pub lost: Option<Tag>,
    /// The newest write of this region's own clients.
    pub written: Option<Tag>,
}

/// How far this region and another one have come with a vnode.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RegionProgress {
    /// All owners here have that region's changes up to here.
    pub received: Option<Tag>,
    /// In addition, that region has the changes of all regions up to here.
    pub acknowledged: Option<Tag>,
}

impl RegionMarks {
    /// Raises each watermark to that of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (region, theirs) in &other.regions {
            let ours = self.regions.entry(*region).or_default();
            ours.received = ours.received.max(theirs.received);
            ours.acknowledged = ours.acknowledged.max(theirs.acknowledged);
        }
        self.released = self.released.max(other.released);
        self.dropped = self.dropped.max(other.dropped);
        self.lost = self.lost.max(other.lost);
        self.written = self.written.max(other.written);
    }

    /// See [`RegionProgress::received`].
    #[must_use]
    pub fn received(&self, region: RegionId) -> Option<Tag> {
        self.regions.get(&region)?.received
    }

    /// Up to where the changes of all regions are received.
    #[must_use]
    pub fn received_all(&self) -> Option<Tag> {
        self.regions.values().map(|progress| progress.received).min()?
    }

    /// Up to where a key may have been deleted or evicted without a trace.
    #[must_use]
    pub fn forgotten(&self) -> Option<Tag> {
        self.released.max(self.dropped)
    }
}

/// Asks an owner for a [`VnodeSummary`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summarize {
    /// Of which vnode.
    pub vnode: Vnode,
    /// The checksum covers change tags above this one.
    pub above: Option<Tag>,
    /// And at or under this one.
    pub through: Option<Tag>,
    /// The owner first raises its watermarks to these.
    pub marks: RegionMarks,
}

/// How a vnode stands towards other regions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VnodeSummary {
    /// Its watermarks.
    pub marks: RegionMarks,
    /// The bound that was asked for, or `settled` if that is smaller.
    pub through: Option<Tag>,
    /// Equal where the changes up to that bound are equal; `None` if only a list can tell.
    pub checksum: Option<u64>,
}

/// Another region as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegionStatus {
    /// Its name.
    pub name: String,
    /// Why the link is down; `None` while it is up.
    pub problem: Option<String>,
    /// From the last copy's write to its acknowledgement there.
    pub lag: Option<Duration>,
    /// The node has all of the region's changes that are older than this; `None` before the first comparison.
    pub behind: Option<Duration>,
    /// Bytes of copies that the region has not acknowledged yet.
    pub backlog_bytes: u64,
    /// Vnodes whose deletions the region dropped before this node received them.
    pub gaps: u64,
}
