//! The Rust clients: unrelated callers, each on a machine of its own, mostly after the same few keys.

use super::{World, actor, machine, resp};
use crate::{
    atomic::pipeline,
    calls::{self, SMALL_BYTES},
    content::{KeyId, WriteId},
    history::{Action, Answer, FIRST_PRESSING, FIRST_SCRIPTED, Operation, has_near_cache, keeps_session},
    judges::{Event, losses::Search},
    options::{Access, Options},
    plan::{Load, REGISTERS_BESIDE},
    scenario::Call,
    session::{self, Session},
    timeline::Entry,
};
use madsim::{runtime::NodeHandle, task::JoinHandle};
use rand::{
    RngExt,
    rngs::StdRng,
    seq::{IndexedRandom, SliceRandom},
};
use shoal_client::Session as Seen;
use shoal_proto::types::Consistency;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::sleep;

/// How many calls follow the one before at once.
const BURST_PERCENT: u32 = 40;
/// How many calls go to another node than the one before although that one answered.
pub(super) const WANDER_PERCENT: u32 = 5;
/// Nodes that are tried before a call is given up.
const CONNECTIONS_PER_CALL: usize = 3;
/// The client that only flushes.
const FLUSHER: u16 = 49;

/// Makes one call at QUORUM without waiting for it, by a client of its own.
pub(crate) fn press(world: &Arc<World>, via: usize, key: KeyId, action: Action) {
    let pressed = &mut world.state.lock().pressed;
    let number = FIRST_PRESSING + pressed.len() as u16;
    let mut client = Client::new(number, world.clone());
    let call = async move {
        client.perform(via, small(key, action, Consistency::Quorum)).await;
    };
    pressed.push(machine(number).spawn(call));
}

/// The clients of a script, each on a machine of its own.
#[derive(Default)]
pub(crate) struct Callers(parking_lot::Mutex<BTreeMap<u16, Caller>>);

#[derive(Clone)]
struct Caller {
    machine: NodeHandle,
    /// Held while it calls.
    client: Arc<tokio::sync::Mutex<Client>>,
}

impl Callers {
    /// Has a client call as soon as its last call is answered.
    pub(crate) async fn begin(&self, world: &Arc<World>, client: u16, via: usize, call: Call) {
        let new = || {
            let number = FIRST_SCRIPTED + client;
            let client = Client { access: world.options.access, ..Client::new(number, world.clone()) };
            Caller { machine: machine(number), client: Arc::new(client.into()) }
        };
        let caller = self.0.lock().entry(client).or_insert_with(new).clone();
        let mut client = caller.client.clone().lock_owned().await;
        caller.machine.spawn(async move { client.perform(via, call).await });
    }

    /// Waits for the answer to the last call of a client.
    pub(crate) async fn answered(&self, client: u16) {
        let caller = self.0.lock().get(&client).cloned();
        if let Some(caller) = caller {
            drop(caller.client.lock().await);
        }
    }

    /// Waits for the answers to all calls, and closes the connections.
    pub(crate) async fn all_answered(&self) {
        let clients = Vec::from_iter(self.0.lock().keys().copied());
        for client in clients {
            self.answered(client).await;
        }
        self.0.lock().clear();
    }
}

/// Starts a client on the keys from `first_key` on. It returns once the calls of the run are used up.
pub(super) fn start(world: &Arc<World>, number: u16, first_key: u16) -> JoinHandle<()> {
    let client = Client { access: world.options.access, first_key, ..Client::new(number, world.clone()) };
    machine(number).spawn(async move { Box::pin(client.work()).await })
}

pub(super) async fn flush_now_and_then(world: Arc<World>) {
    let mut client = Client::new(FLUSHER, world.clone());
    for turn in (0..).take_while(|_| world.goes_on(&actor(FLUSHER))) {
        client.take_turn(turn, Some(small(KeyId(0), Action::Flush, Consistency::All))).await;
        sleep(Duration::from_millis(client.rng.random_range(2_000..10_000))).await;
    }
    world.await_audit().await;
}

