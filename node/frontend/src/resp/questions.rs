//! What a node tells the others about its subscribers and scripts, so that the cluster is one server to a client.

use super::{
    RespFrontend,
    push::subscriptions::{Kind, Subscriptions},
    scripts::Scripts,
};
use bytes::Bytes;
use shoal_node_base::limits;
use shoal_node_coordinator::operations::Glob;
use shoal_peer::message::{Call, Reply, Request, Subscription};
use std::time::Duration;

/// `None` for a call about something else, or beyond the limits that its sender has to keep.
pub(super) fn answer(subscriptions: &Subscriptions, scripts: &Scripts, request: &Request) -> Option<Reply> {
    Some(match request {
        Request::CountReceivers(call) => {
            Reply::CountReceivers(subscriptions.receivers(kind(call.kind), &call.channel) as u64)
        }
        Request::CountSubscribers(call) => Reply::CountSubscribers(
            call.channels
                .iter()
                .map(|channel| subscriptions.subscribers(kind(call.kind), channel) as u64)
                .collect(),
        ),
        Request::ListTopics(call) if call.pattern.len() <= limits::SCAN_PATTERN_BYTES => {
            let (mut names, pattern) = (subscriptions.names(kind(call.kind)), Glob::new(&call.pattern));
            names.retain(|name| pattern.is_match(name));
            Reply::ListTopics(Some(names))
        }
        Request::KeepScript(call) if call.source.len() <= limits::SCRIPT_BYTES => {
            scripts.loaded.insert(&call.source);
            Reply::KeepScript(())
        }
        Request::GetScripts(call) => Reply::GetScripts(
            call.digests.iter().filter_map(|it| scripts.source(it)).take(limits::SENT_SCRIPTS).collect(),
        ),
        Request::ListScripts(call) => Reply::ListScripts(scripts.loaded.page(&call.after)),
        Request::FlushScripts(_) => {
            scripts.loaded.clear();
            scripts.evaluated.clear();
            Reply::FlushScripts(())
        }
        _ => return None,
    })
}

pub(super) fn kind(subscription: Subscription) -> Kind {
    match subscription {
        Subscription::Channel => Kind::Channel,
        Subscription::Pattern => Kind::Pattern,
        Subscription::ShardChannel => Kind::ShardChannel,
    }
}

/// Whether a message between nodes has room for these names of channels.
pub(super) fn fit_a_message(names: &[Bytes]) -> bool {
    names.iter().map(|name| name.len() + size_of::<Bytes>()).sum::<usize>() <= limits::ATOMIC_BYTES
}

impl RespFrontend {
    pub(super) fn ask_here<C: Call>(&self, call: C) -> Option<C::Reply> {
        answer(&self.subscriptions, &self.scripts, &call.into()).and_then(C::open)
    }

    /// The replies of the other nodes that come within `timeout`. The calls leave at once.
    pub(super) fn ask_others<C: Call>(
        &self,
        call: &C,
        timeout: Duration,
    ) -> impl Future<Output = Vec<C::Reply>> + Send + use<C> {
        let replies = self.bus.as_ref().map(|bus| bus.ask_all(call, timeout));
        async { if let Some(replies) = replies { replies.await } else { Vec::new() } }
    }

    /// The replies of all nodes, this one included.
    pub(super) async fn ask_all<C: Call>(&self, call: C) -> Vec<C::Reply> {
        let here = self.ask_here(call.clone());
        let mut replies = self.ask_others(&call, self.live.request_timeout()).await;
        replies.extend(here);
        replies
    }
}
