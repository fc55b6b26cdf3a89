//! Pure: the map that all cells store, and its text.

use super::{Cell, Layout};
use crate::{Key, config::CELL_LEASE_RANGE};
use shoal_membership::ring::hash_tag;
use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

/// What clients route by. Of two maps the larger counts.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct CellMap {
    /// Grows with every phase of a change.
    pub version: u64,
    /// How long a client may use a map after it began to read it. Each phase of a change lasts so long.
    pub lease: Duration,
    /// Where users live.
    pub layout: Layout,
    /// Where they are moving. Clients write to both cells meanwhile.
    pub next: Option<Layout>,
    /// The keys are copied, and clients read by the next layout.
    pub reads_next: bool,
}

impl CellMap {
    /// The cell of a key's user, and the cell to which it moves: the same if it stays.
    #[must_use]
    pub fn place(&self, key: &Key) -> (&str, &str) {
        let user = hash_tag(key.as_bytes());
        let from = self.layout.cell_of(user);
        (from, self.next.as_ref().map_or(from, |next| next.cell_of(user)))
    }

    /// The cells of both layouts.
    #[must_use]
    pub fn cells(&self) -> BTreeMap<&String, &Cell> {
        self.layout.cells.iter().chain(self.next.iter().flat_map(|next| &next.cells)).collect()
    }

    pub(super) fn first(layout: Layout, lease: Duration) -> Self {
        // As the text has it.
        let lease = Duration::new(lease.as_secs(), lease.subsec_millis() * 1_000_000);
        Self { version: 1, lease, layout, next: None, reads_next: false }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if !CELL_LEASE_RANGE.contains(&self.lease) {
            return Err(format!("a lease of {:?} is outside {CELL_LEASE_RANGE:?}", self.lease));
        }
        self.next.iter().chain([&self.layout]).try_for_each(Layout::check)
    }

    fn read_line(&mut self, line: &str) -> Option<()> {
        let layout = self.next.as_mut().unwrap_or(&mut self.layout);
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["version", number] => self.version = number.parse().ok()?,
            ["lease-ms", number] => self.lease = Duration::from_millis(number.parse().ok()?),
            ["cell", name, rest] => {
                let (weight, addresses) = rest.split_once(' ')?;
                let addresses = addresses.split(',').map(str::to_owned).collect();
                layout.cells.insert(name.to_owned(), Cell { addresses, weight: weight.parse().ok()? });
            }
            ["pin", cell, user] => drop(layout.pins.insert(user.to_owned(), cell.to_owned())),
            ["next", phase @ ("read-old" | "read-new")] => {
                (self.next, self.reads_next) = (Some(Layout::default()), phase == "read-new");
            }
            _ => return None,
        }
        Some(())
    }
}

impl fmt::Display for CellMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "version {}\nlease-ms {}", self.version, self.lease.as_millis())?;
        write_layout(&self.layout, f)?;
        let Some(next) = &self.next else { return Ok(()) };
        writeln!(f, "next {}", if self.reads_next { "read-new" } else { "read-old" })?;
        write_layout(next, f)
    }
}

fn write_layout(layout: &Layout, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    for (name, cell) in &layout.cells {
        writeln!(f, "cell {name} {} {}", cell.weight, cell.addresses.join(","))?;
    }
    layout.pins.iter().try_for_each(|(user, cell)| writeln!(f, "pin {cell} {user}"))
}

impl FromStr for CellMap {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut map = Self::first(Layout::default(), Duration::ZERO);
        for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.is_empty()) {
            map.read_line(line).ok_or_else(|| format!("line {} is malformed", index + 1))?;
        }
        map.check().map(|()| map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "version 7\nlease-ms 20000\ncell a 100 x:1,y:1\nnext read-new\ncell a 100 x:1,y:1\ncell b 0 z:1\npin b Ann Lee\n";

    #[test]
    fn a_map_keeps_its_text_and_places_keys_by_their_tags() {
        let map: CellMap = TEXT.parse().unwrap();
        assert_eq!(map.to_string(), TEXT);
        let places = ["cart:{Ann Lee}", "Ann Lee", "{Ann} Lee"].map(|key| map.place(&Key::new(key).unwrap()));
        assert_eq!(places, [("a", "b"), ("a", "b"), ("a", "a")]);
    }

    #[test]
    fn a_map_that_cannot_route_is_refused() {
        for (good, bad, why) in [
            ("7", "-7", "line 1"),
            ("20000", "0", "lease"),
            ("100", "0", "weight"),
            ("pin b", "pin c", "no cell"),
            ("z:1", "", "addresses"),
        ] {
            let error = TEXT.replace(good, bad).parse::<CellMap>().unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }
}
