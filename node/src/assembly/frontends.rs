//! The services that a node offers on its sockets.

use super::core::Core;
use crate::{
    info::{NodeFacts, Parts},
    listen::{FrontendParts, Services},
};
use shoal_membership::{Env, gossip::Gossip};
use shoal_node_base::{
    auth::Auth,
    config::NodeConfig,
    metrics::{Connections, FrontendName},
};
use shoal_node_frontend::{
    Authorizer, Dispatcher,
    grpc::GrpcFrontend,
    resp::{RespCounters, RespFrontend, SentinelFrontend},
};
use shoal_node_replica::{InboundLinks, ReplicaService, Replicas, Reporter, region::RegionService};
use std::sync::{Arc, Weak};
use tokio_util::sync::CancellationToken;

/// The frontends over `core`, and the facts that they report. `closing` ends their streams.
pub(super) fn services(
    core: &Core,
    config: &NodeConfig,
    env: &Env,
    gossip: &Gossip,
    auth: &Arc<Auth>,
    has_io_uring: bool,
    closing: &CancellationToken,
) -> (Services, Arc<NodeFacts>) {
    let Core { identity, live, metrics, cluster, replicas, hints, coordinator, timekeeper, .. } = core;
    let Replicas { local, peers } = replicas;
    let inbound = Arc::<InboundLinks>::default();
    let resp_counters = Arc::new(RespCounters::default());
    let [http_connections, grpc_connections, memcached_connections] =
        [(); 3].map(|()| Arc::<Connections>::default());
    let info = Arc::new(NodeFacts::new(Parts {
        cluster_name: config.cluster.clone(),
        cluster: cluster.clone(),
        local: local.clone(),
        peers: peers.clone(),
        failover: core.failover.clone(),
        inbound: inbound.clone(),
        hints: hints.clone(),
        hot: coordinator.hot.clone(),
        timekeeper: timekeeper.clone(),
        regions: core.regions.clone(),
        metrics: metrics.clone(),
        resp: resp_counters.clone(),
        http: http_connections.clone(),
        grpc: grpc_connections.clone(),
        memcached: memcached_connections.clone(),
        gossip: gossip.counters(),
        auth: auth.clone(),
        tls: config.tls.clone(),
        workers: core.workers.clone(),
        live: live.clone(),
        replicas: config.replicas,
        shared_settings: vec![
            ("eviction_policy", live.memory_policy().name().into()),
            ("settle_step", humantime::format_duration(config.settle_step).to_string()),
            ("dead_node_grace", humantime::format_duration(config.dead_node_grace).to_string()),
            ("on_loss", format!("{:?}", config.on_loss).to_lowercase()),
            ("cluster_port", core.failover.config.cluster_port.map_or("none", |_| "a port").into()),
        ],
    }));
    let reporter: Weak<dyn Reporter> = Arc::<NodeFacts>::downgrade(&info);
    let _ = local.reporter.set(reporter);

    let rng = env.rng("handshakes");
    let replica =
        ReplicaService::new(identity.clone(), local.clone(), inbound, peers.clone(), rng, closing.clone())
            .with_leader(coordinator.leader())
            .with_coordinator(coordinator.clone())
            .with_bus(coordinator.bus.clone());
    let region = RegionService::new(
        core.regions.clone(),
        coordinator.clone(),
        env.rng("region handshakes"),
        closing.clone(),
    );
    let dispatcher = |name| Dispatcher::new(coordinator.clone(), metrics.requests.frontend(name));
    let gate = |name| Authorizer::new(auth.clone(), metrics.auth_refused.frontend(name));
    let grpc = GrpcFrontend::new(
        dispatcher(FrontendName::Grpc),
        gate(FrontendName::Grpc),
        info.clone(),
        closing.clone(),
    );
    let backend = Arc::new(dispatcher(FrontendName::Resp).without_elements());
    let resp =
        RespFrontend::new(backend, gate(FrontendName::Resp), info.clone(), resp_counters, live.clone());
    let grpc = grpc.with_tracker(resp.tracker());
    let rest =
        |name, connections| FrontendParts { dispatcher: dispatcher(name), gate: gate(name), connections };
    let (rest, memcached) =
        (rest(FrontendName::Rest, http_connections), rest(FrontendName::Memcached, memcached_connections));
    let memcached = FrontendParts { dispatcher: memcached.dispatcher.without_elements(), ..memcached };
    let resp = resp.with_config_editor(coordinator.operations().config.clone()).with_io_uring(has_io_uring);
    let resp = Arc::new(resp.with_failover(core.failover.clone()).with_bus(coordinator.bus.clone()));
    let sentinel =
        SentinelFrontend::new(core.failover.clone(), gate(FrontendName::Resp), info.clone(), live.clone());
    let sentinel = Arc::new(sentinel);
    shoal_node_frontend::report_changes(coordinator, resp.tracker());
    (
        Services {
            replica,
            region,
            grpc,
            grpc_connections,
            resp,
            sentinel,
            rest,
            memcached,
            info: info.clone(),
        },
        info,
    )
}
