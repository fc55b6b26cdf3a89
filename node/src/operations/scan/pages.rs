//! Gets one page of a scan from as many owners as it takes to have all keys.
//!
//! One owner is enough, unless it has evicted keys or has had no room for some. Then all are asked.
//!
//! After evictions, any owner may be alone with a key. The keys of one that is not heard are missing from the page, and a client that
//! deletes what it is shown would see them come back. So that owner gets a [doubt](crate::doubts). A key that an owner has declined
//! needs none, because a quorum holds it.

use super::Scanner;
use crate::{
    limits, mutant,
    operations::{
        Slots,
        cursor::{Cursor, Within, starts},
    },
    replica::{
        Done, ReplicaRequest,
        owners::{Prospect, is_near, rank},
    },
    request::CoordinatorError,
};
use futures::future::{join, join_all};
use shoal_membership::ClusterView;
use shoal_peer::message::{Doubt, KeepDoubt, KeyPattern, LacksDeclined, LacksEvicted, PeerError, TagRange};
use shoal_proto::types::{
    Consistency, Key, KeyListing, KeysPage, Keyspace, PullCursor, ReplicaAnswer, ReplicaOp, ValueType, Vnode,
    WriterId,
};
use std::sync::Arc;
use tokio::{sync::mpsc, time::Instant};

/// Which keys owners are asked for.
#[derive(Clone, Copy)]
pub(super) struct Listed<'a> {
    pub(super) keyspace: Keyspace,
    pub(super) value_type: Option<ValueType>,
    pub(super) slots: &'a Slots,
    pub(super) limit: u32,
    pub(super) level: Consistency,
    pub(super) deadline: Instant,
    /// The keys that the client takes for absent unless it is shown them.
    pub(super) relied_on: Option<&'a KeyPattern>,
}

/// The stored keys up to a hash in a vnode. All owners list in the same order.
pub(super) struct Page {
    pub(super) keys: Vec<Key>,
    end: (Vnode, u64),
    /// All owners that have added their keys have evicted some.
    lacks_evicted: bool,
    /// All of them have had no room for some.
    lacks_declined: bool,
}

impl Page {
    /// Whether an owner that has not added its keys may hold further ones.
    pub(super) fn may_lack_keys(&self) -> bool {
        self.lacks_evicted || self.lacks_declined
    }

    /// Adds another owner's page that has the same beginning. The shorter one ends both.
    fn merge(&mut self, other: Self) {
        self.end = self.end.min(other.end);
        self.keys.extend(other.keys);
        self.lacks_evicted &= other.lacks_evicted;
        self.lacks_declined &= other.lacks_declined;
    }
}

impl Scanner {
    /// One page, and where the next begins: of the owner whose order the cursor follows if it can be asked, otherwise
    /// of another one, from the beginning of the vnode.
    pub(super) async fn page(
        &self,
        view: &Arc<ClusterView>,
        listed: Listed<'_>,
        Cursor { vnode, within: position }: Cursor,
    ) -> Result<(Page, Option<Cursor>), CoordinatorError> {
        let followed = position.and_then(|within| self.followed(view, vnode, within));
        let resumed = followed.map(|(owner, hash)| (owner, Some(PullCursor { vnode, hash })));
        let (owners, level) = (self.candidates(view, vnode), listed.level);
        // Half of what is left, so that another can be asked if this one does not answer.
        let half = || listed.deadline - listed.deadline.saturating_duration_since(Instant::now()) / 2;
        // Going without an owner costs it keys, so a client's short timeout must not bring that about.
        let patient_until = Instant::now() + self.config.request_timeout();
        for (owner, after) in resumed.into_iter().chain(owners.iter().map(|owner| (*owner, None))) {
            let list = |owner, until| self.list(view, owner, listed, (vnode, after), until);
            let Some(mut page) = list(owner, half()).await else { continue };
            let (mut others, mut heard) = (owners.iter().copied().filter(|it| *it != owner), vec![owner]);
            while heard.len() < level.required(view.owners(vnode).len()) {
                let other = others.next().ok_or_else(|| too_few(view, vnode, level, heard.len()))?;
                if let Some(more) = list(other, half()).await {
                    page.merge(more);
                    heard.push(other);
                }
            }
            if page.may_lack_keys() {
                let is_needed = |it: &u16| !heard.contains(it) && self.replicas.lives(view, *it);
                let rest = Vec::from_iter(owners.iter().copied().filter(is_needed));
                let pages = join_all(Vec::from_iter(rest.iter().map(|it| list(*it, patient_until)))).await;
                for (other, more) in rest.into_iter().zip(pages) {
                    let Some(more) = more else { continue };
                    page.merge(more);
                    heard.push(other);
                }
                let all = view.owners(vnode).len();
                page.lacks_evicted &= heard.len() < all;
                page.lacks_declined &= heard.len() < Consistency::Quorum.required(all);
            }
            let needs_trim = heard.len() > 1 || page.lacks_evicted;
            if page.lacks_evicted && !mutant::active("list_without_doubt") {
                self.go_on_without_others(view, listed, vnode, &heard, &mut page).await?;
                if listed.relied_on.is_some() {
                    // Until they had the doubts, they could copy values from the others. Those stay, so the client has to see them.
                    let until = Instant::now() + self.config.request_timeout();
                    let pages = join_all(Vec::from_iter(heard.iter().map(|it| list(*it, until)))).await;
                    let Some(pages) = pages.into_iter().collect::<Option<Vec<_>>>() else { continue };
                    pages.into_iter().for_each(|more| page.merge(more));
                }
            }
            if needs_trim {
                self.trim(view, &mut page);
            }
            let next = match page.end {
                (vnode, u64::MAX) => following(view, vnode),
                (vnode, hash) => within(view, vnode, owner, hash),
            };
            return Ok((page, next));
        }
        Err(too_few(view, vnode, level, 0))
    }

