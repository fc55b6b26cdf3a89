//! Pure: the entries of a shard: found by key, kept in lists, moved about as memory is given back.
//!
//! Freeing memory may move any entry, so a location is valid only until the next call that frees.

#[cfg(test)]
mod check;
mod cold;
mod pieces;
mod spared;
mod values;

use super::{
    Recency,
    arena::{Arena, Loc},
    body::{Body, Form, Shelf},
    class::{self, Class},
    fault,
    index::{Index, Spot},
    links::{Chain, Ends},
    list::last_change,
    order::{CHAINS, GUARDED, INHERITED, LISTS, Order, STUBS, TOMBSTONES},
    record::{
        self, Fields, Kind,
        short::{self, Basis},
    },
};
use crate::eviction::policy::SPARED;
use shoal_proto::types::{Tag, UnixMillis, Version, Vnode};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The bytes of an entry that a request prefetches. Beyond them the processor's own prefetcher has begun.
const PREFETCHED_BYTES: usize = 1024;
/// The bytes of an entry that a walk prefetches: enough for a small value.
const WALKED_BYTES: usize = 160;
/// The bytes of a usual header and key.
const HEAD_BYTES: usize = 56;
/// How many entries ahead a walk prefetches.
const WALK_AHEAD: usize = 6;

/// An entry to be stored.
pub(super) struct New<'a> {
    pub(super) hash: u64,
    pub(super) fields: Fields,
    pub(super) key: &'a [u8],
    pub(super) body: Option<&'a Body<'a>>,
    /// The policy never evicts such a value.
    pub(super) is_spared: bool,
    /// Other owners keep such a value when memory is short.
    pub(super) is_extra: bool,
    /// What the source of a rebuild, or a snapshot, has told of its use.
    pub(super) recency: Option<Recency>,
}

impl<'a> New<'a> {
    /// A tombstone or an eviction record.
    pub(super) fn without_value(hash: u64, fields: Fields, key: &'a [u8]) -> Self {
        Self { hash, fields, key, body: None, is_spared: false, is_extra: false, recency: None }
    }

    #[inline]
    pub(super) fn form(&self) -> Form {
        self.body.map_or(Form::String, |body| body.form)
    }
}

/// How an entry lies in slots.
#[derive(Clone, Copy)]
struct Shape {
    is_short: bool,
    is_cut: bool,
    /// Its bytes with the header.
    len: usize,
}

/// The entries and bytes of one list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Sum {
    pub(super) count: u64,
    pub(super) bytes: u64,
}

pub(super) struct Entries {
    arena: Arena,
    shelf: Shelf,
    basis: Basis,
    ends: Ends,
    index: Index,
    sums: [Sum; LISTS],
    /// Of all lists together.
    all: Sum,
    order: Order,
    expiring: u64,
    cold: cold::Sums,
    spared: spared::Sums,
    seed: u64,
}

impl Entries {
    pub(super) fn new(index: Index, vnodes: u16, seed: u64, wheel_lists: usize) -> Self {
        let ends = Ends::new(CHAINS + wheel_lists);
        Self {
            arena: Arena::default(),
            shelf: Shelf::default(),
            basis: Basis::new(vnodes),
            ends,
            index,
            sums: [Sum::default(); LISTS],
            all: Sum::default(),
            order: Order::new(),
            expiring: 0,
            cold: cold::Sums::default(),
            spared: spared::Sums::default(),
            seed,
        }
    }

    /// Bytes that the limit must cover: entries, begun pages, index.
    pub(super) fn bytes(&self) -> u64 {
        self.arena.charged() + self.shelf.bytes() + self.index.bytes()
    }

    /// Of them, the index.
    pub(super) fn index_bytes(&self) -> u64 {
        self.index.bytes()
    }

    pub(super) fn sum(&self, list: usize) -> Sum {
        self.sums[list]
    }

    /// All tombstones and eviction records.
    pub(super) fn tombstones(&self) -> Sum {
        let (others, guarded) = (self.sums[TOMBSTONES], self.sums[GUARDED]);
        Sum { count: others.count + guarded.count, bytes: others.bytes + guarded.bytes }
    }

    /// All values, including stubs.
    pub(super) fn values(&self) -> Sum {
        let Sum { count, bytes } = self.tombstones();
        Sum { count: self.all.count - count, bytes: self.all.bytes - bytes }
    }

