//! Atomic operations, and the phases in which owners agree on them.

use super::{
    DecodeError,
    entry::{
        entries, entries_to_wire, is_collection, lock_mark, required_tag, required_version, value,
        value_to_wire,
    },
    expiry, expiry_to_wire, narrow, tag_to_wire,
};
use crate::types::{
    Accept, Decision, EditBallot, Key, KeyCopy, NamedKey, OperationNumber, Output, Patch, Prepare, Program,
    Promise, Receipt, ReplicaOp, Setback, Splice, Tag, UnixMillis, Vnode,
};
use crate::wire::replica::v1 as replica;
use bytes::Bytes;
use std::sync::Arc;

fn id_to_wire(id: u128) -> replica::OperationId {
    replica::OperationId { high: (id >> 64) as u64, low: id as u64 }
}

fn id(id: replica::OperationId) -> u128 {
    u128::from(id.high) << 64 | u128::from(id.low)
}

fn instant(millis: u64) -> Result<UnixMillis, DecodeError> {
    Ok(expiry(millis)?.unwrap_or_default())
}

fn keys_to_wire(program: &Program) -> Vec<replica::NamedKey> {
    let named = |NamedKey { name, key }: &NamedKey| replica::NamedKey {
        key: key.to_bytes(),
        name: (name != key.as_bytes()).then(|| name.clone()),
    };
    program.keys.iter().map(named).collect()
}

pub(super) fn query_to_wire(program: &Program, seed: u64) -> replica::Query {
    replica::Query { keys: keys_to_wire(program), arguments: program.arguments.clone(), seed }
}

pub(super) fn perform_to_wire(program: &Program, number: OperationNumber) -> replica::Perform {
    replica::Perform {
        keys: keys_to_wire(program),
        arguments: program.arguments.clone(),
        operation: Some(id_to_wire(number.id)),
        issued_ms: number.issued.0,
        repeat: number.is_repeat,
    }
}

pub(super) fn program(
    keys: Vec<replica::NamedKey>,
    arguments: Vec<Bytes>,
) -> Result<Arc<Program>, DecodeError> {
    let named = |replica::NamedKey { key, name }| {
        Ok(NamedKey { name: name.unwrap_or_else(|| key.clone()), key: Key::new(key)? })
    };
    Ok(Arc::new(Program {
        keys: keys.into_iter().map(named).collect::<Result<_, DecodeError>>()?,
        arguments,
    }))
}

pub(super) fn perform(perform: replica::Perform) -> Result<ReplicaOp, DecodeError> {
    let number = OperationNumber {
        id: id(perform.operation.ok_or(DecodeError::Missing("operation id"))?),
        issued: instant(perform.issued_ms)?,
        is_repeat: perform.repeat,
    };
    Ok(ReplicaOp::Perform(program(perform.keys, perform.arguments)?, number))
}

impl From<Output> for replica::Output {
    fn from(output: Output) -> Self {
        use replica::output::Kind;
        let each =
            |items: Vec<Output>| replica::Outputs { items: items.into_iter().map(Into::into).collect() };
        let kind = match output {
            Output::Nil => return Self { kind: None },
            Output::Integer(number) => Kind::Integer(number),
            Output::Bulk(bytes) => Kind::Bulk(bytes),
            Output::Status(text) => Kind::Status(text),
            Output::Error(text) => Kind::Error(text),
            Output::NilArray => Kind::NilArray(true),
            Output::Double(text) => Kind::Double(text),
            Output::Array(items) => Kind::Array(each(items)),
            Output::Set(items) => Kind::Set(each(items)),
            Output::Map(items) => Kind::Map(each(items)),
            Output::Pairs(items) => Kind::Pairs(each(items)),
        };
        Self { kind: Some(kind) }
    }
}

impl From<replica::Output> for Output {
    fn from(output: replica::Output) -> Self {
        use replica::output::Kind;
        let each = |outputs: replica::Outputs| outputs.items.into_iter().map(Into::into).collect();
        match output.kind {
            None => Self::Nil,
            Some(Kind::Integer(number)) => Self::Integer(number),
            Some(Kind::Bulk(bytes)) => Self::Bulk(bytes),
            Some(Kind::Status(text)) => Self::Status(text),
            Some(Kind::Error(text)) => Self::Error(text),
            Some(Kind::NilArray(_)) => Self::NilArray,
            Some(Kind::Double(text)) => Self::Double(text),
            Some(Kind::Array(items)) => Self::Array(each(items)),
            Some(Kind::Set(items)) => Self::Set(each(items)),
            Some(Kind::Map(items)) => Self::Map(each(items)),
            Some(Kind::Pairs(items)) => Self::Pairs(each(items)),
        }
    }
}

