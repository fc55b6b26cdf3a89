//! Facts about nodes as messages of gRPC. Rust lets only this crate or `shoal-proto` implement these conversions.

use super::{NodeStatus, TopologyNode};
use shoal_proto::wire::{admin::v1 as admin, kv::v1 as kv};

impl From<NodeStatus> for admin::Node {
    fn from(node: NodeStatus) -> Self {
        Self {
            node_id: node.info.node_id.to_string(),
            generation: node.info.generation,
            zone: node.info.zone,
            member: node.member,
            live: node.live,
            ready: node.info.ready,
            owned_vnodes: node.owned_vnodes,
            resp_address: node.info.addresses.resp,
            http_address: node.info.addresses.http,
            grpc_address: node.info.addresses.grpc,
            gossip_address: node.info.addresses.gossip,
            report: None,
        }
    }
}

impl From<TopologyNode> for kv::TopologyNode {
    fn from(node: TopologyNode) -> Self {
        Self {
            node_id: node.node_id.to_string(),
            zone: node.zone,
            grpc_address: node.grpc_address,
            live: node.live,
            ready: node.ready,
            member: node.member,
            capacity: node.capacity,
        }
    }
}