    /// The values that the policy knows: all but those on flash.
    pub(super) fn in_memory(&self) -> Sum {
        let (values, stubs) = (self.values(), self.sums[STUBS]);
        Sum { count: values.count - stubs.count, bytes: values.bytes - stubs.bytes }
    }

    /// How many vnodes the ring has.
    pub(super) fn vnodes(&self) -> u16 {
        self.index.vnodes()
    }

    pub(super) fn find(&self, vnode: Vnode, hash: u64, key: &[u8]) -> Option<Loc> {
        self.index.find(vnode, hash, |at| self.has_key(at, vnode, key))
    }

    /// The entry whose key has this hash; no eviction record.
    pub(super) fn find_by_hash(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        let is_it = |at: Loc| {
            !record::is_eviction_record(self.head(at)) && self.is_in(at, vnode) && self.hash(at) == hash
        };
        self.index.find(vnode, hash, is_it)
    }

    pub(super) fn find_eviction_record(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        let is_it = |at: Loc| {
            let head = self.arena.slot(at);
            record::is_eviction_record(head)
                && self.is_in(at, vnode)
                && record::eviction_record_hash(head) == hash
        };
        self.index.find(vnode, hash, is_it)
    }

    /// Hashes keys by another seed from now on; only while there are none.
    pub(super) fn reseed(&mut self, seed: u64) {
        self.seed = seed;
    }

    /// Tells the time before a write. An empty shard takes it for the basis of its short headers.
    #[inline]
    pub(super) fn note_time(&mut self, now: UnixMillis) {
        if self.all.count == 0 {
            self.basis.begin_at(now);
        }
        self.order.note_time(now);
    }

    /// Tells the time of a read.
    #[inline]
    pub(super) fn note_read(&mut self, now: UnixMillis) {
        self.order.note_time(now);
    }

    /// The latest that it was told.
    pub(super) fn time(&self) -> UnixMillis {
        self.order.time()
    }

    /// When a value was last used, at the earliest.
    pub(super) fn last_use(&self, at: Loc) -> UnixMillis {
        self.rank(at).stamp().millis().max(self.order.used_since(self.head(at)).unwrap_or_default())
    }

    /// See [`Order::inherited_rank`].
    pub(super) fn inherited_rank(&self, at: Loc) -> Option<u64> {
        self.order.inherited_rank(self.head(at))
    }

    /// The inherited value of the lowest rank, unless that is above the rank of the policy's `other` victim.
    #[inline]
    pub(super) fn inherited_below(&self, other: impl FnOnce() -> Option<u64>) -> Option<Loc> {
        let at = (self.sums[INHERITED].count > 0).then(|| self.last(INHERITED))??;
        other().is_none_or(|other| self.inherited_rank(at) <= Some(other)).then_some(at)
    }

    /// The entry's first slot, which begins with its header.
    #[inline]
    pub(super) fn head(&self, at: Loc) -> &[u8] {
        self.arena.slot(at)
    }

    /// The list the entry stands in.
    #[inline]
    pub(super) fn list(&self, at: Loc) -> usize {
        record::list(self.arena.slot(at))
    }

    /// Makes the entry [guarded](Fields::is_guarded).
    pub(super) fn guard(&mut self, at: Loc) {
        match self.list(at) {
            GUARDED => {}
            TOMBSTONES => self.move_first(at, GUARDED),
            _ => record::guard(self.arena.slot_mut(at)),
        }
    }

    /// See [`Fields::is_quorum`].
    pub(super) fn mark_quorum(&mut self, at: Loc) {
        record::mark_quorum(self.arena.slot_mut(at));
    }

    pub(super) fn set_uses(&mut self, at: Loc, uses: u8) {
        record::set_uses(self.arena.slot_mut(at), uses);
    }

    #[inline]
    pub(super) fn fields(&self, at: Loc) -> Fields {
        self.fields_in(at, self.vnode(at))
    }

    /// The same for a caller that knows the entry's vnode.
    #[inline]
    pub(super) fn fields_in(&self, at: Loc, vnode: Vnode) -> Fields {
        Fields::read(self.head(at), vnode, self.basis)
    }

