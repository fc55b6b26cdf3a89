//! What gRPC tools expect of every server beside its own services: `grpc.health.v1.Health` and server reflection.

use futures::StreamExt as _;
use shoal_node_base::admin::ClusterInfo;
use shoal_proto::wire::{
    DESCRIPTORS, DESCRIPTORS_WITH_PATHS, admin::v1::admin_server::SERVICE_NAME as ADMIN,
    admin::v1::config_server::SERVICE_NAME as CONFIG, admin::v1::databases_server::SERVICE_NAME as DATABASES,
    admin::v1::members_server::SERVICE_NAME as MEMBERS, admin::v1::recovery_server::SERVICE_NAME as RECOVERY,
    admin::v1::tiers_server::SERVICE_NAME as TIERS, atomic::v1::atomic_server::SERVICE_NAME as ATOMIC,
    collections::v1::collections_server::SERVICE_NAME as COLLECTIONS,
    commands::v1::commands_server::SERVICE_NAME as COMMANDS,
    diagnostics::v1::diagnostics_server::SERVICE_NAME as DIAGNOSTICS, kv::v1::kv_server::SERVICE_NAME as KV,
    leases::v1::leases_server::SERVICE_NAME as LEASES,
};
use std::{
    pin::pin,
    sync::{Arc, LazyLock},
    task::{Context, Poll},
    time::Duration,
};
use tokio_util::sync::CancellationToken;
use tonic::{
    codegen::Service,
    server::NamedService,
    service::interceptor::{InterceptedService, Interceptor},
    transport::server::Router,
};
use tonic_health::{ServingStatus, server::HealthReporter};
use tonic_reflection::server::Builder;

/// The health of the server as a whole, in the protocol's words.
const WHOLE: &str = "";
/// The name under which it says what `/health/quorum` does.
const QUORUM: &str = "quorum";
/// Health also depends on timers and heartbeats, which no topology tells of.
const LOOK_EVERY: Duration = Duration::from_millis(500);
const READABLE: &str = "the descriptors are compiled in, and the compiler that made them has read them";

/// Adds both services to a server. The health of the whole and of each service is `SERVING` while the node is ready:
/// until `closing` is cancelled, which ends all watches.
///
/// Health is for everybody, reflection for whom `known` lets in.
pub fn mount(
    router: Router,
    known: impl Interceptor + Clone + Send + Sync + 'static,
    info: Arc<dyn ClusterInfo>,
    closing: CancellationToken,
) -> Router {
    let (reporter, health) = tonic_health::server::health_reporter();
    tokio::spawn(report(reporter, info, closing));
    let v1 = Lazy::new(|| reflection().build_v1().expect(READABLE));
    let v1alpha = Lazy::new(|| reflection().build_v1alpha().expect(READABLE));
    router
        .add_service(health)
        .add_service(InterceptedService::new(v1, known.clone()))
        .add_service(InterceptedService::new(v1alpha, known))
}

fn reflection() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(DESCRIPTORS)
        // A symbol leads to the last file that has it. Bare names are found only by who asks for them.
        .register_encoded_file_descriptor_set(DESCRIPTORS_WITH_PATHS)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        .with_service_name(KV)
        .with_service_name(ATOMIC)
        .with_service_name(LEASES)
        .with_service_name(COLLECTIONS)
        .with_service_name(COMMANDS)
        .with_service_name(ADMIN)
        .with_service_name(CONFIG)
        .with_service_name(DATABASES)
        .with_service_name(TIERS)
        .with_service_name(RECOVERY)
        .with_service_name(MEMBERS)
        .with_service_name(DIAGNOSTICS)
        .with_service_name(tonic_health::pb::health_server::SERVICE_NAME)
}

/// A service that is built for its first request. Reflection decodes all descriptors and keeps them, and few nodes are ever asked for it.
#[derive(Clone)]
struct Lazy<S>(Arc<LazyLock<S>>);

impl<S> Lazy<S> {
    fn new(build: fn() -> S) -> Self {
        Self(Arc::new(LazyLock::new(build)))
    }
}

impl<S: NamedService> NamedService for Lazy<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<R> + Clone, R> Service<R> for Lazy<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    /// Tonic's generated services are always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: R) -> S::Future {
        S::clone(&self.0).call(request)
    }
}

/// Follows whether the node is ready, and whether it serves quorums.
async fn report(reporter: HealthReporter, info: Arc<dyn ClusterInfo>, closing: CancellationToken) {
    let services = [
        WHOLE,
        KV,
        ATOMIC,
        LEASES,
        COLLECTIONS,
        COMMANDS,
        ADMIN,
        CONFIG,
        DATABASES,
        TIERS,
        RECOVERY,
        MEMBERS,
        DIAGNOSTICS,
    ];
    let set = async |services: &[&str], is_serving| {
        let status = if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        for service in services {
            reporter.set_service_status(service, status).await;
        }
    };
    let mut groups = [(&services[..], false), (&[QUORUM][..], false)];
    let all = Vec::from_iter(services.into_iter().chain([QUORUM]));
    set(&all, false).await;
    let mut changes = pin!(info.topologies().take_until(closing.cancelled()));
    while !matches!(tokio::time::timeout(LOOK_EVERY, changes.next()).await, Ok(None)) {
        let now = [info.is_ready(), info.quorum_problem().is_none()];
        for ((services, was_serving), is_serving) in groups.iter_mut().zip(now) {
            // Every status that is set is told to all who watch.
            if std::mem::replace(was_serving, is_serving) != is_serving {
                set(services, is_serving).await;
            }
        }
    }
    set(&all, false).await;
    // A watch without its service ends; until then it would hold up the server.
    for service in all {
        reporter.clone().clear_service_status(service).await;
    }
}
