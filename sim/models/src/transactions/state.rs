//! What owners hold, and what a quorum of them proves.

use super::rule::Sentence;

pub(super) const MAX_OWNERS: usize = 5;
pub(super) const MAX_ROUNDS: usize = 4;
pub(super) const KEYS: usize = 2;

/// Owners or keys, a bit each.
pub type Set = u8;

/// A scenario, under the rule or without one of its sentences.
#[derive(Debug, Clone, Copy)]
pub struct World {
    pub(super) owners: usize,
    /// The leader of each round and the keys that it adds to, in the order of their ballots. They begin in any order.
    pub(super) rounds: &'static [(usize, Set)],
    /// This owner restarts empty, once.
    pub(super) restarts: Option<usize>,
    pub(super) settles: bool,
    pub(super) without: Option<Sentence>,
}

/// The larger ballot wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Version {
    pub(super) ballot: u8,
    /// The rounds that have added to the value.
    pub(super) added: Set,
}

/// Ballot 0 stands for none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Transaction {
    pub(super) ballot: u8,
    pub(super) entries: [Version; KEYS],
    pub(super) is_committed: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Owner {
    pub(super) store: [Version; KEYS],
    pub(super) promised: u8,
    pub(super) cleared: u8,
    pub(super) unfinished: Transaction,
}

/// What some promises come to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Evidence {
    pub(super) owners: Set,
    pub(super) newest: [Version; KEYS],
    pub(super) cleared: u8,
    pub(super) last: Transaction,
    pub(super) committers: Set,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(super) struct Round {
    pub(super) evidence: Evidence,
    /// What it proposes, and whether that is a transaction.
    pub(super) proposal: Option<([Version; KEYS], bool)>,
    pub(super) staged: Set,
    pub(super) stored: Set,
    /// It began before the restart, so owners refuse its fence.
    pub(super) is_stale: bool,
}

/// The world at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub(super) owners: [Owner; MAX_OWNERS],
    pub(super) rounds: [Round; MAX_ROUNDS],
    pub(super) has_restarted: bool,
    /// Under each key, the rounds whose clients have been told of them.
    pub(super) acknowledged: [Set; KEYS],
}

pub(super) fn each(set: Set) -> impl Iterator<Item = usize> + Clone {
    (0..8).filter(move |place| set >> place & 1 == 1)
}

impl Owner {
    pub(super) fn store(&mut self, entries: [Version; KEYS]) {
        (0..KEYS).for_each(|key| self.store[key] = self.store[key].max(entries[key]));
    }

    pub(super) fn keep(&mut self, new: Transaction) {
        let progress = |it: Transaction| (it.ballot, it.is_committed);
        if new.ballot > self.cleared && progress(new) > progress(self.unfinished) {
            self.unfinished = new;
        }
    }

    pub(super) fn clear(&mut self, through: u8) {
        self.cleared = self.cleared.max(through);
        if self.unfinished.ballot <= through {
            self.unfinished = Transaction::default();
        }
    }
}

impl Evidence {
    pub(super) fn add(&mut self, number: usize, owner: &Owner) {
        self.owners |= 1 << number;
        (0..KEYS).for_each(|key| self.newest[key] = self.newest[key].max(owner.store[key]));
        // A promise has one mark.
        if owner.unfinished.ballot == 0 {
            self.cleared = self.cleared.max(owner.cleared);
        }
        if owner.unfinished.ballot > self.last.ballot {
            (self.last, self.committers) = (Transaction { is_committed: false, ..owner.unfinished }, 0);
        }
        if owner.unfinished.ballot == self.last.ballot && owner.unfinished.is_committed {
            self.committers |= 1 << number;
        }
    }
}

impl World {
    pub(super) fn has(&self, sentence: Sentence) -> bool {
        self.without != Some(sentence)
    }

    pub(super) fn is_quorum(&self, owners: Set) -> bool {
        owners.count_ones() as usize > self.owners / 2
    }

    /// The entries with which the round of `ballot` has to finish the last transaction, if it has to.
    pub(super) fn finishing(&self, evidence: &Evidence, ballot: u8) -> Option<[Version; KEYS]> {
        let Evidence { last, committers, cleared, .. } = *evidence;
        let is_over = last.ballot == 0
            || (cleared >= last.ballot && self.has(Sentence::DropOvertaken))
            || self.is_quorum(committers)
            || !self.has(if committers == 0 { Sentence::FinishStaged } else { Sentence::FinishUntilQuorum });
        let renewed = |edit| if self.has(Sentence::NewBallot) { Version { ballot, ..edit } } else { edit };
        (!is_over).then(|| last.entries.map(renewed))
    }
}
