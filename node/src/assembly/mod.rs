//! Builds a node from its modules. It alone knows them all, and owns the order of starting and stopping.

mod cluster_config;
mod core;
mod error;
mod frontends;
mod quotas;
mod resume;
mod running;
mod upkeep;

pub use error::NodeError;
pub use running::{RunningNode, StoppedNode};

use self::{core::Core, resume::UnspentSnapshot};
use crate::listen::{Security, Sockets};
use futures::future::BoxFuture;
use shoal_membership::{
    Env,
    gossip::{Gossip, GossipSettings},
};
use shoal_node_base::{
    config::{FailoverConfig, NodeConfig},
    workers::Worker,
};
use shoal_node_replica::region::RegionConfig;
use shoal_proto::types::Database;
use shoal_store::{FlashConfig, MemoryPolicy};

/// The server as a library call.
pub struct Node;

/// What a node may be told besides its configuration.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct StartOptions {
    /// How many first members the seeds stand for. Without it a name that is one seed of several stands for one, and a name alone
    /// for as many as DNS has told of for a while.
    pub first_members: Option<usize>,
    /// The other regions, if there are any.
    pub regions: Option<RegionConfig>,
    /// Takes the place of [`NodeConfig::eviction_policy`], and has more choices.
    pub memory_policy: Option<MemoryPolicy>,
    /// The single-slot databases, if this node founds a cluster.
    pub single_slot_databases: Vec<Database>,
    /// The sockets of clients use ordinary system calls, even where the system allows io_uring.
    pub avoids_io_uring: bool,
    /// Threads that the node starts beside the caller's runtime. They end with the node.
    pub own_threads: usize,
    /// How Redis clients leave this node when it fails or stops. [`Node::start_with`] binds its ports.
    pub failover: FailoverConfig,
    /// After [`NodeConfig::dead_node_grace`], silent members are removed even if only they hold acknowledged writes.
    pub accept_loss: bool,
    /// Other nodes have this one as their seed. If it is the only seed, it listens for 3 s before it founds a cluster.
    pub expects_members: bool,
    /// The log for the strings that memory evicts.
    #[doc(hidden)]
    pub flash: Option<FlashConfig>,
}

impl StartOptions {
    /// With so many first members.
    #[must_use]
    pub fn first_members(self, first_members: Option<usize>) -> Self {
        Self { first_members, ..self }
    }

    /// Founding a cluster with these single-slot databases.
    #[must_use]
    pub fn single_slot_databases(self, single_slot_databases: Vec<Database>) -> Self {
        Self { single_slot_databases, ..self }
    }

    /// As one of several regions.
    #[must_use]
    pub fn regions(self, regions: Option<RegionConfig>) -> Self {
        Self { regions, ..self }
    }

    /// With this policy in the place of [`NodeConfig::eviction_policy`].
    #[must_use]
    pub fn memory_policy(self, policy: MemoryPolicy) -> Self {
        Self { memory_policy: Some(policy), ..self }
    }

    /// Removing silent members even if only they hold acknowledged writes, or not, which is the default.
    #[must_use]
    pub fn accept_loss(self, accept_loss: bool) -> Self {
        Self { accept_loss, ..self }
    }

    /// As a seed of other nodes, or not, which is the default.
    #[must_use]
    pub fn expects_members(self, expects_members: bool) -> Self {
        Self { expects_members, ..self }
    }

    /// With io_uring where the system allows it, which is the default, or without.
    #[must_use]
    pub fn io_uring(self, is_tried: bool) -> Self {
        Self { avoids_io_uring: !is_tried, ..self }
    }
}

impl Node {
    /// Starts a node on bound sockets. It serves at once; it is ready when
    /// [`ClusterInfo::is_ready`](shoal_node_base::admin::ClusterInfo::is_ready) says so.
    ///
    /// # Errors
    /// When its state, its configuration or its sockets do not allow it.
    pub async fn start(config: NodeConfig, env: Env, sockets: Sockets) -> Result<RunningNode, NodeError> {
        Self::start_with(StartOptions::default(), config, env, sockets).await
    }

    /// The same with options.
    ///
    /// # Errors
    /// As [`Node::start`].
    pub async fn start_with(
        options: StartOptions,
        config: NodeConfig,
        env: Env,
        sockets: Sockets,
    ) -> Result<RunningNode, NodeError> {
        Self::start_boxed(options, config, env, sockets).await
    }

