//! Sockets. The one file of this crate in which a simulated node differs from a real one: the simulator knows gRPC
//! servers by address alone and has no HTTP.
//!
//! Each frontend runs on every core. It takes its connections from `accept`, which leaves those with TLS to `handshakes` first.

mod accept;
mod handshakes;

#[cfg(not(madsim))]
mod cutoff;
#[cfg(not(madsim))]
mod frames;
#[cfg(not(madsim))]
mod unproven;

use accept::{Accepted, Adopter, Branch, Direct, accept};
use futures::{Stream, StreamExt as _, stream::BoxStream};
use handshakes::Handshakes;
use shoal_node_base::{
    admin::ClusterInfo,
    config::{FailoverConfig, ListenAddresses},
    cores::{Core, Cores, pauses::Pauses},
    limits,
    metrics::{Connections, Metrics, SecuredFrontend},
    tasks::Tasks,
    tls::Tls,
};
use shoal_node_frontend::{
    Authorizer, Dispatcher,
    grpc::{CommandService, GrpcFrontend},
    resp::{Ends, Mode, RespFrontend, SentinelFrontend, serve_in},
};
#[cfg(not(madsim))]
use shoal_node_frontend::{
    grpc::{budgeted::Budgeted, interceptor, permitted::Permits},
    http,
    memcached::{self, MemcachedFrontend},
    standard,
};
use shoal_node_replica::{ReplicaService, region::RegionService};
use shoal_proto::wire::{
    admin::v1::admin_server::AdminServer, admin::v1::config_server::ConfigServer,
    admin::v1::databases_server::DatabasesServer, admin::v1::members_server::MembersServer,
    admin::v1::recovery_server::RecoveryServer, admin::v1::tiers_server::TiersServer,
    atomic::v1::atomic_server::AtomicServer, collections::v1::collections_server::CollectionsServer,
    commands::v1::commands_server::CommandsServer, diagnostics::v1::diagnostics_server::DiagnosticsServer,
    kv::v1::kv_server::KvServer, leases::v1::leases_server::LeasesServer,
    region::v1::region_server::RegionServer, replica::v1::replica_server::ReplicaServer,
};
#[cfg(not(madsim))]
use shoal_socket::{Batcher, Preview};
#[cfg(not(madsim))]
use std::os::fd::AsRawFd as _;
use std::{io, net::SocketAddr, sync::Arc};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
#[cfg(not(madsim))]
use tokio_util::task::TaskTracker;
#[cfg(not(madsim))]
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
#[cfg(not(madsim))]
use unproven::Unproven;

/// What a node listens on, bound before it starts.
pub struct Sockets {
    /// The RESP port, then further ones.
    resp: Vec<(TcpListener, Mode)>,
    resp_address: SocketAddr,
    sentinel: Option<TcpListener>,
    #[cfg(not(madsim))]
    http: TcpListener,
    grpc: TcpListener,
    #[cfg(not(madsim))]
    memcached: Option<TcpListener>,
}

/// What stands behind the sockets.
pub(crate) struct Services {
    pub(crate) replica: ReplicaService,
    pub(crate) region: RegionService,
    pub(crate) grpc: GrpcFrontend,
    pub(crate) grpc_connections: Arc<Connections>,
    pub(crate) resp: Arc<RespFrontend>,
    pub(crate) sentinel: Arc<SentinelFrontend>,
    pub(crate) rest: FrontendParts,
    pub(crate) memcached: FrontendParts,
    pub(crate) info: Arc<dyn ClusterInfo>,
}

/// What frontends are secured with, if they are, and where they count who is let in.
pub(crate) struct Security {
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) metrics: Arc<Metrics>,
}

/// What the HTTP and the memcached frontend run their requests by, and where it counts its connections.
pub(crate) struct FrontendParts {
    pub(crate) dispatcher: Dispatcher,
    pub(crate) gate: Authorizer,
    pub(crate) connections: Arc<Connections>,
}

