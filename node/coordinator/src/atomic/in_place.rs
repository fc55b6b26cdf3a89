//! Runs an atomic operation at once on the leader's copy, without a round. A leader may do so for an edit at ONE, under its lease.
//! A sole owner is its own quorum, so it always may, and has nobody to send the result to.
//!
//! The result is the edit that a round would store, under a ballot that this owner has promised. So rounds can take over at any
//! time. Only an operation with a number can be repeated, so only that leaves a receipt.
//!
//! Whatever is unusual changes nothing here and takes a round: a repeat, much work, a long string, a value on flash, a new view.
//! With other owners, so do a lock, a result above 64 KiB, a base that may be undecided, and a miss that may be an eviction.

use super::{
    Leader,
    discovery::Bases,
    memory_check::Room,
    proposal::{cell, edit, receipt},
    queue::Waiting,
    share_slot,
};
use crate::{
    Coordinator, CoordinatorError, Expiry, ExpiryCondition, RequestOptions, levels, regions::writer,
};
use shoal_commands::{Workspace, expiry, program::Call};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::{limits, metrics::Operation, mutant};
use shoal_node_replica::{Authority, Base, COMMITTED_KEY, Found};
use shoal_proto::types::{
    Decision, EditBallot, Entry, Key, NodeId, OperationNumber, Output, Program, Tag, UnixMillis, Value,
    Vnode, WriterId,
};
use smallvec::SmallVec;
use std::sync::Arc;

/// The result of an operation; `None` if it has changed nothing and has to be forwarded.
type InPlace = Option<Result<Output, CoordinatorError>>;

/// An operation that is offered to the leader.
#[derive(Clone, Copy)]
pub(super) struct Edit<'a> {
    pub(super) call: &'a Call,
    pub(super) number: Option<OperationNumber>,
    pub(super) is_at_one: bool,
    /// Its coordinator, if that is another node and may have blocked clients.
    pub(super) origin: Option<&'a NodeId>,
}

impl Coordinator {
    /// Whether keys have one owner each. It is a quick test before [`Coordinator::try_call`].
    #[doc(hidden)]
    #[inline]
    pub fn has_sole_owners(&self) -> bool {
        self.cluster.glance().owners(Vnode(0)).len() == 1
    }

    /// The writer id of this node's ballots.
    #[doc(hidden)]
    pub fn ballot_writer(&self, view: &ClusterView) -> Option<WriterId> {
        self.leader.writer(view)
    }

    /// Runs `program` as of `now`, if this node may edit its keys in place.
    #[doc(hidden)]
    pub fn try_perform(
        &self,
        program: &Arc<Program>,
        number: Option<OperationNumber>,
        is_at_one: bool,
        now: UnixMillis,
    ) -> InPlace {
        (is_at_one || self.has_sole_owners())
            .then(|| self.try_call(&Call::new(program.clone()), number, is_at_one, now))?
    }

    /// The same for a caller that has looked the command up.
    #[doc(hidden)]
    pub fn try_call(
        &self,
        call: &Call,
        number: Option<OperationNumber>,
        is_at_one: bool,
        now: UnixMillis,
    ) -> InPlace {
        if self.gate.delays(call)
            || self.has_backpressure()
            || number.is_some_and(|it| self.check_not_ahead(it.issued).is_err())
        {
            return None;
        }
        let decision = self.leader.try_edit(Edit { call, number, is_at_one, origin: None }, now)?;
        call.keys.iter().for_each(|named| self.hot.invalidate(&named.key));
        Some(match decision {
            Decision::Done(output) => Ok(output),
            failed => {
                Err(CoordinatorError::Full { maybe: matches!(failed, Decision::Failed { maybe: true, .. }) })
            }
        })
    }

    /// Changes the expiry of a key in the same way, if its value is an edit. That of a plain write keeps its revision instead.
    #[doc(hidden)]
    pub fn try_expire(
        &self,
        key: &Key,
        (expiry, condition): (Expiry, ExpiryCondition),
        options: &RequestOptions,
        now: UnixMillis,
    ) -> InPlace {
        let (view, acceptor) = (self.cluster.glance(), self.replicas.local.acceptor());
        view.vnode_of(key.as_bytes()).filter(|vnode| {
            view.leader(*vnode) == view.my_index() && acceptor.holds_edit(*vnode, key, now)
        })?;
        let program = Arc::new(expiry::program(key.clone().into(), expiry, condition));
        self.try_perform(&program, None, self.are_at_one([(Operation::Expire, key.as_bytes())], options), now)
    }
}

