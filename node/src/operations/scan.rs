//! Walks over all keys of one keyspace, page by page, from whichever rebuilt owners can be asked.

use super::{
    Glob, Slots,
    cursor::{Cursor, Within, starts},
};
use crate::{
    limits,
    replica::{Done, ReplicaRequest, Replicas},
    request::{CoordinatorError, RequestOptions},
    runtime_config::RuntimeConfig,
};
use bytes::Bytes;
use shoal_membership::{Cluster, ClusterView, ring};
use shoal_proto::types::{
    Consistency, Key, KeyListing, KeysPage, Keyspace, PullCursor, ReplicaAnswer, ReplicaOp, ValueType, Vnode,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tokio::{
    sync::{Semaphore, mpsc},
    time::Instant,
};
use xxhash_rust::xxh3::xxh3_64;

/// Which keys a scan tells.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum KeyFilter {
    /// All.
    #[default]
    All,
    /// Those that match a pattern.
    Glob(Bytes),
    /// None.
    Nothing,
    /// Those with values of a type, if they match the pattern or there is none.
    Typed(ValueType, Option<Bytes>),
}

/// One step of a walk over all keys.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScanRequest {
    /// Where the last step ended, 0 to begin.
    pub cursor: u64,
    /// About how many keys to look at.
    pub count: u32,
    /// Which of them to tell.
    pub filter: KeyFilter,
}

/// What a step of a walk came to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ScanReply {
    /// Keys; perhaps none, and perhaps some that were told before.
    pub keys: Vec<Key>,
    /// Where to go on, 0 at the end.
    pub cursor: u64,
}

/// The keys of one hash slot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SlotReply {
    /// How many there are.
    pub count: u64,
    /// Some of them.
    pub keys: Vec<Key>,
}

/// Which keys owners are asked for.
#[derive(Clone, Copy)]
struct Listed<'a> {
    keyspace: Keyspace,
    value_type: Option<ValueType>,
    slots: &'a Slots,
    limit: u32,
    deadline: Instant,
}

/// The keys up to a hash in a vnode. All owners list in the same order.
struct Page {
    keys: Vec<Key>,
    end: (Vnode, u64),
}

impl Page {
    /// Adds another owner's page that has the same beginning. The shorter one ends both.
    fn merge(&mut self, other: Self, view: &ClusterView, keyspace: Keyspace) {
        self.end = self.end.min(other.end);
        self.keys.extend(other.keys);
        self.keys.sort_unstable();
        self.keys.dedup();
        let vnodes = view.record().map_or(1, |record| record.table().vnodes());
        self.keys.retain(|name| ring::vnode_of_slot(slot_in(view, keyspace, name), vnodes) <= self.end.0);
    }
}

/// Lists the keys of the cluster.
pub struct Scanner {
    cluster: Arc<Cluster>,
    replicas: Replicas,
    config: Arc<RuntimeConfig>,
    /// Counts the requests for a random key, so that those of one millisecond differ.
    draws: AtomicU64,
    /// Bounds the requests that list all keys at once.
    key_lists: Semaphore,
}

impl Scanner {
    pub(super) fn new(cluster: Arc<Cluster>, replicas: Replicas, config: Arc<RuntimeConfig>) -> Self {
        let key_lists = Semaphore::new(limits::KEYS_AT_ONCE);
        Self { cluster, replicas, config, draws: AtomicU64::new(0), key_lists }
    }

    /// Takes a step of a walk over all keys. A key that is held from the first step to the last is told at least once,
    /// and one that a restarted or lost owner was asked for in the meantime perhaps twice. Counts as no use of the keys.
    /// What an owner missed and nobody has repaired yet may be missed, as by any read at ONE.
    ///
    /// # Errors
    /// Before there is a ring, for a cursor that no step returned, and when no rebuilt owner of a vnode can be asked.
    pub async fn scan_in(
        &self,
        keyspace: Keyspace,
        request: &ScanRequest,
        options: &RequestOptions,
    ) -> Result<ScanReply, CoordinatorError> {
        self.scan_slots(keyspace, request, &Slots::all(), &at_one(options)).await
    }

