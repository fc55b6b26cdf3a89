//! One owner's part in rounds, message by message.

use super::{FenceCheck, Unconfirmed};
use crate::{LocalReplica, snapshot};
use shoal_membership::env::{ManualClock, MemorySnapshot};
use shoal_peer::{
    batch::{Edits, Guess, Verdict, fence},
    round::{AcceptKind, Intent, Promise, TransactionState},
};
use shoal_proto::types::{
    Accept, Cause, EditBallot, Entry, Key, Prepare, Receipt, Refusal, ReplicaAnswer, ReplicaOp, Settings,
    Tag, UnixMillis, Value, Vnode, WriterId,
};
use shoal_store::{EvictionPolicy, Found, Store, StoreConfig};
use std::{sync::Arc, time::Duration};

const VNODE: Vnode = Vnode(0);
const NOW: UnixMillis = UnixMillis(1_000);
const MEMORY: u64 = 1 << 20;
const STORE: Intent = Intent { kind: AcceptKind::Store, is_finishing: false, is_at_one: false };
const STAGE: Intent = Intent { kind: AcceptKind::Stage, ..STORE };
const COMMIT: Intent = Intent { kind: AcceptKind::Commit, ..STORE };

struct Owner(LocalReplica);

fn tag(millis: u64) -> Tag {
    Tag::from_ticks(Tag::first_tick(UnixMillis(millis)), WriterId::member(2).unwrap()).unwrap()
}

fn key(name: &'static str) -> Key {
    Key::new(name).unwrap()
}

fn edit(ballot: u64, bytes: usize) -> Entry {
    Entry::edit(tag(1), tag(ballot), Some((Value::new(vec![b'v'; bytes]).unwrap(), None)))
}

fn prepare(ballot: u64) -> Prepare {
    let ballot = EditBallot { tag: tag(ballot), floor: None };
    Prepare { vnode: VNODE, ballot, keys: vec![(key("a"), None)], operations: vec![1], issued: UnixMillis(1) }
}

/// Edits of "a", and of "b" with so many bytes.
fn transaction(ballot: u64, bytes: usize) -> Accept {
    let entries = vec![(key("a"), edit(ballot, 1)), (key("b"), edit(ballot, bytes))];
    let (ballot, receipts) = (prepare(ballot).ballot, Vec::new());
    Accept { vnode: VNODE, ballot, entries, patches: Vec::new(), receipts, horizon: None }
}

impl Owner {
    fn new() -> Self {
        Self(crate::testing::replica(MEMORY, NOW))
    }

    fn check(&self) -> FenceCheck<'static> {
        FenceCheck::Hash(fence(&self.0.cluster.view(), VNODE))
    }

    fn accept(&self, accept: &Accept, intent: Intent) -> Result<(), Refusal> {
        self.0.acceptor().accept(self.check(), accept, intent, NOW)
    }

    fn promise(&self, ballot: u64) -> Promise {
        self.0.acceptor().prepare(self.check(), &prepare(ballot), NOW, &mut Default::default()).unwrap()
    }

    fn write(&self, name: &'static str, entry: &Entry) {
        self.0.write_copy(&self.0.cluster.view(), VNODE, &key(name), entry, Cause::User, NOW).unwrap();
    }

    fn held(&self) -> [Option<Entry>; 2] {
        ["a", "b"].map(|name| self.0.store.peek(VNODE, &key(name), NOW))
    }

    fn handed_over(&self) -> Vec<Entry> {
        self.0
            .acceptor()
            .inquire(VNODE)
            .unfinished
            .unwrap()
            .entries
            .iter()
            .map(|(_, entry)| entry.clone())
            .collect()
    }
}

#[test]
fn a_refused_guess_is_never_accepted_later() {
    let (owner, base) = (Owner::new(), Entry::live(tag(1), 0, None, Value::new("base").unwrap()));
    let guess = |ballot| {
        let prepare = Prepare { keys: vec![(key("a"), Some(base.version()))], ..prepare(ballot) };
        let accept = Accept { entries: vec![(key("a"), edit(ballot, 1))], ..transaction(ballot, 1) };
        let guess = Guess { prepare, accept: Some(Arc::new(accept)), previous: None, cleared: None };
        owner.0.acceptor().witness(owner.check(), &guess, NOW)
    };
    assert_eq!(guess(10), Verdict::Refused);
    owner.write("a", &base);
    assert_eq!([guess(10), guess(11)], [Verdict::Refused, Verdict::Accepted]);
}

#[test]
fn a_copy_that_changes_nothing_leaves_the_horizon() {
    let owner = Owner::new();
    owner.accept(&transaction(10, 1), STORE).unwrap();
    for (copied, horizon) in [(9, None), (10, None), (11, Some(tag(11)))] {
        owner.0.acceptor().note_newer_copy(VNODE, &key("a"), &edit(copied, 1).rank());
        assert_eq!(owner.promise(20).horizon, horizon);
    }
}

