//! What the nodes hold, and who owns it.

use super::{Cluster, RecordNumber};
use crate::{
    content::KeyId,
    evidence::{OwnerGroups, Peak},
    history::SimTime,
    journal::Journal,
    options::Options,
    snapshot::{Agreed, Snapshot},
};
use shoal_membership::{ClusterView, hooks};
use shoal_node::{RunningNode, limits};
use shoal_proto::types::{Entry, Key, NodeId, RingRecord, Tag, Trust, UnixMillis};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The write that exhausts the reserve may exceed it by its own size. No load on a small memory has a larger one.
const LAST_WRITE_BYTES: u64 = 80_000;
/// So much beyond the reserve is promised to the edits that reads have to decide.
const FINISHING_BYTES: u64 = 1 << 20;

impl Cluster {
    /// What a node holds and may hold, if it runs.
    pub(crate) fn held(&self, node: usize) -> Option<Peak> {
        let (stats, store) = self.node(node).map(|it| (it.info().stats(), it.local().store.clone()))?;
        // Under any policy, guarded tombstones may have displaced all values. Only a held lock stays then.
        let has_reserve = store.can_fill_up() || stats.entries <= 1;
        let decided = hooks::met()["edit decided beyond the reserve"].min(1) * FINISHING_BYTES;
        // A snapshot and a value that does not grow are admitted by their own bytes, whatever pages they begin.
        let unforeseen = store.stats().overhead_bytes + LAST_WRITE_BYTES + decided;
        let reserve =
            stats.max_bytes / 4 + 32 * stats.expiring + if store.can_fill_up() { unforeseen } else { 0 };
        let max_bytes = stats.max_bytes + if has_reserve { reserve } else { 0 };
        let max_hint_bytes = stats.max_bytes / limits::HINT_MEMORY_DIVISOR;
        Some(Peak { bytes: stats.bytes, max_bytes, hint_bytes: stats.hint_bytes, max_hint_bytes })
    }

    /// For each owner of a key, the revision of the value that it would serve. Looking changes nothing.
    pub(crate) fn revisions(&self, key: &Key) -> Vec<Option<Tag>> {
        let revision = |owner| {
            let node = self.node(owner)?;
            let vnode = node.local().cluster.view().vnode_of(key.as_bytes())?;
            let (revision, is_in_doubt) =
                node.local().store.revision(vnode, node.coordinator().hears_of(key)?)?;
            (!is_in_doubt).then_some(revision)
        };
        self.owners_of(key).into_iter().map(revision).collect()
    }

    pub(crate) fn record_of(&self, node: usize) -> Option<Arc<RingRecord>> {
        self.node(node)?.local().cluster.view().record().cloned()
    }

    pub(crate) fn newest_record(&self, region: usize) -> Option<Arc<RingRecord>> {
        self.region(region).into_iter().filter_map(|node| self.record_of(node)).max_by_key(|it| it.number())
    }

    pub(crate) fn is_removed_unawares(&self, node: usize) -> bool {
        let is_member = |record: Arc<RingRecord>| record.index_of(&self.id(node)).is_some();
        self.record_of(node).is_some_and(is_member) && !self.newest_record(0).is_some_and(is_member)
    }

    /// What the fastest clock may read `at` that moment.
    pub(crate) fn fastest_time(&self, at: SimTime) -> UnixMillis {
        UnixMillis(self.epoch.0 + at.plus(Options::CLOCK_BOUND).0 / 1_000)
    }

    /// The stores of all nodes that are up, judged by the fastest clock.
    pub(crate) fn snapshot(&self, journal: &Journal) -> Snapshot {
        let at = journal.now();
        let mut stores = BTreeMap::from_iter(self.running().map(|(node, running)| (node, running.dump())));
        if self.has_lossy_disks {
            self.add_unreadable(&mut stores);
        }
        Snapshot { agreed: self.agreed(), ..Snapshot::new(at, self.fastest_time(at), stores, self.owners()) }
    }

