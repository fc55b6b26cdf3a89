//! The frontend for Redis clients: RESP2 and RESP3.
//!
//! ```text
//! bytes -> parser -> request -> command table -> plan -> pipeline -> answer -> writer -> bytes
//!                                    |                                          ^
//!                                    `-> answered by the connection itself -----'
//! ```
//!
//! - `connection` moves bytes between the socket and all of these. Its fast path serves `GET`, `SET` and their like without a plan.
//! - `session` is what a connection has agreed on with its client.
//! - `wire` is pure: bytes and requests, replies and bytes.
//! - `command` knows every command: it turns a request into a `plan` for the coordinator, or answers itself.
//! - `pipeline` runs plans side by side and gives their answers back in order.
//! - `coordination` is what commands ask of the coordinator beyond running plans.
//! - `detached` runs a command that has come over gRPC.
//! - `released` serves a [`Backend`] that another program has implemented.
//! - `transaction` keeps the commands between `MULTI` and `EXEC`.
//! - `blocking` runs commands that wait for elements.
//! - `push` tells clients of messages, of changed keys and of the commands of others.
//! - `scripts` keeps scripts and functions.
//! - `redirects` has cluster clients ask again who owns which slots.
//! - `departure` sends clients away from a node that is cut off or stops, and `sentinel` tells them where to go.
//! - `pause` holds commands back as long as `CLIENT PAUSE` says.
//! - `stats` measures commands for monitoring tools.

mod blocking;
mod clients;
mod command;
mod connection;
mod coordination;
mod departure;
pub(crate) mod detached;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod pause;
mod pipeline;
mod plan;
mod push;
mod questions;
mod redirects;
mod released;
mod scripts;
mod sentinel;
mod session;
mod stats;
mod transaction;
mod users;
mod wire;

pub use connection::{Ends, serve, serve_in};
pub use sentinel::SentinelFrontend;
pub use session::Mode;
pub use wire::{
    output::Output,
    parser::{Parsed, Parser, ProtocolError, TooLarge},
    request::Request,
    writer::{Protocol, Writer},
};

use crate::{Authorizer, Dispatcher, tracking::RemoteTracker};
pub use crate::{Backend, tracking::Tracker};
use blocking::waiters::Waiters;
use clients::Clients;
use coordination::Coordination;
use futures::StreamExt as _;
use parking_lot::Mutex;
use pause::Pause;
use push::subscriptions::Subscriptions;
use redirects::Redirects;
use scripts::{Scripts, libraries::Libraries};
use shoal_node_base::{
    admin::ClusterInfo,
    limits,
    metrics::{Connections, Load, Place},
    request_log::RequestLog,
    runtime_config::RuntimeConfig,
};
use shoal_node_coordinator::{Buffers, failover::Failover, operations::ConfigEditor, pubsub::Bus};
use shoal_proto::types::Keyspace;
use stats::{command_stats::CommandStats, since_reset::SinceReset};
use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// What all connections of the RESP frontend share.
pub struct RespFrontend {
    backend: Arc<dyn Backend>,
    /// The backend as what it is in a node. Without it, `released` serves the commands.
    dispatcher: Option<Dispatcher>,
    gate: Authorizer,
    info: Arc<dyn ClusterInfo>,
    counters: Arc<RespCounters>,
    live: Arc<RuntimeConfig>,
    buffers: Buffers,
    clients: Clients,
    tracker: Arc<Tracker>,
    /// Without it, only the keys of this node are tracked.
    remote: Option<Arc<RemoteTracker>>,
    subscriptions: Arc<Subscriptions>,
    waiters: Arc<Waiters>,
    /// Without it, messages stay within this frontend.
    bus: Option<Arc<Bus>>,
    /// Without it, users cannot change.
    config_editor: Option<ConfigEditor>,
    /// Without it, no client is sent to another node.
    failover: Option<Arc<Failover>>,
    has_io_uring: bool,
    log: Arc<RequestLog>,
    stats: CommandStats,
    /// Of commands, bytes read and bytes written.
    rates: Mutex<[Load; 3]>,
    /// The most `used_memory` that `INFO` has reported.
    peak_memory: Mutex<u64>,
    pause: Pause,
    redirects: Redirects,
    scripts: Arc<Scripts>,
    libraries: Mutex<Libraries>,
    /// What the counters of `INFO` were when they were reset.
    reset: Mutex<SinceReset>,
    /// [`limits::RESP_STALL`], or less in a test.
    stall: Duration,
    /// [`limits::UNPROVEN_PATIENCE`], or less in a test.
    unproven_patience: Duration,
    /// [`limits::WRONG_PASSWORD_PAUSE`], or less in a test.
    wrong_password_pause: Duration,
}

