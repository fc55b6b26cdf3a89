use super::*;
use crate::round::{AcceptKind, Intent, Promise, TransactionState};
use proptest::{collection::vec, option, prelude::*};
use shoal_proto::types::{
    Accept, Collection, EditBallot, Element, Entry, Key, KeyCopy, NamedKey, Output, Patch, Prepare, Program,
    Receipt, Value, ValueType, Version, WriteAnswer,
};
use std::{fmt::Debug, sync::Arc};

fn tag() -> impl Strategy<Value = Tag> {
    (1..u64::MAX).prop_map(|bits| Tag::from_bits(bits).unwrap())
}

fn expiry() -> impl Strategy<Value = Option<UnixMillis>> {
    option::of((1..=UnixMillis::MAX.0).prop_map(UnixMillis))
}

prop_compose! {
    fn version()(
        tag in tag(), expires_at in expiry(), touched_at in option::of(tag()), (touch, dead, value_hash) in any::<(u16, bool, u64)>()
    ) -> Version {
        Version { tag, touch, expires_at, touched_at, dead, value_hash }
    }
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..40)
}

proptest! {
    #[test]
    fn operations_arrive_as_they_were_packed(
        parts in vec((0..7, any::<(u16, u64)>(), bytes(), tag(), expiry(), bytes()), 0..8)
    ) {
        let mut packed = OpsMut::with_capacity(0);
        let mut sent = Vec::new();
        for (kind, (vnode, fence), key, tag, expires_at, value) in &parts {
            let (tag, expires_at, flag) = (*tag, *expires_at, value.len() % 2 == 0);
            let actions = [
                Action::Read,
                Action::ReadVersion { with_hash: flag },
                Action::Query { message: value, with_hash: flag },
                Action::Write { tag, expires_at, value, is_above_one: flag },
                Action::Fill { tag, expires_at, value },
                Action::Delete(tag),
                Action::Touch(Touch { tag, count: *vnode % 100, expires_at, stamp: Tag::FIRST, value_hash: *fence }),
            ];
            let op = Op { vnode: Vnode(*vnode), fence: *fence, key, action: actions[*kind as usize] };
            prop_assert_eq!(packed.push(&op), sent.len());
            sent.push(Some(op));
        }
        let ops = packed.take();
        prop_assert_eq!(ops.iter().collect::<Vec<_>>(), sent);
    }

    #[test]
    fn answers_arrive_as_they_were_packed(
        parts in vec((0..7, version(), any::<[bool; 3]>(), bytes()), 0..8)
    ) {
        let (mut packed, mut sent) = (AnswersMut::default(), Vec::new());
        for (kind, version, [votes, vouches, is_collection], value) in &parts {
            let answer = [
                Answer::Apart,
                Answer::Large,
                Answer::Abstains,
                Answer::Nothing { evicted: version.touched_at, completeness: None },
                Answer::Nothing { evicted: version.touched_at, completeness: Some(crate::Completeness::Declined) },
                Answer::Held(Held { version: *version, votes: *votes, vouches: *vouches, is_collection: *is_collection }, value),
                Answer::Written(WriteAnswer { superseded_by: None, was_live: *votes }),
                Answer::Written(WriteAnswer { superseded_by: Some(*version), was_live: *votes }),
            ][*kind as usize];
            packed.push(answer, []);
            sent.push(answer);
        }
        let answers = Answers::new(packed.as_bytes().to_vec().into(), sent.len());
        sent.push(Answer::Apart);
        prop_assert_eq!((0..sent.len()).map(|place| answers.get(place)).collect::<Vec<_>>(), sent);
    }

    /// Small numbers make lengths and kinds that nearly fit.
    #[test]
    fn any_bytes_decode_to_valid_values(bytes in vec(prop_oneof![4 => Just(0), 2 => 0..48_u8, 1 => any::<u8>()], 0..200)) {
        let ops = Ops(bytes.clone().into());
        for (_, entry) in ops.iter().flatten().filter_map(|op| ops.written(&op)) {
            prop_assert!(entry.rank().expires_at <= Some(UnixMillis::MAX));
        }
        drop((Source::copy::<Prepare>(&bytes), Source::copy::<Promise>(&bytes), Source::copy::<Program>(&bytes)));
        let action = Action::Round(Phase::Guess, Packet { bytes: &ops.0 });
        let op = Op { vnode: Vnode(0), fence: 0, key: &[], action };
        ops.rounds(&op).into_iter().for_each(|mut rounds| while rounds.next_guess().is_some() {});
        let answers = Answers::new(bytes.into(), 8);
        for place in 0..9 {
            if let Answer::Held(held, _) = answers.get(place) {
                prop_assert!(held.version.expires_at <= Some(UnixMillis::MAX));
            }
        }
    }
}

