//! An owner's part in plain reads and writes: it answers each in place, or asks for a request of its own.

use super::{is_expired_touch, owns};
use crate::{Leads, LocalReplica};
use shoal_commands::program::Call;
use shoal_membership::ClusterView;
use shoal_node_base::{limits, mutant};
use shoal_peer::Completeness;
use shoal_peer::batch::{
    Action, Answer, AnswersMut, Change, Held, Op, Ops, Packed as _, Phase, Touch, fence,
};
use shoal_proto::types::{Accept, Decision, Entry, Key, Program, Refusal, UnixMillis, Vnode, WriteAnswer};
use shoal_store::{Purpose, Seen, Sight, Stub};
use smallvec::SmallVec;
use std::sync::Arc;

/// What a read needs of a value beside its version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    Nothing,
    /// Its bytes, if it is a string that fits a batch.
    String,
    /// Any value that is in memory.
    Value,
}

/// This node's answer to a read, whose value has to come from flash.
pub struct OnFlash {
    pub held: Held,
    pub stub: Stub,
}

impl LocalReplica {
    /// Answers the operations of a peer's batch in order. A node that does not know the time answers none: all go apart.
    /// It refuses the phases of rounds that it does not take, and tells `edited` of the edits that it stores. Returns whether there
    /// was a write or a round.
    pub(crate) fn answer_batch(
        &self,
        ops: &Ops,
        answers: &mut AnswersMut,
        leader: Option<&dyn Leads>,
        takes: impl Fn(Phase) -> bool,
        edited: impl Fn(&Accept),
    ) -> bool {
        if !self.time.is_trusted() {
            return false;
        }
        let (mut has_changes, mut output) = (false, Vec::new());
        let (view, now) = (self.cluster.view(), self.now());
        self.share_seed(&view);
        let mut admitted =
            ops.iter().map(|op| op.filter(|op| is_unfenced(op) || admits(&view, op.vnode, op.fence)));
        loop {
            let next: SmallVec<[_; limits::PREFETCHED]> =
                admitted.by_ref().take(limits::PREFETCHED).collect();
            if next.is_empty() {
                return has_changes;
            }
            for change in next.iter().flatten().filter(|op| is_atomic(op) || op.action.is_write()) {
                has_changes = true;
                self.vnodes.misses.note_foreign_write(change.vnode, now);
            }
            let writes = next.iter().flatten().filter(|op| op.action.is_write() && !is_atomic(op));
            writes.for_each(|op| self.store.prefetch_vnode(op.vnode));

            self.acceptor()
                .prefetch_vnodes(next.iter().flatten().filter(|op| is_atomic(op)).map(|op| op.vnode));
            self.store.prefetch(next.iter().flatten().map(|op| (op.vnode, op.key)));
            for op in &next {
                let answered = op.as_ref().and_then(|op| match op.action {
                    Action::Round(..) => {
                        self.acceptor().answer_round(&view, (ops, op), &takes, &edited, now, answers)
                    }
                    Action::Edit(program) => self.answer_edit(
                        leader?,
                        (op.vnode, ops.unpack(program)?),
                        now,
                        (answers, &mut output),
                    ),
                    Action::Replicate(_) => {
                        let edits = ops.edits(op).filter(|it| self.acceptor().store_edits(&view, it, now))?;
                        edited(&edits.accept);
                        answers.push(Answer::Written(WriteAnswer::default()), []);
                        Some(())
                    }
                    action if action.is_write() => self.answer_write(&view, (ops, op), now, answers),
                    _ => self.answer_read(&view, (ops, op), now, answers),
                });
                answered.unwrap_or_else(|| answers.push(Answer::Apart, []));
            }
        }
    }

    /// Runs an edit at ONE as its `leader`. `None` if it has not run. `packed` is room for the output.
    fn answer_edit(
        &self,
        leader: &dyn Leads,
        (vnode, program): (Vnode, Arc<Program>),
        now: UnixMillis,
        (answers, packed): (&mut AnswersMut, &mut Vec<u8>),
    ) -> Option<()> {
        packed.clear();
        match answers.has_room().then(|| leader.edit_at_one(&Call::new(program), now))?? {
            Decision::Done(output) => output.pack(packed),
            Decision::Failed { maybe: true, .. } => {}
            _ => return None,
        }
        answers.push(Answer::Edited(self.vnodes.lag.last(vnode), packed), []);
        Some(())
    }

