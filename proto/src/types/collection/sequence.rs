//! Elements in a row: a B-tree of packed leaves, addressed by place.
//!
//! Clones share their nodes, and a change copies only the path to its leaf. So readers, the store and a round of edits each
//! hold a version of a large collection for the price of a few kilobytes.

use super::element::{Element, Packed, pack};
use std::{ops::Range, sync::Arc};

/// A leaf of several elements is split above this size. Tests use small nodes to get deep trees.
const LEAF_BYTES: usize = if cfg!(test) { 24 } else { 1024 };
/// A change copies every child of the branches on its path, so a narrow tree changes faster.
const FANOUT: usize = if cfg!(test) { 4 } else { 12 };

/// Elements in a row.
#[derive(Debug, Clone, Default)]
pub struct Sequence {
    len: usize,
    /// Of all packed elements.
    bytes: usize,
    /// Of all allocations.
    memory: usize,
    node: Node,
}

/// All leaves have the same depth, and no child is empty.
#[derive(Debug, Clone, Default)]
enum Node {
    #[default]
    Empty,
    Leaf(Arc<[u8]>),
    Branch(Arc<[Sequence]>),
}

/// The memory of an `Arc` of so many bytes: two counts and the allocator's header, in steps of 16.
pub(super) const fn allocation(bytes: usize) -> usize {
    (bytes + 3 * size_of::<usize>()).next_multiple_of(16)
}

