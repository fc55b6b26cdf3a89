//! Confirms the map of the cluster port while clients send commands astray: all nodes in it must answer.
//!
//! Nodes notice a freeze at different times. A client that has learnt of it from one node seems astray to another, whose `MOVED` would
//! give it the frozen node back. node-redis then waits for that node for ever.
//!
//! **Cost:** a few pings each second to every member, for a minute after a stray.

use crate::resp::RespFrontend;
use futures::future::join_all;
use shoal_peer::message::Ping;
use shoal_proto::types::UnixMillis;
use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};
use tokio::sync::Notify;

/// How long the answers count. No node is taken for dead so soon.
const VALID: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(400);
/// Rounds of pings after a stray, so that the next one of a quiet client finds the map confirmed.
const ROUNDS: usize = 150;

#[derive(Debug, Default)]
pub(super) struct Confirmation {
    wanted: Notify,
    until: AtomicU64,
}

impl Confirmation {
    pub(super) fn ask(&self) {
        self.wanted.notify_one();
    }

    pub(super) fn give(&self, asked_at: UnixMillis) {
        self.until.store(asked_at.0 + VALID.as_millis() as u64, Relaxed);
    }

    pub(super) fn holds(&self, now: UnixMillis) -> bool {
        now.0 < self.until.load(Relaxed)
    }
}

impl RespFrontend {
    /// Runs for ever.
    pub(super) async fn confirm_maps(&self) {
        let confirmation = &self.redirects.confirmation;
        loop {
            confirmation.wanted.notified().await;
            let Some(bus) = &self.bus else { continue };
            for _ in 0..ROUNDS {
                let Some(map) = self.redirects.on_cluster_port.get() else { break };
                let now = self.backend.now();
                let pings =
                    Vec::from_iter(map.nodes[1..].iter().map(|other| bus.ask(&other.node, Ping, VALID)));
                if join_all(pings).await.iter().all(Option::is_some) {
                    confirmation.give(now);
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}