impl Leader {
    /// Runs `edit`, unless other operations of its vnode wait. `None` if it has changed nothing.
    pub(super) fn try_edit(&self, edit: Edit<'_>, now: UnixMillis) -> Option<Decision> {
        let view = self.replicas.local.cluster.glance();
        let vnode = view.vnode_of(edit.call.keys.first()?.key.as_bytes())?;
        let _locked = self.lane(vnode).locks.lock_idle(vnode)?;
        let authority = self.admit(&view, vnode, edit, now)?;
        let as_declared = || self.edit_as_declared(&view, authority, edit, now);
        if !edit.call.finds_keys() {
            return as_declared();
        }
        let (discovery, mut call) = (&self.lane(vnode).discovery, edit.call.clone());
        let is_familiar = discovery.recognize(&mut call);
        if !is_familiar && let Some(decision) = as_declared() {
            return Some(decision);
        }
        let ballot = self.ballot_of(&view, edit, now)?;
        let bases = self.rehearse(&mut call, vnode, &view, now)?;
        if !is_familiar && call.found_keys().next().is_some() {
            discovery.remember(&call);
        }
        self.edit_in_place(&view, (authority, ballot), Edit { call: &call, ..edit }, bases, now)
    }

    /// Runs an edit at ONE that has had to wait, once it is the first of its vnode and no round is under way.
    pub(super) fn try_queued(
        &self,
        view: &Arc<ClusterView>,
        vnode: Vnode,
        waiting: &Waiting,
        now: UnixMillis,
    ) -> Option<Decision> {
        let Waiting { operation, origin, is_at_one: true, .. } = waiting else { return None };
        let edit = Edit {
            call: &operation.program,
            number: Some(operation.number),
            is_at_one: true,
            origin: origin.as_ref(),
        };
        self.edit_as_declared(view, self.admit(view, vnode, edit, now)?, edit, now)
    }

    #[inline]
    fn admit(&self, view: &ClusterView, vnode: Vnode, edit: Edit<'_>, now: UnixMillis) -> Option<Authority> {
        let acceptor = self.replicas.local.acceptor();
        let authority = acceptor.authority(view, vnode, edit.is_at_one, now)?;
        // A repeat may have overtaken it, in a round of which this leader has no receipt.
        let is_first = |number: OperationNumber| {
            !number.is_repeat
                && authority.term.is_none_or(|term| number.issued > term.doubted.millis())
                && acceptor.rules_out(vnode, number)
        };
        let is_usual = share_slot(view, edit.call) && !self.undo_logs.cover(vnode);
        (is_usual && edit.number.is_none_or(is_first)).then_some(authority)
    }

    /// Runs an edit that is admitted on the keys that its call has.
    #[inline]
    fn edit_as_declared(
        &self,
        view: &Arc<ClusterView>,
        authority: Authority,
        edit: Edit<'_>,
        now: UnixMillis,
    ) -> Option<Decision> {
        let ballot = edit.call.is_small().then(|| self.ballot_of(view, edit, now))??;
        self.edit_in_place(view, (authority, ballot), edit, Bases::new(), now)
    }

    /// The ballot of `edit`, which is drawn before its keys are read. Owners look for a receipt under the ballots since its
    /// operation was issued.
    #[inline]
    fn ballot_of(&self, view: &ClusterView, edit: Edit<'_>, now: UnixMillis) -> Option<Tag> {
        self.next_tag(view, edit.number.map_or(now, |number| number.issued.max(now)))
    }

    /// Runs and counts an edit that is admitted, and wakes who waits for its keys.
    fn edit_in_place(
        &self,
        view: &Arc<ClusterView>,
        authority: (Authority, Tag),
        edit: Edit<'_>,
        read: Bases,
        now: UnixMillis,
    ) -> Option<Decision> {
        (authority.0.term.is_none() || levels::finds_only_keys_at_one(view, edit.call)).then_some(())?;
        let decision = self.decide_alone(view, authority, edit, read, now)?;
        sometimes("edit in place");
        // It counts as a round of one operation.
        self.metrics.atomic_in_place.inc();
        self.metrics.atomic_rounds.inc();
        self.metrics.atomic_led.inc();
        self.replicas.local.revoke_deleted(edit.call);
        self.bus.decided(edit.call, edit.origin, &decision);
        Some(decision)
    }

