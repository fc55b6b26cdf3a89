//! Pure: decides how each change reaches the cluster exactly once.
//!
//! A change is replayed if that is certain to give the source's value. Otherwise its key is *stale*, and is copied whole. A copy
//! comes with the source's offset, and holds all changes up to there.

use super::{
    change::{Change, Move},
    queues::Queues,
};
use crate::migration::Name;
use bytes::Bytes;
use shoal_commands::table::{self, flags::LIST};
use shoal_node::{limits, program::Item};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

/// What the cluster lacks of one key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Pending {
    Put(Option<Item>),
    /// In their order.
    Edits(Vec<Edit>),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Edit {
    pub(super) command: Vec<Bytes>,
    pub(super) step: Step,
    /// The key cannot have expired, so it is new if it is missing.
    pub(super) may_create: bool,
}

/// Which part of the source's command an edit is. Moves have numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Whole,
    Pop(u64),
    /// Its command still lacks the element.
    Push(u64),
}

#[derive(Debug, Default)]
pub(super) struct Backlog {
    pub(super) pending: BTreeMap<Name, Pending>,
    pub(super) stale: BTreeSet<Name>,
    /// Shoal cannot hold their values, so their edits do not matter.
    pub(super) unsupported: BTreeSet<Name>,
    /// The offsets of copies that are ahead of the stream.
    ahead: BTreeMap<Name, u64>,
    /// Up to this offset any key may be ahead: there were too many to remember.
    horizon: u64,
    queues: Queues,
    moves: u64,
}

impl Backlog {
    /// Takes the change of a command that ends at `offset`.
    pub(super) fn add(&mut self, offset: u64, name: Name, change: Change) {
        self.add_step(offset, name, change, Step::Whole);
    }

    /// The same of a move. If the pop cannot be replayed, the push waits in vain, and its list turns stale.
    pub(super) fn add_move(&mut self, offset: u64, Move { from, to, pop, push }: Move) {
        self.queues.link(&from, &to);
        self.moves += 1;
        for (name, verb, step) in [(from, pop, Step::Pop(self.moves)), (to, push, Step::Push(self.moves))] {
            let change = Change::Edit(vec![verb.into(), name.key.clone()]);
            self.add_step(offset, name, change, step);
        }
    }

    /// Whether the cluster and the pending changes together have the key as it was just before `offset`.
    pub(super) fn is_in_step(&self, offset: u64, name: &Name) -> bool {
        let is_lacking = self.stale.contains(name) || self.unsupported.contains(name);
        !is_lacking && !self.is_ahead(offset, name) && offset > self.horizon
    }

    /// The cluster has given the key another one's value.
    pub(super) fn renamed_to(&mut self, name: &Name) {
        self.queues.set_lasting(name, false);
    }

    /// The keys that must be copied.
    pub(super) fn to_copy(&self) -> Vec<Name> {
        let mut names = self.stale.clone();
        self.queues.add_fed(&mut names);
        names
            .into_iter()
            .filter(|name| self.stale.contains(name) || !self.unsupported.contains(name))
            .collect()
    }

    fn is_ahead(&self, offset: u64, name: &Name) -> bool {
        self.ahead.get(name).is_some_and(|copied| offset <= *copied)
    }

    fn add_step(&mut self, offset: u64, name: Name, change: Change, step: Step) {
        if self.is_ahead(offset, &name) {
            return;
        }
        match &change {
            Change::Edit(command)
                if table::find(command).is_some_and(|row| row.has(LIST)) || step != Step::Whole => {}
            other => self.queues.set_lasting(&name, *other == Change::Put(None)),
        }
        if matches!(change, Change::Put(_) | Change::Replaced) {
            self.unsupported.remove(&name);
            self.stale.remove(&name);
        } else if self.unsupported.contains(&name) || self.stale.contains(&name) {
            return;
        }
        match (change, self.pending.remove(&name).unwrap_or(Pending::Edits(Vec::new()))) {
            (Change::Put(item), _) => drop(self.pending.insert(name, Pending::Put(item))),
            (Change::Edit(command), Pending::Edits(mut edits)) if offset > self.horizon => {
                let may_create = self.queues.is_lasting(&name) && !matches!(step, Step::Pop(_));
                edits.push(Edit { command, step, may_create });
                self.pending.insert(name, Pending::Edits(edits));
            }
            _ => _ = self.stale.insert(name),
        }
    }

