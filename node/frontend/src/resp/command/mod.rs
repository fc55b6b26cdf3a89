//! Pure: turns a request into a plan or a reply, as its row in the table of commands says.

mod acl;
mod admission;
mod atomic;
mod blocking;
mod client;
mod cluster;
mod config;
mod connection;
mod consistency;
mod database;
mod diagnosis;
mod dump;
mod error;
mod function;
mod handlers;
mod hello;
mod introspection;
mod key;
mod keyspace;
mod lease;
mod object;
mod pubsub;
mod script;
mod server;
mod single_slot;
mod slots;
mod stream;
mod string;
mod transaction;

pub(super) use admission::charge;
pub(super) use atomic::{program_of, query};
pub(super) use client::checked as checked_name;
pub(super) use cluster::{asks_for_map, live_nodes, told_me, told_ranges};
pub(super) use error::CommandError;
pub(super) use handlers::{AsyncHandler, Caller};
pub(super) use hello::{Greeting, write_hello};
pub(super) use pubsub::{check_subscribed, is_subscription};
pub(super) use slots::{is_cluster_client, is_strict};
pub(super) use transaction::{prepare_asking, prepare_within, read_at_quorum, tell_output};

use super::{
    RespFrontend,
    blocking::Blocking,
    plan::Plan,
    session::Session,
    transaction::Transaction,
    wire::{request::Request, writer::Writer},
};
use handlers::{Handled, LocalHandler};
use shoal_commands::{
    is, number, program,
    table::{
        self, Handler, Route,
        flags::{BATCHABLE, CROSSES_SLOTS, NO_AUTH, SECRET, STREAM},
    },
};
use shoal_node_base::{auth::Scope, metrics::Refused};
use shoal_node_coordinator::operations::ConfigChange;
use shoal_proto::types::{Keyspace, UnixMillis};

/// A row of the table of commands.
pub(super) type Row = &'static table::Command;

/// The next step for a request.
#[derive(Debug)]
pub(super) enum Prepared {
    /// Run this.
    Plan(Plan),
    /// Run this until it finds an element, once everything before it has been answered.
    Blocking(Box<Blocking>),
    /// Have the cluster agree on this, once everything before it has been answered.
    ChangeUsers(Box<ConfigChange>),
    /// Let the connection answer, once everything before it has been.
    Local(LocalHandler, Request),
    /// The same, with the help of other nodes.
    Async(AsyncHandler, Request),
    /// Ask the other nodes for the script of this request, once everything before it has been answered.
    Lacking(Request),
    /// Prepare this request, for whose script they have been asked.
    Fetched(Request),
    /// Answer this error, once everything before it has been.
    Refused(CommandError),
}

/// The state that a command sees if the connection itself replies to it.
pub(super) struct Context<'a> {
    pub(super) frontend: &'a RespFrontend,
    pub(super) session: &'a mut Session,
    pub(super) transaction: &'a mut Transaction,
    pub(super) writer: Writer<'a>,
}

/// Finds the command of `request` and checks its arguments.
pub(super) fn prepare(
    frontend: &RespFrontend,
    session: &mut Session,
    request: Request,
    now: UnixMillis,
) -> Prepared {
    try_prepare(frontend, session, request, now).unwrap_or_else(Prepared::Refused)
}

fn try_prepare(
    frontend: &RespFrontend,
    session: &mut Session,
    mut request: Request,
    now: UnixMillis,
) -> Result<Prepared, CommandError> {
    let mut options = session.options();
    let mut row = permitted(frontend, session, &request)?;
    session.command = row.head;
    if has_level(&request) {
        options.consistency = consistency::level(&request)?;
        request.skip(2);
        row = permitted(frontend, session, &request)?;
        let is_script = matches!(row.route, Route::Node(Handler::Eval | Handler::EvalSha | Handler::FCall));
        if !row.route.takes_level() && !is_script {
            return Err(CommandError::NoLevel(row.head));
        }
    }
    let mut is_placed = false;
    let mut plan = match row.route.takes_level() {
        true => handlers::plan(frontend, row, &request, now)?,
        false => match handlers::handle(frontend, session, row, &request)? {
            Handled::Plan(plan) => plan,
            Handled::Placed(plan) => {
                is_placed = true;
                plan
            }
            Handled::Local(reply) => return Ok(Prepared::Local(reply, request)),
            Handled::Async(reply) => return Ok(Prepared::Async(reply, request)),
            Handled::ChangeUsers(change) => return Ok(Prepared::ChangeUsers(Box::new(change))),
        },
    };
    if session.is_single_slot
        && single_slot::lead(frontend, session, (row, &request), &mut options, &mut plan)?
    {
        is_placed = false;
    }
    if let Some(identity) = session.identity.as_ref().filter(|it| !it.is_unchecked()) {
        admission::confine(identity, row, &mut plan)
            .map_err(|it| admission::deny(frontend, session, identity, it))?;
    }
    if session.keyspace != Keyspace::FIRST && !is_placed {
        plan.relocate(session.keyspace)?;
    }
    options = frontend.coordination().options_of(session.identity.as_ref(), plan.commands(), options);
    let is_at_one = plan.commands().iter().all(|it| frontend.coordination().needs_only_leader(it, &options));
    // A blocking command has no other level than that of its edit.
    plan.terms.options = plan.terms.options.editing_at_one(is_at_one);
    plan.terms.may_overtake = is_at_one && !announces(row) && !session.is_single_slot;
    if row.has(STREAM)
        && let Some(blocking) = stream::prepare(frontend, session, row, &mut plan)?
    {
        return Ok(blocking);
    }
    if let Some(program) = plan.program() {
        let shares_slot = atomic::share_slot(frontend, &program.keys);
        // A wrong count of keys takes options for keys, which then seem to span slots.
        if row.keys.movable.is_some()
            && !shares_slot
            && let Some(error) = program::argument_error(row, &program.arguments, now)
        {
            return Err(error.into());
        }
        if let Some(blocking) = blocking::prepare(frontend, session, row, &plan, program)? {
            return Ok(blocking);
        }
        if !shares_slot && !row.has(CROSSES_SLOTS) {
            return Err(CommandError::CrossSlot);
        }
    }
    if row.name == dump::NAME {
        plan.terms.translate = dump::answer_in(frontend.live.dump_format());
    }
    plan.terms.with_outcome = session.with_outcome && row.route.takes_level();
    // Joined operations tell no outcome.
    plan.terms.is_batchable = row.has(BATCHABLE) && !session.with_outcome;
    plan.terms.is_ordered = session.is_single_slot && plan.program().is_some();
    plan.terms.is_slow = plan.any_program().is_some_and(|program| program::is_slow_as(Some(row), program));
    Ok(Prepared::Plan(plan.named(row.head, options)))
}

