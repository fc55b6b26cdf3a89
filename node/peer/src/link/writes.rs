//! The writes of users that the peer of a link has not answered yet, so that later requests can follow them.

use bytes::Bytes;
use parking_lot::Mutex;
use shoal_proto::types::{Cause, Key, ReplicaOp};
use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};
use tokio::{sync::Notify, time::timeout};

/// A peer answers writes in order, so two counts tell which are pending.
#[derive(Default)]
pub struct PendingWrites {
    begun: AtomicU64,
    ended: AtomicU64,
    /// Nobody waits for the peer until so many writes have ended, because a wait for them has timed out.
    overdue: AtomicU64,
    progress: Notify,
    /// How many writes each key has. Only the bulk stream counts them: the other carries too many.
    keys: Option<Mutex<BTreeMap<Bytes, usize>>>,
}

/// One write, with its key if that is counted.
pub(super) struct PendingWrite(Option<Bytes>);

impl PendingWrites {
    pub(super) fn new(is_bulk: bool) -> Self {
        Self { keys: is_bulk.then(Mutex::default), ..Self::default() }
    }

    /// `None` unless `op` is a write of a user.
    pub(super) fn begin(&self, op: &ReplicaOp) -> Option<PendingWrite> {
        let key = match op {
            ReplicaOp::Write { key, cause: Cause::User, .. } => Some(key),
            ReplicaOp::WriteEach(_) => None,
            _ => return None,
        };
        Some(self.begin_on(key))
    }

    /// A write of this key, or a batch with writes.
    pub(super) fn begin_on(&self, key: Option<&Key>) -> PendingWrite {
        self.begun.fetch_add(1, SeqCst);
        PendingWrite(self.keys.as_ref().zip(key).map(|(keys, key)| {
            *keys.lock().entry(key.to_bytes()).or_default() += 1;
            key.to_bytes()
        }))
    }

    /// The write was answered, or has failed.
    pub(super) fn end(&self, PendingWrite(key): PendingWrite) {
        if let Some((keys, key)) = self.keys.as_ref().zip(key)
            && let Entry::Occupied(mut count) = keys.lock().entry(key)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        self.ended.fetch_add(1, SeqCst);
        self.progress.notify_waiters();
    }

    /// Whether `op` concerns a key with a pending write.
    #[must_use]
    pub fn precede(&self, op: &ReplicaOp) -> bool {
        op.keys().any(|key| self.concern(key.as_bytes()))
    }

    /// Whether `key` has a pending write.
    #[must_use]
    #[inline]
    pub fn concern(&self, key: &[u8]) -> bool {
        self.last().is_some() && self.keys.as_ref().is_some_and(|keys| keys.lock().contains_key(key))
    }

    /// Whether there are none.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.last().is_none()
    }

    /// Waits for the writes that are pending now, at most for `limit`. `None` if there is nothing to wait for.
    pub fn answered(self: &Arc<Self>, limit: Duration) -> Option<impl Future<Output = ()> + Send + use<>> {
        let last = self.last().filter(|_| self.ended.load(SeqCst) >= self.overdue.load(SeqCst))?;
        let writes = self.clone();
        Some(async move {
            if timeout(limit, writes.reach(last)).await.is_err() {
                writes.overdue.fetch_max(last, SeqCst);
            }
        })
    }

    /// Waits for the writes that are pending now, even if an earlier wait has given up on them.
    pub async fn ended(&self) {
        self.reach(self.begun.load(SeqCst)).await;
    }

    /// The number of the last write, if any is pending.
    #[inline]
    fn last(&self) -> Option<u64> {
        Some(self.begun.load(SeqCst)).filter(|begun| *begun > self.ended.load(SeqCst))
    }

    async fn reach(&self, count: u64) {
        loop {
            let progress = self.progress.notified();
            if self.ended.load(SeqCst) >= count {
                return;
            }
            progress.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use shoal_proto::types::{Entry, Tag};

    fn key(name: &'static str) -> Key {
        Key::new(name).unwrap()
    }

    fn write(name: &'static str) -> ReplicaOp {
        ReplicaOp::Write { key: key(name), entry: Entry::tombstone(Tag::FIRST), cause: Cause::User }
    }

    #[test]
    fn requests_follow_the_writes_of_their_key_until_the_last_has_ended() {
        let writes = PendingWrites::new(true);
        let is_followed = |name| writes.precede(&ReplicaOp::ReadVersion { key: key(name) });
        let [first, second] = [(); 2].map(|()| writes.begin(&write("k")).unwrap());
        writes.end(first);
        assert_eq!(["k", "other"].map(is_followed), [true, false]);
        writes.end(second);
        assert!(!is_followed("k"));
    }

    #[tokio::test]
    async fn a_wait_covers_earlier_writes_only_and_a_silent_peer_is_waited_for_once() {
        let (writes, long) = (Arc::new(PendingWrites::new(false)), Duration::from_secs(600));
        assert!(writes.answered(long).is_none());
        let first = writes.begin(&write("a")).unwrap();
        let mut answered = writes.answered(long).unwrap().boxed();
        let second = writes.begin(&write("b")).unwrap();
        assert_eq!((&mut answered).now_or_never(), None);
        writes.end(first);
        answered.await;

        writes.answered(Duration::ZERO).unwrap().await;
        let _third = writes.begin(&write("c"));
        assert!(writes.answered(long).is_none());
        writes.end(second);
        assert!(writes.answered(long).is_some());
    }
}
