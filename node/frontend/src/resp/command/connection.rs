//! Commands about the connection itself.

use super::{Context, atomic, error::CommandError};
use crate::resp::wire::request::Request;
use shoal_proto::types::Database;

/// `PING [message]`
pub(super) fn ping(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    context.session.has_pinged = true;
    if request.len() > 2 || !context.session.only_listens() {
        return atomic::keyless(context, request);
    }
    // A subscriber in RESP2 takes every reply for a message.
    context.writer.array(2);
    context.writer.bulk(b"pong");
    context.writer.bulk(request.argument(1));
    Ok(())
}

/// `QUIT`
pub(super) fn quit(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    context.session.closing = true;
    context.writer.ok();
    Ok(())
}

/// `RESET`: the connection is as it began.
pub(super) fn reset(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    context.frontend.subscriptions.remove_all(context.session.id);
    context.session.reset();
    let backend = &*context.frontend.backend;
    context.session.select(Database::default(), backend.databases(), backend);
    context.transaction.clear();
    context.session.identity = context.frontend.gate.anonymous();
    context.writer.set_protocol(context.session.protocol);
    context.writer.simple("RESET");
    Ok(())
}
