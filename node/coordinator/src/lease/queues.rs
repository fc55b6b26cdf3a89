//! The requests that wait for a load at this node. Only the first in a key's queue asks the owner.

use parking_lot::Mutex;
use shoal_node_base::limits;
use shoal_proto::types::{Key, Version};
use std::{collections::BTreeMap, sync::Arc};

/// Its holder is first. It keeps the value that an earlier holder has heard of.
type Queue = tokio::sync::Mutex<Option<Version>>;

#[derive(Default)]
pub(crate) struct Queues(Mutex<State>);

#[derive(Default)]
struct State {
    /// Each with its length.
    queues: BTreeMap<Key, (Arc<Queue>, usize)>,
    waiters: usize,
}

/// A request's place in a queue.
pub(super) struct Waiter<'a> {
    queues: &'a Queues,
    key: &'a Key,
    pub(super) queue: Arc<Queue>,
}

impl Queues {
    /// `None` if too many wait.
    pub(super) fn join<'a>(&'a self, key: &'a Key) -> Option<Waiter<'a>> {
        let mut state = self.0.lock();
        if state.waiters >= limits::LEASE_WAITERS {
            return None;
        }
        state.waiters += 1;
        let (queue, length) = state.queues.entry(key.clone()).or_default();
        *length += 1;
        Some(Waiter { queues: self, key, queue: queue.clone() })
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut state = self.queues.0.lock();
        state.waiters -= 1;
        match state.queues.get_mut(self.key) {
            Some((_, length)) if *length > 1 => *length -= 1,
            _ => drop(state.queues.remove(self.key)),
        }
    }
}
