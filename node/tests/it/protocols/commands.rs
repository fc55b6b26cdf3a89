//! Commands by name over gRPC, and databases in the URL of the Rust client.

use crate::{
    protocols::databases::{ask, check, connect_at_all},
    support::cluster::{TestCluster, eventually},
};
use shoal_client::{Bytes, Cache, ClientError, Error, Reply};
use shoal_proto::wire::{
    atomic::v1::OperationNumber,
    commands::v1::{RunRequest, commands_client::CommandsClient, reply::Kind},
};
use std::{collections::BTreeMap, net::SocketAddr, time::Duration};
use tonic::Code;

type Fields = BTreeMap<String, u32>;

pub(crate) async fn open(login: &str, node: SocketAddr, database: u8) -> Cache {
    let url = format!("shoal://{login}{node}/{database}?level=all&timeout=30s&connect_timeout=10s");
    Cache::open(&url).await.unwrap()
}

fn grpc(cluster: &TestCluster, node: usize) -> SocketAddr {
    cluster.nodes[node].config.listen.grpc
}

fn words(line: &'static str) -> Vec<Bytes> {
    line.split_whitespace().map(Bytes::from).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_and_calls_share_the_database_and_the_prefix_with_redis_clients() -> Result<(), Error> {
    let cluster = TestCluster::start(3).await;
    let cache = open("", grpc(&cluster, 0), 3).await.with_prefix("app:");
    cache.set("a", "1").await?;
    assert!(cache.query::<bool>(("MSET", [("b", 2), ("c", 3)])).await?);
    assert_eq!(cache.query::<Vec<Option<u32>>>(words("mget a b x")).await?, [Some(1), Some(2), None]);
    cache.command(("HSET", "h", "f", b"\r\n\xff")).await?;
    let hash: BTreeMap<String, Bytes> = cache.query(("HGETALL", "h")).await?;
    assert_eq!(hash["f"], b"\r\n\xff"[..]);
    assert_eq!(cache.command(("ZINCRBY", "z", 1.5, "m")).await?, Reply::Double(1.5));
    let id: String = cache.query(("XADD", "s", "*", "n", 7)).await?;
    let read: BTreeMap<String, Vec<(String, Fields)>> = cache.query(words("XREAD STREAMS s 0")).await?;
    assert_eq!(read["app:s"], [(id, [("n".into(), 7)].into())]);
    assert!(matches!(cache.command(words("XINFO STREAM s")).await?, Reply::Map(_)));
    assert_eq!(cache.query::<u32>(words("PUBLISH news hello")).await?, 0);

    let digest: String =
        cache.query(("SCRIPT", "LOAD", "return redis.call('INCRBY', KEYS[1], ARGV[1])")).await?;
    assert_eq!(cache.query::<i64>(("EVALSHA", digest, 1, "c", 4)).await?, 7);
    assert_eq!(cache.query::<String>(("EVAL", "return redis.call('GET', 'app:a')", 0)).await?, "1");
    assert_eq!(cache.increment("c", 1).await?, 8);
    let redis = &mut connect_at_all(cluster.resp(1)).await;
    check(redis, "EXISTS app:a app:c; SELECT 3; MGET app:a app:c; SWAPDB 3 4", "0; OK; [1 8]; OK").await;
    assert_eq!(cache.query::<Option<Bytes>>(("GET", "c")).await?, Some(cache.get("c").await?.unwrap()));

    for (line, why) in [
        ("INCR h", "WRONGTYPE"),
        ("", "unknown command"),
        ("NEW k", "unknown command"),
        ("HSET h", "wrong number"),
        ("EVALSHA 00 1 k", "NOSCRIPT"),
        ("EVAL return 2 a b", "CROSSSLOT"),
        ("MULTI", "needs a Redis client"),
        ("WATCH k", "needs a Redis client"),
        ("SSUBSCRIBE k", "needs a Redis client"),
        ("CL ONE FLUSHALL", "needs a Redis client"),
    ] {
        let reply = cache.command(words(line)).await;
        assert!(matches!(&reply, Err(Error::Command(text)) if text.contains(why)), "{line}: {reply:?}");
    }
    assert!(cache.query::<Vec<u32>>(("INCR", "c")).await.unwrap_err().may_have_applied());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acl_rules_hold_for_commands_scripts_and_databases() -> Result<(), Error> {
    let cluster = TestCluster::start(1).await;
    let admin = &mut cluster.connect(0).await;
    check(admin, "ACL SETUSER shop on >p ~shop:* +@all -strlen -select +select|1", "OK").await;
    let is_denied =
        |error: Option<Error>| matches!(error, Some(Error::Client(ClientError::PermissionDenied(_))));
    for database in [0, 1] {
        let cache = open("shop:p@", grpc(&cluster, 0), database).await;
        cache.set("shop:a", "1").await?;
        assert_eq!(cache.with_prefix("shop:").query::<i64>(("INCR", "a")).await?, 2);
        assert!(is_denied(cache.get("other").await.err()));
        for line in ["INCR other", "STRLEN shop:a", "MGET shop:a other", "PUBLISH news hello"] {
            assert!(is_denied(cache.command(words(line)).await.err()), "{line}");
        }
        let refused = cache.command(words("EVAL redis.call('strlen',KEYS[1]) 1 shop:a")).await.unwrap_err();
        assert!(refused.to_string().contains("no permissions"), "{refused}");
    }
    let cache = open("shop:p@", grpc(&cluster, 0), 2).await;
    assert!(
        is_denied(cache.get("shop:a").await.err()) && is_denied(cache.command(("GET", "shop:a")).await.err())
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocking_command_ends_with_an_element_its_deadline_or_its_caller() -> Result<(), Error> {
    let cluster = TestCluster::start(1).await;
    let (cache, redis) = (open("", grpc(&cluster, 0), 0).await, cluster.connect(0).await);
    let blocked = async |count: u32| {
        let line = format!("blocked_clients:{count}");
        eventually(&line, async || ask(&mut redis.clone(), "INFO clients").await.contains(&line)).await;
    };
    let pop = || cache.query::<(String, String)>(("BLPOP", "jobs", 0)).timeout(Duration::from_secs(3_600));
    tokio::select! {
        biased;
        popped = pop() => panic!("{popped:?}"),
        () = blocked(1) => {}
    }
    blocked(0).await;
    let (popped, _) = tokio::try_join!(pop(), async {
        blocked(1).await;
        cache.command(("RPUSH", "jobs", "one")).await
    })?;
    assert_eq!(popped.1, "one");

    let mut service = CommandsClient::connect(format!("http://{}", grpc(&cluster, 0))).await.unwrap();
    let request = RunRequest { arguments: words("BLPOP jobs 0"), deadline_ms: 1, ..RunRequest::default() };
    assert_eq!(service.run(request).await.unwrap().into_inner().reply.unwrap().kind, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_that_is_repeated_under_its_number_takes_effect_once() {
    const COUNT: &str = "EVAL return(redis.call('incr',KEYS[1])) 1 n";
    let cluster = TestCluster::start(3).await;
    let run = async |node, line, number| {
        let mut service = CommandsClient::connect(format!("http://{}", grpc(&cluster, node))).await.unwrap();
        let request =
            RunRequest { arguments: words(line), number, deadline_ms: 30_000, ..RunRequest::default() };
        service.run(request).await.map(tonic::Response::into_inner)
    };
    let mut number = OperationNumber { id: vec![7; 16].into(), issued_ms: 0, first_attempt: true };
    eventually("the owners take a number of this time", async || {
        number.issued_ms = run(0, "GET n", None).await.unwrap().clock_ms;
        run(0, COUNT, Some(number.clone())).await.is_ok()
    })
    .await;
    let repeat = Some(OperationNumber { first_attempt: false, ..number });
    for (node, number, count) in [(1, repeat.clone(), 1), (2, repeat.clone(), 1), (2, None, 2)] {
        assert_eq!(run(node, COUNT, number).await.unwrap().reply.unwrap().kind, Some(Kind::Integer(count)));
    }
    assert_eq!(run(0, "SET n 1", repeat).await.unwrap_err().code(), Code::InvalidArgument);
}
