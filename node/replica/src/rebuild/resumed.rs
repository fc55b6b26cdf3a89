//! Finds out whether the disk of a node has gone back in time, as to an old image. State file and snapshot then fit each other, and
//! only the co-owners can tell.
//!
//! The vnodes of a snapshot are suspended until all co-owners that can be dialled have answered. Two answers show a rollback:
//!
//! - **The co-owner has confirmed a pass without this memory.** The tombstones of old values may be gone. The node drops all up to
//!   that co-owner's `confirmed`.
//! - **It knows of a later start or generation.** The node lacks writes that it has acknowledged then.
//!
//! In both cases it begins a new generation, and rebuilds the vnode on top of what is left. So it keeps what it has acknowledged since
//! this start, if the co-owner that knows better comes late. Until all have answered, the vnode is neither sealed nor confirmed.
//!
//! **Cost:** a rollback goes unnoticed if nothing was settled since the snapshot, and all co-owners have restarted, too.

use super::{ANSWER, RETRY, Rebuild, co_owners, next_step};
use crate::{LocalReplica, Trust};
use futures::future::{join_all, join3};
use shoal_membership::ClusterView;
use shoal_node_base::{limits, mutant};
use shoal_peer::message::{NoteResume, PeerError};
use shoal_proto::types::{NodeId, RebuildStates, Tag, Vnode};
use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// How long vnodes stay suspended for a co-owner that can be dialled and does not tell.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The check of the snapshot that this start has taken back.
#[derive(Default)]
pub(super) struct Resumed {
    /// The start that wrote it, and this one.
    starts: (u64, u64),
    /// The vnodes of which a co-owner has yet to tell.
    unchecked: BTreeMap<Vnode, Unchecked>,
    /// The vnodes that were found out of date.
    outdated: BTreeSet<Vnode>,
    /// The node has run since it wrote the snapshot.
    is_spent: bool,
    /// The one that the snapshot has.
    generation: u64,
}

struct Unchecked {
    /// Up to where the memory is known to be current. The store's own watermarks rise with a rebuild.
    sealed: Option<Tag>,
    confirmed: Option<Tag>,
    /// The co-owners that have told.
    heard: BTreeSet<NodeId>,
}

impl Resumed {
    pub(super) fn is_checked(&self) -> bool {
        self.unchecked.is_empty()
    }

    pub(super) fn is_outdated(&self, vnode: Vnode) -> bool {
        self.outdated.contains(&vnode)
    }

    pub(super) fn forget(&mut self, vnode: Vnode) {
        self.outdated.remove(&vnode);
    }

    /// The co-owners of `vnode` that have yet to tell. Nobody has settled anything with one that is left behind.
    fn unheard<'a>(&'a self, view: &'a ClusterView, vnode: Vnode) -> impl Iterator<Item = &'a NodeId> {
        let counted = view.co_owners(vnode).map(|owner| view.member(owner)).filter(|it| !it.left_behind);
        let is_unheard =
            move |node: &&NodeId| self.unchecked.get(&vnode).is_some_and(|it| !it.heard.contains(*node));
        counted.map(|member| &member.node_id).filter(is_unheard)
    }
}

impl Rebuild {
    /// Suspends what this `start` has taken back from the `previous` one, until it is checked. Call it before the node serves.
    #[doc(hidden)]
    pub fn checking_snapshot(mut self, previous: u64, start: u64) -> Self {
        let (local, view) = (&self.replicas.local, self.cluster.view());
        (self.resumed.starts, self.resumed.generation) = ((previous, start), self.cluster.me().generation);
        let is_shared = |vnode: &Vnode| view.co_owners(*vnode).next().is_some() && !mutant::trusts_snapshot();
        for vnode in view.held_vnodes().into_iter().filter(is_shared) {
            local.vnodes.suspend_unchecked(vnode);
            if local.vnodes.is_unchecked(vnode) {
                let own = local.store.watermarks(vnode);
                let unchecked =
                    Unchecked { sealed: own.sealed, confirmed: own.confirmed, heard: BTreeSet::new() };
                self.resumed.unchecked.insert(vnode, unchecked);
            }
        }
        self
    }

