use super::*;
use crate::{
    atomic::{
        Reply::*,
        Request::*,
        Sighting,
        collection::{Collection, Command, Kind},
    },
    content::{KeyId, WriteId},
    evidence::Incident,
    fault::FaultKind,
    history::SimTime,
    invariants::testing::{at_ms, evidence, tag, tenures},
};
use shoal_proto::types::Consistency;
use std::{ops::Range, time::Duration};

const ONE_MORE: Request = Add(1, None);
const SECOND: Duration = Duration::from_secs(1);

/// Times are milliseconds.
type Call = (Range<u64>, Request, Reply);

fn exchanges(calls: &[Call]) -> Vec<Exchange> {
    let exchange = |((time, request, reply), sequence): (Call, u32)| Exchange {
        id: WriteId { client: 1, sequence, key: KeyId(1) },
        via: Some(0),
        level: Consistency::Quorum,
        start: SimTime(at_ms(time.start)),
        end: SimTime(at_ms(time.end)),
        request,
        reply,
        is_pipelined: false,
    };
    calls.iter().cloned().zip(1..).map(exchange).collect()
}

fn broken_in(evidence: &Evidence, calls: &[Call]) -> Vec<String> {
    check_all(evidence, &exchanges(calls)).into_iter().map(|violation| violation.invariant).collect()
}

fn broken(calls: &[Call]) -> Vec<String> {
    broken_in(&evidence(Vec::new()), calls)
}

/// After `before`, the last call may be told `right` and not `wrong`.
#[track_caller]
fn told(before: &[Call], (time, request): (Range<u64>, Request), right: Reply, wrong: Reply) {
    let with = |reply| broken(&[before, &[(time.clone(), request, reply)]].concat());
    assert_eq!(with(right), [""; 0]);
    let judge = if matches!(request, Typed(..)) { "collections" } else { "atomicity" };
    assert!(with(wrong).contains(&judge.to_owned()));
}

/// Why a search through so many `orders` cannot explain the `last` call.
fn verdict(before: &[Call], last: Call, orders: usize) -> Option<&'static str> {
    let calls = exchanges(&[before, &[last]].concat());
    linearizable::unexplained(&evidence(Vec::new()), &calls, KeyId(1), orders).map(|(_, verdict)| verdict)
}

fn failed(maybe: bool) -> Reply {
    Failed { maybe, error: String::new() }
}

fn value(value: u64) -> Reply {
    Value(Sighting { value, revision: value })
}

fn swap(old: Option<u64>, new: u64) -> Request {
    Swap { old: old.map(|value| Sighting { value, revision: value }), new: Some(new), ttl: None }
}

#[test]
fn only_calls_that_overlap_may_change_places() {
    told(&[(0..9, ONE_MORE, Number(2))], (1..2, ONE_MORE), Number(1), Number(3));
    told(&[(0..1, ONE_MORE, Number(1))], (2..3, Read), value(1), No);
    told(&[(0..9, ONE_MORE, Number(1)), (1..2, Read, value(1))], (3..4, Read), value(1), No);
}

#[test]
fn a_call_in_doubt_takes_effect_once_at_most_and_a_refused_one_never() {
    let before = [(0..1, ONE_MORE, failed(true)), (2..3, ONE_MORE, Number(1))];
    told(&before, (4..5, Read), value(1), value(3));
    told(&before, (4..5, Read), value(2), value(3));
    told(&[(0..1, ONE_MORE, failed(false))], (2..3, Read), No, value(1));
    told(&[(4..5, ONE_MORE, failed(true))], (2..3, Read), No, value(1));
    told(&vec![(0..1, ONE_MORE, failed(true)); 25], (2..3, Read), value(25), value(26));
}

/// Slow links hold many calls back, and a leader then runs them all.
#[test]
fn late_increments_are_found_among_many_writes_in_doubt() {
    let writes = (1..=60).map(|write| (0..1, Write(Some(write * 10_000), None), failed(true)));
    let increments =
        [ONE_MORE, Add(1, Some(SECOND))].map(|request| vec![(0..1, request, failed(true)); 15]).concat();
    let last = (2..3, Write(Some(5_000), None), Written(tag(1)));
    let before: Vec<Call> = writes.chain(increments).chain([last]).collect();
    let verdict = |count, orders| verdict(&before, (4..5, ONE_MORE, Number(count)), orders);
    assert_eq!(verdict(5_031, linearizable::ORDERS), None);
    assert_eq!(verdict(5_032, linearizable::ORDERS), Some(linearizable::NO_ORDER));
    assert_eq!(verdict(5_031, 1), Some(linearizable::GAVE_UP));
}

/// An owner that is out of memory leaves many writes in doubt, and `EXISTS` does not tell which has taken effect.
#[test]
fn writes_in_doubt_that_nobody_reads_stand_for_each_other() {
    let writes = (1..=60).map(|write| (0..1, Write(Some(write), None), failed(true)));
    let looks = (1..9).flat_map(|it| [(4 * it..4 * it, Exists, Yes), (4 * it + 2..4 * it + 2, Flush, Yes)]);
    let before = Vec::from_iter(writes.chain(looks));
    assert_eq!(verdict(&before, (50..51, Read, value(99)), 1_000), Some(linearizable::NO_ORDER));
}

