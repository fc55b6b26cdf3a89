//! Keeps doubts as a coordinator keeps hints: those of other owners until they are delivered, and this node's own until they are
//! resolved. `crate::doubts` does both, and says what a doubt is.

use super::{LocalReplica, Replicas};
use crate::{limits, store::InDoubt};
use bytes::Bytes;
use parking_lot::Mutex;
use shoal_commands::glob::Glob;
use shoal_peer::message::{Doubt, GetDoubts, HashedKey, KeepDoubt, KeyPattern, PeerError, TagRange};
use shoal_proto::types::{Keyspace, NodeId, Tag, Trust, Version, Vnode};
use std::{
    collections::BTreeMap,
    panic::AssertUnwindSafe,
    sync::{Arc, Weak, atomic::AtomicU64},
};
use tokio::sync::watch;

/// The doubts that this node keeps.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    /// The store learns of a change under this lock.
    owners: Mutex<BTreeMap<NodeId, OfOwner>>,
    /// Changes whenever one is added.
    pub(crate) added: watch::Sender<()>,
    /// One for each refetch that is under way.
    recorders: Mutex<Vec<Weak<Recorder>>>,
    /// The rounds in which this leader has taken a key for missing without hearing all its owners.
    pub(crate) unheard_rounds: AtomicU64,
}

/// The doubts that this node has kept for one owner since some moment. A delivery does not remove them, because the owner may have sent a
/// value before it.
#[derive(Debug)]
pub(super) struct Recorder {
    owner: NodeId,
    /// Programs may rely on `VnodeStates` being unwind safe.
    doubts: AssertUnwindSafe<Mutex<OfOwner>>,
}

impl Recorder {
    pub(super) fn covers(&self, vnode: Vnode, key: &[u8], version: &Version) -> bool {
        self.doubts.lock().in_doubt(vnode).is_some_and(|in_doubt| in_doubt(key, version))
    }
}

/// The doubts of one owner, merged by their keys.
#[derive(Debug, Default)]
struct OfOwner(BTreeMap<Option<KeyPattern>, Merged>);

#[derive(Debug)]
struct Merged {
    pattern: Option<Arc<(usize, Glob)>>,
    vnodes: BTreeMap<Vnode, TagRange>,
}

impl OfOwner {
    /// A doubt whose pattern has no room concerns all keys instead.
    fn add(&mut self, Doubt { keys, vnodes, .. }: &Doubt) {
        let has_room = self.0.len() < limits::DOUBT_PATTERNS || self.0.contains_key(keys);
        let keys = keys.as_ref().filter(|it| has_room && it.glob.len() <= limits::SCAN_PATTERN_BYTES);
        // The pattern shares its memory with a whole request.
        let keys = keys.map(|it| KeyPattern { glob: Bytes::copy_from_slice(&it.glob), ..*it });
        let merged = self.0.entry(keys).or_insert_with_key(|keys| Merged {
            pattern: keys.as_ref().map(|it| Arc::new((it.keyspace.into(), Glob::new(&it.glob)))),
            vnodes: BTreeMap::new(),
        });
        for (vnode, tags) in vnodes {
            merged.vnodes.entry(*vnode).and_modify(|it| *it = it.including(*tags)).or_insert(*tags);
        }
    }

    /// Leaves the vnodes whose range has grown since `doubt` was read.
    fn remove(&mut self, doubt: &Doubt) {
        let Some(Merged { vnodes, .. }) = self.0.get_mut(&doubt.keys) else { return };
        for (vnode, tags) in &doubt.vnodes {
            if vnodes.get(vnode) == Some(tags) {
                vnodes.remove(vnode);
            }
        }
        if vnodes.is_empty() {
            self.0.remove(&doubt.keys);
        }
    }

