//! Pure: finds entries by key: for every vnode a table of its own, so that a vnode can be walked without touching the others
//! and growth never moves much at once.
//!
//! A table is a row of cells in ascending order of hash, with free cells in between. An entry stands at the place of its
//! hash, or as soon after it as the order allows. A cell holds 16 bits of the hash and a location, so a table grows in
//! small steps without reading any entry. A table of a few entries has one place, and no free cells between them.
//!
//! Tables use the system's allocator, whichever is the global one. It merges the small tables that are freed into room for larger ones.

use super::arena::Loc;
use allocator_api2::{alloc::System, vec, vec::Vec};
use prefetch_index::prefetch_index;
use shoal_proto::types::{UnixMillis, Vnode};

/// Beyond this many tables vnodes share them, so that a cluster of many vnodes does not spend its memory on empty ones.
const MAX_TABLES: u16 = 1_024;
const CELL: usize = 5;
/// A search reads so many cells as quickly as it finds a place. A large store that is nearly empty has only such tables.
const FEW: u32 = 11;
/// A search halves what is left of a run after so many cells. A copy of a vnode arrives in the order of hashes, so its entries
/// form one run until the table has grown to its size.
const LONG_RUN: usize = 32;
/// The time of a change is kept in steps of about a second.
const CHANGE_STEP_BITS: u32 = 10;
/// The allocator adds a header to each block, and rounds it up.
const BLOCK_HEADER: usize = 8;
const BLOCK_STEP: usize = 16;

/// A table, and a mark in it. It says where a key is found, however its entry moves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Spot(u16, u16);

pub(super) fn table_count(vnodes: u16) -> usize {
    vnodes.clamp(1, MAX_TABLES).into()
}

pub(super) struct Index {
    tables: Box<[Table]>,
    /// For each table, the latest change that it has ever held.
    changed: Box<[u32]>,
    vnodes: u16,
    /// Leading bits of a hash that all entries share.
    shared_bits: u32,
    /// Bytes of all tables.
    bytes: u64,
}

impl Index {
    pub(super) fn new(vnodes: u16, shared_bits: u32) -> Self {
        let tables: Box<[Table]> = (0..table_count(vnodes)).map(|_| Table::default()).collect();
        let changed: Box<[u32]> = tables.iter().map(|_| 0).collect();
        let bytes = (size_of_val(&*tables) + size_of_val(&*changed)) as u64;
        Self { tables, changed, vnodes, shared_bits, bytes }
    }

    /// The bytes that the index takes.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many vnodes the ring has.
    pub(super) fn vnodes(&self) -> u16 {
        self.vnodes
    }

    /// Whether the ring has this vnode, and no other one shares its table.
    #[inline]
    pub(super) fn has_own_table(&self, vnode: Vnode) -> bool {
        vnode.0 < self.vnodes && self.vnodes <= MAX_TABLES
    }

    /// The first location under `hash` that `is_it`.
    #[inline]
    pub(super) fn find(&self, vnode: Vnode, hash: u64, is_it: impl Fn(Loc) -> bool) -> Option<Loc> {
        self.tables[self.table(vnode)].find(self.mark(hash), is_it)
    }

    /// Prefetches the address of the vnode's table, and the time of its last change.
    #[inline]
    pub(super) fn prefetch_table(&self, vnode: Vnode) {
        prefetch_index(&self.tables, self.table(vnode));
        prefetch_index(&self.changed, self.table(vnode));
    }

    /// Prefetches the cell of `hash`.
    #[inline]
    pub(super) fn prefetch(&self, vnode: Vnode, hash: u64) {
        let table = &self.tables[self.table(vnode)];
        prefetch_index(&table.cells, table.place(self.mark(hash)));
    }

    pub(super) fn insert(&mut self, vnode: Vnode, hash: u64, at: Loc) {
        let mark = self.mark(hash);
        self.change(vnode, |table| table.insert(mark, at));
    }

    /// Notes that an entry of the vnode has changed `at` this time.
    #[inline]
    pub(super) fn note_change(&mut self, vnode: Vnode, at: UnixMillis) {
        let table = self.table(vnode);
        // A load leaves the cache line shared between cores.
        if self.changed[table] < change_step(at) {
            self.changed[table] = change_step(at);
        }
    }

    /// False if no entry of the vnode has changed `since` this time.
    pub(super) fn may_have_changed(&self, vnode: Vnode, since: UnixMillis) -> bool {
        self.changed[self.table(vnode)] >= change_step(since)
    }

    pub(super) fn remove(&mut self, vnode: Vnode, hash: u64, at: Loc) {
        let mark = self.mark(hash);
        self.change(vnode, |table| table.remove(mark, at));
    }

