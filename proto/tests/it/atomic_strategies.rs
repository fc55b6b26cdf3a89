//! Any message of atomic operations.

use crate::strategies::{key, stamped, tag, value, version};
use proptest::{collection::vec, option::of, prelude::*, sample::select};
use shoal_proto::types::{
    Accept, Decision, EditBallot, KeyCopy, NamedKey, OperationNumber, Output, Prepare, Program, Promise,
    Receipt, Refusal, ReplicaAnswer, ReplicaOp, Setback, UnixMillis, Value, Vnode,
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
        any::<i64>().prop_map(Output::Integer),
        value().prop_map(|value| Output::Bulk(value.into_bytes())),
        "[A-Z]{0,4}".prop_map(Output::Status),
        "[A-Z]{0,4}".prop_map(Output::Error),
    ];
    leaf.prop_recursive(2, 8, 3, |inner| vec(inner, 0..3).prop_map(Output::Array)).boxed()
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
    let accept = (round(), vec((key(), stamped()), 0..3), vec(receipt(), 0..3), of(tag())).prop_map(
        |((vnode, ballot), entries, receipts, horizon)| {
            ReplicaOp::Accept(Arc::new(Accept { vnode, ballot, entries, receipts, horizon }))
        },
    );
    prop_oneof![perform, prepare, accept].boxed()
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
    let copy = (version(), of(value()), any::<[bool; 2]>()).prop_map(
        |(version, value, [is_evicted, is_accepted])| KeyCopy { version, value, is_evicted, is_accepted },
    );
    let promise = (any::<bool>(), vec(of(copy), 0..3), vec((tag(), receipt()), 0..3), of(tag()))
        .prop_map(|(votes, copies, receipts, horizon)| Promise { votes, copies, receipts, horizon });
    prop_oneof![
        decision.prop_map(ReplicaAnswer::Decision),
        promise.prop_map(ReplicaAnswer::Promise),
        Just(ReplicaAnswer::Accepted),
        edit_ballot().prop_map(|promised| ReplicaAnswer::Refused(Refusal::Outbid(promised))),
    ]
    .boxed()
}
