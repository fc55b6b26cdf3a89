//! The owner table editor: lays out a new cluster's table and changes a running one's.
//!
//! What it wants, the most important first:
//!
//! 1. every vnode has distinct owners, not too many of them in one zone;
//! 2. members hold what their capacity entitles them to (see [`targets`]), within 3 % or a vnode;
//! 3. so do their *homes*, the vnodes in which they come first, whatever the zones: a full cache keeps a cold key only there;
//! 4. a change moves as few replicas and homes as that allows: mostly just what the members that gain are to gain;
//! 5. neighbouring vnodes look alike, so that clients see few slot ranges.
//!
//! ```text
//! previous table -> Draft -> choose heirs -> balance owners -> balance homes -> OwnerTable
//! ```
//!
//! A member can be the home only of a vnode that it owns. So those who gain homes first become owners where others lose homes.
//! Otherwise homes would have to pass through other members, which need room for both their old and their new cold keys meanwhile.
//! Where only a swap of replicas avoids that, as when a zone loses a member, it is worth the swap.
//!
//! Equal inputs give equal tables: there is no randomness in it. The table is data that travels in the ring record and
//! nobody but the proposer of a change computes it, so other versions may place differently.

mod balance;
mod chunk;
mod draft;
mod fill;
mod path;
mod rule;
mod shares;
mod slots;
#[cfg(test)]
mod tests;

use balance::{balance, shift_directly};
use draft::Draft;
pub(super) use fill::fill;
use rule::{Heirs, Homes, Owners};
use shares::{Shares, Targets};
use shoal_proto::types::{InvalidRecord, MAX_MEMBERS, MAX_REPLICAS, MAX_VNODES, Member, OwnerTable};
pub use slots::{OwnedSlots, slot_ranges};

/// The table of the epoch before, and what became of its members.
#[derive(Debug, Clone, Copy)]
pub struct Previous<'a> {
    /// The table that is changed.
    pub table: &'a OwnerTable,
    /// Where each of the previous members stands among the new ones; `None` if it left and its data with it.
    pub places: &'a [Option<u16>],
}

/// There is no table for these members.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// A ring has at least one member and at most [`MAX_MEMBERS`].
    #[error("{0} members: 1 to {MAX_MEMBERS} are allowed")]
    Members(usize),
    /// A member without capacity could own nothing.
    #[error("member {0} has no capacity")]
    Capacity(usize),
    /// The places do not cover the previous table, name a member twice or one that does not exist.
    #[error("places of the previous members do not fit the members")]
    Places,
    /// The number of replicas or vnodes is out of range.
    #[error(transparent)]
    Shape(#[from] InvalidRecord),
}

/// The table of a new cluster: `vnodes` rows (a power of two) of `replicas` owners, fewer if there are fewer members.
///
/// # Errors
/// When there are no or too many members, one has no capacity, or a number is out of range.
pub fn found(members: &[Member], replicas: usize, vnodes: u16) -> Result<OwnerTable, TableError> {
    if !vnodes.is_power_of_two() || u32::from(vnodes) > MAX_VNODES {
        return Err(InvalidRecord::Vnodes(vnodes.into()).into());
    }
    let mut count = replicas.max(1).min(members.len());
    let mut table = grow(&members[..count], replicas, (0..vnodes).map(|_| Vec::new()))?;
    // Growing mixes the members. Laid out at once, the ranges would be longer still, but each member would share its
    // vnodes with few others: they alone would take its load when it dies, and a later leave would have to move more
    // than the leaver's share because those who may not take a vnode are the ones that lack some.
    while count < members.len() {
        count = members.len().min(count + count.div_ceil(4));
        table = grow(&members[..count], replicas, table.rows().map(<[u16]>::to_vec))?;
    }
    lay_out(members, replicas, table.rows().map(<[u16]>::to_vec), false)
}

/// The table for `members` and `replicas` that differs least from the previous one.
///
/// Members should keep their order and newcomers follow: preference lists are circles through the order of members, so
/// that another order would turn them around.
///
/// # Errors
/// Those of [`found`], and when the places do not fit.
pub fn edit(previous: Previous<'_>, members: &[Member], replicas: usize) -> Result<OwnerTable, TableError> {
    let Previous { table, places } = previous;
    let mut kept: Vec<u16> = places.iter().copied().flatten().collect();
    kept.sort_unstable();
    let unknown = kept.iter().any(|place| usize::from(*place) >= members.len());
    let uncovered = table.places().iter().any(|owner| usize::from(*owner) >= places.len());
    if unknown || uncovered || kept.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(TableError::Places);
    }
    let vacant = members.len() as u16;
    let row = |row: &[u16]| row.iter().map(|owner| places[usize::from(*owner)].unwrap_or(vacant)).collect();
    let rows: Vec<Vec<u16>> = table.rows().map(row).collect();
    let plain = lay_out(members, replicas, rows.iter().cloned(), false)?;
    let (moved, gained) = moved_homes(&rows, &plain, members.len());
    // A few more come of whole vnodes.
    if moved <= gained + 1 + gained / 20 {
        return Ok(plain);
    }
    let swapped = lay_out(members, replicas, rows.iter().cloned(), true)?;
    Ok(if moved_homes(&rows, &swapped, members.len()).0 < moved { swapped } else { plain })
}

