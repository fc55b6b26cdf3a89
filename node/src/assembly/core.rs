//! The parts of a node behind its frontends, and their workers.

use super::{
    NodeError, StartOptions,
    resume::{Start, UnspentSnapshot, resume},
    upkeep::{expire, resize, retry_saves, write_flash},
};
use parking_lot::Mutex;
use shoal_membership::{Cluster, ClusterTime, Env, HybridClock, NodeInfo, gossip::Gossip};
use shoal_node_base::{
    auth::Auth,
    config::{NodeConfig, OnLoss},
    cores::Cores,
    limits,
    metrics::Metrics,
    runtime_config::RuntimeConfig,
    workers::{Worker, Workers},
};
use shoal_node_coordinator::{
    Coordinator, CoordinatorConfig, Hints,
    failover::{Failover, Probes},
};
use shoal_node_replica::{
    Leases, LocalReplica, Peers, PeersConfig, Replicas, VnodeStates,
    anti_entropy::AntiEntropy,
    full_cache::{doubts, second_copies},
    handshake::Identity,
    leadership::Leadership,
    rebuild::{Rebuild, RebuildConfig},
    region::Regions,
    ring::{AbsencePatience, Absences, Handovers, RingAgent, RingEditor, RingLedger, RingSettings},
    timekeeper::Timekeeper,
};
use shoal_proto::types::{NodeState, Trust, Vnode};
use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Everything that serves a request once a frontend has parsed it.
pub(super) struct Core {
    pub(super) identity: Identity,
    /// Which start of the node this is.
    pub(super) incarnation: u64,
    /// The one before it.
    previous_start: u64,
    pub(super) unspent: Option<UnspentSnapshot>,
    pub(super) live: Arc<RuntimeConfig>,
    pub(super) auth: Arc<Auth>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) replicas: Replicas,
    pub(super) failover: Arc<Failover>,
    pub(super) hints: Arc<Hints>,
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) timekeeper: Arc<Timekeeper>,
    pub(super) regions: Option<Arc<Regions>>,
    pub(super) workers: Arc<Workers>,
    editor: Arc<RingEditor>,
    /// Ends all workers, and the frontends with them.
    pub(super) shutdown: CancellationToken,
    pub(super) cores: Cores,
    /// The threads outlast `shutdown`, because workers still finish then.
    _threads: DropGuard,
}

impl Core {
    /// Builds the parts. None of them runs yet.
    pub(super) fn new(config: &NodeConfig, options: &StartOptions, env: &Env) -> Result<Self, NodeError> {
        let (shutdown, metrics) = (CancellationToken::new(), Arc::new(Metrics::default()));
        let (regions, threads) = (options.regions.as_ref(), CancellationToken::new().drop_guard());
        let requests = metrics.requests.clone();
        let cores =
            Cores::start(options.own_threads, threads.token(), Box::new(move || requests.of_clients()));
        let live = Arc::new(RuntimeConfig::new(config).with_memory_policy(options.memory_policy));
        let hints = Arc::new(Hints::new(
            limits::HINT_BYTES_PER_TARGET,
            hint_bytes(config),
            config.hint_window,
            metrics.clone(),
        ));
        let start = resume(config, options, env, &live)?;
        let (previous_start, incarnation) = (start.previous, start.state.incarnation);
        let (local, unspent) = local_replica(config, start, env, (hints.clone(), live.clone()), &cores)?;
        live.protect(&local.store);
        let cluster = local.cluster.clone();
        let identity = Identity {
            cluster: config.cluster.clone(),
            secrets: config.secrets.clone(),
            node_id: config.node_id.clone(),
            generation: cluster.me().generation,
        };
        let peers = Arc::new(
            Peers::new(
                PeersConfig { identity: identity.clone(), tls: config.tls.clone() },
                cluster.clone(),
                env.clone(),
                shutdown.clone(),
            )
            .on_cores(cores.clone()),
        );
        let replicas = Replicas { local: local.clone(), peers: peers.clone() };
        if let Some(port) = options.failover.cluster_port {
            cluster.offer_cluster_port(port);
        }
        let failover = Arc::new(Failover::new(options.failover.clone(), cluster.clone(), peers.clone()));
        let editor =
            RingEditor::new(local.ring.clone(), cluster.clone(), peers.clone(), env.rng("ring edits"));
        let editor = Arc::new(editor);
        let coordinator = Arc::new(Coordinator::new(
            cluster.clone(),
            replicas.clone(),
            editor.clone(),
            hints.clone(),
            metrics.clone(),
            CoordinatorConfig {
                live: live.clone(),
                read_patience: config.read_patience,
                replicas: config.replicas,
                sampled_reads: config.sampled_reads,
            },
        ));
        let timekeeper =
            Arc::new(Timekeeper::new(cluster.clone(), replicas.clone(), metrics.clone(), patience(config)));

        let regions = regions.map(|regions| {
            Arc::new(Regions::new(regions.clone(), config, replicas.clone(), editor.clone(), &metrics))
        });
        regions.iter().for_each(|regions| coordinator.link_regions(regions.clone()));
        let auth = Arc::new(Auth::new(config.credentials.clone()));
        coordinator.enforce_quotas(auth.quotas.clone());
        Ok(Self {
            identity,
            incarnation,
            previous_start,
            unspent,
            auth,
            live,
            metrics,
            cluster,
            replicas,
            failover,
            hints,
            coordinator,
            timekeeper,
            regions,
            workers: Arc::default(),
            editor,
            shutdown,
            cores,
            _threads: threads,
        })
    }

