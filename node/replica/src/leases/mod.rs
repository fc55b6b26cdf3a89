//! Grants leases on the keys that this node owns, and revokes them when the keys change. `table` decides.
//!
//! Owners do not agree on leases. Two that both grant one cause two loads, and tags order the two values.

mod table;

use crate::{
    LocalReplica,
    local::{flush::flush_of, owns},
};
use parking_lot::{Mutex, MutexGuard};
use shoal_commands::program::Call;
use shoal_membership::{ClusterView, cluster_time::DISAGREEMENT};
use shoal_node_base::{limits, mutant, runtime_config::RuntimeConfig};
use shoal_proto::types::{
    Key, LeaseAnswer, LeaseOp, LeaseToken, MAX_VNODES, Refusal, Tag, Trust, UnixMillis, Version, Vnode,
    WriterId,
};
use shoal_store::Found;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};
use table::{Lease, Phase, Table};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The leases that this node has granted.
pub struct Leases {
    /// Taken before a lock of the store, never under one.
    table: Mutex<Table>,
    /// By vnode, whether it may have leases. A grant sets it before it reads the store, and a write reads it after it has stored.
    /// So the grant sees the write, or the write sees the lease.
    watched: Box<[AtomicBool]>,
    pub(crate) live: Arc<RuntimeConfig>,
}

impl Leases {
    #[doc(hidden)]
    pub fn new(live: Arc<RuntimeConfig>) -> Self {
        Self { table: Mutex::default(), watched: (0..MAX_VNODES).map(|_| false.into()).collect(), live }
    }

    /// How many leases are out, and how many have expired.
    #[doc(hidden)]
    pub fn counts(&self, now: UnixMillis) -> (u64, u64) {
        let table = self.table(now);
        (table.count() as u64, table.expired)
    }

    fn table(&self, now: UnixMillis) -> MutexGuard<'_, Table> {
        let mut table = self.table.lock();
        table.expire(now);
        table
    }

    #[inline]
    fn watched(&self, vnode: Vnode) -> &AtomicBool {
        &self.watched[usize::from(vnode.0) % MAX_VNODES as usize]
    }
}

impl LocalReplica {
    pub(crate) fn lease(&self, key: &Key, op: LeaseOp) -> Result<LeaseAnswer, Refusal> {
        let (view, now) = (self.cluster.view(), self.now());
        let vnode =
            view.vnode_of(key.as_bytes()).filter(|vnode| owns(&view, *vnode)).ok_or(Refusal::NotOwner)?;
        if !self.time.is_trusted() || self.vnodes.trust(vnode) != Trust::Ready {
            return Err(Refusal::Starting);
        }
        let (place, flush) = ((vnode, self.hash(&view, key)), flush_of(&view, key));
        let epoch = view.record().map_or(0, |record| record.epoch());
        let after =
            |millis: u32| now.saturating_add(Duration::from_millis(limits::LEASE_MS.min(millis.into())));
        let mut table = self.leases.table(now);
        flush.into_iter().for_each(|through| table.deleted(place, through));
        Ok(match op {
            LeaseOp::Acquire { for_ms, seen, ends_on_write } => {
                self.leases.watched(vnode).store(true, Relaxed);
                let held = self.held(&view, vnode, key, now);
                if let Some(newer) = held.filter(|held| held.is_live(now) && Some(held.revision()) > seen) {
                    return Ok(LeaseAnswer::Present(newer));
                }
                let base = held.map(|held| held.revision()).max(seen);
                let (token, tag) =
                    self.issue(&view, place.1, base.max(flush), now).ok_or(Refusal::Starting)?;
                let lease = Lease {
                    token,
                    until: after(for_ms),
                    base,
                    tag,
                    epoch,
                    ends_on_write,
                    phase: Phase::Loading,
                };
                table.grant(place, lease, self.leases.live.source_loads().min(limits::LEASES))
            }
            LeaseOp::Extend(token, for_ms) => table.extend(place, token, (for_ms > 0).then(|| after(for_ms))),
            LeaseOp::Redeem(token) => {
                let marks = self.store.watermarks(vnode);
                table.redeem(place, token, epoch, marks.sealed, marks.confirmed)
            }
        })
    }

    /// The version of a key; an evicted value counts as dead.
    fn held(&self, view: &ClusterView, vnode: Vnode, key: &Key, now: UnixMillis) -> Option<Version> {
        match self.unless_gone(view, key, self.store.try_look(vnode, key, now)) {
            Ok(Found::Held(entry)) => Some(entry.rank()),
            Err(stub) => Some(stub.rank()),
            Ok(Found::Ghost(version)) => Some(version.expired()),
            Ok(Found::Nothing) => None,
        }
    }

    /// A new token, and a tag above `floor` that loses even to the next write of a node whose clock is behind.
    fn issue(
        &self,
        view: &ClusterView,
        hash: u64,
        floor: Option<Tag>,
        now: UnixMillis,
    ) -> Option<(LeaseToken, Tag)> {
        let writer = view.my_writer()?;
        let past = UnixMillis(now.0.saturating_sub(DISAGREEMENT.as_millis() as u64));
        let tag = Tag::from_ticks(Tag::first_tick(past), writer).max(floor.and_then(Tag::next))?;
        self.clock.observe(tag);
        let unique = self.clock.tick(now, writer)?.to_bits();
        Some((LeaseToken::from_hash(xxh3_64_with_seed(&unique.to_le_bytes(), hash)), tag))
    }

    /// Call after `version` of the key with this `hash` was given to the store.
    #[inline]
    pub(crate) fn tell_leases(&self, vnode: Vnode, hash: impl FnOnce() -> u64, version: &Version) {
        let watched = self.leases.watched(vnode);
        if !watched.load(Relaxed) || (version.dead && mutant::active("deaf_to_deletions")) {
            return;
        }
        let mut table = self.leases.table(self.now());
        table.written((vnode, hash()), version.revision());
        watched.store(table.covers(vnode), Relaxed);
    }

    /// This node has led `program`. An atomic operation that deletes a missing key writes nothing, but must revoke its lease.
    #[doc(hidden)]
    pub fn revoke_deleted(&self, program: &Call) {
        for key in program.deleted_keys() {
            let vnode = self.cluster.glance().vnode_of(key.as_bytes());
            if let Some(vnode) = vnode.filter(|vnode| self.leases.watched(*vnode).load(Relaxed))
                && let Some(through) = self.clock.tick(self.now(), WriterId::client(0))
            {
                self.leases.table(self.now()).deleted((vnode, self.store.hash(key)), through);
            }
        }
    }
}
