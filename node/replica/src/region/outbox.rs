//! Pure: the copies that wait for one link. Times count from the node's start.

use shoal_node_base::limits;
use shoal_proto::types::{Change, Key, Value};
use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

/// Of a large collection only the newest version crosses, so often.
pub(super) const COALESCED_FOR: Duration = Duration::from_millis(250);

/// A change, and when it was made.
pub(super) type Waiting = (Change, Duration);

#[derive(Default)]
pub(super) struct Outbox {
    queue: VecDeque<Waiting>,
    collections: BTreeMap<Key, Waiting>,
    collections_due: Duration,
    /// Of the changes that wait or are on their way.
    pub(super) bytes: usize,
}

impl Outbox {
    /// False if there is no room.
    pub(super) fn push(&mut self, change: Change, now: Duration) -> bool {
        if self.bytes + change.bytes() > limits::REGION_BACKLOG_BYTES {
            return false;
        }
        self.bytes += change.bytes();
        match &change {
            Change::Entry(key, entry)
                if entry
                    .value()
                    .and_then(Value::collection)
                    .is_some_and(|it| it.size() > limits::SMALL_COLLECTION_BYTES) =>
            {
                let replaced = self.collections.insert(key.clone(), (change, now));
                self.bytes -= replaced.map_or(0, |(older, _)| older.bytes());
            }
            _ => self.queue.push_back((change, now)),
        }
        true
    }

    /// The next batch. Its bytes count until the caller subtracts them.
    pub(super) fn take(&mut self, now: Duration) -> Vec<Waiting> {
        if now >= self.collections_due && !self.collections.is_empty() {
            self.queue.extend(std::mem::take(&mut self.collections).into_values());
            self.collections_due = now + COALESCED_FOR;
        }
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < limits::REGION_BATCH_BYTES
            && let Some(waiting) = self.queue.pop_front()
        {
            bytes += waiting.0.bytes();
            batch.push(waiting);
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Entry, Tag};

    #[test]
    fn copies_on_their_way_count_against_the_bound() {
        let value = Value::new(vec![0; 1 << 20]).unwrap();
        let change = Change::Entry(Key::new("key").unwrap(), Entry::live(Tag::FIRST, 0, None, value));
        let mut outbox = Outbox::default();
        let taken = (0..100).filter(|_| outbox.push(change.clone(), Duration::ZERO)).count();
        assert_eq!((taken, outbox.take(Duration::ZERO).len()), (63, 1));
        assert!(!outbox.push(change, Duration::ZERO));
    }
}
