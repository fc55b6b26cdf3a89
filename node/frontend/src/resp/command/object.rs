//! The subcommands of `OBJECT` and `MEMORY` that need more than the value.

use super::{Caller, Context, error::CommandError};
use crate::{
    Command, Reply,
    resp::{
        RespFrontend,
        plan::{Plan, answer::Answer},
        wire::request::Request,
    },
};
use shoal_commands::object::check_samples;
use shoal_node_coordinator::operations::Explanation;
use shoal_proto::types::{CopyState, Key};

/// `OBJECT FREQ key`
pub(super) fn frequency(request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Explain(Key::new(request.shared(2))?), |reply, _| match reply {
        Reply::Explained(explanation) => most_uses(&explanation),
        _ => Answer::NULL,
    }))
}

/// The most that an owner with the value has counted.
fn most_uses(explanation: &Explanation) -> Answer {
    const NOT_COUNTED: &str = "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note \
                               that when switching between policies at runtime LRU and LFU data will take some time \
                               to adjust.";
    let copies = explanation.owners.iter().filter_map(|owner| owner.held.as_ref().ok());
    let holders = copies.filter(|held| held.newest && held.state() == CopyState::Value).map(|held| held.uses);
    match holders.max() {
        Some(None) => Answer::Untold(NOT_COUNTED),
        uses => Answer::number(uses.flatten().map(u64::from)),
    }
}

/// `OBJECT IDLETIME key`
pub(super) async fn idle_time(
    frontend: &RespFrontend,
    request: Request,
    caller: Caller,
) -> Result<Answer, CommandError> {
    frontend.coordination().idle_time(caller.keyspace.key(request.argument(2))?).await
}

/// `MEMORY USAGE key [SAMPLES count]`
pub(super) fn usage(request: &Request) -> Result<Plan, CommandError> {
    check_samples(&request.to_vec()[3..])?;
    Ok(Plan::one(Command::Usage(Key::new(request.shared(2))?), |reply, _| match reply {
        Reply::Usage(bytes) => Answer::number(bytes),
        _ => Answer::NULL,
    }))
}

/// `MEMORY STATS`: the fields of Redis that mean something here, in bytes but for the count of keys and the share in percent.
pub(super) fn memory_stats(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    let stats = context.frontend.info.stats();
    let clients =
        context.frontend.clients.list().iter().map(|seen| seen.holding.bytes()).sum::<usize>() as u64;
    let total = context.frontend.info.resident_bytes().unwrap_or(stats.bytes);
    let fields = [
        ("total.allocated", total),
        ("clients.normal", clients),
        ("keys.count", stats.entries),
        ("keys.bytes-per-key", stats.bytes.checked_div(stats.entries).unwrap_or(0)),
        ("dataset.bytes", stats.bytes),
        ("dataset.percentage", (100 * stats.bytes).checked_div(total).unwrap_or(0)),
        ("maxmemory", stats.max_bytes),
    ];
    context.writer.map(fields.len());
    for (name, value) in fields {
        context.writer.bulk(name.as_bytes());
        context.writer.integer(i64::try_from(value).unwrap_or(i64::MAX));
    }
    Ok(())
}
