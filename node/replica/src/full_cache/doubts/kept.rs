//! Keeps doubts as a coordinator keeps hints: those of other owners until they have resolved them, and this node's own until it has.
//! The parent module says what a doubt is, and does that work. `calls` carries doubts between nodes.

use super::set::DoubtSet;
use crate::LocalReplica;
use parking_lot::Mutex;
use shoal_membership::ClusterView;
use shoal_node_base::limits;
use shoal_peer::message::{DoubtPage, HashedKey};
use shoal_proto::types::{Key, NodeId, Tag, Trust, Version, Vnode};
use shoal_store::InDoubt;
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
};
use tokio::{sync::watch, time::Instant};

/// The doubts that this node keeps.
#[derive(Debug, Default)]
pub struct Doubts {
    /// The store learns of a change under this lock.
    kept: Mutex<Kept>,
    /// Lets requests skip that lock.
    has_any: AtomicBool,
    /// Changes whenever one is added.
    pub(crate) added: watch::Sender<()>,
    /// The rounds in which this leader has taken a key for missing without hearing all its owners.
    pub unheard_rounds: AtomicU64,
}

#[derive(Debug, Default)]
struct Kept {
    /// This node's own that it has not resolved, and those of others that it has not delivered.
    pending: BTreeMap<NodeId, DoubtSet>,
    /// Those that it has delivered, and when it last did. The owner may have sent a value just before.
    delivered: BTreeMap<NodeId, (DoubtSet, Instant)>,
    /// The last delivery that it has forgotten.
    forgotten: Option<Instant>,
}

impl Kept {
    fn sets(&self) -> impl Iterator<Item = (&NodeId, &DoubtSet)> {
        self.pending.iter().chain(self.delivered.iter().map(|(owner, (set, _))| (owner, set)))
    }
}

impl Doubts {
    /// The owners whose doubts are not delivered, and this node if its own are not resolved.
    pub fn pending_owners(&self) -> Vec<NodeId> {
        self.kept.lock().pending.keys().cloned().collect()
    }

    /// The owners that have got doubts, and when they last did.
    pub fn delivered(&self) -> Vec<(NodeId, Instant)> {
        self.kept.lock().delivered.iter().map(|(owner, (_, at))| (owner.clone(), *at)).collect()
    }

    /// Forgets the delivered doubts of `owner`, unless it has got further ones since that time.
    pub fn forget_delivered(&self, owner: &NodeId, at: Instant) {
        self.change(|kept| {
            kept.delivered.retain(|other, (_, last)| other != owner || *last > at);
            kept.forgotten = kept.forgotten.max(Some(at));
        });
    }

    /// Whether it has delivered a doubt since that `time`, and has forgotten it already.
    pub(in crate::full_cache) fn has_forgotten_since(&self, time: Instant) -> bool {
        self.kept.lock().forgotten >= Some(time)
    }

    /// The pending doubts of `owner`. See [`DoubtSet::page`].
    pub(crate) fn page(&self, owner: &NodeId, from: HashedKey, last: Vnode, most: usize) -> DoubtPage {
        self.kept.lock().pending.get(owner).map(|it| it.page(owner, from, last, most)).unwrap_or_default()
    }

    /// All pending doubts of `owner`.
    pub fn of(&self, owner: &NodeId) -> DoubtPage {
        self.page(owner, (Vnode(0), 0), Vnode(u16::MAX), usize::MAX)
    }

    /// Whether it keeps a doubt of an owner that `is_meant`, delivered or not.
    #[inline]
    pub fn concern(&self, is_meant: impl Fn(&NodeId) -> bool) -> bool {
        self.has_any.load(SeqCst) && self.kept.lock().sets().any(|(owner, _)| is_meant(owner))
    }

    /// Whether such a doubt is about `vnode`.
    pub fn concern_vnode(&self, vnode: Vnode, is_meant: impl Fn(&NodeId) -> bool) -> bool {
        self.has_any.load(SeqCst)
            && self.kept.lock().sets().any(|(owner, set)| is_meant(owner) && set.concerns(vnode))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Kept) -> T) -> T {
        let mut kept = self.kept.lock();
        let result = change(&mut kept);
        kept.pending.retain(|_, set| !set.is_empty());
        self.has_any.store(kept.sets().next().is_some(), SeqCst);
        result
    }
}

