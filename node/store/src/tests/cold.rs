//! Compression and flash, on a device in memory that fails on demand.

use super::*;
use futures::{FutureExt as _, future::BoxFuture};
use std::{collections::BTreeMap, future::pending, io};

const MIB: u64 = 1 << 20;

#[derive(Debug, Default)]
struct Device(Mutex<(Vec<u8>, Option<Failure>)>);

#[derive(Debug, Clone, Copy, PartialEq)]
enum Failure {
    Errors,
    LosesWrites,
    Hangs,
    Slow,
}

impl Device {
    fn fail(&self, failure: Option<Failure>) {
        self.0.lock().1 = failure;
    }

    fn call<'a, T: Send>(
        &'a self,
        call: impl FnOnce() -> io::Result<T> + Send + 'a,
    ) -> BoxFuture<'a, io::Result<T>> {
        let failure = self.0.lock().1;
        async move {
            match failure {
                Some(Failure::Errors) => Err(io::Error::other("broken")),
                Some(Failure::Hangs) => pending().await,
                Some(Failure::Slow) => {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    call()
                }
                _ => call(),
            }
        }
        .boxed()
    }
}

impl FlashDevice for Device {
    fn read(&self, offset: u64, len: usize) -> BoxFuture<'_, io::Result<Vec<u8>>> {
        self.call(move || self.read_blocking(offset, len))
    }

    fn read_blocking(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        Ok(self.0.lock().0[offset as usize..][..len].to_vec())
    }

    fn write(&self, offset: u64, parts: Vec<Bytes>) -> BoxFuture<'_, io::Result<()>> {
        self.call(move || {
            let ((stored, failure), bytes) = (&mut *self.0.lock(), parts.concat());
            if *failure != Some(Failure::LosesWrites) {
                stored[offset as usize..][..bytes.len()].copy_from_slice(&bytes);
            }
            Ok(())
        })
    }

    fn is_blank(&self) -> bool {
        false
    }
}

fn device(size: u64) -> Arc<Device> {
    Arc::new(Device(Mutex::new((vec![0; size as usize], None))))
}

/// A store whose writer runs.
fn on_flash(policy: MemoryPolicy, max_bytes: u64, device: &Arc<Device>) -> Arc<Store> {
    let size = device.0.lock().0.len() as u64;
    let config = FlashConfig { device: device.clone(), size, write_rate: Some(1 << 40) };
    let store = Arc::new(store_with(policy, max_bytes, 0.05).with_flash(Some(config)));
    let writer = store.clone();
    tokio::spawn(async move { writer.write_flash().await });
    store
}

fn lru_on_flash(device: &Arc<Device>) -> Arc<Store> {
    on_flash(MemoryPolicy::AllKeys(EvictionPolicy::Lru), MIB, device)
}

fn all_by(codec: Codec) -> Compression {
    Compression { default: codec, namespaces: Vec::new() }
}

/// Text that shrinks well, and differs with `seed`.
fn text(seed: u64, len: usize) -> Vec<u8> {
    format!("{{\"id\":{seed},\"name\":\"customer\",\"paid\":true}},").bytes().cycle().take(len).collect()
}

/// Bytes that do not shrink.
fn noise(seed: u64, len: usize) -> Vec<u8> {
    let words = (0..len.div_ceil(8) as u64).map(|n| xxh3_64_with_seed(&n.to_le_bytes(), seed).to_le_bytes());
    let mut bytes = words.collect::<Vec<_>>().into_flattened();
    bytes.truncate(len);
    bytes
}

fn name(number: u64) -> Key {
    key(&format!("k{number}"))
}

async fn write(store: &Store, key: &Key, entry: Entry) {
    store.put(HERE, key, entry, Cause::User, NOW);
    store.await_flash().await;
}

async fn fill(store: &Store, numbers: std::ops::Range<u64>) {
    for number in numbers {
        write(store, &name(number), value(1, None, noise(number, 4096))).await;
    }
}

