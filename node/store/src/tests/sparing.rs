//! Stores whose policy spares keys: what they evict, and what they take when they are full.

use super::*;
use shoal_proto::types::{Collection, Element, ValueType};
use std::ops::Range;

const MAX_BYTES: u64 = 1024 * 1024;
const NO_EVICTION: MemoryPolicy = MemoryPolicy::AllKeys(EvictionPolicy::NoEviction);
const LATER: Option<UnixMillis> = Some(UnixMillis(NOW.0 + 3_600_000));

fn volatile() -> impl Iterator<Item = MemoryPolicy> {
    MemoryPolicy::all().filter(|policy| policy.name().starts_with("volatile-"))
}

fn empty(policy: MemoryPolicy) -> Store {
    store_with(policy, MAX_BYTES, 0.05)
}

fn is_stored(store: &Store, name: &str, entry: Entry, cause: Cause) -> bool {
    matches!(store.put(HERE, &key(name), entry, cause, NOW), PutOutcome::Stored { .. })
}

/// Writes `entry` under `prefix` and each number until the store refuses it. Returns how many it took.
fn write(store: &Store, prefix: &str, numbers: Range<usize>, entry: &Entry) -> usize {
    let taken = numbers.take_while(|n| is_stored(store, &format!("{prefix}{n}"), entry.clone(), Cause::User));
    let taken = taken.count();
    store.check();
    taken
}

fn count(store: &Store, prefix: &str, numbers: Range<usize>) -> usize {
    numbers.filter(|n| store.peek(HERE, &key(&format!("{prefix}{n}")), NOW).is_some()).count()
}

fn page(step: u64, expires_at: Option<UnixMillis>) -> Entry {
    value(step, expires_at, vec![7; 1000])
}

fn hash_of_expiring_fields(key_expiry: Option<UnixMillis>) -> Entry {
    let hash = Collection::of(ValueType::Hash, vec![Element::scored(b"field", (NOW.0 + 9_000) as f64)]);
    Entry::edit(tag(1), tag(1), Some((hash.try_into().unwrap(), key_expiry)))
}

#[test]
fn volatile_policies_evict_only_keys_with_an_expiry_and_then_refuse() {
    assert_eq!(volatile().count(), 6);
    for policy in volatile() {
        let store = empty(policy);
        write(&store, "job", 0..20, &page(1, None));
        write(&store, "persisted", 0..20, &page(1, LATER));
        write(&store, "persisted", 0..20, &page(2, None));
        write(&store, "expiring", 0..20, &page(1, None));
        write(&store, "expiring", 0..20, &page(2, LATER));
        write(&store, "fields", 0..20, &hash_of_expiring_fields(None));
        write(&store, "hash", 0..20, &hash_of_expiring_fields(LATER));
        assert_eq!(write(&store, "page", 0..3000, &page(1, LATER)), 3000, "{policy:?}");
        assert!(count(&store, "page", 0..3000) > 700, "{policy:?}");

        let taken = write(&store, "more", 0..3000, &page(1, None));
        assert!((700..1000).contains(&taken), "{policy:?} took {taken}");
        assert_eq!(count(&store, "more", 0..3000), taken, "{policy:?}");
        assert_eq!(["job", "persisted", "fields"].map(|it| count(&store, it, 0..20)), [20; 3], "{policy:?}");
        // Small ones may fit where no large one does.
        let stats = store.stats();
        assert!(stats.expiring <= 20 + 20 + 16, "{policy:?} keeps {}", stats.expiring);
        assert!(stats.charged_bytes() <= MAX_BYTES, "{policy:?}");
        assert_eq!(
            stats.evictions,
            policy.lists().iter().map(|(list, _)| stats.evictions_by_list[*list]).sum::<u64>()
        );
        assert!(!is_stored(&store, "large", value(1, LATER, vec![7; 50_000]), Cause::User), "{policy:?}");
    }
}

#[test]
fn volatile_policies_keep_the_keys_in_use() {
    for policy in volatile().filter(|policy| matches!(policy, MemoryPolicy::Volatile(_))) {
        let store = empty(policy);
        write(&store, "job", 0..600, &page(1, None));
        write(&store, "hot", 0..20, &page(1, LATER));
        for n in 0..1500 {
            assert!(is_stored(&store, &format!("cold{n}"), page(1, LATER), Cause::User));
            let _ = store.read(HERE, &key(&format!("hot{}", n % 20)), NOW);
            let _ = store.read(HERE, &key(&format!("job{}", n % 600)), NOW);
        }
        store.check();
        assert_eq!((count(&store, "hot", 0..20), count(&store, "job", 0..600)), (20, 600), "{policy:?}");
    }
}

