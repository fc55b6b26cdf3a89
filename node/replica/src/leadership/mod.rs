//! Claims and renews the leader leases under which this node edits at ONE. It idles unless some level of edits is ONE.
//!
//! A claim is a promise of Paxos, so it stops the earlier leaders. The new one then compares its copy with the living owners, once
//! per vnode. Until it has, and whenever its lease is not renewed in time, its edits take rounds.
//!
//! `candidacy` counts the grants, and `paxos/promises/leases.rs` gives them.

mod candidacy;

use crate::{LeaderLease, Replicas, Term, Trust, rebuild::Rebuild};
use candidacy::{Candidacy, Stage};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use shoal_membership::ClusterView;
use shoal_node_base::{limits::LEADER_LEASE, mutant};
use shoal_peer::{
    batch::fence,
    message::{Claim, Grant, KeepLeading, Lead, PeerError, Resign},
};
use shoal_proto::types::{NodeId, Tag, UnixMillis, Vnode, WriterId};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

/// How often leases are renewed.
pub const RENEWAL: Duration = Duration::from_millis(50);
/// How long a node leaves a vnode to a rival. Each claim would hold up the rival's rounds.
const YIELD: Duration = Duration::from_millis(500);
/// How long after its claim a comparison may begin. A round that the claim has interrupted is repeated by then.
const SETTLE: Duration = Duration::from_millis(100);
/// A leader that has had no lease for so long has probably missed writes, and compares again.
const LAPSE: Duration = Duration::from_secs(1);
/// How often all claims are sent again although nothing is known to have changed.
const REVIEW: Duration = Duration::from_secs(2);
/// Vnodes that are compared at once.
const COMPARISONS: usize = 32;

/// This node's claims.
pub struct Leadership {
    replicas: Replicas,
    rebuild: Arc<Rebuild>,
    writer: Box<WriterOf>,
    candidacies: BTreeMap<Vnode, Candidacy>,
    /// The last lease that each other member was asked for, with its name.
    leases: BTreeMap<NodeId, (Tag, LeaderLease)>,
    /// When the claims have to be sent again. Until then the leases are only extended.
    review: Instant,
    /// At most `LEADER_LEASE / RENEWAL` calls to each owner, and the comparisons.
    pending: FuturesUnordered<BoxFuture<'static, Event>>,
    comparisons: usize,
}

/// Tells the writer id of this node's ballots.
type WriterOf = dyn Fn(&ClusterView) -> Option<WriterId> + Send;

enum Event {
    Extended(Result<bool, PeerError>),
    Answered(NodeId, Lead, LeaderLease, Result<Vec<Grant>, PeerError>),
    Compared { vnode: Vnode, claim: Tag, is_complete: bool },
}

impl Leadership {
    pub fn new(replicas: Replicas, rebuild: Rebuild, writer: Box<WriterOf>) -> Self {
        let (candidacies, leases, pending) = Default::default();
        Self {
            replicas,
            rebuild: Arc::new(rebuild),
            writer,
            candidacies,
            pending,
            comparisons: 0,
            leases,
            review: Instant::now(),
        }
    }

