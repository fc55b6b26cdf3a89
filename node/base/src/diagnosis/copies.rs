//! A cluster that has too few members for its setting `replicas`, as when all nodes name one seed.

use super::{Cause, kinds::Kind, names};
use shoal_membership::{ClusterView, NodeInfo};

#[derive(Debug, PartialEq, Eq)]
pub struct FewCopies {
    members: usize,
    wanted: usize,
    /// Living gateways that could make up the number, and do not join by themselves.
    gateways: Vec<String>,
}

impl FewCopies {
    /// With more members than copies, an operator has chosen the number.
    pub fn of(view: &ClusterView, wanted: usize) -> Option<Self> {
        let (record, members) = (view.record()?, view.members().len());
        let is_idle = |node: &&NodeInfo| {
            node.live
                && record.index_of(&node.node_id).is_none()
                && !view.wishes().contains_key(&node.node_id)
        };
        let gateways = view.nodes().values().filter(is_idle).map(|node| node.node_id.to_string());
        (members < wanted && members == record.table().replicas() && record.handover().is_none())
            .then(|| Self { members, wanted, gateways: gateways.take(wanted - members).collect() })
    }

    /// Whoever starts one node expects one copy.
    pub fn degrades(&self) -> bool {
        !self.gateways.is_empty()
    }

    pub fn cause(&self) -> Cause {
        let Self { members, wanted, gateways } = self;
        let mut problem =
            format!("each key has only {members} of the {wanted} copies that replicas asks for");
        let remedy = if gateways.is_empty() {
            format!("Add nodes with `shoal serve --join`, or set replicas = {members}")
        } else {
            problem +=
                &format!(": a node that is no seed holds no keys until it joins ({})", names(gateways));
            format!("Run `shoal plan --join {} --apply`", gateways.join(" --join "))
        };
        Cause { kind: Kind::FewCopies.name().into(), nodes: gateways.clone(), problem, remedy: Some(remedy) }
    }
}