impl From<Decision> for replica::Decision {
    fn from(decision: Decision) -> Self {
        use replica::decision::Kind;
        let (kind, maybe) = match decision {
            Decision::Done(output) => (Kind::Done(output.into()), false),
            Decision::Read(entry) => (Kind::Read(replica::Decided { entry: entry.map(Into::into) }), false),
            Decision::TooOld(through) => (Kind::TooOldMs(through.0), false),
            Decision::Failed { why, maybe } => (Kind::Failed(replica::Setback::from(why).into()), maybe),
        };
        Self { kind: Some(kind), maybe }
    }
}

impl TryFrom<replica::Decision> for Decision {
    type Error = DecodeError;

    fn try_from(decision: replica::Decision) -> Result<Self, DecodeError> {
        use replica::decision::Kind;
        Ok(match decision.kind.ok_or(DecodeError::Missing("decision"))? {
            Kind::Done(output) => Self::Done(output.into()),
            Kind::Read(read) => Self::Read(read.entry.map(TryInto::try_into).transpose()?),
            Kind::TooOldMs(through) => Self::TooOld(instant(through)?),
            Kind::Failed(why) => {
                let why = replica::Setback::try_from(why).unwrap_or_default().into();
                Self::Failed { why, maybe: decision.maybe }
            }
        })
    }
}

impl From<Setback> for replica::Setback {
    fn from(why: Setback) -> Self {
        match why {
            Setback::Unknown => Self::Unknown,
            Setback::Interrupted => Self::Interrupted,
            Setback::Unavailable => Self::Unavailable,
            Setback::Reused => Self::Reused,
            Setback::Full => Self::Full,
            Setback::TooLarge => Self::TooLarge,
        }
    }
}

impl From<replica::Setback> for Setback {
    fn from(why: replica::Setback) -> Self {
        match why {
            replica::Setback::Unknown => Self::Unknown,
            replica::Setback::Interrupted => Self::Interrupted,
            replica::Setback::Unavailable => Self::Unavailable,
            replica::Setback::Reused => Self::Reused,
            replica::Setback::Full => Self::Full,
            replica::Setback::TooLarge => Self::TooLarge,
        }
    }
}

impl From<EditBallot> for replica::EditBallot {
    fn from(ballot: EditBallot) -> Self {
        Self { tag: ballot.tag.to_bits(), floor: tag_to_wire(ballot.floor) }
    }
}

pub(super) fn ballot(ballot: Option<replica::EditBallot>) -> Result<EditBallot, DecodeError> {
    let ballot = ballot.ok_or(DecodeError::Missing("ballot"))?;
    Ok(EditBallot { tag: required_tag(ballot.tag)?, floor: Tag::from_bits(ballot.floor) })
}

impl From<&Prepare> for replica::Prepare {
    fn from(prepare: &Prepare) -> Self {
        let keys = prepare.keys.iter();
        Self {
            vnode: prepare.vnode.0.into(),
            ballot: Some(prepare.ballot.into()),
            keys: keys
                .map(|(key, known)| replica::Read {
                    key: key.to_bytes(),
                    known: known.map(Into::into),
                    peek: false,
                })
                .collect(),
            operations: prepare.operations.iter().copied().map(id_to_wire).collect(),
            issued_ms: prepare.issued.0,
        }
    }
}

impl TryFrom<replica::Prepare> for Prepare {
    type Error = DecodeError;

    fn try_from(prepare: replica::Prepare) -> Result<Self, DecodeError> {
        let key = |replica::Read { key, known, .. }| {
            Ok((Key::new(key)?, known.map(TryInto::try_into).transpose()?))
        };
        Ok(Self {
            vnode: Vnode(narrow("vnode", prepare.vnode)?),
            ballot: ballot(prepare.ballot)?,
            keys: prepare.keys.into_iter().map(key).collect::<Result<_, DecodeError>>()?,
            operations: prepare.operations.into_iter().map(id).collect(),
            issued: instant(prepare.issued_ms)?,
        })
    }
}

impl From<Promise> for replica::Promise {
    fn from(promise: Promise) -> Self {
        let copy = |copy: KeyCopy| replica::KeyCopy {
            version: Some(copy.version.into()),
            collection: is_collection(copy.value.as_ref()),
            lock: lock_mark(copy.value.as_ref()),
            value: copy.value.map(value_to_wire),
            evicted: copy.is_evicted,
            accepted: copy.is_accepted,
        };
        let receipts = promise.receipts.iter();
        Self {
            votes: promise.votes,
            copies: promise.copies.into_iter().map(|held| held.map(copy).unwrap_or_default()).collect(),
            receipts: receipts.map(|(ballot, receipt)| receipt_to_wire(Some(*ballot), receipt)).collect(),
            horizon: tag_to_wire(promise.horizon),
        }
    }
}

