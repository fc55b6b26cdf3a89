//! Tells RESP and gRPC clients that keep copies of keys when these change.
//!
//! A copy is as fresh as a read at ONE of this node, in whose memory the key must have changed before the client is told.
//!
//! - `remote` has their owners track the keys that this node does not own, and `sessions` is the owners' side.
//! - `own_writes` keeps a client from hearing of its own changes.

pub(crate) mod changes;
mod own_writes;
mod remote;
mod sessions;

pub(super) use own_writes::{Mark, OwnWrites};
pub(super) use remote::RemoteTracker;

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use shoal_node_base::limits;
use shoal_proto::types::Keyspace;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};
use tokio::sync::Notify;
use tokio_util::sync::DropGuard;

/// Parts of the table of readers, each with a lock of its own.
const PARTS: usize = 64;

/// What a client wants to be told of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Keys that it has read.
    Reads,
    /// Those that it has read right after `CLIENT CACHING YES`.
    OptIn,
    /// Those that it has read, but not right after `CLIENT CACHING NO`.
    OptOut,
    /// All keys that begin so.
    Prefixes(Vec<Bytes>),
}

/// A client that is told of changes, as long as anybody holds this.
#[derive(Debug)]
pub(crate) struct Tracking {
    pub(crate) mode: Mode,
    /// The number of the connection.
    client: u64,
    inbox: Arc<dyn Inbox>,
    /// It has read keys that only other nodes hear of.
    relies_on_peers: AtomicBool,
    /// With `NOLOOP`: the inbox, and what ends its task.
    own_writes: OnceLock<(Arc<OwnWrites>, DropGuard)>,
}

impl Tracking {
    pub(crate) fn own_writes(&self) -> Option<&OwnWrites> {
        self.own_writes.get().map(|(own, _)| &**own)
    }

    /// Whether it is told of this stored key without having read it.
    pub(crate) fn follows(&self, key: &[u8]) -> bool {
        let Mode::Prefixes(prefixes) = &self.mode else { return false };
        prefixes.is_empty() || prefixes.iter().any(|prefix| Keyspace::name_of(key).starts_with(prefix))
    }

    /// Takes the place of the same client's earlier tracking, whose copies it may still have.
    pub(crate) fn succeed(&self, earlier: &Self) {
        self.relies_on_peers.store(earlier.relies_on_peers.load(Relaxed), Relaxed);
        if earlier.own_writes().is_some_and(OwnWrites::may_withhold) {
            self.inbox.all_changed();
        }
    }
}

/// Keeps changes until the frontend passes them on to their client. It may be called under a lock of the store.
pub(crate) trait Inbox: Debug + Send + Sync {
    /// Notes a change of a stored key.
    fn changed(&self, key: &[u8]);

    /// Notes that any key may have changed.
    fn all_changed(&self);
}

/// The keys that one client has yet to be told of. Beyond a bound they become "any key".
#[derive(Debug, Default)]
pub(crate) struct ChangedKeys {
    keys: BTreeSet<Box<[u8]>>,
    bytes: usize,
    is_any: bool,
}

impl ChangedKeys {
    /// Whether one more item fits, if so many `items` and `bytes` of other kinds share the bound.
    pub(crate) fn has_room_beside(&self, items: usize, bytes: usize) -> bool {
        self.keys.len() + items < limits::NEWS && self.bytes + bytes < limits::NEWS_BYTES
    }

    /// Adds `key`, or gives up naming keys if there is no room [beside](Self::has_room_beside) the other items.
    pub(crate) fn insert_beside(&mut self, key: &[u8], items: usize, bytes: usize) {
        if self.is_any || !self.has_room_beside(items, bytes) {
            self.set_any();
        } else if self.keys.insert(key.into()) {
            self.bytes += key.len();
        }
    }

    pub(crate) fn set_any(&mut self) {
        *self = Self { is_any: true, ..Self::default() };
    }

    /// The keys in order; `None` if any may have changed.
    pub(crate) fn into_keys(self) -> Option<BTreeSet<Box<[u8]>>> {
        (!self.is_any).then_some(self.keys)
    }
}

/// The inbox of a client that is told nothing else.
#[derive(Debug, Default)]
struct KeyInbox {
    keys: Mutex<ChangedKeys>,
    arrived: Notify,
}

impl KeyInbox {
    fn take(&self) -> Option<Vec<Bytes>> {
        let keys = std::mem::take(&mut *self.keys.lock()).into_keys()?;
        Some(keys.into_iter().map(Bytes::from).collect())
    }
}