    /// Adds the values that a disk has lost without a word, if another store has the very same version. Their owner learns of the
    /// loss only when it reads one. Until then no comparison can tell it from an owner that agrees.
    fn add_unreadable(&self, stores: &mut BTreeMap<usize, Vec<(Key, Entry)>>) {
        let mut lost = Vec::new();
        for (node, running) in self.running() {
            let local = running.local();
            let vnodes = local.cluster.view().held_vnodes().into_iter();
            let held = vnodes.flat_map(|vnode| local.store.scan_held(vnode, None, usize::MAX, local.now()).0);
            let readable = BTreeSet::from_iter(stores.get(&node).into_iter().flatten().map(|(key, _)| key));
            for (key, held) in held.filter(|(key, _)| !readable.contains(key)) {
                let mut copies = stores.values().flatten();
                let same = copies.find(|(it, entry)| *it == key && entry.version() == held.version());
                lost.extend(same.map(|copy| (node, copy.clone())));
            }
        }
        lost.into_iter().for_each(|(node, copy)| stores.entry(node).or_default().push(copy));
    }

    /// What every node that is up, and votes, knows to be agreed of the vnodes it owns. Who has yet to hear of the newest
    /// record votes on nothing: it may take itself for an owner that it is no longer.
    pub(crate) fn agreed(&self) -> BTreeMap<u16, Vec<(usize, Agreed)>> {
        let mut agreed: BTreeMap<u16, Vec<(usize, Agreed)>> = BTreeMap::new();
        let number = |node: &RunningNode| node.local().cluster.view().record().map(|record| record.number());
        let newest = self.running().filter_map(|(_, node)| number(&node)).max();
        for (node, running) in self.running().filter(|(_, running)| number(running) == newest) {
            let local = running.local();
            for vnode in local.cluster.view().my_vnodes() {
                if local.vnodes.trust(vnode) == Trust::Ready {
                    let marks = local.store.watermarks(vnode);
                    let [confirmed, settled] =
                        [marks.confirmed, marks.settled].map(|tag| tag.map_or(0, Tag::to_bits));
                    agreed.entry(vnode.0).or_default().push((node, Agreed { confirmed, settled }));
                }
            }
        }
        agreed
    }

    /// Who owns the keys of the workload, as the node sees it that knows the newest record.
    pub(crate) fn owners(&self) -> BTreeMap<KeyId, Vec<usize>> {
        let owners = self.keys.iter().map(|key| (*key, self.owners_of(&key.to_key())));
        owners.filter(|(_, owners)| !owners.is_empty()).collect()
    }

    /// Who owns any key, in the same way.
    pub(crate) fn owners_of(&self, key: &Key) -> Vec<usize> {
        let owners = self.newest_view().and_then(|view| self.groups(&view, key).into_iter().next());
        owners.into_iter().flatten().filter(|node| self.tenant(*node).region.is_some()).collect()
    }

    /// The number of the newest record that any node knows, and the owners by it, unless it is `known`.
    pub(crate) fn owners_unless(&self, known: Option<RecordNumber>) -> Option<(RecordNumber, OwnerGroups)> {
        let view = self.newest_view()?;
        let number = view.record()?.number();
        let groups = self.keys.iter().map(|key| (*key, self.groups(&view, &key.to_key())));
        (Some(number) != known).then(|| (number, groups.collect()))
    }

    fn newest_view(&self) -> Option<Arc<ClusterView>> {
        let views = self.running().map(|(_, node)| node.local().cluster.view());
        views.max_by_key(|view| view.record().map(|record| record.number()))
    }

    /// The owners of a key: one group, or two while they change.
    fn groups(&self, view: &ClusterView, key: &Key) -> Vec<Vec<usize>> {
        let groups = view.vnode_of(key.as_bytes()).into_iter().flat_map(|vnode| view.owner_sets(vnode));
        let number = |owner: &u16| self.number_of(&view.member(*owner).node_id);
        groups.map(|group| group.iter().filter_map(number).collect()).collect()
    }

    /// The machine of a node, or the one on which it was switched off.
    fn number_of(&self, name: &NodeId) -> Option<usize> {
        let machines = (0..self.size()).filter(|node| self.tenant(*node).config.node_id == *name);
        machines.min_by_key(|node| self.tenant(*node).region.is_none())
    }
}

/// The sum of a node's counters whose names begin with `name`.
pub(crate) fn metric(node: &RunningNode, name: &str) -> u64 {
    let text = node.info().metrics_text();
    let lines = text.lines().filter(|line| line.starts_with(name));
    lines.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
}
