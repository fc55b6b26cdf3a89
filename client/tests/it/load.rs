//! Values that are loaded when they are missing.

use crate::fake_cluster::{FakeCluster, config, eventually};
use crate::fake_node::{DEFAULTS, LONG, Mood, k, v, within};
use futures::future::join_all;
use shoal_client::{Client, ClientConfig, ClientError, Key, LoadError, Loaded, Source, Value};
use shoal_proto::wire::kv::v1::{self as kv, failure::Kind, operation::Op};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

/// How long a load takes at least.
const LOAD: Duration = Duration::from_millis(10);
const TTL: Option<Duration> = Some(Duration::from_secs(60));

/// Where values come from: counts, and answers as often as it is let.
#[derive(Clone)]
struct Backend {
    asked: Arc<AtomicUsize>,
    gate: Arc<Semaphore>,
}

impl Backend {
    fn new(answers: usize) -> Self {
        Self { asked: Arc::default(), gate: Arc::new(Semaphore::new(answers)) }
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::SeqCst)
    }

    async fn answer(self, answer: Result<Value, &'static str>) -> io::Result<Value> {
        self.asked.fetch_add(1, Ordering::SeqCst);
        tokio::time::sleep(LOAD).await;
        self.gate.acquire().await.unwrap().forget();
        answer.map_err(io::Error::other)
    }

    async fn load(&self, client: &Client, answer: Result<Value, &'static str>) -> Result<Loaded, LoadError> {
        let backend = self.clone();
        client.get_or_load(k("a"), TTL, &DEFAULTS, move || backend.answer(answer)).await
    }
}

#[tokio::test]
async fn a_thousand_callers_share_one_load() {
    let (cluster, backend) = (FakeCluster::start_alone().await, Backend::new(0));
    let client = cluster.connect().await;
    let callers: Vec<_> = (0..1_000)
        .map(|_| {
            let (client, backend) = (client.clone(), backend.clone());
            tokio::spawn(async move { backend.load(&client, Ok(v("1"))).await.unwrap() })
        })
        .collect();
    eventually("a load begins", || backend.asked() > 0).await;
    eventually("all have read", || cluster.calls()[0] >= 1_000).await;
    backend.gate.add_permits(1_000);
    let mut loaded = 0;
    for caller in callers {
        let answer = caller.await.unwrap();
        assert_eq!(answer.value, v("1"));
        loaded += usize::from(matches!(answer.source, Source::Loader(Ok(_))));
    }
    assert_eq!((backend.asked(), loaded, client.stats().loads), (1, 1, 1));
    assert_eq!(client.stats().shared_loads, 999);
    assert!(matches!(backend.load(&client, Ok(v("2"))).await.unwrap().source, Source::Cache(_)));
}

#[tokio::test]
async fn a_failed_load_is_told_to_all_who_wait_and_the_next_call_tries_again() {
    let (cluster, backend) = (FakeCluster::start_alone().await, Backend::new(0));
    let client = cluster.connect().await;
    let callers = join_all((0..10).map(|_| backend.load(&client, Err("no such row"))));
    let release = async {
        eventually("all wait", || cluster.calls()[0] == 10 && backend.asked() == 1).await;
        backend.gate.add_permits(1);
    };
    let (answers, ()) = tokio::join!(callers, release);
    for answer in answers {
        let Err(LoadError::Loader(error)) = answer else { panic!("{answer:?}") };
        assert_eq!(error.downcast_ref::<io::Error>().unwrap().to_string(), "no such row");
    }
    assert_eq!(backend.asked(), 1);
    backend.gate.add_permits(1);
    assert_eq!(backend.load(&client, Ok(v("1"))).await.unwrap().value, v("1"));
}

#[tokio::test]
async fn when_the_caller_who_loads_is_dropped_another_one_loads() {
    let (cluster, backend) = (FakeCluster::start_alone().await, Backend::new(0));
    let client = cluster.connect().await;
    let start = || {
        let (client, backend) = (client.clone(), backend.clone());
        tokio::spawn(async move { backend.load(&client, Ok(v("1"))).await })
    };
    let first = start();
    eventually("the first loads", || backend.asked() == 1).await;
    let others: Vec<_> = (0..10).map(|_| start()).collect();
    eventually("all have read", || cluster.calls()[0] == 11).await;
    first.abort();
    eventually("another one loads", || backend.asked() == 2).await;
    backend.gate.add_permits(10);
    for other in others {
        assert_eq!(other.await.unwrap().unwrap().value, v("1"));
    }
    assert_eq!(backend.asked(), 2);
}

