//! Pure: which of several answers is the truth, and who lacks it.

use shoal_proto::types::{Entry, Owners, ReadAnswer, UnixMillis, Version};

/// The largest version among the answers, as of now, and how far it has spread.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resolution {
    /// The winner; a value past its expiry is its tombstone. `None` when nobody holds anything, or nothing that is not older
    /// than what an owner has evicted.
    pub winner: Option<Entry>,
    /// The owners, as given with the answers, that hold exactly the winner, or have evicted it and know it still.
    pub holders: Owners,
    /// The owners that hold less.
    pub lagging: Owners,
}

/// Two owners claim the same version, but neither sent the value it was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the newest version came without its value")]
pub struct ValueMissing;

/// Resolves the answers of different owners. `known` is what the others were told the coordinator has already.
///
/// Commutative, associative and idempotent in the answers: replicas that have seen the same versions, in whatever order
/// and however often, resolve alike.
///
/// # Errors
/// When the winning version's value is in no answer and not `known`: a peer broke the protocol.
pub fn resolve(
    answers: &[(u16, ReadAnswer)],
    known: Option<&Entry>,
    now: UnixMillis,
) -> Result<Resolution, ValueMissing> {
    if let Some(known) = known.filter(|known| all_hold(answers, known, now)) {
        let holders = answers.iter().map(|(owner, _)| *owner).collect();
        return Ok(Resolution { winner: Some(known.clone()), holders, lagging: Owners::new() });
    }
    // Each answer as of now before any is compared, as stores do: an expired value ranks as its tombstone.
    let newest = answers.iter().filter_map(|(_, answer)| Some(answer.version?.as_of(now)));
    let newest = newest.max();
    // Evicted, a newer value must not let an older one reappear.
    let eviction_record = answers.iter().filter_map(|(_, answer)| answer.ghost).max();
    let newest =
        newest.filter(|newest| eviction_record.is_none_or(|eviction_record| eviction_record <= newest.tag));
    let Some(newest) = newest else {
        return Ok(Resolution {
            winner: None,
            holders: owners(answers, |answer| answer.version.is_none()),
            lagging: Owners::new(),
        });
    };
    let winner = entry(newest, answers, known).ok_or(ValueMissing)?;
    // An owner whose slower clock still shows the value does not hold its tombstone: it might show the value to others.
    let holds = |answer: &ReadAnswer| answer.version == Some(newest) || answer.ghost == Some(newest.tag);
    Ok(Resolution {
        holders: owners(answers, holds),
        lagging: owners(answers, |answer| !holds(answer)),
        winner: Some(winner),
    })
}

/// What most reads come to: everyone has what the coordinator has, and it has not expired.
fn all_hold(answers: &[(u16, ReadAnswer)], known: &Entry, now: UnixMillis) -> bool {
    let version = known.version();
    version.as_of(now) == version && answers.iter().all(|(_, answer)| answer.version == Some(version))
}

fn owners(answers: &[(u16, ReadAnswer)], which: impl Fn(&ReadAnswer) -> bool) -> Owners {
    answers.iter().filter(|(_, answer)| which(answer)).map(|(owner, _)| *owner).collect()
}