    /// Leaves a doubt for each owner of `first` that was not `heard`, with all that were.
    async fn go_on_without_others(
        &self,
        view: &ClusterView,
        listed: Listed<'_>,
        first: Vnode,
        heard: &[u16],
        page: &mut Page,
    ) -> Result<(), CoordinatorError> {
        let unheard = Vec::from_iter(view.owners(first).iter().copied().filter(|it| !heard.contains(it)));
        // Further vnodes have another owner, who may well answer.
        let ends = unheard.iter().filter_map(|owner| run_of(view, listed.slots, first, *owner).pop());
        page.end = ends.map(|last| (last, u64::MAX)).fold(page.end, Ord::min);
        let (Some(keys), local) = (listed.relied_on, &self.replicas.local) else { return Ok(()) };
        if heard.len() < unheard.len() {
            // A node that is cut off must not empty the others.
            return Err(too_few(view, first, Consistency::Quorum, heard.len()));
        }
        let now = local
            .time
            .is_trusted()
            .then(|| local.clock.tick_at(None, local.now_micros(), WriterId::client(0)));
        let tags = TagRange { above: None, through: now.flatten().ok_or(CoordinatorError::NotReady)? };
        let mut calls = Vec::new();
        for owner in unheard {
            let listed = run_of(view, listed.slots, first, owner).into_iter().filter(|it| *it <= page.end.0);
            let doubt = Doubt {
                owner: view.member(owner).node_id.clone(),
                keys: Some(keys.clone()),
                vnodes: listed.map(|vnode| (vnode, tags)).collect(),
            };
            for keeper in heard.iter().filter(|it| Some(**it) != view.my_index()) {
                let (call, timeout) = (KeepDoubt { doubt: doubt.clone() }, self.config.request_timeout());
                calls.push(self.replicas.peers.ask(&view.member(*keeper).node_id, call, timeout));
            }
            local.keep_doubt(doubt);
        }
        join_all(calls).await;
        Ok(())
    }

    /// Leaves each key once, and none that the next page begins before.
    fn trim(&self, view: &ClusterView, Page { keys, end: (vnode, hash), .. }: &mut Page) {
        let end = (Some(*vnode), *hash | u64::MAX >> KeyListing::POSITION_BITS);
        keys.sort_unstable();
        keys.dedup();
        keys.retain(|key| (view.vnode_of(key.as_bytes()), self.replicas.local.hash(view, key)) <= end);
    }

    /// One page of the vnodes that `owner` has from `first` on.
    async fn list(
        &self,
        view: &Arc<ClusterView>,
        owner: u16,
        Listed { keyspace, value_type, slots, limit, .. }: Listed<'_>,
        (first, after): (Vnode, Option<PullCursor>),
        deadline: Instant,
    ) -> Option<Page> {
        let (vnodes, member) = (run_of(view, slots, first, owner), view.member(owner));
        let (last, slot) = (vnodes.last().copied().unwrap_or(first), slots.single());
        let left = || deadline.saturating_duration_since(Instant::now());
        let declined = self.replicas.ask(&member.node_id, LacksDeclined { vnodes: vnodes.clone() }, left());
        let listing = KeyListing {
            vnodes,
            slot,
            keyspace,
            value_type,
            after,
            limit,
            source_generation: member.generation,
        };
        let (outcomes, mut heard) = mpsc::channel(1);
        let done = Done::new(move |outcome| drop(outcomes.try_send(outcome)));
        let request = ReplicaRequest { stamp: None, op: ReplicaOp::ListKeys(listing), deadline, done };
        let listed = async {
            // A page of this node's own is listed at once, and there may be many.
            let submit = async { self.replicas.submit(view, owner, request) };
            self.replicas.peers.cores.in_background(submit).await;
            join(heard.recv(), self.replicas.ask(&member.node_id, LacksEvicted, left())).await
        };
        // The owner may fetch declined keys or evict others at any time, so one question precedes the page and one follows it.
        let (declined, (answer, evicted)) = join(declined, listed).await;
        let Ok(ReplicaAnswer::Keys(KeysPage { keys, next })) = answer? else { return None };
        Some(Page {
            keys,
            end: next.map_or((last, u64::MAX), |next| (next.vnode, next.hash)),
            lacks_evicted: answer_or(evicted, self.replicas.local.cluster_may_evict())?,
            lacks_declined: answer_or(declined, false)?,
        })
    }

