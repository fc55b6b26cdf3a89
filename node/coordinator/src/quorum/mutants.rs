//! Deliberate bugs of reads, apart from the rules that they break.

use super::read::Vote;
use shoal_node_base::mutant::active;
use shoal_proto::types::{CopyState, Entry, UnixMillis, Version};

/// Takes what has expired for nothing, or lets its tombstone outrank later changes of the expiry.
#[inline]
pub(super) fn misread(vote: &mut Vote, now: UnixMillis) {
    if active("expired_is_absent") {
        vote.version = vote.version.filter(|v| v.expires_at.is_none() || !v.as_of(now).dead);
    }
    if active("marker_beats_touch")
        && let Some(version) = vote.version.as_mut().filter(|it| it.as_of(now).dead && it.ballot().is_none())
    {
        *version = Version { touch: Version::EDIT - 1, ..version.as_of(now) };
    }
}

/// Takes an owner's version for the one that an `earlier` owner has told.
#[inline]
pub(super) fn unseen(version: Option<Version>, earlier: Option<Option<Version>>) -> Option<Version> {
    earlier.filter(|_| active("agree_unseen")).unwrap_or(version)
}

/// Whether a read returns a version that too few owners hold.
pub(super) fn skip_repair(winner: Version) -> bool {
    active("skip_write_back")
        || (winner.dead && active("skip_marker_write_back"))
        || (winner.state() == CopyState::Expired && active("forget_expired_marker"))
}

/// What a repair writes: a value that lives longer.
pub(crate) fn repaired(winner: Entry) -> Entry {
    let version = winner.rank();
    match (version.expires_at, winner.value()) {
        (Some(UnixMillis(at)), Some(value)) if active("repair_extends_expiry") => {
            Entry::live(version.tag, version.touch, Some(UnixMillis(at + 60_000)), value.clone())
                .touched_at(version.touched_at)
        }
        _ => winner,
    }
}
