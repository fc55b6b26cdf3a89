//! Sends the results of edits in place to the other owners. They gather like writes at ONE, and those of one operation share a message.
//!
//! | An owner that | Gets |
//! |---|---|
//! | holds the base | a patch, where that is shorter |
//! | refuses an edit | the present value, in a [sync](super::sync). On a busy key a hint alone is always too old. |
//! | is out of reach | one hint for each key, once another owner has confirmed the edit |

use super::{Leader, patches::Patches};
use crate::{
    limits, mutant,
    replica::{Authority, Found, Links, Unconfirmed},
    runtime_config::RuntimeConfig,
};

use shoal_peer::{
    Resend,
    batch::{EditsMut, Op},
};
use shoal_proto::types::{Accept, EditBallot, Entry, Key, NodeId, Receipt, Tag, Value, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

/// What a leader needs to send its edits.
#[derive(Default)]
pub(in crate::coordinator) struct Replication {
    /// What follows up the batches of links, and what tells their timeout.
    parts: OnceLock<(Arc<dyn Resend>, Arc<RuntimeConfig>)>,
}

impl Replication {
    pub(in crate::coordinator) fn connect(&self, resend: Arc<dyn Resend>, live: Arc<RuntimeConfig>) {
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
                self.leave_hints(
                    &links.view().member(owner).node_id,
                    (vnode, ballot),
                    edits.iter().map(|(key, _)| key),
                );
            }
        }
    }

    /// Notes that another owner has `stored` the edits of these ballots. While the owners change, that makes no quorum.
    pub(in crate::coordinator) fn note_stored(&self, mut stored: Vec<(Vnode, Tag)>) {
        let view = self.replicas.local.cluster.view();
        stored.extract_if(.., |(vnode, _)| view.is_changing(*vnode)).for_each(|(vnode, _)| self.sync(vnode));
        self.confirm(&stored);
    }

    /// Lets the edits up to these ballots spread, now that every successor will find them.
    pub(super) fn confirm(&self, through: &[(Vnode, Tag)]) {
        let spreads = |it: &Unconfirmed| self.regions.get().is_some() || !it.missed_by.is_empty();
        let mut lacking = BTreeMap::<_, BTreeSet<NodeId>>::new();
        for (vnode, edit) in self.replicas.local.acceptor().take_tails(through, spreads) {
            lacking.entry((vnode, edit.key)).or_default().extend(edit.missed_by);
        }
        for ((vnode, key), owners) in lacking {
            let Some(edit) = self.confirmed_edit(vnode, &key) else { continue };
            self.regions.get().iter().for_each(|regions| regions.copy(&key, &edit));
            owners.iter().for_each(|node| _ = self.hints.store(node, &key, &edit));
        }
    }

    /// The last confirmed edit of `key`. `None` if a plain write has replaced it, which spreads by itself.
    fn confirmed_edit(&self, vnode: Vnode, key: &Key) -> Option<Entry> {
        let local = &self.replicas.local;
        let held = local.store.peek(vnode, key, local.now())?;
        local.acceptor().confirmed(vnode, key, held).filter(|it| it.rank().local_ballot().is_some())
    }

    /// Brings an owner up that has not stored the edits of `missed`. It `is_reached` if it has answered.
    pub(in crate::coordinator) fn follow_up(&self, node: &NodeId, missed: &Accept, is_reached: bool) {
        let (local, vnode) = (&self.replicas.local, missed.vnode);
        let keys = missed.entries.iter().map(|it| &it.0).chain(missed.patches.iter().map(|it| &it.key));
        self.leave_hints(node, (vnode, missed.ballot.tag), keys.clone());
        if is_reached
            && local.acceptor().term(vnode, local.now()).is_some()
            && let Some(owner) = local.cluster.view().record().and_then(|record| record.index_of(node))
        {
            self.lane(vnode).inbox.lock().queue.note_lagging(vnode, owner);
            keys.for_each(|key| local.acceptor().note_refused_edit(vnode, key));
            self.sync(vnode);
        }
    }

    /// Leaves hints of the `keys` that were edited under `ballot`, as soon as that is confirmed.
    fn leave_hints<'a>(
        &self,
        node: &NodeId,
        (vnode, ballot): (Vnode, Tag),
        keys: impl Iterator<Item = &'a Key>,
    ) {
        if self.replicas.local.acceptor().note_missed(vnode, ballot, node) {
            return;
        }
        for key in keys {
            if let Some(edit) = self.confirmed_edit(vnode, key) {
                self.hints.store(node, key, &edit);
            }
        }
    }
}

/// Whether `entry` travels as a reference.
fn is_long(entry: &Entry) -> bool {
    entry.value().and_then(Value::long).is_some()
}
