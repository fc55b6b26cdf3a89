//! A healthy cluster in which one death, or the loss of one zone, would leave keys without a quorum.

use super::{Cause, kinds::Kind, names};
use shoal_membership::ClusterView;
use std::collections::BTreeSet;

#[derive(Debug, PartialEq, Eq)]
pub enum WeakSpot {
    /// A quorum of two owners is both.
    TwoOwners,
    /// Each of these has at least half of the owners of some keys.
    Zones(Vec<String>),
}

impl WeakSpot {
    /// Whoever has chosen one owner or one zone expects no more.
    pub fn of(view: &ClusterView) -> Option<Self> {
        let record = view.record().filter(|it| it.handover().is_none() && it.table().replicas() > 1)?;
        if record.table().replicas() == 2 {
            return Some(Self::TwoOwners);
        }
        let zones = Vec::from_iter(record.members().iter().map(|member| member.zone.to_string()));
        if zones.iter().all(|zone| *zone == zones[0]) {
            return None;
        }
        let mut crowded = BTreeSet::new();
        for owners in record.table().rows() {
            let each = || owners.iter().map(|owner| &zones[usize::from(*owner)]);
            let has_half = |zone: &&String| 2 * each().filter(|it| it == zone).count() >= owners.len();
            crowded.extend(each().filter(|zone| !zone.is_empty()).filter(has_half));
        }
        (!crowded.is_empty()).then(|| Self::Zones(crowded.into_iter().cloned().collect()))
    }

    pub(crate) fn cause(&self) -> Cause {
        let (problem, remedy) = match self {
            Self::TwoOwners => (
                "each key has two owners, so the death of either would stop QUORUM and atomic operations such as INCR"
                    .into(),
                "Use three members or more, and `shoal replicas 3`",
            ),
            Self::Zones(zones) => (
                format!("the loss of one zone would leave keys without a quorum: {}", names(zones)),
                "Spread the members over three zones or more",
            ),
        };
        Cause { kind: Kind::WeakSpot.name().into(), nodes: Vec::new(), problem, remedy: Some(remedy.into()) }
    }
}
