use super::*;
use crate::resolve;
use proptest::prelude::*;
use shoal_proto::types::{Entry, Value, WriterId};

const NOW: UnixMillis = UnixMillis(11);

fn tag(tick: u64) -> Tag {
    Tag::from_ticks(tick, WriterId::member(1).unwrap()).unwrap()
}

fn entry(tick: u64, expires_at: Option<u64>) -> Entry {
    Entry::live(tag(tick), 0, expires_at.map(UnixMillis), Value::new("v").unwrap())
}

fn nothing() -> Vote {
    Vote { is_trusted: true, completeness: Some(Completeness::Complete), ..Vote::default() }
}

fn lacking(completeness: Option<Completeness>) -> Vote {
    Vote { completeness, ..nothing() }
}

fn holds(entry: &Entry) -> Vote {
    Vote { version: Some(entry.version()), is_accepted: true, ..nothing() }
}

fn value(tick: u64) -> Vote {
    holds(&entry(tick, None))
}

fn at(level: Consistency) -> Terms {
    Terms::new(level, 3)
}

/// Runs a read to its end or its first wait. An owner without a vote is silent.
fn run(terms: Terms, mode: Mode, votes: &[Vote]) -> (Read, Step) {
    let mut read = Read::new(terms, mode);
    loop {
        let Step::Ask(among) = read.next(NOW) else { return (read.clone(), read.next(NOW)) };
        let place = among.trailing_zeros() as usize;
        let with_payload = read.ask(place, false);
        votes.get(place).into_iter().for_each(|vote| _ = read.count(place, vote, with_payload));
    }
}

/// How it ends, and how many owners it has asked.
fn end(terms: Terms, mode: Mode, votes: &[Vote]) -> (Step, u8) {
    let (read, step) = run(terms, mode, votes);
    (step, read.asked())
}

#[test]
fn a_prompt_owner_stands_in_only_for_a_late_one_that_the_read_needs() {
    let [second, third] = [0b010, 0b100];
    for level in [Consistency::One, Consistency::Quorum] {
        let (mut read, _) = run(at(level), Mode::Brief, &[nothing()]);
        assert_eq!([0, second, third, second | third].map(|late| read.stand_ins(late)), [0, third, 0, 0]);
        read.ask(2, true);
        assert_eq!(read.next(NOW), Step::Wait, "a hedge must not end the check of a miss");
        read.count(2, &nothing(), false);
        assert_eq!(read.next(NOW), Step::Done);
    }
    let (read, _) = run(at(Consistency::One), Mode::Brief, &[]);
    assert_eq!(read.stand_ins(0b001), second | third);
    let (hedged, _) = run(Terms { required: 2, ..at(Consistency::One) }, Mode::Brief, &[]);
    assert_eq!([hedged.stand_ins(0b001), hedged.stand_ins(0b101)], [third, 0]);
}

#[test]
fn a_miss_at_one_is_checked_once() {
    let one = |votes: &[Vote]| end(at(Consistency::One), Mode::Brief, votes);
    assert_eq!(one(&[nothing(); 3]), (Step::Done, 2));
    assert_eq!(one(&[Vote::default(), nothing(), nothing()]), (Step::Done, 3));
    assert_eq!(one(&[holds(&Entry::tombstone(tag(1)))]), (Step::Done, 1));
    let (mut read, step) = run(at(Consistency::One), Mode::Brief, &[nothing()]);
    assert_eq!((step, read.slow(), read.next(NOW)), (Step::Wait, 0, Step::Done));
}

#[test]
fn a_miss_needs_the_home_unless_its_owners_are_complete() {
    let home = 0b100;
    let recorded = Vote { evicted: Some(tag(1)), ..nothing() };
    for level in [Consistency::One, Consistency::Quorum] {
        let terms = Terms { sought: home, ..at(level) };
        assert_eq!(end(terms, Mode::Brief, &[nothing(); 2]), (Step::Done, 2));
        for gap in [
            lacking(Some(Completeness::Evicted)),
            lacking(Some(Completeness::Declined)),
            lacking(None),
            recorded,
        ] {
            let (mut read, step) = run(terms, Mode::Brief, &[nothing(), gap]);
            assert_eq!(step, Step::Seek(home));
            read.ask(2, false);
            assert_eq!((read.slow(), read.next(NOW)), (0, Step::Seek(home)), "hedging does not end the wait");
            let mut without = read.clone();
            without.pass_over(home);
            read.count(2, &gap, false);
            assert_eq!([read.next(NOW), without.next(NOW)], [Step::Done; 2]);
        }
    }
}

#[test]
fn a_quorum_reports_no_miss_while_a_quorum_may_hold_a_hidden_value() {
    let [hidden, evicted] = [Completeness::InDoubt, Completeness::Evicted]
        .map(|it| Vote { evicted: Some(tag(1)), ..lacking(Some(it)) });
    let two = |terms, other| end(terms, Mode::Brief, &[nothing(), other]).0;
    assert_eq!(two(at(Consistency::Quorum), hidden), Step::Unavailable(1));
    assert_eq!(two(at(Consistency::Quorum), evicted), Step::Done);
    assert_eq!(two(at(Consistency::One), hidden), Step::Done);
    assert_eq!(two(Terms::new(Consistency::Quorum, 2), hidden), Step::Done);
    let all = Terms { also: 0b111, ..at(Consistency::Quorum) };
    assert_eq!(end(all, Mode::Brief, &[nothing(), hidden, nothing()]).0, Step::Done);
}

