//! Carries published messages to the subscribers on every node: at most once, and in the order of their publisher.
//!
//! - `outbox` queues messages for peers, `relay` sends them, and `inbox` takes those of peers.
//! - `announce` tells peers the `interest` of this node, and `audiences` keeps theirs.
//! - `events` publishes keyspace events.
//! - `wake` tells blocked clients when to try again.

mod announce;
mod audiences;
mod events;
mod inbox;
mod interest;
mod outbox;
mod relay;
mod wake;

pub use interest::Interest;

use futures::future::join_all;
use inbox::Inbox;
use outbox::Outbox;
use parking_lot::{Mutex, RwLock};
use shoal_commands::effect::{Effect, Subscribers};
use shoal_membership::Cluster;
use shoal_node_base::{metrics::Metrics, runtime_config::RuntimeConfig};
use shoal_node_replica::Peers;
use shoal_peer::message::{Call, Reply, Request};
use shoal_proto::types::{Message, MessageKind, NodeId};
use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, OnceLock, atomic::AtomicU32},
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// The clients of this node.
pub trait Audience: Send + Sync {
    /// Returns how many subscriptions have received `message`. It may run under a lock of the store.
    fn deliver(&self, message: &Message) -> usize;

    /// How many subscriptions on all nodes `message` would reach, without those on a node that `is_gone`.
    fn receivers(&self, _message: &Message, _is_gone: &dyn Fn(&NodeId) -> bool) -> u64 {
        0
    }

    /// The channels that they may subscribe to.
    fn interest(&self) -> Interest {
        Interest::all()
    }

    /// Answers what another node [asks](Bus::ask_all) about them.
    fn answer(&self, _peer: &NodeId, _request: &Request) -> Option<Reply> {
        None
    }
}

impl Audience for shoal_node_base::quota::Quotas {
    fn deliver(&self, report: &Message) -> usize {
        self.receive(report);
        0
    }
}

/// This node's end of the cluster's message bus.
pub struct Bus {
    cluster: Arc<Cluster>,
    peers: Arc<Peers>,
    live: Arc<RuntimeConfig>,
    metrics: Arc<Metrics>,
    audience: OnceLock<Arc<dyn Audience>>,
    /// Takes the reports of usage.
    quotas: OnceLock<Arc<dyn Audience>>,
    outbox: Mutex<Outbox>,
    /// Tells the relay that the outbox has grown.
    queued: Notify,
    inbox: Mutex<Inbox>,
    announced: Mutex<announce::Announced>,
    audiences: RwLock<audiences::Audiences>,
    /// The classes of events that any node has turned on. It changes under the lock of the inbox.
    events: AtomicU32,
    awaited: Box<wake::Awaited>,
}

impl fmt::Debug for Bus {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Bus")
    }
}

impl Subscribers for Bus {
    fn receivers(&self, message: &Message) -> u64 {
        // A node that pauses still counts: Redisson's scripts stop announcing expiries at a count of 0.
        self.audience.get().map_or(0, |audience| audience.receivers(message, &|_| false))
    }
}

