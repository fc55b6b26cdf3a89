//! Pure: writes, reads and frees the chain of slots in which a record lies.

use super::{Entries, New, Shape};
use crate::{
    arena::{Arena, Loc},
    class::{self, Class},
    links::Chain,
    record::{self, short},
};
use std::ops::Range;

/// The bytes of the next piece that are prefetched while one is copied.
const AHEAD_BYTES: usize = 512;

impl Entries {
    /// A part of key and value, which follow each other.
    pub(super) fn copy(&self, at: Loc, part: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(part.len());
        self.pieces(at, part).for_each(|piece| bytes.extend_from_slice(piece));
        bytes
    }

    /// The same as it lies, in as many pieces as it is cut into.
    #[inline]
    pub(super) fn pieces(&self, at: Loc, part: Range<usize>) -> Pieces<'_> {
        let head = self.head(at);
        Pieces {
            arena: &self.arena,
            first: Some(&head[record::header_len_of(head)..]),
            next: self.second(at).unwrap_or(Loc::NONE),
            skip: part.start,
            left: part.len(),
        }
    }

    /// Writes an entry into new slots, in no list and not in the index.
    pub(super) fn write(&mut self, new: &New<'_>, shape: Shape) -> Option<Loc> {
        let head = self.arena.take(Class::for_piece(shape.len))?;
        let ticket = new.body.and_then(|body| self.shelf.put(body));
        let mut source = Source::of(new, ticket.as_ref().map_or(&[], |ticket| ticket));
        self.write_head(head, new, shape, &mut source);
        let mut prev = head;
        while source.left() > 0 {
            let Some(at) = self.arena.take(Class::for_piece(source.left() + class::TAIL_HEADER)) else {
                ticket.into_iter().for_each(|ticket| self.shelf.remove(ticket));
                self.free_pieces(head);
                return None;
            };
            self.set_next(head, prev, at);
            let slot = self.arena.slot_mut(at);
            slot[0] = record::TAIL;
            prev.write(&mut slot[record::TAIL_PREV_AT..]);
            Loc::NONE.write(&mut slot[record::TAIL_NEXT_AT..]);
            source.fill(&mut slot[class::TAIL_HEADER..]);
            prev = at;
        }
        self.count_cold(head, u64::wrapping_add);
        Some(head)
    }

    /// Whether a record of this shape takes slots of the same classes as the entry.
    #[inline]
    pub(super) fn fits_slots_of(&self, at: Loc, Shape { is_cut, len, .. }: Shape) -> bool {
        match (record::is_cut(self.head(at)), is_cut) {
            (false, false) => Class::for_piece(len) == self.arena.class(at),
            (true, true) => class::are_alike(len, record::len_of(self.head(at))),
            _ => false,
        }
    }

    /// Writes an entry without a ticket into [slots that fit it](Self::fits_slots_of), in no list.
    #[inline]
    pub(super) fn overwrite(&mut self, head: Loc, new: &New<'_>, shape: Shape) -> Loc {
        let (mut next, mut source) = (self.second(head).unwrap_or(Loc::NONE), Source::of(new, &[]));
        self.arena.prefetch(next, AHEAD_BYTES);
        self.write_head(head, new, shape, &mut source);
        if shape.is_cut {
            self.set_next(head, head, next);
        }
        while next != Loc::NONE {
            let at = next;
            next = Loc::read(&self.arena.slot(at)[record::TAIL_NEXT_AT..]);
            self.arena.prefetch(next, AHEAD_BYTES);
            source.fill(&mut self.arena.slot_mut(at)[class::TAIL_HEADER..]);
        }
        head
    }

    #[inline]
    fn write_head(&mut self, at: Loc, new: &New<'_>, shape: Shape, source: &mut Source<'_>) {
        let slot = self.arena.slot_mut(at);
        let header_len = if shape.is_short {
            short::write(slot, &new.fields, self.basis)
        } else {
            let len = new.fields.write(slot, shape.is_cut, new.form());
            if new.body.is_some_and(|body| body.is_lock) && new.fields.rank().may_be_lock() {
                record::mark_lock(slot);
            }
            len
        };
        source.fill(&mut slot[header_len..]);
    }

    /// Frees an entry that nothing points to any more.
    pub(crate) fn free(&mut self, head: Loc) {
        self.count_cold(head, u64::wrapping_sub);
        if let Some(ticket) = self.ticket(head) {
            self.shelf.remove(ticket);
        }
        self.free_pieces(head);
    }

    fn free_pieces(&mut self, mut head: Loc) {
        while let Some(second) = self.second(head) {
            let third = Loc::read(&self.arena.slot(second)[record::TAIL_NEXT_AT..]);
            self.set_next(head, head, third);
            self.tie_second(head);
            match self.arena.give(second) {
                // Unlisted, so nothing but its pieces knows where it is.
                Some(from) if from == head => {
                    head = second;
                    self.tie_second(head);
                }
                Some(from) => self.moved(from, second),
                None => {}
            }
        }
        if let Some(from) = self.arena.give(head) {
            self.moved(from, head);
        }
    }

    /// Updates all references to a piece that has moved from `from` to `to`.
    fn moved(&mut self, from: Loc, to: Loc) {
        let piece = self.arena.slot(to);
        if record::is_head(piece) {
            let due = record::due(piece).is_some();
            self.index.rename(self.vnode(to), self.hash(to), from, to);
            self.ends.moved(&mut self.arena, Chain::Order, to);
            if due {
                self.ends.moved(&mut self.arena, Chain::Wheel, to);
            }
            self.tie_second(to);
        } else {
            let prev = Loc::read(&piece[record::TAIL_PREV_AT..]);
            let next = Loc::read(&piece[record::TAIL_NEXT_AT..]);
            let head = if record::is_head(self.arena.slot(prev)) { prev } else { Loc::NONE };
            self.set_next(head, prev, to);
            if next != Loc::NONE {
                to.write(&mut self.arena.slot_mut(next)[record::TAIL_PREV_AT..]);
            }
        }
    }

    #[inline]
    pub(super) fn second(&self, head: Loc) -> Option<Loc> {
        let bytes = self.arena.slot(head);
        let second = record::is_cut(bytes).then(|| Loc::read(&bytes[record::SECOND_AT..]))?;
        (second != Loc::NONE).then_some(second)
    }

    fn tie_second(&mut self, head: Loc) {
        if let Some(second) = self.second(head) {
            head.write(&mut self.arena.slot_mut(second)[record::TAIL_PREV_AT..]);
        }
    }

    fn set_next(&mut self, head: Loc, piece: Loc, next: Loc) {
        let at = if piece == head { record::SECOND_AT } else { record::TAIL_NEXT_AT };
        next.write(&mut self.arena.slot_mut(piece)[at..]);
    }
}

