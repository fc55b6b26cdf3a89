//! Requests as the arguments of a question.

use crate::{
    batch::Source,
    message::{
        ConfirmWrites, CountKeys, CountReceivers, CountSubscribers, FlushScripts, GetChecksums, GetChunk,
        GetLastUses, GetScripts, GetStartId, GetTierStats, KeepPop, KeepScript, ListScripts, ListTopics,
        Ping, Request, Subscription, packed,
    },
};
use bytes::{Buf as _, BufMut as _, Bytes};
use shoal_proto::types::{Key, NamedKey, OperationNumber, Program, UnixMillis};
use std::sync::Arc;

pub(super) fn encode(request: &Request) -> Vec<Bytes> {
    let words = |name: &'static str, rest: &[Bytes]| [&[name.into()], rest].concat();
    match request.clone() {
        Request::CountKeys(_) => words("SIZES", &[]),
        Request::GetTierStats(_) => words("TIERS", &[]),
        Request::GetChunk(it) => words("CHUNK", &[packed(&it.wanted)]),
        Request::GetChecksums(it) => words("CHECKSUMS", &it.keys),
        Request::GetLastUses(it) => words("LAST-USES", &it.keys),
        Request::ConfirmWrites(_) => words("CONFIRM", &[]),
        Request::KeepPop(it) => words("POP", &encode_pop(&it)),
        Request::GetStartId(_) => words("START", &[]),
        Request::CountReceivers(it) => words("RECEIVERS", &[name(it.kind), it.channel]),
        Request::CountSubscribers(it) => words("SUBSCRIBERS", &[vec![name(it.kind)], it.channels].concat()),
        Request::ListTopics(it) => words("TOPICS", &[name(it.kind), it.pattern]),
        Request::KeepScript(it) => words("KEEP-SCRIPT", &[it.source]),
        Request::GetScripts(it) => words("SCRIPTS", &it.digests),
        Request::ListScripts(it) => words("LOADED-SCRIPTS", &[it.after]),
        Request::FlushScripts(_) => words("FLUSH-SCRIPTS", &[]),
        // A ping. It also stands for every newer call, because its answer tells a peer that lacks the call from a silent one.
        _ => Vec::new(),
    }
}

pub(super) fn decode(words: &[Bytes]) -> Option<Request> {
    let Some((name, rest)) = words.split_first() else { return Some(Ping.into()) };
    Some(match (&name[..], rest) {
        (b"SIZES", []) => CountKeys.into(),
        (b"TIERS", []) => GetTierStats.into(),
        (b"CHUNK", [wanted]) => GetChunk { wanted: Source::copy(wanted)? }.into(),
        (b"CHECKSUMS", keys) => GetChecksums { keys: keys.to_vec() }.into(),
        (b"LAST-USES", keys) => GetLastUses { keys: keys.to_vec() }.into(),
        (b"CONFIRM", []) => ConfirmWrites.into(),
        (b"POP", [head, rest @ ..]) => decode_pop(head, rest)?.into(),
        (b"START", []) => GetStartId.into(),
        (b"RECEIVERS", [kind, channel]) => {
            CountReceivers { kind: named(kind)?, channel: channel.clone() }.into()
        }
        (b"SUBSCRIBERS", [kind, channels @ ..]) => {
            CountSubscribers { kind: named(kind)?, channels: channels.to_vec() }.into()
        }
        (b"TOPICS", [kind, pattern]) => ListTopics { kind: named(kind)?, pattern: pattern.clone() }.into(),
        (b"KEEP-SCRIPT", [source]) => KeepScript { source: source.clone() }.into(),
        (b"SCRIPTS", digests) => GetScripts { digests: digests.to_vec() }.into(),
        (b"LOADED-SCRIPTS", [after]) => ListScripts { after: after.clone() }.into(),
        (b"FLUSH-SCRIPTS", []) => FlushScripts.into(),
        _ => return None,
    })
}

fn name(kind: Subscription) -> Bytes {
    Bytes::from(match kind {
        Subscription::Channel => "channel",
        Subscription::Pattern => "pattern",
        Subscription::ShardChannel => "shard",
    })
}

fn named(word: &Bytes) -> Option<Subscription> {
    use Subscription::{Channel, Pattern, ShardChannel};
    [Channel, Pattern, ShardChannel].into_iter().find(|kind| name(*kind) == word)
}

/// A head of numbers, the name and the stored form of each key, and the arguments.
fn encode_pop(KeepPop { client, number, program }: &KeepPop) -> Vec<Bytes> {
    let (Program { keys, arguments }, mut head) = (&**program, Vec::new());
    head.put_u128(number.id);
    [*client, number.issued.0, keys.len() as u64].into_iter().for_each(|it| head.put_u64(it));
    let keys = keys.iter().flat_map(|named| [named.name.clone(), named.key.to_bytes()]);
    [head.into()].into_iter().chain(keys).chain(arguments.iter().cloned()).collect()
}

/// It copies the words, because a kept pop outlives their message.
fn decode_pop(mut head: &[u8], rest: &[Bytes]) -> Option<KeepPop> {
    let (id, client) = (head.try_get_u128().ok()?, head.try_get_u64().ok()?);
    let (issued, count) = (UnixMillis(head.try_get_u64().ok()?), head.try_get_u64().ok()?);
    let (keys, arguments) = rest.split_at_checked(usize::try_from(count).ok()?.checked_mul(2)?)?;
    let copy = |word: &Bytes| Bytes::copy_from_slice(word);
    let named =
        |[name, key]: &[Bytes; 2]| Some(NamedKey { name: copy(name), key: Key::new(copy(key)).ok()? });
    let keys = keys.as_chunks().0.iter().map(named).collect::<Option<_>>()?;
    let program = Arc::new(Program { keys, arguments: arguments.iter().map(copy).collect() });
    Some(KeepPop { client, number: OperationNumber { id, issued, is_repeat: false }, program })
}
