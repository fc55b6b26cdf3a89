//! The two ends of a pipeline. The driver sees the same messages, whether [frames](shoal_proto::frames) or gRPC carry them.

use crate::config::MAX_MESSAGE_BYTES;
use crate::{TlsConfig, Token};
use futures::{SinkExt, TryStreamExt as _};
use shoal_proto::frames::{FrameDecoder, FrameEncoder, PREFACE};
use shoal_proto::wire::kv::v1::{PipelineRequest, PipelineResponse};
use std::{future::poll_fn, io, task::Poll};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadHalf, WriteHalf};
use tokio::{net::TcpStream, sync::mpsc};
use tokio_util::codec::{FramedRead, FramedWrite};
use tonic::Streaming;

/// A connection, in the clear or inside TLS.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// Takes one message at a time: calls that come meanwhile travel together in the next.
pub(crate) enum Requests {
    Frames(FramedWrite<WriteHalf<Box<dyn Socket>>, FrameEncoder>),
    Grpc(mpsc::Sender<PipelineRequest>),
}

pub(crate) enum Replies {
    Frames(FramedRead<ReadHalf<Box<dyn Socket>>, FrameDecoder<PipelineResponse>>),
    Grpc(Box<Streaming<PipelineResponse>>),
}

/// Opens a pipeline in frames.
pub(crate) async fn frames(
    address: &str,
    tls: Option<&TlsConfig>,
    token: Option<&Token>,
) -> io::Result<(Requests, Replies)> {
    let socket = TcpStream::connect(address).await?;
    socket.set_nodelay(true)?;
    let socket: Box<dyn Socket> = match tls {
        Some(tls) => Box::new(tls.secure(address, socket).map_err(io::Error::other)?.await?),
        None => Box::new(socket),
    };
    let (mut reader, writer) = tokio::io::split(socket);
    let mut writer = FramedWrite::new(writer, FrameEncoder);
    writer.write_buffer_mut().extend_from_slice(PREFACE);
    writer.send(token.map(Token::header).unwrap_or_default()).await?;
    let mut preface = [0; PREFACE.len()];
    reader.read_exact(&mut preface).await?;
    if preface != PREFACE {
        return Err(io::Error::other("the answer is not that of a node"));
    }
    Ok((
        Requests::Frames(writer),
        Replies::Frames(FramedRead::new(reader, FrameDecoder::new(MAX_MESSAGE_BYTES))),
    ))
}

impl Requests {
    /// Sends the last message, and waits until it takes another. Nothing is lost when the wait is dropped.
    pub(crate) async fn room(&mut self) -> io::Result<()> {
        match self {
            Self::Frames(writer) => SinkExt::<PipelineRequest>::flush(writer).await,
            Self::Grpc(sender) => sender.reserve().await.map(drop).map_err(io::Error::other),
        }
    }

    /// Takes a message, after there was room. If the connection is gone, the next wait tells.
    pub(crate) fn put(&mut self, message: PipelineRequest) {
        match self {
            Self::Frames(writer) => drop(writer.start_send_unpin(message)),
            Self::Grpc(sender) => drop(sender.try_send(message)),
        }
    }

    /// Whether it notices by itself that an idle connection has died.
    pub(crate) fn has_pings(&self) -> bool {
        matches!(self, Self::Grpc(_))
    }
}

impl Replies {
    /// The next message, or `None` when a part of a long one has arrived. gRPC shows no parts. Nothing is lost when the wait is dropped.
    pub(crate) async fn advance(&mut self) -> io::Result<Option<PipelineResponse>> {
        let ended = || io::Error::from(io::ErrorKind::UnexpectedEof);
        match self {
            Self::Frames(reader) => {
                let before = reader.read_buffer().len();
                poll_fn(|context| match reader.try_poll_next_unpin(context) {
                    Poll::Pending if reader.read_buffer().len() > before => Poll::Ready(Ok(None)),
                    polled => polled.map(|message| message.ok_or_else(ended)?.map(Some)),
                })
                .await
            }
            Self::Grpc(stream) => {
                stream.message().await.map_err(io::Error::other)?.map(Some).ok_or_else(ended)
            }
        }
    }
}
