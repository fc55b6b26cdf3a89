//! Which node comes first for each slot, as cluster clients are told.

use crate::resp::{
    command::{told_me, told_ranges},
    session::Mode,
};
use shoal_node_base::admin::{ClusterInfo, NodeAddress};
use shoal_proto::types::NodeId;
use std::{collections::BTreeMap, fmt::Write as _};

pub(super) const SLOTS: usize = 16_384;

/// The map of one port.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Map {
    /// This one, then the others.
    pub(super) nodes: Vec<First>,
    /// Places in `nodes`, by slot.
    pub(super) places: Vec<u16>,
    /// Most members seem to be dead. A node that is cut off comes first for everything, and must draw no clients.
    pub(super) is_of_minority: bool,
    /// This node has owned keys, and owns none now.
    pub(super) has_left: bool,
}

/// A node that comes first for some slots.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct First {
    pub(super) node: NodeId,
    /// Where its RESP frontend is.
    pub(super) address: String,
    /// For how many slots.
    pub(super) slots: usize,
    /// It has rebuilt its vnodes.
    pub(super) is_ready: bool,
    /// It grows with each of its starts.
    pub(super) generation: u64,
}

impl Map {
    /// `None` while there is no ring.
    pub(super) fn of(info: &dyn ClusterInfo, mode: Mode, has_left: bool) -> Option<Self> {
        let status = info.status();
        let members = || status.nodes.iter().filter(|node| node.member);
        let is_of_minority = 2 * members().filter(|node| node.live).count() < members().count();
        let infos = BTreeMap::from_iter(status.nodes.iter().map(|node| (&node.info.node_id, &node.info)));
        let first = |it: &NodeAddress| First {
            node: it.node_id.clone(),
            address: format!("{}:{}", it.host, it.port),
            slots: 0,
            is_ready: infos.get(&it.node_id).is_some_and(|info| info.ready),
            generation: infos.get(&it.node_id).map_or(0, |info| info.generation),
        };
        let mut nodes = vec![first(&told_me(info, mode))];
        let mut places = vec![0; SLOTS];
        let ranges = told_ranges(info, mode);
        for range in &ranges {
            let owner = range.owners.first()?;
            let known = nodes.iter().position(|first| first.node == owner.node_id);
            let place = known.unwrap_or_else(|| {
                nodes.push(first(owner));
                nodes.len() - 1
            });
            let slots = &mut places[usize::from(range.start)..=usize::from(range.end)];
            slots.fill(place as u16);
            nodes[place].slots += slots.len();
        }
        (!ranges.is_empty()).then_some(Self { nodes, places, is_of_minority, has_left })
    }

    pub(super) fn is_own(&self, slot: u16) -> bool {
        self.places[usize::from(slot)] == 0
    }

    pub(super) fn first(&self, slot: u16) -> &First {
        &self.nodes[usize::from(self.places[usize::from(slot)])]
    }

    /// Whether all that come first are ready for what they would be asked.
    pub(super) fn is_ready(&self) -> bool {
        self.nodes.iter().all(|first| first.is_ready || first.slots == 0)
    }

    /// Changes when a node with slots restarts. All nodes agree on it.
    pub(super) fn generations(&self) -> u64 {
        let with_slots = self.nodes.iter().filter(|first| first.slots > 0);
        with_slots.fold(0, |sum, first| sum.wrapping_add(first.generation))
    }

    /// Whether each node of `other` is in this map, too.
    pub(super) fn has_all_of(&self, other: &Self) -> bool {
        other.nodes.iter().all(|first| self.nodes.iter().any(|it| it.address == first.address))
    }

    pub(super) fn has_same_nodes(&self, other: &Self) -> bool {
        self.nodes.len() == other.nodes.len() && self.has_all_of(other)
    }

    /// The slots that another node comes first for in `after`, such as `0-15,32-47`, by their old and their new address.
    pub(super) fn moves_to<'a>(&'a self, after: &'a Self) -> BTreeMap<[&'a str; 2], String> {
        let mut moves = BTreeMap::<_, String>::new();
        let (ways, mut start) = (
            Vec::from_iter((0..SLOTS as u16).map(|slot| [self, after].map(|it| &*it.first(slot).address))),
            0,
        );
        for run in ways.chunk_by(|a, b| a == b) {
            if run[0][0] != run[0][1] {
                let slots = moves.entry(run[0]).or_default();
                let comma = if slots.is_empty() { "" } else { "," };
                let _ = write!(slots, "{comma}{start}-{}", start + run.len() - 1);
            }
            start += run.len();
        }
        moves
    }
}
