//! What a store takes back from a snapshot.

use super::*;
use shoal_proto::types::{Collection, ValueType};

fn list(megabytes: usize) -> Entry {
    let (mut list, item) = (Collection::new(ValueType::List), vec![7; 1_000_000]);
    list.splice(0..0, std::iter::repeat_n(&item[..], megabytes));
    Entry::edit(tag(1), tag(2), Some((list.try_into().unwrap(), None)))
}

/// The loan of the long list leaves each shard less than one short list takes.
#[test]
fn it_takes_back_lists_tombstones_and_eviction_records_in_any_order() {
    let mut entries = vec![(key("long"), list(48)), (key("short"), list(6)), (key("other"), list(6))];
    for number in 0..100 {
        entries.push((key(&format!("live{number}")), small(1)));
        entries.push((key(&format!("dead{number}")), Entry::tombstone(tag(1))));
    }
    for room in [RoomSince::NoLess, RoomSince::NoLess, RoomSince::Unknown] {
        let store = store_with(MemoryPolicy::Volatile(EvictionPolicy::Lru), 64 << 20, 0.05);
        store.seal(HERE, Tag::FIRST);
        let restore = store.restore(room, NOW);
        for (number, (key, entry)) in entries.iter().enumerate() {
            restore.put(HERE, key, entry.clone(), Recency::default());
            store.put_eviction_record(HERE, store.hash_of(&number.to_le_bytes()), small(1).rank(), NOW);
        }
        assert_eq!(restore.finish(), Ok(0));
        let stats = store.stats();
        assert_eq!((stats.entries, stats.markers, stats.ghosts), (103, 100, 203));
        assert!(store.unlent() < 20 << 20, "the long list has its loan");
        entries.reverse();
    }
}