impl Bus {
    pub(crate) fn new(
        cluster: Arc<Cluster>,
        peers: Arc<Peers>,
        live: Arc<RuntimeConfig>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            events: AtomicU32::new(live.keyspace_events().to_bits()),
            cluster,
            peers,
            live,
            metrics,
            audience: OnceLock::new(),
            quotas: OnceLock::new(),
            outbox: Mutex::default(),
            queued: Notify::new(),
            inbox: Mutex::default(),
            announced: Mutex::default(),
            audiences: RwLock::default(),
            awaited: Box::default(),
        }
    }

    /// Delivers to `audience` from now on. Only the first counts.
    pub fn serve(&self, audience: Arc<dyn Audience>) {
        self.audience.get_or_init(|| audience);
    }

    /// The same for reports of usage.
    pub fn serve_quotas(&self, quotas: Arc<dyn Audience>) {
        self.quotas.get_or_init(|| quotas);
    }

    /// Sends a report to the living peers. The next one replaces it, so it may get lost.
    pub fn tell_peers(&self, report: &Message) {
        let (view, mut outbox) = (self.cluster.glance(), self.outbox.lock());
        for peer in view.nodes().values().filter(|node| node.live && node.node_id != *view.me()) {
            outbox.push(&peer.node_id, Some(report));
        }
        self.queued.notify_one();
    }

    /// Publishes without waiting for any peer. Returns how many subscriptions on this node have received `message`.
    pub fn publish(&self, message: &Message) -> usize {
        self.metrics.pubsub_published.inc();
        self.queue(Some(message));
        self.deliver(message)
    }

    /// The subscriptions that `message` would reach by the reports, without those on nodes that have been silent for `patience`.
    /// Redisson waits for as many answers as it has counted.
    pub fn prompt_receivers(&self, message: &Message, patience: Duration) -> u64 {
        let is_gone = |peer: &NodeId| self.peers.seems_gone(peer, patience);
        self.audience.get().map_or(0, |audience| audience.receivers(message, &is_gone))
    }

    /// Asks the other living nodes about their clients. The calls leave at once, so they precede later messages.
    pub fn ask_all<C: Call>(
        &self,
        call: &C,
        timeout: Duration,
    ) -> impl Future<Output = Vec<C::Reply>> + Send + use<C> {
        self.ask_each(&self.living_peers(), call, timeout)
    }

    /// Asks those of them that would get `message`.
    pub fn ask_audience<C: Call>(
        &self,
        message: &Message,
        call: &C,
        timeout: Duration,
    ) -> impl Future<Output = Vec<C::Reply>> + Send + use<C> {
        let (mut peers, now) = (self.living_peers(), Instant::now());
        peers.retain(|peer| self.audiences.read().may_want(peer, message, now));
        self.ask_each(&peers, call, timeout)
    }

    fn ask_each<C: Call>(
        &self,
        peers: &BTreeSet<NodeId>,
        call: &C,
        timeout: Duration,
    ) -> impl Future<Output = Vec<C::Reply>> + Send + use<C> {
        let ask = |peer: &NodeId| self.peers.ask_unless_silent(peer, call.clone(), timeout);
        let replies = join_all(peers.iter().map(ask).collect::<Vec<_>>());
        async { replies.await.into_iter().flatten().collect() }
    }

    /// Asks one of them.
    pub async fn ask<C: Call>(&self, peer: &NodeId, call: C, timeout: Duration) -> Option<C::Reply> {
        self.peers.ask(peer, call, timeout).await.ok()
    }

    /// The other nodes that seem to live, gateways included.
    pub fn living_peers(&self) -> BTreeSet<NodeId> {
        let view = self.cluster.glance();
        let living = view.nodes().values().filter(|node| node.live && node.node_id != *view.me());
        living.map(|node| node.node_id.clone()).chain(self.peers.ahead_of_gossip(&view)).collect()
    }

    /// Publishes the effects of programs whose round is decided.
    pub(crate) fn publish_effects(&self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::Message(message) => drop(self.publish(message)),
                Effect::Event(event, key) => self.notify(*event, key.as_bytes()),
            }
        }
    }

    /// Makes a batch due for every living peer, unless that has no subscriber of `message`.
    fn queue(&self, message: Option<&Message>) {
        let (view, audiences, now) = (self.cluster.glance(), self.audiences.read(), Instant::now());
        let (early, mut outbox) = (self.peers.ahead_of_gossip(&view), None);
        let known = view.nodes().iter().filter(|(peer, _)| *peer != view.me() && !early.contains(peer));
        let peers = known.map(|(peer, node)| (peer, node.live)).chain(early.iter().map(|peer| (peer, true)));
        for (peer, lives) in
            peers.filter(|(peer, _)| message.is_none_or(|it| audiences.may_want(peer, it, now)))
        {
            if lives && outbox.get_or_insert_with(|| self.outbox.lock()).push(peer, message) {
                self.queued.notify_one();
            } else if message.is_some() {
                self.metrics.pubsub_dropped.inc();
            }
        }
    }

    fn deliver(&self, message: &Message) -> usize {
        let audience = if message.kind == MessageKind::QuotaUsage { &self.quotas } else { &self.audience };
        let receivers = audience.get().map_or(0, |audience| audience.deliver(message));
        self.metrics.pubsub_delivered.inc_by(receivers as u64);
        receivers
    }
}
