//! Moves long collections between nodes, whatever message they travel in.
//!
//! ```text
//! sender                                        receiver
//!   pins the version ── message, reference ──>    holds the message back
//!                    <── version, bases ───────
//!   finds the gaps   ── chunk, further gaps ──>   adds it to its base; asks until no gap is left
//!                                                 handles the message, with the collection
//! ```
//!
//! To rounds, rebuilds and hints such a message has merely been slow, so none of their rules changes. If it has become too late, the
//! receiver keeps the collection as the base of the next transfer. Any node that has the version may send its chunks, so a coordinator
//! passes a reference on without fetching it.
//!
//! `references` swaps collections and references, and `sources` answers the questions.
//!
//! Owners keep replaced versions for a minute, in up to an eighth of the collection's size beside `max_memory`; a sole owner
//! without regions keeps none. During a transfer above 8 MiB, the receiver refuses edits of the key and does not lead its vnode.
//! It keeps their patches, and applies them afterwards. If they pile up, it delays its refusals, which slows the rounds down.

mod references;
mod sources;

pub(super) use references::{Asked, has_references};
pub use sources::{Nearby, Source};

use crate::{Peers, Replicas};
use parking_lot::Mutex;
use shoal_membership::hooks::sometimes;
use shoal_node_base::{limits, mutant};
use shoal_peer::transfer::{Chunk, Wanted};
use shoal_proto::types::{Collection, Entry, Key, Refusal, Splice, Value, Vnode};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::{Notify, Semaphore};

/// Gaps in one question. They take a chunk at least.
const ASKED_GAPS: usize = 512;
/// How often a transfer asks for one chunk before it gives up all others.
const ATTEMPTS: u32 = 4;
/// The pause between two of these attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// How long an owner holds up each round while edits outrun its transfer.
const BRAKE: Duration = Duration::from_millis(100);
/// Splices that are applied before other tasks have their turn. That is more than most rounds add meanwhile.
const REPLAYED_SPLICES: usize = 4_096;

/// How a message depends on its collections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// A round asks this node to accept it.
    Accept,
    /// This node leads a round that builds on it.
    Promise,
    /// A hint, a repair or anti-entropy brings it.
    Write,
    /// A rebuild copies it.
    Page,
    /// Another region has sent it.
    Import,
    /// A request or a comparison of regions reads it.
    Read,
}

impl Need {
    /// Whether it waits for a lengthy transfer of its key. A request is refused instead, or every round would wait for this owner.
    fn waits(self) -> bool {
        matches!(self, Self::Promise | Self::Page | Self::Read)
    }

    /// Whether the store would only keep the newer of two versions.
    fn yields_to_newer(self) -> bool {
        matches!(self, Self::Write | Self::Page)
    }

    /// Whether other owners have what this one lacks, so that they are the better leaders.
    fn means_lag(self) -> bool {
        !matches!(self, Self::Import | Self::Read)
    }
}

/// The transfers to this node.
pub(crate) struct Transfers {
    /// Places for transfers that run or wait.
    admitted: Semaphore,
    running: Semaphore,
    /// The keys with a lengthy transfer, each with its vnode if this node lags there. No other lock is taken under it.
    lengthy: Mutex<BTreeMap<Key, Option<Vnode>>>,
    /// How many there are.
    count: AtomicUsize,
    ended: Notify,
    /// Bytes of the elements that have arrived.
    bytes: AtomicU64,
}

/// The one lengthy transfer of a key.
struct Claim<'a>(&'a Transfers, &'a Key);

impl Default for Transfers {
    fn default() -> Self {
        Self {
            admitted: Semaphore::new(limits::ADMITTED_TRANSFERS),
            running: Semaphore::new(limits::TRANSFERS),
            lengthy: Mutex::default(),
            count: AtomicUsize::new(0),
            ended: Notify::new(),
            bytes: AtomicU64::new(0),
        }
    }
}

impl Transfers {
    fn claim<'a>(&'a self, key: &'a Key, lagging: Option<Vnode>) -> Option<Claim<'a>> {
        let mut lengthy = self.lengthy.lock();
        if lengthy.contains_key(key) || lengthy.len() >= limits::LENGTHY_TRANSFERS {
            return None;
        }
        lengthy.insert(key.clone(), lagging);
        self.count.store(lengthy.len(), Relaxed);
        Some(Claim(self, key))
    }

