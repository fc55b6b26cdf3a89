//! Commands that tell what the node has to do, and what took long.

use super::{Context, error::CommandError, is, number::integer};
use crate::resp::{
    RespFrontend,
    pause::PauseScope,
    push,
    session::Session,
    wire::{request::Request, writer::Writer},
};
use shoal_node_base::{
    limits,
    request_log::{Entry, Ring, SlowSecond},
};
use shoal_proto::types::Keyspace;
use std::time::Duration;

/// The only kind of event there is.
const EVENT: &str = "command";
/// How many slow commands are told unless a client says.
const SLOW_TOLD: usize = 10;
/// As Redis says it.
const REDACTED: &str = "(redacted)";

/// `MONITOR`
pub(super) fn monitor(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    let session = &mut context.session;
    if let Some(user) = session.identity.clone()
        && !std::mem::replace(&mut session.monitors, true)
    {
        let news = session.news.get_or_insert_default();
        push::monitor::begin(&context.frontend.log.monitors, news, &context.frontend.gate.auth, user);
    }
    context.writer.ok();
    Ok(())
}

/// `DEBUG SLEEP seconds`: a pause for all, and this command waits for its end like any other.
pub(super) fn debug(frontend: &RespFrontend, request: &Request) -> Result<(), CommandError> {
    if !is(request.argument(1), "SLEEP") {
        let reason = "has SLEEP alone: all else of it reaches into what is Redis's own";
        return Err(CommandError::Refused { name: "DEBUG", reason });
    }
    if request.len() != 3 {
        return Err(CommandError::Arity("DEBUG|SLEEP"));
    }
    if !frontend.live.debug_sleep() {
        return Err(CommandError::NotOffered("DEBUG SLEEP is not allowed: the setting debug_sleep is false"));
    }
    let seconds = std::str::from_utf8(request.argument(2)).ok().and_then(|text| text.parse().ok());
    let lasts = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let lasts = lasts.ok_or(CommandError::NotOffered("value is not a valid float"))?;
    frontend.pause.begin(PauseScope::All, lasts);
    Ok(())
}