#[test]
fn a_doubled_increment_does_not_pass_for_a_late_one() {
    let amount = |call: u64| call + (1 << (20 + call % 23));
    let before: Vec<Call> = (1..=60).map(|call| (0..1, Add(amount(call), None), failed(true))).collect();
    let before = [before, vec![(2..3, Add(amount(99), None), Number(amount(99)))]].concat();
    let late = amount(99) + [3, 11, 19, 24, 40, 58].map(amount).iter().sum::<u64>();
    let verdict = |sum| verdict(&before, (4..5, Read, value(sum)), linearizable::ORDERS);
    assert_eq!([late, 2 * amount(99)].map(verdict), [None, Some(linearizable::NO_ORDER)]);
}

/// A long partition leaves many increments in doubt. The order of those that took effect must not matter.
#[test]
fn a_sum_of_twenty_late_increments_is_decided() {
    let amount = |call: u64| 2 * call + (1 << (20 + call % 23));
    let before: Vec<Call> = (1..=38).map(|call| (0..1, Add(amount(call), None), failed(true))).collect();
    let late: u64 = (10..30).map(amount).sum();
    let verdict = |sum| verdict(&before, (4..5, Read, value(sum)), linearizable::ORDERS);
    assert_eq!([late, late + 1].map(verdict), [None, Some(linearizable::NO_ORDER)]);
}

#[test]
fn one_compare_and_set_wins_and_only_one_by_revision_may_fail_without_reason() {
    let created = (0..1, swap(None, 10), value(10));
    told(
        &[created.clone(), (2..5, swap(Some(10), 20), value(20))],
        (3..4, swap(Some(10), 30)),
        No,
        value(30),
    );
    told(&[created, (2..3, swap(Some(10), 20), No)], (4..5, Read), value(10), value(20));
    told(&[], (0..1, swap(None, 10)), value(10), No);
}

#[test]
fn a_plain_write_loses_only_to_a_plain_write_with_a_larger_tag() {
    let write = |time, number| (time, Write(Some(number), None), Written(tag(number)));
    told(&[write(0..1, 20), write(2..3, 10)], (4..5, Read), value(20), No);
    told(
        &[write(0..1, 10), (2..3, ONE_MORE, Number(11)), write(4..5, 20)],
        (6..7, Read),
        value(20),
        value(11),
    );
}

/// The judges that object to `commands` as one pipeline.
fn broken_by_pipeline(level: Consistency, commands: &[(Request, Reply)]) -> Vec<String> {
    let calls: Vec<Call> = commands.iter().cloned().map(|(request, reply)| (0..1, request, reply)).collect();
    let pipelined = |call| Exchange { level, is_pipelined: true, ..call };
    let calls: Vec<_> = exchanges(&calls).into_iter().map(pipelined).collect();
    check_all(&evidence(Vec::new()), &calls).into_iter().map(|violation| violation.invariant).collect()
}

#[test]
fn the_commands_of_a_pipeline_keep_their_order() {
    let (set, delete) = (|value| (Write(Some(value), None), Yes), (Write(None, None), Yes));
    let broken = |commands: &[_]| broken_by_pipeline(Consistency::Quorum, commands);
    let right = [(Read, No), set(1), set(2), (Read, value(2)), (Exists, Yes), delete.clone(), (Exists, No)];
    assert_eq!(broken(&right), [""; 0]);
    assert_eq!(broken(&[(Write(Some(1), None), failed(true)), set(2), (Read, value(1))]), [""; 0]);
    assert_eq!(broken(&[set(1), set(2), (Read, value(1))]), ["atomicity"]);
    assert_eq!(broken(&[(Read, value(1)), set(1)]), ["atomicity"]);
    assert_eq!(broken(&[set(1), delete, (Exists, Yes)]), ["atomicity"]);
    assert_eq!(broken(&[set(1), (Expire(Some(60 * SECOND)), Yes), (Exists, No)]), ["atomicity"]);
}

#[test]
fn a_read_at_one_may_be_stale_but_finds_only_what_was_written_before() {
    let set = |value, reply| (Write(Some(value), None), reply);
    let broken = |commands: &[_]| broken_by_pipeline(Consistency::One, commands);
    assert_eq!(broken(&[set(1, Yes), set(2, Yes), (Read, value(1)), (Read, No)]), [""; 0]);
    assert_eq!(broken(&[(Read, value(1)), set(1, Yes)]), ["nothing invented"]);
    assert_eq!(broken(&[set(1, failed(false)), (Read, value(1))]), ["nothing invented"]);
}

#[test]
fn a_lock_is_held_until_it_expires_and_never_again() {
    let locked = [(0..1, Lock(SECOND), Number(7))];
    told(&locked, (500..501, Lock(SECOND)), No, Number(8));
    told(&locked, (500..501, Unlock(6)), No, Yes);
    told(&locked, (1_500..1_501, Lock(SECOND)), Number(8), No);
    told(&[locked[0].clone(), (900..901, Read, No)], (902..903, Renew(7, SECOND)), No, Yes);
}

