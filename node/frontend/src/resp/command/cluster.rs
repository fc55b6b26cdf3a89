//! `CLUSTER`: who owns which slots. Any node answers for any key, so a client that routes by this saves a hop and one
//! that does not loses nothing.

use super::{Context, error::CommandError, number::integer};
use crate::{
    Command, Reply,
    resp::{
        plan::{Plan, answer::Answer},
        session::{Mode, Session},
        wire::{request::Request, writer::Writer},
    },
};
use shoal_node_base::{
    admin::{ClusterInfo, NodeAddress, NodeStatus, PeerLink, SlotRange},
    limits,
};

use shoal_proto::types::{NodeId, UnixMillis};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

/// Hash slots there are, as in Redis Cluster.
pub(super) const SLOTS: u16 = 16_384;

/// `CLUSTER COUNTKEYSINSLOT slot`: of the whole cluster, whichever node is asked.
pub(super) fn count_keys(request: &Request) -> Result<Plan, CommandError> {
    Ok(Plan::one(Command::Slot { slot: slot(request.argument(2))?, limit: 0 }, |reply, _| match reply {
        Reply::Slot(slot) => Answer::number(Some(slot.count)),
        _ => Answer::NULL,
    }))
}

/// `CLUSTER GETKEYSINSLOT slot count`, likewise.
pub(super) fn list_keys(request: &Request) -> Result<Plan, CommandError> {
    let count = u32::try_from(integer(request.argument(3))?);
    let limit = count.or(Err(CommandError::NotOffered("Invalid number of keys")))?.min(limits::SCAN_KEYS);
    Ok(Plan::one(Command::Slot { slot: slot(request.argument(2))?, limit }, |reply, _| match reply {
        Reply::Slot(slot) => Answer::keys(slot.keys),
        _ => Answer::NULL,
    }))
}

pub(super) fn slot(argument: &[u8]) -> Result<u16, CommandError> {
    let slot = u16::try_from(integer(argument)?).ok().filter(|slot| *slot < SLOTS);
    slot.ok_or(CommandError::NotOffered("Invalid slot"))
}

/// Whether the answer to `request` tells who owns which slots.
pub(in crate::resp) fn asks_for_map(request: &Request) -> bool {
    request.command().is_some_and(|row| row.head == "CLUSTER")
        && matches!(request.subcommand(), "SLOTS" | "SHARDS" | "NODES")
}

/// `CLUSTER subcommand`
pub(super) fn cluster(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    let (info, mode, writer) = (&*context.frontend.info, context.session.mode, &mut context.writer);
    if asks_for_map(request) {
        context.frontend.redirects.asks(&context.session.peer);
    }
    // Libraries give each node one role, and scan only primaries.
    let owners =
        if super::slots::takes_no_replicas(context.frontend, context.session) { 1 } else { usize::MAX };
    match (request.subcommand(), request.len()) {
        ("SLOTS", 2) => slots(told_slots(info, context.session, owners), writer),
        ("SHARDS", 2) => shards(info, mode, owners, writer),
        ("NODES", 2) => writer.text(&nodes(info, mode)),
        ("INFO", 2) => writer.text(&summary(info)),
        ("MYID", 2) => writer.bulk(info.me().redis_id.as_bytes()),
        ("REPLICAS", 3) => writer.array(0),
        ("LINKS", 2) => links(info, context.frontend.backend.now(), writer),
        ("KEYSLOT", 3) => {
            let single = context.frontend.backend.single_slot(context.session.keyspace);
            writer.integer(single.unwrap_or_else(|| info.key_slot(request.argument(2))).into());
        }
        _ => return Err(CommandError::arity(request)),
    }
    Ok(())
}

/// Every stream to another node, or from one, that stands.
fn links(info: &dyn ClusterInfo, now: UnixMillis, writer: &mut Writer<'_>) {
    let links = info.links();
    writer.array(links.len());
    for link in links {
        writer.map(6);
        let began = now.0.saturating_sub(link.age.as_millis() as u64);
        for (field, text) in
            [("direction", if link.dialled { "to" } else { "from" }), ("node", &info.redis_id(&link.node))]
        {
            writer.bulk(field.as_bytes());
            writer.bulk(text.as_bytes());
        }
        writer.bulk(b"create-time");
        writer.integer(i64::try_from(began).unwrap_or(i64::MAX));
        writer.bulk(b"events");
        writer.bulk(b"rw");
        // Bounded in operations and bytes, and allocated as they come.
        for field in ["send-buffer-allocated", "send-buffer-used"] {
            writer.bulk(field.as_bytes());
            writer.integer(0);
        }
    }
}

