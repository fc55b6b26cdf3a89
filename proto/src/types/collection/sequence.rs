//! Elements in a row: a B-tree of packed leaves, addressed by place.
//!
//! Clones share their nodes, and a change copies only the path to its leaf. So readers, the store and a round of edits each
//! hold a version of a large collection for the price of a few kilobytes.

use super::element::{Element, Packed, SortKeys, pack};
use std::{cmp::Ordering, ops::Range, sync::Arc};

/// A leaf of several elements is split above this size. Tests use small nodes to get deep trees.
const LEAF_BYTES: usize = if cfg!(test) { 24 } else { 1024 };
/// A change copies every child of the branches on its path, so a narrow tree changes faster.
const FANOUT: usize = if cfg!(test) { 4 } else { 8 };
/// A larger leaf shares no page of the allocator with others, so moving it frees nothing.
const MOVED_LEAF_BYTES: usize = 512 * 1024;

/// Elements in a row.
#[derive(Debug, Clone, Default)]
pub struct Sequence {
    len: usize,
    /// Of all packed elements.
    bytes: usize,
    /// Of all allocations.
    memory: usize,
    first: SortKeys,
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

/// A place that a search has found. It holds until the sequence changes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Spot {
    pub(super) place: usize,
    /// The bytes before it in its leaf, which a change then need not decode again.
    offset: Option<usize>,
}