    /// The same for the keys of some slots. It asks as many owners as the level of `options`, and tells what any of them holds.
    pub(crate) async fn scan_slots(
        &self,
        keyspace: Keyspace,
        request: &ScanRequest,
        slots: &Slots,
        options: &RequestOptions,
    ) -> Result<ScanReply, CoordinatorError> {
        // The names of its keys do not tell the slot of a single-slot database.
        let single = self.cluster.glance().single_slot(keyspace);
        let narrowed = single.map(|slot| Slots::from_iter(slots.contains(slot).then_some(slot..=slot)));
        let slots = narrowed.as_ref().unwrap_or(slots);
        let unknown = || CoordinatorError::Invalid("invalid cursor".into());
        let glob = match &request.filter {
            KeyFilter::Glob(pattern) | KeyFilter::Typed(_, Some(pattern)) => Some(pattern_of(pattern)?),
            KeyFilter::All | KeyFilter::Nothing | KeyFilter::Typed(_, None) => None,
        };
        let value_type =
            if let KeyFilter::Typed(value_type, _) = request.filter { Some(value_type) } else { None };
        let deadline = Instant::now() + self.config.patience(options.timeout);
        let mut cursor = Cursor::from_bits(request.cursor).ok_or_else(unknown)?;
        let (mut keys, mut looked_at, mut bytes) = (Vec::new(), 0, 0);
        let count = request.count.clamp(1, limits::SCAN_KEYS);
        let level = options.consistency.unwrap_or(Consistency::One);
        for _ in 0..limits::SCAN_PAGES {
            let view = self.cluster.view();
            let vnodes = view.record().ok_or(CoordinatorError::NotReady)?.table().vnodes();
            if cursor.vnode.0 >= vnodes {
                return Err(unknown());
            }
            match slots.vnodes(cursor.vnode, vnodes).next() {
                Some(vnode) if vnode == cursor.vnode => {}
                Some(vnode) => cursor = Cursor::at(vnode),
                None => return Ok(ScanReply { keys, cursor: 0 }),
            }
            let limit = (count - looked_at).min(limits::LISTED_KEYS as u32);
            let listed = Listed { keyspace, value_type, slots, limit, deadline };
            let (page, next) = self.scan_page(&view, listed, cursor, level).await?;
            looked_at += page.len() as u32;
            bytes += page.iter().map(|key| key.as_bytes().len()).sum::<usize>();
            keys.extend(page.into_iter().filter(|key| match (&request.filter, &glob) {
                (KeyFilter::Nothing, _) => false,
                _ if single.is_none() && !slots.contains(ring::slot(key.as_bytes())) => false,
                (_, Some(glob)) => glob.is_match(key.as_bytes()),
                (_, None) => true,
            }));
            match next {
                Some(next) => cursor = next,
                None => return Ok(ScanReply { keys, cursor: 0 }),
            }
            if looked_at >= count || bytes >= limits::SCAN_PAGE_BYTES {
                break;
            }
        }
        Ok(ScanReply { keys, cursor: cursor.to_bits() })
    }

    /// Tells all keys at once, in their order, unless there are too many for one answer: then the cursor is not 0.
    ///
    /// # Errors
    /// As [`Scanner::scan_in`].
    pub async fn keys_in(
        &self,
        keyspace: Keyspace,
        filter: &KeyFilter,
        options: &RequestOptions,
    ) -> Result<ScanReply, CoordinatorError> {
        let _place = self.key_lists.acquire().await.map_err(|_| CoordinatorError::NotReady)?;
        let until = Instant::now() + limits::KEYS_PATIENCE;
        let (mut keys, mut cursor, mut bytes) = (BTreeSet::new(), 0, 0);
        loop {
            let step = ScanRequest { cursor, count: limits::SCAN_KEYS, filter: filter.clone() };
            let page = self.scan_in(keyspace, &step, options).await?;
            bytes += page.keys.iter().map(|key| key.as_bytes().len()).sum::<usize>();
            keys.extend(page.keys);
            cursor = page.cursor;
            let too_many = keys.len() > limits::KEYS_TOLD || bytes > limits::KEYS_TOLD_BYTES;
            if cursor == 0 && !too_many {
                return Ok(ScanReply { keys: keys.into_iter().collect(), cursor });
            }
            if too_many || Instant::now() > until {
                return Ok(ScanReply { keys: Vec::new(), cursor: cursor.max(1) });
            }
        }
    }

