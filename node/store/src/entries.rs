//! Pure: the entries of a shard: found by key, kept in lists, moved about as memory is given back.
//!
//! Freeing memory may move any entry, so a location is valid only until the next call that frees.

#[cfg(test)]
mod check;

use super::{
    arena::{Arena, Loc},
    body::{Body, Form, Shelf},
    class::{self, Class},
    fault,
    index::Index,
    links::{Chain, Ends},
    order::{CHAINS, LISTS, Order},
    record::{self, Fields},
};
use shoal_proto::types::{Collection, UnixMillis, Value, Vnode};
use std::{borrow::Cow, ops::Range};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Entries that are charged more than this are given back piece by piece, as room is needed.
const LARGE: u64 = 64 * 1024;

/// Cache lines that an entry with a small value takes.
const SMALL_LINES: usize = 3;

/// How many entries ahead a walk prefetches.
const WALK_AHEAD: usize = 6;

/// An entry to be stored.
pub(super) struct New<'a> {
    pub(super) hash: u64,
    pub(super) fields: Fields,
    pub(super) key: &'a [u8],
    pub(super) body: Body<'a>,
    /// The policy never evicts such a value.
    pub(super) is_spared: bool,
}

impl<'a> New<'a> {
    /// A tombstone or an eviction record.
    pub(super) fn without_value(hash: u64, fields: Fields, key: &'a [u8]) -> Self {
        Self { hash, fields, key, body: Body::default(), is_spared: false }
    }

    /// Whether it is cut into pieces, and its bytes with the header.
    #[inline]
    fn shape(&self) -> (bool, usize) {
        let len = self.fields.header_len(false) + self.key.len() + self.body.bytes.len();
        // A header that is longer for being cut can come to fit a slot by itself; then it has no second piece.
        if Class::for_piece(len).size() < len { (true, len + Loc::BYTES) } else { (false, len) }
    }
}

/// The entries and bytes of one list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sum {
    pub(super) count: u64,
    pub(super) bytes: u64,
}

/// The pieces of a removed large entry that are not freed yet. Nothing else points to them.
#[derive(Clone, Copy)]
struct Debris {
    head: Loc,
    bytes: u64,
}

pub(super) struct Entries {
    arena: Arena,
    shelf: Shelf,
    debris: Option<Debris>,
    ends: Ends,
    index: Index,
    sums: [Sum; LISTS],
    /// Of all lists together.
    all: Sum,
    order: Order,
    expiring: u64,
    seed: u64,
}

impl Entries {
    pub(super) fn new(index: Index, seed: u64, wheel_lists: usize) -> Self {
        let ends = Ends::new(CHAINS + wheel_lists);
        Self {
            arena: Arena::default(),
            shelf: Shelf::default(),
            debris: None,
            ends,
            index,
            sums: [Sum::default(); LISTS],
            all: Sum::default(),
            order: Order::new(),
            expiring: 0,
            seed,
        }
    }

    /// Bytes that the limit must cover: entries, begun pages, index.
    pub(super) fn bytes(&self) -> u64 {
        self.arena.charged() + self.shelf.bytes() + self.index.bytes()
    }

    /// Of them, the bytes that [`Entries::clear_away`] would free.
    pub(super) fn debris(&self) -> u64 {
        self.debris.map_or(0, |debris| debris.bytes)
    }

    /// Bytes of pages taken from the system, and of the index.
    pub(super) fn taken(&self) -> u64 {
        self.arena.taken() + self.shelf.bytes() + self.index.bytes()
    }

    /// Of them, the index.
    pub(super) fn index_bytes(&self) -> u64 {
        self.index.bytes()
    }

    pub(super) fn sum(&self, list: usize) -> Sum {
        self.sums[list]
    }

    /// The entries and bytes of all other lists.
    pub(super) fn sum_beside(&self, list: usize) -> Sum {
        let Sum { count, bytes } = self.sums[list];
        Sum { count: self.all.count - count, bytes: self.all.bytes - bytes }
    }

    pub(super) fn find(&self, vnode: Vnode, hash: u64, key: &[u8]) -> Option<Loc> {
        self.index.find(vnode, hash, |at| self.has_key(at, vnode, key))
    }

    /// The entry whose key has this hash; no eviction record.
    pub(super) fn find_by_hash(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        let is_it = |at: Loc| {
            let head = self.arena.at(at);
            record::vnode(head) == vnode && !record::is_eviction_record(head) && self.hash(at) == hash
        };
        self.index.find(vnode, hash, is_it)
    }

