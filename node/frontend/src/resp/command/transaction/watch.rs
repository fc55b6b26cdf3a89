//! `WATCH` and `UNWATCH`.

use super::ask;
use crate::{
    Command,
    resp::{
        RespFrontend,
        command::{CommandError, Context, atomic::share_slot},
        plan::{Plan, answer::Answer},
        transaction::Phase,
        wire::request::Request,
    },
};
use bytes::Bytes;
use shoal_commands::transaction;
use shoal_node_base::limits;
use shoal_proto::types::{Consistency, NamedKey, Output};

/// `WATCH key...`. If it fails, so does the next `EXEC`: some libraries ignore the error.
pub(in crate::resp::command) fn watch(
    context: &mut Context<'_>,
    request: &Request,
) -> Result<(), CommandError> {
    if context.session.transaction != Phase::None {
        return Err(CommandError::NotOffered("WATCH inside MULTI is not allowed"));
    }
    let keys = new_keys(context, request).inspect_err(|_| context.transaction.guard.has_failed = true)?;
    context.transaction.guard.watch_in(context.session.database, context.session.keyspace);
    if keys.is_empty() {
        context.writer.ok();
        return Ok(());
    }
    ask(context, ("WATCH", Default::default()), transaction::watch(keys.clone()), |context, answer| {
        let Context { transaction, writer, .. } = context;
        if let Answer::Output(Output::Array(outputs)) = &answer
            && let Some(watched) = transaction::watched(keys, outputs)
        {
            transaction.guard.bytes += watched.iter().map(|it| 2 * it.named.name.len()).sum::<usize>();
            transaction.guard.watched.extend(watched);
            return writer.ok();
        }
        transaction.guard.has_failed = true;
        answer.write(writer);
    });
    Ok(())
}

/// The keys of the request that are not watched yet. They share no buffer with it, since they stay.
fn new_keys(context: &Context<'_>, request: &Request) -> Result<Vec<NamedKey>, CommandError> {
    context.frontend.gate.charge_keys(request.arguments().skip(1))?;
    let watched = &context.transaction.guard.watched;
    let mut keys: Vec<_> = watched.iter().map(|watched| watched.named.clone()).collect();
    for name in request.arguments().skip(1) {
        let key = context.session.keyspace.key(name)?;
        if keys.iter().all(|named| named.key != key) {
            keys.push(NamedKey { name: Bytes::copy_from_slice(name), key });
        }
        if keys.len().max(request.len() - 1) > limits::ATOMIC_KEYS {
            return Err(CommandError::NotOffered("a connection watches at most 256 keys"));
        }
    }
    if share_slot(context.frontend, &keys) {
        Ok(keys.split_off(watched.len()))
    } else {
        Err(CommandError::CrossSlot)
    }
}

/// `UNWATCH`
pub(in crate::resp::command) fn unwatch(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    context.transaction.guard = Default::default();
    context.writer.ok();
    Ok(())
}

/// Raises a read after `WATCH` to QUORUM. An older value than the watched one would let `EXEC` undo an update.
pub(in crate::resp) fn read_at_quorum(frontend: &RespFrontend, plan: &mut Plan) {
    let is_weak = |command: &Command| {
        let level = frontend.backend.level(command, &plan.terms.options);
        matches!(command, Command::Get(_) | Command::Query(_) | Command::GetAndExpire(..))
            && !matches!(level, Some(Consistency::All | Consistency::Linearizable))
    };
    if plan.commands().iter().any(is_weak) {
        plan.terms.options.consistency = Some(Consistency::Quorum);
    }
}
