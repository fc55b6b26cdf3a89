//! What bytes of a memcached client must never do, whatever they are.

use super::{
    binary::{self, Broken, Packet},
    parser::{Frame, Parser, ProtocolError},
    request::prepare,
};
use bytes::BytesMut;

/// The same bytes are the same requests, however they are cut, and each is understood or refused. As on a connection, the first
/// of them says of which protocol they are.
///
/// # Panics
/// When they are not.
pub fn requests(data: &[u8]) {
    let Some((cut, bytes)) = data.split_first() else { return };
    let (cut, uncut) = (usize::from(*cut) + 1, bytes.len().max(1));
    if bytes.first() == Some(&binary::MAGIC) {
        let whole = packets(bytes, uncut);
        assert_eq!(whole, packets(bytes, cut));
        for packet in whole.0 {
            let _ = binary::prepare(&packet);
        }
    } else {
        let whole = frames(bytes, uncut);
        assert_eq!(whole, frames(bytes, cut));
        for frame in whole.0 {
            let _ = prepare(&frame);
        }
    }
}

/// All frames, given `cut` bytes at a time, and how the stream broke.
pub(super) fn frames(bytes: &[u8], cut: usize) -> (Vec<Frame>, Option<ProtocolError>) {
    let mut parser = Parser::default();
    all(bytes, cut, |buffer| parser.next(buffer))
}

/// The same of packets.
pub(super) fn packets(bytes: &[u8], cut: usize) -> (Vec<Packet>, Option<Broken>) {
    let mut parser = binary::Parser::default();
    all(bytes, cut, |buffer| parser.next(buffer))
}

fn all<T, E>(
    bytes: &[u8],
    cut: usize,
    mut next: impl FnMut(&mut BytesMut) -> Result<Option<T>, E>,
) -> (Vec<T>, Option<E>) {
    let (mut buffer, mut found) = (BytesMut::new(), Vec::new());
    for chunk in bytes.chunks(cut) {
        buffer.extend_from_slice(chunk);
        loop {
            match next(&mut buffer) {
                Ok(Some(one)) => found.push(one),
                Ok(None) => break,
                Err(error) => return (found, Some(error)),
            }
        }
    }
    (found, None)
}
