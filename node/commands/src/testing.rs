//! For tests: runs programs on a map, each in a round of its own.

use crate::{Cell, Item, Workspace, program::call};
use shoal_proto::types::{Key, Output, Program, Tag, UnixMillis, WriterId};
use std::collections::BTreeMap;

/// Values with their revisions.
#[derive(Debug, Default)]
pub struct Keyspace {
    /// The live keys.
    pub items: BTreeMap<Key, (Item, Option<Tag>)>,
    /// The time of the next round.
    pub now: UnixMillis,
    /// The rounds so far.
    pub rounds: u64,
}

impl Keyspace {
    /// Runs a program, and stores its changes.
    pub fn run(&mut self, program: &Program) -> Output {
        self.rounds += 1;
        let ballot = Tag::from_ticks(Tag::first_tick(self.now) + self.rounds, WriterId::client(0))
            .expect("a test's time fits a tag");
        self.items.retain(|_, (item, _)| item.expires_at.is_none_or(|at| at > self.now));
        let mut workspace = Workspace::new(&program.keys, self.now, ballot, |named| {
            let (item, revision) = self.items.get(&named.key).cloned().unzip();
            Cell { item, revision: revision.flatten(), ..Cell::default() }
        });
        let output = call(&mut workspace, &program.arguments).unwrap_or_else(Output::from);
        for (named, cell) in workspace.cells().filter(|(_, cell)| cell.is_changed) {
            match cell.item.clone() {
                Some(item) => self.items.insert(named.key.clone(), (item, Some(ballot))),
                None => self.items.remove(&named.key),
            };
        }
        output
    }
}
