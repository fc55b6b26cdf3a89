//! What attempts send.

use crate::{Client, config::MAX_MESSAGE_BYTES};
use bytes::Bytes;
use shoal_proto::wire::atomic::v1::{self as atomic, atomic_client::AtomicClient, perform_request};
use shoal_proto::wire::collections::v1::{
    EditRequest, ReadRequest, Reply, collections_client::CollectionsClient,
};
use tonic::{Status, transport::Channel};

/// The fields that an attempt adds to an operation.
pub(crate) struct Head {
    pub(crate) key: Bytes,
    pub(crate) deadline_ms: u32,
    pub(super) number: Option<atomic::OperationNumber>,
}

/// The cluster's time, and an answer.
pub(crate) type Sent<T> = Result<(u64, T), Status>;

/// A unary call on one key that is safe to repeat under its number.
pub(crate) trait Operation: Clone {
    type Answer;
    /// What a release lacks that does not know the call.
    const FEATURE: &'static str;

    fn writes(&self) -> bool;

    fn send(
        self,
        client: &Client,
        channel: Channel,
        head: Head,
    ) -> impl Future<Output = Sent<Self::Answer>> + Send;
}

impl Operation for perform_request::Operation {
    type Answer = Option<atomic::perform_response::Answer>;
    const FEATURE: &'static str = "atomic operations";

    fn writes(&self) -> bool {
        !matches!(self, Self::Read(_))
    }

    async fn send(self, client: &Client, channel: Channel, head: Head) -> Sent<Self::Answer> {
        let Head { key, deadline_ms, number } = head;
        let request =
            client.request(atomic::PerformRequest { key, deadline_ms, number, operation: Some(self) });
        let mut service = AtomicClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let response = service.perform(request).await?.into_inner();
        Ok((response.clock_ms, response.answer))
    }
}

impl Operation for ReadRequest {
    type Answer = Reply;
    const FEATURE: &'static str = "collections";

    fn writes(&self) -> bool {
        false
    }

    async fn send(self, client: &Client, channel: Channel, head: Head) -> Sent<Reply> {
        let request = client.request(Self { key: head.key, deadline_ms: head.deadline_ms, ..self });
        let mut service = CollectionsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let reply = service.read(request).await?.into_inner();
        Ok((reply.clock_ms, reply))
    }
}

impl Operation for EditRequest {
    type Answer = Reply;
    const FEATURE: &'static str = "collections";

    fn writes(&self) -> bool {
        true
    }

    async fn send(self, client: &Client, channel: Channel, head: Head) -> Sent<Reply> {
        let Head { key, deadline_ms, number } = head;
        let request = client.request(Self { key, deadline_ms, number, ..self });
        let mut service = CollectionsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let reply = service.edit(request).await?.into_inner();
        Ok((reply.clock_ms, reply))
    }
}