/// Reads as a replica does.
async fn read(store: &Store, key: &Key, now: UnixMillis) -> Option<Entry> {
    let mut loads = Loads::default();
    loop {
        match store.try_read(HERE, key, now) {
            Ok(found) => return found.into_entry(),
            Err(stub) => match store.read_loaded(&stub, &mut loads, now) {
                Some(value) => return Entry::from_parts(stub.version(), Some(value)),
                None => store.load(&mut loads).await,
            },
        }
    }
}

async fn readable(store: &Store, numbers: std::ops::Range<u64>) -> u64 {
    let mut count = 0;
    for number in numbers {
        let entry = read(store, &name(number), NOW).await;
        assert!(entry.iter().all(|entry| *entry == value(1, None, noise(number, 4096))), "k{number}");
        count += u64::from(entry.is_some());
    }
    count
}

fn is_on_flash(store: &Store, key: &Key) -> bool {
    store.try_look(HERE, key, NOW).is_err()
}

fn drain(store: &Store, now: UnixMillis) {
    while store.expire(now, 128) == 128 {}
    store.check();
}

/// Every policy, codec and size, with expiries, deletions and a log that is reused. The device fails in the last runs.
#[tokio::test]
async fn a_read_finds_the_last_write_or_nothing() {
    let policies = MemoryPolicy::all().filter(|it| *it != MemoryPolicy::AllKeys(EvictionPolicy::NoEviction));
    let mut total = [0; 3];
    for (seed, policy) in (0..).zip(policies) {
        let (device, mut rng) = (device(3 * MIB), StdRng::seed_from_u64(seed));
        let (store, mut model, mut now) = (on_flash(policy, 3 * MIB / 2, &device), BTreeMap::new(), NOW);
        store.seal(HERE, Tag::FIRST);
        for step in 1..500 {
            let number = rng.random_range(0..120);
            let key = key(&format!("{number}{}", "k".repeat(if number % 10 == 0 { 5_000 } else { 1 })));
            let len = [100, 511, 1_024, 4_096, 16_384, 40_000][rng.random_range(0..6)];
            let half = [noise(step, len / 2), text(step, len / 2)].concat();
            let bytes =
                [text(step, len), noise(step, len), half].into_iter().nth(rng.random_range(0..3)).unwrap();
            let expiry = rng.random_ratio(9, 10).then(|| UnixMillis(now.0 + rng.random_range(1..400_000)));
            match rng.random_range(0..100) {
                0..55 => {
                    let entry =
                        if step % 9 == 0 { Entry::tombstone(tag(step)) } else { value(step, expiry, bytes) };
                    if let PutOutcome::Stored { .. } = store.put(HERE, &key, entry.clone(), Cause::User, now)
                    {
                        model.insert(key, entry);
                    }
                    tokio::task::yield_now().await;
                }
                55..92 => {
                    for _ in 0..rng.random_range(1..4) {
                        let found = read(&store, &key, now).await;
                        let expected = model.get(&key).map(|entry| entry.clone().as_of(now));
                        assert!(found.is_none() || found == expected, "{policy:?}, step {step}");
                    }
                }
                92..94 => store.set_compression(all_by(Codec::ALL[rng.random_range(0..3)])),
                94 if seed > 6 => device.fail(rng.random_ratio(1, 2).then_some(Failure::LosesWrites)),
                _ => {
                    now = UnixMillis(now.0 + rng.random_range(0..15_000));
                    drain(&store, now);
                }
            }
            if step % 10 == 0 {
                store.check();
            }
        }
        for listed in
            store.list(HERE, None, tag(1_000), None, usize::MAX, now).0.iter().filter(|it| !it.ghost)
        {
            let (_, entry) = model.iter().find(|(key, _)| store.hash(key) == listed.hash).unwrap();
            assert_eq!(listed.version, entry.version().as_of(now), "owners compare plain values");
        }
        let stats = store.tier_stats();
        total = [
            total[0] + stats.flash_hits,
            total[1] + stats.compressed_entries,
            total[2] + stats.flash_evictions,
        ];
    }
    assert!(total.iter().all(|count| *count > 0), "{total:?}");
}

