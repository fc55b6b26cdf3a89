//! What nodes tell each other of their room for spared keys, and of their part in a change of members.

use crate::{
    LocalReplica, Replicas, full_cache::second_copies::bequest::Bequest, ring::absentees::Absentees,
    snapshot::starts::Starts,
};
use futures::future::join_all;
use shoal_node_base::runtime_config::MemorySettings;
use shoal_peer::message::{Capacity, GetCapacity, GetProgress, Progress};
use shoal_proto::types::NodeId;
use shoal_store::Footprint;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::{sync::watch, time::Instant};

/// For so long a node that has run out of room gets no further vnodes, unless its limit rises. Otherwise automatic changes
/// would copy and fail without a pause.
const SHORTAGE_LIFE: Duration = Duration::from_secs(30);

/// The memory of a node.
#[derive(Debug, Clone, Default)]
pub struct Room {
    pub footprint: Footprint,
    /// Its settings where the cluster has none.
    pub own: MemorySettings,
    /// The bytes that it has lately had no room for.
    pub(crate) lacked: u64,
}

impl From<Capacity> for Room {
    fn from(Capacity { limit, fixed, vnodes, saved, max_memory, compresses, lacked }: Capacity) -> Self {
        Self {
            footprint: Footprint { limit, fixed, vnodes, saved },
            own: MemorySettings { max_memory, compresses },
            lacked,
        }
    }
}

/// What this node has to tell of its rebuild and of the other members.
#[derive(Debug, Default)]
pub struct Standing {
    pub(crate) progress: Progress,
    pub(crate) bequest: Bequest,
    pub(crate) last_shortage: Option<Shortage>,
    pub(crate) absentees: Absentees<tokio::time::Instant>,
    pub(crate) starts: Starts,
    /// A member whose call this node awaits before it is ready.
    pub awaited_caller: Option<NodeId>,
    /// The last change of members, and when this node learnt of it.
    pub change: Option<(u64, Instant)>,
    /// The last epoch in which this node was told to leave.
    pub decommissioned: watch::Sender<u64>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Shortage {
    pub(crate) at: Instant,
    pub(crate) bytes: u64,
    /// The store's limit at that time.
    pub(crate) limit: u64,
}

impl LocalReplica {
    pub(crate) fn capacity(&self) -> Capacity {
        let Footprint { limit, fixed, vnodes, saved } = self.store.footprint();
        let MemorySettings { max_memory, compresses } = self.leases.live.own_memory_settings();
        let shortage = self.vnodes.standing.lock().last_shortage;
        let lacked = shortage
            .filter(|it| it.at.elapsed() < SHORTAGE_LIFE && limit <= it.limit)
            .map_or(0, |it| it.bytes);
        Capacity { limit, fixed, vnodes, saved, max_memory, compresses, lacked }
    }

    /// Whether a change of members has left this node with the only copy of values that a quorum has written.
    #[doc(hidden)]
    pub fn owes_second_copies(&self) -> bool {
        self.vnodes.standing.lock().bequest.owes_partner
    }

    /// Why the rebuild cannot go on, with the node as the subject.
    #[doc(hidden)]
    pub fn shortage_notice(&self) -> Option<String> {
        let missing = self.vnodes.standing.lock().progress.missing;
        (missing > 0).then(|| format!(
            "has no room for {missing} bytes of keys that its eviction policy spares: raise max_memory, or delete keys"
        ))
    }
}

impl Replicas {
    /// The rooms of the living members, and of a `newcomer`. A silent node is left out.
    #[doc(hidden)]
    pub async fn rooms(
        &self,
        newcomers: impl IntoIterator<Item = &NodeId>,
        timeout: Duration,
    ) -> BTreeMap<NodeId, Room> {
        let view = self.local.cluster.view();
        let living = (0..view.members().len() as u16).filter(|member| self.lives(&view, *member));
        let nodes = BTreeSet::from_iter(
            living.map(|member| view.member(member).node_id.clone()).chain(newcomers.into_iter().cloned()),
        );
        let ask = async |node: NodeId| {
            let capacity = self.ask(&node, GetCapacity, timeout).await.ok()?;
            Some((node, Room::from(capacity)))
        };
        join_all(nodes.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    /// `None` if `node` is silent.
    pub(crate) async fn progress(&self, node: &NodeId, timeout: Duration) -> Option<Progress> {
        self.ask(node, GetProgress, timeout).await.ok()
    }
}
