//! Tracks the keys that this node does not own or may lack, through their owners.
//!
//! Any owner may answer a read, and may lag behind the others. So all of them track the key before it is read, and the first
//! report counts. If one does not answer, the key is invalidated right after the read. If one may have forgotten its keys, or was
//! down and has returned, the clients that rely on peers drop all copies.

use super::{Tracker, Tracking, sessions::Sessions};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use shoal_node_base::{limits, runtime_config::RuntimeConfig};
use shoal_node_coordinator::Coordinator;
use shoal_peer::message::Track;
use shoal_proto::{
    copies,
    types::{Key, NodeId},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::sleep;

/// A read waits for a silent owner for one part in so many of the request timeout.
const PATIENCE: u32 = 4;

/// This node's end of tracking between nodes.
pub(crate) struct RemoteTracker {
    pub(super) tracker: Arc<Tracker>,
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) live: Arc<RuntimeConfig>,
    owners: Mutex<Owners>,
    pub(super) sessions: Sessions,
}

#[derive(Default)]
struct Owners {
    /// This node's session at each. No read waits for one that has `None`, until it answers a heartbeat.
    sessions: BTreeMap<NodeId, Option<u64>>,
    /// Those that were down when a key of theirs was tracked. One may return in time to answer the read with the only copy, whose
    /// expiry nobody would report.
    absent: BTreeSet<NodeId>,
    epoch: [u64; 4],
}

impl RemoteTracker {
    pub(crate) fn new(
        tracker: Arc<Tracker>,
        coordinator: Arc<Coordinator>,
        live: Arc<RuntimeConfig>,
    ) -> Self {
        Self { tracker, coordinator, live, owners: Mutex::default(), sessions: Sessions::default() }
    }

    /// The client may read `keys`, wherever they are, once this has returned.
    pub(crate) async fn track(&self, tracking: Arc<Tracking>, keys: Vec<Key>) {
        self.follow_owners();
        let mut calls = BTreeMap::<NodeId, Vec<Key>>::new();
        for key in &keys {
            self.tracker.reads(&tracking, Some(self.coordinator.tracking_hash(key)), key.as_bytes());
            if self.coordinator.hears_every_change(key).is_none() {
                tracking.relies_on_peers.store(true, Relaxed);
                let (owners, absent) = self.coordinator.other_owners(key);
                self.owners.lock().absent.extend(absent);
                if owners.is_empty() {
                    tracking.refuse(key.as_bytes());
                }
                owners.into_iter().for_each(|owner| calls.entry(owner).or_default().push(key.clone()));
            }
        }
        join_all(calls.into_iter().map(|(owner, keys)| self.track_at(owner, &tracking, keys))).await;
        // A hot copy may be older than what the owners now track.
        keys.iter().for_each(|key| self.coordinator.hot.invalidate(key));
    }

    async fn track_at(&self, owner: NodeId, tracking: &Tracking, keys: Vec<Key>) {
        let is_silent = self.owners.lock().sessions.get(&owner) == Some(&None);
        let fits = keys.iter().map(|key| size_of::<Key>() + key.as_bytes().len()).sum::<usize>()
            <= limits::ATOMIC_BYTES;
        if is_silent || !fits || !self.call(owner, keys.clone(), self.live.request_timeout() / PATIENCE).await
        {
            keys.iter().for_each(|key| tracking.refuse(key.as_bytes()));
        }
    }

    /// Returns whether `owner` has answered.
    async fn call(&self, owner: NodeId, keys: Vec<Key>, timeout: Duration) -> bool {
        let session = self.coordinator.bus.ask(&owner, Track { keys }, timeout).await;
        let before = self.owners.lock().sessions.insert(owner, session).flatten();
        if before.is_some() && before != session {
            self.invalidate(None);
        }
        session.is_some()
    }

    /// Tells clients of changes on other nodes; `None` if any key may have changed there.
    pub(crate) fn invalidate(&self, keys: Option<&[Bytes]>) {
        let Some(keys) = keys else {
            return self.dependents().for_each(|tracking| tracking.inbox.all_changed());
        };
        for key in keys.iter().filter_map(|key| Key::new(key.clone()).ok()) {
            self.tracker.changed(self.coordinator.tracking_hash(&key), key.as_bytes());
        }
    }

    fn dependents(&self) -> impl Iterator<Item = Arc<Tracking>> {
        self.tracker.all().into_iter().filter(|tracking| tracking.relies_on_peers.load(Relaxed))
    }

    /// New owners track nothing, and neither do those that were down.
    fn follow_owners(&self) {
        let (epoch, mut owners) = (self.coordinator.tracking_epoch(), self.owners.lock());
        let has_returned = owners.absent.iter().any(|owner| self.coordinator.is_back(owner));
        if mem::replace(&mut owners.epoch, epoch) != epoch || has_returned {
            owners.absent.clear();
            drop(owners);
            self.invalidate(None);
        }
    }

    /// Keeps the sessions alive while clients rely on them, and finds those that have ended. It never returns.
    pub(crate) async fn send_heartbeats(&self) {
        loop {
            sleep(copies::HEARTBEAT).await;
            self.follow_owners();
            let timeout = self.live.request_timeout();
            join_all(self.needed_owners().into_iter().map(|owner| self.call(owner, Vec::new(), timeout)))
                .await;
        }
    }

    /// Forgets the others.
    fn needed_owners(&self) -> Vec<NodeId> {
        let sessions = &mut self.owners.lock().sessions;
        if !sessions.is_empty() {
            let (is_used, living) = (self.dependents().next().is_some(), self.coordinator.bus.living_peers());
            sessions.retain(|owner, session| is_used && (session.is_some() || living.contains(owner)));
        }
        sessions.keys().cloned().collect()
    }
}
