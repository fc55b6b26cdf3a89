//! Pure: which stores hold the newest version of each key, and why the others have dropped it.
//!
//! The stores report each copy through `hooks::CopyReports`. [`judges::losses`](crate::judges::losses) reads what comes of that.
#![cfg_attr(not(madsim), expect(dead_code, reason = "only the simulator has stores"))]

use crate::history::SimTime;
use shoal_membership::hooks::CopyFate;
use shoal_proto::types::{UnixMillis, Version};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

/// The store of one start of a node. It lives on in its snapshot until the next start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Memory {
    pub(crate) region: usize,
    pub(crate) machine: usize,
    pub(crate) start: u64,
}

/// Why a copy has gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Named(CopyFate),
    /// Its node has lost its memory.
    Death,
}

/// A copy that has gone, and has not come back to its machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Dropped {
    pub(crate) machine: usize,
    pub(crate) cause: Cause,
    pub(crate) at: SimTime,
}

/// The last copy of a value has gone, although no client has removed or replaced it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Loss {
    pub(crate) key: Vec<u8>,
    pub(crate) written: SimTime,
    pub(crate) expires_at: Option<UnixMillis>,
    pub(crate) earlier: Vec<Dropped>,
    pub(crate) last: Dropped,
}

/// Where a value was all the time during a call.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Whereabouts {
    /// The machines of the owners that held it.
    pub(crate) holders: Vec<usize>,
    /// How many owners it has.
    pub(crate) owners: usize,
    pub(crate) written: SimTime,
    /// It had reached all its owners, so no read could be too early for it.
    pub(crate) has_spread: bool,
    /// The policy of its home had evicted it.
    pub(crate) has_left_home: bool,
}

/// The newest version of a key.
struct Life {
    version: Version,
    written: SimTime,
    /// Since when each holds it.
    holders: BTreeMap<Memory, SimTime>,
    /// The machines that have ever held it, and when there were as many as keys have copies.
    reached: BTreeSet<usize>,
    spread: Option<SimTime>,
    dropped: Vec<Dropped>,
    /// When a home that had evicted it last got it back.
    came_home: Option<SimTime>,
    /// It is a tombstone, or is about to give way to a version that does not outrank it.
    is_removed: bool,
}

/// A write may be on its way to the other owners for so long.
const TRAVEL_MICROS: u64 = 50_000;

/// A key with its region.
type Name = (usize, Vec<u8>);

#[derive(Default)]
pub(crate) struct Ledger {
    /// How many copies keys have at first.
    copies: usize,
    lives: BTreeMap<Name, Life>,
    /// How many copies of each key have gone for want of room or trust, of whichever version.
    drops: BTreeMap<Name, u64>,
    /// Each may still turn out to be none: a copy may be on its way.
    losses: BTreeMap<Name, Loss>,
    certain: Vec<Loss>,
}

impl Ledger {
    pub(crate) fn new(copies: usize) -> Self {
        Self { copies, ..Self::default() }
    }

    pub(crate) fn note(
        &mut self,
        memory: Memory,
        key: &[u8],
        version: Version,
        fate: CopyFate,
        now: SimTime,
    ) {
        let name = (memory.region, key.to_vec());
        if fate == CopyFate::Stored {
            self.store(memory, name, version, now);
        } else {
            self.drop(memory, &name, Cause::Named(fate), now);
        }
    }

    /// All that `memory` holds is gone.
    pub(crate) fn end(&mut self, memory: Memory, cause: Cause, now: SimTime) {
        let held = self.lives.iter().filter(|(_, life)| life.holders.contains_key(&memory));
        for name in Vec::from_iter(held.map(|(name, _)| name.clone())) {
            self.drop(memory, &name, cause, now);
        }
    }

    pub(crate) fn holds_any(&self, memory: Memory) -> bool {
        self.lives.values().any(|life| life.holders.contains_key(&memory))
    }

    /// Hands out the losses before `time`.
    pub(crate) fn take_losses(&mut self, time: SimTime) -> Vec<Loss> {
        self.certain.extend(self.losses.extract_if(.., |_, loss| loss.last.at < time).map(|(_, loss)| loss));
        mem::take(&mut self.certain)
    }

    /// It changes whenever a copy of this key of the first region goes other than by a write.
    pub(crate) fn drops(&self, key: &[u8]) -> u64 {
        self.drops.get(&(0, key.to_vec())).copied().unwrap_or(0)
    }

    /// Which of `owners` have held the value of this key of the first region `since` then, unless it expires by `horizon`.
    pub(crate) fn whereabouts(
        &self,
        key: &[u8],
        owners: &[usize],
        since: SimTime,
        horizon: UnixMillis,
    ) -> Whereabouts {
        let life = self.lives.get(&(0, key.to_vec()));
        let Some(life) = life.filter(|it| !it.is_removed && !it.version.is_past(horizon)) else {
            return Whereabouts::default();
        };
        let holds =
            |owner: &usize| life.holders.iter().any(|(it, from)| it.machine == *owner && *from < since);
        Whereabouts {
            holders: owners.iter().copied().filter(holds).collect(),
            owners: owners.len(),
            written: life.written,
            has_spread: life.spread.is_some_and(|at| at < since),
            has_left_home: life.dropped.iter().any(Dropped::is_eviction_at_home)
                || life.came_home >= Some(since),
        }
    }