    /// Counts the keys of each of `slots`. The store keeps no such counts, so this walks over the keys.
    pub(crate) async fn count_slots(
        &self,
        keyspace: Keyspace,
        slots: &Slots,
        options: &RequestOptions,
    ) -> Result<Vec<(u16, u64)>, CoordinatorError> {
        let _place = self.key_lists.acquire().await.map_err(|_| CoordinatorError::NotReady)?;
        let until = Instant::now() + limits::KEYS_PATIENCE;
        let mut counts: BTreeMap<u16, u64> = slots.iter().map(|slot| (slot, 0)).collect();
        let mut step = ScanRequest { count: limits::SCAN_KEYS, ..ScanRequest::default() };
        while Instant::now() < until {
            let page = self.scan_slots(keyspace, &step, slots, &at_one(options)).await?;
            let view = self.cluster.view();
            for name in &page.keys {
                *counts.entry(slot_in(&view, keyspace, name)).or_default() += 1;
            }
            step.cursor = page.cursor;
            if step.cursor == 0 {
                return Ok(counts.into_iter().collect());
            }
        }
        Err(CoordinatorError::Invalid("there are too many keys to count: ask for fewer slots".into()))
    }

    /// Tells a key of chance; none if there are no keys. Vnodes are drawn alike, whether they have many keys or few.
    ///
    /// # Errors
    /// As [`Scanner::scan_in`].
    pub async fn random_key_in(
        &self,
        keyspace: Keyspace,
        options: &RequestOptions,
    ) -> Result<ScanReply, CoordinatorError> {
        let view = self.cluster.view();
        let vnodes = view.record().ok_or(CoordinatorError::NotReady)?.table().vnodes();
        let seed = self.replicas.local.now().0 ^ self.draws.fetch_add(1, Relaxed) << 48;
        let drawn = xxh3_64(&seed.to_le_bytes());
        let single = view.single_slot(keyspace).map(|slot| ring::vnode_of_slot(slot, vnodes));
        let vnode = single.unwrap_or(Vnode((drawn % u64::from(vnodes)) as u16));
        let owner = self.candidates(&view, vnode).first().copied();
        let somewhere = owner.and_then(|owner| within(&view, vnode, owner, drawn));
        // From there to the end, and then all there is.
        for mut cursor in [somewhere.unwrap_or(Cursor::at(vnode)).to_bits(), 0] {
            loop {
                let step = ScanRequest { cursor, count: 1, filter: KeyFilter::All };
                let page = self.scan_in(keyspace, &step, options).await?;
                match (page.keys.is_empty(), page.cursor) {
                    (false, _) => return Ok(page),
                    (true, 0) => break,
                    (true, next) => cursor = next,
                }
            }
        }
        Ok(ScanReply::default())
    }

    /// Tells how many keys a hash slot has, and about `limit` of them, as one of its rebuilt owners holds them.
    ///
    /// # Errors
    /// Before there is a ring, and when no rebuilt owner of the slot can be asked.
    pub async fn slot_keys_in(
        &self,
        keyspace: Keyspace,
        slot: u16,
        limit: u32,
        options: &RequestOptions,
    ) -> Result<SlotReply, CoordinatorError> {
        let view = self.cluster.view();
        let record = view.record().ok_or(CoordinatorError::NotReady)?;
        let vnode = ring::vnode_of_slot(slot, record.table().vnodes());
        let deadline = Instant::now() + self.config.patience(options.timeout);
        for owner in self.candidates(&view, vnode) {
            let listing = KeyListing {
                vnodes: vec![vnode],
                slot: Some(slot),
                value_type: None,
                keyspace,
                after: None,
                limit: limits::SCAN_KEYS,
                source_generation: view.member(owner).generation,
            };
            if let Some(reply) = self.list_slot(&view, owner, listing, limit, deadline).await {
                return Ok(reply);
            }
        }
        Err(too_few(&view, vnode, Consistency::One, 0))
    }

