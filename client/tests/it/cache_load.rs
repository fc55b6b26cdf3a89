//! Loaders that borrow, and loaders of batches.

use crate::fake_cluster::{FakeCluster, eventually};
use crate::fake_node::LONG;
use shoal_client::{Bytes, Cache, Error};
use std::{sync::Mutex, time::Duration};
use tokio::sync::Semaphore;

/// Every id but 0 has a row. Queries are answered as often as the gate allows.
struct Database {
    queries: Mutex<Vec<Vec<u32>>>,
    gate: Semaphore,
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("no such row")]
struct NoRow;

impl Database {
    fn new(answers: usize) -> Self {
        Self { queries: Mutex::default(), gate: Semaphore::new(answers) }
    }

    fn queries(&self) -> Vec<Vec<u32>> {
        self.queries.lock().unwrap().clone()
    }

    async fn rows(&self, ids: &[u32]) -> Result<Vec<(u32, String)>, NoRow> {
        self.queries.lock().unwrap().push(ids.to_vec());
        self.gate.acquire().await.unwrap().forget();
        Ok(ids.iter().rev().filter(|id| **id > 0).map(|id| (*id, id.to_string())).collect())
    }

    async fn row(&self, id: u32) -> Result<String, NoRow> {
        Ok(self.rows(&[id]).await?.pop().ok_or(NoRow)?.1)
    }

    async fn check_batch(&self, cache: &Cache, ids: &[u32]) {
        let values =
            cache.get_or_load_many(ids, async |missing| self.rows(&missing).await).timeout(LONG).await;
        let expected = ids.iter().map(|id| (*id > 0).then(|| Bytes::from(id.to_string())));
        assert_eq!(values.unwrap(), Vec::from_iter(expected));
    }
}

#[tokio::test]
async fn a_loader_may_borrow_in_a_spawned_task() {
    let cache = Cache::from(FakeCluster::start_with_leases(9).await.connect().await);
    let task = tokio::spawn(async move {
        let database = Database::new(9);
        assert_eq!(cache.get_or_load(1, || database.row(1)).await?, "1");
        assert_eq!(cache.get_or_load(1, async || database.row(2).await).await?, "1");
        cache.delete(1).await?;
        cache.get_or_load_many(&[1, 2], async |ids| database.rows(&ids).await).await?;
        Ok::<_, Error<NoRow>>(database.queries())
    });
    assert_eq!(task.await.unwrap().unwrap(), [vec![1], vec![1, 2]]);
}

#[tokio::test]
async fn waiters_share_an_error_of_their_own_type_and_otherwise_load() {
    let (cluster, database) = (FakeCluster::start_with_leases(9).await, Database::new(0));
    let cache = Cache::from(cluster.connect().await);
    let others = async {
        eventually("the load begins", || database.queries().len() == 1).await;
        let release = async {
            eventually("all have read", || cluster.calls()[0] == 3).await;
            cache.get("behind their answers").await.unwrap();
            database.gate.add_permits(9);
        };
        tokio::join!(
            cache.get_or_load(0, || database.row(0)),
            cache.get_or_load(0, async || Ok::<_, ()>("own")),
            release
        )
    };
    let (first, (alike, unlike, ())) = tokio::join!(cache.get_or_load(0, || database.row(0)), others);
    assert_eq!([first.unwrap_err().loader(), alike.unwrap_err().loader()], [Some(&NoRow); 2]);
    assert_eq!((unlike.unwrap(), database.queries().len()), ("own".into(), 1));
}

#[tokio::test]
async fn a_batch_loads_each_missing_key_once_in_one_query() {
    let (cluster, database) = (FakeCluster::start_with_leases(9).await, Database::new(9));
    let cache = Cache::from(cluster.connect().await);
    cache.set(2, "2").await.unwrap();
    for ids in [&[3, 2, 0, 1, 3, 0][..], &[1, 2, 3], &[]] {
        database.check_batch(&cache, ids).await;
    }
    assert_eq!(database.queries(), [[3, 0, 1]]);
    eventually("the absent row's lease is released", || cluster.nodes[0].seen(|it| it.leases.is_empty()))
        .await;
}

#[tokio::test]
async fn a_batch_loads_its_own_part_while_others_load_the_rest() {
    let (cluster, database) = (FakeCluster::start_with_leases(9).await, Database::new(0));
    let [cache, remote] = [cluster.connect().await, cluster.connect().await].map(Cache::from);
    let after = async |queries| eventually("a query begins", || database.queries().len() == queries).await;
    let batch = async |queries, cache, ids| {
        after(queries).await;
        database.check_batch(cache, ids).await;
    };
    tokio::join!(batch(0, &cache, &[1]), batch(1, &remote, &[1, 2]), batch(2, &cache, &[1, 2, 3]), async {
        after(3).await;
        database.gate.add_permits(9);
    });
    assert_eq!(database.queries(), [[1], [2], [3]]);
}

#[tokio::test]
async fn a_batch_is_split_where_the_cluster_grants_fewer_leases() {
    let (cluster, database) = (FakeCluster::start_with_leases(2).await, Database::new(9));
    database.check_batch(&cluster.connect().await.into(), &[1, 2, 3, 4, 5]).await;
    assert_eq!(Vec::from_iter(database.queries().iter().map(Vec::len)), [2, 2, 1]);
}

#[tokio::test]
async fn the_caller_that_refreshes_gets_the_new_value_or_else_the_present_one() {
    let cluster = FakeCluster::start_alone().await;
    let cache = Cache::from(cluster.connect().await);
    let read = async |row: Result<&'static str, NoRow>| {
        let load = async || {
            // A refresh is due when a load takes about as long as the value has left. A longer sleep only makes that more likely.
            tokio::time::sleep(Duration::from_millis(10)).await;
            row
        };
        assert!(cache.stats().calls < 1_000, "no early load");
        cache.get_or_load("k", load).await.unwrap()
    };
    read(Ok("old")).await;
    cluster.nodes[0].change(|seen| seen.ttl_ms = 1);
    while cache.stats().early_loads == 0 {
        assert_eq!(read(Err(NoRow)).await, "old");
    }
    while read(Ok("new")).await == "old" {}
    assert_eq!(cache.stats().early_loads, 2);
    assert_eq!(cache.get("k").await.unwrap().unwrap(), "new");
}