    fn store(&mut self, memory: Memory, name: Name, version: Version, now: SimTime) {
        let known = self.lives.get(&name).map(|life| life.version);
        let is_same = known.is_some_and(|it| (it.revision(), it.dead) == (version.revision(), version.dead));
        if let Some(loss) = self.losses.remove(&name) {
            // A write removes the old value first.
            let is_replaced = (loss.last.machine, loss.last.at) == (memory.machine, now);
            match is_same || is_replaced {
                true => {}
                false if Some(version) > known => {
                    self.certain.extend(Some(loss).filter(|it| !it.is_on_its_way()))
                }
                false => drop(self.losses.insert(name.clone(), loss)),
            }
        }
        if !is_same && Some(version) > known {
            self.lives.remove(&name);
        }
        let life = self.lives.entry(name).or_insert_with(|| Life::new(version, now));
        if is_same || life.version == version {
            life.version = life.version.max(version);
            life.holders.entry(memory).or_insert(now);
            if life.dropped.iter().any(|it| it.machine == memory.machine && it.is_eviction_at_home()) {
                life.came_home = Some(now);
            }
            life.dropped.retain(|it| it.machine != memory.machine);
            life.reached.insert(memory.machine);
            life.spread = life.spread.or((life.reached.len() >= self.copies).then_some(now));
        } else {
            // An edit that has found its key missing may rank below the value that it replaces.
            life.is_removed |= version.stamp() > life.version.stamp();
        }
    }

    fn drop(&mut self, memory: Memory, name: &Name, cause: Cause, at: SimTime) {
        if !matches!(cause, Cause::Named(CopyFate::Removed | CopyFate::Unnamed)) {
            *self.drops.entry(name.clone()).or_default() += 1;
        }
        let Some(life) = self.lives.get_mut(name).filter(|life| life.holders.contains_key(&memory)) else {
            return;
        };
        life.holders.remove(&memory);
        life.is_removed |= cause == Cause::Named(CopyFate::Removed);
        let last = Dropped { machine: memory.machine, cause, at };
        if life.holders.is_empty() && !life.is_removed {
            let (key, written, earlier) = (name.1.clone(), life.written, life.dropped.clone());
            let loss = Loss { key, written, expires_at: life.version.expires_at, earlier, last };
            self.losses.insert(name.clone(), loss);
        }
        // No second owner has held it. A hint may yet bring it back, and that copy has a fate of its own.
        let was_alone_in_doubt = life.holders.is_empty() && cause == Cause::Named(CopyFate::InDoubt);
        // The next start may have taken it from the snapshot, or may evict it while it reads that.
        let has_left = life.holders.keys().all(|other| other.machine != memory.machine);
        if !was_alone_in_doubt && (has_left || last.is_eviction_at_home()) {
            life.dropped.push(last);
        }
    }
}

impl Life {
    fn new(version: Version, written: SimTime) -> Self {
        let (holders, reached, spread, dropped) = Default::default();
        Self {
            version,
            written,
            holders,
            reached,
            spread,
            dropped,
            came_home: None,
            is_removed: version.dead,
        }
    }
}

impl Loss {
    /// Whether a former owner has just coordinated the write. If a newer one overtakes it, no other owner ever stores it.
    fn is_on_its_way(&self) -> bool {
        self.earlier.is_empty()
            && self.last.cause == Cause::Named(CopyFate::Disowned)
            && self.last.at.0 - self.written.0 < TRAVEL_MICROS
    }
}

impl Dropped {
    pub(crate) fn is_eviction_at_home(&self) -> bool {
        self.cause == Cause::Named(CopyFate::Evicted { at_home: true })
    }
}

#[cfg(test)]
mod tests {
    use super::{CopyFate::*, *};
    use crate::history::NEVER;
    use shoal_proto::types::Tag;

    /// A machine, the tag of its copy, which is a tombstone if it is odd, and the fate of that.
    type Report = (usize, u64, CopyFate);

    const ON_BOTH: [Report; 2] = [(0, 2, Stored), (1, 2, Stored)];

    fn memory(machine: usize, start: u64) -> Memory {
        Memory { region: 0, machine, start }
    }

    fn version(tag: u64) -> Version {
        let (tag, dead) = (Tag::from_bits(tag).unwrap(), tag % 2 == 1);
        Version { tag, touch: 0, expires_at: None, touched_at: None, dead, value_hash: 0 }
    }

    /// Each report has its place as its time.
    fn after(reports: &[Report]) -> Ledger {
        let mut ledger = Ledger::new(2);
        for (&(machine, tag, fate), time) in ON_BOTH.iter().chain(reports).zip(0..) {
            ledger.note(memory(machine, 0), b"key", version(tag), fate, SimTime(time));
        }
        ledger
    }

