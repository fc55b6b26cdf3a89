//! Pure: the keys that an owner has lately shown to a round before they were edits.
//!
//! The edit of such a round outranks every change of expiry of its base, also one that the round has not seen.

use super::Promises;
use shoal_proto::types::{Tag, UnixMillis, Version, Vnode};
use std::{collections::VecDeque, time::Duration};

/// So many keys of a vnode are remembered. Its rounds take turns, so only the last ones can still be under way.
const KEYS: usize = 8;
/// A round is over long before.
const REMEMBERED: Duration = Duration::from_secs(5);

/// Those of one vnode, the newest first.
#[derive(Debug, Default)]
pub(super) struct FirstEdits(VecDeque<FirstEdit>);

/// A key that a round may edit for the first time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::replica::paxos) struct FirstEdit {
    /// Its hash. `None` stands for all keys of a round that has too many.
    key: Option<u64>,
    pub(in crate::replica::paxos) ballot: Tag,
    /// What the round was shown, or the last change of expiry since.
    pub(in crate::replica::paxos) known: Option<Version>,
}

impl Promises {
    /// Notes that the round of `ballot` is shown `known` under the key with this hash.
    pub(in crate::replica::paxos) fn note_first_edit(
        &mut self,
        vnode: Vnode,
        ballot: Tag,
        key: u64,
        known: Option<Version>,
    ) {
        let edits = &mut self.of(vnode).first_edits;
        let all = FirstEdit { key: None, ballot, known: None };
        if edits.0.front() != Some(&all) {
            // A change that is stored but not yet checked has to be reported, too. It may undo one that an earlier round has missed.
            let earlier = edits.0.iter().find(|it| it.key == Some(key)).and_then(|it| it.known);
            let known = earlier.filter(|earlier| known.is_some_and(|it| it.tag == earlier.tag)).or(known);
            let is_full = edits.0.get(KEYS - 1).is_some_and(|oldest| oldest.ballot == ballot);
            edits.push(if is_full { all } else { FirstEdit { key: Some(key), ballot, known } });
        }
    }

    /// The round that may have missed `change`, a change of expiry of the key with this hash.
    pub(in crate::replica::paxos) fn round_that_missed(
        &mut self,
        vnode: Vnode,
        key: impl FnOnce() -> u64,
        change: &Version,
        now: UnixMillis,
    ) -> Option<FirstEdit> {
        let edits = &mut self.vnodes.get_mut(usize::from(vnode.0))?.as_mut()?.first_edits;
        while edits.0.pop_back_if(|it| now.saturating_since(it.ballot.millis()) > REMEMBERED).is_some() {}
        let key = Some((!edits.0.is_empty()).then(key)?);
        let edit = edits.0.iter_mut().find(|it| it.key.is_none() || it.key == key)?;
        let missed = (edit.known < Some(*change)).then_some(*edit)?;
        let changed = FirstEdit { key, known: Some(*change), ..missed };
        match missed.key {
            Some(_) => *edit = changed,
            None => edits.push(changed),
        }
        Some(missed)
    }
}

impl FirstEdits {
    fn push(&mut self, edit: FirstEdit) {
        self.0.truncate(KEYS - 1);
        self.0.push_front(edit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_proto::types::{Entry, WriterId};

    const VNODE: Vnode = Vnode(3);

    fn tag(millis: u64) -> Tag {
        Tag::from_ticks(Tag::first_tick(UnixMillis(millis)), WriterId::member(1).unwrap()).unwrap()
    }

    fn touched(times: u16) -> Version {
        Entry::marker(tag(1), times, None).rank()
    }

    fn missed(promises: &mut Promises, key: u64, times: u16, now: u64) -> Option<(Tag, Option<Version>)> {
        let round = promises.round_that_missed(VNODE, || key, &touched(times), UnixMillis(now));
        round.map(|it| (it.ballot, it.known))
    }

    #[test]
    fn a_round_misses_the_later_changes_of_its_own_keys_for_a_while() {
        let mut promises = Promises::default();
        promises.note_first_edit(VNODE, tag(10), 7, Some(touched(1)));
        assert_eq!([missed(&mut promises, 8, 2, 10), missed(&mut promises, 7, 1, 10)], [None, None]);
        assert_eq!(missed(&mut promises, 7, 2, 10), Some((tag(10), Some(touched(1)))));
        assert_eq!(missed(&mut promises, 7, 3, 10), Some((tag(10), Some(touched(2)))));
        assert_eq!(missed(&mut promises, 7, 4, 10_000), None);
    }

    #[test]
    fn a_second_round_does_not_hide_the_change_that_follows_a_missed_one() {
        let mut promises = Promises::default();
        promises.note_first_edit(VNODE, tag(10), 7, Some(touched(0)));
        assert!(missed(&mut promises, 7, 1, 10).is_some());
        promises.note_first_edit(VNODE, tag(11), 7, Some(touched(2)));
        assert_eq!(missed(&mut promises, 7, 2, 11), Some((tag(11), Some(touched(1)))));
    }

    #[test]
    fn a_round_with_many_keys_stands_for_all_until_later_ones_have_displaced_it() {
        let mut promises = Promises::default();
        (0..100).for_each(|key| promises.note_first_edit(VNODE, tag(10), key, None));
        assert!([0, 50, 99].into_iter().all(|key| missed(&mut promises, key, 1, 10).is_some()));
        assert_eq!(missed(&mut promises, 50, 2, 10), Some((tag(10), Some(touched(1)))));
        (0..KEYS as u64).for_each(|key| promises.note_first_edit(VNODE, tag(11), 100 + key, None));
        assert!((0..100).all(|key| missed(&mut promises, key, 3, 11).is_none()));
    }
}
