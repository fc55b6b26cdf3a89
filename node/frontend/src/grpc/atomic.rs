//! The service `Atomic`.

use super::{
    GrpcFrontend, deadline, mismatch,
    translate::{self, Fault},
};
use crate::{Command, Reply, error_map};
use shoal_commands::{
    Typed,
    compare::{self, Expected, Swapped},
    increment, lock,
    rate_limit::{self, Admission, Demand},
};
use shoal_node_base::auth::Scope;
use shoal_node_coordinator::{GetReply, QueryReply, RequestOptions};
use shoal_proto::{
    convert::DecodeError,
    types::{Consistency, Key, OperationNumber, Tag, UnixMillis, Value},
    wire::{
        atomic::v1::{
            self as wire, atomic_server::Atomic, compare_and_set, perform_request::Operation,
            perform_response::Answer,
        },
        kv::v1 as kv,
    },
};
use tonic::{Request, Response, Status};

/// gRPC libraries add this header when they send a message again.
const EARLIER_ATTEMPTS: &str = "grpc-previous-rpc-attempts";

#[tonic::async_trait]
impl Atomic for GrpcFrontend {
    async fn perform(
        &self,
        request: Request<wire::PerformRequest>,
    ) -> Result<Response<wire::PerformResponse>, Status> {
        let is_read = matches!(request.get_ref().operation, Some(Operation::Read(_)));
        let service = self.serving(&request, if is_read { Scope::Read } else { Scope::Write })?;
        let sent = request.get_ref();
        let call =
            Call::new(&service, &request, translate::options(0, sent.deadline_ms, 0)?, sent.number.as_ref())?;
        let request = request.into_inner();
        let operation = request.operation.ok_or_else(|| Fault::from(DecodeError::Missing("operation")))?;
        let answer = Some(call.answer(translate::key(request.key)?, operation).await?);
        Ok(Response::new(wire::PerformResponse { clock_ms: self.dispatcher.told_time().0, answer }))
    }
}

/// What all operations have in common.
pub(super) struct Call<'a> {
    service: &'a GrpcFrontend,
    pub(super) number: Option<OperationNumber>,
    pub(super) options: RequestOptions,
    /// The key expires this long after the operation; 0 leaves that to the operation.
    pub(super) key_ttl_ms: u64,
}

impl<'a> Call<'a> {
    pub(super) fn new<T>(
        service: &'a GrpcFrontend,
        request: &Request<T>,
        options: RequestOptions,
        sent: Option<&wire::OperationNumber>,
    ) -> Result<Self, Status> {
        let is_resent = request.metadata().contains_key(EARLIER_ATTEMPTS);
        let number = sent.map(|sent| number(sent, is_resent)).transpose()?;
        Ok(Self {
            service,
            number,
            options: deadline::within(options, deadline::of(request)?),
            key_ttl_ms: 0,
        })
    }

    async fn answer(&self, key: Key, operation: Operation) -> Result<Answer, Status> {
        Ok(match operation {
            Operation::Read(read) => Answer::Found(self.read(key, read).await?),
            Operation::CompareAndSet(request) => {
                let swapped = self.run(swap(key, request)?).await?;
                let revision = swapped.and_then(|swapped| swapped.revision).map_or(0, Tag::to_bits);
                Answer::Swap(wire::Swap { swapped: swapped.is_some(), revision })
            }
            Operation::Increment(wire::Increment { amount, ttl_ms }) => {
                Answer::Count(self.run(increment::by(key, amount, ttl_ms)).await?)
            }
            Operation::Lock(wire::Lock { ttl_ms }) => {
                Answer::Token(self.run(lock::acquire(key, ttl_ms)).await?.unwrap_or(0))
            }
            Operation::Renew(wire::Renew { token, ttl_ms }) => {
                Answer::Held(self.run(lock::renew(key, token, ttl_ms)).await?)
            }
            Operation::Unlock(wire::Unlock { token }) => {
                Answer::Held(self.run(lock::release(key, token)).await?)
            }
            Operation::RateLimit(wire::RateLimit { rate, burst, period_ms, cost }) => {
                let Admission { is_allowed: allowed, remaining, retry_after_ms, reset_after_ms } =
                    self.run(rate_limit::take(key, Demand { rate, burst, period_ms, cost })).await?;
                Answer::Admission(wire::Admission { allowed, remaining, retry_after_ms, reset_after_ms })
            }
        })
    }

    async fn read(&self, key: Key, read: wire::Read) -> Result<wire::Found, Status> {
        let level = kv::Consistency::level(read.consistency).map_err(Fault::from)?;
        let reply = self.get(key, level.or(Some(Consistency::Quorum))).await?;
        let revision = reply.outcome.revision.filter(|_| reply.value.is_some()).map_or(0, Tag::to_bits);
        let found = kv::GetResponse::try_from(reply).map_err(|error| error_map::status(&error))?;
        Ok(wire::Found { value: found.value, revision, outcome: found.outcome })
    }

    /// Reads a whole value at `level`, or else at that of the call.
    pub(super) async fn get(&self, key: Key, level: Option<Consistency>) -> Result<GetReply, Status> {
        let options = RequestOptions { consistency: level.or(self.options.consistency), ..self.options };
        match self.service.answer(Ok((Command::Get(key), options)), None).await? {
            Reply::Value(reply) => Ok(reply),
            _ => Err(mismatch()),
        }
    }

    pub(super) async fn run<T>(&self, typed: Typed<T>) -> Result<T, Status> {
        let typed = typed.expiring(self.key_ttl_ms);
        let command = Command::of_program(typed.program.clone(), self.number);
        match self.service.execute(command, self.options).await? {
            Ok(Reply::Performed(output) | Reply::Queried(QueryReply { output, .. })) => {
                typed.read(&output).map_err(|why| match shoal_commands::is_out_of_memory(&output) {
                    true => error_map::out_of_memory(why),
                    false => error_map::fault("operation", why),
                })
            }
            Ok(_) => Err(mismatch()),
            Err(error) => Err(error_map::atomic_status(&error)),
        }
    }
}

fn number(sent: &wire::OperationNumber, is_resent: bool) -> Result<OperationNumber, Fault> {
    let why = || format!("the id of an operation number has 16 bytes, not {}", sent.id.len());
    let id = sent.id[..].try_into().map_err(|_| Fault { field: "number.id", why: why() })?;
    if !(1..=UnixMillis::MAX.0).contains(&sent.issued_ms) {
        return Err(DecodeError::OutOfRange { field: "number.issued_ms", value: sent.issued_ms }.into());
    }
    let is_repeat = is_resent || !sent.first_attempt;
    Ok(OperationNumber { id: u128::from_be_bytes(id), issued: UnixMillis(sent.issued_ms), is_repeat })
}

fn swap(key: Key, request: wire::CompareAndSet) -> Result<Typed<Option<Swapped>>, Fault> {
    let expected = match request.expected.ok_or(DecodeError::Missing("expected"))? {
        compare_and_set::Expected::Exists(true) => Expected::Present,
        compare_and_set::Expected::Exists(false) => Expected::Absent,
        // A miss tells the revision 0.
        compare_and_set::Expected::Revision(bits) => {
            Tag::from_bits(bits).map_or(Expected::Absent, |revision| Expected::OneOf(vec![revision]))
        }
    };
    Ok(match request.value {
        Some(value) => compare::set(key, &expected, Value::new(value)?, request.ttl_ms),
        None => compare::delete(key, &expected),
    })
}
