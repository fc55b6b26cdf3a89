//! Adds, lists and removes the entries of a stream.

use super::{Head, Id, Result, Stream, id::parse_part};
use crate::{
    ProgramError, Workspace, collection::number, is, limits, number::integer, table::prelude::*, words,
};
use bytes::Bytes;
use shoal_proto::types::Output;

pub(crate) const COMMANDS: &[Command] = &[
    Command::write("XADD", -5, Event::stream("xadd"), add)
        .doc(
            "key [NOMKSTREAM] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]",
            "Appends an entry to a stream",
        )
        .uses(KeyUse::Update)
        .flags(STREAM | DENY_OOM | FAST | BATCHABLE | REPLAYABLE),
    Command::write("XDEL", -3, Event::stream("xdel"), delete)
        .doc("key id [id ...]", "Removes entries from a stream")
        .uses(KeyUse::Trim)
        .flags(STREAM | FAST | BATCHABLE | REPLAYABLE),
    Command::read("XLEN", 2, |w, a| Ok(number(w.stream(&a[1])?.map_or(0, |stream| stream.len()))))
        .doc("key", "Counts the entries of a stream")
        .uses(KeyUse::Inspect)
        .flags(STREAM | FAST),
    Command::read("XRANGE", -4, |w, a| range(w, a, false))
        .doc("key start end [COUNT count]", "Reads the entries between two ids")
        .flags(STREAM),
    Command::read("XREVRANGE", -4, |w, a| range(w, a, true))
        .doc("key end start [COUNT count]", "Reads the entries between two ids, the last first")
        .flags(STREAM),
    Command::write("XSETID", -3, Event::stream("xsetid"), set_id)
        .doc("key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]", "Sets the last id of a stream")
        .uses(KeyUse::Update)
        .flags(STREAM | DENY_OOM | FAST | REPLAYABLE),
    Command::write("XTRIM", -4, Event::stream("xtrim"), trim)
        .doc("key <MAXLEN | MINID> [= | ~] threshold [LIMIT count]", "Removes the oldest entries of a stream")
        .uses(KeyUse::Trim)
        .flags(STREAM | REPLAYABLE),
];

/// Entries that `~` removes at once without `LIMIT`, as in Redis.
const USUAL_LIMIT: usize = 10_000;
const FULL: ProgramError =
    ProgramError::Invalid("a stream holds at most 448 MiB: trim it with MAXLEN or XTRIM");
const _: () = assert!(cfg!(test) || limits::STREAM_BYTES == 448 << 20, "the error names the limit");

/// The options that `XADD` and `XTRIM` share.
#[derive(Default)]
struct Trimming {
    kept: Option<Kept>,
    /// `~` allows a limit. Within it, Shoal trims exactly.
    is_approximate: bool,
    limit: Option<usize>,
}

#[derive(Clone, Copy)]
enum Kept {
    Last(usize),
    From(Id),
}

/// The id that `XADD` asks for.
#[derive(Clone, Copy)]
enum NewId {
    Any,
    Within(u64),
    Exactly(Id),
}

impl Trimming {
    /// Takes one of these options off the front of `rest`. Returns whether there was one.
    fn take(&mut self, rest: &mut &[Bytes]) -> Result<bool> {
        let [option, operand, after @ ..] = *rest else { return Ok(false) };
        if is(option, "LIMIT") {
            self.limit = Some(unsigned(operand, "The LIMIT argument must be >= 0.")?);
            *rest = after;
            return Ok(true);
        }
        if !is(option, "MAXLEN") && !is(option, "MINID") {
            return Ok(false);
        }
        if self.kept.is_some() {
            return Err(ProgramError::Invalid(
                "syntax error, MAXLEN and MINID options at the same time are not compatible",
            ));
        }
        let threshold;
        (self.is_approximate, threshold, *rest) = match (&operand[..], after) {
            (b"~" | b"=", [threshold, after @ ..]) => (operand == "~", threshold, after),
            _ => (false, operand, after),
        };
        self.kept = Some(match is(option, "MAXLEN") {
            true => Kept::Last(unsigned(threshold, "The MAXLEN argument must be >= 0.")?),
            false => Kept::From(Id::parse(threshold)?),
        });
        Ok(true)
    }

