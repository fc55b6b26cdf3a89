//! Deliberate bugs that prove the simulation.

pub use shoal_membership::hooks::mutant::active;
use shoal_proto::types::UnixMillis;

/// The time by which reads and upkeep judge what has expired.
#[inline]
pub fn judged_at(now: UnixMillis) -> UnixMillis {
    if active("serve_expired") { UnixMillis(0) } else { now }
}

/// A later start takes a snapshot again.
pub fn resumes_again() -> bool {
    active("resume_again")
}

/// A node that returns is ready before it has caught up.
pub fn skips_catch_up() -> bool {
    active("ready_before_caught_up")
}

/// A node does not check its snapshot with its co-owners. The check would hide the two other bugs.
pub fn trusts_snapshot() -> bool {
    active("trust_old_snapshot") || resumes_again() || skips_catch_up()
}

/// New owners are asked neither whether they can be dialled, nor whether they hold their vnodes.
pub fn trusts_new_owners() -> bool {
    active("read_owners_that_hold_nothing")
}

/// A new leader neither waits for the end of the last leader lease, nor asks its holder.
#[inline]
pub fn leads_without_handover() -> bool {
    active("lead_without_handover")
}

/// A leader keeps its lease although the other owners have no room for its edits.
pub fn leases_when_full() -> bool {
    active("lease_when_full")
}
