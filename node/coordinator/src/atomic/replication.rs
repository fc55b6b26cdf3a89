//! Sends the results of edits in place to the other owners. They gather like writes at ONE, and those of one operation share a message.
//!
//! | An owner that | Gets |
//! |---|---|
//! | holds the base | a patch, where that is shorter |
//! | refuses an edit | the present value, in a [sync](super::sync). On a busy key a hint alone is always too old. |
//! | is out of reach | one hint for each key, once another owner has confirmed the edit |

use super::{Leader, patches::Patches};
use shoal_node_base::{limits, mutant, runtime_config::RuntimeConfig};
use shoal_node_replica::{Authority, Found, Links, Sent};

use shoal_peer::{
    Resend,
    batch::{EditsMut, Op},
};
use shoal_proto::types::{Accept, EditBallot, Entry, Key, NodeId, Receipt, Tag, Value, Vnode};
use std::sync::{Arc, OnceLock};

/// What a leader needs to send its edits.
#[derive(Default)]
pub(crate) struct Replication {
    /// What follows up the batches of links, and what tells their timeout.
    parts: OnceLock<(Arc<dyn Resend>, Arc<RuntimeConfig>)>,
}

impl Replication {
    pub(crate) fn connect(&self, resend: Arc<dyn Resend>, live: Arc<RuntimeConfig>) {
        self.parts.get_or_init(|| (resend, live));
    }

    /// Adds `op` to the next batch for `owner`. False if that is out of reach.
    #[inline]
    fn gather(&self, links: &Links, owner: u16, op: &Op<'_>) -> bool {
        let way = links.to(owner).zip(self.parts.get());
        way.is_some_and(|(links, (resend, live))| {
            links.of(op.vnode).gather(op, live.request_timeout(), resend).is_ok()
        })
    }
}

impl Leader {
    /// The message with `edits`, which replace these `bases`. `None` if a batch cannot take it.
    pub(super) fn pack_edits(
        links: &Links,
        (Authority { vnode, previous, .. }, ballot): (Authority, EditBallot),
        (edits, bases): (&[(Key, Entry)], &[Found]),
        receipt: Option<&Receipt>,
    ) -> Option<EditsMut> {
        let each_link = || links.view().co_owners(vnode).filter_map(|owner| Some(links.to(owner)?.of(vnode)));
        each_link().all(|it| it.takes_reads()).then_some(())?;
        let (mut message, mut patcher) = (EditsMut::new(ballot, previous), Patches::new(std::iter::empty()));
        let mut room = limits::BULK_BYTES.checked_sub(receipt.map_or(0, Receipt::bytes))?;
        for (place, (key, edit)) in edits.iter().enumerate() {
            let base = if let Found::Held(base) = &bases[place] { Some(base) } else { None };
            match patcher.of(key, base, edit) {
                Some(mut patch) if patch.bytes() < edit.value_size() => {
                    room = room.checked_sub(patch.bytes())?;
                    if mutant::active("empty_patch") {
                        patch.splices.clear();
                    }
                    match each_link().all(|it| it.takes_compact_patches()) {
                        true => message.push_compact_patch(&edits[0].0, &patch),
                        false => message.push_patch(&patch),
                    }
                }
                _ if is_long(edit) => return None,
                _ => {
                    room = room.checked_sub(key.as_bytes().len() + edit.value_size())?;
                    message.push_entry((place > 0).then_some(key), edit);
                }
            }
        }
        receipt.into_iter().for_each(|receipt| message.push_receipt(receipt));
        Some(message)
    }

    /// Sends the `message` with `edits` to all other owners. The caller keeps other edits of the vnode out, so they stay in order.
    pub(super) fn replicate(
        &self,
        links: &Links,
        (Authority { vnode, follows, .. }, ballot): (Authority, Tag),
        message: &EditsMut,
        edits: &[(Key, Entry)],
    ) {
        self.replicas.local.vnodes.lag.advance(vnode, ballot);
        let (fence, key) = (follows.map_or(0, Tag::to_bits), edits[0].0.as_bytes());
        for owner in links.view().co_owners(vnode) {
            if !self.replication.gather(links, owner, &Op { vnode, fence, key, action: message.action() }) {
                self.leave_hints(&links.view().member(owner).node_id, (vnode, ballot), (edits, &[]));
            }
        }
    }

    /// Notes that another owner has `stored` the edits of these ballots. While the owners change, that makes no quorum.
    pub(crate) fn note_stored(&self, mut stored: Vec<(Vnode, Tag)>) {
        let view = self.replicas.local.cluster.view();
        stored.extract_if(.., |(vnode, _)| view.is_changing(*vnode)).for_each(|(vnode, _)| self.sync(vnode));
        self.confirm(&stored);
    }

    /// Lets the edits up to these ballots spread, now that every successor will find them.
    pub(super) fn confirm(&self, through: &[(Vnode, Tag)]) {
        let confirmed = self.replicas.local.acceptor().take_tails(through, |it| it.owed.is_some());
        for (key, owed) in confirmed.into_iter().filter_map(|it| Some((it.key, it.owed?))) {
            self.regions.get().iter().for_each(|regions| regions.copy(&key, &owed.edit));
            owed.missed_by.iter().for_each(|node| _ = self.hints.store(node, &key, &owed.edit));
        }
    }

    /// Brings an owner up that has not stored the edits of `missed`. It `is_reached` if it has answered.
    pub(crate) fn follow_up(&self, node: &NodeId, missed: &Accept, is_reached: bool) {
        let (local, vnode) = (&self.replicas.local, missed.vnode);
        let sent = (&missed.entries[..], &missed.patches[..]);
        self.leave_hints(node, (vnode, missed.ballot.tag), sent);
        if is_reached
            && local.acceptor().term(vnode, local.now()).is_some()
            && let Some(owner) = local.cluster.view().record().and_then(|record| record.index_of(node))
        {
            self.lane(vnode).inbox.lock().queue.note_lagging(vnode, owner);
            keys(sent).for_each(|key| local.acceptor().note_refused_edit(vnode, key));
            self.sync(vnode);
        }
    }

    /// Leaves hints of the edits that were `sent` under `ballot`, as soon as that is confirmed.
    fn leave_hints(&self, node: &NodeId, (vnode, ballot): (Vnode, Tag), sent: Sent<'_>) {
        let (local, acceptor) = (&self.replicas.local, self.replicas.local.acceptor());
        if acceptor.note_missed(vnode, ballot, sent, node) {
            return;
        }
        for key in keys(sent) {
            let held =
                local.store.peek(vnode, key, local.now()).and_then(|it| acceptor.confirmed(vnode, key, it));
            // A plain write that has replaced an edit reaches the owner by itself.
            if let Some(edit) = held.filter(|it| it.rank().local_ballot().is_some()) {
                self.hints.store(node, key, &edit);
            }
        }
    }
}

fn keys((entries, patches): Sent<'_>) -> impl Iterator<Item = &Key> {
    entries.iter().map(|(key, _)| key).chain(patches.iter().map(|patch| &patch.key))
}

/// Whether `entry` travels as a reference.
fn is_long(entry: &Entry) -> bool {
    entry.value().and_then(Value::long).is_some()
}
