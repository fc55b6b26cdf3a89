//! Any message of atomic operations.

use crate::strategies::{key, stamped, tag, value, version};
use proptest::{collection::vec, option::of, prelude::*, sample::select};
use shoal_proto::types::{
    Accept, Collection, Decision, EditBallot, Element, Entry, KeyCopy, NamedKey, OperationNumber, Output,
    Patch, Prepare, Program, Promise, Receipt, Refusal, ReplicaAnswer, ReplicaOp, Setback, UnixMillis, Value,
    ValueType, Vnode,
};
use std::sync::Arc;

pub(crate) fn edit_ballot() -> impl Strategy<Value = EditBallot> {
    (tag(), of(tag())).prop_map(|(tag, floor)| EditBallot { tag, floor })
}

fn instant() -> impl Strategy<Value = UnixMillis> {
    (0..=UnixMillis::MAX.0).prop_map(UnixMillis)
}

fn output() -> BoxedStrategy<Output> {
    let leaf = prop_oneof![
        Just(Output::Nil),
        Just(Output::NilArray),
        "[0-9]{1,4}".prop_map(Output::Double),
        any::<i64>().prop_map(Output::Integer),
        value().prop_map(|value| Output::Bulk(value.into_bytes())),
        "[A-Z]{0,4}".prop_map(Output::Status),
        "[A-Z]{0,4}".prop_map(Output::Error),
    ];
    let nestings = [Output::Array, Output::Set, Output::Map, Output::Pairs];
    leaf.prop_recursive(2, 8, 3, move |inner| {
        (0..4_usize, vec(inner, 0..3)).prop_map(move |(at, items)| nestings[at](items))
    })
    .boxed()
}

fn list() -> impl Strategy<Value = Value> {
    vec(key(), 1..4).prop_map(|items| {
        Collection::of(ValueType::List, items.iter().map(|item| Element::named(item.as_bytes())).collect())
            .try_into()
            .unwrap()
    })
}

fn edit() -> impl Strategy<Value = Entry> {
    (tag(), tag(), list())
        .prop_map(|(tag, ballot, list)| Entry::edit(tag, ballot, Some((list, Some(UnixMillis::MAX)))))
}

fn receipt() -> impl Strategy<Value = Arc<Receipt>> {
    (any::<(u128, u64)>(), vec(any::<u64>(), 0..3), of(output())).prop_map(
        |((operation, fingerprint), keys, output)| {
            Arc::new(Receipt { operation, fingerprint, keys: keys.into(), output })
        },
    )
}

pub(crate) fn op() -> BoxedStrategy<ReplicaOp> {
    let named = (of(key()), key())
        .prop_map(|(name, key)| NamedKey { name: name.as_ref().unwrap_or(&key).to_bytes(), key });
    let program = (vec(named, 0..3), vec(value().prop_map(Value::into_bytes), 0..3));
    let round = || (any::<u16>().prop_map(Vnode), edit_ballot());
    let perform = (program, any::<(u128, bool)>(), instant()).prop_map(
        |((keys, arguments), (id, is_repeat), issued)| {
            ReplicaOp::Perform(
                Arc::new(Program { keys, arguments }),
                OperationNumber { id, issued, is_repeat },
            )
        },
    );
    let prepare = (round(), vec((key(), of(version())), 0..3), vec(any::<u128>(), 0..3), instant()).prop_map(
        |((vnode, ballot), keys, operations, issued)| {
            ReplicaOp::Prepare(Arc::new(Prepare { vnode, ballot, keys, operations, issued }))
        },
    );
    let query = (key(), any::<u64>())
        .prop_map(|(key, seed)| ReplicaOp::Query(Arc::new(Program::on(key, "HLEN", [])), seed));
    let patch =
        (key(), edit(), edit()).prop_map(|(key, base, edit)| Patch::between(&key, &base, &edit).unwrap());
    let entries = vec((key(), prop_oneof![stamped(), edit()]), 0..3).boxed();
    let accept = (round(), entries, vec(patch, 0..2).boxed(), vec(receipt(), 0..3), of(tag())).prop_map(
        |((vnode, ballot), entries, patches, receipts, horizon)| {
            ReplicaOp::Accept(Arc::new(Accept { vnode, ballot, entries, patches, receipts, horizon }))
        },
    );
    prop_oneof![perform, query, prepare, accept].boxed()
}

pub(crate) fn answer() -> BoxedStrategy<ReplicaAnswer> {
    use Setback::{Full, Interrupted, Reused, TooLarge, Unavailable, Unknown};
    let setback = select(&[Full, Interrupted, Reused, TooLarge, Unavailable, Unknown][..]);
    let decision = prop_oneof![
        output().prop_map(Decision::Done),
        of(stamped()).prop_map(Decision::Read),
        instant().prop_map(Decision::TooOld),
        (setback, any::<bool>()).prop_map(|(why, maybe)| Decision::Failed { why, maybe }),
    ];
    let copy = (version(), of(prop_oneof![value(), list()].boxed()), any::<[bool; 2]>()).prop_map(
        |(version, value, [is_evicted, is_accepted])| KeyCopy { version, value, is_evicted, is_accepted },
    );
    let promise = (any::<bool>(), vec(of(copy), 0..3), vec((tag(), receipt()), 0..3), of(tag()))
        .prop_map(|(votes, copies, receipts, horizon)| Promise { votes, copies, receipts, horizon });
    prop_oneof![
        decision.prop_map(ReplicaAnswer::Decision),
        promise.prop_map(ReplicaAnswer::Promise),
        Just(ReplicaAnswer::Accepted),
        Just(ReplicaAnswer::Refused(Refusal::LacksBase)),
        edit_ballot().prop_map(|promised| ReplicaAnswer::Refused(Refusal::Outbid(promised))),
    ]
    .boxed()
}