/// A frontend's address is taken or not this machine's.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address} for {frontend}: {}", reason(cause))]
pub struct BindError {
    frontend: &'static str,
    address: SocketAddr,
    // Not its source: the text has said it already, in other words.
    cause: io::Error,
}

impl BindError {
    /// What stood in the way.
    #[must_use]
    pub fn kind(&self) -> io::ErrorKind {
        self.cause.kind()
    }
}

fn reason(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => "the port is already in use".into(),
        io::ErrorKind::AddrNotAvailable => "the address does not belong to this machine".into(),
        _ => error.to_string(),
    }
}

impl Sockets {
    /// Binds all frontends.
    ///
    /// # Errors
    /// Names the frontend that could not be bound.
    pub async fn bind(addresses: &ListenAddresses) -> Result<Self, BindError> {
        Ok(Self {
            resp: vec![(bind("RESP", addresses.resp).await?, Mode::Cluster)],
            resp_address: addresses.resp,
            sentinel: None,
            #[cfg(not(madsim))]
            http: bind("HTTP", addresses.http).await?,
            grpc: bind("gRPC", addresses.grpc).await?,
            #[cfg(not(madsim))]
            memcached: match addresses.memcached {
                Some(address) => Some(bind("memcached", address).await?),
                None => None,
            },
        })
    }

    /// Also binds the ports of `failover`.
    pub(crate) async fn with_failover(mut self, failover: &FailoverConfig) -> Result<Self, BindError> {
        if let Some(endpoint) = &failover.sentinel {
            self.sentinel = Some(bind("Sentinel", endpoint.listen).await?);
        }
        if let Some(endpoint) = &failover.standalone {
            self.resp.push((bind("standalone RESP", endpoint.listen).await?, Mode::Standalone));
        }
        match failover.cluster_port {
            Some(port) if port == self.resp_address.port() => self.resp[0].1 = Mode::ClusterOnly,
            Some(port) => {
                let address = SocketAddr::new(self.resp_address.ip(), port);
                self.resp.push((bind("cluster clients", address).await?, Mode::ClusterOnly));
            }
            None => {}
        }
        Ok(self)
    }

