//! The sole owner of a vnode is its quorum, so it runs an atomic operation at once, on the caller's task.
//!
//! The result is the edit that a round would store, under a ballot that this owner has promised. So rounds can take over at any
//! time. Only a client repeats such an operation, so only one with a client's number leaves a receipt.
//!
//! Whatever is unusual changes nothing here and takes a round: a repeat, much work, a long string, a value on flash, a new view.

use super::{
    proposal::{cell, edit, receipt},
    room::Room,
    share_slot,
};
use crate::{
    coordinator::{Coordinator, CoordinatorError, Expiry, ExpiryCondition, regions::writer},
    limits,
    replica::Base,
};
use shoal_commands::{Workspace, expiry, program::Call};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_proto::types::{
    Decision, EditBallot, Entry, Key, OperationNumber, Output, Program, Tag, UnixMillis, Value, Vnode,
};
use smallvec::SmallVec;
use std::sync::Arc;

/// The result of an operation; `None` if it has changed nothing and needs a round.
type InPlace = Option<Result<Output, CoordinatorError>>;

impl Coordinator {
    /// Whether keys have one owner each. It is a quick test before [`Coordinator::try_call`].
    #[inline]
    pub(crate) fn has_sole_owners(&self) -> bool {
        self.cluster.glance().owners(Vnode(0)).len() == 1
    }

    /// Runs `program` as of `now`, if this node is the sole owner of its keys.
    pub(crate) fn try_perform(
        &self,
        program: &Arc<Program>,
        number: Option<OperationNumber>,
        now: UnixMillis,
    ) -> InPlace {
        self.has_sole_owners().then(|| self.try_call(&Call::new(program.clone()), number, now))?
    }

    /// The same for a caller that has looked the command up.
    pub(crate) fn try_call(&self, call: &Call, number: Option<OperationNumber>, now: UnixMillis) -> InPlace {
        let view = self.cluster.glance();
        let vnode = self.replicas.local.acceptor().owned_alone(&view, &call.keys.first()?.key)?;
        if !call.is_small() || !share_slot(&view, call) || self.gate.delays(call) {
            return None;
        }
        let _locked = self.leader.lane(vnode).locks.lock_idle(vnode)?;
        if self.leader.undo_logs.cover(vnode)
            || number.is_some_and(|number| !self.is_first_attempt(vnode, number))
        {
            return None;
        }
        let wider;
        let (call, decision) = match self.edit_in_place(&view, vnode, call, number, now) {
            Some(decision) => (call, decision),
            None => {
                wider = self.leader.widened(call, vnode, &view, now)?;
                (&wider, self.edit_in_place(&view, vnode, &wider, number, now)?)
            }
        };
        sometimes("edit in place");
        // It counts as a round of one operation.
        self.metrics.atomic_in_place.inc();
        self.metrics.atomic_rounds.inc();
        self.metrics.atomic_led.inc();
        call.keys.iter().for_each(|named| self.hot.invalidate(&named.key));
        self.replicas.local.revoke_deleted(call);
        self.bus.decided(call, None, &decision);
        Some(match decision {
            Decision::Done(output) => Ok(output),
            failed => {
                Err(CoordinatorError::Full { maybe: matches!(failed, Decision::Failed { maybe: true, .. }) })
            }
        })
    }

    /// Changes the expiry of a key in the same way, if its value is an edit. That of a plain write keeps its revision instead.
    pub(crate) fn try_expire(
        &self,
        key: &Key,
        (expiry, condition): (Expiry, ExpiryCondition),
        now: UnixMillis,
    ) -> InPlace {
        let acceptor = self.replicas.local.acceptor();
        acceptor
            .owned_alone(&self.cluster.glance(), key)
            .filter(|vnode| acceptor.holds_edit(*vnode, key, now))?;
        self.try_perform(&Arc::new(expiry::program(key.clone().into(), expiry, condition)), None, now)
    }