    /// Asks the co-owners that have not told yet, until no vnode is suspended for them any more.
    pub(super) async fn check_snapshot(&mut self) {
        let (states, began) = (self.replicas.local.vnodes.clone(), Instant::now());
        while !self.resumed.is_checked() {
            self.resumed.unchecked.retain(|vnode, _| states.is_unchecked(*vnode));
            let view = self.cluster.view();
            let is_judged = self.judge_snapshot(&view).await;
            if is_judged && !self.pass_checks(&view, began.elapsed() > TIMEOUT) {
                return;
            }
            sleep(RETRY).await;
        }
    }

    /// Begins the rebuild of the vnodes that are out of date. False if that has to be tried again.
    async fn judge_snapshot(&mut self, view: &ClusterView) -> bool {
        let (local, answers) = (self.replicas.local.clone(), self.ask_unheard(view).await);
        self.resumed.is_spent |= *self.cluster.forgotten_generation().borrow() > 0;
        let mut outdated = Vec::new();
        for (vnode, own) in &self.resumed.unchecked {
            let ahead = next_step::confirmed_without(
                own.sealed,
                own.confirmed,
                &co_owners(view, *vnode, &answers, None),
            );
            if ahead.is_some() || (self.resumed.is_spent && !self.resumed.is_outdated(*vnode)) {
                outdated.push((*vnode, ahead));
            }
        }
        if !outdated.is_empty() {
            if self.cluster.me().generation == self.resumed.generation && !renew_generation(&local, 0).await {
                return false;
            }
            tracing::warn!(
                vnodes = outdated.len(),
                "the snapshot is out of date, as from an old disk image: the node copies its keys again"
            );
            self.cluster.set_ready(false);
        }
        outdated.iter().for_each(|(vnode, _)| local.vnodes.fail_check(*vnode));
        for (vnode, ahead) in outdated {
            self.resumed.outdated.insert(vnode);
            self.pulled.remove(&vnode);
            if let (Some(through), Some(own)) = (ahead, self.resumed.unchecked.get_mut(&vnode)) {
                (own.sealed, own.confirmed) = (own.sealed.max(ahead), ahead);
                self.replicas.peers.cores.in_background(drop_through(&local, vnode, through)).await;
            }
        }
        for (node, (vnodes, _)) in answers {
            for vnode in vnodes {
                if let Some(unchecked) = self.resumed.unchecked.get_mut(&vnode) {
                    unchecked.heard.insert(node.clone());
                }
            }
        }
        true
    }

    /// Tells each co-owner of this start, and asks for its watermarks and its doubts.
    async fn ask_unheard(&mut self, view: &ClusterView) -> BTreeMap<NodeId, (Vec<Vnode>, RebuildStates)> {
        let (peers, (previous, start)) = (&self.replicas.peers, self.resumed.starts);
        let (mut vnodes, mut nodes) = (Vec::new(), BTreeSet::new());
        for vnode in self.resumed.unchecked.keys().copied() {
            let linked = Vec::from_iter(self.resumed.unheard(view, vnode).filter(|node| peers.is_up(node)));
            vnodes.extend((!linked.is_empty()).then_some(vnode));
            nodes.extend(linked.into_iter().cloned());
        }
        let call = NoteResume { node: view.me().clone(), previous, start };
        let told = join_all(Vec::from_iter(nodes.iter().map(|node| peers.ask(node, call.clone(), ANSWER))));
        let doubts = nodes
            .iter()
            .map(|node| self.replicas.forward_doubts(node, view.me(), Vnode(0)..=Vnode(u16::MAX)));
        let (replies, _, mut answers) =
            join3(told, join_all(Vec::from_iter(doubts)), self.ask_about(view, &vnodes)).await;
        self.resumed.is_spent |= replies.contains(&Ok(true));
        let replies = BTreeMap::from_iter(nodes.into_iter().zip(replies));
        answers.retain(|node, _| replies.get(node).is_some_and(|reply| *reply != Err(PeerError::NoReply)));
        answers
    }

