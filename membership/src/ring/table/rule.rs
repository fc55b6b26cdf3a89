//! The two things a table shares out: places in rows, and homes, which are the first places.

use super::{
    draft::{Row, Stretch},
    shares::Shares,
};

/// What members hold of a row and how it may pass from one to another.
pub(super) trait Rule {
    /// Those who hold something of the row, ascending. Only a vacancy may appear twice.
    fn holders<'a>(&self, row: &'a Row) -> &'a [u16];
    /// The row after `from` has given to `to`, if the two may.
    fn shift(&self, row: &Row, from: u16, to: u16) -> Option<Row>;
    /// What it costs, per vnode, that a stretch gets this `row`. Never negative.
    fn cost(&self, stretch: &Stretch, row: &Row) -> i64;
}

/// Members hold the vnodes they own. Data that has to move is what it costs: a replica, or the cold keys of a home.
pub(super) struct Owners<'a> {
    pub(super) shares: &'a Shares,
    /// Replicas may be swapped so that homes move straight to where they are lacking, and stay elsewhere.
    pub(super) swaps: bool,
}

impl Rule for Owners<'_> {
    fn holders<'a>(&self, row: &'a Row) -> &'a [u16] {
        row.owners()
    }

    fn shift(&self, row: &Row, from: u16, to: u16) -> Option<Row> {
        let zone = self.shares.zone(to)?;
        if row.owners().contains(&to) {
            return None;
        }
        let others =
            row.owners().iter().filter(|owner| **owner != from && self.shares.zone(**owner) == Some(zone));
        if others.count() < self.shares.zone_cap { row.replace(from, to) } else { None }
    }

    fn cost(&self, stretch: &Stretch, row: &Row) -> i64 {
        let is_new =
            |owner: &&u16| **owner != self.shares.vacant() && !stretch.before.owners().contains(owner);
        let loses_home = stretch.pinned.is_some_and(|home| !row.owners().contains(&home));
        row.owners().iter().filter(is_new).count() as i64
            + i64::from(loses_home) * if self.swaps { 3 } else { 1 }
    }
}

/// Members hold the vnodes whose preference list they lead, and pass them to other owners.
pub(super) struct Homes {
    pub(super) vacant: u16,
}

impl Rule for Homes {
    fn holders<'a>(&self, row: &'a Row) -> &'a [u16] {
        std::slice::from_ref(&row.first)
    }

    fn shift(&self, row: &Row, from: u16, to: u16) -> Option<Row> {
        let may = row.first == from && from != to && to != self.vacant && row.owners().contains(&to);
        may.then(|| row.led_by(to))
    }

    fn cost(&self, stretch: &Stretch, row: &Row) -> i64 {
        stretch.pinned.is_some_and(|home| row.first != home).into()
    }
}

/// Moves first places. A member that is to own more vnodes may become an owner for that, in the place of one that is to own fewer.
/// With swaps any member may, which costs a second replica in another row.
pub(super) struct Heirs<'a> {
    pub(super) owners: &'a Owners<'a>,
    pub(super) homes: &'a Homes,
    /// How many more vnodes each member is to own.
    pub(super) gains: Vec<i64>,
}

impl Heirs<'_> {
    fn gain(&self, member: u16) -> i64 {
        self.gains.get(usize::from(member)).copied().unwrap_or(i64::MIN)
    }
}

impl Rule for Heirs<'_> {
    fn holders<'a>(&self, row: &'a Row) -> &'a [u16] {
        self.homes.holders(row)
    }

    fn shift(&self, row: &Row, from: u16, to: u16) -> Option<Row> {
        if row.first != from || row.owners().contains(&to) || !(self.owners.swaps || self.gain(to) > 0) {
            return self.homes.shift(row, from, to);
        }
        let givers = row.owners().iter().copied().filter(|owner| self.owners.swaps || self.gain(*owner) < 0);
        let rows = givers.filter_map(|giver| Some((giver, self.owners.shift(row, giver, to)?)));
        // An old home that stays would keep cold keys which it no longer serves.
        let rank =
            |giver: u16| (giver != self.homes.vacant, self.gain(giver) >= 0, giver != from, self.gain(giver));
        Some(rows.min_by_key(|(giver, _)| rank(*giver))?.1.led_by(to))
    }

    fn cost(&self, stretch: &Stretch, row: &Row) -> i64 {
        match row.first == self.homes.vacant || stretch.before.owners().contains(&row.first) {
            true => 0,
            false => 1 + i64::from(self.gain(row.first) <= 0),
        }
    }
}
