//! Holds each operation of a round to the leader's free memory, and each script to the quotas.
//!
//! The leader refuses an operation before any owner stores it, and alone: a pop succeeds although a push in its round fails. It also
//! refuses to grow a value if too few owners have room for that. Every later round on the key would have to decide that edit first.

use shoal_commands::{Cell, Workspace, program::Call};
use shoal_node_base::{
    limits::LOCKS_PERCENT,
    quota::{Growth, Quotas},
};
use shoal_node_replica::LocalReplica;
use shoal_proto::types::{Decision, Key, NamedKey, OperationNumber, Output, Setback};
use std::{convert::identity, sync::Arc};

/// About what an entry takes beside its key and value.
const ENTRY_BYTES: usize = 40;

/// The memory that one round may use.
pub(super) struct Room {
    local: Arc<LocalReplica>,
    quotas: Option<Arc<Quotas>>,
    /// Bytes that the operations so far have added.
    taken: u64,
    /// See [`Evidence::lacks_room`](super::evidence::Evidence::lacks_room).
    pub(super) are_owners_full: bool,
}

impl Room {
    /// `None` if nothing can refuse an operation.
    pub(super) fn new(local: &Arc<LocalReplica>, quotas: Option<&Arc<Quotas>>) -> Option<Self> {
        let quotas = quotas.filter(|quotas| !quotas.is_empty()).cloned();
        (quotas.is_some()
            || local.store.can_fill_up()
            || local.store.lends_much()
            || local.store.has_many_locks()
            || local.store.is_crowded())
        .then(|| Self { local: local.clone(), quotas, taken: 0, are_owners_full: false })
    }

    /// Whether an operation has made a value larger.
    pub(super) fn is_used(&self) -> bool {
        self.taken > 0
    }

    /// Runs `operation` for `call`, and undoes it if a quota refuses it or there is no room for its changes.
    pub(super) fn run(
        &mut self,
        call: &Call,
        number: Option<OperationNumber>,
        workspace: &mut Workspace<'_>,
        operation: impl FnOnce(&mut Workspace<'_>) -> Decision,
    ) -> Decision {
        let before: Vec<i64> = workspace.cells().map(bytes).collect();
        let admitted = workspace.all_or_nothing(|workspace| {
            let decision = operation(workspace);
            self.admit_found_keys(call, workspace)?;
            self.admit_locks(workspace, &before)?;
            self.admit(number, workspace, &before).map(|()| decision)
        });
        admitted.unwrap_or_else(identity)
    }

    /// Whether unsettled tombstones leave room for the keys that the round stores.
    pub(super) fn can_guard(&self, workspace: &Workspace<'_>) -> bool {
        let LocalReplica { store, cluster, .. } = &*self.local;
        !store.is_crowded()
            || workspace.cells().filter(|(_, cell)| cell.is_rewritten).all(|(named, cell)| {
                let vnode = cluster.glance().vnode_of(named.key.as_bytes());
                vnode.is_none_or(|vnode| store.admits_guarded(vnode, &named.key, cell.item.is_some()))
            })
    }

    /// The coordinator has counted only the declared keys. A run that has to be repeated does not count.
    fn admit_found_keys(&self, call: &Call, workspace: &Workspace<'_>) -> Result<(), Decision> {
        let is_repeated = workspace.is_void() || (workspace.must_be_brief && workspace.ends_round());
        let Some(quotas) = self.quotas.as_ref().filter(|_| !is_repeated) else { return Ok(()) };
        quotas.admit_requests(call.found_keys().map(Key::as_bytes)).map_err(|why| Decision::Done(why.into()))
    }

    /// Locks are not evicted, so a new one needs room among them.
    fn admit_locks(&self, workspace: &Workspace<'_>, before: &[i64]) -> Result<(), Decision> {
        let mut created = workspace.cells().zip(before).filter(|(_, before)| **before == 0);
        let is_refused = created.any(|((named, cell), _)| {
            cell.item.as_ref().is_some_and(|item| item.value.is_lock())
                && !self.local.store.admits_lock(&named.key)
        });
        if is_refused {
            let why = format!(
                "OOM held locks take {LOCKS_PERCENT} % of max_memory: release some, or let them expire"
            );
            return Err(Decision::Done(Output::Error(why)));
        }
        Ok(())
    }

    fn admit(
        &mut self,
        number: Option<OperationNumber>,
        workspace: &Workspace<'_>,
        before: &[i64],
    ) -> Result<(), Decision> {
        if !self.can_guard(workspace) && workspace.cells().any(|(_, cell)| cell.is_changed) {
            return Err(Decision::Failed { why: Setback::Full, maybe: false });
        }
        let changed = workspace.cells().zip(before).filter(|((_, cell), _)| cell.is_changed);
        let changes = Vec::from_iter(changed.map(|((named, cell), before)| Growth {
            key: &named.key,
            bytes: bytes((named, cell)) - before,
            needs_room: workspace.needs_room(named),
        }));
        let oversized = Vec::from_iter(workspace.cells().filter_map(|(named, cell)| {
            let item = cell.item.as_ref().filter(|item| item.value.is_oversized())?;
            Some((&named.key, item.value.collection()?))
        }));
        // A renamed collection takes over the room of its old key.
        let is_loan_ended = |it: &&Growth<'_>| {
            it.bytes < 0
                && oversized.iter().all(|(long, _)| *long != it.key)
                && self.local.store.has_loan(it.key)
        };
        let mut freed: u64 = changes.iter().filter(is_loan_ended).map(|it| it.bytes.unsigned_abs()).sum();
        let mut taken = self.taken;
        for Growth { key, bytes, needs_room } in changes.iter().filter(|change| change.bytes > 0) {
            let long = oversized.iter().find(|(long, _)| long == key);
            let moved = if long.is_some() { freed.min(bytes.unsigned_abs()) } else { 0 };
            freed -= moved;
            taken += bytes.unsigned_abs() - moved;
            let is_admitted = match long {
                Some(_) if moved > 0 => self.local.store.admits_growth(key, taken, !needs_room),
                Some((_, grown)) => self.local.store.admits_growth_to(key, grown, taken, !needs_room),
                None => self.local.store.admits_growth(key, taken, !needs_room),
            };
            if !is_admitted || self.are_owners_full {
                return Err(Decision::Failed { why: Setback::Full, maybe: false });
            }
        }
        if let Some(quotas) = self.quotas.as_ref().filter(|_| workspace.demand.has_script) {
            quotas
                .admit_script(number.map(|it| it.id), &changes)
                .map_err(|why| Decision::Done(why.into()))?;
        }
        self.taken = taken;
        Ok(())
    }
}

fn bytes((named, cell): (&NamedKey, &Cell)) -> i64 {
    cell.item.as_ref().map_or(0, |item| ENTRY_BYTES + named.key.as_bytes().len() + item.value.size()) as i64
}
