//! Processes that load rows through the real client.

use super::{World, resp::Connections};
use crate::{
    invariants::leases::Event,
    judges,
    scripts::leases::{Move, traffic},
};
use futures::future::join_all;
use parking_lot::Mutex;
use shoal_client::{CallOptions, Client, ClientConfig, Loaded, Routing, Source};
use shoal_proto::types::{Consistency, Key, Output, Value};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

const RECOVERY: Duration = Duration::from_secs(30);

/// The source.
#[derive(Default)]
struct Rows {
    versions: BTreeMap<u16, u32>,
    /// The versions whose deletion from the cache is acknowledged.
    floors: BTreeMap<u16, u32>,
}

#[derive(Clone)]
struct Loaders {
    world: Arc<World>,
    rows: Arc<Mutex<Rows>>,
}

pub(super) async fn run(world: Arc<World>) {
    let (loaders, mut calls) = (Loaders { world: world.clone(), rows: Arc::default() }, Vec::new());
    // Nodes agree on the grantor once gossip tells each that all others live.
    sleep(world.options.gossip_interval * 8).await;
    if let Some(moves) = &world.plan.script.loaders {
        let owners = world.cluster.owners_of(&key(0));
        loaders.play(&[&moves[..], &[Move::Await]].concat(), &owners, &mut calls).await;
    } else {
        loaders.note(Event::Fault);
        for turn in (0..).take_while(|_| world.goes_on("loaders")) {
            let rng = &mut world.options.stream(&format!("loaders {turn}"));
            let moves = traffic(rng);
            if let Some((node, _)) = world.turn("loaders", None, rng).await {
                loaders.play(&moves[..2], &[node; 3], &mut calls).await;
            }
        }
    }
    world.await_audit().await;
    join_all(calls).await;
}

fn key(row: u16) -> Key {
    Key::new(format!("row:{row}")).expect("a short key")
}

impl Loaders {
    async fn play(&self, moves: &[Move], nodes: &[usize], calls: &mut Vec<tokio::task::JoinHandle<()>>) {
        let cluster = &self.world.cluster;
        for next in moves {
            match *next {
                Move::Load(via, row, ms) => {
                    calls.push(tokio::spawn(self.clone().call(nodes[via], row, ms, self.world.number())))
                }
                Move::Abandon(via, row) => {
                    drop(self.send(nodes[via], &format!("SHOAL.LEASE row:{row}")).await)
                }
                Move::Change(via, row) => self.change(nodes[via], row).await,
                Move::Bound(most) => {
                    for node in nodes {
                        self.send(*node, &format!("CONFIG SET source_loads {most}")).await;
                    }
                    self.note(Event::Bounded(most * nodes.len()));
                }
                Move::Wait(ms) => sleep(Duration::from_millis(ms)).await,
                Move::Await => {
                    join_all(calls.drain(..)).await;
                    cluster.await_ready(RECOVERY).await;
                }
                Move::Apply(node, step) => {
                    self.note(Event::Fault);
                    cluster.apply(step(nodes[node]));
                }
            }
        }
    }

    async fn change(&self, node: usize, row: u16) {
        let version = *self.rows.lock().versions.entry(row).and_modify(|version| *version += 1).or_insert(1);
        if let Some(Output::Integer(_)) = self.send(node, &format!("CL QUORUM DEL row:{row}")).await {
            self.rows.lock().floors.insert(row, version);
        }
    }

    async fn call(self, node: usize, row: u16, load_ms: u64, seed: u64) {
        let floor = self.rows.lock().floors.get(&row).copied().unwrap_or(0);
        let config = ClientConfig { routing: Routing::Contact, seed: Some(seed), ..ClientConfig::default() };
        let Ok(client) = Client::connect(&[self.world.cluster.client_address(node)], config).await else {
            return self.note(Event::Failed(row));
        };
        let source = self.clone();
        let load = move || async move {
            let version = source.rows.lock().versions.get(&row).copied().unwrap_or(0);
            source.note(Event::Began(row, version));
            sleep(Duration::from_millis(load_ms)).await;
            source.note(Event::Ended(row));
            Value::new(version.to_be_bytes().to_vec())
        };
        let options = CallOptions { consistency: Some(Consistency::Quorum), ..CallOptions::default() };
        match client.get_or_load(key(row), None, &options, load).await {
            Ok(Loaded { value, source: Source::Cache(_) }) => {
                let version = u32::from_be_bytes(value.as_bytes().try_into().expect("only loaders write"));
                self.note(Event::Served { row, version, floor });
            }
            Ok(_) => {}
            Err(_) => self.note(Event::Failed(row)),
        }
    }

    /// Sends one command as a process of its own would, which closes its connection.
    async fn send(&self, node: usize, line: &str) -> Option<Output> {
        let timeout = 2 * self.world.options.request_timeout;
        Connections::default().call((node, ""), &[line.to_owned()], timeout).await.ok()
    }

    fn note(&self, event: Event) {
        self.world.journal.note(&format!("{event:?}"));
        self.world.journal.add_since(self.world.journal.now(), judges::Event::Load(event));
    }
}
