//! What the store needs only once memory is full. The steps that run under the lock of a shard are in `shard/eviction/`.
//!
//! - **What goes:** `policy` chooses it. `spared` keeps what may not go, `slack` bounds the work of one write, and
//!   `room_for_edits` checks for room before a round.
//! - **What clients use:** `popularity`, `recent_hits` and `bursts` count hits, and `losses` notices harmful evictions.
//!   `recency` hands that knowledge to a store that is being filled.
//! - **Other owners:** `roles`, `holders` and `read_reports` tell which copies matter, and `refetch` brings one back. `doubts` hides
//!   the values that a client may have removed elsewhere. `evicted_quorums` tells when a miss needs another owner.
//!   `absences` tells which writes another owner may have missed.

pub(crate) mod absences;
pub(crate) mod bursts;
pub(crate) mod doubts;
pub(crate) mod evicted_quorums;
pub(crate) mod holders;
pub(crate) mod losses;
pub(crate) mod policy;
mod popularity;
pub(crate) mod read_reports;
pub(crate) mod recency;
pub(crate) mod recent_hits;
pub(crate) mod refetch;
pub(crate) mod roles;
mod room_for_edits;
pub(crate) mod slack;
pub(crate) mod spared;