impl Sequence {
    /// How many elements it has.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it has none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The element at `place`.
    #[must_use]
    pub fn get(&self, place: usize) -> Option<Element<'_>> {
        self.leaf_from(place).next()
    }

    /// All elements.
    pub fn iter(&self) -> impl Iterator<Item = Element<'_>> {
        self.range(0..self.len)
    }

    /// The elements at `places`.
    pub fn range(&self, places: Range<usize>) -> impl Iterator<Item = Element<'_>> {
        let mut leaf = Packed::default();
        places.map_while(move |place| {
            if leaf.0.is_empty() {
                leaf = self.leaf_from(place);
            }
            leaf.next()
        })
    }

    /// The place of the first element that `is_before` rejects. It must reject all later ones, too.
    pub fn partition_point(&self, is_before: impl Fn(Element<'_>) -> bool) -> usize {
        self.seek(is_before).0
    }

    /// The same, with the element before that place.
    pub(super) fn seek(&self, is_before: impl Fn(Element<'_>) -> bool) -> (usize, Option<Element<'_>>) {
        let (mut node, mut place) = (self, 0);
        while let Node::Branch(children) = &node.node {
            let at = children[1..].partition_point(|child| child.first().is_some_and(&is_before));
            place += children[..at].iter().map(Self::len).sum::<usize>();
            node = &children[at];
        }
        let (mut rest, mut last) = (node.packed(), Packed::default());
        loop {
            let from = rest.clone();
            if !rest.next().is_some_and(&is_before) {
                return (place, last.next());
            }
            (place, last) = (place + 1, from);
        }
    }

    /// Puts `elements` where those at `places` are.
    pub(super) fn splice<'a>(
        &mut self,
        places: Range<usize>,
        elements: impl IntoIterator<Item = Element<'a>>,
    ) {
        let spliced = self.splice_packed(places, &pack(elements));
        debug_assert!(spliced.is_some(), "the places exist");
    }

    /// The same for bytes from elsewhere. `None` if they are no elements, or if the places do not exist.
    pub(super) fn splice_packed(&mut self, places: Range<usize>, packed: &[u8]) -> Option<()> {
        let count = Packed(packed)
            .checked_count()
            .filter(|_| places.start <= places.end && places.end <= self.len)?;
        if places.is_empty() && count == 0 {
            return Some(());
        }
        self.splice_within(places, packed, count);
        while self.is_overfull() {
            *self = Self::branch(self.split().into());
        }
        while let [only] = self.children() {
            *self = only.clone();
        }
        Some(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    pub(super) fn pack_into(&self, packed: &mut Vec<u8>) {
        packed.extend_from_slice(self.packed().0);
        self.children().iter().for_each(|child| child.pack_into(packed));
    }

    /// Packs up to `most` elements from `place` on, until they take `max_bytes`. Returns them with their number.
    pub(super) fn pack_from(&self, place: usize, most: usize, max_bytes: usize) -> (Vec<u8>, usize) {
        let (mut packed, mut count, mut leaf) = (Vec::new(), 0, Packed::default());
        while count < most && packed.len() < max_bytes {
            if leaf.0.is_empty() {
                leaf = self.leaf_from(place + count);
            }
            packed.extend_from_slice(leaf.split_off(1));
            count += 1;
        }
        (packed, count)
    }

    /// The memory of its root, and of the nodes below that no other sequence has.
    pub(super) fn unshared_memory(&self) -> usize {
        let is_shared = |child: &Self| match &child.node {
            Node::Empty => true,
            Node::Leaf(packed) => Arc::strong_count(packed) > 1,
            Node::Branch(children) => Arc::strong_count(children) > 1,
        };
        let shared = |child: &Self| child.memory - if is_shared(child) { 0 } else { child.unshared_memory() };
        self.memory - self.children().iter().map(shared).sum::<usize>()
    }

    /// Equal for two sequences only if they share their root.
    pub(super) fn address(&self) -> usize {
        match &self.node {
            Node::Empty => 0,
            Node::Leaf(packed) => packed.as_ptr().addr(),
            Node::Branch(children) => children.as_ptr().addr(),
        }
    }

    pub(super) fn children(&self) -> &[Self] {
        if let Node::Branch(children) = &self.node { children } else { &[] }
    }

    pub(super) fn packed(&self) -> Packed<'_> {
        Packed(if let Node::Leaf(packed) = &self.node { packed } else { &[] })
    }

    pub(super) fn height(&self) -> usize {
        self.children().first().map_or(0, |child| child.height() + 1)
    }

    fn leaf(packed: &[u8], len: usize) -> Self {
        match len {
            0 => Self::default(),
            _ => Self {
                len,
                bytes: packed.len(),
                memory: allocation(packed.len()),
                node: Node::Leaf(packed.into()),
            },
        }
    }

    fn branch(children: Arc<[Self]>) -> Self {
        let sum = |of: fn(&Self) -> usize| children.iter().map(of).sum::<usize>();
        let memory = sum(Self::memory) + allocation(size_of_val(&*children));
        match sum(Self::len) {
            0 => Self::default(),
            len => Self { len, bytes: sum(Self::bytes), memory, node: Node::Branch(children) },
        }
    }

    #[inline]
    fn first(&self) -> Option<Element<'_>> {
        let mut node = self;
        while let Node::Branch(children) = &node.node {
            node = children.first()?;
        }
        node.packed().next()
    }

    /// The elements from `place` to the end of its leaf.
    fn leaf_from(&self, mut place: usize) -> Packed<'_> {
        let mut node = self;
        while let Node::Branch(children) = &node.node {
            node = &children[child_with(children, &mut place)];
        }
        let mut packed = node.packed();
        packed.split_off(place);
        packed
    }

    /// Leaves the root empty or overfull, if it comes to that.
    fn splice_within(&mut self, places: Range<usize>, packed: &[u8], count: usize) {
        let len = self.len - places.len() + count;
        *self = match std::mem::take(&mut self.node) {
            Node::Empty => Self::leaf(packed, len),
            Node::Leaf(old) => {
                let mut rest = Packed(&old);
                let before = rest.split_off(places.start);
                rest.split_off(places.len());
                Self::leaf(&[before, packed, rest.0].concat(), len)
            }
            Node::Branch(mut shared) => {
                let (children, mut start) = (Arc::make_mut(&mut shared), places.start);
                let first = child_with(children, &mut start);
                let (mut left, mut new) = (places.len(), (packed, count));
                let (mut end, mut bytes, mut memory) = (first, self.bytes, self.memory);
                for child in &mut children[first..] {
                    (end, bytes, memory) = (end + 1, bytes - child.bytes, memory - child.memory);
                    let removed = left.min(child.len - start);
                    child.splice_within(start..start + removed, new.0, new.1);
                    (bytes, memory) = (bytes + child.bytes, memory + child.memory);
                    (start, left, new) = (0, left - removed, (&[][..], 0));
                    if left == 0 {
                        break;
                    }
                }
                match is_balanced(&shared[first.saturating_sub(1)..shared.len().min(end + 1)]) {
                    true => Self { len, bytes, memory, node: Node::Branch(shared) },
                    false => Self::branch(balanced(shared)),
                }
            }
        };
    }

    fn is_overfull(&self) -> bool {
        self.children().len() > FANOUT || (self.packed().0.len() > LEAF_BYTES && self.len > 1)
    }

    /// Whether both would fill half a node at most. More would be split again too soon.
    fn is_sparse_with(&self, next: &Self) -> bool {
        self.children().len() + next.children().len() <= FANOUT / 2
            && self.packed().0.len() + next.packed().0.len() <= LEAF_BYTES / 2
    }

    fn joined(&self, next: &Self) -> Self {
        match &self.node {
            Node::Branch(children) => Self::branch(balanced([children, next.children()].concat().into())),
            _ => Self::leaf(&[self.packed().0, next.packed().0].concat(), self.len + next.len),
        }
    }

    /// Nodes of about equal size, none of them overfull.
    fn split(&self) -> Vec<Self> {
        let share = |all: usize, most: usize| all.div_ceil(all.div_ceil(most));
        if let Node::Branch(children) = &self.node {
            return children
                .chunks(share(children.len(), FANOUT))
                .map(|part| Self::branch(part.into()))
                .collect();
        }
        let (mut leaves, mut rest) = (Vec::new(), self.packed());
        let (mut unsplit, mut bytes, mut len) = (rest.0, 0, 0);
        while let next @ 1.. = rest.split_off(1).len() {
            if len > 0 && (bytes >= share(self.bytes, LEAF_BYTES) || bytes + next > LEAF_BYTES) {
                leaves.push(Self::leaf(&unsplit[..bytes], len));
                (unsplit, bytes, len) = (&unsplit[bytes..], 0, 0);
            }
            (bytes, len) = (bytes + next, len + 1);
        }
        leaves.push(Self::leaf(unsplit, len));
        leaves
    }
}

