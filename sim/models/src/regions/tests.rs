use super::{
    rule::{Rule, Sentence},
    scenario,
    state::World,
};
use crate::{
    model::random,
    testing::{asked_for, assert_kept, assert_needed},
};

#[test]
fn regions_converge_and_never_go_back() {
    for scenario in scenario::ALL {
        let world = World { rule: Rule::default(), scenario };
        assert_kept(&format!("regions: {}", scenario.name), &world);
        let walks = asked_for("SHOAL_MODEL_WALKS", 2_000) as u64;
        assert_eq!(random(&world, 1, walks, 50).found, None, "{}", scenario.name);
    }
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    for sentence in Sentence::ALL {
        let scenario = match sentence {
            Sentence::KeepEvictionRecords | Sentence::InvalidateOlder => scenario::REPLACED,
            Sentence::WaitForAll => scenario::BYSTANDER,
            _ => scenario::DELETED,
        };
        let world = |without| World { rule: Rule { without }, scenario };
        assert_needed(sentence, scenario.name, &world(Some(sentence)), &world(None));
    }
}
