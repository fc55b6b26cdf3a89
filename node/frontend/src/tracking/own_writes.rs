//! `NOLOOP`: keeps a client from hearing of its own changes.
//!
//! A store does not know whose write it takes. So the change of a key that the client has written is withheld. The key is tracked
//! again, and its newest version is compared with those that the client's writes have made. In any doubt the client is told.

use super::{Inbox, KeyInbox, Mode, RemoteTracker, Tracking};
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use shoal_node_base::limits;
use shoal_proto::types::{Key, Keyspace, Tag, UnixMillis};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{Arc, Weak},
};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::CancellationToken;
use xxhash_rust::xxh3::xxh3_64;

/// How many writes of a key are remembered.
const WRITES: usize = 4;

/// Names a version that a write has made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    revision: Tag,
    /// The expiry of its value; `None` for a tombstone.
    expiry: Option<Option<UnixMillis>>,
    /// The hash of its name, if an edit has made it. All edits of a round have one revision.
    name: Option<u64>,
}

impl Mark {
    pub(crate) fn new(revision: Tag, expiry: Option<Option<UnixMillis>>) -> Self {
        Self { revision, expiry, name: None }
    }

    pub(crate) fn of_edit(self, name: &[u8]) -> Self {
        Self { name: Some(xxh3_64(name)), ..self }
    }
}

/// Stands before the inbox of a client.
#[derive(Debug)]
pub(crate) struct OwnWrites {
    inbox: Arc<dyn Inbox>,
    /// By the hash of the key.
    written: Mutex<BTreeMap<u64, Written>>,
    withheld: KeyInbox,
}

#[derive(Debug, Default)]
struct Written {
    /// The latest first. Each closes when its write is over.
    writes: VecDeque<watch::Receiver<BTreeSet<Mark>>>,
    /// Another client has changed the key since. Or this one has read it, perhaps from an owner that the write has yet to reach.
    is_outdated: bool,
}

impl Inbox for OwnWrites {
    fn changed(&self, key: &[u8]) {
        let may_be_own = self.written.lock().get(&xxh3_64(key)).is_some_and(|it| !it.is_outdated);
        if may_be_own { self.withheld.changed(key) } else { self.inbox.changed(key) }
    }

    fn all_changed(&self) {
        self.inbox.all_changed();
    }
}

impl OwnWrites {
    /// The client is about to write `keys`. Add the versions that it makes to the result, and then drop that.
    pub(crate) fn writes<'k>(&self, keys: impl Iterator<Item = &'k Key>) -> watch::Sender<BTreeSet<Mark>> {
        let (marks, mut written) = (watch::Sender::default(), self.written.lock());
        for key in keys {
            if written.len() == limits::NEWS {
                // Only the latest writes still have changes on their way.
                written.clear();
            }
            let Written { writes, is_outdated } = written.entry(xxh3_64(key.as_bytes())).or_default();
            writes.truncate(if std::mem::take(is_outdated) { 0 } else { WRITES - 1 });
            writes.push_front(marks.subscribe());
        }
        marks
    }

    /// The client is about to read `key`.
    pub(crate) fn reads(&self, key: &Key) {
        self.written.lock().entry(xxh3_64(key.as_bytes())).and_modify(|it| it.is_outdated = true);
    }

    pub(super) fn may_withhold(&self) -> bool {
        !self.written.lock().is_empty()
    }

    /// Passes on the withheld changes that others may have made, for ever.
    async fn sort_out(&self, remote: &RemoteTracker, tracking: &Weak<Tracking>) {
        loop {
            self.withheld.arrived.notified().await;
            match self.withheld.take() {
                Some(keys) => {
                    _ = join_all(keys.into_iter().map(|key| self.check(remote, tracking, key))).await
                }
                None => self.inbox.all_changed(),
            }
        }
    }

    async fn check(&self, remote: &RemoteTracker, tracking: &Weak<Tracking>, key: Bytes) {
        let found = timeout(remote.live.request_timeout(), self.find_write(remote, tracking, &key)).await;
        if found.ok().flatten().is_none() {
            // Its next change needs no check.
            self.written.lock().entry(xxh3_64(&key)).and_modify(|it| it.is_outdated = true);
            self.inbox.changed(&key);
        }
    }

    /// `None` unless a write of the client has made the newest version of `key`.
    async fn find_write(&self, remote: &RemoteTracker, tracking: &Weak<Tracking>, key: &Bytes) -> Option<()> {
        let stored = Key::new(key.clone()).ok()?;
        remote.track(tracking.upgrade()?, vec![stored.clone()]).await;
        let newest = remote.coordinator.newest_version(stored).await?;
        let mark = Mark::new(newest.revision(), (!newest.dead).then_some(newest.expires_at));
        let either = [mark, mark.of_edit(Keyspace::name_of(key))];
        let writes = self.written.lock().get(&xxh3_64(key))?.writes.clone();
        for mut write in writes {
            if write.wait_for(|made| either.iter().any(|it| made.contains(it))).await.is_ok() {
                return Some(());
            }
        }
        None
    }
}

impl Tracking {
    /// Tells the client that nobody would report a change of `key`.
    pub(super) fn refuse(&self, key: &[u8]) {
        self.own_writes().map_or(&self.inbox, |own| &own.inbox).changed(key);
    }
}

impl RemoteTracker {
    /// From now on the client is told of the changes that others make.
    pub(crate) fn begin_without_own(
        self: Arc<Self>,
        client: u64,
        mode: Mode,
        inbox: Arc<dyn Inbox>,
    ) -> Arc<Tracking> {
        let own = Arc::new(OwnWrites { inbox, written: Mutex::default(), withheld: KeyInbox::default() });
        let (tracking, ended) = (self.tracker.begin(client, mode, own.clone()), CancellationToken::new());
        tracking.own_writes.get_or_init(|| (own.clone(), ended.clone().drop_guard()));
        let known = Arc::downgrade(&tracking);
        tokio::spawn(async move { ended.run_until_cancelled(own.sort_out(&self, &known)).await });
        tracking
    }
}
