//! The keys that last met one fate, such as being rejected: 16 bits of each in a cell that its hash chooses.
//!
//! A new key takes the cell from an older one. So the history remembers about as many keys as it has cells, and needs no order.

/// Values held for each key that is remembered.
const VALUES_PER_CELL: u64 = 8;
/// A few hot keys must not keep displacing each other.
const LEAST_RETURNING: u64 = 16;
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

    /// Whether the key is remembered. It remembers a key that was not, and forgets one that was.
    pub(crate) fn returns(&mut self, hash: u64, values: u64) -> bool {
        let returns = self.take(hash);
        if !returns {
            self.add(hash, values.max(LEAST_RETURNING * VALUES_PER_CELL));
        }
        returns
    }

    /// The hash's upper bits choose the shard, so all keys here share them.
    fn place(&self, hash: u64) -> (usize, u16) {
        let cell = (u64::from(hash as u32) * self.cells.len() as u64) >> 32;
        (cell as usize, ((hash >> 32) as u16).max(FREE + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use xxhash_rust::xxh3::xxh3_64;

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