    fn check(&self, is_required: bool) -> Result<()> {
        Err(ProgramError::Invalid(match (self.kept, self.limit) {
            (None, Some(1..)) => "syntax error, LIMIT cannot be used without specifying a trimming strategy",
            (None, _) if is_required => "syntax error, XTRIM must be called with a trimming strategy",
            (_, Some(_)) if !self.is_approximate => {
                "syntax error, LIMIT cannot be used without the special ~ option"
            }
            _ => return Ok(()),
        }))
    }

    /// Returns how many entries it has removed.
    fn apply(&self, stream: &mut Stream) -> usize {
        let Some(kept) = self.kept else { return 0 };
        let all = stream.places(Id::ALL);
        let excess = match kept {
            Kept::Last(count) => all.len().saturating_sub(count),
            Kept::From(id) => stream.places(id..=Id::MAX).start - all.start,
        };
        let limit = self.limit.or(self.is_approximate.then_some(USUAL_LIMIT)).filter(|limit| *limit > 0);
        let removed = excess.min(limit.unwrap_or(usize::MAX));
        stream.remove_places(all.start..all.start + removed);
        removed
    }
}

impl NewId {
    fn parse(text: &[u8]) -> Result<Self> {
        match text.strip_suffix(b"-*") {
            _ if text == b"*" => Ok(Self::Any),
            Some(millis) => parse_part(millis).map(Self::Within),
            None => Id::parse(text).map(Self::Exactly),
        }
    }

    /// Ids grow even if a new leader's clock is behind that of the last.
    fn after(self, last: Id, now: u64) -> Result<Id> {
        const EXHAUSTED: &str = "The stream has exhausted the last possible ID, unable to add more items";
        const TOO_SMALL: &str =
            "The ID specified in XADD is equal or smaller than the target stream top item";
        let next = last.next().ok_or(ProgramError::Invalid(EXHAUSTED))?;
        match self {
            Self::Any => Some(next.max(Id::new(now, 0))),
            Self::Within(millis) => Some(next.max(Id::new(millis, 0))).filter(|id| id.millis() == millis),
            Self::Exactly(id) => Some(id).filter(|id| *id > last),
        }
        .ok_or(ProgramError::Invalid(TOO_SMALL))
    }
}

fn unsigned(text: &[u8], error: &'static str) -> Result<usize> {
    usize::try_from(integer(text)?).or(Err(ProgramError::Invalid(error)))
}

fn add(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, mut rest) = (&arguments[1], &arguments[2..]);
    let (mut trimming, mut may_create) = (Trimming::default(), true);
    let new_id = loop {
        if !trimming.take(&mut rest)? {
            match rest.split_off_first() {
                Some(word) if is(word, "NOMKSTREAM") => may_create = false,
                word => break word.map_or(Ok(NewId::Any), |id| NewId::parse(id))?,
            }
        }
    };
    trimming.check(false)?;
    if rest.is_empty() || rest.len() % 2 == 1 {
        return Err(ProgramError::Arity("XADD"));
    }
    if matches!(new_id, NewId::Exactly(Id::ZERO)) {
        return Err(ProgramError::Invalid("The ID specified in XADD must be greater than 0-0"));
    }
    let Some(mut stream) = workspace.stream(key)?.or_else(|| may_create.then(Stream::default)) else {
        return Ok(Output::Nil);
    };
    let head = stream.head();
    let id = new_id.after(head.last, workspace.now().0)?;
    stream.append([(id, rest)]);
    stream.set_head(Head { last: id, added: head.added.wrapping_add(1), ..head });
    let events: &[_] = if trimming.apply(&mut stream) > 0 { &["xadd", "xtrim"] } else { &["xadd"] };
    if stream.0.size() > limits::STREAM_BYTES {
        return Err(FULL);
    }
    workspace.keep_stream(key, stream, events).map(|()| id.into())
}

