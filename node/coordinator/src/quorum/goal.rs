//! Pure: the quorums that a write or a round needs.

use shoal_proto::types::Owners;
use smallvec::SmallVec;

/// Whom to write to, and how many of whom must take it: of one set of owners, or of two while their vnode is on its way from
/// the one to the other. An owner that is in both counts in both.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Goal {
    /// Everyone who is written to.
    pub targets: Owners,
    /// Sets of owners, and how many of each are needed.
    pub quorums: SmallVec<[(Owners, usize); 2]>,
}

impl Goal {
    /// Adds a quorum: `required` of `owners` must answer.
    pub(crate) fn require(&mut self, owners: &[u16], required: usize) {
        for owner in owners {
            if !self.targets.contains(owner) {
                self.targets.push(*owner);
            }
        }
        self.quorums.push((Owners::from_slice(owners), required));
    }

    /// All of `targets`.
    #[must_use]
    pub fn all(targets: &[u16]) -> Self {
        let targets = Owners::from_slice(targets);
        Self { quorums: SmallVec::from_iter([(targets.clone(), targets.len())]), targets }
    }

    /// Whether the owners that `count` make up every quorum.
    pub(crate) fn is_met(&self, counts: impl Fn(u16) -> bool) -> bool {
        self.quorums.iter().all(|quorum| is_met(quorum, &counts))
    }

    /// Whether they make up the first quorum, which is of the owners that reads ask.
    pub(crate) fn is_first_met(&self, counts: impl Fn(u16) -> bool) -> bool {
        self.quorums.first().is_some_and(|quorum| is_met(quorum, &counts))
    }

    /// How many are needed at least.
    #[must_use]
    pub fn required(&self) -> usize {
        self.quorums.iter().map(|(_, required)| *required).max().unwrap_or(0)
    }
}

fn is_met((owners, required): &(Owners, usize), counts: impl Fn(u16) -> bool) -> bool {
    owners.iter().filter(|owner| counts(**owner)).count() >= *required
}
