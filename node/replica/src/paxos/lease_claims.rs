//! This owner's part in leader leases: it answers claims, and keeps its own terms. `crate::leadership` makes the claims.

use super::{Acceptor, LeaderLease, Term};
use crate::local::batch::admits;
use shoal_membership::hooks::always;
use shoal_node_base::mutant;
use shoal_peer::message::{Claim, Grant, KeepLeading, Lead, Resign};
use shoal_proto::types::{Tag, UnixMillis, Vnode};

impl Acceptor<'_> {
    /// Answers the claims of another owner.
    pub(crate) fn answer_claims(&self, Lead { claims, asked, until }: &Lead) -> Vec<Grant> {
        let mut leases = self.lanes.leader_leases.lock();
        let (name, lease) = leases.entry(asked.writer()).or_insert_with(|| (*asked, LeaderLease::default()));
        if *name > *asked || self.is_full() {
            return vec![Grant::Withheld; claims.len()];
        }
        (*name, *lease) = (*asked, LeaderLease::new(lease.close().max(*until)));
        claims.iter().map(|claim| self.grant(*claim, asked.millis(), Some(lease))).collect()
    }

    /// Extends the lease of another owner, unless a rival waits for one of its vnodes.
    pub(crate) fn extend_lease(&self, KeepLeading { asked, until }: &KeepLeading) -> bool {
        !self.is_full()
            && self
                .lanes
                .leader_leases
                .lock()
                .get(&asked.writer())
                .is_some_and(|(name, lease)| name == asked && lease.extend(*until))
    }

    /// A full owner grants no lease. Edits then take rounds, which it can refuse before they are acknowledged.
    fn is_full(&self) -> bool {
        self.store.is_short_of_reserve() && !mutant::leases_when_full()
    }

    /// Answers one claim. A leader needs no `lease` from itself: the next one finds its edits in its promise.
    pub(crate) fn grant(&self, claim: Claim, asked: UnixMillis, lease: Option<&LeaderLease>) -> Grant {
        let _agreeing = self.lanes.agreeing(claim.vnode);
        if !admits(&self.local.cluster.glance(), claim.vnode, claim.fence)
            || !self.local.takes_writes(claim.vnode)
        {
            return Grant::Withheld;
        }
        self.local.clock.observe(claim.ballot);
        self.lanes.promises(claim.vnode).grant(claim, asked, lease)
    }

    /// Ends the leases of another owner.
    pub(crate) fn release(&self, Resign { vnodes, last }: &Resign) {
        for vnode in vnodes.iter().filter(|vnode| self.promised(**vnode).is_some()) {
            self.lanes.promises(*vnode).release(*vnode, *last);
        }
    }

    /// This node's term as the leader of `vnode`, if its lease holds `now`.
    pub fn term(&self, vnode: Vnode, now: UnixMillis) -> Option<Term> {
        self.lanes.promises(vnode).term(vnode, now)
    }

    /// Begins or ends that term.
    pub(crate) fn set_term(&self, vnode: Vnode, term: Option<Term>) {
        always("a leader has promised its own claim", || {
            term.map(|it| it.claim) <= self.promised(vnode).map(|it| it.tag)
        });
        always("a term doubts all edits from before its claim", || {
            term.is_none_or(|it| it.claim < it.doubted)
        });
        *self.lanes.promises(vnode).term_mut(vnode) = term;
    }

    /// Gives that term the lease of each other owner.
    pub fn hold_leases(&self, vnode: Vnode, leases: Vec<LeaderLease>) {
        self.lanes.promises(vnode).hold(vnode, leases);
    }

    /// Makes each edit up to `ballot` take a round before one in place builds on it.
    pub fn doubt_edits(&self, vnode: Vnode, ballot: Tag) {
        self.lanes
            .promises(vnode)
            .term_mut(vnode)
            .iter_mut()
            .for_each(|it| it.doubted = it.doubted.max(ballot));
    }
}
