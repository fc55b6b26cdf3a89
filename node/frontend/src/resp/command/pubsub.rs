//! Publish and subscribe. Messages reach the subscribers on every node. Counts cover this node as in Redis Cluster, or the whole cluster.

use super::{Context, error::CommandError, find, slots::is_cluster_client};
use crate::resp::{
    RespFrontend,
    plan::answer::Answer,
    push::subscriptions::Kind,
    questions,
    session::{Mode, Session},
    transaction::Phase,
    wire::request::Request,
};
use bytes::Bytes;
use shoal_commands::{
    acl::key_of_channel,
    table::flags::{FOR_SUBSCRIBERS, PUBSUB},
};
use shoal_node_base::{auth::Identity, limits};
use shoal_peer::message::{
    CountReceivers, CountSubscribers, ListTopics,
    Subscription::{Channel, Pattern, ShardChannel},
};
use shoal_proto::types::{MessageKind, Output};
use std::collections::BTreeSet;

/// A publisher reckons with a silent node for one part in so many of the request timeout.
const PATIENCE: u32 = 4;

/// Refuses a request whose answer a subscriber in RESP2 could not tell from a message.
#[cold]
pub(in crate::resp) fn check_subscribed(request: &Request) -> Result<(), CommandError> {
    let row = find(request)?;
    if row.has(FOR_SUBSCRIBERS) { Ok(()) } else { Err(CommandError::Subscribed(row.name)) }
}

/// Whether a request begins or ends subscriptions.
pub(in crate::resp) fn is_subscription(request: &Request) -> bool {
    request.has(PUBSUB) && request.has(FOR_SUBSCRIBERS)
}

pub(super) fn publish(
    context: &mut Context<'_>,
    request: &Request,
    kind: MessageKind,
) -> Result<(), CommandError> {
    let message = shoal_commands::pubsub::message(kind, request.argument(1), request.argument(2))?;
    let (frontend, counts_all) = (context.frontend, context.session.mode == Mode::Standalone);
    let bus = frontend.bus.as_ref().filter(|_| counts_all);
    let reported = bus.map(|bus| bus.prompt_receivers(&message, frontend.live.request_timeout() / PATIENCE));
    let here = frontend.publish(&message) as u64;
    context.writer.integer(reported.unwrap_or(here) as i64);
    Ok(())
}

/// Whether counts cover the whole cluster. A client of the standalone port knows of no other node.
pub(super) fn counts_cluster(frontend: &RespFrontend, session: &Session) -> bool {
    session.mode == Mode::Standalone || wants_exact_counts(frontend, session)
}

/// Whether `PUBLISH` asks the other nodes for their subscribers. A cluster client adds up the counts of all nodes itself.
pub(super) fn wants_exact_counts(frontend: &RespFrontend, session: &Session) -> bool {
    (session.is_single_slot || frontend.live.cluster_pubsub())
        && !is_cluster_client(frontend, session)
        && !session.reads_replicas
}

/// Each node counts before it gets the message, upon which a subscriber may leave.
pub(super) async fn publish_counted(
    frontend: &RespFrontend,
    request: Request,
    kind: MessageKind,
) -> Result<Answer, CommandError> {
    let message = shoal_commands::pubsub::message(kind, request.argument(1), request.argument(2))?;
    let kind = if kind == MessageKind::Sharded { ShardChannel } else { Channel };
    let call = CountReceivers { kind, channel: message.channel.clone() };
    let patience = frontend.live.request_timeout() / PATIENCE;
    let others = frontend.bus.as_ref().map(|bus| bus.ask_audience(&message, &call, patience));
    let here = frontend.publish(&message) as u64;
    let others = if let Some(others) = others { others.await } else { Vec::new() };
    Ok(Answer::Integer((here + others.iter().sum::<u64>()) as i64))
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
    writer.integer(if kind == Kind::ShardChannel { shard_channels } else { channels + patterns } as i64);
}

/// What a subcommand of `PUBSUB` asks each node.
enum Inquiry {
    Subscribers(CountSubscribers),
    Topics(ListTopics),
}

/// `PUBSUB` about this node
pub(super) fn describe_node(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let output = match inquiry(request)? {
        Inquiry::Subscribers(call) => subscribers(request, context.frontend.ask_here(call).as_slice()),
        Inquiry::Topics(call) => {
            topics(request, context.session.identity.as_ref(), context.frontend.ask_here(call))?
        }
    };
    Answer::Output(output).write(&mut context.writer);
    Ok(())
}

/// `PUBSUB` about all nodes that answer
pub(super) async fn describe_cluster(
    frontend: &RespFrontend,
    request: Request,
    user: Option<Identity>,
) -> Result<Answer, CommandError> {
    Ok(Answer::Output(match inquiry(&request)? {
        Inquiry::Subscribers(call) if !questions::fit_a_message(&call.channels) => {
            return Err(CommandError::NotOffered("the channels exceed 9 MiB: ask for fewer"));
        }
        Inquiry::Subscribers(call) => subscribers(&request, &frontend.ask_all(call).await),
        Inquiry::Topics(call) => topics(&request, user.as_ref(), frontend.ask_all(call).await)?,
    }))
}

fn inquiry(request: &Request) -> Result<Inquiry, CommandError> {
    let sub = request.subcommand();
    let kind = if sub.starts_with("SHARD") { ShardChannel } else { Channel };
    Ok(match (sub.trim_start_matches("SHARD"), request.len()) {
        ("CHANNELS", 3) if request.argument(2).len() > limits::SCAN_PATTERN_BYTES => {
            return Err(CommandError::NotOffered("the pattern exceeds 1024 bytes"));
        }
        ("CHANNELS", 3) => Inquiry::Topics(ListTopics { kind, pattern: request.shared(2) }),
        ("CHANNELS", 2) => Inquiry::Topics(ListTopics { kind, pattern: "*".into() }),
        ("NUMPAT", 2) => Inquiry::Topics(ListTopics { kind: Pattern, pattern: "*".into() }),
        ("NUMSUB", len) => Inquiry::Subscribers(CountSubscribers {
            kind,
            channels: (2..len).map(|at| request.shared(at)).collect(),
        }),
        _ => return Err(CommandError::arity(request)),
    })
}

/// The reply to `NUMSUB` that the counts of some nodes make.
fn subscribers(request: &Request, nodes: &[Vec<u64>]) -> Output {
    let sum = |at: usize| nodes.iter().filter_map(|counts| counts.get(at - 2)).sum::<u64>() as i64;
    let pairs =
        (2..request.len()).flat_map(|at| [Output::Bulk(request.shared(at)), Output::Integer(sum(at))]);
    Output::Array(pairs.collect())
}

/// The reply to `CHANNELS` or `NUMPAT` that the names of some nodes make.
fn topics(
    request: &Request,
    user: Option<&Identity>,
    nodes: impl IntoIterator<Item = Option<Vec<Bytes>>>,
) -> Result<Output, CommandError> {
    let mut names = BTreeSet::new();
    for node in nodes {
        names.extend(
            node.ok_or(CommandError::NotOffered("the answer of another node exceeds 9 MiB: ask for less"))?,
        );
    }
    Ok(match request.subcommand() {
        "NUMPAT" => Output::Integer(names.len() as i64),
        _ => {
            names.retain(|name| {
                key_of_channel(name).is_none_or(|key| user.is_some_and(|it| it.may_read(key)))
            });
            Output::Array(names.into_iter().map(Output::Bulk).collect())
        }
    })
}
