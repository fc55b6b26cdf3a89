//! The keys a node holds, page by page.

use crate::LocalReplica;
use shoal_node_base::limits;
use shoal_proto::types::{Key, KeyListing, KeysPage, PullCursor, Refusal, ValueType, Vnode};
use shoal_store::Scanned;

/// The next page of a listing. Only memory that is trusted is listed, and only to who knows whose it is.
///
/// A page ends once it has as many keys as were asked for or has cost enough, but never between two entries whose
/// hashes begin alike: where it ended is told by the beginning of a hash.
pub(crate) fn list_keys(replica: &LocalReplica, listing: &KeyListing) -> Result<KeysPage, Refusal> {
    replica.may_be_pulled(&listing.vnodes, listing.source_generation)?;
    // An empty database may still have many tombstones.
    if replica.store.keyspace_sizes()[listing.keyspace.index()].entries == 0 {
        return Ok(KeysPage::default());
    }
    let mut page = Pages { replica, listing, page: KeysPage::default(), bytes: 0, examined: 0 };
    let vnodes = listing.vnodes.iter().copied();
    for vnode in vnodes.filter(|vnode| listing.after.is_none_or(|after| *vnode >= after.vnode)) {
        if !page.list(vnode) {
            return Ok(page.page);
        }
        // Nothing follows the largest hash, so it stands for the end of the vnode.
        page.page.next = Some(PullCursor { vnode, hash: u64::MAX });
        if page.is_full() {
            return Ok(page.page);
        }
    }
    Ok(KeysPage { next: None, ..page.page })
}

/// A page in the making.
struct Pages<'a> {
    replica: &'a LocalReplica,
    listing: &'a KeyListing,
    page: KeysPage,
    bytes: usize,
    examined: usize,
}

impl Pages<'_> {
    fn is_full(&self) -> bool {
        self.page.keys.len() >= self.listing.limit as usize
            || self.bytes >= limits::SCAN_PAGE_BYTES
            || self.examined >= limits::SCAN_PAGE_ENTRIES
    }

    /// Lists a vnode, from where the last page ended if that was within it. Returns whether it was listed to its end.
    fn list(&mut self, vnode: Vnode) -> bool {
        // Looking at an empty vnode costs something, too.
        self.examined += limits::SCAN_VNODE_ENTRIES;
        let within = self.listing.after.filter(|after| after.vnode == vnode);
        let mut after = within.map(|after| end_of_position(after.hash));
        loop {
            let full = self.is_full() && self.examined > limits::SCAN_VNODE_ENTRIES;
            // One entry beyond a full page tells whether the page may end here.
            let max_bytes = if full { 1 } else { self.step_bytes() };
            let (store, keyspace) = (&self.replica.store, Some(self.listing.keyspace));
            let Scanned { entries, next, examined } =
                store.scan_some(vnode, keyspace, after, max_bytes, self.replica.now());
            self.examined += examined;
            let following = || next.map(|next| entries.first().map_or(next, |(key, _)| store.hash(key)));
            if full && after.zip(following()).is_some_and(|(last, next)| position(last) != position(next)) {
                self.page.next = after.map(|hash| PullCursor { vnode, hash });
                return false;
            }
            let view = self.replica.cluster.view();
            for (key, held) in entries {
                let gone = self.replica.is_gone(&view, key.as_bytes(), held.rank().tag);
                if !gone && held.value_type().is_some_and(|value_type| self.wants(&key, value_type)) {
                    self.bytes += key.as_bytes().len() + size_of::<Key>();
                    // The key shares its memory with values, which need not stay.
                    self.page.keys.extend(Key::new(key.as_bytes().to_vec()));
                }
            }
            match next {
                Some(hash) => after = Some(hash),
                None => return true,
            }
        }
    }

    /// About as much as the entries take that are still wanted, were they small: large ones come one by one.
    fn step_bytes(&self) -> usize {
        let wanted = (self.listing.limit as usize).saturating_sub(self.page.keys.len());
        (wanted * limits::SMALL_ENTRY_BYTES).min(limits::SCAN_STEP_BYTES)
    }

    fn wants(&self, key: &Key, value_type: ValueType) -> bool {
        self.listing.value_type.is_none_or(|wanted| wanted == value_type)
            && self
                .listing
                .slot
                .is_none_or(|slot| self.replica.cluster.glance().slot_of(key.as_bytes()) == slot)
    }
}

/// What a cursor keeps of a hash.
fn position(hash: u64) -> u64 {
    hash >> (u64::BITS - KeyListing::POSITION_BITS)
}

/// The last hash that a cursor cannot tell from this one.
fn end_of_position(hash: u64) -> u64 {
    hash | (u64::MAX >> KeyListing::POSITION_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    use shoal_proto::types::{Cause, Entry, Keyspace, Tag, UnixMillis, Value};

    const NOW: UnixMillis = UnixMillis(1_000);

    #[test]
    fn a_small_database_takes_one_page_beside_a_large_one_and_large_ones_are_listed_whole() {
        let replica = crate::testing::replica(16 << 20, NOW);
        let databases =
            [(0, 30_000), (1, 3), (2, 5_000)].map(|(index, keys)| (Keyspace::new(index).unwrap(), keys));
        let keys = |keyspace: Keyspace, count| {
            (0..count).map(move |n: u32| keyspace.key(n.to_string().as_bytes()).unwrap())
        };
        for key in databases.into_iter().flat_map(|(keyspace, count)| keys(keyspace, count)) {
            let entry = Entry::live(Tag::FIRST, 0, None, Value::new("v").unwrap());
            replica.store.put(Vnode(0), &key, entry, Cause::User, NOW);
        }
        let pages = databases.map(|(keyspace, count)| {
            let mut listing = KeyListing {
                vnodes: vec![Vnode(0)],
                slot: None,
                keyspace,
                value_type: None,
                after: None,
                limit: limits::SCAN_KEYS,
                source_generation: replica.cluster.me().generation,
            };
            let mut pages = Vec::new();
            while pages.is_empty() || listing.after.is_some() {
                let KeysPage { keys, next } = list_keys(&replica, &listing).unwrap();
                pages.push(keys);
                listing.after = next;
            }
            let mut expected = Vec::from_iter(keys(keyspace, count));
            expected.sort_by_key(|key| replica.store.hash(key));
            assert!(pages.concat() == expected, "{keyspace:?}");
            pages.len()
        });
        assert_eq!(pages[1], 1);
    }
}
