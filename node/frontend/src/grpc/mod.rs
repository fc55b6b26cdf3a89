//! The gRPC frontend: the typed client API and the operator's API.
//!
//! A request that has begun runs to its end even if its caller hangs up, so that owners it could not reach get hints.

mod access;
mod atomic;
mod batch;
#[cfg(not(madsim))]
pub mod budgeted;
mod caller;
mod collections;
mod commands;
mod config;
mod copies;
mod databases;
mod deadline;
mod diagnostics;
#[cfg(not(madsim))]
mod frames;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzzing;
mod keyspace;
mod leases;
mod members;
#[cfg(not(madsim))]
pub mod permitted;
mod pipeline;
mod recovery;
mod session;
mod tiers;
mod translate;

pub use access::interceptor;
pub use commands::CommandService;

use crate::{
    Authorizer, Backend as _, Command, Dispatcher, Reply, Translated, error_map, execute_all,
    revocation::unless_revoked, tracking::Tracker,
};
use caller::Caller;
use copies::Granting;
use futures::{StreamExt as _, stream::BoxStream};
use shoal_node_base::{
    admin::ClusterInfo,
    auth::{Identity, Scope},
    limits,
};
use shoal_node_coordinator::{CoordinatorError, RequestOptions};
use shoal_proto::wire::admin::v1::admin_server::Admin;
use shoal_proto::wire::admin::v1::{
    AddMemberRequest, ChangeMembersResponse, ExplainRequest, ExplainResponse, FlushRequest, FlushResponse,
    RemoveMemberRequest, ScanRequest, ScanResponse, SetNamespaceRequest, SetNamespaceResponse,
    SetReplicasRequest, StatusRequest, StatusResponse,
};
use shoal_proto::wire::kv::v1 as kv;
use shoal_proto::wire::kv::v1::kv_server::Kv;
use std::{sync::Arc, time::Duration};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

/// Serves clients over gRPC.
#[derive(Clone)]
pub struct GrpcFrontend {
    dispatcher: Dispatcher,
    gate: Authorizer,
    info: Arc<dyn ClusterInfo>,
    closing: CancellationToken,
    /// The caller of one call on keys.
    checked: Option<Identity>,
    tracker: Option<Arc<Tracker>>,
    offers_frames: bool,
}

impl GrpcFrontend {
    /// Serves clients whom `gate` lets in by `dispatcher`. Once `closing` is cancelled, open pipelines read nothing more, answer what they have
    /// read, and end.
    #[must_use]
    pub fn new(
        dispatcher: Dispatcher,
        gate: Authorizer,
        info: Arc<dyn ClusterInfo>,
        closing: CancellationToken,
    ) -> Self {
        Self { dispatcher, gate, info, closing, checked: None, tracker: None, offers_frames: false }
    }

    /// Lets clients keep copies. `tracker` must hear of the store's changes.
    #[doc(hidden)]
    pub fn with_tracker(self, tracker: Arc<Tracker>) -> Self {
        Self { tracker: Some(tracker), ..self }
    }

    /// Whom the frontend lets in.
    #[must_use]
    pub fn gate(&self) -> &Authorizer {
        &self.gate
    }

    /// Who makes a call, if that one may do what `scope` includes on all keys.
    fn caller<T>(&self, request: &Request<T>, scope: Scope) -> Result<Identity, Status> {
        let mut identity = access::caller(&self.gate, request, scope)?;
        self.gate.allow_all_keys(&mut identity, scope).map_err(error_map::denial_status)?;
        Ok(identity)
    }

    /// The frontend for one call on keys. It holds each command to the caller's permissions and levels, and to quotas.
    fn serving<T>(&self, request: &Request<T>, scope: Scope) -> Result<Self, Status> {
        let identity = access::caller(&self.gate, request, scope)?;
        let dispatcher = self.dispatcher_for(request, &identity);
        Ok(Self { dispatcher, checked: Some(identity), ..self.clone() })
    }

    /// The dispatcher that logs requests as those of this call's client.
    fn dispatcher_for<T>(&self, request: &Request<T>, identity: &Identity) -> Dispatcher {
        let address = request.remote_addr().map(|address| address.to_string().into()).unwrap_or_default();
        let agent = request.metadata().get("user-agent").map(|agent| agent.as_bytes());
        self.dispatcher.for_caller(address, identity.name(), agent.unwrap_or_default())
    }

