use super::*;
use proptest::prelude::*;
use shoal_proto::types::{NodeId, WriterId};
use std::collections::BTreeMap;

const VNODES: u16 = 1_024;
const REPLICAS: usize = 3;
const SIZES: [usize; 8] = [3, 4, 5, 7, 12, 30, 60, 100];

/// A member that no other number names.
fn member(number: usize, zone: usize, capacity: u32) -> Member {
    Member {
        node_id: NodeId::new(&format!("node-{number}")).unwrap(),
        generation_floor: 0,
        writer_id: WriterId::member(number as u16 + 1).unwrap(),
        zone: format!("zone-{zone}"),
        capacity,
        peer_address: String::new(),
        left_behind: false,
    }
}

/// Members numbered from 0, dealt to the zones in turn.
fn cluster(size: usize, zones: usize, unequal: bool) -> Vec<Member> {
    let capacity = |i: usize| if unequal { [100, 400, 50, 230, 75, 310, 120][i % 7] } else { 100 };
    (0..size).map(|i| member(i, i % zones, capacity(i))).collect()
}

fn change(table: &OwnerTable, before: &[Member], after: &[Member], replicas: usize) -> OwnerTable {
    edit(Previous { table, places: &places(before, after) }, after, replicas).unwrap()
}

/// The cluster of this size and its table, grown from three nodes one by one.
fn grown(size: usize, zones: usize, unequal: bool) -> (Vec<Member>, OwnerTable) {
    let members = cluster(size, zones, unequal);
    let seeds = found(&members[..3], REPLICAS, VNODES).unwrap();
    let table = (4..=size).fold(seeds, |table, n| change(&table, &members[..n - 1], &members[..n], REPLICAS));
    (members, table)
}

fn held(table: &OwnerTable, members: usize) -> Vec<usize> {
    let mut held = vec![0; members];
    for owner in table.places() {
        held[usize::from(*owner)] += 1;
    }
    held
}

fn firsts(table: &OwnerTable, members: usize) -> Vec<usize> {
    let mut firsts = vec![0; members];
    for row in table.rows() {
        firsts[usize::from(row[0])] += 1;
    }
    firsts
}

fn zone_sizes<'a>(members: impl Iterator<Item = &'a Member>) -> BTreeMap<&'a str, usize> {
    let mut sizes = BTreeMap::new();
    for member in members {
        *sizes.entry(member.zone.as_str()).or_default() += 1;
    }
    sizes
}

/// `ceil(N / zones)`, or what small zones make necessary.
fn cap(members: &[Member], replicas: usize) -> usize {
    let sizes = zone_sizes(members.iter());
    let fits = |cap: &usize| sizes.values().map(|size| *size.min(cap)).sum::<usize>() >= replicas;
    (replicas.div_ceil(sizes.len())..).find(fits).unwrap()
}

/// Holdings in whole vnodes cannot be nearer to an ideal than the whole numbers around it. Beyond that, 4 % are allowed.
fn near(whole: usize, ideal: f64) -> bool {
    (whole as f64 - ideal).abs() < 1.0 || (whole as f64 / ideal - 1.0).abs() <= 0.04
}

fn check(table: &OwnerTable, members: &[Member], replicas: usize) {
    let replicas = replicas.min(members.len());
    assert_eq!(table.replicas(), replicas);
    let cap = cap(members, replicas);
    for row in table.rows() {
        let mut distinct = row.to_vec();
        distinct.sort_unstable();
        distinct.dedup();
        assert_eq!(distinct.len(), replicas, "{row:?}");
        let sizes = zone_sizes(row.iter().map(|owner| &members[usize::from(*owner)]));
        assert!(sizes.values().all(|size| *size <= cap), "{row:?} has more than {cap} owners in a zone");
    }
    let targets = targets(members, replicas, table.vnodes()).unwrap();
    let held = held(table, members.len());
    for (member, (held, target)) in held.iter().zip(&targets).enumerate() {
        assert!(near(*held, *target), "member {member} holds {held} instead of {target}");
    }
    let capacity: u32 = members.iter().map(|member| member.capacity).sum();
    for (member, first) in firsts(table, members.len()).into_iter().enumerate() {
        let ideal = f64::from(table.vnodes()) * f64::from(members[member].capacity) / f64::from(capacity);
        assert!(near(first, ideal), "member {member} comes first in {first} instead of {ideal} vnodes");
    }
}

