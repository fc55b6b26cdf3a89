//! Passes on what the store tells of changes: to the clients that track keys, and to those that subscribe to events.

use super::Tracker;
use shoal_node_coordinator::{Coordinator, Listener, pubsub::Bus};
use std::sync::Arc;

/// Reports the changes of the node's store to `tracker` from now on, and its expiries to subscribers.
pub fn report_changes(coordinator: &Coordinator, tracker: Arc<Tracker>) {
    coordinator.listen(Arc::new(Changes(tracker, coordinator.bus.clone())));
}

struct Changes(Arc<Tracker>, Arc<Bus>);

impl Listener for Changes {
    fn listens(&self) -> bool {
        self.0.listens()
    }

    fn changed(&self, hash: u64, key: &[u8]) {
        self.0.changed(hash, key);
    }

    fn expired(&self, key: &[u8]) {
        self.1.expired(key);
    }

    fn fields_expired(&self, key: &[u8]) {
        self.1.fields_expired(key);
    }
}