fn trim(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let (key, mut rest, mut trimming) = (&arguments[1], &arguments[2..], Trimming::default());
    while trimming.take(&mut rest)? {}
    if !rest.is_empty() {
        return Err(ProgramError::Syntax);
    }
    trimming.check(true)?;
    let Some(mut stream) = workspace.stream(key)? else { return Ok(number(0)) };
    let removed = trimming.apply(&mut stream);
    workspace.keep_stream(key, stream, if removed > 0 { &["xtrim"] } else { &[] }).map(|()| number(removed))
}

fn delete(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let Some(mut stream) = workspace.stream(&arguments[1])? else { return Ok(number(0)) };
    let (mut head, mut removed) = (stream.head(), 0);
    workspace.charge_records(arguments.len())?;
    for id in words(&arguments[2..]).map(Id::parse) {
        let id = id?;
        let places = stream.places(id..=id);
        if !places.is_empty() {
            stream.remove_places(places);
            (head.max_deleted, removed) = (head.max_deleted.max(id), removed + 1);
        }
    }
    stream.set_head(head);
    workspace.keep_stream(&arguments[1], stream, if removed > 0 { &["xdel"] } else { &[] })?;
    Ok(number(removed))
}

fn range(workspace: &mut Workspace<'_>, arguments: &[Bytes], is_reversed: bool) -> Result {
    let (start, end) = if is_reversed { (3, 2) } else { (2, 3) };
    let (ids, mut count) = (Id::parse_interval(&arguments[start], &arguments[end])?, usize::MAX);
    for option in arguments[4..].chunks(2) {
        match option {
            [word, text] if is(word, "COUNT") => count = usize::try_from(integer(text)?).unwrap_or(0),
            _ => return Err(ProgramError::Syntax),
        }
    }
    let Some(stream) = workspace.stream(&arguments[1])? else { return Ok(Output::Array(Vec::new())) };
    if count == 0 {
        return Ok(Output::NilArray);
    }
    let places = stream.places(ids);
    let first = if is_reversed { places.end - places.len().min(count) } else { places.start };
    let mut shown = workspace.show_all(stream.entries(first..places.end).take(count))?;
    if is_reversed {
        shown.reverse();
    }
    Ok(Output::Array(shown))
}

fn set_id(workspace: &mut Workspace<'_>, arguments: &[Bytes]) -> Result {
    let refuse = |why| Err(ProgramError::Invalid(why));
    let (last, mut added, mut max_deleted) = (Id::parse(&arguments[2])?, None, Id::ZERO);
    for option in arguments[3..].chunks(2) {
        match option {
            [word, text] if is(word, "ENTRIESADDED") => {
                added = Some(unsigned(text, "entries_added must be positive")?)
            }
            [word, text] if is(word, "MAXDELETEDID") => max_deleted = Id::parse(text)?,
            _ => return Err(ProgramError::Syntax),
        }
        if last < max_deleted {
            return refuse("The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
        }
    }
    let mut stream = workspace.stream(&arguments[1])?.ok_or(ProgramError::Invalid("no such key"))?;
    let head = stream.head();
    if last < head.max_deleted {
        return refuse("The ID specified in XSETID is smaller than current max_deleted_entry_id");
    }
    if stream.last_entry().is_some_and(|top| last < top.id) {
        return refuse("The ID specified in XSETID is smaller than the target stream top item");
    }
    if added.is_some_and(|added| added < stream.len()) {
        return refuse("The entries_added specified in XSETID is smaller than the target stream length");
    }
    let max_deleted = if max_deleted == Id::ZERO { head.max_deleted } else { max_deleted };
    stream.set_head(Head { last, max_deleted, added: added.map_or(head.added, |added| added as u64) });
    workspace.keep_stream(&arguments[1], stream, &["xsetid"]).map(|()| Output::ok())
}
