//! The calls of the service `Diagnostics`. They are public only for the `shoal` command.

use crate::{
    CallOptions, Client, ClientError, Deleted, Found, Key, Stored, Value, call::Answer,
    config::MAX_MESSAGE_BYTES,
};
use shoal_proto::wire::{
    diagnostics::v1::{
        DiagnoseRequest, DiagnoseResponse, TraceEvent, TraceRequest, diagnostics_client::DiagnosticsClient,
    },
    kv::v1::{self as kv, operation::Op},
};
use std::time::Duration;
use tonic::transport::Channel;

/// What the owners have done, and the result. There are events also if the request has failed.
type Traced<T> = (Vec<TraceEvent>, Result<T, ClientError>);

#[doc(hidden)]
impl Client {
    /// The verdict on the cluster, and on request each node's `traffic`.
    pub async fn diagnose(&self, traffic: bool) -> Result<DiagnoseResponse, ClientError> {
        let request = self.request(DiagnoseRequest { traffic });
        let answer =
            self.over_channel(async |channel| service(channel).diagnose(request).await.map_err(too_old));
        Ok(answer.await?.into_inner())
    }

    /// Reads a key in one attempt.
    pub async fn trace_get(&self, key: Key, options: &CallOptions) -> Traced<Found> {
        let (key, consistency) = (key.into_bytes(), level(options));
        self.run_traced(Op::Get(kv::GetRequest { key, consistency, ..Default::default() })).await
    }

    /// Stores a value in one attempt.
    pub async fn trace_set(
        &self,
        key: Key,
        value: Value,
        ttl: Option<Duration>,
        options: &CallOptions,
    ) -> Traced<Stored> {
        let (key, value, consistency) = (key.into_bytes(), value.into_bytes(), level(options));
        let ttl_ms = ttl.map_or(0, |ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX).max(1));
        self.run_traced(Op::Set(kv::SetRequest { key, value, ttl_ms, consistency, ..Default::default() }))
            .await
    }

    /// Deletes a key in one attempt.
    pub async fn trace_delete(&self, key: Key, options: &CallOptions) -> Traced<Deleted> {
        let (key, consistency) = (key.into_bytes(), level(options));
        self.run_traced(Op::Delete(kv::DeleteRequest { key, consistency, ..Default::default() })).await
    }

    async fn run_traced<T: TryFrom<Answer, Error = ClientError>>(&self, op: Op) -> Traced<T> {
        let maybe = !matches!(op, Op::Get(_));
        let request = self.request(TraceRequest { operation: Some(kv::Operation { id: 0, op: Some(op) }) });
        let traced = match self
            .over_channel(async |channel| service(channel).trace(request).await.map_err(too_old))
            .await
        {
            Ok(answer) => answer.into_inner(),
            Err(ClientError::Timeout { message, .. }) => {
                return (Vec::new(), Err(ClientError::Timeout { message, maybe }));
            }
            Err(error) => return (Vec::new(), Err(error)),
        };
        let result = match traced.result.and_then(|it| it.result) {
            Some(Answer::Failure(failure)) => Err(failure.into()),
            Some(answer) => answer.try_into(),
            None => Err(ClientError::Protocol("the trace has no result".into())),
        };
        (traced.events, result)
    }
}

fn service(channel: Channel) -> DiagnosticsClient<Channel> {
    DiagnosticsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

fn level(options: &CallOptions) -> i32 {
    options.consistency.map_or(0, |level| kv::Consistency::from(level).into())
}

fn too_old(status: tonic::Status) -> tonic::Status {
    match status.code() {
        tonic::Code::Unimplemented => {
            tonic::Status::unimplemented("this needs a node of version 0.1.3 or later")
        }
        _ => status,
    }
}
