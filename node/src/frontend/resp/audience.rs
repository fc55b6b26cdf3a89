//! Joins the frontend to the message bus.

use super::{RespFrontend, questions, scripts::Scripts, subscriptions::Subscriptions, waiters::Waiters};
use crate::{
    limits,
    pubsub::{Audience, Bus},
};
use bytes::Bytes;
use shoal_proto::types::{Message, MessageKind, Output};
use std::sync::Arc;

/// The clients that wait for messages.
struct Listeners(Arc<Subscriptions>, Arc<Waiters>, Arc<Scripts>);

impl Audience for Listeners {
    fn deliver(&self, message: &Message) -> usize {
        let Self(subscriptions, waiters, _) = self;
        if message.kind != MessageKind::WakeUp {
            return subscriptions.deliver(message);
        }
        waiters.wake(&message.channel);
        0
    }

    fn answer(&self, question: &[Bytes]) -> Output {
        match questions::answer(&self.0, &self.2, question) {
            answer if answer.bytes() <= limits::ATOMIC_BYTES => answer,
            _ => Output::Error("ERR the answer of another node exceeds 9 MiB: ask for less".into()),
        }
    }
}

impl RespFrontend {
    /// The same frontend, whose clients exchange messages with those of other nodes.
    pub(crate) fn with_bus(self, bus: Arc<Bus>) -> Self {
        bus.serve(Arc::new(Listeners(
            self.subscriptions.clone(),
            self.waiters.clone(),
            self.scripts.clone(),
        )));
        Self { bus: Some(bus), ..self }
    }

    /// Returns how many subscriptions on this node have received `message`.
    pub(super) fn publish(&self, message: &Message) -> usize {
        self.bus.as_ref().map_or_else(|| self.subscriptions.deliver(message), |bus| bus.publish(message))
    }
}