/// What the RESP frontend counts.
#[derive(Debug, Default)]
pub struct RespCounters {
    /// Its connections.
    pub connections: Arc<Connections>,
    commands: shoal_node_base::metrics::ThreadCounter,
    bytes_read: shoal_node_base::metrics::ThreadCounter,
    bytes_written: shoal_node_base::metrics::ThreadCounter,
    subscriptions: AtomicU64,
    blocked: AtomicU64,
    #[doc(hidden)]
    pub refusals: stats::refusals::Refusals,
    #[doc(hidden)]
    pub dotnet_hosts: stats::dotnet::DotnetHosts,
    #[doc(hidden)]
    pub order_waits: stats::order_waits::OrderWaits,
}

impl RespCounters {
    /// Commands received.
    #[must_use]
    pub fn commands(&self) -> u64 {
        self.commands.sum()
    }

    /// Subscriptions of all clients.
    #[must_use]
    pub fn subscriptions(&self) -> u64 {
        self.subscriptions.load(Relaxed)
    }

    /// Clients that wait in a blocking command.
    #[must_use]
    pub fn blocked(&self) -> u64 {
        self.blocked.load(Relaxed)
    }
}

impl RespFrontend {
    /// A frontend before `backend` for whom `gate` lets in. `counters` are shared with whoever reports them, `live` with
    /// whoever changes it.
    #[must_use]
    pub fn new(
        backend: Arc<dyn Backend>,
        gate: Authorizer,
        info: Arc<dyn ClusterInfo>,
        counters: Arc<RespCounters>,
        live: Arc<RuntimeConfig>,
    ) -> Self {
        let dispatcher = released::dispatcher_of(&*backend);
        let buffers =
            dispatcher.as_ref().map_or_else(|| Buffers::new(live.clone()), |it| it.buffers().clone());
        let tracker = Arc::<Tracker>::default();
        let remote =
            |it: &Dispatcher| RemoteTracker::new(tracker.clone(), it.coordinator.clone(), live.clone());
        Self {
            remote: dispatcher.as_ref().map(remote).map(Arc::new),
            log: dispatcher.as_ref().map(Dispatcher::log).cloned().unwrap_or_default(),
            dispatcher,
            backend,
            gate,
            info,
            subscriptions: Arc::new(Subscriptions::new(counters.clone(), buffers.resp().clone())),
            waiters: Arc::new(Waiters::new(counters.clone())),
            bus: None,
            config_editor: None,
            failover: None,
            has_io_uring: false,
            counters,
            live,
            clients: Clients::new(buffers.resp().clone()),
            buffers,
            tracker,
            stats: CommandStats::default(),
            rates: Mutex::default(),
            peak_memory: Mutex::default(),
            pause: Pause::default(),
            redirects: Redirects::default(),
            scripts: Arc::default(),
            libraries: Mutex::default(),
            reset: Mutex::default(),
            stall: limits::RESP_STALL,
            unproven_patience: limits::UNPROVEN_PATIENCE,
            wrong_password_pause: limits::WRONG_PASSWORD_PAUSE,
        }
    }

    /// Has `INFO` tell whether its sockets use io_uring.
    #[doc(hidden)]
    pub fn with_io_uring(self, has_io_uring: bool) -> Self {
        Self { has_io_uring, ..self }
    }

    /// The settings it follows.
    #[must_use]
    pub fn live(&self) -> &Arc<RuntimeConfig> {
        &self.live
    }