/// How many of the `old` rows get another home in `new`, and how many homes its `members` gain on balance.
fn moved_homes(old: &[Vec<u16>], new: &OwnerTable, members: usize) -> (usize, usize) {
    let (mut moved, mut gains) = (0, vec![0_isize; members + 1]);
    for (old, new) in old.iter().zip(new.rows()).filter(|(old, new)| old[0] != new[0]) {
        moved += 1;
        gains[usize::from(old[0])] -= 1;
        gains[usize::from(new[0])] += 1;
    }
    (moved, gains.into_iter().map(|gain| gain.max(0).unsigned_abs()).sum())
}

/// Where each member of `before` stands in `after`, found by name: the places of a [`Previous`]. A node that was
/// removed and joins again within one change is a new one and must be struck out by the caller.
#[must_use]
pub fn places(before: &[Member], after: &[Member]) -> Vec<Option<u16>> {
    let place =
        |old: &Member| after.iter().position(|new| new.node_id == old.node_id).map(|place| place as u16);
    before.iter().map(place).collect()
}

/// The zone-feasible target of each member in vnodes, which tables meet within 3 % or a vnode: its fair share by
/// capacity as far as one replica per vnode and the zones allow it.
///
/// # Errors
/// Those of [`found`].
pub fn targets(members: &[Member], replicas: usize, vnodes: u16) -> Result<Vec<f64>, TableError> {
    Ok(shares(members, replicas, vnodes.into())?.targets)
}

/// Of how many of `vnodes` each member should be the home.
pub(super) fn home_targets(members: &[Member], vnodes: usize) -> Vec<f64> {
    let capacity: u64 = members.iter().map(|member| u64::from(member.capacity)).sum();
    members.iter().map(|member| vnodes as f64 * f64::from(member.capacity) / capacity as f64).collect()
}

/// Whether some vnode has more owners in one zone than a new table for these members would give it.
#[doc(hidden)]
#[must_use]
pub fn crowds_a_zone(members: &[Member], table: &OwnerTable) -> bool {
    shares(members, table.replicas(), table.vnodes().into()).is_ok_and(|shares| {
        let mates =
            |row: &[u16], owner: u16| row.iter().filter(|it| shares.zone(**it) == shares.zone(owner)).count();
        table.rows().any(|row| row.iter().any(|owner| mates(row, *owner) > shares.zone_cap))
    })
}

fn shares(members: &[Member], replicas: usize, vnodes: usize) -> Result<Shares, TableError> {
    if members.is_empty() || members.len() > MAX_MEMBERS {
        return Err(TableError::Members(members.len()));
    }
    if let Some(member) = members.iter().position(|member| member.capacity == 0) {
        return Err(TableError::Capacity(member));
    }
    if !(1..=MAX_REPLICAS).contains(&replicas) {
        return Err(InvalidRecord::Replicas(replicas).into());
    }
    Ok(Shares::new(members, replicas.min(members.len()), vnodes))
}

/// Lays out a table whose rows had these owners, in order of preference, so far. One that has left is a vacancy. See [`Owners`] for `swaps`.
fn lay_out(
    members: &[Member],
    replicas: usize,
    rows: impl ExactSizeIterator<Item = Vec<u16>>,
    swaps: bool,
) -> Result<OwnerTable, TableError> {
    let vnodes = rows.len();
    let shares = shares(members, replicas, vnodes)?;
    let (owners, homes) = (Owners { shares: &shares, swaps }, Homes { vacant: shares.vacant() });
    let mut draft = Draft::new(rows, &shares, true);
    let held = draft.holdings(&owners);
    let of_owners = Targets::new(&shares.targets, &held, vnodes * shares.replicas);
    let of_homes = Targets::new(&home_targets(members, vnodes), &draft.holdings(&homes), vnodes);

    let gains =
        Vec::from_iter(of_owners.best.iter().zip(held).map(|(best, held)| *best as i64 - held as i64));
    shift_directly(&mut draft, &Heirs { owners: &owners, homes: &homes, gains }, &of_homes.best);
    draft.pin(|stretch| Some(stretch.now.first));
    balance(&mut draft, &owners, &of_owners, 1);

    // With the owners known, a better choice of homes may show.
    draft.pin(|stretch| Some(stretch.before.first));
    draft.put_pinned_first();
    balance(&mut draft, &homes, &of_homes, 1);
    Ok(OwnerTable::new(shares.replicas, draft.places())?)
}

/// One step in the layout of a new cluster. No home has keys yet, so they go wherever that leaves the ranges long.
fn grow(
    members: &[Member],
    replicas: usize,
    rows: impl ExactSizeIterator<Item = Vec<u16>>,
) -> Result<OwnerTable, TableError> {
    let vnodes = rows.len();
    let shares = shares(members, replicas, vnodes)?;
    let (owners, homes) = (Owners { shares: &shares, swaps: false }, Homes { vacant: shares.vacant() });
    let mut draft = Draft::new(rows, &shares, false);
    let held = draft.holdings(&owners);
    balance(&mut draft, &owners, &Targets::new(&shares.targets, &held, vnodes * shares.replicas), 1);

    draft.pin(|it| (it.before.owners() == it.now.owners()).then_some(it.before.first));
    let ideals: Vec<f64> =
        draft.holdings(&owners).iter().map(|held| *held as f64 / shares.replicas as f64).collect();
    let targets = Targets::new(&ideals, &draft.holdings(&homes), vnodes);
    balance(&mut draft, &homes, &targets, 0);
    Ok(OwnerTable::new(shares.replicas, draft.places())?)
}