#[test]
fn an_unknown_kind_spoils_only_its_own_operation() {
    let read = Op { vnode: Vnode(1), fence: 2, key: b"k", action: Action::Read };
    let mut packed = OpsMut::with_capacity(0);
    packed.push(&read);
    packed.push(&read);
    let mut bytes = packed.as_bytes().to_vec();
    bytes[4] = u8::MAX;
    assert_eq!(Ops(bytes.into()).iter().collect::<Vec<_>>(), [None, Some(read)]);
}

#[test]
fn an_expiry_at_the_epoch_stays_in_the_past() {
    assert_eq!(Unread(&expiry_bytes(Some(UnixMillis(0)))).expiry(), Some(Some(UnixMillis(1))));
}

/// `message` arrives as it was packed, and no part of it passes for the whole.
#[track_caller]
fn travels<T: Packed + PartialEq + Debug>(message: T) {
    let mut bytes = Vec::new();
    message.pack(&mut bytes);
    assert_eq!(Source::copy(&bytes), Some(message));
    assert!((0..bytes.len()).all(|len| Source::copy::<T>(&bytes[..len]).is_none()));
}

fn edits_travel(edits @ Edits { accept, previous, follows }: &Edits) {
    let (mut message, mut ops) = (EditsMut::new(accept.ballot, *previous), OpsMut::with_capacity(0));
    for (place, (key, entry)) in accept.entries.iter().enumerate() {
        message.push_entry((place > 0).then_some(key), entry);
    }
    accept.patches.iter().for_each(|patch| message.push_patch(patch));
    accept.receipts.iter().for_each(|receipt| message.push_receipt(receipt));
    ops.push(&Op {
        vnode: accept.vnode,
        fence: follows.map_or(0, Tag::to_bits),
        key: accept.entries[0].0.as_bytes(),
        action: message.action(),
    });
    let ops = ops.take();
    assert_eq!(ops.edits(&ops.iter().next().unwrap().unwrap()).as_ref(), Some(edits));
}

/// Sends `guess` and its edits in a shared round, beside others, and alone.
fn rounds_travel(guess: &Guess) {
    let keys = vec![(Key::new("other").unwrap(), None)];
    let other = |vnode, has_edits: bool| Guess {
        prepare: Prepare { vnode, keys: keys.clone(), operations: vec![u128::MAX / 3], ..guess.prepare },
        accept: guess
            .accept
            .as_ref()
            .filter(|_| has_edits)
            .map(|it| Accept { vnode, ..(**it).clone() }.into()),
        ..*guess
    };
    let shared = [guess.clone(), other(Vnode(8), true), other(Vnode(9), false), other(Vnode(7), true)];
    let (fence, intent) = (|vnode: Vnode| u64::MAX - u64::from(vnode.0 % 2), Intent::default());
    let read = |messages: Vec<RoundMessage<'_>>, cut: usize| {
        let (mut packed, mut bytes, mut read) = (OpsMut::with_capacity(0), Vec::new(), Vec::new());
        let mut op = RoundMessage::pack(messages.iter().copied(), fence, &mut bytes)?;
        let Action::Round(phase, packet) = &mut op.action else { panic!("{op:?}") };
        let phase = *phase;
        packet.bytes = &packet.bytes[..packet.bytes.len().checked_sub(cut)?];
        packed.push(&op);
        let ops = packed.take();
        let mut rounds = ops.rounds(&ops.iter().next()??)?;
        assert!(rounds.heads().eq(messages.iter().map(|it| it.head())));
        for message in &messages {
            let fence = fence(message.head().0);
            read.push(match (phase, *message) {
                (Phase::Guess, RoundMessage::Guess(sent)) => rounds.next_guess()? == (fence, sent),
                (Phase::Accept, RoundMessage::Accept(sent, _)) => {
                    rounds.next_accept()? == (fence, sent, intent)
                }
                _ => false,
            });
        }
        Some(!read.contains(&false))
    };
    let guesses = Vec::from_iter(shared.iter().map(RoundMessage::Guess));
    let accepts =
        shared.iter().flat_map(|it| &it.accept).map(|it| RoundMessage::Accept(it, intent)).collect();
    for messages in [guesses, accepts] {
        assert_eq!(read(messages.clone(), 0), Some(true));
        assert_eq!(read(messages[..1].to_vec(), 0), Some(true));
        assert!((1..2_000).all(|cut| read(messages.clone(), cut).is_none()));
    }
}

