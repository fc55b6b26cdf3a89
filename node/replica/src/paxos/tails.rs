//! Pure: the edits in place that only their leader is known to hold. They are the *tail* of their vnode.
//!
//! An edit is *confirmed* when another owner has stored it, which makes a quorum. Owners store a tail in order, so that confirms
//! all edits before it, too. Until then the leader keeps what the edit has replaced, so that it can take the edit back.

use prefetch_index::prefetch_index;
use shoal_membership::hooks::always;
use shoal_node_base::limits;
use shoal_proto::types::{Entry, Key, NodeId, Patch, Receipt, Tag, UnixMillis, Value, Vnode};
use shoal_store::Found;
use std::{
    collections::{BTreeSet, VecDeque},
    mem,
    ops::RangeInclusive,
    sync::Arc,
};

/// A byte of a key counts so many times, because a round has less room for keys than for values.
const KEY_WEIGHT: usize = 16;
/// What an edit counts beside its bytes. It covers the parts that a long collection does not share with its base.
const OVERHEAD: usize = 512;
/// An empty tail keeps room for so many edits.
const KEPT_CAPACITY: usize = 8;

/// What an operation has replaced under one key.
#[derive(Debug)]
pub struct Unconfirmed {
    pub(crate) ballot: Tag,
    pub key: Key,
    pub(crate) replaced: Found,
    /// The operation's receipt. Only the edit of its first key has it.
    pub(crate) receipt: Option<Arc<Receipt>>,
    /// Most edits reach all owners and no other region, so their new values need not stay in memory twice.
    pub owed: Option<Box<Owed>>,
    weight: usize,
}

/// An edit that is passed on once it is confirmed. The store may have evicted it by then.
#[derive(Debug)]
pub struct Owed {
    pub edit: Entry,
    /// The owners that get a hint.
    pub missed_by: Vec<NodeId>,
}

/// The edits of one operation, whole or as patches.
pub type Sent<'a> = (&'a [(Key, Entry)], &'a [Patch]);

/// The tails of one lane.
#[derive(Debug, Default)]
pub(super) struct Tails {
    /// By vnode; it grows as needed.
    each: Vec<Tail>,
    /// Of all their edits and refused keys.
    weight: usize,
}

#[derive(Debug, Default)]
struct Tail {
    /// Ascending by ballot.
    edits: VecDeque<Unconfirmed>,
    /// The keys whose edits an owner has refused. It would refuse their next patches, too.
    refused: BTreeSet<Key>,
    /// A sync has begun for these edits. The owners would refuse further ones that follow them.
    is_closed: bool,
    /// The ballots of the edits that were last taken back.
    discarded: Option<RangeInclusive<Tag>>,
}

impl Unconfirmed {
    #[inline]
    pub(super) fn new(
        ballot: Tag,
        (key, edit): &(Key, Entry),
        replaced: Found,
        receipt: Option<Arc<Receipt>>,
    ) -> Self {
        let bytes = |entry: &Entry| entry.value().filter(|it| it.long().is_none()).map_or(0, Value::size);
        let old_bytes = if let Found::Held(entry) = &replaced { bytes(entry) } else { 0 };
        let weight =
            weight_of(key) + bytes(edit).max(old_bytes) + receipt.as_deref().map_or(0, Receipt::bytes);
        Self { ballot, key: key.clone(), replaced, receipt, owed: None, weight }
    }

    /// Keeps its `edit` until it is confirmed.
    pub(super) fn owe(&mut self, edit: Entry) -> &mut Owed {
        self.owed.get_or_insert_with(|| Box::new(Owed { edit, missed_by: Vec::new() }))
    }

    /// Its edit, made anew from what was sent to another owner.
    fn edit_among(&self, (entries, patches): Sent<'_>) -> Option<Entry> {
        match (patches.iter().find(|it| it.key == self.key), &self.replaced) {
            (Some(patch), Found::Held(base)) => patch.apply(base, self.ballot),
            _ => entries.iter().find(|(key, _)| *key == self.key).map(|(_, edit)| edit.clone()),
        }
    }
}