    fn in_doubt(&self, vnode: Vnode) -> Option<InDoubt> {
        let each = self.0.values().filter_map(|it| Some((it.pattern.clone(), *it.vnodes.get(&vnode)?)));
        let each = Some(Vec::from_iter(each)).filter(|each| !each.is_empty())?;
        Some(Box::new(move |key, version| {
            let matches = |(keyspace, glob): &(usize, Glob)| {
                Keyspace::of(key).index() == *keyspace && glob.is_match(Keyspace::name_of(key))
            };
            each.iter()
                .any(|(pattern, tags)| tags.contains(version) && pattern.as_deref().is_none_or(matches))
        }))
    }
}

impl Doubts {
    /// The owners for which it keeps any.
    pub(crate) fn owners(&self) -> Vec<NodeId> {
        self.owners.lock().keys().cloned().collect()
    }

    /// Records the present doubts of `owner`, and the later ones until the recorder is dropped.
    pub(super) fn record(&self, owner: &NodeId) -> Arc<Recorder> {
        let recorder = Arc::new(Recorder { owner: owner.clone(), doubts: Default::default() });
        let mut recorders = self.recorders.lock();
        recorders.retain(|it| it.strong_count() > 0);
        recorders.push(Arc::downgrade(&recorder));
        self.of(owner).iter().for_each(|doubt| recorder.doubts.lock().add(doubt));
        recorder
    }

    fn tell_recorders(&self, doubt: &Doubt) {
        for recorder in self.recorders.lock().iter().filter_map(Weak::upgrade) {
            if recorder.owner == doubt.owner {
                recorder.doubts.lock().add(doubt);
            }
        }
    }

    /// About what they take in a snapshot.
    fn bytes(&self) -> usize {
        let owners = self.owners.lock();
        let each = owners.values().flat_map(|it| &it.0).map(|(keys, merged)| {
            keys.as_ref().map_or(0, |it| it.glob.len()) + merged.vnodes.len() * size_of::<(Vnode, TagRange)>()
        });
        each.sum()
    }

    pub(crate) fn of(&self, owner: &NodeId) -> Vec<Doubt> {
        let owners = self.owners.lock();
        let each = owners.get(owner).into_iter().flat_map(|it| &it.0).map(|(keys, merged)| Doubt {
            owner: owner.clone(),
            keys: keys.clone(),
            vnodes: merged.vnodes.iter().map(|(vnode, tags)| (*vnode, *tags)).collect(),
        });
        each.collect()
    }
}

impl LocalReplica {
    /// Keeps a doubt for its owner. If that is this node, the store shows no value that it concerns from now on.
    pub(crate) fn keep_doubt(&self, mut doubt: Doubt) {
        if doubt.keys.is_none() && crate::mutant::active("forget_without_doubt") {
            return;
        }
        let view = self.cluster.view();
        let Some(record) = view.record().filter(|it| it.index_of(&doubt.owner).is_some()) else { return };
        // What this node rebuilds, it gets from the owners that were heard.
        let has_own_values =
            |vnode| self.vnodes.held_trust(vnode) == Trust::Ready || self.vnodes.is_suspended(vnode);
        doubt.vnodes.retain(|(vnode, _)| {
            vnode.0 < record.table().vnodes() && (doubt.owner != *view.me() || has_own_values(*vnode))
        });
        doubt.keys.take_if(|_| self.vnodes.doubts.bytes() >= limits::DOUBT_BYTES);
        if !doubt.vnodes.is_empty() {
            self.change_doubts(&doubt, OfOwner::add);
            self.vnodes.doubts.tell_recorders(&doubt);
            self.vnodes.doubts.added.send_replace(());
        }
    }

    /// Forgets a doubt that is delivered or resolved.
    pub(crate) fn end_doubt(&self, doubt: &Doubt) {
        self.change_doubts(doubt, OfOwner::remove);
    }

    /// Answers [`Vouch`](shoal_peer::message::Vouch). Its own doubts do not count, or the two halves of a split would empty each other.
    pub(super) fn vouches_for(&self, (vnode, hash): HashedKey, revision: Tag) -> bool {
        self.vnodes.held_trust(vnode) > Trust::Starting
            && self.store.revision(vnode, hash).is_some_and(|(own, _)| own <= revision)
    }

