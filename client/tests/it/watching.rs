//! What spans and statistics tell of calls.

use crate::fake_cluster::FakeCluster;
use crate::fake_node::{LONG, Mood, REFUSED};
use futures::FutureExt as _;
use shoal_client::Cache;
use shoal_proto::wire::kv::v1::failure::Kind;
use std::{cell::RefCell, fmt::Debug, time::Duration};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber, field::Field};

thread_local! {
    /// The fields of each span of this thread's test, if it asks for them.
    static SPANS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// It is global, because other tests could otherwise leave the call site marked as of no interest.
struct Recorder;

impl Subscriber for Recorder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == "shoal_client::spans"
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let count = SPANS.with_borrow_mut(|spans| {
            spans.as_mut()?.push(String::new());
            spans.as_ref().map(Vec::len)
        });
        let id = Id::from_u64(count.unwrap_or(1) as u64);
        self.record(&id, &Record::new(span.values()));
        id
    }

    fn record(&self, id: &Id, values: &Record<'_>) {
        SPANS.with_borrow_mut(|spans| {
            let Some(spans) = spans else { return };
            let text = &mut spans[id.into_u64() as usize - 1];
            values.record(&mut |field: &Field, value: &dyn Debug| *text += &format!("{field}={value:?} "));
        });
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

fn check_last_span(expected: &str) {
    let span = SPANS.with_borrow(|spans| spans.as_ref().unwrap().last().unwrap().replace('"', ""));
    assert!(expected.split(' ').all(|field| span.contains(field)) && !span.contains("secret"), "{span}");
}

#[tokio::test]
async fn a_span_tells_how_its_call_went_and_holds_no_data() {
    tracing::subscriber::set_global_default(Recorder).unwrap();
    SPANS.set(Some(Vec::new()));
    let cluster = FakeCluster::start_alone().await;
    let cache = Cache::from(cluster.connect().await);
    cache.get("secret").quorum().await.unwrap();
    check_last_span(
        "db.system.name=shoal db.namespace=0 db.operation.name=get level=QUORUM attempts=1 outcome=miss",
    );
    cache.delete(REFUSED).await.unwrap_err();
    check_last_span("name=delete otel.status_code=error error.type=invalid outcome=failed");
    assert!(cache.get("secret").now_or_never().is_none());
    check_last_span("outcome=cancelled");
    cluster.nodes[0].change(|seen| seen.lock = Some(1));
    assert!(cache.try_lock("secret", LONG).await.unwrap().is_none());
    check_last_span("name=lock attempts=1 outcome=refused");

    let mut told = cluster.topology(1, &[0, 1]);
    told.nodes.truncate(2);
    cluster.tell(&told);
    cluster.nodes[0].feel(Mood::Fails(Kind::Overloaded, false));
    let cache = Cache::from(cluster.connect().await);
    cache.set("secret", "secret").await.unwrap();
    let (host, port) = cluster.nodes[1].address.split_once(':').unwrap();
    check_last_span(&format!("name=set server.address={host} server.port={port} attempts=2 outcome=ok"));
}

#[tokio::test]
async fn statistics_count_hits_and_misses_and_time_calls() {
    let cache = Cache::from(FakeCluster::start_with_leases(1).await.connect().await);
    cache.get_or_load("a", async || Ok::<_, ()>("1")).await.unwrap();
    cache.get_many(["a", "b", REFUSED]).await.unwrap_err();
    let stats = cache.stats();
    assert_eq!((stats.hits, stats.misses, stats.failures), (1, 2, 1));
    assert!([Duration::from_micros(1), stats.latency_p50, stats.latency_p99, stats.latency_p999].is_sorted());
}