#[test]
fn compression_holds_more_and_follows_namespaces() {
    let store = store_by(EvictionPolicy::WTinyLfu, 2 * MIB, 0.05);
    let namespaces = vec![("raw:".into(), Codec::Off), ("raw:but:".into(), Codec::Zstd)];
    store.set_compression(Compression { default: Codec::Lz4, namespaces });
    let compressed = |name: &str, bytes: Vec<u8>| {
        let before = store.tier_stats().compressed_entries;
        put(&store, name, value(1, None, bytes), Cause::Rebuild);
        store.tier_stats().compressed_entries > before
    };
    assert!(compressed("a", text(1, 1_024)) && compressed("raw:but:a", text(1, 1_024)));
    assert!(
        !compressed("b", text(1, 1_023))
            && !compressed("c", noise(1, 4_096))
            && !compressed("raw:a", text(1, 4_096))
    );
    for number in 0..2_000 {
        store.put(HERE, &name(number), value(1, None, text(number, 4_096)), Cause::User, NOW);
    }
    store.check();
    assert_eq!((store.stats().entries, store.stats().evictions), (2_005, 0), "four times the limit");
}

#[test]
fn a_value_is_compressed_when_nobody_reads_it_and_plain_when_it_is_read_twice() {
    let (store, entry) = (store(8 * MIB, 0.05), value(1, None, text(1, 100_000)));
    let is_compressed = || store.tier_stats().compressed_entries == 1;
    put(&store, "a", entry.clone(), Cause::User);
    store.set_compression(all_by(Codec::Zstd));
    drain(&store, NOW);
    assert!(is_compressed(), "new rules reach older values");
    for stays in [true, false] {
        assert_eq!(store.get(HERE, &key("a"), NOW), Some(entry.clone()));
        assert_eq!(is_compressed(), stays);
    }
    let after = |seconds: u64| UnixMillis(NOW.0 + 1_000 * seconds);
    assert!(store.get(HERE, &key("a"), after(5)).is_some());
    drain(&store, after(10));
    assert!(!is_compressed(), "it was read");
    drain(&store, after(20));
    assert!(is_compressed());
}

#[tokio::test]
async fn flash_holds_ten_times_the_memory_and_a_returning_value_comes_back() {
    let device = device(16 * MIB);
    let store = lru_on_flash(&device);
    fill(&store, 0..2_560).await;
    assert_eq!((readable(&store, 0..2_560).await, store.stats().evictions), (2_560, 0));
    assert!(store.stats().charged_bytes() <= MIB);
    let plain = noise(0, 16);
    assert!(!device.0.lock().0[..8_192].windows(16).any(|bytes| bytes == plain), "the log is encrypted");
    for stays in [true, false] {
        readable(&store, 7..8).await;
        assert_eq!(is_on_flash(&store, &name(7)), stays);
    }
    store.check();
}

#[tokio::test]
async fn a_log_that_is_reused_evicts_its_oldest_values_before_anybody_reads_them() {
    let store = lru_on_flash(&device(2 * MIB));
    store.seal(HERE, Tag::FIRST);
    fill(&store, 0..1_000).await;
    let stats = store.stats();
    assert_eq!((stats.entries + stats.evictions, stats.ghosts), (1_000, stats.evictions));
    assert_eq!(readable(&store, 0..350).await, 0);
    assert_eq!((readable(&store, 600..1_000).await, store.tier_stats().flash_read_errors), (400, 0));
}

#[tokio::test]
async fn a_value_that_changes_during_its_load_is_not_used() {
    let store = lru_on_flash(&device(4 * MIB));
    fill(&store, 0..200).await;
    let (old, mut loads) = (store.try_read(HERE, &name(0), NOW).unwrap_err(), Loads::default());
    assert!(store.read_loaded(&old, &mut loads, NOW).is_none() && !loads.is_complete());
    write(&store, &name(0), value(2, None, noise(1, 4_096))).await;
    fill(&store, 200..400).await;
    store.load(&mut loads).await;
    let new = store.try_read(HERE, &name(0), NOW).unwrap_err();
    assert!(store.read_loaded(&new, &mut loads, NOW).is_none(), "the new value needs its own load");
}

