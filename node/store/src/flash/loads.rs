//! Lets an operation that never waits use values on flash.
//!
//! The operation runs with [`Loads`], which note the stubs whose values it lacks. If there are any, its caller discards the
//! result, awaits [`Store::load`], and runs it again. A loaded value belongs to one stub, so it is never taken for a
//! version that has replaced it.

use crate::{
    Store,
    cold::{Held, Stub},
    fault, limits,
};
use futures::future::join_all;
use shoal_membership::hooks::sometimes;
use shoal_proto::types::{Entry, UnixMillis, Value};
use std::{collections::BTreeMap, pin::pin};

/// The values from flash that one operation has, and those that it lacks.
#[derive(Default)]
pub struct Loads {
    /// By their positions in the log.
    values: BTreeMap<u64, Value>,
    lacking: Vec<Stub>,
}

impl Loads {
    /// For a caller that has found these stubs already.
    pub fn of(stubs: impl Iterator<Item = Stub>) -> Self {
        Self { values: BTreeMap::new(), lacking: stubs.collect() }
    }

    /// Whether the operation has had every value that it asked for.
    #[must_use]
    #[inline]
    pub fn is_complete(&self) -> bool {
        self.lacking.is_empty() || fault::active("answer_without_flash")
    }

    /// The entry with its value, unless that has to be loaded. It counts as no use.
    pub fn entry(&mut self, held: Held) -> Option<Entry> {
        match held {
            Held::Entry(entry) => Some(entry),
            Held::Stub(stub) => stub.with_value(self.value(&stub)?),
        }
    }

    fn value(&mut self, stub: &Stub) -> Option<Value> {
        let value = self.values.get(&place(stub)).cloned();
        self.lacking.extend(value.is_none().then_some(stub));
        value
    }
}

fn place(stub: &Stub) -> u64 {
    if fault::active("load_by_key") { stub.key_hash } else { stub.extent.position }
}

#[doc(hidden)]
impl Store {
    /// The value of a stub that a user reads, unless it has to be loaded. It counts like [`Store::read`].
    pub fn read_loaded(&self, stub: &Stub, loads: &mut Loads, now: UnixMillis) -> Option<Value> {
        let value = loads.value(stub)?;
        self.lock_shard(stub.key_hash).count_flash_hit(stub, &value, now);
        Some(value)
    }

    /// Reads the values that are lacking, side by side and in the order of the log. It evicts those that cannot be read in time.
    pub async fn load(&self, loads: &mut Loads) {
        let Some(flash) = &self.flash else { return };
        let mut stubs = std::mem::take(&mut loads.lacking);
        stubs.sort_unstable_by_key(|stub| stub.extent.position);
        stubs.dedup();
        let bytes = stubs.iter().map(Stub::value_len).sum::<usize>().min(limits::FLASH_LOAD_BYTES);
        // A device that hangs fills no memory, so loads do not queue for it.
        let _room = flash.while_delivering(pin!(flash.load_room.acquire_many(bytes as u32))).await;
        for (stub, read) in stubs.iter().zip(join_all(stubs.iter().map(|stub| flash.read(stub))).await) {
            match read {
                Ok(value) => drop(loads.values.insert(place(stub), value)),
                Err(error) if self.lock_shard(stub.key_hash).evict_unreadable(stub) => {
                    sometimes("flash read failed");
                    flash.complain(
                        &flash.counters.read_errors,
                        &error,
                        "flash cannot be read: the value is evicted",
                    );
                }
                // The log may have reused the place of a stub that has gone.
                Err(_) => {}
            }
        }
    }
}
