use super::{
    evidence::{Evidence, UNKNOWN},
    proposal::{Circumstances, Operation, Proposal, propose},
};
use crate::Goal;
use shoal_commands::{
    TimeLimit,
    program::Call,
    touch,
    transaction::{self, Bundle},
};
use shoal_peer::round::Promise;
use shoal_proto::types::{
    Decision, EditBallot, Entry, Key, KeyCopy, MAX_VALUE_BYTES, OperationNumber, Output, Owners, Program,
    Receipt, Setback, Tag, UnixMillis, Value, WriterId,
};
use std::sync::Arc;

const NOW: u64 = 100;
const FLOOR: u64 = 10;
const ISSUED: u64 = 50;
const LATER: Option<UnixMillis> = Some(UnixMillis(900));

fn tag(millis: u64) -> Tag {
    Tag::from_ticks(Tag::first_tick(UnixMillis(millis)), WriterId::member(1).unwrap()).unwrap()
}

fn key(name: &'static str) -> Key {
    Key::new(name).unwrap()
}

fn plain(written: u64, value: &'static str) -> Entry {
    Entry::live(tag(written), 0, None, Value::new(value).unwrap())
}

fn edit(written: u64, ballot: u64, value: &'static str) -> Entry {
    Entry::edit(tag(written), tag(ballot), Some((Value::new(value).unwrap(), None)))
}

/// The promise of an owner that holds `entry` under "a", and nothing under "b".
fn holding(entry: &Entry) -> Promise {
    let copy = KeyCopy {
        version: entry.version(),
        value: entry.value().cloned(),
        is_evicted: false,
        is_accepted: true,
    };
    Promise { copies: vec![Some(copy), None], ..empty() }
}

fn empty() -> Promise {
    Promise { votes: true, copies: vec![None, None], ..Promise::default() }
}

fn but(mut promise: Promise, change: impl Fn(&mut KeyCopy)) -> Promise {
    promise.copies.iter_mut().flatten().for_each(change);
    promise
}

fn operation(id: u128, program: Program) -> Operation {
    Operation {
        program: Call::new(Arc::new(program)),
        number: OperationNumber { id, issued: UnixMillis(ISSUED), is_repeat: false },
    }
}

fn add(id: u128) -> Operation {
    operation(id, Program::on(key("a"), "INCRBY", ["1".into()]))
}

fn read() -> Operation {
    operation(0, Program::read(key("a")))
}

fn repeat(mut operation: Operation) -> Operation {
    operation.number.is_repeat = true;
    operation
}

