//! Finds the undeclared keys of operations in the leader's own store, before a round reads its keys.
//!
//! A run that lacks keys is void, and leaves its operation to the next round, which has them. To spare that round, the leader
//! remembers such scripts and rehearses them: it runs the batch on its own copies, and keeps the keys and the results.
//!
//! A script runs twice if it is new to the leader, is long, lists keys or follows a `WATCH`, and while keyspace events are on.

use super::{
    leader::Leader,
    proposal::{Operation, cell},
    queue::Batch,
};
use crate::operations::CURSOR_SHIFT;
use parking_lot::Mutex;
use shoal_commands::{
    Cell, NOT_ONE_SLOT, ProgramError, REBUILDING,
    program::Call,
    undeclared::{Page, Slot},
};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::limits;
use shoal_node_replica::{Base, LocalReplica, Replicas};
use shoal_proto::types::{Key, Keyspace, Trust, UnixMillis, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

/// How long the rehearsal of one batch may keep the driver from other vnodes.
const REHEARSAL: Duration = Duration::from_millis(4);
/// `DBSIZE` walks over so many keys. The count of the store includes those that have just expired.
const WALKED_KEYS: u64 = 1_000;

/// Hashes of the [codes](Call::codes) of the scripts that have lacked keys in one lane of this leader.
#[derive(Default)]
pub(super) struct Discovery(Mutex<BTreeSet<u64>>);

impl Discovery {
    pub(super) fn remember(&self, call: &Call) {
        let mut known = self.0.lock();
        if known.len() >= limits::REHEARSED_SCRIPTS {
            known.clear();
        }
        known.extend(call.codes().map(|code| xxh3_64(code)));
    }

    /// Whether `call` has such a script. The scripts of job queues are long, and would each take a thread if they were not familiar.
    pub(super) fn recognize(&self, call: &mut Call) -> bool {
        let known = self.0.lock();
        let familiar = call.codes().filter(|code| !known.is_empty() && known.contains(&xxh3_64(code)));
        let bytes = familiar.map(|code| code.len()).sum();
        call.set_familiar(bytes);
        bytes > 0
    }
}

/// What a rehearsal has read, in the order of the keys of its call.
pub(super) type Bases = VecDeque<(Key, Base)>;

impl Leader {
    /// Gives the first operations of `batch` the keys that they have lacked, and those that they are about to use.
    #[inline]
    pub(super) fn discover(&self, batch: &mut Batch, view: &Arc<ClusterView>, now: UnixMillis) {
        if batch.operations(limits::ATOMIC_BATCH).any(|operation| operation.program.finds_keys()) {
            self.widen(batch, view, now);
        }
    }

    fn widen(&self, batch: &mut Batch, view: &Arc<ClusterView>, now: UnixMillis) {
        let (discovery, mut rehearsed) = (&self.lane(batch.vnode).discovery, 0);
        for (place, waiting) in batch.waiting.iter_mut().take(limits::ATOMIC_BATCH).enumerate() {
            let Operation { program, number } = &mut waiting.operation;
            if !program.finds_keys() {
                continue;
            }
            let seed = (number.id >> 64) as u64 ^ number.id as u64;
            let has_lacked =
                program.search_in(Arc::new(self.slot(program, batch.vnode, view)), seed, place == 0);
            if has_lacked {
                sometimes("operation lacked keys");
                discovery.remember(program);
            }
            if discovery.recognize(program) {
                rehearsed = place + 1;
            }
        }
        if rehearsed == 0 {
            return;
        }
        let (began, mut changed) = (Instant::now(), BTreeMap::new());
        for waiting in &mut batch.waiting[..rehearsed] {
            let program = &mut waiting.operation.program;
            let slot = self.slot(program, batch.vnode, view);
            let is_brief =
                program.rehearse(&slot, &mut changed, now, self.replicas.local.cluster.databases());
            if !is_brief || changed.len() > limits::ATOMIC_KEYS || began.elapsed() > REHEARSAL {
                break;
            }
        }
    }

    /// Gives `call` the undeclared keys that it would use now, for an edit in place. `None` if it takes long.
    pub(super) fn rehearse(
        &self,
        call: &mut Call,
        vnode: Vnode,
        view: &Arc<ClusterView>,
        now: UnixMillis,
    ) -> Option<Bases> {
        let local = &self.replicas.local;
        let slot = Arc::new(OwnCopy { bases: Some(Mutex::default()), ..self.slot(call, vnode, view) });
        call.search_in(slot.clone(), local.clock.ticks(), true);
        call.rehearse(&*slot, &mut BTreeMap::new(), now, local.cluster.databases()).then_some(())?;
        slot.bases.as_ref().map(|bases| std::mem::take(&mut *bases.lock()))
    }

    fn slot(&self, call: &Call, vnode: Vnode, view: &Arc<ClusterView>) -> OwnCopy {
        let first = call.keys.first().map_or(&[][..], |named| named.key.as_bytes());
        OwnCopy {
            replicas: self.replicas.clone(),
            view: view.clone(),
            vnode,
            slot: view.slot_of(first),
            keyspace: Keyspace::of(first),
            bases: None,
        }
    }
}

/// This node's copy of one slot.
struct OwnCopy {
    replicas: Replicas,
    view: Arc<ClusterView>,
    vnode: Vnode,
    slot: u16,
    keyspace: Keyspace,
    /// An edit in place builds on these, so that it reads each key once.
    bases: Option<Mutex<Bases>>,
}

impl Slot for OwnCopy {
    fn contains(&self, key: &Key) -> bool {
        self.view.slot_of(key.as_bytes()) == self.slot
    }

    fn read(&self, key: &Key, now: UnixMillis) -> Cell {
        if let Some(bases) = &self.bases
            && let Some(base) = self.replicas.local.acceptor().base(&self.view, self.vnode, key, now)
        {
            let held = base.entry.clone().map(cell).unwrap_or_default();
            bases.lock().push_back((key.clone(), base));
            return held;
        }
        let held = self.replicas.local.store.peek(self.vnode, key, now);
        held.filter(|entry| !self.view.flushes(key.as_bytes(), entry.rank().tag))
            .map(cell)
            .unwrap_or_default()
    }

    fn size(&self) -> Option<u64> {
        let local = &self.replicas.local;
        let is_counted = self.view.single_slot(self.keyspace).is_some()
            && local.vnodes.trust(self.vnode) == Trust::Ready
            && local.is_swept();
        is_counted
            .then(|| local.store.keyspace_sizes()[self.keyspace.index()].entries)
            .filter(|keys| *keys > WALKED_KEYS)
    }

    fn lacks_keys(&self) -> bool {
        self.replicas.local.completeness(self.vnode) != shoal_peer::Completeness::Complete
    }

    fn list(&self, cursor: u64, count: usize, now: UnixMillis) -> Result<Page, ProgramError> {
        let LocalReplica { store, vnodes, .. } = &*self.replicas.local;
        if self.view.single_slot(self.keyspace).is_none() {
            return Err(NOT_ONE_SLOT);
        }
        if vnodes.trust(self.vnode) != Trust::Ready {
            return Err(ProgramError::Coded(REBUILDING));
        }
        let position = |key: &Key| store.hash(key) >> CURSOR_SHIFT;
        let (mut after, mut page) = ((cursor << CURSOR_SHIFT).checked_sub(1), Vec::new());
        let (mut seen, mut last) = (0, cursor);
        loop {
            let (entries, next) = store.scan_held(self.vnode, after, count * limits::SMALL_ENTRY_BYTES, now);
            for (key, held) in entries {
                // A page ends only between two positions.
                let here = position(&key);
                if seen >= count && here != last {
                    return Ok((page, here));
                }
                (seen, last) = (seen + 1, here);
                let is_listed = Keyspace::of(key.as_bytes()) == self.keyspace
                    && !self.view.flushes(key.as_bytes(), held.rank().tag);
                page.extend(held.value_type().filter(|_| is_listed).map(|value_type| (key, value_type)));
            }
            after = next;
            if after.is_none() {
                return Ok((page, 0));
            }
        }
    }
}

impl fmt::Debug for OwnCopy {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("OwnCopy").field(&self.slot).finish()
    }
}
