//! Doubles that the tests of this frontend share.

use super::{
    Backend, RespCounters, RespFrontend,
    plan::{ReplyContext, TranslateReply},
    wire::writer::Protocol,
};
use crate::{
    admin::{
        ClusterInfo, ClusterStatus, HotKey, NodeAddress, NodeReport, NodeStats, NodeStatus, PeerLink,
        SlotRange, StopRisk, Topology,
    },
    auth::Auth,
    coordinator::{
        BatchedReads, CoordinatorError, ExistedReply, GetReply, Outcome, RequestOptions, SetReply, ValueInfo,
        ValueReader,
    },
    frontend::{Answered, Authorizer, Command, Reply, Waiting},
    limits,
    metrics::{FrontendName, FrontendRequests, Metrics, Tally},
    operations::{FlushReply, ScanReply, SlotReply},
};
use futures::{
    FutureExt as _, StreamExt as _,
    future::{BoxFuture, ready},
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use shoal_commands::{Item, testing::Keyspace};
use shoal_membership::{Addresses, NodeInfo};
use shoal_proto::types::{Consistency, Key, NodeId, UnixMillis, Value};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

pub(super) use crate::test_support::{live, outcome};

pub(super) fn value(text: &str) -> Value {
    Value::new(text.to_owned()).unwrap()
}

/// A value that was read, and when it expires.
pub(super) fn hit(text: &str, expires_at: Option<u64>) -> Reply {
    let outcome = Outcome { expires_at: expires_at.map(UnixMillis), ..outcome() };
    Reply::Value(GetReply { value: Some(value(text)), outcome })
}

pub(super) fn miss() -> Reply {
    Reply::Value(GetReply { value: None, outcome: outcome() })
}

/// Functions cannot be compared, but what they answer can.
impl PartialEq for TranslateReply {
    fn eq(&self, other: &Self) -> bool {
        let context = ReplyContext { now: UnixMillis(0), protocol: Protocol::Resp2 };
        let existed = Reply::Touched(ExistedReply { existed: true, outcome: outcome() });
        let answers = |translate: &Self| {
            [hit("a value", None), miss(), existed.clone()].map(|reply| translate.answer(reply, context))
        };
        answers(self) == answers(other)
    }
}

/// The key of a command; nothing where it is about all keys.
fn name(command: &Command) -> &[u8] {
    command.key().map_or(&[], Key::as_bytes)
}

/// The key that a wait for the owners of earlier writes is held under.
pub(super) const OWNERS: &str = "owners";

/// A map that answers at once what is local, and the rest when told to.
pub(super) struct MapBackend {
    map: Mutex<BTreeMap<Key, Value>>,
    requests: FrontendRequests,
    /// Keys that begin with `r` are remote.
    remote: bool,
    /// Owners always lack some writes.
    lags: bool,
    /// Remote commands begun and not yet finished, in the order they began.
    pub(super) held: Mutex<Vec<(Command, RequestOptions, oneshot::Sender<()>)>>,
}

impl Default for MapBackend {
    fn default() -> Self {
        let requests = Metrics::default().requests.frontend(FrontendName::Resp);
        Self { map: Mutex::default(), requests, remote: false, lags: false, held: Mutex::default() }
    }
}

impl MapBackend {
    /// One whose keys that begin with `r` are remote.
    pub(super) fn remote() -> Arc<Self> {
        Arc::new(Self { remote: true, ..Self::default() })
    }

    /// The same, which also holds each wait for the owners of earlier writes.
    pub(super) fn lagging() -> Arc<Self> {
        Arc::new(Self { remote: true, lags: true, ..Self::default() })
    }

    /// Lets the remote command at `index` of those held go on.
    pub(super) fn release(&self, index: usize) {
        let (.., go) = self.held.lock().remove(index);
        let _ = go.send(());
    }

    /// The keys of the remote commands held.
    pub(super) fn held_keys(&self) -> Vec<String> {
        let held = self.held.lock();
        held.iter().map(|(command, ..)| String::from_utf8_lossy(name(command)).into_owned()).collect()
    }

    fn run(&self, command: Command) -> Result<Reply, CoordinatorError> {
        let mut map = self.map.lock();
        let outcome = outcome();
        if name(&command).ends_with(b"!") {
            return Err(CoordinatorError::NotReady);
        }
        Ok(match command {
            Command::Get(key) => Reply::Value(GetReply { value: map.get(&key).cloned(), outcome }),
            Command::Set(key, value, _) => {
                map.insert(key, value);
                Reply::Stored(SetReply { outcome })
            }
            Command::Delete(key) => {
                Reply::Deleted(ExistedReply { existed: map.remove(&key).is_some(), outcome })
            }
            Command::GetAndExpire(key, _) => {
                Reply::Value(GetReply { value: map.get(&key).cloned(), outcome })
            }
            Command::Expire(key, _) | Command::ExpireIf(key, ..) => {
                Reply::Touched(ExistedReply { existed: map.contains_key(&key), outcome })
            }
            Command::Query(program) => {
                let values = program.keys.iter().map(|named| map.get(&named.key).cloned());
                Reply::Queried(shoal_commands::program::inspect(&program, values, self.now(), 0).into())
            }
            Command::Perform(program, _) => {
                let item = |(key, value): (Key, Value)| {
                    let revision = shoal_proto::types::Tag::from_bits(value.hash());
                    (key, (Item { value, expires_at: None }, revision))
                };
                let items = std::mem::take(&mut *map).into_iter().map(item).collect();
                let mut keyspace = Keyspace { items, now: self.now(), rounds: 0 };
                let output = keyspace.run(&program);
                map.extend(keyspace.items.into_iter().map(|(key, (item, _))| (key, item.value)));
                Reply::Performed(output)
            }
            // A map has no owners.
            Command::Explain(_)
            | Command::Lease(..)
            | Command::SwapDatabases(..)
            | Command::SetNamespace(..)
            | Command::AddMember { .. }
            | Command::RemoveMember { .. }
            | Command::ScanSlots(..)
            | Command::CountSlots(_)
            | Command::SetReplicas(_) => return Err(CoordinatorError::NotReady),
            Command::Usage(key) => Reply::Usage(map.get(&key).map(|value| value.as_bytes().len() as u64)),
            Command::Flush { .. } | Command::FlushKeyspace { .. } => {
                map.clear();
                let tag = shoal_proto::types::Tag::from_bits(1).unwrap();
                Reply::Flushed(FlushReply { tag, epoch: 2, adopted: 1, members: 1 })
            }
            Command::Scan(_) | Command::Keys(_) | Command::RandomKey => {
                Reply::Scanned(ScanReply { keys: map.keys().cloned().collect(), cursor: 0 })
            }
            Command::ListIn(_, listing) => {
                drop(map);
                return self.run(*listing);
            }
            Command::Slot { limit, .. } => {
                let keys = map.keys().take(limit as usize).cloned().collect();
                Reply::Slot(SlotReply { count: map.len() as u64, keys })
            }
        })
    }
}

impl Backend for MapBackend {
    fn now(&self) -> UnixMillis {
        UnixMillis(1_700_000_000_123)
    }

    fn hears_of(&self, key: &Key) -> Option<u64> {
        (!key.as_bytes().starts_with(b"r")).then(|| xxh3_64(key.as_bytes()))
    }

    fn tally(&self) -> Tally {
        self.requests.tally()
    }

    fn prefetch(&self, _: &mut dyn Iterator<Item = &[u8]>) {}

    fn show(
        &self,
        key: &[u8],
        _: Option<Consistency>,
        _: UnixMillis,
        _: &mut Tally,
        look: ValueReader<'_>,
    ) -> bool {
        let map = self.map.lock();
        let here = Key::new(key.to_vec()).ok().filter(|_| !(self.remote && key.starts_with(b"r")));
        let Some(value) = here.and_then(|key| map.get(&key)) else { return false };
        let tag = shoal_proto::types::Tag::from_bits(1).unwrap();
        let shown = ValueInfo { len: value.as_bytes().len(), tag, revision: tag, expires_at: None };
        look(shown, &mut std::iter::once(value.as_bytes()));
        true
    }

    fn batched_reads(&self, now: UnixMillis) -> BatchedReads {
        BatchedReads::new(crate::test_support::view_of(1, 1, 1), now)
    }

    fn take(
        &self,
        _: &mut BatchedReads,
        _: &[u8],
        _: Option<Consistency>,
        _: &mut Tally,
        _: ValueReader<'_>,
    ) -> bool {
        false
    }

    fn confirm<'a>(&'a self, _: &'a mut BatchedReads, _: RequestOptions) -> BoxFuture<'a, Duration> {
        ready(Duration::ZERO).boxed()
    }

    fn try_execute(
        &self,
        command: Command,
        _: &RequestOptions,
        _: UnixMillis,
        _: &mut Tally,
    ) -> Result<Result<Reply, CoordinatorError>, Command> {
        let is_about_all = command.key().is_none() && !matches!(command, Command::Perform(..));
        if is_about_all || (self.remote && name(&command).starts_with(b"r")) {
            return Err(command);
        }
        Ok(self.run(command))
    }

    fn conclude(&self, _: &mut Tally) {}

    fn execute(
        &self,
        command: Command,
        options: RequestOptions,
    ) -> BoxFuture<'_, Result<Reply, CoordinatorError>> {
        if matches!(&command, Command::Perform(program, _) if program.keys.is_empty()) {
            return futures::future::ready(self.run(command)).boxed();
        }
        let (go, gone) = oneshot::channel();
        self.held.lock().push((command.clone(), options, go));
        async move {
            let _ = gone.await;
            self.run(command)
        }
        .boxed()
    }

    fn await_writes(&self) -> Option<BoxFuture<'static, ()>> {
        let (go, gone) = self.lags.then(oneshot::channel)?;
        self.held.lock().push((Command::Get(Key::new(OWNERS).unwrap()), RequestOptions::default(), go));
        Some(gone.map(drop).boxed())
    }

    fn execute_each(&self, commands: Vec<Waiting>) -> BoxStream<'_, Answered> {
        let run = |(place, command, options)| self.execute(command, options).map(move |reply| (place, reply));
        stream::iter(commands).map(run).buffer_unordered(limits::RESP_BATCH).boxed()
    }
}