/// The entry of `version`. Of several values with the same hash the largest counts, as everywhere.
fn entry(version: Version, answers: &[(u16, ReadAnswer)], known: Option<&Entry>) -> Option<Entry> {
    if version.dead {
        return Entry::from_parts(version, None);
    }
    let sent = answers.iter().filter(|(_, answer)| answer.version == Some(version));
    let sent = sent.filter_map(|(_, answer)| Entry::from_parts(version, answer.value.clone()));
    sent.chain(known.filter(|known| known.version() == version).cloned()).max()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use shoal_proto::types::{Fence, Phase, Tag, Value, WriterId};

    fn arb_entry() -> impl Strategy<Value = Entry> {
        (1u64..4, any::<bool>(), 0u16..2, proptest::option::of(10u64..13), "[ab]{0,2}").prop_map(
            |(tick, dead, touch, expires, value)| {
                let tag = Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap();
                let expires = expires.map(UnixMillis);
                if dead {
                    Entry::marker(tag, touch, expires)
                } else {
                    Entry::live(tag, touch, expires, Value::new(value).unwrap())
                }
            },
        )
    }

    fn answer(owner: u16, entry: Option<&Entry>) -> (u16, ReadAnswer) {
        let version = entry.map(Entry::version);
        (
            owner,
            ReadAnswer {
                votes: true,
                version,
                value: entry.and_then(Entry::value).cloned(),
                ..ReadAnswer::default()
            },
        )
    }

    fn winner(entries: &[Option<Entry>]) -> Option<Entry> {
        let answers: Vec<_> = entries.iter().enumerate().map(|(i, e)| answer(i as u16, e.as_ref())).collect();
        resolve(&answers, None, UnixMillis(11)).unwrap().winner
    }

    proptest! {
        #[test]
        fn resolve_is_commutative_associative_and_idempotent(
            a in proptest::option::of(arb_entry()), b in proptest::option::of(arb_entry()), c in proptest::option::of(arb_entry())
        ) {
            let w = |entries: &[&Option<Entry>]| winner(&entries.iter().map(|e| (*e).clone()).collect::<Vec<_>>());
            prop_assert_eq!(w(&[&a, &b]), w(&[&b, &a]));
            prop_assert_eq!(w(&[&w(&[&a, &b]), &c]), w(&[&a, &w(&[&b, &c])]));
            prop_assert_eq!(w(&[&a, &a, &b]), w(&[&a, &b]));
        }

        /// An owner that has what the coordinator told it of, or something older, does not send its value.
        #[test]
        fn what_is_known_need_not_be_sent_again(entries in proptest::collection::vec(proptest::option::of(arb_entry()), 1..5)) {
            let whole: Vec<_> = entries.iter().enumerate().map(|(i, e)| answer(i as u16, e.as_ref())).collect();
            let known = entries[0].as_ref();
            let mut spared = whole.clone();
            for (_, answer) in &mut spared[1..] {
                answer.value = answer.value.take().filter(|_| answer.version > known.map(Entry::version));
            }
            let now = UnixMillis(11);
            prop_assert_eq!(resolve(&spared, known, now), resolve(&whole, None, now));
        }

        #[test]
        fn every_answer_either_holds_the_winner_or_lags(entries in proptest::collection::vec(proptest::option::of(arb_entry()), 1..5)) {
            let answers: Vec<_> = entries.iter().enumerate().map(|(i, e)| answer(i as u16, e.as_ref())).collect();
            let resolution = resolve(&answers, None, UnixMillis(11)).unwrap();
            prop_assert_eq!(resolution.holders.len() + resolution.lagging.len(), entries.len());
            for owner in resolution.lagging {
                let held = entries[usize::from(owner)].as_ref();
                prop_assert!(held.is_none_or(|held| Some(held) < resolution.winner.as_ref()));
            }
            for entry in entries.into_iter().flatten() {
                prop_assert!(Some(entry.as_of(UnixMillis(11))) <= resolution.winner);
            }
        }
    }

    proptest! {
        /// That digests are equal is a read in which all answers agree: nobody lags, and the value at hand is the newest.
        #[test]
        fn owners_with_equal_digests_agree(
            one in arb_entry(), other in arb_entry(), generations in (1u64..3, 1u64..3), seed in any::<u64>()
        ) {
            let stamp = |generation| Fence { epoch: 1, phase: Phase::New, generations: [generation, 7].into_iter().collect() };
            let digest = |entry: &Entry, generation| stamp(generation).digest(&entry.version(), seed);
            let are_equal = digest(&one, generations.0) == digest(&other, generations.1);
            prop_assert_eq!(are_equal, generations.0 == generations.1 && one == other);
            let now = UnixMillis(11);
            if are_equal && one.version().is_live(now) {
                let answers = [answer(0, Some(&one)), answer(1, Some(&other))];
                let agreed = Resolution { winner: Some(one), holders: Owners::from_slice(&[0, 1]), lagging: Owners::new() };
                prop_assert_eq!(resolve(&answers, None, now), Ok(agreed));
            }
        }
    }

    /// What an owner tells: an entry, an eviction record, or nothing.
    #[derive(Debug, Clone)]
    enum OwnerState {
        Held(Entry),
        EvictionRecord(Tag),
        Nothing,
    }

    fn arb_told() -> impl Strategy<Value = OwnerState> {
        prop_oneof![
            3 => arb_entry().prop_map(OwnerState::Held),
            2 => arb_entry().prop_map(|entry| OwnerState::EvictionRecord(entry.version().tag)),
            1 => Just(OwnerState::Nothing),
        ]
    }

    fn tell(told: &[OwnerState]) -> Vec<(u16, ReadAnswer)> {
        let each = told.iter().map(|told| match told {
            OwnerState::Held(entry) => answer(0, Some(entry)).1,
            OwnerState::EvictionRecord(tag) => ReadAnswer { ghost: Some(*tag), ..answer(0, None).1 },
            OwnerState::Nothing => answer(0, None).1,
        });
        (0..).zip(each).collect()
    }

    proptest! {
        #[test]
        fn nothing_older_than_an_eviction_record_is_found_and_no_owner_is_sent_what_it_evicted(
            told in proptest::collection::vec(arb_told(), 1..6),
            reordered in any::<prop::sample::Index>(),
        ) {
            let now = UnixMillis(11);
            let answers = tell(&told);
            let resolution = resolve(&answers, None, now).unwrap();
            let eviction_record = answers.iter().filter_map(|(_, answer)| answer.ghost).max();
            let newest = answers.iter().filter_map(|(_, answer)| Some(answer.version?.as_of(now))).max();
            match (&resolution.winner, eviction_record) {
                (Some(winner), eviction_record) => {
                    prop_assert_eq!(Some(winner.version()), newest);
                    prop_assert!(eviction_record.is_none_or(|eviction_record| eviction_record <= winner.version().tag));
                }
                (None, Some(eviction_record)) => prop_assert!(newest.is_none_or(|newest| newest.tag < eviction_record)),
                (None, None) => prop_assert_eq!(newest, None),
            }
            for owner in &resolution.lagging {
                let told = &answers[usize::from(*owner)].1;
                let winner = resolution.winner.as_ref().map(|winner| winner.version());
                prop_assert!(told.ghost.is_none_or(|eviction_record| Some(eviction_record) < winner.map(|winner| winner.tag)));
                prop_assert!(told.version < winner);
            }
            let mut turned = told;
            let by = reordered.index(turned.len());
            turned.rotate_left(by);
            prop_assert_eq!(resolve(&tell(&turned), None, now).unwrap().winner, resolution.winner);
        }
    }

    #[test]
    fn an_owner_that_evicted_the_newest_counts_as_holding_it() {
        let tag = |tick| Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap();
        let value = |tick| Entry::live(tag(tick), 0, None, Value::new("v").unwrap());
        let told = |eviction_record| {
            tell(&[
                OwnerState::Held(value(5)),
                OwnerState::EvictionRecord(tag(eviction_record)),
                OwnerState::Nothing,
            ])
        };
        let of = |eviction_record| resolve(&told(eviction_record), None, UnixMillis(11)).unwrap();
        let (winner, owners) = (Some(value(5)), Owners::from_slice);
        assert_eq!(
            of(4),
            Resolution { winner: winner.clone(), holders: owners(&[0]), lagging: owners(&[1, 2]) }
        );
        assert_eq!(of(5), Resolution { winner, holders: owners(&[0, 1]), lagging: owners(&[2]) });
        assert_eq!(of(6), Resolution { winner: None, holders: owners(&[1, 2]), lagging: owners(&[]) });
    }

    #[test]
    fn an_owner_that_still_shows_an_expired_value_lacks_its_tombstone() {
        let tag = Tag::from_ticks(5, WriterId::member(1).unwrap()).unwrap();
        let value = Entry::live(tag, 0, Some(UnixMillis(10)), Value::new("v").unwrap());
        let tombstone = value.clone().as_of(UnixMillis(10));
        let answers = [answer(0, Some(&value)), answer(1, Some(&tombstone))];
        let resolution = resolve(&answers, None, UnixMillis(11)).unwrap();
        let [holders, lagging] = [[1], [0]].map(|owner| Owners::from_slice(&owner));
        assert_eq!(resolution, Resolution { winner: Some(tombstone), holders, lagging });
    }

    #[test]
    fn an_owner_that_was_told_what_is_known_need_not_send_it() {
        let tag = Tag::from_ticks(5, WriterId::member(1).unwrap()).unwrap();
        let known = Entry::live(tag, 0, None, Value::new("v").unwrap());
        let agreeing = ReadAnswer { votes: true, version: Some(known.version()), ..ReadAnswer::default() };
        let answers = [answer(0, Some(&known)), (1, agreeing.clone())];
        let resolution = resolve(&answers, Some(&known), UnixMillis(0)).unwrap();
        assert_eq!((resolution.winner, &resolution.holders[..]), (Some(known), &[0, 1][..]));
        assert_eq!(resolve(&[(1, agreeing)], None, UnixMillis(0)), Err(ValueMissing));
    }
}