#[tokio::test]
async fn a_cluster_that_is_away_does_not_prevent_the_load() {
    let (cluster, backend) = (FakeCluster::start().await, Backend::new(9));
    let client = cluster.connect().await;
    cluster.nodes.iter().for_each(|node| node.stop());
    let mut answer = backend.load(&client, Ok(v("1"))).await.unwrap();
    // Stopping takes a moment.
    while let Source::Cache(_) | Source::Loader(Ok(_)) = answer.source {
        answer = backend.load(&client, Ok(v("1"))).await.unwrap();
    }
    assert_eq!(answer.value, v("1"));
    assert!(matches!(answer.source, Source::Loader(Err(_))), "{:?}", answer.source);
}

#[tokio::test]
async fn what_can_never_succeed_is_not_loaded() {
    let (cluster, backend) = (FakeCluster::start().await, Backend::new(9));
    cluster.feel(Mood::Fails(Kind::Invalid, false));
    let answer = backend.load(&cluster.connect().await, Ok(v("1"))).await;
    assert!(matches!(answer, Err(LoadError::Call(ClientError::Invalid(_)))), "{answer:?}");
    assert_eq!(backend.asked(), 0);
}

#[tokio::test]
async fn a_value_that_is_about_to_expire_is_loaded_anew_in_the_background() {
    let (cluster, backend) = (FakeCluster::start_alone().await, Backend::new(1));
    let client = cluster.connect_to(0, ClientConfig { timeout: LONG, ..config() }).await;
    backend.load(&client, Ok(v("1"))).await.unwrap();
    // A millisecond is left, much less than a load takes.
    cluster.nodes[0].change(|seen| seen.ttl_ms = 1);
    let mut reads = 0;
    while backend.asked() == 1 {
        let answer = backend.load(&client, Ok(v("2"))).await.unwrap();
        assert!(matches!(answer.source, Source::Cache(_)) && answer.value == v("1"));
        tokio::task::yield_now().await;
        reads += 1;
        assert!(reads < 100_000, "no early load");
    }
    // While it lasts, callers get the present value and no second one begins.
    for _ in 0..100 {
        assert_eq!(backend.load(&client, Ok(v("3"))).await.unwrap().value, v("1"));
    }
    assert_eq!((backend.asked(), client.stats().early_loads), (2, 1));
    cluster.nodes[0].change(|seen| seen.ttl_ms = 0);
    backend.gate.add_permits(1);
    eventually("it is stored", || {
        cluster.nodes[0].seen(|seen| seen.values.values().any(|value| value == "2"))
    })
    .await;
}

/// Deletes a key while it is loaded, after which nodes do with what is stored as they feel. Returns what became of storing
/// it, the stores that were tried, and the tag of the deletion.
async fn overtaken(mood: Mood) -> (Result<(), ClientError>, Vec<kv::SetRequest>, u64) {
    let (cluster, backend) = (FakeCluster::start().await, Backend::new(0));
    let client = cluster.connect().await;
    let loading = {
        let (client, backend) = (client.clone(), backend.clone());
        tokio::spawn(async move { backend.load(&client, Ok(v("old row"))).await })
    };
    eventually("the load begins", || backend.asked() == 1).await;
    let deleted = client.delete(k("a"), &DEFAULTS).await.unwrap().outcome.tag.unwrap();
    cluster.feel(mood);
    backend.gate.add_permits(1);
    let loaded = loading.await.unwrap().expect("what was loaded is returned whatever becomes of it");
    let Source::Loader(stored) = loaded.source else { panic!("{loaded:?}") };
    assert_eq!(loaded.value, v("old row"));
    let ops = (0..3).flat_map(|i| cluster.ops(i));
    let stores = ops.filter_map(|op| if let Op::Set(set) = op { Some(set) } else { None }).collect();
    (stored.map(drop), stores, deleted.to_bits())
}