impl Tail {
    fn weight(&self) -> usize {
        self.edits.iter().map(|it| it.weight).chain(self.refused.iter().map(weight_of)).sum()
    }
}

impl Tails {
    /// The first and the last ballot of a tail that has edits.
    #[inline]
    pub(super) fn ballots(&self, vnode: Vnode) -> Option<RangeInclusive<Tag>> {
        let edits = &self.get(vnode)?.edits;
        Some(edits.front()?.ballot..=edits.back()?.ballot)
    }

    #[inline]
    pub(super) fn prefetch(&self, vnode: Vnode) {
        prefetch_index(&self.each, usize::from(vnode.0));
    }

    /// Its edits, the oldest first.
    pub(super) fn edits(&self, vnode: Vnode) -> impl Iterator<Item = &Unconfirmed> {
        self.get(vnode).into_iter().flat_map(|tail| &tail.edits)
    }

    /// Whether the leader may run further ahead by these `edits`.
    #[inline]
    pub(super) fn has_room_for(&self, edits: &[Unconfirmed]) -> bool {
        self.weight + edits.iter().map(|it| it.weight).sum::<usize>() <= limits::TAIL_BYTES
    }

    /// Whether it takes no edits before a sync: one has begun, an owner has refused an edit, or none has confirmed one in time.
    #[inline]
    pub(super) fn is_stuck(&self, vnode: Vnode, now: UnixMillis) -> bool {
        let is_overdue = |it: &Unconfirmed| now.saturating_since(it.ballot.millis()) > limits::LEADER_LEASE;
        self.get(vnode).is_some_and(|it| {
            it.is_closed || !it.refused.is_empty() || it.edits.front().is_some_and(is_overdue)
        })
    }

    /// Whether `vnode` has neither unconfirmed edits nor refused keys.
    #[inline]
    pub(super) fn is_clear(&self, vnode: Vnode) -> bool {
        self.get(vnode).is_none_or(|it| it.edits.is_empty() && it.refused.is_empty())
    }

    /// The vnodes that are not clear.
    pub(super) fn vnodes(&self) -> impl Iterator<Item = Vnode> {
        (0..self.each.len() as u16).map(Vnode).filter(|vnode| !self.is_clear(*vnode))
    }

    #[inline]
    pub(super) fn push(&mut self, vnode: Vnode, edit: Unconfirmed) {
        self.weight += edit.weight;
        let tail = self.of(vnode);
        always("a tail ascends by ballot", || {
            tail.edits.back().is_none_or(|last| last.ballot <= edit.ballot)
        });
        always("a tail takes no edits during its sync", || !tail.is_closed);
        tail.edits.push_back(edit);
    }

    /// Takes out the oldest edit, unless its ballot lies above `through`.
    #[inline]
    pub(super) fn pop(&mut self, vnode: Vnode, through: Tag) -> Option<Unconfirmed> {
        let Tail { edits, is_closed, .. } = self.of(vnode);
        let edit = edits.pop_front_if(|it| it.ballot <= through)?;
        if edits.is_empty() {
            edits.shrink_to(KEPT_CAPACITY);
            *is_closed = false;
        }
        self.weight -= edit.weight;
        Some(edit)
    }

    /// Notes that `owner` lacks the edits of `ballot`. False if they have left the tail.
    pub(super) fn note_missed(&mut self, vnode: Vnode, ballot: Tag, sent: Sent<'_>, owner: &NodeId) -> bool {
        let edits = &mut self.of(vnode).edits;
        let its =
            edits.partition_point(|it| it.ballot < ballot)..edits.partition_point(|it| it.ballot <= ballot);
        for missed in edits.range_mut(its.clone()) {
            let edit = missed.edit_among(sent);
            always("all edits of an operation are sent together", || edit.is_some());
            edit.into_iter().for_each(|edit| missed.owe(edit).missed_by.push(owner.clone()));
        }
        !its.is_empty()
    }

    /// Notes that an owner has refused an edit of `key`, if there is room.
    pub(super) fn note_refused(&mut self, vnode: Vnode, key: &Key) {
        if self.weight + weight_of(key) <= 2 * limits::TAIL_BYTES
            && self.of(vnode).refused.insert(key.clone())
        {
            self.weight += weight_of(key);
        }
    }

