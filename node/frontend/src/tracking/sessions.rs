//! Tracks this node's keys for other nodes, as it does for a near cache.

use super::{Invalidations, RemoteTracker};
use parking_lot::Mutex;
use shoal_node_base::limits;
use shoal_peer::message::Invalidate;
use shoal_proto::{
    copies,
    types::{Key, NodeId},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::{Instant, timeout};

/// A session ends when its peer has been silent for so long.
const LEASE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Sessions(Mutex<BTreeMap<NodeId, Session>>);

struct Session {
    /// Differs from those of earlier sessions, and of earlier starts.
    id: u64,
    invalidations: Arc<Invalidations>,
    reads: usize,
    heard: Instant,
}

impl RemoteTracker {
    /// Reports the next change of each key to `peer`. Returns the id of its session.
    pub(crate) fn track_for(self: Arc<Self>, peer: &NodeId, keys: &[Key]) -> u64 {
        let (mut sessions, now) = (self.sessions.0.lock(), Instant::now());
        let session = sessions.entry(peer.clone()).or_insert_with(|| {
            let invalidations = Arc::new(Invalidations::new(self.tracker.clone()));
            tokio::spawn(report(Arc::downgrade(&self), peer.clone(), invalidations.clone()));
            let id = self.coordinator.now().0.rotate_left(20) ^ invalidations.tracking.client;
            Session { id, invalidations, reads: 0, heard: now }
        });
        (session.reads, session.heard) = (session.reads + keys.len(), now);
        for key in keys {
            self.tracker.reads(
                &session.invalidations.tracking,
                self.coordinator.hears_of(key),
                key.as_bytes(),
            );
        }
        session.id
    }
}

/// Sends the changes of a session, and ends it if one may be lost. The next heartbeat of `peer` then finds another id.
async fn report(remote: Weak<RemoteTracker>, peer: NodeId, invalidations: Arc<Invalidations>) {
    let is_valid = |it: &Session| it.heard.elapsed() < LEASE && it.reads < limits::PIPELINE_TRACKED_READS;
    loop {
        _ = timeout(copies::HEARTBEAT, invalidations.arrived()).await;
        let Some(remote) = remote.upgrade() else { return };
        let keys = invalidations.take();
        let is_told = keys.as_ref().is_some_and(Vec::is_empty)
            || remote.coordinator.bus.ask(&peer, Invalidate { keys }, limits::ORDER_PATIENCE).await.is_some();
        let mut sessions = remote.sessions.0.lock();
        if !is_told || !sessions.get(&peer).is_some_and(is_valid) {
            sessions.remove(&peer);
            return;
        }
    }
}
