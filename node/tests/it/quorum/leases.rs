//! Leases at every frontend. `stampede` has the crowds, and the simulation the faults and slow sources.

use crate::support::{
    cluster::{PATIENCE, TestCluster, ask, eventually, patient},
    raw::Raw,
    rest_client::{BYTES, send},
};
use redis::aio::MultiplexedConnection;
use shoal_client::{CallOptions, Client, Key, LoadError, Value};
use shoal_proto::{
    types::Consistency,
    wire::leases::v1::{
        AcquireRequest, ExtendRequest, FillRequest, ReleaseRequest, leases_client::LeasesClient,
    },
};
use tonic::Code;

/// What `SHOAL.LEASE` answers.
pub(crate) type Leased = (Option<String>, Option<u64>, i64, String);

async fn run(node: &MultiplexedConnection, line: &str) {
    ask::<()>(node, line).await.unwrap();
}

async fn lease(node: &MultiplexedConnection, arguments: &str) -> Leased {
    ask(node, &format!("SHOAL.LEASE {arguments} FOR 600000")).await.unwrap()
}

async fn fill(node: &MultiplexedConnection, key: &str, leased: &Leased) -> bool {
    ask(node, &format!("SHOAL.FILL {key} {} loaded EX 900", leased.1.unwrap())).await.unwrap()
}

