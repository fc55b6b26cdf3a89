//! Bytes in, packets out, and the other way round. Knows nothing of sockets, and of what packets ask for only which of them are
//! plain reads.

use super::super::{parser::Data, request::MAX_KEY_BYTES};
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use shoal_node_base::limits;
use shoal_proto::types::MAX_VALUE_BYTES;

/// What every request begins with, and no request of the text protocol does.
pub(in crate::memcached) const MAGIC: u8 = 0x80;
const ANSWER: u8 = 0x81;
/// Bytes that every packet begins with.
const HEAD: usize = 24;

/// What an answer repeats of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::memcached) struct Head {
    pub(super) opcode: u8,
    opaque: u32,
}

/// A request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::memcached) struct Packet {
    pub(in crate::memcached) head: Head,
    /// The version that the key must have; 0 for any.
    pub(super) version: u64,
    pub(super) extras: Bytes,
    pub(super) key: Bytes,
    /// Of requests that bring none, no bytes.
    pub(super) value: Data,
}

/// The stream cannot be understood any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(in crate::memcached) enum Broken {
    #[error("a request begins with 0x80")]
    Magic,
    #[error("the parts of the request are longer than the whole")]
    Lengths,
    #[error("the request is too large")]
    FarTooLarge,
}

/// Takes packets off a buffer that grows at its other end. The same bytes are the same packets, however they are cut.
#[derive(Debug, Default)]
pub(in crate::memcached) struct Parser {
    /// A packet, and how much of its value is still to be thrown away.
    skipped: Option<(Packet, usize)>,
}

impl Parser {
    /// The next packet; `None` when more bytes are needed.
    pub(in crate::memcached) fn next(&mut self, buffer: &mut BytesMut) -> Result<Option<Packet>, Broken> {
        if let Some((packet, left)) = self.skipped.take() {
            let gone = left.min(buffer.len());
            buffer.advance(gone);
            if gone == left {
                return Ok(Some(packet));
            }
            self.skipped = Some((packet, left - gone));
            return Ok(None);
        }
        if buffer.first().is_some_and(|first| *first != MAGIC) {
            return Err(Broken::Magic);
        }
        let Some(Lengths { extras, key, body }) = Lengths::read(buffer) else { return Ok(None) };
        let Some(value) = body.checked_sub(extras + key) else { return Err(Broken::Lengths) };
        if body > limits::RESP_SKIPPED_BYTES {
            return Err(Broken::FarTooLarge);
        }
        let is_too_large = value > MAX_VALUE_BYTES;
        let taken = if is_too_large { HEAD + extras + key } else { HEAD + body };
        if buffer.len() < taken {
            return Ok(None);
        }
        let head = Head::read(buffer).ok_or(Broken::Lengths)?;
        let mut bytes = buffer.split_to(taken).freeze();
        let version = bytes.slice(HEAD - 8..).get_u64();
        bytes.advance(HEAD);
        let (extras, key) = (bytes.split_to(extras), bytes.split_to(key));
        let data = if is_too_large { Data::TooLarge } else { Data::Whole(bytes) };
        let packet = Packet { head, version, extras, key, value: data };
        if is_too_large {
            self.skipped = Some((packet, value));
            return self.next(buffer);
        }
        Ok(Some(packet))
    }

    /// Whether a request has begun and not ended.
    pub(in crate::memcached) fn is_within(&self, buffer: &BytesMut) -> bool {
        self.skipped.is_some() || !buffer.is_empty()
    }

    /// Whether the buffer begins with a request.
    pub(in crate::memcached) fn is_between(&self) -> bool {
        self.skipped.is_none()
    }
}

struct Lengths {
    extras: usize,
    key: usize,
    body: usize,
}

impl Lengths {
    fn read(buffer: &[u8]) -> Option<Self> {
        let mut head = buffer.get(..HEAD)?;
        head.advance(2);
        let (key, extras) = (head.get_u16().into(), head.get_u8().into());
        head.advance(3);
        // The widest count there is does not fit where memory ends before.
        let body = usize::try_from(head.get_u32()).unwrap_or(usize::MAX);
        Some(Self { extras, key, body })
    }
}

/// A read of one key that has arrived in full.
pub(in crate::memcached) struct Get {
    pub(in crate::memcached) head: Head,
    pub(in crate::memcached) key: Bytes,
    /// Where the next packet begins.
    pub(in crate::memcached) end: usize,
}

/// The plain reads that `buffer` begins with. What is anything else the parser can tell.
pub(in crate::memcached) fn gets(buffer: &[u8]) -> impl Iterator<Item = Get> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let rest = &buffer[at..];
        let Lengths { extras: 0, key, body } = Lengths::read(rest)? else { return None };
        let head = Head::read(rest).filter(|head| rest[0] == MAGIC && head.is_get())?;
        let key = rest.get(HEAD..HEAD + key).filter(|_| key == body && (1..=MAX_KEY_BYTES).contains(&key))?;
        at += HEAD + body;
        Some(Get { head, key: Bytes::copy_from_slice(key), end: at })
    })
}

