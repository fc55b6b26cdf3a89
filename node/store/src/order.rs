//! Pure: the order of values in their lists: by last use in some, and by arrival in others.
//!
//! A use only notes the list's current turn in the value, so it touches no other memory. A turn ends once a fifth of the
//! list was used in it. A list by use has one chain for each recent turn. A value stays in the chain of the turn in which
//! it last moved. When it reaches the end of the list, it moves to the chain of its last use.
//!
//! Only a value's first hit in a turn updates the sketch.
//!
//! Each turn knows when it began, which tells another store about when a value was last used. That one keeps the value in the
//! list of [`inherited`] ones.

mod inherited;

use super::{
    arena::{Arena, Loc},
    links::{Chain, Ends},
    record,
};
use inherited::Ranks;
use shoal_proto::types::UnixMillis;

/// Lists that order entries for eviction.
pub(super) const LISTS: usize = 10;
/// Behind those of the policy: the tombstones and eviction records that may be dropped for room, the first to come last.
pub(super) const TOMBSTONES: usize = crate::eviction::policy::LISTS;
/// The stubs of values on flash.
pub(super) const STUBS: usize = TOMBSTONES + 1;
/// The tombstones and eviction records that stay until they are settled.
pub(super) const GUARDED: usize = STUBS + 1;
/// The lists by use; in the others a header's byte of use is free for the policy.
pub(super) const BY_USE: usize = 4;
/// Under the policies that have it: the values from a rebuild or a snapshot that were not used since. It takes the chains of a list by
/// use, and a value's byte of use names its chain.
pub(super) const INHERITED: usize = 2;
/// The rank of such a value is the time of its last use. A policy may add this to the ranks of those that are to go last.
pub(super) const HIGH_RANK: u64 = 1 << 63;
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

    fn keeps(self, turn: u8) -> bool {
        turn == self.oldest || self.is_later(turn)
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
    /// That of the last read or write.
    time: UnixMillis,
    /// When the turn of each chain began.
    began: [UnixMillis; BY_USE * KEPT as usize],
    /// `None` until it has inherited a value.
    ranks: Option<Ranks>,
}

impl Order {
    pub(super) fn new() -> Self {
        let (time, began) = (UnixMillis(0), [UnixMillis(0); _]);
        Self { turns: [Turns::default(); BY_USE], time, began, ranks: None }
    }

    #[inline]
    pub(super) fn note_time(&mut self, now: UnixMillis) {
        // Threads share a cache line as long as none writes it.
        if self.time < now {
            self.time = now;
        }
    }

    pub(super) fn time(&self) -> UnixMillis {
        self.time
    }

    /// Adds an entry that is in no list to the inherited ones.
    pub(super) fn inherit(&mut self, arena: &mut Arena, ends: &mut Ends, at: Loc, rank: u64) {
        let ranks = self.ranks.get_or_insert_with(Ranks::new);
        let number = ranks.chain_for(rank, |number| ends.last(chain(INHERITED, number)).is_none());
        record::set_list(arena.slot_mut(at), INHERITED);
        record::set_uses(arena.slot_mut(at), number);
        ends.push_first(arena, Chain::Order, chain(INHERITED, number), at);
    }

    /// About the rank of the value with this header, if it is inherited.
    pub(super) fn inherited_rank(&self, head: &[u8]) -> Option<u64> {
        Some(self.ranks_of(record::list(head))?.lowest(record::uses(head)))
    }

    /// A time since which the value with this header was used, if its list knows one.
    pub(super) fn used_since(&self, head: &[u8]) -> Option<UnixMillis> {
        let (list, turn) = (record::list(head), record::uses(head));
        match self.inherited_rank(head) {
            Some(rank) => Some(UnixMillis(rank % HIGH_RANK)),
            None => self.turns.get(list)?.keeps(turn).then(|| self.began[chain(list, turn)]),
        }
    }

    fn ranks_of(&self, list: usize) -> Option<&Ranks> {
        (list == INHERITED).then_some(self.ranks.as_ref())?
    }

    /// Makes an entry that is in no list the first of one that has `len` others.
    pub(super) fn push_first(&mut self, arena: &mut Arena, ends: &mut Ends, list: usize, at: Loc, len: u64) {
        debug_assert!(self.ranks_of(list).is_none(), "an inherited value needs a rank");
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
    fn chains(&self, list: usize) -> impl Iterator<Item = usize> {
        let (turns, ranks) = (self.turns.get(list).copied().unwrap_or_default(), self.ranks_of(list));
        let count = if ranks.is_some() { KEPT } else { turns.kept() + 1 };
        (0..count).map(move |n| chain(list, ranks.map_or(turns.oldest.wrapping_add(n), |it| it.chain_at(n))))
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
        self.began[chain(list, turns.now)] = self.time;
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
