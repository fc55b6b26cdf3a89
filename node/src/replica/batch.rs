//! An owner's part in plain reads and writes: it answers each in place, or sends it apart.

use super::{
    LocalReplica,
    local::{is_expired_touch, owns},
};
use crate::{
    limits, mutant,
    store::{Seen, Sight, Stub},
};
use shoal_membership::ClusterView;
use shoal_peer::batch::{Action, Answer, AnswersMut, Held, Op, Ops, Phase, fence};
use shoal_proto::types::{UnixMillis, Vnode, WriteAnswer};
use smallvec::SmallVec;
use std::sync::Arc;

/// What a read wants to know of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    Value,
    Hash,
    Both,
}

/// This node's answer to a read, whose value has to come from flash.
pub(crate) struct OnFlash {
    pub(crate) held: Held,
    pub(crate) stub: Stub,
}

impl LocalReplica {
    /// Answers the operations of a peer's batch in order. A node that does not know the time answers none: all go apart.
    /// It refuses the phases of rounds that it does not take.
    pub(super) fn answer_batch(&self, ops: &Ops, answers: &mut AnswersMut, takes: impl Fn(Phase) -> bool) {
        if !self.time.is_trusted() {
            return;
        }
        let (view, now) = (self.cluster.view(), self.now());
        let read_at = if mutant::active("serve_expired") { UnixMillis(0) } else { now };
        self.share_seed(&view);
        let mut admitted =
            ops.iter().map(|op| op.filter(|op| is_round(op) || admits(&view, op.vnode, op.fence)));
        loop {
            let next: SmallVec<[_; limits::PREFETCHED]> =
                admitted.by_ref().take(limits::PREFETCHED).collect();
            if next.is_empty() {
                return;
            }
            self.store.prefetch(next.iter().flatten().map(|op| (op.vnode, op.key)));
            self.prefetch_rounds(next.iter().flatten().filter(|op| is_round(op)).map(|op| op.vnode));
            for op in &next {
                match op {
                    Some(op @ Op { action: Action::Write { .. }, .. }) => {
                        answers.push(
                            self.write_packed(&view, ops, op, now).map_or(Answer::Apart, Answer::Written),
                            [],
                        );
                    }
                    Some(Op { vnode, key, action: Action::ReadVersion, .. }) => {
                        self.read_in_place(&view, *vnode, key, read_at, Detail::Hash, |answer, _| {
                            answers.push(answer, [])
                        });
                    }
                    Some(Op { vnode, key, action: Action::Read, .. }) if answers.has_room() => {
                        self.read_in_place(&view, *vnode, key, read_at, Detail::Value, |answer, seen| {
                            answers.push(answer, seen.into_iter().flat_map(Seen::value));
                        });
                    }
                    Some(op) if is_round(op) => {
                        self.answer_round(&view, (ops, op), &takes, now, answers)
                            .unwrap_or_else(|| answers.push(Answer::Apart, []));
                    }
                    _ => answers.push(Answer::Apart, []),
                }
            }
        }
    }

    /// Gives `take` this node's answer to a read of a key that it owns, and a live value where it lies. `take` runs under a shard's
    /// lock. It counts as a user's read unless it goes apart. If it does so only for flash, the caller may load the value instead.
    #[inline]
    pub(crate) fn read_in_place(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        key: &[u8],
        now: UnixMillis,
        detail: Detail,
        take: impl FnOnce(Answer<'_>, Option<&Seen<'_>>),
    ) -> Option<OnFlash> {
        let (votes, mut on_flash) = (self.votes(vnode), None);
        let nothing = |evicted| if votes { Answer::Nothing { evicted } } else { Answer::Abstains };
        self.store.see(vnode, key, now, |sight| {
            let (answer, value) = match &sight {
                Sight::Held(seen) if !self.is_gone(view, key, seen.tag()) => {
                    let value = Some(seen).filter(|seen| seen.is_live());
                    if value.is_some_and(|seen| !seen.is_string() || seen.value_len() > limits::BULK_BYTES) {
                        (Answer::Apart, None)
                    } else {
                        let version = if value.is_some() && detail != Detail::Value {
                            seen.version()
                        } else {
                            seen.rank()
                        };
                        (
                            Answer::Held(
                                Held { version, votes, vouches: self.vouches_for(vnode, &version) },
                                &[],
                            ),
                            value,
                        )
                    }
                }
                Sight::Stub(stub) if !self.is_gone(view, key, stub.rank().tag) => {
                    let held =
                        Held { version: stub.rank(), votes, vouches: self.vouches_for(vnode, &stub.rank()) };
                    on_flash =
                        (stub.value_len() <= limits::BULK_BYTES).then_some(OnFlash { held, stub: *stub });
                    let compared = Answer::Held(Held { version: stub.version(), ..held }, &[]);
                    (if detail == Detail::Hash { compared } else { Answer::Apart }, None)
                }
                Sight::Evicted(version) if !self.is_gone(view, key, version.tag) => {
                    match version.local_ballot() {
                        // Its tag does not tell an edit from older versions.
                        Some(_) => (Answer::Apart, None),
                        None if is_expired_touch(version, now) => (Answer::Apart, None),
                        None => (nothing(Some(version.revision())), None),
                    }
                }
                _ => (nothing(None), None),
            };
            let counts = !matches!(answer, Answer::Apart);
            take(answer, value);
            counts
        });
        on_flash
    }

    #[inline]
    fn write_packed(
        &self,
        view: &Arc<ClusterView>,
        ops: &Ops,
        op: &Op<'_>,
        now: UnixMillis,
    ) -> Option<WriteAnswer> {
        // A read under the wrong vnode only misses. A write would stay where nobody finds it.
        let (key, entry) = ops.written(op).filter(|_| view.vnode_of(op.key) == Some(op.vnode))?;
        let is_above_one = matches!(op.action, Action::Write { is_above_one: true, .. });
        self.write_for_user(view, op.vnode, &key, &entry, is_above_one, now).ok()
    }
}

/// The acceptor checks the fence of a round under its lock.
#[inline]
fn is_round(op: &Op<'_>) -> bool {
    matches!(op.action, Action::Round(..))
}

/// Whether this node holds `vnode`, and has the same [`fence`] for it as the coordinator.
#[inline]
pub(super) fn admits(view: &ClusterView, vnode: Vnode, theirs: u64) -> bool {
    view.record().is_some_and(|record| vnode.0 < record.table().vnodes())
        && owns(view, vnode)
        && theirs == fence(view, vnode)
}
