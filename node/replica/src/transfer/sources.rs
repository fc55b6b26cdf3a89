//! Who sends the chunks of a transfer.

use crate::{LocalReplica, Replicas};
use futures::future::BoxFuture;
use shoal_node_base::{limits, mutant};
use shoal_peer::{
    message::GetChunk,
    transfer::{Chunk, Wanted},
};
use shoal_proto::types::{Collection, NodeId};
use std::{
    collections::VecDeque,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

/// How long a node has to send one chunk.
const ANSWER: Duration = Duration::from_secs(2);

/// Answers the questions of a transfer.
pub trait Source: Send + Sync {
    /// `None` if it lacks the version, or is out of reach.
    fn ask<'a>(&'a self, wanted: &'a Wanted) -> BoxFuture<'a, Option<Chunk>>;

    fn chunk_bytes(&self) -> u32 {
        limits::CHUNK_BYTES
    }
}

/// The nodes of this cluster: this one, the sender of the reference, and then the owners of the key.
pub struct Nearby<'a> {
    replicas: &'a Replicas,
    sender: Option<&'a NodeId>,
    /// The place among them of the one that has answered last.
    last: AtomicUsize,
}

impl<'a> Nearby<'a> {
    pub fn new(replicas: &'a Replicas, sender: Option<&'a NodeId>) -> Self {
        Self { replicas, sender, last: AtomicUsize::new(0) }
    }

    async fn ask_in_turn(&self, wanted: &Wanted) -> Option<Chunk> {
        let Replicas { local, peers } = self.replicas;
        if let Some(chunk) = local.chunk(wanted) {
            return Some(chunk);
        }
        let view = local.cluster.view();
        let holders = view.holders(view.vnode_of(wanted.key.as_bytes())?);
        let owners = holders.iter().map(|owner| &view.member(*owner).node_id);
        let others = owners.filter(|node| Some(*node) != self.sender && peers.is_up(node));
        let nodes = Vec::from_iter(self.sender.into_iter().chain(others));
        let last = self.last.load(Relaxed);
        for place in (last..last + nodes.len()).map(|place| place % nodes.len()) {
            if let Ok(Some(chunk)) =
                peers.ask(nodes[place], GetChunk { wanted: wanted.clone() }, ANSWER).await
            {
                self.last.store(place, Relaxed);
                return Some(chunk);
            }
        }
        None
    }
}

impl Source for Nearby<'_> {
    fn ask<'a>(&'a self, wanted: &'a Wanted) -> BoxFuture<'a, Option<Chunk>> {
        Box::pin(self.ask_in_turn(wanted))
    }
}

impl LocalReplica {
    pub(crate) fn chunk(&self, Wanted { key, ballot, bases, gaps, max_bytes }: &Wanted) -> Option<Chunk> {
        let (vnode, now) = (self.cluster.view().vnode_of(key.as_bytes())?, self.now());
        let version = |ballot| self.store.version_of(vnode, key, ballot, now);
        let newest = || self.store.peek(vnode, key, now)?.value()?.collection().cloned();
        let collection = if mutant::active("transfer_newest_version") { newest() } else { version(*ballot) }?;
        self.store.pin_transferred(vnode, key, (*ballot, &collection), now);
        let (base, (gaps, bytes)) = if gaps.is_empty() {
            // The newest base is most likely the nearest.
            let mut base = bases.iter().rev().find_map(|base| Some((*base, version(*base)?)));
            if let Some((_, base)) = base.as_mut().filter(|_| mutant::active("transfer_from_wrong_base")) {
                *base =
                    self.store.bases_of(vnode, key, now).range(..ballot.exported()).next_back()?.1.clone();
            }
            let empty = Collection::new(collection.value_type());
            (base.as_ref().map(|it| it.0), collection.gaps_in(base.as_ref().map_or(&empty, |it| &it.1)))
        } else {
            (None, (gaps.clone(), 0))
        };
        let mut gaps = VecDeque::from(gaps);
        let splices = collection.chunk(&mut gaps, (*max_bytes).clamp(1, limits::REGION_CHUNK_BYTES) as usize);
        Some(Chunk { base, bytes: bytes as u64, splices, gaps: gaps.into() })
    }
}
