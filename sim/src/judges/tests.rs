use super::{
    elements::{
        Answer::{self, *},
        Call::{self, *},
        Command,
    },
    *,
};
use crate::{
    invariants::testing::evidence,
    options::{Options, Profile},
    scripts::calm,
    timeline::Kind,
};

const OK: Answer = Done(Vec::new());

fn fact(from: u64, to: u64, event: Event) -> Fact {
    let entry = Entry::new(Kind::Write, "", SimTime(from * 1_000_000), SimTime(to * 1_000_000), "");
    (Entry { key: Some("key".into()), ..entry }, event)
}

/// A call in a calm cluster that evicts, at this second.
fn call(second: u64, call: Call, answer: Answer, change: fn(&mut Command)) -> Fact {
    let fate = if answer == InDoubt { Fate::InDoubt } else { Fate::Done };
    let (via, is_weak, is_single_slot, had_quorum, was_held) = Default::default();
    let mut command = Command {
        call,
        answer,
        via,
        is_weak,
        is_single_slot,
        may_be_evicted: true,
        had_quorum,
        is_calm: true,
        was_held,
        is_everywhere: true,
    };
    change(&mut command);
    let (entry, event) = fact(second, second, Event::Session(command));
    (Entry { fate, ..entry }, event)
}

fn broken(history: &[Fact]) -> String {
    let plan = &Plan::new(calm(Options::draw(1, Profile::Ci)), &[]);
    let run = Run { plan, history, evidence: &evidence(Vec::new()), forfeited: &|_| None };
    run.judge().0.into_iter().map(|it| it.invariant).collect()
}

#[test]
fn a_listing_leaves_out_only_what_no_owner_holds_or_will_show() {
    let after = |listed, read| {
        broken(&[
            call(1, Set(1), OK, |_| ()),
            call(2, List, Missing, listed),
            call(3, Read, Done(vec![1]), read),
        ])
    };
    assert_eq!(after(|it| it.was_held = true, |_| ()), "sole copies count");
    assert_eq!(after(|_| (), |_| ()), "missing keys stay gone");
    assert_eq!(after(|_| (), |it| it.is_calm = false), "");
}

#[test]
fn a_write_that_was_given_up_in_a_blackout_never_runs() {
    let beside = |node| {
        broken(&[
            call(2, Set(1), InDoubt, |_| ()),
            fact(1, 6, Event::Blackout(node)),
            call(9, Read, Done(vec![1]), |_| ()),
        ])
    };
    assert_eq!([0, 1].map(beside), ["nothing returns", ""]);
}

#[test]
fn a_request_may_fail_only_if_a_check_says_so_or_cannot_know_yet() {
    let failed =
        |second, checks| broken(&[fact(1, 1, Event::Silence(vec![1])), call(second, Read, InDoubt, checks)]);
    assert_eq!(failed(7, |it| it.had_quorum = [true, true]), "honesty");
    assert_eq!(failed(6, |it| it.had_quorum = [true, true]), "");
    assert_eq!(failed(7, |it| it.had_quorum = [true, false]), "");
}
