//! Gossip: chitchat over a sealed transport, published as [`Cluster`] views.
//!
//! ```text
//! UDP -> seal -> parts -> filter -> chitchat -> schema -> driver -> Cluster
//!                                            <-        <-        <- own record, own readiness
//! ```
//!
//! Gossip spreads facts and suspicion and decides nothing: a node that counts as dead is asked last, and stays an
//! owner. Nothing is answered, and chitchat sees nothing, before its seal has been opened.
//!
//! The filter decides whose gossip counts: of which cluster (`allegiance`), which start of another node (`roster`), and
//! whether this process may keep its own id (`claim`). A chitchat that fails is started again (`launcher`).
//!
//! A member counts as slow while half of the other living ones say so.

mod address_book;
mod allegiance;
mod chitchat;
mod cipher;
mod claim;
mod counters;
mod driver;
mod filter;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzzing;
mod launcher;
mod message;
mod parts;
mod roster;
mod runtime;
mod schema;
pub mod seal;
mod sealed_socket;
mod seeds;
#[cfg(test)]
mod tests;
mod wire;

pub use counters::{GossipCounters, GossipCounts};
pub use schema::SchemaError;
pub use seeds::{Seeds, is_own};

use crate::{Secrets, config::GossipConfig, env::Env, view::Cluster};
use address_book::AddressBook;
use driver::Driver;
use launcher::Launcher;
use seeds::Lookups;
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
};
use tracing::{info, warn};

/// The shortest time between rounds.
pub const MIN_INTERVAL: Duration = Duration::from_millis(10);

/// How often a node greets a seed that seems dead. One that returns with an empty disk must hear of the cluster before it founds another.
#[doc(hidden)]
pub const SEED_GREETING: Duration = Duration::from_millis(100);

/// What gossip is started with.
#[derive(Clone)]
pub struct GossipSettings {
    /// The cluster's name; nodes of different names do not talk.
    pub cluster: String,
    /// Tells the starts of this node apart: the latest has the largest.
    pub incarnation: u64,
    /// What nodes of the cluster prove to each other. The first seals, all open; without any, both addresses must be
    /// loopback. Replaced, they are used from the next datagram on.
    pub secrets: Secrets,
    /// Where the UDP socket is bound.
    pub listen: SocketAddr,
    /// Where others reach it; port 0 stands for the port that was bound.
    pub advertise: SocketAddr,
    /// Gossip addresses (`host:port`) to begin with. Names are looked up again every second until somebody is found, and
    /// every half minute from then on.
    pub seeds: Vec<String>,
    /// The rhythm.
    pub timing: GossipConfig,
}

/// Gossip could not be started.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    /// Anyone who reaches the address could rewrite the cluster.
    #[error("gossip on {0} needs a cluster secret: without one only loopback addresses are allowed")]
    SecretRequired(SocketAddr),
    /// A secret is the empty text.
    #[error("a cluster secret must not be empty")]
    EmptySecret,
    /// Nobody can send to the advertised address.
    #[error("{0} cannot be advertised to other nodes")]
    Advertise(SocketAddr),
    /// The rhythm is out of range.
    #[error("gossip {0}")]
    Timing(&'static str),
    /// What this node would publish does not fit.
    #[error("this node cannot be described in gossip: {0}")]
    Schema(#[from] SchemaError),
    /// The socket cannot be bound.
    #[error("cannot bind gossip to {listen}/udp: {source}")]
    Bind {
        /// The address.
        listen: SocketAddr,
        /// Why.
        source: io::Error,
    },
    /// Chitchat refused to start.
    #[error("gossip did not start: {0}")]
    Start(String),
}

/// Something after which this node must not go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GossipEvent {
    /// The cluster knows another start under this node's id: one that lives and ran first, or a later one. This node's
    /// state file is a copy or stale, its id was given twice, or it was replaced while it was silent.
    DuplicateNodeId {
        /// The other's start.
        incarnation: u64,
        /// The other's gossip address.
        gossip: SocketAddr,
    },
    /// No longer told: gossip that fails starts again.
    Terminated(
        /// Why.
        String,
    ),
}

