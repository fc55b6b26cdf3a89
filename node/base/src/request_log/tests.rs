use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn caller(name: &str, port: u32) -> Arc<Caller> {
    Caller::new("resp", format!("host:{port}").into(), "default", name.as_bytes())
}

/// Returns whether the request had to be described.
fn note(log: &RequestLog, at: u64, millis: u64, error: Option<&str>) -> bool {
    let mut is_described = false;
    log.note(UnixMillis(at), Duration::from_millis(millis), error, || {
        is_described = true;
        Entry::new(caller("", 1), "GET", b"k")
    });
    is_described
}

#[test]
fn the_latest_slow_and_failed_requests_are_kept() {
    let log = RequestLog::default();
    for (at, millis, error) in [
        (1_000, 20, None),
        (1_900, 50, Some("late")),
        (2_000, 9, None),
        (2_500, 0, Some("no")),
        (3_000, 30, None),
    ] {
        note(&log, at, millis, error);
    }
    assert_eq!(Vec::from_iter(log.latest(9).iter().map(|it| it.at.0)), [3_000, 2_500, 1_900, 1_000]);
    let slow = log.slow_seconds.lock().clone();
    let seconds = Vec::from_iter(slow.seconds.iter().map(|it| (it.second, it.longest.as_millis())));
    assert_eq!((seconds, slow.worst.as_millis()), (vec![(1, 50), (3, 30)], 50));
    assert!((0..500).all(|second| note(&log, second * 1_000, 10, None)));
    assert_eq!(
        (log.slow.len(), log.slow_seconds.lock().seconds.len()),
        (limits::SLOW_COMMANDS, limits::SLOW_SECONDS)
    );
    assert_eq!(Vec::from_iter(log.varied(3).iter().map(|it| it.at.0)), [499_000, 2_500, 498_000]);
    log.slow.reset();
    note(&log, 1, 10, None);
    assert_eq!((log.slow.len(), log.slow.last(9)[0].number), (1, 503), "numbers go on");
}

#[test]
fn under_overload_few_requests_are_described_and_the_worst_is_among_them() {
    let log = RequestLog::default();
    assert_eq!((0..10_000).filter(|_| note(&log, 5_000, 20, None)).count(), limits::SLOW_COMMANDS);
    assert!(note(&log, 5_000, 21, None) && note(&log, 5_000, 20, Some("late")));
    assert!(!note(&log, 5_099, 21, None) && note(&log, 5_100, 10, None));
}

#[test]
fn busy_callers_and_big_keys_stand_out_of_a_crowd_while_somebody_watches() {
    let log = RequestLog::default();
    log.watch();
    assert!(!log.is_sampling() && log.tick(SECOND).callers.is_empty());
    for number in 0..1_000 {
        let other = number.to_string();
        log.sample(&caller(&other, 1), b"k", 10);
        log.sample(&caller("flood", number), b"hot", 10);
        log.sample(&caller("even", 1), other.as_bytes(), 5);
    }
    log.count_big(&caller("reader", 1), b"big", 1 << 20);
    let Samples { callers, big_keys } = log.tick(SECOND);
    let first =
        callers[..3].iter().map(|it| (it.caller.name.clone(), it.key.clone(), it.requests_per_second));
    let expected: [(Bytes, Option<Bytes>, f64); 3] = [
        ("flood".into(), Some("hot".into()), 10_000.0),
        ("even".into(), None, 5_000.0),
        ("reader".into(), None, 1.0),
    ];
    assert_eq!(Vec::from_iter(first), expected);
    assert_eq!(
        (callers.len(), big_keys[0].key.clone(), big_keys[0].largest),
        (limits::TRAFFIC_ROWS, Some("big".into()), 1 << 20)
    );
    (0..WATCHED_SECONDS).for_each(|_| drop(log.tick(SECOND)));
    assert!(!log.is_sampling() && log.tick(SECOND).callers.is_empty());
}