impl Inbox for KeyInbox {
    fn changed(&self, key: &[u8]) {
        self.keys.lock().insert_beside(key, 0, 0);
        self.arrived.notify_one();
    }

    fn all_changed(&self) {
        self.keys.lock().set_any();
        self.arrived.notify_one();
    }
}

/// Tracks keys for a gRPC client or another node, until it is dropped.
pub(crate) struct Invalidations {
    tracker: Arc<Tracker>,
    tracking: Arc<Tracking>,
    inbox: Arc<KeyInbox>,
}

impl Invalidations {
    pub(crate) fn new(tracker: Arc<Tracker>) -> Self {
        let client = tracker.next_pipeline.fetch_sub(1, Relaxed);
        let inbox = Arc::<KeyInbox>::default();
        Self { tracking: tracker.begin(client, Mode::Reads, inbox.clone()), tracker, inbox }
    }

    /// Call it before the read.
    pub(crate) fn track(&self, hash: u64, key: &[u8]) {
        self.tracker.reads(&self.tracking, Some(hash), key);
    }

    /// Stops tracking a key, and reports it as changed.
    pub(crate) fn untrack(&self, hash: u64, key: &[u8]) {
        self.tracker.part(hash).lock().remove(&(hash, self.tracking.client));
        self.inbox.changed(key);
    }

    /// Waits until a key may have changed.
    pub(crate) async fn arrived(&self) {
        self.inbox.arrived.notified().await;
    }

    /// The keys that have changed; `None` if any may have.
    pub(crate) fn take(&self) -> Option<Vec<Bytes>> {
        self.inbox.take()
    }
}

/// All clients that are told of changes, and of which.
pub struct Tracker {
    /// There are such clients.
    listens: AtomicBool,
    /// Numbers [`Invalidations`], downwards: RESP connections count upwards.
    next_pipeline: AtomicU64,
    // Both held for an instant, at times under a lock of the store.
    readers: RwLock<BTreeMap<u64, Weak<Tracking>>>,
    followers: RwLock<Vec<Weak<Tracking>>>,
    /// The hash of a key, and who has read it.
    read: [Mutex<BTreeSet<(u64, u64)>>; PARTS],
}

impl Default for Tracker {
    fn default() -> Self {
        Self {
            listens: AtomicBool::new(false),
            next_pipeline: AtomicU64::new(u64::MAX),
            readers: RwLock::default(),
            followers: RwLock::default(),
            read: [const { Mutex::new(BTreeSet::new()) }; PARTS],
        }
    }
}

impl Tracker {
    /// From now on the client is told of changes.
    pub(crate) fn begin(&self, client: u64, mode: Mode, inbox: Arc<dyn Inbox>) -> Arc<Tracking> {
        let tracking = Arc::new(Tracking {
            mode,
            client,
            inbox,
            relies_on_peers: false.into(),
            own_writes: OnceLock::new(),
        });
        let known = Arc::downgrade(&tracking);
        match tracking.mode {
            Mode::Prefixes(_) => self.followers.write().push(known),
            _ => drop(self.readers.write().insert(client, known)),
        }
        self.listens.store(true, Relaxed);
        tracking
    }

    /// The client is about to read this key, of whose changes the store tells by `hash`, if it does.
    pub(crate) fn reads(&self, tracking: &Tracking, hash: Option<u64>, key: &[u8]) {
        if matches!(tracking.mode, Mode::Prefixes(_)) {
            return;
        }
        let is_noted = hash.is_some_and(|hash| {
            let mut read = self.part(hash).lock();
            let note = (hash, tracking.client);
            let has_room = read.len() < limits::TRACKED_KEYS / PARTS || read.contains(&note);
            if has_room {
                read.insert(note);
            }
            has_room
        });
        if !is_noted {
            tracking.refuse(key);
        }
    }

    /// Forgets clients that are gone.
    pub(crate) fn sweep(&self) {
        if !self.listens.load(Relaxed) {
            return;
        }
        let is_here = |known: &Weak<Tracking>| known.strong_count() > 0;
        let mut followers = self.followers.write();
        followers.retain(is_here);
        let mut readers = self.readers.write();
        let gone: BTreeSet<u64> =
            readers.iter().filter(|(_, known)| !is_here(known)).map(|(client, _)| *client).collect();
        readers.retain(|client, _| !gone.contains(client));
        self.listens.store(!readers.is_empty() || !followers.is_empty(), Relaxed);
        drop(followers);
        drop(readers);
        if !gone.is_empty() {
            self.read.iter().for_each(|read| read.lock().retain(|(_, client)| !gone.contains(client)));
        }
    }

