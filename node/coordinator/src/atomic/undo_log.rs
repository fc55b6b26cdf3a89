//! Makes the backup of a single-slot database one instant, without stopping its clients.
//!
//! While a log is open, the leader notes what each key held before its first round since. The backup scans the database as usual, and
//! reads the log after each page: what that has for a key takes the place of the scanned value. The log ends early if it may have
//! missed an edit, outgrows its bound or is not read. It is complete only if a quorum knows of no other leader meanwhile.
//!
//! The leader neither guesses nor edits in place while a log is open.

use super::{evidence::Evidence, forward::leaders};
use crate::Coordinator;
use bytes::Bytes;
use futures::{FutureExt as _, future::join_all};
use parking_lot::Mutex;
use shoal_membership::{ClusterView, ring::vnode_of_slot};
use shoal_node_base::limits;
use shoal_peer::message::{Call, HasRival, OldValue, PeerError, Reply, Request, Served};
use shoal_proto::types::{
    Consistency, Database, Entry, Fence, Key, Keyspace, NodeId, Tag, UnixMillis, Vnode,
};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

/// How long a log waits to be read.
const IDLE: Duration = Duration::from_secs(120);
/// How long the leader has to answer, and the other owners.
const ANSWER: Duration = Duration::from_secs(3);
const RIVAL_ANSWER: Duration = Duration::from_secs(1);
/// What a key is charged beside its bytes.
const KEY_OVERHEAD: usize = 64;

/// The logs of one leader, by their numbers.
#[derive(Default)]
pub(super) struct UndoLogs {
    /// Spares rounds the lock while there is none.
    has_any: AtomicBool,
    // Never held across an await.
    open: Mutex<BTreeMap<u64, UndoLog>>,
}

struct UndoLog {
    keyspace: Keyspace,
    vnode: Vnode,
    /// A flush, a change of owners and a restart of one all change it.
    fence: Option<Fence>,
    first_ballot: Option<Tag>,
    noted: BTreeSet<Key>,
    unread: VecDeque<(Bytes, Option<Entry>)>,
    /// The rest of a value that is longer than a page.
    begun: Option<OldValue>,
    bytes: usize,
    read_at: UnixMillis,
}

impl UndoLogs {
    /// Whether edits of `vnode` must take rounds in two phases: only their bases are certain.
    #[inline]
    pub(super) fn cover(&self, vnode: Vnode) -> bool {
        self.has_any.load(SeqCst) && self.open.lock().values().any(|log| log.vnode == vnode)
    }

    /// Notes a round before its operations run.
    pub(super) fn note(&self, vnode: Vnode, evidence: &Evidence, may_write: bool, now: UnixMillis) {
        self.with(now, |logs| logs.retain(|_, log| log.vnode != vnode || log.note(evidence, may_write, now)));
    }

    fn with<T>(&self, now: UnixMillis, work: impl FnOnce(&mut BTreeMap<u64, UndoLog>) -> T) -> T {
        let mut logs = self.open.lock();
        logs.retain(|_, log| now.saturating_since(log.read_at) < IDLE);
        let result = work(&mut logs);
        self.has_any.store(!logs.is_empty(), SeqCst);
        result
    }
}

impl UndoLog {
    /// Returns whether the log goes on.
    fn note(&mut self, evidence: &Evidence, may_write: bool, now: UnixMillis) -> bool {
        self.first_ballot.get_or_insert(evidence.ballot.tag);
        for (place, key) in evidence.keys.iter().enumerate().filter(|_| may_write) {
            if Keyspace::of(key.as_bytes()) != self.keyspace || self.noted.contains(key) {
                continue;
            }
            // The round cannot edit a key whose value was left out. The key shares the memory of its message.
            let (Ok(base), Ok(key)) = (evidence.base(place, now), Key::new(key.as_bytes().to_vec())) else {
                continue;
            };
            if base.entry.as_ref().and_then(Entry::value).is_some_and(|value| value.is_reference()) {
                return false;
            }
            self.bytes += KEY_OVERHEAD + key.as_bytes().len() + charge(base.entry.as_ref());
            self.unread.push_back((Bytes::copy_from_slice(Keyspace::name_of(key.as_bytes())), base.entry));
            self.noted.insert(key);
        }
        self.bytes <= limits::UNDO_LOG_BYTES
    }

    /// The next page, and whether more follows.
    fn read(&mut self, now: UnixMillis) -> (Vec<OldValue>, bool) {
        self.read_at = now;
        let (mut page, mut room) = (Vec::new(), limits::UNDO_PAGE_BYTES);
        while room > 0
            && let Some(mut old) = self.begun.take().or_else(|| self.next_value())
        {
            if let Some(part) = old.part.as_mut().filter(|part| part.len() > room) {
                let rest = Some(part.split_off(room));
                self.begun = Some(OldValue { part: rest, ..old.clone() });
            }
            room =
                room.saturating_sub(KEY_OVERHEAD + old.key.len() + old.part.as_ref().map_or(0, Bytes::len));
            page.push(old);
        }
        (page, self.begun.is_some() || !self.unread.is_empty())
    }