    /// See [`Fields::rank`].
    #[inline]
    pub(super) fn rank(&self, at: Loc) -> Version {
        record::rank(self.head(at), self.basis)
    }

    #[inline]
    pub(super) fn tag(&self, at: Loc) -> Tag {
        record::tag(self.head(at), self.basis)
    }

    #[inline]
    pub(super) fn vnode(&self, at: Loc) -> Vnode {
        record::vnode(self.head(at), self.basis)
    }

    /// Whether an entry in the table of `vnode` belongs to it.
    #[inline]
    fn is_in(&self, at: Loc, vnode: Vnode) -> bool {
        (record::is_short(self.head(at)) && self.index.has_own_table(vnode)) || self.vnode(at) == vnode
    }

    /// The hash of the entry's key.
    pub(super) fn hash(&self, at: Loc) -> u64 {
        let head = self.arena.slot(at);
        if record::is_eviction_record(head) {
            return record::eviction_record_hash(head);
        }
        let start = record::header_len_of(head);
        match head.get(start..start + record::key_len(head)) {
            Some(key) => xxh3_64_with_seed(key, self.seed),
            None => xxh3_64_with_seed(&self.copy(at, 0..record::key_len(head)), self.seed),
        }
    }

    pub(super) fn key(&self, at: Loc) -> Vec<u8> {
        self.copy(at, 0..record::key_len(self.arena.slot(at)))
    }

    /// As much of the key as lies in the entry's first piece.
    pub(super) fn key_start(&self, at: Loc) -> &[u8] {
        self.pieces(at, 0..record::key_len(self.arena.slot(at))).next().unwrap_or_default()
    }

    /// The bytes charged for the entry.
    pub(super) fn weight(&self, at: Loc) -> u64 {
        self.slots_weight(at) + self.ticket(at).map_or(0, |ticket| self.shelf.weight(ticket))
    }

    fn slots_weight(&self, at: Loc) -> u64 {
        let head = self.arena.slot(at);
        if !record::is_cut(head) {
            return self.arena.class(at).charge();
        }
        class::charge(record::len_of(head))
    }

    /// By how much [`Entries::bytes`] would grow with the record of `new`, the index aside.
    pub(super) fn cost(&self, new: &New<'_>) -> u64 {
        class::cost(self.shape(new, None).len, |class| self.arena.in_use(class))
    }

    /// The shape of `new`, which may take the place of an `old` entry of its key.
    #[inline]
    fn shape(&self, new: &New<'_>, old: Option<Loc>) -> Shape {
        let New { fields, key, .. } = new;
        let has_vnode_of_key = || {
            old.is_some_and(|at| record::is_short(self.head(at))) || self.basis.vnode_of(key) == fields.vnode
        };
        if fields.kind == Kind::Value
            && let Some(len) = short::len(&fields.rank(), new.form(), key.len(), fields.value_len)
            && self.basis.covers(fields.tag)
            && has_vnode_of_key()
        {
            return Shape { is_short: true, is_cut: false, len };
        }
        let len = fields.header_len(false) + key.len() + fields.value_len;
        // A header that is longer for being cut can come to fit a slot by itself; then it has no second piece.
        let is_cut = Class::for_piece(len).size() < len;
        Shape { is_short: false, is_cut, len: len + if is_cut { Loc::BYTES } else { 0 } }
    }

    /// Stores an entry that is not there, as the first of `list`, or by its `rank` among the inherited ones. `None` when there is no room
    /// to be had at all.
    pub(super) fn insert(&mut self, new: &New<'_>, list: usize, rank: Option<u64>) -> Option<Loc> {
        let at = self.write(new, self.shape(new, None))?;
        self.index.insert(new.fields.vnode, new.hash, at);
        self.index.note_change(new.fields.vnode, last_change(&new.fields.rank()));
        match rank {
            Some(rank) => {
                self.order.inherit(&mut self.arena, &mut self.ends, at, rank);
                self.count_listed(at, INHERITED);
            }
            None => self.push_first(at, list),
        }
        self.count_spared(at, new.fields.vnode, u64::wrapping_add);
        Some(at)
    }