    fn admit<'a>(&self, commands: impl IntoIterator<Item = &'a Command>) -> Result<(), Status> {
        let Some(identity) = &self.checked else { return Ok(()) };
        self.gate.admit(identity, commands).map_err(error_map::denial_status)
    }

    /// Who does the operations of a pipeline.
    fn worker(&self, dispatcher: Dispatcher, caller: Identity, keeps_copies: bool) -> Granting {
        let caller = Caller::new(dispatcher, self.gate.clone(), caller);
        Granting::new(
            caller,
            self.dispatcher.coordinator.clone(),
            self.tracker.clone().filter(|_| keeps_copies),
        )
    }

    /// Answers a unary call whose client waits for `patience`, unless it does not say.
    async fn answer(&self, request: translate::Request, patience: Option<Duration>) -> Result<Reply, Status> {
        let (command, options) = request?;
        let answer = self.execute(command, deadline::within(options, patience)).await?;
        let reply = answer.map_err(|error| error_map::status(&error))?;
        Ok(self.checked.iter().fold(reply, Reply::visible_to))
    }

    /// Runs a command to its end, even if the call is dropped.
    async fn execute(
        &self,
        command: Command,
        options: RequestOptions,
    ) -> Result<Result<Reply, CoordinatorError>, Status> {
        self.admit([&command])?;
        let options = self.dispatcher.options_of(self.checked.as_ref(), [&command], options);
        match self.dispatcher.try_execute_one(command, &options) {
            Ok(answer) => Ok(answer),
            Err(command) => {
                let key = command.key().cloned();
                let revocation = self.checked.as_ref().and_then(|it| self.gate.revocation_of(it, &command));
                let running = self.dispatcher.spawn("grpc", async move |it| {
                    unless_revoked(revocation, it.execute(command, &options)).await
                });
                let answer = running.await.map_err(|_| Status::internal("the request was aborted"))?;
                match answer.map_err(error_map::denial_status)? {
                    Err(error @ CoordinatorError::Unavailable { .. }) => Err(error_map::status_with_names(
                        &error,
                        &self.dispatcher.missing(&error, key.as_ref()),
                    )),
                    answer => Ok(answer),
                }
            }
        }
    }

    /// Answers a batch call: every operation for itself, in order.
    async fn answer_all(
        &self,
        operations: Vec<Translated>,
        patience: Option<Duration>,
    ) -> Result<Vec<Result<Reply, CoordinatorError>>, Status> {
        self.admit(operations.iter().flatten().map(|(command, _)| command))?;
        let within = |(command, options)| {
            let options = self.dispatcher.options_of(self.checked.as_ref(), [&command], options);
            (command, deadline::within(options, patience))
        };
        let operations = operations.into_iter().map(|operation| operation.map(within)).collect();
        let running = self.dispatcher.spawn("grpc", async move |dispatcher| {
            execute_all(&dispatcher, operations, limits::BATCH_VALUE_BYTES, &mut dispatcher.tally()).await
        });
        running.await.map_err(|_| Status::internal("the request was aborted"))
    }
}

#[tonic::async_trait]
impl Kv for GrpcFrontend {
    type PipelineStream = ReceiverStream<Result<kv::PipelineResponse, Status>>;
    type TopologyStream = BoxStream<'static, Result<kv::TopologyResponse, Status>>;

    async fn get(&self, request: Request<kv::GetRequest>) -> Result<Response<kv::GetResponse>, Status> {
        let service = self.serving(&request, Scope::Read)?;
        let patience = deadline::of(&request)?;
        let mut request = request.into_inner();
        let token = request.session.take();
        let mut request = translate::get(request);
        let visit = session::join(token, &mut request)?;
        match service.answer(request, patience).await? {
            Reply::Value(reply) => {
                let mut response =
                    kv::GetResponse::try_from(reply).map_err(|error| error_map::status(&error))?;
                response.session = session::after(visit, response.outcome.as_ref());
                Ok(Response::new(response))
            }
            _ => Err(mismatch()),
        }
    }