    /// Works until `shutdown`.
    pub async fn run(mut self, shutdown: CancellationToken) {
        let (mut views, mut due) = (self.replicas.local.cluster.subscribe(), Instant::now());
        loop {
            let is_needed = views.borrow().has_edits_at_one() || !self.candidacies.is_empty();
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = async { sleep_until(due).await }, if is_needed => {
                    due = Instant::now() + RENEWAL;
                    let has_changed = views.borrow_and_update().has_changed();
                    self.renew(has_changed);
                }
                Some(event) = self.pending.next() => self.take(event),
                Ok(()) = views.changed(), if !is_needed => self.review_within(Duration::ZERO),
            }
        }
    }

    fn renew(&mut self, has_new_view: bool) {
        if has_new_view || self.replicas.local.vnodes.is_stopping() || self.review <= Instant::now() {
            self.claim()
        } else {
            self.extend()
        }
    }

    fn review_within(&mut self, time: Duration) {
        self.review = self.review.min(Instant::now() + time);
    }

    /// Asks each owner to extend its lease.
    fn extend(&mut self) {
        let Replicas { local, peers } = &self.replicas;
        let until = local.now().max(local.clock.latest()).saturating_add(LEADER_LEASE);
        for (node, (asked, lease)) in self.leases.iter().filter(|(node, _)| peers.is_up(node)) {
            let (reply, lease) =
                (peers.ask(node, KeepLeading { asked: *asked, until }, LEADER_LEASE), lease.clone());
            self.pending.push(
                reply
                    .map(move |reply| Event::Extended(reply.map(|agrees| agrees && lease.extend(until))))
                    .boxed(),
            );
        }
    }

    /// Gives up the vnodes that this node no longer leads, and sends a claim for each that it does.
    fn claim(&mut self) {
        self.review = Instant::now() + REVIEW;
        self.leases.clear();
        let (local, view) = (self.replicas.local.clone(), self.replicas.local.cluster.view());
        let now = local.now();
        let is_over = |vnode: Vnode, it: &Candidacy| match it.stage {
            _ if !self.leads(&view, vnode) || !view.co_owners(vnode).eq(it.others.iter().copied()) => true,
            Stage::Claiming => false,
            Stage::Comparing | Stage::Leading => !it.has_quorum(|until| now < until.saturating_add(LAPSE)),
            Stage::Yielding(until) => until <= now,
        };
        let over = Vec::from_iter(
            self.candidacies.iter().filter(|(vnode, it)| is_over(**vnode, it)).map(|it| *it.0),
        );
        over.iter().for_each(|vnode| drop(self.candidacies.remove(vnode)));
        self.resign(&view, over);

        let Some(asked) = self.ballot(&view) else { return };
        let until = asked.millis().saturating_add(LEADER_LEASE);
        let lately = Tag::from_ticks(
            Tag::first_tick(UnixMillis(now.0.saturating_sub(YIELD.as_millis() as u64))),
            asked.writer(),
        );
        let (mut claims, mut outbid) = (BTreeMap::<u16, Vec<Claim>>::new(), Vec::new());
        for vnode in Vec::from_iter(view.my_vnodes().into_iter().filter(|vnode| self.leads(&view, *vnode))) {
            // The comparison would copy a rival's newest edits without their receipts, and their repeats would end in doubt.
            if !self.candidacies.contains_key(&vnode)
                && lately.is_some_and(|it| local.acceptor().has_rival(vnode, it))
            {
                self.review_within(YIELD / 2);
                continue;
            }
            let candidacy = self
                .candidacies
                .entry(vnode)
                .or_insert_with(|| Candidacy::new(asked, view.co_owners(vnode).collect()));
            if let Stage::Yielding(until) = candidacy.stage {
                self.review_within(until.saturating_since(now));
                continue;
            }
            let claim = Claim { vnode, ballot: candidacy.ballot, fence: fence(&view, vnode) };
            match local.acceptor().grant(claim, asked.millis(), None) {
                Grant::Granted => {
                    view.co_owners(vnode).for_each(|owner| claims.entry(owner).or_default().push(claim));
                }
                Grant::Withheld => self.review_within(Duration::ZERO),
                Grant::Outbid => outbid.push(vnode),
            }
        }
        self.resign(&view, outbid);
        for (owner, claims) in claims {
            let (node, call) = (view.member(owner).node_id.clone(), Lead { claims, asked, until });
            let reply = self.replicas.peers.ask(&node, call.clone(), LEADER_LEASE);
            let lease = LeaderLease::new(until);
            self.leases.insert(node.clone(), (asked, lease.clone()));
            self.pending.push(reply.map(|grants| Event::Answered(node, call, lease, grants)).boxed());
        }
    }

    /// Whether this node should hold the lease of `vnode`.
    fn leads(&self, view: &ClusterView, vnode: Vnode) -> bool {
        let vnodes = &self.replicas.local.vnodes;
        view.has_edits_at_one()
            && view.leader(vnode) == view.my_index()
            // With more owners, an edit that one of them has confirmed could still be missed by a successor.
&& matches!(view.owners(vnode).len(), 2 | 3)
            && !view.is_changing(vnode)
            && vnodes.trust(vnode) == Trust::Ready
            && !vnodes.is_behind()
            && !vnodes.is_stopping()
    }

    fn take(&mut self, event: Event) {
        let view = self.replicas.local.cluster.view();
        match event {
            Event::Extended(Ok(false)) => return self.review_within(Duration::ZERO),
            Event::Extended(_) => return,
            Event::Answered(node, call, lease, Ok(grants)) => self.count(&view, &node, &call, &lease, grants),
            Event::Answered(.., Err(_)) => self.review_within(YIELD),
            Event::Compared { vnode, claim, is_complete } => {
                self.comparisons -= 1;
                self.begin_term(&view, vnode, claim, is_complete);
            }
        }
        self.begin_comparisons(&view);
    }

    fn count(
        &mut self,
        view: &ClusterView,
        node: &NodeId,
        call: &Lead,
        lease: &LeaderLease,
        grants: Vec<Grant>,
    ) {
        let Some(owner) = view.record().and_then(|record| record.index_of(node)) else { return };
        let mut outbid = Vec::new();
        for (&Claim { vnode, ballot, .. }, grant) in call.claims.iter().zip(grants) {
            let Some(candidacy) = self.candidacies.get_mut(&vnode).filter(|it| it.ballot == ballot) else {
                continue;
            };
            match grant {
                Grant::Granted => {
                    candidacy.count(owner, lease);
                    self.replicas.local.acceptor().hold_leases(vnode, candidacy.leases.clone());
                }
                Grant::Withheld => self.review_within(Duration::ZERO),
                Grant::Outbid => outbid.push(vnode),
            }
        }
        self.resign(view, outbid);
    }

    fn begin_comparisons(&mut self, view: &ClusterView) {
        let now = self.replicas.local.now();
        let is_due = |(vnode, it): &(&Vnode, &mut Candidacy)| {
            it.stage == Stage::Claiming && view.co_owners(**vnode).eq(it.others.iter().copied())
        };
        for (&vnode, candidacy) in self.candidacies.iter_mut().filter(is_due) {
            if self.comparisons == COMPARISONS {
                return;
            }
            let left = candidacy.ballot.millis().saturating_add(SETTLE).saturating_since(now);
            if !left.is_zero() {
                self.review = self.review.min(Instant::now() + left);
                continue;
            }
            let Some(sources) =
                candidacy.sources(now, |it| self.replicas.lives(view, it), |it| view.is_ready(it))
            else {
                continue;
            };
            let others = sources.into_iter().filter(|_| !mutant::active("lead_without_comparing"));
            let others =
                others.map(|it| (view.member(it).node_id.clone(), view.member(it).generation)).collect();
            let (rebuild, cores, claim) =
                (self.rebuild.clone(), self.replicas.peers.cores.clone(), candidacy.ballot);
            (candidacy.stage, self.comparisons) = (Stage::Comparing, self.comparisons + 1);
            self.pending.push(Box::pin(async move {
                let is_complete = cores.in_background(rebuild.compare(vnode, others)).await;
                Event::Compared { vnode, claim, is_complete }
            }));
        }
    }

    /// Begins the term of a `claim` whose comparison `is_complete`. Otherwise it tries again after a while.
    fn begin_term(&mut self, view: &ClusterView, vnode: Vnode, claim: Tag, is_complete: bool) {
        let doubted = self.ballot(view).filter(|_| is_complete);
        let Some(candidacy) =
            self.candidacies.get_mut(&vnode).filter(|it| (it.ballot, it.stage) == (claim, Stage::Comparing))
        else {
            return;
        };
        let Some(doubted) = doubted else { return self.resign(view, vec![vnode]) };
        candidacy.stage = Stage::Leading;
        self.replicas.local.acceptor().set_term(vnode, Some(Term { claim, doubted }));
    }

    /// Ends the terms of `vnodes`, and tells the other owners. That call follows the last edits on their links.
    fn resign(&mut self, view: &ClusterView, vnodes: Vec<Vnode>) {
        if !vnodes.is_empty() {
            self.review_within(YIELD);
        }

        let (local, mut told) = (&self.replicas.local, BTreeMap::<u16, Vec<Vnode>>::new());
        let again = local.now().saturating_add(YIELD);
        for vnode in vnodes {
            local.acceptor().set_term(vnode, None);
            self.candidacies.entry(vnode).and_modify(|it| it.stage = Stage::Yielding(again));
            view.co_owners(vnode).for_each(|owner| told.entry(owner).or_default().push(vnode));
        }
        for (owner, vnodes) in told {
            let Some(last) = self.ballot(view) else { return };
            drop(self.replicas.peers.ask(&view.member(owner).node_id, Resign { vnodes, last }, LEADER_LEASE));
        }
    }

    /// A ballot above all that this node has made or seen.
    fn ballot(&self, view: &ClusterView) -> Option<Tag> {
        let local = &self.replicas.local;
        local.clock.tick(local.now(), (self.writer)(view).filter(|_| local.time.is_trusted())?)
    }
}
