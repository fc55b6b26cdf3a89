//! Consumer groups: `XGROUP`, and how far a group has read.

use super::{Consumer, Group, Head, Id, Result, Stream, no_group, wrong_options};
use crate::{
    ProgramError, Workspace, collection::number, flag, is, number::integer, table::prelude::*, words,
};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(crate) const COMMANDS: &[Command] =
    &[Command::container("XGROUP", "Manages the consumer groups of a stream", XGROUP).group("stream")];

const XGROUP: &[Command] = &[
    Command::write("XGROUP|CREATE", -5, Event::stream("xgroup-create"), create)
        .doc("key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]", "Creates a consumer group")
        .on(SECOND)
        .uses(KeyUse::Insert)
        .flags(STREAM | DENY_OOM | REPLAYABLE),
    Command::write("XGROUP|CREATECONSUMER", 5, NEW_CONSUMER, create_consumer)
        .doc("key group consumer", "Adds a consumer to a group")
        .on(SECOND)
        .uses(KeyUse::Insert)
        .flags(STREAM | DENY_OOM | REPLAYABLE),
    Command::write("XGROUP|DELCONSUMER", 5, Event::stream("xgroup-delconsumer"), delete_consumer)
        .doc("key group consumer", "Removes a consumer, and forgets its pending entries")
        .on(SECOND)
        .uses(KeyUse::Trim)
        .flags(STREAM | REPLAYABLE),
    Command::write("XGROUP|DESTROY", 4, Event::stream("xgroup-destroy"), destroy)
        .doc("key group", "Removes a consumer group")
        .on(SECOND)
        .uses(KeyUse::Trim)
        .flags(STREAM | REPLAYABLE),
    Command::write("XGROUP|SETID", -5, Event::stream("xgroup-setid"), set_id)
        .doc("key group <id | $> [ENTRIESREAD entries-read]", "Sets the last id that a group has read")
        .on(SECOND)
        .uses(KeyUse::Update)
        .flags(STREAM | REPLAYABLE),
    Command::help("XGROUP|HELP").flags(STREAM),
];

/// The only event of the commands by which consumers read.
pub(super) const NEW_CONSUMER: Event = Event::stream("xgroup-createconsumer");
const NO_KEY: ProgramError = ProgramError::Invalid(
    "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to \
     create an empty stream automatically.",
);

/// What tells how many entries precede an id. Redis has the same rules, and clients show the lag that follows from them.
#[derive(Clone, Copy)]
pub(crate) struct Counts {
    head: Head,
    len: u64,
    first: Id,
}

impl Stream {
    pub(crate) fn counts(&self) -> Counts {
        let first = self.first_entry().map_or(Id::ZERO, |entry| entry.id);
        Counts { head: self.head(), len: self.len() as u64, first }
    }

    /// Notes that a consumer has asked, and whether it has got an entry. Returns the keyspace events.
    pub(super) fn meet(
        &mut self,
        group: &[u8],
        consumer: &[u8],
        now: u64,
        is_served: bool,
    ) -> &'static [&'static str] {
        let known = self.consumer(group, consumer);
        let active = is_served.then_some(now).or(known.and_then(|it| it.active));
        self.set_consumer(group, consumer, Consumer { seen: now, active });
        if known.is_some() { &[] } else { &["xgroup-createconsumer"] }
    }
}

impl Counts {
    /// How many entries were added up to `id`. Deletions can hide that.
    pub(crate) fn added_through(self, id: Id) -> Option<u64> {
        let Head { last, max_deleted, added } = self.head;
        match () {
            () if added == 0 || (self.len == 0 && id <= last) => Some(added),
            () if id != Id::ZERO && id < max_deleted => None,
            () if id >= last => (id == last).then_some(added),
            () if id > self.first || (max_deleted != Id::ZERO && max_deleted >= self.first) => None,
            () => Some(added.saturating_sub(self.len) + u64::from(id == self.first)),
        }
    }

    /// The group after it has read the entry with this id.
    pub(super) fn advance(self, group: Group, id: Id) -> Group {
        let counted = self.exact_read(group).filter(|_| group.last_delivered >= self.first);
        Group { last_delivered: id, read: counted.map(|read| read + 1).or_else(|| self.added_through(id)) }
    }

