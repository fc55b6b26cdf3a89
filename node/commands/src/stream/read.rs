//! `XREAD` and `XREADGROUP`. Their code tries once; the frontend makes them wait.

use super::{Delivery, Id, Result, Stream, groups::NEW_CONSUMER, no_key_or_group, or_all, page::Page};
use crate::{ProgramError, Workspace, is, limits, number::integer, table::prelude::*};
use bytes::Bytes;
use shoal_proto::types::{MAX_COLLECTION_BYTES, NamedKey, Output, Program, Value, ValueType};
use std::{hash::Hash as _, ops::Range, time::Duration};
use xxhash_rust::xxh3::Xxh3Default;

const LAST_ID: &str = "SHOAL.XLASTID";

pub(crate) const COMMANDS: &[Command] = &[
    Command::read("XREAD", -4, read)
        .doc("[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]", "Reads entries after an id, and may wait for some")
        .across(NONE.and(Movable::StreamsFrom(1)))
        .flags(STREAM | BLOCKING),
    Command::write("XREADGROUP", -7, NEW_CONSUMER, read)
        .doc(
            "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS key [key ...] id [id ...]",
            "Reads the entries that no consumer of a group has got, and may wait for some",
        )
        .on(NONE.and(Movable::StreamsFrom(4)))
        .flags(STREAM | BLOCKING),
    Command::internal(LAST_ID, 2, Event::NONE, |w, a| Ok(last_id(w.stream(&a[1])?.as_ref()).into()))
        .flags(READ_ONLY)
        .checked_as("XREAD"),
];

/// The arguments of either command.
#[derive(Debug)]
pub struct Read<'a> {
    arguments: &'a [Bytes],
    /// The places of the keys. As many ids follow them.
    keys: Range<usize>,
    count: usize,
    /// For how long it waits: `BLOCK 0` means for ever.
    pub block: Option<Duration>,
    /// The names of the group and of the consumer.
    pub reader: Option<[&'a [u8]; 2]>,
    is_acknowledged: bool,
}

/// Which entries a read wants of one stream.
#[derive(Clone, Copy)]
enum Wanted {
    After(Id),
    Last,
    /// Those that the group has not read.
    New,
    /// Those that the consumer has not acknowledged.
    PendingAfter(Id),
}

impl<'a> Read<'a> {
    /// # Errors
    /// When the options are wrong.
    pub fn parse(arguments: &'a [Bytes]) -> Result<Self> {
        let has_group = is(&arguments[0], "XREADGROUP");
        let mut read = Self {
            arguments,
            keys: 0..0,
            count: usize::MAX,
            block: None,
            reader: None,
            is_acknowledged: true,
        };
        let mut rest = &arguments[1..];
        loop {
            rest = match rest {
                [word, millis, rest @ ..] if is(word, "BLOCK") => {
                    read.block = Some(timeout(millis)?);
                    rest
                }
                [word, count, rest @ ..] if is(word, "COUNT") => {
                    read.count = or_all(integer(count)?);
                    rest
                }
                [word, _, ..] if is(word, "STREAMS") => break,
                [word, _, _, ..] if is(word, "GROUP") && !has_group => return Err(only_with_group("GROUP")),
                [word, group, consumer, rest @ ..] if is(word, "GROUP") => {
                    read.reader = Some([group, consumer]);
                    rest
                }
                [word, ..] if is(word, "NOACK") && !has_group => return Err(only_with_group("NOACK")),
                [word, rest @ ..] if is(word, "NOACK") => {
                    read.is_acknowledged = false;
                    rest
                }
                _ => return Err(ProgramError::Syntax),
            };
        }
        let (first, len) = (arguments.len() - rest.len() + 1, rest.len() - 1);
        read.keys = first..first + len / 2;
        Err(ProgramError::Invalid(match (len % 2, has_group) {
            (1, true) => {
                "Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified."
            }
            (1, false) => {
                "Unbalanced 'xread' list of streams: for each stream key an ID, '+', or '$' must be specified."
            }
            (_, true) if read.reader.is_none() => "Missing GROUP option for XREADGROUP",
            _ => return Ok(read),
        }))
    }

    /// The places of the keys among the arguments.
    #[must_use]
    pub fn places(&self) -> Range<usize> {
        self.keys.clone()
    }

    /// The same read for each of its streams alone. `keys` are those of its program.
    #[must_use]
    pub fn split(&self, keys: &[NamedKey]) -> Vec<Program> {
        let alone = |(name, id): (&Bytes, &Bytes)| Program {
            keys: keys.iter().filter(|named| named.name == name).cloned().collect(),
            arguments: self.arguments[..self.keys.start].iter().chain([name, id]).cloned().collect(),
        };
        self.streams().map(alone).collect()
    }