#[tokio::test]
async fn what_was_loaded_is_older_than_a_deletion_during_the_load() {
    let (stored, stores, deleted) = overtaken(Mood::Willing).await;
    assert_eq!((stored, stores.len()), (Ok(()), 1));
    assert!(stores[0].tag != 0 && stores[0].tag < deleted, "{} does not lose to {deleted}", stores[0].tag);
}

#[tokio::test]
async fn what_took_too_long_to_load_is_not_stored_under_a_newer_tag() {
    let (stored, stores, _) = overtaken(Mood::Fails(Kind::TagTooOld, false)).await;
    assert!(matches!(stored, Err(ClientError::TagTooOld(_))), "{stored:?}");
    assert_eq!(stores.len(), 1);
}

#[tokio::test]
async fn after_a_flush_the_moment_at_which_the_load_began_decides() {
    let (stored, stores, deleted) = overtaken(Mood::Fails(Kind::TagFlushed, false)).await;
    assert!(matches!(stored, Err(ClientError::TagFlushed(_))), "{stored:?}");
    let tags: Vec<u64> = stores.iter().map(|set| set.tag).collect();
    assert!(tags.len() > 2 && tags.is_sorted() && *tags.last().unwrap() < deleted, "{tags:?}, {deleted}");
}

#[tokio::test]
async fn at_linearizable_what_was_loaded_keeps_its_tag() {
    let (stored, stores, _) = overtaken(Mood::Fails(Kind::TagUnusable, false)).await;
    assert!(matches!(stored, Err(ClientError::TagUnusable(_))), "{stored:?}");
    let quorum = i32::from(kv::Consistency::Quorum);
    assert_eq!(stores.len(), 2);
    assert!(stores[0].tag != 0 && stores[0].tag == stores[1].tag && stores[1].consistency == quorum);
}

#[tokio::test]
async fn a_value_that_is_loaded_early_replaces_the_present_one_and_no_later_one() {
    let (cluster, backend) = (FakeCluster::start_alone().await, Backend::new(1));
    let client = cluster.connect().await;
    let present = client.set(k("a"), v("0"), None, &DEFAULTS).await.unwrap().outcome.tag.unwrap().to_bits();
    // The first load tells how long loads take.
    let first = backend.clone().answer(Ok(v("1")));
    client.get_or_load(k("b"), TTL, &DEFAULTS, || first).await.unwrap();
    cluster.nodes[0].change(|seen| seen.ttl_ms = 1);
    let mut reads = 0;
    while backend.asked() == 1 {
        backend.load(&client, Ok(v("2"))).await.unwrap();
        tokio::task::yield_now().await;
        reads += 1;
        assert!(reads < 100_000, "no early load");
    }
    let later = client.set(k("a"), v("3"), None, &DEFAULTS).await.unwrap();
    backend.gate.add_permits(1);
    let early = || {
        let ops = cluster.ops(0);
        ops.iter().find_map(|op| match op {
            Op::Set(set) if set.value == "2" => Some(set.tag),
            _ => None,
        })
    };
    eventually("it is stored", || early().is_some()).await;
    let (early, later) = (early().unwrap(), later.outcome.tag.unwrap().to_bits());
    assert!(present < early && early < later, "{present} {early} {later}");
}

/// Loads 30 keys side by side, and expects `limit` loads at once.
async fn check_limit(client: &Client, limit: usize) {
    let backend = Backend::new(0);
    let calls = join_all((0..30).map(|number| {
        let (key, backend) = (Key::new(number.to_string()).unwrap(), backend.clone());
        client.get_or_load(key, TTL, &DEFAULTS, move || backend.answer(Ok(v("1"))))
    }));
    let release = async {
        for done in 0..=30 - limit {
            eventually("the next load begins", || backend.asked() >= done + limit).await;
            assert_eq!(backend.asked(), done + limit);
            backend.gate.add_permits(1);
        }
        backend.gate.add_permits(limit);
    };
    assert!(tokio::join!(calls, release).0.iter().all(Result::is_ok));
}

#[tokio::test]
async fn by_default_only_loads_without_a_lease_are_limited() {
    let cluster = FakeCluster::start_with_leases(100).await;
    let client = cluster.connect().await;
    check_limit(&client, 30).await;
    cluster.feel(Mood::Fails(Kind::Unavailable, false));
    check_limit(&client, 10).await;
}

