//! The guarantees that owners rely on while they agree.

use super::*;
use shoal_proto::types::{Arrival, Change, RegionId};

fn outcome(store: &Store, name: &str, entry: Entry, cause: Cause) -> PutOutcome {
    put(store, name, entry, cause)
}

fn peek(store: &Store, name: &str) -> Found {
    store.look(HERE, &key(name), NOW)
}

fn rank(entry: &Entry) -> Version {
    Version { value_hash: 0, ..entry.version() }
}

/// Everything up to the end of the last bucket that is over then.
fn agree(store: &Store, seconds: u64) {
    store.seal(HERE, tag(seconds));
    store.confirm(HERE, tag(seconds));
    store.settle(HERE, tag(seconds));
}

/// Lets the store do what is due, long after.
fn sweep(store: &Store, at: UnixMillis) {
    while store.expire(at, 7) == 7 {}
    store.check();
}

#[test]
fn what_comes_after_the_seal_is_refused_unless_some_owner_held_it_before() {
    let store = store(AMPLE, 0.1);
    put(&store, "a", small(5), Cause::User);
    store.seal(HERE, tag(10));
    let sealed = PutOutcome::Sealed { through: tag(10) };
    assert_eq!(outcome(&store, "a", small(5), Cause::Hint), PutOutcome::Unchanged { was_live: true });
    let by = small(5).version();
    assert_eq!(outcome(&store, "a", small(4), Cause::Hint), PutOutcome::Superseded { by, was_live: true });
    assert_eq!(outcome(&store, "a", small(6), Cause::User), sealed, "known keys too");
    for cause in [Cause::User, Cause::Hint] {
        assert_eq!(outcome(&store, "b", small(10), cause), sealed);
    }
    assert_eq!(peek(&store, "b"), Found::Nothing);
    let stored = PutOutcome::Stored { was_live: false };
    assert_eq!(outcome(&store, "b", small(11), Cause::User), stored);
    assert_eq!(outcome(&store, "c", small(7), Cause::Round), stored);
    assert_eq!(
        outcome(&store, "d", small(7), Cause::Repair),
        stored,
        "another owner held it before the seal"
    );
    assert_eq!(store.stats().refused, Refused { sealed: 3, ..Refused::default() });
    assert_eq!(store.put(Vnode(1), &key("b"), small(5), Cause::User, NOW), stored, "other vnodes are open");
}

#[test]
fn nothing_installs_where_this_owner_has_confirmed_but_what_a_rebuild_pulls() {
    let store = store(AMPLE, 0.1);
    store.seal(HERE, tag(10));
    store.confirm(HERE, tag(10));
    for cause in [Cause::Round, Cause::Repair] {
        assert_eq!(outcome(&store, "a", small(7), cause), PutOutcome::Unchanged { was_live: false });
    }
    store.put_eviction_record(HERE, store.hash(&key("a")), small(7).version(), NOW);
    assert_eq!(peek(&store, "a"), Found::Nothing);
    assert_eq!(outcome(&store, "a", small(7), Cause::Hint), PutOutcome::Sealed { through: tag(10) });
    assert_eq!(outcome(&store, "a", small(7), Cause::Rebuild), PutOutcome::Stored { was_live: false });
}

#[test]
fn a_change_of_expiry_counts_at_its_own_change_tag_however_old_the_value_is() {
    let store = store(AMPLE, 0.1);
    put(&store, "a", small(5), Cause::User);
    store.seal(HERE, tag(10));
    let touched = |at| Entry::live(tag(5), 1, None, Value::new("v").unwrap()).touched_at(tag(at));
    assert_eq!(outcome(&store, "a", touched(9), Cause::User), PutOutcome::Sealed { through: tag(10) });
    assert_eq!(outcome(&store, "a", touched(12), Cause::User), PutOutcome::Stored { was_live: true });
    assert_eq!(peek(&store, "a"), Found::Held(touched(12)));
    let (listed, _) = store.list(HERE, Some(tag(10)), tag(15), None, 9, NOW);
    assert_eq!(listed.len(), 1, "it is what is new");
}

