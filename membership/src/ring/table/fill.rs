//! Pure: fills the free places of a table without moving any other, where a copy must not be given up for the sake of balance.

use shoal_proto::types::{Member, Owners};

/// Gives each row `replicas` owners, if there are as many `candidates`. A free place goes to one of the zone that the row has least
/// of, and among those to the emptiest. One that `is_last_resort` for the row of that number comes after all others.
pub(in crate::ring) fn fill(
    rows: &mut [Owners],
    replicas: usize,
    (members, candidates): (&[Member], &[u16]),
    is_last_resort: impl Fn(usize, &u16) -> bool,
) {
    let member = |index: u16| &members[usize::from(index)];
    let mut places = vec![0_u64; members.len()];
    rows.iter().flatten().for_each(|owner| places[usize::from(*owner)] += 1);
    for (number, row) in rows.iter_mut().enumerate() {
        row.truncate(replicas);
        while row.len() < replicas {
            let rank = |index: &u16| {
                let mates = row.iter().filter(|owner| member(**owner).zone == member(*index).zone).count();
                let load = (places[usize::from(*index)] << 32) / u64::from(member(*index).capacity.max(1));
                (is_last_resort(number, index), mates, load)
            };
            let Some(next) = candidates.iter().copied().filter(|it| !row.contains(it)).min_by_key(rank)
            else {
                break;
            };
            places[usize::from(next)] += 1;
            row.push(next);
        }
    }
}
