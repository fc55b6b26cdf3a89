use super::{
    operation::{Attempt, Kind::Add, again, at},
    quorum::NEWCOMER,
    rule::{Rule, Sentence},
    scenario::{self, Scenario},
    state::State,
    step::{Step, Unexplained, World},
};
use crate::{
    model::{Model, random},
    testing::{asked_for, assert_kept, assert_needed},
};

#[test]
fn every_operation_happens_once_at_one_moment() {
    for scenario in scenario::ALL.into_iter().chain(scenario::VOID) {
        let world = World { rule: Rule::default(), scenario };
        assert_kept(&format!("atomic: {}", scenario.name), &world);
    }
}

/// A world that begins after some steps. A search from its founding would not get that far.
struct After(World, &'static [Step]);

impl Model for After {
    type State = State;
    type Step = Step;
    type Broken = Unexplained;

    fn founding(&self) -> State {
        let take = |state, step: &Step| self.after(&state, *step).unwrap_or_else(|| panic!("no {step:?}"));
        self.1.iter().fold(self.0.founding(), take)
    }

    fn steps(&self) -> Vec<Step> {
        self.0.steps()
    }

    fn after(&self, state: &State, step: Step) -> Option<State> {
        self.0.after(state, step)
    }

    fn fingerprint(&self, state: &State) -> u64 {
        self.0.fingerprint(state)
    }

    fn judge(&self, state: &State) -> Option<Unexplained> {
        self.0.judge(state)
    }
}

#[test]
fn an_operation_happens_once_although_only_a_quorum_of_the_new_owners_has_accepted_it() {
    use Step::{Accept, Adopt, Ask, Begin, Change, Propose, TakeOver};
    const ATTEMPTS: &[Attempt] = &[at(0, Add), at(0, Add), again(0, 0, Add)];
    let scenario = Scenario { attempts: ATTEMPTS, ..scenario::REPLACED };
    #[rustfmt::skip]
    let accepted_by_two = &[
        Change, TakeOver(0), TakeOver(1), Change, Adopt(0), Adopt(1), Adopt(2), Adopt(NEWCOMER),
        Begin(0), Ask(0, 1), Propose(0), Accept(0, 0), Accept(0, NEWCOMER),
        Change, Adopt(1), Adopt(2), Adopt(0), Adopt(NEWCOMER),
    ];
    let world = World { rule: Rule::default(), scenario };
    assert_kept("atomic: a repeat after an owner is replaced", &After(world, accepted_by_two));
}

#[test]
fn every_operation_happens_once_when_everything_else_can_happen() {
    let walks = asked_for("SHOAL_MODEL_WALKS", 5_000) as u64;
    for scenario in scenario::WILD {
        let search = random(&World { rule: Rule::default(), scenario }, 7, walks, 80);
        assert!(search.steps >= 10 * walks, "{search:?}");
        if let Some(found) = search.found {
            panic!("{found}");
        }
    }
}

/// What goes wrong without a sentence, and in which scenario.
const NEEDED: [(Sentence, Scenario); Sentence::ALL.len()] = [
    (Sentence::KeepsTag, scenario::EDIT_AND_WRITE),
    (Sentence::Promise, scenario::TWO_LEADERS),
    (Sentence::SpreadBase, scenario::LOCK_AND_WRITE),
    (Sentence::SpreadUnderBallot, scenario::REPEAT_AND_WRITE),
    (Sentence::DecideAnew, scenario::LOCKS),
    (Sentence::CopiesProveNothing, scenario::COPIED),
    (Sentence::ReadsAskLeader, scenario::EDITS_AND_READ),
    (Sentence::DecideExpiry, scenario::EXPIRING),
    (Sentence::RaiseToFloor, scenario::DROPPED),
    (Sentence::PromiseFloor, scenario::DROPPED),
    (Sentence::RefuseLateHints, scenario::DROPPED_AND_HINTED),
    (Sentence::InheritPromises, scenario::REPEAT_AND_RESTART),
    (Sentence::BothQuorums, scenario::REPLACED),
    (Sentence::Receipts, scenario::REPEAT),
    (Sentence::DecidedReceipts, scenario::REPEAT_BESIDE),
    (Sentence::CarryReceipts, scenario::REPEAT_BESIDE),
    (Sentence::Horizon, scenario::REPEAT_FORGOTTEN),
    (Sentence::RepeatsEdit, scenario::REPEATED_LOCK_AND_RELEASE),
    (Sentence::RepeatsLeaveReceipts, scenario::REPEATED_LOCK),
    (Sentence::SameVersion, scenario::TWO_LEADERS),
    (Sentence::NoReceipt, scenario::REPEATED_LOCK),
    (Sentence::WitnessFirst, scenario::TWO_LEADERS),
    (Sentence::GuessesProveNothing, scenario::REPEAT_BESIDE),
];

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    for (sentence, (needed, scenario)) in Sentence::ALL.into_iter().zip(NEEDED) {
        assert_eq!(sentence, needed);
        let world = |without| World { rule: Rule { without }, scenario };
        assert_needed(sentence, scenario.name, &world(Some(sentence)), &world(None));
    }
}
