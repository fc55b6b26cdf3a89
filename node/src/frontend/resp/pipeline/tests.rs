use super::*;
use crate::{
    coordinator::{CoordinatorError, Expiry, RequestOptions},
    frontend::resp::testing::{MapBackend, frontend, value},
};
use shoal_commands::table;
use shoal_proto::types::{Key, Program};

const NOW: UnixMillis = UnixMillis(1);

fn get(key: &'static str) -> Command {
    Command::Get(Key::new(key).unwrap())
}

fn set(key: &'static str, text: &str) -> Command {
    Command::Set(Key::new(key).unwrap(), value(text), Expiry::Never)
}

fn poll(pipeline: &mut Pipeline<'_>) -> Option<Answer> {
    pipeline.next().now_or_never().flatten()
}

#[test]
fn a_local_command_is_answered_at_once_when_nothing_is_ahead() {
    let frontend = frontend(MapBackend::remote());
    let mut pipeline = Pipeline::new(&frontend, 1);
    assert_eq!(pipeline.start(Plan::one(set("a", "1"), Answer::ok), NOW), Some(Answer::Ok));
    let both = Plan::many(vec![get("a"), get("b")], Answer::string_or_null);
    assert_eq!(pipeline.start(both, NOW), Some(Answer::Values(vec![Some(value("1")), None])));
    assert!(pipeline.is_empty() && pipeline.admitted == 0);
}

#[test]
fn answers_come_in_order_whatever_order_they_are_ready_in() {
    let (backend, mut answers) = (MapBackend::remote(), Vec::new());
    let frontend = frontend(backend.clone());
    let mut pipeline = Pipeline::new(&frontend, 1);
    for plan in [
        Plan::one(set("r1", "one"), Answer::ok),
        Plan::standard(get("r2")),
        Plan::one(set("local", "x"), Answer::ok),
        Plan::many(vec![get("local"), get("r3")], Answer::string_or_null),
    ] {
        assert!(pipeline.admits(&plan));
        assert_eq!(pipeline.start(plan, NOW), None);
    }
    assert_eq!(poll(&mut pipeline), None);
    assert_eq!(backend.held_keys(), ["r1", "r2", "r3"]);
    backend.release(2);
    backend.release(1);
    assert_eq!(poll(&mut pipeline), None);
    backend.release(0);
    while let Some(answer) = poll(&mut pipeline) {
        answers.push(answer);
    }
    let last = Answer::Values(vec![Some(value("x")), None]);
    assert_eq!(answers, [Answer::Ok, Answer::Value(None), Answer::Ok, last]);
    assert!(pipeline.is_empty());
}

#[test]
fn writes_leave_before_the_next_command_starts() {
    let backend = MapBackend::remote();
    let frontend = frontend(backend.clone());
    let mut pipeline = Pipeline::new(&frontend, 1);
    let options = RequestOptions::default();
    for count in 1..40 {
        let set = Command::Set(Key::new(format!("r{count}")).unwrap(), value("v"), Expiry::Never);
        pipeline.start(Plan::one(set, Answer::ok).named("SET", options), NOW);
        assert_eq!(backend.held_keys().len(), count);
    }
}

#[test]
fn a_key_being_written_admits_nothing_and_a_key_being_read_only_reads() {
    let backend = MapBackend::remote();
    let frontend = frontend(backend.clone());
    let mut pipeline = Pipeline::new(&frontend, 1);
    let read = Plan::standard(get("r1"));
    pipeline.start(read.clone(), NOW);
    pipeline.start(Plan::one(set("r2", ""), Answer::ok), NOW);
    assert!(pipeline.admits(&read));
    assert!(!pipeline.admits(&Plan::one(set("r1", ""), Answer::ok)));
    assert!(!pipeline.admits(&Plan::standard(get("r2"))));
    assert!(!pipeline.admits(&Plan::many(vec![get("r1"), get("r2")], Answer::string_or_null)));
    pipeline.conclude();
    assert_eq!(poll(&mut pipeline), None);
    backend.release(0);
    backend.release(0);
    assert!(poll(&mut pipeline).is_some() && poll(&mut pipeline).is_some());
    assert!(pipeline.admits(&Plan::one(set("r2", ""), Answer::ok)));
}

