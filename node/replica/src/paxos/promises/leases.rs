//! The leader leases that an owner has granted, and the one that it holds.
//!
//! A lease is a range of ballots. Its holder edits in place only under ballots before its end, and the owners that have granted it
//! refuse other leaders such ballots. So no clock has to be right: every edit in place has a smaller ballot than the next leader's.

use super::Promises;
use crate::LeaderLease;
use shoal_membership::hooks::always;
use shoal_node_base::mutant;
use shoal_peer::message::{Claim, Grant};
use shoal_proto::types::{EditBallot, Tag, UnixMillis, Vnode};
use std::time::Duration;

/// How long the last edits of a lease may take to arrive. Other leaders wait that much longer.
const GRACE: Duration = Duration::from_millis(20);

/// A lease, as the owner that has granted it knows it.
#[derive(Debug)]
pub(super) struct Granted {
    claim: Tag,
    lease: LeaderLease,
}

/// A leader's right to edit a vnode in place.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Term {
    /// The ballot of its claim.
    pub claim: Tag,

    /// Edits up to this ballot may be undecided. Only a round may build on them, because that carries their receipts along.
    pub doubted: Tag,
}

impl Promises {
    /// Promises the ballot of a claim that was `asked` for then. It grants the `lease`, unless the claim is its own.
    pub(in crate::paxos) fn grant(
        &mut self,
        Claim { vnode, ballot, .. }: Claim,
        asked: UnixMillis,
        lease: Option<&LeaderLease>,
    ) -> Grant {
        if self.has_rival(vnode, ballot) {
            return Grant::Outbid;
        }
        self.raise(vnode, EditBallot { tag: ballot, floor: None });
        if self.of(vnode).round < Some(ballot) {
            self.of(vnode).note_round(ballot);
        }
        // Edits in place would overtake a transaction of which their leader knows nothing. Its next round finishes that.
        let unfinished = self.transactions.unfinished(vnode).map(|it| it.accept.ballot.tag.writer());
        if self.is_leased(vnode, ballot, asked)
            || unfinished.is_some_and(|leader| leader != ballot.writer())
            || self.tails.ballots(vnode).is_some_and(|it| *it.start() < ballot)
        {
            return Grant::Withheld;
        }
        if self.of(vnode).granted.as_ref().is_none_or(|it| it.claim != ballot) {
            // The last lease may have ended long after the claim was made.
            self.serve(
                vnode,
                Tag::from_ticks(Tag::first_tick(asked), ballot.writer()).map_or(ballot, |it| it.max(ballot)),
            );
        }
        if let Some(lease) = lease {
            self.of(vnode).granted = Some(Granted { claim: ballot, lease: lease.clone() });
        }
        always("a grant shuts out the edits of earlier leaders", || {
            self.get(vnode).is_some_and(|it| it.served >= Some(ballot))
        });
        Grant::Granted
    }

    /// Whether another leader than that of `ballot` holds this owner's lease `at` some time. That lease is not extended any more.
    #[inline]
    pub(in crate::paxos) fn is_leased(&self, vnode: Vnode, ballot: Tag, at: UnixMillis) -> bool {
        let granted = self.get(vnode).and_then(|state| state.granted.as_ref());
        granted.is_some_and(|it| {
            it.claim.writer() != ballot.writer() && at <= it.lease.close().saturating_add(GRACE)
        }) && !mutant::leads_without_handover()
    }

    /// Whether this node has unconfirmed edits, which another leader, that of `ballot`, would take over key by key.
    #[inline]
    pub(in crate::paxos) fn hides_tail(&self, vnode: Vnode, ballot: Tag) -> bool {
        self.tails.ballots(vnode).is_some_and(|it| it.start().writer() != ballot.writer())
    }

    /// Refuses the edits in place under `ballot` from now on.
    #[inline]
    pub(in crate::paxos) fn serve(&mut self, vnode: Vnode, ballot: Tag) {
        let state = self.of(vnode);
        state.served = state.served.max(Some(ballot));
    }

    /// Whether the edit in place of `ballot` comes too late.
    #[inline]
    pub(in crate::paxos) fn has_served_since(&mut self, vnode: Vnode, ballot: Tag) -> bool {
        self.of(vnode).served > Some(ballot) && !mutant::active("store_deposed_edits")
    }

    /// The last edit in place that this owner has stored for its leader.
    #[inline]
    pub(in crate::paxos) fn followed(&mut self, vnode: Vnode) -> &mut Option<Tag> {
        &mut self.of(vnode).followed
    }

    /// Ends the lease of the leader that has resigned at its `last` ballot, unless it has claimed another since.
    pub(in crate::paxos) fn release(&mut self, vnode: Vnode, last: Tag) {
        let granted = self.of(vnode).granted.as_mut();
        if let Some(Granted { lease, .. }) =
            granted.filter(|it| it.claim.writer() == last.writer() && it.claim < last)
        {
            // Its edits have arrived before this call, so they need no grace.
            *lease = LeaderLease::new(UnixMillis(last.millis().0.saturating_sub(GRACE.as_millis() as u64)));
        }
    }

    /// This node's term, if it may make a ballot `at` this time.
    #[inline]
    pub(in crate::paxos) fn term(&mut self, vnode: Vnode, at: UnixMillis) -> Option<Term> {
        let (term, leases) = self.get(vnode).and_then(|state| Some((state.term?, &state.leases)))?;
        always("a term has the lease of another owner", || !leases.is_empty());
        // With this node, half of the others make a quorum.
        let has_quorum = 2 * leases.iter().filter(|lease| at < lease.until()).count() >= leases.len();
        ((has_quorum && !self.has_rival(vnode, term.claim)) || mutant::active("outlive_leader_lease"))
            .then_some(term)
    }

    /// Replaces the `leases` of that term.
    pub(in crate::paxos) fn hold(&mut self, vnode: Vnode, leases: Vec<LeaderLease>) {
        self.of(vnode).leases = leases.into();
    }

    /// Its term whether or not that holds.
    pub(in crate::paxos) fn term_mut(&mut self, vnode: Vnode) -> &mut Option<Term> {
        &mut self.of(vnode).term
    }
}
