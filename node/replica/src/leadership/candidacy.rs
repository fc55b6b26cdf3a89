//! How far this node has come with its claim to one vnode.

use crate::LeaderLease;
use shoal_proto::types::{Owners, Tag, UnixMillis};

/// What the leader does under a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// It waits until all living owners have granted it.
    Claiming,
    /// It fetches what earlier leaders have left with them.
    Comparing,
    /// It edits in place while its lease holds.
    Leading,
    /// Another node has led. It claims again at this time.
    Yielding(UnixMillis),
}

/// A claim, and the leases that the other owners have granted for it.
#[derive(Debug)]
pub(super) struct Candidacy {
    pub(super) ballot: Tag,
    pub(super) stage: Stage,
    pub(super) others: Owners,
    /// That of each of them. It has ended if the owner has granted none.
    pub(super) leases: Vec<LeaderLease>,
}

impl Candidacy {
    pub(super) fn new(ballot: Tag, others: Owners) -> Self {
        Self { ballot, stage: Stage::Claiming, leases: vec![LeaderLease::default(); others.len()], others }
    }

    /// Counts the `lease` that `owner` has granted.
    pub(super) fn count(&mut self, owner: u16, lease: &LeaderLease) {
        if let Some(place) = self.others.iter().position(|other| *other == owner) {
            self.leases[place] = lease.clone();
        }
    }

    /// Whether the leases that `last` make a quorum with this node.
    pub(super) fn has_quorum(&self, lasts: impl Fn(UnixMillis) -> bool) -> bool {
        2 * self.leases.iter().filter(|lease| lasts(lease.until())).count() >= self.others.len()
    }

    /// The owners to compare with. `None` until every one that `lives` has granted a lease, and a quorum `is_ready`.
    pub(super) fn sources(
        &self,
        now: UnixMillis,
        lives: impl Fn(u16) -> bool,
        is_ready: impl Fn(u16) -> bool,
    ) -> Option<Owners> {
        let mut sources = Owners::new();
        for (owner, lease) in self.others.iter().zip(&self.leases).filter(|(owner, _)| lives(**owner)) {
            (now < lease.until()).then_some(())?;
            sources.extend(is_ready(*owner).then_some(*owner));
        }
        (2 * sources.len() >= self.others.len()).then_some(sources)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comparison_needs_all_living_owners_and_a_ready_quorum() {
        let (mut candidacy, now) = (Candidacy::new(Tag::FIRST, Owners::from_slice(&[8, 9])), UnixMillis(20));
        assert!(!candidacy.has_quorum(|until| now < until));
        candidacy.count(8, &LeaderLease::new(UnixMillis(30)));
        assert!(candidacy.has_quorum(|until| now < until));
        assert_eq!(candidacy.sources(now, |_| true, |_| true), None);
        assert_eq!(candidacy.sources(now, |it| it != 9, |_| true).as_deref(), Some(&[8][..]));
        assert_eq!(candidacy.sources(now, |it| it != 9, |it| it != 8), None);
    }
}