/// Replicas that have to be copied.
fn moved(old: &OwnerTable, new: &OwnerTable, places: &[Option<u16>]) -> usize {
    let news = |(old, new): (&[u16], &[u16])| {
        let kept: Vec<u16> = old.iter().filter_map(|owner| places[usize::from(*owner)]).collect();
        new.iter().filter(|owner| !kept.contains(owner)).count()
    };
    old.rows().zip(new.rows()).map(news).sum()
}

/// Replicas that any table for these members would have to copy: the sum of what targets rise by.
fn minimum(before: &[Member], after: &[Member]) -> f64 {
    let old = targets(before, REPLICAS, VNODES).unwrap();
    let mut had = vec![0.0; after.len()];
    for (old, place) in old.iter().zip(places(before, after)) {
        if let Some(place) = place {
            had[usize::from(place)] = *old;
        }
    }
    targets(after, REPLICAS, VNODES).unwrap().iter().zip(had).map(|(new, had)| (new - had).max(0.0)).sum()
}

/// The change of a table from one membership to another, checked; no more than `factor` times the minimum moves, give
/// or take what comes of whole vnodes: one for every member whose holdings grow.
fn check_change(table: &OwnerTable, before: &[Member], after: &[Member], factor: f64) -> OwnerTable {
    let new = change(table, before, after, REPLICAS);
    check(&new, after, REPLICAS);
    let places = places(before, after);
    let mut had = vec![0; after.len()];
    for (place, held) in places.iter().zip(held(table, before.len())) {
        if let Some(place) = place {
            had[usize::from(*place)] = held;
        }
    }
    let growing = held(&new, after.len()).iter().zip(had).filter(|(now, had)| *now > had).count();
    let (moved, minimum) = (moved(table, &new, &places), minimum(before, after));
    assert!(
        moved as f64 <= factor * minimum + growing as f64,
        "{} to {} members: {moved} moved, {minimum} needed",
        before.len(),
        after.len()
    );
    new
}

/// Homes that move, and those that have to: the sum of what members gain.
fn moved_homes(old: &OwnerTable, new: &OwnerTable, places: &[Option<u16>]) -> (usize, usize) {
    let (mut moved, mut gains) = (0, BTreeMap::<Option<u16>, i64>::new());
    for (from, to) in old.rows().zip(new.rows()).map(|(old, new)| (places[usize::from(old[0])], Some(new[0])))
    {
        moved += usize::from(from != to);
        *gains.entry(from).or_default() -= 1;
        *gains.entry(to).or_default() += 1;
    }
    (moved, gains.values().map(|gain| (*gain).max(0) as usize).sum())
}

fn shapes() -> impl Iterator<Item = (usize, bool)> {
    (1..=3).flat_map(|zones| [(zones, false), (zones, true)])
}

#[test]
fn tables_in_one_zone_are_good_when_founded_joined_and_left() {
    check_life(1);
}

#[test]
fn tables_in_two_zones_are_good_when_founded_joined_and_left() {
    check_life(2);
}

#[test]
fn tables_in_three_zones_are_good_when_founded_joined_and_left() {
    check_life(3);
}

