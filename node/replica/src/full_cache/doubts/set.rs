//! Pure: the doubts of one owner, merged.

use bytes::Bytes;
use shoal_commands::glob::Glob;
use shoal_node_base::limits;
use shoal_peer::message::{Doubt, DoubtPage, HashedKey, KeyPattern, MissedKey, TagRange};
use shoal_proto::types::{Keyspace, NodeId, Tag, Version, Vnode};
use std::{collections::BTreeMap, sync::Arc};

/// The index of a keyspace, and what the names of its keys have to match. `None` stands for all keys.
type Pattern = Option<Arc<(usize, Glob)>>;
/// The newest change tag in doubt for each hash of a key.
type Missed = Arc<BTreeMap<u64, Tag>>;

#[derive(Debug, Default)]
pub(super) struct DoubtSet {
    patterns: BTreeMap<Option<KeyPattern>, (Pattern, BTreeMap<Vnode, TagRange>)>,
    missed: BTreeMap<Vnode, Missed>,
    missed_count: usize,
}

/// What a set has of one vnode.
pub(super) struct OfVnode {
    patterns: Vec<(Pattern, TagRange)>,
    missed: Option<Missed>,
}

impl OfVnode {
    pub(super) fn covers(&self, hash: u64, key: &[u8], version: &Version) -> bool {
        let matches = |(keyspace, glob): &(usize, Glob)| {
            Keyspace::of(key).index() == *keyspace && glob.is_match(Keyspace::name_of(key))
        };
        self.missed.as_ref().and_then(|it| it.get(&hash)).is_some_and(|through| version.stamp() <= *through)
            || self
                .patterns
                .iter()
                .any(|(keys, tags)| tags.contains(version) && keys.as_deref().is_none_or(matches))
    }
}

impl DoubtSet {
    /// A doubt whose pattern has no room concerns all keys instead. A missed key never concerns another.
    pub(super) fn add(&mut self, DoubtPage { patterns, missed }: &DoubtPage) {
        for Doubt { keys, vnodes, .. } in patterns {
            let has_room = self.patterns.len() < limits::DOUBT_PATTERNS || self.patterns.contains_key(keys);
            let keys = keys.as_ref().filter(|it| has_room && it.glob.len() <= limits::SCAN_PATTERN_BYTES);
            // The pattern shares its memory with a whole request.
            let keys = keys.map(|it| KeyPattern { glob: Bytes::copy_from_slice(&it.glob), ..*it });
            let (_, merged) = self.patterns.entry(keys).or_insert_with_key(|keys| {
                (keys.as_ref().map(|it| Arc::new((it.keyspace.into(), Glob::new(&it.glob)))), BTreeMap::new())
            });
            for (vnode, tags) in vnodes {
                merged.entry(*vnode).and_modify(|it| *it = it.including(*tags)).or_insert(*tags);
            }
        }
        for ((vnode, hash), through) in missed {
            let of_vnode = Arc::make_mut(self.missed.entry(*vnode).or_default());
            self.missed_count += usize::from(!of_vnode.contains_key(hash));
            of_vnode.entry(*hash).and_modify(|it| *it = (*it).max(*through)).or_insert(*through);
        }
    }

    /// Leaves what has grown since the page was read.
    pub(super) fn remove(&mut self, DoubtPage { patterns, missed }: &DoubtPage) {
        for doubt in patterns {
            let Some((_, merged)) = self.patterns.get_mut(&doubt.keys) else { continue };
            for (vnode, tags) in &doubt.vnodes {
                if merged.get(vnode) == Some(tags) {
                    merged.remove(vnode);
                }
            }
        }
        for ((vnode, hash), through) in missed {
            if let Some(of_vnode) = self.missed.get_mut(vnode).filter(|it| it.get(hash) == Some(through)) {
                Arc::make_mut(of_vnode).remove(hash);
                self.missed_count -= 1;
            }
        }
        if !missed.is_empty() {
            self.missed.retain(|_, of_vnode| !of_vnode.is_empty());
        }
        self.patterns.retain(|_, (_, merged)| !merged.is_empty());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.missed.is_empty()
    }

    pub(super) fn has_missed(&self, (vnode, hash): HashedKey) -> bool {
        self.missed.get(&vnode).is_some_and(|it| it.contains_key(&hash))
    }

    pub(super) fn missed_count(&self) -> usize {
        self.missed_count
    }

    /// About what its patterns take in a snapshot.
    pub(super) fn pattern_bytes(&self) -> usize {
        let each = self.patterns.iter().map(|(keys, (_, merged))| {
            keys.as_ref().map_or(0, |it| it.glob.len()) + merged.len() * size_of::<(Vnode, TagRange)>()
        });
        each.sum()
    }

    pub(super) fn concerns(&self, vnode: Vnode) -> bool {
        self.missed.contains_key(&vnode)
            || self.patterns.values().any(|(_, merged)| merged.contains_key(&vnode))
    }