    /// Adds `chunk` and all that follow it to `collection`.
    async fn complete(
        &self,
        mut collection: Collection,
        mut chunk: Chunk,
        mut wanted: Wanted,
        source: &dyn Source,
    ) -> Option<Collection> {
        let mut gaps = VecDeque::new();
        loop {
            collection = collection.patched(&chunk.splices)?;
            self.bytes.fetch_add(chunk.splices.iter().map(|it| it.inserted.len() as u64).sum(), Relaxed);
            chunk.gaps.iter().rev().for_each(|gap| gaps.push_front(*gap));
            if gaps.is_empty() || mutant::active("transfer_one_chunk") {
                return Some(collection);
            }
            // A source that sends nothing, or without end, must not hold this node.
            (!chunk.splices.is_empty() && collection.size() <= limits::TRANSFERRED_BYTES).then_some(())?;
            sometimes("collection took several chunks");
            wanted.gaps = gaps.drain(..gaps.len().min(ASKED_GAPS)).collect();
            chunk = insist(source, &wanted).await?;
        }
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let Self(transfers, key) = self;
        let mut lengthy = transfers.lengthy.lock();
        lengthy.remove(key);
        transfers.count.store(lengthy.len(), Relaxed);
        drop(lengthy);
        transfers.ended.notify_waiters();
    }
}

impl Peers {
    /// Bytes of long collections that this node has fetched.
    #[doc(hidden)]
    pub fn transferred_bytes(&self) -> u64 {
        self.transfers.bytes.load(Relaxed)
    }
}

impl Replicas {
    /// Whether this owner fetches much of a collection in `vnode` that other owners have.
    #[doc(hidden)]
    #[inline]
    pub fn lags(&self, vnode: Vnode) -> bool {
        let Transfers { lengthy, count, .. } = &self.peers.transfers;
        count.load(Relaxed) > 0 && lengthy.lock().values().any(|lagging| *lagging == Some(vnode))
    }

    /// Replaces the reference in `entry`, if it has one, by its collection.
    ///
    /// # Errors
    /// `Overloaded` if a later attempt may succeed, and `LacksBase` if no source has sent the version.
    #[doc(hidden)]
    pub async fn fill(
        &self,
        key: &Key,
        entry: &mut Entry,
        need: Need,
        source: &dyn Source,
    ) -> Result<(), Refusal> {
        let Some(reference) =
            entry.value().filter(|it| it.is_reference()).and_then(Value::collection).cloned()
        else {
            return Ok(());
        };
        let Self { local, peers } = self;
        let (transfers, ballot) = (&peers.transfers, entry.rank().revision());
        let vnode = local.cluster.view().vnode_of(key.as_bytes()).ok_or(Refusal::Starting)?;
        let _admitted = transfers.admitted.try_acquire().map_err(|_| Refusal::Overloaded)?;
        let filled = loop {
            let ended = transfers.ended.notified();
            if let Some(known) = local.store.version_of(vnode, key, ballot, local.now()) {
                break known;
            }
            if let Some(held) =
                need.yields_to_newer().then(|| local.store.peek(vnode, key, local.now())).flatten()
                && held.rank() > entry.rank()
            {
                *entry = held;
                return Ok(());
            }
            let is_claimed = transfers.lengthy.lock().contains_key(key);
            if !is_claimed
                && let Some(filled) = self.transfer((vnode, key), entry, &reference, need, source).await?
            {
                break filled;
            }
            sometimes("transfer met a lengthy one");
            if need == Need::Accept && local.store.misses_much(vnode, key, local.now()) {
                tokio::time::sleep(BRAKE).await;
            }
            if !need.waits() {
                return Err(Refusal::Overloaded);
            }
            ended.await;
        };
        let filled = reference.with_elements_of(filled).ok_or(Refusal::LacksBase)?;
        local.store.pin_transferred(vnode, key, (ballot, &filled), local.now());
        let value = filled.try_into().map_err(|_| Refusal::LacksBase)?;
        entry.value_mut().into_iter().zip([value]).for_each(|(reference, value)| *reference = value);
        Ok(())
    }

