//! Pure: versions of one long collection that the store does not hold any more, or not yet. They share most nodes with each other.
//!
//! A ballot names each. Regions mark the ballots of others, so all are compared as [exported](Tag::exported).

use super::missed::Missed;
use crate::limits::{PAST_BYTES, PAST_PART, PINS};
use shoal_proto::types::{Collection, Tag, UnixMillis, Vnode};
use std::{collections::VecDeque, time::Duration};

/// Past versions that a node offers as bases. The newest may be undecided edits, which no other owner has.
const PAST_BASES: usize = 2;
/// A transfer uses its version again within this time.
const IN_USE: Duration = Duration::from_secs(1);

/// Why a version is pinned. Each reason has its own bound, so that many references displace no transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// A message has referred to it.
    Referred,
    /// Its chunks travel, or have travelled. It is the base of the next transfer.
    Transferred,
}

struct Kept {
    ballot: Tag,
    collection: Collection,
    used: UnixMillis,
}

pub(super) struct Versions {
    pub(super) vnode: Vnode,
    /// What edits have replaced, oldest first, each with the memory that its successor does not share.
    past: VecDeque<(Kept, usize)>,
    past_bytes: usize,
    /// The least recently used come first.
    pins: VecDeque<(Kept, Reason)>,
    pub(super) missed: Missed,
}

impl Versions {
    pub(super) fn new(vnode: Vnode) -> Self {
        Self { vnode, past: VecDeque::new(), past_bytes: 0, pins: VecDeque::new(), missed: Missed::default() }
    }

    /// Keeps the version `old` that `new` replaces. The oldest go when a whole transfer would cost little more than they do.
    pub(super) fn replace(&mut self, (ballot, old): (Tag, &Collection), new: &Collection, now: UnixMillis) {
        let bytes = (old.memory() + new.unshared_memory()).saturating_sub(new.memory()) + size_of::<Kept>();
        if bytes > old.memory() / 2 {
            // Pinned versions share as little with the new one, so each is a whole copy.
            self.expire(IN_USE, now);
        }
        self.missed.forget_through(ballot);
        self.past.push_back((Kept { ballot: ballot.exported(), collection: old.clone(), used: now }, bytes));
        self.past_bytes += bytes;
        while self.past_bytes > (new.size() / PAST_PART).clamp(*PAST_BYTES.start(), *PAST_BYTES.end()) {
            self.drop_oldest();
        }
    }

    pub(super) fn pin(&mut self, ballot: Tag, collection: &Collection, mut reason: Reason, now: UnixMillis) {
        let ballot = ballot.exported();
        let place = self.pins.iter().position(|(kept, _)| kept.ballot == ballot);
        if let Some((_, Reason::Transferred)) = place.and_then(|place| self.pins.remove(place)) {
            reason = Reason::Transferred;
        }
        self.pins.push_back((Kept { ballot, collection: collection.clone(), used: now }, reason));
        let mut alike = (0..self.pins.len()).filter(|place| self.pins[*place].1 == reason);
        if let Some(oldest) = alike.nth_back(PINS) {
            self.pins.remove(oldest);
        }
    }

    pub(super) fn get(&self, ballot: Tag) -> Option<&Collection> {
        let (pins, past) = (self.pins.iter().map(|it| &it.0), self.past.iter().map(|it| &it.0));
        past.chain(pins).rfind(|kept| kept.ballot == ballot.exported()).map(|kept| &kept.collection)
    }

    /// The versions that another node is likely to know.
    pub(super) fn bases(&self) -> impl Iterator<Item = (Tag, Collection)> {
        let pins = self.pins.iter().filter(|it| it.1 == Reason::Transferred).map(|it| &it.0);
        let past = self.past.iter().rev().take(PAST_BASES).map(|it| &it.0);
        pins.chain(past).map(|kept| (kept.ballot, kept.collection.clone()))
    }

    /// When a version was last pinned or replaced; `None` if there is none.
    pub(super) fn used(&self) -> Option<UnixMillis> {
        self.pins.back().map(|it| it.0.used).max(self.past.back().map(|it| it.0.used)).max(self.missed.used)
    }

    /// The memory of the newest version.
    pub(super) fn memory(&self) -> usize {
        let newest = self.pins.back().map(|it| &it.0).or(self.past.back().map(|it| &it.0));
        newest.map_or(0, |kept| kept.collection.memory())
    }

    /// Drops the versions that were not used for `life`.
    pub(super) fn expire(&mut self, life: Duration, now: UnixMillis) {
        let is_old = |kept: &Kept| now.saturating_since(kept.used) >= life;
        if self.missed.used.is_some_and(|used| now.saturating_since(used) >= life) {
            self.missed = Missed::default();
        }
        self.pins.retain(|(kept, _)| !is_old(kept));
        while self.past.front().is_some_and(|(kept, _)| is_old(kept)) {
            self.drop_oldest();
        }
    }

    /// Keeps only the pins that are in use. Returns false, and keeps all, during a transfer.
    pub(super) fn drop_idle(&mut self, now: UnixMillis) -> bool {
        let mut transferred = self.pins.iter().filter(|it| it.1 == Reason::Transferred);
        let is_idle = transferred.all(|(kept, _)| now.saturating_since(kept.used) >= IN_USE);
        if is_idle {
            self.forget_past();
            self.expire(IN_USE, now);
        }
        is_idle
    }

    /// Keeps only the pins that are in use, and the last transferred one, from which this owner may be catching up.
    pub(super) fn drop_idle_pins(&mut self, now: UnixMillis) {
        let base = self.pins.iter().rfind(|it| it.1 == Reason::Transferred).map(|it| it.0.ballot);
        self.pins.retain(|(kept, _)| Some(kept.ballot) == base || now.saturating_since(kept.used) < IN_USE);
    }

    pub(super) fn forget_past(&mut self) {
        (self.past, self.past_bytes) = Default::default();
    }

    fn drop_oldest(&mut self) {
        self.past_bytes -= self.past.pop_front().map_or(0, |(_, bytes)| bytes);
    }
}
