use super::*;
use crate::{Tag, call::Answer};

const DEFAULT: i32 = kv::Consistency::Unspecified as i32;
const ONE: i32 = kv::Consistency::One as i32;

/// A client with one stream. Times are milliseconds from the start.
struct Rig {
    copies: Copies,
    stream: StreamCopies,
    start: Instant,
}

impl Rig {
    fn hot() -> Self {
        let rig = Self { copies: Copies::default(), stream: StreamCopies::default(), start: Instant::now() };
        rig.table().heat(b"k", rig.start);
        rig
    }

    fn near() -> Self {
        let rig = Self::hot();
        rig.table().track(10_000, Duration::from_secs(5));
        rig
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.copies.table.lock()
    }

    fn at(&self, ms: u64) -> Instant {
        self.start + Duration::from_millis(ms)
    }

    /// Fetches 1,000 bytes that live for `ttl_ms`.
    fn fetch(&mut self, key: &[u8], ttl_ms: u64, meanwhile: fn(&mut Self)) -> u32 {
        let fetch = self.table().fetch(key, ONE, self.start).unwrap();
        let mut pending = self.stream.send(fetch.clone(), self.start);
        let hints = copies::ReadHints::of(fetch.hints.id(u64::MAX));
        pending.grant =
            kv::CopyGrant { id: 0, hot_key: Some("k".into()), keep_ms: 100, tracked: hints.track };
        meanwhile(self);
        let outcome =
            Some(kv::Outcome { tag: 1, reached: ONE, expires_at: ttl_ms, ttl_ms, ..Default::default() });
        let answer = kv::GetResponse { value: Some(vec![0; 1_000].into()), outcome, session: None };
        pending.finish(&self.copies, &Answer::Get(answer));
        hints.hits
    }

    fn has(&self, key: &[u8], ms: u64) -> bool {
        self.table().hit(key, ONE, self.at(ms)).is_some()
    }

    fn receive(&self, changed: &'static str, all_changed: bool, ms: u64) {
        let notices = kv::CopyNotices { grants: Vec::new(), changed: vec![changed.into()], all_changed };
        self.stream.receive(&self.copies, &notices, self.at(ms));
    }
}

#[test]
fn a_copy_ends_with_its_grant_or_its_ttl_and_reports_its_hits() {
    let mut rig = Rig::hot();
    rig.fetch(b"k", 0, |rig| {
        assert!(rig.table().fetch(b"k", ONE, rig.start).is_none());
        assert!(rig.table().fetching(b"k").is_some());
    });
    assert_eq!([0, 99, 100].map(|ms| rig.has(b"k", ms)), [true, true, false]);
    assert!(rig.table().hit(b"k", DEFAULT, rig.start).is_none(), "the default may be QUORUM");
    assert_eq!(rig.fetch(b"k", 30, |_| ()), 2);
    assert_eq!([29, 30].map(|ms| rig.has(b"k", ms)), [true, false]);
}

#[test]
fn every_invalidation_ends_a_copy_and_a_fetch_in_flight() {
    let invalidations: [fn(&mut Rig); 5] = [
        |rig| rig.table().written(b"k", None, rig.start),
        |rig| rig.table().clear(),
        |rig| rig.receive("k", false, 0),
        |rig| rig.receive("other", true, 0),
        |rig| rig.stream = StreamCopies::default(),
    ];
    for invalidate in invalidations {
        let mut rig = Rig::near();
        rig.fetch(b"k", 0, invalidate);
        assert!(!rig.has(b"k", 0));
        rig.fetch(b"k", 0, |_| ());
        assert!(rig.has(b"k", 0));
        invalidate(&mut rig);
        assert!(!rig.has(b"k", 0));
    }
}

#[test]
fn a_tracked_copy_needs_heartbeats_and_ends_at_its_age() {
    for (beats, ms, has) in
        [([1_900, 3_800], 4_999, true), ([1_900, 3_800], 5_000, false), ([2_000, 2_001], 2_002, false)]
    {
        let mut rig = Rig::near();
        rig.fetch(b"k", 0, |_| ());
        beats.into_iter().for_each(|ms| rig.receive("other", false, ms));
        assert_eq!(rig.has(b"k", ms), has, "{beats:?} {ms}");
    }
}

#[test]
fn copies_stay_within_their_bytes() {
    let mut rig = Rig::near();
    for key in 0..100 {
        rig.fetch(&[key], 0, |_| ());
    }
    assert!((5..10).contains(&(0..100).filter(|key| rig.has(&[*key], 0)).count()));
}

#[test]
fn a_read_spreads_only_where_it_cannot_miss_an_own_write() {
    let rig = Rig::hot();
    let spreads = |floor, ms| rig.table().spreads(b"k", || Tag::from_bits(floor), rig.at(ms));
    assert_eq!([0, 2_000, 10_000].map(|ms| spreads(0, ms)), [false, true, false]);
    rig.table().written(b"k", Tag::from_bits(7), rig.at(2_000));
    assert_eq!([spreads(6, 2_000), spreads(7, 2_000), spreads(0, 4_000)], [false, true, true]);
    rig.table().written(b"k", None, rig.at(4_000));
    assert_eq!([spreads(7, 4_000), spreads(7, 6_000)], [false, true]);
}

#[test]
fn one_read_reports_the_hits_of_a_near_cache_while_the_others_keep_hitting() {
    let mut rig = Rig::near();
    rig.table().track(10_000, Duration::from_secs(60));
    rig.fetch(b"k", 0, |_| ());
    [1_900, 3_800].into_iter().for_each(|ms| rig.receive("other", false, ms));
    assert!((0..200).all(|_| rig.has(b"k", 4_999)));
    assert!(!rig.has(b"k", 5_000));
    assert_eq!(rig.fetch(b"k", 0, |rig| assert!(rig.has(b"k", 5_000))), 200);
}