    /// Opens the frontends until shutdown.
    pub(crate) fn open(
        self,
        services: Services,
        security: &Security,
        cores: &Cores,
        tries_io_uring: bool,
        shutdown: &CancellationToken,
    ) -> Vec<JoinHandle<()>> {
        let Services {
            replica,
            region,
            grpc,
            grpc_connections,
            resp,
            sentinel,
            rest,
            memcached: for_memcached,
            info,
        } = services;
        replica.use_cores(
            cores
                .each()
                .iter()
                .cloned()
                .map(|core| Box::new(move |task| drop(core.spawn(task))) as _)
                .collect(),
        );
        let mut opening =
            Opening { security, shutdown, cores: cores.each(), pauses: &cores.pauses, tasks: Vec::new() };
        #[cfg(not(madsim))]
        let live = resp.live().clone();
        #[cfg(not(madsim))]
        if let Some(files) = open_files() {
            live.bound_clients(files.saturating_sub(limits::OTHER_FILES));
        }
        let preview = {
            let resp = resp.clone();
            Arc::new(move |inputs: &mut dyn Iterator<Item = &[u8]>| resp.prefetch(inputs))
        };
        #[cfg(not(madsim))]
        let adopter = |core: &Core| Batcher::start(core, tries_io_uring, Some(preview.clone()));
        #[cfg(madsim)]
        let adopter = |_: &Core| Direct::default();
        for (listener, mode) in self.resp {
            opening.open(SecuredFrontend::Resp, listener, adopter, |incoming| {
                let resp = resp.clone();
                serve_each(
                    cores.clone(),
                    "resp",
                    incoming,
                    shutdown.clone(),
                    move |(stream, peer, permit), closing| {
                        #[cfg(not(madsim))]
                        let socket = stream.socket().stream();
                        #[cfg(madsim)]
                        let socket = stream.socket();
                        #[cfg(not(madsim))]
                        keep_alive(socket, resp.live().tcp_keepalive());
                        let local =
                            socket.local_addr().map_or_else(|_| String::new(), |local| local.to_string());
                        let ends = Ends { peer: peer.to_string(), local };
                        serve_in(mode, stream, ends, permit, resp.clone(), closing)
                    },
                )
            });
        }
        // Peers and clients of Sentinel do not wait for a turn of other clients.
        let direct = |_: &Core| Direct::default();
        if let Some(listener) = self.sentinel {
            opening.open(SecuredFrontend::Resp, listener, direct, |incoming| {
                let sentinel = sentinel.clone();
                #[cfg(not(madsim))]
                let live = live.clone();
                serve_each(
                    cores.clone(),
                    "sentinel",
                    incoming,
                    shutdown.clone(),
                    move |(stream, peer, _), closing| {
                        #[cfg(not(madsim))]
                        keep_alive(stream.socket(), live.tcp_keepalive());
                        sentinel.clone().serve(stream, peer.to_string(), closing)
                    },
                )
            });
        }
        let mut server = Server::builder()
            .max_concurrent_streams(limits::GRPC_STREAMS)
            // During a pause of the node, every call of a client may reach its deadline and be cancelled.
            .http2_max_pending_accept_reset_streams(Some(limits::GRPC_STREAMS as usize))
            .http2_keepalive_interval(Some(limits::GRPC_PING))
            .http2_keepalive_timeout(Some(limits::GRPC_PONG))
            .initial_stream_window_size(4 * 1024 * 1024)
            .initial_connection_window_size(8 * 1024 * 1024);
        #[cfg(not(madsim))]
        let grpc = grpc.offering_frames();
        let gate = grpc.gate().clone();
        let kv = KvServer::new(grpc.clone())
            .max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(limits::MAX_MESSAGE_BYTES);
        let atomic = AtomicServer::new(grpc.clone())
            .max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(limits::MAX_MESSAGE_BYTES);
        let leases = LeasesServer::new(grpc.clone())
            .max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(limits::MAX_MESSAGE_BYTES);
        let collections = CollectionsServer::new(grpc.clone())
            .max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(limits::MAX_MESSAGE_BYTES);
        let commands = CommandsServer::new(CommandService::new(grpc.clone(), resp.clone()))
            .max_decoding_message_size(limits::MAX_MESSAGE_BYTES)
            .max_encoding_message_size(limits::MAX_MESSAGE_BYTES);
        let config = ConfigServer::new(grpc.clone());
        let databases = DatabasesServer::new(grpc.clone());
        let tiers = TiersServer::new(grpc.clone());
        let recovery = RecoveryServer::new(grpc.clone());
        let members = MembersServer::new(grpc.clone());
        let diagnostics =
            DiagnosticsServer::new(grpc.clone()).max_decoding_message_size(limits::MAX_MESSAGE_BYTES);
        let admin = AdminServer::new(grpc.clone());
        let framed = replica.clone();
        let replica = ReplicaServer::new(replica)
            .max_decoding_message_size(limits::PEER_MESSAGE_BYTES)
            .max_encoding_message_size(limits::PEER_MESSAGE_BYTES);
        let region = RegionServer::new(region).max_decoding_message_size(limits::MAX_MESSAGE_BYTES);
        #[cfg(not(madsim))]
        {
            let (known, budget, permits) = (interceptor(gate), grpc.budget(), Permits::default());
            let router = server
                .add_service(
                    permits.guard(InterceptedService::new(Budgeted(kv, budget.clone()), known.clone())),
                )
                .add_service(
                    permits.guard(InterceptedService::new(Budgeted(atomic, budget.clone()), known.clone())),
                )
                .add_service(
                    permits.guard(InterceptedService::new(Budgeted(leases, budget.clone()), known.clone())),
                )
                .add_service(
                    permits
                        .guard(InterceptedService::new(Budgeted(collections, budget.clone()), known.clone())),
                )
                .add_service(
                    permits.guard(InterceptedService::new(Budgeted(commands, budget.clone()), known.clone())),
                )
                .add_service(permits.guard(InterceptedService::new(admin, known.clone())))
                .add_service(permits.guard(InterceptedService::new(config, known.clone())))
                .add_service(permits.guard(InterceptedService::new(databases, known.clone())))
                .add_service(permits.guard(InterceptedService::new(tiers, known.clone())))
                .add_service(permits.guard(InterceptedService::new(recovery, known.clone())))
                .add_service(permits.guard(InterceptedService::new(members, known.clone())))
                .add_service(permits.guard(InterceptedService::new(diagnostics, known.clone())))
                .add_service(Unproven(region))
                .add_service(Unproven(replica));
            let router = standard::mount(router, known, info.clone(), shutdown.clone());
            let framed =
                frames::Framed { replica: framed, grpc, pipelines: Arc::default(), cores: cores.clone() };
            let waiting = limits::GRPC_CLIENTS.div_ceil(opening.cores.len());
            opening.open(SecuredFrontend::Grpc, self.grpc, direct, |incoming| {
                let live = live.clone();
                let incoming = incoming.map(move |(stream, _, permit)| {
                    keep_alive(stream.socket(), live.tcp_keepalive());
                    (stream, permit)
                });
                let (incoming, connections) = (frames::prefaced(incoming, waiting), grpc_connections.clone());
                let (tasks, cutoff) = (TaskTracker::new(), cutoff::Cutoff::default());
                let incoming =
                    frames::divert(incoming, connections, framed.clone(), tasks.clone(), cutoff.clone());
                let (router, permits, closing) = (router.clone(), permits.clone(), shutdown.clone());
                cutoff.clone().drain(shutdown.clone(), async move {
                    let serve = |(socket, permit)| {
                        tasks.spawn(cutoff.serve(router.clone(), socket, permit, &permits, closing.clone()));
                        std::future::ready(())
                    };
                    incoming.take_until(closing.cancelled()).for_each(serve).await;
                    tasks.close();
                    tasks.wait().await;
                })
            });
            if let Some(listener) = self.memcached {
                let batcher = |core: &Core| Batcher::start(core, tries_io_uring, None);
                let FrontendParts { dispatcher, gate, connections } = for_memcached;
                let frontend = Arc::new(MemcachedFrontend::new(
                    dispatcher,
                    gate,
                    info.clone(),
                    live.clone(),
                    connections,
                ));
                opening.open(SecuredFrontend::Memcached, listener, batcher, |incoming| {
                    let (frontend, live) = (frontend.clone(), live.clone());
                    serve_each(
                        cores.clone(),
                        "memcached",
                        incoming,
                        shutdown.clone(),
                        move |(stream, peer, permit), closing| {
                            keep_alive(stream.socket().stream(), live.tcp_keepalive());
                            let peer = peer.to_string().into();
                            memcached::serve_from(peer, stream, permit, frontend.clone(), closing)
                        },
                    )
                });
            }
            let router = http::router(rest.dispatcher.clone(), rest.gate, info);
            let preview: Preview = Arc::new(move |inputs| http::prefetch(&rest.dispatcher, inputs));
            let batcher = |core: &Core| Batcher::start(core, tries_io_uring, Some(preview.clone()));
            opening.open(SecuredFrontend::Http, self.http, batcher, |incoming| {
                let incoming =
                    incoming.map(|(stream, peer, permit)| (stream, peer.to_string().into(), permit));
                http::serve_on(
                    cores.clone(),
                    incoming,
                    router.clone(),
                    rest.connections.clone(),
                    shutdown.clone(),
                )
            });
        }
        #[cfg(madsim)]
        {
            let unused = [rest, for_memcached]
                .map(|FrontendParts { dispatcher, gate, connections }| (dispatcher, gate, connections));
            drop((gate, unused, info, grpc_connections, tries_io_uring, preview));
            let router = server
                .add_service(kv)
                .add_service(atomic)
                .add_service(leases)
                .add_service(collections)
                .add_service(commands)
                .add_service(admin)
                .add_service(config)
                .add_service(databases)
                .add_service(tiers)
                .add_service(recovery)
                .add_service(members)
                .add_service(diagnostics)
                .add_service(region)
                .add_service(replica);
            // The simulator carries gRPC beside TCP, so every connection to the port speaks frames.
            let address = self.grpc.local_addr().expect("a simulated listener knows its address");
            opening.open(SecuredFrontend::Grpc, self.grpc, direct, |incoming| {
                let framed = framed.clone();
                serve_each(cores.clone(), "peer", incoming, shutdown.clone(), move |(stream, ..), _| {
                    futures::FutureExt::map(framed.clone().serve_frames(stream), Ok)
                })
            });
            let serving = router.serve_with_shutdown(address, shutdown.clone().cancelled_owned());
            opening.tasks.push(tokio::spawn(async move {
                if let Err(error) = serving.await {
                    tracing::error!(%error, "gRPC listener failed");
                }
            }));
        }
        opening.tasks
    }
}