/// After the heal: every kind of call through every node on every key.
pub(crate) async fn try_service(world: Arc<World>) {
    use Action::{Delete, Flush, Read, Write};
    let (mut client, nodes) = (Client::new(world.options.clients, world.clone()), world.cluster.nodes());
    for (key, &node) in world.plan.shared_keys().into_iter().zip(nodes.iter().cycle()) {
        for action in [Read, Write { ttl: None }, Read, Delete, Read] {
            client.perform(node, small(key, action, Consistency::Quorum)).await;
        }
        client.perform(node, small(key, Read, Consistency::One)).await;
    }
    // Last: it takes everything away.
    for (node, action) in nodes.into_iter().zip([Flush, Flush, Read]) {
        client.perform(node, small(KeyId(0), action, Consistency::All)).await;
    }
}

fn small(key: KeyId, action: Action, level: Consistency) -> Call {
    Call { key, action, level, bytes: SMALL_BYTES }
}

/// Streams that stalled under faults take a few seconds to be given up.
const READ_ALL_ATTEMPTS: u32 = 20;

/// Reads every key at ALL, as users who want their owners brought up to date would: hints die with the coordinator that
/// keeps them, and what they held is then found by read repair alone.
pub(crate) async fn read_all_owners(world: Arc<World>) {
    let (mut client, nodes) = (Client::new(world.options.clients + 1, world.clone()), world.cluster.nodes());
    for (key, &node) in world.plan.shared_keys().into_iter().zip(nodes.iter().cycle()) {
        for _ in 0..READ_ALL_ATTEMPTS {
            client.think().await;
            if client.perform(node, small(key, Action::Read, Consistency::All)).await.reached().is_some() {
                break;
            }
        }
    }
}

pub(super) struct Client {
    pub(super) number: u16,
    pub(super) sequence: u32,
    first_key: u16,
    access: Access,
    pub(super) session: Option<Session>,
    /// What it has seen, over all its connections; without it clients hold themselves to what they can.
    seen: Option<Seen>,
    pub(super) redis: resp::Connections,
    pub(super) rng: StdRng,
    pub(super) world: Arc<World>,
}

impl Client {
    pub(super) fn new(number: u16, world: Arc<World>) -> Self {
        let rng = world.options.stream(&format!("client {number}"));
        let seen = keeps_session(number).then(Seen::default);
        let redis = resp::Connections::default();
        Self {
            number,
            sequence: 0,
            first_key: 0,
            access: Access::Contact,
            session: None,
            seen,
            redis,
            rng,
            world,
        }
    }

    async fn work(mut self) {
        match self.world.plan.script.calls {
            Some(calls) => {
                for turn in 0.. {
                    let Some(call) = calls(self.number, turn) else { return };
                    self.take_turn(turn, Some(call)).await;
                }
            }
            None if self.number == pipeline::CLIENT && self.world.plan.has(Load::Atomic) => {
                self.send_pipelines().await;
            }
            None => {
                for turn in self.turns() {
                    self.take_turn(turn, None).await;
                }
            }
        }
    }

    /// Its turns, until the calls of the run are used up.
    pub(super) fn turns(&self) -> impl Iterator<Item = u32> + use<> {
        let (world, actor) = (self.world.clone(), actor(self.number));
        (0..).take_while(move |_| world.take_call(&actor))
    }

    /// Thinks, and returns the node and the time of the next call, unless shrinking leaves it out.
    pub(super) async fn begin_turn(
        &mut self,
        turn: u32,
        contact: Option<usize>,
    ) -> Option<(usize, Duration)> {
        // Each turn has a stream of its own, so that it draws the same whatever became of the earlier ones.
        self.rng = self.world.options.stream(&format!("client {} turn {turn}", self.number));
        self.think().await;
        self.world.turn(&actor(self.number), contact, &mut self.rng).await
    }

    /// Makes `call`, or a drawn one.
    async fn take_turn(&mut self, turn: u32, call: Option<Call>) {
        let contact = self.session.as_ref().and_then(|session| session.node);
        let Some((node, time)) = self.begin_turn(turn, contact).await else { return };
        let call = call.unwrap_or_else(|| calls::draw(&self.world.options, time, &mut self.rng));
        let key = KeyId(self.first_key + call.key.0);
        if call.action != Action::Flush {
            self.world.journal.steps.name_key(&key.to_string());
        }
        self.sequence = turn;
        let operation = Box::pin(self.perform(node, Call { key, ..call })).await;
        let is_bound = self.access == Access::Contact;
        if (is_bound && operation.reached().is_none()) || self.rng.random_ratio(WANDER_PERCENT, 100) {
            self.session = None;
        }
    }

