//! The service `Leases`.

use super::{
    GrpcFrontend, deadline, mismatch,
    translate::{self, Fault, options},
};
use crate::{Backend as _, Command, Reply, error_map};
use bytes::Bytes;
use shoal_node_base::{auth::Scope, limits};
use shoal_node_coordinator::{LeaseCommand, LeaseReply, LeaseState, LeaseTerms, RequestOptions};
use shoal_proto::{
    types::{LeaseToken, Value},
    wire::{
        kv::v1 as kv,
        leases::v1::{self as wire, acquire_response::State, leases_server::Leases},
    },
};
use std::time::Duration;
use tonic::{Request, Response, Status};

#[tonic::async_trait]
impl Leases for GrpcFrontend {
    async fn acquire(
        &self,
        request: Request<wire::AcquireRequest>,
    ) -> Result<Response<wire::AcquireResponse>, Status> {
        let (service, sent, patience) = self.lease_request(request)?;
        // A lease that is granted after the caller has left would hold up the others.
        let wait_ms =
            patience.map_or(u64::MAX, |patience| patience.as_millis() as u64).min(sent.wait_ms.into());
        let terms = LeaseTerms::new(or_default(sent.for_ms), sent.early_ms.into(), wait_ms);
        let options = options(sent.consistency, sent.deadline_ms, 0)?;
        let reply = service.lease(sent.key, LeaseCommand::Acquire(terms), options, patience).await?;
        let LeaseReply::Read { found, state, .. } = reply else { return Err(mismatch()) };
        let kv::GetResponse { value, outcome, .. } =
            kv::GetResponse::try_from(found).map_err(|error| error_map::status(&error))?;
        let (state, token) = match state {
            LeaseState::Hit => (State::Hit, 0),
            LeaseState::Granted(token) => (State::Granted, token.0),
            LeaseState::Taken => (State::Taken, 0),
            LeaseState::Busy => (State::Busy, 0),
        };
        Ok(Response::new(wire::AcquireResponse { state: state.into(), token, value, outcome }))
    }

    async fn fill(
        &self,
        request: Request<wire::FillRequest>,
    ) -> Result<Response<wire::FillResponse>, Status> {
        let (service, sent, patience) = self.lease_request(request)?;
        let value = Value::new(sent.value).map_err(Fault::from)?;
        let expiry = translate::expiry(sent.ttl_ms, self.dispatcher.now())?;
        let command = LeaseCommand::Fill(LeaseToken(sent.token), Some(value), expiry);
        let reply = service
            .lease(sent.key, command, options(sent.consistency, sent.deadline_ms, 0)?, patience)
            .await?;
        Ok(Response::new(wire::FillResponse { outcome: reply.outcome().copied().map(Into::into) }))
    }

    async fn extend(
        &self,
        request: Request<wire::ExtendRequest>,
    ) -> Result<Response<wire::ExtendResponse>, Status> {
        let (service, sent, patience) = self.lease_request(request)?;
        let command = LeaseCommand::Extend(LeaseToken(sent.token), or_default(sent.for_ms));
        service.lease(sent.key, command, options(0, sent.deadline_ms, 0)?, patience).await?;
        Ok(Response::new(wire::ExtendResponse {}))
    }

    async fn release(
        &self,
        request: Request<wire::ReleaseRequest>,
    ) -> Result<Response<wire::ReleaseResponse>, Status> {
        let (service, sent, patience) = self.lease_request(request)?;
        let command = LeaseCommand::Release(LeaseToken(sent.token));
        service.lease(sent.key, command, options(0, sent.deadline_ms, 0)?, patience).await?;
        Ok(Response::new(wire::ReleaseResponse {}))
    }
}

impl GrpcFrontend {
    /// The frontend for a caller that may write, its message, and how long it waits.
    fn lease_request<T>(&self, request: Request<T>) -> Result<(Self, T, Option<Duration>), Status> {
        let service = self.serving(&request, Scope::Write)?;
        let patience = deadline::of(&request)?;
        Ok((service, request.into_inner(), patience))
    }

    async fn lease(
        &self,
        key: Bytes,
        command: LeaseCommand,
        options: RequestOptions,
        patience: Option<Duration>,
    ) -> Result<LeaseReply, Status> {
        let command = Command::Lease(translate::key(key)?, Box::new(command));
        match self.answer(Ok((command, options)), patience).await? {
            Reply::Leased(reply) if *reply == LeaseReply::Lost => {
                Err(error_map::fault("token", LeaseReply::LOST.to_owned()))
            }
            Reply::Leased(reply) => Ok(*reply),
            _ => Err(mismatch()),
        }
    }
}

fn or_default(for_ms: u32) -> u64 {
    if for_ms == 0 { limits::DEFAULT_LEASE_MS } else { for_ms.into() }
}
