//! Holds the first replies to a pipeline until the owners have answered the rest.
//!
//! A write to a socket costs as much as ten reads of the store. Without the hold, one miss in a pipeline would cost a second write.

use std::time::Duration;
use tokio::time::Instant;

/// The longest that a slow owner delays the replies ahead of its own. A busy node hears from its peers within that time.
pub(in crate::resp) const LONGEST: Duration = Duration::from_millis(5);

/// Whether the replies of a connection wait for those behind them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::resp) enum Hold {
    Off,
    /// They may. The clock is read only if they do.
    Allowed,
    Until(Instant),
    /// Those that have waited leave now.
    Over,
}

impl Hold {
    /// The hold after a read. A client that sends while it still waits for replies may never pause, so it gets each when it is known.
    pub(in crate::resp) fn after_read(was_answered: bool) -> Self {
        if was_answered { Self::Allowed } else { Self::Off }
    }

    /// Lets the next replies wait in their turn. A pipeline of many round trips would otherwise cost a write for each.
    pub(in crate::resp) fn after_write(&mut self) {
        if *self == Self::Over {
            *self = Self::Allowed;
        }
    }

    /// Until when replies wait, if they do.
    pub(in crate::resp) fn deadline(&mut self) -> Option<Instant> {
        if *self == Self::Allowed {
            *self = Self::Until(Instant::now() + LONGEST);
        }
        if let Self::Until(deadline) = *self { Some(deadline) } else { None }
    }
}
