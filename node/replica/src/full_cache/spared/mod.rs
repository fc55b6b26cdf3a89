//! Finds room for *spared* keys, which the eviction policy may not evict.
//!
//! - `room_for_change` says whether a change of members fits, by what `room_reports` has collected.
//! - During a rebuild, `awaited` keeps room for the keys that are yet to come, and `stalled` waits for more.
//! - `declined` notes the vnodes in which anti-entropy has found no room, and `refill` fetches their keys later.

pub(crate) mod awaited;
pub(crate) mod declined;
pub(crate) mod refill;
pub(crate) mod room_for_change;
pub(crate) mod room_reports;
pub(crate) mod stalled;