    /// Reads, runs, stores and publishes. It fails only for lack of memory.
    fn edit_in_place(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        call: &Call,
        number: Option<OperationNumber>,
        now: UnixMillis,
    ) -> Option<Decision> {
        let local = &self.replicas.local;
        // Owners look for a receipt under the ballots since its operation was issued.
        let ballot = self.next_ballot(view, vnode, number.map_or(now, |number| number.issued.max(now)))?;
        let (mut tags, mut hidden, mut is_whole) = (SmallVec::<[Option<Tag>; 1]>::new(), None, true);
        let mut workspace = Workspace::new(&call.keys, now, ballot.tag, |named| {
            let base = local.acceptor().base(view, vnode, &named.key, now);
            is_whole &= base.is_some();
            let Base { entry, flushed } = base.unwrap_or_default();
            tags.push(entry.as_ref().map(|entry| entry.rank().tag));
            hidden = hidden.max(flushed);
            entry.map(cell).unwrap_or_default()
        });
        if !is_whole {
            return None;
        }
        workspace.must_be_brief = true;
        workspace.raises_events = !self.bus.events().is_empty();
        workspace.databases = self.cluster.databases();
        workspace.dropped = hidden.max(local.store.newest_dropped(vnode));
        let run = |workspace: &mut Workspace<'_>| Decision::Done(call.run(workspace));
        let decision = match Room::new(local, self.leader.quotas.get()) {
            Some(mut room) => room.run(call, &mut workspace, run),
            None => run(&mut workspace),
        };
        if needs_round(&workspace, &decision) {
            return None;
        }
        let receipt = match (number, &decision) {
            (Some(number), Decision::Done(output)) if workspace.cells().any(|(_, cell)| cell.is_changed) => {
                Some(receipt(call, number.id, &workspace, Some(output)))
            }
            _ => None,
        };
        let settings = view.record()?.settings();
        let mut edits = SmallVec::<[(Key, Entry); 1]>::new();
        for (place, item) in workspace.take_changes() {
            let key = &call.keys[place].key;
            edits.push((key.clone(), edit(ballot, tags[place], item, settings.flush_of(key.as_bytes()))));
        }
        if let Err(failed) = local.acceptor().accept_alone(view, vnode, ballot, &edits, receipt, now)? {
            return Some(failed);
        }
        if let Some(regions) = self.regions() {
            edits.iter().for_each(|(key, entry)| regions.copy(key, entry));
        }
        self.bus.publish_effects(&workspace.effects.list);
        Some(decision)
    }

    /// Whether a client's operation is certain not to have run.
    fn is_first_attempt(&self, vnode: Vnode, number: OperationNumber) -> bool {
        !number.is_repeat
            && self.check_not_ahead(number.issued).is_ok()
            && self.replicas.local.acceptor().rules_out(vnode, number)
    }

    /// A ballot above every tag that this node has seen. Where it has promised more, a round learns that.
    fn next_ballot(&self, view: &ClusterView, vnode: Vnode, now: UnixMillis) -> Option<EditBallot> {
        let local = &self.replicas.local;
        let tag = local.clock.tick(now, writer(view, view.my_index()?, self.regions())?)?;
        Some(EditBallot { tag, floor: local.store.edit_floor(vnode) })
    }
}

/// Whether the program was stopped for its work, has lacked keys, or exceeds what a round takes.
fn needs_round(workspace: &Workspace<'_>, decision: &Decision) -> bool {
    let Decision::Done(output) = decision else { return workspace.ends_round() };
    let changed = workspace.cells().filter(|(_, cell)| cell.is_changed);
    let values = changed.filter_map(|(_, cell)| Some(&cell.item.as_ref()?.value));
    let bytes: usize = values.filter(|value| value.long().is_none()).map(Value::size).sum();
    workspace.ends_round() || workspace.is_void() || bytes.max(output.bytes()) > limits::ATOMIC_BYTES
}
