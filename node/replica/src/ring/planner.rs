//! Collects what the planner needs from gossip and from the members.

use super::{
    ask_voters,
    healing::{self, Verdicts},
    plan::{Situation, Wishes},
};
use crate::Replicas;
use futures::future::join_all;
use shoal_membership::{ClusterView, NodeInfo, Wish};
use shoal_peer::message::{GetAbsent, Ping};
use shoal_proto::types::{Member, NodeId, RingRecord, WriterId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long nodes have to answer.
const TIMEOUT: Duration = Duration::from_millis(1_250);

/// The inputs of [`plan`](super::plan), as this node can learn them.
#[derive(Clone)]
pub struct Planner {
    pub replicas: Replicas,
    /// The copies that keys get once there are as many members.
    pub copies: usize,
}

impl Planner {
    /// How the members and the newcomers of `wishes` stand. They are asked for their room only if a change can begin.
    pub async fn situation(&self, wishes: &Wishes) -> Situation {
        let cluster = &self.replicas.local.cluster;
        let is_due = |record: &RingRecord| {
            wishes.accepts_loss || !(record.handover().is_some() || wishes.are_met_by(record))
        };
        let (view, mut rooms) = (cluster.view(), BTreeMap::new());
        if view.record().is_some_and(|record| is_due(record)) {
            // Gossip may doubt a busy member that still answers.
            let linked =
                (0..).zip(view.members()).filter(|(member, _)| self.replicas.can_ask(&view, *member));
            let asked = Vec::from_iter(linked.map(|(_, it)| &it.node_id).chain(wishes.joining.keys()));
            rooms = self.replicas.rooms(asked, TIMEOUT).await;
        }
        let view = cluster.view();
        let ready =
            view.nodes().values().filter(|node| node.ready).map(|node| node.node_id.clone()).collect();
        let living = self.living(&view).into_iter().chain(rooms.keys().cloned()).collect();
        Situation { living, ready, rooms, replicas: self.copies }
    }

    /// This node's wish, those that others gossip, and what follows from absences.
    pub async fn wishes(&self, own: Option<Wish>) -> Wishes {
        let (view, me) = (self.replicas.local.cluster.view(), self.replicas.local.cluster.me());
        let Some(record) = view.record() else { return Wishes::default() };
        let (absent, others) = (self.absent(record).await, self.wishes_of_others(&view).await);
        let own = own.map(|wish| (member(me), wish));
        healing::gather(record, own.as_ref(), &others, &absent)
    }

    pub(super) fn living(&self, view: &ClusterView) -> BTreeSet<NodeId> {
        let living = (0..view.members().len() as u16).filter(|member| self.replicas.lives(view, *member));
        living.map(|member| view.member(member).node_id.clone()).collect()
    }

    /// What a majority of the voters says.
    async fn absent(&self, record: &RingRecord) -> Verdicts {
        let replies = ask_voters(&self.replicas, record, GetAbsent, TIMEOUT).await;
        let voters = replies.len();
        healing::agreed(replies.into_iter().flatten().map(Verdicts::from_iter), voters)
    }

    /// Only those of nodes that answer: one that gossips and takes no connections would hold up the change of all.
    async fn wishes_of_others(&self, view: &ClusterView) -> Vec<(Member, Wish)> {
        let wishing = view.wishes().iter().filter(|(node, _)| *node != view.me());
        let wishing =
            wishing.filter_map(|(node, wish)| Some((view.nodes().get(node).filter(|it| it.live)?, wish)));
        let confirm = async |(node, wish): (NodeInfo, Wish)| {
            self.replicas.ask(&node.node_id, Ping, TIMEOUT).await.ok().map(|()| (member(node), wish))
        };
        let calls = Vec::from_iter(wishing.map(|(node, wish)| confirm((node.clone(), wish.clone()))));
        join_all(calls).await.into_iter().flatten().collect()
    }
}

/// The living members whose zone or capacity differs from the record's, as they are now.
pub fn reshaped(view: &ClusterView) -> impl Iterator<Item = Member> {
    let members = view.record().into_iter().flat_map(|record| record.members());
    members.filter_map(|known| {
        let node = view.nodes().get(&known.node_id).filter(|node| node.live)?;
        ((&node.zone, node.capacity) != (&known.zone, known.capacity)).then(|| member(node.clone()))
    })
}

/// The member that a node would be. The change gives it a writer id.
pub fn member(node: NodeInfo) -> Member {
    Member {
        node_id: node.node_id,
        generation_floor: node.generation,
        writer_id: WriterId::client(0),
        zone: node.zone,
        capacity: node.capacity,
        peer_address: node.addresses.grpc,
        left_behind: false,
    }
}
