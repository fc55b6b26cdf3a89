//! Connections that have yet to say something. Where room is short, the one that has waited longest goes: an honest client
//! speaks at once.

use std::{collections::VecDeque, convert::Infallible};
use tokio::sync::oneshot;

/// Completes when its connection is dismissed. To drop it is to leave the lobby.
pub type Ticket = oneshot::Receiver<Infallible>;

/// When dropped, it dismisses all.
pub struct Lobby {
    /// The oldest comes first. Some may have left.
    waiting: VecDeque<oneshot::Sender<Infallible>>,
    size: usize,
}

impl Lobby {
    pub fn new(size: usize) -> Self {
        Self { waiting: VecDeque::new(), size }
    }

    /// Takes one more connection, if need be in the place of the oldest.
    pub fn enter(&mut self) -> Ticket {
        if self.waiting.len() >= self.size {
            self.waiting.retain(|it| !it.is_closed());
        }
        if self.waiting.len() >= self.size {
            self.dismiss_oldest();
        }
        let (sender, ticket) = oneshot::channel();
        self.waiting.push_back(sender);
        ticket
    }

    /// Returns whether there was one.
    pub fn dismiss_oldest(&mut self) -> bool {
        std::iter::from_fn(|| self.waiting.pop_front()).any(|it| !it.is_closed())
    }
}
