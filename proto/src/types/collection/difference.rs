//! The difference between two versions of a collection. It skips the nodes that they share, so it costs as much as the change.

use super::{Collection, element::Packed, sequence::Sequence};
use crate::types::{PAGE_BYTES, Value};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Replaces some neighbouring elements of a collection, or bytes of a string.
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

/// Bytes that are compared at once.
const BLOCK: usize = 32;

impl Splice {
    /// The splices that turn one string into another: one for each page that an edit has changed, if they share the others.
    pub(crate) fn between_strings(old: &Value, new: &Value) -> Vec<Self> {
        if !new.shares_pages_with(old) || new.size() < old.size() {
            return Vec::from_iter(Self::between(0, old.as_bytes(), new.as_bytes()));
        }
        let pages =
            (0..new.size().div_ceil(PAGE_BYTES)).map(|it| (it * PAGE_BYTES, old.page(it), new.page(it)));
        let changed = pages.filter(|(_, old, new)| !std::ptr::eq(*old, *new));
        changed.filter_map(|(place, old, new)| Self::between(place, old, new)).collect()
    }

    /// Replaces what lies between the bytes that both parts at `place` begin and end with. `None` if they are equal.
    fn between(place: usize, old: &[u8], new: &[u8]) -> Option<Self> {
        let head = common_prefix(old, new);
        let (old, new) = (&old[head..], &new[head..]);
        let tail = common_suffix(old, new);
        let (removed, inserted) =
            ((old.len() - tail) as u32, Bytes::copy_from_slice(&new[..new.len() - tail]));
        let changes = removed > 0 || !inserted.is_empty();
        changes.then_some(Self { by_score: false, place: (place + head) as u32, removed, inserted })
    }

    /// `None` if it does not fit `string`.
    pub(crate) fn apply_to_string(&self, string: Value) -> Option<Value> {
        let (place, removed) = (self.place as usize, self.removed as usize);
        let tail = string.size().checked_sub(place + removed)?;
        if self.inserted.len() == removed || (tail == 0 && self.inserted.len() > removed) {
            return string.overwritten(place, &self.inserted).ok();
        }
        let bytes = string.as_bytes();
        Value::new([&bytes[..place], &self.inserted, &bytes[place + removed..]].concat()).ok()
    }
}

fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    let len = BLOCK * alike(one.as_chunks::<BLOCK>().0.iter(), other.as_chunks().0.iter());
    len + alike(one[len..].iter(), other[len..].iter())
}

fn common_suffix(one: &[u8], other: &[u8]) -> usize {
    let len = BLOCK * alike(one.as_rchunks::<BLOCK>().1.iter().rev(), other.as_rchunks().1.iter().rev());
    len + alike(one[..one.len() - len].iter().rev(), other[..other.len() - len].iter().rev())
}

/// How many of the first items are equal.
fn alike<T: PartialEq>(one: impl Iterator<Item = T>, other: impl Iterator<Item = T>) -> usize {
    one.zip(other).take_while(|(a, b)| a == b).count()
}

impl Collection {
    /// The splices that turn `base` into this collection.
    #[must_use]
    pub fn difference_from(&self, base: &Self) -> Vec<Splice> {
        let mut splices = Vec::new();
        visit_unshared(base, self, usize::MAX, |leaves| splices.push(splice(&leaves)));
        splices
    }

    /// This collection after `splices`; `None` if they do not fit it.
    #[must_use]
    pub fn patched(&self, splices: &[Splice]) -> Option<Self> {
        let mut patched = self.clone();
        patched.patch(splices).map(|()| patched)
    }

    /// Applies `splices`. `None` if one does not fit, which leaves those before it applied.
    pub(crate) fn patch(&mut self, splices: &[Splice]) -> Option<()> {
        for Splice { by_score, place, removed, inserted } in splices {
            let sequence = if *by_score { &mut self.by_score } else { &mut self.elements };
            sequence.splice_packed(*place as usize..place.checked_add(*removed)? as usize, inserted)?;
        }
        Some(())
    }
}

/// Neighbouring nodes of a new version, and those that stand in their place in the old one.
pub(super) struct Unshared<'a> {
    pub(super) by_score: bool,
    /// Of the first element in the new version.
    pub(super) place: usize,
    pub(super) old: &'a [&'a Sequence],
    pub(super) new: &'a [&'a Sequence],
}

