//! Pure: what the nodes' stores hold at one instant.

use crate::{content::KeyId, history::SimTime};
use shoal_proto::types::{Entry, Key, UnixMillis};
use std::collections::{BTreeMap, BTreeSet};

/// Up to where a node knows that owners agree on a vnode, as bits of tags; 0 for nowhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Agreed {
    /// It has all there is up to here.
    pub confirmed: u64,
    /// Every owner has.
    pub settled: u64,
}

/// The stores of all nodes that were up, and who owns what.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    /// When it was taken.
    pub at: SimTime,
    /// Each node's entries by node number.
    pub stores: BTreeMap<usize, BTreeMap<Key, Entry>>,
    /// The owners of every key of the workload.
    pub owners: BTreeMap<KeyId, Vec<usize>>,
    /// What the owners of each vnode that vote have agreed on.
    pub agreed: BTreeMap<u16, Vec<(usize, Agreed)>>,
}

/// Whether owners of a key hold the same. One that does not hold the value whose expiry is changed, though it has confirmed
/// the time of that value, takes it for one that it has evicted.
#[must_use]
pub fn agree(held: &[(usize, Option<&Entry>)]) -> bool {
    let newest = held.iter().map(|(_, entry)| *entry).max().flatten();
    let is_touched = newest.is_some_and(|newest| newest.version().touched_at.is_some());
    held.iter().all(|(_, entry)| *entry == newest || (entry.is_none() && is_touched))
}

impl Snapshot {
    /// Takes the stores as of `now`: values whose expiry has passed by then count as their tombstones, whatever the
    /// nodes' own clocks say.
    #[must_use]
    pub fn new(
        at: SimTime,
        now: UnixMillis,
        stores: impl IntoIterator<Item = (usize, Vec<(Key, Entry)>)>,
        owners: BTreeMap<KeyId, Vec<usize>>,
    ) -> Self {
        let as_of_now = |entries: Vec<(Key, Entry)>| {
            entries.into_iter().map(|(key, stamped)| (key, stamped.as_of(now))).collect()
        };
        let stores = stores.into_iter().map(|(node, entries)| (node, as_of_now(entries))).collect();
        Self { at, stores, owners, agreed: BTreeMap::new() }
    }

    /// Whether every vnode is settled further than it was anywhere in `earlier`.
    #[must_use]
    pub fn has_settled_beyond(&self, earlier: &Self) -> bool {
        let before = |vnode: &u16| {
            let owners = earlier.agreed.get(vnode).into_iter().flatten();
            owners.map(|(_, agreed)| agreed.settled).max().unwrap_or(0)
        };
        self.agreed.iter().all(|(vnode, owners)| {
            let before = before(vnode);
            owners.iter().all(|(_, agreed)| agreed.settled > before)
        })
    }

    /// Every key that some node holds or that has known owners.
    #[must_use]
    pub fn keys(&self) -> BTreeSet<Key> {
        let held = self.stores.values().flat_map(BTreeMap::keys).cloned();
        held.chain(self.owners.keys().map(|key| key.to_key())).collect()
    }

    /// Each node with each entry that it holds of a key of the workload.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (usize, KeyId, &Entry)> {
        let all = self.stores.iter().flat_map(|(node, store)| store.iter().map(|entry| (*node, entry)));
        all.filter_map(|(node, (key, entry))| Some((node, KeyId::parse(key)?, entry)))
    }

    /// What `node` holds under `key`.
    #[must_use]
    pub fn held(&self, node: usize, key: &Key) -> Option<&Entry> {
        self.stores.get(&node)?.get(key)
    }

    /// The largest version of `key` on any node.
    #[must_use]
    pub fn largest(&self, key: &Key) -> Option<&Entry> {
        self.stores.values().filter_map(|store| store.get(key)).max()
    }

    /// What each owner of `key` holds.
    #[must_use]
    pub fn on_owners(&self, key: KeyId) -> Vec<(usize, Option<&Entry>)> {
        let stored_as = key.to_key();
        let owners = self.owners.get(&key).into_iter().flatten();
        owners.map(|owner| (*owner, self.held(*owner, &stored_as))).collect()
    }

    /// Whether every owner of every key holds the same.
    #[must_use]
    pub fn agrees(&self) -> bool {
        self.owners.keys().all(|key| {
            let held = self.on_owners(*key);
            held.iter().all(|(node, _)| self.stores.contains_key(node)) && agree(&held)
        })
    }
}
