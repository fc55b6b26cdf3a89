//! Some time after the faults have ended, a living majority has finished every change, and its record agrees with the
//! settings of the nodes.

use shoal_proto::types::{NodeId, Phase, RingRecord};
use std::collections::BTreeSet;

/// What the settings of a node and its operator want it to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It has `--join`, or is a first member that was never away.
    Member,
    /// It was told to leave.
    Leaver,
    /// It may have been removed, and has no `--join`.
    Any,
}

/// A living node.
#[derive(Debug, Clone)]
pub(crate) struct Living {
    pub(crate) id: NodeId,
    pub(crate) zone: String,
    pub(crate) capacity: u32,
    pub(crate) role: Role,
    /// Of the record that it has adopted.
    pub(crate) number: Option<(u64, Phase)>,
    /// What its checks object to.
    pub(crate) problem: Option<String>,
}

/// Says what is still amiss, given the newest record and the copies that keys are to have.
pub(crate) fn check(record: &RingRecord, copies: usize, nodes: &[Living]) -> Result<(), String> {
    if record.handover().is_some() {
        return Err(format!("a change stays in phase {}", record.phase().number()));
    }
    if let Some(dead) = record.members().iter().find(|it| nodes.iter().all(|node| node.id != it.node_id)) {
        return Err(format!("{} is dead, and still a member", dead.node_id));
    }
    nodes.iter().try_for_each(|node| check_node(record, node).map_err(|why| format!("{} {why}", node.id)))?;
    if record.table().replicas() != copies {
        return Err(format!("keys have {} copies", record.table().replicas()));
    }
    // With more copies, a zone may have too few members for its share.
    if copies <= 3 { check_zones(record) } else { Ok(()) }
}

fn check_node(record: &RingRecord, node: &Living) -> Result<(), String> {
    match (record.members().iter().find(|it| it.node_id == node.id), node.role) {
        (None, Role::Member) => Err("is no member".into()),
        (Some(_), Role::Leaver) => Err("has not left".into()),
        (Some(it), _) if (&it.zone, it.capacity) != (&node.zone, node.capacity) => Err(format!(
            "has zone {} and capacity {}, but the record says {} and {}",
            node.zone, node.capacity, it.zone, it.capacity
        )),
        _ if node.number != Some(record.number()) => {
            Err(format!("has the record {:?} instead of {:?}", node.number, record.number()))
        }
        _ => node.problem.as_ref().map_or(Ok(()), |problem| Err(format!("says: {problem}"))),
    }
}

/// A zone that is only named in the record protects no key.
fn check_zones(record: &RingRecord) -> Result<(), String> {
    let zones = BTreeSet::from_iter(record.members().iter().map(|it| &it.zone));
    let most = record.table().replicas().div_ceil(zones.len());
    for (owners, zone) in
        record.table().rows().flat_map(|owners| zones.iter().map(move |zone| (owners, zone)))
    {
        let count = owners.iter().filter(|it| record.members()[usize::from(**it)].zone == **zone).count();
        if count > most {
            return Err(format!("a vnode has {count} owners in {zone}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Member, OwnerTable, Settings, WriterId};

    /// Four members, of which the first and the last share a zone.
    fn nodes() -> Vec<Living> {
        let node = |number: usize| Living {
            id: NodeId::new(&format!("n{number}")).unwrap(),
            zone: format!("z{}", number % 3),
            capacity: 100,
            role: Role::Member,
            number: Some((1, Phase::New)),
            problem: None,
        };
        (0..4).map(node).collect()
    }

    fn record(owners: [u16; 6]) -> RingRecord {
        let members = nodes().into_iter().zip(1..).map(|(node, writer)| Member {
            node_id: node.id,
            generation_floor: 0,
            writer_id: WriterId::member(writer).unwrap(),
            zone: node.zone,
            capacity: node.capacity,
            peer_address: String::new(),
            left_behind: false,
        });
        let table = OwnerTable::new(3, owners.into()).unwrap();
        RingRecord::new(7, 1, Phase::New, members.collect(), table, Settings::default()).unwrap()
    }

    #[test]
    fn the_record_has_to_agree_with_the_living_nodes() {
        let amiss = |change: fn(&mut Vec<Living>)| {
            let mut nodes = nodes();
            change(&mut nodes);
            check(&record([0, 1, 2, 1, 2, 3]), 3, &nodes).err().unwrap_or_default()
        };
        assert_eq!(amiss(|_| ()), "");
        assert_eq!(amiss(|nodes| nodes.truncate(3)), "n3 is dead, and still a member");
        assert_eq!(amiss(|nodes| nodes[1].role = Role::Leaver), "n1 has not left");
        assert_eq!(amiss(|nodes| nodes[1].problem = Some("no".into())), "n1 says: no");
        assert!(amiss(|nodes| nodes[1].capacity = 50).starts_with("n1 has zone z1 and capacity 50"));
        assert!(amiss(|nodes| nodes[1].number = None).starts_with("n1 has the record None"));
    }

    #[test]
    fn only_a_node_without_join_may_stay_a_gateway() {
        let beside = |role| {
            let gateway = Living { id: NodeId::new("g").unwrap(), role, ..nodes().remove(0) };
            check(&record([0, 1, 2, 1, 2, 3]), 3, &[nodes(), vec![gateway]].concat())
        };
        assert_eq!([beside(Role::Any), beside(Role::Member)], [Ok(()), Err("g is no member".into())]);
    }

    #[test]
    fn owners_are_spread_over_the_zones() {
        assert_eq!(check(&record([0, 1, 2, 0, 2, 3]), 3, &nodes()), Err("a vnode has 2 owners in z0".into()));
    }
}
