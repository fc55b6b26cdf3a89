//! Pure: the order of values in their lists: by last use in some, and by arrival in others.
//!
//! A use only notes the list's current turn in the value, so it touches no other memory. A turn ends once a fifth of the
//! list was used in it. A list by use has one chain for each recent turn. A value stays in the chain of the turn in which
//! it last moved. When it reaches the end of the list, it moves to the chain of its last use.
//!
//! Only a value's first hit in a turn updates the sketch.

use super::{
    arena::{Arena, Loc},
    links::{Chain, Ends},
    record,
};

/// Lists that order entries for eviction.
pub(super) const LISTS: usize = 10;
/// Behind those of the policy: the tombstones and eviction records that may be dropped for room, the first to come last.
pub(super) const TOMBSTONES: usize = super::policy::LISTS;
/// The stubs of values on flash.
pub(super) const STUBS: usize = TOMBSTONES + 1;
/// The tombstones and eviction records that stay until they are settled.
pub(super) const GUARDED: usize = STUBS + 1;
/// The lists by use; in the others a header's byte of use is free for the policy.
pub(super) const BY_USE: usize = 4;
/// Chains behind all lists.
pub(super) const CHAINS: usize = BY_USE * KEPT as usize + LISTS - BY_USE;

/// How many turns a list is thought to be long.
const TURNS: u64 = 5;
/// Turns that have a chain of their own. Earlier turns count as the oldest.
const KEPT: u8 = 32;
/// Turn numbers wrap around.
const NUMBERS: u8 = record::USES + 1;
/// The most values that one search for the least recently used moves to their chains.
const SORTED: usize = 32;

/// The turns of one list.
#[derive(Debug, Clone, Copy, Default)]
struct Turns {
    now: u8,
    oldest: u8,
    /// Values that became first in this one.
    moves: u64,
}

impl Turns {
    fn kept(self) -> u8 {
        self.now.wrapping_sub(self.oldest) % NUMBERS
    }

    /// Whether `turn` came after the oldest; a turn that is not kept did not.
    fn is_later(self, turn: u8) -> bool {
        let since = turn.wrapping_sub(self.oldest) % NUMBERS;
        since > 0 && since <= self.kept()
    }
}

/// All lists.
pub(super) struct Order {
    turns: [Turns; BY_USE],
}

impl Order {
    pub(super) fn new() -> Self {
        Self { turns: [Turns::default(); BY_USE] }
    }

    /// Makes an entry that is in no list the first of one that has `len` others.
    pub(super) fn push_first(&mut self, arena: &mut Arena, ends: &mut Ends, list: usize, at: Loc, len: u64) {
        record::set_list(arena.slot_mut(at), list);
        let chain = self.newest(list);
        ends.push_first(arena, Chain::Order, chain, at);
        if list < BY_USE {
            record::set_uses(arena.slot_mut(at), self.turns[list].now);
            self.count(arena, ends, list, len + 1);
        }
    }

    /// Makes an entry the last of the list by arrival in which it is.
    pub(super) fn move_last(&self, arena: &mut Arena, ends: &mut Ends, at: Loc) {
        let chain = self.newest(record::list(arena.slot(at)));
        ends.remove(arena, Chain::Order, at);
        ends.push_last(arena, Chain::Order, chain, at);
    }

    /// Makes an entry the first of the list by use in which it is, by a note; returns whether it had none of this turn.
    pub(super) fn note(
        &mut self,
        arena: &mut Arena,
        ends: &mut Ends,
        list: usize,
        at: Loc,
        len: u64,
    ) -> bool {
        let now = self.turns[list].now;
        let head = arena.slot_mut(at);
        if record::uses(head) == now {
            return false;
        }
        record::set_uses(head, now);
        self.count(arena, ends, list, len);
        true
    }

    /// The last of a list as far as its order is known.
    pub(super) fn last(&self, ends: &Ends, list: usize) -> Option<Loc> {
        self.chains(list).find_map(|chain| ends.last(chain))
    }

    /// The first of a list by arrival.
    pub(super) fn first(&self, ends: &Ends, list: usize) -> Option<Loc> {
        ends.first(self.newest(list))
    }

    /// The entry of a list by use that was not used for longest.
    pub(super) fn least_recent(&mut self, arena: &mut Arena, ends: &mut Ends, list: usize) -> Option<Loc> {
        for _ in 0..SORTED {
            while ends.last(chain(list, self.turns[list].oldest)).is_none() && self.turns[list].kept() > 0 {
                self.turns[list].oldest = (self.turns[list].oldest + 1) % NUMBERS;
            }
            let at = ends.last(chain(list, self.turns[list].oldest))?;
            let used = record::uses(arena.slot(at));
            if !self.turns[list].is_later(used) {
                return Some(at);
            }
            ends.remove(arena, Chain::Order, at);
            ends.push_first(arena, Chain::Order, chain(list, used), at);
        }
        self.last(ends, list)
    }

    /// The entry before `at` in its list, as far as the order is known.
    pub(super) fn before(&self, arena: &Arena, ends: &Ends, at: Loc) -> Option<Loc> {
        let before = ends.before(arena, Chain::Order, at);
        let end = before.as_end().filter(|_| record::list(arena.slot(at)) < BY_USE);
        match end {
            Some(chain) => {
                let mut later = self.chains(record::list(arena.slot(at))).skip_while(|other| *other != chain);
                later.next();
                later.find_map(|chain| ends.last(chain))
            }
            None => Some(before).filter(|at| at.as_end().is_none()),
        }
    }

    /// The chains behind a list, oldest first.
    fn chains(&self, list: usize) -> impl Iterator<Item = usize> + use<> {
        let turns = if list < BY_USE { self.turns[list] } else { Turns::default() };
        (0..=turns.kept()).map(move |n| chain(list, turns.oldest.wrapping_add(n)))
    }

    fn newest(&self, list: usize) -> usize {
        chain(list, if list < BY_USE { self.turns[list].now } else { 0 })
    }

    /// Counts an entry that became first in a list of this length, and begins a new turn if it is time.
    fn count(&mut self, arena: &mut Arena, ends: &mut Ends, list: usize, len: u64) {
        let turns = &mut self.turns[list];
        turns.moves += 1;
        if turns.moves * TURNS < len {
            return;
        }
        *turns = Turns { now: (turns.now + 1) % NUMBERS, moves: 0, ..*turns };
        if turns.kept() == KEPT {
            let oldest = turns.oldest;
            turns.oldest = (oldest + 1) % NUMBERS;
            ends.append(arena, Chain::Order, chain(list, oldest), chain(list, turns.oldest));
        }
    }
}

fn chain(list: usize, turn: u8) -> usize {
    match list.checked_sub(BY_USE) {
        None => list * usize::from(KEPT) + usize::from(turn % KEPT),
        Some(number) => BY_USE * usize::from(KEPT) + number,
    }
}
