//! Publish and subscribe. In a script, the leader publishes a message once the round is decided.

use crate::{
    ProgramError, Workspace,
    effect::Effect,
    table::{
        keys::{ALL, FIRST},
        prelude::*,
    },
};
use bytes::Bytes;
use shoal_proto::types::{MAX_KEY_BYTES, MAX_VALUE_BYTES, Message, MessageKind, Output};

pub(crate) const COMMANDS: &[Command] = &[
    Command::node("PSUBSCRIBE", -2, Handler::Subscribe(Subscription::Pattern))
        .doc("pattern [pattern ...]", "Subscribes to channels that match")
        .channels(Channels::Patterns)
        .flags(DENY_OOM | PUBSUB | NO_SCRIPT | ANY_TIME | FOR_SUBSCRIBERS),
    Command::node("PUBLISH", 3, Handler::Publish)
        .doc("channel message", "Sends a message to subscribers on all nodes")
        .code(|w, a| publish(w, a, MessageKind::Plain))
        .channels(Channels::First)
        .flags(PUBSUB | ANY_TIME | FAST | MAY_WRITE),
    Command::container("PUBSUB", "Describes the subscriptions", SUBCOMMANDS).group("pubsub"),
    Command::node("PUNSUBSCRIBE", -1, Handler::Unsubscribe(Subscription::Pattern))
        .doc("[pattern ...]", "Ends subscriptions to patterns")
        .flags(PUBSUB | NO_SCRIPT | ANY_TIME | FOR_SUBSCRIBERS),
    Command::node("SPUBLISH", 3, Handler::SPublish)
        .doc("shardchannel message", "Sends a message on a shard channel")
        .code(|w, a| publish(w, a, MessageKind::Sharded))
        .channels(Channels::First)
        .on(FIRST)
        .uses(KeyUse::Channel)
        .flags(PUBSUB | ANY_TIME | FAST | MAY_WRITE),
    Command::node("SSUBSCRIBE", -2, Handler::Subscribe(Subscription::ShardChannel))
        .doc("shardchannel [shardchannel ...]", "Subscribes to shard channels")
        .channels(Channels::All)
        .on(ALL)
        .uses(KeyUse::Channel)
        .flags(DENY_OOM | PUBSUB | NO_SCRIPT | ANY_TIME | FOR_SUBSCRIBERS),
    Command::node("SUBSCRIBE", -2, Handler::Subscribe(Subscription::Channel))
        .doc("channel [channel ...]", "Subscribes to channels")
        .channels(Channels::All)
        .flags(DENY_OOM | PUBSUB | NO_SCRIPT | ANY_TIME | FOR_SUBSCRIBERS),
    Command::node("SUNSUBSCRIBE", -1, Handler::Unsubscribe(Subscription::ShardChannel))
        .doc("[shardchannel ...]", "Ends subscriptions to shard channels")
        .on(ALL)
        .uses(KeyUse::Channel)
        .flags(PUBSUB | NO_SCRIPT | ANY_TIME | FOR_SUBSCRIBERS),
    Command::node("UNSUBSCRIBE", -1, Handler::Unsubscribe(Subscription::Channel))
        .doc("[channel ...]", "Ends subscriptions to channels")
        .flags(PUBSUB | NO_SCRIPT | ANY_TIME | FOR_SUBSCRIBERS),
];

const SUBCOMMANDS: &[Command] = &[
    Command::node("PUBSUB|CHANNELS", -2, Handler::PubSub)
        .doc("[pattern]", "Lists the channels that have subscribers")
        .flags(PUBSUB | ANY_TIME),
    Command::node("PUBSUB|NUMPAT", 2, Handler::PubSub)
        .doc("", "Counts the patterns that have subscribers")
        .flags(PUBSUB | ANY_TIME),
    Command::node("PUBSUB|NUMSUB", -2, Handler::PubSub)
        .doc("[channel [channel ...]]", "Counts the subscribers of each channel")
        .flags(PUBSUB | ANY_TIME),
    Command::node("PUBSUB|SHARDCHANNELS", -2, Handler::PubSub)
        .doc("[pattern]", "Lists the shard channels that have subscribers")
        .flags(PUBSUB | ANY_TIME),
    Command::node("PUBSUB|SHARDNUMSUB", -2, Handler::PubSub)
        .doc("[shardchannel [shardchannel ...]]", "Counts the subscribers of each shard channel")
        .flags(PUBSUB | ANY_TIME),
    Command::help("PUBSUB|HELP"),
];

/// A client's message, if it fits a request to a peer.
pub fn message(kind: MessageKind, channel: &[u8], payload: &[u8]) -> Result<Message, ProgramError> {
    if channel.len() > MAX_KEY_BYTES || payload.len() > MAX_VALUE_BYTES {
        return Err(ProgramError::Invalid(
            "a channel may be as long as a key, and a message as long as a value",
        ));
    }
    Ok(Message::new(kind, channel, payload))
}

/// Counts those who subscribe now, although they get the message only after the round.
fn publish(
    workspace: &mut Workspace<'_>,
    arguments: &[Bytes],
    kind: MessageKind,
) -> Result<Output, ProgramError> {
    let message = message(kind, &arguments[1], &arguments[2])?;
    let receivers = workspace.receivers(&message);
    workspace.effects.push(Effect::Message(message))?;
    Ok(Output::Integer(receivers.cast_signed()))
}
