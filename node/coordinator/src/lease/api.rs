//! What frontends see of leases.

use crate::{Expiry, GetReply, Outcome};
use shoal_node_base::{limits, metrics::Operation};
use shoal_proto::types::{LeaseToken, Value};
use std::time::Duration;

/// A request about the lease of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaseCommand {
    /// Read the key, and ask for its lease if the value is missing or about to expire.
    Acquire(LeaseTerms),
    /// Store the loaded value, or a tombstone, unless the key has changed since the grant.
    Fill(LeaseToken, Option<Value>, Expiry),
    /// Let the lease last so many milliseconds from now.
    Extend(LeaseToken, u64),
    /// Let the next caller load.
    Release(LeaseToken),
}

impl LeaseCommand {
    /// Its name in the table of commands.
    #[doc(hidden)]
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Acquire(_) => "SHOAL.LEASE",
            Self::Fill(..) => "SHOAL.FILL",
            Self::Extend(..) => "SHOAL.EXTEND",
            Self::Release(_) => "SHOAL.RELEASE",
        }
    }

    /// What metrics count it as.
    #[doc(hidden)]
    #[must_use]
    pub fn operation(&self) -> Option<Operation> {
        match self {
            Self::Acquire(_) => Some(Operation::Get),
            Self::Fill(..) => Some(Operation::Set),
            Self::Extend(..) | Self::Release(_) => None,
        }
    }
}

/// When a reader wants a lease, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseTerms {
    /// How long the lease lasts.
    pub for_ms: u64,
    /// A value with less time to live is loaded again.
    pub early_ms: u64,
    /// How long a miss waits for the value or the lease.
    pub wait_ms: u64,
    /// A miss asks for the lease.
    pub on_miss: bool,
    /// Any change of the key ends the lease, because its holder may store without the token.
    pub ends_on_write: bool,
    /// The read gives the value this expiry.
    pub touch: Option<Expiry>,
}

impl Default for LeaseTerms {
    fn default() -> Self {
        let for_ms = limits::DEFAULT_LEASE_MS;
        Self { for_ms, early_ms: 0, wait_ms: 0, on_miss: true, ends_on_write: false, touch: None }
    }
}

impl LeaseTerms {
    /// The default terms with these times.
    #[doc(hidden)]
    #[must_use]
    pub fn new(for_ms: u64, early_ms: u64, wait_ms: u64) -> Self {
        Self { for_ms, early_ms, wait_ms, ..Self::default() }
    }

    /// Whether what a read has found needs a load. Nobody loads a collection.
    pub(super) fn is_due(&self, found: &GetReply) -> bool {
        let expires_soon = found.outcome.ttl.is_some_and(|ttl| ttl < Duration::from_millis(self.early_ms));
        found.value.as_ref().map_or(self.on_miss, |value| expires_soon && value.collection().is_none())
    }
}

/// Who loads the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseState {
    /// Nobody needs to.
    Hit,
    /// The caller.
    Granted(LeaseToken),
    /// Another caller.
    Taken,
    /// Nobody yet: the key's owner has `source_loads` leases out, or is slow.
    Busy,
}

impl LeaseState {
    /// What RESP and REST call it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Hit => "hit",
            Self::Granted(_) => "granted",
            Self::Taken => "taken",
            Self::Busy => "busy",
        }
    }

    /// The caller's token, if it has the lease.
    #[must_use]
    pub fn token(self) -> Option<u64> {
        if let Self::Granted(token) = self { Some(token.0) } else { None }
    }
}

/// The answer to a [`LeaseCommand`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaseReply {
    /// To [`LeaseCommand::Acquire`].
    Read {
        /// The present value, if there is one.
        found: GetReply,
        /// Who loads.
        state: LeaseState,
        /// How long the request has waited for other callers.
        waited: Duration,
    },
    /// To [`LeaseCommand::Fill`]. The write is superseded if the key has changed.
    Filled(Outcome),
    /// To [`LeaseCommand::Extend`] and [`LeaseCommand::Release`].
    Done,
    /// The token holds no lease of the key. Nothing has changed.
    Lost,
}

impl LeaseReply {
    /// What frontends say of [`Self::Lost`].
    #[doc(hidden)]
    pub const LOST: &str =
        "the token holds no lease of this key: it has expired, was used, or was never granted for it";

    #[doc(hidden)]
    pub fn outcome(&self) -> Option<&Outcome> {
        match self {
            Self::Read { found: GetReply { outcome, .. }, .. } | Self::Filled(outcome) => Some(outcome),
            Self::Done | Self::Lost => None,
        }
    }
}