/// `ASKING`, and what has begun before its turn: every node serves everything anyway.
pub(super) fn accepted(context: &mut Context<'_>, _: &Request) -> Result<(), CommandError> {
    context.writer.ok();
    Ok(())
}

/// `READONLY`: the client chooses among the owners.
pub(super) fn readonly(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    context.session.reads_replicas = true;
    accepted(context, request)
}

/// `READWRITE`
pub(super) fn readwrite(context: &mut Context<'_>, request: &Request) -> Result<(), CommandError> {
    context.session.reads_replicas = false;
    accepted(context, request)
}

/// Every range with its owners as cluster clients are told them on a port with this `mode`.
pub(in crate::resp) fn told_ranges(info: &dyn ClusterInfo, mode: Mode) -> Vec<SlotRange> {
    let live = live_nodes(info);
    told(ranges(info, mode, &live), &live)
}

/// Leaves out the dead, for whom clients would wait when they read from any owner or ask again. They stay where a single node lives:
/// whoever knew no other would be cut off with it.
fn told(mut ranges: Vec<SlotRange>, live: &BTreeSet<NodeId>) -> Vec<SlotRange> {
    let owners = ranges.iter().flat_map(|range| &range.owners).map(|owner| &owner.node_id);
    let living = owners.filter(|owner| live.contains(*owner)).collect::<BTreeSet<_>>().len();
    if living > 1 {
        for range in &mut ranges {
            if range.owners.iter().any(|owner| live.contains(&owner.node_id)) {
                range.owners.retain(|owner| live.contains(&owner.node_id));
            }
        }
    }
    ranges
}

/// The ranges of `CLUSTER SLOTS`, with at most so many owners.
fn told_slots(info: &dyn ClusterInfo, session: &Session, most_owners: usize) -> Vec<SlotRange> {
    let mut ranges = told_ranges(info, session.mode);
    for range in &mut ranges {
        range.owners.truncate(most_owners);
        // phpredis gives no name. It crashes if a master without a replica redirects it to a new node, so each is its own replica.
        if session.mode == Mode::ClusterOnly && session.library.is_empty() {
            range.owners.extend_from_within(..);
        }
    }
    ranges
}

/// Clients take the first owner of a range for its master, and expect to reach all of them.
fn slots(ranges: Vec<SlotRange>, writer: &mut Writer<'_>) {
    writer.array(ranges.len());
    for range in &ranges {
        writer.array(2 + range.owners.len());
        writer.integer(i64::from(range.start));
        writer.integer(i64::from(range.end));
        for owner in &range.owners {
            writer.array(3);
            writer.bulk(owner.host.as_bytes());
            writer.integer(i64::from(owner.port));
            writer.bulk(owner.redis_id.as_bytes());
        }
    }
}

/// A shard is all ranges that have the same owners in the same order.
fn shards(info: &dyn ClusterInfo, mode: Mode, most_owners: usize, writer: &mut Writer<'_>) {
    let live = live_nodes(info);
    let mut ranges = ranges(info, mode, &live);
    ranges.iter_mut().for_each(|range| range.owners.truncate(most_owners));
    let mut shards: BTreeMap<Vec<&str>, Vec<&SlotRange>> = BTreeMap::new();
    for range in &ranges {
        shards
            .entry(range.owners.iter().map(|owner| owner.redis_id.as_str()).collect())
            .or_default()
            .push(range);
    }
    writer.array(shards.len());
    for ranges in shards.values() {
        writer.map(2);
        writer.bulk(b"slots");
        writer.array(2 * ranges.len());
        for range in ranges {
            writer.integer(i64::from(range.start));
            writer.integer(i64::from(range.end));
        }
        let owners = ranges.first().map_or(&[][..], |range| &range.owners);
        writer.bulk(b"nodes");
        writer.array(owners.len());
        for (place, owner) in owners.iter().enumerate() {
            // A node that rebuilds serves any key, and go-redis would send nothing to one that is `loading`.
            let health = if live.contains(&owner.node_id) { "online" } else { "fail" };
            shard_node(owner, place == 0, health, writer);
        }
    }
}

