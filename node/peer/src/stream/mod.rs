//! The two ends of a stream between nodes. Links and servers see the same [`Message`]s, whether frames or gRPC carry them.

mod frames;

pub use frames::PREFACE;

use crate::batch::Packed;
use bytes::Bytes;
use frames::{FrameReader, FrameWriter};
use shoal_membership::hooks::mutant;
use shoal_proto::wire::replica::v1::{self as wire, LinkRequest, LinkResponse, link_request, link_response};
use std::{collections::VecDeque, io};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
};
use tonic::{Status, Streaming};

/// Messages handed to gRPC ahead of the wire.
pub(crate) const MESSAGES_AHEAD: usize = 4;

/// A connection, in the clear or inside TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin + 'static {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Socket for S {}

/// The gRPC message of one direction.
pub(crate) trait Envelope: prost::Message + Default + 'static {
    /// A request or a reply.
    type Item: prost::Message + Default;

    fn wrap(items: Vec<Self::Item>) -> Self;

    /// Its items, unless it belongs to the handshake.
    fn open(self) -> Result<Vec<Self::Item>, Box<Self>>;
}

/// What travels in one direction.
#[derive(Debug, PartialEq)]
pub(crate) enum Message<E: Envelope> {
    Handshake(E),
    One(E::Item),
    /// Packed operations, or their answers. Only frames carry them.
    Batch(BatchHead, Bytes),
    /// Packed writes whose acknowledgement is delayed until another answer leaves.
    Unawaited(BatchHead, Bytes),
    /// A packed atomic operation for its leader, or its output. It is no part of a batch, because its answer comes later.
    Atomic(BatchHead, Bytes),
}

/// What a batch has beside its bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchHead {
    /// The answers repeat it.
    pub(crate) id: u64,
    /// How long the coordinator still waits. Answers have 0.
    pub(crate) deadline_ms: u32,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum StreamError {
    #[error("closed by peer")]
    Closed,
    #[error("the peer does not speak frames")]
    NoFrames,
    #[error("malformed frame: {0}")]
    Malformed(&'static str),
    #[error("stream: {0}")]
    Io(#[from] io::Error),
    #[error("stream: {0}")]
    Grpc(Box<Status>),
}

pub(crate) enum Reader<E: Envelope> {
    Frames(FrameReader),
    Grpc { stream: Box<Streaming<E>>, opened: std::vec::IntoIter<E::Item> },
}

/// Collects messages until it is flushed.
pub(crate) enum Writer<E: Envelope> {
    Frames(FrameWriter),
    Grpc {
        sender: mpsc::Sender<Result<E, Status>>,
        handshake: VecDeque<E>,
        items: Vec<E::Item>,
        bytes: usize,
    },
}

/// Both ends of a stream of frames.
pub(crate) fn frames<In: Envelope, Out: Envelope>(socket: Box<dyn Socket>) -> (Reader<In>, Writer<Out>) {
    let (reader, writer) = tokio::io::split(socket);
    (Reader::Frames(FrameReader::new(reader)), Writer::Frames(FrameWriter::new(writer)))
}

/// Both ends of a gRPC call.
pub(crate) fn grpc<In: Envelope, Out: Envelope>(
    stream: Streaming<In>,
    sender: mpsc::Sender<Result<Out, Status>>,
) -> (Reader<In>, Writer<Out>) {
    let reader = Reader::Grpc { stream: Box::new(stream), opened: Vec::new().into_iter() };
    (reader, Writer::Grpc { sender, handshake: VecDeque::new(), items: Vec::new(), bytes: 0 })
}

impl<E: Envelope> Reader<E> {
    /// Waits for the next message. Nothing is lost when the wait is dropped.
    pub(crate) async fn next(&mut self) -> Result<Message<E>, StreamError> {
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(message);
            }
            match self {
                Self::Frames(frames) => frames.fill().await?,
                Self::Grpc { stream, opened } => {
                    match stream.message().await?.ok_or(StreamError::Closed)?.open() {
                        Ok(items) => *opened = items.into_iter(),
                        Err(handshake) => return Ok(Message::Handshake(*handshake)),
                    }
                }
            }
        }
    }

    /// Returns the next message, or `None` whenever a part of it has arrived. gRPC shows no parts.
    pub(crate) async fn advance(&mut self) -> Result<Option<Message<E>>, StreamError> {
        let Self::Frames(frames) = self else { return self.next().await.map(Some) };
        if let Some(message) = frames.next()? {
            return Ok(Some(message));
        }
        frames.fill().await?;
        frames.next()
    }

    /// The next message, if it has arrived.
    pub(crate) fn buffered(&mut self) -> Result<Option<Message<E>>, StreamError> {
        match self {
            Self::Frames(frames) => frames.next(),
            Self::Grpc { opened, .. } => Ok(opened.next().map(Message::One)),
        }
    }

    /// Lifts the limit on what a peer may send before its proof.
    pub(crate) fn trust(&mut self) {
        if let Self::Frames(frames) = self {
            frames.trust();
        }
    }
}