    pub(super) fn of_vnode(&self, vnode: Vnode) -> Option<OfVnode> {
        let patterns =
            self.patterns.values().filter_map(|(keys, merged)| Some((keys.clone(), *merged.get(&vnode)?)));
        self.concerns(vnode)
            .then(|| OfVnode { patterns: patterns.collect(), missed: self.missed.get(&vnode).cloned() })
    }

    /// Its patterns in the vnodes of `from` through `last`, and at `most` so many of its missed keys there.
    pub(super) fn page(&self, owner: &NodeId, from: HashedKey, last: Vnode, most: usize) -> DoubtPage {
        if from.0 > last {
            return DoubtPage::default();
        }
        let patterns = self.patterns.iter().map(|(keys, (_, merged))| Doubt {
            owner: owner.clone(),
            keys: keys.clone(),
            vnodes: merged.range(from.0..=last).map(|(vnode, tags)| (*vnode, *tags)).collect(),
        });
        let missed = self.missed.range(from.0..=last).flat_map(|(vnode, of_vnode)| {
            let first = if *vnode == from.0 { from.1 } else { 0 };
            of_vnode.range(first..).map(|(hash, through)| -> MissedKey { ((*vnode, *hash), *through) })
        });
        DoubtPage {
            patterns: patterns.filter(|it| !it.vnodes.is_empty()).collect(),
            missed: missed.take(most).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::node_id;
    use shoal_proto::types::Entry;

    const VNODE: Vnode = Vnode(0);

    fn tag(number: u64) -> Tag {
        Tag::from_bits(number << 12 | 1).unwrap()
    }

    fn listed(glob: &str, through: u64) -> DoubtPage {
        let keys = Some(KeyPattern { keyspace: 0, glob: Bytes::copy_from_slice(glob.as_bytes()) });
        let vnodes = vec![(VNODE, TagRange { above: None, through: tag(through) })];
        Doubt { owner: node_id(1), keys, vnodes }.into()
    }

    fn missed(hash: u64, through: u64) -> DoubtPage {
        DoubtPage { missed: vec![((VNODE, hash), tag(through))], ..DoubtPage::default() }
    }

    fn covers(kept: &DoubtSet, (hash, key): (u64, &[u8]), written: u64) -> bool {
        kept.of_vnode(VNODE).is_some_and(|it| it.covers(hash, key, &Entry::tombstone(tag(written)).rank()))
    }

    #[test]
    fn a_doubt_concerns_the_older_values_of_its_pattern_until_its_last_range_is_resolved() {
        let (mut kept, elsewhere) = (DoubtSet::default(), Keyspace::new(1).unwrap().key(b"page:1").unwrap());
        kept.add(&listed("page:*", 5));
        assert!(covers(&kept, (0, b"page:1"), 5) && kept.of_vnode(Vnode(1)).is_none());
        assert!(
            !covers(&kept, (0, b"page:1"), 6)
                && !covers(&kept, (0, b"user:1"), 5)
                && !covers(&kept, (0, elsewhere.as_bytes()), 5)
        );
        kept.add(&listed("page:*", 7));
        kept.remove(&listed("page:*", 5));
        assert!(covers(&kept, (0, b"page:1"), 6));
        kept.remove(&listed("page:*", 7));
        assert!(kept.is_empty());
    }

    #[test]
    fn too_many_patterns_become_one_doubt_about_all_keys() {
        let mut kept = DoubtSet::default();
        (0..limits::DOUBT_PATTERNS).for_each(|n| kept.add(&listed(&format!("{n}:*"), 5)));
        assert!(!covers(&kept, (0, b"other"), 5));
        (0..100).for_each(|n| kept.add(&listed(&format!("more{n}:*"), 5)));
        assert!(covers(&kept, (0, b"other"), 5) && kept.patterns.len() == limits::DOUBT_PATTERNS + 1);
    }

    #[test]
    fn any_number_of_missed_keys_concern_only_their_own_older_values() {
        let mut kept = DoubtSet::default();
        (1..=1_000).for_each(|hash| kept.add(&missed(hash, 5)));
        kept.add(&missed(1, 7));
        assert!(covers(&kept, (1, b"k"), 7) && covers(&kept, (2, b"k"), 5));
        assert!(!covers(&kept, (2, b"k"), 6) && !covers(&kept, (0, b"k"), 1));

        let page = kept.page(&node_id(1), (VNODE, 991), VNODE, 7);
        assert_eq!(Vec::from_iter(page.missed.iter().map(|it| it.0.1)), Vec::from_iter(991..998));
        (1..=1_000).for_each(|hash| kept.remove(&missed(hash, 5)));
        assert_eq!(kept.missed_count(), 1);
        kept.remove(&missed(1, 7));
        assert!(kept.is_empty());
    }
}