#[tokio::test]
async fn the_timeout_of_a_call_bounds_its_wait_for_another_load() {
    let (cluster, backend) = (FakeCluster::start_with_leases(100).await, Backend::new(0));
    let (client, other) = (cluster.connect().await, cluster.connect().await);
    let waiters = async {
        eventually("the load begins", || backend.asked() == 1).await;
        for waiter in [&client, &other] {
            let (options, fail) = (within(10 * LOAD), || async { Err("the node was too slow to be asked") });
            let mut answer = waiter.get_or_load(k("a"), TTL, &options, fail).await;
            while let Err(LoadError::Loader(_)) = answer {
                answer = waiter.get_or_load(k("a"), TTL, &options, fail).await;
            }
            assert!(matches!(answer, Err(LoadError::Call(ClientError::Timeout { maybe: false, .. }))));
        }
        backend.gate.add_permits(1);
    };
    let both = async { tokio::join!(backend.load(&client, Ok(v("1"))), waiters).0 };
    assert_eq!(tokio::time::timeout(LONG, both).await.unwrap().unwrap().value, v("1"));
}

#[tokio::test]
async fn the_timeout_of_a_call_does_not_cancel_its_own_load() {
    let (cluster, backend) = (FakeCluster::start().await, Backend::new(1));
    let (client, options) = (cluster.connect().await, within(LOAD / 10));
    cluster.feel(Mood::Silent);
    let loaded = client.get_or_load(k("a"), TTL, &options, || backend.answer(Ok(v("1")))).await;
    assert_eq!(loaded.unwrap().value, v("1"));
}

#[tokio::test]
async fn quick_loads_of_other_keys_do_not_delay_the_refresh_of_a_slow_one() {
    let (cluster, backend) = (FakeCluster::start_alone().await, Backend::new(2));
    let client = cluster.connect().await;
    backend.load(&client, Ok(v("1"))).await.unwrap();
    for number in 0..50 {
        let key = Key::new(number.to_string()).unwrap();
        client.get_or_load(key, TTL, &DEFAULTS, || async { Value::new("row") }).await.unwrap();
    }
    cluster.nodes[0].change(|seen| seen.ttl_ms = 5);
    for _ in 0..30 {
        backend.load(&client, Ok(v("2"))).await.unwrap();
    }
    eventually("it is loaded early", || client.stats().early_loads > 0).await;
}

#[tokio::test]
async fn a_chosen_limit_holds_with_leases_and_without_a_cluster() {
    let cluster = FakeCluster::start_with_leases(100).await;
    let client = cluster.connect().await;
    assert!(matches!(client.limit_loads(0), Err(ClientError::Invalid(_))));
    client.limit_loads(12).unwrap();
    check_limit(&client, 12).await;
    cluster.feel(Mood::Fails(Kind::Unavailable, false));
    check_limit(&client, 12).await;
}

#[tokio::test]
async fn a_loader_may_load_a_key_whose_other_caller_waits_for_its_permit() {
    let (cluster, backend) = (FakeCluster::start_with_leases(100).await, Backend::new(0));
    let client = cluster.connect().await;
    client.limit_loads(1).unwrap();
    let part = async |client: Client| {
        let loaded = client.get_or_load(k("part"), TTL, &DEFAULTS, || async { Value::new("1") }).await;
        loaded.map(|loaded| loaded.value)
    };
    let (query, nested) = (backend.clone().answer(Ok(v("0"))), part(client.clone()));
    let page = client.get_or_load(k("page"), TTL, &DEFAULTS, || async {
        query.await.unwrap();
        nested.await
    });
    let other = async {
        eventually("the page is being loaded", || backend.asked() == 1).await;
        let waiting = tokio::spawn(part(client.clone()));
        eventually("the part was missed", || cluster.calls()[0] == 2).await;
        backend.gate.add_permits(1);
        waiting.await.unwrap()
    };
    let both = Box::pin(async { tokio::join!(page, other) });
    let (page, other) = tokio::time::timeout(LONG, both).await.unwrap();
    assert_eq!([page.unwrap().value, other.unwrap()], [v("1"), v("1")]);
}