#[test]
fn a_read_may_miss_a_value_that_is_renewed_as_it_expires() {
    let renewed = |at: u64| {
        broken(&[
            (0..1, Lock(SECOND), Number(7)),
            (at..at + 9, Renew(7, SECOND), Yes),
            (at + 1..at + 2, Read, No),
        ])
    };
    assert_eq!(renewed(995), [""; 0]);
    assert_eq!(renewed(100), ["atomicity"]);
}

#[test]
fn an_increment_in_doubt_may_follow_an_eviction() {
    let calls = [(0..1, ONE_MORE, Number(1)), (2..3, Add(5, None), failed(true)), (4..5, Read, value(5))];
    assert_eq!(broken(&calls), ["atomicity"]);
    assert_eq!(broken_in(&Evidence { evicts: true, ..evidence(Vec::new()) }, &calls), [""; 0]);
}

#[test]
fn a_flush_or_an_eviction_resets_counts_and_no_tokens() {
    let (flush, evicting) =
        ((2..3, Flush, Written(tag(1))), Evidence { evicts: true, ..evidence(Vec::new()) });
    let twice = [(0..1, ONE_MORE, Number(1)), (4..5, ONE_MORE, Number(1))];
    assert_eq!(broken(&twice), ["unique counts", "atomicity"]);
    assert_eq!(broken_in(&evicting, &twice), [""; 0]);
    told(&[twice[0].clone(), flush.clone()], (4..5, ONE_MORE), Number(1), Number(2));
    for (token, expected) in [(6, &["fencing tokens"][..]), (7, &["fencing tokens"]), (8, &[])] {
        let calls = [(0..1, Lock(SECOND), Number(7)), flush.clone(), (4..5, Lock(SECOND), Number(token))];
        assert_eq!(broken_in(&evicting, &calls), expected);
    }
}

fn on(kind: Kind) -> impl Fn(Command) -> Request {
    move |command| Typed(Collection { kind, width: 0 }, command)
}

fn members(members: &[u64]) -> Reply {
    Members(members.iter().map(|member| (*member, 1)).collect())
}

#[test]
fn no_edit_of_a_collection_is_lost_doubled_or_invented() {
    let (hash, set) = (on(Kind::Hash), on(Kind::Set));
    let before = [(0..1, hash(Command::Add(1)), Number(1)), (2..3, hash(Command::Add(2)), failed(true))];
    for wrong in [members(&[2]), members(&[1, 1]), members(&[1, 3]), Members(vec![(1, 1), (2, 2)])] {
        told(&before, (4..5, hash(Command::GetAll)), members(&[2, 1]), wrong);
    }
    told(&before, (4..5, hash(Command::Add(1))), Number(2), Number(1));
    told(&before, (4..5, hash(Command::Remove(1))), Yes, No);
    let added = (0..1, set(Command::Add(1)), Yes);
    for (removal, reply) in [(set(Command::Remove(1)), Yes), (Write(None, None), Written(tag(1)))] {
        told(&[added.clone(), (2..3, removal, reply)], (4..5, set(Command::Get(1))), No, members(&[1]));
    }
    told(&[added], (2..3, set(Command::Add(1))), No, Yes);
}

#[test]
fn a_list_gives_each_member_once_and_in_order() {
    let list = on(Kind::List);
    let (push, pop) = (|member| list(Command::Add(member)), list(Command::Pop));
    let calls =
        [(0..1, push(1), Yes), (2..5, push(2), Yes), (3..4, push(3), Yes), (6..7, pop, members(&[1]))];
    told(&calls[..3], (6..7, list(Command::GetAll)), members(&[1, 3, 2]), members(&[2, 1, 3]));
    told(&calls[..3], (6..7, pop), members(&[1]), members(&[2]));
    told(&calls, (8..9, pop), members(&[3]), members(&[1]));
    told(&calls, (8..9, pop), members(&[2]), No);
}

#[test]
fn four_of_five_are_acknowledged_where_a_majority_stands() {
    let judged = |acknowledged: u64, nodes: &[usize]| {
        let reply = |call| if call <= acknowledged { Number(call) } else { failed(false) };
        let calls: Vec<Call> =
            (1..=100).map(|call| (2 * call..2 * call + 1, ONE_MORE, reply(call))).collect();
        let (from, to) = (SimTime(0), SimTime(u64::MAX));
        let incidents = vec![Incident { kind: FaultKind::Pause, nodes: nodes.to_vec(), from, to }];
        broken_in(
            &Evidence { incidents, tenures: tenures(&[(0, &[0, 1, 2])]), ..evidence(Vec::new()) },
            &calls,
        )
    };
    assert_eq!(judged(80, &[1]), [""; 0]);
    assert_eq!(judged(79, &[1]), ["availability"]);
    assert_eq!(judged(0, &[1, 2]), [""; 0]);
}