/// A cluster of three nodes.
pub(super) struct ThreeNodes;

fn address(port: u16) -> NodeAddress {
    NodeAddress {
        node_id: NodeId::new(&format!("node-{port}")).unwrap(),
        redis_id: format!("{port:040x}"),
        host: "127.0.0.1".into(),
        port,
    }
}

impl ClusterInfo for ThreeNodes {
    fn me(&self) -> NodeAddress {
        address(1)
    }

    fn redis_id(&self, node: &NodeId) -> String {
        let port = node.as_str().trim_start_matches("node-");
        address(port.parse().unwrap()).redis_id
    }

    fn key_slot(&self, key: &[u8]) -> u16 {
        key.len() as u16
    }

    fn slot_ranges(&self) -> Vec<SlotRange> {
        vec![
            SlotRange { start: 0, end: 8191, owners: vec![address(1), address(2)] },
            SlotRange { start: 8192, end: 16_383, owners: vec![address(2), address(3)] },
        ]
    }

    fn stats(&self) -> NodeStats {
        NodeStats {
            entries: 5,
            bytes: 100,
            max_bytes: 1000,
            hits: 3,
            uptime_ms: 90_000,
            ..NodeStats::default()
        }
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        vec![HotKey { key: Key::new("hot").unwrap(), per_second: 12.34 }]
    }