    pub(super) fn find_eviction_record(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        let is_it = |at: Loc| {
            let head = self.arena.at(at);
            record::vnode(head) == vnode
                && record::is_eviction_record(head)
                && record::eviction_record_hash(head) == hash
        };
        self.index.find(vnode, hash, is_it)
    }

    /// Hashes keys by another seed from now on; only while there are none.
    pub(super) fn reseed(&mut self, seed: u64) {
        self.seed = seed;
    }

    /// The header's bytes and more.
    #[inline]
    pub(super) fn head(&self, at: Loc) -> &[u8] {
        self.arena.at(at)
    }

    /// The list the entry stands in.
    pub(super) fn list(&self, at: Loc) -> usize {
        record::list(self.arena.at(at))
    }

    pub(super) fn set_uses(&mut self, at: Loc, uses: u8) {
        record::set_uses(self.arena.at_mut(at), uses);
    }

    #[inline]
    pub(super) fn fields(&self, at: Loc) -> Fields {
        Fields::read(self.arena.at(at))
    }

    /// The hash of the entry's key.
    pub(super) fn hash(&self, at: Loc) -> u64 {
        let head = self.arena.at(at);
        if record::is_eviction_record(head) {
            return record::eviction_record_hash(head);
        }
        match whole(head) {
            Some((key, _)) => xxh3_64_with_seed(key, self.seed),
            None => xxh3_64_with_seed(&self.copy(at, 0..record::key_len(head)), self.seed),
        }
    }

    pub(super) fn key(&self, at: Loc) -> Vec<u8> {
        self.copy(at, 0..record::key_len(self.arena.at(at)))
    }

    /// As much of the key as lies in the entry's first piece.
    pub(super) fn key_start(&self, at: Loc) -> &[u8] {
        self.pieces(at, 0..record::key_len(self.arena.at(at))).next().unwrap_or_default()
    }

    /// Key and value where they lie, if that is in one piece and the value is no collection.
    pub(super) fn small_string(&self, at: Loc) -> Option<(&[u8], &[u8])> {
        whole(self.arena.at(at)).filter(|_| record::form(self.arena.at(at)) == Form::String)
    }

