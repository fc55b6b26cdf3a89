//! Sends the results of edits in place to the other owners. They gather like writes at ONE, and those of one operation share a message.
//!
//! | An owner that | Gets |
//! |---|---|
//! | holds the base | a patch, where that is shorter and the base is not tiny |
//! | lacks the base | the present value, once, in line with the patches that follow |
//! | lacks that of a long value | a hint. The key's next edit also takes a round that waits for it: a hint alone is always too old. |
//! | is out of reach | one hint for each key |

use super::{Leader, patches::Patches};
use crate::{
    limits, mutant,
    replica::{Authority, Links},
    runtime_config::RuntimeConfig,
};
use parking_lot::Mutex;
use shoal_membership::ClusterView;
use shoal_peer::{
    Resend,
    batch::{EditsMut, Op},
};
use shoal_proto::types::{Accept, EditBallot, Entry, Key, NodeId, Receipt, Tag, Value, Vnode};
use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

/// Keys of which a leader remembers that it has sent them again. Beyond that, it may do so twice.
const RESENT_KEYS: usize = 4_096;

/// What a leader needs to send its edits.
#[derive(Default)]
pub(in crate::coordinator) struct Replication {
    /// What follows up the batches of links, and what tells their timeout.
    parts: OnceLock<(Arc<dyn Resend>, Arc<RuntimeConfig>)>,
    /// By owner and hash of the key: the ballot of the last message with the present value. No lock is taken under it.
    resent: Mutex<BTreeMap<(u16, u64), Tag>>,
}

impl Replication {
    pub(in crate::coordinator) fn connect(&self, resend: Arc<dyn Resend>, live: Arc<RuntimeConfig>) {
        self.parts.get_or_init(|| (resend, live));
    }

    /// Adds `message` to the next batch for `owner`. False if that is out of reach.
    #[inline]
    fn gather(&self, links: &Links, owner: u16, (vnode, key): (Vnode, &Key), message: &EditsMut) -> bool {
        let op = Op { vnode, fence: 0, key: key.as_bytes(), action: message.action() };
        let way = links.to(owner).zip(self.parts.get());
        way.is_some_and(|(links, (resend, live))| {
            links.of(vnode).gather(&op, live.request_timeout(), resend).is_ok()
        })
    }

    /// The ballot under which `owner` was last sent the values of all these `keys`.
    fn resent(&self, owner: u16, keys: &[&Key]) -> Option<Tag> {
        let resent = self.resent.lock();
        keys.iter().map(|key| resent.get(&(owner, Receipt::hash(key))).copied()).min()?
    }

    fn note_resent(&self, owner: u16, keys: &[&Key], ballot: Tag) {
        let mut resent = self.resent.lock();
        if resent.len() >= RESENT_KEYS {
            resent.clear();
        }
        resent.extend(keys.iter().map(|key| ((owner, Receipt::hash(key)), ballot)));
    }
}

impl Leader {
    /// The message with `edits`, which replace these `bases`. `None` if a batch cannot take it.
    pub(super) fn pack_edits(
        links: &Links,
        (Authority { vnode, previous, .. }, ballot): (Authority, EditBallot),
        (edits, bases): (&[(Key, Entry)], &[Option<&Entry>]),
        receipt: Option<&Receipt>,
    ) -> Option<EditsMut> {
        links
            .view()
            .co_owners(vnode)
            .filter_map(|owner| links.to(owner))
            .all(|it| it.of(vnode).takes_touches())
            .then_some(())?;
        let (mut message, mut patcher) =
            (EditsMut::new(ballot, previous), Patches::new(std::iter::empty(), || true));
        let mut room = limits::BULK_BYTES.checked_sub(receipt.map_or(0, Receipt::bytes))?;
        for (place, (key, edit)) in edits.iter().enumerate() {
            match patcher.of(key, bases.get(place).copied().flatten(), edit) {
                Some(mut patch) if patch.bytes() < edit.value_size() => {
                    room = room.checked_sub(patch.bytes())?;
                    if mutant::active("empty_patch") {
                        patch.splices.clear();
                    }
                    message.push_patch(&patch);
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
        (vnode, ballot): (Vnode, Tag),
        message: &EditsMut,
        edits: &[(Key, Entry)],
    ) {
        self.replicas.local.vnodes.lag.advance(vnode, ballot);
        let view = links.view();
        for owner in view.co_owners(vnode) {
            if !self.replication.gather(links, owner, (vnode, &edits[0].0), message) {
                self.leave_hints(&view.member(owner).node_id, edits);
            }
        }
    }

    /// Brings an owner up that has not stored the edits of `missed`. It `is_reached` if it has answered.
    pub(in crate::coordinator) fn follow_up(&self, node: &NodeId, missed: &Accept, is_reached: bool) {
        let (local, vnode) = (&self.replicas.local, missed.vnode);
        let (view, now) = (local.cluster.view(), local.now());
        let Some(owner) = view.record().and_then(|record| record.index_of(node)) else { return };
        let keys = Vec::from_iter(
            missed.entries.iter().map(|it| &it.0).chain(missed.patches.iter().map(|it| &it.key)),
        );
        let resent = self.replication.resent(owner, &keys);
        if resent > Some(missed.ballot.tag) {
            return;
        }
        let locked = self.lane(vnode).locks.lock_idle(vnode);
        let held = keys.iter().filter_map(|key| Some(((*key).clone(), local.store.peek(vnode, key, now)?)));
        // A plain write that has replaced an edit reaches the owner by itself.
        let edits = Vec::from_iter(held.filter(|(_, entry)| entry.rank().local_ballot().is_some()));
        let last = edits.iter().filter_map(|(_, entry)| entry.rank().ballot()).max();
        let Some(last) = last.max(local.vnodes.lag.last(vnode)).filter(|_| !edits.is_empty()) else { return };
        let is_first_miss = is_reached && resent != Some(missed.ballot.tag);
        if is_first_miss
            && locked.is_some()
            && let Some(ballot) = self.send_again(&view, owner, vnode, &edits)
        {
            return self.replication.note_resent(owner, &keys, ballot);
        }
        drop(locked);
        self.leave_hints(node, &edits);
        if is_reached && !missed.patches.is_empty() {
            self.lane(vnode).inbox.lock().queue.note_lagging(vnode, owner);
            local.acceptor().doubt_edits(vnode, last);
        }
    }

    /// Sends whole `edits` to one owner, if this node still leads and they are decided. Returns the ballot of the message.
    fn send_again(
        &self,
        view: &Arc<ClusterView>,
        owner: u16,
        vnode: Vnode,
        edits: &[(Key, Entry)],
    ) -> Option<Tag> {
        let tag = self.next_tag(view, self.replicas.local.now())?;
        let authority = self.replicas.local.acceptor().authority(view, vnode, true, tag.millis())?;
        edits.iter().all(|(_, entry)| !authority.doubts(entry)).then_some(())?;
        let links = self.replicas.peers.links_of(view);
        let message = Self::pack_edits(
            &links,
            (authority, EditBallot { tag, floor: authority.floor }),
            (edits, &[]),
            None,
        )?;
        self.replication.gather(&links, owner, (vnode, &edits[0].0), &message).then_some(tag)
    }

    fn leave_hints(&self, node: &NodeId, edits: &[(Key, Entry)]) {
        edits.iter().for_each(|(key, entry)| _ = self.hints.store(node, key, entry));
    }
}

/// Whether `entry` travels as a reference.
fn is_long(entry: &Entry) -> bool {
    entry.value().and_then(Value::long).is_some()
}