    /// The work that no request asks for.
    pub(super) fn background_work(
        &self,
        options: &StartOptions,
        config: &NodeConfig,
        env: &Env,
        gossip: &Gossip,
    ) -> Vec<Worker> {
        let Self {
            live, metrics, cluster, replicas, hints, coordinator, timekeeper, editor, shutdown, ..
        } = self;
        let Replicas { local, peers } = replicas;
        let settings = RingSettings { replicas: config.replicas, vnodes: config.vnodes };
        let agent =
            RingAgent::new(local.ring.clone(), cluster.clone(), peers.clone(), settings, env.rng("ring"))
                .knowing(gossip.seeds(), options.first_members)
                .expecting_members(options.expects_members)
                .with_single_slots(options.single_slot_databases.clone())
                .sharing(self.regions.as_ref().map(|regions| regions.founding_settings()));
        let patience =
            AbsencePatience { forget_after: config.forget_after, remove_after: config.dead_node_grace };
        let absences = Absences::new(editor.clone(), cluster.clone(), local.clone(), patience).healing(
            config.on_loss,
            options.accept_loss,
            config.replicas,
        );
        let handovers =
            Handovers::new(editor.clone(), cluster.clone(), replicas.clone(), config.rebuild_patience);
        let rebuild_config = RebuildConfig { patience: config.rebuild_patience, on_loss: config.on_loss };
        let new_rebuild = || Rebuild::new(cluster.clone(), replicas.clone(), metrics.clone(), rebuild_config);
        let leader = coordinator.clone();
        let leadership = Leadership::new(
            replicas.clone(),
            new_rebuild(),
            Box::new(move |view| leader.ballot_writer(view)),
        );
        let rebuild = new_rebuild().checking_snapshot(self.previous_start, self.incarnation);
        let anti_entropy = AntiEntropy::new(
            cluster.clone(),
            replicas.clone(),
            live.clone(),
            metrics.clone(),
            config.settle_step,
            env.rng("rounds"),
        );
        let writer = coordinator.clone();
        let quotas =
            super::quotas::exchange(self.auth.quotas.clone(), local.clone(), coordinator.bus.clone());
        let mut workers = vec![
            Worker::new("peer-links", peers.clone().follow()),
            Worker::new("peer-delays", peers.clone().watch_delays()),
            Worker::new("ring", agent.run(shutdown.clone())),
            Worker::new("timekeeper", timekeeper.clone().run(shutdown.clone())),
            Worker::new("rebuild", rebuild.run(shutdown.clone())).with_backlog(local, unready_vnodes),
            Worker::new("handover", handovers.run(shutdown.clone())).with_backlog(cluster, changing_vnodes),
            Worker::new("leadership", leadership.run(shutdown.clone())),
            Worker::new("sync", coordinator.clone().sync_stuck_tails(shutdown.clone())),
            Worker::new("absences", absences.run(shutdown.clone())),
            Worker::new("anti-entropy", anti_entropy.run(shutdown.clone())),
            Worker::new("hints", hints.clone().replay(replicas.clone(), cluster.clone(), shutdown.clone()))
                .with_backlog(hints, |hints| hints.size().0)
                .in_background(),
            Worker::new(
                "second-copies",
                second_copies::run(replicas.clone(), self.regions.clone(), metrics.clone(), shutdown.clone()),
            ),
            Worker::new("doubts", doubts::run(replicas.clone(), shutdown.clone())),
            Worker::new("read-sampling", coordinator.clone().follow_up(shutdown.clone())),
            Worker::new("pauses", coordinator.clone().watch_pauses(shutdown.clone())),
            Worker::new(
                "probes",
                Probes::new(replicas.clone(), self.regions.is_some(), env).run(shutdown.clone()),
            ),
            Worker::new("replication", coordinator.clone().send_gathered_each(shutdown.clone())),
            Worker::new(
                "pubsub",
                coordinator.bus.clone().run(
                    self.incarnation,
                    move || writer.send_gathered(),
                    shutdown.clone(),
                ),
            ),
            Worker::new("expiry", expire(local.clone(), peers.cores.ticks, shutdown.clone())).in_background(),
            Worker::new("memory-limit", resize(local.clone(), live.clone(), quotas, shutdown.clone()))
                .in_background(),
            Worker::new("state-file", retry_saves(local.clone(), peers.cores.ticks, shutdown.clone())),
            Worker::new("flush", local.clone().sweep(shutdown.clone())).in_background(),
        ];
        if local.store.has_flash() {
            workers.push(Worker::new("flash", write_flash(local.clone(), shutdown.clone())));
        }
        workers
    }
}

