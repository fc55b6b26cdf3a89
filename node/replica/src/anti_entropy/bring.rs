//! Sends to every owner what it lacks of a vnode.

use super::{
    AntiEntropy, Group,
    mend::{self, Missing, Page},
};
use shoal_membership::{ClusterView, hooks::sometimes};
use shoal_node_base::limits;
use shoal_peer::message::FindExtraCopies;
use shoal_proto::types::{
    Cause, Entry, Key, Listing, Refusal, ReplicaAnswer, ReplicaOp, Tag, Version, Vnode,
};
use std::{collections::BTreeMap, time::Duration};
use tokio::{sync::SemaphorePermit, time::Instant};

/// About what one line of a list takes on the wire.
const LISTED_BYTES: usize = 48;
/// An owner that has not named its extra copies after this time gets their values.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The place of the owner that gets it, the hash of its key, and its version.
type EvictionRecord = (usize, u64, Version);

/// The owners of a vnode, on their way to hold the same. Each step is `None` if it did not come to its end.
pub(super) struct Bringing<'a> {
    pub(super) settle: &'a AntiEntropy,
    pub(super) view: &'a ClusterView,
    pub(super) group: &'a Group,
    pub(super) vnode: Vnode,
}

impl Bringing<'_> {
    /// Compares everything that owners hold between two stamps, and sends what is missing.
    pub(super) async fn mend(&self, above: Option<Tag>, through: Tag) -> Option<()> {
        let mut after = None;
        loop {
            let (limit, admitted) = (limits::LISTED_KEYS as u32, self.admit().await);
            let op = ReplicaOp::List(Listing { vnode: self.vnode, above, through, after, limit });
            let asked = self.group.owners.iter().map(|owner| (*owner, op.clone()));
            let mut pages = Vec::with_capacity(self.group.owners.len());
            for answer in self.settle.ask(self.view, self.group, asked).await {
                let Some(ReplicaAnswer::Listed { page, more }) = answer else { return None };
                pages.push(Page { listed: page, more });
            }
            let listed: usize = pages.iter().map(|page| page.listed.len()).sum();
            self.count(listed * LISTED_BYTES);
            drop(admitted);
            let covered = mend::covered(&pages);
            self.send(mend::missing(&pages, covered.unwrap_or(u64::MAX))).await?;
            if covered.is_none_or(|covered| covered == u64::MAX) {
                return Some(());
            }
            after = covered;
        }
    }

    async fn send(&self, mut missing: Vec<Missing>) -> Option<()> {
        let sent = missing.iter().map(|missing| missing.to.len() as u64).sum();
        self.settle.metrics.rounds_repaired.inc_by(sent);
        let mut by_holder: BTreeMap<usize, Vec<Missing>> = BTreeMap::new();
        let mut evicted = self.take_extra_copies(&mut missing).await;
        for missing in missing {
            match missing.from {
                Some(holder) => by_holder.entry(holder).or_default().push(missing),
                None => evicted.extend(eviction_records(&missing)),
            }
        }
        for (holder, held) in by_holder {
            self.forward_doubts(holder, &held).await?;
            for held in held.chunks(limits::ROUND_PAGE) {
                evicted.extend(self.send_held(holder, held).await?.iter().flat_map(eviction_records));
            }
        }
        self.send_eviction_records(&evicted).await
    }

    /// Gives `holder` the [doubts](crate::full_cache::doubts) that the receivers keep for it. It then sends no such value.
    async fn forward_doubts(&self, holder: usize, held: &[Missing]) -> Option<()> {
        let replicas = &self.settle.replicas;
        let node = |place: usize| &self.view.member(self.group.owners[place]).node_id;
        for place in 0..self.group.owners.len() {
            if replicas.local.cluster_evicts() && held.iter().any(|it| it.to.contains(&place)) {
                replicas.forward_doubts(node(place), node(holder), self.vnode..=self.vnode).await?;
            }
        }
        Some(())
    }

    /// Takes out what an owner has evicted as an extra copy, and has had no room to remember. An eviction record does for those.
    /// Otherwise each pass of a busy cache would send all its new values once more.
    async fn take_extra_copies(&self, missing: &mut Vec<Missing>) -> Vec<EvictionRecord> {
        let (replicas, mut extra) = (&self.settle.replicas, Vec::new());
        for (place, owner) in self.group.owners.iter().enumerate() {
            let lacked =
                Vec::from_iter(missing.iter_mut().filter(|it| it.from.is_some() && it.to.contains(&place)));
            if lacked.is_empty() || !replicas.local.cluster_evicts() {
                continue;
            }
            let call = FindExtraCopies {
                vnode: self.vnode,
                versions: lacked.iter().map(|it| (it.hash, it.version)).collect(),
            };
            let reply = replicas.ask(&self.view.member(*owner).node_id, call, TIMEOUT).await;
            for (missing, _) in
                lacked.into_iter().zip(reply.unwrap_or_default()).filter(|(_, is_extra)| *is_extra)
            {
                missing.to.retain(|to| *to != place);
                extra.push((place, missing.hash, missing.version));
            }
        }
        missing.retain(|it| !it.to.is_empty());
        extra
    }

    /// Sends entries from their holder to who lacks them. Returns what is to be sent as eviction records instead: what the holder has
    /// evicted since it listed it, and what an owner has no room for.
    async fn send_held(&self, holder: usize, mut held: &[Missing]) -> Option<Vec<Missing>> {
        let mut evicted = Vec::new();
        while !held.is_empty() {
            let _admitted = self.admit().await;
            let hashes = held.iter().map(|missing| missing.hash).collect();
            let max_bytes = limits::STEP_PAGE_BYTES;
            let op = ReplicaOp::Fetch { vnode: self.vnode, hashes, max_bytes };
            let asked = [(self.group.owners[holder], op)];
            let answer = self.settle.ask(self.view, self.group, asked).await.pop().flatten();
            let Some(ReplicaAnswer::Fetched { entries, answered }) = answer else { return None };
            let (now, later) = held.split_at_checked(answered as usize).filter(|(now, _)| !now.is_empty())?;
            held = later;
            let mut by_hash: BTreeMap<u64, (Key, Entry)> = BTreeMap::new();
            for (key, entry) in entries {
                by_hash.insert(self.settle.replicas.local.store.hash(&key), (key, entry));
            }
            let mut writes = Vec::new();
            for missing in now {
                match by_hash.get(&missing.hash) {
                    Some((key, entry)) => {
                        writes.extend(missing.to.iter().map(|to| (*to, missing, key, entry)))
                    }
                    None => evicted.push(missing.clone()),
                }
            }
            let mut declined = Vec::new();
            for writes in writes.chunks(limits::ROUND_IN_FLIGHT) {
                declined.extend(self.write(writes).await?);
            }
            let store = &self.settle.replicas.local.store;
            let is_spared = |hash: &u64| by_hash.get(hash).is_some_and(|(_, entry)| store.spares(entry));
            let spared = Vec::from_iter(declined.iter().map(|missing| missing.hash).filter(is_spared));
            if !spared.is_empty() && !self.can_do_without(&spared) {
                return None;
            }
            evicted.extend(declined);
        }
        Some(evicted)
    }

    /// Whether the pass may go on although full owners have declined copies of spared keys, one for each of these hashes.
    fn can_do_without(&self, declined: &[u64]) -> bool {
        let owners = self.view.owners(self.vnode).len();
        // An owner that is away may have the only other copy, and would give it up after this pass.
        if self.group.owners.len() < owners {
            return false;
        }
        // Eviction records replace older values. On half of the owners, they would let a quorum miss the key.
        let settles = declined.chunk_by(u64::eq).all(|copies| 2 * copies.len() < owners);
        if settles || self.settle.shortages.lock().pass(Instant::now()).is_some() {
            tracing::warn!(
                vnode = self.vnode.0,
                copies = declined.len(),
                settles,
                "a full owner has no room for copies of keys that are never evicted"
            );
        }
        settles
    }

    /// Writes entries each to an owner. Returns what those had no room for: to take it and evict it at once would leave as
    /// much, and an owner that is full must not keep the others from settling.
    async fn write(&self, writes: &[(usize, &Missing, &Key, &Entry)]) -> Option<Vec<Missing>> {
        let each = writes.iter().map(|(to, _, key, entry)| {
            let (key, entry) = ((*key).clone(), (*entry).clone());
            (self.group.owners[*to], ReplicaOp::Write { key, entry, cause: Cause::Round })
        });
        let answers = self.settle.ask(self.view, self.group, each).await;
        let mut declined = Vec::new();
        for ((to, missing, ..), answer) in writes.iter().zip(answers) {
            match answer? {
                ReplicaAnswer::Write(_) => sometimes("round brought an entry"),
                ReplicaAnswer::Refused(Refusal::Full | Refusal::Invalid(_)) => {
                    self.settle.metrics.rounds_declined.inc();
                    declined.push(Missing { from: None, to: vec![*to], ..(*missing).clone() });
                }
                _ => return None,
            }
        }
        self.count(writes.iter().map(|(_, _, key, entry)| bytes_of(key, entry)).sum());
        Some(declined)
    }

    async fn send_eviction_records(&self, evicted: &[EvictionRecord]) -> Option<()> {
        for evicted in evicted.chunks(limits::ROUND_PAGE) {
            let _admitted = self.admit().await;
            let mut by_owner: BTreeMap<u16, Vec<(u64, Version)>> = BTreeMap::new();
            for (place, hash, version) in evicted {
                by_owner.entry(self.group.owners[*place]).or_default().push((*hash, *version));
            }
            let vnode = self.vnode;
            let ops =
                by_owner.into_iter().map(|(owner, ghosts)| (owner, ReplicaOp::Ghosts { vnode, ghosts }));
            let answers = self.settle.ask(self.view, self.group, ops).await;
            if !answers.iter().all(|answer| matches!(answer, Some(ReplicaAnswer::GhostsTaken))) {
                return None;
            }
            self.count(evicted.len() * LISTED_BYTES);
        }
        Some(())
    }

    /// Whether tombstones displace values until this pass ends. Then it waits neither for requests nor for the network.
    pub(super) fn is_urgent(&self) -> bool {
        self.group.settles && self.settle.replicas.local.store.is_crowded()
    }

    /// Waits for the turn of a page.
    async fn admit(&self) -> Option<SemaphorePermit<'_>> {
        let AntiEntropy { window, replicas, .. } = self.settle;
        if self.is_urgent() {
            return None;
        }
        let other = self.group.owners.iter().find(|owner| Some(**owner) != self.view.my_index())?;
        window.admit(&replicas.peers, &self.view.member(*other).node_id).await
    }

    fn count(&self, bytes: usize) {
        self.settle.metrics.rounds_bytes.inc_by(bytes as u64);
        self.settle.window.count(bytes);
    }
}

