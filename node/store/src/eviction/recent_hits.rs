//! Pure: which keys of a shard are *popular*, because clients read them often on this owner or on another.
//!
//! A key is marked as popular after a few hits, and stays so for some periods. It is marked at most once in each, so a million
//! hits cost no more than ten. A period ends when a fixed part of the values has been marked, which halves all counts. So the
//! popular keys always fit their share of the memory, and the bar rises when more keys compete for it.
//!
//! Where reads spread evenly over all values, a second hit is chance, and a second copy would only displace a key that is as useful.
//! A key then needs as many hits as a cell can count.
//!
//! The policies' own counts would not do: LRU has none, and W-TinyLFU counts a burst of hits as one.

use prefetch_index::prefetch_index;

/// The hits that make a key popular.
pub(crate) const POPULAR_HITS: u8 = 2;
const MAX_HITS: u8 = 15;
/// Reads are even while they find less than so many times the earlier hits that reads of random values would.
const EVEN_RATIO: u64 = 2;
/// How many periods a mark lasts, the present one included.
const PERIODS: u8 = 3;
/// A period ends once this part of the values has been marked...
const MARKED_PERCENT: u64 = 20;
/// ...or after so many hits and evictions for each value.
pub(crate) const EVENTS_PER_VALUE: u64 = 8;
/// A shard with few large values would otherwise end a period with each mark.
const FEWEST_VALUES: u64 = 256;
const WAYS: usize = 4;
/// The rows of a new table. They find the hottest keys, and stay in the processor's cache.
const FIRST_ROWS: usize = 1024;

/// From the top: 2 bits of the periods that its mark has left, 4 of hits, and 10 of the key's hash. The least cell of a row goes first.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Cell(u16);

impl Cell {
    fn new(periods: u8, hits: u8, check: u16) -> Self {
        Self(u16::from(periods) << 14 | u16::from(hits.min(MAX_HITS)) << 10 | check)
    }

    fn periods(self) -> u8 {
        (self.0 >> 14) as u8
    }

    fn hits(self) -> u8 {
        (self.0 >> 10) as u8 & MAX_HITS
    }

    fn check(self) -> u16 {
        self.0 % (1 << 10)
    }
}

/// Hits and marks by the hashes of keys. It may forget a key, and takes about one other key in 250 for it.
pub(crate) struct RecentHits {
    rows: Box<[[Cell; WAYS]]>,
    values: u64,
    /// How much of the period is over, in hits and evictions.
    events: u64,
    skew: Skew,
}

/// Compares the hits on this owner with hits of random values. Each period halves the sums.
#[derive(Default)]
struct Skew {
    /// The hits that cells have counted.
    counted: u64,
    /// The sum of the earlier hits that each hit has found in its cell.
    found: u64,
    /// The earlier hits that reads of random values would have found, times the number of values.
    by_chance: u64,
}

impl Skew {
    /// Notes that a key has gone from so many hits to so many.
    fn note(&mut self, before: u8, after: u8) {
        self.found += u64::from(before);
        self.by_chance += self.counted;
        self.counted += u64::from(after - before);
    }

    /// The hits that make one of so many `values` popular.
    fn bar(&self, values: u64) -> u8 {
        if self.found * values < EVEN_RATIO * self.by_chance { MAX_HITS } else { POPULAR_HITS }
    }

    fn halve(&mut self) {
        *self = Self { counted: self.counted / 2, found: self.found / 2, by_chance: self.by_chance / 2 };
    }
}

