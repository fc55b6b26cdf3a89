//! Keeps a change of expiry that a round has not seen. The first edit of a plain value would outrank it.
//!
//! Above ONE, the owners that store the change include one that has promised to that round, or has accepted its edit. Either one answers
//! as if the edit had superseded the change, and the coordinator makes it again as an atomic operation. At ONE no coordinator waits, so the
//! round's leader does that, too, when the change arrives.
//!
//! **Rejected:** waiting for a quorum at ONE. Every renewal of a session would take a round trip.

use super::Acceptor;
use crate::mutant;
use shoal_membership::hooks::sometimes;
use shoal_proto::types::{Key, KeyCopy, Prepare, Receipt, Tag, UnixMillis, Version, Vnode};

/// A change of expiry that the round of `ballot` may have missed.
pub(crate) struct MissedExpiry<'a> {
    pub(crate) ballot: Tag,
    pub(crate) key: &'a Key,
    pub(crate) change: &'a Version,
    /// The expiry that it replaces.
    pub(crate) replaced: Option<UnixMillis>,
}

impl Acceptor<'_> {
    /// Notes the keys of `prepare` whose `copies` are no edits.
    pub(super) fn note_first_edits(&self, prepare: &Prepare, copies: &[Option<KeyCopy>]) {
        for ((key, _), copy) in prepare.keys.iter().zip(copies) {
            let known = copy.as_ref().map(|copy| copy.version);
            if known.is_none_or(|it| it.ballot().is_none()) {
                let mut promises = self.lanes.promises(prepare.vnode);
                promises.note_first_edit(prepare.vnode, prepare.ballot.tag, Receipt::hash(key), known);
            }
        }
    }

    /// Call after storing a client's `change` of expiry. Returns the edit that its coordinator has to take for its winner.
    pub(in crate::replica) fn check_expiry(
        &self,
        (vnode, key): (Vnode, &Key),
        change: &Version,
        is_above_one: bool,
        now: UnixMillis,
    ) -> Option<Version> {
        // A promise that has read the old version on another core has noted that once the lock is free.
        drop(self.lanes.agreeing(vnode));
        let round =
            self.lanes.promises(vnode).round_that_missed(vnode, || Receipt::hash(key), change, now)?;
        (!mutant::active("lose_expiry_to_first_edit")).then_some(())?;
        sometimes("change of expiry beside a first edit");
        if let Some(tell_leader) = self.lanes.on_missed_expiry.get() {
            let replaced = round.known.and_then(|it| it.expires_at);
            tell_leader.0(MissedExpiry { ballot: round.ballot, key, change, replaced });
        }
        is_above_one.then_some(Version { touch: Version::EDIT, touched_at: Some(round.ballot), ..*change })
    }
}