/// Running gossip. When dropped it stops soon after.
#[derive(Debug)]
pub struct Gossip {
    advertised: SocketAddr,
    counters: Arc<GossipCounters>,
    seeds: watch::Receiver<Seeds>,
    events: watch::Receiver<Option<GossipEvent>>,
    stop: oneshot::Sender<()>,
    driver: JoinHandle<()>,
}

impl Gossip {
    /// Starts to gossip for `cluster`'s own node and to feed `cluster` with what is heard.
    ///
    /// A member that its record has at another address may be a copy. Then this returns only when that is known, within a few
    /// rounds, and [`events`](Self::events) tells at once if it is.
    ///
    /// # Errors
    /// When the settings do not allow it, or the socket cannot be bound.
    pub async fn start(
        settings: GossipSettings,
        cluster: Arc<Cluster>,
        env: &Env,
    ) -> Result<Self, GossipError> {
        settings.check()?;
        if settings.secrets.current().is_empty() {
            let listen = settings.listen;
            warn!(%listen, "no cluster secret: any process on this machine can join and mislead the cluster");
        }
        let lookups = Lookups::new(&settings.seeds);
        let (launcher, agent) = Launcher::launch(settings, cluster, env.seed).await?;
        let (advertised, counters) = (launcher.introduction.advertise, launcher.counters.clone());
        let is_probing = launcher.filter.with(|filter, now| filter.claim.is_probing(now));
        let (events_tx, events) = watch::channel(None);
        let ((stop, stopped), (probing, probed)) = (oneshot::channel(), oneshot::channel());
        let seeds = lookups.subscribe();
        let driver = Driver::new(launcher, lookups, AddressBook::open(env.state.clone()), events_tx, probing);
        let driver = tokio::spawn(driver.run(agent, stopped));
        if is_probing {
            info!("this member has a new address: it asks whether its last start still runs");
            // The driver drops its end when it knows.
            let _ = probed.await;
        }
        Ok(Self { advertised, counters, seeds, events, stop, driver })
    }

    /// The address others were told.
    #[must_use]
    pub fn advertised(&self) -> SocketAddr {
        self.advertised
    }

    /// What happened to datagrams.
    #[must_use]
    pub fn counters(&self) -> Arc<GossipCounters> {
        self.counters.clone()
    }

    /// Follows what the names of the seeds stand for.
    #[must_use]
    pub fn seeds(&self) -> watch::Receiver<Seeds> {
        self.seeds.clone()
    }

    /// Tells of the first event after which the node must not go on; `None` as long as all is well.
    #[must_use]
    pub fn events(&self) -> watch::Receiver<Option<GossipEvent>> {
        self.events.clone()
    }

    /// Stops and closes the socket. There is no farewell: others notice the silence.
    pub async fn shutdown(self) {
        let Self { stop, driver, .. } = self;
        drop(stop);
        if let Err(error) = driver.await {
            warn!(%error, "gossip driver failed");
        }
    }
}

impl GossipSettings {
    fn check(&self) -> Result<(), GossipError> {
        let secrets = self.secrets.current();
        if secrets.iter().any(String::is_empty) {
            return Err(GossipError::EmptySecret);
        }
        let exposed = [self.listen, self.advertise].into_iter().find(|address| !address.ip().is_loopback());
        if let (true, Some(address)) = (secrets.is_empty(), exposed) {
            return Err(GossipError::SecretRequired(address));
        }
        if self.advertise.ip().is_unspecified() || self.advertise.ip().is_multicast() {
            return Err(GossipError::Advertise(self.advertise));
        }
        if self.timing.interval < MIN_INTERVAL {
            return Err(GossipError::Timing("interval must be at least 10 ms"));
        }
        if !(self.timing.phi.is_finite() && self.timing.phi >= 1.0) {
            return Err(GossipError::Timing("phi must be at least 1"));
        }
        Ok(())
    }
}