    /// How many entries the group has still to read.
    pub(super) fn lag(self, group: Group) -> Option<u64> {
        let is_before_all = group.last_delivered.max(self.head.max_deleted) < self.first;
        if self.head.added == 0 || self.len == 0 || is_before_all {
            return Some(if self.head.added == 0 { 0 } else { self.len });
        }
        let read = self.exact_read(group).or_else(|| self.added_through(group.last_delivered))?;
        Some(self.head.added.wrapping_sub(read))
    }

    /// The group's own count holds unless an entry ahead of it was deleted.
    fn exact_read(self, group: Group) -> Option<u64> {
        group
            .read
            .filter(|_| self.head.max_deleted == Id::ZERO || self.head.max_deleted < group.last_delivered)
    }
}

/// The options of `CREATE` and `SETID`.
#[derive(Default)]
struct Options {
    makes_stream: bool,
    read: Option<u64>,
}

impl Options {
    fn parse(arguments: &[Bytes], may_make_stream: bool) -> Result<Self> {
        let (mut options, mut words) = (Self::default(), words(&arguments[5..]));
        while let Some(word) = words.next() {
            if may_make_stream && is(word, "MKSTREAM") {
                options.makes_stream = true;
                continue;
            }
            let operand = words.next().filter(|_| is(word, "ENTRIESREAD"));
            options.read = match integer(operand.ok_or_else(|| wrong_options("XGROUP", &arguments[1]))?)? {
                ..-1 => return Err(ProgramError::Invalid("value for ENTRIESREAD must be positive or -1")),
                read => read.try_into().ok(),
            };
        }
        Ok(options)
    }

    /// A group that has read up to the id in `text`.
    fn group(&self, stream: &Stream, text: &[u8], parse: fn(&[u8]) -> Result<Id>) -> Result<Group> {
        let head = stream.head();
        let last_delivered = if text == b"$" { head.last } else { parse(text)? };
        Ok(Group { last_delivered, read: self.read.map(|read| read.min(head.added)) })
    }
}

/// The stream of `XGROUP subcommand key group`, which must have that group.
fn with_group(workspace: &Workspace<'_>, arguments: &[Bytes]) -> Result<Stream> {
    let (key, group) = (&arguments[2], &arguments[3]);
    let stream = workspace.stream(key)?.ok_or(NO_KEY)?;
    stream.group(group).ok_or_else(|| no_group(key, group))?;
    Ok(stream)
}

fn create(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, name, options) = (&arguments[2], &arguments[3], Options::parse(arguments, true)?);
    let mut stream =
        workspace.stream(key)?.or_else(|| options.makes_stream.then(Stream::default)).ok_or(NO_KEY)?;
    let group = options.group(&stream, &arguments[4], Id::parse)?;
    if stream.group(name).is_some() {
        return Err(ProgramError::Coded("BUSYGROUP Consumer Group name already exists"));
    }
    stream.set_group(name, group);
    workspace.keep_stream(key, stream, &["xgroup-create"]).map(|()| Output::ok())
}

fn set_id(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (options, mut stream) = (Options::parse(arguments, false)?, with_group(workspace, arguments)?);
    stream.set_group(&arguments[3], options.group(&stream, &arguments[4], |text| Id::parse_bound(text, 0))?);
    workspace.keep_stream(&arguments[2], stream, &["xgroup-setid"]).map(|()| Output::ok())
}

fn destroy(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let mut stream = workspace.stream(&arguments[2])?.ok_or(NO_KEY)?;
    let existed = stream.remove_group(&arguments[3]);
    workspace.keep_stream(&arguments[2], stream, if existed { &["xgroup-destroy"] } else { &[] })?;
    Ok(flag(existed))
}

fn create_consumer(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (mut stream, group, consumer) = (with_group(workspace, arguments)?, &arguments[3], &arguments[4]);
    if stream.consumer(group, consumer).is_some() {
        return Ok(flag(false));
    }
    let events = stream.meet(group, consumer, workspace.now().0, false);
    workspace.keep_stream(&arguments[2], stream, events).map(|()| flag(true))
}

fn delete_consumer(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (mut stream, group, consumer) = (with_group(workspace, arguments)?, &arguments[3], &arguments[4]);
    let pending = stream.count_pending(group, Some(consumer));
    workspace.charge_pass(0, pending * crate::limits::STREAM_RECORD_WORK_BYTES)?;
    let existed = stream.remove_consumer(group, consumer);
    workspace.keep_stream(&arguments[2], stream, if existed { &["xgroup-delconsumer"] } else { &[] })?;
    Ok(number(pending))
}
