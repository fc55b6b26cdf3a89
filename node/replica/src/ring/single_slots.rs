//! Pure: chooses the slot of a single-slot database.

use shoal_membership::ring::{SLOTS, vnode_of_slot};
use shoal_proto::types::{DATABASES, Keyspace, OwnerTable, Settings};

/// A slot for `keyspace` whose leader leads the fewest such databases, in a vnode that has the fewest. Regions have their own tables,
/// and must choose alike even at the same moment: without a `table`, the keyspace alone decides.
pub fn choose_slot(keyspace: Keyspace, settings: &Settings, table: Option<&OwnerTable>) -> u16 {
    let first = (keyspace.index() * usize::from(SLOTS) / DATABASES) as u16;
    let Some(table) = table else { return first };
    let vnode = |slot| vnode_of_slot(slot, table.vnodes());
    let taken = Vec::from_iter(settings.single_slots().iter().map(|(_, slot)| vnode(slot)));
    let rivals = |slot: &u16| {
        let leader = table.row(vnode(*slot)).first();
        let same_leader = taken.iter().filter(|other| table.row(**other).first() == leader);
        (same_leader.count(), taken.iter().filter(|other| **other == vnode(*slot)).count())
    };
    let step = usize::from(SLOTS / table.vnodes());
    (first..SLOTS).chain(0..first).step_by(step).min_by_key(rivals).unwrap_or(first)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_base::testing::view_of;
    use std::collections::BTreeSet;

    #[test]
    fn databases_get_different_leaders_until_all_lead_and_always_different_vnodes() {
        let view = view_of(5, 3, 64);
        let (table, mut settings) = (view.record().unwrap().table(), Settings::default());
        let (mut leaders, mut vnodes) = (BTreeSet::new(), BTreeSet::new());
        for keyspace in Keyspace::all() {
            let slot = choose_slot(keyspace, &settings, Some(table));
            settings = settings.with_single_slot(keyspace, Some(slot), 1);
            assert!(vnodes.insert(vnode_of_slot(slot, 64)));
            assert_eq!(leaders.insert(table.row(vnode_of_slot(slot, 64))[0]), keyspace.index() < 5);
        }
    }
}