    async fn think(&mut self) {
        let pause = if self.rng.random_ratio(BURST_PERCENT, 100) {
            Duration::from_micros(self.rng.random_range(0..3_000))
        } else {
            // The rest makes up for the bursts.
            let longest = self.world.options.think * 2 * 100 / (100 - BURST_PERCENT);
            self.rng.random_range(Duration::ZERO..=longest)
        };
        sleep(pause).await;
    }

    /// Makes one call and writes it down.
    async fn perform(&mut self, node: usize, Call { key, action, level, bytes: size }: Call) -> Operation {
        self.sequence += 1;
        let is_atomic = self.world.plan.has(Load::Atomic)
            && (key.0 < REGISTERS_BESIDE || !self.world.plan.has(Load::Registers));
        let first_key = if is_atomic { 0 } else { self.world.plan.first_register() };
        let level = self.world.options.level_on(KeyId(key.0 - first_key), action, level);
        let write = WriteId { client: self.number, sequence: self.sequence, key };
        if is_atomic {
            let request = self.world.hearsay.lock().request(write, action, &mut self.rng);
            return Box::pin(self.exchange(node, write, request, level, size)).await;
        }
        let connected = self.connect(node).await;
        let start = self.world.journal.now();
        let (via, answer) = match (connected, &self.session) {
            (Ok(()), Some(session)) => {
                (session.node, Box::pin(session.call(&session::Call { action, write, size, level })).await)
            }
            (Err(error), _) => (Some(node), Answer::Failed { maybe: false, error }),
            (Ok(()), None) => unreachable!("connecting leaves a session"),
        };
        let (WriteId { client, sequence, .. }, journal) = (write, &self.world.journal);
        let operation =
            Operation { client, sequence, via, key, action, level, start, end: journal.now(), answer };
        let entry = Entry::of(&operation, operation.to_string());
        // Until a node has evicted, the judges of versions allow no miss anyway. A hot copy may be stale.
        if matches!(operation.answer, Answer::Miss { .. })
            && action == Action::Read
            && !self.world.plan.has(Load::HotKeys)
            && self.world.has_evicted()
        {
            let is_quorum = operation.reached().is_some_and(|it| it.is_quorum(self.world.options.replicas));
            let search = if is_quorum { Search::Quorum } else { Search::AtOne };
            self.world.note_miss(entry.clone(), via, search, &key.to_key());
        }
        journal.add(entry, Event::Register(operation.clone()));
        operation
    }

    /// Connects to `node`, or to another one that is up if that fails.
    pub(super) async fn connect(&mut self, node: usize) -> Result<(), String> {
        if self.session.as_ref().is_some_and(|session| session.node.is_none_or(|at| at == node)) {
            return Ok(());
        }
        if self.access != Access::Contact {
            return self.connect_routed().await;
        }
        let mut target = node;
        let mut last_error = String::new();
        for _ in 0..CONNECTIONS_PER_CALL {
            let address = self.world.cluster.client_address(target);
            match Session::open(target, address, self.world.options.request_timeout).await {
                Ok(session) => return self.adopt(session),
                Err(error) => last_error = error.to_string(),
            }
            target = self.world.cluster.up().choose(&mut self.rng).copied().unwrap_or(node);
        }
        Err(last_error)
    }

    /// Makes a client that knows all nodes, and asks them in an order of its own.
    async fn connect_routed(&mut self) -> Result<(), String> {
        let Options { request_timeout, read_patience, .. } = self.world.options;
        let cluster = &self.world.cluster;
        let mut addresses: Vec<String> =
            cluster.nodes().into_iter().map(|node| cluster.client_address(node)).collect();
        addresses.shuffle(&mut self.rng);
        let hedge_after = (self.access == Access::Hedged).then_some(read_patience);
        let session = Session::route(&addresses, request_timeout, hedge_after, self.rng.random()).await;
        self.adopt(session.map_err(|error| error.to_string())?)
    }

    fn adopt(&mut self, session: Session) -> Result<(), String> {
        if self.world.plan.has(Load::HotKeys) && has_near_cache(self.number) {
            session.enable_near_cache().map_err(|error| error.to_string())?;
        }
        self.session = Some(session.seeing(self.seen.as_ref()));
        Ok(())
    }
}
