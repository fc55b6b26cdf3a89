//! Keeps a change of expiry that a round has not seen. The first edit of a plain value would outrank it.
//!
//! Only the leader knows what its round has built on. It makes such a change again as an atomic operation, when the change arrives there.
//! Above ONE the coordinator waits a little for the leader's answer, and then for the repeat.
//!
//! **Rejected:** letting every owner that has promised object to later changes. It cannot tell a round that only reads, nor a change that
//! the round has seen on another owner.

use super::Acceptor;
use shoal_membership::hooks::sometimes;
use shoal_node_base::mutant;
use shoal_proto::types::{Key, Receipt, Tag, UnixMillis, Version, Vnode};
use shoal_store::{Purpose, Sight};

/// A change of expiry that a round has missed.
pub struct MissedExpiry<'a> {
    pub key: &'a Key,
    pub change: &'a Version,
    /// The expiry that it replaces.
    pub replaced: Option<UnixMillis>,
}

impl Acceptor<'_> {
    /// Notes that this node's round of `ballot` edits the plain value `base`.
    pub fn note_first_edit(&self, (vnode, key): (Vnode, &Key), ballot: Tag, base: Version, now: UnixMillis) {
        self.lanes.first_edits(vnode).note(Receipt::hash(key), ballot, base);
        // A change may have been stored since the round has read this copy.
        let mut held = None;
        self.store.see_for(Purpose::Compare, (vnode, key.as_bytes()), now, |sight| {
            held = match sight {
                Sight::Held(seen) => Some(seen.rank()),
                Sight::Stub(stub) => Some(stub.rank()),
                Sight::Evicted(version) => Some(version),
                Sight::Nothing => None,
            };
            false
        });
        held.iter().for_each(|held| _ = self.check_expiry((vnode, key), held));
    }

    /// Call after storing `change`. If that is a change of expiry which a round has missed, returns the edit of that round.
    #[inline]
    pub(crate) fn check_expiry(&self, (vnode, key): (Vnode, &Key), change: &Version) -> Option<Version> {
        ((1..Version::EDIT).contains(&change.touch) && !mutant::active("lose_expiry_to_first_edit"))
            .then_some(())?;
        let (ballot, replaced) =
            self.lanes.first_edits(vnode).round_that_missed(|| Receipt::hash(key), change)?;
        sometimes("change of expiry beside a first edit");
        if let Some(tell_leader) = self.lanes.on_missed_expiry.get() {
            tell_leader.0(MissedExpiry { key, change, replaced });
        }
        Some(Version { touch: Version::EDIT, touched_at: Some(ballot), ..*change })
    }
}
