//! What walks cost: they follow what they find, and each step has a bound.

use super::{
    scale::{GIB, locks},
    *,
};
use crate::{census::FEW_KEYS, walks::LISTED_AT_ONCE};
use std::ops::{ControlFlow, Range};

/// Makes a single shard.
const SMALL: u64 = 16 << 20;

fn keyspace(index: u8) -> Keyspace {
    Keyspace::new(index).unwrap()
}

fn keys(keyspace: Keyspace, numbers: Range<usize>) -> impl Iterator<Item = Key> {
    numbers.map(move |number| keyspace.key(number.to_string().as_bytes()).unwrap())
}

fn fill(store: &Store, keyspace: Keyspace, numbers: Range<usize>, entry: &Entry) {
    keys(keyspace, numbers).for_each(|key| _ = store.put(HERE, &key, entry.clone(), Cause::User, NOW));
}

/// Checks that a scan finds just these keys in order, and returns how many entries it has examined.
fn scan(store: &Store, keyspace: Keyspace, numbers: Range<usize>) -> usize {
    let (mut found, mut after, mut all_examined) = (Vec::new(), None, 0);
    loop {
        let Scanned { entries, next, examined } = store.scan_some(HERE, Some(keyspace), after, 50_000, NOW);
        assert!(examined < 1_100, "{examined}");
        found.extend(entries.into_iter().map(|(key, _)| key));
        (after, all_examined) = (next, all_examined + examined);
        if after.is_none() {
            break;
        }
    }
    let mut expected = Vec::from_iter(keys(keyspace, numbers));
    expected.sort_by_key(|key| store.hash(key));
    assert!(found == expected, "{} of {} keys", found.len(), expected.len());
    all_examined
}

#[test]
fn a_small_keyspace_is_walked_at_its_own_cost_whichever_is_the_large_one() {
    for (little, large, comes_first) in
        [(1, 0, true), (1, 0, false), (0, 1, true), (0, 1, false), (15, 2, false)]
    {
        let (store, little, large) = (store(SMALL, 0.1), keyspace(little), keyspace(large));
        fill(&store, little, 0..if comes_first { 10 } else { 0 }, &small(1));
        fill(&store, large, 0..2 * FEW_KEYS, &small(1));
        fill(&store, little, 0..20, &small(1));
        // A flush has to find tombstones, too.
        fill(&store, little, 5..15, &Entry::tombstone(tag(2)));
        store.check();
        assert!(scan(&store, little, 0..20) < 40);
        assert!(scan(&store, large, 0..2 * FEW_KEYS) > 2 * FEW_KEYS);
        assert_eq!(scan(&store, keyspace(7), 0..0), 0);
    }
}

#[test]
fn a_keyspace_that_was_large_is_found_whole_and_is_small_again_once_it_was_empty() {
    for (shrinking, large) in [(1, 0), (0, 1)] {
        let (store, shrinking, large) = (store(SMALL, 0.1), keyspace(shrinking), keyspace(large));
        let forget =
            |numbers| keys(shrinking, numbers).for_each(|key| assert!(store.forget(HERE, &key, tag(1))));
        fill(&store, large, 0..FEW_KEYS + 1, &small(1));
        fill(&store, shrinking, 0..FEW_KEYS + 1, &small(1));
        forget(3..FEW_KEYS + 1);
        scan(&store, shrinking, 0..3);
        forget(0..3);
        fill(&store, shrinking, 0..3, &small(1));
        assert!(scan(&store, shrinking, 0..3) < 20);
        store.check();
    }
}

#[test]
fn a_walk_locks_only_the_shards_that_hold_something_for_it() {
    let store = store(100 * GIB, 0.1);
    fill(&store, keyspace(0), 0..1_000, &small(1));
    fill(&store, keyspace(1), 0..1, &small(1));
    assert_eq!(locks(&store, || _ = scan(&store, keyspace(1), 0..1)), 1);
    assert!(locks(&store, || _ = scan(&store, keyspace(0), 0..1_000)) < 1_100);
    let walk_all = |vnode| {
        _ = (store.scan(vnode, None, usize::MAX, NOW), store.hashes(vnode, None, usize::MAX));
        _ = store.list(vnode, None, tag(9), None, usize::MAX, NOW);
        store.clear_vnode(vnode);
    };
    assert_eq!(locks(&store, || walk_all(Vnode(1))), 0);
    assert!(locks(&store, || walk_all(HERE)) < 4_100);
    assert_eq!((locks(&store, || walk_all(HERE)), store.stats().entries), (0, 0));
    fill(&store, keyspace(1), 0..2, &small(1));
    scan(&store, keyspace(1), 0..2);
}

#[test]
fn a_list_is_made_in_bounded_steps_and_misses_nothing() {
    for max_bytes in [SMALL, 100 * GIB] {
        let store = store(max_bytes, 0.1);
        fill(&store, keyspace(0), 0..5 * LISTED_AT_ONCE, &small(5));
        fill(&store, keyspace(0), 0..50, &small(15));
        // Each table has changed, so none is skipped.
        fill(&store, keyspace(1), 0..5 * LISTED_AT_ONCE, &small(25));
        let (mut list, mut steps) = (List::new(Wanted::All, Some(tag(10)), tag(20), None, 100), 1);
        let (page, next) = loop {
            match store.fill_some(HERE, list, NOW) {
                ControlFlow::Continue(unfinished) => (list, steps) = (unfinished, steps + 1),
                ControlFlow::Break(page) => break page,
            }
        };
        assert_eq!((page.len(), next), (50, None));
        assert!((10..20).contains(&steps), "{steps}");

        let (mut pages, mut after) = (Vec::new(), None);
        while pages.is_empty() || after.is_some() {
            let (page, next) = store.list(HERE, Some(tag(10)), tag(20), after, 100, NOW);
            assert!(!page.is_empty() || next.is_none());
            pages.push(page);
            after = next;
        }
        assert!(pages.len() > 2 && pages.concat() == page);
    }
}

#[test]
fn clearing_a_vnode_ends_a_refetch_in_a_shard_that_holds_nothing() {
    let store = store(AMPLE, 0.1);
    let refetch = store.begin_refetch(HERE, store.hash(&key("a"))).unwrap();
    assert!(store.scan(HERE, None, 1, NOW).0.is_empty());
    store.clear_vnode(HERE);
    assert!(!refetch.finish(&key("a"), &small(1), None, NOW));
}