/// Whether clients use such a command to tell others of their earlier writes, as when they store a job and then enqueue it.
pub(super) fn announces(row: Row) -> bool {
    use table::flags::{LIST, SCRIPTING, SORTED_SET};
    row.has(LIST | SORTED_SET | STREAM | SCRIPTING)
}

/// Whether `MONITOR` may show a request, unless it is refused.
pub(super) fn may_be_shown(request: &Request) -> bool {
    request.command().is_some_and(|row| !table::row(row.head).has(SECRET))
}

/// Whether the request is `CL level command...`.
pub(super) fn has_level(request: &Request) -> bool {
    request.len() > 2 && request.command().is_some_and(|row| matches!(row.route, Route::Node(Handler::Level)))
}

/// The digest of the script that `request` calls, behind a level too.
#[inline]
pub(super) fn script_digest(request: &Request) -> Option<&[u8]> {
    let (row, at) = behind_level(request);
    (row?.route == Route::Node(Handler::EvalSha) && request.len() > at + 2).then(|| request.argument(at + 1))
}

/// The row of the command that `request` runs, and the place of its name.
fn behind_level(request: &Request) -> (Option<Row>, usize) {
    if has_level(request) { (table::get(request.argument(2)), 2) } else { (request.command(), 0) }
}

/// The command that `request` runs, behind a level too, and the key that follows its name. Each is empty if there is none.
pub(super) fn name_and_key(request: &Request) -> (&'static str, &[u8]) {
    let (row, at) = behind_level(request);
    match row.filter(|row| row.is_offered()) {
        Some(row) if row.keys.first == 1 => (row.head, request.argument(at + 1)),
        row => (row.map_or("", |row| row.head), &[]),
    }
}

/// The row of a request that clients can send, and that has the right number of arguments.
fn find(request: &Request) -> Result<Row, CommandError> {
    let row = request.command().ok_or_else(|| CommandError::unknown(request))?;
    match row.route {
        Route::Unknown => Err(CommandError::unknown(request)),
        Route::Refused(reason) if row.subcommand.is_empty() => {
            Err(CommandError::Refused { name: row.name, reason })
        }
        Route::Refused(reason) => Err(CommandError::NotOffered(reason)),
        _ if !row.takes(request.len()) => Err(CommandError::Arity(row.name)),
        _ if !row.subcommands.is_empty() && request.len() > 1 => {
            Err(CommandError::subcommand(row.name, request))
        }
        _ => Ok(row),
    }
}

/// The same, if the client may send it. Every request passes here, the one after `CL` as well.
fn permitted(frontend: &RespFrontend, session: &Session, request: &Request) -> Result<Row, CommandError> {
    let Some(identity) = &session.identity else {
        let is_refused = request.command().is_some_and(|row| matches!(row.route, Route::Refused(_)));
        if !is_refused && let Some(row) = Some(find(request)?).filter(|row| row.has(NO_AUTH)) {
            return Ok(row);
        }
        frontend.gate.count(Refused::Missing);
        return Err(CommandError::Unproven);
    };
    let row = find(request)?;
    if let Some(permissions) = identity.restrictions() {
        admission::check(permissions, row, request)
            .map_err(|it| admission::deny(frontend, session, identity, it))?;
    }
    if identity.scope() < Scope::Write && row.needs_write_scope() {
        frontend.gate.count(Refused::Forbidden);
        return Err(CommandError::Forbidden { user: identity.name().to_owned(), command: row.name });
    }
    Ok(row)
}

#[cfg(test)]
mod tests;
