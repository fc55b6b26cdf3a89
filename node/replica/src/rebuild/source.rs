//! The questions of a rebuild to its sources.

use super::{ANSWER, CoOwner};
use crate::{Done, Nearby, Need, Recency, ReplicaError, ReplicaRequest, ReplicaResult, Replicas};
use shoal_node_base::limits;
use shoal_peer::message::{Call, Changes, Entries, GetEntries, GetRecencies, ListChanges, PeerError, Walk};
use shoal_proto::types::{
    EditBallot, Entry, Fence, Key, Listed, Listing, NodeId, Prepare, Promise, PullCursor, RebuildPage,
    ReplicaAnswer, ReplicaOp, Tag, UnixMillis, Vnode,
};
use tokio::{sync::oneshot, time::Instant};

/// How often one page is asked for.
const ATTEMPTS: u32 = 3;

/// An owner that is ready, as it has answered.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    pub(crate) node: NodeId,
    pub(super) generation: u64,
    /// Up to where this node has confirmed the vnode once it has all that the source holds.
    pub(super) confirmed: Option<Tag>,
}

impl Source {
    /// For a node that does not vote yet, and takes over the source's watermark.
    pub(super) fn of((node, generation): (NodeId, u64), co_owners: &[CoOwner]) -> Self {
        Self { confirmed: super::next_step::confirmed(co_owners, &node), node, generation }
    }

    /// For a node that keeps its own watermarks.
    pub(crate) fn beside_own((node, generation): (NodeId, u64)) -> Self {
        Self { node, generation, confirmed: None }
    }
}

/// Asks sources. Each answer is `None` if it was refused, or did not come.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a>(pub(super) &'a Replicas);

