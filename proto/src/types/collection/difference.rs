//! The difference between two versions of a collection. It skips the nodes that they share, so it costs as much as the change.

use super::{Collection, sequence::Sequence};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Replaces some neighbouring elements of a collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Splice {
    /// It changes [`Collection::by_score`], not [`Collection::elements`].
    pub by_score: bool,
    /// The place of the first, after the splices before this one.
    pub place: u32,
    /// How many elements go.
    pub removed: u32,
    /// The elements that come, packed.
    pub inserted: Bytes,
}

impl Collection {
    /// The splices that turn `base` into this collection.
    #[must_use]
    pub fn difference_from(&self, base: &Self) -> Vec<Splice> {
        let mut difference = Difference { by_score: false, place: 0, splices: Vec::new() };
        difference.compare(&[&base.elements], &[&self.elements]);
        (difference.by_score, difference.place) = (true, 0);
        difference.compare(&[&base.by_score], &[&self.by_score]);
        difference.splices
    }

    /// This collection after `splices`; `None` if they do not fit it.
    #[must_use]
    pub fn patched(&self, splices: &[Splice]) -> Option<Self> {
        let mut patched = self.clone();
        for Splice { by_score, place, removed, inserted } in splices {
            let sequence = if *by_score { &mut patched.by_score } else { &mut patched.elements };
            sequence.splice_packed(*place as usize..place.checked_add(*removed)? as usize, inserted)?;
        }
        Some(patched)
    }
}

struct Difference {
    by_score: bool,
    /// The new version's elements before here are dealt with.
    place: usize,
    splices: Vec<Splice>,
}

impl Difference {
    /// Looks into the nodes between those that both rows have.
    fn compare(&mut self, old: &[&Sequence], new: &[&Sequence]) {
        let in_old: BTreeMap<_, _> = old.iter().map(|node| node.address()).zip(0..).collect();
        let (mut old_from, mut new_from) = (0, 0);
        for (new_at, node) in new.iter().enumerate() {
            if let Some(&old_at) = in_old.get(&node.address()).filter(|at| **at >= old_from) {
                self.descend(&old[old_from..old_at], &new[new_from..new_at]);
                self.place += node.len();
                (old_from, new_from) = (old_at + 1, new_at + 1);
            }
        }
        self.descend(&old[old_from..], &new[new_from..]);
    }

    fn descend(&mut self, old: &[&Sequence], new: &[&Sequence]) {
        match old.iter().chain(new).map(|node| node.height()).max() {
            None => {}
            Some(0) => self.compare_leaves(old, new),
            Some(height) => self.compare(&below(height, old), &below(height, new)),
        }
    }

    /// Replaces what lies between the elements that both rows begin and end with.
    fn compare_leaves(&mut self, old: &[&Sequence], new: &[&Sequence]) {
        let (old, new) = (packed_elements(old), packed_elements(new));
        let head = old.iter().zip(&new).take_while(|(a, b)| a == b).count();
        let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(|(a, b)| a == b).count();
        self.splices.push(Splice {
            by_score: self.by_score,
            place: (self.place + head) as u32,
            removed: (old.len() - head - tail) as u32,
            inserted: new[head..new.len() - tail].concat().into(),
        });
        self.place += new.len();
    }
}

/// The row with its nodes of this height replaced by their children.
fn below<'a>(height: usize, row: &[&'a Sequence]) -> Vec<&'a Sequence> {
    let lower = |node: &&'a Sequence| {
        if node.height() == height { node.children() } else { std::slice::from_ref(*node) }
    };
    row.iter().flat_map(lower).collect()
}

fn packed_elements<'a>(leaves: &[&'a Sequence]) -> Vec<&'a [u8]> {
    let mut elements = Vec::new();
    for leaf in leaves {
        let mut packed = leaf.packed();
        elements.extend((0..leaf.len()).map(|_| packed.split_off(1)));
    }
    elements
}