#[test]
fn a_round_does_not_hide_that_the_receipt_of_an_edit_in_place_is_missing() {
    let owner = Owner::new();
    let with_receipt = |ballot: u64| {
        let receipt =
            Receipt { operation: ballot.into(), fingerprint: 0, keys: Default::default(), output: None };
        Accept { receipts: vec![Arc::new(receipt)], ..transaction(ballot, 1) }
    };
    let horizon_after = |ballot, previous: Option<u64>| {
        let edits = Edits { accept: with_receipt(ballot), previous: previous.map(tag), follows: None };
        assert!(owner.0.acceptor().store_edits(&owner.0.cluster.view(), &edits, NOW));
        owner.promise(ballot).horizon
    };
    assert_eq!([horizon_after(10, None), horizon_after(11, Some(10))], [None, None]);
    owner.accept(&with_receipt(13), STORE).unwrap();
    assert_eq!(horizon_after(14, Some(12)), Some(tag(12)));
}

#[test]
fn edits_in_place_are_stored_without_gaps_and_not_after_a_later_promise() {
    let owner = Owner::new();
    let stores = |ballot, follows: Option<u64>| {
        let edits = Edits { accept: transaction(ballot, 1), previous: None, follows: follows.map(tag) };
        owner.0.acceptor().store_edits(&owner.0.cluster.view(), &edits, NOW)
    };
    assert!(stores(10, None) && stores(11, Some(10)));
    assert!(!stores(13, Some(12)) && !stores(14, Some(13)) && stores(15, None));
    owner.promise(20);
    assert!(!stores(16, Some(15)));
    assert_eq!(owner.held(), [Some(edit(15, 1)), Some(edit(15, 1))]);
}

#[test]
fn unconfirmed_edits_are_hidden_from_copies_and_taken_back_without_the_writes_between_them() {
    let (owner, plain) = (Owner::new(), Entry::live(tag(1), 0, None, Value::new("plain").unwrap()));
    let made = [
        ("a", 10, Found::Nothing),
        ("b", 10, Found::Nothing),
        ("a", 11, Found::Held(plain.clone())),
        ("a", 12, Found::Held(edit(11, 1))),
    ];
    for (name, ballot, replaced) in made {
        let (key, edit, ballot) = (key(name), edit(ballot, 1), tag(ballot));
        owner.write(name, &edit);
        let edit = Unconfirmed::new(ballot, &(key, edit), replaced, None);
        owner.0.lanes().promises(VNODE).tails.push(VNODE, edit);
    }
    let copies = || {
        [("a", 12), ("b", 10)]
            .map(|(name, ballot)| owner.0.acceptor().confirmed(VNODE, &key(name), edit(ballot, 1)))
    };
    assert_eq!(copies(), [Some(plain.clone()), None]);
    owner.0.acceptor().discard_tail(VNODE);
    assert_eq!(owner.held(), [Some(plain), None]);
    assert_eq!(copies(), owner.held());
}

#[test]
fn only_a_copy_that_may_be_undecided_raises_the_horizon() {
    let owner = Owner::new();
    let stamp = owner.0.cluster.view().stamp(VNODE);
    owner.0.take_decided_hint(&key("a"), stamp.as_ref(), &edit(10, 1));
    assert_eq!((owner.promise(11).horizon, &owner.held()[0]), (None, &Some(edit(10, 1))));
    let _ = owner
        .0
        .handle(stamp.as_ref(), ReplicaOp::Write { key: key("a"), entry: edit(12, 1), cause: Cause::Round });
    assert_eq!(owner.promise(13).horizon, Some(tag(12)));
}

#[test]
fn a_round_keeps_its_receipts_when_an_owner_restarts_while_it_is_stored() {
    let (owner, keys) = (Owner::new(), [Receipt::hash(&key("a"))]);
    let receipt = Arc::new(Receipt { operation: 1, fingerprint: 7, keys: keys[..].into(), output: None });
    let accept = Accept { receipts: vec![receipt.clone()], ..transaction(10, 1) };
    let view = owner.0.acceptor().admit_round(owner.check(), VNODE, accept.ballot, [].iter()).unwrap();
    owner.0.cluster.observe_generation(&view.member(2).node_id, u64::MAX);
    assert_eq!(owner.0.acceptor().store_round(&view, &accept, STORE, NOW), Ok(()));
    let promise = owner.promise(11);
    assert_eq!((promise.horizon, &promise.receipts[0]), (None, &(tag(10), receipt)));
    assert_eq!(owner.held(), [Some(edit(10, 1)), Some(edit(10, 1))]);
}

