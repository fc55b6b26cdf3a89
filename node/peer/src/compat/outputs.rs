//! Replies as the output of a question.

use crate::{
    batch::Source,
    message::{LastUse, Reply, Request, packed},
};
use bytes::Bytes;
use shoal_proto::types::{NodeId, Output, TierStats, UnixMillis};

/// The peer passes it on to its client.
const TOO_MANY_TOPICS: &str = "ERR the answer of another node exceeds 9 MiB: ask for less";

pub(super) fn encode(reply: Reply) -> Output {
    let integer = |number: u64| Output::Integer(number as i64);
    let last_use = |it: LastUse| array([it.tag, it.stamp, it.is_dead.into(), it.at.0], integer);
    match reply {
        Reply::CountKeys(all) | Reply::GetChecksums(all) | Reply::CountSubscribers(all) => {
            array(all, integer)
        }
        Reply::GetStartId(number) | Reply::CountReceivers(number) => integer(number),
        Reply::ListTopics(Some(all)) | Reply::GetScripts(all) | Reply::ListScripts(all) => {
            array(all, Output::Bulk)
        }
        Reply::ListTopics(None) => Output::Error(TOO_MANY_TOPICS.into()),
        Reply::GetTierStats(stats) => Output::Bulk(stats.to_bytes().into()),
        Reply::GetChunk(Some(chunk)) => Output::Bulk(packed(&chunk)),
        Reply::GetLastUses(all) => array(all, |it| it.map_or(Output::Nil, last_use)),
        Reply::ConfirmWrites(nodes) => array(nodes, |node| Output::Bulk(node.to_string().into())),
        Reply::KeepPop(has_room) => integer(has_room.into()),
        Reply::KeepScript(()) | Reply::FlushScripts(()) => Output::ok(),
        _ => Output::Nil,
    }
}

pub(super) fn decode(request: &Request, output: Output) -> Option<Reply> {
    let node = |name| NodeId::new(str::from_utf8(&bulk(name)?).ok()?).ok();
    Some(match request {
        Request::Ping(_) => Reply::Ping(()),
        Request::CountKeys(_) => Reply::CountKeys(each(output, number)?),
        Request::GetTierStats(_) => Reply::GetTierStats(TierStats::from_bytes(&bulk(output)?)?),
        Request::GetChunk(_) => Reply::GetChunk(bulk(output).and_then(|chunk| Source::copy(&chunk))),
        Request::GetChecksums(_) => Reply::GetChecksums(each(output, number)?),
        Request::GetLastUses(_) => Reply::GetLastUses(each(output, |it| Some(last_use(it)))?),
        Request::ConfirmWrites(_) => Reply::ConfirmWrites(each(output, node)?),
        Request::KeepPop(_) => Reply::KeepPop(number(output)? == 1),
        Request::GetStartId(_) => Reply::GetStartId(number(output)?),
        Request::CountReceivers(_) => Reply::CountReceivers(number(output)?),
        Request::CountSubscribers(_) => Reply::CountSubscribers(each(output, number)?),
        Request::ListTopics(_) if matches!(output, Output::Error(_)) => Reply::ListTopics(None),
        Request::ListTopics(_) => Reply::ListTopics(Some(each(output, bulk)?)),
        Request::KeepScript(_) => Reply::KeepScript(()),
        Request::GetScripts(_) => Reply::GetScripts(each(output, bulk)?),
        Request::ListScripts(_) => Reply::ListScripts(each(output, bulk)?),
        Request::FlushScripts(_) => Reply::FlushScripts(()),
        _ => return None,
    })
}

fn array<T>(items: impl IntoIterator<Item = T>, output: impl Fn(T) -> Output) -> Output {
    Output::Array(items.into_iter().map(output).collect())
}

fn each<T>(output: Output, item: impl Fn(Output) -> Option<T>) -> Option<Vec<T>> {
    if let Output::Array(items) = output { items.into_iter().map(item).collect() } else { None }
}

fn number(output: Output) -> Option<u64> {
    if let Output::Integer(number) = output { Some(number as u64) } else { None }
}

fn bulk(output: Output) -> Option<Bytes> {
    if let Output::Bulk(bytes) = output { Some(bytes) } else { None }
}

fn last_use(output: Output) -> Option<LastUse> {
    let [tag, stamp, is_dead, at] = each(output, number)?[..] else { return None };
    Some(LastUse { tag, stamp, is_dead: is_dead != 0, at: UnixMillis(at) })
}
