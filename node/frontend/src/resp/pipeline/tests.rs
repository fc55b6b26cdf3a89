//! Pipelines over real nodes. Keys that begin with `far` lie on paused peers.

use super::*;
use crate::resp::{
    Output, Protocol, Writer,
    testing::{backend_of, client::within, cluster::Cluster, frontend, value},
};
use shoal_commands::table;
use shoal_node_base::{metrics::Operation, testing::eventually};
use shoal_node_coordinator::{CoordinatorError, Expiry};
use shoal_node_replica::testing::NOW;
use shoal_proto::types::{Key, Program};

/// A plain read or write gets either plan: the first joins a batch, and the second runs by itself.
const PLANS: [fn(Command) -> Plan; 2] = [Plan::standard, unbatched];

fn unbatched(command: Command) -> Plan {
    Plan::one(command, |reply, _| Answer::of(reply))
}

fn mget(keys: &[&'static str]) -> Plan {
    Plan::many(keys.iter().copied().map(get).collect(), Answer::string_or_null)
}

fn get(key: &'static str) -> Command {
    Command::Get(Key::new(key).unwrap())
}

fn set(key: &'static str, text: &str) -> Command {
    Command::Set(Key::new(key).unwrap(), value(text), Expiry::Never)
}

fn pipeline(frontend: &RespFrontend) -> Pipeline<'_> {
    let mut pipeline = Pipeline::new(frontend, 1);
    pipeline.arrival = Arrival { known_time: Some(NOW.into()), is_pipelined: true };
    pipeline
}

fn dispatcher<'a>(pipeline: &Pipeline<'a>) -> &'a Dispatcher {
    pipeline.frontend.dispatcher.as_ref().unwrap()
}

/// Starts a plan that must be admitted.
#[track_caller]
fn start(pipeline: &mut Pipeline<'_>, plan: Plan) -> Option<Answer> {
    assert!(pipeline.admits(&plan));
    pipeline.start(dispatcher(pipeline), plan, NOW)
}

fn end_turn(pipeline: &mut Pipeline<'_>) {
    pipeline.end_batches(dispatcher(pipeline));
    pipeline.conclude();
}

/// Ends the turn, and drives the pipeline until `event`. No answer may come before.
async fn is_silent_until(pipeline: &mut Pipeline<'_>, event: impl Future<Output = ()>) {
    end_turn(pipeline);
    tokio::select! {
        biased;
        _ = pipeline.next() => panic!("an answer has come early"),
        () = event => {}
    }
}

/// Ends the turn, and takes all answers.
async fn answers(pipeline: &mut Pipeline<'_>) -> Vec<Answer> {
    end_turn(pipeline);
    let mut answers = Vec::new();
    while let Some(answer) = within(pipeline.next()).await {
        answers.push(answer);
    }
    answers
}

/// Ends the turn, and encodes all answers.
async fn replies(pipeline: &mut Pipeline<'_>) -> String {
    let mut output = Output::default();
    for answer in answers(pipeline).await {
        answer.write(&mut Writer::new(&mut output, Protocol::Resp2));
    }
    String::from_utf8(output.to_vec()).unwrap()
}

#[test]
fn a_local_command_is_answered_at_once_when_nothing_is_ahead() {
    for plan in PLANS {
        let frontend = frontend();
        let mut pipeline = pipeline(&frontend);
        assert_eq!(start(&mut pipeline, plan(set("a", "1"))), Some(Answer::Ok));
        assert_eq!(
            start(&mut pipeline, mget(&["a", "b"])),
            Some(Answer::Values(vec![Some(value("1")), None]))
        );
        assert!(pipeline.is_empty() && pipeline.admitted == 0);
    }
}

#[tokio::test]
async fn answers_come_in_order_whatever_order_they_are_ready_in() {
    for plan in PLANS {
        let cluster = Cluster::paused().await;
        let mut pipeline = pipeline(&cluster.frontend);
        for plan in
            [plan(set("far1", "one")), plan(get("far2")), plan(set("local", "x")), mget(&["local", "far3"])]
        {
            assert_eq!(start(&mut pipeline, plan), None);
        }
        is_silent_until(&mut pipeline, cluster.expect_waiting(&["far1", "far2", "far3"])).await;
        cluster.resume("far3");
        cluster.resume("far2");
        is_silent_until(&mut pipeline, cluster.expect_waiting(&["far1"])).await;
        cluster.resume("far1");
        assert_eq!(replies(&mut pipeline).await, "+OK\r\n$-1\r\n+OK\r\n*2\r\n$1\r\nx\r\n$-1\r\n");
        assert!(pipeline.is_empty());
    }
}