impl Head {
    /// That of the request which `buffer` begins with.
    pub(in crate::memcached) fn read(buffer: &[u8]) -> Option<Self> {
        let mut head = buffer.get(..HEAD)?;
        head.advance(1);
        let opcode = head.get_u8();
        head.advance(10);
        Some(Self { opcode, opaque: head.get_u32() })
    }

    /// Writes an answer.
    pub(super) fn answer(
        self,
        status: u16,
        version: u64,
        [extras, key, value]: [&[u8]; 3],
        output: &mut BytesMut,
    ) {
        output.reserve(HEAD + extras.len() + key.len() + value.len());
        output.put_slice(&[ANSWER, self.opcode]);
        // All of them are as short as they were asked for, or of our own making.
        output.put_u16(u16::try_from(key.len()).unwrap_or(u16::MAX));
        output.put_u8(u8::try_from(extras.len()).unwrap_or(u8::MAX));
        output.put_u8(0);
        output.put_u16(status);
        output.put_u32(u32::try_from(extras.len() + key.len() + value.len()).unwrap_or(u32::MAX));
        output.put_u32(self.opaque);
        output.put_u64(version);
        for part in [extras, key, value] {
            output.put_slice(part);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::super::fuzzing::packets, *};
    use proptest::prelude::*;

    /// A request as clients send it.
    fn request(opcode: u8, [extras, key, value]: [&[u8]; 3]) -> Vec<u8> {
        let mut bytes = BytesMut::new();
        Head { opcode, opaque: 7 }.answer(0, 0, [extras, key, value], &mut bytes);
        bytes[0] = MAGIC;
        bytes.to_vec()
    }

    fn packet(opcode: u8, [extras, key]: [&'static str; 2], value: Data) -> Packet {
        Packet { head: Head { opcode, opaque: 7 }, version: 0, extras: extras.into(), key: key.into(), value }
    }

    #[test]
    fn a_packet_has_its_parts_and_the_next_follows() {
        let bytes = [request(1, [b"12345678", b"k", b"\r\n\x80"]), request(0, [b"", b"k", b""])].concat();
        let expected = vec![
            packet(1, ["12345678", "k"], Data::Whole(b"\r\n\x80"[..].into())),
            packet(0, ["", "k"], Data::Whole(Bytes::new())),
        ];
        assert_eq!(packets(&bytes, 5), (expected, None));
        assert_eq!(packets(b"get k\r\n", 99), (vec![], Some(Broken::Magic)));
        let mut longer = request(0, [b"", b"k", b""]);
        longer[3] = 2;
        assert_eq!(packets(&longer, 99), (vec![], Some(Broken::Lengths)));
        let mut largest = request(1, [b"", b"k", b""]);
        largest[8] = 0xff;
        assert_eq!(packets(&largest, 99), (vec![], Some(Broken::FarTooLarge)));
    }

    #[test]
    fn a_value_that_is_too_large_is_thrown_away_and_its_key_is_known() {
        let value = vec![MAGIC; MAX_VALUE_BYTES + 1];
        let bytes = [request(1, [b"12345678", b"k", &value]), request(10, [b"", b"", b""])].concat();
        let expected = vec![
            packet(1, ["12345678", "k"], Data::TooLarge),
            packet(10, ["", ""], Data::Whole(Bytes::new())),
        ];
        assert_eq!(packets(&bytes, 100_000), (expected, None));
    }

    proptest! {
        #[test]
        fn however_bytes_are_cut_they_are_the_same_packets(
            parts in proptest::collection::vec((0u8..0x25, "[a-c]{0,8}", "[a-c]{0,3}", "[a-c]{0,40}"), 0..8),
            tail in proptest::collection::vec(any::<u8>(), 0..30),
            cut in 1usize..60
        ) {
            let each = parts.iter().map(|(opcode, extras, key, value)| {
                request(*opcode, [extras.as_bytes(), key.as_bytes(), value.as_bytes()])
            });
            let bytes = [each.flatten().collect(), tail].concat();
            let whole = packets(&bytes, bytes.len().max(1));
            prop_assert!(whole.0.len() >= parts.len());
            prop_assert_eq!(packets(&bytes, cut), whole);
        }

        #[test]
        fn plain_reads_are_what_the_parser_finds(
            parts in proptest::collection::vec((0u8..0x0e, "[a]{0,1}", "[a-c]{0,3}", "[a]{0,1}"), 0..8)
        ) {
            let each = parts.iter().map(|(opcode, extras, key, value)| {
                request(*opcode, [extras.as_bytes(), key.as_bytes(), value.as_bytes()])
            });
            let bytes: Vec<u8> = each.flatten().collect();
            let (mut buffer, mut parser) = (BytesMut::from(&*bytes), Parser::default());
            for Get { head, key, end } in gets(&bytes) {
                let packet = parser.next(&mut buffer).unwrap().unwrap();
                let expected = Packet { head, version: 0, extras: Bytes::new(), key, value: Data::Whole(Bytes::new()) };
                prop_assert_eq!(packet, expected);
                prop_assert_eq!(&*buffer, &bytes[end..]);
            }
        }
    }
}
