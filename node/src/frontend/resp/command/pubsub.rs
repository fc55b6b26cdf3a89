//! Publish and subscribe. As in Redis Cluster, messages reach every node, and counts cover this node only.

use super::{ALL, Context, FIRST, Keys, LocalHandler, NONE, Spec, error::CommandError, find, is, local};
use crate::{
    frontend::resp::{
        request::Request,
        subscriptions::Kind::{self, Channel, Pattern, ShardChannel},
        transaction::Phase,
    },
    limits,
    operations::Glob,
    program,
};
use shoal_proto::types::MessageKind;

pub(super) const SPECS: &[Spec] = &[
    row("PSUBSCRIBE", "pattern [pattern ...]", "Subscribes to channels that match", -2, NONE, |c, r| {
        subscribe(c, r, Pattern)
    }),
    Spec {
        flags: PUBLISHING,
        ..row("PUBLISH", "channel message", "Sends a message to subscribers on all nodes", 3, NONE, |c, r| {
            publish(c, r, MessageKind::Plain)
        })
    },
    row("PUBSUB", "subcommand [argument ...]", "Tells the subscriptions on this node", -2, NONE, pubsub),
    row("PUNSUBSCRIBE", "[pattern ...]", "Ends subscriptions to patterns", -1, NONE, |c, r| {
        unsubscribe(c, r, Pattern)
    }),
    Spec {
        flags: PUBLISHING,
        ..row("SPUBLISH", "shardchannel message", "Sends a message on a shard channel", 3, FIRST, |c, r| {
            publish(c, r, MessageKind::Sharded)
        })
    },
    row("SSUBSCRIBE", "shardchannel [shardchannel ...]", "Subscribes to shard channels", -2, ALL, |c, r| {
        subscribe(c, r, ShardChannel)
    }),
    row("SUBSCRIBE", "channel [channel ...]", "Subscribes to channels", -2, NONE, |c, r| {
        subscribe(c, r, Channel)
    }),
    row("SUNSUBSCRIBE", "[shardchannel ...]", "Ends subscriptions to shard channels", -1, ALL, |c, r| {
        unsubscribe(c, r, ShardChannel)
    }),
    row("UNSUBSCRIBE", "[channel ...]", "Ends subscriptions to channels", -1, NONE, |c, r| {
        unsubscribe(c, r, Channel)
    }),
];

/// A client that may only read must not make others act.
const PUBLISHING: &[&str] = &["write", "pubsub", "loading", "stale", "fast"];

const HELP: &[&str] = &[
    "PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CHANNELS [<pattern>] | SHARDCHANNELS [<pattern>]",
    "    Return the channels that have subscribers on this node.",
    "NUMSUB [<channel> ...] | SHARDNUMSUB [<shardchannel> ...]",
    "    Return how many subscribers each channel has on this node.",
    "NUMPAT",
    "    Return how many patterns have subscribers on this node.",
    "HELP",
    "    Print this help.",
];

const fn row(
    name: &'static str,
    arguments: &'static str,
    summary: &'static str,
    arity: i64,
    keys: Keys,
    answer: LocalHandler,
) -> Spec {
    Spec { flags: &["pubsub", "loading", "stale"], keys, ..local(name, arguments, summary, arity, answer) }
}

/// Refuses a request whose answer a subscriber in RESP2 could not tell from a message.
#[cold]
pub(in crate::frontend::resp) fn check_subscribed(request: &Request) -> Result<(), CommandError> {
    match find(request)?.name {
        "PING" | "QUIT" | "RESET" => Ok(()),
        _ if is_subscription(request) => Ok(()),
        name => Err(CommandError::Subscribed(name)),
    }
}

/// Whether a request begins or ends subscriptions.
pub(in crate::frontend::resp) fn is_subscription(request: &Request) -> bool {
    find(request).is_ok_and(|spec| spec.name.ends_with("SUBSCRIBE"))
}

fn publish(context: &mut Context<'_>, request: &Request, kind: MessageKind) -> Result<(), CommandError> {
    let message = program::publish::message(kind, request.argument(1), request.argument(2))?;
    context.writer.integer(context.frontend.publish(&message) as i64);
    Ok(())
}

fn subscribe(context: &mut Context<'_>, request: &Request, kind: Kind) -> Result<(), CommandError> {
    for name in request.arguments().skip(1) {
        let session = &mut *context.session;
        let added =
            context.frontend.subscriptions.add(session.id, kind, name, session.news.get_or_insert_default());
        session.count_subscriptions(kind, added.map_err(CommandError::NotOffered)?.into());
        confirm(context, request, kind, Some(name));
    }
    Ok(())
}

fn unsubscribe(context: &mut Context<'_>, request: &Request, kind: Kind) -> Result<(), CommandError> {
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

fn pubsub(Context { frontend, writer, .. }: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let known = ["CHANNELS", "HELP", "NUMPAT", "NUMSUB", "SHARDCHANNELS", "SHARDNUMSUB"];
    let sub = known.into_iter().find(|known| is(request.argument(1), known));
    let sub = sub.ok_or_else(|| CommandError::subcommand("PUBSUB", request))?;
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
        ("HELP", 2) => writer.lines(HELP),
        _ => return Err(CommandError::SubcommandArity("PUBSUB", sub)),
    }
    Ok(())
}