impl LocalReplica {
    /// Keeps doubts for `owner`. If that is this node, the store hides the values that they concern from now on.
    ///
    /// Returns false, and keeps none, if there is no room for the missed keys.
    #[doc(hidden)]
    pub fn keep_doubts(&self, owner: &NodeId, mut page: DoubtPage) -> bool {
        let view = self.cluster.view();
        let Some(record) = view.record().filter(|it| it.index_of(owner).is_some()) else { return true };
        page.retain(|vnode| {
            vnode.0 < record.table().vnodes() && (owner != view.me() || self.vnodes.has_own_values(vnode))
        });
        if shoal_node_base::mutant::active("forget_without_doubt") {
            page.patterns.retain(|it| it.keys.is_some());
            page.missed.clear();
        }
        if page.is_empty() {
            return true;
        }
        let is_kept = self.vnodes.doubts.change(|kept| {
            // Its own have room of their own, or two full owners could never deliver to each other.
            let alike = kept.sets().filter(|(other, _)| (*other == view.me()) == (owner == view.me()));
            let missed: usize = alike.map(|(_, set)| set.missed_count()).sum();
            let is_kept = |key| kept.pending.get(owner).is_some_and(|set| set.has_missed(key));
            if missed + page.missed.iter().filter(|(key, _)| !is_kept(*key)).count() > limits::DOUBT_KEYS {
                return false;
            }
            if kept.sets().map(|(_, set)| set.pattern_bytes()).sum::<usize>() >= limits::DOUBT_BYTES {
                page.patterns.iter_mut().for_each(|it| it.keys = None);
            }
            kept.pending.entry(owner.clone()).or_default().add(&page);
            self.tell_store(&view, kept, &page);
            true
        });
        self.vnodes.doubts.added.send_replace(());
        is_kept
    }

    /// Notes that `owner` has got these doubts. If that is this node, it has resolved them.
    #[doc(hidden)]
    pub fn end_doubts(&self, owner: &NodeId, page: &DoubtPage) {
        let view = self.cluster.view();
        self.vnodes.doubts.change(|kept| {
            kept.pending.get_mut(owner).into_iter().for_each(|set| set.remove(page));
            if owner == view.me() {
                return self.tell_store(&view, kept, page);
            }
            let now = Instant::now();
            let (set, at) = kept.delivered.entry(owner.clone()).or_insert_with(|| (DoubtSet::default(), now));
            set.add(page);
            *at = now;
        });
    }

    /// Whether this node has yet to resolve a doubt about `vnode`.
    #[doc(hidden)]
    #[inline]
    pub fn has_own_doubts(&self, vnode: Vnode) -> bool {
        self.vnodes.doubts.concern_vnode(vnode, |owner| owner == self.cluster.glance().me())
    }

    /// Whether this node's own value of `key` is in doubt.
    #[inline]
    pub(crate) fn holds_in_doubt(&self, vnode: Vnode, key: &[u8]) -> bool {
        self.has_own_doubts(vnode)
            && self.store.revision(vnode, self.store.hash_of(key)).is_some_and(|(_, is_in_doubt)| is_in_doubt)
    }

    /// Whether a value that this node lacks is in doubt on another owner that `is_meant`. A copy of it would vouch for it.
    #[doc(hidden)]
    pub fn doubts_value(
        &self,
        is_meant: impl Fn(&NodeId) -> bool,
        (vnode, key): (Vnode, &Key),
        version: &Version,
    ) -> bool {
        let doubts = &self.vnodes.doubts;
        if !doubts.has_any.load(SeqCst) || version.dead {
            return false;
        }
        let view = self.cluster.view();
        let hash = self.hash(&view, key);
        let is_covered = doubts.kept.lock().sets().any(|(owner, set)| {
            owner != view.me()
                && is_meant(owner)
                && set.of_vnode(vnode).is_some_and(|it| it.covers(hash, key.as_bytes(), version))
        });
        is_covered && self.store.may_evict(version) && !self.store.holds(vnode, hash)
    }

    /// Answers [`Vouch`](shoal_peer::message::Vouch). Its own doubts do not count, or the two halves of a split would empty each other.
    pub(crate) fn vouches_for(&self, (vnode, hash): HashedKey, revision: Tag) -> bool {
        // An owner that was left behind mostly keeps its memory, a moment later.
        (self.vnodes.held_trust(vnode) > Trust::Starting || self.vnodes.is_suspended(vnode))
            && self.store.revision(vnode, hash).is_some_and(|(own, _)| own <= revision)
    }

    /// Tells the store of this node's own doubts in the vnodes of a page that has `changed` them, or those of another owner.
    fn tell_store(&self, view: &ClusterView, kept: &Kept, changed: &DoubtPage) {
        let Some(own) = kept.pending.get(view.me()) else { return };
        for vnode in changed.vnodes() {
            let in_doubt = own
                .of_vnode(vnode)
                .map(|it| -> InDoubt { Box::new(move |hash, key, version| it.covers(hash, key, version)) });
            self.store.doubt(vnode, in_doubt);
            // If both halves of the owners hid their copies, a key that both hold would be missing.
            let doubts_others = || kept.sets().any(|(owner, set)| owner != view.me() && set.concerns(vnode));
            if view.owners(vnode).len().is_multiple_of(2) && doubts_others() {
                self.store.show_in_doubt(vnode);
            }
        }
    }
}