/// `SLOWLOG GET [count [DETAILS]] | LEN | RESET`
pub(super) fn slow_log(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, session, writer, .. } = context;
    match (request.subcommand(), request.len()) {
        ("GET", 2 | 3) => {
            let count = if request.len() == 2 { SLOW_TOLD as i64 } else { integer(request.argument(2))? };
            write_log(&frontend.log.slow, count, session, writer)?;
        }
        ("GET", 4) if is(request.argument(3), "DETAILS") => {
            let entries = frontend.log.latest(how_many(integer(request.argument(2))?)?);
            writer.array(entries.len());
            entries.into_iter().for_each(|entry| write_details(&visible(entry, session), writer));
        }
        ("LEN", 2) => writer.integer(frontend.log.slow.len() as i64),
        ("RESET", 2) => {
            frontend.log.slow.reset();
            frontend.log.failed.reset();
            writer.ok();
        }
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

/// `COMMANDLOG GET count type | LEN type | RESET type`
pub(super) fn command_log(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, session, writer, .. } = context;
    frontend.stats.turn_on();
    let log = match request.argument(request.len() - 1) {
        name if is(name, "SLOW") => Ok(&frontend.log.slow),
        name if is(name, "LARGE-REQUEST") => Ok(&frontend.log.large_requests),
        name if is(name, "LARGE-REPLY") => Ok(&frontend.log.large_replies),
        _ => Err(CommandError::NotOffered("the type must be slow, large-request or large-reply")),
    };
    match (request.subcommand(), request.len()) {
        ("GET", 4) => write_log(log?, integer(request.argument(2))?, session, writer)?,
        ("LEN", 3) => writer.integer(log?.len() as i64),
        ("RESET", 3) => {
            log?.reset();
            writer.ok();
        }
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

/// -1 means all.
fn how_many(count: i64) -> Result<usize, CommandError> {
    let count = if count == -1 { Ok(usize::MAX) } else { usize::try_from(count) };
    count.map_err(|_| CommandError::NotOffered("count should be greater than or equal to -1"))
}

/// Removes a key that the user may not read, and the error, which may name it. No pattern can judge a key that was cut.
fn visible(mut entry: Entry, session: &Session) -> Entry {
    if let Some(permissions) = session.identity.as_ref().and_then(|user| user.restrictions())
        && !permissions.may_read_all()
        && (entry.key.len() == limits::SHOWN_BYTES || !permissions.may_read(&entry.key))
    {
        (entry.key, entry.error) = (REDACTED.into(), entry.error.map(|_| REDACTED.into()));
    }
    entry
}

fn write_log(log: &Ring, count: i64, session: &Session, writer: &mut Writer<'_>) -> Result<(), CommandError> {
    let entries = log.last(how_many(count)?);
    writer.array(entries.len());
    for entry in entries.into_iter().map(|entry| visible(entry, session)) {
        writer.array(6);
        writer.integer(entry.number as i64);
        writer.integer((entry.at.0 / 1_000) as i64);
        writer.integer(entry.amount as i64);
        writer.array(2);
        writer.bulk(entry.command.as_bytes());
        writer.bulk(&entry.key);
        writer.bulk(entry.caller.address.as_bytes());
        writer.bulk(&entry.caller.name);
    }
    Ok(())
}

/// A form of its own, because libraries count the fields of Redis's entries.
fn write_details(entry: &Entry, writer: &mut Writer<'_>) {
    let (caller, waited_for) = (&entry.caller, entry.waited_for.join(","));
    let numbers = [("at_unix_ms", entry.at.0), ("duration_us", entry.amount)];
    let texts = [
        ("command", entry.command.as_bytes()),
        ("key", &entry.key),
        ("level", entry.level.map_or("", |level| level.name()).as_bytes()),
        ("protocol", caller.protocol.as_bytes()),
        ("address", caller.address.as_bytes()),
        ("user", caller.user.as_bytes()),
        ("name", &caller.name),
        ("waited_for", waited_for.as_bytes()),
        ("error", entry.error.as_deref().unwrap_or_default().as_bytes()),
    ];
    writer.map(numbers.len() + texts.len());
    for (name, number) in numbers {
        writer.bulk(name.as_bytes());
        writer.integer(number as i64);
    }
    for (name, text) in texts {
        writer.bulk(name.as_bytes());
        writer.bulk(text);
    }
}

/// `LATENCY HISTOGRAM [command...]`
fn histograms(frontend: &RespFrontend, request: &Request, writer: &mut Writer<'_>) {
    let is_asked = |name| request.len() == 2 || request.arguments().skip(2).any(|asked| is(asked, name));
    let commands: Vec<_> = frontend.stats.used().filter(|(name, _)| is_asked(*name)).collect();
    writer.map(commands.len());
    for (name, durations) in commands {
        let buckets: Vec<_> = durations.buckets().filter(|(_, count)| *count > 0).collect();
        writer.bulk(name.to_ascii_lowercase().as_bytes());
        writer.map(2);
        writer.bulk(b"calls");
        writer.integer(durations.count() as i64);
        writer.bulk(b"histogram_usec");
        writer.map(buckets.len());
        let mut calls = 0;
        for (bound, count) in buckets {
            calls += count;
            writer.integer(bound as i64);
            writer.integer(calls as i64);
        }
    }
}

/// `LATENCY LATEST | HISTORY event | HISTOGRAM [command...] | RESET [event...]`
pub(super) fn latency(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, writer, .. } = context;
    let slow = frontend.log.slow_seconds.lock().clone();
    let millis = |time: Duration| time.as_millis() as i64;
    match (request.subcommand(), request.len()) {
        ("LATEST", 2) => match slow.seconds.back() {
            Some(last) => {
                writer.array(1);
                writer.array(4);
                writer.bulk(EVENT.as_bytes());
                writer.integer(last.second as i64);
                writer.integer(millis(last.longest));
                writer.integer(millis(slow.worst));
            }
            None => writer.array(0),
        },
        ("HISTORY", 3) => {
            let seconds = if is(request.argument(2), EVENT) { slow.seconds.into() } else { Vec::new() };
            writer.array(seconds.len());
            for SlowSecond { second, longest } in seconds {
                writer.array(2);
                writer.integer(second as i64);
                writer.integer(millis(longest));
            }
        }
        ("RESET", _) => {
            let asked = request.len() == 2 || request.arguments().skip(2).any(|event| is(event, EVENT));
            writer.integer(i64::from(
                asked && !std::mem::take(&mut *frontend.log.slow_seconds.lock()).seconds.is_empty(),
            ));
        }
        ("HISTOGRAM", _) => histograms(frontend, request, writer),
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

/// `HOTKEYS GET [COUNT count]`
pub(super) fn hot_keys(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let writer = &mut context.writer;
    let count = match (request.subcommand(), request.len()) {
        ("GET", 2) => usize::MAX,
        ("GET", 4) if is(request.argument(2), "COUNT") => {
            usize::try_from(integer(request.argument(3))?).map_err(|_| CommandError::Syntax)?
        }
        _ => return Err(CommandError::arity(request)),
    };
    let mut keys = context.frontend.info.hot_keys();
    let user = context.session.identity.as_ref();
    keys.retain(|hot| user.is_some_and(|user| user.may_read(Keyspace::name_of(hot.key.as_bytes()))));
    keys.truncate(count);
    writer.array(keys.len());
    for hot in keys {
        writer.array(2);
        writer.bulk(hot.key.as_bytes());
        writer.bulk(format!("{:.1}", hot.per_second).as_bytes());
    }
    Ok(())
}
