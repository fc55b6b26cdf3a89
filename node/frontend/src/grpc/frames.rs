//! Serves a pipeline in [frames](shoal_proto::frames).

use super::{
    GrpcFrontend,
    access::until_revoked,
    permitted::admitted,
    pipeline::{self, Outlet},
};
use bytes::{Bytes, BytesMut};
use futures::{SinkExt as _, TryStreamExt as _};
use prost::Message as _;
use shoal_node_base::{auth::Scope, cores::permits::Permit, limits};
use shoal_node_coordinator::Room;
use shoal_proto::{
    frames::{FrameDecoder, FrameEncoder, PREFACE},
    wire::kv::v1::PipelineResponse,
};
use std::{io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    time::{Instant, timeout},
};
use tokio_util::codec::{FramedRead, FramedWrite};
use tonic::Status;

/// How long a client may leave a message unread: as long as it may ignore the pings of HTTP/2.
const STALL: Duration = limits::GRPC_PING.saturating_add(limits::GRPC_PONG);
/// How long the node waits for the client to close its end.
const LINGER: Duration = Duration::from_secs(1);

impl GrpcFrontend {
    /// Tells clients that its port takes frames.
    #[doc(hidden)]
    pub fn offering_frames(self) -> Self {
        Self { offers_frames: true, ..self }
    }

    /// Serves a connection from its first byte. A client that is refused learns why when it falls back to gRPC.
    #[doc(hidden)]
    pub async fn serve_frames(
        self,
        socket: impl AsyncRead + AsyncWrite + Send,
        peer: String,
        permit: Permit,
    ) -> io::Result<()> {
        let (reader, mut writer) = tokio::io::split(socket);
        let mut reader = FramedRead::new(reader, FrameDecoder::new(limits::UNPROVEN_ARGUMENT_BYTES));
        let header = tokio::select! {
            biased;
            () = self.closing.cancelled() => return Ok(()),
            header = timeout(limits::UNPROVEN_PATIENCE, authorization(&mut reader)) => header??,
        };
        let mut caller =
            self.gate.enter((!header.is_empty()).then_some(&header)).map_err(io::Error::other)?;
        self.gate.allow_some_keys(&mut caller, Scope::Read).map_err(io::Error::other)?;
        writer.write_all(PREFACE).await?;
        writer.flush().await?;

        let mut reader = reader.map_decoder(|_| FrameDecoder::new(limits::MAX_MESSAGE_BYTES));
        let replies = Replies {
            writer: FramedWrite::new(&mut writer, FrameEncoder),
            large: self.dispatcher.buffers().others().room(0),
            is_sending: false,
            stalled_at: None,
        };
        let requests = admitted((&mut reader).map_err(Status::from), permit);
        let requests = Box::pin(until_revoked(&self.gate, &caller, requests));
        let dispatcher = self.dispatcher.for_caller(peer.into(), caller.name(), b"shoal-client");
        pipeline::run(requests, replies, self.closing.clone(), self.worker(dispatcher, caller, true)).await;
        // To close with unread requests would reset the connection, and the client could lose the last answers.
        let closed = async {
            writer.shutdown().await?;
            tokio::io::copy(reader.get_mut(), &mut tokio::io::sink()).await.map(drop)
        };
        timeout(LINGER, closed).await?
    }
}

async fn authorization(
    reader: &mut FramedRead<impl AsyncRead + Unpin, FrameDecoder<Bytes>>,
) -> io::Result<Bytes> {
    let mut preface = [0; PREFACE.len()];
    reader.get_mut().read_exact(&mut preface).await?;
    if preface != PREFACE {
        return Err(io::ErrorKind::InvalidData.into());
    }
    reader.try_next().await?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

struct Replies<W> {
    writer: FramedWrite<W, FrameEncoder>,
    /// The message on its way, if it is so large that the connection does not keep its memory.
    large: Room,
    is_sending: bool,
    /// Since when the socket has had no room for the message.
    stalled_at: Option<Instant>,
}

impl<W: AsyncWrite + Send + Unpin> Outlet for Replies<W> {
    async fn room(&mut self) -> bool {
        if !self.is_sending {
            return true;
        }
        let is_sent = tokio::select! {
            biased;
            sent = futures::SinkExt::<PipelineResponse>::flush(&mut self.writer) => sent.is_ok(),
            // Made when first polled: a timer costs nothing while the client is quick.
            () = async { tokio::time::sleep_until(*self.stalled_at.get_or_insert_with(Instant::now) + STALL).await } => false,
        };
        (self.is_sending, self.stalled_at) = (false, None);
        if self.large.bytes() > 0 {
            *self.writer.write_buffer_mut() = BytesMut::new();
            self.large.resize(0);
        }
        is_sent
    }

    fn put(&mut self, message: Result<PipelineResponse, Status>) {
        match message {
            Ok(message) => {
                let bytes = size_of::<u32>() + message.encoded_len();
                if bytes > limits::SMALL_BODY_BYTES {
                    self.writer.write_buffer_mut().reserve(bytes);
                    self.large.resize(bytes);
                }
                self.is_sending = self.writer.start_send_unpin(message).is_ok();
            }
            Err(status) => tracing::debug!(%status, "a pipeline in frames broke"),
        }
    }

    fn is_sending(&self) -> bool {
        self.is_sending
    }
}