#[test]
fn what_is_evicted_before_it_settles_leaves_an_eviction_record_that_keeps_older_versions_out() {
    let store = store(100_000, 0.2);
    store.seal(HERE, tag(1));
    let large = |seconds| value(seconds, None, vec![0; 1_000]);
    put(&store, "a", large(5), Cause::User);
    for n in 0..120 {
        put(&store, &n.to_string(), large(5), Cause::User);
    }
    assert_eq!(peek(&store, "a"), Found::Ghost(rank(&large(5))));
    assert_eq!(store.get(HERE, &key("a"), NOW), None);
    let stats = store.stats();
    assert_eq!((stats.ghosts, stats.ghosts_dropped, stats.markers), (stats.evictions, 0, 0));
    assert_eq!(stats.ghost_bytes, CHARGE * stats.ghosts, "{stats:?}");

    let by = rank(&large(5));
    assert_eq!(outcome(&store, "a", small(4), Cause::Repair), PutOutcome::Superseded { by, was_live: false });
    assert_eq!(outcome(&store, "a", large(5), Cause::Repair), PutOutcome::Unchanged { was_live: false });
    assert_eq!(outcome(&store, "a", small(6), Cause::User), PutOutcome::Stored { was_live: false });
    assert_eq!(peek(&store, "a"), Found::Held(small(6)));
}

#[test]
fn the_eviction_records_of_an_absence_outlast_later_ones_within_their_room() {
    for (missed, do_all_fit) in [(50, true), (500, false)] {
        let store = store(100_000, 0.05);
        store.seal(HERE, tag(1));
        let write = |seconds, count| {
            for n in 0..count {
                let (key, entry) = (key(&format!("{seconds}:{n}")), value(seconds, None, vec![0; 1_000]));
                store.put_copy(HERE, &key, &entry, Cause::User, Holders::Several, NOW);
            }
        };
        let known = |seconds, count| {
            (0..count).filter(|n| peek(&store, &format!("{seconds}:{n}")) != Found::Nothing).count()
        };
        store.note_absence(tag(4).millis()..=tag(6).millis());
        store.note_absence(tag(8).millis()..=tag(9).millis());
        write(5, missed);
        write(7, 50);
        write(10, 1_000);
        store.check();
        assert_eq!((known(5, missed) == missed, known(7, 50)), (do_all_fit, 0));
        assert!(store.pressure() <= 1.0 && store.guarded_pressure() == 0.0, "they displace no value");

        store.set_open_absence(true);
        let room = (store.stats().entries + store.stats().ghosts) as usize;
        write(11, room);
        assert_eq!(known(11, room), room, "the next absence has all of the room");
    }
}

#[test]
fn what_is_settled_or_was_never_to_be_agreed_on_is_evicted_without_a_trace() {
    let (unsealed, settled) = (store_of(3, 0), store_of(3, 0));
    for store in [&unsealed, &settled] {
        for name in ["a", "b", "c"] {
            put(store, name, small(5), Cause::User);
        }
    }
    agree(&settled, 20);
    for store in [&unsealed, &settled] {
        put(store, "d", small(25), Cause::User);
        assert_eq!((peek(store, "a"), store.stats().evictions, store.stats().ghosts), (Found::Nothing, 1, 0));
    }
}

#[test]
fn eviction_records_and_tombstones_go_once_they_are_settled_and_expired_ones_once_their_expiry_is_past_too() {
    let store = store(100_000, 0.2);
    store.seal(HERE, tag(1));
    let expires_at = UnixMillis(NOW.0 + 30_000);
    put(&store, "x", Entry::marker(tag(5), 0, Some(expires_at)), Cause::User);
    put(&store, "y", Entry::tombstone(tag(5)), Cause::User);
    for n in 0..120 {
        put(&store, &n.to_string(), value(5, None, vec![0; 1_000]), Cause::User);
    }
    let held = |store: &Store| (store.stats().ghosts, store.stats().markers);
    assert!(held(&store).0 > 0 && store.stats().ghosts_dropped == 0);
    agree(&store, 4);
    sweep(&store, NOW);
    assert_eq!(held(&store).1, 2, "nothing of theirs is settled");
    agree(&store, 15);
    assert_eq!(store.watermarks(HERE).settled, Some(BUCKET_OF.end(BUCKET_OF.of(tag(15)) - 1)));
    sweep(&store, UnixMillis(NOW.0 + BUCKET.as_millis() as u64));
    assert_eq!(held(&store), (0, 1));
    assert_eq!(peek(&store, "y"), Found::Nothing);
    agree(&store, 40);
    sweep(&store, UnixMillis(NOW.0 + 2 * BUCKET.as_millis() as u64));
    assert_eq!(held(&store), (0, 0));
    let stats = store.stats();
    assert_eq!((stats.markers_dropped, stats.ghosts_dropped), (0, 0));
}

