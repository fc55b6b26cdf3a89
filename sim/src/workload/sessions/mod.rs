//! Redis clients whose calls on a key follow each other. They are the loads `Sessions` and `Cache`, and make the calls of episodes.

mod key;
mod sending;

use super::{World, resp::Connections};
use crate::{
    judges::{Event, elements::Call},
    plan::{Load, pick},
};
use key::{Key, Kind, answer, padded};
use rand::{RngExt as _, rngs::StdRng};
use sending::Steps;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// Few large values and long keys fill a node at little cost.
const FILLER_BYTES: usize = 16 << 10;
const LONG_KEY_BYTES: usize = 3_000;
/// So many jobs of so many bytes make a long collection.
const BACKLOG: (usize, usize) = (9, 8_000);
/// How often a healthy cluster is asked, a second apart, until it must have answered.
const ATTEMPTS: usize = 10;
const THINK: Duration = Duration::from_millis(400);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    /// Writes to every lasting key.
    Populate,
    /// Calls on so many percent of them. The others keep what a fault did to them.
    Calls(u32),
    /// Increments each counter, or makes any other call on each key that has an expiry.
    Each(Call),
    /// Lists them, with `SCAN` or `KEYS`.
    List,
    /// Reads them at ONE, which makes them popular at the node.
    Favour,
    /// Reads them at ONE, and expects none to be missing.
    Recall,
    /// Grows a queue until it travels in chunks.
    Backlog,
    /// Writes so many percent of a small cluster's memory, without an expiry.
    Store(u64),
    /// Writes so many percent with an expiry beyond the run.
    Cache(u64),
    /// Writes more at ONE than all owners have room for, and less than the homes have.
    Overflow,
    /// Deletes missing keys, for tombstones of so many percent of the memory.
    Purge(u64),
    /// Makes such tombstones by keys that expire at once, over a connection with this first command.
    Churn(u64, &'static str),
}

/// Clients with keys of their own.
pub(crate) struct Clients<'a> {
    world: &'a World,
    name: &'static str,
    /// The name under which they take their steps.
    actor: String,
    redis: Connections,
    rng: StdRng,
    keys: Vec<Key>,
    /// So many keys are called on again and again. The fillers follow them.
    lasting: usize,
    /// The nodes that they call have promised a quorum, whatever their checks say now.
    pub(crate) is_promised: bool,
}

pub(super) async fn run(world: Arc<World>) {
    let mut clients = Clients::new(&world, "steady", 8);
    for turn in (1..).take_while(|_| world.goes_on("steady")) {
        world.await_leave_to_call().await;
        clients.work(if turn % 16 == 0 { Work::List } else { Work::Calls(40) }, &world.cluster.up()).await;
        sleep(THINK).await;
    }
    world.await_audit().await;
    clients.audit().await;
}

pub(super) async fn keep_full(world: Arc<World>) {
    let mut clients = Clients::new(&world, "cache", 0);
    while world.goes_on("cache") {
        world.await_leave_to_call().await;
        clients.work(Work::Cache(10), &world.cluster.up()).await;
        sleep(2 * THINK).await;
    }
    world.await_audit().await;
    if world.has_only_sessions() {
        // No node gets more memory then, and the other clients go on to write.
        clients.insist(clients.spared_fillers(), |_, _| Call::Delete, &world.cluster.up()).await;
    }
}

impl<'a> Clients<'a> {
    pub(crate) fn new(world: &'a World, name: &'static str, lasting: usize) -> Self {
        use Kind::{Counter, Fragment, Hash, Page, Queue, Session, Set};
        let (rng, (redis, keys, is_promised)) = (world.options.stream(name), Default::default());
        let mut clients = Self { world, name, actor: name.into(), redis, rng, keys, lasting, is_promised };
        [Queue, Session, Page, Counter, Set, Fragment, Hash]
            .into_iter()
            .cycle()
            .take(lasting)
            .for_each(|kind| _ = clients.add_key(kind));
        clients
    }

