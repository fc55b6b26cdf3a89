//! The entries that consumers have got and not acknowledged.

use super::{
    Delivery, Group, Id, Result, Stream, groups::NEW_CONSUMER, integer_output, no_key_or_group, page::Page,
    quoted,
};
use crate::{
    ProgramError, Workspace,
    collection::{bulk, number},
    is,
    number::integer,
    table::prelude::*,
    words,
};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("XACK", -4, Event::NONE, acknowledge)
        .doc("key group id [id ...]", "Acknowledges pending entries")
        .uses(KeyUse::Update)
        .flags(STREAM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("XAUTOCLAIM", -6, NEW_CONSUMER, claim_idle)
        .doc("key group consumer min-idle-time start [COUNT count] [JUSTID]", "Takes over the entries that have been pending for long")
        .uses(KeyUse::Trim)
        .reveals_if(returns_entries)
        .flags(STREAM | FAST),
    Command::write("XCLAIM", -6, NEW_CONSUMER, claim)
        .doc(
            "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] \
             [JUSTID] [LASTID lastid]",
            "Takes over pending entries",
        )
        .uses(KeyUse::Update)
        .reveals_if(returns_entries)
        .flags(STREAM | FAST | REPLAYABLE),
    Command::read("XPENDING", -3, pending)
        .doc("key group [[IDLE min-idle-time] start end count [consumer]]", "Lists or sums up the pending entries of a group")
        .flags(STREAM),
];

/// Whether a claim returns more than ids. Its arguments begin with the group and the consumer.
fn returns_entries(arguments: &[Bytes]) -> bool {
    !arguments.iter().skip(2).any(|word| is(word, "JUSTID"))
}

/// `XAUTOCLAIM` looks at so many entries for each that it may claim.
const LOOKS_PER_CLAIM: usize = 10;

/// One consumer's attempt to take over entries.
struct Claim<'a> {
    group: &'a [u8],
    consumer: &'a [u8],
    now: u64,
    min_idle: u64,
    /// The time that counts as that of the delivery.
    delivered_at: u64,
    /// Replaces the count of deliveries.
    count: Option<u64>,
    /// An entry need not be pending.
    is_forced: bool,
    /// The consumer gets only ids, which counts as no delivery.
    just_ids: bool,
    page: Page,
}

enum Claimed {
    /// As the reply shows it.
    Entry(Output),
    /// The entry was deleted, so it is pending no more.
    Deleted,
    Nothing,
    /// The reply has no room, so nothing has changed.
    Later,
}

impl Delivery<'_> {
    pub(super) fn idle(&self, now: u64) -> u64 {
        now.saturating_sub(self.at)
    }
}

impl<'a> Claim<'a> {
    /// Of `command key group consumer min-idle-time`.
    fn new(workspace: &Workspace<'_>, arguments: &'a [Bytes], bad_idle_time: &'static str) -> Result<Self> {
        let now = workspace.now().0;
        Ok(Self {
            group: &arguments[2],
            consumer: &arguments[3],
            now,
            min_idle: named_integer(&arguments[4], bad_idle_time)?.try_into().unwrap_or(0),
            delivered_at: now,
            count: None,
            is_forced: false,
            just_ids: false,
            page: Page::new(workspace, 0),
        })
    }

    fn take(&mut self, workspace: &mut Workspace<'_>, stream: &mut Stream, id: Id) -> Result<Claimed> {
        let Self { group, consumer, .. } = *self;
        workspace.charge_records(1)?;
        let Some(entry) = stream.entry(id) else {
            return Ok(match self.page.add(workspace, id.into()) {
                None => Claimed::Later,
                Some(_) if stream.acknowledge(group, id) => Claimed::Deleted,
                Some(_) => Claimed::Nothing,
            });
        };
        let before = match stream.delivery(group, id) {
            Some(delivery) if delivery.idle(self.now) >= self.min_idle => delivery.count,
            None if self.is_forced => 1,
            _ => return Ok(Claimed::Nothing),
        };
        let shown = if self.just_ids {
            self.page.add(workspace, id.into())
        } else {
            self.page.show(workspace, entry)?
        };
        let Some(shown) = shown else { return Ok(Claimed::Later) };
        let count = self.count.unwrap_or(before.saturating_add((!self.just_ids).into()));
        stream.deliver(group, Delivery { id, consumer, at: self.delivered_at, count });
        Ok(Claimed::Entry(shown))
    }

