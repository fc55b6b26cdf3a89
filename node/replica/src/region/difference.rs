//! Pure: what the owners of a vnode lack of another region's changes.

use crate::anti_entropy::mend::{self, Page};
use shoal_node_base::mutant;
use shoal_proto::types::{
    Change, Listed, RegionId, RegionMarks, RegionProgress, Tag, Version, Vnode, VnodeSummary,
};
use std::collections::BTreeMap;

/// The change tags that one comparison covers.
#[derive(Debug, Clone, Copy)]
pub(super) struct Window {
    pub(super) above: Option<Tag>,
    pub(super) through: Tag,
}

/// What one page of lists calls for.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Difference {
    /// Versions to fetch, by the hashes of their keys.
    pub(super) wanted: Vec<(u64, Version)>,
    /// Changes that need no value.
    pub(super) changes: Vec<Change>,
}

impl Window {
    fn contains(self, version: &Version) -> bool {
        self.above < Some(version.stamp()) && version.stamp() <= self.through
    }

    /// The tag up to which a region with these marks has dropped deletions that this one lacks. A region whose clients have
    /// not written since has none of its own.
    pub(super) fn gap(self, theirs: &RegionMarks) -> Option<Tag> {
        // A full region goes on dropping while it is compared.
        let bound = if theirs.lost > self.above { Some(self.through) } else { theirs.released };
        bound.filter(|_| {
            bound > self.above.max(Some(Tag::FIRST))
                && theirs.written > self.above
                && !mutant::active("ignore_gap")
        })
    }

    /// How far region `me` has come once it has everything in this window.
    pub(super) fn progress(self, theirs: &RegionMarks, me: RegionId) -> RegionProgress {
        // A region that has lost its memory may yet get older writes of its own back from a third one.
        let is_filled = theirs.regions.iter().all(|(region, it)| *region == me || it.received.is_some());
        RegionProgress {
            received: Some(if is_filled { self.through } else { Tag::FIRST }),
            // One comparison later, when no read is under way that has seen an owner without these changes.
            acknowledged: theirs.received_all().min(self.above),
        }
    }
}

/// What of a version is the same in all regions.
pub(super) fn rank(version: &Version) -> Version {
    mend::rank(version).exported()
}

/// The summary of all owners together. It has a checksum only if they agree.
pub(super) fn combine(summaries: Vec<VnodeSummary>) -> Option<VnodeSummary> {
    summaries.into_iter().reduce(|mut all, one| {
        all.marks.merge(&one.marks);
        let checksum = all.checksum.filter(|_| (all.through, all.checksum) == (one.through, one.checksum));
        VnodeSummary { marks: all.marks, through: all.through.min(one.through), checksum }
    })
}

/// The newest version of each key, as far as all pages reach. On one owner, a later write may hide a settled one.
pub(super) fn union(pages: &[Page]) -> Page {
    let covered = mend::covered(pages);
    let mut newest = BTreeMap::new();
    for listed in
        pages.iter().flat_map(|page| &page.listed).filter(|it| covered.is_none_or(|last| it.hash <= last))
    {
        let listed = Listed { version: rank(&listed.version), ..*listed };
        let known = newest.entry(listed.hash).or_insert(listed);
        if (listed.version, !listed.ghost) > (known.version, !known.ghost) {
            *known = listed;
        }
    }
    Page { listed: newest.into_values().collect(), more: covered.is_some() }
}

/// Compares the pages of all owners here with the other region's, up to the hash `last`. After a `gap` the pages list everything.
pub(super) fn between(
    ours: &[Page],
    theirs: &Page,
    last: u64,
    vnode: Vnode,
    window: Window,
    gap: Option<Tag>,
) -> Difference {
    let mut keys: BTreeMap<u64, (Vec<Version>, Option<&Listed>)> = BTreeMap::new();
    for listed in ours.iter().flat_map(|page| &page.listed) {
        keys.entry(listed.hash).or_default().0.push(rank(&listed.version));
    }
    for listed in &theirs.listed {
        keys.entry(listed.hash).or_default().1 = Some(listed);
    }
    let mut difference = Difference::default();
    for (hash, (held, offered)) in keys.range(..=last) {
        let remote = offered.map(|listed| rank(&listed.version));
        let is_doubtful =
            |it: &&Version| Some(it.tag) <= gap && !it.dead && remote.is_none_or(|remote| remote > **it);
        let is_evicted = |it: &&Version| {
            mutant::active("export_evictions")
                && offered.is_some_and(|listed| listed.ghost)
                && remote == Some(**it)
        };
        let doubtful = held.iter().filter(|it| is_doubtful(it) || is_evicted(it)).max();
        difference.changes.extend(doubtful.map(|version| Change::Forget(vnode, *hash, *version)));
        // An interrupted comparison may have left a version on some owners, which its region has lost since.
        let Some(newest) = held.iter().copied().chain(remote).filter(|it| window.contains(it)).max() else {
            continue;
        };
        if held.iter().filter(|version| **version >= newest).count() >= ours.len() {
            continue;
        }
        match offered {
            Some(listed) if remote == Some(newest) && !listed.ghost => {
                difference.wanted.push((*hash, newest))
            }
            _ => difference.changes.push(Change::Invalidate(vnode, *hash, newest)),
        }
    }
    difference
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::Entry;

    const VNODE: Vnode = Vnode(0);

    fn version(tag: u64) -> Version {
        Version { dead: false, ..Entry::tombstone(Tag::from_bits(tag).unwrap()).rank() }
    }

    fn page(held: &[(u64, u64)]) -> Page {
        let listed =
            held.iter().map(|(hash, tag)| Listed { hash: *hash, version: version(*tag), ghost: false });
        Page { listed: listed.collect(), more: false }
    }

    fn window() -> Window {
        Window { above: Tag::from_bits(10), through: version(20).tag }
    }

    #[test]
    fn a_version_is_wanted_until_every_owner_has_it_or_a_newer_one() {
        let ours = [page(&[(1, 15), (2, 30), (3, 15)]), page(&[(1, 30)])];
        let found = between(&ours, &page(&[(1, 15), (2, 15), (9, 15)]), 8, VNODE, window(), None);
        assert_eq!(found.wanted, [(2, version(15))]);
        assert_eq!(found.changes, [Change::Invalidate(VNODE, 3, version(15))]);
    }

    #[test]
    fn a_gap_costs_only_older_values_that_the_other_region_lacks() {
        let found = between(
            &[page(&[(1, 5), (2, 5), (3, 30)])],
            &page(&[(1, 5), (4, 5)]),
            9,
            VNODE,
            window(),
            Tag::from_bits(20),
        );
        assert_eq!(found, Difference { wanted: vec![], changes: vec![Change::Forget(VNODE, 2, version(5))] });
    }

    #[test]
    fn a_region_without_own_writes_leaves_no_gap() {
        let standby = RegionMarks { lost: Tag::from_bits(15), ..RegionMarks::default() };
        assert_eq!(window().gap(&standby), None);
        assert_eq!(window().gap(&RegionMarks { written: Tag::from_bits(12), ..standby }), Tag::from_bits(20));
    }
}
