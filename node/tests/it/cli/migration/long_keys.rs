//! A live import follows collections beyond 8 MiB, and does not copy them for each change.

use super::{Redis, ask, cluster, describe, run, send, source::following};
use redis::Value;

/// Adds 100 elements of 90 kB to a list, a stream and a set.
const FILL: &[u8] = b"for i = 1, 100 do
    local element = i .. string.rep('v', 90000)
    redis.call('RPUSH', 'jobs', element)
    redis.call('XADD', 'events', i, 'f', element)
    redis.call('SADD', 'todo', element, i)
end";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Redis 7 or Valkey"]
async fn consumers_of_long_collections_are_followed_without_copies() {
    let redis = Redis::start("").await;
    let (source, (cluster, target)) = (&redis.client, cluster(1).await);
    send::<()>(source, "EVAL ? 0", FILL).await.unwrap();
    run(source, "SADD done 0; SET waits 0; RPUSH {jobs}a 1 2").await;
    let mut import = following(&cluster, &redis.url()).await;

    run(
        source,
        "XGROUP CREATE events group 0; XGROUP CREATE events gone $; XGROUP CREATECONSUMER events group idle",
    )
    .await;
    run(
        source,
        "XREADGROUP GROUP group a COUNT 5 STREAMS events >; XACK events group 1; XCLAIM events group b 0 2",
    )
    .await;
    run(
        source,
        "XREADGROUP GROUP group a COUNT 2 NOACK STREAMS events >; XAUTOCLAIM events group c 0 4 COUNT 1",
    )
    .await;
    run(source, "XGROUP DESTROY events gone; XGROUP DELCONSUMER events group b; SMOVE todo done 7").await;
    run(source, "RPOPLPUSH jobs jobs").await;
    // More edits of one key than a request takes.
    send::<()>(source, "EVAL ? 0", b"for i = 1, 6000 do redis.call('RPUSH', 'jobs', i) end").await.unwrap();
    redis.wait("waits").await;
    assert_eq!(redis.dumps().await, 1, "only that of the check before the snapshot");
    run(source, "LMOVE jobs active LEFT RIGHT; RPOPLPUSH jobs active").await;
    redis.wait("waits").await;
    assert!(redis.dumps().await <= 3, "only the destination is copied");

    // A list is a queue from its first move on, and its next copy shows that a push may create it. Each step gets a batch of its
    // own, because the number of copies depends on where batches end.
    for (step, copies) in [
        ("LMOVE active jobs RIGHT LEFT", 0),
        ("LPUSH inbox 0", 1),
        ("RPOPLPUSH inbox jobs", 0),
        // With the two lists that it feeds.
        ("LPUSH inbox 1", 3),
        ("RPOPLPUSH inbox jobs", 0),
    ] {
        let before = redis.dumps().await;
        run(source, step).await;
        redis.wait("waits").await;
        assert_eq!(redis.dumps().await - before, copies, "{step}");
    }

    let copies = redis.dumps().await;
    for _ in 0..5 {
        run(source, "LPUSH inbox new; RPOPLPUSH inbox jobs; LMOVE jobs active RIGHT LEFT").await;
        run(
            source,
            "LMOVE active jobs LEFT RIGHT; RPOPLPUSH jobs active; RENAME {jobs}a {jobs}b; MOVE {jobs}b 1",
        )
        .await;
        run(source, "SELECT 1; MOVE {jobs}b 0; SELECT 0; RENAMENX {jobs}b {jobs}a").await;
        redis.wait("waits").await;
    }
    assert_eq!(redis.dumps().await, copies, "moves and renames are replayed");

    run(source, "RENAME todo renamed").await;
    import.signal("INT");
    assert_eq!(import.ended().await.code(), Some(0), "{}", import.stdout());
    for key in ["jobs", "active", "events", "todo", "renamed", "done", "inbox", "{jobs}a", "{jobs}b"] {
        assert!(describe(&target, key).await == describe(source, key).await, "{key}");
    }
    let next = async |client| ask::<Value>(client, "XREADGROUP GROUP group a COUNT 1 STREAMS events >").await;
    assert!(next(&target).await == next(source).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fields_that_expire_during_a_replay_stay_until_the_source_ends_them() {
    let (_cluster, target) = cluster(1).await;
    run(&target, "HSET h stays 1 renewed 1 ended 1").await;
    // The source has run these long ago.
    for edit in [
        "7 HPEXPIREAT h 1000 FIELDS 2 renewed ended",
        "8 HSETEX h PXAT 2000 FIELDS 1 new 1",
        "4 HINCRBY h renewed 1",
        "5 HPERSIST h FIELDS 1 renewed",
        "3 HDEL h ended",
    ] {
        run(&target, &format!("SHOAL.REPLAY h {edit}")).await;
    }
    assert_eq!(ask::<Vec<String>>(&target, "HGETALL h").await, ["stays", "1", "renewed", "2"]);
    assert!(send::<()>(&target, "SHOAL.REPLAY h 5 HPERSIST h FIELDS 1 ended", b"").await.is_err());
}

impl Redis {
    /// How often it has run `DUMP`.
    async fn dumps(&self) -> u32 {
        let statistics: String = ask(&self.client, "INFO commandstats").await;
        statistics.split_once("cmdstat_dump:calls=").unwrap().1.split(',').next().unwrap().parse().unwrap()
    }
}