/// `promise` with a receipt which says that `add(1)` answered 7 under ballot 60.
fn with_receipt(promise: Promise, keys: &[&'static str]) -> Promise {
    let keys = keys.iter().map(|name| Receipt::hash(&key(name))).collect();
    let receipt = Receipt {
        operation: 1,
        fingerprint: add(1).program.fingerprint(),
        keys,
        output: Some(Output::Integer(7)),
    };
    Promise { receipts: vec![(tag(60), Arc::new(receipt))], ..promise }
}

fn evidence(promises: &[Promise]) -> Evidence {
    let owners = Owners::from_slice(&[0, 1, 2]);
    Evidence {
        ballot: EditBallot { tag: tag(NOW), floor: Some(tag(FLOOR)) },
        keys: vec![key("a"), key("b")].into(),
        goal: Goal { targets: owners.clone(), quorums: [(owners, 2)].into_iter().collect() },
        promises: (0..).zip(promises.iter().cloned()).collect(),
        writers: Default::default(),
        has_regions: false,
        owners: 3,
        may_have_evicted: false,
        must_hold: None,
        void: Vec::new(),
        findings: Vec::new(),
    }
}

#[test]
fn a_leader_that_rebuilds_goes_by_the_completeness_of_the_others() {
    use shoal_peer::Completeness::{Complete, Evicted};
    let is_unsure = |votes, completeness| {
        let mut evidence = evidence(&[Promise { votes, ..empty() }]);
        evidence.add(1, Promise { completeness, ..empty() });
        evidence.may_be_elsewhere(0)
    };
    assert_eq!([Some(Complete), Some(Evicted), None].map(|it| is_unsure(false, it)), [false, true, true]);
    assert!(!is_unsure(true, None));
}

#[test]
fn a_query_that_misses_in_a_full_cache_needs_the_other_owners() {
    let lacks_owners = |may_have_evicted| {
        let evidence = Evidence { may_have_evicted, ..evidence(&[empty(), empty()]) };
        propose(&evidence, &[operation(1, command("HGETALL a"))], calm(), |_| None).lacks_owners
    };
    assert_eq!([false, true].map(lacks_owners), [false, true]);
}

fn round(promises: &[Promise], operations: &[Operation]) -> Proposal {
    propose(&evidence(promises), operations, calm(), |_| None)
}

fn calm() -> Circumstances {
    Circumstances { now: UnixMillis(NOW), ..Circumstances::default() }
}

/// `promise` of an owner that has taken part in a round of another leader since the operations were issued.
fn contested(promise: Promise) -> Promise {
    Promise { rival: Some(tag(ISSUED)), ..promise }
}

fn imported(entry: Entry) -> Entry {
    let ballot = entry.rank().exported().touched_at;
    entry.touched_at(ballot)
}

fn evicted(promise: Promise) -> Promise {
    but(promise, |copy| (copy.is_evicted, copy.value, copy.version.value_hash) = (true, None, 0))
}

/// A command whose only key is "a".
fn command(line: &'static str) -> Program {
    Program { keys: vec![key("a").into()], arguments: line.split(' ').map(Into::into).collect() }
}

fn count(count: i64) -> Decision {
    Decision::Done(Output::Integer(count))
}

#[test]
fn a_batch_makes_one_edit_above_its_base_and_under_later_writes() {
    let made = round(&[holding(&plain(20, "5")), holding(&plain(20, "5"))], &[add(1), read(), add(2)]);
    let result = edit(20, NOW, "7");
    assert_eq!(made.decisions.to_vec(), [count(6), Decision::Read(Some(result.clone())), count(7)]);
    assert!(plain(20, "5") < result && result < plain(21, "0"));
    assert_eq!((made.bases, made.edits, made.receipts.len()), (vec![], vec![(key("a"), result)], 2));
}

#[test]
fn a_change_of_expiry_tells_the_tag_of_a_value_that_its_round_has_created() {
    let expire = touch::program(key("a"), Some(UnixMillis::MAX), 0..=i64::MAX, false);
    let operations = [add(1), operation(2, expire)];
    for (floor, flush) in [(None, None), (Some(tag(FLOOR)), None), (None, Some(tag(40)))] {
        let evidence =
            Evidence { ballot: EditBallot { tag: tag(NOW), floor }, ..evidence(&[empty(), empty()]) };
        let made = propose(&evidence, &operations, calm(), |_| flush);
        let Decision::Done(output) = &made.decisions[1] else { panic!("{:?}", made.decisions) };
        assert_eq!(touch::changed_tag(output), Some(made.edits[0].1.rank().tag), "{floor:?}, {flush:?}");
    }
}

#[test]
fn a_later_ballot_wins_whatever_the_expiries() {
    let expiring = Entry::edit(tag(20), tag(30), Some((Value::default(), Some(UnixMillis(900)))));
    assert!(expiring.clone().as_of(UnixMillis(900)) < edit(20, 31, "") && edit(20, 29, "") < expiring);
}

#[test]
fn an_edit_outranks_dropped_tombstones_and_the_last_flush() {
    assert_eq!(round(&[empty(), empty()], &[add(1)]).edits[0].1, edit(FLOOR, NOW, "1"));
    assert_eq!(round(&[holding(&plain(5, "1")), empty()], &[add(1)]).edits[0].1, edit(FLOOR, NOW, "2"));
    let flushed = propose(&evidence(&[empty(), empty()]), &[add(1)], calm(), |_| Some(tag(40)));
    assert_eq!(Some(flushed.edits[0].1.rank().tag), tag(40).next());
}

#[test]
fn a_round_that_changes_nothing_stores_only_what_a_later_round_could_miss() {
    let (written, edited) = (plain(20, "5"), edit(20, 60, "5"));
    let expired = Entry::live(tag(20), 0, Some(UnixMillis(NOW)), Value::default());
    let (again, gone) = (Some(edit(20, NOW, "5")), Some(Entry::edit(tag(20), tag(NOW), None)));
    for (promises, base, stored) in [
        ([holding(&written), holding(&written)], None, None),
        ([holding(&written), empty()], Some(written.clone()), None),
        ([holding(&edited), holding(&edited)], None, None),
        ([holding(&edited), holding(&written)], None, again.clone()),
        ([holding(&edited), but(holding(&edited), |copy| copy.is_accepted = false)], None, again.clone()),
        ([holding(&edited), evicted(holding(&edited))], None, again),
        ([holding(&written), evicted(holding(&edited))], None, gone.clone()),
        ([evicted(holding(&written)), empty()], None, None),
        ([holding(&expired), holding(&expired)], None, gone),
    ] {
        let Proposal { mut bases, mut edits, .. } = round(&promises, &[read()]);
        assert_eq!((bases.pop().unzip().1, edits.pop().unzip().1), (base, stored), "{promises:?}");
    }
}

#[test]
fn with_regions_an_expired_write_becomes_its_tombstone_and_no_edit() {
    let expired = Entry::live(tag(5), 0, Some(UnixMillis(NOW)), Value::default());
    let tombstone = expired.clone().as_of(UnixMillis(NOW));
    for (other, spread) in [(&expired, vec![(key("a"), tombstone.clone())]), (&tombstone, vec![])] {
        let evidence = Evidence { has_regions: true, ..evidence(&[holding(&tombstone), holding(other)]) };
        let made = propose(&evidence, &[read()], calm(), |_| None);
        assert_eq!((made.bases, made.edits), (spread, vec![]));
    }
}

#[test]
fn a_repeat_runs_only_where_no_earlier_attempt_can_have_taken_effect() {
    let (its, later) = (holding(&edit(20, 60, "7")), holding(&edit(20, 70, "30")));
    let knows = |promise: &Promise| with_receipt(promise.clone(), &["a"]);
    let forgetful = Promise { horizon: Some(tag(ISSUED)), ..later.clone() };
    for (promises, decision) in [
        (vec![later.clone(), later.clone()], count(31)),
        (vec![knows(&later), knows(&later)], count(7)),
        (vec![knows(&its), empty()], count(7)),
        (vec![knows(&its), later.clone()], UNKNOWN),
        (vec![knows(&its), later.clone(), later.clone()], count(31)),
        (vec![knows(&its), later.clone(), Promise { votes: false, ..later.clone() }], UNKNOWN),
        (vec![with_receipt(its, &["a", "b"]), empty(), empty()], UNKNOWN),
        (vec![later.clone(), forgetful], Decision::TooOld(UnixMillis(ISSUED))),
    ] {
        assert_eq!(round(&promises, &[repeat(add(1))]).decisions.to_vec(), [decision], "{promises:?}");
    }
    let other = operation(1, Program::on(key("a"), "INCRBY", ["2".into()]));
    let reused = round(&[knows(&later), later], &[other]);
    assert_eq!(
        (reused.decisions.to_vec(), reused.edits),
        (vec![Decision::Failed { why: Setback::Reused, maybe: false }], vec![])
    );
}

#[test]
fn a_repeat_leaves_a_receipt_even_if_it_fails() {
    let text = [holding(&plain(20, "text")), holding(&plain(20, "text"))];
    assert_eq!(round(&text, &[add(1)]).edits, []);
    let repeated = round(&text, &[repeat(add(1))]);
    assert_eq!((repeated.edits, repeated.receipts.len()), (vec![], 1));
}

#[test]
fn a_repeat_that_changes_nothing_outranks_a_rival_round_unless_that_could_undo_another_region() {
    let failed = [repeat(operation(1, command("SETNX a mine")))];
    for (base, has_regions, is_stored) in [
        (plain(20, "v"), false, true),
        (edit(20, 30, "v"), true, true),
        (plain(20, "v"), true, false),
        (imported(edit(20, 30, "v")), true, false),
    ] {
        let evidence = Evidence { has_regions, ..evidence(&[holding(&base), contested(holding(&base))]) };
        let made = propose(&evidence, &failed, calm(), |_| None);
        let expected = match is_stored {
            true => (vec![count(0)], vec![(key("a"), edit(20, NOW, "v"))]),
            false => (vec![UNKNOWN], vec![]),
        };
        assert_eq!((made.decisions.to_vec(), made.edits), expected, "{base:?}");
    }
}

#[test]
fn a_repeated_read_needs_no_edit_and_no_receipt() {
    let forgetful = Promise { horizon: Some(tag(NOW)), ..contested(holding(&plain(20, "5"))) };
    for line in [
        "GET a",
        "SHOAL.WATCH a",
        "SHOAL.EXEC 0 2 GET a 2 TTL a",
        "EVAL_RO return(1) 1 a",
        "SHOAL.AS user +@all EVAL_RO return(1) 1 a",
    ] {
        let made = round(&[forgetful.clone(), forgetful.clone()], &[repeat(operation(1, command(line)))]);
        assert!(matches!(made.decisions[..], [Decision::Done(_)]), "{line}");
        assert_eq!((made.edits, made.receipts), (vec![], vec![]), "{line}");
    }
}

#[test]
fn an_operation_of_a_void_round_runs_again_unless_the_round_builds_on_it() {
    let (its, flushed) = (with_receipt(holding(&edit(20, 60, "7")), &["a"]), with_receipt(empty(), &["a"]));
    for (witness, void, decision) in [(&flushed, 60, count(1)), (&flushed, 70, UNKNOWN), (&its, 60, count(7))]
    {
        let evidence = Evidence { void: vec![tag(void)], ..evidence(&[empty(), witness.clone()]) };
        assert_eq!(propose(&evidence, &[repeat(add(1))], calm(), |_| None).decisions.to_vec(), [decision]);
    }
}

#[test]
fn receipts_of_two_rounds_at_two_owners_are_no_quorum() {
    let first = with_receipt(empty(), &["a"]);
    let second = Promise { receipts: vec![(tag(70), first.receipts[0].1.clone())], ..empty() };
    let restarted = Promise { horizon: Some(tag(70)), ..empty() };
    for (third, void, decision) in [
        (Some(empty()), vec![], count(1)),
        (Some(restarted.clone()), vec![], Decision::TooOld(UnixMillis(70))),
        (Some(restarted), vec![tag(70), tag(60)], count(1)),
        (None, vec![tag(70)], UNKNOWN),
        (None, vec![tag(70), tag(60)], count(1)),
    ] {
        let promises = Vec::from_iter([second.clone(), first.clone()].into_iter().chain(third));
        let evidence = Evidence { void, ..evidence(&promises) };
        let made = propose(&evidence, &[repeat(add(1))], calm(), |_| None);
        assert_eq!(made.decisions.to_vec(), [decision], "{evidence:?}");
    }
}

#[test]
fn a_receipt_at_one_owner_beside_its_leader_is_decided() {
    let later = holding(&edit(20, 70, "30"));
    for (leader, decision) in [(2, count(7)), (0, UNKNOWN)] {
        let mut evidence = evidence(&[with_receipt(later.clone(), &["a"]), later.clone()]);
        evidence.writers.push((leader, tag(60).writer()));
        assert_eq!(propose(&evidence, &[repeat(add(1))], calm(), |_| None).decisions.to_vec(), [decision]);
    }
}

#[test]
fn a_restarted_owner_stops_a_repeat_only_if_the_round_needs_it() {
    let (old, new) = (holding(&edit(20, 30, "5")), holding(&edit(20, 60, "6")));
    let restarted = |promise: &Promise| Promise { horizon: Some(tag(60)), ..promise.clone() };
    let too_old = Decision::TooOld(UnixMillis(60));
    for (promises, decision) in [
        (vec![old.clone(), restarted(&old)], too_old.clone()),
        (vec![old.clone(), restarted(&old), old.clone()], count(6)),
        // Its edit may be that of the first attempt.
        (vec![old.clone(), restarted(&new), old.clone()], too_old),
    ] {
        assert_eq!(round(&promises, &[repeat(add(1))]).decisions.to_vec(), [decision]);
    }
}

#[test]
fn a_receipt_keeps_an_output_of_any_size() {
    let large = Entry::live(tag(20), 0, None, Value::new(vec![0; MAX_VALUE_BYTES]).unwrap());
    let made = round(&[holding(&large), holding(&large)], &[operation(1, command("GETDEL a"))]);
    assert!(made.receipts[0].output.is_some());
}

#[test]
fn a_repeat_whose_output_found_no_room_beside_another_tries_again() {
    let mut full = with_receipt(holding(&edit(20, 60, "7")), &["a"]);
    let (ballot, known) = full.receipts.remove(0);
    let other =
        Receipt { operation: 2, output: Some(Output::Bulk(vec![0; 9_000].into())), ..(*known).clone() };
    let bare = Receipt { output: None, ..(*known).clone() };
    full.receipts = [other, bare].map(|receipt| (ballot, Arc::new(receipt))).into();
    let again = Decision::Failed { why: Setback::Interrupted, maybe: true };
    assert_eq!(round(&[full.clone(), full], &[repeat(add(1))]).decisions.to_vec(), [again]);
}

#[test]
fn a_watched_key_that_is_missing_has_changed_if_it_has_a_newer_tombstone_or_may_have_had_one() {
    const WATCHED: u64 = 5_000;
    let run = |program, millis, held: Option<u64>, dropped: Option<u64>| {
        let promise = held.map_or_else(empty, |deleted| holding(&Entry::tombstone(tag(deleted))));
        let mut evidence = evidence(&[promise.clone(), promise]);
        evidence.ballot.tag = tag(millis);
        let circumstances = Circumstances { dropped: dropped.map(tag), ..calm() };
        propose(&evidence, &[operation(1, program)], circumstances, |_| None).decisions.remove(0)
    };
    for (before, after, dropped, has_changed) in [
        (None, None, None, false),
        (None, Some(WATCHED + 1), None, true),
        (None, Some(WATCHED - 100), None, true),
        (None, Some(20), None, false),
        (Some(WATCHED - 1), Some(WATCHED - 1), None, false),
        (Some(WATCHED - 1), Some(WATCHED), None, true),
        (Some(WATCHED - 1), None, Some(WATCHED - 1), false),
        (None, None, Some(WATCHED + 1), true),
    ] {
        let keys = vec![key("a").into()];
        let Decision::Done(Output::Array(state)) =
            run(transaction::watch(keys.clone()), WATCHED, before, None)
        else {
            panic!("WATCH has failed")
        };
        let exec = Bundle::default().finish(&transaction::watched(keys, &state).unwrap()).unwrap();
        let is_refused = run(exec, 9 * WATCHED, after, dropped) == Decision::Done(Output::Nil);
        assert_eq!(is_refused, has_changed, "{before:?} {after:?} {dropped:?}");
    }
}

#[test]
fn a_receipt_goes_on_with_its_undecided_edit_and_keeps_its_output_if_all_its_keys_do() {
    for (keys, output) in [(&["a"][..], Some(Output::Integer(7))), (&["a", "b"], None)] {
        let forgetful = Promise { horizon: Some(tag(80)), ..empty() };
        let made = round(&[with_receipt(holding(&edit(20, 60, "7")), keys), forgetful], &[read()]);
        let carried: Vec<_> =
            made.receipts.iter().map(|receipt| (receipt.operation, receipt.output.clone())).collect();
        assert_eq!(carried, [(1, output)]);
    }
}

#[test]
fn the_horizon_of_a_restarted_owner_spreads_only_if_nobody_has_accepted_the_base() {
    let (accepted, restarted) = (holding(&edit(20, 60, "7")), Promise { horizon: Some(tag(80)), ..empty() });
    let horizon = |holder| round(&[restarted.clone(), holder], &[read()]).horizon;
    assert_eq!(horizon(accepted.clone()), None);
    assert_eq!(horizon(Promise { horizon: Some(tag(55)), ..accepted.clone() }), Some(tag(55)));
    assert_eq!(horizon(but(accepted, |copy| copy.is_accepted = false)), Some(tag(60)));
}

#[test]
fn a_leader_that_reads_may_ask_alone_stores_the_edit_that_it_tells_of() {
    let promises = [empty(), holding(&edit(20, 60, "7")), holding(&edit(20, 60, "7"))];
    for (must_hold, edits) in [(None, 0), (Some(0), 1)] {
        let made = propose(&Evidence { must_hold, ..evidence(&promises) }, &[read()], calm(), |_| None);
        assert_eq!(made.edits.len(), edits);
    }
}

#[test]
fn a_value_whose_revision_was_told_changes_no_more_in_its_round() {
    let telling = operation(2, touch::program(key("a"), LATER, 0..=i64::MAX, true));
    let made = round(&[empty(), empty()], &[add(1), telling, read(), add(3)]);
    let touched = Entry::edit(tag(FLOOR), tag(NOW), Some((Value::new("1").unwrap(), LATER)));
    assert_eq!((made.decisions.len(), made.edits), (3, vec![(key("a"), touched)]));
}

#[test]
fn what_one_message_cannot_hold_waits_for_the_next_round_or_is_refused() {
    let mut large = holding(&Entry::live(tag(20), 0, None, Value::new(vec![0; MAX_VALUE_BYTES]).unwrap()));
    large.copies[1] = large.copies[0].clone();
    let touching = |id, name| operation(id, touch::program(key(name), LATER, 0..=i64::MAX, false));
    let made = round(&[large.clone(), large], &[touching(1, "a"), touching(2, "b")]);
    assert_eq!((made.decisions.len(), made.edits.len()), (1, 1));
    let left_out = round(&[but(holding(&plain(20, "5")), |copy| copy.value = None), empty()], &[add(1)]);
    assert_eq!(left_out.decisions.to_vec(), [Decision::Failed { why: Setback::TooLarge, maybe: false }]);
}

#[test]
fn a_long_script_whose_time_is_over_changes_nothing_and_a_short_one_goes_on() {
    #[derive(Debug)]
    struct Over;
    impl TimeLimit for Over {
        fn is_over(&self) -> bool {
            true
        }
    }
    let script = |turns: u32| {
        let source = format!(
            "local n = redis.call('INCR', 'a') pcall(function() for _ = 1, {turns} do end end) return n"
        );
        let arguments = vec!["EVAL".into(), source.into(), "1".into(), "a".into()];
        operation(turns.into(), Program { keys: vec![key("a").into()], arguments })
    };
    let (promises, scripts) = ([holding(&plain(FLOOR, "0")), empty()], [script(1_000), script(100_000)]);
    assert_eq!(round(&promises, &scripts).decisions.to_vec(), [count(1), count(2)]);
    let made = propose(
        &evidence(&promises),
        &scripts,
        Circumstances { time_limit: Some(Arc::new(Over)), ..calm() },
        |_| None,
    );
    let late = Output::Error("ERR Script exceeded the limit of its time and changed nothing".into());
    assert_eq!(made.decisions.to_vec(), [count(1), Decision::Done(late.clone())]);
    assert_eq!(made.edits, [(key("a"), edit(FLOOR, NOW, "1"))]);

    // A transaction fails as a whole, so that its coordinator may run it again.
    let mut bundle = shoal_commands::transaction::Bundle::default();
    scripts.iter().for_each(|script| bundle.push(&script.program).unwrap());
    let transaction = [operation(1, bundle.finish(&[]).unwrap())];
    let circumstances = Circumstances { time_limit: Some(Arc::new(Over)), ..calm() };
    let made = propose(&evidence(&promises), &transaction, circumstances, |_| None);
    assert_eq!((made.decisions.to_vec(), made.edits), (vec![Decision::Done(late)], Vec::new()));
}

#[test]
fn the_losers_of_a_lock_share_the_round_after_that_of_its_winner() {
    let callers = [1, 2, 3].map(|id| operation(id, Program::on(key("a"), "SETNX", ["mine".into()])));
    let first = round(&[empty(), empty()], &callers);
    assert_eq!(first.decisions.to_vec(), [count(1)]);
    let taken = holding(&first.edits[0].1);
    assert_eq!(round(&[taken.clone(), taken], &callers[1..]).decisions.to_vec(), [count(0), count(0)]);
}

#[test]
fn a_deletion_outranks_a_settled_value_that_only_an_owner_outside_the_round_holds() {
    let made = round(&[empty(), empty()], &[operation(1, Program::on(key("a"), "GETDEL", []))]);
    assert_eq!(made.decisions.to_vec(), [Decision::Done(Output::Nil)]);
    assert!(made.edits[0].1.value().is_none() && made.edits[0].1 > plain(FLOOR, "kept"));
}

/// The evidence of a round after a search, in which the third owner has made this promise.
fn after_search(late: Option<Promise>, promises: &[Promise]) -> Evidence {
    let evicting = |promises: &[Promise]| Evidence { may_have_evicted: true, ..evidence(promises) };
    let mut search = evicting(&[empty(), empty()]);
    assert!(search.seeks(0));
    late.into_iter().for_each(|promise| search.add(2, promise));
    Evidence { findings: vec![search.about(&[0]).finding(0).unwrap()], ..evicting(promises) }
}

#[test]
fn a_finding_ends_the_search_for_its_key_until_that_changes() {
    let state = |evidence: Evidence| (evidence.seeks(0), evidence.may_be_elsewhere(0), evidence.seeks(1));
    assert_eq!(state(after_search(Some(empty()), &[empty(), empty()])), (false, false, true));
    assert_eq!(state(after_search(None, &[empty(), empty()])), (false, true, true));
    let evicted = but(holding(&plain(90, "1")), |copy| (copy.is_evicted, copy.value) = (true, None));
    assert_eq!(state(after_search(Some(empty()), &[empty(), evicted])), (true, true, true));
}

#[test]
fn an_edit_builds_on_what_a_search_has_found_unless_a_quorum_has_something_newer() {
    let answer = |late, promises: &[Promise], operation| {
        propose(&after_search(Some(late), promises), &[operation], calm(), |_| None).decisions[0].clone()
    };
    let (done, nothing) = (|count| Decision::Done(Output::Integer(count)), [empty(), empty()]);
    assert_eq!(answer(holding(&plain(5, "41")), &nothing, add(1)), done(42));
    assert_eq!(answer(holding(&plain(5, "41")), &[empty(), holding(&plain(90, "1"))], add(1)), done(2));
    // The slow owner alone has the result of the first attempt.
    assert_eq!(answer(with_receipt(holding(&edit(5, 60, "7")), &["a"]), &nothing, repeat(add(1))), done(7));
}