impl RecentHits {
    /// A table of at most `bytes`.
    pub(crate) fn new(bytes: u64) -> Self {
        let rows = FIRST_ROWS.min(rows_in(bytes));
        Self {
            rows: vec![Default::default(); rows].into(),
            values: (rows * WAYS) as u64,
            events: 0,
            skew: Skew::default(),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        size_of_val(&*self.rows) as u64
    }

    /// Suits the table to a shard that has room for so many `values`, within `bytes`. Each key keeps its cell.
    pub(crate) fn resize(&mut self, values: u64, bytes: u64) {
        let rows = (2 * values as usize / WAYS).next_power_of_two().min(rows_in(bytes));
        if rows > self.rows.len() {
            self.rows = self.rows.repeat(rows / self.rows.len()).into();
        }
        self.values = values.max(FEWEST_VALUES);
    }

    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        prefetch_index(&self.rows, self.row(hash));
    }

    /// Counts `hits` of a key. Returns all its hits if it is due to be [marked](Self::mark).
    #[inline]
    pub(crate) fn count(&mut self, hash: u64, hits: u8) -> Option<u8> {
        self.age(1);
        let cell = self.cell(hash);
        let (periods, before) = (cell.periods(), cell.hits());
        *cell = Cell::new(periods, before.saturating_add(hits), cell.check());
        let hits = cell.hits();
        self.skew.note(before, hits);
        (periods < PERIODS && hits >= self.skew.bar(self.values)).then_some(hits)
    }

    /// The hits of a key, if it has had all that can be counted and is due to be [marked](Self::mark).
    #[inline]
    pub(crate) fn of_hot(&self, hash: u64) -> Option<u8> {
        self.find(hash).filter(|cell| cell.periods() < PERIODS && cell.hits() == MAX_HITS).map(Cell::hits)
    }

    /// Marks a key that has just had the last of so many `hits`.
    pub(crate) fn mark(&mut self, hash: u64, hits: u8) {
        if self.cell(hash).periods() < PERIODS {
            self.age(EVENTS_PER_VALUE * 100 / MARKED_PERCENT);
        }
        self.inherit(hash, hits);
    }

    /// Marks a key that has been popular elsewhere. Such keys come all at once, and must not end the marks of the others.
    pub(crate) fn inherit(&mut self, hash: u64, hits: u8) {
        let cell = self.cell(hash);
        *cell = Cell::new(PERIODS, cell.hits().max(hits), cell.check());
    }

    /// The hits of a key, if it is popular.
    #[inline]
    pub(crate) fn of_popular(&self, hash: u64) -> Option<u8> {
        self.find(hash).filter(|cell| cell.periods() > 0).map(Cell::hits)
    }

    #[inline]
    fn find(&self, hash: u64) -> Option<Cell> {
        self.rows[self.row(hash)].iter().copied().find(|cell| cell.check() == check(hash))
    }

    /// Lets the time of so many hits or evictions pass.
    #[inline]
    pub(crate) fn age(&mut self, events: u64) {
        self.events += events;
        if self.events >= self.values.min((self.rows.len() * WAYS) as u64) * EVENTS_PER_VALUE {
            self.events = 0;
            self.skew.halve();
            for cell in self.rows.as_flattened_mut() {
                *cell = Cell::new(cell.periods().saturating_sub(1), cell.hits() / 2, cell.check());
            }
        }
    }

    /// The key's cell, which it may have to take from another key.
    #[inline]
    fn cell(&mut self, hash: u64) -> &mut Cell {
        let row = &mut self.rows[self.row(hash)];
        let way = row.iter().position(|cell| cell.check() == check(hash)).unwrap_or_else(|| {
            let least = (0..WAYS).min_by_key(|way| row[*way]).unwrap_or(0);
            row[least] = Cell::new(0, 0, check(hash));
            least
        });
        &mut row[way]
    }

    #[inline]
    fn row(&self, hash: u64) -> usize {
        hash as usize & (self.rows.len() - 1)
    }
}

/// The upper bits of a hash choose the shard, and the lower ones the row.
#[inline]
fn check(hash: u64) -> u16 {
    Cell((hash >> 32) as u16).check()
}

fn rows_in(bytes: u64) -> usize {
    1 << (bytes as usize / size_of::<[Cell; WAYS]>()).max(1).ilog2()
}
