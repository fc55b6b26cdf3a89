//! Clusters of real nodes in this process, on ports of their own.

use crate::support::{
    ports::{free_addresses, is_free},
    raw,
};
use redis::{AsyncConnectionConfig, Client, FromRedisValue, RedisResult, aio::MultiplexedConnection};
use shoal_client::ClientConfig;
use shoal_membership::{
    Clock, Env, Secrets, Seed, StateFile,
    config::GossipConfig,
    env::{MemorySnapshot, MemoryState, SnapshotFile, SystemClock},
};
use shoal_node::{
    Node, NodeError, RunningNode, Sockets, StartOptions,
    admin::ClusterInfo,
    config::{ListenAddresses, NodeConfig},
};
use shoal_proto::types::{Consistency, UnixMillis};
use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::Instant;

/// Generous: two noisy cores may run all tests at once.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) struct TestNode {
    pub(crate) config: NodeConfig,
    pub(crate) options: StartOptions,
    pub(crate) state: Arc<MemoryState>,
    /// Where its memory goes when it stops, if anywhere.
    pub(crate) snapshot: Option<Arc<MemorySnapshot>>,
    pub(crate) clock: Arc<WrongClock>,
    pub(crate) running: Option<RunningNode>,
}

/// The machine's clocks, but the wall clock is off by so many milliseconds.
#[derive(Default)]
pub(crate) struct WrongClock {
    system: SystemClock,
    pub(crate) ahead_ms: AtomicI64,
    /// Time that has passed on the monotonic clock, and on no timer.
    pub(crate) slept_ms: AtomicU64,
}

impl Clock for WrongClock {
    fn wall(&self) -> UnixMillis {
        UnixMillis(self.system.wall().0.saturating_add_signed(self.ahead_ms.load(Ordering::SeqCst)))
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic() + Duration::from_millis(self.slept_ms.load(Ordering::SeqCst))
    }
}

pub(crate) struct TestCluster {
    pub(crate) nodes: Vec<TestNode>,
}

impl TestCluster {
    /// Starts `count` nodes with N=3 and the default timeouts, and waits until all are ready and know each other.
    pub(crate) async fn start(count: usize) -> Self {
        Self::start_with(count, |config| {
            config.request_timeout = NodeConfig::local(config.listen, &[]).request_timeout
        })
        .await
    }

    pub(crate) async fn start_with(count: usize, change: impl Fn(&mut NodeConfig)) -> Self {
        let mut cluster = Self::prepare(count, change);
        for i in 0..count {
            cluster.start_node(i).await;
        }
        cluster.wait_known().await;
        cluster
    }

    /// Waits until all nodes are ready, and gossip has told each of them so.
    pub(crate) async fn wait_known(&self) {
        self.wait_ready().await;
        let count = self.nodes.len();
        eventually("all nodes know each other's frontends, and that they are ready", async || {
            let replicas = self.nodes[0].config.replicas;
            let knows = |i| self.info(i).slot_ranges().iter().all(|range| range.owners.len() == replicas);
            let ready = |i| {
                let nodes = self.info(i).status().nodes;
                nodes.len() == count && nodes.iter().all(|node| node.live && node.info.ready)
            };
            (0..count).all(|i| knows(i) && ready(i))
        })
        .await;
    }

    /// Nodes that are yet to be started.
    pub(crate) fn prepare(count: usize, change: impl Fn(&mut NodeConfig)) -> Self {
        let listen: Vec<ListenAddresses> = (0..count).map(|_| free_addresses()).collect();
        let seeds: Vec<String> = listen.iter().map(|l| l.gossip.to_string()).collect();
        let nodes = listen.into_iter().map(|listen| {
            let mut config = config(listen, seeds.clone(), count.min(3));
            change(&mut config);
            TestNode {
                config,
                options: StartOptions::default(),
                state: Arc::default(),
                snapshot: None,
                clock: Arc::default(),
                running: None,
            }
        });
        Self { nodes: nodes.collect() }
    }

