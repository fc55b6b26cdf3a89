//! Pure: everything a run leaves behind for the invariants to judge.

use crate::{
    content::KeyId,
    fault::FaultKind,
    history::{History, Operation, SimTime},
    snapshot::Snapshot,
};
use std::collections::BTreeMap;

/// A fault that was injected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    /// What it was.
    pub kind: FaultKind,
    /// The nodes it hit.
    pub nodes: Vec<usize>,
    /// When it began.
    pub from: SimTime,
    /// When its effects were over.
    pub to: SimTime,
}

impl Incident {
    /// Whether it overlaps the time from `start` to `end`.
    #[must_use]
    pub fn overlaps(&self, start: SimTime, end: SimTime) -> bool {
        self.from <= end && start <= self.to
    }
}

/// How far a node was from being of use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// It does not run.
    Down,
    /// It runs, and has still to rebuild its memory.
    Rebuilding,
    /// It has rebuilt its memory.
    Ready,
}

/// A node's health changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    /// When it was noticed.
    pub at: SimTime,
    /// Whose.
    pub node: usize,
    /// To what.
    pub to: Health,
}

/// The groups of owners of every key of the workload, of each of which a quorum is needed: one, or two while owners change.
pub type OwnerGroups = BTreeMap<KeyId, Vec<Vec<usize>>>;

/// Who owned the keys from some time on, until the next tenure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tenure {
    /// When the first node knew of it.
    pub from: SimTime,
    /// Who.
    pub owners: OwnerGroups,
}

/// The most that a node was seen to hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Peak {
    /// Bytes of entries, tombstones and index.
    pub bytes: u64,
    /// The limit on them.
    pub max_bytes: u64,
    /// Bytes of hints.
    pub hint_bytes: u64,
    /// The limit on them.
    pub max_hint_bytes: u64,
}

/// A run: what clients saw, what was done to the nodes, what they held in the end.
#[derive(Debug, Clone)]
pub struct Evidence {
    /// Calls and answers.
    pub history: History,
    /// Faults.
    pub incidents: Vec<Incident>,
    /// How each node was, from the first look on.
    pub changes: Vec<Change>,
    /// Who owned the keys, one tenure after the other.
    pub tenures: Vec<Tenure>,
    /// How much each node held.
    pub peaks: BTreeMap<usize, Peak>,
    /// Nodes had so little memory that they may have evicted anything.
    pub evicts: bool,
    /// The stores when the last fault was undone.
    pub at_heal: Snapshot,
    /// The stores once they agreed, or when waiting for it ended.
    pub converged: Snapshot,
}

impl Evidence {
    /// The groups of nodes that owned the key of `operation` at any time while it went on.
    pub fn owners_during(&self, operation: &Operation) -> impl Iterator<Item = &[usize]> {
        let ends = self.tenures.iter().skip(1).map(|next| next.from).chain([SimTime(u64::MAX)]);
        let during = self.tenures.iter().zip(ends);
        let during = during.filter(|(tenure, end)| tenure.from <= operation.end && operation.start <= *end);
        during.flat_map(|(tenure, _)| {
            tenure.owners.get(&operation.key).into_iter().flatten().map(Vec::as_slice)
        })
    }
}