    /// Reads, runs, stores, sends and publishes. It fails only for lack of memory.
    fn decide_alone(
        &self,
        view: &Arc<ClusterView>,
        (authority, tag): (Authority, Tag),
        Edit { call, number, is_at_one, .. }: Edit<'_>,
        mut read: Bases,
        now: UnixMillis,
    ) -> Option<Decision> {
        let (local, vnode, has_others) = (&self.replicas.local, authority.vnode, authority.term.is_some());
        let ballot = EditBallot { tag, floor: authority.floor };
        let (mut tags, mut hidden, mut is_whole) = (SmallVec::<[Option<Tag>; 1]>::new(), None, true);
        let (mut bases, mut lacks_key) = (SmallVec::<[Found; 1]>::new(), false);
        let mut workspace = Workspace::new(&call.keys, now, ballot.tag, |named| {
            let base = match read.pop_front_if(|(key, _)| *key == named.key) {
                Some((_, base)) => Some(base),
                None => local.acceptor().base(view, vnode, &named.key, now),
            };
            is_whole &= base.is_some();
            let base = base.unwrap_or_default();
            bases.extend(has_others.then(|| base.found()));
            let Base { entry, flushed, is_held } = base;
            tags.push(entry.as_ref().map(|entry| entry.rank().tag));
            hidden = hidden.max(flushed);
            if has_others {
                is_whole &= !entry.as_ref().is_some_and(|entry| authority.doubts(entry));
                lacks_key |= !is_held;
            }
            entry.map(cell).unwrap_or_default()
        });
        // Another owner may hold the value that this one has evicted.
        if !is_whole || (lacks_key && local.store.may_have_evicted()) {
            return None;
        }
        workspace.dropped = hidden.max(local.store.newest_dropped(vnode));
        let decision = self.run_briefly(call, number, &mut workspace)?;
        if has_others && workspace.needs_quorum() && !mutant::active("lock_in_place") {
            return None;
        }
        let receipt = match (number, &decision) {
            (Some(number), Decision::Done(output)) if workspace.cells().any(|(_, cell)| cell.is_changed) => {
                let mut receipt = receipt(call, number.id, &workspace, Some(output));
                // One owner's receipt must do as the proof: there may never be a quorum of them.
                Arc::make_mut(&mut receipt).keys.extend(has_others.then_some(COMMITTED_KEY));
                Some(receipt)
            }
            _ => None,
        };
        let settings = view.record()?.settings();
        let (mut edits, mut replaced) = (SmallVec::<[(Key, Entry); 1]>::new(), SmallVec::<[_; 1]>::new());
        for (place, item) in workspace.take_changes() {
            let key = &call.keys[place].key;
            let edit = edit(ballot, tags[place], item, settings.flush_of(key.as_bytes()));
            edits.push((key.clone(), edit.with_quorum_mark(!is_at_one)));
            replaced.extend(bases.get_mut(place).map(|base| std::mem::replace(base, Found::Nothing)));
        }
        let links = (has_others && !edits.is_empty()).then(|| self.replicas.peers.links_of(view));
        let message = match &links {
            Some(links) => {
                Some(Self::pack_edits(links, (authority, ballot), (&edits, &replaced), receipt.as_deref())?)
            }
            None => None,
        };
        if let Err(failed) =
            local.acceptor().accept_alone(view, authority, ballot, (&edits, replaced), receipt, now)?
        {
            return Some(failed);
        }
        if let Some((links, message)) = links.zip(message) {
            self.replicate(&links, (authority, ballot.tag), &message, &edits);
        } else if let Some(regions) = self.regions.get() {
            edits.iter().for_each(|(key, entry)| regions.copy(key, entry));
        }
        self.bus.publish_effects(&workspace.effects.list);
        Some(decision)
    }

    /// Runs `call` on a thread that serves clients. `None` if it needs a round.
    #[inline]
    fn run_briefly<'a>(
        &'a self,
        call: &Call,
        number: Option<OperationNumber>,
        workspace: &mut Workspace<'a>,
    ) -> Option<Decision> {
        workspace.must_be_brief = true;
        workspace.subscribers = Some(&*self.bus);
        workspace.raises_events = !self.bus.events().is_empty();
        workspace.databases = self.replicas.local.cluster.databases();
        let run = |workspace: &mut Workspace<'_>| Decision::Done(call.run(workspace));
        let decision = match Room::new(&self.replicas.local, self.quotas.get()) {
            Some(mut room) => room.run(call, number, workspace, run),
            None => run(workspace),
        };
        (!needs_round(workspace, &decision)).then_some(decision)
    }

    /// A ballot above every tag that this node has seen. Where it has promised more, a round learns that.
    pub(super) fn next_tag(&self, view: &ClusterView, now: UnixMillis) -> Option<Tag> {
        self.replicas.local.clock.tick(now, self.writer(view)?)
    }

    fn writer(&self, view: &ClusterView) -> Option<WriterId> {
        writer(view, view.my_index()?, self.regions.get())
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
