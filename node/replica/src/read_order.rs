//! Pure: in which order requests ask the owners of a key.

use shoal_membership::ClusterView;
use std::time::Duration;

/// What a request knows of an owner beside its view of the cluster.
#[derive(Debug, Clone, Copy, Default)]
pub struct Prospect {
    pub lateness: Duration,
    /// It is among those that keep no cold keys, and the request needs several copies.
    pub may_lack_key: bool,
    /// It stands in the coordinator's zone.
    pub is_near: bool,
}

/// The smallest is asked first, and of equals the first in the preference list.
#[inline]
pub fn rank(
    view: &ClusterView,
    owner: u16,
    Prospect { lateness, may_lack_key, is_near }: Prospect,
) -> impl Ord + use<> {
    (!view.member(owner).live, !view.is_ready(owner), view.is_slow(owner), lateness, may_lack_key, !is_near)
}

/// Whether `owner` stands in the zone of `member`. A gateway is no member.
pub fn is_near(view: &ClusterView, member: Option<u16>, owner: u16) -> bool {
    let zone = |index: u16| view.record().map(|record| &record.members()[usize::from(index)].zone);
    member.and_then(zone) == zone(owner)
}