fn total(cluster: &TestCluster, metric: &str) -> u64 {
    (0..cluster.nodes.len()).map(|node| cluster.metric(node, metric)).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_caller_loads_at_every_frontend() {
    let mut cluster = TestCluster::start_with(3, |config| {
        (config.request_timeout, config.write_consistency) = (PATIENCE, Consistency::All);
    })
    .await;
    let (a, b) = (&cluster.connect(0).await, &cluster.connect(1).await);
    others_wait_or_get_the_old_value(&cluster, a, b).await;
    changes_beat_fills(a, b).await;
    memcached(&cluster).await;
    rest(&cluster).await;
    grpc(&cluster).await;
    eventually("every lease has ended", async || total(&cluster, "shoal_leases_held") == 0).await;
    bad_input_stores_nothing(&cluster, a).await;

    cluster.kill_node(1).await;
    cluster.kill_node(2).await;
    for n in 0..8 {
        let token = lease(a, &format!("alone{n}")).await.1.expect("the last owner grants");
        assert_eq!(ask(a, &format!("CL ONE SHOAL.FILL alone{n} {token} v")).await, Ok(1));
    }
}

async fn others_wait_or_get_the_old_value(
    cluster: &TestCluster,
    a: &MultiplexedConnection,
    b: &MultiplexedConnection,
) {
    let first = lease(a, "k").await.1.unwrap();
    assert_eq!(lease(b, "k").await, (None, None, -2, "taken".into()));
    let waits = async |count| {
        eventually("it waits", async || total(cluster, "shoal_lease_waits_total") == count).await
    };
    let (second, ()) = tokio::join!(lease(b, "k WAIT 60000"), async {
        waits(1).await;
        run(a, &format!("SHOAL.RELEASE k {first}")).await;
    });
    let (third, ()) = tokio::join!(lease(a, "k WAIT 60000"), async {
        waits(2).await;
        assert!(fill(b, "k", &second).await);
    });
    assert_eq!((third.0.as_deref(), &*third.3), (Some("loaded"), "hit"));

    run(a, "SET k old EX 500").await;
    let (early, other) = (lease(a, "k EARLY 600000").await, lease(b, "k early 600000 wait 60000").await);
    assert_eq!((early.0.as_deref(), other.0.as_deref(), &*other.3), (Some("old"), Some("old"), "taken"));
    assert!(fill(b, "k", &early).await);
    assert_eq!(lease(a, "k EARLY 600000").await.3, "hit");
    run(b, "SELECT 1").await;
    assert!(fill(b, "k", &lease(b, "k").await).await, "each database has its own key");
    run(b, "SELECT 0").await;
}

async fn changes_beat_fills(a: &MultiplexedConnection, b: &MultiplexedConnection) {
    for (change, left) in [
        ("GETDEL c", None),
        ("DEL c", None),
        ("SET c new", Some("new")),
        ("INCR c", Some("1")),
        ("FLUSHALL", None),
    ] {
        let leased = lease(a, "c").await;
        run(b, change).await;
        // The read brings the flush to every owner.
        run(b, "CL ALL GET c").await;
        assert!(!fill(a, "c", &leased).await, "{change}");
        assert_eq!(ask(a, "CL ALL GET c").await, Ok(left.map(String::from)), "{change}");
        run(b, "CL ALL DEL c").await;
    }
    assert!(fill(a, "c", &lease(a, "c").await).await);
}

async fn bad_input_stores_nothing(cluster: &TestCluster, node: &MultiplexedConnection) {
    let (old, expired) = (lease(node, "bad").await.1.unwrap(), total(cluster, "shoal_leases_expired_total"));
    run(node, &format!("SHOAL.EXTEND bad {old} 1")).await;
    let token = lease(node, "bad WAIT 60000").await.1.unwrap();
    assert_eq!(total(cluster, "shoal_leases_expired_total"), expired + 1);
    assert_eq!(lease(node, "bad WAIT 1").await.3, "taken");
    run(node, "HSET hash f v").await;
    for (line, error) in [
        (&*format!("SHOAL.FILL other {token} v"), "holds no lease"),
        (&format!("SHOAL.FILL bad {old} v"), "holds no lease"),
        (&format!("SHOAL.FILL bad {} v", token + 1), "holds no lease"),
        (&format!("SHOAL.RELEASE bad {old}"), "holds no lease"),
        (&format!("SHOAL.FILL bad {token} v PX -1"), "invalid expire time"),
        ("SHOAL.FILL bad mine v", "the token must be"),
        ("SHOAL.LEASE bad FOR -1", "must not be negative"),
        ("SHOAL.LEASE bad FOR 0", "lasts 1 to 600000 ms"),
        ("SHOAL.LEASE bad WAIT 60001", "at most 60000 ms"),
        ("SHOAL.LEASE bad EARLY", "syntax"),
        ("SHOAL.LEASE hash", "wrong kind"),
    ] {
        let said = ask::<()>(node, line).await.unwrap_err().to_string();
        assert!(said.contains(error), "{line}: {said}");
    }
    assert_eq!(ask(node, "CL ALL EXISTS bad other").await, Ok(0));
}

async fn memcached(cluster: &TestCluster) {
    let (mut raw, mut token) =
        (Raw::connect(cluster.nodes[2].config.listen.memcached.unwrap()).await, String::new());
    // `#` stands for the latest token.
    for (request, expected) in [
        ("mg m R30", "EN"),
        ("mg m c t s N300", "HD c# t300 s0 W"),
        ("mg m N300", "HD Z"),
        ("md m C#", "HD"),
        ("ms m 1 C#\r\nx", "NF"),
        ("mg m c N300", "HD c# W"),
        ("ms other 1 C#\r\nx", "NF"),
        ("ms m 1 C# T500 F7\r\nx", "HD"),
        ("mg m c f s N300 R600", "HD c# f7 s1 W"),
        ("mg m s R600", "HD s1 Z"),
        ("ms m 2 T900\r\nxy", "HD"),
        ("ms m 1 C#\r\nx", "NF"),
        ("mg m c s N300 R600", "HD c# s2"),
        ("ms m 1 C#\r\nz", "HD"),
        ("ms m 1 C#\r\nz", "EX"),
        ("mg m N-1", "CLIENT_ERROR N and R take a number of seconds from 0"),
    ] {
        raw.send(format!("{request}\r\n").replace('#', &token).as_bytes()).await;
        let said = raw.line().await;
        token = said.split(' ').find_map(|flag| flag.strip_prefix('c')).map_or(token, String::from);
        assert_eq!(said, expected.replace('#', &token), "{request}");
    }
}

async fn rest(cluster: &TestCluster) {
    let ask = async |method, target: &str| {
        let body: &[u8] = if method == "PUT" { b"v" } else { b"" };
        send(cluster.http(0), method, target, &[BYTES], body).await
    };
    let acquire = async || {
        format!("/leases/r?token={}", ask("POST", "/leases/r?forMs=600000").await.header("shoal-lease-token"))
    };
    let held = acquire().await;
    let other = ask("POST", "/leases/r?waitMs=1").await;
    assert_eq!((other.status, other.header("shoal-lease")), (204, "taken"));
    assert_eq!(ask("PATCH", &format!("{held}&forMs=500000")).await.status, 204);
    assert_eq!(ask("DELETE", &held).await.status, 204);
    assert_eq!(ask("PUT", &held).await.problem().0, "lease_lost");
    let held = acquire().await;
    ask("DELETE", "/cache/r?consistency=all").await;
    assert_eq!(ask("PUT", &held).await.status, 412);
    assert_eq!(ask("PUT", &acquire().await).await.status, 204);
    let hit = ask("POST", "/leases/r").await;
    assert_eq!((hit.text(), hit.header("shoal-lease")), (r#"{"value":"v"}"#, "hit"));
    assert_eq!(ask("POST", "/leases/r?earlyMs=-1").await.status, 400);
}

async fn grpc(cluster: &TestCluster) {
    let address = cluster.nodes[0].config.listen.grpc.to_string();
    let mut service = LeasesClient::connect(format!("http://{address}")).await.unwrap();
    let client = Client::connect(&[address], patient()).await.unwrap();
    let load = || async { Err::<Value, _>("no such row") };
    let failed = client.get_or_load(Key::new("g").unwrap(), None, &CallOptions::default(), load).await;
    assert!(matches!(failed, Err(LoadError::Loader(_))));

    let acquire = AcquireRequest { key: "g".into(), for_ms: 600_000, wait_ms: 60_000, ..Default::default() };
    let token = service.acquire(acquire.clone()).await.unwrap().into_inner().token;
    assert_eq!(total(cluster, "shoal_leases_expired_total"), 0, "the failed load has released its lease");
    service.extend(ExtendRequest { key: "g".into(), token, for_ms: 500_000, deadline_ms: 0 }).await.unwrap();
    service
        .fill(FillRequest { key: "g".into(), token, value: "v".into(), ..Default::default() })
        .await
        .unwrap();
    let used = service.release(ReleaseRequest { key: "g".into(), token, deadline_ms: 0 }).await;
    assert_eq!(used.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(service.acquire(acquire).await.unwrap().into_inner().value, Some("v".into()));
}