    /// The cluster has the key as it was at `offset`. It `is_lasting` if it has no expiry.
    pub(super) fn copied(&mut self, name: Name, offset: u64, is_lasting: bool) {
        self.queues.set_lasting(&name, is_lasting);
        self.stale.remove(&name);
        if self.ahead.len() < limits::IMPORT_TRACKED_KEYS {
            self.ahead.insert(name, offset);
        } else {
            self.horizon = self.horizon.max(offset);
        }
    }

    pub(super) fn give_up(&mut self, name: Name) {
        if self.unsupported.len() < limits::IMPORT_TRACKED_KEYS {
            self.unsupported.insert(name);
        }
    }

    /// The stream has reached `offset`.
    pub(super) fn advance(&mut self, offset: u64) {
        self.ahead.retain(|_, copied| *copied > offset);
    }

    /// The cluster has dropped these keys.
    pub(super) fn flushed(&mut self, is_dropped: impl Fn(&Name) -> bool) {
        let stays = |name: &Name| !is_dropped(name);
        self.pending.retain(|name, _| stays(name));
        self.ahead.retain(|name, _| stays(name));
        self.stale.retain(stays);
        self.unsupported.retain(stays);
    }

    /// A failover may have lost the changes by which copies were ahead.
    pub(super) fn reconnected(&mut self) {
        self.stale.extend(mem::take(&mut self.ahead).into_keys());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    /// Each edit appends its offset, so that a lost, repeated or reordered one shows.
    #[test]
    fn every_edit_counts_once_however_far_copies_run_ahead() {
        const END: usize = 40;
        let name = Name { database: 0, key: "log".into() };
        for seed in 0..500 {
            let mut rng = StdRng::seed_from_u64(seed);
            let kinds: Vec<u8> = (0..=END).map(|_| rng.random_range(0..20)).collect();
            let value_at = |offset: usize| -> Vec<u8> {
                let emptied = (1..=offset).rfind(|at| kinds[*at] < 2).unwrap_or(0);
                (emptied as u8 + 1..=offset as u8).collect()
            };
            let (mut backlog, mut held, mut source) = (Backlog::default(), Vec::new(), 0);
            for (offset, kind) in kinds.iter().enumerate().skip(1) {
                let mut add = |change| backlog.add(offset as u64, name.clone(), change);
                match kind {
                    0 => {
                        backlog.flushed(|_| true);
                        held.clear();
                    }
                    1 => add(Change::Put(None)),
                    2 => add(Change::Touched),
                    _ => add(Change::Edit(vec![vec![offset as u8].into()])),
                }
                if offset < END && rng.random_bool(0.5) {
                    continue;
                }
                match backlog.pending.remove(&name) {
                    Some(Pending::Edits(_)) if rng.random_bool(0.1) => _ = backlog.stale.insert(name.clone()),
                    Some(Pending::Edits(edits)) => held.extend(edits.iter().map(|edit| edit.command[0][0])),
                    Some(Pending::Put(_)) => held.clear(),
                    None => {}
                }
                if rng.random_bool(0.1) {
                    backlog.reconnected();
                }
                if backlog.stale.contains(&name) {
                    source = (offset + rng.random_range(0..6)).clamp(source, END);
                    held = value_at(source);
                    backlog.copied(name.clone(), source as u64, false);
                }
                backlog.advance(offset as u64);
                assert!(
                    held == value_at(offset) || (source > offset && held == value_at(source)),
                    "seed {seed}"
                );
            }
        }
    }
}