    pub(crate) async fn start_node(&mut self, i: usize) {
        let node = &mut self.nodes[i];
        let (clock, config, state) = (node.clock.clone(), node.config.clone(), node.state.clone());
        let snapshot = node.snapshot.clone().map(|file| file as _);
        let running = start_by(node.options.clone(), clock, config, state, snapshot).await;
        node.running = Some(running.unwrap());
    }

    /// Ends a node without a chance to tidy up, and waits until its ports are free.
    pub(crate) async fn kill_node(&mut self, i: usize) {
        self.nodes[i].running = None;
        let ListenAddresses { resp, http, grpc, gossip, .. } = self.nodes[i].config.listen;
        eventually("its ports are free", async || [resp, http, grpc, gossip].into_iter().all(is_free)).await;
    }

    pub(crate) async fn stop_node(&mut self, i: usize) {
        if let Some(running) = self.nodes[i].running.take() {
            running.shutdown().await.leave_memory();
        }
    }

    /// Waits until all nodes that run are ready.
    pub(crate) async fn wait_ready(&self) {
        eventually("all nodes are ready", async || {
            self.nodes.iter().all(|n| n.running.as_ref().is_none_or(|r| r.info().is_ready()))
        })
        .await;
    }

    pub(crate) fn resp(&self, i: usize) -> SocketAddr {
        self.nodes[i].config.listen.resp
    }

    pub(crate) fn http(&self, i: usize) -> SocketAddr {
        self.nodes[i].config.listen.http
    }

    pub(crate) async fn connect(&self, i: usize) -> MultiplexedConnection {
        connect(self.resp(i)).await
    }

    pub(crate) fn node(&self, i: usize) -> &RunningNode {
        self.nodes[i].running.as_ref().expect("the node was stopped")
    }

    pub(crate) fn info(&self, i: usize) -> Arc<dyn ClusterInfo> {
        self.node(i).info()
    }

    pub(crate) fn metric(&self, i: usize, name: &str) -> u64 {
        raw::metric(&self.info(i).metrics_text(), name)
    }

    /// Requests of an operation that node `i` has coordinated.
    pub(crate) fn requests(&self, i: usize, operation: &str) -> u64 {
        let label = format!("operation=\"{operation}\"");
        raw::metric_sum(&self.info(i).metrics_text(), "shoal_requests_total", &label)
    }

    /// The live values node `i` holds itself, by key.
    pub(crate) fn held(&self, i: usize) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let entries = self.node(i).dump().into_iter();
        entries
            .filter_map(|(key, entry)| Some((key.as_bytes().to_vec(), entry.value()?.as_bytes().to_vec())))
            .collect()
    }
}

/// Starts one node.
pub(crate) async fn start(config: NodeConfig, state: Arc<dyn StateFile>) -> Result<RunningNode, NodeError> {
    start_by(StartOptions::default(), Arc::new(SystemClock::default()), config, state, None).await
}

async fn start_by(
    options: StartOptions,
    clock: Arc<dyn Clock>,
    config: NodeConfig,
    state: Arc<dyn StateFile>,
    snapshot: Option<Arc<dyn SnapshotFile>>,
) -> Result<RunningNode, NodeError> {
    let seed = Seed(config.listen.gossip.port().into());
    let env = Env { clock, seed, state, snapshot };
    let sockets = bind(&config.listen).await?;
    Node::start_with(options, config, env, sockets).await
}

/// Its ports are free, or will be in a moment: a frontend whose last connection outlives the drain of a node that stops has its
/// port a little longer, and a process that another test starts has all that is open here until it runs its own program.
async fn bind(listen: &ListenAddresses) -> Result<Sockets, NodeError> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match Sockets::bind(listen).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            bound => return Ok(bound?),
        }
    }
}

pub(crate) async fn connect(resp: SocketAddr) -> MultiplexedConnection {
    connect_by(&format!("redis://{resp}/")).await.unwrap()
}

