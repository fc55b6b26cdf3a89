use super::{
    owner::World,
    rule::{Rule, Sentence},
    scenario::{self, Scenario},
    search::{Promises, Question},
};
use crate::{
    model::random,
    testing::{asked_for, assert_kept, assert_needed, side_by_side},
};

fn whole(scenario: &Scenario) -> World<'_> {
    World { rule: Rule::WHOLE, scenario }
}

/// Whether any promise can be broken under the whole rule.
fn any_in(scenario: &Scenario) -> Question<'_> {
    Question { world: whole(scenario), promises: Promises::All }
}

#[test]
fn no_promise_is_broken_in_any_scenario() {
    for scenario in scenario::ALL {
        assert_kept(&format!("watermark: {}", scenario.name), &any_in(&scenario));
    }
}

#[test]
fn no_promise_is_broken_at_random_when_everything_can_happen() {
    let walks = asked_for("SHOAL_MODEL_WALKS", 1_000);
    let search = random(&any_in(&scenario::EVERYTHING), 7, walks as u64, 150);
    assert!(search.steps >= 50 * walks as u64, "{search:?}");
    if let Some(found) = search.found {
        panic!("{found}");
    }
}

/// What goes wrong without a sentence, and in which scenario.
const NEEDED: [(Sentence, Scenario, Promises); Sentence::ALL.len()] = [
    (Sentence::SealBeforeListing, scenario::DELETION, Promises::Clients),
    (Sentence::RefuseSealed, scenario::DELETION, Promises::Clients),
    (Sentence::RefuseSealedForKnownKeys, scenario::DELETION, Promises::Clients),
    (Sentence::EvictionLeavesGhost, scenario::EVICTION, Promises::Clients),
    (Sentence::GhostBlocksOlder, scenario::EVICTION, Promises::Clients),
    (Sentence::GhostsAreListed, scenario::EVICTION, Promises::Clients),
    (Sentence::GhostRemovesOlder, scenario::EVICTION, Promises::Clients),
    (Sentence::NothingInstalledAtConfirmed, scenario::MISSED_DELETION, Promises::Clients),
    (Sentence::EveryOwnerConfirms, scenario::DELETION, Promises::All),
    (Sentence::OneGenerationVector, scenario::RESTART_AFTER_DELETION, Promises::All),
    (Sentence::OlderRoundsSendNothing, scenario::RESTART, Promises::All),
    (Sentence::SettleUnderPresentVector, scenario::RESTART_AFTER_DELETION, Promises::All),
    (Sentence::MarkersUntilSettled, scenario::DELETION, Promises::Clients),
    (Sentence::DiscardUnconfirmedAnswers, scenario::MISSED_DELETION, Promises::Clients),
    (Sentence::RebuilderTakesSealed, scenario::RESTART, Promises::All),
    (Sentence::RebuilderTakesSettled, scenario::RESTART_AFTER_DELETION, Promises::Clients),
    (Sentence::RebuilderPullsGhosts, scenario::RESTART_AND_EVICTION, Promises::Clients),
    (Sentence::RebuiltBeforeRounds, scenario::RESTART_AFTER_DELETION, Promises::Clients),
    (Sentence::AdoptBeforeAnswer, scenario::RESTART, Promises::Clients),
    (Sentence::TouchNeedsItsValue, scenario::TOUCH, Promises::Clients),
    (Sentence::OlderGivesWayToTouch, scenario::TOUCH_OF_NEWER, Promises::Clients),
    (Sentence::MarkerStandsAtExpiry, scenario::EXPIRY, Promises::Clients),
    (Sentence::EveryOwnerRefuses, scenario::RETAG, Promises::Clients),
    (Sentence::FirstRefusalCounts, scenario::DELETION, Promises::Clients),
];

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    side_by_side(Sentence::ALL.into_iter().zip(NEEDED), |(sentence, (needed, scenario, promises))| {
        assert_eq!(sentence, needed);
        let question = |rule| Question { world: World { rule, scenario: &scenario }, promises };
        let (without, whole) = (question(Rule::WHOLE.without(sentence)), question(Rule::WHOLE));
        assert_needed(sentence, scenario.name, &without, &whole);
    });
}
