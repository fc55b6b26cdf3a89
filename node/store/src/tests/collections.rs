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
