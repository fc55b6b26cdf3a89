//! Pure: how far a change of members has come.

use shoal_membership::ring::change;
use shoal_node_base::admin::{ChangeProgress, NodeReport};
use shoal_proto::types::{NodeId, RingRecord};
use std::{collections::BTreeMap, time::Duration};

/// By the `reports` of the new owners, when the change has `lasted` so long. One that has not reported has taken over nothing.
pub(super) fn progress(
    record: &RingRecord,
    reports: &BTreeMap<NodeId, NodeReport>,
    lasted: Duration,
) -> ChangeProgress {
    let (mut vnodes, mut left) = (0, 0);
    for (member, gained) in change::joiners(record) {
        let (gained, report) =
            (gained.len() as u32, reports.get(&record.members()[usize::from(member)].node_id));
        let stats = report.map(|it| &it.stats).filter(|it| it.vnodes_owned >= gained);
        vnodes += gained;
        left += stats.map_or(gained, |it| it.vnodes_owned.saturating_sub(it.vnodes_ready).min(gained));
    }
    ChangeProgress::new(vnodes, vnodes - left, (lasted * left).checked_div(vnodes - left))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::view_of;
    use shoal_proto::types::{Member, NodeStats};

    #[test]
    fn the_time_left_follows_from_the_pace_so_far() {
        let (view, node_id) = (view_of(3, 3, 16), NodeId::new("new").unwrap());
        let record = view.record().unwrap();
        let begun =
            change::join(record, Member { node_id: node_id.clone(), ..record.members()[0].clone() }, 3)
                .unwrap();
        let minute = Duration::from_secs(60);
        assert_eq!(progress(&begun, &BTreeMap::new(), minute), ChangeProgress::new(12, 0, None));
        let stats = NodeStats { vnodes_owned: 12, vnodes_ready: 3, ..NodeStats::default() };
        let reports = [(node_id, NodeReport { stats, ..NodeReport::default() })].into();
        assert_eq!(progress(&begun, &reports, minute).left, Some(3 * minute));
    }
}
