//! What attempts send.

use crate::{Client, config::MAX_MESSAGE_BYTES, timeline};
use bytes::Bytes;
use shoal_proto::types::Keyspace;
use shoal_proto::wire::atomic::v1::{
    self as atomic, atomic_client::AtomicClient, perform_request, perform_response::Answer,
};
use shoal_proto::wire::collections::v1::{
    EditRequest, ReadRequest, Reply, collections_client::CollectionsClient,
};
use tonic::{Status, transport::Channel};

/// The fields that an attempt adds to an operation.
pub(crate) struct Head {
    pub(crate) key: Bytes,
    pub(crate) deadline_ms: u32,
    pub(crate) number: Option<atomic::OperationNumber>,
}

/// The cluster's time, and an answer.
pub(crate) type Sent<T> = Result<(u64, T), Status>;

/// A unary call on one key.
pub(crate) trait Operation: Clone {
    type Answer;
    /// What a release lacks that does not know the call.
    const FEATURE: &'static str;

    fn writes(&self) -> bool;

    /// Whether it takes a number. Without one, an attempt gets all of the call's time, and none follows a write that is in doubt.
    fn is_repeatable(&self) -> bool {
        true
    }

    /// Its name in traces, and the level that it asks for, as on the wire.
    fn describe(&self) -> (&'static str, i32);

    /// The name of a command that is known only at run time. It replaces the other in spans.
    fn command(&self) -> Option<&str> {
        None
    }

    /// An answer in one word, for traces.
    fn outcome(_: &Self::Answer) -> &'static str {
        "ok"
    }

    /// The code of an answer that is an error.
    fn error_code(_: &Self::Answer) -> Option<&str> {
        None
    }

    /// Where it runs.
    fn keyspace(&self, key: &[u8]) -> Keyspace {
        Keyspace::of(key)
    }

    /// Its arguments, for the simulator's timeline.
    fn show_arguments(&self) -> String {
        String::new()
    }

    /// A whole answer, for the simulator's timeline.
    fn show_answer(answer: &Self::Answer) -> String {
        Self::outcome(answer).to_owned()
    }

    fn send(
        self,
        client: &Client,
        channel: Channel,
        head: Head,
    ) -> impl Future<Output = Sent<Self::Answer>> + Send;
}

impl Operation for perform_request::Operation {
    type Answer = Option<Answer>;
    const FEATURE: &'static str = "atomic operations";

    fn writes(&self) -> bool {
        !matches!(self, Self::Read(_))
    }

    fn describe(&self) -> (&'static str, i32) {
        match self {
            Self::Read(read) => ("get_with_revision", read.consistency),
            Self::CompareAndSet(_) => ("compare_and_set", 0),
            Self::Increment(_) => ("increment", 0),
            Self::Lock(_) => ("lock", 0),
            Self::Renew(_) => ("renew", 0),
            Self::Unlock(_) => ("unlock", 0),
            Self::RateLimit(_) => ("rate_limit", 0),
        }
    }

    fn outcome(answer: &Self::Answer) -> &'static str {
        match answer {
            Some(Answer::Found(found)) if found.value.is_some() => "hit",
            Some(Answer::Found(_)) => "miss",
            Some(Answer::Token(0) | Answer::Held(false)) => "refused",
            Some(Answer::Swap(swap)) if !swap.swapped => "refused",
            Some(Answer::Admission(admission)) if !admission.allowed => "refused",
            _ => "ok",
        }
    }

    fn show_arguments(&self) -> String {
        match self {
            Self::Read(_) => String::new(),
            Self::CompareAndSet(it) => {
                let new = it.value.as_deref().map_or("nothing".to_owned(), |new| timeline::value(Some(new)));
                format!("if {} to {new}{}", timeline::fields(it.expected.as_ref()), timeline::ttl(it.ttl_ms))
            }
            Self::Increment(it) => format!("by {}{}", it.amount, timeline::ttl(it.ttl_ms)),
            Self::Lock(it) => format!("for {} ms", it.ttl_ms),
            Self::Renew(it) => format!("token {} for {} ms", it.token, it.ttl_ms),
            Self::Unlock(it) => format!("token {}", it.token),
            Self::RateLimit(it) => format!("{it:?}"),
        }
    }

    fn show_answer(answer: &Self::Answer) -> String {
        match answer {
            Some(Answer::Found(found)) => {
                format!("{}, revision {}", timeline::value(found.value.as_deref()), found.revision)
            }
            Some(Answer::Token(0) | Answer::Held(_)) => Self::outcome(answer).to_owned(),
            other => timeline::fields(other.as_ref()),
        }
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

    fn describe(&self) -> (&'static str, i32) {
        ("read_collection", self.consistency)
    }

    fn show_arguments(&self) -> String {
        timeline::fields(self.query.as_ref())
    }

    fn show_answer(answer: &Self::Answer) -> String {
        timeline::fields(answer.answer.as_ref())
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

    fn describe(&self) -> (&'static str, i32) {
        ("edit_collection", 0)
    }

    fn show_arguments(&self) -> String {
        timeline::fields(self.edit.as_ref()) + &timeline::ttl(self.ttl_ms)
    }

    fn show_answer(answer: &Self::Answer) -> String {
        timeline::fields(answer.answer.as_ref())
    }

    async fn send(self, client: &Client, channel: Channel, head: Head) -> Sent<Reply> {
        let Head { key, deadline_ms, number } = head;
        let request = client.request(Self { key, deadline_ms, number, ..self });
        let mut service = CollectionsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let reply = service.edit(request).await?.into_inner();
        Ok((reply.clock_ms, reply))
    }
}