    fn end(
        &self,
        workspace: &mut Workspace<'_>,
        key: &[u8],
        mut stream: Stream,
        claimed: &[Output],
    ) -> Result<()> {
        let events = stream.meet(self.group, self.consumer, self.now, !claimed.is_empty());
        workspace.keep_stream(key, stream, events)
    }

    /// A time in the future or before 1970 means now.
    fn deliver_at(&mut self, millis: i64) {
        self.delivered_at = u64::try_from(millis).map_or(self.now, |at| at.min(self.now));
    }
}

fn named_integer(text: &[u8], error: &'static str) -> Result<i64> {
    integer(text).or(Err(ProgramError::Invalid(error)))
}

/// The stream and the group of `command key group`.
fn group_of(workspace: &Workspace<'_>, arguments: &[Bytes]) -> Result<(Stream, Group)> {
    let (key, name) = (&arguments[1], &arguments[2]);
    let found = workspace.stream(key)?.and_then(|stream| stream.group(name).map(|group| (stream, group)));
    found.ok_or_else(|| no_key_or_group(key, name, ""))
}

fn acknowledge(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, group, mut count) = (&arguments[1], &arguments[2], 0);
    let Some(mut stream) = workspace.stream(key)?.filter(|stream| stream.group(group).is_some()) else {
        return Ok(number(0));
    };
    workspace.charge_records(arguments.len())?;
    for id in words(&arguments[3..]) {
        count += usize::from(stream.acknowledge(group, Id::parse(id)?));
    }
    workspace.keep_stream(key, stream, &[]).map(|()| number(count))
}

fn claim(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let ((mut stream, group), now) = (group_of(workspace, arguments)?, workspace.now().0);
    let mut claim = Claim::new(workspace, arguments, "Invalid min-idle-time argument for XCLAIM")?;
    let ids: Vec<_> = words(&arguments[5..]).map_while(|id| Id::parse(id).ok()).collect();
    let (mut options, mut last_delivered) = (words(&arguments[5 + ids.len()..]).peekable(), Id::ZERO);
    while let Some(option) = options.next() {
        let mut operand = |name| options.next_if(|_| is(option, name));
        if is(option, "FORCE") {
            claim.is_forced = true;
        } else if is(option, "JUSTID") {
            claim.just_ids = true;
        } else if let Some(text) = operand("IDLE") {
            let idle = named_integer(text, "Invalid IDLE option argument for XCLAIM")?;
            claim.deliver_at(now.cast_signed().saturating_sub(idle));
        } else if let Some(text) = operand("TIME") {
            claim.deliver_at(named_integer(text, "Invalid TIME option argument for XCLAIM")?);
        } else if let Some(text) = operand("RETRYCOUNT") {
            claim.count =
                named_integer(text, "Invalid RETRYCOUNT option argument for XCLAIM")?.try_into().ok();
        } else if let Some(text) = operand("LASTID") {
            last_delivered = Id::parse(text)?;
        } else {
            return Err(ProgramError::Described(format!("Unrecognized XCLAIM option {}", quoted(option))));
        }
    }
    stream
        .set_group(claim.group, Group { last_delivered: last_delivered.max(group.last_delivered), ..group });
    let mut claimed = Vec::new();
    for id in ids {
        match claim.take(workspace, &mut stream, id)? {
            Claimed::Entry(shown) => claimed.push(shown),
            Claimed::Deleted | Claimed::Nothing => {}
            Claimed::Later => break,
        }
    }
    claim.end(workspace, &arguments[1], stream, &claimed).map(|()| Output::Array(claimed))
}

