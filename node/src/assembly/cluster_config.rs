//! Applies the cluster's settings, users, quotas and libraries to the parts of a node.

use super::core::Core;
use shoal_node_frontend::resp::RespFrontend;
use std::sync::Arc;

/// Applies those of the stored record now, and those of each later record before the node acknowledges it.
pub(super) fn follow(core: &Core, resp: &Arc<RespFrontend>) {
    // The frontend owns the ledger through the coordinator.
    let (live, auth, resp) = (core.live.clone(), core.auth.clone(), Arc::downgrade(resp));
    core.replicas.local.ring.follow_config(Box::new(move |config| {
        live.follow_cluster(&config.settings);
        auth.follow_cluster(config);
        if let Some(resp) = resp.upgrade() {
            resp.follow_libraries(config);
        }
    }));
}