/// What all frontends are opened with.
struct Opening<'a> {
    security: &'a Security,
    shutdown: &'a CancellationToken,
    cores: &'a [Core],
    pauses: &'a Arc<Pauses>,
    /// They end after shutdown, when their connections have.
    tasks: Vec<JoinHandle<()>>,
}

impl Opening<'_> {
    /// Accepts the connections of a frontend, and has each core `serve` its share.
    fn open<A: Adopter, F: Future<Output = ()> + Send + 'static>(
        &mut self,
        frontend: SecuredFrontend,
        listener: TcpListener,
        adopter: impl Fn(&Core) -> A,
        serve: impl Fn(BoxStream<'static, Accepted<A::Socket>>) -> F,
    ) {
        let mut branches = Vec::new();
        for core in self.cores {
            let (accepted, incoming) = mpsc::channel(limits::ACCEPTED_AHEAD);
            self.tasks.push(core.spawn(serve(Box::pin(ReceiverStream::new(incoming)))));
            branches.push(Branch { core: core.clone(), adopter: adopter(core), accepted });
        }
        let Security { tls, metrics } = self.security;
        let handshakes = tls.clone().map(|tls| Handshakes::new(frontend, tls, metrics.clone()));
        self.tasks.push(tokio::spawn(accept(
            frontend,
            listener,
            branches,
            handshakes,
            self.pauses.clone(),
            self.shutdown.clone(),
        )));
    }
}