#[tokio::test]
async fn loads_take_turns_beyond_their_bytes() {
    let device = device(4 * MIB);
    let store = lru_on_flash(&device);
    fill(&store, 0..600).await;
    let stub = store.try_read(HERE, &name(0), NOW).unwrap_err();
    let load = || tokio::task::unconstrained(async { store.load(&mut Loads::of([stub].into_iter())).await });
    device.fail(Some(Failure::Hangs));
    let at_once = crate::limits::FLASH_LOAD_BYTES / stub.value_len();
    let mut hanging = Vec::from_iter((0..at_once).map(|_| Box::pin(load())));
    assert!(hanging.iter_mut().all(|it| it.now_or_never().is_none()));
    device.fail(None);
    assert!(load().now_or_never().is_none());
    hanging.pop();
    assert!(load().now_or_never().is_some());
}

#[tokio::test]
async fn a_failed_read_evicts_its_value() {
    let device = device(4 * MIB);
    let store = lru_on_flash(&device);
    store.seal(HERE, Tag::FIRST);
    fill(&store, 0..300).await;
    device.0.lock().0[100] ^= 1;
    for (number, failure) in (0..).zip([None, Some(Failure::Errors), Some(Failure::Hangs)]) {
        device.fail(failure);
        assert_eq!(read(&store, &name(number), NOW).await, None);
        assert_eq!(store.look(HERE, &name(number), NOW), Found::Ghost(small(1).rank()));
        assert_eq!(store.tier_stats().flash_read_errors, number + 1);
    }
}

#[tokio::test]
async fn the_eviction_records_of_a_lost_device_keep_the_limits() {
    let device = device(16 * MIB);
    let store = lru_on_flash(&device);
    store.seal(HERE, Tag::FIRST);
    fill(&store, 0..3_000).await;
    device.fail(Some(Failure::Errors));
    assert_eq!(readable(&store, 0..2_500).await, 0);
    let stats = store.stats();
    assert!(stats.ghosts >= 2_500 && stats.ghosts_dropped == 0 && stats.charged_bytes() <= MIB, "{stats:?}");
}

#[tokio::test]
async fn a_read_that_waits_while_the_device_delivers_is_not_given_up() {
    let device = device(4 * MIB);
    let store = lru_on_flash(&device);
    fill(&store, 0..800).await;
    device.fail(Some(Failure::Hangs));
    let first = name(0);
    let mut queued = Box::pin(read(&store, &first, NOW));
    assert!((&mut queued).now_or_never().is_none());
    device.fail(Some(Failure::Slow));
    tokio::select! {
        biased;
        _ = &mut queued => panic!("given up"),
        count = readable(&store, 1..40) => assert_eq!(count, 39),
    }
    assert_eq!(queued.await, None, "once the device is idle, the read has no excuse");
}

#[tokio::test]
async fn values_that_a_round_stores_anew_stay_on_flash_and_evict_nothing() {
    let store = lru_on_flash(&device(16 * MIB));
    fill(&store, 0..800).await;
    let edit = |seed| Entry::edit(tag(1), tag(2), Some((Value::new(noise(seed, 4096)).unwrap(), None)));
    for number in 0..500 {
        let outcome = store.put(HERE, &name(number), edit(number.max(1)), Cause::User, NOW);
        assert_eq!(outcome, PutOutcome::Stored { was_live: true });
    }
    store.check();
    assert_eq!(store.stats().evictions, 0);
    for number in 0..500 {
        assert_eq!(is_on_flash(&store, &name(number)), number > 0, "only the first has another value");
        assert_eq!(read(&store, &name(number), NOW).await, Some(edit(number.max(1))));
    }
}