    /// Forgets the entry, whose key has this hash and which stands in a list but not in the wheel.
    pub(super) fn remove(&mut self, at: Loc, vnode: Vnode, hash: u64) {
        self.count_spared(at, vnode, u64::wrapping_sub);
        self.unlist(at);
        self.index.remove(vnode, hash, at);
        if !fault::active("leak_bytes") {
            self.free(at);
        }
    }

    /// Replaces the entry of the same key by `new`, in its list too. It is in the wheel only if it `stays_due`. Returns the new
    /// location, and the old slot, which the caller gives to [`Entries::free`] once an expiring value is in the wheel again.
    /// Returns `None`, and changes nothing, if the arena is exhausted.
    #[inline]
    pub(super) fn replace(&mut self, at: Loc, new: &New<'_>, stays_due: bool) -> Option<(Loc, Option<Loc>)> {
        let (list, uses) = (self.list(at), record::uses(self.arena.slot(at)));
        let links = record::list_links(self.arena.slot(at));
        let wheel_links = stays_due.then(|| self.ends.links(&self.arena, Chain::Wheel, at));
        let shape = self.shape(new, Some(at));
        let in_place =
            self.fits_slots_of(at, shape) && self.form(at).prefix_len() == 0 && new.form().prefix_len() == 0;
        let written = if in_place { None } else { Some(self.write(new, shape)?) };
        if list == SPARED {
            self.count_spared(at, new.fields.vnode, u64::wrapping_sub);
        }
        let to = written.unwrap_or_else(|| self.overwrite(at, new, shape));
        self.index.note_change(new.fields.vnode, last_change(&new.fields.rank()));
        let head = self.arena.slot_mut(to);
        record::set_list_links(head, links);
        record::set_list(head, list);
        record::set_uses(head, uses);
        if let Some(links) = wheel_links {
            self.ends.restore(&mut self.arena, Chain::Wheel, to, links);
        }
        if list == SPARED {
            self.count_spared(to, new.fields.vnode, u64::wrapping_add);
        }
        if in_place {
            return Some((to, None));
        }
        if stays_due {
            self.ends.moved(&mut self.arena, Chain::Wheel, to);
        }
        self.ends.moved(&mut self.arena, Chain::Order, to);
        self.index.rename(new.fields.vnode, new.hash, at, to);
        let (weight, grown) = (self.weight(at), self.weight(to));
        for sum in [&mut self.sums[list], &mut self.all] {
            sum.bytes = sum.bytes + grown - weight;
        }
        Some((to, Some(at)))
    }

    /// See [`Fields::write_expiry`].
    pub(super) fn renew(&mut self, at: Loc, fields: &Fields) {
        fields.write_expiry(self.arena.slot_mut(at));
        self.index.note_change(fields.vnode, last_change(&fields.rank()));
    }

    /// The last of a list as far as its order is known.
    pub(super) fn last(&self, list: usize) -> Option<Loc> {
        self.order.last(&self.ends, list)
    }

    /// The first of a list by arrival.
    pub(super) fn first(&self, list: usize) -> Option<Loc> {
        self.order.first(&self.ends, list)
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
        self.prefetch_neighbours(at);
        self.index.prefetch(self.vnode(at), hash);
    }