    /// The entry at `from` is at `to` now.
    pub(super) fn rename(&mut self, vnode: Vnode, hash: u64, from: Loc, to: Loc) {
        let mark = self.mark(hash);
        let table = self.table(vnode);
        self.tables[table].rename(mark, from, to);
    }

    /// Entries of the vnode, and of others that share its table, whose hash is `after` or larger in the bits that are
    /// kept of it: in ascending order of these bits, which come with them.
    pub(super) fn walk(&self, vnode: Vnode, after: u64) -> impl Iterator<Item = (u16, Loc)> {
        self.tables[self.table(vnode)].walk(self.mark(after))
    }

    /// The entries at a spot, with its mark.
    pub(super) fn at(&self, Spot(table, mark): Spot) -> impl Iterator<Item = (u16, Loc)> {
        self.tables[usize::from(table)].walk(mark).take_while(move |(other, _)| *other == mark)
    }

    pub(super) fn spot(&self, vnode: Vnode, hash: u64) -> Spot {
        Spot(self.table(vnode) as u16, self.mark(hash))
    }

    /// All entries, in the order of their spots.
    pub(super) fn spots(&self) -> impl Iterator<Item = (Spot, Loc)> {
        let tables = (0..).zip(&self.tables);
        tables.flat_map(|(number, table)| table.walk(0).map(move |(mark, at)| (Spot(number, mark), at)))
    }

    /// How many entries the vnode has, together with the others that share its table.
    #[inline]
    pub(super) fn table_len(&self, vnode: Vnode) -> u32 {
        self.tables[self.table(vnode)].len
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.tables.iter().map(|table| table.len as usize).sum()
    }

    #[inline]
    fn mark(&self, hash: u64) -> u16 {
        (hash << self.shared_bits >> 48) as u16
    }

    #[inline]
    fn table(&self, vnode: Vnode) -> usize {
        let (number, tables) = (usize::from(vnode.0), self.tables.len());
        // To divide takes as long as all the rest of finding a cell.
        if number < tables { number } else { number % tables }
    }

    fn change(&mut self, vnode: Vnode, change: impl FnOnce(&mut Table)) {
        let number = self.table(vnode);
        let table = &mut self.tables[number];
        let before = table.bytes();
        change(table);
        self.bytes = self.bytes + table.bytes() - before;
    }
}

#[inline]
fn change_step(at: UnixMillis) -> u32 {
    u32::try_from(at.0 >> CHANGE_STEP_BITS).unwrap_or(u32::MAX)
}

/// A free cell has the location [`Loc::NONE`].
struct Table {
    cells: Vec<[u8; CELL], System>,
    len: u32,
    /// The cells that hashes map to. `cells` may run on beyond them.
    places: u32,
}

impl Default for Table {
    fn default() -> Self {
        Self { cells: Vec::new_in(System), len: 0, places: 0 }
    }
}

const FREE: [u8; CELL] = [0xFF; CELL];

/// The last byte decides, because no slot lies that far up.
fn is_free(cell: &[u8; CELL]) -> bool {
    cell[CELL - 1] == FREE[CELL - 1]
}

impl Table {
    /// As allocated.
    fn bytes(&self) -> u64 {
        match self.cells.capacity() {
            0 => 0,
            cells => block_bytes(cells) as u64,
        }
    }

    /// The first location under exactly this mark that `is_it`.
    #[inline]
    fn find(&self, mark: u16, is_it: impl Fn(Loc) -> bool) -> Option<Loc> {
        let here = self.cells[self.first(mark)..].iter();
        // A free cell reads as the largest mark.
        for cell in here.take_while(|cell| mark_of(cell) == mark && !is_free(cell)) {
            let at = loc_of(cell);
            if is_it(at) {
                return Some(at);
            }
        }
        None
    }

    fn walk(&self, from: u16) -> impl Iterator<Item = (u16, Loc)> {
        let cells = self.cells[self.first(from)..].iter().filter(|cell| !is_free(cell));
        cells.map(|cell| (mark_of(cell), loc_of(cell)))
    }

    fn insert(&mut self, mark: u16, at: Loc) {
        if self.len >= FEW && 8 * (self.len + 1) > 7 * self.places {
            self.resize();
        }
        let here = self.first(mark);
        // What follows moves on, up to the next free cell.
        let end = here + self.cells[here..].iter().take_while(|cell| !is_free(cell)).count();
        if end == self.cells.len() {
            self.append(FREE);
        }
        self.cells.copy_within(here..end, here + 1);
        self.cells[here] = cell(mark, at);
        self.len += 1;
    }

    fn remove(&mut self, mark: u16, at: Loc) {
        let Some(here) = self.position(mark, at) else { return };
        // What follows moves up, as far as places allow.
        let may_move =
            |(next, cell): &(usize, &[u8; CELL])| !is_free(cell) && self.place(mark_of(cell)) < *next;
        let moved = (here + 1..).zip(&self.cells[here + 1..]).take_while(may_move).count();
        self.cells.copy_within(here + 1..=here + moved, here);
        self.cells[here + moved] = FREE;
        self.len -= 1;
        if 2 * self.len < self.places {
            self.resize();
        }
    }