    async fn set(&self, request: Request<kv::SetRequest>) -> Result<Response<kv::SetResponse>, Status> {
        let service = self.serving(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        let mut request = request.into_inner();
        let token = request.session.take();
        let mut request = translate::set(request, self.dispatcher.now());
        let visit = session::join(token, &mut request)?;
        match service.answer(request, patience).await? {
            Reply::Stored(reply) => {
                let mut response = kv::SetResponse::from(reply);
                response.session = session::after(visit, response.outcome.as_ref());
                Ok(Response::new(response))
            }
            _ => Err(mismatch()),
        }
    }

    async fn delete(
        &self,
        request: Request<kv::DeleteRequest>,
    ) -> Result<Response<kv::DeleteResponse>, Status> {
        let service = self.serving(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        let mut request = request.into_inner();
        let token = request.session.take();
        let mut request = translate::delete(request);
        let visit = session::join(token, &mut request)?;
        match service.answer(request, patience).await? {
            Reply::Deleted(reply) => {
                let mut response = kv::DeleteResponse::from(reply);
                response.session = session::after(visit, response.outcome.as_ref());
                Ok(Response::new(response))
            }
            _ => Err(mismatch()),
        }
    }

    async fn expire(
        &self,
        request: Request<kv::ExpireRequest>,
    ) -> Result<Response<kv::ExpireResponse>, Status> {
        let service = self.serving(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        let mut request = request.into_inner();
        let token = request.session.take();
        let mut request = translate::expire(request, self.dispatcher.now());
        let visit = session::join(token, &mut request)?;
        match service.answer(request, patience).await? {
            Reply::Touched(reply) => {
                let mut response = kv::ExpireResponse::from(reply);
                response.session = session::after(visit, response.outcome.as_ref());
                Ok(Response::new(response))
            }
            _ => Err(mismatch()),
        }
    }

    async fn batch_get(
        &self,
        request: Request<kv::BatchGetRequest>,
    ) -> Result<Response<kv::BatchGetResponse>, Status> {
        let service = self.serving(&request, Scope::Read)?;
        let patience = deadline::of(&request)?;
        let mut request = request.into_inner();
        let token = request.session.take();
        let mut operations = batch::get(request)?;
        let visit = session::join_all(token, &mut operations)?;
        let keys = batch::keys(&operations);
        let answers = service.answer_all(operations, patience).await?;
        let session = session::after_all(visit, &answers);
        let items = batch::items(&self.dispatcher, answers, &keys, batch::got);
        Ok(Response::new(kv::BatchGetResponse { items, session }))
    }

    async fn batch_set(
        &self,
        request: Request<kv::BatchSetRequest>,
    ) -> Result<Response<kv::BatchSetResponse>, Status> {
        let service = self.serving(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        let mut request = request.into_inner();
        let token = request.session.take();
        let mut operations = batch::set(request, self.dispatcher.now())?;
        let visit = session::join_all(token, &mut operations)?;
        let keys = batch::keys(&operations);
        let answers = service.answer_all(operations, patience).await?;
        let session = session::after_all(visit, &answers);
        let items = batch::items(&self.dispatcher, answers, &keys, batch::stored);
        Ok(Response::new(kv::BatchSetResponse { items, session }))
    }

    async fn batch_delete(
        &self,
        request: Request<kv::BatchDeleteRequest>,
    ) -> Result<Response<kv::BatchDeleteResponse>, Status> {
        let service = self.serving(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        let mut request = request.into_inner();
        let token = request.session.take();
        let mut operations = batch::delete(request)?;
        let visit = session::join_all(token, &mut operations)?;
        let keys = batch::keys(&operations);
        let answers = service.answer_all(operations, patience).await?;
        let session = session::after_all(visit, &answers);
        let items = batch::items(&self.dispatcher, answers, &keys, batch::deleted);
        Ok(Response::new(kv::BatchDeleteResponse { items, session }))
    }

    async fn pipeline(
        &self,
        request: Request<Streaming<kv::PipelineRequest>>,
    ) -> Result<Response<Self::PipelineStream>, Status> {
        let caller = access::caller(&self.gate, &request, Scope::Read)?;
        let (replies, stream) = mpsc::channel(1);
        let worker = self.worker(
            self.dispatcher_for(&request, &caller),
            caller.clone(),
            request.metadata().contains_key(shoal_proto::copies::HEADER),
        );
        let requests = Box::pin(access::until_revoked(&self.gate, &caller, request.into_inner()));
        let running = pipeline::run(requests, replies, self.closing.clone(), worker);
        tokio::spawn(self.dispatcher.cores().watch("grpc", running));
        Ok(Response::new(ReceiverStream::new(stream)))
    }

    async fn topology(
        &self,
        request: Request<kv::TopologyRequest>,
    ) -> Result<Response<Self::TopologyStream>, Status> {
        let caller = access::caller(&self.gate, &request, Scope::Read)?;
        let (dispatcher, me) = (self.dispatcher.clone(), self.info.me().node_id);
        let topologies = self.info.topologies().take_until(self.closing.clone().cancelled_owned());
        let answers = topologies.map(move |it| Ok(translate::topology(it, &me, dispatcher.told_time())));
        let mut response = Response::new(access::until_revoked(&self.gate, &caller, answers).boxed());
        if self.offers_frames {
            response.metadata_mut().insert(shoal_proto::frames::HEADER, 1_u16.into());
        }
        Ok(response)
    }
}

const MISMATCH: &str = "the coordinator answered another kind of request";

fn mismatch() -> Status {
    Status::internal(MISMATCH)
}

#[tonic::async_trait]
impl Admin for GrpcFrontend {
    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        self.caller(&request, Scope::Read)?;
        let reports = self.info.survey_with_gateways().await;
        let slow_members = self.info.slow_members().iter().map(ToString::to_string).collect();
        let status = translate::status(
            self.info.status(),
            self.info.stats(),
            self.info.notice(),
            self.info.workers(),
            self.info.regions(),
            self.info.hot_spots(&reports),
            reports,
        );
        let keys_without_quorum_ratio = Some(self.info.keys_without_quorum());
        Ok(Response::new(StatusResponse { slow_members, keys_without_quorum_ratio, ..status }))
    }

    async fn explain(&self, request: Request<ExplainRequest>) -> Result<Response<ExplainResponse>, Status> {
        let service = self.serving(&request, Scope::Read)?;
        let patience = deadline::of(&request)?;
        match service.answer(keyspace::explain(request.into_inner()), patience).await? {
            Reply::Explained(explanation) => Ok(Response::new((*explanation).into())),
            _ => Err(mismatch()),
        }
    }

    async fn flush(&self, request: Request<FlushRequest>) -> Result<Response<FlushResponse>, Status> {
        let service = self.serving(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        match service.answer(keyspace::flush(request.into_inner()), patience).await? {
            Reply::Flushed(flushed) => Ok(Response::new(flushed.into())),
            _ => Err(mismatch()),
        }
    }

    async fn set_namespace(
        &self,
        request: Request<SetNamespaceRequest>,
    ) -> Result<Response<SetNamespaceResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        match self.answer(keyspace::set_namespace(request.into_inner()), patience).await? {
            Reply::Namespace(reply) => Ok(Response::new(reply.into())),
            _ => Err(mismatch()),
        }
    }

    async fn add_member(
        &self,
        request: Request<AddMemberRequest>,
    ) -> Result<Response<ChangeMembersResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        match self.answer(keyspace::add_member(request.into_inner()), patience).await? {
            Reply::Members(reply) => Ok(Response::new(reply.into())),
            _ => Err(mismatch()),
        }
    }

    async fn remove_member(
        &self,
        request: Request<RemoveMemberRequest>,
    ) -> Result<Response<ChangeMembersResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        match self.answer(keyspace::remove_member(request.into_inner()), patience).await? {
            Reply::Members(reply) => Ok(Response::new(reply.into())),
            _ => Err(mismatch()),
        }
    }

    async fn set_replicas(
        &self,
        request: Request<SetReplicasRequest>,
    ) -> Result<Response<ChangeMembersResponse>, Status> {
        self.caller(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        match self.answer(keyspace::set_replicas(&request.into_inner()), patience).await? {
            Reply::Members(reply) => Ok(Response::new(reply.into())),
            _ => Err(mismatch()),
        }
    }

    async fn scan(&self, request: Request<ScanRequest>) -> Result<Response<ScanResponse>, Status> {
        let service = self.serving(&request, Scope::Read)?;
        let patience = deadline::of(&request)?;
        match service.answer(keyspace::scan(request.into_inner()), patience).await? {
            Reply::Scanned(page) => Ok(Response::new(page.into())),
            _ => Err(mismatch()),
        }
    }
}

/// The first name of [`GrpcFrontend`].
#[deprecated(note = "it is called `GrpcFrontend`")]
pub type GrpcDoor = GrpcFrontend;