fn check_life(zones: usize) {
    for unequal in [false, true] {
        for size in SIZES {
            let members = cluster(size + 1, zones, unequal);
            let table = found(&members[..size], REPLICAS, VNODES).unwrap();
            check(&table, &members[..size], REPLICAS);
            let ranges = slot_ranges(&table).len();
            assert!(ranges <= 6 * size, "{size} nodes in {zones} zones: {ranges} ranges");

            let table = check_change(&table, &members[..size], &members, 1.15);

            let mut rest = members.clone();
            rest.remove(size / 2);
            // A vnode in two zones has two owners in the one and one in the other. Where the leaver was that one, its
            // zone must provide the next, even if only members of the other zone are to gain: one of them must then
            // take over elsewhere, which moves two replicas for the one that was lost.
            let factor = if zones == 2 { 2.0 } else { 1.45 };
            check_change(&table, &members, &rest, factor);
        }
    }
}

#[test]
fn a_grown_cluster_is_as_good_as_a_founded_one() {
    for (zones, unequal) in shapes() {
        let (members, table) = grown(30, zones, unequal);
        check(&table, &members, REPLICAS);
        let ranges = slot_ranges(&table).len();
        assert!(ranges <= 400, "{zones} zones: {ranges} ranges");
        let mut after = members.clone();
        after.remove(11);
        let table = check_change(&table, &members, &after, 1.45);
        let ranges = slot_ranges(&table).len();
        assert!(ranges <= 400, "{zones} zones: {ranges} ranges after a leave");
    }
}

#[test]
fn first_owners_are_balanced_at_thirty_nodes() {
    let (members, table) = grown(30, 1, false);
    let fair = f64::from(VNODES) / members.len() as f64;
    assert!(firsts(&table, members.len()).into_iter().all(|first| (first as f64 / fair - 1.0).abs() <= 0.07));
}

#[test]
fn homes_follow_capacity_where_zones_or_the_number_of_copies_leave_no_choice_of_owners() {
    let homes = |members: &[Member]| firsts(&found(members, REPLICAS, VNODES).unwrap(), members.len());
    assert_eq!(homes(&[member(0, 0, 100), member(1, 0, 100), member(2, 0, 200)]), [256, 256, 512]);
    assert!(homes(&cluster(4, 3, false)).into_iter().all(|homes| near(homes, 256.0)));
}

#[test]
fn three_nodes_are_three_ranges() {
    let table = found(&cluster(3, 3, false), REPLICAS, VNODES).unwrap();
    let owners: Vec<Vec<u16>> = slot_ranges(&table).into_iter().map(|range| range.owners).collect();
    assert_eq!(owners, [[1, 2, 0], [2, 0, 1], [0, 1, 2]]);
}

#[test]
fn targets_are_fair_where_zones_and_rows_allow() {
    let of = |members: &[(usize, u32)], replicas| {
        let members: Vec<Member> =
            members.iter().enumerate().map(|(i, (zone, capacity))| member(i, *zone, *capacity)).collect();
        targets(&members, replicas, 1_000).unwrap()
    };
    // Four nodes in three zones cannot be equal.
    assert_eq!(of(&[(0, 100), (0, 100), (1, 100), (2, 100)], 3), [500.0, 500.0, 1_000.0, 1_000.0]);
    // A node holds at most one replica of a vnode, however large it is.
    assert_eq!(of(&[(0, 400), (0, 50), (0, 50)], 2), [1_000.0, 500.0, 500.0]);
    // Capacity counts within a zone that is full and between zones that are not.
    assert_eq!(of(&[(0, 300), (0, 100), (1, 100), (2, 700)], 3), [750.0, 250.0, 1_000.0, 1_000.0]);
    assert_eq!(of(&[(0, 200), (1, 100), (1, 100), (2, 100)], 2), [800.0, 400.0, 400.0, 400.0]);
    // Zones too small for their part leave it to others.
    assert_eq!(of(&[(0, 100), (1, 100), (2, 100), (2, 100), (2, 100)], 5), [1_000.0; 5]);
}

#[test]
fn equal_inputs_give_equal_tables() {
    let members = cluster(13, 3, true);
    let before = found(&members[..12], REPLICAS, VNODES).unwrap();
    assert_eq!(before, found(&members[..12], REPLICAS, VNODES).unwrap());
    let after = change(&before, &members[..12], &members, REPLICAS);
    assert_eq!(after, change(&before, &members[..12], &members, REPLICAS));
}