    /// Prefetches the entries and the piece that this one points to.
    #[inline]
    fn prefetch_neighbours(&self, at: Loc) {
        self.arena.prefetch(self.ends.before(&self.arena, Chain::Order, at), HEAD_BYTES);
        if record::due(self.head(at)).is_some() {
            self.ends
                .links(&self.arena, Chain::Wheel, at)
                .into_iter()
                .for_each(|it| self.arena.prefetch(it, HEAD_BYTES));
        }
        self.second(at).into_iter().for_each(|piece| self.arena.prefetch(piece, 1));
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

    /// Prefetches the entry that most likely has this hash.
    /// Returns where it lies, if it may have a second piece.
    pub(super) fn prefetch_entry(&self, vnode: Vnode, hash: u64) -> Option<Loc> {
        let at = self.index.find(vnode, hash, |_| true)?;
        self.arena.prefetch(at, PREFETCHED_BYTES);
        self.arena.class(at).may_be_cut().then_some(at)
    }

    /// Prefetches the second piece of an entry, if it has one.
    pub(super) fn prefetch_piece(&self, at: Loc) {
        self.second(at).into_iter().for_each(|piece| self.arena.prefetch(piece, PREFETCHED_BYTES));
    }

    /// Makes an entry the first of a list, its own or another.
    pub(super) fn move_first(&mut self, at: Loc, list: usize) {
        let vnode = (list == SPARED || self.list(at) == SPARED).then(|| self.vnode(at));
        vnode.into_iter().for_each(|vnode| self.count_spared(at, vnode, u64::wrapping_sub));
        self.unlist(at);
        self.push_first(at, list);
        vnode.into_iter().for_each(|vnode| self.count_spared(at, vnode, u64::wrapping_add));
    }

    /// See [`Order::move_last`].
    pub(super) fn move_last(&mut self, at: Loc) {
        self.order.move_last(&mut self.arena, &mut self.ends, at);
    }

    /// Makes an entry the first of a list by use: by a mere note where it is in it already. Returns whether it was not
    /// used in this turn of the list before.
    pub(super) fn refresh(&mut self, at: Loc, list: usize) -> bool {
        if record::list(self.arena.slot(at)) == list {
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

    /// See [`Index::may_have_changed`].
    pub(super) fn may_have_changed(&self, vnode: Vnode, since: UnixMillis) -> bool {
        self.index.may_have_changed(vnode, since)
    }

    /// See [`Index::walk`].
    pub(super) fn walk(&self, vnode: Vnode, after: u64) -> impl Iterator<Item = (u16, Loc)> {
        let of_vnode = move |(_, at): &(u16, Loc)| self.is_in(*at, vnode);
        // Neighbours in the index lie far apart in memory.
        let mut ahead = self.index.walk(vnode, after).map(|(_, at)| self.arena.prefetch(at, WALKED_BYTES));
        ahead.by_ref().take(WALK_AHEAD).for_each(drop);
        self.index.walk(vnode, after).inspect(move |_| ahead.next().unwrap_or(())).filter(of_vnode)
    }

    /// The same for the entries at some ascending `spots`.
    pub(super) fn walk_spots(
        &self,
        spots: &[Spot],
        vnode: Vnode,
        after: u64,
    ) -> impl Iterator<Item = (u16, Loc)> {
        let distinct = self.spots_within(spots, vnode, after).chunk_by(Spot::eq);
        distinct.flat_map(|same| self.index.at(same[0])).filter(move |(_, at)| self.is_in(*at, vnode))
    }

    /// Those of some ascending `spots` that such a walk visits.
    pub(super) fn spots_within<'a>(&self, spots: &'a [Spot], vnode: Vnode, after: u64) -> &'a [Spot] {
        let (first, last) = (self.spot(vnode, after), self.spot(vnode, u64::MAX));
        &spots[spots.partition_point(|it| *it < first)..spots.partition_point(|it| *it <= last)]
    }

    pub(super) fn spot(&self, vnode: Vnode, hash: u64) -> Spot {
        self.index.spot(vnode, hash)
    }

    /// See [`Index::spots`].
    pub(super) fn spots(&self) -> impl Iterator<Item = (Spot, Loc)> {
        self.index.spots()
    }

    /// See [`Index::table_len`].
    #[inline]
    pub(super) fn table_len(&self, vnode: Vnode) -> u32 {
        self.index.table_len(vnode)
    }

    fn push_first(&mut self, at: Loc, list: usize) {
        self.order.push_first(&mut self.arena, &mut self.ends, list, at, self.sums[list].count);
        self.count_listed(at, list);
    }

    #[inline]
    fn count_listed(&mut self, at: Loc, list: usize) {
        let weight = self.weight(at);
        for sum in [&mut self.sums[list], &mut self.all] {
            sum.count += 1;
            sum.bytes += weight;
        }
    }

    fn unlist(&mut self, at: Loc) {
        let (list, weight) = (record::list(self.arena.slot(at)), self.weight(at));
        for sum in [&mut self.sums[list], &mut self.all] {
            sum.count -= 1;
            sum.bytes -= weight;
        }
        self.ends.remove(&mut self.arena, Chain::Order, at);
    }

    #[inline]
    fn has_key(&self, at: Loc, vnode: Vnode, key: &[u8]) -> bool {
        let head = self.arena.slot(at);
        if record::key_len(head) != key.len() || record::is_eviction_record(head) || !self.is_in(at, vnode) {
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
}