    /// Makes the calls of this episode the same, whatever came before it.
    pub(crate) fn begin_episode(&mut self, number: usize) {
        self.actor = format!("{}-{number}", self.name);
        self.rng = self.world.options.stream(&self.actor);
    }

    /// Does `work` through some of `nodes`.
    pub(crate) async fn work(&mut self, work: Work, nodes: &[usize]) {
        if nodes.is_empty() {
            return;
        }
        let (via, keys) = (pick(&mut self.rng, nodes), 0..self.lasting);
        let requests = match work {
            Work::Populate => keys.map(|key| (key, self.write(key), 0)).collect(),
            Work::Calls(percent) => {
                let keys = Vec::from_iter(keys.filter(|_| self.rng.random_ratio(percent, 100)));
                keys.into_iter().map(|key| (key, self.draw_call(key), 0)).collect()
            }
            Work::Each(call) => {
                let is_meant = |key: &Key| {
                    if call == Call::Increment { key.kind == Kind::Counter } else { key.expires() }
                };
                keys.filter(|key| is_meant(&self.keys[*key])).map(|key| (key, call, 0)).collect()
            }
            _ => return self.work_in_one_step(work, via).await,
        };
        self.call(requests, nodes, Steps::Each).await;
    }

    async fn work_in_one_step(&mut self, work: Work, via: usize) {
        let is_made = self.world.journal.steps.call(&self.actor, None).await;
        let ordinary =
            Vec::from_iter((0..self.lasting).filter(|key| is_made && !self.keys[*key].is_single_slot));
        match work {
            Work::List if is_made => self.list(via, &ordinary).await,
            Work::Backlog => {
                let requests = (0..BACKLOG.0).map(|_| (0, self.write(0), BACKLOG.1)).collect();
                self.call(requests, &[via], Steps::Together(is_made)).await;
            }
            Work::Store(_) | Work::Cache(_) | Work::Overflow => {
                let (kind, percent) = match work {
                    Work::Store(percent) => (Kind::Session, percent),
                    Work::Cache(percent) => (Kind::Page, percent),
                    _ => (Kind::Fragment, 110),
                };
                for some in Vec::from_iter((0..self.count(percent, FILLER_BYTES)).map(|_| self.add_key(kind)))
                    .chunks(8)
                {
                    let requests = some.iter().map(|key| (*key, self.write(*key), FILLER_BYTES)).collect();
                    self.call(requests, &[via], Steps::Together(is_made)).await;
                }
            }
            Work::Favour | Work::Recall => {
                let reads =
                    ordinary.iter().map(|key| self.keys[*key].line((Call::Read, 0), &mut self.rng)).collect();
                for (entry, output) in self.send(via, "CL ONE", reads).await {
                    self.world
                        .journal
                        .add(entry, Event::Popular(answer(Call::Read, &output), work == Work::Recall));
                }
            }
            Work::Purge(percent) | Work::Churn(percent, _) => {
                let keys = (0..self.count(percent, LONG_KEY_BYTES))
                    .map(|_| padded(self.rng.random(), LONG_KEY_BYTES))
                    .filter(|_| is_made);
                let (setup, lines) = match work {
                    Work::Churn(_, setup) => (setup, keys.map(|key| format!("SET {key} 1 PX 50")).collect()),
                    _ => ("CL QUORUM", keys.map(|key| format!("DEL {key}")).collect()),
                };
                self.send(via, setup, lines)
                    .await
                    .into_iter()
                    .for_each(|(entry, _)| self.world.journal.record(entry));
                sleep(sending::PAUSE).await;
            }
            _ => {}
        }
    }

    /// Writes other values to the keys through a node of another cluster. Nobody may ever read them.
    pub(crate) async fn write_astray(&self, node: usize) {
        self.world
            .journal
            .note(&format!("a client of the other cluster sets all keys to 0 through machine {node}"));
        self.send(node, "CL QUORUM", self.keys.iter().map(|key| format!("SET {} 0", key.name)).collect())
            .await;
    }

