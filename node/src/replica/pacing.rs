//! Paces the workers that follow the view of a large cluster.
//!
//! When a zone restarts, each of its nodes changes the view several times, and a worker looks at all members or vnodes in each view.

use crate::limits;
use shoal_membership::ClusterView;
use std::time::Duration;

const REST_PER_NODE: Duration = Duration::from_millis(5);
const LONGEST_REST: Duration = Duration::from_millis(500);

/// Lets further changes gather after a worker has looked at `view`. A change after a quiet time is still seen at once.
pub(crate) async fn rest_after(view: &ClusterView) {
    let nodes = view.nodes().len();
    if limits::is_large_cluster(view.record().map_or(nodes, |_| view.members().len())) {
        tokio::time::sleep(LONGEST_REST.min(REST_PER_NODE * nodes as u32)).await;
    }
}