#[test]
fn no_more_than_a_batch_runs_at_once() {
    let frontend = frontend(MapBackend::remote());
    let mut pipeline = Pipeline::new(&frontend, 1);
    for _ in 0..limits::RESP_BATCH {
        assert!(pipeline.admits(&Plan::standard(get("r"))));
        pipeline.start(Plan::standard(get("r")), NOW);
    }
    assert!(!pipeline.admits(&Plan::standard(get("r"))));
}

/// A value as large as any.
fn large() -> String {
    "x".repeat(shoal_proto::types::MAX_VALUE_BYTES)
}

#[test]
fn the_values_of_one_answer_are_bounded() {
    let frontend = frontend(MapBackend::remote());
    let mut pipeline = Pipeline::new(&frontend, 1);
    let large = large();
    assert_eq!(pipeline.start(Plan::one(set("k", &large), Answer::ok), NOW), Some(Answer::Ok));
    let fit = limits::RESP_ANSWER_BYTES / (large.len() + 32);
    let many = |count| Plan::many(vec![get("k"); count], Answer::string_or_null);
    assert!(matches!(pipeline.start(many(fit), NOW), Some(Answer::Values(_))));
    let refused = |answer| matches!(answer, Some(Answer::Error(CoordinatorError::TooLarge(_))));
    assert!(refused(pipeline.start(many(fit + 1), NOW)));
    assert!(matches!(pipeline.start(many(fit), NOW), Some(Answer::Values(_))));
}

#[test]
fn reads_behind_a_slow_command_wait_until_there_is_room_for_their_values() {
    let backend = MapBackend::remote();
    let frontend = frontend(backend.clone());
    let mut pipeline = Pipeline::new(&frontend, 1);
    let large = large();
    pipeline.start(Plan::one(set("k", &large), Answer::ok), NOW);
    let read = Plan::standard(get("k"));
    for _ in 0..2 {
        pipeline.start(Plan::standard(get("r")), NOW);
        let mut begun = 0;
        while pipeline.admits(&read) {
            assert_eq!(pipeline.start(read.clone(), NOW), None);
            begun += 1;
        }
        assert_eq!(begun, limits::RESP_OUTPUT_BYTES / large.len());
        backend.release(0);
        assert_eq!(poll(&mut pipeline), Some(Answer::Value(None)));
        assert!(!pipeline.admits(&read));
        for _ in 0..begun {
            assert!(matches!(poll(&mut pipeline), Some(Answer::Value(Some(_)))));
            assert!(pipeline.admits(&read), "there is room again");
        }
        assert!(pipeline.is_empty() && pipeline.held_bytes() == 0);
    }
}

#[test]
fn values_that_come_when_there_is_no_room_are_read_again_at_their_turn() {
    let backend = MapBackend::remote();
    let frontend = frontend(backend.clone());
    let mut pipeline = Pipeline::new(&frontend, 1);
    let large = large();
    pipeline.start(Plan::one(set("r", &large), Answer::ok), NOW);
    pipeline.conclude();
    assert_eq!(poll(&mut pipeline), None);
    backend.release(0);
    assert_eq!(poll(&mut pipeline), Some(Answer::Ok));
    let fit = limits::RESP_OUTPUT_BYTES / large.len();
    let pair = Plan::many(vec![get("r"); 2], Answer::string_or_null);
    pipeline.start(Plan::standard(get("r first")), NOW);
    for _ in 0..fit + 2 {
        assert_eq!(pipeline.start(Plan::standard(get("r")), NOW), None);
    }
    assert_eq!(pipeline.start(pair, NOW), None);
    // All but the first have come, and more than there is room for.
    (0..fit + 2).for_each(|_| backend.release(1));
    assert_eq!(poll(&mut pipeline), None);
    assert!(pipeline.budget.taken() <= limits::RESP_OUTPUT_BYTES);
    while backend.held_keys().len() > 1 {
        backend.release(1);
        assert_eq!(poll(&mut pipeline), None);
    }
    backend.release(0);
    assert_eq!(poll(&mut pipeline), Some(Answer::Value(None)));
    let mut answers = Vec::new();
    while !pipeline.is_empty() {
        match poll(&mut pipeline) {
            Some(answer) => answers.push(answer),
            None => backend.release(0),
        }
    }
    let value = Some(value(&large));
    let (last, singles) = answers.split_last().unwrap();
    assert!(*last == Answer::Values(vec![value.clone(); 2]));
    assert!(singles.len() == fit + 2 && singles.iter().all(|answer| *answer == Answer::Value(value.clone())));
    assert_eq!(pipeline.held_bytes(), 0);
}