    fn part(&self, hash: u64) -> &Mutex<BTreeSet<(u64, u64)>> {
        &self.read[hash as usize % PARTS]
    }

    /// Who has read the key since it last changed.
    fn take_readers(&self, hash: u64) -> Vec<u64> {
        let mut read = self.part(hash).lock();
        let notes: Vec<_> = read.range((hash, 0)..=(hash, u64::MAX)).copied().collect();
        for note in &notes {
            read.remove(note);
        }
        notes.into_iter().map(|(_, client)| client).collect()
    }

    /// Whether there is anybody to be told of changes.
    #[must_use]
    pub fn listens(&self) -> bool {
        self.listens.load(Relaxed)
    }

    /// Tells all who keep copies to drop them.
    pub(crate) fn all_changed(&self) {
        self.all().iter().for_each(|tracking| tracking.inbox.all_changed());
    }

    fn all(&self) -> Vec<Arc<Tracking>> {
        let (followers, readers) = (self.followers.read(), self.readers.read());
        followers.iter().chain(readers.values()).filter_map(Weak::upgrade).collect()
    }

    /// Tells who keeps copies that a key has changed. As in Redis, the message names no database.
    pub fn changed(&self, hash: u64, key: &[u8]) {
        let clients = self.take_readers(hash);
        if !clients.is_empty() {
            let readers = self.readers.read();
            let readers = clients.iter().filter_map(|client| readers.get(client)?.upgrade());
            readers.for_each(|tracking| tracking.inbox.changed(key));
        }
        for tracking in self.followers.read().iter().filter_map(Weak::upgrade) {
            if tracking.follows(key) {
                tracking.inbox.changed(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(inbox: &KeyInbox) -> String {
        String::from_utf8(inbox.take().unwrap().join(&b' ')).unwrap()
    }

    #[test]
    fn who_has_read_a_key_is_told_once_that_it_has_changed() {
        let tracker = Tracker::default();
        assert!(!tracker.listens());
        let inbox: [Arc<KeyInbox>; 3] = Default::default();
        let [a, b] = [1, 2].map(|n| tracker.begin(n, Mode::Reads, inbox[n as usize].clone()));
        assert!(tracker.listens());
        tracker.reads(&a, Some(7), b"seven");
        tracker.reads(&a, Some(7), b"seven");
        tracker.reads(&b, Some(7), b"seven");
        tracker.reads(&b, Some(8), b"eight");
        tracker.changed(7, b"seven");
        tracker.changed(7, b"seven");
        assert_eq!([told(&inbox[1]), told(&inbox[2])], ["seven", "seven"]);
        // Nobody would tell of it.
        tracker.reads(&a, None, b"far");
        assert_eq!(told(&inbox[1]), "far");
        drop(b);
        tracker.sweep();
        assert!(tracker.take_readers(8).is_empty() && tracker.listens());
        drop(a);
        tracker.sweep();
        assert!(!tracker.listens());
    }

    #[test]
    fn who_follows_prefixes_is_told_of_every_key_that_begins_so() {
        let tracker = Tracker::default();
        let inbox: [Arc<KeyInbox>; 2] = Default::default();
        let all = tracker.begin(1, Mode::Prefixes(Vec::new()), inbox[0].clone());
        let some = tracker.begin(2, Mode::Prefixes(vec!["a:".into(), "b:".into()]), inbox[1].clone());
        for key in ["a:1", "b", "b:2"] {
            tracker.changed(1, key.as_bytes());
        }
        assert_eq!([told(&inbox[0]), told(&inbox[1])], ["a:1 b b:2", "a:1 b:2"]);
        drop((all, some));
    }

    #[test]
    fn what_there_is_no_room_for_is_told_at_once() {
        let tracker = Tracker::default();
        let inbox = Arc::<KeyInbox>::default();
        let tracking = tracker.begin(1, Mode::Reads, inbox.clone());
        let most = (limits::TRACKED_KEYS / PARTS) as u64;
        (0..most).for_each(|n| tracker.reads(&tracking, Some(n * PARTS as u64), b"noted"));
        assert_eq!(told(&inbox), "");
        tracker.reads(&tracking, Some(0), b"noted already");
        assert_eq!(told(&inbox), "");
        tracker.reads(&tracking, Some(most * PARTS as u64), b"beyond");
        assert_eq!(told(&inbox), "beyond");
    }
}
