//! Pure: the plain values on which this node has lately built an edit, as their leader.
//!
//! Such an edit outranks every change of expiry of its base, also one that its round has not seen.

use shoal_proto::types::{Tag, UnixMillis, Version};
use std::collections::{BTreeMap, VecDeque};

/// So many keys of a lane are remembered. A change of expiry that a round has missed is already on its way.
const KEYS: usize = 4_096;

/// Those of one lane, by the hashes of their keys.
#[derive(Debug, Default)]
pub(super) struct FirstEdits {
    each: BTreeMap<u64, FirstEdit>,
    /// The oldest first.
    order: VecDeque<u64>,
}

#[derive(Debug, Clone, Copy)]
struct FirstEdit {
    ballot: Tag,
    /// The base, or the last change of expiry that was missed since.
    known: Version,
    has_missed: bool,
}

impl FirstEdits {
    /// Notes that the round of `ballot` builds on `base` under the key with this hash.
    pub(super) fn note(&mut self, key: u64, ballot: Tag, base: Version) {
        let new = FirstEdit { ballot, known: base, has_missed: false };
        match self.each.get_mut(&key) {
            // The round was tried again. A change that it has seen now may undo one that is already being repeated.
            Some(old) if old.has_missed && old.known.tag == base.tag => old.ballot = ballot,
            Some(old) => *old = new,
            None => {
                if self.order.len() == KEYS {
                    self.order.pop_front().iter().for_each(|oldest| _ = self.each.remove(oldest));
                }
                self.order.push_back(key);
                self.each.insert(key, new);
            }
        }
    }

    /// The ballot of the round that has missed `change`, and the expiry that the change replaces.
    pub(super) fn round_that_missed(
        &mut self,
        key: impl FnOnce() -> u64,
        change: &Version,
    ) -> Option<(Tag, Option<UnixMillis>)> {
        let key = (!self.each.is_empty()).then(key)?;
        let edit = self.each.get_mut(&key).filter(|it| it.known.tag == change.tag)?;
        let rank = |it: &Version| Version { dead: false, value_hash: 0, ..*it };
        (rank(&edit.known) < rank(change)).then(|| {
            edit.has_missed = true;
            (edit.ballot, std::mem::replace(&mut edit.known, *change).expires_at)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Entry, WriterId};

    fn tag(tick: u64) -> Tag {
        Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap()
    }

    /// The version whose expiry was changed so many times, to that number.
    fn touched(times: u16) -> Version {
        Entry::marker(tag(1), times, Some(UnixMillis(times.into()))).rank()
    }

    fn replaced(edits: &mut FirstEdits, key: u64, times: u16) -> Option<u64> {
        edits.round_that_missed(|| key, &touched(times)).map(|(_, replaced)| replaced.unwrap().0)
    }

    #[test]
    fn a_round_misses_each_later_change_of_its_base_once() {
        let mut edits = FirstEdits::default();
        edits.note(7, tag(10), touched(1));
        let missed =
            [(8, 2), (7, 1), (7, 2), (7, 2), (7, 3)].map(|(key, times)| replaced(&mut edits, key, times));
        assert_eq!(missed, [None, None, Some(1), None, Some(2)]);
        assert_eq!(edits.round_that_missed(|| 7, &Version { tag: tag(2), ..touched(9) }), None);
    }

    #[test]
    fn a_second_round_misses_nothing_that_it_has_seen_unless_that_follows_a_missed_change() {
        let mut edits = FirstEdits::default();
        [7, 8].into_iter().for_each(|key| edits.note(key, tag(10), touched(0)));
        assert_eq!(replaced(&mut edits, 8, 1), Some(0));
        [7, 8].into_iter().for_each(|key| edits.note(key, tag(11), touched(2)));
        assert_eq!([7, 8].map(|key| replaced(&mut edits, key, 2)), [None, Some(1)]);
    }

    #[test]
    fn the_oldest_keys_are_forgotten() {
        let mut edits = FirstEdits::default();
        (0..=KEYS as u64).for_each(|key| edits.note(key, tag(10), touched(0)));
        assert_eq!([0, 1].map(|key| replaced(&mut edits, key, 1)), [None, Some(0)]);
    }
}