#[tokio::test]
async fn a_failed_write_evicts_its_values_and_the_log_goes_on() {
    let device = device(16 * MIB);
    let store = lru_on_flash(&device);
    fill(&store, 0..300).await;
    device.fail(Some(Failure::Errors));
    fill(&store, 300..600).await;
    device.fail(None);
    assert!(store.tier_stats().flash_write_errors > 0);
    while !store.flash.as_ref().unwrap().has_room() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    fill(&store, 600..900).await;
    let held = store.stats().entries;
    assert!((400..900).contains(&held), "{held}");
    assert_eq!((readable(&store, 0..900).await, store.tier_stats().flash_read_errors), (held, 0));
}

#[tokio::test]
async fn keys_without_expiry_displace_stubs_under_a_volatile_policy() {
    let store = on_flash(MemoryPolicy::Volatile(EvictionPolicy::Lru), MIB, &device(8 * MIB));
    for number in 0..1_000 {
        write(&store, &name(number), value(1, Some(UnixMillis::MAX), noise(number, 4_096))).await;
    }
    let is_stored = |number: &u64| {
        let outcome = store.put(HERE, &name(*number), value(2, None, noise(0, 4_096)), Cause::User, NOW);
        matches!(outcome, PutOutcome::Stored { .. })
    };
    assert!((50..150).contains(&(0..1_000).filter(is_stored).count()), "a stub gives its key no room");
    assert!((0..50).all(|number| !is_on_flash(&store, &name(number))));
    store.check();
}

#[tokio::test]
async fn stubs_and_buffered_values_pass_to_the_next_start() {
    let device = device(4 * MIB);
    let (before, after) = (lru_on_flash(&device), lru_on_flash(&device));
    fill(&before, 0..500).await;
    assert!(after.resume_flash(before.flash_state().unwrap()));
    for (key, held) in before.scan_held(HERE, None, usize::MAX, NOW).0 {
        match before.saved_form(held) {
            Held::Entry(entry) => drop(after.put(HERE, &key, entry, Cause::Rebuild, NOW)),
            Held::Stub(stub) => {
                after.put_stub(HERE, &key, (stub.rank(), stub.is_quorum()), &stub.to_bytes(), NOW).unwrap()
            }
        }
    }
    after.sort_stubs();
    after.check();
    assert_eq!(readable(&after, 0..500).await, 500);
    assert!(!lru_on_flash(&self::device(MIB)).resume_flash(before.flash_state().unwrap()), "another size");
}

#[tokio::test]
async fn a_file_is_locked_kept_and_read_in_batches() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("deep/er");
    FlashFile::check(&path, MIB).unwrap();
    assert!(FlashFile::check(&path, u64::MAX).unwrap_err().to_string().contains("are free"));
    let file = FlashFile::open(&path, MIB).unwrap();
    assert!(FlashFile::open(&path, MIB).unwrap_err().to_string().contains("another node"));
    let bytes = noise(1, 200_000);
    file.write(7, bytes.chunks(999).map(Bytes::copy_from_slice).collect()).await.unwrap();
    assert!(file.is_blank() && file.read(MIB - 1, 2).await.is_err());
    drop(file);
    let file = FlashFile::open(&path, MIB).unwrap();
    let reads = futures::future::try_join_all((0..2_000).map(|n| file.read(7 + 100 * n, 100)));
    assert!(!file.is_blank() && reads.await.unwrap().concat() == bytes);
}

/// After many reads from the page cache, the file no longer asks whether the next one lies there.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_file_is_read_whole_when_its_pages_leave_the_cache() {
    let directory = tempfile::tempdir().unwrap();
    let (file, bytes) = (FlashFile::open(directory.path(), MIB).unwrap(), noise(2, 500_000));
    file.write(0, vec![Bytes::copy_from_slice(&bytes)]).await.unwrap();
    let other = std::fs::File::open(directory.path().join("node.flash")).unwrap();
    other.sync_all().unwrap();
    // The first cut lies inside a record.
    for cut in [256 * 1024, 0] {
        for _ in 0..1_000 {
            file.read(0, 100).await.unwrap();
        }
        rustix::fs::fadvise(&other, cut, None, rustix::fs::Advice::DontNeed).unwrap();
        for (offset, record) in (0..).step_by(5_000).zip(bytes.chunks(5_000)) {
            assert!(file.read(offset, record.len()).await.unwrap() == record, "at {offset}");
        }
    }
}