/// Key and value of an entry that is in one piece.
#[inline]
pub(super) fn whole(head: &[u8]) -> Option<(&[u8], &[u8])> {
    if record::is_cut(head) {
        return None;
    }
    let (start, key_len, value_len) =
        (record::header_len_of(head), record::key_len(head), record::value_len(head));
    Some(head[start..start + key_len + value_len].split_at(key_len))
}

/// A part of an entry's bytes, piece by piece.
pub(super) struct Pieces<'a> {
    arena: &'a Arena,
    first: Option<&'a [u8]>,
    next: Loc,
    /// Bytes before the part.
    skip: usize,
    left: usize,
}

impl<'a> Iterator for Pieces<'a> {
    type Item = &'a [u8];

    #[inline]
    fn next(&mut self) -> Option<&'a [u8]> {
        let piece = match self.first.take() {
            Some(first) => first,
            None if self.left == 0 => return None,
            None => {
                let tail = self.arena.slot(self.next);
                self.next = Loc::read(&tail[record::TAIL_NEXT_AT..]);
                &tail[class::TAIL_HEADER..]
            }
        };
        let from = self.skip.min(piece.len());
        let piece = &piece[from..piece.len().min(from + self.left)];
        (self.skip, self.left) = (self.skip - from, self.left - piece.len());
        if self.left > 0 {
            self.arena.prefetch(self.next, AHEAD_BYTES);
        }
        Some(piece)
    }
}

/// Key, ticket and value as they are cut into pieces.
struct Source<'a>([&'a [u8]; 3]);

impl<'a> Source<'a> {
    #[inline]
    fn of(new: &New<'a>, ticket: &'a [u8]) -> Self {
        Self([new.key, ticket, new.body.map_or(&[], |body| &body.bytes)])
    }

    fn left(&self) -> usize {
        self.0.iter().map(|part| part.len()).sum()
    }

    /// Moves as many bytes as there is room for.
    #[inline]
    fn fill(&mut self, mut room: &mut [u8]) {
        for part in self.0.iter_mut().filter(|part| !part.is_empty()) {
            let (moved, rest) = part.split_at(part.len().min(room.len()));
            room[..moved.len()].copy_from_slice(moved);
            (room, *part) = (&mut room[moved.len()..], rest);
        }
    }
}