    fn rename(&mut self, mark: u16, from: Loc, to: Loc) {
        if let Some(here) = self.position(mark, from) {
            self.cells[here] = cell(mark, to);
        }
    }

    fn position(&self, mark: u16, at: Loc) -> Option<usize> {
        let (wanted, first) = (cell(mark, at), self.first(mark));
        self.cells[first..].iter().position(|cell| *cell == wanted).map(|offset| first + offset)
    }

    /// The first cell at or behind the mark's place that is free or has this mark or a larger one.
    #[inline]
    fn first(&self, mark: u16) -> usize {
        // A free cell reads as the largest mark. No smaller mark lies behind it.
        let (place, is_before) = (self.place(mark), |cell: &[u8; CELL]| mark_of(cell) < mark);
        match self.cells[place..].iter().take(LONG_RUN).take_while(|cell| is_before(cell)).count() {
            LONG_RUN => place + self.cells[place..].partition_point(is_before),
            before => place + before,
        }
    }

    #[inline]
    fn place(&self, mark: u16) -> usize {
        ((u64::from(mark) * u64::from(self.places)) >> 16) as usize
    }

    /// Adds a cell at the end, with room for only as many more as its block has anyway.
    fn append(&mut self, cell: [u8; CELL]) {
        if self.cells.len() == self.cells.capacity() {
            let fitting = (block_bytes(self.cells.len() + 1) - BLOCK_HEADER) / CELL;
            self.cells.reserve_exact(fitting - self.cells.len());
        }
        self.cells.push(cell);
    }

    /// Makes room, or gives it up, such that about 9 of 11 places are in use.
    fn resize(&mut self) {
        let places = if self.len < FEW { 0 } else { (self.len + 1) * 11 / 9 + 1 };
        let mut table = Self { cells: vec![in System; FREE; places as usize + 1], len: self.len, places };
        let mut next = 0;
        for cell in self.cells.iter().filter(|cell| !is_free(cell)) {
            next = next.max(table.place(mark_of(cell)));
            if next < table.cells.len() {
                table.cells[next] = *cell;
            } else {
                table.append(*cell);
            }
            next += 1;
        }
        *self = table;
    }
}

/// The bytes that the allocator takes for so many cells.
fn block_bytes(cells: usize) -> usize {
    (cells * CELL + BLOCK_HEADER).next_multiple_of(BLOCK_STEP).max(2 * BLOCK_STEP)
}

fn cell(mark: u16, at: Loc) -> [u8; CELL] {
    let ([a, b], [c, d, e]) = (mark.to_le_bytes(), at.to_bytes());
    [a, b, c, d, e]
}

fn mark_of(cell: &[u8; CELL]) -> u16 {
    u16::from_le_bytes([cell[0], cell[1]])
}

fn loc_of(cell: &[u8; CELL]) -> Loc {
    Loc::read(&cell[2..])
}

#[cfg(test)]
mod tests {
    use super::*;
    use xxhash_rust::xxh3::xxh3_64;

    #[test]
    fn tables_find_every_entry_while_they_grow_and_shrink_and_few_entries_take_one_cache_line() {
        let entry = |number: u8| (xxh3_64(&[number]) as u16, Loc::read(&[number, 0, 0]));
        let mut table = Table::default();
        let check = |table: &Table, held: std::ops::Range<u8>| {
            for number in 0..100 {
                let (mark, at) = entry(number);
                assert_eq!(table.find(mark, |it| it == at).is_some(), held.contains(&number));
            }
            assert!(table.walk(0).is_sorted_by_key(|(mark, _)| mark) && table.walk(0).count() == held.len());
        };
        for number in 0..100 {
            table.insert(entry(number).0, entry(number).1);
            check(&table, 0..number + 1);
            assert!(table.len > FEW || table.bytes() <= 64);
        }
        for number in 0..100 {
            table.remove(entry(number).0, entry(number).1);
            check(&table, number + 1..100);
        }
        assert!(table.bytes() <= 64);
    }

    #[test]
    fn entries_that_arrive_in_the_order_of_their_hashes_are_found() {
        let (mut table, at) = (Table::default(), |mark: u16| Loc::read(&[mark as u8, (mark >> 8) as u8, 0]));
        (0..1_000).step_by(2).for_each(|mark| table.insert(mark, at(mark)));
        for mark in 0..1_001 {
            assert_eq!(table.find(mark, |_| true), (mark % 2 == 0 && mark < 1_000).then(|| at(mark)));
        }
    }
}