impl<E: Envelope> Writer<E> {
    pub(crate) fn has_frames(&self) -> bool {
        matches!(self, Self::Frames(_))
    }

    /// Sends a message of the handshake.
    pub(crate) async fn greet(&mut self, message: E) -> Result<(), StreamError> {
        match self {
            Self::Frames(frames) => frames.push_handshake(&message),
            Self::Grpc { handshake, .. } => handshake.push_back(message),
        }
        self.flush().await
    }

    /// Sends this side's last message of the handshake, in packets of full size. A path that loses those, as with a wrong MTU, would
    /// answer the pings of each new stream, and store no write.
    pub(crate) async fn end_handshake(&mut self, message: E) -> Result<(), StreamError> {
        match self {
            Self::Frames(frames) if !mutant::active("small_handshake") => {
                frames.push_padded_handshake(&message)
            }
            _ => return self.greet(message).await,
        }
        self.flush().await
    }

    pub(crate) fn push(&mut self, item: E::Item) {
        match self {
            Self::Frames(frames) => frames.push_one(&item),
            Self::Grpc { items, bytes, .. } => {
                *bytes += prost::Message::encoded_len(&item);
                items.push(item);
            }
        }
    }

    /// Only for a writer that [has frames](Self::has_frames).
    pub(crate) fn push_batch(&mut self, head: BatchHead, bytes: &[u8]) {
        if let Self::Frames(frames) = self {
            frames.push_batch(head, bytes);
        }
    }

    /// Only for a writer that [has frames](Self::has_frames).
    pub(crate) fn push_unawaited(&mut self, head: BatchHead, bytes: &[u8]) {
        if let Self::Frames(frames) = self {
            frames.push_unawaited(head, bytes);
        }
    }

    /// Only for a writer that [has frames](Self::has_frames).
    pub(crate) fn push_atomic(&mut self, head: BatchHead, body: &impl Packed) {
        if let Self::Frames(frames) = self {
            frames.push_atomic(head, body);
        }
    }

    /// Bytes that wait for the flush.
    pub(crate) fn unsent(&self) -> usize {
        match self {
            Self::Frames(frames) => frames.unsent(),
            Self::Grpc { bytes, .. } => *bytes,
        }
    }

    /// Sends what was pushed. Nothing is lost when the wait is dropped.
    pub(crate) async fn flush(&mut self) -> Result<(), StreamError> {
        match self {
            Self::Frames(frames) => Ok(frames.flush().await?),
            Self::Grpc { sender, handshake, items, bytes } => {
                while !handshake.is_empty() || !items.is_empty() {
                    let permit = sender.reserve().await.map_err(|_| StreamError::Closed)?;
                    permit.send(Ok(handshake.pop_front().unwrap_or_else(|| E::wrap(std::mem::take(items)))));
                }
                *bytes = 0;
                Ok(())
            }
        }
    }

    /// Sends what was pushed, and tells the peer that nothing follows.
    pub(crate) async fn close(mut self) {
        if let (Ok(()), Self::Frames(frames)) = (self.flush().await, &mut self) {
            frames.close().await;
        }
    }
}

impl From<Status> for StreamError {
    fn from(status: Status) -> Self {
        Self::Grpc(Box::new(status))
    }
}

impl Envelope for LinkRequest {
    type Item = wire::Request;

    fn wrap(requests: Vec<wire::Request>) -> Self {
        Self { body: Some(link_request::Body::Batch(wire::Batch { requests })) }
    }

    fn open(self) -> Result<Vec<wire::Request>, Box<Self>> {
        match self.body {
            Some(link_request::Body::Batch(batch)) => Ok(batch.requests),
            _ => Err(Box::new(self)),
        }
    }
}

impl Envelope for LinkResponse {
    type Item = wire::Reply;

    fn wrap(replies: Vec<wire::Reply>) -> Self {
        Self { body: Some(link_response::Body::Replies(wire::Replies { replies })) }
    }

    fn open(self) -> Result<Vec<wire::Reply>, Box<Self>> {
        match self.body {
            Some(link_response::Body::Replies(replies)) => Ok(replies.replies),
            _ => Err(Box::new(self)),
        }
    }
}