#[test]
fn a_pass_over_tombstones_that_are_not_settled_leaves_them_in_their_order() {
    let store = store(1 << 20, 3.5 * CHARGE as f64 / f64::from(1 << 20));
    store.seal(HERE, tag(1));
    for name in ["a", "b", "c"] {
        store.put_copy(HERE, &key(name), &Entry::tombstone(tag(5)), Cause::User, Holders::One, NOW);
    }
    store.seal(Vnode(1), tag(20));
    store.confirm(Vnode(1), tag(20));
    store.settle(Vnode(1), tag(20));
    sweep(&store, NOW);
    put(&store, "d", Entry::tombstone(tag(5)), Cause::User);
    assert_eq!(held(&store), "bcd", "the oldest goes first");
    assert!(store.pressure() > 0.8 && store.pressure() <= 1.0);
}

#[test]
fn unsettled_deletions_displace_values_and_are_then_refused_until_they_are_settled() {
    let store = store(1 << 20, 0.05);
    store.seal(HERE, tag(1));
    for n in 0..900 {
        put(&store, &format!("v{n}"), value(2, None, vec![0; 1_000]), Cause::User);
    }
    let delete =
        |n: u64, seconds, cause| put(&store, &format!("{n:100}"), Entry::tombstone(tag(seconds)), cause);
    // A check walks the whole store, so one for each of some thousand tombstones would take minutes.
    let is_refused = |n: &u64| {
        if n.is_multiple_of(64) {
            store.check();
        }
        let outcome = store.put(HERE, &key(&format!("{n:100}")), Entry::tombstone(tag(5)), Cause::User, NOW);
        matches!(outcome, PutOutcome::Full { .. })
    };
    let taken = (0..100_000).find(is_refused).unwrap();
    store.check();
    let stats = store.stats();
    assert_eq!((stats.markers, stats.markers_dropped, stats.ghosts_dropped), (taken, 0, 0));
    assert!(stats.evictions_for.markers > 500 && stats.charged_bytes() <= stats.max_bytes, "{stats:?}");
    assert!(store.is_crowded() && !store.admits_guarded(HERE, &key("new"), true));
    let stored = PutOutcome::Stored { was_live: false };
    assert_eq!([delete(0, 6, Cause::User), delete(taken, 5, Cause::Round)], [stored; 2]);
    agree(&store, 25);
    sweep(&store, NOW);
    assert_eq!((delete(taken + 1, 30, Cause::User), store.is_crowded()), (stored, false));
}

#[test]
fn the_deletions_of_a_larger_region_all_hold_within_the_limit() {
    let store = store(1 << 20, 0.05).with_regions(&[RegionId::of("other")]);
    store.seal(HERE, tag(1));
    let import = |name: &str, entry| store.import(HERE, &Change::Entry(key(name), entry), Arrival::Copy, NOW);
    let names = Vec::from_iter((0..1_000).map(|n| format!("{n:3000}")));
    // The second deletion meets what the first has left.
    for seconds in [5, 6] {
        names.iter().for_each(|name| import(name, Entry::tombstone(tag(seconds))).unwrap());
        store.check();
        assert!(store.stats().charged_bytes() <= 1 << 20, "{:?}", store.stats());
    }
    for name in &names {
        import(name, small(4)).unwrap();
        let repaired = store.put(HERE, &key(name), small(4), Cause::Round, NOW);
        assert!(matches!(repaired, PutOutcome::Superseded { .. }));
    }
    import("edited", small(7).touched_at(tag(8))).unwrap();
    assert_eq!((store.stats().entries, store.stats().ghosts_dropped), (1, 0));
}

