//! Pure: counts the parts of a message without decoding it.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::ops::Range;

/// A batch call's keys are by far the most parts that a message has.
pub(crate) const MAX_PARTS: usize = 16 * 1024;

/// How many fields a message has, up to where it is malformed or has too many; those of its fields in `envelope` count,
/// too.
pub(crate) fn count(mut message: &[u8], envelope: Range<u32>) -> usize {
    let mut parts = 0;
    while !message.is_empty() && parts <= MAX_PARTS {
        let Ok((tag, kind)) = decode_key(&mut message) else { break };
        parts += 1;
        if envelope.contains(&tag) && kind == WireType::LengthDelimited {
            let inner = decode_varint(&mut message).ok().and_then(|len| usize::try_from(len).ok());
            let Some((inner, rest)) = inner.and_then(|len| message.split_at_checked(len)) else { break };
            parts += count(inner, 0..0);
            message = rest;
        } else if skip_field(kind, tag, &mut message, DecodeContext::default()).is_err() {
            break;
        }
    }
    parts
}
