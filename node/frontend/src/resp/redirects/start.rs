//! Keeps a node that has just started from telling its map before it has met the other members.
//!
//! Until then it comes first for every slot itself. A client that got such a map would send it all requests, and libraries
//! learn nothing from the `MOVED` of a pipeline.

use crate::resp::{RespFrontend, command::live_nodes};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// After so long a start, the members that are still missing count as dead. ioredis waits no longer for a map.
const PATIENCE: Duration = Duration::from_secs(1);
/// No event tells of a new stream.
const LOOK_EVERY: Duration = Duration::from_millis(5);

impl RespFrontend {
    /// Returns once this node has met all members, or has run for too long to wait for them. `None` if that is so already.
    pub(in crate::resp) fn meeting_members(&self) -> Option<impl Future<Output = ()> + '_> {
        let left = PATIENCE.checked_sub(Duration::from_millis(self.info.stats().uptime_ms))?;
        let met = async {
            while !self.has_met_members() {
                sleep(LOOK_EVERY).await;
            }
        };
        (!self.has_met_members()).then_some(async move { timeout(left, met).await.unwrap_or_default() })
    }

    /// A member's stream may arrive before gossip tells its address, or after.
    fn has_met_members(&self) -> bool {
        let live = live_nodes(&*self.info);
        let mut members = self.info.status().nodes.into_iter().filter(|node| node.member);
        members.all(|node| live.contains(&node.info.node_id) && !node.info.addresses.resp.is_empty())
    }
}
