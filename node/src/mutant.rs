//! Deliberate bugs that prove the simulation.

pub(crate) use shoal_membership::hooks::mutant::active;
use shoal_proto::types::UnixMillis;

/// The time by which reads and upkeep judge what has expired.
#[inline]
pub(crate) fn judged_at(now: UnixMillis) -> UnixMillis {
    if active("serve_expired") { UnixMillis(0) } else { now }
}
