//! What nodes tell each other of their room for spared keys, and of their part in a change of members.
//!
//! Both answers are rows of numbers. An older release answers `Nil`.

use super::{LocalReplica, Replicas};
use crate::{runtime_config::MemorySettings, store::Footprint};
use futures::future::join_all;
use shoal_proto::types::{NodeId, Output};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// Asks a node for its [`Room`].
pub(super) const ROOM: &str = "ROOM";
/// Asks a node for its [`Progress`].
pub(super) const PROGRESS: &str = "PROGRESS";

/// For so long a node that has run out of room gets no further vnodes, unless its limit rises. Otherwise automatic changes
/// would copy and fail without a pause.
const SHORTAGE_LIFE: Duration = Duration::from_secs(30);

/// The memory of a node.
#[derive(Debug, Clone, Default)]
pub(crate) struct Room {
    pub(crate) footprint: Footprint,
    /// Its settings where the cluster has none.
    pub(crate) own: MemorySettings,
    /// The bytes that it has lately had no room for.
    pub(crate) lacked: u64,
}

/// How a node's rebuild stands. A change of members is named by the epoch in which it began, and none by 0.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The last change for which it has caught up.
    pub(crate) caught_up: u64,
    /// The bytes of spared keys that it has no room for.
    pub(crate) missing: u64,
    /// The change during which it found that.
    pub(crate) missing_in: u64,
}

/// What this node's rebuild has to tell.
#[derive(Debug, Default)]
pub(crate) struct Standing {
    pub(crate) progress: Progress,
    pub(crate) last_shortage: Option<Shortage>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Shortage {
    pub(crate) at: Instant,
    pub(crate) bytes: u64,
    /// The store's limit at that time.
    pub(crate) limit: u64,
}

impl LocalReplica {
    pub(super) fn tell_room(&self) -> Output {
        let Footprint { limit, fixed, vnodes, saved } = self.store.footprint();
        let own = self.leases.live.own_memory_settings();
        let shortage = self.vnodes.standing.lock().last_shortage;
        let lacked = shortage
            .filter(|it| it.at.elapsed() < SHORTAGE_LIFE && limit <= it.limit)
            .map_or(0, |it| it.bytes);
        pack([limit, fixed, saved, own.max_memory, own.compresses.into(), lacked].into_iter().chain(vnodes))
    }

    pub(super) fn tell_progress(&self) -> Output {
        let Progress { caught_up, missing, missing_in } = self.vnodes.standing.lock().progress;
        pack([caught_up, missing, missing_in])
    }

    /// Why the rebuild cannot go on, with the node as the subject.
    pub(crate) fn shortage_notice(&self) -> Option<String> {
        let missing = self.vnodes.standing.lock().progress.missing;
        (missing > 0).then(|| format!(
            "has no room for {missing} bytes of keys that its eviction policy spares: raise max_memory, or delete keys"
        ))
    }
}

impl Replicas {
    /// The rooms of the living members, and of a `newcomer`. A silent node is left out, and an older release has `None`.
    pub(crate) async fn rooms(
        &self,
        newcomer: Option<&NodeId>,
        patience: Duration,
    ) -> BTreeMap<NodeId, Option<Room>> {
        let view = self.local.cluster.view();
        let living = (0..view.members().len() as u16).filter(|member| self.lives(&view, *member));
        let nodes =
            Vec::from_iter(living.map(|member| &view.member(member).node_id).chain(newcomer).cloned());
        let ask = async |node: NodeId| {
            let room = match self.numbers(&node, ROOM, LocalReplica::tell_room, patience).await?[..] {
                [limit, fixed, saved, max_memory, compresses, lacked, ref vnodes @ ..] => Some(Room {
                    footprint: Footprint { limit, fixed, vnodes: vnodes.to_vec(), saved },
                    own: MemorySettings { max_memory, compresses: compresses != 0 },
                    lacked,
                }),
                _ => None,
            };
            Some((node, room))
        };
        join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// `None` if `node` is silent. An older release never catches up, so nobody waits for that.
    pub(crate) async fn progress(&self, node: &NodeId, patience: Duration) -> Option<Progress> {
        Some(match self.numbers(node, PROGRESS, LocalReplica::tell_progress, patience).await?[..] {
            [caught_up, missing, missing_in, ..] => Progress { caught_up, missing, missing_in },
            _ => Progress { caught_up: u64::MAX, ..Progress::default() },
        })
    }

    async fn numbers(
        &self,
        node: &NodeId,
        question: &'static str,
        own: fn(&LocalReplica) -> Output,
        patience: Duration,
    ) -> Option<Vec<u64>> {
        let answer = if node == self.local.cluster.view().me() {
            own(&self.local)
        } else {
            self.peers.ask(node, vec![question.into()], patience).await?
        };
        let Output::Bulk(bytes) = answer else { return Some(Vec::new()) };
        Some(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())
    }
}

fn pack(numbers: impl IntoIterator<Item = u64>) -> Output {
    Output::Bulk(numbers.into_iter().flat_map(u64::to_le_bytes).collect())
}
