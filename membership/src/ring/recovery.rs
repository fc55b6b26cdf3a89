//! Pure: the cluster that the survivors of a lost majority form.
//!
//! No majority agrees on its first record, so it gets a new cluster id. That id tells which cluster it follows, and an old member that
//! returns adopts the record like any newer one. The epoch leaps, so that no fence of the old cluster is mistaken for one of the new.
//!
//! `shoal recover` has all members that answer adopt their newest record, and lists the vnodes that each holds in full. The
//! record keeps every such copy. Its epoch leaps by at least 1,000. The upper 40 bits of its cluster id are the old ones plus 1,
//! so old members and clients recognise it, while two recoveries of one cluster stay apart. One source suffices to fill its new
//! owners.

use super::{change::meets_every_quorum, digest, table};
use shoal_proto::types::{InvalidRecord, OwnerTable, Phase, RingRecord, Vnode};
use std::collections::{BTreeMap, BTreeSet};

/// The low bits of a cluster id tell recoveries of one cluster apart. Those above them count on with each recovery.
const OWN_BITS: u32 = 24;
/// How many recoveries a node may have missed.
const MISSED: u64 = 16;
/// The epoch leaps by at least this much, to a multiple of it.
const LEAP: u64 = 1_000;

/// The members that are left, each with the vnodes that it holds in full.
pub type Survivors = BTreeMap<u16, BTreeSet<Vnode>>;

/// What a recovery makes of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// The first record of the new cluster. The same record and survivors always give the same.
    pub record: RingRecord,
    /// The vnodes that no survivor holds.
    pub lost: Vec<Vnode>,
    /// The other vnodes of which the survivors may lack writes at QUORUM.
    pub incomplete: Vec<Vnode>,
}

/// Whether the cluster `new` was recovered from the cluster `old`.
#[must_use]
pub fn follows(new: u64, old: u64) -> bool {
    let recoveries = (new >> OWN_BITS).wrapping_sub(old >> OWN_BITS) & (u64::MAX >> OWN_BITS);
    (1..=MISSED).contains(&recoveries)
}

/// The cluster of the `survivors` alone. No copy is given up for the sake of balance: the next change of members restores that.
///
/// # Errors
/// Without survivors.
pub fn recover(old: &RingRecord, survivors: &Survivors) -> Result<Recovery, InvalidRecord> {
    let replicas = old.table().replicas().min(survivors.len());
    let (mut rows, mut lost, mut incomplete) = (Vec::new(), Vec::new(), Vec::new());
    for vnode in (0..old.table().vnodes()).map(Vnode) {
        let mut row = old.holders(vnode);
        row.retain(|owner| survivors.get(owner).is_some_and(|held| held.contains(&vnode)));
        row.truncate(replicas);
        if row.is_empty() {
            lost.push(vnode);
        } else if !meets_every_quorum(old.table().row(vnode), &row.iter().copied().collect()) {
            incomplete.push(vnode);
        }
        rows.push(row);
    }
    let kept = Vec::from_iter(survivors.keys().copied());
    table::fill(&mut rows, replicas, (old.members(), &kept), |_, _| false);
    let places = rows.iter().flatten().map(|owner| kept.partition_point(|other| other < owner) as u16);
    let table = OwnerTable::new(replicas, places.collect())?;
    let members = Vec::from_iter(kept.iter().map(|member| old.members()[usize::from(*member)].clone()));
    let epoch = (old.epoch() + LEAP).next_multiple_of(LEAP);
    let named =
        |id| RingRecord::new(id, epoch, Phase::New, members.clone(), table.clone(), old.settings().clone());
    let own = digest(&named(old.cluster_id())?) >> (u64::BITS - OWN_BITS);
    let id = ((old.cluster_id() >> OWN_BITS) + 1) << OWN_BITS | own.max(1);
    Ok(Recovery { record: named(id)?, lost, incomplete })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::{Member, NodeId, Settings, WriterId};

    fn founded(cluster_id: u64) -> RingRecord {
        let members = Vec::from_iter((1..=9).map(|number| Member {
            node_id: NodeId::new(&format!("n{number}")).unwrap(),
            generation_floor: 0,
            writer_id: WriterId::member(number).unwrap(),
            zone: format!("z{}", number % 3),
            capacity: 100,
            peer_address: String::new(),
            left_behind: false,
        }));
        let table = table::found(&members, 3, 32).unwrap();
        RingRecord::new(cluster_id, 999, Phase::New, members, table, Settings::default()).unwrap()
    }

    fn holding(record: &RingRecord, members: impl IntoIterator<Item = u16>) -> Survivors {
        let held =
            |member| (0..32).map(Vnode).filter(|it| record.table().row(*it).contains(&member)).collect();
        members.into_iter().map(|member| (member, held(member))).collect()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn every_surviving_copy_stays_and_the_loss_is_told(left in prop::collection::btree_set(0_u16..9, 1..5)) {
            let old = founded(7);
            let Recovery { record, lost, incomplete } = recover(&old, &holding(&old, left.clone())).unwrap();
            prop_assert_eq!((record.epoch(), record.table().replicas()), (2_000, left.len().min(3)));
            for vnode in (0..32).map(Vnode) {
                let holders = Vec::from_iter(old.table().row(vnode).iter().filter(|it| left.contains(it)));
                let is_owner = |holder: &&u16| {
                    let index = record.index_of(&old.members()[usize::from(**holder)].node_id);
                    record.table().row(vnode).contains(&index.unwrap())
                };
                prop_assert!(holders.iter().all(is_owner));
                prop_assert_eq!((lost.contains(&vnode), incomplete.contains(&vnode)), (holders.is_empty(), holders.len() == 1));
            }
        }
    }

    #[test]
    fn a_recovered_cluster_follows_those_before_it_and_no_other() {
        for first in [7, u64::MAX] {
            let old = founded(first);
            let [one, other] = [0, 1].map(|member| recover(&old, &holding(&old, [member])).unwrap().record);
            let again = recover(&one, &holding(&one, [0])).unwrap().record.cluster_id();
            let [one, other] = [one.cluster_id(), other.cluster_id()];
            assert!(follows(one, first) && follows(again, one) && follows(again, first));
            assert!(one != other && !follows(one, other) && !follows(first, one) && !follows(first, first));
        }
    }
}