    /// Each crate that awaits an unboxed future compiles it again, with all the tasks that it starts.
    fn start_boxed(
        options: StartOptions,
        config: NodeConfig,
        env: Env,
        sockets: Sockets,
    ) -> BoxFuture<'static, Result<RunningNode, NodeError>> {
        Box::pin(Self::assemble(options, config, env, sockets))
    }

    async fn assemble(
        options: StartOptions,
        config: NodeConfig,
        env: Env,
        sockets: Sockets,
    ) -> Result<RunningNode, NodeError> {
        let sockets = sockets.with_failover(&options.failover).await?;
        let mut core = Core::new(&config, &options, &env)?;
        // Gossip first: if it cannot start, no frontend has been opened.
        let gossip =
            Gossip::start(gossip_settings(&config, core.incarnation)?, core.cluster.clone(), &env).await?;
        // A copy of a living member must open no link: its generation would displace the original.
        let event = gossip.events().borrow().clone();
        if let Some(event) = event {
            let error = running::fatal(&core, event).await;
            if let (Some(unspent), NodeError::DuplicateNodeId { incarnation, .. }) =
                (&mut core.unspent, &error)
            {
                unspent.skip_starts(*incarnation);
            }
            gossip.shutdown().await;
            return Err(error);
        }
        let resumed_from = core.unspent.take().map(UnspentSnapshot::spend);
        let (auth, closing) = (core.auth.clone(), core.shutdown.child_token());
        let has_io_uring = crate::listen::gets_io_uring(!options.avoids_io_uring);
        let (services, info) =
            frontends::services(&core, &config, &env, &gossip, &auth, has_io_uring, &closing);
        cluster_config::follow(&core, &services.resp);
        let mut workers = core.background_work(&options, &config, &env, &gossip);
        if let Some(regions) = &core.regions {
            let links =
                regions.clone().keep_links(env.clone(), core.timekeeper.clone(), core.shutdown.clone());
            workers.push(Worker::new("region-links", links));
            let comparisons = regions.clone().compare(core.shutdown.clone());
            workers.push(Worker::new("region-comparisons", comparisons).in_background());
        }
        let ended = || core.shutdown.clone().cancelled_owned();
        workers.extend([
            Worker::new("load", info.clone().watch(core.shutdown.clone())),
            Worker::new("idle-clients", services.resp.clone().sweep(ended())),
            Worker::new("listeners", services.resp.clone().inform_peers(ended())),
            Worker::new("redirects", services.resp.clone().follow_owners(ended())),
            Worker::new("scripts", services.resp.clone().inherit_scripts(ended())),
            Worker::new("database-swaps", services.resp.clone().follow_swaps(ended())),
        ]);
        if core.failover.has_heartbeats() {
            workers.extend([
                Worker::new("heartbeats", core.failover.clone().send_heartbeats(core.shutdown.clone())),
                Worker::new("cut-off", services.resp.clone().close_misplaced(ended())),
            ]);
        }
        let resp = services.resp.clone();
        let workers = workers.into_iter().map(|worker| core.workers.start(worker, &core.cores)).collect();
        let security = Security { tls: config.tls, metrics: core.metrics.clone() };
        let frontends = sockets.open(services, &security, &core.cores, has_io_uring, &closing);
        let (gossip, leave_on_stop, snapshot) = (Some(gossip), config.leave_on_stop, env.snapshot);
        Ok(RunningNode {
            auth,
            info,
            resp,
            core,
            gossip,
            closing,
            frontends,
            workers,
            leave_on_stop,
            snapshot,
            resumed_from,
        })
    }
}

fn gossip_settings(config: &NodeConfig, incarnation: u64) -> Result<GossipSettings, NodeError> {
    let advertise = &config.advertise.gossip;
    Ok(GossipSettings {
        cluster: config.cluster.clone(),
        incarnation,
        secrets: config.secrets.clone(),
        listen: config.listen.gossip,
        advertise: advertise.parse().map_err(|_| NodeError::GossipAddress(advertise.clone()))?,
        seeds: config.seeds.clone(),
        timing: config.gossip.clone(),
    })
}