/// A connection by a URL, which may say more than where the node is.
pub(crate) async fn connect_by(url: &str) -> RedisResult<MultiplexedConnection> {
    let patient = AsyncConnectionConfig::new()
        .set_connection_timeout(Some(PATIENCE))
        .set_response_timeout(Some(PATIENCE));
    Client::open(url)?.get_multiplexed_async_connection_with_config(&patient).await
}

/// A client that a slow machine does not make fail.
pub(crate) fn patient() -> ClientConfig {
    let (timeout, connect_timeout) = (Duration::from_secs(10), Duration::from_secs(10));
    // A busy machine must not move a call to another owner.
    ClientConfig { timeout, connect_timeout, hedge_after: Some(timeout), ..ClientConfig::default() }
}

/// Sends the words of `line`.
pub(crate) async fn ask<T: FromRedisValue>(node: &MultiplexedConnection, line: &str) -> RedisResult<T> {
    redis::Cmd::new().arg(line.split(' ').collect::<Vec<_>>()).query_async(&mut node.clone()).await
}

/// The owners of `key` as places in `nodes`, its leader first. Waits until three of them live.
pub(crate) async fn owners(nodes: &[ListenAddresses], key: &str) -> Vec<usize> {
    let (client, slot) = (connect(nodes[0].resp).await, shoal_membership::ring::slot(key.as_bytes()));
    let mut places = Vec::new();
    eventually("three owners live", async || {
        let ranges: Vec<Vec<redis::Value>> = ask(&client, "CLUSTER SLOTS").await.unwrap();
        let number = |value: &redis::Value| redis::from_redis_value_ref::<u16>(value).unwrap();
        let range = ranges.iter().find(|range| (number(&range[0])..=number(&range[1])).contains(&slot));
        let ports =
            range.iter().flat_map(|range| &range[2..]).map(|owner| number(&owner.as_sequence().unwrap()[1]));
        places = ports.filter_map(|port| nodes.iter().position(|node| node.resp.port() == port)).collect();
        places.len() == 3
    })
    .await;
    places
}

/// A command at a level.
pub(crate) fn at(level: Consistency, name: &str) -> redis::Cmd {
    let mut command = redis::cmd("CL");
    command.arg(level.name()).arg(name);
    command
}

/// Waits for a condition. Many checks start a process, so the pauses grow with the wait.
pub(crate) async fn eventually(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !holds().await {
        assert!(began.elapsed() < PATIENCE, "not within {PATIENCE:?}: {what}");
        tokio::time::sleep(
            (began.elapsed() / 10).clamp(Duration::from_millis(10), Duration::from_millis(200)),
        )
        .await;
    }
}

/// The first answer to `command` that is no error. With the default timeout, a busy machine fails a request now and then.
pub(crate) async fn answer<T: FromRedisValue>(command: &redis::Cmd, client: &mut MultiplexedConnection) -> T {
    let mut result = None;
    eventually("a request succeeds", async || {
        result = command.query_async(client).await.inspect_err(|error| eprintln!("{error}")).ok();
        result.is_some()
    })
    .await;
    result.unwrap()
}

/// Few vnodes start quickly, and no round of edits times out on a busy machine.
pub(crate) fn for_edits(config: &mut NodeConfig) {
    config.vnodes = 16;
    config.request_timeout = Duration::from_secs(30);
}

pub(crate) fn config(listen: ListenAddresses, seeds: Vec<String>, replicas: usize) -> NodeConfig {
    NodeConfig {
        cluster: "test".into(),
        secrets: Secrets::new(["a secret of the tests"]),
        seeds,
        // Many nodes share a busy machine: more rounds would take all of its time, and nobody would be heard in time.
        gossip: GossipConfig { interval: Duration::from_millis(250), ..GossipConfig::local() },
        replicas,
        request_timeout: Duration::from_secs(5),
        max_memory: 256 << 20,
        ..NodeConfig::local(listen, &[])
    }
}
