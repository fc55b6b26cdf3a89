//! Commands that tell what the node has to do, and what took long.

use super::{Context, error::CommandError, is, number::integer};
use crate::frontend::resp::{
    RespFrontend, command_log::CommandLog, pause::PauseScope, request::Request, slow_log::SlowSecond,
    writer::Writer,
};
use std::time::Duration;

const SLOWLOG_HELP: [&str; 10] = [
    "SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GET [<count>]",
    "    Return the last commands that were waited for 10 ms or longer (default: 10, mostly).",
    "    Entries are made of: number, time, microseconds, command and key, client address, client name.",
    "LEN",
    "    Return how many there are.",
    "RESET",
    "    Forget them.",
    "HELP",
    "    Print this help.",
];
const COMMANDLOG_HELP: [&str; 9] = [
    "COMMANDLOG <subcommand> [<arg> [value] [opt] ...]. A type is SLOW, LARGE-REQUEST or LARGE-REPLY. Subcommands are:",
    "GET <count> <type>",
    "    Return the last commands of that type, as SLOWLOG does. Large ones have bytes instead of microseconds.",
    "LEN <type>",
    "    Return how many there are.",
    "RESET <type>",
    "    Forget them.",
    "HELP",
    "    Print this help.",
];
const LATENCY_HELP: [&str; 11] = [
    "LATENCY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "LATEST",
    "    Return the last second in which a command was waited for 10 ms or longer.",
    "HISTORY command",
    "    Return all such seconds, with the longest time of each.",
    "HISTOGRAM [<command> ...]",
    "    Return how many calls took up to each number of microseconds.",
    "RESET [command]",
    "    Forget them.",
    "HELP",
    "    Print this help.",
];
const HOTKEYS_HELP: [&str; 5] = [
    "HOTKEYS <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GET [COUNT <count>]",
    "    Return the keys that this node is asked for most, and how often in a second.",
    "HELP",
    "    Print this help.",
];
/// The only kind of event there is.
const EVENT: &str = "command";
/// How many slow commands are told unless a client says.
const SLOW_TOLD: usize = 10;

/// `MONITOR`
pub(super) fn monitor(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    let session = &mut context.session;
    if !std::mem::replace(&mut session.monitors, true) {
        let news = session.news.get_or_insert_default();
        context.frontend.monitors.begin(news);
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
        return Err(CommandError::SubcommandArity("DEBUG", "SLEEP"));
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

/// `SLOWLOG GET [count] | LEN | RESET | HELP`
pub(super) fn slow_log(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, writer, .. } = context;
    match (request.argument(1), request.len()) {
        (sub, 2 | 3) if is(sub, "GET") => {
            let count = if request.len() == 2 { SLOW_TOLD as i64 } else { integer(request.argument(2))? };
            write_log(&frontend.slow.commands, count, writer)?;
        }
        (sub, 2) if is(sub, "LEN") => writer.integer(frontend.slow.commands.len() as i64),
        (sub, 2) if is(sub, "RESET") => {
            frontend.slow.commands.reset();
            writer.ok();
        }
        (sub, 2) if is(sub, "HELP") => writer.lines(&SLOWLOG_HELP),
        _ => return Err(misled("SLOWLOG", &["GET", "LEN", "RESET", "HELP"], request)),
    }
    Ok(())
}

/// `COMMANDLOG GET count type | LEN type | RESET type | HELP`
pub(super) fn command_log(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, writer, .. } = context;
    frontend.stats.turn_on();
    let log = match request.argument(request.len() - 1) {
        name if is(name, "SLOW") => Ok(&frontend.slow.commands),
        name if is(name, "LARGE-REQUEST") => Ok(&frontend.large_requests),
        name if is(name, "LARGE-REPLY") => Ok(&frontend.large_replies),
        _ => Err(CommandError::NotOffered("the type must be slow, large-request or large-reply")),
    };
    match (request.argument(1), request.len()) {
        (sub, 4) if is(sub, "GET") => write_log(log?, integer(request.argument(2))?, writer)?,
        (sub, 3) if is(sub, "LEN") => writer.integer(log?.len() as i64),
        (sub, 3) if is(sub, "RESET") => {
            log?.reset();
            writer.ok();
        }
        (sub, 2) if is(sub, "HELP") => writer.lines(&COMMANDLOG_HELP),
        _ => return Err(misled("COMMANDLOG", &["GET", "LEN", "RESET", "HELP"], request)),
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

/// `LATENCY LATEST | HISTORY event | HISTOGRAM [command...] | RESET [event...] | HELP`
pub(super) fn latency(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let Context { frontend, writer, .. } = context;
    let millis = |time: Duration| time.as_millis() as i64;
    match (request.argument(1), request.len()) {
        (sub, 2) if is(sub, "LATEST") => match frontend.slow.slowness() {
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
        (sub, 3) if is(sub, "HISTORY") => {
            let seconds = if is(request.argument(2), EVENT) { frontend.slow.seconds() } else { Vec::new() };
            writer.array(seconds.len());
            for SlowSecond { second, longest } in seconds {
                writer.array(2);
                writer.integer(second as i64);
                writer.integer(millis(longest));
            }
        }
        (sub, _) if is(sub, "RESET") => {
            let asked = request.len() == 2 || request.arguments().skip(2).any(|event| is(event, EVENT));
            writer.integer(i64::from(asked && frontend.slow.reset_seconds()));
        }
        (sub, 2) if is(sub, "HELP") => writer.lines(&LATENCY_HELP),
        (sub, _) if is(sub, "HISTOGRAM") => histograms(frontend, request, writer),
        (sub, _) if ["DOCTOR", "GRAPH"].iter().any(|known| is(sub, known)) => {
            return Err(CommandError::NotOffered(
                "the metrics of the HTTP door have histograms of all requests",
            ));
        }
        _ => return Err(misled("LATENCY", &["LATEST", "HISTORY", "RESET", "HELP"], request)),
    }
    Ok(())
}

/// `HOTKEYS GET [COUNT count] | HELP`
pub(super) fn hot_keys(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let writer = &mut context.writer;
    let count = match (request.argument(1), request.len()) {
        (sub, 2) if is(sub, "GET") => usize::MAX,
        (sub, 4) if is(sub, "GET") && is(request.argument(2), "COUNT") => {
            usize::try_from(integer(request.argument(3))?).map_err(|_| CommandError::Syntax)?
        }
        (sub, 2) if is(sub, "HELP") => {
            writer.lines(&HOTKEYS_HELP);
            return Ok(());
        }
        (sub, _) if ["START", "STOP", "RESET"].iter().any(|known| is(sub, known)) => {
            return Err(CommandError::NotOffered("hot keys are counted all the time, over the last second"));
        }
        _ => return Err(misled("HOTKEYS", &["GET", "HELP"], request)),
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

/// What is wrong about the subcommand of `command`, which has these.
fn misled(command: &'static str, known: &[&'static str], request: &Request) -> CommandError {
    match known.iter().find(|known| is(request.argument(1), known)) {
        Some(sub) => CommandError::SubcommandArity(command, sub),
        None => CommandError::subcommand(command, request),
    }
}
