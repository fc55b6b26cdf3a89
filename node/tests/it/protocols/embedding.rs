//! Nodes and backends as another program builds them.

use crate::support::{cluster::eventually, ports::free_addresses};
use futures::{future::BoxFuture, stream::BoxStream};
use shoal_membership::{
    Env, Seed,
    env::{MemoryState, SystemClock},
};
use shoal_node::{
    Node, RunningNode, Sockets,
    config::{ListenAddresses, NodeConfig},
    coordinator::{BatchedReads, CoordinatorError, Expiry, RequestOptions, ValueReader},
    frontend::{Answered, Backend, Command, Reply, Waiting},
    metrics::Tally,
};
use shoal_proto::types::{Consistency, Key, UnixMillis, Value};
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

/// Starts a cluster, and waits until it is ready.
async fn start(addresses: &[ListenAddresses]) -> Vec<RunningNode> {
    let seeds: Vec<_> = addresses.iter().map(|listen| listen.gossip).collect();
    let mut nodes = Vec::new();
    for (seed, listen) in (1..).zip(addresses) {
        let (clock, state) = (Arc::new(SystemClock::default()), Arc::new(MemoryState::default()));
        let env = Env { clock, seed: Seed(seed), state, snapshot: None };
        let sockets = Sockets::bind(listen).await.unwrap();
        nodes.push(Node::start(NodeConfig::local(*listen, &seeds), env, sockets).await.unwrap());
    }
    eventually("all nodes are ready", async || nodes.iter().all(|node| node.info().is_ready())).await;
    nodes
}

fn at(level: Consistency) -> RequestOptions {
    let timeout = Some(Duration::from_secs(30));
    RequestOptions { consistency: Some(level), timeout, ..RequestOptions::default() }
}

/// Writes a key to all its owners, and returns it with its value.
async fn fill(node: &RunningNode) -> (Key, Value) {
    let (key, value, all) = (Key::new("k").unwrap(), Value::new("v").unwrap(), at(Consistency::All));
    eventually("all owners take a write", async || {
        node.coordinator().set(key.clone(), value.clone(), Expiry::Never, &all).await.is_ok()
    })
    .await;
    (key, value)
}

#[tokio::test]
async fn local_nodes_of_one_process_form_a_cluster() {
    let nodes = start(&[free_addresses(), free_addresses(), free_addresses()]).await;
    let (key, value) = fill(&nodes[0]).await;
    for node in &nodes {
        eventually("three owners answer", async || {
            let found = node.coordinator().get(key.clone(), &at(Consistency::All)).await;
            found.is_ok_and(|found| found.value.as_ref() == Some(&value) && found.outcome.answered == 3)
        })
        .await;
    }
    futures::future::join_all(nodes.into_iter().map(RunningNode::shutdown)).await;
}

#[test]
fn a_local_node_has_as_many_owners_as_its_seeds_allow() {
    let nodes: [_; 5] = ListenAddresses::free().unwrap();
    let seeds = nodes.map(|node| node.gossip);
    let replicas = [0, 1, 2, 3, 5].map(|count| NodeConfig::local(nodes[0], &seeds[..count]).replicas);
    assert_eq!(replicas, [1, 1, 2, 3, 3]);
    assert_eq!(NodeConfig::local(nodes[0], &[]).seeds, [seeds[0].to_string()]);
}

#[test]
fn a_scoped_address_names_a_local_node() {
    let listen = ListenAddresses { gossip: "[fe80::1%2]:7382".parse().unwrap(), ..free_addresses() };
    assert_eq!(NodeConfig::local(listen, &[]).node_id.as_str(), "[fe80::1]:7382");
}

