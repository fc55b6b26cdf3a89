//! Work follows what has changed, and not what the store could hold. These tests count locks and steps.

use super::*;
use crate::shards::VISITED_AT_ONCE;
use futures::FutureExt as _;
use std::pin::pin;

pub(super) const GIB: u64 = 1 << 30;
const VNODES: u16 = 16;
const KEYS: usize = 20;
const HOUR: u64 = 3_600_000;

fn vnodes() -> impl Iterator<Item = Vnode> {
    (0..VNODES).map(Vnode)
}

fn later(millis: u64) -> UnixMillis {
    UnixMillis(NOW.0 + millis)
}

fn store_of_vnodes(max_bytes: u64) -> Store {
    let (policy, marker_life) = (EvictionPolicy::Lru, LIFE);
    let config = StoreConfig { max_bytes, policy, vnodes: VNODES, seed: 7, marker_life, marker_share: 0.1 };
    Store::with_bucket(config, BUCKET)
}

/// The locks of shards that `work` takes.
pub(super) fn locks(store: &Store, work: impl FnOnce()) -> usize {
    let before = store.shards.locks_taken.load(Ordering::Relaxed);
    work();
    store.shards.locks_taken.load(Ordering::Relaxed) - before
}

/// Runs `job`, and returns the locks of each of its steps.
fn steps(store: &Store, job: impl Future) -> Vec<usize> {
    let (mut job, mut steps, mut is_done) = (pin!(job), Vec::new(), false);
    while !is_done {
        steps.push(locks(store, || is_done = job.as_mut().now_or_never().is_some()));
    }
    steps
}

/// All that a node asks of its store without a request. Returns the locks of each step.
fn tick(store: &Store, now: UnixMillis) -> Vec<usize> {
    let mut all = steps(store, store.keep_up(|| now));
    all.extend(steps(store, store.take_hits()));
    all.extend(steps(store, store.count_in_steps()));
    all.push(locks(store, || {
        _ = (store.stats(), store.tier_stats(), store.keyspace_sizes(), store.shard_sizes());
        _ = (store.pressure(), store.guarded_pressure(), store.is_short_of_reserve(), store.has_trees());
        _ = (store.take_lost(), store.evicted_in_doubt(), store.newest_forgotten());
        store.share_keys(|_| Role::Home);
    }));
    all
}

/// An owner's part in a pass of anti-entropy. Returns its locks.
fn pass(store: &Store, through: Tag) -> usize {
    locks(store, || {
        for vnode in vnodes() {
            store.seal(vnode, through);
            _ = store.sum(vnode, through, NOW);
        }
        vnodes().for_each(|vnode| store.confirm(vnode, through));
        vnodes().for_each(|vnode| store.settle(vnode, through));
    })
}

fn write(store: &Store, entry: &Entry, now: UnixMillis) {
    for (number, vnode) in (0..KEYS).zip(vnodes().collect::<Vec<_>>().into_iter().cycle()) {
        let outcome = store.put(vnode, &key(&number.to_string()), entry.clone(), Cause::User, now);
        assert!(matches!(outcome, PutOutcome::Stored { .. }), "{outcome:?}");
    }
}

#[test]
fn a_pass_and_an_idle_second_cost_a_store_of_1_tib_no_more_than_its_keys_account_for() {
    for max_bytes in [GIB, 1024 * GIB] {
        let store = store_of_vnodes(max_bytes);
        let sum = |steps: Vec<usize>| steps.into_iter().sum::<usize>();
        let second =
            |first: u64| (0..10).flat_map(|n| tick(&store, later(first + 100 * n))).collect::<Vec<_>>();
        store.share_keys(|_| Role::Home);
        let start = second(0);
        assert!(start.iter().all(|locks| *locks <= VISITED_AT_ONCE), "the first visits come in steps");

        write(&store, &value(1, Some(later(HOUR)), "v"), later(1_000));
        assert!((1..=KEYS).contains(&pass(&store, tag(0))), "a pass waits once for each written shard");
        assert!(sum(second(1_000)) <= 5 * KEYS);
        assert_eq!(pass(&store, tag(6)), 0);
        let idle = second(7_000);
        assert_eq!((idle.len(), sum(idle)), (10 * 4, 0), "each job takes one step, and no lock");

        // Shards wake for an expiry, and for the settling that ends its tombstone.
        assert!(sum(second(HOUR)) <= KEYS);
        assert_eq!((store.stats().entries, store.stats().markers), (0, KEYS as u64));
        assert_eq!(sum(second(HOUR + 10_000)) + pass(&store, tag(HOUR / 1_000 + 6)), 0);
        assert!(sum(second(HOUR + 11_000)) <= KEYS);
        assert_eq!(store.stats().markers, 0);
        assert_eq!(pass(&store, tag(HOUR / 1_000 + 16)) + sum(second(HOUR + 20_000)), 0);
    }
}

#[test]
fn a_seal_and_a_confirmation_wait_for_a_write_that_is_under_way() {
    let store = store(AMPLE, 0.1);
    for raise in [Store::seal, Store::confirm] {
        for is_first_write in [true, false] {
            store.expire(NOW, usize::MAX);
            if !is_first_write {
                drop(store.lock_shard(7));
            }
            let (under_way, has_ended) = (store.lock_shard(7), AtomicBool::new(false));
            let taken = store.shards.locks_taken.load(Ordering::Relaxed);
            std::thread::scope(|scope| {
                let raising = scope.spawn(|| {
                    raise(&store, HERE, tag(1));
                    has_ended.load(Ordering::Relaxed)
                });
                while store.shards.locks_taken.load(Ordering::Relaxed) == taken && !raising.is_finished() {
                    std::thread::yield_now();
                }
                has_ended.store(true, Ordering::Relaxed);
                drop(under_way);
                assert!(raising.join().unwrap());
            });
            assert_eq!(store.shards.locks_taken.load(Ordering::Relaxed), taken + 1);
        }
    }
}

#[test]
fn a_clock_that_is_set_back_does_not_keep_settled_tombstones() {
    let store = store_of_vnodes(GIB);
    pass(&store, tag(0));
    write(&store, &Entry::tombstone(tag(1)), NOW);
    store.expire(later(HOUR), usize::MAX);
    pass(&store, tag(6));
    store.expire(later(HOUR), usize::MAX);
    assert_eq!(store.stats().markers, KEYS as u64, "the shards rest after their last pass");
    store.expire(later(10_000), usize::MAX);
    assert_eq!(store.stats().markers, 0);
}

#[test]
fn the_sizes_of_very_many_shards_are_told_by_groups() {
    for (max_bytes, groups) in [(GIB, 32), (32 * GIB, 256)] {
        let store = store_of_vnodes(max_bytes);
        write(&store, &small(1), NOW);
        let (sizes, stats) = (store.shard_sizes(), store.stats());
        let sums = sizes.iter().fold((0, 0), |sums, size| (sums.0 + size.0, sums.1 + size.1));
        assert_eq!((sizes.len(), sums), (groups, (stats.entries, stats.charged_bytes())));
    }
}
