//! Pure: turns a reply that this node has written in RESP3 into a message.

use bytes::Bytes;
use shoal_proto::wire::commands::v1::{Replies, Reply, reply::Kind};

/// Precedes a text for people.
const VERBATIM: &str = "txt:";

/// Takes one reply off `encoded`.
pub(super) fn take(encoded: &mut Bytes) -> Option<Reply> {
    let line = take_line(encoded, encoded.iter().position(|byte| *byte == b'\r')?)?;
    let (kind, head) = str::from_utf8(&line).ok()?.split_at_checked(1)?;
    let kind = match kind {
        "_" => return Some(Reply { kind: None }),
        ":" => Kind::Integer(head.parse().ok()?),
        "," => Kind::Real(head.parse().ok()?),
        "+" => Kind::Text(line.slice(1..)),
        "-" => Kind::Error(head.into()),
        "$" => Kind::Text(take_line(encoded, head.parse().ok()?)?),
        "=" => Kind::Text(take_line(encoded, head.parse().ok()?)?.slice(VERBATIM.len()..)),
        "*" | "~" => Kind::Array(take_many(encoded, head.parse().ok()?)?),
        "%" => Kind::Map(take_many(encoded, 2 * head.parse::<usize>().ok()?)?),
        _ => return None,
    };
    Some(Reply { kind: Some(kind) })
}

fn take_line(encoded: &mut Bytes, len: usize) -> Option<Bytes> {
    (len + 2 <= encoded.len()).then(|| encoded.split_to(len + 2).slice(..len))
}

fn take_many(encoded: &mut Bytes, count: usize) -> Option<Replies> {
    Some(Replies { items: (0..count).map(|_| take(encoded)).collect::<Option<_>>()? })
}
