//! Keeps the [ledger](crate::ledger) of a cluster, as its stores report and its nodes start and end.

use super::{Cluster, Tenant};
use crate::{
    history::SimTime,
    ledger::{Cause, Ledger, Loss, Memory, Whereabouts},
};
use madsim::time::TimeHandle;
use parking_lot::Mutex;
use shoal_membership::hooks::{self, CopyFate, CopyWatcher};
use shoal_proto::types::{Key, NodeId, Version};
use std::{collections::BTreeMap, sync::Arc};

/// Neither lock is held across an await, or while a store is called.
pub(super) struct Copies {
    ledger: Mutex<Ledger>,
    memories: Mutex<Memories>,
    time: TimeHandle,
}

#[derive(Default)]
struct Memories {
    /// By machine.
    running: BTreeMap<usize, Memory>,
    /// Those in snapshots, by the name of their node.
    saved: BTreeMap<NodeId, Memory>,
}

/// It has no memory to report if its node belongs to another cluster.
struct Watcher(Arc<Copies>, Option<Memory>);

impl CopyWatcher for Watcher {
    fn begin(&self) {
        self.1.into_iter().for_each(|memory| self.0.ledger.lock().end(memory, Cause::Death, self.0.now()));
    }

    fn note(&self, key: &[u8], version: Version, fate: CopyFate) {
        if let Some(memory) = self.1 {
            self.0.ledger.lock().note(memory, key, version, fate, self.0.now());
        }
    }
}

impl Copies {
    pub(super) fn new(copies: usize) -> Arc<Self> {
        Self { ledger: Ledger::new(copies).into(), memories: Mutex::default(), time: TimeHandle::current() }
            .into()
    }

    /// Follows the node that the current machine is about to start.
    pub(super) fn watch(self: &Arc<Self>, machine: usize, start: u64, tenant: &Tenant) {
        self.end(machine, Cause::Death);
        let memory = tenant.region.map(|region| Memory { region, machine, start });
        self.memories.lock().running.extend(memory.map(|it| (machine, it)));
        hooks::watch_copies(Arc::new(Watcher(self.clone(), memory)));
    }

    /// That node has read its snapshot. If it has taken anything from there, it needs a cause for leaving the rest.
    /// A disk that had lost its contents is such a cause.
    pub(super) fn note_start(&self, machine: usize, tenant: &Tenant, has_lost_flash: bool) {
        let (mut memories, mut ledger) = (self.memories.lock(), self.ledger.lock());
        let Some(new) = memories.running.get(&machine).copied() else { return };
        let Some(old) = memories.saved.remove(&tenant.id()) else { return };
        let is_resumed = ledger.holds_any(new) && !tenant.is_suspect && !has_lost_flash;
        ledger.end(old, if is_resumed { Cause::Named(CopyFate::Unnamed) } else { Cause::Death }, self.now());
    }

    pub(super) fn note_snapshot(&self, machine: usize, node: NodeId) {
        let Memories { running, saved } = &mut *self.memories.lock();
        saved.extend(running.remove(&machine).map(|memory| (node, memory)));
    }

    /// The memory of the node that runs on this machine is gone.
    pub(super) fn end(&self, machine: usize, cause: Cause) {
        if let Some(memory) = self.memories.lock().running.remove(&machine) {
            self.ledger.lock().end(memory, cause, self.now());
        }
    }

    fn now(&self) -> SimTime {
        SimTime(0).plus(self.time.elapsed())
    }
}

impl Cluster {
    /// A node that has left in order is switched off. That is no death.
    pub(crate) fn note_departure(&self, machine: usize) {
        self.copies.end(machine, Cause::Named(CopyFate::Disowned));
    }

    /// The simulator is about to take a copy out of a store, in the name of its policy.
    pub(crate) fn note_eviction(&self, machine: usize, key: &Key, version: Version) {
        let at_home = self.owners_of(key).first() == Some(&machine);
        let memory = self.copies.memories.lock().running.get(&machine).copied();
        Watcher(self.copies.clone(), memory).note(key.as_bytes(), version, CopyFate::Evicted { at_home });
    }

    /// Where the value of a key has been `since` then.
    pub(crate) fn whereabouts(&self, key: &Key, since: SimTime) -> Whereabouts {
        let (owners, horizon) = (self.owners_of(key), self.fastest_time(self.copies.now()));
        self.copies.ledger.lock().whereabouts(key.as_bytes(), &owners, since, horizon)
    }

    /// See [`Ledger::drops`].
    pub(crate) fn drops(&self, key: &Key) -> u64 {
        self.copies.ledger.lock().drops(key.as_bytes())
    }

    /// Hands out the losses before `time`, but for those of values that may have expired.
    pub(crate) fn take_losses(&self, time: SimTime) -> Vec<Loss> {
        let mut losses = self.copies.ledger.lock().take_losses(time);
        losses.retain(|it| it.expires_at.is_none_or(|end| end > self.fastest_time(it.last.at)));
        losses
    }

    /// Whether no store is near its limit.
    pub(crate) fn has_room(&self) -> bool {
        let mut stats = (0..self.size()).filter_map(|it| Some(self.node(it)?.local().store.stats()));
        stats.all(|it| {
            4 * (it.bytes + it.marker_bytes + it.ghost_bytes + it.overhead_bytes) < 3 * it.max_bytes
        })
    }
}
