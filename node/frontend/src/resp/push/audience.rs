//! Joins the frontend to the message bus.

use super::{counts::PeerCounts, subscriptions::Subscriptions};
use crate::{
    resp::{RespFrontend, blocking::waiters::Waiters, questions, scripts::Scripts},
    tracking::RemoteTracker,
};
use shoal_node_coordinator::{
    failover::Failover,
    pubsub::{Audience, Bus, Interest},
};
use shoal_peer::message::{Reply, Request, Subscription};
use shoal_proto::types::{Message, MessageKind, NodeId};
use std::sync::{Arc, Weak};
use tokio::time::Instant;

/// The clients that wait for messages.
struct Listeners {
    subscriptions: Arc<Subscriptions>,
    waiters: Arc<Waiters>,
    scripts: Arc<Scripts>,
    failover: Option<Arc<Failover>>,
    /// It holds the bus.
    remote: Weak<RemoteTracker>,
    elsewhere: PeerCounts,
}

impl Audience for Listeners {
    fn deliver(&self, message: &Message) -> usize {
        if message.kind != MessageKind::WakeUp {
            return self.subscriptions.deliver(message);
        }
        self.waiters.wake(&message.channel);
        0
    }

    fn receivers(&self, Message { kind, channel, .. }: &Message, is_gone: &dyn Fn(&NodeId) -> bool) -> u64 {
        let kind =
            if *kind == MessageKind::Sharded { Subscription::ShardChannel } else { Subscription::Channel };
        let here = self.subscriptions.receivers(questions::kind(kind), channel) as u64;
        here + self.elsewhere.receivers(kind, channel, is_gone, Instant::now())
    }

    fn interest(&self) -> Interest {
        self.subscriptions.interest()
    }

    fn answer(&self, peer: &NodeId, request: &Request) -> Option<Reply> {
        Some(match request {
            Request::GetStanding(_) => Reply::GetStanding(self.failover.as_ref()?.standing()),
            Request::IsAboutToStop(_) => Reply::IsAboutToStop(self.failover.as_ref()?.is_about_to_stop()),
            Request::SetSubscribers(call) => {
                Reply::SetSubscribers(self.elsewhere.hear(peer, call, Instant::now()))
            }
            Request::Track(call) => Reply::Track(self.remote.upgrade()?.track_for(peer, &call.keys)),
            Request::Invalidate(call) => {
                self.remote.upgrade()?.invalidate(call.keys.as_deref());
                Reply::Invalidate(())
            }
            _ => match questions::answer(&self.subscriptions, &self.scripts, request)? {
                Reply::ListTopics(names) => {
                    Reply::ListTopics(names.filter(|names| questions::fit_a_message(names)))
                }
                reply => reply,
            },
        })
    }
}

impl RespFrontend {
    /// The same frontend, whose clients exchange messages with those of other nodes.
    #[doc(hidden)]
    pub fn with_bus(self, bus: Arc<Bus>) -> Self {
        bus.serve(Arc::new(Listeners {
            subscriptions: self.subscriptions.clone(),
            waiters: self.waiters.clone(),
            scripts: self.scripts.clone(),
            failover: self.failover.clone(),
            remote: self.remote.as_ref().map(Arc::downgrade).unwrap_or_default(),
            elsewhere: PeerCounts::default(),
        }));
        Self { bus: Some(bus), ..self }
    }

    /// Returns how many subscriptions on this node have received `message`.
    pub(in crate::resp) fn publish(&self, message: &Message) -> usize {
        self.bus.as_ref().map_or_else(|| self.subscriptions.deliver(message), |bus| bus.publish(message))
    }
}