#[cfg(not(madsim))]
impl Adopter for Batcher {
    type Socket = shoal_socket::Socket;

    fn adopt(&mut self, stream: TcpStream) -> Self::Socket {
        Batcher::adopt(self, stream)
    }

    fn load(&self) -> usize {
        self.sockets()
    }

    fn is_crowded(&self) -> bool {
        Batcher::is_crowded(self)
    }
}

async fn bind(frontend: &'static str, address: SocketAddr) -> Result<TcpListener, BindError> {
    let failed = |cause| BindError { frontend, address, cause };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    // It listens already. To say so once more changes nothing but how many may wait.
    #[cfg(not(madsim))]
    socket2::SockRef::from(&listener).listen(limits::BACKLOG).map_err(failed)?;
    Ok(listener)
}

/// How many files the process may have open; `None` where that is not known.
#[cfg(not(madsim))]
fn open_files() -> Option<u64> {
    rlimit::getrlimit(rlimit::Resource::NOFILE).ok().map(|(allowed, _)| allowed)
}

/// Whether a frontend may keep a new connection, or the last files are for others.
#[cfg(not(madsim))]
fn has_files_for(frontend: SecuredFrontend, stream: &TcpStream) -> bool {
    let Some(allowed) = open_files() else { return true };
    let spare = limits::SPARE_FILES.min(allowed / 8);
    let spare = if frontend == SecuredFrontend::Http { spare / 3 } else { spare };
    // A new file gets the lowest number that is free: all below are open.
    stream.as_raw_fd() as u64 + spare < allowed
}

