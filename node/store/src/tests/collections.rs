//! Small collections lie in the arena, and large ones on the shelf.

use super::*;
use shoal_proto::types::{Collection, Element, ValueType};

fn list(step: u64, items: usize, expires_at: Option<UnixMillis>) -> Entry {
    let list = Collection::of(ValueType::List, vec![Element::named(&[7; 100]); items]);
    Entry::edit(tag(step), tag(step), Some((list.try_into().unwrap(), expires_at)))
}

#[test]
fn collections_are_charged_evicted_and_given_back() {
    const MAX_BYTES: u64 = 1024 * 1024;
    let (store, mut rng) = (store(MAX_BYTES, 0.1), StdRng::seed_from_u64(1));
    let (soon, mut has_evicted) = (Some(UnixMillis(NOW.0 + 1)), false);
    let mut names = std::collections::BTreeSet::new();
    for step in 1..300 {
        let name = rng.random_range('a'..='z').to_string();
        let entry = match rng.random_range(0..4) {
            0 => value(step, soon, "8 bytes!"),
            1 => list(step, rng.random_range(1..45), soon),
            _ => list(step, rng.random_range(45..2000), soon),
        };
        assert!(weight(&key(&name), &entry) > entry.value_size() as u64);
        put(&store, &name, entry.clone(), Cause::User);
        assert_eq!(store.peek(HERE, &key(&name), NOW), Some(entry));
        names.insert(name);
        let held: Vec<_> = names.iter().filter_map(|name| store.peek(HERE, &key(name), NOW)).collect();
        assert!(held.iter().map(Entry::value_size).sum::<usize>() as u64 <= MAX_BYTES);
        has_evicted |= held.len() < names.len();
    }
    assert!(has_evicted);
    assert!(matches!(put(&store, "huge", list(300, 11_000, None), Cause::User), PutOutcome::TooLarge { .. }));
    assert!(
        names
            .iter()
            .filter_map(|name| store.peek(HERE, &key(name), UnixMillis(NOW.0 + 1)))
            .all(|it| it.rank().dead)
    );
    store.check();
    assert_eq!(store.stats().bytes, 0);
}

#[test]
fn all_shards_lend_room_to_a_long_collection_until_it_is_gone() {
    const MAX_BYTES: u64 = 64 * 1024 * 1024;
    let (store, item) = (store(MAX_BYTES, 0.1), vec![7; 1024 * 1024]);
    let long = |step, items| {
        let list = Collection::of(ValueType::List, vec![Element::named(&item); items]);
        Entry::edit(tag(step), tag(step), Some((list.try_into().unwrap(), None)))
    };
    let limits = || Vec::from_iter(store.shard_stats().iter().map(|shard| shard.max_bytes));
    let even = limits();
    assert!(matches!(put(&store, "long", long(1, 40), Cause::User), PutOutcome::Stored { .. }));
    assert!(limits().iter().sum::<u64>() <= MAX_BYTES && even[0] < 40 << 20);
    assert!(matches!(put(&store, "second", long(2, 20), Cause::User), PutOutcome::TooLarge { .. }));
    assert_eq!(store.peek(HERE, &key("long"), NOW).map(|held| held.rank().tag), Some(tag(1)));
    put(&store, "long", Entry::tombstone(tag(3)), Cause::User);
    store.expire(UnixMillis(NOW.0 + 1_000), 1_000);
    assert_eq!(limits(), even);
    store.check();
}

#[test]
fn past_versions_stay_within_their_bound_and_go_with_their_key() {
    let (store, key, mut entry) = (store(64 * 1024 * 1024, 0.1), key("long"), list(1, 20_000, None));
    for step in 2..400 {
        store.put(HERE, &key, entry.clone(), Cause::User, NOW);
        let mut list = entry.value().unwrap().collection().unwrap().clone();
        list.splice(0..1, [&[step as u8; 100][..]]);
        entry = Entry::edit(tag(step), tag(step), Some((list.try_into().unwrap(), None)));
    }
    let kept = || (1..400).filter(|step| store.version_of(HERE, &key, tag(*step), NOW).is_some()).count();
    assert!((30..130).contains(&kept()), "{}", kept());
    let reference = Entry::edit(tag(400), tag(400), Some((entry.value().unwrap().shortened(), None)));
    assert!(matches!(store.put(HERE, &key, reference, Cause::User, NOW), PutOutcome::TooLarge { .. }));
    store.put(HERE, &key, Entry::tombstone(tag(401)), Cause::User, NOW);
    store.expire(UnixMillis(NOW.0 + 1_000), 1_000);
    assert_eq!(kept(), 0);
}

#[test]
fn a_sole_owner_keeps_no_past_versions() {
    let kept = [Holders::One, Holders::Several].map(|holders| {
        let (store, key, first) = (store(64 * 1024 * 1024, 0.1), key("long"), list(1, 20_000, None));
        let mut popped = first.value().unwrap().collection().unwrap().clone();
        popped.splice(0..1, []);
        let second = Entry::edit(tag(2), tag(2), Some((popped.try_into().unwrap(), None)));
        for entry in [first, second] {
            store.put_copy(HERE, &key, &entry, Cause::User, holders, NOW);
        }
        store.version_of(HERE, &key, tag(1), NOW).is_some()
    });
    assert_eq!(kept, [false, true]);
}

#[test]
fn a_compaction_moves_every_element_and_changes_nothing_else() {
    let names: Vec<_> = (0..3_000).map(|number| format!("{number:>50}")).collect();
    let members = names.iter().map(|name| Element::scored(name.as_bytes(), 1.0)).collect();
    let (store, old) = (store(8 << 20, 0.05), Collection::of(ValueType::SortedSet, members));
    let entry = Entry::edit(tag(1), tag(2), Some((old.clone().try_into().unwrap(), None)));
    put(&store, "set", entry.clone(), Cause::User);
    (0..1_000).for_each(|number| _ = put(&store, &number.to_string(), small(1), Cause::User));
    store.compact(|| NOW);
    store.check();
    let moved = store.peek(HERE, &key("set"), NOW).unwrap();
    let new = moved.value().unwrap().collection().unwrap();
    assert!(moved == entry && new.memory() == old.memory());
    for row in [Collection::elements, Collection::by_score] {
        assert!(
            row(&old).iter().zip(row(new).iter()).all(|(old, new)| old.name.as_ptr() != new.name.as_ptr())
        );
    }
}

#[test]
fn a_shortage_of_memory_leaves_the_pins_in_use_and_the_last_transferred() {
    let (store, name, later) = (store(1024 * 1024, 0.1), key("list"), UnixMillis(NOW.0 + 5_000));
    let list = Collection::of(ValueType::List, vec![Element::named(b"item")]);
    (1..=2).for_each(|step| store.pin_transferred(HERE, &name, (tag(step), &list), NOW));
    store.pin(HERE, &name, (tag(3), &list), NOW);
    store.pin(HERE, &name, (tag(4), &list), later);
    store.drop_idle_pins(later);
    assert_eq!(
        [1, 2, 3, 4].map(|step| store.version_of(HERE, &name, tag(step), later).is_some()),
        [false, true, false, true]
    );
}
