//! Pure: which cluster's gossip a node listens to.
//!
//! Clusters may share a name and a secret, and addresses pass from one to another. Their ids tell them apart. A node without a record
//! goes by the first id that it hears, and lets its seeds speak first.

use super::message::Kind;
use crate::{hooks::mutant, ring::recovery::follows};
use std::time::Duration;

/// How long a node without a record waits for an answer of its seeds, before it listens to whoever greets it.
const SEEDS_FIRST: Duration = Duration::from_secs(1);
/// How long it keeps to a cluster that it no longer hears.
const LOYALTY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Allegiance {
    /// The id in this node's record.
    pub(super) recorded: Option<u64>,
    /// The id that it goes by until it has a record, and when it last heard that.
    heard: Option<(u64, Duration)>,
    awaits_seeds: bool,
}

/// What to do with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hearing {
    Listen,
    NotYet,
    OtherCluster,
}

impl Allegiance {
    pub(super) fn new(recorded: Option<u64>) -> Self {
        Self { recorded, heard: None, awaits_seeds: true }
    }

    /// This node has no seed but itself.
    pub(super) fn await_no_seed(&mut self) {
        self.awaits_seeds = false;
    }

    /// Zero while it knows none.
    pub(super) fn cluster_id(&self, now: Duration) -> u64 {
        let heard = self.heard.filter(|(_, at)| now - *at < LOYALTY);
        self.recorded.or(heard.map(|(id, _)| id)).unwrap_or(0)
    }

    /// Judges a message of the cluster `theirs`, which is zero if its sender names none.
    pub(super) fn hear(&mut self, theirs: u64, kind: Kind, now: Duration) -> Hearing {
        if kind == Kind::SynAck {
            self.awaits_seeds = false;
        }
        let ours = self.cluster_id(now);
        if theirs == 0 || mutant::active("hear_other_clusters") {
            return Hearing::Listen;
        }
        if ours == 0 && self.awaits_seeds && now < SEEDS_FIRST {
            return Hearing::NotYet;
        }
        // A member that has missed a recovery learns of it from the survivors.
        if ours != 0 && ours != theirs && !follows(ours, theirs) && !follows(theirs, ours) {
            return Hearing::OtherCluster;
        }
        self.heard = Some((theirs, now));
        Hearing::Listen
    }
}
