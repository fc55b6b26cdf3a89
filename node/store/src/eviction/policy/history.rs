//! The keys that last met one fate, such as being rejected: 16 bits of each in a cell that its hash chooses.
//!
//! A new key takes the cell from an older one. So the history remembers about as many keys as it has cells, and needs no order.

/// Values held for each key that is remembered.
const VALUES_PER_CELL: u64 = 8;
/// A few hot keys must not keep displacing each other.
const LEAST_RETURNING: u64 = 16;
/// Of the keys that find their cell taken in the longer memory of [`FirstReads`], one in so many gets it.
const DISPLACING: u32 = 4;
/// Its shorter memory has one part in so many of the cells.
const RECENT_PART: u64 = 8;
const FREE: u16 = 0;

#[derive(Default)]
pub(crate) struct History {
    /// Empty until the first key comes, so a store that never evicts pays nothing.
    cells: Box<[u16]>,
}

impl History {
    pub(crate) fn bytes(&self) -> u64 {
        size_of_val(&*self.cells) as u64
    }

    /// Remembers a key of a shard that holds so many `values`. It forgets all others when their number has halved or doubled.
    pub(super) fn add(&mut self, hash: u64, values: u64) {
        let wanted = (values / VALUES_PER_CELL) as usize + 1;
        if self.cells.len() * 2 <= wanted || self.cells.len() >= wanted * 2 {
            self.cells = vec![FREE; wanted].into();
        }
        let (cell, mark) = self.place(hash);
        self.cells[cell] = mark;
    }

    /// Whether the key is remembered; forgets it.
    pub(super) fn take(&mut self, hash: u64) -> bool {
        let (cell, mark) = self.place(hash);
        self.cells.get_mut(cell).filter(|held| **held == mark).map(|held| *held = FREE).is_some()
    }

    /// Whether the key is remembered.
    pub(super) fn has(&self, hash: u64) -> bool {
        let (cell, mark) = self.place(hash);
        self.cells.get(cell) == Some(&mark)
    }

    fn is_taken(&self, hash: u64) -> bool {
        self.cells.get(self.place(hash).0).is_some_and(|held| *held != FREE)
    }

    /// The hash's upper bits choose the shard, so all keys here share them.
    fn place(&self, hash: u64) -> (usize, u16) {
        let cell = (u64::from(hash as u32) * self.cells.len() as u64) >> 32;
        (cell as usize, ((hash >> 32) as u16).max(FREE + 1))
    }
}

/// The cold values that were read once.
///
/// In a single history, two keys of one cell that are read in turn would displace each other for ever. So the longer memory mostly
/// keeps what it has. A short one takes every key, so that a second read right after the first always counts.
#[derive(Default)]
pub(crate) struct FirstReads {
    recent: History,
    longer: History,
    /// The state of a linear congruential generator.
    chance: u32,
}

impl FirstReads {
    pub(crate) fn bytes(&self) -> u64 {
        self.recent.bytes() + self.longer.bytes()
    }

    /// Whether the key is remembered, in a shard of so many `values`. It may remember a key that was not, and forgets one that was.
    pub(crate) fn returns(&mut self, hash: u64, values: u64) -> bool {
        let returns = self.recent.take(hash) | self.longer.take(hash);
        if !returns {
            let least = LEAST_RETURNING * VALUES_PER_CELL;
            self.recent.add(hash, least.max(values / RECENT_PART));
            self.chance = self.chance.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            if !self.longer.is_taken(hash) || self.chance < u32::MAX / DISPLACING {
                self.longer.add(hash, least.max(values));
            }
        }
        returns
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use xxhash_rust::xxh3::xxh3_64;

    #[test]
    fn keys_that_are_read_in_a_cycle_return_and_so_does_each_that_is_read_twice_in_a_row() {
        let (mut reads, hash) = (FirstReads::default(), |key: u64| xxh3_64(&key.to_le_bytes()));
        let mut returns = |key: u64| reads.returns(hash(key), 3_000 * VALUES_PER_CELL);
        assert!((10_000..30_000).filter(|key| returns(*key)).count() < 5, "a scan brings nothing back");
        let mut cold = Vec::from_iter(0..4_000);
        (1..20).for_each(|_| cold.retain(|key| !returns(*key)));
        assert!(cold.len() < 40, "{} stay cold", cold.len());
        assert!((30_000..31_000).all(|key| returns(key) || returns(key)));
    }

    #[test]
    fn recent_keys_are_remembered_once_and_old_ones_forgotten() {
        let (mut history, hash) = (History::default(), |key: u64| xxh3_64(&key.to_le_bytes()));
        assert!(!history.take(hash(0)) && history.bytes() == 0);
        (0..10_000).for_each(|key| history.add(hash(key), 1_000 * VALUES_PER_CELL));
        assert_eq!(history.bytes(), 2_002);
        let mut remembered = |keys: std::ops::Range<u64>| keys.filter(|key| history.take(hash(*key))).count();
        assert!(remembered(9_900..10_000) >= 90);
        assert_eq!([9_900..10_000, 0..100, 10_000..11_000].map(remembered), [0; 3]);
    }
}