#[test]
fn what_does_not_change_stays() {
    let (members, table) = grown(12, 3, true);
    assert_eq!(change(&table, &members, &members, REPLICAS), table);
}

#[test]
fn replicas_follow_the_members() {
    let members = cluster(4, 1, false);
    let mut table = found(&members[..1], REPLICAS, VNODES).unwrap();
    check(&table, &members[..1], REPLICAS);
    for (before, after) in [(1, 2), (2, 3), (3, 4), (4, 3), (3, 2), (2, 1)] {
        table = change(&table, &members[..before], &members[..after], REPLICAS);
        check(&table, &members[..after], REPLICAS);
    }
}

#[test]
fn a_new_zone_takes_its_part_and_leaves_ranges_long() {
    let mut members = cluster(12, 2, false);
    let mut table = found(&members, REPLICAS, VNODES).unwrap();
    for number in 12..15 {
        let before = members.clone();
        members.push(member(number, 2, 100));
        table = check_change(&table, &before, &members, 1.15);
    }
    let ranges = slot_ranges(&table).len();
    assert!(ranges <= 300, "{ranges} ranges");
}

#[test]
fn a_member_that_comes_back_under_its_name_has_nothing() {
    let members = cluster(4, 1, false);
    let table = found(&members, REPLICAS, VNODES).unwrap();
    let mut places = places(&members, &members);
    places[1] = None;
    let new = edit(Previous { table: &table, places: &places }, &members, REPLICAS).unwrap();
    check(&new, &members, REPLICAS);
    assert_eq!(moved(&table, &new, &places), held(&new, members.len())[1]);
}

#[test]
fn impossible_inputs_are_refused() {
    let members = cluster(3, 1, false);
    assert_eq!(found(&[], REPLICAS, VNODES), Err(TableError::Members(0)));
    assert_eq!(found(&members, 0, VNODES), Err(InvalidRecord::Replicas(0).into()));
    assert_eq!(
        found(&members, MAX_REPLICAS + 1, VNODES),
        Err(InvalidRecord::Replicas(MAX_REPLICAS + 1).into())
    );
    for vnodes in [0, 1_000, 32_768] {
        assert_eq!(found(&members, REPLICAS, vnodes), Err(InvalidRecord::Vnodes(vnodes.into()).into()));
    }
    assert_eq!(found(&[member(0, 0, 100), member(1, 0, 0)], REPLICAS, VNODES), Err(TableError::Capacity(1)));
    let table = found(&members, REPLICAS, VNODES).unwrap();
    for places in [&[Some(0), Some(1)][..], &[Some(0), Some(1), Some(1)], &[Some(0), Some(1), Some(3)]] {
        assert_eq!(edit(Previous { table: &table, places }, &members, REPLICAS), Err(TableError::Places));
    }
}

#[derive(Debug, Clone)]
enum Step {
    Join { zone: usize, capacity: u32 },
    Leave { member: prop::sample::Index },
    Resize { member: prop::sample::Index, capacity: u32 },
    Relocate { member: prop::sample::Index, zone: usize },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let index = any::<prop::sample::Index>;
    prop::collection::vec(
        prop_oneof![
            3 => (0..4_usize, 50..=400_u32).prop_map(|(zone, capacity)| Step::Join { zone, capacity }),
            2 => index().prop_map(|member| Step::Leave { member }),
            1 => (index(), 50..=400_u32).prop_map(|(member, capacity)| Step::Resize { member, capacity }),
            1 => (index(), 0..4_usize).prop_map(|(member, zone)| Step::Relocate { member, zone }),
        ],
        1..4,
    )
}

