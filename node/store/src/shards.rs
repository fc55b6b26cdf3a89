//! The locks of the shards, and which shards have been touched.
//!
//! A store of 1 TiB has 32,768 shards, so nothing that happens often may visit them all. Instead, whoever locks a shard to change it
//! puts it on the list of each [`Chore`]. A chore visits only its list, and takes the shards off it.
//!
//! A shard joins and leaves a list only under its lock. A byte beside the lock says which lists it is on. So a request writes to
//! the shared lists only if it is the shard's first since a chore has been there.

use crate::{bits::Bits, shard::Shard};
use crossbeam_utils::{Backoff, CachePadded};
use parking_lot::{Mutex, MutexGuard};
use std::{
    ops::Deref,
    sync::atomic::{
        AtomicU8,
        Ordering::{Relaxed, SeqCst},
        fence,
    },
};

/// How often a thread tries a shard's lock before it sleeps.
const TRIES: u32 = 24;

/// Shards that one step of background work visits.
pub(crate) const VISITED_AT_ONCE: usize = 128;

/// What has to be done for a shard after it was touched.
#[derive(Clone, Copy)]
pub(crate) enum Chore {
    /// See [`Shards::await_changes`].
    Await,
    /// To bring its numbers into the [totals](crate::totals).
    Count,
    /// To do what is due, and to note on the [agenda](crate::agenda) when more will be.
    Upkeep,
    /// To collect its hits for the other owners.
    Report,
}

impl Chore {
    const ALL: [Self; 4] = [Self::Await, Self::Count, Self::Upkeep, Self::Report];

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

const ALL_CHORES: u8 = (1 << Chore::ALL.len()) - 1;

#[repr(C)]
struct Slot {
    /// The bits of the chores whose lists have this shard. It is used under the lock alone.
    chores: AtomicU8,
    shard: Mutex<Shard>,
}

/// Ascending ranges of hashes. Each lock is held for one short step and never across an await.
pub(crate) struct Shards {
    slots: Box<[CachePadded<Slot>]>,
    lists: [Bits; Chore::ALL.len()],
    #[cfg(test)]
    pub(crate) locks_taken: std::sync::atomic::AtomicUsize,
}

impl Shards {
    /// New shards are on all lists.
    pub(crate) fn new(shards: impl Iterator<Item = Shard>) -> Self {
        let slot = |shard| CachePadded::new(Slot { chores: AtomicU8::new(0), shard: Mutex::new(shard) });
        let slots: Box<[_]> = shards.map(slot).collect();
        let shards = Self {
            lists: Chore::ALL.map(|_| Bits::new(slots.len())),
            slots,
            #[cfg(test)]
            locks_taken: Default::default(),
        };
        (0..shards.len()).for_each(|number| shards.enlist(number, ALL_CHORES));
        shards
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Locks a shard to change it.
    #[inline]
    pub(crate) fn lock(&self, number: usize) -> MutexGuard<'_, Shard> {
        self.lock_listed(number, ALL_CHORES)
    }

    /// The same for a chore that changes the shard. That brings no hits to report.
    pub(crate) fn lock_for_chore(&self, number: usize) -> MutexGuard<'_, Shard> {
        self.lock_listed(number, ALL_CHORES & !Chore::Report.bit())
    }

    /// Locks a shard without putting it on a list. Whoever changes its entries or its numbers must lock it in another way.
    pub(crate) fn lock_quietly(&self, number: usize) -> MutexGuard<'_, Shard> {
        self.lock_listed(number, 0)
    }

    /// Locks a shard to read it.
    pub(crate) fn look(&self, number: usize) -> impl Deref<Target = Shard> {
        self.lock_quietly(number)
    }

    /// The same, unless it is locked.
    #[inline]
    pub(crate) fn try_look(&self, number: usize) -> Option<impl Deref<Target = Shard>> {
        self.slots[number].shard.try_lock()
    }

    /// Locks one shard after the other, to change them all.
    pub(crate) fn lock_each(&self) -> impl Iterator<Item = MutexGuard<'_, Shard>> {
        (0..self.len()).map(|number| self.lock(number))
    }

    /// The same to read them.
    pub(crate) fn look_at_each(&self) -> impl Iterator<Item = impl Deref<Target = Shard>> {
        (0..self.len()).map(|number| self.look(number))
    }

    /// The numbers on the list of `chore`, ascending from `first`.
    pub(crate) fn listed(&self, chore: Chore, first: usize) -> impl Iterator<Item = usize> {
        self.lists[chore as usize].within(first..self.len())
    }

    /// Takes a shard off the list of `chore`. The caller holds its lock, and does that chore under it.
    pub(crate) fn strike(&self, chore: Chore, number: usize, _locked: &Shard) {
        let chores = &self.slots[number].chores;
        if chores.load(Relaxed) & chore.bit() != 0 {
            chores.store(chores.load(Relaxed) & !chore.bit(), Relaxed);
            self.lists[chore as usize].remove(number);
        }
    }

    /// Returns once every change has ended that may not have seen what this thread has written before, such as a watermark.
    ///
    /// A shard is on the list throughout a change. One that is not found there has either left it after its last change, or joins
    /// it behind this fence. Then the fence in [`Self::enlist`] makes the write visible to all later holders of the lock.
    pub(crate) fn await_changes(&self) {
        fence(SeqCst);
        for number in self.listed(Chore::Await, 0) {
            self.strike(Chore::Await, number, &self.look(number));
        }
    }

    #[inline]
    fn lock_listed(&self, number: usize, chores: u8) -> MutexGuard<'_, Shard> {
        #[cfg(test)]
        self.locks_taken.fetch_add(1, Relaxed);
        let slot = &self.slots[number];
        let shard = slot.shard.try_lock().unwrap_or_else(|| wait_for(&slot.shard));
        if slot.chores.load(Relaxed) & chores != chores {
            self.enlist(number, chores);
        }
        shard
    }

    #[cold]
    fn enlist(&self, number: usize, chores: u8) {
        let listed = &self.slots[number].chores;
        let missing = chores & !listed.load(Relaxed);
        listed.store(listed.load(Relaxed) | chores, Relaxed);
        for chore in Chore::ALL.into_iter().filter(|chore| missing & chore.bit() != 0) {
            self.lists[chore as usize].insert(number);
        }
        fence(SeqCst);
    }
}

#[cold]
fn wait_for(shard: &Mutex<Shard>) -> MutexGuard<'_, Shard> {
    // The holder is done before the system would have put this thread to sleep.
    let pause = Backoff::new();
    for _ in 1..TRIES {
        pause.spin();
        if let Some(shard) = shard.try_lock() {
            return shard;
        }
    }
    shard.lock()
}