    /// What the frontend has counted.
    #[must_use]
    pub fn counters(&self) -> &Arc<RespCounters> {
        &self.counters
    }

    /// Who tells clients of keys that have changed: the node's store has to tell it.
    #[must_use]
    pub fn tracker(&self) -> Arc<Tracker> {
        self.tracker.clone()
    }

    /// Prefetches the keys of single requests that several connections have received. A connection does that for a pipeline.
    #[doc(hidden)]
    pub fn prefetch(&self, inputs: &mut dyn Iterator<Item = &[u8]>) {
        self.backend.prefetch(&mut inputs.filter_map(wire::quick::only_key));
    }

    /// Lets idle clients go as the settings say, forgets those that are gone, and looks after blocked ones, until `shutdown` completes.
    pub async fn sweep(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let began = tokio::time::Instant::now();
        let idle_clients = async {
            loop {
                tokio::time::sleep(limits::RESP_SWEEP).await;
                self.note_rates(began.elapsed());
                self.tracker.sweep();
                if let Some(idle) = self.live.idle_timeout() {
                    self.clients.end_idle(self.backend.now(), idle);
                }
            }
        };
        let blocked_clients = async {
            loop {
                tokio::time::sleep(limits::RESP_SWEEP).await;
                self.check_blocked().await;
            }
        };
        tokio::select! {
            biased;
            () = shutdown => {}
            () = idle_clients => {}
            _ = futures::future::join(blocked_clients, self.follow_leaders()) => {}
        }
    }

    /// Tells the other nodes what this one's clients subscribe to, and that they still track keys, until `shutdown` completes.
    #[doc(hidden)]
    pub async fn inform_peers(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let (Some(bus), Some(remote)) = (&self.bus, &self.remote) else { return shutdown.await };
        tokio::select! {
            biased;
            () = shutdown => {}
            () = self.subscriptions.counts.share(bus) => {}
            () = remote.send_heartbeats() => {}
        }
    }

    /// Returns the peak, which these `bytes` may raise.
    fn note_memory(&self, bytes: u64) -> u64 {
        let mut peak = self.peak_memory.lock();
        *peak = bytes.max(*peak);
        *peak
    }

    fn note_rates(&self, at: Duration) {
        let RespCounters { commands, bytes_read, bytes_written, .. } = &*self.counters;
        for (rate, total) in self.rates.lock().iter_mut().zip([commands, bytes_read, bytes_written]) {
            rate.note(at, total.sum());
        }
    }

    /// Until `shutdown`, tells clients to drop their copies after each flush or swap of databases. After a swap, blocked ones try again.
    pub async fn follow_swaps(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let flushes = || self.dispatcher.as_ref()?.coordinator.unreported_flushes();
        let (mut known, mut flushed) = (self.backend.databases(), flushes());
        let mut topologies = pin!(self.info.topologies().take_until(shutdown));
        while topologies.next().await.is_some() {
            let is_flushed = std::mem::replace(&mut flushed, flushes()) != flushed;
            if std::mem::replace(&mut known, self.backend.databases()) != known {
                self.tracker.all_changed();
                self.waiters.wake_all();
            } else if is_flushed {
                self.tracker.all_changed();
            }
        }
    }

    /// What answers the questions of commands that the backend has no method for.
    #[inline]
    fn coordination(&self) -> &dyn Coordination {
        match &self.dispatcher {
            Some(dispatcher) => dispatcher,
            None => &released::NoCoordinator,
        }
    }

    /// The hash slot of a stored key.
    fn slot_of(&self, key: &[u8]) -> u16 {
        self.backend.single_slot(Keyspace::of(key)).unwrap_or_else(|| self.info.key_slot(key))
    }

    /// A place for one more connection; `None` when all are taken.
    fn admit(&self) -> Option<Place> {
        self.counters.connections.admit(self.live.max_clients())
    }
}

/// The first name of [`RespFrontend`].
#[deprecated(note = "it is called `RespFrontend`")]
pub type RespDoor = RespFrontend;

#[cfg(any(test, fuzzing))]
mod testing;