#[test]
fn free_addresses_are_distinct_and_on_loopback() {
    let nodes: [_; 20] = ListenAddresses::free().unwrap();
    let tcp: BTreeSet<_> = nodes.iter().flat_map(|node| [node.resp, node.http, node.grpc]).collect();
    let udp: BTreeSet<_> = nodes.iter().map(|node| node.gossip).collect();
    assert_eq!((tcp.len(), udp.len()), (60, 20));
    assert!(tcp.iter().chain(&udp).all(|address| address.ip().is_loopback() && address.port() != 0));
}

/// Declares a backend with the given methods, and with required ones that the tests never call.
macro_rules! backend {
    ($name:ty { $($method:item)* }) => {
        impl Backend for $name {
            $($method)*
            fn now(&self) -> UnixMillis { unreachable!() }
            fn hears_of(&self, _: &Key) -> Option<u64> { unreachable!() }
            fn tally(&self) -> Tally { unreachable!() }
            fn prefetch(&self, _: &mut dyn Iterator<Item = &[u8]>) { unreachable!() }
            fn show(&self, _: &[u8], _: Option<Consistency>, _: UnixMillis, _: &mut Tally, _: ValueReader<'_>) -> bool {
                unreachable!()
            }
            fn take(&self, _: &mut BatchedReads, _: &[u8], _: Option<Consistency>, _: &mut Tally, _: ValueReader<'_>) -> bool {
                unreachable!()
            }
            fn confirm<'a>(&'a self, _: &'a mut BatchedReads, _: RequestOptions) -> BoxFuture<'a, Duration> {
                unreachable!()
            }
            fn try_execute(
                &self, _: Command, _: &RequestOptions, _: UnixMillis, _: &mut Tally,
            ) -> Result<Result<Reply, CoordinatorError>, Command> {
                unreachable!()
            }
            fn conclude(&self, _: &mut Tally) { unreachable!() }
            fn execute(&self, _: Command, _: RequestOptions) -> BoxFuture<'_, Result<Reply, CoordinatorError>> {
                unreachable!()
            }
            fn execute_each(&self, _: Vec<Waiting>) -> BoxStream<'_, Answered> { unreachable!() }
        }
    };
}

struct NeitherName;
backend!(NeitherName {});

/// Notes that its method was called.
#[derive(Default)]
struct OldName(AtomicBool);
backend!(OldName {
    fn digest_reads(&self, now: UnixMillis) -> BatchedReads {
        self.0.store(true, Relaxed);
        NeitherName.batched_reads(now)
    }
});

#[derive(Default)]
struct NewName(AtomicBool);
backend!(NewName {
    fn batched_reads(&self, now: UnixMillis) -> BatchedReads {
        self.0.store(true, Relaxed);
        NeitherName.batched_reads(now)
    }
});

#[test]
fn frontends_reach_a_backend_under_either_name() {
    let (old, new) = (OldName::default(), NewName::default());
    assert!(old.batched_reads(UnixMillis(1)).is_empty() && old.0.load(Relaxed));
    assert!(new.batched_reads(UnixMillis(1)).is_empty() && new.0.load(Relaxed));
}

#[tokio::test]
#[expect(deprecated, reason = "older programs call the old name")]
async fn a_backend_batches_reads_with_either_name_or_none() {
    let nodes = start(&[free_addresses(), free_addresses()]).await;
    let (key, _) = fill(&nodes[0]).await;
    let (coordinator, old, new) = (nodes[0].coordinator(), OldName::default(), NewName::default());
    for backend in [&NeitherName as &dyn Backend, &old, &new] {
        for begin in [Backend::batched_reads, Backend::digest_reads] {
            eventually("the other owner confirms a read of the batch", async || {
                let mut reads = begin(backend, coordinator.now());
                let level = Some(Consistency::Quorum);
                let is_taken = coordinator.take(&mut reads, key.as_bytes(), level, &mut |_, _| {});
                coordinator.confirm(&mut reads, &at(Consistency::Quorum)).await;
                is_taken && reads.stands(0)
            })
            .await;
        }
    }
    futures::future::join_all(nodes.into_iter().map(RunningNode::shutdown)).await;
}
