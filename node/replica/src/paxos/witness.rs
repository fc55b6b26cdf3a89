//! This node's part in a guess: a round whose leader has run the operations on its own copies, and asks one owner for both phases.
//!
//! Plain writes bypass the leader, so its own copy may be old. Another owner compares versions in every round, before anything is
//! stored.
//!
//! **Rejected:** skipping that while a ballot lasts. With one owner down, the leader then cannot tell whether an edit that met a
//! newer write has taken effect. Giving edits new timestamps, which undoes deletions that they have not seen.
//!
//! **Cost:** a wrong guess takes three round trips. Four or more owners always take two.

use super::{Acceptor, FenceCheck, acceptor::keys};
use shoal_membership::ClusterView;
use shoal_node_base::mutant;
use shoal_peer::{
    batch::{Guess, Verdict},
    round::{Intent, Promise},
};
use shoal_proto::types::{EditBallot, Key, KeyCopy, Prepare, Refusal, Tag, UnixMillis, Version, Vnode};
use shoal_store::{Loads, Purpose, Sight};

/// What the leader of a guess knows when it has promised the ballot.
pub struct OwnPromise {
    pub promise: Promise,
    /// See [`Guess::previous`].
    pub previous: Option<Tag>,
    /// See [`Guess::cleared`].
    pub cleared: Option<Tag>,
}

impl Acceptor<'_> {
    /// Promises the ballot of a round that this node leads. `None` unless the round may be a guess.
    pub fn begin_guess(
        &self,
        check: FenceCheck<'_>,
        prepare: &Prepare,
        now: UnixMillis,
        loads: &mut Loads,
    ) -> Option<OwnPromise> {
        let _agreeing = self.lanes.agreeing(prepare.vnode);
        let named = prepare.keys.iter().map(|(key, _)| key);
        let view = self.admit_round(check, prepare.vnode, prepare.ballot, named).ok()?;
        let copies = self.copies(&view, prepare, now, loads).ok()?;
        let promises = self.lanes.promises(prepare.vnode);
        let is_calm = self.local.votes(prepare.vnode)
            && copies.iter().flatten().all(is_calm)
            && promises.lacks_receipts(prepare)
            && promises.transactions.unfinished(prepare.vnode).is_none();
        is_calm.then(|| OwnPromise {
            promise: Promise { votes: true, copies, ..Promise::default() },
            previous: promises.last_accepted(prepare.vnode),
            cleared: promises.transactions.cleared(prepare.vnode),
        })
    }

    /// This node has sent a guess that it will not accept. A witness may hold its edits.
    pub fn abandon_guess(&self, vnode: Vnode, ballot: Tag) {
        if !mutant::active("forget_abandoned_guess") {
            self.lanes.promises(vnode).note_rival(vnode, ballot);
        }
    }

    /// Accepts a guess if this owner's promise would have told its leader nothing new.
    pub(super) fn witness(&self, check: FenceCheck<'_>, guess: &Guess, now: UnixMillis) -> Verdict {
        let Guess { ref prepare, ref accept, previous, cleared } = *guess;
        let Prepare { vnode, ballot, .. } = *prepare;
        let _agreeing = self.lanes.agreeing(vnode);
        // The leader runs the operations of a refused guess again, so a second copy of it must not be accepted.
        let is_first =
            self.lanes.promises(vnode).binding(vnode).is_none_or(|promised| promised.tag < ballot.tag);
        if !is_first {
            return Verdict::Refused;
        }
        let view = self.admit_round(check, vnode, ballot, prepare.keys.iter().map(|(key, _)| key));
        view.iter().zip(cleared).for_each(|(_, through)| self.clear_transactions(vnode, through));
        let Some(view) = view.ok().filter(|view| self.agrees(view, prepare, now)) else {
            return self.refuse_guess(guess);
        };
        let Some(accept) = accept else { return Verdict::Accepted };
        let is_read = |key| prepare.keys.binary_search_by(|(other, _)| other.cmp(key)).is_ok();
        if (accept.vnode, accept.ballot) != (vnode, ballot) || !keys(accept).all(is_read) {
            return Verdict::Refused;
        }
        match self.store_round(&view, accept, Intent::default(), now) {
            Ok(()) => {
                self.lanes.promises(vnode).note_guess(vnode, ballot.tag, previous);
                Verdict::Accepted
            }
            Err(Refusal::LacksBase) => Verdict::Refused,
            Err(Refusal::Full | Refusal::Invalid(_)) if keys(accept).count() == 1 => Verdict::Refused,
            // Some edits may stand.
            Err(_) => Verdict::Apart,
        }
    }

    /// Refuses a guess for good.
    pub(super) fn refuse_guess(&self, Guess { prepare, .. }: &Guess) -> Verdict {
        self.learn_promise(prepare.vnode, EditBallot { floor: None, ..prepare.ballot });
        Verdict::Refused
    }

    /// Whether this owner holds the versions that the leader has read, and has nothing else to tell.
    fn agrees(&self, view: &ClusterView, prepare: &Prepare, now: UnixMillis) -> bool {
        let has_versions =
            prepare.keys.iter().all(|(key, read)| self.holds_version(view, prepare.vnode, key, *read, now));
        let promises = self.lanes.promises(prepare.vnode);
        self.local.votes(prepare.vnode)
            && (promises.transactions.unfinished(prepare.vnode).is_none()
                || mutant::active("witness_any_transaction"))
            && !promises.is_leased(prepare.vnode, prepare.ballot.tag, prepare.ballot.tag.millis())
            && !promises.hides_tail(prepare.vnode, prepare.ballot.tag)
            && (has_versions || mutant::active("witness_any_version"))
            && (promises.lacks_receipts(prepare) || mutant::active("witness_any_operation"))
    }

    /// Whether this owner's copy of `key` is [calm](is_calm), and is the version that the leader has `read`. It copies no value.
    fn holds_version(
        &self,
        view: &ClusterView,
        vnode: Vnode,
        key: &Key,
        read: Option<Version>,
        now: UnixMillis,
    ) -> bool {
        let is_edit = read.is_some_and(|read| read.local_ballot().is_some());
        let (is_there, mut is_same) = (|tag| !self.local.is_gone(view, key.as_bytes(), tag), false);
        self.store.see_for(Purpose::Compare, (vnode, key.as_bytes()), now, |sight| {
            is_same = match sight {
                // A ballot has one edit of a key, so the hash of the value tells nothing more.
                Sight::Held(seen) if is_there(seen.tag()) && (is_edit || !seen.is_live()) => {
                    read.is_some_and(|read| seen.rank() == Version { value_hash: 0, ..read })
                }
                Sight::Held(seen) if is_there(seen.tag()) => read == Some(seen.version()),
                Sight::Stub(stub) if is_there(stub.rank().tag) => read == Some(stub.version()),
                Sight::Evicted(version) if is_there(version.tag) => false,
                _ => read.is_none(),
            };
            true
        });
        is_same && read.is_none_or(|read| !is_edit || self.has_accepted(vnode, &read))
    }
}

/// Whether the owner has the value and needs no receipts for it. Two such copies prove that the version is on a quorum.
pub fn is_calm(copy: &KeyCopy) -> bool {
    !copy.is_evicted && (copy.is_accepted || copy.version.local_ballot().is_none())
}