#[test]
fn one_verdict_stands_for_all_that_are_the_same() {
    use Verdict::{Accepted, Apart, Refused};
    let mut packed = AnswersMut::default();
    packed.push_verdicts(&[Accepted; 3]);
    packed.push_verdicts(&[Refused, Apart, Accepted]);
    let answers = Answers::new(packed.into_bytes(), 2);
    assert_eq!(answers.get(0), Answer::Accepted);
    let each = [0, 1, 2, 3].map(|place| answers.get(1).at(place));
    assert_eq!(each, [Answer::Refused, Answer::Apart, Answer::Accepted, Answer::Apart]);
}

#[test]
fn atomic_operations_and_their_rounds_arrive_as_they_were_packed() {
    let [tag, later] = [7, 9].map(|bits| Tag::from_bits(bits).unwrap());
    let (key, ballot, vnode) =
        (Key::new("k").unwrap(), EditBallot { tag: later, floor: Some(tag) }, Vnode(3));
    let list = |names: &[&[u8]]| {
        let list = Collection::of(ValueType::List, names.iter().map(|name| Element::named(name)).collect());
        Entry::edit(tag, later, Some((list.try_into().unwrap(), Some(UnixMillis(5)))))
    };
    let string = Entry::live(tag, 2, None, Value::new("v").unwrap());
    let texts = [Output::Status, Output::Error, Output::Double].map(|text| text("1".into()));
    let leaves =
        [&texts[..], &[Output::Nil, Output::NilArray, Output::Integer(-1), Output::Bulk("b".into())]]
            .concat();
    let lists = [Output::Array, Output::Set, Output::Map, Output::Pairs].map(|list| list(leaves.clone()));
    let output = Some(Output::Array(lists.into()));
    let receipt =
        Arc::new(Receipt { operation: u128::MAX / 3, fingerprint: 4, keys: [1, 2, 3][..].into(), output });
    let copy = KeyCopy {
        version: string.version(),
        value: string.value().cloned(),
        is_evicted: false,
        is_accepted: true,
    };
    let keys = vec![(key.clone(), Some(copy.version)), (key.clone(), None)];
    let accept = Accept {
        vnode,
        ballot,
        entries: [string, list(&[b"a"]), Entry::edit(tag, later, None)].map(|it| (key.clone(), it)).into(),
        patches: vec![Patch::between(&key, &list(&[b"a"]), &list(&[b"a", b"b"])).unwrap()],
        receipts: vec![receipt.clone()],
        horizon: None,
    };
    let prepare = Prepare { vnode, ballot, keys, operations: vec![1, 2], issued: UnixMillis(6) };
    edits_travel(&Edits { accept: accept.clone(), previous: Some(tag), follows: Some(Tag::FIRST) });
    let accept = Arc::new(accept);
    for kind in [AcceptKind::Store, AcceptKind::Stage, AcceptKind::Commit] {
        travels(Intent { kind, is_finishing: true, is_at_one: false });
    }
    for state in [TransactionState::Cleared, TransactionState::Staged, TransactionState::Committed] {
        travels(state);
    }
    let guess = Guess { prepare, accept: Some(accept.clone()), previous: Some(tag), cleared: Some(later) };
    rounds_travel(&guess);
    travels(Promise {
        votes: true,
        copies: vec![Some(copy), None],
        receipts: vec![(tag, receipt)],
        horizon: Some(tag),
        guessed: vec![tag],
        rival: Some(later),
        transaction: Some((later, TransactionState::Staged)),
        unfinished: Some(accept),
        completeness: None,
        is_full: false,
    });
    let keys = vec![key.clone().into(), NamedKey { name: "name".into(), key }];
    travels(Program { keys, arguments: vec!["DEL".into(), "".into()] });
}

#[test]
fn completeness_follows_a_promise_of_protocol_5() {
    use crate::{Completeness::*, message::packed};
    let old = Promise { votes: true, copies: vec![None], ..Promise::default() };
    for completeness in [Complete, Declined, Evicted] {
        let new =
            Promise { completeness: Some(completeness), is_full: completeness == Declined, ..old.clone() };
        assert!(packed(&new).starts_with(&packed(&old)));
        assert_eq!(Source::copy(&packed(&new)), Some(new));
    }
}

#[test]
fn an_output_that_nests_without_end_is_malformed() {
    assert_eq!(Source::copy::<Output>(&[7, 1, 0, 0, 0].repeat(100_000)), None);
}
