//! Messages as frames on a socket. One task reads or writes them with one system call, where gRPC takes three tasks.
//!
//! Each side sends the [`PREFACE`], then frames. Numbers are little-endian.
//!
//! ```text
//! frame  length:u32 kind:u8 body
//! body   kind 0: LinkRequest or LinkResponse of the handshake
//!        kind 1: Request or Reply
//!        kind 2: id:u64 deadline_ms:u32, and a packed batch or its answers
//!        kind 3: id:u64 deadline_ms:u32, and a packed atomic operation or its output
//!        kind 4: as kind 2, but its answers leave only with later ones
//! ```

use super::{BatchHead, Envelope, Message, Socket, StreamError};
use crate::{batch::Packed, limits};
use bytes::{Buf as _, BufMut as _, BytesMut};
use prost::Message as _;
use std::io;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};

/// Opens a stream of frames. Its first byte tells it from HTTP/2. It is longer than the preface of HTTP/2, so a gRPC server refuses
/// it at once.
pub const PREFACE: &[u8] = b"shoal peer frames 1\r\n\r\n\r\n";

const HANDSHAKE: u8 = 0;
const ONE: u8 = 1;
const BATCH: u8 = 2;
const ATOMIC: u8 = 3;
const UNAWAITED: u8 = 4;
/// No message of the handshake has this field, so every release skips it.
const PADDING_FIELD: u32 = 2_047;
const HEAD_BYTES: usize = 5;
const BATCH_HEAD_BYTES: usize = 12;
/// The least room for a read.
const READ_BYTES: usize = 16 * 1024;
/// How much the buffer grows at once. A length alone allocates nothing: the peer has to send the bytes.
const GROWTH: usize = 8;

pub(crate) struct FrameReader {
    socket: ReadHalf<Box<dyn Socket>>,
    buffer: BytesMut,
    has_preface: bool,
    max_bytes: usize,
    /// Bytes that the first frame in the buffer lacks.
    missing: usize,
}

pub(crate) struct FrameWriter {
    socket: WriteHalf<Box<dyn Socket>>,
    buffer: Vec<u8>,
    written: usize,
}

impl FrameReader {
    pub(super) fn new(socket: ReadHalf<Box<dyn Socket>>) -> Self {
        let max_bytes = limits::UNPROVEN_PEER_BYTES;
        Self { socket, buffer: BytesMut::new(), has_preface: false, max_bytes, missing: 0 }
    }

    pub(super) fn trust(&mut self) {
        self.max_bytes = limits::PEER_MESSAGE_BYTES;
    }

