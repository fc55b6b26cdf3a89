//! Joins the frontend to the message bus.

use super::subscriptions::Subscriptions;
use crate::{
    failover::Failover,
    frontend::resp::{RespFrontend, blocking::waiters::Waiters, questions, scripts::Scripts},
    pubsub::{Audience, Bus, Interest},
};
use shoal_peer::message::{Reply, Request};
use shoal_proto::types::{Message, MessageKind};
use std::sync::Arc;

/// The clients that wait for messages.
struct Listeners(Arc<Subscriptions>, Arc<Waiters>, Arc<Scripts>, Option<Arc<Failover>>);

impl Audience for Listeners {
    fn deliver(&self, message: &Message) -> usize {
        let Self(subscriptions, waiters, ..) = self;
        if message.kind != MessageKind::WakeUp {
            return subscriptions.deliver(message);
        }
        waiters.wake(&message.channel);
        0
    }

    fn interest(&self) -> Interest {
        self.0.interest()
    }

    fn answer(&self, request: &Request) -> Option<Reply> {
        if let Request::GetStanding(_) = request {
            return Some(Reply::GetStanding(self.3.as_ref()?.standing()));
        }
        Some(match questions::answer(&self.0, &self.2, request)? {
            Reply::ListTopics(names) => {
                Reply::ListTopics(names.filter(|names| questions::fit_a_message(names)))
            }
            reply => reply,
        })
    }
}

impl RespFrontend {
    /// The same frontend, whose clients exchange messages with those of other nodes.
    pub(crate) fn with_bus(self, bus: Arc<Bus>) -> Self {
        bus.serve(Arc::new(Listeners(
            self.subscriptions.clone(),
            self.waiters.clone(),
            self.scripts.clone(),
            self.failover.clone(),
        )));
        Self { bus: Some(bus), ..self }
    }

    /// Returns how many subscriptions on this node have received `message`.
    pub(in crate::frontend::resp) fn publish(&self, message: &Message) -> usize {
        self.bus.as_ref().map_or_else(|| self.subscriptions.deliver(message), |bus| bus.publish(message))
    }
}