#[test]
fn a_write_at_one_is_guarded_only_in_the_place_of_a_guarded_one() {
    let store = store(1 << 20, 0.0);
    store.seal(HERE, tag(1));
    let expiring = Entry::live(tag(6), 0, Some(UnixMillis(NOW.0 + 1)), Value::new("v").unwrap());
    put(&store, "a", small(5), Cause::User);
    for name in ["a", "b", "c"] {
        store.put_copy(HERE, &key(name), &expiring, Cause::User, Holders::Several, NOW);
    }
    put(&store, "b", Entry::tombstone(tag(5)), Cause::User);
    sweep(&store, UnixMillis(NOW.0 + 1_000));
    assert_eq!(["a", "b", "c"].map(|name| peek(&store, name) == Found::Nothing), [false, false, true]);
}

#[test]
fn owners_of_which_one_has_evicted_what_the_other_holds_agree() {
    let (large, small_one) = (store(1 << 20, 0.2), store(100_000, 0.2));
    for store in [&large, &small_one] {
        store.share_seed(99);
        store.seal(HERE, tag(1));
        for n in 0..120 {
            put(store, &n.to_string(), value(2 + n / 8, None, vec![n as u8; 1_000]), Cause::User);
        }
    }
    let stats = [large.stats(), small_one.stats()];
    assert!(stats[0].ghosts == 0 && stats[1].ghosts > 20 && stats[1].ghosts_dropped == 0, "{stats:?}");
    assert_eq!(large.digests(HERE), small_one.digests(HERE));
    let list = |store: &Store| {
        let (listed, _) = store.list(HERE, None, tag(100), None, 200, NOW);
        listed.iter().map(|listed| (listed.hash, listed.version.tag)).collect::<Vec<_>>()
    };
    assert_eq!(list(&large), list(&small_one));
    // What one of them misses shows, in its bucket alone.
    put(&large, "late", small(15), Cause::User);
    let differ = large.digests(HERE).into_iter().zip(small_one.digests(HERE)).filter(|(a, b)| a != b);
    let differ: Vec<_> = differ.map(|(digest, _)| digest.through).collect();
    assert_eq!(differ, [BUCKET_OF.end(BUCKET_OF.of(tag(15)))]);
    let hashes: Vec<_> = list(&large).into_iter().map(|(hash, _)| hash).collect();
    let missed: Vec<_> =
        hashes.into_iter().filter(|hash| !list(&small_one).iter().any(|(h, _)| h == hash)).collect();
    assert_eq!(large.fetch(HERE, &missed, 1_000, NOW), (vec![(key("late"), small(15))], 1));
}

#[test]
fn an_eviction_record_of_another_owner_removes_what_is_older_and_stands_where_nothing_is_held() {
    let store = store(AMPLE, 0.1);
    store.seal(HERE, tag(1));
    put(&store, "older", small(5), Cause::User);
    put(&store, "same", small(6), Cause::User);
    put(&store, "newer", small(7), Cause::User);
    let eviction_record = rank(&small(6));
    for name in ["older", "same", "newer", "absent"] {
        store.put_eviction_record(HERE, store.hash(&key(name)), eviction_record, NOW);
    }
    store.check();
    assert_eq!(peek(&store, "older"), Found::Ghost(eviction_record));
    assert_eq!(peek(&store, "same"), Found::Held(small(6)));
    assert_eq!(peek(&store, "newer"), Found::Held(small(7)));
    assert_eq!(peek(&store, "absent"), Found::Ghost(eviction_record));
    assert!(store.forget(HERE, &key("same"), tag(9)) && !store.forget(HERE, &key("absent"), tag(9)));
    assert_eq!(peek(&store, "absent"), Found::Nothing);
}

