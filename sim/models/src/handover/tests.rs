use super::{
    rule::{Rule, Sentence},
    scenario::{self, Scenario},
    state::World,
};
use crate::testing::{assert_kept, assert_needed};

#[test]
fn nothing_that_clients_were_told_of_is_missed_while_owners_change() {
    for scenario in scenario::ALL {
        let world = World { rule: Rule::default(), scenario };
        assert_kept(&format!("handover: {}", scenario.name), &world);
    }
}

/// What goes wrong without a sentence, and in which scenario.
const NEEDED: [(Sentence, Scenario); Sentence::ALL.len()] = [
    (Sentence::WriteBoth, scenario::ONE),
    (Sentence::ReadSpreadsToBoth, scenario::ONE),
    (Sentence::RefuseOlder, scenario::ONE),
    (Sentence::CountUnderOneRecord, scenario::GIVEN_UP),
    (Sentence::NewOwnersHold, scenario::ONE),
    (Sentence::SourcesHaveAdopted, scenario::ONE),
    (Sentence::TakeOverAnew, scenario::GIVEN_UP),
    (Sentence::OldOwnersHavePassed, scenario::ONE),
    (Sentence::StayersCatchUp, scenario::THREE_TO_ONE),
];

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    for (sentence, (needed, scenario)) in Sentence::ALL.into_iter().zip(NEEDED) {
        assert_eq!(sentence, needed);
        let world = |without| World { rule: Rule { without }, scenario };
        assert_needed(sentence, scenario.name, &world(Some(sentence)), &world(None));
    }
}
