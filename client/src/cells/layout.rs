//! Pure: decides which cell a user belongs to.

use crate::config::{MAX_CELL_NAME_BYTES, MAX_CELLS, MAX_PINS};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// One cluster.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cell {
    /// gRPC addresses of some of its nodes.
    pub addresses: Vec<String>,
    /// Its relative share of the users. With 0 it has only pinned users.
    pub weight: u32,
}

/// Which users live in which cells.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Layout {
    /// Cells by name.
    pub cells: BTreeMap<String, Cell>,
    /// Users whose cell is chosen by hand, and its name.
    pub pins: BTreeMap<String, String>,
}

impl Layout {
    /// The name of the cell of `user`: its pin, or else by weighted rendezvous hashing. Empty without cells.
    #[must_use]
    pub fn cell_of(&self, user: &[u8]) -> &str {
        if let Some(pinned) = str::from_utf8(user).ok().and_then(|user| self.pins.get(user)) {
            return pinned;
        }
        let seed = xxh3_64(user);
        let scores = self.cells.iter().map(|(name, cell)| {
            // Strictly between 0 and 1.
            let draw = ((xxh3_64_with_seed(name.as_bytes(), seed) >> 11) | 1) as f64 / (1_u64 << 53) as f64;
            (f64::from(cell.weight) / -draw.ln(), name)
        });
        scores.max_by(|a, b| a.0.total_cmp(&b.0)).map_or("", |(_, name)| name)
    }

    /// Sends `user` to `cell`. It needs no pin where hashing puts it.
    pub fn assign(&mut self, user: &str, cell: &str) {
        self.pins.remove(user);
        if self.cell_of(user.as_bytes()) != cell {
            self.pins.insert(user.to_owned(), cell.to_owned());
        }
    }

    /// Says why clients cannot use it.
    pub(super) fn check(&self) -> Result<(), String> {
        if self.cells.len() > MAX_CELLS || self.pins.len() > MAX_PINS {
            return Err(format!("a map has at most {MAX_CELLS} cells and {MAX_PINS} pinned users"));
        }
        if self.cells.values().all(|cell| cell.weight == 0) {
            return Err("at least one cell needs a weight above 0".into());
        }
        let is_word = |text: &String| is_name(text) && !text.contains([' ', ',']);
        for (name, cell) in &self.cells {
            if !is_word(name) || cell.addresses.is_empty() || !cell.addresses.iter().all(is_word) {
                return Err(format!(
                    "cell {name:?} needs a name and addresses of 1 to {MAX_CELL_NAME_BYTES} bytes, without spaces or commas"
                ));
            }
        }
        for (user, cell) in &self.pins {
            if !is_name(user) {
                return Err(format!(
                    "user {user:?} must be 1 to {MAX_CELL_NAME_BYTES} bytes of printable text"
                ));
            }
            if !self.cells.contains_key(cell) {
                return Err(format!("there is no cell {cell:?}"));
            }
        }
        Ok(())
    }
}

fn is_name(text: &str) -> bool {
    (1..=MAX_CELL_NAME_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_cell_takes_its_share_and_moves_no_other_user() {
        let cell = |name: &str, weight| (name.to_owned(), Cell { addresses: vec![], weight });
        let before =
            Layout { cells: [cell("a", 100), cell("b", 100), cell("idle", 0)].into(), ..Layout::default() };
        let mut after = before.clone();
        after.cells.extend([cell("c", 200)]);
        let mut counts = BTreeMap::<&str, u32>::new();
        for user in (0..4_000).map(|number| number.to_string().into_bytes()) {
            assert!([before.cell_of(&user), "c"].contains(&after.cell_of(&user)));
            *counts.entry(after.cell_of(&user)).or_default() += 1;
        }
        assert_eq!(counts.len(), 3);
        assert!(counts["a"].abs_diff(1_000) < 100 && counts["c"].abs_diff(2_000) < 100, "{counts:?}");
    }
}