#[test]
fn a_key_that_may_be_read_again_is_not_written_before() {
    let frontend = frontend(MapBackend::remote());
    let mut pipeline = Pipeline::new(&frontend, 1);
    pipeline.start(Plan::standard(get("r first")), NOW);
    pipeline.start(Plan::many(vec![get("local"), get("r")], Answer::string_or_null), NOW);
    let write = |key| Plan::one(set(key, ""), Answer::ok);
    assert!(!pipeline.admits(&write("local")) && !pipeline.admits(&write("r")));
    assert!(pipeline.admits(&write("other")) && pipeline.admits(&Plan::standard(get("local"))));
}

fn atomic(name: &'static str, keys: &[&'static str]) -> Plan {
    let arguments = [&[name], keys].concat().into_iter().map(Into::into).collect();
    let keys = keys.iter().map(|key| Key::new(*key).unwrap().into()).collect();
    let mut plan =
        Plan::one(Command::Perform(Arc::new(Program { keys, arguments }), None), Answer::performed);
    plan.terms.is_batchable = table::row(name).has(table::flags::BATCHABLE);
    plan.named(name, Default::default())
}

#[test]
fn an_atomic_operation_is_ordered_on_all_its_keys() {
    let frontend = frontend(MapBackend::remote());
    let mut pipeline = Pipeline::new(&frontend, 1);
    pipeline.start(atomic("RENAME", &["r1", "r2"]), NOW);
    assert!(!pipeline.admits(&atomic("RENAME", &["r3", "r1"])));
    assert!(!pipeline.admits(&atomic("RENAME", &["r2", "r3"])));
    assert!(pipeline.admits(&atomic("RENAME", &["r3", "r4"])));
}

#[test]
fn changes_of_one_counter_in_a_row_are_one_operation() {
    let backend = MapBackend::remote();
    let frontend = frontend(backend.clone());
    let mut pipeline = Pipeline::new(&frontend, 1);
    for plan in [("INCR", "r1"), ("INCR", "r1"), ("INCR", "r1"), ("INCR", "r2")]
        .map(|(name, key)| atomic(name, &[key]))
    {
        assert!(pipeline.admits(&plan));
        assert_eq!(pipeline.start(plan, NOW), None);
    }
    assert!(!pipeline.admits(&atomic("INCR", &["r1"])), "its series has begun");
    pipeline.conclude();
    assert_eq!(backend.held_keys(), ["r1", "r2"]);
    backend.release(1);
    backend.release(0);
    let count = |count| Answer::Output(shoal_proto::types::Output::Integer(count));
    assert_eq!(poll(&mut pipeline), Some(Answer::Each([1, 2, 3].map(count).into())));
    assert_eq!(poll(&mut pipeline), Some(count(1)));
}

#[test]
fn different_edits_of_one_slot_are_one_operation_and_a_run_is_not() {
    let held = |commands: &[(&'static str, &'static str)]| {
        let backend = MapBackend::remote();
        let frontend = frontend(backend.clone());
        let mut pipeline = Pipeline::new(&frontend, 1);
        for plan in commands.iter().map(|(name, key)| atomic(name, &[key])) {
            pipeline.admits(&plan).then(|| pipeline.start(plan, NOW))?;
        }
        pipeline.conclude();
        Some(backend.held_keys().len())
    };
    assert_eq!(held(&[("INCR", "r{t}1"), ("DECR", "r{t}2"), ("INCR", "r{t}3"), ("INCR", "r{t}2")]), Some(1));
    assert_eq!(held(&[("INCR", "r{t}1"), ("INCR", "r{t}2")]), Some(2));
    assert_eq!(held(&[("INCR", "r{t}1"), ("DECR", "r{u}2")]), None);
    assert_eq!(
        held(&[("INCR", "r{u}1"), ("INCR", "r{t}2"), ("DECR", "r{t}3")]),
        None,
        "it would overtake the first"
    );
}
