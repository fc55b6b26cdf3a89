use super::*;
use proptest::prelude::*;
use shoal_membership::ring::table;
use shoal_node_base::testing::node_id;
use shoal_proto::types::{OwnerTable, Phase, Settings, Vnode, WriterId};

const VNODES: u16 = 64;

/// Three zones take turns.
pub(in crate::ring) fn member(number: usize) -> Member {
    Member {
        node_id: node_id(number),
        generation_floor: 0,
        writer_id: WriterId::member(number as u16 + 1).unwrap(),
        zone: format!("z{}", number % 3),
        capacity: 100,
        peer_address: String::new(),
        left_behind: false,
    }
}

pub(in crate::ring) fn founded(members: usize, replicas: usize) -> RingRecord {
    let members = Vec::from_iter((0..members).map(member));
    let table = table::found(&members, replicas, VNODES).unwrap();
    RingRecord::new(7, 1, Phase::New, members, table, Settings::default()).unwrap()
}

pub(in crate::ring) fn names(nodes: impl IntoIterator<Item = usize>) -> BTreeSet<NodeId> {
    nodes.into_iter().map(node_id).collect()
}

pub(in crate::ring) fn situation(members: usize, down: &[usize]) -> Situation {
    let living = names((0..members).filter(|node| !down.contains(node)));
    Situation { ready: living.clone(), living, rooms: BTreeMap::new(), replicas: 3 }
}

fn wishes(joining: impl IntoIterator<Item = usize>, leaving: impl IntoIterator<Item = usize>) -> Wishes {
    let joining = joining.into_iter().map(|node| (node_id(node), member(node))).collect();
    Wishes { joining, leaving: names(leaving), ..Wishes::default() }
}

fn finished(begun: RingRecord) -> RingRecord {
    std::iter::successors(Some(begun), change::advance).last().unwrap()
}

fn owners(record: &RingRecord, table: &OwnerTable, vnode: u16) -> BTreeSet<NodeId> {
    table.row(Vnode(vnode)).iter().map(|it| record.members()[usize::from(*it)].node_id.clone()).collect()
}

fn moved(begun: &RingRecord) -> usize {
    change::joiners(begun).values().map(Vec::len).sum()
}

#[test]
fn nine_nodes_join_and_leave_in_one_step_that_moves_the_least() {
    let least = usize::from(VNODES) * 3 * 9 / 12;
    let growing = plan(&founded(3, 3), &wishes(3..12, []), &situation(3, &[])).unwrap().unwrap();
    assert_eq!(plan(&growing, &wishes(3..12, []), &situation(12, &[])), Ok(None));
    assert_eq!(plan(&growing, &wishes([12], []), &situation(12, &[])), Err(ChangeError::UnderWay.into()));
    let shrinking =
        plan(&finished(growing.clone()), &wishes([], 3..12), &situation(12, &[])).unwrap().unwrap();
    assert_eq!([moved(&growing), moved(&shrinking)], [least, least]);
    assert_eq!(finished(shrinking).members().len(), 3);
}

#[test]
fn a_dead_member_gains_nothing_and_gets_its_share_once_it_is_back() {
    let begun = plan(&founded(6, 3), &wishes([], [2]), &situation(6, &[5])).unwrap().unwrap();
    assert!(!change::joiners(&begun).contains_key(&5), "it is the only other member of that zone");
    let (lopsided, even_out) = (finished(begun), Wishes { rebalances: true, ..Wishes::default() });
    let balanced = finished(plan(&lopsided, &even_out, &situation(6, &[])).unwrap().unwrap());
    assert_eq!(plan(&balanced, &even_out, &situation(6, &[])), Ok(None));
    assert_eq!(plan(&founded(4, 3), &wishes([], [0]), &situation(4, &[3])), Err(Obstacle::Dead(node_id(3))));
}

#[test]
fn copies_fall_and_vnodes_are_lost_only_where_that_is_accepted() {
    assert_eq!(
        plan(&founded(4, 3), &wishes([], [0, 1]), &situation(4, &[])),
        Err(Obstacle::FewerCopies(2, 3))
    );
    let (record, two_dead) = (founded(6, 3), situation(6, &[0, 1]));
    assert!(matches!(plan(&record, &wishes([6], []), &two_dead), Err(Obstacle::OutOfReach(_))));
    let stuck = plan(&record, &wishes([6], [0]), &situation(6, &[0])).unwrap().unwrap();
    let cut = plan(&stuck, &Wishes { accepts_loss: true, ..wishes([], [0, 1]) }, &two_dead).unwrap().unwrap();
    assert_eq!(BTreeSet::from_iter(cut.members().iter().map(|it| it.node_id.clone())), names(2..6));
}

#[test]
fn a_change_goes_on_without_the_vnodes_of_a_newcomer_that_is_gone() {
    let begun = plan(&founded(3, 3), &wishes(3..9, []), &situation(3, &[])).unwrap().unwrap();
    let trimmed = change::without(&begun, &[3].into()).unwrap();
    assert_eq!(trimmed.handover().map(|it| it.began), Some(2), "the others keep what they have copied");
    let before = change::joiners(&begun);
    assert!(
        change::joiners(&trimmed).iter().all(|(it, vnodes)| vnodes.iter().all(|v| before[it].contains(v)))
    );
    assert_eq!(finished(trimmed).index_of(&node_id(3)), None);
    assert_eq!(change::without(&begun, &(3..9).collect()), change::abandon(&begun));
}

#[test]
fn a_newcomer_that_is_removed_while_it_copies_holds_up_nobody() {
    let all = situation(9, &[]);
    let begun = plan(&founded(3, 3), &wishes(3..9, []), &all).unwrap().unwrap();
    let trimmed = plan(&begun, &wishes([], [3]), &all).unwrap().unwrap();
    assert_eq!(plan(&trimmed, &wishes([], [3]), &all), Ok(None));
    assert_eq!(plan(&trimmed, &wishes([], [0]), &all), Err(ChangeError::UnderWay.into()));
    let done = finished(trimmed);
    assert!(done.index_of(&node_id(3)).is_none() && done.members().len() > 3, "other newcomers stay");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn any_wishes_are_met_in_one_change_and_a_cut_off_moves_no_living_copy(
        (members, replicas) in (3usize..10, 1usize..6),
        (joining, leaving) in (0usize..5, proptest::collection::btree_set(0usize..10, 0..4)),
        down in proptest::collection::vec(0usize..10, 0..4),
        accepts_loss: bool,
    ) {
        let (record, situation) = (founded(members, replicas), situation(members, &down));
        let wishes = Wishes { accepts_loss, ..wishes(10..10 + joining, leaving) };
        let Ok(Some(next)) = plan(&record, &wishes, &situation) else { return Ok(()) };
        let done = finished(next.clone());
        prop_assert!(done.table().replicas() >= record.table().replicas());
        prop_assert!(wishes.leaving.iter().all(|node| done.index_of(node).is_none()));
        for vnode in 0..VNODES {
            let (old, new) = (owners(&record, record.table(), vnode), owners(&done, done.table(), vnode));
            if next.handover().is_none() {
                prop_assert!(accepts_loss && (&old - &wishes.leaving).is_subset(&new));
            } else {
                prop_assert!(wishes.are_met_by(&next) && (&new - &old).is_disjoint(&names(down.clone())));
            }
        }
    }
}
