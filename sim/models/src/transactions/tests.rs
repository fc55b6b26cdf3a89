use super::{
    rule::Sentence::{self, *},
    state::{Set, World},
};
use crate::{
    model::random,
    testing::{asked_for, assert_kept, assert_needed, side_by_side},
};

const X: Set = 1;
const Y: Set = 2;
const BOTH: Set = X | Y;

const fn three(rounds: &'static [(usize, Set)]) -> World {
    World { owners: 3, rounds, restarts: None, settles: false, without: None }
}

const BESIDE_ONE: World = three(&[(0, BOTH), (1, X)]);
const FINISHED_LATE: World = three(&[(0, BOTH), (1, X), (0, Y)]);
const RESTART: World = World { restarts: Some(2), ..BESIDE_ONE };
const FIVE: World = World { owners: 5, ..BESIDE_ONE };
const RESTART_OF_FIVE: World = World { restarts: Some(1), ..FIVE };

const SCENARIOS: [(&str, World); 9] = [
    ("a transaction beside an edit", BESIDE_ONE),
    ("an edit before it", three(&[(1, X), (0, BOTH), (2, Y)])),
    ("its leader finishes it", FINISHED_LATE),
    ("three transactions", three(&[(0, BOTH), (1, BOTH), (2, BOTH), (0, X)])),
    ("anti-entropy", World { settles: true, ..FINISHED_LATE }),
    ("an owner restarts", World { restarts: Some(2), ..FINISHED_LATE }),
    ("the leader restarts", World { restarts: Some(0), ..FINISHED_LATE }),
    ("five owners", World { owners: 5, ..FINISHED_LATE }),
    ("one of five restarts", RESTART_OF_FIVE),
];

#[test]
fn a_transaction_takes_effect_whole_or_not_at_all() {
    side_by_side(SCENARIOS.into_iter(), |(name, world)| {
        assert_kept(&format!("transactions: {name}"), &world);
        let walks = asked_for("SHOAL_MODEL_WALKS", 1_000) as u64;
        assert_eq!(random(&world, 1, walks, 50).found, None, "{name}");
    });
}

#[test]
fn no_sentence_of_the_rule_can_be_left_out() {
    const NEEDED: [(Sentence, World); 8] = [
        (CommitWhenDecided, BESIDE_ONE),
        (StageOnQuorum, FIVE),
        (FinishStaged, BESIDE_ONE),
        (FinishUntilQuorum, BESIDE_ONE),
        (DropOvertaken, BESIDE_ONE),
        (NewBallot, FINISHED_LATE),
        (InheritCleared, RESTART),
        (InheritUnfinished, RESTART_OF_FIVE),
    ];
    side_by_side(NEEDED.into_iter(), |(sentence, whole)| {
        assert_needed(sentence, "transactions", &World { without: Some(sentence), ..whole }, &whole);
    });
}