    /// The place of each `$` among the arguments, with a program that answers the id that it stands for now. A client that waits
    /// must keep that id.
    #[must_use]
    pub fn open_ids(&self, keys: &[NamedKey]) -> Vec<(usize, Program)> {
        let open =
            (self.keys.end..).zip(self.streams()).filter(|(_, (_, id))| *id == "$" && self.reader.is_none());
        let question = |name: &Bytes| Program {
            keys: keys.iter().filter(|named| named.name == name).cloned().collect(),
            arguments: vec![LAST_ID.into(), name.clone()],
        };
        open.map(|(place, (name, _))| (place, question(name))).collect()
    }

    /// A query that fails unless the group exists in the one stream of this read.
    #[doc(hidden)]
    #[must_use]
    pub fn group_check(&self, keys: &[NamedKey]) -> Option<Program> {
        let (name, group) = (self.streams().next()?.0.clone(), Bytes::copy_from_slice(self.reader?[0]));
        let arguments = vec!["XPENDING".into(), name, group, "-".into(), "+".into(), "0".into()];
        Some(Program { keys: keys.to_vec(), arguments })
    }

    /// Each key with its id.
    fn streams(&self) -> impl Iterator<Item = (&'a Bytes, &'a Bytes)> + use<'a> {
        self.arguments[self.keys.clone()].iter().zip(&self.arguments[self.keys.end..])
    }

    /// Checks the ids alone. A read that is split would otherwise answer before it meets a wrong one.
    ///
    /// # Errors
    /// When one is no id, or does not suit the command.
    pub fn check_ids(&self) -> Result<()> {
        self.streams().try_for_each(|(_, id)| self.wanted(None, id).map(drop))
    }

    fn check_group(&self, key: &[u8], stream: Option<&Stream>) -> Result<()> {
        match self.reader {
            Some([group, _]) if stream.and_then(|stream| stream.group(group)).is_none() => {
                Err(no_key_or_group(key, group, " in XREADGROUP with GROUP option"))
            }
            _ => Ok(()),
        }
    }

    fn wanted(&self, stream: Option<&Stream>, id: &[u8]) -> Result<Wanted> {
        match (id, self.reader.is_some()) {
            ([sign @ (b'$' | b'+')], true) => Err(meaningless((*sign).into())),
            (b">", true) => Ok(Wanted::New),
            (_, true) => Id::parse(id).map(Wanted::PendingAfter),
            (b"$", false) => Ok(Wanted::After(last_id(stream))),
            (b"+", false) => Ok(Wanted::Last),
            (b">", false) => Err(ProgramError::Invalid(
                "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
            )),
            (_, false) => Id::parse(id).map(Wanted::After),
        }
    }

    /// The entries of one stream for the reply; `None` if the reply leaves the stream out.
    fn entries(
        &self,
        workspace: &mut Workspace<'_>,
        page: &mut Page,
        key: &[u8],
        wanted: Wanted,
    ) -> Result<Option<Vec<Output>>> {
        let Some(mut stream) = workspace.stream(key)? else { return Ok(None) };
        let (reader, now) = (self.reader.unwrap_or_default(), workspace.now().0);
        let shown = match wanted {
            Wanted::After(id) => {
                page.fill(workspace, stream.entries(stream.places(id.later())).take(self.count))?
            }
            Wanted::Last => page.fill(workspace, stream.last_entry().into_iter())?,
            Wanted::New => self.deliver_new(workspace, page, &mut stream, reader)?,
            Wanted::PendingAfter(id) => self.deliver_again(workspace, page, &mut stream, reader, id)?,
        };
        if let Some([group, consumer]) = self.reader {
            let is_served = matches!(wanted, Wanted::New) && self.is_acknowledged && !shown.is_empty();
            let events = stream.meet(group, consumer, now, is_served);
            workspace.keep_stream(key, stream, events)?;
        }
        // An empty list tells a consumer that nothing is pending.
        let tells_of_none = matches!(wanted, Wanted::PendingAfter(_)) && !page.is_full();
        Ok(Some(shown).filter(|shown| !shown.is_empty() || tells_of_none))
    }

    fn deliver_new(
        &self,
        workspace: &mut Workspace<'_>,
        page: &mut Page,
        stream: &mut Stream,
        [name, consumer]: [&[u8]; 2],
    ) -> Result<Vec<Output>> {
        let (before, counts, mut shown) = (stream.clone(), stream.counts(), Vec::new());
        let Some(mut group) = stream.group(name) else { return Ok(shown) };
        for entry in before.entries(before.places(group.last_delivered.later())).take(self.count) {
            if self.is_acknowledged && !has_room(workspace, stream) && !shown.is_empty() {
                break;
            }
            let Some(item) = page.show(workspace, entry)? else { break };
            if self.is_acknowledged {
                workspace.charge_records(1)?;
                stream.deliver(name, Delivery { id: entry.id, consumer, at: workspace.now().0, count: 1 });
            }
            shown.push(item);
            group = counts.advance(group, entry.id);
        }
        stream.set_group(name, group);
        Ok(shown)
    }

    fn deliver_again(
        &self,
        workspace: &mut Workspace<'_>,
        page: &mut Page,
        stream: &mut Stream,
        [group, consumer]: [&[u8]; 2],
        after: Id,
    ) -> Result<Vec<Output>> {
        let (before, mut shown) = (stream.clone(), Vec::new());
        for delivery in before.pending(group, Some(consumer), after.later()).take(self.count) {
            workspace.charge_records(1)?;
            let entry = before.entry(delivery.id);
            let item = match entry {
                Some(entry) => page.show(workspace, entry)?,
                None => page.add(workspace, Output::Array(vec![delivery.id.into(), Output::NilArray])),
            };
            let Some(item) = item else { break };
            shown.push(item);
            if entry.is_some() {
                let count = delivery.count.saturating_add(1);
                stream.deliver(group, Delivery { at: workspace.now().0, count, ..delivery });
            }
        }
        Ok(shown)
    }
}