#[tokio::test]
async fn upkeep_returns_to_the_limit_past_the_small_values_that_stay() {
    let store = on_flash(MemoryPolicy::AllKeys(EvictionPolicy::Lru), MIB, &device(16 * MIB));
    for number in 0..1_000 {
        write(&store, &key(&format!("small{number}")), value(1, None, noise(1, 10))).await;
    }
    for number in 0..300 {
        fill(&store, number..number + 1).await;
        store.keep_up(|| NOW).await;
        let stats = store.stats();
        assert!(stats.bytes + stats.overhead_bytes <= stats.max_bytes, "after {number} values: {stats:?}");
    }
}

#[tokio::test]
async fn small_values_stay_in_memory_while_large_ones_can_move_to_flash() {
    for policy in [EvictionPolicy::Lru, EvictionPolicy::default()] {
        let store = on_flash(MemoryPolicy::AllKeys(policy), MIB, &device(16 * MIB));
        let small = Vec::from_iter((0..500).map(|number| key(&format!("small{number}"))));
        for key in &small {
            write(&store, key, value(1, None, noise(1, 300))).await;
        }
        fill(&store, 0..1_000).await;
        let kept = small.iter().filter(|key| store.peek(HERE, key, NOW).is_some()).count();
        assert_eq!((kept, readable(&store, 0..1_000).await), (500, 1_000), "{policy:?}");
    }
}

#[test]
fn an_edit_of_a_long_string_keeps_the_pages_that_it_has_not_touched() {
    let (store, name) = (store_with(MemoryPolicy::AllKeys(EvictionPolicy::Lru), 8 * MIB, 0.05), name(0));
    let held = || store.peek(HERE, &name, NOW).unwrap().into_value().unwrap();
    let mut bytes = noise(1, 100_000);
    store.put(HERE, &name, value(1, None, bytes.clone()), Cause::User, NOW);
    let (old, later) = (held(), value(2, None, Vec::new()).rank().tag);
    let edit = Entry::live(later, 0, None, old.clone().overwritten(20_000, b"x").unwrap());
    store.put(HERE, &name, edit, Cause::User, NOW);
    let shared = (0..7).filter(|number| std::ptr::eq(held().page(*number), old.page(*number)));
    assert_eq!(Vec::from_iter(shared), [0, 2, 3, 4, 5]);
    assert!(old.as_bytes() == bytes);
    bytes[20_000] = b'x';
    assert!(held().as_bytes() == bytes && held().hash() == Value::hash_of(&bytes));
    store.check();
}

#[tokio::test]
async fn a_full_log_takes_no_extra_copies_and_keeps_popular_ones_through_its_laps() {
    let (store, home) = (lru_on_flash(&device(4 * MIB)), Vnode(1));
    store.share_keys(|vnode| if vnode == home { Role::Home } else { Role::Other });
    let held = |numbers: std::ops::Range<u64>| {
        numbers.filter(|it| store.holds(HERE, store.hash(&name(*it)))).count()
    };
    fill(&store, 0..500).await;
    assert_eq!(held(0..500), 500, "there is room");
    assert!((0..10).all(|number| !store.note_popular((HERE, store.hash(&name(number))), 2, false)));
    for number in 500..3_000 {
        store.put(
            home,
            &key(&format!("home{number}")),
            value(1, None, noise(number, 4096)),
            Cause::User,
            NOW,
        );
        fill(&store, number..number + 1).await;
    }
    assert!(held(10..3_000) < 30, "{}", held(10..3_000));
    assert!(is_on_flash(&store, &name(0)));
    assert_eq!(readable(&store, 0..10).await, 10);
    store.check();
}