    async fn list_slot(
        &self,
        view: &Arc<ClusterView>,
        owner: u16,
        first: KeyListing,
        limit: u32,
        deadline: Instant,
    ) -> Option<SlotReply> {
        let (mut reply, mut after, mut bytes) = (SlotReply::default(), None, 0);
        loop {
            let listing = KeyListing { after, ..first.clone() };
            let page = self.ask_for_keys(view, owner, listing, deadline).await?;
            reply.count += page.keys.len() as u64;
            for key in page.keys {
                if reply.keys.len() < limit as usize && bytes < limits::SCAN_PAGE_BYTES {
                    bytes += key.as_bytes().len();
                    reply.keys.push(key);
                }
            }
            after = page.next;
            if after.is_none() {
                return Some(reply);
            }
        }
    }

    /// One page, and where the next begins: of the owner whose order the cursor follows if it can be asked, otherwise
    /// of another one, from the beginning of the vnode.
    async fn scan_page(
        &self,
        view: &Arc<ClusterView>,
        listed: Listed<'_>,
        cursor: Cursor,
        level: Consistency,
    ) -> Result<(Vec<Key>, Option<Cursor>), CoordinatorError> {
        let followed = cursor.within.and_then(|within| self.followed(view, cursor.vnode, within));
        let resumed = followed.map(|(owner, hash)| (owner, Some(PullCursor { vnode: cursor.vnode, hash })));
        let owners = self.candidates(view, cursor.vnode);
        let required = level.required(view.owners(cursor.vnode).len());
        for (owner, after) in resumed.into_iter().chain(owners.iter().map(|owner| (*owner, None))) {
            let Some(mut page) = self.list(view, owner, listed, cursor.vnode, after).await else { continue };
            let (mut others, mut answered) = (owners.iter().filter(|other| **other != owner), 1);
            while answered < required {
                let other = others.next().ok_or_else(|| too_few(view, cursor.vnode, level, answered))?;
                if let Some(more) = self.list(view, *other, listed, cursor.vnode, after).await {
                    page.merge(more, view, listed.keyspace);
                    answered += 1;
                }
            }
            if self.replicas.local.vnodes.popularity.cluster_evicts() {
                // Any owner may be alone with a key that reads still find.
                for other in others.filter(|other| view.member(**other).live && !view.is_slow(**other)) {
                    if let Some(more) = self.list(view, *other, listed, cursor.vnode, after).await {
                        page.merge(more, view, listed.keyspace);
                    }
                }
            }
            let next = match page.end {
                (vnode, u64::MAX) => following(view, vnode),
                (vnode, hash) => within(view, vnode, owner, hash),
            };
            return Ok((page.keys, next));
        }
        Err(too_few(view, cursor.vnode, level, 0))
    }

    /// One page of the vnodes that `owner` has from `first` on.
    async fn list(
        &self,
        view: &Arc<ClusterView>,
        owner: u16,
        Listed { keyspace, value_type, slots, limit, deadline }: Listed<'_>,
        first: Vnode,
        after: Option<PullCursor>,
    ) -> Option<Page> {
        let vnodes = run_of(view, slots, first, owner);
        let last = vnodes.last().copied().unwrap_or(first);
        let source_generation = view.member(owner).generation;
        let listing =
            KeyListing { vnodes, slot: None, keyspace, value_type, after, limit, source_generation };
        // Half of what is left, so that another can be asked if this one does not answer.
        let left = deadline.saturating_duration_since(Instant::now());
        let until = if view.my_index() == Some(owner) { deadline } else { deadline - left / 2 };
        let KeysPage { keys, next } = self.ask_for_keys(view, owner, listing, until).await?;
        Some(Page { keys, end: next.map_or((last, u64::MAX), |next| (next.vnode, next.hash)) })
    }