    fn causes(mut ledger: Ledger) -> Vec<Cause> {
        let losses = ledger.take_losses(NEVER).into_iter();
        losses.flat_map(|it| it.earlier.into_iter().chain([it.last])).map(|it| it.cause).collect()
    }

    #[test]
    fn only_the_last_copy_is_a_loss_and_it_names_the_cause_of_each() {
        let first = [(0, 2, Disowned), (0, 2, Unnamed)];
        assert_eq!(causes(after(&first)), []);
        assert_eq!(
            causes(after(&[first[0], first[1], (1, 2, Unnamed)])),
            [Disowned, Unnamed].map(Cause::Named)
        );
    }

    #[test]
    fn a_value_that_was_removed_or_has_come_back_is_not_lost() {
        let gone = [(0, 2, InDoubt), (1, 2, InDoubt)];
        assert_eq!(causes(after(&[(2, 3, Stored), gone[0], gone[1]])), []);
        assert_eq!(causes(after(&[(0, 2, Removed), gone[1]])), []);
        assert_eq!(causes(after(&[gone[0], gone[1], (2, 2, Stored)])), []);
        assert_eq!(
            causes(after(&[gone[0], gone[1], (2, 4, Stored)])).len(),
            2,
            "a later write undoes no loss"
        );
    }

    #[test]
    fn an_eviction_in_doubt_counts_towards_a_later_loss_only_if_a_second_owner_held_the_value() {
        let later = |first| causes(after(&[(0, 2, first), (1, 2, InDoubt), (2, 2, Stored), (2, 2, Unnamed)]));
        assert_eq!(later(Disowned), [Disowned, Unnamed].map(Cause::Named));
        assert_eq!(later(InDoubt), [InDoubt, Unnamed].map(Cause::Named));
    }

    #[test]
    fn a_former_owner_loses_no_write_that_is_overtaken_on_its_way() {
        let losses = |disowned_at, is_overtaken: bool| {
            let mut ledger = after(&[(2, 4, Stored)]);
            ledger.note(memory(2, 0), b"key", version(4), Disowned, SimTime(disowned_at));
            if is_overtaken {
                ledger.note(memory(0, 0), b"key", version(6), Stored, SimTime(disowned_at + 1));
            }
            causes(ledger).len()
        };
        assert_eq!([losses(9, true), losses(9, false), losses(2 * TRAVEL_MICROS, true)], [0, 1, 1]);
    }

    #[test]
    fn a_write_takes_the_place_of_the_old_value_at_once() {
        let mut ledger = after(&[(0, 2, InDoubt), (1, 2, Unnamed)]);
        ledger.note(memory(1, 0), b"key", version(3), Stored, SimTime(3));
        assert_eq!(causes(ledger), []);
    }

    #[test]
    fn a_snapshot_holds_its_values_until_the_next_start_has_them() {
        let restarted = |restores: bool| {
            let mut ledger = after(&[(0, 2, Disowned)]);
            if restores {
                ledger.note(memory(1, 1), b"key", version(2), Stored, SimTime(5));
            }
            ledger.end(memory(1, 0), Cause::Death, SimTime(6));
            causes(ledger).pop()
        };
        assert_eq!([true, false].map(restarted), [None, Some(Cause::Death)]);
    }

    #[test]
    fn a_value_that_its_home_evicts_while_it_reads_a_snapshot_has_left_it() {
        let has_left_home = |fate| {
            let mut ledger = after(&[]);
            ledger.note(memory(0, 1), b"key", version(2), Stored, SimTime(5));
            ledger.note(memory(0, 1), b"key", version(2), fate, SimTime(5));
            ledger.end(memory(0, 0), Cause::Death, SimTime(5));
            ledger.whereabouts(b"key", &[0, 1], SimTime(6), UnixMillis(0)).has_left_home
        };
        assert_eq!([Evicted { at_home: true }, Unnamed].map(has_left_home), [true, false]);
    }

    #[test]
    fn a_holder_counts_only_if_it_is_an_owner_and_had_the_value_before_the_call() {
        let ledger = after(&[(0, 2, Evicted { at_home: true }), (2, 2, Stored)]);
        let at = |owners: &[usize], since| ledger.whereabouts(b"key", owners, SimTime(since), UnixMillis(0));
        assert_eq!([at(&[0, 1, 2], 4).holders, at(&[0, 1, 2], 3).holders], [vec![1, 2], vec![1]]);
        assert_eq!(at(&[0, 3], 4).holders, [0; 0]);
        assert!(at(&[0], 2).has_left_home && at(&[0], 2).has_spread && !at(&[0], 1).has_spread);
    }

    #[test]
    fn a_value_that_returns_to_its_home_during_a_call_had_left_it() {
        let ledger = after(&[(0, 2, Evicted { at_home: true }), (0, 2, Stored)]);
        let at = |since| ledger.whereabouts(b"key", &[0, 1], SimTime(since), UnixMillis(0));
        assert_eq!(
            [3, 4].map(|since| (at(since).holders, at(since).has_left_home)),
            [(vec![1], true), (vec![0, 1], false)]
        );
    }
}