fn claim_idle(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let mut claim = Claim::new(workspace, arguments, "Invalid min-idle-time argument for XAUTOCLAIM")?;
    let (start, mut count, mut options) = (Id::parse_start(&arguments[5])?, 100, words(&arguments[6..]));
    while let Some(option) = options.next() {
        if is(option, "JUSTID") {
            claim.just_ids = true;
            continue;
        }
        let text = options.next().filter(|_| is(option, "COUNT")).ok_or(ProgramError::Syntax)?;
        let valid = integer(text).ok().filter(|count| (1..=i64::MAX / 16).contains(count));
        count = valid.ok_or(ProgramError::Invalid("COUNT must be > 0"))? as usize;
    }
    let (before, _) = group_of(workspace, arguments)?;
    let (mut stream, mut claimed, mut deleted) = (before.clone(), Vec::new(), Vec::new());
    let mut ids = before.pending(claim.group, None, start..=Id::MAX).map(|delivery| delivery.id);
    let mut left_out = None;
    for id in ids.by_ref().take(count * LOOKS_PER_CLAIM) {
        match claim.take(workspace, &mut stream, id)? {
            Claimed::Entry(shown) => claimed.push(shown),
            Claimed::Deleted => deleted.push(id.into()),
            Claimed::Nothing => {}
            Claimed::Later => left_out = Some(id),
        }
        if claimed.len() + deleted.len() == count || left_out.is_some() {
            break;
        }
    }
    claim.end(workspace, &arguments[1], stream, &claimed)?;
    Ok(Output::Array(vec![
        left_out.or_else(|| ids.next()).unwrap_or(Id::ZERO).into(),
        Output::Array(claimed),
        Output::Array(deleted),
    ]))
}

fn pending(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (min_idle, interval) = match &arguments[3..] {
        [] => return sum_up(workspace, arguments),
        options if !(3..=6).contains(&options.len()) => return Err(ProgramError::Syntax),
        [word, millis, rest @ ..] if is(word, "IDLE") => (integer(millis)?.try_into().unwrap_or(0), rest),
        options => (0, options),
    };
    let [start, end, count, consumer @ ..] = interval else { return Err(ProgramError::Syntax) };
    let (count, ids) = (usize::try_from(integer(count)?).unwrap_or(0), Id::parse_interval(start, end)?);
    let ((stream, _), now, mut shown) = (group_of(workspace, arguments)?, workspace.now().0, Vec::new());
    for delivery in stream.pending(&arguments[2], words(consumer).next(), ids) {
        if shown.len() == count {
            break;
        }
        workspace.charge_elements(1)?;
        if delivery.idle(now) >= min_idle {
            let [idle, count] = [delivery.idle(now), delivery.count].map(integer_output);
            shown.push(Output::Array(vec![delivery.id.into(), bulk(delivery.consumer), idle, count]));
        }
    }
    Ok(Output::Array(shown))
}

/// How many entries are pending, the first and the last, and how many each consumer has.
fn sum_up(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let ((stream, _), group) = (group_of(workspace, arguments)?, &arguments[2]);
    let Some((first, last)) = stream.pending(group, None, Id::ALL).next().zip(stream.last_pending(group))
    else {
        return Ok(Output::Array(vec![number(0), Output::Nil, Output::Nil, Output::NilArray]));
    };
    let mut consumers = Vec::new();
    for (name, _) in stream.consumers(group) {
        workspace.charge_records(1)?;
        if let count @ 1.. = stream.count_pending(group, Some(name)) {
            consumers.push(Output::Array(vec![bulk(name), Output::Bulk(count.to_string().into())]));
        }
    }
    let count = number(stream.count_pending(group, None));
    Ok(Output::Array(vec![count, first.id.into(), last.into(), Output::Array(consumers)]))
}