fn shard_node(node: &NodeAddress, first: bool, health: &str, writer: &mut Writer<'_>) {
    writer.map(7);
    let role = if first { "master" } else { "replica" };
    for (field, text) in [
        ("id", node.redis_id.as_str()),
        ("endpoint", &node.host),
        ("ip", &node.host),
        ("role", role),
        ("health", health),
    ] {
        writer.bulk(field.as_bytes());
        writer.bulk(text.as_bytes());
    }
    for (field, number) in [("port", i64::from(node.port)), ("replication-offset", 0)] {
        writer.bulk(field.as_bytes());
        writer.integer(number);
    }
}

/// One line per owner, all of them masters of the ranges they are first for.
fn nodes(info: &dyn ClusterInfo, mode: Mode) -> String {
    let live = live_nodes(info);
    let (me, ranges) = (told_me(info, mode), ranges(info, mode, &live));
    let epoch = info.status().epoch;
    let mut lines: BTreeMap<&str, (&NodeAddress, String)> =
        BTreeMap::from([(me.redis_id.as_str(), (&me, String::new()))]);
    for range in &ranges {
        for (place, owner) in range.owners.iter().enumerate() {
            let (_, slots) = lines.entry(&owner.redis_id).or_insert_with(|| (owner, String::new()));
            if place == 0 {
                let _ = if range.start == range.end {
                    write!(slots, " {}", range.start)
                } else {
                    write!(slots, " {}-{}", range.start, range.end)
                };
            }
        }
    }
    let mut text = String::new();
    for (id, (node, slots)) in &lines {
        let myself = if node.node_id == me.node_id { "myself," } else { "" };
        let up = node.node_id == me.node_id || live.contains(&node.node_id);
        let (failed, link) = if up { ("", "connected") } else { (",fail", "disconnected") };
        let (host, port) = (&node.host, node.port);
        let _ =
            writeln!(text, "{id} {host}:{port}@{port} {myself}master{failed} - 0 0 {epoch} {link}{slots}");
    }
    text
}

fn summary(info: &dyn ClusterInfo) -> String {
    let status = info.status();
    let live = live_nodes(info);
    let (mut assigned, mut failed) = (0, 0);
    for range in info.slot_ranges() {
        let slots = u32::from(range.end - range.start) + 1;
        assigned += slots;
        failed += if range.owners.iter().any(|owner| live.contains(&owner.node_id)) { 0 } else { slots };
    }
    let members = status.nodes.iter().filter(|node| node.member).count();
    let state = if assigned == u32::from(SLOTS) && failed == 0 { "ok" } else { "fail" };
    // They are served at ONE. Libraries refuse to connect to a cluster whose state is `fail`.
    let without_quorum = (info.keys_without_quorum() * f64::from(SLOTS)) as u32;
    format!(
        "cluster_enabled:1\r\ncluster_state:{state}\r\ncluster_slots_assigned:{assigned}\r\ncluster_slots_ok:{}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{failed}\r\ncluster_known_nodes:{}\r\ncluster_size:{members}\r\n\
         cluster_current_epoch:{}\r\ncluster_my_epoch:{}\r\ncluster_slots_without_quorum:{without_quorum}\r\n",
        assigned - failed,
        status.nodes.len(),
        status.epoch,
        status.epoch,
    )
}

/// All ranges, of each the owners that live first: one that does not is no master to send commands to.
fn ranges(info: &dyn ClusterInfo, mode: Mode, live: &BTreeSet<NodeId>) -> Vec<SlotRange> {
    let mut ranges = info.slot_ranges();
    if mode == Mode::ClusterOnly {
        use_cluster_ports(&mut ranges, &info.cluster_ports(), &told_me(info, mode));
    }
    for range in &mut ranges {
        range.owners.sort_by_key(|owner| !live.contains(&owner.node_id));
    }
    ranges
}