    /// Fetches the version of `entry`. `None` if that is lengthy, and has to wait for another.
    async fn transfer(
        &self,
        (vnode, key): (Vnode, &Key),
        entry: &Entry,
        reference: &Collection,
        need: Need,
        source: &dyn Source,
    ) -> Result<Option<Collection>, Refusal> {
        let Self { local, peers } = self;
        if let Some((base, patches)) =
            local.store.patches_to(vnode, key, entry.rank().revision(), local.now())
        {
            let _claim = peers.transfers.claim(key, need.means_lag().then_some(vnode));
            if let Some(patched) = replay(base, &patches).await {
                return Ok(Some(patched));
            }
        }
        let _running = peers.transfers.running.acquire().await;
        let mut bases = local.store.bases_of(vnode, key, local.now());
        let wanted = Wanted {
            key: key.clone(),
            ballot: entry.rank().revision(),
            bases: bases.keys().copied().collect(),
            gaps: Vec::new(),
            max_bytes: source.chunk_bytes(),
        };
        let first = source.ask(&wanted).await.ok_or(Refusal::LacksBase)?;
        let mut claim = None;
        if first.bytes > limits::LENGTHY_TRANSFER_BYTES {
            claim = peers.transfers.claim(key, need.means_lag().then_some(vnode));
            if claim.is_none() {
                return Ok(None);
            }
        }
        let base = match first.base {
            Some(base) => bases.remove(&base).inspect(|_| sometimes("transfer built on an older version")),
            None => Some(Collection::new(reference.value_type())),
        };
        drop(bases);
        let wanted = Wanted { bases: Vec::new(), ..wanted };
        let filling = peers.transfers.complete(base.ok_or(Refusal::LacksBase)?, first, wanted, source);
        let filled = if claim.is_some() { peers.cores.in_background(filling).await } else { filling.await };
        filled.map(Some).ok_or(Refusal::LacksBase)
    }
}

/// It does not run in the background, where it would be slower than the edits.
async fn replay(mut collection: Collection, patches: &[Arc<[Splice]>]) -> Option<Collection> {
    let mut applied = 0;
    for splices in patches {
        if applied >= REPLAYED_SPLICES {
            applied = 0;
            tokio::task::yield_now().await;
        }
        collection = collection.patched(splices)?;
        applied += splices.len();
    }
    Some(collection)
}

async fn insist(source: &dyn Source, wanted: &Wanted) -> Option<Chunk> {
    for _ in 1..ATTEMPTS {
        if let Some(chunk) = source.ask(wanted).await {
            return Some(chunk);
        }
        tokio::time::sleep(PAUSE).await;
    }
    source.ask(wanted).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FenceCheck, testing::TestReplica};
    use shoal_peer::{batch::fence, round::Intent};
    use shoal_proto::types::{Accept, EditBallot, Patch, Tag, UnixMillis, ValueType, WriterId};

    #[tokio::test]
    async fn an_owner_catches_up_by_the_patches_that_it_has_refused_during_a_transfer() {
        let (node, key) = (TestReplica::alone(), Key::new("list").unwrap());
        let (replicas, local) = (node.replicas(), &node.replicas().local);
        let (view, now) = (local.cluster.view(), local.now());
        let vnode = view.vnode_of(key.as_bytes()).unwrap();
        let tag = |round: u8| {
            let ticks = Tag::first_tick(UnixMillis(now.0 + u64::from(round)));
            Tag::from_ticks(ticks, WriterId::member(2).unwrap()).unwrap()
        };
        let list = |entry: &Entry| entry.value().unwrap().collection().unwrap().clone();
        let push = |mut list: Collection, round, items| {
            list.splice(0..0, std::iter::repeat_n(&[round; 32 * 1024][..], items));
            Entry::edit(tag(1), tag(round), Some((list.try_into().unwrap(), None)))
        };
        let offer = |tag, entries, patches| {
            let ballot = EditBallot { tag, floor: None };
            let accept = Accept { vnode, ballot, entries, patches, receipts: Vec::new(), horizon: None };
            local.acceptor().accept(FenceCheck::Hash(fence(&view, vnode)), &accept, Intent::default(), now)
        };
        let held = push(Collection::new(ValueType::List), 1, 40);
        let fetched = push(list(&held), 2, 1);
        let next = push(list(&fetched), 3, 1);
        let [undecided, last] = [4, 5].map(|round| push(list(&next), round, 1));
        offer(tag(1), vec![(key.clone(), held)], Vec::new()).unwrap();
        // The second is outbid, and the others lack their bases.
        for (base, edit) in [(&next, &undecided), (&fetched, &next), (&next, &last)] {
            assert!(!local.store.misses_much(vnode, &key, now));
            offer(edit.rank().revision(), Vec::new(), Vec::from_iter(Patch::between(&key, base, edit)))
                .unwrap_err();
        }
        assert!(local.store.misses_much(vnode, &key, now));

        let mut entry = Entry::edit(tag(1), tag(5), Some((last.value().unwrap().shortened(), None)));
        let nobody = Nearby::new(replicas, None);
        assert_eq!(replicas.fill(&key, &mut entry, Need::Accept, &nobody).await, Err(Refusal::LacksBase));
        local.store.pin_transferred(vnode, &key, (tag(2), &list(&fetched)), now);
        replicas.fill(&key, &mut entry, Need::Accept, &nobody).await.unwrap();
        assert!(entry == last);
    }
}
