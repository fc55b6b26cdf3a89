//! Which shards may hold something of a vnode, so that a walk skips the others.
//!
//! A shard adds itself when it stores an entry, and a walk that finds nothing there removes it. Both happen under the shard's lock.
//! So writes change this only the first time, and never when they delete.

use crate::{bits::Bits, index::table_count};
use shoal_proto::types::{DATABASES, Keyspace, Vnode};
use std::{ops::Range, sync::OnceLock};

/// A row of shards for each table of the index.
pub(crate) struct Occupancy {
    tables: usize,
    shard_bits: u32,
    all: Bits,
    /// The same for the keys of one keyspace, from its first key on. The first keyspace has none, so that its writes pay nothing.
    by_keyspace: [OnceLock<Bits>; DATABASES],
}

impl Occupancy {
    pub(crate) fn new(vnodes: u16, shard_bits: u32) -> Self {
        let tables = table_count(vnodes);
        Self { tables, shard_bits, all: Bits::new(tables << shard_bits), by_keyspace: Default::default() }
    }

    /// The bytes that it takes at first.
    pub(crate) fn bytes(&self) -> u64 {
        (self.tables << self.shard_bits).div_ceil(8) as u64
    }

    /// Adds the shard of this hash, for anything or for a key of a later `keyspace`.
    pub(crate) fn add(&self, vnode: Vnode, keyspace: Option<Keyspace>, hash: u64) {
        let bits = keyspace.map_or(&self.all, |keyspace| {
            self.by_keyspace[keyspace.index()].get_or_init(|| Bits::new(self.tables << self.shard_bits))
        });
        let shard = hash.checked_shr(u64::BITS - self.shard_bits).unwrap_or(0) as usize;
        bits.insert(self.row(vnode).start + shard);
    }

    pub(crate) fn remove(&self, vnode: Vnode, keyspace: Option<Keyspace>, shard: usize) {
        self.bits(keyspace).into_iter().for_each(|bits| bits.remove(self.row(vnode).start + shard));
    }

    /// The shards from `first` on, ascending.
    pub(crate) fn shards(
        &self,
        vnode: Vnode,
        keyspace: Option<Keyspace>,
        first: usize,
    ) -> impl Iterator<Item = usize> {
        let Range { start, end } = self.row(vnode);
        let places = self.bits(keyspace).into_iter().flat_map(move |bits| bits.within(start + first..end));
        places.map(move |place| place - start)
    }

    fn bits(&self, keyspace: Option<Keyspace>) -> Option<&Bits> {
        keyspace.map_or(Some(&self.all), |keyspace| self.by_keyspace[keyspace.index()].get())
    }

    fn row(&self, vnode: Vnode) -> Range<usize> {
        let table = usize::from(vnode.0) % self.tables;
        table << self.shard_bits..(table + 1) << self.shard_bits
    }
}