fn unready_vnodes(local: &LocalReplica) -> u64 {
    let held = local.cluster.view().held_vnodes();
    held.into_iter().filter(|vnode| local.vnodes.trust(*vnode) != Trust::Ready).count() as u64
}

fn changing_vnodes(cluster: &Cluster) -> u64 {
    let view = cluster.view();
    let vnodes = view.record().map_or(0, |record| record.table().vnodes());
    (0..vnodes).filter(|vnode| view.is_changing(Vnode(*vnode))).count() as u64
}

/// This node's own copy, with what its last start has left, and the snapshot.
fn local_replica(
    config: &NodeConfig,
    Start { state, store, resumed, .. }: Start,
    env: &Env,
    (hints, live): (Arc<Hints>, Arc<RuntimeConfig>),
    cores: &Cores,
) -> Result<(Arc<LocalReplica>, Option<UnspentSnapshot>), NodeError> {
    let (resumed, unspent) = resumed.unzip();
    let cluster = Arc::new(Cluster::new(describe(config, &state)));
    let clock = Arc::<HybridClock>::default();
    let vnodes = Arc::new(VnodeStates::in_lanes(config.vnodes, cores.lanes()));
    let mut wall_ahead_us = 0;
    if let Some(resumed) = &resumed {
        resumed.restore(&vnodes, &clock);
        wall_ahead_us = resumed.time().wall_ahead_us;
    }
    let ledger = Arc::new(RingLedger::new(
        state,
        env.state.clone(),
        cluster.clone(),
        clock.clone(),
        config.seeds.clone(),
        config.vnodes,
        vnodes.clone(),
    )?);
    let local = Arc::new(LocalReplica {
        cluster,
        store: Arc::new(store),
        vnodes,
        clock,
        time: Arc::new(ClusterTime::resumed(env.clock.clone(), wall_ahead_us)),
        ring: ledger,
        swept: watch::Sender::new(0),
        agreeing: Mutex::default(),
        promises: Mutex::default(),
        leases: Leases::new(live),
        reporter: OnceLock::new(),
        hints,
    });
    if let Some(resumed) = resumed {
        resumed.restore_promises(&local);
        resumed.doubts.into_iter().for_each(|(owner, page)| _ = local.keep_doubts(&owner, page));
    }
    Ok((local, unspent))
}

fn describe(config: &NodeConfig, state: &NodeState) -> NodeInfo {
    NodeInfo {
        node_id: config.node_id.clone(),
        generation: state.generation,
        addresses: config.advertise.clone(),
        zone: config.zone.clone(),
        capacity: config.capacity,
        ring: None,
        ready: false,
        live: true,
    }
}

/// What all hints together may take.
fn hint_bytes(config: &NodeConfig) -> usize {
    usize::try_from(config.max_memory / limits::HINT_MEMORY_DIVISOR).unwrap_or(usize::MAX)
}

/// How long a node that is cut off waits before it goes on with what there is.
fn patience(config: &NodeConfig) -> Option<Duration> {
    (config.on_loss == OnLoss::Reset).then_some(config.rebuild_patience)
}
