//! Commands that tell what the node has to do, and what took long.

use super::{Context, error::CommandError, is, number::integer};
use crate::frontend::resp::{
    RespFrontend,
    pause::PauseScope,
    stats::{command_log::CommandLog, slow_log::SlowSecond},
    wire::{request::Request, writer::Writer},
};
use std::time::Duration;

/// The only kind of event there is.
const EVENT: &str = "command";
/// How many slow commands are told unless a client says.
const SLOW_TOLD: usize = 10;

/// `MONITOR`
pub(super) fn monitor(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    let session = &mut context.session;
    if let Some(user) = session.identity.clone()
        && !std::mem::replace(&mut session.monitors, true)
    {
        let news = session.news.get_or_insert_default();
        context.frontend.monitors.begin(news, user);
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

/// `SLOWLOG GET [count] | LEN | RESET`
pub(super) fn slow_log(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, writer, .. } = context;
    match (request.subcommand(), request.len()) {
        ("GET", 2 | 3) => {
            let count = if request.len() == 2 { SLOW_TOLD as i64 } else { integer(request.argument(2))? };
            write_log(&frontend.slow.commands, count, writer)?;
        }
        ("LEN", 2) => writer.integer(frontend.slow.commands.len() as i64),
        ("RESET", 2) => {
            frontend.slow.commands.reset();
            writer.ok();
        }
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

/// `COMMANDLOG GET count type | LEN type | RESET type`
pub(super) fn command_log(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, writer, .. } = context;
    frontend.stats.turn_on();
    let log = match request.argument(request.len() - 1) {
        name if is(name, "SLOW") => Ok(&frontend.slow.commands),
        name if is(name, "LARGE-REQUEST") => Ok(&frontend.large_requests),
        name if is(name, "LARGE-REPLY") => Ok(&frontend.large_replies),
        _ => Err(CommandError::NotOffered("the type must be slow, large-request or large-reply")),
    };
    match (request.subcommand(), request.len()) {
        ("GET", 4) => write_log(log?, integer(request.argument(2))?, writer)?,
        ("LEN", 3) => writer.integer(log?.len() as i64),
        ("RESET", 3) => {
            log?.reset();
            writer.ok();
        }
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

fn write_log(log: &CommandLog, count: i64, writer: &mut Writer<'_>) -> Result<(), CommandError> {
    // -1 means all.
    let count = if count == -1 { Ok(usize::MAX) } else { usize::try_from(count) };
    let commands =
        log.last(count.map_err(|_| CommandError::NotOffered("count should be greater than or equal to -1"))?);
    writer.array(commands.len());
    for command in commands {
        writer.array(6);
        writer.integer(command.number as i64);
        writer.integer((command.at.0 / 1_000) as i64);
        writer.integer(command.amount as i64);
        writer.array(2);
        writer.bulk(command.name.as_bytes());
        writer.bulk(&command.key);
        writer.bulk(command.peer.as_bytes());
        writer.bulk(&command.client);
    }
    Ok(())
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
    let millis = |time: Duration| time.as_millis() as i64;
    match (request.subcommand(), request.len()) {
        ("LATEST", 2) => match frontend.slow.slowness() {
            Some(slowness) => {
                writer.array(1);
                writer.array(4);
                writer.bulk(EVENT.as_bytes());
                writer.integer(slowness.last.second as i64);
                writer.integer(millis(slowness.last.longest));
                writer.integer(millis(slowness.worst));
            }
            None => writer.array(0),
        },
        ("HISTORY", 3) => {
            let seconds = if is(request.argument(2), EVENT) { frontend.slow.seconds() } else { Vec::new() };
            writer.array(seconds.len());
            for SlowSecond { second, longest } in seconds {
                writer.array(2);
                writer.integer(second as i64);
                writer.integer(millis(longest));
            }
        }
        ("RESET", _) => {
            let asked = request.len() == 2 || request.arguments().skip(2).any(|event| is(event, EVENT));
            writer.integer(i64::from(asked && frontend.slow.reset_seconds()));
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
    keys.truncate(count);
    writer.array(keys.len());
    for hot in keys {
        writer.array(2);
        writer.bulk(hot.key.as_bytes());
        writer.bulk(format!("{:.1}", hot.per_second).as_bytes());
    }
    Ok(())
}
