//! Pure: what which owner lacks, from what each of them has listed.

use shoal_proto::types::{Listed, Version};

/// A version that some owners lack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    /// The hash of its key.
    pub hash: u64,
    /// The version, the largest of those that were listed.
    pub version: Version,
    /// An owner that holds it; `None` if all that know it have evicted it.
    pub from: Option<usize>,
    /// The owners that have less, or nothing.
    pub to: Vec<usize>,
}

/// One page of what an owner has listed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// In ascending order of hash.
    pub listed: Vec<Listed>,
    /// Whether there is more.
    pub more: bool,
}

/// The last hash up to which all `pages` are complete; `None` if there is nothing beyond them.
#[must_use]
pub fn covered(pages: &[Page]) -> Option<u64> {
    let cut = pages.iter().filter(|page| page.more);
    // A page that ends nowhere but has more to come would never get any further.
    cut.map(|page| page.listed.last().map_or(u64::MAX, |listed| listed.hash)).min()
}

/// What is missing where, up to `through`. Owners are the places of `pages`.
#[must_use]
pub fn missing(pages: &[Page], through: u64) -> Vec<Missing> {
    let mut all = Vec::new();
    for (owner, page) in pages.iter().enumerate() {
        all.extend(page.listed.iter().filter(|listed| listed.hash <= through).map(|listed| (owner, listed)));
    }
    all.sort_by_key(|(_, listed)| listed.hash);
    let each = all.chunk_by(|(_, one), (_, other)| one.hash == other.hash).filter_map(|listed| {
        let newest = listed.iter().map(|(_, listed)| rank(&listed.version)).max()?;
        let knows = |owner: usize| {
            let mut own = listed.iter().filter(|(of, _)| *of == owner);
            own.any(|(_, listed)| rank(&listed.version) == newest)
        };
        let to: Vec<usize> = (0..pages.len()).filter(|owner| !knows(*owner)).collect();
        let newest_of = |(_, listed): &&(usize, &Listed)| rank(&listed.version) == newest;
        let holder = listed.iter().filter(newest_of).find(|(_, listed)| !listed.ghost);
        let (_, any) = listed.iter().find(newest_of)?;
        let version = holder.map_or(any.version, |(_, listed)| listed.version);
        let from = holder.map(|(owner, _)| *owner);
        (!to.is_empty()).then_some(Missing { hash: any.hash, version, from, to })
    });
    each.collect()
}

/// What of a version counts among owners: an eviction record knows no value, and a value becomes its tombstone by each owner's clock.
pub(crate) fn rank(version: &Version) -> Version {
    let deleted = version.dead && version.expires_at.is_none();
    Version { dead: deleted, value_hash: 0, ..*version }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::{Tag, UnixMillis, WriterId};

    fn version(tick: u64, dead: bool) -> Version {
        let tag = Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap();
        Version { tag, dead, touch: 0, expires_at: None, touched_at: None, value_hash: u64::from(!dead) }
    }

    fn held(hash: u64, tick: u64) -> Listed {
        Listed { hash, version: version(tick, false), ghost: false }
    }

    fn eviction_record(hash: u64, tick: u64) -> Listed {
        let version = Version { value_hash: 0, ..version(tick, false) };
        Listed { hash, version, ghost: true }
    }

    fn pages(listed: &[&[Listed]]) -> Vec<Page> {
        listed.iter().map(|listed| Page { listed: listed.to_vec(), more: false }).collect()
    }

    #[test]
    fn the_newest_goes_to_whoever_has_less_or_nothing() {
        let found = missing(&pages(&[&[held(1, 5)], &[held(1, 4)], &[]]), u64::MAX);
        assert_eq!(found, [Missing { hash: 1, version: version(5, false), from: Some(0), to: vec![1, 2] }]);
    }

    #[test]
    fn an_eviction_record_counts_as_holding_and_is_spread_where_nobody_holds() {
        assert_eq!(missing(&pages(&[&[held(1, 5)], &[eviction_record(1, 5)]]), u64::MAX), []);
        let found = missing(&pages(&[&[held(1, 4)], &[eviction_record(1, 5)], &[]]), u64::MAX);
        assert_eq!((found[0].from, &found[0].to[..]), (None, &[0, 2][..]));
    }

    #[test]
    fn an_expired_value_and_its_tombstone_are_the_same() {
        let expires = |dead| Version { expires_at: Some(UnixMillis(9)), ..version(5, dead) };
        let value = Listed { version: expires(false), ..held(1, 5) };
        let expired = Listed { version: expires(true), ..held(1, 5) };
        assert_eq!(missing(&pages(&[&[value], &[expired]]), u64::MAX), []);
        let tombstone = Listed { hash: 1, version: version(5, true), ghost: false };
        assert_eq!(missing(&pages(&[&[held(1, 5)], &[tombstone]]), u64::MAX)[0].from, Some(1));
    }

    #[test]
    fn pages_are_compared_up_to_where_all_are_complete() {
        let mut cut = pages(&[&[held(1, 5), held(4, 5)], &[held(1, 5), held(2, 5), held(9, 5)]]);
        assert_eq!(covered(&cut), None);
        cut[0].more = true;
        assert_eq!(covered(&cut), Some(4));
        let hashes: Vec<u64> = missing(&cut, 4).iter().map(|missing| missing.hash).collect();
        assert_eq!(hashes, [2, 4]);
    }

    proptest! {
        /// Once everything missing has been sent, nothing is missing any more.
        #[test]
        fn what_was_mended_is_whole(
            owners in proptest::collection::vec(
                proptest::collection::btree_map(0u64..6, (1u64..4, any::<bool>()), 0..6), 2..4)
        ) {
            let as_listed = |(hash, (tick, evicted)): (&u64, &(u64, bool))| {
                if *evicted { eviction_record(*hash, *tick) } else { held(*hash, *tick) }
            };
            let mut pages: Vec<Page> = owners.iter()
                .map(|own| Page { listed: own.iter().map(as_listed).collect(), more: false })
                .collect();
            for Missing { hash, version, from, to } in missing(&pages, u64::MAX) {
                for owner in to {
                    let listed = &mut pages[owner].listed;
                    listed.retain(|own| own.hash != hash);
                    listed.push(Listed { hash, version, ghost: from.is_none() });
                }
            }
            prop_assert_eq!(missing(&pages, u64::MAX), []);
        }
    }
}