    /// The form and bytes that a record of `value` would have.
    pub(super) fn body<'a>(&self, value: Option<&'a Value>) -> Body<'a> {
        self.shelf.body(value)
    }

    /// The value: a copy, or a handle on a large collection.
    pub(super) fn value(&self, at: Loc) -> Value {
        self.shelf
            .value(record::form(self.arena.at(at)), self.value_bytes(at))
            .expect("was a value when it was stored")
    }

    /// The [size](Value::size) of the value.
    pub(super) fn value_size(&self, at: Loc) -> usize {
        let head = self.arena.at(at);
        if record::form(head) == Form::String { record::value_len(head) } else { self.value(at).size() }
    }

    /// Whether the entry is a hash whose fields have all expired at `now`.
    pub(super) fn has_no_field_left(&self, at: Loc, now: UnixMillis) -> bool {
        record::form(self.arena.at(at)) != Form::String
            && self.value(at).collection().is_some_and(|hash| hash.expired(now) == hash.elements().len())
    }

    /// Lets `read` see the value of a field where it lies, if the entry is a hash that has this field at `now`.
    pub(super) fn with_field<T>(
        &self,
        at: Loc,
        name: &[u8],
        now: UnixMillis,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        Some(match record::form(self.arena.at(at)) {
            Form::String => return None,
            Form::Encoded => read(Collection::encoded_field(&self.value_bytes(at), name, now)?.value),
            Form::Shelved => {
                read(self.shelf.get(&self.value_bytes(at))?.collection()?.field(name, now)?.value)
            }
        })
    }

    #[inline]
    fn value_bytes(&self, at: Loc) -> Cow<'_, [u8]> {
        whole(self.arena.at(at))
            .map_or_else(|| self.copy(at, self.value_part(at)).into(), |(_, value)| value.into())
    }

    /// The value as it lies, in pieces of which some may be empty.
    #[inline]
    pub(super) fn value_pieces(&self, at: Loc) -> Pieces<'_> {
        match whole(self.arena.at(at)) {
            Some((_, value)) => {
                Pieces { arena: &self.arena, here: Some(value), next: Loc::NONE, skip: 0, left: value.len() }
            }
            None => self.pieces(at, self.value_part(at)),
        }
    }

    /// Where in key and value the value is.
    fn value_part(&self, at: Loc) -> Range<usize> {
        let head = self.arena.at(at);
        let key_len = record::key_len(head);
        key_len..key_len + record::value_len(head)
    }

    /// The bytes charged for the entry.
    pub(super) fn weight(&self, at: Loc) -> u64 {
        self.slots_weight(at) + if self.is_shelved(at) { self.shelved_weight(at) } else { 0 }
    }

    fn is_shelved(&self, at: Loc) -> bool {
        self.shelf.bytes() > 0 && record::form(self.arena.at(at)) == Form::Shelved
    }

    #[cold]
    fn shelved_weight(&self, at: Loc) -> u64 {
        self.shelf.weight(&self.value_bytes(at))
    }

    fn slots_weight(&self, at: Loc) -> u64 {
        let head = self.arena.at(at);
        if !record::is_cut(head) {
            return self.arena.class(at).charge();
        }
        class::charge(record::len_of(head))
    }

    /// By how much [`Entries::bytes`] would grow with an entry of `len` bytes, the index aside.
    pub(super) fn cost(&self, len: usize) -> u64 {
        class::cost(len, |class| self.arena.in_use(class))
    }

    /// Stores an entry that is not there, as the first of `list`; `None` when there is no room to be had at all.
    pub(super) fn insert(&mut self, new: &New<'_>, list: usize) -> Option<Loc> {
        let at = self.write(new)?;
        self.index.insert(new.fields.vnode, new.hash, at);
        self.push_first(at, list);
        Some(at)
    }

    /// Forgets the entry, whose key has this hash and which stands in a list but not in the wheel.
    pub(super) fn remove(&mut self, at: Loc, hash: u64) {
        self.unlist(at);
        self.index.remove(record::vnode(self.arena.at(at)), hash, at);
        if !fault::active("leak_bytes") {
            self.free(at);
        }
    }

    /// Replaces the entry of the same key by `new`, in its list too. Neither is in the wheel. Returns the new location,
    /// and the old slot, which the caller gives to [`Entries::free`] once an expiring value is in the wheel again.
    /// Returns `None`, and changes nothing, if the arena is exhausted.
    #[inline]
    pub(super) fn replace(&mut self, at: Loc, new: &New<'_>) -> Option<(Loc, Option<Loc>)> {
        let (list, uses) = (self.list(at), record::uses(self.arena.at(at)));
        let links = record::list_links(self.arena.at(at));
        let in_place = self.fits_slots_of(at, new);
        let to = if in_place { self.overwrite(at, new) } else { self.write(new)? };
        let head = self.arena.at_mut(to);
        record::set_list_links(head, links);
        record::set_list(head, list);
        record::set_uses(head, uses);
        if in_place {
            return Some((to, None));
        }
        self.ends.moved(&mut self.arena, Chain::Order, to);
        self.index.rename(new.fields.vnode, new.hash, at, to);
        let (weight, grown) = (self.weight(at), self.weight(to));
        for sum in [&mut self.sums[list], &mut self.all] {
            sum.bytes = sum.bytes + grown - weight;
        }
        Some((to, Some(at)))
    }

    /// Whether `new` takes slots of the same classes as the entry, so that it weighs the same.
    #[inline]
    fn fits_slots_of(&self, at: Loc, new: &New<'_>) -> bool {
        let (head, (is_cut, len)) = (self.arena.at(at), new.shape());
        let is_alike = match (record::is_cut(head), is_cut) {
            (false, false) => Class::for_piece(len) == self.arena.class(at),
            (true, true) => class::are_alike(len, record::len_of(head)),
            _ => false,
        };
        is_alike && !self.is_shelved(at) && new.body.form != Form::Shelved
    }

    /// Writes an entry into [slots that fit it](Self::fits_slots_of), in no list.
    #[inline]
    fn overwrite(&mut self, head: Loc, new: &New<'_>) -> Loc {
        let (is_cut, mut next) =
            (record::is_cut(self.arena.at(head)), self.second(head).unwrap_or(Loc::NONE));
        let mut source = Source { key: new.key, value: &new.body.bytes };
        let slot = self.arena.slot_mut(head);
        let header_len = new.fields.write(slot, is_cut, new.body.form);
        source.fill(&mut slot[header_len..]);
        if is_cut {
            self.set_next(head, head, next);
        }
        while next != Loc::NONE {
            let slot = self.arena.slot_mut(next);
            next = Loc::read(&slot[record::TAIL_NEXT_AT..]);
            source.fill(&mut slot[class::TAIL_HEADER..]);
        }
        head
    }

    /// The last of a list as far as its order is known.
    pub(super) fn last(&self, list: usize) -> Option<Loc> {
        self.order.last(&self.ends, list)
    }

    /// The entry before `at` in its list, as far as the order is known.
    pub(super) fn before(&self, at: Loc) -> Option<Loc> {
        self.order.before(&self.arena, &self.ends, at)
    }

    /// The entry of a list by use that was not used for longest.
    pub(super) fn least_recent(&mut self, list: usize) -> Option<Loc> {
        self.order.least_recent(&mut self.arena, &mut self.ends, list)
    }

    /// Prefetches what removing the entry needs, and its predecessor in the list. Its key has this hash.
    pub(super) fn prefetch(&self, at: Loc, hash: u64) {
        self.index.prefetch(record::vnode(self.arena.at(at)), hash);
        self.arena.prefetch(self.ends.before(&self.arena, Chain::Order, at), 1);
    }

    /// See [`Index::prefetch_table`].
    #[inline]
    pub(super) fn prefetch_table(&self, vnode: Vnode) {
        self.index.prefetch_table(vnode);
    }

    /// See [`Index::prefetch`].
    #[inline]
    pub(super) fn prefetch_cell(&self, vnode: Vnode, hash: u64) {
        self.index.prefetch(vnode, hash);
    }

    /// Prefetches the start of the entry that most likely has this hash.
    pub(super) fn prefetch_entry(&self, vnode: Vnode, hash: u64) {
        if let Some(at) = self.index.find(vnode, hash, |_| true) {
            self.arena.prefetch(at, SMALL_LINES);
        }
    }

    /// Makes an entry the first of a list, its own or another.
    pub(super) fn move_first(&mut self, at: Loc, list: usize) {
        self.unlist(at);
        self.push_first(at, list);
    }

    /// Makes an entry the first of a list by use: by a mere note where it is in it already. Returns whether it was not
    /// used in this turn of the list before.
    pub(super) fn refresh(&mut self, at: Loc, list: usize) -> bool {
        if record::list(self.arena.at(at)) == list {
            return self.order.note(&mut self.arena, &mut self.ends, list, at, self.sums[list].count);
        }
        self.move_first(at, list);
        true
    }

    /// Puts an entry into a bucket of the wheel.
    pub(super) fn add_due(&mut self, at: Loc, bucket: usize) {
        self.ends.push_first(&mut self.arena, Chain::Wheel, CHAINS + bucket, at);
        self.expiring += 1;
    }

    /// Takes an entry out of the wheel.
    pub(super) fn remove_due(&mut self, at: Loc) {
        self.ends.remove(&mut self.arena, Chain::Wheel, at);
        self.expiring -= 1;
    }

    /// Entries in the wheel.
    pub(super) fn expiring(&self) -> u64 {
        self.expiring
    }

    /// Some entry of the wheel's bucket.
    pub(super) fn any_due(&self, bucket: usize) -> Option<Loc> {
        self.ends.last(CHAINS + bucket)
    }

    /// All its entries, in the order in which they came.
    pub(super) fn due_in(&self, bucket: usize) -> impl Iterator<Item = Loc> {
        let next = |at: &Loc| Some(self.ends.before(&self.arena, Chain::Wheel, *at));
        std::iter::successors(self.any_due(bucket), move |at| next(at).filter(|at| at.as_end().is_none()))
    }

    /// See [`Index::walk`].
    pub(super) fn walk(&self, vnode: Vnode, after: u64) -> impl Iterator<Item = (u16, Loc)> {
        let of_vnode = move |(_, at): &(u16, Loc)| record::vnode(self.arena.at(*at)) == vnode;
        // Neighbours in the index lie far apart in memory.
        let mut ahead = self.index.walk(vnode, after).map(|(_, at)| self.arena.prefetch(at, SMALL_LINES));
        ahead.by_ref().take(WALK_AHEAD).for_each(drop);
        self.index.walk(vnode, after).inspect(move |_| ahead.next().unwrap_or(())).filter(of_vnode)
    }

    /// Moves a page that is in the way of giving memory back to the system; false if there is none to move it to.
    pub(super) fn compact(&mut self) -> bool {
        while let Some((from, to)) = self.arena.fill_hole() {
            self.moved(from, to);
        }
        let Some(page) = self.arena.begin_move() else { return false };
        for (from, to) in page.slots() {
            self.arena.move_slot(from, to);
            self.moved(from, to);
        }
        self.arena.end_move(&page);
        true
    }

    fn push_first(&mut self, at: Loc, list: usize) {
        self.order.push_first(&mut self.arena, &mut self.ends, list, at, self.sums[list].count);
        let weight = self.weight(at);
        for sum in [&mut self.sums[list], &mut self.all] {
            sum.count += 1;
            sum.bytes += weight;
        }
    }

    fn unlist(&mut self, at: Loc) {
        let (list, weight) = (record::list(self.arena.at(at)), self.weight(at));
        for sum in [&mut self.sums[list], &mut self.all] {
            sum.count -= 1;
            sum.bytes -= weight;
        }
        self.ends.remove(&mut self.arena, Chain::Order, at);
    }

    #[inline]
    fn has_key(&self, at: Loc, vnode: Vnode, key: &[u8]) -> bool {
        let head = self.arena.at(at);
        if record::vnode(head) != vnode
            || record::key_len(head) != key.len()
            || record::is_eviction_record(head)
        {
            return false;
        }
        if record::is_cut(head) {
            return self
                .pieces(at, 0..key.len())
                .try_fold(key, |rest, piece| rest.strip_prefix(piece))
                .is_some();
        }
        let start = record::header_len_of(head);
        head[start..start + key.len()] == *key
    }

    /// A part of key and value, which follow each other.
    fn copy(&self, at: Loc, part: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(part.len());
        self.pieces(at, part).for_each(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    /// The same as it lies, in as many pieces as it is cut into.
    fn pieces(&self, at: Loc, part: Range<usize>) -> Pieces<'_> {
        let head = self.arena.slot(at);
        Pieces {
            arena: &self.arena,
            here: Some(&head[record::header_len_of(head)..]),
            next: self.second(at).unwrap_or(Loc::NONE),
            skip: part.start,
            left: part.len(),
        }
    }

    /// Writes an entry into new slots, in no list and not in the index.
    fn write(&mut self, new: &New<'_>) -> Option<Loc> {
        let (cut, len) = new.shape();
        let head = self.arena.take(Class::for_piece(len))?;
        let mut source = Source { key: new.key, value: &new.body.bytes };
        let slot = self.arena.slot_mut(head);
        let header_len = new.fields.write(slot, cut, new.body.form);
        source.fill(&mut slot[header_len..]);
        let mut prev = head;
        while source.left() > 0 {
            let Some(at) = self.arena.take(Class::for_piece(source.left() + class::TAIL_HEADER)) else {
                self.free_all(head);
                return None;
            };
            self.set_next(head, prev, at);
            let slot = self.arena.slot_mut(at);
            slot[0] = 0;
            prev.write(&mut slot[record::TAIL_PREV_AT..]);
            Loc::NONE.write(&mut slot[record::TAIL_NEXT_AT..]);
            source.fill(&mut slot[class::TAIL_HEADER..]);
            prev = at;
        }
        self.shelf.put(&new.body);
        Some(head)
    }

    /// Frees the slots of an entry that nothing points to any more. A large entry is freed later, unless another one
    /// waits already.
    pub(super) fn free(&mut self, head: Loc) {
        if self.is_shelved(head) {
            let ticket = self.value_bytes(head).into_owned();
            self.shelf.remove(&ticket);
        }
        let bytes = self.slots_weight(head);
        if bytes <= LARGE {
            return self.free_all(head);
        }
        if let Some(before) = self.debris.replace(Debris { head, bytes }) {
            self.free_all(before.head);
        }
    }

    /// Frees one piece of the debris; false if none is left.
    pub(super) fn clear_away(&mut self) -> bool {
        let Some(Debris { head, bytes }) = self.debris.take() else { return false };
        let before = self.arena.charged();
        let left = self.free_piece(head);
        let freed = before - self.arena.charged();
        self.debris = left.map(|head| Debris { head, bytes: bytes.saturating_sub(freed) });
        true
    }

    fn free_all(&mut self, head: Loc) {
        let mut left = Some(head);
        while let Some(head) = left {
            left = self.free_piece(head);
        }
    }

    /// Gives the second piece of an entry back, or the first if there is no other. Returns where the first is now.
    fn free_piece(&mut self, mut head: Loc) -> Option<Loc> {
        let Some(second) = self.second(head) else {
            if let Some(from) = self.arena.give(head) {
                self.moved(from, head);
            }
            return None;
        };
        let third = Loc::read(&self.arena.at(second)[record::TAIL_NEXT_AT..]);
        self.set_next(head, head, third);
        if third != Loc::NONE {
            head.write(&mut self.arena.at_mut(third)[record::TAIL_PREV_AT..]);
        }
        if let Some(from) = self.arena.give(second) {
            if from == head {
                // Unlisted, so nothing but its pieces knows where it is.
                head = second;
                self.tie_second(head);
            } else {
                self.moved(from, second);
            }
        }
        Some(head)
    }

    /// Updates all references to a piece that has moved from `from` to `to`.
    fn moved(&mut self, from: Loc, to: Loc) {
        let piece = self.arena.at(to);
        if let Some(debris) = self.debris.as_mut().filter(|debris| debris.head == from) {
            debris.head = to;
            self.tie_second(to);
        } else if record::is_head(piece) {
            let (vnode, due) = (record::vnode(piece), record::due(piece).is_some());
            self.index.rename(vnode, self.hash(to), from, to);
            self.ends.moved(&mut self.arena, Chain::Order, to);
            if due {
                self.ends.moved(&mut self.arena, Chain::Wheel, to);
            }
            self.tie_second(to);
        } else {
            let prev = Loc::read(&piece[record::TAIL_PREV_AT..]);
            let next = Loc::read(&piece[record::TAIL_NEXT_AT..]);
            let head = if record::is_head(self.arena.at(prev)) { prev } else { Loc::NONE };
            self.set_next(head, prev, to);
            if next != Loc::NONE {
                to.write(&mut self.arena.at_mut(next)[record::TAIL_PREV_AT..]);
            }
        }
    }

    fn second(&self, head: Loc) -> Option<Loc> {
        let bytes = self.arena.at(head);
        let second = record::is_cut(bytes).then(|| Loc::read(&bytes[record::SECOND_AT..]))?;
        (second != Loc::NONE).then_some(second)
    }

    fn tie_second(&mut self, head: Loc) {
        if let Some(second) = self.second(head) {
            head.write(&mut self.arena.at_mut(second)[record::TAIL_PREV_AT..]);
        }
    }

    fn set_next(&mut self, head: Loc, piece: Loc, next: Loc) {
        let at = if piece == head { record::SECOND_AT } else { record::TAIL_NEXT_AT };
        next.write(&mut self.arena.at_mut(piece)[at..]);
    }
}