/// An owner that never had a value takes a change of its expiry for one of a value that it has evicted.
#[test]
fn an_eviction_record_of_a_change_of_expiry_takes_no_value_away_whatever_comes_first() {
    let changed = small(5).touched_at(tag(8));
    let changed = model::touched(&changed, Version { touch: 1, ..rank(&changed) });
    for entry in [small(5), changed.clone()] {
        let [before, after] = [store(AMPLE, 0.1), store(AMPLE, 0.1)];
        for store in [&before, &after] {
            store.seal(HERE, tag(1));
        }
        before.put_eviction_record(HERE, before.hash(&key("k")), rank(&changed), NOW);
        put(&before, "k", entry.clone(), Cause::Round);
        assert_eq!(peek(&before, "k"), Found::Ghost(rank(&changed)), "what was evicted is not brought back");
        put(&before, "k", entry.clone(), Cause::Rebuild);
        put(&after, "k", entry, Cause::Rebuild);
        after.put_eviction_record(HERE, after.hash(&key("k")), rank(&changed), NOW);
        for store in [before, after] {
            store.check();
            assert_eq!(peek(&store, "k"), Found::Held(changed.clone()));
        }
    }
}

/// It had moved out of the time that was agreed on before anybody else had met it.
#[test]
fn a_value_that_comes_late_because_its_expiry_was_changed_takes_the_place_of_an_older_one() {
    let store = store(AMPLE, 0.1);
    for (name, entry) in [("older", small(3)), ("deleted", Entry::tombstone(tag(3))), ("evicted", small(5))] {
        put(&store, name, entry, Cause::User);
    }
    store.seal(HERE, tag(10));
    store.put_eviction_record(
        HERE,
        store.hash(&key("evicted")),
        Version { touch: 1, ..rank(&small(5)) },
        NOW,
    );
    store.confirm(HERE, tag(10));
    let changed = small(7).touched_at(tag(12));
    for name in ["older", "deleted"] {
        put(&store, name, changed.clone(), Cause::Round);
        assert_eq!(peek(&store, name), Found::Held(changed.clone()), "{name}");
    }
    // Where nothing is left, the store cannot know the value.
    put(&store, "absent", changed.clone(), Cause::Round);
    assert_eq!(peek(&store, "absent"), Found::Ghost(rank(&changed)));
    put(&store, "absent", changed.clone().touched_at(tag(13)), Cause::Round);
    assert!(matches!(peek(&store, "absent"), Found::Ghost(_)), "what was evicted stays so");
    store.check();
}

#[test]
fn buckets_that_are_over_end_before_now() {
    let store = store(AMPLE, 0.1);
    let end = store.last_closed(NOW).unwrap();
    assert!(end.millis() < NOW && NOW.0 - end.millis().0 <= BUCKET.as_millis() as u64);
    assert_eq!(store.oldest_unsettled(HERE), None);
    put(&store, "a", small(5), Cause::User);
    let oldest = store.oldest_unsettled(HERE).unwrap();
    assert!(oldest >= tag(5) && oldest < tag(5 + BUCKET.as_secs() + 1));
}

#[test]
fn a_change_tag_far_ahead_hides_nothing_of_what_is_compared() {
    let [one, other] = [store(AMPLE, 0.1), store(AMPLE, 0.1)];
    for store in [&one, &other] {
        store.share_seed(99);
        put(store, "a", small(5), Cause::User);
        put(store, "ahead", small(100_000), Cause::User);
    }
    put(&one, "b", small(6), Cause::User);
    let sums = || [&one, &other].map(|store| store.sum(HERE, tag(10), NOW));
    assert_eq!(sums().map(|sum| sum.count), [2, 1]);
    put(&other, "b", small(6), Cause::Round);
    let [sum, same] = sums();
    assert_eq!((sum, sum.count), (same, 2));
}