    /// Trusts the vnodes again for which no answer is awaited. Returns whether others stay suspended.
    fn pass_checks(&mut self, view: &ClusterView, has_timed_out: bool) -> bool {
        let (states, peers) = (&self.replicas.local.vnodes, &self.replicas.peers);
        let is_awaited = |node: &NodeId| !has_timed_out && peers.dial_error(node).is_none();
        let mut waits = false;
        for vnode in self.resumed.unchecked.keys().copied() {
            if states.is_suspended(vnode) && self.resumed.unheard(view, vnode).any(is_awaited) {
                waits = true;
            } else {
                states.pass_check(vnode, self.resumed.unheard(view, vnode).next().is_none());
            }
        }
        self.resumed.unchecked.retain(|vnode, _| states.is_unchecked(*vnode));
        waits
    }
}

/// Takes a higher generation if peers refuse this start for one that its state file has forgotten.
pub(super) async fn outrank_forgotten(local: &LocalReplica) -> Infallible {
    let mut known = local.cluster.forgotten_generation().subscribe();
    loop {
        let is_higher = |known: &u64| *known > local.cluster.me().generation;
        let forgotten = known.wait_for(is_higher).await.map_or(0, |known| *known);
        if is_established(local) {
            return std::future::pending().await;
        }
        tracing::warn!(
            forgotten,
            "the members know a later generation than the state file: the node begins a new one"
        );
        renew_generation(local, forgotten).await;
    }
}

/// Waits until peers know a later process under the id of this established node, and returns its generation. They never serve this
/// one again, and gossip does not tell so if the other process has died since.
pub async fn displaced(local: &LocalReplica) -> u64 {
    let mut known = local.cluster.forgotten_generation().subscribe();
    let is_higher = |known: &u64| {
        let view = local.cluster.view();
        view.my_index().is_some_and(|me| *known > view.member(me).generation)
    };
    loop {
        let later = known.wait_for(is_higher).await.map_or(0, |known| *known);
        let was_established = is_established(local);
        // Gossip goes first, because it knows the address. A record that has left this node behind may be on its way, too.
        sleep(TIMEOUT).await;
        if is_higher(&later) && was_established {
            return later;
        }
    }
}

/// Whether all its co-owners have taken this node. It is not behind its own past then, so a later generation is another process.
fn is_established(local: &LocalReplica) -> bool {
    let is_checked =
        |vnode: Vnode| local.vnodes.trust(vnode) == Trust::Ready && !local.vnodes.is_unchecked(vnode);
    let held = local.cluster.view().held_vnodes();
    // A sole owner has no co-owners. Only the time shows that any member has answered it.
    local.time.is_trusted() && !held.is_empty() && held.into_iter().all(is_checked)
}

/// Returns false, after a pause, if the state file cannot be written.
async fn renew_generation(local: &LocalReplica, forgotten: u64) -> bool {
    let Err(error) = local.ring.renew_generation(forgotten) else { return true };
    tracing::error!(%error, "this node cannot begin a new generation");
    sleep(TIMEOUT).await;
    false
}

/// Forgets the entries of `vnode` whose last change is at or under `through`.
async fn drop_through(local: &LocalReplica, vnode: Vnode, through: Tag) {
    let mut after = None;
    loop {
        let (page, next) = local.store.scan_held(vnode, after, limits::FLUSH_PAGE_BYTES, local.now());
        for (key, held) in page.iter().filter(|(_, held)| held.rank().stamp() <= through) {
            local.store.forget(vnode, key, held.rank().tag);
        }
        tokio::task::yield_now().await;
        after = next;
        if after.is_none() {
            return;
        }
    }
}