    /// The owner whose order a cursor follows, and where in it, if it still keeps that order.
    fn followed(&self, view: &ClusterView, vnode: Vnode, within: Within) -> Option<(u16, u64)> {
        let owner = view.owners(vnode).get(usize::from(within.place)).copied()?;
        let keeps_it = starts(view.member(owner).generation) == within.starts;
        let hash = u64::from(within.position) << (u64::BITS - KeyListing::POSITION_BITS);
        (keeps_it && self.replicas.can_ask(view, owner)).then_some((owner, hash))
    }

    /// Owners that can be asked: by their rank, and among equals this node first.
    pub(super) fn candidates(&self, view: &ClusterView, vnode: Vnode) -> Vec<u16> {
        let owners = view.owners(vnode).iter().copied();
        let mut owners: Vec<u16> = owners.filter(|owner| self.replicas.can_ask(view, *owner)).collect();
        owners.sort_by_key(|owner| {
            let prospect =
                Prospect { is_near: is_near(view, view.my_index(), *owner), ..Prospect::default() };
            (rank(view, *owner, prospect), Some(*owner) != view.my_index())
        });
        owners
    }
}

/// An owner's answer, or `assumed` if its release does not know the question.
fn answer_or(answer: Result<bool, PeerError>, assumed: bool) -> Option<bool> {
    match answer {
        Err(PeerError::UnknownCall) => Some(assumed),
        answer => answer.ok(),
    }
}

/// The next vnodes of `slots` from `first` on while `owner` has them, as many as one page may be about.
fn run_of(view: &ClusterView, slots: &Slots, first: Vnode, owner: u16) -> Vec<Vnode> {
    let vnodes = slots.vnodes(first, view.record().map_or(0, |record| record.table().vnodes()));
    vnodes.take(limits::SCAN_VNODES).take_while(|vnode| view.owners(*vnode).contains(&owner)).collect()
}

fn exists(view: &ClusterView, vnode: Vnode) -> bool {
    view.record().is_some_and(|record| vnode.0 < record.table().vnodes())
}

/// The beginning of the next vnode; `None` after the last.
fn following(view: &ClusterView, vnode: Vnode) -> Option<Cursor> {
    let next = Vnode(vnode.0 + 1);
    exists(view, next).then(|| Cursor::at(next))
}

pub(super) fn within(view: &ClusterView, vnode: Vnode, owner: u16, hash: u64) -> Option<Cursor> {
    let place = view.owners(vnode).iter().position(|other| *other == owner)? as u8;
    let position = (hash >> (u64::BITS - KeyListing::POSITION_BITS)) as u32;
    let starts = starts(view.member(owner).generation);
    Some(Cursor { vnode, within: Some(Within { place, starts, position }) })
}

fn too_few(view: &ClusterView, vnode: Vnode, level: Consistency, available: usize) -> CoordinatorError {
    let replicas = view.owners(vnode).len();
    CoordinatorError::Unavailable {
        level,
        required: level.required(replicas),
        available,
        replicas,
        maybe: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        assembly::testing::{NOW, TestNode},
        operations::ScanRequest,
        request::RequestOptions,
        test_support::put_value,
    };
    use futures::poll;
    use std::pin::pin;

    /// The owner that is not heard may still reach another one, whose copy would vouch for the value.
    #[tokio::test]
    async fn a_listing_shows_a_value_that_an_owner_has_copied_before_it_got_the_doubt() {
        let nodes = TestNode::cluster(3, 3).await;
        let [own, other] = [0, 1].map(|it| &nodes[it].replicas().local);
        for local in [own, other] {
            put_value(local, "evicted");
            local.store.set_max_bytes(1);
            while !local.store.lacks_evicted_values() {
                local.store.expire(NOW, 100);
            }
            local.store.set_max_bytes(1 << 30);
        }
        nodes[0].unplug(nodes[2].id());
        let scanner = Scanner::new(own.cluster.clone(), nodes[0].replicas().clone(), nodes[0].live());
        let (step, options) =
            (ScanRequest { count: 100, ..ScanRequest::default() }, RequestOptions::default());
        let mut listing = pin!(scanner.scan_in(Keyspace::default(), &step, &options));
        while own.vnodes.doubts.owners().is_empty() {
            tokio::task::yield_now().await;
            assert!(poll!(&mut listing).is_pending());
        }
        let is_doubted = |name: &String| {
            let vnode = own.cluster.view().vnode_of(name.as_bytes());
            own.vnodes.doubts.of(nodes[2].id())[0].vnodes.iter().any(|it| Some(it.0) == vnode)
        };
        let (key, _) = put_value(other, &(0..).map(|n| format!("page:{n}")).find(is_doubted).unwrap());
        assert_eq!(listing.await.unwrap().keys, [key]);
    }
}
