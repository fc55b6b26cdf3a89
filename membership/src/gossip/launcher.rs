//! Starts chitchat on a socket of its own: at first, and again whenever it has failed.

use super::{
    GossipError, GossipSettings,
    allegiance::Allegiance,
    chitchat::{Agent, Introduction},
    claim::Claim,
    counters::GossipCounters,
    filter::Filter,
    message::Start,
    roster::Roster,
    runtime::{self, DatagramSocket, Host},
    schema,
    sealed_socket::{SealedSocket, Sealing},
    wire::{SharedFilter, Wire},
};
use crate::{Secrets, env::Seed, view::Cluster};
use std::{net::SocketAddr, sync::Arc, time::Duration};

pub(super) struct Launcher {
    pub(super) introduction: Introduction,
    pub(super) cluster: Arc<Cluster>,
    pub(super) filter: SharedFilter,
    pub(super) counters: Arc<GossipCounters>,
    secrets: Secrets,
    bound: SocketAddr,
    seed: Seed,
}

impl Launcher {
    /// Starts chitchat for the first time.
    pub(super) async fn launch(
        settings: GossipSettings,
        cluster: Arc<Cluster>,
        seed: Seed,
    ) -> Result<(Self, Agent), GossipError> {
        let GossipSettings { cluster: name, incarnation, secrets, listen, advertise, seeds, timing } =
            settings;
        let (host, socket, bound) = bind(listen, timing.interval).await?;
        let advertise = match advertise.port() {
            0 => SocketAddr::new(advertise.ip(), bound.port()),
            _ => advertise,
        };
        let (node, start) = (cluster.me().node_id, Start { number: incarnation, address: advertise });
        let claim = Claim::new(node.as_str(), start, has_moved(&cluster), timing.silence());
        let allegiance = Allegiance::new(cluster.view().record().map(|record| record.cluster_id()));
        let filter = SharedFilter::new(Filter::new(&name, claim, allegiance, Roster::new(&timing)));
        // Chitchat would wait for names, and look them up once a minute.
        let seeds = seeds.into_iter().filter(|seed| seed.parse::<SocketAddr>().is_ok()).collect();
        let introduction = Introduction { cluster: name, node, incarnation, advertise, seeds, timing };
        let launcher = Self { introduction, cluster, filter, counters: Arc::default(), secrets, bound, seed };
        let agent = launcher.start(host, socket).await?;
        Ok((launcher, agent))
    }

    /// Starts it anew. Its heartbeat and versions begin again, so the others must take it for a later start.
    pub(super) async fn relaunch(&mut self) -> Result<Agent, GossipError> {
        let (host, socket, _) = bind(self.bound, self.introduction.timing.interval).await?;
        self.introduction.incarnation = self.filter.with(|filter, _| filter.claim.renumber());
        self.start(host, socket).await
    }

    async fn start(&self, host: Host, socket: DatagramSocket) -> Result<Agent, GossipError> {
        let Introduction { cluster, node, incarnation, advertise, timing, .. } = &self.introduction;
        // Named after the incarnation, so that equal seeds on two nodes, or before and after a restart, do not
        // repeat a nonce.
        let nonces = self.seed.stream(&format!("gossip nonces of {node} {incarnation} {advertise}"));
        let sealing = Sealing::new(cluster, self.secrets.clone());
        let mut socket = SealedSocket::new(socket, sealing, *advertise, nonces, self.counters.clone());
        socket.cluster = Some(self.cluster.clone());
        let wire = Wire::new(socket, self.filter.clone(), timing.interval);
        Agent::start(self.introduction.clone(), schema::describe(&self.cluster.me())?, wire, host)
            .await
            .map_err(|error| GossipError::Start(format!("{error:#}")))
    }
}

async fn bind(
    listen: SocketAddr,
    interval: Duration,
) -> Result<(Host, DatagramSocket, SocketAddr), GossipError> {
    runtime::bind(listen, interval).await.map_err(|source| GossipError::Bind { listen, source })
}

/// Whether this node is a member that its record has at another address. A sole member has nobody to ask.
fn has_moved(cluster: &Cluster) -> bool {
    let (view, me) = (cluster.view(), cluster.me());
    let members = view.record().map_or(&[][..], |record| record.members());
    let recorded = view.my_index().map(|index| &members[usize::from(index)].peer_address);
    members.len() > 1 && recorded.is_some_and(|address| !address.is_empty() && *address != me.addresses.grpc)
}