    /// Reads the lasting keys through each node, and the fillers that must be there through any.
    pub(crate) async fn audit(&mut self) {
        let nodes = self.world.cluster.up();
        for node in &nodes {
            let read = |it: &Self, key: usize| {
                if it.keys[key].kind == Kind::Counter { Call::Increment } else { Call::Read }
            };
            // A node that is out of memory may refuse an increment.
            let keys = (0..self.lasting)
                .filter(|key| self.keys[*key].kind != Kind::Counter || !self.world.plan.spares(false));
            self.insist(keys.collect(), read, &[*node]).await;
        }
        self.insist(self.spared_fillers(), |_, _| Call::Read, &nodes).await;
    }

    /// Full nodes must take deletions, and writes after them.
    pub(crate) async fn drain(&mut self) {
        let nodes = self.world.cluster.up();
        self.insist([vec![0], self.spared_fillers()].concat(), |_, _| Call::Delete, &nodes).await;
        self.insist((0..5).collect(), Self::write, &nodes).await;
    }

    /// The lasting keys of the first database that the policy may evict.
    pub(crate) fn evictable(&self) -> impl Iterator<Item = shoal_proto::types::Key> {
        self.keys[..self.lasting]
            .iter()
            .filter(|key| !self.world.plan.spares(key.expires()))
            .filter_map(Key::stored)
    }

    fn spared_fillers(&self) -> Vec<usize> {
        (self.lasting..self.keys.len())
            .filter(|key| self.world.plan.spares(self.keys[*key].expires()))
            .collect()
    }

    async fn insist(&mut self, mut keys: Vec<usize>, call: fn(&Self, usize) -> Call, nodes: &[usize]) {
        for _ in 0..ATTEMPTS {
            let requests = keys.iter().map(|key| (*key, call(self, *key), 0)).collect();
            keys = self.call(requests, nodes, Steps::Together(true)).await;
            if keys.is_empty() {
                return;
            }
            sleep(Duration::from_secs(1)).await;
        }
        self.world
            .object("service", format!("calls on {} fail with all nodes back", self.keys[keys[0]].name));
    }

    /// How many entries of this size take so much of the cluster's memory. A cluster with room gets few.
    fn count(&self, percent: u64, bytes: usize) -> usize {
        let options = &self.world.options;
        let memory = if options.evicts() { options.memory } else { 256 << 10 };
        (memory * percent / 100) as usize * options.nodes / options.replicas / bytes
    }

    fn add_key(&mut self, kind: Kind) -> usize {
        // Keys that differ in one digit would share a vnode.
        let name = format!("{}:{kind:?}:{}", self.name, self.keys.len());
        let name = format!("{name}:{:04x}", self.rng.random::<u16>());
        let is_single_slot =
            self.rng.random_ratio(1, 4) && kind != Kind::Fragment && self.world.plan.has(Load::Sessions);
        let (expected, changed) = Default::default();
        self.keys.push(Key { name, kind, is_single_slot, expected, changed });
        self.keys.len() - 1
    }

    fn write(&self, key: usize) -> Call {
        match self.keys[key].kind {
            Kind::Session | Kind::Page | Kind::Fragment => Call::Set(self.world.number()),
            Kind::Queue | Kind::Set | Kind::Hash => Call::Add(self.world.number()),
            Kind::Counter => Call::Increment,
        }
    }

    fn draw_call(&mut self, key: usize) -> Call {
        match (self.rng.random_range(0..10), self.write(key)) {
            (_, Call::Increment) => Call::Increment,
            (0 | 1, _) => Call::Read,
            (2, _) | (3, Call::Set(_)) => Call::Delete,
            (4, _) if self.keys[key].expires() => Call::Touch,
            (3..7, Call::Set(value)) => Call::Replace(value),
            (3..7, _) if self.keys[key].kind == Kind::Queue => Call::Pop,
            (3..7, write) => self.keys[key].expected.stored().pop().map_or(write, Call::Remove),
            (_, write) => write,
        }
    }
}