#[tokio::test]
async fn writes_leave_before_the_next_command_starts() {
    for plan in PLANS {
        let cluster = Cluster::start(1, &["far1"]).await;
        let (mut pipeline, counters) = (pipeline(&cluster.frontend), cluster.first().peers().counters());
        for count in 1..40 {
            let set = Command::Set(Key::new(format!("{{far1}}{count}")).unwrap(), value("v"), Expiry::Never);
            start(&mut pipeline, plan(set));
            eventually(|| counters.snapshot().operations == count).await;
        }
    }
}

#[tokio::test]
async fn a_key_being_written_admits_nothing_and_a_key_being_read_only_reads() {
    for plan in PLANS {
        let cluster = Cluster::paused().await;
        let mut pipeline = pipeline(&cluster.frontend);
        start(&mut pipeline, plan(get("far1")));
        start(&mut pipeline, plan(set("far2", "")));
        assert!(pipeline.admits(&plan(get("far1"))));
        assert!(!pipeline.admits(&plan(set("far1", ""))));
        assert!(!pipeline.admits(&plan(get("far2"))));
        assert!(!pipeline.admits(&mget(&["far1", "far2"])));
        is_silent_until(&mut pipeline, cluster.expect_waiting(&["far1", "far2"])).await;
        cluster.resume("far1");
        cluster.resume("far2");
        assert_eq!(replies(&mut pipeline).await, "$-1\r\n+OK\r\n");
        assert!(pipeline.admits(&plan(set("far2", ""))));
    }
}

#[tokio::test]
async fn no_more_than_a_batch_runs_at_once() {
    let cluster = Cluster::paused().await;
    for plan in PLANS {
        let mut pipeline = pipeline(&cluster.frontend);
        for _ in 0..limits::RESP_BATCH {
            start(&mut pipeline, plan(get("far1")));
        }
        assert!(!pipeline.admits(&plan(get("far1"))));
    }
}

/// A value as large as any.
fn large() -> String {
    "x".repeat(shoal_proto::types::MAX_VALUE_BYTES)
}

#[test]
fn the_values_of_one_answer_are_bounded() {
    let frontend = frontend();
    let mut pipeline = pipeline(&frontend);
    let large = large();
    assert_eq!(start(&mut pipeline, Plan::standard(set("k", &large))), Some(Answer::Ok));
    let fit = limits::RESP_ANSWER_BYTES / (large.len() + 32);
    let mut read = |count| start(&mut pipeline, mget(&vec!["k"; count]));
    assert!(matches!(read(fit), Some(Answer::Values(_))));
    assert!(matches!(read(fit + 1), Some(Answer::Error(CoordinatorError::TooLarge(_)))));
    assert!(matches!(read(fit), Some(Answer::Values(_))));
}

#[tokio::test]
async fn reads_behind_a_slow_command_wait_until_there_is_room_for_their_values() {
    let (cluster, large) = (Cluster::paused().await, large());
    let mut pipeline = pipeline(&cluster.frontend);
    start(&mut pipeline, Plan::standard(set("k", &large)));
    let fit = limits::RESP_OUTPUT_BYTES / large.len();
    // The values of a batch count once it is closed, which the next read does.
    for (read, most) in [(unbatched(get("k")), fit), (Plan::standard(get("k")), fit + 1)] {
        cluster.pause();
        start(&mut pipeline, unbatched(get("far1")));
        let mut begun = 0;
        while pipeline.admits(&read) {
            assert_eq!(start(&mut pipeline, read.clone()), None);
            begun += 1;
        }
        assert_eq!(begun, most);
        end_turn(&mut pipeline);
        assert!(!pipeline.admits(&read));
        cluster.resume("far1");
        assert_eq!(within(pipeline.next()).await, Some(Answer::Value(None)));
        assert!(!pipeline.admits(&read));
        for left in (0..begun).rev() {
            assert!(matches!(within(pipeline.next()).await, Some(Answer::Value(Some(_)))));
            assert_eq!(pipeline.admits(&read), left < fit, "there is room again");
        }
        assert!(pipeline.is_empty() && pipeline.held_bytes() == 0);
    }
}

