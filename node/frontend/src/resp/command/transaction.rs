//! `MULTI`, `EXEC` and `DISCARD`.
//!
//! `EXEC` runs the commands as one atomic operation if [`step`] finds that it can, and else one after another.

mod preview;
mod step;
mod watch;

pub(in crate::resp) use watch::read_at_quorum;
pub(super) use watch::{unwatch, watch};

use super::{Context, Prepared, charge, dump, error::CommandError, find, name_and_key, prepare};
use crate::{
    Command,
    resp::{
        RespFrontend,
        plan::{Plan, answer::Answer},
        session::Session,
        stats::refusals::Reason,
        transaction::{Phase, Question, Transaction},
        wire::{request::Request, writer::Protocol},
    },
};
use shoal_commands::{
    stream::read,
    table::flags::{NOT_IN_MULTI, UNQUEUED},
};
use shoal_node_base::auth::Identity;
use shoal_node_coordinator::RequestOptions;
use shoal_proto::types::{Consistency, Output, Program, UnixMillis};
use std::sync::Arc;
use step::Step;

/// What becomes of a request that comes after `MULTI`. If it is refused now, nothing of the transaction takes effect.
pub(in crate::resp) fn prepare_within(
    frontend: &RespFrontend,
    session: &mut Session,
    request: Request,
    now: UnixMillis,
) -> Prepared {
    if request.has(UNQUEUED) {
        return prepare(frontend, session, request, now);
    }
    // `DEBUG` would begin before its turn, and `CLIENT REPLY` would leave out answers that the array is to have.
    if request.has(NOT_IN_MULTI) {
        return Prepared::Refused(CommandError::NotOffered("Command not allowed inside a transaction"));
    }
    let mut prepared = prepare(frontend, session, request.clone(), now);
    charge(frontend, session, &mut prepared);
    match prepared {
        Prepared::Refused(error) if !fails_alone(&error, session, &request) => Prepared::Refused(error),
        _ => Prepared::Local(queue, request),
    }
}

/// Whether Redis finds the error only when it runs the command, so that the rest of the transaction runs.
fn fails_alone(error: &CommandError, session: &Session, request: &Request) -> bool {
    use CommandError::{
        Acl, Arity, Database, NoScript, NotAnInteger, NotOffered, Program, Syntax, Unrecognized,
    };
    match error {
        Arity(name) => find(request).is_ok_and(|row| row.name == *name),
        // The script may be loaded by its turn, and would run without having paid its quotas.
        NoScript | NotOffered(_) => session.identity.as_ref().is_some_and(Identity::is_unchecked),
        Acl(_) | Database | NotAnInteger | Program(_) | Syntax | Unrecognized(_) => true,
        _ => false,
    }
}

fn queue(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    context.transaction.push(request.clone())?;
    context.session.transaction = Phase::Queueing(context.transaction.len());
    context.writer.simple("QUEUED");
    Ok(())
}

/// `MULTI`
pub(super) fn multi(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    if context.session.transaction != Phase::None {
        return Err(CommandError::NotOffered("MULTI calls can not be nested"));
    }
    context.session.transaction = Phase::Queueing(0);
    context.writer.ok();
    Ok(())
}

/// `EXEC`
pub(super) fn exec(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    let Context { frontend, session, transaction, .. } = context;
    if session.transaction == Phase::None {
        return Err(CommandError::NotOffered("EXEC without MULTI"));
    }
    let guard = std::mem::take(&mut transaction.guard);
    let chosen = match () {
        () if transaction.is_refused() => Err(CommandError::Aborted),
        () if guard.has_failed => Err(CommandError::Discarded("WATCH has failed")),
        () if guard.is_swapped(frontend.backend.databases()) => {
            transaction.clear();
            session.transaction = Phase::None;
            context.writer.null_array();
            return Ok(());
        }
        () => step::choose(frontend, session, transaction, &guard.watched),
    };
    (session.command, session.transaction) = ("EXEC", Phase::None);
    match chosen.inspect_err(|_| transaction.clear())? {
        Some((program, step)) => {
            let consistency = step.needs_all_owners.then_some(Consistency::All);
            let options = RequestOptions { consistency, ..RequestOptions::default() }
                .editing_at_one(step.is_at_one == Some(true));
            ask(context, ("EXEC", options), program, move |context, answer| conclude(context, &step, answer))
        }
        None => begin_array(context),
    }
    Ok(())
}

/// Goes on with `EXEC` after its atomic operation.
fn conclude(context: &mut Context<'_>, step: &Step, answer: Answer) {
    match answer {
        Answer::Output(Output::Array(outputs)) => {
            let mut outputs = outputs.into_iter();
            let own = |is_covered: &bool| is_covered.then(|| outputs.next().unwrap_or(Output::Nil));
            context.transaction.outputs = step.covers.iter().map(own).collect();
            return begin_array(context);
        }
        Answer::Error(error) if step.may_split(&error) => return begin_array(context),
        Answer::Output(Output::Nil) => context.writer.null_array(),
        failure => failure.write(&mut context.writer),
    }
    context.transaction.clear();
}

/// The answers to the commands fill it.
fn begin_array(context: &mut Context<'_>) {
    context.writer.array(context.transaction.len());
    context.session.transaction = Phase::Running;
}

/// Answers a command that the atomic operation has run.
pub(in crate::resp) fn tell_output(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let mut output = context.transaction.outputs.pop_front().flatten();
    let (name, _) = name_and_key(request);
    if let Some(reason) = output.as_ref().and_then(Reason::of_output) {
        context.frontend.counters.refusals.note(reason, name, context.session);
    }
    if name == dump::NAME {
        output = output.map(|it| dump::in_format(it, context.frontend.live.dump_format()));
    }
    if context.writer.protocol() == Protocol::Resp3
        && shoal_commands::table::get(name.as_bytes()).is_some_and(read::is_read)
    {
        output = output.map(read::in_resp3);
    }
    output.map_or(Answer::NULL, Answer::Output).write(&mut context.writer);
    Ok(())
}

/// Has `program` run before anything else of the connection, and lets `then` answer the client.
pub(super) fn ask(
    context: &mut Context<'_>,
    (name, options): (&'static str, RequestOptions),
    program: Program,
    then: impl FnOnce(&mut Context<'_>, Answer) + Send + Sync + 'static,
) {
    let plan = Plan::one(Command::Perform(Arc::new(program), None), Answer::performed);
    let plan = Plan { tracked: context.session.keeps_copies(), ..plan.named(name, options) };
    // A command of a running transaction may ask, too.
    let phase = std::mem::replace(&mut context.session.transaction, Phase::Asking);
    context.transaction.question =
        Some(Box::new(Question { plan: Some(plan), answer: None, phase, then: Box::new(then) }));
}

/// What is to be done about the question: its plan, then nothing until there is an answer, then its conclusion.
pub(in crate::resp) fn prepare_asking(transaction: &mut Transaction) -> Option<Prepared> {
    let question = transaction.question.as_mut()?;
    match question.answer {
        None => question.plan.take().map(Prepared::Plan),
        Some(_) => Some(Prepared::Local(resume, Request::default())),
    }
}

fn resume(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    if let Some(Question { answer: Some(answer), phase, then, .. }) =
        context.transaction.question.take().map(|it| *it)
    {
        context.session.transaction = phase;
        then(context, answer);
    }
    Ok(())
}

/// `DISCARD`
pub(super) fn discard(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    if context.session.transaction == Phase::None {
        return Err(CommandError::NotOffered("DISCARD without MULTI"));
    }
    context.transaction.clear();
    context.session.transaction = Phase::None;
    context.writer.ok();
    Ok(())
}
