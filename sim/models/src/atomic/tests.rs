use super::{
    rule::{Rule, Sentence},
    scenario::{self, Scenario},
    step::World,
};
use crate::{
    model::random,
    testing::{asked_for, assert_kept, assert_needed},
};

#[test]
fn every_operation_happens_once_at_one_moment() {
    for scenario in scenario::ALL.into_iter().chain(scenario::VOID) {
        let world = World { rule: Rule::default(), scenario };
        assert_kept(&format!("atomic: {}", scenario.name), &world);
    }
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