    #[inline]
    fn answer_read(
        &self,
        view: &ClusterView,
        (ops, op): (&Ops, &Op<'_>),
        now: UnixMillis,
        answers: &mut AnswersMut,
    ) -> Option<()> {
        self.vnodes.misses.note_foreign_read(op.vnode, now);
        let now = mutant::judged_at(now);
        let place = (op.vnode, op.key);
        match op.action {
            Action::ReadVersion { with_hash } => {
                self.read_in_place(view, place, now, (Wanted::Nothing, with_hash), |answer, _| {
                    answers.push(answer, [])
                });
            }
            Action::Read if answers.has_room() => {
                self.read_in_place(view, place, now, (Wanted::String, false), |answer, seen| {
                    answers.push(answer, seen.into_iter().flat_map(Seen::value));
                });
            }
            Action::Query { message, with_hash } if answers.has_room() => {
                let (program, seed) = ops.unpack::<(Program, u64)>(message)?;
                let (answer, output) = self.query_in_place(
                    view,
                    place,
                    (&program, seed, limits::PEER_QUERY_WORK_BYTES),
                    now,
                    with_hash,
                );
                let mut packed = Vec::new();
                if let Some(output) = output.transpose().ok()? {
                    let bytes = Some(output.bytes()).filter(|bytes| *bytes <= limits::ATOMIC_BYTES)?;
                    packed.reserve(bytes + limits::USUAL_ENTRY_BYTES);
                    output.pack(&mut packed);
                }
                answers.push(answer, [&packed[..]]);
            }
            _ => return None,
        }
        Some(())
    }

    /// Gives `take` this node's answer to a read of a key that it owns, and a live value where it lies. `take` runs under a shard's
    /// lock. It counts as a user's read unless it goes apart. If it does so only for flash, the caller may load the value instead.
    #[doc(hidden)]
    #[inline]
    pub fn read_in_place(
        &self,
        view: &ClusterView,
        (vnode, key): (Vnode, &[u8]),
        now: UnixMillis,
        (wanted, with_hash): (Wanted, bool),
        take: impl FnOnce(Answer<'static>, Option<&Seen<'_>>),
    ) -> Option<OnFlash> {
        let (votes, mut on_flash) = (self.votes(vnode), None);
        let may_hide = self.holds_in_doubt(vnode, key);
        let nothing = |evicted| match votes {
            true if may_hide => Answer::Nothing { evicted, completeness: Some(Completeness::InDoubt) },
            true => Answer::Nothing { evicted, completeness: Some(self.completeness(vnode)) },
            false => Answer::Abstains,
        };
        let held = |version, is_collection| {
            let vouches = self.acceptor().vouches_for(vnode, &version);
            Held { version, votes, vouches, is_collection }
        };
        let purpose = if with_hash { Purpose::Compare } else { Purpose::Serve };
        self.store.see_for(purpose, (vnode, key), now, |sight| {
            let (answer, value) = match &sight {
                Sight::Held(seen) if !self.is_gone(view, key, seen.tag()) => {
                    let (rank, value) = (seen.rank(), Some(seen).filter(|seen| seen.is_live()));
                    let is_collection = value.is_some_and(|seen| !seen.is_string());
                    let is_large = value.is_some_and(|seen| seen.value_len() > limits::BULK_BYTES);
                    // The ballot of an edit names its value. Older coordinators compare the hashes of all strings.
                    let has_hash =
                        with_hash && value.is_some() && !(is_collection && rank.ballot().is_some());
                    if wanted == Wanted::String && (is_collection || is_large) {
                        (if is_collection { Answer::Apart } else { Answer::Large }, None)
                    } else {
                        let version = if has_hash { seen.version() } else { rank };
                        (Answer::Held(held(version, is_collection), &[]), value)
                    }
                }
                Sight::Stub(stub) if !self.is_gone(view, key, stub.rank().tag) => {
                    let held = held(stub.version(), false);
                    on_flash =
                        (stub.value_len() <= limits::BULK_BYTES).then_some(OnFlash { held, stub: *stub });
                    let apart = if on_flash.is_some() { Answer::Apart } else { Answer::Large };
                    (if wanted == Wanted::Nothing { Answer::Held(held, &[]) } else { apart }, None)
                }
                Sight::Evicted(version) if !self.is_gone(view, key, version.tag) => {
                    // Its tag does not tell such a version from older ones. A read of a string does not say whether it compares versions.
                    let may_compare = with_hash || wanted == Wanted::String;
                    match (may_compare && version.local_ballot().is_some()) || is_expired_touch(version, now)
                    {
                        true => (Answer::Apart, None),
                        false => (nothing(Some(version.revision())), None),
                    }
                }
                _ => (nothing(None), None),
            };
            let counts = !matches!(answer, Answer::Apart | Answer::Large);
            take(answer, value);
            counts
        });
        on_flash.filter(|_| wanted == Wanted::String)
    }

    #[inline]
    fn answer_write(
        &self,
        view: &Arc<ClusterView>,
        (ops, op): (&Ops, &Op<'_>),
        now: UnixMillis,
        answers: &mut AnswersMut,
    ) -> Option<()> {
        // A read under the wrong vnode only misses. A write would stay where nobody finds it.
        let (key, change) = ops.written(op).filter(|_| view.vnode_of(op.key) == Some(op.vnode))?;
        if let (Action::Fill { .. }, Change::Entry(entry)) = (op.action, &change)
            && let Some(answer) = self.evict_fill_in_doubt(view, (op.vnode, &key), entry, now)
        {
            answers.push(Answer::Written(answer.ok()?), []);
            return Some(());
        }
        let is_above_one =
            !matches!(op.action, Action::Write { is_above_one: false, .. } | Action::Fill { .. });
        let answer = self.change(view, (op.vnode, &key), &change, is_above_one, now).ok()?;
        answers.push(Answer::Written(answer), []);
        Some(())
    }

    /// Stores a client's write. A touch is refused with [`Refusal::LacksBase`] if its value is not in memory here.
    #[doc(hidden)]
    #[inline]
    pub fn change(
        &self,
        view: &Arc<ClusterView>,
        (vnode, key): (Vnode, &Key),
        change: &Change,
        is_above_one: bool,
        now: UnixMillis,
    ) -> Result<WriteAnswer, Refusal> {
        match change {
            Change::Entry(entry) => self.write_for_user(view, vnode, key, entry, is_above_one, now),
            Change::Touch(touch)
                if let Some(answer) = self.renew(view, (vnode, key), &touch.version(), is_above_one, now) =>
            {
                answer
            }
            Change::Touch(touch) => {
                let entry = self.touched((vnode, key), touch, now).ok_or(Refusal::LacksBase)?;
                self.write_for_user(view, vnode, key, &entry, is_above_one, now)
            }
        }
    }

    /// The entry that `touch` makes of this node's copy.
    fn touched(&self, (vnode, key): (Vnode, &Key), touch: &Touch, now: UnixMillis) -> Option<Entry> {
        let (tombstone, mut found, mut value) = (touch.tombstone(), None, None);
        self.store.see(vnode, key.as_bytes(), now, |sight| {
            match sight {
                Sight::Held(seen) if seen.is_live() && seen.is_string() && touch.names(&seen.version()) => {
                    value = seen.to_entry().into_value();
                }
                Sight::Held(seen) => found = Some(seen.rank()),
                Sight::Stub(stub) => found = Some(stub.rank()),
                Sight::Evicted(version) => found = Some(version),
                Sight::Nothing => {}
            }
            false
        });
        // What has expired or is superseded needs no value: its tombstone has the same effect.
        let needs_no_value = tombstone.rank().is_past(now) || found >= Some(tombstone.rank());
        value.map(|value| touch.apply(value)).or(needs_no_value.then_some(tombstone))
    }
}

/// The acceptor checks the fence of a round under its lock, and the result of an edit in place needs none.
#[inline]
fn is_unfenced(op: &Op<'_>) -> bool {
    matches!(op.action, Action::Round(..) | Action::Replicate(_))
}

#[inline]
fn is_atomic(op: &Op<'_>) -> bool {
    matches!(op.action, Action::Round(..) | Action::Edit(_) | Action::Replicate(_))
}

/// Whether this node holds `vnode`, and has the same [`fence`] for it as the coordinator.
#[inline]
pub(crate) fn admits(view: &ClusterView, vnode: Vnode, theirs: u64) -> bool {
    view.record().is_some_and(|record| vnode.0 < record.table().vnodes())
        && owns(view, vnode)
        && theirs == fence(view, vnode)
}