/// The child that has `place`, or else the last. Makes `place` count from that child.
fn child_with(children: &[Sequence], place: &mut usize) -> usize {
    let mut at = 0;
    while at + 1 < children.len() && *place >= children[at].len {
        *place -= children[at].len;
        at += 1;
    }
    at
}

fn is_balanced(children: &[Sequence]) -> bool {
    !children.iter().any(|child| child.is_empty() || child.is_overfull())
        && !children.windows(2).any(|pair| pair[0].is_sparse_with(&pair[1]))
}

/// Drops empty children, splits overfull ones, and joins sparse neighbours.
fn balanced(children: Arc<[Sequence]>) -> Arc<[Sequence]> {
    if is_balanced(&children) {
        return children;
    }
    let mut kept: Vec<Sequence> = Vec::with_capacity(children.len() + 1);
    for child in children.iter().filter(|child| !child.is_empty()) {
        match kept.last_mut() {
            _ if child.is_overfull() => kept.extend(child.split()),
            Some(last) if last.is_sparse_with(child) => *last = last.joined(child),
            _ => kept.push(child.clone()),
        }
    }
    kept.into()
}

#[cfg(test)]
impl Sequence {
    /// Panics unless the tree is balanced and its sums are right.
    pub(super) fn check(&self) {
        assert!(!self.is_overfull());
        let mut packed = Vec::new();
        self.pack_into(&mut packed);
        assert_eq!((Packed(&packed).checked_count(), packed.len()), (Some(self.len), self.bytes));
        if let Node::Branch(children) = &self.node {
            assert_eq!(self.memory, Self::branch(children.clone()).memory);
        }
        for child in self.children() {
            assert!(!child.is_empty());
            assert_eq!(child.height() + 1, self.height());
            child.check();
        }
    }
}