#[cfg(madsim)]
fn has_files_for(_: SecuredFrontend, _: &TcpStream) -> bool {
    true
}

/// Accepts all connections that wait. It asks the system, because the runtime may not have heard of them yet.
#[cfg(not(madsim))]
async fn take_backlog(listener: &TcpListener) -> Vec<io::Result<(TcpStream, SocketAddr)>> {
    let listener = socket2::SockRef::from(listener);
    let adopt = |(socket, peer): (socket2::Socket, socket2::SockAddr)| {
        socket.set_nonblocking(true).ok()?;
        let stream = TcpStream::from_std(socket.into()).ok()?;
        // Without files, the rest would stay in the backlog and pass for new.
        has_files_for(SecuredFrontend::Http, &stream).then_some(Ok((stream, peer.as_socket()?)))
    };
    (0..=limits::BACKLOG).map_while(|_| listener.accept().ok()).filter_map(adopt).collect()
}

/// A simulated accept takes a millisecond. One after the other, they would also take the connections that come after the freeze.
#[cfg(madsim)]
async fn take_backlog(listener: &TcpListener) -> Vec<io::Result<(TcpStream, SocketAddr)>> {
    let waiting: futures::stream::FuturesUnordered<_> =
        (0..=limits::BACKLOG).map(|_| listener.accept()).collect();
    waiting.take_until(tokio::time::sleep(std::time::Duration::from_millis(2))).collect().await
}

/// Keeps replies in the node's own buffers, which are counted, until they can leave. A container is charged for sockets too.
#[cfg(all(not(madsim), target_os = "linux"))]
fn bound_unsent(stream: &TcpStream) {
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(limits::SOCKET_UNSENT_BYTES);
}

#[cfg(not(all(not(madsim), target_os = "linux")))]
fn bound_unsent(_: &TcpStream) {}

/// Has the operating system ask after a client that is silent for `time`, as often as Redis does.
#[cfg(not(madsim))]
fn keep_alive(stream: &TcpStream, time: Option<std::time::Duration>) {
    let Some(time) = time else { return };
    let interval = (time / 3).max(std::time::Duration::from_secs(1));
    let keepalive = socket2::TcpKeepalive::new().with_time(time).with_interval(interval).with_retries(3);
    let _ = socket2::SockRef::from(stream).set_tcp_keepalive(&keepalive);
}

/// Has `serve` see to every connection until shutdown, and waits until each has ended or is cut off.
async fn serve_each<S, F>(
    cores: Cores,
    name: &'static str,
    mut incoming: impl Stream<Item = Accepted<S>> + Unpin,
    shutdown: CancellationToken,
    serve: impl Fn(Accepted<S>, WaitForCancellationFutureOwned) -> F,
) where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    let mut connections = Tasks::default();
    loop {
        let accepted = tokio::select! {
            biased;
            () = shutdown.cancelled() => break,
            accepted = incoming.next() => accepted,
        };
        let Some((stream, peer, permit)) = accepted else { break };
        let served = serve((stream, peer, permit), shutdown.clone().cancelled_owned());
        connections.spawn(&cores, name, async move {
            if let Err(error) = served.await {
                tracing::debug!(%peer, %error, "connection ended");
            }
        });
    }
    drop(incoming);
    connections.drain_connections().await;
}

/// Whether the sockets of clients get io_uring, if it `is_wanted`.
pub(crate) fn gets_io_uring(is_wanted: bool) -> bool {
    #[cfg(not(madsim))]
    let is_allowed = shoal_socket::has_io_uring;
    #[cfg(madsim)]
    let is_allowed = || true;
    let gets_it = is_wanted && is_allowed();
    if is_wanted && !gets_it {
        tracing::info!("the system refuses io_uring: sockets use ordinary system calls");
    }
    gets_it
}