/// Key and value of an entry that is in one piece.
#[inline]
fn whole(head: &[u8]) -> Option<(&[u8], &[u8])> {
    if record::is_cut(head) {
        return None;
    }
    let (start, key_len, value_len) =
        (record::header_len_of(head), record::key_len(head), record::value_len(head));
    Some(head[start..start + key_len + value_len].split_at(key_len))
}

/// A part of an entry's bytes, piece by piece.
pub(super) struct Pieces<'a> {
    arena: &'a Arena,
    here: Option<&'a [u8]>,
    /// The piece after `here`.
    next: Loc,
    /// Bytes before the part.
    skip: usize,
    left: usize,
}

impl<'a> Iterator for Pieces<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let piece = self.here.take()?;
        let from = self.skip.min(piece.len());
        let piece = &piece[from..piece.len().min(from + self.left)];
        (self.skip, self.left) = (self.skip - from, self.left - piece.len());
        if self.left > 0 && self.next != Loc::NONE {
            let tail = self.arena.slot(self.next);
            self.next = Loc::read(&tail[record::TAIL_NEXT_AT..]);
            self.here = Some(&tail[class::TAIL_HEADER..]);
        }
        Some(piece)
    }
}

/// Key and value as they are cut into pieces.
struct Source<'a> {
    key: &'a [u8],
    value: &'a [u8],
}

impl Source<'_> {
    fn left(&self) -> usize {
        self.key.len() + self.value.len()
    }

    /// Moves as many bytes as there is room for.
    fn fill(&mut self, room: &mut [u8]) {
        let of_key = self.key.len().min(room.len());
        let of_value = self.value.len().min(room.len() - of_key);
        room[..of_key].copy_from_slice(&self.key[..of_key]);
        room[of_key..of_key + of_value].copy_from_slice(&self.value[..of_value]);
        (self.key, self.value) = (&self.key[of_key..], &self.value[of_value..]);
    }
}