#[test]
fn changes_are_the_newer_versions_and_the_values_that_have_expired_since() {
    let (source, copy) = (store(AMPLE, 0.1), store(AMPLE, 0.1));
    let expired = |at: u64| Entry::marker(tag(1), 0, Some(tag(at).millis()));
    for (name, entry) in [("old", small(5)), ("new", small(15)), ("gone", expired(5)), ("going", expired(15))]
    {
        put(&source, name, entry, Cause::User);
    }
    let changes = |above| source.changes(HERE, Some(tag(above)), None, 10, NOW).0;
    let mut hashes = ["new", "going"].map(|name| source.hash(&key(name)));
    hashes.sort_unstable();
    assert_eq!(Vec::from_iter(changes(10).iter().map(|it| it.hash)), hashes);
    assert_eq!(changes(20), []);

    let lacking = || changes(10).iter().filter(|it| copy.lacks(HERE, it, false, NOW)).count();
    put(&copy, "new", small(14), Cause::User);
    assert_eq!(lacking(), 2);
    put(&copy, "new", small(15), Cause::User);
    put(&copy, "going", expired(15), Cause::User);
    assert_eq!(lacking(), 0);
}

#[test]
fn a_list_of_changes_ends_its_page_after_a_bounded_walk_and_misses_nothing() {
    let store = store(256 << 20, 0.1);
    for number in 0..20_000 {
        let entry = small(if number % 200 == 0 { 15 } else { 5 });
        store.put(HERE, &key(&number.to_string()), entry, Cause::User, NOW);
    }
    let (first, next) = store.changes(HERE, Some(tag(10)), None, 1_000, NOW);
    let (second, end) = store.changes(HERE, Some(tag(10)), Some(next.unwrap()), 1_000, NOW);
    assert_eq!((first.len() + second.len(), end), (100, None));
}

#[test]
fn a_store_is_whole_until_it_does_without_a_value() {
    let store = store(AMPLE, 0.1);
    store.adopt(HERE, Watermarks { settled: Some(tag(20)), ..Watermarks::default() });
    assert!(store.is_whole());
    store.put_eviction_record(HERE, 7, small(5).rank(), NOW);
    assert!(!store.is_whole());
}

#[test]
fn the_eviction_record_of_a_tombstone_that_the_owners_have_dropped_leaves_a_store_whole() {
    let store = store(AMPLE, 0.1);
    agree(&store, 20);
    let expired = value(5, Some(NOW), "v").rank();
    for version in [Entry::tombstone(tag(5)).rank(), expired, expired.expired()] {
        store.put_eviction_record(HERE, 7, version, NOW);
        assert!(store.is_whole(), "{version:?}");
    }
    // A rebuild from this owner has to copy a record that it keeps.
    store.put_eviction_record(HERE, 7, Entry::tombstone(tag(30)).rank(), NOW);
    assert!(!store.is_whole());
}

/// A store with room for so many `values` and no eviction record, which has got the keys with these numbers, each at that second.
fn having_seen(values: u64, writes: impl IntoIterator<Item = (u64, u64)>) -> Store {
    let store = store_of(values, 0);
    store.seal(HERE, Tag::FIRST);
    for (name, at) in writes {
        store.put_copy(HERE, &key(&name.to_string()), &small(at), Cause::User, Holders::Several, NOW);
    }
    store
}

#[test]
fn owners_that_have_forgotten_different_keys_have_seen_the_same_unless_one_has_missed_a_write() {
    let writes = || (1..=18).map(|at| (at % 7, at));
    let [small, large] = [2, 8].map(|values| having_seen(values, writes()));
    assert_ne!(small.sum(HERE, tag(20), NOW), large.sum(HERE, tag(20), NOW));
    let seen = large.sum_seen(HERE, tag(20));
    assert!(seen.is_some() && small.sum_seen(HERE, tag(20)) == seen);
    for missed in 1..=18 {
        let lagging = having_seen(2, writes().filter(|(_, at)| *at != missed));
        assert_ne!(lagging.sum_seen(HERE, tag(20)), seen, "without the write of second {missed}");
    }
}

#[test]
fn an_old_value_behind_a_forgotten_one_leaves_no_sum_to_compare_until_that_is_settled() {
    let store = having_seen(2, (2..=8).map(|at| (at, at)).chain([(2, 1)]));
    assert_eq!(store.sum_seen(HERE, tag(20)), None);
    agree(&store, 12);
    assert!(store.sum_seen(HERE, tag(20)).is_some());
}