#[test]
fn a_read_of_one_value_asks_all_owners_for_it_only_if_the_first_lacks_it() {
    let mut read = Read::new(Terms { also: 0b111, ..at(Consistency::Quorum) }, Mode::OneValue);
    assert_eq!([0, 1, 2].map(|place| read.ask(place, false)), [true, false, false]);
    for (first, step) in [(value(2), Step::Done), (value(1), Step::Again(Mode::Detailed))] {
        let mut read = read.clone();
        read.count(0, &first, true);
        [1, 2].into_iter().for_each(|place| _ = read.count(place, &value(2), false));
        assert_eq!(read.next(NOW), step);
    }
}

#[test]
fn a_hit_or_a_tombstone_needs_no_home() {
    let (terms, gap) =
        (Terms { sought: 0b100, ..at(Consistency::One) }, lacking(Some(Completeness::Evicted)));
    for held in [value(1), holds(&Entry::tombstone(tag(1)))] {
        assert_eq!(end(terms, Mode::Brief, &[gap, held]), (Step::Done, 2));
    }
}

#[test]
fn the_miss_of_an_owner_that_has_declined_keys_is_never_believed() {
    let terms = Terms { believed: 0b111, sought: 0b001, ..at(Consistency::One) };
    let asked = |first| end(terms, Mode::Brief, &[lacking(Some(first)), value(1)]).1;
    assert_eq!([Completeness::Evicted, Completeness::Declined].map(asked), [1, 2]);
}

#[test]
fn a_search_begins_again_once_an_owner_is_not_complete() {
    let search = |votes: &[Vote]| end(Terms { widens: true, ..at(Consistency::One) }, Mode::Brief, votes);
    assert_eq!(search(&[nothing(); 2]), (Step::Done, 2));
    assert_eq!(search(&[lacking(None)]), (Step::Again(Mode::Brief), 1));
}

#[test]
fn only_the_last_check_of_a_miss_is_dispensable() {
    let dispensable = |owners, votes: &[Vote]| {
        run(Terms::new(Consistency::One, owners), Mode::Brief, votes).0.dispensable()
    };
    assert_eq!(
        [dispensable(2, &[nothing()]), dispensable(3, &[nothing()]), dispensable(1, &[])],
        [0b10, 0, 0]
    );
}

#[test]
fn a_session_asks_a_second_owner_and_then_all_in_detail() {
    let terms = Terms { floor: Floor(Some(tag(2))), ..at(Consistency::One) };
    assert_eq!(end(terms, Mode::Brief, &[value(1), value(2)]), (Step::Done, 2));
    assert_eq!(end(terms, Mode::Brief, &[nothing(); 3]), (Step::Again(Mode::Detailed), 2));
    assert_eq!(end(terms, Mode::Detailed, &[nothing(); 3]), (Step::Done, 3));
    assert_eq!(end(terms, Mode::Detailed, &[value(1); 3]), (Step::SessionUnmet, 3));
    assert_eq!(
        end(terms, Mode::Detailed, &[Vote { settled: Some(tag(2)), ..nothing() }; 3]),
        (Step::Done, 2)
    );
}

#[test]
fn a_quorum_counts_neither_a_rebuilding_owner_nor_an_edit_that_was_not_accepted() {
    let quorum = |votes: &[Vote]| end(at(Consistency::Quorum), Mode::Brief, votes);
    let rebuilding = Vote { is_trusted: false, ..value(1) };
    assert_eq!(quorum(&[value(1), rebuilding, value(1)]), (Step::Done, 3));
    assert_eq!(quorum(&[value(1), rebuilding, rebuilding]), (Step::Unavailable(1), 3));
    assert_eq!(end(at(Consistency::One), Mode::Brief, &[rebuilding]), (Step::Done, 1));
    let edit = holds(&Entry::edit(tag(1), tag(2), None));
    assert_eq!(quorum(&[edit; 2]), (Step::Done, 2));
    assert_eq!(quorum(&[edit, Vote { is_accepted: false, ..edit }]), (Step::Decide { accepted: 0b01 }, 2));
}

#[test]
fn one_owner_sends_the_value_unless_it_is_slow() {
    let mut read = Read::new(at(Consistency::Quorum), Mode::Brief);
    assert_eq!([read.ask(0, false), read.ask(1, false)], [true, false]);
    assert!(!read.count(1, &value(1), false));
    assert_eq!((read.next(NOW), read.slow()), (Step::Wait, 0b100));
    assert!(read.ask(2, true) && read.count(2, &value(1), true));
    assert_eq!(read.next(NOW), Step::Done);
}