    pub(super) async fn fill(&mut self) -> Result<(), StreamError> {
        self.buffer.reserve(self.missing.min(GROWTH * self.buffer.len()).max(READ_BYTES));
        match self.socket.read_buf(&mut self.buffer).await {
            Ok(1..) => Ok(()),
            _ if !self.has_preface => Err(StreamError::NoFrames),
            Ok(0) => Err(StreamError::Closed),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn next<E: Envelope>(&mut self) -> Result<Option<Message<E>>, StreamError> {
        if !self.has_preface {
            self.take_preface()?;
        }
        let Some(&[a, b, c, d, kind]) = self.buffer.first_chunk().filter(|_| self.has_preface) else {
            return Ok(None);
        };
        let len = u32::from_le_bytes([a, b, c, d]) as usize;
        if len > if kind == HANDSHAKE { limits::UNPROVEN_PEER_BYTES } else { self.max_bytes } {
            return Err(StreamError::Malformed("too long"));
        }
        self.missing = (HEAD_BYTES + len).saturating_sub(self.buffer.len());
        if self.missing > 0 {
            return Ok(None);
        }
        self.buffer.advance(HEAD_BYTES);
        let mut body = self.buffer.split_to(len).freeze();
        if len > limits::PEER_BATCH_BYTES {
            // One large frame must not keep its memory for the life of the stream.
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        let undecodable = |_| StreamError::Malformed("undecodable");
        Ok(Some(match kind {
            HANDSHAKE => Message::Handshake(E::decode(body).map_err(undecodable)?),
            ONE => Message::One(E::Item::decode(body).map_err(undecodable)?),
            BATCH | ATOMIC | UNAWAITED if len >= BATCH_HEAD_BYTES => {
                let head = BatchHead { id: body.get_u64_le(), deadline_ms: body.get_u32_le() };
                match kind {
                    BATCH => Message::Batch(head, body),
                    ATOMIC => Message::Atomic(head, body),
                    _ => Message::Unawaited(head, body),
                }
            }
            _ => return Err(StreamError::Malformed("unknown kind")),
        }))
    }

    fn take_preface(&mut self) -> Result<(), StreamError> {
        if self.buffer.starts_with(PREFACE) {
            self.buffer.advance(PREFACE.len());
            self.has_preface = true;
        } else if !PREFACE.starts_with(&self.buffer) {
            return Err(StreamError::NoFrames);
        }
        Ok(())
    }
}

impl FrameWriter {
    pub(super) fn new(socket: WriteHalf<Box<dyn Socket>>) -> Self {
        Self { socket, buffer: PREFACE.to_vec(), written: 0 }
    }

    pub(super) fn push_handshake(&mut self, message: &impl prost::Message) {
        self.push_message(HANDSHAKE, message);
    }

    pub(super) fn push_padded_handshake(&mut self, message: &impl prost::Message) {
        let mut body = message.encode_to_vec();
        prost::encoding::bytes::encode(
            PADDING_FIELD,
            &vec![0_u8; limits::HANDSHAKE_PADDING_BYTES],
            &mut body,
        );
        self.begin(HANDSHAKE, body.len());
        self.buffer.put_slice(&body);
    }

    pub(super) fn push_one(&mut self, message: &impl prost::Message) {
        self.push_message(ONE, message);
    }

    pub(super) fn push_batch(&mut self, head: BatchHead, bytes: &[u8]) {
        self.push_packed(BATCH, head, bytes);
    }

    pub(super) fn push_unawaited(&mut self, head: BatchHead, bytes: &[u8]) {
        self.push_packed(UNAWAITED, head, bytes);
    }

    fn push_packed(&mut self, kind: u8, head: BatchHead, bytes: &[u8]) {
        self.begin(kind, BATCH_HEAD_BYTES + bytes.len());
        self.buffer.put_u64_le(head.id);
        self.buffer.put_u32_le(head.deadline_ms);
        self.buffer.put_slice(bytes);
    }

    pub(super) fn push_atomic(&mut self, head: BatchHead, body: &impl Packed) {
        let start = self.buffer.len();
        self.begin(ATOMIC, BATCH_HEAD_BYTES);
        (head.id, head.deadline_ms).pack(&mut self.buffer);
        body.pack(&mut self.buffer);
        let len = (self.buffer.len() - start - HEAD_BYTES) as u32;
        self.buffer[start..start + 4].copy_from_slice(&len.to_le_bytes());
    }

    pub(super) fn unsent(&self) -> usize {
        self.buffer.len() - self.written
    }

    pub(super) async fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        while self.unsent() > 0 {
            match self.socket.write(&self.buffer[self.written..]).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => self.written += count,
            }
        }
        self.socket.flush().await?;
        self.written = 0;
        self.buffer.clear();
        self.buffer.shrink_to(2 * limits::PEER_BATCH_BYTES);
        Ok(())
    }

    pub(super) async fn close(&mut self) {
        // A peer that does not learn of it closes the silent stream in the end.
        let _ = self.socket.shutdown().await;
    }

    fn push_message(&mut self, kind: u8, message: &impl prost::Message) {
        self.begin(kind, message.encoded_len());
        message.encode_raw(&mut self.buffer);
    }

    fn begin(&mut self, kind: u8, len: usize) {
        self.buffer.reserve(HEAD_BYTES + len);
        self.buffer.put_u32_le(len as u32);
        self.buffer.put_u8(kind);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::{Reader, Writer, frames};
    use shoal_proto::wire::replica::v1::{LinkRequest, Request};
    use tokio::io::DuplexStream;

    const HEAD: BatchHead = BatchHead { id: 7, deadline_ms: 9 };

    fn ends(socket: DuplexStream) -> (Reader<LinkRequest>, Writer<LinkRequest>) {
        frames(Box::new(socket))
    }

    /// The error of a reader that gets these bytes from a peer that has not proven itself.
    async fn error(parts: &[&[u8]]) -> String {
        let (mut ours, theirs) = tokio::io::duplex(1024);
        ours.write_all(&parts.concat()).await.unwrap();
        ours.shutdown().await.unwrap();
        ends(theirs).0.next().await.unwrap_err().to_string()
    }

    #[tokio::test]
    async fn messages_arrive_whole_and_in_order_however_the_socket_cuts_them() {
        for (piece, len) in [(1, 100), (4_099, 3 * limits::PEER_BATCH_BYTES)] {
            let (ours, theirs) = tokio::io::duplex(piece);
            let ((_, mut writer), (mut reader, _)) = (ends(ours), ends(theirs));
            let (bytes, request) = (vec![5; len], Request { id: 3, ..Request::default() });
            reader.trust();
            writer.push_batch(HEAD, &bytes);
            writer.push(request.clone());
            let read = async { [reader.next().await, reader.next().await, reader.next().await] };
            let ((), [batch, one, end]) = tokio::join!(writer.close(), read);
            assert!(batch.unwrap() == Message::Batch(HEAD, bytes.into()));
            assert_eq!(one.unwrap(), Message::One(request));
            assert!(matches!(end, Err(StreamError::Closed)));
        }
    }

    #[tokio::test]
    async fn other_protocols_and_malformed_frames_end_the_stream() {
        assert_eq!(error(&[]).await, "the peer does not speak frames");
        assert_eq!(error(&[b"HTTP/1.1 400"]).await, "the peer does not speak frames");
        assert_eq!(error(&[PREFACE, &[1, 64, 0, 0, ONE]]).await, "malformed frame: too long");
        assert_eq!(error(&[PREFACE, &[1, 0, 0, 0, ONE, 255]]).await, "malformed frame: undecodable");
        assert_eq!(error(&[PREFACE, &[0, 0, 0, 0, BATCH]]).await, "malformed frame: unknown kind");
        assert_eq!(error(&[PREFACE, &[9, 0, 0, 0, ONE]]).await, "closed by peer");
    }
}