fn eviction_records(missing: &Missing) -> impl Iterator<Item = EvictionRecord> {
    missing.to.iter().map(|to| (*to, missing.hash, missing.version))
}

fn bytes_of(key: &Key, entry: &Entry) -> usize {
    64 + key.as_bytes().len() + entry.value_size()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{NOW, TestReplica, doubt_about, put_value};
    use rand::{SeedableRng as _, rngs::StdRng};
    use std::sync::Arc;

    #[tokio::test]
    async fn a_pass_does_not_spread_the_values_in_doubt_of_an_owner_that_lacks_its_doubt() {
        for driver in 0..3 {
            let nodes = TestReplica::cluster(3, 3).await;
            let locals = [0, 1, 2].map(|it| &nodes[it].replicas().local);
            let [(listed, vnode), (other, _)] = ["{a}:page", "{a}:user"].map(|it| put_value(locals[2], it));
            let doubt = doubt_about(locals[0], nodes[2].id(), "*:page");
            locals[..2].iter().for_each(|keeper| _ = keeper.keep_doubts(nodes[2].id(), doubt.clone()));
            locals[driver].vnodes.popularity.note_eviction();

            let (node, cluster) = (&nodes[driver], locals[driver].cluster.clone());
            let (view, rng) = (&cluster.view(), StdRng::seed_from_u64(1));
            let settle = &AntiEntropy::new(
                cluster,
                node.replicas().clone(),
                node.live(),
                Arc::default(),
                TIMEOUT,
                rng,
            );
            let stamp = view.stamp(vnode).unwrap();
            let group = &Group {
                owners: vec![0, 1, 2],
                stamp,
                vnodes: vec![vnode],
                settles: true,
                splits_steps: true,
                bound: Tag::FIRST,
            };
            Bringing { settle, view, group, vnode }
                .mend(None, doubt.patterns[0].vnodes[0].1.through)
                .await
                .unwrap();

            let holders = |key| locals.iter().filter(|it| it.store.peek(vnode, key, NOW).is_some()).count();
            assert_eq!((holders(&listed), holders(&other)), (0, 3));
        }
    }
}
