//! Lets the work of background workers gather.

use shoal_membership::ClusterView;
use shoal_node_base::limits;
use std::{ops::RangeInclusive, time::Duration};

const REST_PER_NODE: Duration = Duration::from_millis(5);
const LONGEST_REST: Duration = Duration::from_millis(500);

/// Lets further changes gather after a worker has looked at `view`. A change after a quiet time is still seen at once.
///
/// When a zone restarts, each of its nodes changes the view several times, and a worker looks at all members or vnodes in each view.
pub async fn rest_after(view: &ClusterView) {
    let nodes = view.nodes().len();
    if limits::is_large_cluster(view.record().map_or(nodes, |_| view.members().len())) {
        tokio::time::sleep(LONGEST_REST.min(REST_PER_NODE * nodes as u32)).await;
    }
}

/// The pause `within` these bounds in which `wanted` items gather, if so many have `come` in the time that has `passed`. A message costs
/// the same with few items as with many.
pub fn pause_for(wanted: u64, (come, passed): (u64, Duration), within: RangeInclusive<Duration>) -> Duration {
    let nanos = (passed.as_nanos() * u128::from(wanted)).checked_div(come.into()).unwrap_or(u128::MAX);
    Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX)).clamp(*within.start(), *within.end())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_shortens_as_items_come_faster() {
        let ms = Duration::from_millis;
        let pauses = [0, 1, 50, 10_000].map(|come| pause_for(10, (come, ms(100)), ms(5)..=ms(50)));
        assert_eq!(pauses, [50, 50, 20, 5].map(ms));
    }
}