    fn next_value(&mut self) -> Option<OldValue> {
        let (key, entry) = self.unread.pop_front()?;
        self.bytes -= charge(entry.as_ref());
        let value = entry.as_ref().and_then(Entry::value);
        Some(OldValue {
            key,
            part: value
                .map(|value| value.collection().map_or_else(|| value.to_bytes(), |it| it.encode().into())),
            is_collection: value.is_some_and(|value| value.collection().is_some()),
            expires_at: entry.as_ref().and_then(Entry::key_expiry),
        })
    }
}

/// A long collection shares most of its memory with the next version.
fn charge(entry: Option<&Entry>) -> usize {
    entry.and_then(Entry::value).map_or(0, |value| value.long().map_or(value.size(), |_| limits::BULK_BYTES))
}

impl Coordinator {
    /// The leader of a single-slot database.
    #[doc(hidden)]
    pub fn leader_of(&self, database: Database) -> Option<NodeId> {
        let view = self.cluster.view();
        let leader = *leaders(&self.replicas, &view, place(&view, database)?.1).first()?;
        Some(view.member(leader).node_id.clone())
    }

    /// Makes a call about an undo log to `leader`, which may be this node.
    #[doc(hidden)]
    pub async fn ask_undo<C: Call>(
        self: &Arc<Self>,
        leader: &NodeId,
        call: C,
    ) -> Result<C::Reply, PeerError> {
        if leader != self.cluster.view().me() {
            return self.replicas.peers.ask(leader, call, ANSWER).await;
        }
        let reply = match self.clone().serve_undo(call.into()) {
            Served::Now(reply) => reply,
            Served::Later(reply) => Some(reply.await),
        };
        reply.and_then(C::open).ok_or(PeerError::UnknownCall)
    }

    pub(crate) fn serve_undo(self: Arc<Self>, request: Request) -> Served {
        let (logs, now) = (&self.leader.undo_logs, self.replicas.local.now());
        Served::Now(match request {
            Request::OpenUndoLog(call) => Some(Reply::OpenUndoLog(
                Database::new(call.database).and_then(|it| self.open_undo_log(it, now)),
            )),
            Request::ReadUndoLog(call) => {
                Some(Reply::ReadUndoLog(logs.with(now, |logs| Some(logs.get_mut(&call.log)?.read(now)))))
            }
            Request::CloseUndoLog(call) => {
                let log = logs.with(now, |logs| logs.remove(&call.log));
                return Served::Later(
                    async move { Reply::CloseUndoLog(self.is_complete(log).await) }.boxed(),
                );
            }
            _ => None,
        })
    }

    fn open_undo_log(&self, database: Database, now: UnixMillis) -> Option<u64> {
        let view = self.cluster.view();
        let (keyspace, vnode) = place(&view, database)?;
        // No other start of this node has had the number.
        let number = self.replicas.local.clock.tick(now, view.my_writer()?)?.to_bits();
        let log = UndoLog {
            keyspace,
            vnode,
            fence: view.stamp(vnode),
            first_ballot: None,
            noted: BTreeSet::new(),
            unread: VecDeque::new(),
            begun: None,
            bytes: 0,
            read_at: now,
        };
        let open =
            |logs: &mut BTreeMap<_, _>| (logs.len() < limits::UNDO_LOGS).then(|| logs.insert(number, log));
        self.leader.undo_logs.with(now, open).map(|_| number)
    }

    /// Every round of another leader has had a promise from an owner in any quorum.
    async fn is_complete(&self, log: Option<UndoLog>) -> bool {
        let Some(UndoLog { vnode, fence, first_ballot: Some(ballot), .. }) = log else { return false };
        let view = self.cluster.view();
        let ask = |owner: &u16| {
            self.replicas.ask(&view.member(*owner).node_id, HasRival { vnode, ballot }, RIVAL_ANSWER)
        };
        let answers = join_all(view.owners(vnode).iter().map(ask)).await;
        answers.iter().filter(|answer| **answer == Ok(false)).count()
            >= Consistency::Quorum.required(answers.len())
            && self.cluster.view().stamp(vnode) == fence
    }
}

/// Where a single-slot database lies.
fn place(view: &ClusterView, database: Database) -> Option<(Keyspace, Vnode)> {
    let record = view.record()?;
    let keyspace = record.settings().databases().keyspace(database);
    Some((keyspace, vnode_of_slot(view.single_slot(keyspace)?, record.table().vnodes())))
}
