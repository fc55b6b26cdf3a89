//! `XINFO`: describes a stream, its groups and their consumers.

use super::{Consumer, Delivery, Group, Id, Result, Stream, integer_output, no_group, or_all, wrong_options};
use crate::{
    ProgramError, Workspace,
    collection::{bulk, number},
    is,
    number::integer,
    table::prelude::*,
};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(crate) const COMMANDS: &[Command] =
    &[Command::container("XINFO", "Describes a stream and its consumer groups", XINFO).group("stream")];

const XINFO: &[Command] = &[
    Command::read("XINFO|CONSUMERS", 4, consumers)
        .doc("key group", "Lists the consumers of a group")
        .on(SECOND)
        .flags(STREAM),
    Command::read("XINFO|GROUPS", 3, groups)
        .doc("key", "Lists the consumer groups of a stream")
        .on(SECOND)
        .flags(STREAM),
    Command::read("XINFO|STREAM", -3, stream)
        .doc("key [FULL [COUNT count]]", "Describes a stream")
        .on(SECOND)
        .flags(STREAM),
    Command::help("XINFO|HELP").flags(STREAM),
];

/// Entries of each list that `FULL` shows without `COUNT`.
const USUAL_COUNT: usize = 10;
/// Redis keeps so many entries in a node of its tree. Clients expect the counts of nodes.
const NODE_ENTRIES: usize = 100;

fn map(facts: impl IntoIterator<Item = (&'static str, Output)>) -> Output {
    Output::Map(facts.into_iter().flat_map(|(name, fact)| [Output::Bulk(name.into()), fact]).collect())
}

/// Describes each of `all`, and counts that work.
fn list<T>(
    workspace: &mut Workspace<'_>,
    all: impl Iterator<Item = T>,
    describe: impl Fn(&mut Workspace<'_>, T) -> Result,
) -> Result {
    let each = all.map(|one| workspace.charge_records(1).and_then(|()| describe(workspace, one)));
    each.collect::<Result<_>>().map(Output::Array)
}

fn existing(workspace: &Workspace<'_>, key: &[u8]) -> Result<Stream> {
    workspace.stream(key)?.ok_or(ProgramError::Invalid("no such key"))
}

fn consumers(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (stream, group, now) = (existing(workspace, &arguments[2])?, &arguments[3], workspace.now().0);
    stream.group(group).ok_or_else(|| no_group(&arguments[2], group))?;
    let since = |at| integer_output(now.saturating_sub(at));
    list(workspace, stream.consumers(group), |_, (name, Consumer { seen, active })| {
        Ok(map([
            ("name", bulk(name)),
            ("pending", number(stream.count_pending(group, Some(name)))),
            ("idle", since(seen)),
            ("inactive", active.map_or(Output::Integer(-1), since)),
        ]))
    })
}

fn groups(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let stream = existing(workspace, &arguments[2])?;
    list(workspace, stream.groups(), |_, (name, group)| {
        let sizes = [
            ("name", bulk(name)),
            ("consumers", number(stream.consumers(name).count())),
            ("pending", number(stream.count_pending(name, None))),
        ];
        Ok(map(sizes.into_iter().chain(progress(&stream, group))))
    })
}

fn progress(stream: &Stream, group: Group) -> [(&'static str, Output); 3] {
    [
        ("last-delivered-id", group.last_delivered.into()),
        ("entries-read", group.read.map_or(Output::Nil, integer_output)),
        ("lag", stream.counts().lag(group).map_or(Output::Nil, integer_output)),
    ]
}

fn stream(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let stream = existing(workspace, &arguments[2])?;
    let full = match &arguments[3..] {
        [] => None,
        [full] if is(full, "FULL") => Some(USUAL_COUNT),
        [full, word, count] if is(full, "FULL") && is(word, "COUNT") => {
            Some(Some(integer(count)?).filter(|count| *count >= 0).map_or(USUAL_COUNT, or_all))
        }
        _ => return Err(wrong_options("XINFO", &arguments[1])),
    };
    let (head, nodes) = (stream.head(), stream.len().div_ceil(NODE_ENTRIES));
    let mut facts = vec![
        ("length", number(stream.len())),
        ("radix-tree-keys", number(nodes)),
        ("radix-tree-nodes", number(nodes + 1)),
        ("last-generated-id", head.last.into()),
        ("max-deleted-entry-id", head.max_deleted.into()),
        ("entries-added", integer_output(head.added)),
        ("recorded-first-entry-id", stream.first_entry().map_or(Id::ZERO, |entry| entry.id).into()),
    ];
    if let Some(count) = full {
        let entries = workspace.show_all(stream.entries(stream.places(Id::ALL)).take(count))?;
        let groups = list(workspace, stream.groups(), |workspace, group| {
            full_group(workspace, &stream, group, count)
        })?;
        facts.extend([("entries", Output::Array(entries)), ("groups", groups)]);
    } else {
        facts.push(("groups", number(stream.groups().count())));
        for (name, entry) in [("first-entry", stream.first_entry()), ("last-entry", stream.last_entry())] {
            facts.push((name, entry.map_or(Ok(Output::Nil), |entry| workspace.show(entry))?));
        }
    }
    Ok(map(facts))
}

fn full_group(
    workspace: &mut Workspace<'_>,
    stream: &Stream,
    (group, state): (&[u8], Group),
    count: usize,
) -> Result {
    let pending = |workspace: &mut Workspace<'_>, owner: Option<&[u8]>| -> Result<_> {
        let shown = list(workspace, stream.pending(group, owner, Id::ALL).take(count), |_, delivery| {
            let Delivery { id, consumer, at, count } = delivery;
            let consumer = owner.is_none().then(|| bulk(consumer));
            Ok(Output::Array(
                [id.into()].into_iter().chain(consumer).chain([at, count].map(integer_output)).collect(),
            ))
        })?;
        Ok([("pel-count", number(stream.count_pending(group, owner))), ("pending", shown)])
    };
    let consumers =
        list(workspace, stream.consumers(group), |workspace, (name, Consumer { seen, active })| {
            let active = active.map_or(Output::Integer(-1), integer_output);
            let times = [("name", bulk(name)), ("seen-time", integer_output(seen)), ("active-time", active)];
            Ok(map(times.into_iter().chain(pending(workspace, Some(name))?)))
        })?;
    let facts = [("name", bulk(group))].into_iter().chain(progress(stream, state));
    Ok(map(facts.chain(pending(workspace, None)?).chain([("consumers", consumers)])))
}