/// Whether one more entry should become pending.
fn has_room(workspace: &Workspace<'_>, stream: &Stream) -> bool {
    stream.0.size() < limits::STREAM_BYTES.midpoint(MAX_COLLECTION_BYTES)
        && workspace.work < limits::STREAM_READ_WORK_BYTES
}

fn read(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let read = Read::parse(arguments)?;
    let wanted = |(key, id): (&Bytes, &Bytes)| {
        let stream = workspace.stream(key)?;
        read.check_group(key, stream.as_ref()).and_then(|()| read.wanted(stream.as_ref(), id))
    };
    let wanted = read.streams().map(wanted).collect::<Result<Vec<_>>>()?;
    workspace.all_or_nothing(|workspace| {
        let named =
            |key: &Bytes, entries| Output::Array(vec![Output::Bulk(key.clone()), Output::Array(entries)]);
        let names = read.streams().map(|(key, _)| named(key, Vec::new()).bytes()).sum();
        let (mut page, mut found) = (Page::new(workspace, names), Vec::new());
        for ((key, _), wanted) in read.streams().zip(wanted) {
            found.extend(read.entries(workspace, &mut page, key, wanted)?.map(|entries| named(key, entries)));
        }
        Ok(if found.is_empty() { Output::NilArray } else { Output::Array(found) })
    })
}

/// A hash of what decides whether a reader of a stream finds entries: the last of them, and the places of its groups. `None` for
/// other values.
#[must_use]
pub fn progress(value: &Value) -> Option<u64> {
    let stream = Stream(value.collection().filter(|it| it.value_type() == ValueType::Stream)?.clone());
    let mut hasher = Xxh3Default::new();
    stream.last_entry().map(|entry| entry.id).hash(&mut hasher);
    stream.groups().for_each(|(name, group)| (name, group.last_delivered).hash(&mut hasher));
    Some(hasher.digest())
}

/// Whether `row` is one of the two commands.
#[must_use]
pub fn is_read(row: &Command) -> bool {
    row.has(STREAM) && row.has(BLOCKING)
}

/// Their output as RESP3 has it: a map of keys, where RESP2 has an array of pairs.
#[must_use]
pub fn in_resp3(output: Output) -> Output {
    let Output::Array(streams) = output else { return output };
    let unpair = |pair| if let Output::Array(pair) = pair { pair } else { Vec::new() };
    Output::Map(streams.into_iter().flat_map(unpair).collect())
}

fn last_id(stream: Option<&Stream>) -> Id {
    stream.map_or(Id::ZERO, |stream| stream.head().last)
}

fn timeout(millis: &[u8]) -> Result<Duration> {
    let millis =
        integer(millis).or(Err(ProgramError::Invalid("timeout is not an integer or out of range")))?;
    millis.try_into().map(Duration::from_millis).or(Err(ProgramError::Invalid("timeout is negative")))
}

fn only_with_group(option: &str) -> ProgramError {
    ProgramError::Described(format!(
        "The {option} option is only supported by XREADGROUP. You called XREAD instead."
    ))
}

fn meaningless(sign: char) -> ProgramError {
    ProgramError::Described(format!(
        "The {sign} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying \
         a proper ID, or use the > ID to get new messages. The {sign} ID would just return an empty result set."
    ))
}