/// Visits what two versions do not share, in order. Those are leaves, until it has looked into `most_nodes`.
pub(super) fn visit_unshared(
    old: &Collection,
    new: &Collection,
    most_nodes: usize,
    visit: impl FnMut(Unshared<'_>),
) {
    let mut difference = Difference { by_score: false, place: 0, nodes_left: most_nodes, visit };
    for (by_score, old, new) in [(false, &old.elements, &new.elements), (true, &old.by_score, &new.by_score)]
    {
        if old.address() != new.address() {
            (difference.by_score, difference.place) = (by_score, 0);
            difference.descend(&[old], &[new]);
        }
    }
}

struct Difference<F> {
    by_score: bool,
    /// The new version's elements before here are dealt with.
    place: usize,
    nodes_left: usize,
    visit: F,
}

impl<F: FnMut(Unshared<'_>)> Difference<F> {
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
        let Some(height) = old.iter().chain(new).map(|node| node.height()).max() else { return };
        let nodes = old.len() + new.len();
        if height > 0 && nodes <= self.nodes_left {
            self.nodes_left -= nodes;
            return self.compare(&below(height, old), &below(height, new));
        }
        (self.visit)(Unshared { by_score: self.by_score, place: self.place, old, new });
        self.place += new.iter().map(|node| node.len()).sum::<usize>();
    }
}

/// Replaces what lies between the elements that both rows of leaves begin and end with.
fn splice(leaves: &Unshared<'_>) -> Splice {
    let (kept, removed, inserted) = match (leaves.old, leaves.new) {
        ([old], [new]) => between_leaves(old.packed(), new.packed()),
        (old, new) => between_elements(&packed_elements(old), &packed_elements(new)),
    };
    Splice {
        by_score: leaves.by_score,
        place: (leaves.place + kept) as u32,
        removed: removed as u32,
        inserted,
    }
}

/// How many elements stay at the front, how many go behind them, and those that come.
type Change = (usize, usize, Bytes);

fn between_elements(old: &[&[u8]], new: &[&[u8]]) -> Change {
    let head = alike(old.iter(), new.iter());
    let tail = alike(old[head..].iter().rev(), new[head..].iter().rev());
    (head, old.len() - head - tail, new[head..new.len() - tail].concat().into())
}

/// Most edits change one leaf. Comparing its bytes spares the decoding of most elements.
fn between_leaves(mut old: Packed<'_>, new: Packed<'_>) -> Change {
    let (prefix, mut kept, mut start) = (common_prefix(old.0, new.0), 0, 0);
    let mut front = Packed(&old.0[..prefix]);
    while let len @ 1.. = front.split_first().len() {
        (kept, start) = (kept + 1, start + len);
    }
    let (changed, mut removed) = (&new.0[start..], 0);
    let mut new = Packed(changed);
    old.0 = &old.0[start..];
    let suffix = common_suffix(old.0, new.0);
    // Equal bytes are equal elements only from a point at which an element begins in both.
    while old.0.len() != new.0.len() || old.0.len() > suffix {
        if old.0.len() >= new.0.len() {
            old.next();
            removed += 1;
        } else {
            new.next();
        }
    }
    (kept, removed, Bytes::copy_from_slice(&changed[..changed.len() - new.0.len()]))
}

/// The row with its nodes of this height replaced by their children.
fn below<'a>(height: usize, row: &[&'a Sequence]) -> Vec<&'a Sequence> {
    let lower = |node: &&'a Sequence| {
        if node.height() == height { node.children() } else { std::slice::from_ref(*node) }
    };
    let mut nodes = Vec::with_capacity(row.iter().map(|node| node.children().len().max(1)).sum());
    nodes.extend(row.iter().flat_map(lower));
    nodes
}

fn packed_elements<'a>(leaves: &[&'a Sequence]) -> Vec<&'a [u8]> {
    let mut elements = Vec::with_capacity(leaves.iter().map(|leaf| leaf.len()).sum());
    for leaf in leaves {
        let mut packed = leaf.packed();
        elements.extend((0..leaf.len()).map(|_| packed.split_first()));
    }
    elements
}
