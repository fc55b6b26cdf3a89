//! The service `Commands`.

mod reply;

use super::{
    GrpcFrontend, access,
    atomic::Call,
    translate::{self, Fault},
};
use crate::{
    admission::check_select,
    error_map,
    resp::{
        RespFrontend,
        detached::{self, Detached, Failure},
    },
};
use bytes::Bytes;
use prost::Message as _;
use shoal_commands::table::{self, flags::PUBSUB, keys::Movable};
use shoal_node_base::{
    auth::{Identity, Scope},
    limits,
};
use shoal_node_coordinator::CoordinatorError;
use shoal_proto::{
    types::{Keyspace, MAX_VALUE_BYTES},
    wire::commands::v1::{self as wire, command::FirstKey, commands_server::Commands, reply::Kind},
};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

/// Lets callers in as `grpc` does, and has `resp` run their commands.
pub struct CommandService {
    grpc: GrpcFrontend,
    resp: Arc<RespFrontend>,
    calls: AtomicU64,
}

impl CommandService {
    /// Runs the commands that `grpc` receives as `resp` would.
    pub fn new(grpc: GrpcFrontend, resp: Arc<RespFrontend>) -> Self {
        Self { grpc, resp, calls: AtomicU64::new(0) }
    }

    fn command(&self, identity: Identity, request: Request<wire::RunRequest>) -> Result<Detached, Status> {
        let (gate, sent) = (&self.grpc.gate, request.get_ref());
        let keyspace = Keyspace::new(sent.database)
            .ok_or_else(|| error_map::fault("database", "expected a number from 0 to 15".into()))?;
        if let Some(Err(violation)) = identity.restrictions().map(|it| check_select(it, keyspace)) {
            return Err(error_map::denial_status(gate.deny(
                &identity,
                violation,
                gate.origin(identity.name()),
            )));
        }
        let options = translate::options(sent.consistency, sent.deadline_ms, 0)?;
        let Call { number, options, .. } = Call::new(&self.grpc, &request, options, sent.number.as_ref())?;
        Ok(Detached {
            serial: self.calls.fetch_add(1, Relaxed),
            peer: request.remote_addr().map(|peer| peer.to_string()).unwrap_or_default(),
            identity,
            keyspace,
            options,
            number: number.filter(|_| table::find(&sent.arguments).is_some_and(table::Command::may_write)),
            permit: request.extensions().get().cloned().unwrap_or_default(),
            arguments: arguments(request.into_inner())?,
            left: CancellationToken::new(),
            closing: self.grpc.closing.clone(),
        })
    }
}

#[tonic::async_trait]
impl Commands for CommandService {
    async fn run(&self, request: Request<wire::RunRequest>) -> Result<Response<wire::RunResponse>, Status> {
        let identity = access::caller(&self.grpc.gate, &request, Scope::Read)?;
        let dispatcher = self.grpc.dispatcher_for(&request, &identity);
        let (command, resp) = (self.command(identity, request)?, self.resp.clone());
        let (number, _leaving) = (command.number, command.left.clone().drop_guard());
        let running =
            dispatcher.spawn("grpc", async move |it| command.run(&resp, &it.without_elements()).await);
        let reply = match running.await.map_err(|_| Status::internal("the request was aborted"))? {
            Ok(encoded) if encoded.len() > limits::MAX_MESSAGE_BYTES => return Err(too_large()),
            Ok(mut encoded) => {
                reply::take(&mut encoded).ok_or_else(|| Status::internal("the reply is not RESP3"))?
            }
            // As a reply, it would deny what an earlier attempt may have done.
            Err(Failure::Refused(why)) if number.is_some_and(|it| it.is_repeat) => {
                return Err(error_map::fault("arguments", why));
            }
            Err(Failure::Refused(why)) => wire::Reply { kind: Some(Kind::Error(why)) },
            Err(Failure::Denied(denial)) => return Err(error_map::denial_status(denial)),
            Err(Failure::Failed(error @ CoordinatorError::Unavailable { .. })) => {
                return Err(error_map::status_with_names(&error, &dispatcher.missing(&error, None)));
            }
            Err(Failure::Failed(error)) if number.is_some() => return Err(error_map::atomic_status(&error)),
            Err(Failure::Failed(error)) => return Err(error_map::status(&error)),
        };
        let response = wire::RunResponse { reply: Some(reply), clock_ms: dispatcher.told_time().0 };
        (response.encoded_len() <= limits::MAX_MESSAGE_BYTES)
            .then(|| Response::new(response))
            .ok_or_else(too_large)
    }

    async fn list(
        &self,
        request: Request<wire::ListRequest>,
    ) -> Result<Response<wire::ListResponse>, Status> {
        access::caller(&self.grpc.gate, &request, Scope::Read)?;
        let commands =
            table::offered_with_subcommands().filter(|row| detached::takes(row)).map(describe).collect();
        Ok(Response::new(wire::ListResponse { commands }))
    }
}

/// The arguments, with the prefix before each key.
fn arguments(request: wire::RunRequest) -> Result<Vec<Bytes>, Fault> {
    let wire::RunRequest { mut arguments, key_prefix, number, .. } = request;
    // The frontend has the words for an unknown command and for a wrong number of arguments.
    let Some(row) = table::find(&arguments).filter(|row| row.takes(arguments.len())) else {
        return Ok(arguments);
    };
    let mut keys = Vec::from_iter(row.keys.places(&arguments));
    // A shard channel is routed as a key, but is none.
    keys.retain(|place| *place < arguments.len() && !row.has(PUBSUB));
    if number.is_some() && (!detached::is_repeatable(row) || keys.is_empty()) {
        return Err(Fault {
            field: "number",
            why: format!("this {} cannot be repeated, or names no key", row.name),
        });
    }
    if arguments
        .iter()
        .map(Bytes::len)
        .chain([keys.len() * key_prefix.len()])
        .any(|len| len > MAX_VALUE_BYTES)
    {
        let why = "each argument takes at most 8 MiB, and so do the prefixes of all keys together".into();
        return Err(Fault { field: "arguments", why });
    }
    for place in keys {
        arguments[place] = [&key_prefix[..], &arguments[place]].concat().into();
    }
    Ok(arguments)
}

fn describe(row: &table::Command) -> wire::Command {
    let first_key = match row.keys.movable {
        _ if row.keys.first > 0 => Some(FirstKey::At(row.keys.first as u32)),
        Some(Movable::CountedAt(at) | Movable::PairsCountedAt(at)) => Some(FirstKey::CountedAt(at as u32)),
        Some(Movable::StreamsFrom(from)) => Some(FirstKey::StreamsFrom(from as u32)),
        Some(Movable::StoredFrom(..)) | None => None,
    };
    wire::Command {
        name: row.name.into(),
        writes: row.may_write(),
        repeatable: detached::is_repeatable(row),
        first_key,
    }
}

fn too_large() -> Status {
    error_map::status(&CoordinatorError::TooLarge("the reply is larger than a message; ask for a part of it"))
}
