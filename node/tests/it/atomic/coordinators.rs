//! Atomic operations through the coordinators of real nodes.

use crate::support::cluster::{TestCluster, eventually};
use futures::future::join_all;
use shoal_node::coordinator::{CoordinatorError, Expiry, ExpiryCondition, RequestOptions};
use shoal_proto::types::{Consistency, Key, OperationNumber, Output, Program, UnixMillis, Value};
use std::{sync::Arc, time::Duration};

fn key(name: &'static str) -> Key {
    Key::new(name).unwrap()
}

fn at(level: Consistency) -> RequestOptions {
    RequestOptions {
        consistency: Some(level),
        timeout: Some(Duration::from_secs(30)),
        ..RequestOptions::default()
    }
}

impl TestCluster {
    async fn add(
        &self,
        node: usize,
        name: &'static str,
        amount: i64,
        number: Option<OperationNumber>,
    ) -> Result<i64, CoordinatorError> {
        let program = Arc::new(Program::on(key(name), "INCRBY", [amount.to_string().into()]));
        match self.node(node).coordinator().perform(program, number, &at(Consistency::One)).await? {
            Output::Integer(count) => Ok(count),
            other => panic!("{other:?}"),
        }
    }

    async fn count(&self, node: usize, name: &'static str) -> i64 {
        self.add(node, name, 1, None).await.unwrap()
    }

    async fn counted(&self, node: usize, name: &'static str, level: Consistency) -> Option<i64> {
        let value = self.node(node).coordinator().get(key(name), &at(level)).await.unwrap().value?;
        Some(std::str::from_utf8(value.as_bytes()).unwrap().parse().unwrap())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_that_outlasts_a_fifth_of_the_timeout_runs_again_and_takes_effect_once() {
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = Duration::from_secs(8)).await;
    // Each turn scans a megabyte, so that the time passes before the steps run out.
    let source = "local n, s = redis.call('INCR', KEYS[1]), ('x'):rep(1e6) local t = s .. 'y' \
        while os.clock() < 1.7 do local _ = s < t end return n";
    let count =
        redis::cmd("EVAL").arg(source).arg(1).arg("n").query_async(&mut cluster.connect(0).await).await;
    assert_eq!(count, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn callers_of_all_nodes_get_each_count_once_and_share_rounds() {
    let cluster = TestCluster::start(4).await;
    let mut counts = join_all((0..600).map(|turn| cluster.count(turn % 4, "hits"))).await;
    counts.sort_unstable();
    assert_eq!(counts, (1..=600).collect::<Vec<_>>());
    let rounds: u64 = (0..4).map(|node| cluster.metric(node, "shoal_atomic_rounds_total")).sum();
    assert!((3..600).contains(&rounds), "{rounds} rounds");

    let first = ExpiryCondition { exists: Some(false), later: None };
    let expire = async |turn: usize| {
        let (coordinator, expiry) =
            (cluster.node(turn % 4).coordinator(), Expiry::After(Duration::from_secs(900)));
        coordinator.expire_if(key("hits"), expiry, first, &at(Consistency::One)).await.unwrap().existed
    };
    assert_eq!(join_all((0..40).map(expire)).await.into_iter().filter(|won| *won).count(), 1);
    assert_eq!(cluster.counted(0, "hits", Consistency::Quorum).await, Some(600));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn plain_requests_and_atomic_operations_through_one_node_see_each_other() {
    let cluster = TestCluster::start(3).await;
    let one = at(Consistency::One);
    for (node, name) in ["a", "{a}b", "{a}c"].into_iter().enumerate() {
        let coordinator = cluster.node(node).coordinator();
        for start in (0..200).step_by(10) {
            coordinator
                .try_set(&key(name), &Value::new(start.to_string()).unwrap(), Expiry::Never, &one)
                .unwrap()
                .unwrap();
            assert_eq!(cluster.count(node, name).await, start + 1);
            assert_eq!(cluster.counted(node, name, Consistency::One).await, Some(start + 1));
        }
        for seconds in [9_000, 600] {
            let ttl = Duration::from_secs(seconds);
            assert!(coordinator.expire(key(name), Expiry::After(ttl), &one).await.unwrap().existed);
            cluster.count(node, name).await;
            let left = coordinator.get(key(name), &one).await.unwrap().outcome.ttl.unwrap();
            assert!(ttl / 2 < left && left <= ttl, "{left:?} of {ttl:?}");
        }
        coordinator.delete(key(name), &one).await.unwrap();
        assert_eq!(cluster.count(node, name).await, 1);
        coordinator.operations().keyspaces.flush(&bytes::Bytes::new(), false, &one).await.unwrap();
        assert_eq!([cluster.count(node, name).await, cluster.count(node, name).await], [1, 2]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_numbered_operation_happens_once_while_each_node_dies_and_returns_empty() {
    let mut cluster = TestCluster::start(3).await;
    let mut previous = None;
    for dying in 0..3 {
        let (other, count) = ((dying + 1) % 3, 2 * dying as i64 + 1);
        let issued = UnixMillis(cluster.node(dying).coordinator().now().0 + 400);
        let first = OperationNumber { id: dying as u128, issued, is_repeat: false };
        let repeat = Some(OperationNumber { is_repeat: true, ..first });
        assert_eq!(cluster.add(dying, "n", 1, Some(first)).await, Ok(count));
        cluster.kill_node(dying).await;
        assert_eq!(cluster.add(other, "n", 1, repeat).await, Ok(count));
        let reused = cluster.add(other, "n", 7, repeat).await;
        assert!(matches!(reused, Err(CoordinatorError::Invalid(_))), "{reused:?}");
        assert_eq!(cluster.count(other, "n").await, count + 1);

        cluster.start_node(dying).await;
        cluster.wait_ready().await;
        eventually("the node is in sight again, and the time past all ballots", async || {
            let is_whole = |node| cluster.node(node).local().cluster.view().living().len() == 3;
            (0..3).all(is_whole) && cluster.node(other).coordinator().now() > issued
        })
        .await;
        assert_eq!(cluster.counted(dying, "n", Consistency::Quorum).await, Some(count + 1));
        // Two owners have restarted since then, so no quorum can rule it out.
        if let Some(previous) = previous.replace(first) {
            let forgotten = Some(OperationNumber { id: 99, ..previous });
            assert_eq!(
                cluster.add(dying, "n", 1, forgotten).await,
                Err(CoordinatorError::TooLate { maybe: false })
            );
        }
    }
    cluster.kill_node(0).await;
    cluster.kill_node(1).await;
    let program = Arc::new(Program::on(key("n"), "INCRBY", ["1".into()]));
    let hasty = RequestOptions { timeout: Some(Duration::from_millis(500)), ..RequestOptions::default() };
    let alone = cluster.node(2).coordinator().perform(program, None, &hasty).await;
    assert!(
        matches!(alone, Err(CoordinatorError::Unavailable { .. } | CoordinatorError::Timeout { .. })),
        "{alone:?}"
    );
    assert_eq!(cluster.counted(2, "n", Consistency::One).await, Some(6));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_owner_leads_when_the_first_has_no_lease() {
    let cluster = TestCluster::start(3).await;
    let view = cluster.node(0).local().cluster.view();
    let first = &view.member(view.owners(view.vnode_of(b"hits").unwrap())[0]).node_id;
    let leader = cluster.nodes.iter().position(|node| node.config.node_id == *first).unwrap();
    cluster.node(leader).local().cluster.set_lease(Some(tokio::time::Instant::now()));
    assert_eq!(cluster.count((leader + 1) % 3, "hits").await, 1);
}
