//! Admits the requests that do not come through a RESP pipeline. They cannot wait unread, so they queue for a while and are then refused.

use super::Dispatcher;
use crate::{Backend as _, Command, Reply, dispatcher::Subject};
use shoal_node_base::limits;
use shoal_node_coordinator::{Buffers, CoordinatorError, Need, Permit, RequestOptions, weight};
use shoal_proto::types::Consistency;
use std::time::Duration;
use tokio::time::{Instant, timeout};

impl Command {
    /// Its share of a window. Operators must get through an overload, and a lease may wait for another client.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Self::Perform(..) => weight(1, self.payload_bytes()) + limits::ATOMIC_WEIGHT - 1,
            _ if self.is_job() || matches!(self, Self::Query(_)) => weight(1, self.payload_bytes()),
            _ => 0,
        }
    }
}

impl Dispatcher {
    /// The weight of `command` at its level.
    pub(super) fn weight(&self, command: &Command, options: &RequestOptions) -> usize {
        if self.level(command, options) == Some(Consistency::EachQuorum) { 0 } else { command.weight() }
    }

    /// What `command` may wait for.
    pub(crate) fn need(&self, command: &Command, options: &RequestOptions) -> Need {
        let Some((key, level)) = command.key().zip(self.level(command, options)) else {
            return Need::Nothing;
        };
        match command {
            Command::Perform(program, _) => {
                let level = self.coordinator.beyond_quorum(program, options).unwrap_or(level);
                self.coordinator.need(key.as_bytes(), level, true)
            }
            _ if command.operation() == Some(shoal_node_base::metrics::Operation::Get) => {
                self.coordinator.need_of_read(key.as_bytes(), level)
            }
            _ => self.coordinator.need(key.as_bytes(), level, false),
        }
    }

    /// Waits for room for half of the caller's own `patience`, and at most for `request_timeout`. Also returns how long that took.
    pub(super) async fn admit(
        &self,
        (weight, need): (usize, impl FnOnce() -> Need),
        patience: Option<Duration>,
    ) -> Option<(Permit, Duration)> {
        let mut permit = self.coordinator.admission.permit();
        if weight > 0 {
            permit.choose(need);
        }
        if weight == 0 || !permit.is_window_full() {
            permit.hold(weight);
            return Some((permit, Duration::ZERO));
        }
        let (began, usual) = (Instant::now(), self.coordinator.timeout(&RequestOptions::default()));
        let limit = patience.map_or(usual, |it| usual.min(it / 2));
        let permit = Box::pin(timeout(limit, permit.queue(weight))).await.ok()?;
        // After a pause of the process, both the room and the limit may have come.
        Some((permit, began.elapsed())).filter(|(_, waited)| *waited <= limit)
    }

    pub(crate) fn buffers(&self) -> &Buffers {
        &self.coordinator.buffers
    }

    /// Counts and logs a command that was not admitted.
    #[cold]
    pub(super) fn refuse(
        &self,
        command: &Command,
        options: &RequestOptions,
    ) -> Result<Reply, CoordinatorError> {
        let answer = Err(CoordinatorError::Overloaded("too many requests are under way"));
        self.count_joined(command, options, &answer, Duration::ZERO);
        self.log_ended(Subject::of(command, options), Duration::ZERO, &answer);
        answer
    }
}

/// The caller's own timeout runs while its request is queued.
pub(super) fn after(waited: Duration, options: RequestOptions) -> RequestOptions {
    RequestOptions { timeout: options.timeout.map(|it| it.saturating_sub(waited)), ..options }
}
