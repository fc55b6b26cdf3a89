//! What a node tells the others about its subscribers and scripts, so that the cluster is one server to a client.

use super::{
    RespFrontend,
    scripts::Scripts,
    subscriptions::{Kind, Subscriptions},
};
use crate::{limits, operations::Glob};
use bytes::Bytes;
use shoal_proto::types::Output;
use std::time::Duration;

/// A name is followed by its arguments. A `kind` is one of [`KINDS`].
pub(super) mod name {
    /// `kind channel`: how many subscriptions a message would reach.
    pub(crate) const RECEIVERS: &str = "RECEIVERS";
    /// `kind channel...`: the subscribers of each.
    pub(crate) const SUBSCRIBERS: &str = "SUBSCRIBERS";
    /// `kind pattern`: the names that match and have subscribers.
    pub(crate) const TOPICS: &str = "TOPICS";
    /// `source`: keeps a script that a client has loaded.
    pub(crate) const KEEP_SCRIPT: &str = "KEEP-SCRIPT";
    /// `digest...`: the sources of those that the node has.
    pub(crate) const SCRIPTS: &str = "SCRIPTS";
    /// `digest`: some of the loaded scripts that follow this digest, in order.
    pub(crate) const LOADED_SCRIPTS: &str = "LOADED-SCRIPTS";
    /// Drops all scripts.
    pub(crate) const FLUSH_SCRIPTS: &str = "FLUSH-SCRIPTS";
}

const KINDS: [(&str, Kind); 3] =
    [("channel", Kind::Channel), ("pattern", Kind::Pattern), ("shard", Kind::ShardChannel)];

/// A question about subscriptions of one kind.
pub(super) fn about(name: &'static str, kind: Kind, rest: impl IntoIterator<Item = Bytes>) -> Vec<Bytes> {
    let kind = KINDS.iter().find(|(_, it)| *it == kind).map_or("", |(word, _)| word);
    [name.into(), kind.into()].into_iter().chain(rest).collect()
}

/// Nil for a question that this release does not know.
pub(super) fn answer(subscriptions: &Subscriptions, scripts: &Scripts, question: &[Bytes]) -> Output {
    let Some((asked, rest)) = question.split_first() else { return Output::Nil };
    let kind = rest.first().and_then(|word| KINDS.iter().find(|(it, _)| word == it)).map(|(_, kind)| *kind);
    let number = |count: usize| Output::Integer(count as i64);
    let bulks = |all: Vec<Bytes>| Output::Array(all.into_iter().map(Output::Bulk).collect());
    match (std::str::from_utf8(asked).unwrap_or_default(), kind, rest) {
        (name::RECEIVERS, Some(kind), [_, channel]) => number(subscriptions.receivers(kind, channel)),
        (name::SUBSCRIBERS, Some(kind), [_, channels @ ..]) => Output::Array(
            channels.iter().map(|channel| number(subscriptions.subscribers(kind, channel))).collect(),
        ),
        (name::TOPICS, Some(kind), [_, pattern]) if pattern.len() <= limits::SCAN_PATTERN_BYTES => {
            let (mut names, pattern) = (subscriptions.names(kind), Glob::new(pattern));
            names.retain(|name| pattern.is_match(name));
            bulks(names)
        }
        (name::KEEP_SCRIPT, _, [source]) if source.len() <= limits::SCRIPT_BYTES => {
            scripts.loaded.insert(source);
            Output::ok()
        }
        (name::SCRIPTS, _, digests) => {
            bulks(digests.iter().filter_map(|it| scripts.source(it)).take(limits::SENT_SCRIPTS).collect())
        }
        (name::LOADED_SCRIPTS, _, [after]) => bulks(scripts.loaded.page(after)),
        (name::FLUSH_SCRIPTS, _, []) => {
            scripts.loaded.clear();
            scripts.evaluated.clear();
            Output::ok()
        }
        _ => Output::Nil,
    }
}

/// The parts of an answer.
pub(super) fn parts(answer: Output) -> Vec<Output> {
    if let Output::Array(parts) = answer { parts } else { Vec::new() }
}

/// The strings in an answer.
pub(super) fn strings(answer: Output) -> impl Iterator<Item = Bytes> {
    parts(answer)
        .into_iter()
        .filter_map(|part| if let Output::Bulk(bytes) = part { Some(bytes) } else { None })
}

impl RespFrontend {
    pub(super) fn ask_here(&self, question: &[Bytes]) -> Output {
        answer(&self.subscriptions, &self.scripts, question)
    }

    /// The answers of the other nodes that come within `patience`. The questions leave at once.
    pub(super) fn ask_others(
        &self,
        question: &[Bytes],
        patience: Duration,
    ) -> impl Future<Output = Vec<Output>> + Send + use<> {
        let answers = self.bus.as_ref().map(|bus| bus.ask_all(question, patience));
        async { if let Some(answers) = answers { answers.await } else { Vec::new() } }
    }

    /// The answers of all nodes, this one included.
    pub(super) async fn ask_all(&self, question: &[Bytes]) -> Vec<Output> {
        let here = self.ask_here(question);
        let mut answers = self.ask_others(question, self.live.request_timeout()).await;
        answers.push(here);
        answers
    }
}