fn take(step: Step, members: &mut Vec<Member>, next: &mut usize) {
    let zone_name = |zone| format!("zone-{zone}");
    match step {
        Step::Join { zone, capacity } => {
            members.push(member(*next, zone, capacity));
            *next += 1;
        }
        Step::Leave { member } if members.len() > 1 => drop(members.remove(member.index(members.len()))),
        Step::Leave { .. } => {}
        Step::Resize { member, capacity } => {
            let at = member.index(members.len());
            members[at].capacity = capacity;
        }
        Step::Relocate { member, zone } => {
            let at = member.index(members.len());
            members[at].zone = zone_name(zone);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn any_change_leads_to_a_good_table(
        size in 1..16_usize,
        vnodes in prop::sample::select(vec![1_u16, 16, 128, 1_024]),
        changes in prop::collection::vec((steps(), 1..=5_usize), 1..5),
    ) {
        let mut members = cluster(size, 3, true);
        let mut next = size;
        let mut table = found(&members, REPLICAS, vnodes).unwrap();
        check(&table, &members, REPLICAS);
        for (steps, replicas) in changes {
            let before = members.clone();
            for step in steps {
                take(step, &mut members, &mut next);
            }
            let new = change(&table, &before, &members, replicas);
            check(&new, &members, replicas);
            table = new;
        }
    }

    /// A member that gains some homes and loses others needs room for both while the change lasts.
    #[test]
    fn homes_move_straight_to_the_members_that_gain_and_not_at_all_for_another_number_of_copies(
        size in 3..9_usize,
        zones in prop::sample::select(vec![1, 3]),
        unequal: bool,
    ) {
        let all = cluster(size + 1, zones, unequal);
        let (members, table) = (&all[..size], found(&all[..size], REPLICAS, VNODES).unwrap());
        let mut replaced = members.to_vec();
        replaced.push(Member { node_id: all[size].node_id.clone(), ..replaced[1].clone() });
        replaced.remove(1);
        let (mut rest, mut larger) = (members.to_vec(), members.to_vec());
        rest.remove(size / 2);
        larger[0].capacity *= 2;
        let changes = [&all[..], &replaced, &rest, &larger].map(|after| (after, REPLICAS));
        for (after, replicas) in changes.into_iter().chain([(members, 2), (members, 4)]) {
            let new = change(&table, members, after, replicas);
            check(&new, after, replicas);
            let (moved, needed) = moved_homes(&table, &new, &places(members, after));
            prop_assert!(moved <= needed + 1 + needed / 20, "{} moved, {} needed", moved, needed);
            prop_assert!(after != members || needed == 0);
        }
    }

    /// Max-min fairness: only a limit keeps a member from as much per unit of capacity as any other.
    #[test]
    fn targets_are_as_fair_as_the_limits_allow(
        shape in prop::collection::vec((0..4_usize, 50..=400_u32), 1..40),
        replicas in 1..=5_usize,
    ) {
        let members: Vec<Member> = shape.iter().enumerate().map(|(i, (zone, capacity))| member(i, *zone, *capacity)).collect();
        let replicas = replicas.min(members.len());
        let targets = targets(&members, replicas, VNODES).unwrap();
        let (rows, room) = (f64::from(VNODES), f64::from(VNODES) * cap(&members, replicas) as f64);
        let sum = |zone: &str| -> f64 { members.iter().zip(&targets).filter(|(m, _)| m.zone == zone).map(|(_, t)| t).sum() };
        let level = |i: usize| targets[i] / f64::from(members[i].capacity);
        let error = 1e-3;

        prop_assert!((targets.iter().sum::<f64>() - rows * replicas as f64).abs() < error);
        prop_assert!(targets.iter().all(|target| *target <= rows));
        prop_assert!(members.iter().all(|member| sum(&member.zone) <= room + error));
        for i in 0..members.len() {
            let full = targets[i] > rows - error;
            let zone_full = sum(&members[i].zone) > room - error;
            for j in 0..members.len() {
                let same_zone = members[i].zone == members[j].zone;
                let limited = full || (zone_full && !same_zone);
                prop_assert!(limited || level(i) > level(j) - error / 50.0, "{} should have more, {} less", i, j);
            }
        }
    }
}