#[tokio::test]
async fn values_that_come_when_there_is_no_room_are_read_again_at_their_turn() {
    let (cluster, large) = (Cluster::start(1, &["far1", "far2", "far3"]).await, large());
    let (mut pipeline, node) = (pipeline(&cluster.frontend), backend_of(cluster.first()));
    for key in ["far2", "far3"] {
        start(&mut pipeline, Plan::standard(set(key, &large)));
        assert_eq!(replies(&mut pipeline).await, "+OK\r\n");
    }
    let (count, value) = (limits::RESP_OUTPUT_BYTES / large.len() + 2, Some(value(&large)));
    for plan in PLANS {
        cluster.pause();
        cluster.resume("far2");
        let before = node.answered(Operation::Get);
        let reads = || (node.answered(Operation::Get) - before) as usize;
        start(&mut pipeline, plan(get("far1")));
        for _ in 0..count {
            assert_eq!(start(&mut pipeline, plan(get("far2"))), None);
        }
        assert_eq!(start(&mut pipeline, mget(&["far3", "far3"])), None);
        // All but the first and the last have come, and more than there is room for.
        is_silent_until(&mut pipeline, eventually(|| reads() == count)).await;
        assert!(pipeline.budget.taken() <= limits::RESP_OUTPUT_BYTES);
        cluster.resume("far3");
        is_silent_until(&mut pipeline, eventually(|| reads() > count)).await;
        cluster.resume("far1");
        let mut expected = vec![Answer::Value(None)];
        expected.extend(vec![Answer::Value(value.clone()); count]);
        expected.push(Answer::Values(vec![value.clone(); 2]));
        assert!(answers(&mut pipeline).await == expected);
        assert!(reads() > 1 + count + 2, "some were read again");
        assert_eq!(pipeline.held_bytes(), 0);
    }
}

#[tokio::test]
async fn a_key_that_may_be_read_again_is_not_written_before() {
    let cluster = Cluster::paused().await;
    let mut pipeline = pipeline(&cluster.frontend);
    start(&mut pipeline, Plan::standard(get("far1")));
    start(&mut pipeline, mget(&["local", "far2"]));
    let write = |key| Plan::standard(set(key, ""));
    assert!(!pipeline.admits(&write("local")) && !pipeline.admits(&write("far2")));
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

#[tokio::test]
async fn an_atomic_operation_is_ordered_on_all_its_keys() {
    let cluster = Cluster::paused().await;
    let mut pipeline = pipeline(&cluster.frontend);
    let [a, b, c, d] = ["{far1}a", "{far1}b", "{far1}c", "{far1}d"];
    start(&mut pipeline, atomic("RENAME", &[a, b]));
    assert!(!pipeline.admits(&atomic("RENAME", &[c, a])));
    assert!(!pipeline.admits(&atomic("RENAME", &[b, c])));
    assert!(pipeline.admits(&atomic("RENAME", &[c, d])));
}

#[tokio::test]
async fn changes_of_one_counter_in_a_row_are_one_operation() {
    let cluster = Cluster::paused().await;
    let mut pipeline = pipeline(&cluster.frontend);
    for key in ["far1", "far1", "far1", "far2"] {
        assert_eq!(start(&mut pipeline, atomic("INCR", &[key])), None);
    }
    assert!(!pipeline.admits(&atomic("INCR", &["far1"])), "its batch has begun");
    is_silent_until(&mut pipeline, cluster.expect_waiting(&["far1", "far2"])).await;
    cluster.resume("far2");
    cluster.resume("far1");
    let count = |count| Answer::Output(shoal_proto::types::Output::Integer(count));
    assert_eq!(answers(&mut pipeline).await, [Answer::Each([1, 2, 3].map(count).into()), count(1)]);
    assert_eq!(cluster.atomic_operations(), 2);
}

#[tokio::test]
async fn different_edits_of_one_slot_are_one_operation_and_a_run_is_not() {
    let cluster = Cluster::start(1, &["far1", "far2"]).await;
    let operations = async |commands: &[(&'static str, &'static str)]| {
        let (mut pipeline, before) = (pipeline(&cluster.frontend), cluster.atomic_operations());
        for plan in commands.iter().map(|(name, key)| atomic(name, &[key])) {
            pipeline.admits(&plan).then(|| start(&mut pipeline, plan))?;
        }
        answers(&mut pipeline).await;
        Some(cluster.atomic_operations() - before)
    };
    let [a, b, c, other] = ["{far1}a", "{far1}b", "{far1}c", "far2"];
    assert_eq!(operations(&[("INCR", a), ("DECR", b), ("INCR", c), ("INCR", b)]).await, Some(1));
    assert_eq!(operations(&[("INCR", a), ("INCR", b)]).await, Some(2));
    assert_eq!(operations(&[("INCR", a), ("DECR", other)]).await, None);
    assert_eq!(
        operations(&[("INCR", other), ("INCR", b), ("DECR", c)]).await,
        None,
        "it would overtake the first"
    );
}