#[test]
fn a_transaction_reaches_the_store_whole_and_only_with_its_commit() {
    let owner = Owner::new();
    for intent in [STAGE, COMMIT] {
        assert_eq!(owner.accept(&transaction(10, MEMORY as usize), intent), Err(Refusal::Full));
    }
    owner.accept(&transaction(11, 1), STAGE).unwrap();
    assert_eq!(owner.held(), [None, None]);
    owner.accept(&transaction(11, 1), COMMIT).unwrap();
    assert_eq!(owner.held(), [Some(edit(11, 1)), Some(edit(11, 1))]);
    assert_eq!(owner.promise(12).transaction, Some((tag(11), TransactionState::Committed)));

    // A value that does not fit counts as evicted, or no later round could begin.
    owner.accept(&transaction(13, MEMORY as usize), Intent { is_finishing: true, ..COMMIT }).unwrap();
    assert_eq!(owner.held(), [Some(edit(13, 1)), None]);
}

#[test]
fn an_owner_hands_over_nothing_that_was_deleted_or_flushed_since() {
    let (owner, deletion) = (Owner::new(), Entry::tombstone(tag(20)));
    owner.accept(&transaction(10, 1), STAGE).unwrap();
    owner.write("a", &deletion);
    assert_eq!(owner.handed_over(), [deletion.clone(), edit(10, 1)]);
    let flushed = Settings::new(tag(5).to_bits(), 0, Vec::new()).unwrap();
    owner.0.cluster.publish_record(Arc::new(owner.0.cluster.view().record().unwrap().with_settings(flushed)));
    assert_eq!(owner.handed_over(), [deletion, Entry::tombstone(Tag::FIRST)]);
}

#[test]
fn a_snapshot_keeps_the_last_round() {
    for (intent, kept) in [
        (STAGE, TransactionState::Staged),
        (COMMIT, TransactionState::Staged),
        (STORE, TransactionState::Cleared),
    ] {
        let (before, after, file) = (Owner::new(), Owner::new(), MemorySnapshot::default());
        before.accept(&transaction(10, 1), intent).unwrap();
        before.promise(20);
        let time = snapshot::KnownTime { at: before.0.now(), wall_ahead_us: 0 };
        let checksum = snapshot::save(&before.0, time, &file).unwrap();
        after.0.share_seed(&after.0.cluster.view());
        let resumed = snapshot::load(&file, checksum, &ManualClock::new(NOW), &after.0.store).unwrap();
        resumed.restore_promises(&after.0);
        assert_eq!((after.promise(30).transaction, after.held()), (Some((tag(10), kept)), before.held()));
        if kept == TransactionState::Staged {
            assert_eq!(after.handed_over(), [edit(10, 1), edit(10, 1)]);
        }
    }
}

#[test]
fn an_evicted_change_of_expiry_still_ends_its_value() {
    let (owner, value) = (Owner::new(), Value::new("value").unwrap());
    let touched = Entry::live(tag(1), 1, Some(UnixMillis(999)), value).touched_at(tag(2));
    let view = owner.0.cluster.view();
    owner.0.store.put_eviction_record(VNODE, owner.0.hash(&view, &key("a")), touched.rank(), NOW);
    let read = ReplicaOp::Read { key: key("a"), known: None };
    let ReplicaAnswer::Read(evicted) = owner.0.handle(view.stamp(VNODE).as_ref(), read) else { panic!() };
    assert_eq!(evicted.version, Some(touched.rank().expired()));
}

#[test]
fn a_full_owner_takes_the_base_that_a_read_has_to_decide() {
    let (policy, marker_life) = (EvictionPolicy::NoEviction, Duration::from_secs(60));
    let config =
        StoreConfig { max_bytes: MEMORY, policy, vnodes: 1, seed: 1, marker_life, marker_share: 0.1 };
    let owner = Owner(LocalReplica { store: Arc::new(Store::new(config)), ..Owner::new().0 });
    let plain = |millis| Entry::live(tag(millis), 0, None, Value::new(vec![b'v'; 10_000]).unwrap());
    let repair = |name: String| {
        let (view, key) = (owner.0.cluster.view(), Key::new(name).unwrap());
        owner.0.write_copy(&view, VNODE, &key, &plain(1), Cause::Repair, NOW)
    };
    let refusals = (0..1_000).filter(|number| repair(number.to_string()) == Err(Refusal::Full));
    assert!(refusals.count() > 0);
    let spread = Accept { entries: vec![(key("a"), plain(2))], ..transaction(10, 1) };
    assert_eq!(owner.accept(&spread, STORE), Err(Refusal::Full));
    owner.accept(&spread, Intent { is_finishing: true, ..STORE }).unwrap();
    assert_eq!(owner.held()[0], Some(plain(2)));
}