impl From<usize> for Spot {
    fn from(place: usize) -> Self {
        Self { place, offset: None }
    }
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
        self.seek(|_| None, is_before).0.place
    }

    /// The same, with the element before that place. Where `compare` finds an element's keys less or greater than those sought,
    /// the search need not fetch that element.
    pub(super) fn seek(
        &self,
        compare: impl Fn(SortKeys) -> Option<Ordering>,
        is_before: impl Fn(Element<'_>) -> bool,
    ) -> (Spot, Option<(Spot, Element<'_>)>) {
        let (mut node, mut place) = (self, 0);
        while let Node::Branch(children) = &node.node {
            // Counting loads all children at once, where a binary search waits for each.
            let less = children[1..].iter().filter(|it| compare(it.first) == Some(Ordering::Less)).count();
            let is_tied_before = |child: &Self| {
                compare(child.first) != Some(Ordering::Greater) && child.first().is_some_and(&is_before)
            };
            let at = match &children[1 + less..] {
                [next, rest @ ..] if is_tied_before(next) => less + 1 + rest.partition_point(is_tied_before),
                _ => less,
            };
            place += children[..at].iter().map(Self::len).sum::<usize>();
            node = &children[at];
        }
        let (mut rest, mut last) = (node.packed(), Packed::default());
        let spot = |place, from: &Packed<'_>| Spot { place, offset: Some(node.bytes - from.0.len()) };
        loop {
            let from = rest.clone();
            if !rest.next().is_some_and(&is_before) {
                return (spot(place, &from), last.clone().next().map(|it| (spot(place - 1, &last), it)));
            }
            (place, last) = (place + 1, from);
        }
    }

    /// The first element that `is_wanted`, among elements in any order.
    pub(super) fn find(&self, is_wanted: &impl Fn(Element<'_>) -> bool) -> Option<(Spot, Element<'_>)> {
        let (mut rest, mut place) = (self.packed(), 0);
        for child in self.children() {
            if let Some((spot, found)) = child.find(is_wanted) {
                return Some((Spot { place: place + spot.place, ..spot }, found));
            }
            place += child.len;
        }
        loop {
            let (offset, element) = (Some(self.bytes - rest.0.len()), rest.next()?);
            if is_wanted(element) {
                return Some((Spot { place, offset }, element));
            }
            place += 1;
        }
    }

    /// The sequence of bytes from elsewhere. `None` if they are no elements.
    #[inline]
    pub(super) fn unpack(packed: &[u8]) -> Option<Self> {
        let mut sequence = Self::leaf(packed, Packed(packed).checked_count()?);
        sequence.split_root();
        Some(sequence)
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

    /// Puts `new` at `spot`, and takes out the element there if it `replaces` that.
    pub(super) fn put(&mut self, spot: Spot, replaces: bool, new: Option<Element<'_>>) {
        let removed = usize::from(replaces && spot.place < self.len);
        self.splice_counted(spot, removed, &pack(new), new.iter().count());
    }

    /// Puts bytes from elsewhere where the elements at `places` are. `None` if they are no elements, or if the places do not exist.
    pub(super) fn splice_packed(&mut self, places: Range<usize>, packed: &[u8]) -> Option<()> {
        let count = Packed(packed)
            .checked_count()
            .filter(|_| places.start <= places.end && places.end <= self.len)?;
        self.splice_counted(places.start.into(), places.len(), packed, count);
        Some(())
    }

    fn splice_counted(&mut self, from: Spot, removed: usize, packed: &[u8], count: usize) {
        if removed == 0 && count == 0 {
            return;
        }
        self.splice_within(from, removed, packed, count);
        self.split_root();
        while let [only] = self.children() {
            *self = only.clone();
        }
    }

    #[inline]
    fn split_root(&mut self) {
        while self.is_overfull() {
            *self = Self::branch(self.split().into());
        }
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
            packed.extend_from_slice(leaf.split_first());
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

    /// Moves the leaves that begin within these packed bytes to new allocations, and the branches above them.
    pub(super) fn reallocate(&mut self, mut bytes: Range<usize>) {
        match &mut self.node {
            Node::Leaf(packed) if bytes.contains(&0) && packed.len() <= MOVED_LEAF_BYTES => {
                *packed = Arc::from(&packed[..])
            }
            Node::Branch(children) if bytes.start < bytes.end.min(self.bytes) => {
                *children = Arc::from(&children[..]);
                for child in Arc::make_mut(children) {
                    child.reallocate(bytes.clone());
                    bytes = bytes.start.saturating_sub(child.bytes)..bytes.end.saturating_sub(child.bytes);
                }
            }
            _ => {}
        }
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
                first: Packed(packed).next().map(SortKeys::of).unwrap_or_default(),
                node: Node::Leaf(packed.into()),
            },
        }
    }

    fn branch(children: Arc<[Self]>) -> Self {
        let sum = |of: fn(&Self) -> usize| children.iter().map(of).sum::<usize>();
        let memory = sum(Self::memory) + allocation(size_of_val(&*children));
        match sum(Self::len) {
            0 => Self::default(),
            len => Self {
                len,
                bytes: sum(Self::bytes),
                memory,
                first: children[0].first,
                node: Node::Branch(children),
            },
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
    fn splice_within(&mut self, from: Spot, removed: usize, packed: &[u8], count: usize) {
        let len = self.len - removed + count;
        *self = match std::mem::take(&mut self.node) {
            Node::Empty => Self::leaf(packed, len),
            Node::Leaf(mut old) => {
                // The end of one leaf is the start of the next.
                let offset = from.offset.filter(|_| from.place > 0);
                let start = offset.unwrap_or_else(|| Packed(&old).split_off(from.place).len());
                let end = start + Packed(&old[start..]).split_off(removed).len();
                // A counter or a timestamp mostly keeps its length, and a leaf that nobody shares then needs no copy.
                if start > 0 && end - start == packed.len() {
                    Arc::make_mut(&mut old)[start..end].copy_from_slice(packed);
                    Self { len, node: Node::Leaf(old), ..*self }
                } else {
                    Self::leaf(&[&old[..start], packed, &old[end..]].concat(), len)
                }
            }
            Node::Branch(mut shared) => {
                let (children, mut start) = (Arc::make_mut(&mut shared), from.place);
                let first = child_with(children, &mut start);
                let (mut left, mut new) = (removed, (packed, count));
                let (mut end, mut bytes, mut memory) = (first, self.bytes, self.memory);
                for child in &mut children[first..] {
                    (end, bytes, memory) = (end + 1, bytes - child.bytes, memory - child.memory);
                    let removed = left.min(child.len - start);
                    child.splice_within(Spot { place: start, ..from }, removed, new.0, new.1);
                    (bytes, memory) = (bytes + child.bytes, memory + child.memory);
                    (start, left, new) = (0, left - removed, (&[][..], 0));
                    if left == 0 {
                        break;
                    }
                }
                match is_balanced(&shared[first.saturating_sub(1)..shared.len().min(end + 1)]) {
                    true => Self { len, bytes, memory, first: shared[0].first, node: Node::Branch(shared) },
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
        let (mut leaves, mut rest, share) = (Vec::new(), self.packed(), share(self.bytes, LEAF_BYTES));
        let (mut unsplit, mut bytes, mut len) = (rest.0, 0, 0);
        while let next @ 1.. = rest.split_first().len() {
            if len > 0 && (bytes >= share || bytes + next > LEAF_BYTES) {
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
        assert_eq!(self.first, self.first().map(SortKeys::of).unwrap_or_default());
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