impl TryFrom<replica::Promise> for Promise {
    type Error = DecodeError;

    fn try_from(promise: replica::Promise) -> Result<Self, DecodeError> {
        let copy = |copy: replica::KeyCopy| {
            let Some(version) = copy.version else { return Ok(None) };
            let (version, value) =
                (version.try_into()?, copy.value.map(|bytes| value(bytes, copy.collection)).transpose()?);
            let value = value.map(|it| it.with_lock_mark(copy.lock, &version));
            Ok(Some(KeyCopy { version, value, is_evicted: copy.evicted, is_accepted: copy.accepted }))
        };
        let accepted = |sent: replica::Receipt| Ok((required_tag(sent.ballot)?, receipt(sent)?));
        Ok(Self {
            votes: promise.votes,
            copies: promise.copies.into_iter().map(copy).collect::<Result<_, DecodeError>>()?,
            receipts: promise.receipts.into_iter().map(accepted).collect::<Result<_, DecodeError>>()?,
            horizon: Tag::from_bits(promise.horizon),
        })
    }
}

impl From<&Accept> for replica::Accept {
    fn from(accept: &Accept) -> Self {
        Self {
            vnode: accept.vnode.0.into(),
            ballot: Some(accept.ballot.into()),
            entries: entries_to_wire(accept.entries.clone()),
            patches: accept.patches.iter().map(patch_to_wire).collect(),
            receipts: accept.receipts.iter().map(|receipt| receipt_to_wire(None, receipt)).collect(),
            horizon: tag_to_wire(accept.horizon),
        }
    }
}

impl TryFrom<replica::Accept> for Accept {
    type Error = DecodeError;

    fn try_from(accept: replica::Accept) -> Result<Self, DecodeError> {
        Ok(Self {
            vnode: Vnode(narrow("vnode", accept.vnode)?),
            ballot: ballot(accept.ballot)?,
            entries: entries(accept.entries)?,
            patches: accept.patches.into_iter().map(patch).collect::<Result<_, _>>()?,
            receipts: accept.receipts.into_iter().map(receipt).collect::<Result<_, _>>()?,
            horizon: Tag::from_bits(accept.horizon),
        })
    }
}

impl Accept {
    /// Its message, for an owner that hands it over or stores it.
    #[doc(hidden)]
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        prost::Message::encode_to_vec(&replica::Accept::from(self))
    }

    /// The reverse of [`Accept::encode`]; `None` for other bytes.
    #[doc(hidden)]
    #[must_use]
    pub fn decode(bytes: Bytes) -> Option<Self> {
        <replica::Accept as prost::Message>::decode(bytes).ok()?.try_into().ok()
    }
}

fn patch_to_wire(patch: &Patch) -> replica::Patch {
    let splice = |Splice { by_score, place, removed, inserted }| replica::Splice {
        by_score,
        place,
        removed,
        inserted,
    };
    replica::Patch {
        key: patch.key.to_bytes(),
        base: Some(patch.base.into()),
        tag: patch.tag.to_bits(),
        key_expiry: expiry_to_wire(patch.key_expiry),
        splices: patch.splices.iter().cloned().map(splice).collect(),
    }
}

fn patch(patch: replica::Patch) -> Result<Patch, DecodeError> {
    let splice = |replica::Splice { by_score, place, removed, inserted }| Splice {
        by_score,
        place,
        removed,
        inserted,
    };
    Ok(Patch {
        key: Key::new(patch.key)?,
        base: required_version(patch.base)?,
        tag: required_tag(patch.tag)?,
        key_expiry: expiry(patch.key_expiry)?,
        splices: patch.splices.into_iter().map(splice).collect(),
    })
}

fn receipt_to_wire(ballot: Option<Tag>, receipt: &Receipt) -> replica::Receipt {
    replica::Receipt {
        operation: Some(id_to_wire(receipt.operation)),
        fingerprint: receipt.fingerprint,
        keys: receipt.keys.to_vec(),
        output: receipt.output.clone().map(Into::into),
        ballot: tag_to_wire(ballot),
    }
}

fn receipt(receipt: replica::Receipt) -> Result<Arc<Receipt>, DecodeError> {
    Ok(Arc::new(Receipt {
        operation: id(receipt.operation.ok_or(DecodeError::Missing("operation id"))?),
        fingerprint: receipt.fingerprint,
        keys: receipt.keys[..].into(),
        // A receipt outlives its message by far.
        output: receipt.output.map(|output| Output::from(output).detached()),
    }))
}
