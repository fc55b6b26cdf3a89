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

const LOSS: Range<SimTime> = SimTime(100_000_000)..SimTime(110_000_000);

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
        asks_former_owners: false,
        is_everywhere: true,
    };
    change(&mut command);
    let (entry, event) = fact(second, second, Event::Session(command));
    (Entry { fate, ..entry }, event)
}

fn broken(history: &[Fact]) -> String {
    let plan = &Plan::new(calm(Options::draw(1, Profile::Ci)), &[]);
    let run = Run { plan, history, evidence: &evidence(Vec::new()), forfeited: &|_| Some(LOSS) };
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
    assert_eq!(after(|it| it.asks_former_owners = true, |_| ()), "");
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

#[test]
fn a_loss_excuses_only_the_writes_before_its_end() {
    let undone = |deleted| {
        let calls = [(1, Set(1), OK), (deleted, Delete, OK), (120, Read, Done(vec![1]))];
        broken(&calls.map(|(second, it, answer)| call(second, it, answer, |it| it.is_calm = false)))
    };
    assert_eq!([2, 105, 115].map(undone), ["", "", "nothing returns"]);
}

#[test]
fn a_vnode_is_given_up_only_after_a_loss_or_a_long_wait_for_an_absent_owner() {
    let beside =
        |away, from, to| broken(&[fact(1, 1, Event::Silence(vec![away])), fact(from, to, Event::GaveUp(0))]);
    assert_eq!(
        [beside(1, 2, 13), beside(0, 101, 102), beside(1, 2, 3), beside(0, 2, 13)],
        ["", "", "recovery", "recovery"]
    );
}