#[test]
fn volatile_ttl_evicts_what_expires_first() {
    let store = empty(MemoryPolicy::VolatileTtl);
    store.expire(NOW, usize::MAX);
    write(&store, "fields", 0..100, &hash_of_expiring_fields(None));
    write(&store, "long", 0..300, &page(1, LATER));
    write(&store, "short", 0..2000, &page(1, Some(UnixMillis(NOW.0 + 600_000))));
    assert!(store.stats().evictions > 1000);
    assert_eq!((count(&store, "long", 0..300), count(&store, "fields", 0..100)), (300, 100));
}

#[test]
fn random_policies_evict_old_and_new_keys_but_not_the_newest() {
    for policy in [MemoryPolicy::AllKeysRandom, MemoryPolicy::VolatileRandom] {
        let store = empty(policy);
        for n in 0..2000 {
            assert!(is_stored(&store, &format!("page{n}"), page(1, LATER), Cause::User));
            assert_eq!(count(&store, "page", n..n + 1), 1);
        }
        let (old, new) = (count(&store, "page", 0..500), count(&store, "page", 1500..2000));
        assert!((50..250).contains(&old) && (300..480).contains(&new), "{policy:?}: {old} and {new}");
    }
}

#[test]
fn a_full_store_takes_shorter_values_and_changes_of_expiry_of_every_size() {
    let sizes = [0, 1, 100, 489, 2000, 4070, 20_000, 100_000];
    let store = empty(NO_EVICTION);
    for size in sizes {
        write(&store, &format!("{size}:"), 0..2, &value(1, None, vec![7; size]));
    }
    let taken = write(&store, "fill", 0..usize::MAX, &value(1, None, [7; 100].to_vec()));
    for size in sizes {
        let touched = Entry::live(tag(1), 1, LATER, Value::new(vec![7; size]).unwrap()).touched_at(tag(2));
        assert!(is_stored(&store, &format!("{size}:0"), touched, Cause::Hint), "{size}");
        assert!(
            is_stored(&store, &format!("{size}:1"), value(2, None, vec![7; size / 2]), Cause::User),
            "{size}"
        );
    }
    assert_eq!(write(&store, "fill", 0..taken, &value(2, LATER, [7; 100].to_vec())), taken);
    assert!(!is_stored(&store, "new", small(3), Cause::User));
    assert!(!is_stored(&store, "100:1", page(3, None), Cause::User));
    assert_eq!(store.stats().evictions, 0);
}

#[test]
fn rounds_and_rebuilds_may_use_a_bounded_reserve() {
    for policy in [NO_EVICTION, MemoryPolicy::Volatile(EvictionPolicy::WTinyLfu)] {
        let store = empty(policy);
        let used = || store.stats().charged_bytes() * 100 / MAX_BYTES;
        write(&store, "fill", 0..usize::MAX, &page(1, None));
        assert!(!store.admits_growth(&key("k"), 2000, false));
        let mut rebuilt =
            (0..).map(|n| is_stored(&store, &format!("more{n}"), page(1, None), Cause::Rebuild));
        while store.admits_growth(&key("k"), 2000, true) {
            assert_eq!(rebuilt.next(), Some(true));
        }
        assert_eq!(used(), 112);
        let edit = |name, size| {
            (key(name), Entry::edit(tag(2), tag(2), Some((Value::new(vec![7; size]).unwrap(), None))))
        };
        let moved = [edit("fill0", 500), edit("new", 500)];
        assert!(store.takes_edits(HERE, moved.iter()));
        assert_eq!(rebuilt.take(1000).last(), Some(false));
        assert_eq!(used(), 125);
        assert!(!store.takes_edits(HERE, moved.iter()) && store.takes_edits(HERE, moved[..1].iter()));
    }
}

#[test]
fn what_a_full_store_holds_after_changes_of_expiry_fits_its_next_start() {
    let (before, after) = (empty(NO_EVICTION), empty(NO_EVICTION));
    let taken = write(&before, "", 0..usize::MAX, &small(1));
    let touched = Entry::live(tag(1), 1, LATER, Value::new("v").unwrap()).touched_at(tag(2));
    assert_eq!(write(&before, "", 0..taken, &touched), taken);
    assert!(before.stats().charged_bytes() > MAX_BYTES * 5 / 4);
    assert!((0..taken).all(|n| is_stored(&after, &n.to_string(), touched.clone(), Cause::Rebuild)));
}