#[test]
fn a_version_that_too_few_owners_take_is_left_out() {
    let (terms, votes) = (at(Consistency::Quorum), [value(2), value(1), value(1)]);
    assert_eq!(end(terms, Mode::Brief, &votes), (Step::Again(Mode::Detailed), 2));
    let mut mode = Mode::Detailed;
    for (lagging, next) in [(0b010, Mode::All), (0b110, Mode::Without(0b001))] {
        let (read, step) = run(terms, mode, &votes);
        assert_eq!(
            (step, read.without_repair(false)),
            (Step::Repair { holders: 0b001, lagging }, Some(next))
        );
        mode = next;
    }
    let (read, step) = run(terms, mode, &votes);
    assert_eq!((step, read.found()), (Step::Done, value(1).version));
}

#[test]
fn owners_that_may_have_evicted_a_version_do_not_show_that_no_quorum_had_it() {
    let next = |other: Vote, lacked_room| {
        run(at(Consistency::Quorum), Mode::All, &[value(2), other, other]).0.without_repair(lacked_room)
    };
    assert_eq!(next(nothing(), false), Some(Mode::Without(0b001)));
    assert_eq!(next(lacking(None), false), None);
    assert_eq!(next(lacking(None), true), Some(Mode::Without(0b001)));
}

#[test]
fn an_answer_from_before_the_owners_agreed_is_asked_for_again() {
    let forgotten = Vote { confirmed: Some(tag(5)), settled: Some(tag(5)), ..nothing() };
    let quorum = |held| end(at(Consistency::Quorum), Mode::Detailed, &[held, forgotten]).0;
    assert_eq!(quorum(value(1)), Step::Again(Mode::Detailed));
    assert_eq!(quorum(Vote { confirmed: Some(tag(5)), ..value(1) }), Step::Repair { holders: 1, lagging: 2 });
}

#[test]
fn a_change_hears_all_living_owners_unless_it_meets_an_edit() {
    let terms = Terms { also: 0b111, ..at(Consistency::One) };
    assert_eq!(end(terms, Mode::Brief, &[value(1); 3]), (Step::Done, 3));
    assert_eq!(end(terms, Mode::Brief, &[value(1); 2]), (Step::Wait, 3));
    let edit = Entry::edit(tag(1), tag(2), Some((Value::new("v").unwrap(), None)));
    assert_eq!(end(terms, Mode::Brief, &[holds(&edit)]), (Step::Done, 1));
}

fn copy() -> impl Strategy<Value = ReadAnswer> {
    let held = prop_oneof![
        (1..3_u64, proptest::option::of(11..13_u64)).prop_map(|(tick, at)| (Some(entry(tick, at)), None)),
        (1..3_u64).prop_map(|tick| (Some(entry(tick, Some(11)).as_of(NOW)), None)),
        (1..3_u64).prop_map(|tick| (Some(Entry::tombstone(tag(tick))), None)),
        proptest::option::of(1..3_u64).prop_map(|tick| (None, tick.map(tag))),
    ];
    held.prop_map(|(entry, ghost): (Option<Entry>, _)| {
        let (version, value) = (entry.as_ref().map(Entry::version), entry.and_then(Entry::into_value));
        ReadAnswer { votes: true, version, value, ghost, ..ReadAnswer::default() }
    })
}

proptest! {
    #[test]
    fn a_read_finds_the_winner_and_its_holders_in_any_order(copies in proptest::collection::vec(copy(), 3)) {
        let votes = Vec::from_iter(copies.iter().map(Vote::detailed));
        let (read, step) = run(at(Consistency::All), Mode::Detailed, &votes);
        let resolution = resolve(&Vec::from_iter((0..).zip(copies)), None, NOW).unwrap();
        prop_assert_eq!(read.found().map(|it| it.as_of(NOW)), resolution.winner.as_ref().map(Entry::version));
        let places = |owners: &[u16]| owners.iter().map(|owner| 1 << owner).sum();
        let repair = Step::Repair { holders: places(&resolution.holders), lagging: places(&resolution.lagging) };
        prop_assert_eq!(step, if resolution.lagging.is_empty() { Step::Done } else { repair });
    }
}

#[test]
fn at_one_an_evicted_edit_hides_only_older_versions() {
    let edit = |ballot| Entry::edit(tag(1), tag(ballot), Some((Value::new("v").unwrap(), None)));
    let brief = Vote { evicted: Some(tag(5)), ..nothing() };
    let detailed = Vote { version: Some(edit(5).rank().expired()), evicted: Some(tag(1)), ..nothing() };
    for evicted in [brief, detailed] {
        let finds = |held: Entry| {
            let mut read = Read::new(at(Consistency::One), Mode::Brief);
            for (place, vote) in [evicted, holds(&held)].iter().enumerate() {
                assert!(matches!(read.next(NOW), Step::Ask(_)));
                read.ask(place, false);
                read.count(place, vote, place == 1);
            }
            read.found().is_some()
        };
        assert_eq!([entry(1, None), edit(4), edit(5), edit(6)].map(finds), [false, false, true, true]);
    }
}