    /// The ballots of the edits that were last taken back.
    pub(super) fn discarded(&mut self, vnode: Vnode) -> &mut Option<RangeInclusive<Tag>> {
        &mut self.of(vnode).discarded
    }

    /// Takes no further edits until the tail is empty. Takes out the refused keys.
    pub(super) fn close(&mut self, vnode: Vnode) -> BTreeSet<Key> {
        let tail = self.of(vnode);
        tail.is_closed = !tail.edits.is_empty();
        let refused = mem::take(&mut tail.refused);
        self.weight -= refused.iter().map(weight_of).sum::<usize>();
        always("tails weigh as much as their edits and refused keys", || {
            self.weight == self.each.iter().map(Tail::weight).sum::<usize>()
        });
        refused
    }

    #[inline]
    fn get(&self, vnode: Vnode) -> Option<&Tail> {
        self.each.get(usize::from(vnode.0))
    }

    #[inline]
    fn of(&mut self, vnode: Vnode) -> &mut Tail {
        let number = usize::from(vnode.0);
        if self.each.len() <= number {
            self.each.resize_with(number + 1, Tail::default);
        }
        &mut self.each[number]
    }
}

fn weight_of(key: &Key) -> usize {
    OVERHEAD + KEY_WEIGHT * key.as_bytes().len()
}

// One round takes all keys of a tail.
const _: () = assert!(2 * limits::TAIL_BYTES / OVERHEAD <= limits::ROUND_KEYS);
const _: () = assert!(2 * limits::TAIL_BYTES / KEY_WEIGHT <= limits::ROUND_KEY_BYTES);

#[cfg(test)]
mod tests {
    use super::*;

    const VNODE: Vnode = Vnode(3);

    fn edit(bits: u64) -> Unconfirmed {
        let (ballot, key) = (Tag::from_bits(bits).unwrap(), Key::new("k").unwrap());
        let edit = Entry::edit(Tag::FIRST, ballot, None);
        Unconfirmed::new(ballot, &(key, edit), Found::Nothing, None)
    }

    #[test]
    fn a_tail_is_bounded_in_size_and_age() {
        let mut tails = Tails::default();
        for bits in 1..=limits::TAIL_BYTES / edit(1).weight {
            tails.push(VNODE, edit(bits as u64));
        }
        assert!(!tails.has_room_for(&[edit(1)]));
        assert!(!tails.is_stuck(VNODE, UnixMillis(200)) && tails.is_stuck(VNODE, UnixMillis(201)));
        assert!(tails.pop(VNODE, Tag::FIRST).is_some() && tails.pop(VNODE, Tag::FIRST).is_none());
        assert!(tails.has_room_for(&[edit(1)]));
    }

    #[test]
    fn a_missed_edit_is_owed_whole_even_if_it_was_sent_as_a_patch() {
        let (key, owner) = (Key::new("k").unwrap(), NodeId::new("away").unwrap());
        let [base, new] = [(1, "old text"), (2, "new text")].map(|(bits, text)| {
            Entry::edit(
                Tag::FIRST,
                Tag::from_bits(bits << 12 | 1).unwrap(),
                Some((Value::new(text).unwrap(), None)),
            )
        });
        let (ballot, patch) = (new.rank().ballot().unwrap(), [Patch::between(&key, &base, &new).unwrap()]);
        let whole = [(key, new)];
        for sent in [(&whole[..], &[][..]), (&[], &patch)] {
            let mut tails = Tails::default();
            tails.push(VNODE, Unconfirmed::new(ballot, &whole[0], Found::Held(base.clone()), None));
            assert!(tails.note_missed(VNODE, ballot, sent, &owner));
            let owed = tails.pop(VNODE, ballot).unwrap().owed.unwrap();
            assert_eq!((&owed.edit, owed.missed_by), (&whole[0].1, vec![owner.clone()]));
        }
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "broken invariant: a tail ascends by ballot")]
    fn an_edit_out_of_order_breaks_an_invariant() {
        let mut tails = Tails::default();
        tails.push(VNODE, edit(2));
        tails.push(VNODE, edit(1));
    }
}
