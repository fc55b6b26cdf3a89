//! Publish and subscribe. As in Redis Cluster, messages reach every node, and counts cover this node only.

use super::{Context, error::CommandError, find};
use crate::{
    frontend::resp::{
        request::Request,
        subscriptions::Kind::{self, Channel, Pattern, ShardChannel},
        transaction::Phase,
    },
    limits,
    operations::Glob,
};
use shoal_commands::table::flags::{FOR_SUBSCRIBERS, PUBSUB};
use shoal_proto::types::MessageKind;

/// Refuses a request whose answer a subscriber in RESP2 could not tell from a message.
#[cold]
pub(in crate::frontend::resp) fn check_subscribed(request: &Request) -> Result<(), CommandError> {
    let row = find(request)?;
    if row.has(FOR_SUBSCRIBERS) { Ok(()) } else { Err(CommandError::Subscribed(row.name)) }
}

/// Whether a request begins or ends subscriptions.
pub(in crate::frontend::resp) fn is_subscription(request: &Request) -> bool {
    request.has(PUBSUB) && request.has(FOR_SUBSCRIBERS)
}

pub(super) fn publish(
    context: &mut Context<'_>,
    request: &Request,
    kind: MessageKind,
) -> Result<(), CommandError> {
    let message = shoal_commands::pubsub::message(kind, request.argument(1), request.argument(2))?;
    context.writer.integer(context.frontend.publish(&message) as i64);
    Ok(())
}

pub(super) fn subscribe(
    context: &mut Context<'_>,
    request: &Request,
    kind: Kind,
) -> Result<(), CommandError> {
    for name in request.arguments().skip(1) {
        let session = &mut *context.session;
        let added =
            context.frontend.subscriptions.add(session.id, kind, name, session.news.get_or_insert_default());
        session.count_subscriptions(kind, added.map_err(CommandError::NotOffered)?.into());
        confirm(context, request, kind, Some(name));
    }
    Ok(())
}

pub(super) fn unsubscribe(
    context: &mut Context<'_>,
    request: &Request,
    kind: Kind,
) -> Result<(), CommandError> {
    let (subscriptions, client) = (&context.frontend.subscriptions, context.session.id);
    let names =
        if request.len() > 1 { request.to_vec().split_off(1) } else { subscriptions.of_client(client, kind) };
    if names.is_empty() {
        confirm(context, request, kind, None);
    }
    for name in names {
        let is_removed = subscriptions.remove(client, kind, &name);
        // Clients expect no message behind the confirmation, and none within the answer to `EXEC`.
        if let (Some(news), Phase::None) = (&context.session.news, context.session.transaction) {
            news.take_messages(usize::MAX)
                .visible_to(context.session.identity.as_ref())
                .write(&mut context.writer);
        }
        context.session.count_subscriptions(kind, -isize::from(is_removed));
        confirm(context, request, kind, Some(&name));
    }
    Ok(())
}

fn confirm(
    Context { session, writer, .. }: &mut Context<'_>,
    request: &Request,
    kind: Kind,
    name: Option<&[u8]>,
) {
    let [channels, patterns, shard_channels] = session.subscriptions.unwrap_or_default();
    writer.message(3);
    writer.bulk(&request.argument(0).to_ascii_lowercase());
    match name {
        Some(name) => writer.bulk(name),
        None => writer.null(),
    }
    writer.integer(if kind == ShardChannel { shard_channels } else { channels + patterns } as i64);
}

pub(super) fn pubsub(
    Context { frontend, writer, .. }: &mut Context<'_>,
    request: &Request,
) -> Result<(), CommandError> {
    let sub = request.subcommand();
    let kind = if sub.starts_with("SHARD") { ShardChannel } else { Channel };
    match (sub.trim_start_matches("SHARD"), request.len()) {
        ("CHANNELS", 3) if request.argument(2).len() > limits::SCAN_PATTERN_BYTES => {
            return Err(CommandError::NotOffered("the pattern exceeds 1024 bytes"));
        }
        ("CHANNELS", 2 | 3) => {
            let (mut names, pattern) =
                (frontend.subscriptions.names(kind), request.arguments().nth(2).map(Glob::new));
            names.retain(|name| pattern.as_ref().is_none_or(|pattern| pattern.is_match(name)));
            writer.array(names.len());
            names.iter().for_each(|name| writer.bulk(name));
        }
        ("NUMSUB", len) => {
            writer.array(2 * (len - 2));
            for name in request.arguments().skip(2) {
                writer.bulk(name);
                writer.integer(frontend.subscriptions.subscribers(kind, name) as i64);
            }
        }
        ("NUMPAT", 2) => writer.integer(frontend.subscriptions.count(Pattern) as i64),
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}
