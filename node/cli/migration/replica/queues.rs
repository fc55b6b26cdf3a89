//! Pure: what an import knows of the lists between which its source moves elements.
//!
//! The cluster's copy of a list tells which element has left it. So whatever a stale list feeds is copied with it. And a queue is
//! often empty, so a push may create one that is known to have no expiry.

use crate::migration::Name;
use shoal_node::limits;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Queues {
    all: BTreeMap<Name, Queue>,
    /// The sum of their `feeds`.
    links: usize,
}

#[derive(Debug, Default)]
struct Queue {
    /// The lists that have got elements from it.
    feeds: BTreeSet<Name>,
    /// It is known to have no expiry.
    is_lasting: bool,
}

impl Queues {
    pub(super) fn link(&mut self, from: &Name, to: &Name) {
        if self.links >= limits::IMPORT_TRACKED_KEYS {
            *self = Self::default();
        }
        self.all.entry(to.clone()).or_default();
        self.links += usize::from(self.all.entry(from.clone()).or_default().feeds.insert(to.clone()));
    }

    /// Notes whether a key is known to have no expiry, if it is a queue.
    pub(super) fn set_lasting(&mut self, name: &Name, is_lasting: bool) {
        self.all.get_mut(name).into_iter().for_each(|queue| queue.is_lasting = is_lasting);
    }

    pub(super) fn is_lasting(&self, name: &Name) -> bool {
        self.all.get(name).is_some_and(|queue| queue.is_lasting)
    }

    /// Adds all lists that get elements from those in `names`, also by way of others.
    pub(super) fn add_fed(&self, names: &mut BTreeSet<Name>) {
        let mut open = Vec::from_iter(names.iter().filter_map(|name| self.all.get(name)));
        while let Some(queue) = open.pop() {
            let new = queue.feeds.iter().filter(|fed| names.insert((*fed).clone()));
            open.extend(new.filter_map(|fed| self.all.get(fed)));
        }
    }
}