    fn status(&self) -> ClusterStatus {
        let node = |port| NodeStatus {
            info: NodeInfo {
                node_id: address(port).node_id,
                generation: 1,
                addresses: Addresses::default(),
                zone: String::new(),
                capacity: 100,
                ring: None,
                ready: true,
                live: port != 3,
            },
            member: true,
            live: port != 3,
            owned_vnodes: 1,
        };
        ClusterStatus {
            cluster: "test".into(),
            cluster_id: 1,
            epoch: 7,
            phase: 3,
            vnodes: 2,
            replicas: 2,
            me: address(1).node_id,
            nodes: (1..=3).map(node).collect(),
            namespaces: Vec::new(),
        }
    }

    fn survey(&self) -> BoxFuture<'_, BTreeMap<NodeId, NodeReport>> {
        let report = NodeReport { stats: self.stats(), ..NodeReport::default() };
        ready(BTreeMap::from([(address(1).node_id, report)])).boxed()
    }

    fn topologies(&self) -> BoxStream<'static, Topology> {
        futures::stream::empty().boxed()
    }

    fn links(&self) -> Vec<PeerLink> {
        let link = |port, dialled| PeerLink {
            node: address(port).node_id,
            dialled,
            age: Duration::from_millis(123),
        };
        vec![link(2, true), link(2, false)]
    }

    fn is_ready(&self) -> bool {
        true
    }

    fn stop_risk(&self) -> Option<StopRisk> {
        None
    }

    fn resident_bytes(&self) -> Option<u64> {
        Some(150)
    }

    fn metrics_text(&self) -> String {
        String::new()
    }
}

pub(super) fn frontend(backend: Arc<MapBackend>) -> Arc<RespFrontend> {
    Arc::new(open_frontend(backend))
}

/// A frontend that asks nobody for anything.
pub(super) fn open_frontend(backend: Arc<MapBackend>) -> RespFrontend {
    guarded_frontend(backend, Arc::default())
}

/// A frontend that asks for the credentials of `auth`.
pub(super) fn guarded_frontend(backend: Arc<MapBackend>, auth: Arc<Auth>) -> RespFrontend {
    let gate = Authorizer::new(auth, Metrics::default().auth_refused.frontend(FrontendName::Resp));
    RespFrontend::new(
        backend,
        gate,
        Arc::new(ThreeNodes),
        Arc::new(RespCounters::default()),
        Arc::new(live()),
    )
}
