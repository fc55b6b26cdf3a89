//! Spared values beside long collections, and collections that grow in a full cache.

use super::*;
use shoal_proto::types::{Collection, Element, ValueType};

const MIB: usize = 1024 * 1024;

/// Four shards of 16 MiB.
fn sparing() -> Store {
    store_with(MemoryPolicy::Volatile(EvictionPolicy::Lru), 64 * MIB as u64, 0.05)
}

fn list(step: u64, items: usize, item_bytes: usize) -> Entry {
    let item = vec![7; item_bytes];
    let list = Collection::of(ValueType::List, vec![Element::named(&item); items]);
    Entry::edit(tag(step), tag(step), Some((list.try_into().unwrap(), None)))
}

fn keys_in(store: &Store, shard: usize) -> impl Iterator<Item = Key> {
    (0..).map(|n| key(&format!("k{n}"))).filter(move |key| store.shard_number(store.hash(key)) == shard)
}

#[test]
fn a_long_collection_borrows_no_room_that_spared_values_take() {
    let store = sparing();
    for key in keys_in(&store, 1).take(2) {
        assert_eq!(store.take_over(HERE, &key, &list(1, 5, MIB), None, NOW), Ok(()));
    }
    let queue = keys_in(&store, 0).next().unwrap();
    let admits = |items| {
        let grown = list(1, items, MIB);
        store.admits_growth_to(&queue, grown.value().unwrap().collection().unwrap(), MIB as u64, false)
    };
    assert!(admits(12) && !admits(30));
}

#[test]
fn a_rebuild_takes_back_a_full_store_in_any_order() {
    let (store, short) = (sparing(), list(1, 6, MIB));
    let first = |shard| keys_in(&store, shard).next().unwrap();
    let small = (0..400).map(|n| (key(&format!("small{n}")), value(1, None, vec![7; 2000])));
    let parts = [
        vec![(first(0), list(1, 46, MIB))],
        vec![(first(1), short.clone()), (first(2), short)],
        small.collect(),
    ];
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let store = sparing();
        for (key, entry) in order.iter().flat_map(|part| &parts[*part]) {
            assert_eq!(store.take_over(HERE, key, entry, None, NOW), Ok(()), "{order:?}");
        }
        assert_eq!(store.stats().entries, 403);
        store.check();
    }
}

#[test]
fn beyond_its_reserve_a_store_refuses_spared_copies_evicts_others_and_keeps_decided_edits() {
    let store = store_with(MemoryPolicy::Volatile(EvictionPolicy::Lru), MIB as u64, 0.05);
    let page = value(1, None, vec![7; 1000]);
    let refused =
        (0..2000).find_map(|n| store.take_over(HERE, &key(&format!("k{n}")), &page, None, NOW).err());
    assert!(refused >= Some(1000) && store.stats().charged_bytes() < MIB as u64 * 13 / 10);
    store.put_decided(HERE, &key("k1"), &list(2, 9, 1000), NOW);
    assert_eq!((store.peek(HERE, &key("k1"), NOW), store.take_lost()), (Some(list(2, 9, 1000)), (0, 0)));
    let expiring = value(2, Some(UnixMillis(NOW.0 + 9_000)), vec![7; 9000]);
    assert_eq!(store.take_over(HERE, &key("k0"), &expiring, None, NOW), Ok(()));
    assert_eq!(store.peek(HERE, &key("k0"), NOW), None, "the older value has outlived it");
    store.put_decided(HERE, &key("k1"), &list(3, 2, MIB), NOW);
    assert!(matches!(store.take_lost(), (1, bytes) if bytes > 2 * MIB as u64));
}

#[test]
fn no_policy_evicts_the_collections_that_are_being_written() {
    for policy in MemoryPolicy::all().filter(|policy| policy.spared() == eviction::policy::Spared::None) {
        let (store, page) = (store_with(policy, 2 * MIB as u64, 0.05), value(1, None, vec![7; 4000]));
        let set = |n: usize| store.put(HERE, &key(&format!("page{n}")), page.clone(), Cause::User, NOW);
        for n in 0..6000 {
            let _ = set(n % 500);
        }
        for items in 1..150 {
            let names = ["a", "b"].map(key);
            for name in &names {
                let _ = store.put(HERE, name, list(items as u64, items, 2000), Cause::User, NOW);
            }
            let _ = set(500 + items);
            assert!(names.iter().all(|name| store.peek(HERE, name, NOW).is_some()), "{policy:?} at {items}");
        }
        store.check();
    }
}