    /// One page of an owner, with the keys as clients name them.
    async fn ask_for_keys(
        &self,
        view: &Arc<ClusterView>,
        owner: u16,
        listing: KeyListing,
        deadline: Instant,
    ) -> Option<KeysPage> {
        let (outcomes, mut heard) = mpsc::channel(1);
        let done = Done::new(move |outcome| drop(outcomes.try_send(outcome)));
        let (keyspace, op) = (listing.keyspace, ReplicaOp::ListKeys(listing));
        let request = ReplicaRequest { stamp: None, op, deadline, done };
        // A page of this node's own is listed at once, and there may be many.
        self.replicas.peers.cores.in_background(async { self.replicas.submit(view, owner, request) }).await;
        match heard.recv().await? {
            Ok(ReplicaAnswer::Keys(KeysPage { keys, next })) => {
                Some(KeysPage { keys: keys.into_iter().filter_map(|key| keyspace.name(key)).collect(), next })
            }
            _ => None,
        }
    }

    /// The owner whose order a cursor follows, and where in it, if it still keeps that order.
    fn followed(&self, view: &ClusterView, vnode: Vnode, within: Within) -> Option<(u16, u64)> {
        let owner = view.owners(vnode).get(usize::from(within.place)).copied()?;
        let keeps_it = starts(view.member(owner).generation) == within.starts;
        let hash = u64::from(within.position) << (u64::BITS - KeyListing::POSITION_BITS);
        (keeps_it && self.replicas.can_ask(view, owner)).then_some((owner, hash))
    }

    /// Owners that can be asked: this node first, then the living in preference order, then the rest.
    fn candidates(&self, view: &ClusterView, vnode: Vnode) -> Vec<u16> {
        let owners = view.owners(vnode).iter().copied();
        let mut owners: Vec<u16> = owners.filter(|owner| self.replicas.can_ask(view, *owner)).collect();
        owners.sort_by_key(|owner| {
            (Some(*owner) != view.my_index(), !view.member(*owner).live, view.is_slow(*owner))
        });
        owners
    }
}

fn pattern_of(pattern: &[u8]) -> Result<Glob, CoordinatorError> {
    if pattern.len() > limits::SCAN_PATTERN_BYTES {
        return Err(CoordinatorError::Invalid(format!(
            "pattern of {} bytes exceeds the limit of {} bytes",
            pattern.len(),
            limits::SCAN_PATTERN_BYTES
        )));
    }
    Ok(Glob::new(pattern))
}

/// The next vnodes of `slots` from `first` on while `owner` has them, as many as one page may be about.
fn run_of(view: &ClusterView, slots: &Slots, first: Vnode, owner: u16) -> Vec<Vnode> {
    let vnodes = slots.vnodes(first, view.record().map_or(0, |record| record.table().vnodes()));
    vnodes.take(limits::SCAN_VNODES).take_while(|vnode| view.owners(*vnode).contains(&owner)).collect()
}

fn exists(view: &ClusterView, vnode: Vnode) -> bool {
    view.record().is_some_and(|record| vnode.0 < record.table().vnodes())
}

/// The beginning of the next vnode; `None` after the last.
fn following(view: &ClusterView, vnode: Vnode) -> Option<Cursor> {
    let next = Vnode(vnode.0 + 1);
    exists(view, next).then(|| Cursor::at(next))
}

fn within(view: &ClusterView, vnode: Vnode, owner: u16, hash: u64) -> Option<Cursor> {
    let place = view.owners(vnode).iter().position(|other| *other == owner)? as u8;
    let position = (hash >> (u64::BITS - KeyListing::POSITION_BITS)) as u32;
    let starts = starts(view.member(owner).generation);
    Some(Cursor { vnode, within: Some(Within { place, starts, position }) })
}

/// The slot of a key by its name in `keyspace`.
fn slot_in(view: &ClusterView, keyspace: Keyspace, name: &Key) -> u16 {
    view.single_slot(keyspace).unwrap_or_else(|| ring::slot(name.as_bytes()))
}

fn at_one(options: &RequestOptions) -> RequestOptions {
    RequestOptions { consistency: Some(Consistency::One), ..*options }
}

fn too_few(view: &ClusterView, vnode: Vnode, level: Consistency, available: usize) -> CoordinatorError {
    let replicas = view.owners(vnode).len();
    CoordinatorError::Unavailable {
        level,
        required: level.required(replicas),
        available,
        replicas,
        maybe: false,
    }
}
