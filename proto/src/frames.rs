//! The messages of `Kv.Pipeline` on a connection of their own, where one task reads and writes them. Over HTTP/2 that takes three.
//!
//! A node offers this by the metadata [`HEADER`] in its answer to `Kv.Topology`. The client then connects to the same port. A frame is
//! a message behind its length, which has 4 bytes, little-endian.
//!
//! ```text
//! client  PREFACE, a frame with its header `authorization` as a BytesValue, then frames of PipelineRequest
//! node    PREFACE if it lets the client in, then frames of PipelineResponse
//! ```

use crate::parts::{MAX_PARTS, count};
use bytes::{Buf as _, BufMut as _, BytesMut};
use prost::Message;
use std::{io, marker::PhantomData};
use tokio_util::codec::{Decoder, Encoder};

/// The metadata by which a node offers frames.
pub const HEADER: &str = "shoal-frames";
/// Its first byte tells it from the prefaces of HTTP/2 and of peers. It is longer than the former, so a proxy refuses it at once.
pub const PREFACE: &[u8] = b"client of shoal, frames 1\r\n\r\n";

const HEAD_BYTES: usize = 4;
/// The least room for a read.
const READ_BYTES: usize = 4 * 1024;
/// A larger frame does not leave its memory to the connection.
const KEPT_BYTES: usize = 32 * 1024;
/// How much a buffer grows at once, so that a large frame is hardly copied.
const GROWTH: usize = 16;

/// Reads frames that hold an `M`.
#[derive(Debug)]
pub struct FrameDecoder<M> {
    max_bytes: usize,
    message: PhantomData<fn() -> M>,
}

/// Writes frames.
#[derive(Debug)]
pub struct FrameEncoder;

impl<M> FrameDecoder<M> {
    /// Refuses a message of more than `max_bytes`.
    #[must_use]
    pub fn new(max_bytes: usize) -> Self {
        Self { max_bytes, message: PhantomData }
    }
}

impl<M: Message + Default> Decoder for FrameDecoder<M> {
    type Item = M;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<M>> {
        let len = buffer.first_chunk().map_or(0, |head| u32::from_le_bytes(*head) as usize);
        if len > self.max_bytes {
            return Err(io::Error::other("the frame is too long"));
        }
        if buffer.len() < HEAD_BYTES + len {
            // A length alone allocates nothing: the other side has to send the bytes.
            let missing = HEAD_BYTES + len - buffer.len();
            if buffer.capacity() - buffer.len() < READ_BYTES {
                buffer.reserve(missing.min(GROWTH * buffer.len()) + READ_BYTES);
            }
            return Ok(None);
        }
        buffer.advance(HEAD_BYTES);
        let body = buffer.split_to(len).freeze();
        if len > KEPT_BYTES {
            *buffer = BytesMut::from(&buffer[..]);
        }
        if len > MAX_PARTS && count(&body, 0..0) > MAX_PARTS {
            return Err(io::Error::other("the frame has too many parts"));
        }
        Ok(Some(M::decode(body)?))
    }
}

impl<M: Message> Encoder<M> for FrameEncoder {
    type Error = io::Error;

    fn encode(&mut self, message: M, buffer: &mut BytesMut) -> io::Result<()> {
        let head = buffer.len();
        buffer.put_u32_le(0);
        message.encode_raw(buffer);
        let len = u32::try_from(buffer.len() - head - HEAD_BYTES).map_err(io::Error::other)?;
        buffer[head..head + HEAD_BYTES].copy_from_slice(&len.to_le_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::kv::v1::{Operation, PipelineRequest};

    fn frame(operations: usize) -> BytesMut {
        let (mut buffer, operations) = (BytesMut::new(), vec![Operation::default(); operations]);
        FrameEncoder.encode(PipelineRequest { operations, sent_ms: 0 }, &mut buffer).unwrap();
        buffer
    }

    fn decode(buffer: &mut BytesMut) -> io::Result<Option<usize>> {
        Ok(FrameDecoder::<PipelineRequest>::new(1 << 20).decode(buffer)?.map(|it| it.operations.len()))
    }

    #[test]
    fn frames_may_arrive_byte_by_byte() {
        let (mut buffer, mut decoded) = (BytesMut::new(), Vec::new());
        for byte in [3, 0, 200].into_iter().flat_map(frame) {
            buffer.put_u8(byte);
            decoded.extend(decode(&mut buffer).unwrap());
        }
        assert_eq!(decoded, [3, 0, 200]);
    }

    #[test]
    fn a_large_frame_does_not_leave_its_memory_to_the_connection() {
        let mut buffer = BytesMut::new();
        FrameEncoder.encode(vec![0_u8; 100_000], &mut buffer).unwrap();
        FrameDecoder::<Vec<u8>>::new(1 << 20).decode(&mut buffer).unwrap().unwrap();
        assert!(!buffer.try_reclaim(KEPT_BYTES));
    }

    #[test]
    fn length_and_parts_are_bounded_before_memory_is_taken() {
        let mut announced = BytesMut::from(&[0, 0, 16, 0][..]);
        assert!(decode(&mut announced).unwrap().is_none() && announced.capacity() < 4 * READ_BYTES);
        assert!(decode(&mut BytesMut::from(&[1, 0, 16, 0][..])).is_err());
        assert_eq!(decode(&mut frame(MAX_PARTS)).unwrap(), Some(MAX_PARTS));
        assert!(decode(&mut frame(MAX_PARTS + 1)).is_err());
    }
}
