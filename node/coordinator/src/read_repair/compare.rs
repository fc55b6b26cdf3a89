//! Pure: what owners disagree on, told from their versions alone.

use crate::quorum::read::Vote;
use shoal_proto::types::{ReadAnswer, Tag, UnixMillis, Version};

/// Owners hold less than another does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Divergence {
    /// The largest version, as of now.
    pub(super) newest: Version,
    /// An owner that holds it.
    pub(super) holder: u16,
    /// The owners that hold an older one.
    pub(super) lagging: Vec<u16>,
}

/// What to mend where the answers of different owners differ; `None` where nothing is to be done.
///
/// An owner that holds nothing has perhaps evicted it, and one that knows it has evicted the newest version holds it for
/// our purpose: neither is to be filled again. That is also why an evicted version hides older ones.
pub(super) fn divergence(answers: &[(u16, ReadAnswer)], now: UnixMillis) -> Option<Divergence> {
    let held = || answers.iter().filter_map(|(owner, answer)| Some((*owner, answer.version?.as_of(now))));
    let (holder, newest) = held().max_by_key(|(_, version)| *version)?;
    let evicted = answers.iter().filter_map(|(_, answer)| answer.ghost).max();
    if evicted.is_some_and(|evicted| evicted > newest.tag) || any_contradict(answers) {
        return None;
    }
    let lagging: Vec<u16> = held().filter(|(_, version)| *version < newest).map(|(owner, _)| owner).collect();
    (!lagging.is_empty()).then_some(Divergence { newest, holder, lagging })
}

/// Whether an answer is from before owners agreed on something that another knows of: the next sample will do.
fn any_contradict(answers: &[(u16, ReadAnswer)]) -> bool {
    let outdated_by = answers.iter().filter_map(|(_, answer)| Vote::detailed(answer).outdated_by()).min();
    let settled = answers.iter().filter_map(|(_, answer)| answer.settled).max();
    outdated_by.is_some() && settled.map(Tag::to_bits) >= outdated_by
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::{Entry, Tag, Value, WriterId};

    const NOW: UnixMillis = UnixMillis(1_000);

    fn tag(tick: u64) -> Tag {
        Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap()
    }

    fn live(tick: u64, expires_at: Option<u64>) -> Version {
        let value = Value::new(format!("{tick}")).unwrap();
        Entry::live(tag(tick), 0, expires_at.map(UnixMillis), value).version()
    }

    fn answer(version: Option<Version>, eviction_record: Option<u64>) -> ReadAnswer {
        ReadAnswer { votes: true, version, ghost: eviction_record.map(tag), ..ReadAnswer::default() }
    }

    #[test]
    fn who_holds_an_older_version_is_mended_and_who_holds_none_is_left_alone() {
        let answers = [(4, answer(Some(live(1, None)), None)), (7, answer(Some(live(2, None)), None))];
        let expected = Divergence { newest: live(2, None), holder: 7, lagging: vec![4] };
        assert_eq!(divergence(&answers, NOW), Some(expected));
        let absent = [(4, answer(None, None)), (7, answer(Some(live(2, None)), None))];
        assert_eq!(divergence(&absent, NOW), None);
        let evicted = [(4, answer(None, Some(2))), (7, answer(Some(live(2, None)), None))];
        assert_eq!(divergence(&evicted, NOW), None);
    }

    #[test]
    fn what_was_evicted_hides_what_is_older() {
        let newer_evicted = [
            (1, answer(Some(live(1, None)), None)),
            (2, answer(Some(live(2, None)), None)),
            (3, answer(None, Some(3))),
        ];
        assert_eq!(divergence(&newer_evicted, NOW), None);
    }

    #[test]
    fn what_owners_have_agreed_to_forget_is_not_brought_back() {
        let mut answers =
            vec![(1, answer(Some(live(1, None)), None)), (2, answer(Some(live(2, None)), None))];
        assert!(divergence(&answers, NOW).is_some());
        // The others have agreed on everything up to 3, which the second owner has not confirmed.
        answers
            .push((3, ReadAnswer { confirmed: Some(tag(3)), settled: Some(tag(3)), ..answer(None, None) }));
        assert_eq!(divergence(&answers, NOW), None);
    }

    #[test]
    fn one_that_has_noticed_the_expiry_earlier_is_no_further_than_the_others() {
        let expired = live(2, Some(900));
        let answers = [(1, answer(Some(expired.as_of(NOW)), None)), (2, answer(Some(expired), None))];
        assert_eq!(divergence(&answers, NOW), None);
    }

    proptest! {
        #[test]
        fn owners_that_agree_are_left_alone_and_mended_ones_agree(
            ticks in proptest::collection::vec(proptest::option::of(1u64..4), 1..6)
        ) {
            let mut answers: Vec<_> = (0u16..)
                .zip(&ticks)
                .map(|(owner, tick)| (owner, answer(tick.map(|tick| live(tick, None)), None)))
                .collect();
            let Some(found) = divergence(&answers, NOW) else {
                let held: Vec<u64> = ticks.iter().flatten().copied().collect();
                prop_assert!(held.windows(2).all(|pair| pair[0] == pair[1]));
                return Ok(());
            };
            prop_assert!(!found.lagging.contains(&found.holder));
            for owner in found.lagging {
                answers[usize::from(owner)].1.version = Some(found.newest);
            }
            prop_assert_eq!(divergence(&answers, NOW), None);
        }
    }
}