impl Sources<'_> {
    pub(super) async fn entries(self, source: &Source, vnode: Vnode, after: Option<u64>) -> Option<Entries> {
        let walk = self.walk(source, vnode, after);
        let mut page = self.call(source, GetEntries { walk }).await.ok()??;
        self.fill(source, &mut page.entries).await?;
        Some(page)
    }

    /// The most used entries of `vnodes`.
    pub(super) async fn popular(
        self,
        source: &Source,
        vnodes: &[Vnode],
        after: Option<PullCursor>,
    ) -> Option<RebuildPage> {
        let me = self.0.local.cluster.me();
        let op = ReplicaOp::RebuildPull {
            node: me.node_id,
            generation: me.generation,
            vnodes: vnodes.to_vec(),
            after,
            max_bytes: limits::STEP_PAGE_BYTES,
            source_generation: source.generation,
            popular: true,
        };
        let ReplicaAnswer::RebuildPage(page) = self.ask(source, None, op).await? else { return None };
        Some(page)
    }

    /// The versions `above` a change tag, and the tombstones of older values that have expired since.
    pub(super) async fn changes(
        self,
        source: &Source,
        vnode: Vnode,
        (above, after): (Option<Tag>, Option<u64>),
    ) -> Option<Changes> {
        self.call(source, ListChanges { walk: self.walk(source, vnode, after), above }).await.ok()?
    }

    pub(super) async fn eviction_records(
        self,
        source: &Source,
        vnode: Vnode,
        after: Option<u64>,
    ) -> Option<Changes> {
        let (through, limit) = (Tag::from_bits(u64::MAX)?, limits::LISTED_KEYS as u32);
        let op = ReplicaOp::ListEvictionRecords(Listing { vnode, above: None, through, after, limit });
        let answer = self.ask_fenced(source, vnode, op).await?;
        let ReplicaAnswer::Listed { page, more } = answer else { return None };
        Some(Changes { next: page.last().filter(|_| more).map(|listed| listed.hash), listed: page })
    }

    /// The entries that the source holds of the first so many that are `wanted`.
    pub(super) async fn fetch(
        self,
        source: &Source,
        vnode: Vnode,
        wanted: &[Listed],
    ) -> Option<(Vec<(Key, Entry)>, usize)> {
        let hashes = wanted.iter().map(|listed| listed.hash).collect();
        let op = ReplicaOp::Fetch { vnode, hashes, max_bytes: limits::STEP_PAGE_BYTES };
        let answer = self.ask_fenced(source, vnode, op).await?;
        let ReplicaAnswer::Fetched { mut entries, answered } = answer else { return None };
        self.fill(source, &mut entries).await?;
        Some((entries, answered as usize))
    }

    /// How much and how lately the source has used each of these entries. It is empty if the source does not tell.
    pub(super) async fn recencies(
        self,
        source: &Source,
        vnode: Vnode,
        entries: &[(Key, Entry)],
    ) -> Vec<Recency> {
        let (local, view) = (&self.0.local, self.0.local.cluster.view());
        let hashes = entries.iter().map(|(key, _)| local.hash(&view, key)).collect();
        let told = self.0.peers.ask(&source.node, GetRecencies { vnode, hashes }, ANSWER).await;
        told.unwrap_or_default().into_iter().map(|(uses, last_use)| Recency { uses, last_use }).collect()
    }

    /// What the source knows of the vnode's last transaction.
    pub(super) async fn transaction(self, source: &Source, vnode: Vnode) -> Option<Promise> {
        let (ballot, issued) = (EditBallot { tag: Tag::FIRST, floor: None }, UnixMillis(0));
        let inquiry = Prepare { vnode, ballot, keys: Vec::new(), operations: Vec::new(), issued };
        let answer = self.ask_fenced(source, vnode, ReplicaOp::Prepare(inquiry.into()));
        let ReplicaAnswer::Promise(told) = answer.await? else { return None };
        Some(told)
    }

    /// Fetches the long collections that `entries` refer to.
    async fn fill(self, source: &Source, entries: &mut [(Key, Entry)]) -> Option<()> {
        for (key, entry) in entries.iter_mut().filter(|it| it.1.value().is_some_and(|it| it.is_reference())) {
            self.0.fill(key, entry, Need::Page, &Nearby::new(self.0, Some(&source.node))).await.ok()?;
        }
        Some(())
    }

    fn walk(self, source: &Source, vnode: Vnode, after: Option<u64>) -> Walk {
        let generation = self.0.local.cluster.me().generation;
        Walk { generation, source_generation: source.generation, vnode, after }
    }

    /// Asks under the vnode's fence, unless the source has begun another generation.
    async fn ask_fenced(self, source: &Source, vnode: Vnode, op: ReplicaOp) -> Option<ReplicaAnswer> {
        let view = self.0.local.cluster.view();
        let member = view.member(view.record()?.index_of(&source.node)?);
        let fence = view.stamp(vnode).filter(|_| member.generation == source.generation)?;
        let answer = self.ask(source, Some(fence), op).await?;
        let ReplicaAnswer::Refused(refusal) = answer else { return Some(answer) };
        // An owner may have died before gossip spread its last generation. Then only its co-owners know it.
        self.0.local.learn(&view, vnode, refusal);
        None
    }

    async fn call<C: Call>(self, source: &Source, call: C) -> Result<C::Reply, PeerError> {
        for _ in 1..ATTEMPTS {
            match self.0.peers.ask(&source.node, call.clone(), ANSWER).await {
                Err(PeerError::NoReply) => {}
                reply => return reply,
            }
        }
        self.0.peers.ask(&source.node, call, ANSWER).await
    }

    async fn ask(self, source: &Source, fence: Option<Fence>, op: ReplicaOp) -> Option<ReplicaAnswer> {
        for _ in 0..ATTEMPTS {
            match self.ask_once(source, fence.clone(), op.clone()).await {
                Ok(answer) => return Some(answer),
                // The bulk stream may stand later than the one on which the source has answered.
                Err(ReplicaError::Unreachable) => {
                    self.0.peers.await_bulk_stream(&source.node, ANSWER / ATTEMPTS).await
                }
                Err(_) => {}
            }
        }
        None
    }

    async fn ask_once(self, source: &Source, stamp: Option<Fence>, op: ReplicaOp) -> ReplicaResult {
        let (tell, told) = oneshot::channel();
        let done = Done::new(move |outcome| drop(tell.send(outcome)));
        self.0
            .peers
            .submit(&source.node, ReplicaRequest { stamp, op, deadline: Instant::now() + ANSWER, done });
        told.await.unwrap_or(Err(ReplicaError::Disconnected))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestReplica;

    /// An owner may begin a generation, tell it to its co-owners, and die before gossip has spread it.
    #[tokio::test]
    async fn a_new_owner_adopts_the_generation_of_a_dead_owner_from_its_source() {
        let nodes = TestReplica::cluster(3, 3).await;
        let [copier, source, dead] = [0, 1, 2].map(|it| &nodes[it].replicas().local.cluster);
        assert!(source.observe_generation(&dead.me().node_id, dead.me().generation + 1));
        let asked = Source::beside_own((source.me().node_id, source.me().generation));
        let sources = Sources(nodes[0].replicas());

        assert!(sources.transaction(&asked, Vnode(0)).await.is_none());
        assert_eq!(copier.view().generations(Vnode(0)), source.view().generations(Vnode(0)));
        assert!(sources.transaction(&asked, Vnode(0)).await.is_some());
    }
}