/// Leaves out the owners without a cluster port. A client that asked one of them for its map would stay on the RESP ports.
fn use_cluster_ports(ranges: &mut [SlotRange], ports: &BTreeMap<NodeId, u16>, me: &NodeAddress) {
    for range in ranges {
        range.owners.retain_mut(|owner| ports.get(&owner.node_id).map(|port| owner.port = *port).is_some());
        if range.owners.is_empty() {
            range.owners.push(me.clone());
        }
    }
}

/// This node, as clients on a port with this `mode` know it.
pub(in crate::resp) fn told_me(info: &dyn ClusterInfo, mode: Mode) -> NodeAddress {
    let me = info.me();
    let port = info.cluster_ports().remove(&me.node_id).filter(|_| mode == Mode::ClusterOnly);
    NodeAddress { port: port.unwrap_or(me.port), ..me }
}

pub(in crate::resp) fn live_nodes(info: &dyn ClusterInfo) -> BTreeSet<NodeId> {
    living(info.status().nodes, info.links())
}

/// Whom gossip believes alive, and whom a new stream shows to be: right after a start gossip believes nobody else.
fn living(nodes: Vec<NodeStatus>, links: Vec<PeerLink>) -> BTreeSet<NodeId> {
    let believed = nodes.into_iter().filter(|node| node.live).map(|node| node.info.node_id);
    let shown = links.into_iter().filter(|link| link.age < limits::FRESH_STREAM).map(|link| link.node);
    believed.chain(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resp::testing::ThreeNodes;
    use std::time::Duration;

    fn named(names: &[&str]) -> BTreeSet<NodeId> {
        names.iter().map(|name| NodeId::new(name).unwrap()).collect()
    }

    #[test]
    fn a_new_stream_shows_that_a_node_lives_before_gossip_believes_it() {
        let status = |live: &[&str]| -> Vec<NodeStatus> {
            let live = named(live);
            let nodes = ThreeNodes.status().nodes.into_iter();
            nodes.map(|node| NodeStatus { live: live.contains(&node.info.node_id), ..node }).collect()
        };
        let link = |name, age| PeerLink { node: NodeId::new(name).unwrap(), dialled: true, age };
        let streams = |age| vec![link("node-2", age), link("node-3", age)];
        let all = named(&["node-1", "node-2", "node-3"]);
        assert_eq!(living(status(&["node-1"]), streams(Duration::from_millis(300))), all);
        assert_eq!(living(status(&["node-1"]), streams(limits::FRESH_STREAM)), named(&["node-1"]));
    }

    #[test]
    fn the_cluster_port_names_only_owners_that_have_one() {
        let told = |ports: &[(&str, u16)]| {
            let ports = ports.iter().map(|(name, port)| (NodeId::new(name).unwrap(), *port)).collect();
            let mut ranges = ThreeNodes.slot_ranges();
            use_cluster_ports(&mut ranges, &ports, &NodeAddress { port: 11, ..ThreeNodes.me() });
            Vec::from_iter(ranges.iter().map(|it| Vec::from_iter(it.owners.iter().map(|owner| owner.port))))
        };
        assert_eq!(told(&[("node-1", 11), ("node-2", 12), ("node-3", 13)]), [[11, 12], [12, 13]]);
        assert_eq!(told(&[("node-1", 11), ("node-3", 13)]), [[11], [13]]);
        assert_eq!(told(&[("node-1", 11)]), [[11], [11]], "this node stands in");
    }

    #[test]
    fn nobody_is_told_of_one_node_alone() {
        let told = |live: &[&str]| {
            let live = named(live);
            let ranges = told(ranges(&ThreeNodes, Mode::Cluster, &live), &live);
            ranges
                .iter()
                .map(|range| range.owners.iter().map(|owner| owner.port).collect())
                .collect::<Vec<Vec<_>>>()
        };
        assert_eq!(told(&["node-1", "node-2", "node-3"]), [[1, 2], [2, 3]]);
        assert_eq!(told(&["node-1", "node-3"]), [[1], [3]], "who is dead would keep clients waiting");
        assert_eq!(told(&["node-2"]), [[2, 1], [2, 3]]);
    }
}
