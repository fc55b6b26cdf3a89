//! This node as an acceptor in rounds of Paxos, which decide atomic operations. Their leader is in `node/coordinator/src/atomic/`.
//!
//! [`Acceptor`] answers, and nothing outside this folder reads or changes a promise.
//!
//! - `acceptor`: the two phases, prepare and accept
//! - `witness`: both phases in one message
//! - `staging`: edits of several keys
//! - `in_place`: edits that wait for no other owner
//! - `lease_claims`: the leases that allow them
//! - `unconfirmed`: those of them that no other owner has stored yet
//! - `missed_expiry`: changes of expiry that a round has not seen
//! - `batch`: unpacks the messages of rounds from a batch
//!
//! It remembers in `promises`, `first_edits`, `transactions`, `tails`, `receipt_log` and `outputs`, which `lanes` divides among the cores.

mod acceptor;
mod batch;
mod first_edits;
mod in_place;
mod lanes;
mod leader_lease;
mod lease_claims;
mod missed_expiry;
mod outputs;
mod promises;
mod receipt_log;
mod staging;
mod tails;
#[cfg(test)]
mod tests;
mod transactions;
mod unconfirmed;
mod witness;

pub use acceptor::{FenceCheck, keys as edited_keys};
pub use in_place::{Authority, Base};
pub(super) use lanes::{Lanes, lane_of};
pub use leader_lease::LeaderLease;
pub use missed_expiry::MissedExpiry;
pub use outputs::{ReceiptRoom, is_large_output};
pub(crate) use promises::Term;
pub use promises::{Promises, precedes};
pub use tails::Sent;
pub(crate) use tails::Unconfirmed;
pub use transactions::COMMITTED_KEY;
pub use witness::{OwnPromise, is_calm};

use crate::LocalReplica;
use shoal_store::Store;

/// Promises ballots and accepts edits. It only borrows, so callers make one where they need it: [`LocalReplica::acceptor`].
pub struct Acceptor<'a> {
    /// The promises, and the locks that order rounds.
    lanes: &'a Lanes,
    store: &'a Store,
    /// Checks fences, hides what is flushed, and stores an accepted edit like a plain write.
    local: &'a LocalReplica,
}

impl<'a> Acceptor<'a> {
    #[inline]
    pub(crate) fn new(local: &'a LocalReplica) -> Self {
        Self { lanes: local.lanes(), store: &local.store, local }
    }
}