    fn change_doubts(&self, doubt: &Doubt, change: fn(&mut OfOwner, &Doubt)) {
        let mut owners = self.vnodes.doubts.owners.lock();
        let kept = owners.entry(doubt.owner.clone()).or_default();
        change(kept, doubt);
        if doubt.owner == *self.cluster.glance().me() {
            doubt.vnodes.iter().for_each(|(vnode, _)| self.store.doubt(*vnode, kept.in_doubt(*vnode)));
        }
        if kept.0.is_empty() {
            owners.remove(&doubt.owner);
        }
    }
}

impl Replicas {
    /// Gives `owner` the doubts about `vnode` that `keeper` has not delivered yet. `None` if one of them does not answer.
    pub(crate) async fn forward_doubts(&self, keeper: &NodeId, owner: &NodeId, vnode: Vnode) -> Option<()> {
        let doubts = match self.ask(keeper, GetDoubts { owner: owner.clone() }, limits::ROUND_ANSWER).await {
            Err(PeerError::UnknownCall) => Vec::new(),
            reply => reply.ok()?,
        };
        for mut doubt in doubts {
            doubt.vnodes.retain(|(it, _)| *it == vnode);
            if !doubt.vnodes.is_empty()
                && self.ask(owner, KeepDoubt { doubt }, limits::ROUND_ANSWER).await == Err(PeerError::NoReply)
            {
                return None;
            }
        }
        Some(())
    }
}

/// The pattern that only this stored key matches.
pub(crate) fn pattern_of(key: &[u8]) -> KeyPattern {
    let glob = Keyspace::name_of(key).iter().flat_map(|byte| [b'\\', *byte]).collect();
    KeyPattern { keyspace: Keyspace::of(key).index() as u8, glob }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::node_id;
    use shoal_proto::types::Entry;

    fn tag(number: u64) -> Tag {
        Tag::from_bits(number << 12 | 1).unwrap()
    }

    fn doubt(glob: &str, through: u64) -> Doubt {
        let keys = Some(KeyPattern { keyspace: 0, glob: Bytes::copy_from_slice(glob.as_bytes()) });
        Doubt {
            owner: node_id(1),
            keys,
            vnodes: vec![(Vnode(0), TagRange { above: None, through: tag(through) })],
        }
    }

    fn covers(kept: &OfOwner, key: &[u8], written: u64) -> bool {
        kept.in_doubt(Vnode(0)).is_some_and(|it| it(key, &Entry::tombstone(tag(written)).rank()))
    }

    #[test]
    fn a_doubt_concerns_the_older_values_of_its_pattern_until_its_last_range_is_resolved() {
        let (mut kept, elsewhere) = (OfOwner::default(), Keyspace::new(1).unwrap().key(b"page:1").unwrap());
        kept.add(&doubt("page:*", 5));
        assert!(covers(&kept, b"page:1", 5) && kept.in_doubt(Vnode(1)).is_none());
        assert!(
            !covers(&kept, b"page:1", 6)
                && !covers(&kept, b"user:1", 5)
                && !covers(&kept, elsewhere.as_bytes(), 5)
        );
        kept.add(&doubt("page:*", 7));
        kept.remove(&doubt("page:*", 5));
        assert!(covers(&kept, b"page:1", 6));
        kept.remove(&doubt("page:*", 7));
        assert!(kept.0.is_empty());
    }

    #[test]
    fn too_many_patterns_become_one_doubt_about_all_keys() {
        let mut kept = OfOwner::default();
        (0..limits::DOUBT_PATTERNS).for_each(|n| kept.add(&doubt(&format!("{n}:*"), 5)));
        assert!(!covers(&kept, b"other", 5));
        (0..100).for_each(|n| kept.add(&doubt(&format!("more{n}:*"), 5)));
        assert!(covers(&kept, b"other", 5) && kept.0.len() == limits::DOUBT_PATTERNS + 1);
    }
}
