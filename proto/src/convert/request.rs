//! What nodes ask each other for.

use super::{
    DecodeError, atomic,
    entry::{required_tag, required_version},
    expiry, expiry_to_wire, narrow, phase,
    ring::boxed_record,
    tag_to_wire, vnodes, vnodes_to_wire,
};
use crate::types::{
    Cause, Fence, Key, KeyDigests, KeyListing, Keyspace, Listed, Listing, NodeId, PlainWrite, PlainWrites,
    PullCursor, ReplicaOp, Round, RoundAction, Tag, ValueType, Vnode,
};
use crate::wire::replica::v1 as replica;
use std::sync::Arc;

impl From<Fence> for replica::Stamp {
    fn from(stamp: Fence) -> Self {
        Self { epoch: stamp.epoch, phase: stamp.phase.number(), generations: stamp.generations.into_vec() }
    }
}

impl TryFrom<replica::Stamp> for Fence {
    type Error = DecodeError;

    fn try_from(s: replica::Stamp) -> Result<Self, DecodeError> {
        Ok(Self { epoch: s.epoch, phase: phase(s.phase)?, generations: s.generations.into() })
    }
}

impl From<ReplicaOp> for replica::request::Op {
    fn from(op: ReplicaOp) -> Self {
        match op {
            ReplicaOp::Read { key, known } => {
                Self::Read(replica::Read { key: key.into_bytes(), known: known.map(Into::into), peek: false })
            }
            ReplicaOp::Peek { key, known } => {
                Self::Read(replica::Read { key: key.into_bytes(), known: known.map(Into::into), peek: true })
            }
            ReplicaOp::Write { key, entry, cause } => {
                let cause = match cause {
                    Cause::User => replica::Cause::User,
                    Cause::Repair => replica::Cause::Repair,
                    Cause::Hint => replica::Cause::Hint,
                    Cause::Round => replica::Cause::Round,
                    Cause::Rebuild => replica::Cause::Rebuild,
                };
                Self::Write(replica::Write {
                    key: key.into_bytes(),
                    entry: Some(entry.into()),
                    cause: cause.into(),
                })
            }
            ReplicaOp::RebuildBegin { node, generation, vnodes } => {
                Self::RebuildBegin(replica::RebuildBegin {
                    node_id: node.to_string(),
                    generation,
                    vnodes: vnodes_to_wire(vnodes),
                })
            }
            ReplicaOp::RebuildPull {
                node,
                generation,
                vnodes,
                after,
                max_bytes,
                source_generation,
                popular,
            } => Self::RebuildPull(replica::RebuildPull {
                node_id: node.to_string(),
                generation,
                vnodes: vnodes_to_wire(vnodes),
                after: after.map(Into::into),
                max_bytes,
                source_generation,
                popular,
            }),
            ReplicaOp::RingPrepare { epoch, ballot, voters } => {
                Self::RingPrepare(replica::RingPrepare { epoch, ballot: Some(ballot.into()), voters })
            }
            ReplicaOp::RingAccept { ballot, record, voters } => Self::RingAccept(replica::RingAccept {
                epoch: record.epoch(),
                ballot: Some(ballot.into()),
                record: Some((*record).into()),
                voters,
            }),
            ReplicaOp::RingLearn(record) => {
                Self::RingLearn(replica::RingLearn { record: Some((*record).into()) })
            }
            ReplicaOp::RingFetch => Self::RingFetch(replica::RingFetch {}),
            ReplicaOp::Report => Self::Report(replica::Report {}),
            ReplicaOp::Inspect { key } => Self::Inspect(replica::Inspect { key: key.into_bytes() }),
            ReplicaOp::ReadClock => Self::ReadClock(replica::ReadClock {}),
            ReplicaOp::ReadVersion { key } => {
                Self::ReadVersion(replica::ReadVersion { key: key.into_bytes() })
            }
            ReplicaOp::ListKeys(listing) => Self::ListKeys(replica::ListKeys {
                vnodes: vnodes_to_wire(listing.vnodes),
                slot: listing.slot.map(Into::into),
                keyspace: listing.keyspace.index() as u32,
                value_type: listing.value_type.map(|it| it as u32),
                after: listing.after.map(Into::into),
                limit: listing.limit,
                source_generation: listing.source_generation,
            }),
            ReplicaOp::Round(round) => Self::Round(round.into()),
            ReplicaOp::List(listing) => Self::List(listing.into()),
            ReplicaOp::ListEvictionRecords(listing) => Self::ListGhosts(listing.into()),
            ReplicaOp::Fetch { vnode, hashes, max_bytes } => {
                Self::Fetch(replica::Fetch { vnode: vnode.0.into(), hashes, max_bytes })
            }
            ReplicaOp::Ghosts { vnode, ghosts } => {
                let ghosts = ghosts.into_iter();
                let each = ghosts.map(|(hash, v)| replica::Ghost { hash, version: Some(v.into()) });
                Self::Ghosts(replica::Ghosts { vnode: vnode.0.into(), ghosts: each.collect() })
            }
            ReplicaOp::Import(changes, arrival) => {
                Self::Import(super::region::import_to_wire(&changes, arrival))
            }
            ReplicaOp::Summarize(asked) => Self::Summarize((*asked).into()),
            ReplicaOp::KeepHint { node, key, entry } => Self::KeepHint(replica::KeepHint {
                node_id: node.to_string(),
                key: key.into_bytes(),
                entry: Some(entry.into()),
            }),
            ReplicaOp::CompareDigests(asked) => {
                let (keys, lengths, digests) = asked.into_parts();
                Self::CompareDigests(replica::CompareDigests { keys: keys.into(), lengths, digests })
            }
            ReplicaOp::Call(packed) => Self::Call(packed),
            ReplicaOp::Publish(batch) => Self::Publish(batch.into()),
            ReplicaOp::Perform(program, number) => Self::Perform(atomic::perform_to_wire(&program, number)),
            ReplicaOp::Lease(key, op) => {
                Self::Lease(replica::Lease { key: key.into_bytes(), action: Some(op.into()) })
            }
            ReplicaOp::Query(program, seed) => Self::Query(atomic::query_to_wire(&program, seed)),
            ReplicaOp::Prepare(prepare) => Self::Prepare((&*prepare).into()),
            ReplicaOp::Accept(accept) => Self::Accept((&*accept).into()),
            ReplicaOp::WriteEach(writes) => {
                let (data, parts) = writes.parts();
                Self::WriteEach(replica::WriteEach {
                    data: data.clone(),
                    key_lengths: parts.iter().map(|part| part.key_len).collect(),
                    value_lengths: parts.iter().map(|part| part.value_len).collect(),
                    tags: parts.iter().map(|part| part.tag.to_bits()).collect(),
                    expires_at: parts.iter().map(|part| expiry_to_wire(part.expires_at)).collect(),
                    digests: parts.iter().map(|part| part.digest).collect(),
                    quorums: writes.quorum_marks().to_vec(),
                })
            }
        }
    }
}

impl TryFrom<replica::request::Op> for ReplicaOp {
    type Error = DecodeError;

    fn try_from(op: replica::request::Op) -> Result<Self, DecodeError> {
        use replica::request::Op;
        Ok(match op {
            Op::Read(read) => {
                let (key, known) = (Key::new(read.key)?, read.known.map(TryInto::try_into).transpose()?);
                if read.peek { Self::Peek { key, known } } else { Self::Read { key, known } }
            }
            Op::Write(write) => Self::Write {
                key: Key::new(write.key)?,
                entry: write.entry.ok_or(DecodeError::Missing("entry"))?.try_into()?,
                cause: match replica::Cause::try_from(write.cause) {
                    Ok(replica::Cause::User) => Cause::User,
                    Ok(replica::Cause::Repair) => Cause::Repair,
                    Ok(replica::Cause::Hint) => Cause::Hint,
                    Ok(replica::Cause::Round) => Cause::Round,
                    Ok(replica::Cause::Rebuild) => Cause::Rebuild,
                    Ok(replica::Cause::Unspecified) | Err(_) => return Err(DecodeError::Missing("cause")),
                },
            },
            Op::RebuildBegin(begin) => Self::RebuildBegin {
                node: NodeId::new(&begin.node_id)?,
                generation: begin.generation,
                vnodes: vnodes(begin.vnodes)?,
            },
            Op::RebuildPull(pull) => Self::RebuildPull {
                node: NodeId::new(&pull.node_id)?,
                generation: pull.generation,
                vnodes: vnodes(pull.vnodes)?,
                after: pull.after.map(TryInto::try_into).transpose()?,
                max_bytes: pull.max_bytes,
                source_generation: pull.source_generation,
                popular: pull.popular,
            },
            Op::RingPrepare(prepare) => Self::RingPrepare {
                epoch: prepare.epoch,
                ballot: prepare.ballot.ok_or(DecodeError::Missing("ballot"))?.try_into()?,
                voters: prepare.voters,
            },
            Op::RingAccept(accept) => Self::RingAccept {
                ballot: accept.ballot.ok_or(DecodeError::Missing("ballot"))?.try_into()?,
                record: boxed_record(accept.record)?.ok_or(DecodeError::Missing("record"))?,
                voters: accept.voters,
            },
            Op::RingLearn(learn) => {
                Self::RingLearn(boxed_record(learn.record)?.ok_or(DecodeError::Missing("record"))?)
            }
            Op::RingFetch(replica::RingFetch {}) => Self::RingFetch,
            Op::Report(replica::Report {}) => Self::Report,
            Op::Inspect(inspect) => Self::Inspect { key: Key::new(inspect.key)? },
            Op::ReadClock(replica::ReadClock {}) => Self::ReadClock,
            Op::ReadVersion(read) => Self::ReadVersion { key: Key::new(read.key)? },
            Op::ListKeys(listing) => Self::ListKeys(KeyListing {
                vnodes: vnodes(listing.vnodes)?,
                slot: listing.slot.map(|slot| narrow("slot", slot)).transpose()?,
                keyspace: Keyspace::new(listing.keyspace)
                    .ok_or(DecodeError::OutOfRange { field: "keyspace", value: listing.keyspace.into() })?,
                value_type: listing
                    .value_type
                    .map(u64::from)
                    .map(|value| {
                        ValueType::from_number(value).ok_or(DecodeError::OutOfRange { field: "type", value })
                    })
                    .transpose()?,
                after: listing.after.map(TryInto::try_into).transpose()?,
                limit: listing.limit,
                source_generation: listing.source_generation,
            }),
            Op::Round(round) => Self::Round(round.try_into()?),
            Op::ListGhosts(listing) => Self::ListEvictionRecords(listing.try_into()?),
            Op::List(listing) => Self::List(listing.try_into()?),
            Op::Fetch(replica::Fetch { vnode, hashes, max_bytes }) => {
                Self::Fetch { vnode: Vnode(narrow("vnode", vnode)?), hashes, max_bytes }
            }
            Op::Ghosts(replica::Ghosts { vnode, ghosts }) => {
                let ghosts = ghosts.into_iter();
                let each = ghosts.map(|ghost| Ok((ghost.hash, required_version(ghost.version)?)));
                Self::Ghosts {
                    vnode: Vnode(narrow("vnode", vnode)?),
                    ghosts: each.collect::<Result<_, DecodeError>>()?,
                }
            }
            Op::Import(import) => super::region::import(import)?,
            Op::Summarize(asked) => Self::Summarize(Box::new(asked.try_into()?)),
            Op::KeepHint(hint) => Self::KeepHint {
                node: NodeId::new(&hint.node_id)?,
                key: Key::new(hint.key)?,
                entry: hint.entry.ok_or(DecodeError::Missing("entry"))?.try_into()?,
            },
            Op::CompareDigests(replica::CompareDigests { keys, lengths, digests }) => {
                Self::CompareDigests(KeyDigests::from_parts(keys.into(), lengths, digests)?)
            }
            Op::WriteEach(writes) => Self::WriteEach(Arc::new(plain_writes(writes)?)),
            Op::Call(packed) => Self::Call(packed),
            Op::Publish(batch) => Self::Publish(batch.try_into()?),
            Op::Perform(perform) => atomic::perform(perform)?,
            Op::Lease(lease) => {
                Self::Lease(Key::new(lease.key)?, lease.action.ok_or(DecodeError::Missing("action"))?.into())
            }
            Op::Query(query) => Self::Query(atomic::program(query.keys, query.arguments)?, query.seed),
            Op::Prepare(prepare) => Self::Prepare(Arc::new(prepare.try_into()?)),
            Op::Accept(accept) => Self::Accept(Arc::new(accept.try_into()?)),
        })
    }
}

fn plain_writes(writes: replica::WriteEach) -> Result<PlainWrites, DecodeError> {
    let replica::WriteEach { data, key_lengths, value_lengths, tags, expires_at, digests, quorums } = writes;
    if [value_lengths.len(), tags.len(), expires_at.len(), digests.len()] != [key_lengths.len(); 4] {
        return Err(DecodeError::Missing("part of a write"));
    }
    let lengths = key_lengths.into_iter().zip(value_lengths);
    let part = |((((key_len, value_len), tag), expires_at), digest)| {
        let (tag, expires_at) = (required_tag(tag)?, expiry(expires_at)?);
        Ok(PlainWrite { key_len, value_len, tag, expires_at, digest })
    };
    let parts: Result<Vec<PlainWrite>, DecodeError> =
        lengths.zip(tags).zip(expires_at).zip(digests).map(part).collect();
    Ok(PlainWrites::from_parts(data, parts?)?.with_quorum_marks(quorums))
}

impl From<Round> for replica::Round {
    fn from(round: Round) -> Self {
        let action = match round.action {
            RoundAction::Seal => replica::RoundAction::Seal,
            RoundAction::Confirm => replica::RoundAction::Confirm,
            RoundAction::Settle => replica::RoundAction::Settle,
            RoundAction::Compare => replica::RoundAction::Compare,
        };
        let through = round.through.to_bits();
        Self { action: action.into(), through, vnodes: vnodes_to_wire(round.vnodes) }
    }
}

impl TryFrom<replica::Round> for Round {
    type Error = DecodeError;

    fn try_from(round: replica::Round) -> Result<Self, DecodeError> {
        let action = match replica::RoundAction::try_from(round.action) {
            Ok(replica::RoundAction::Seal) => RoundAction::Seal,
            Ok(replica::RoundAction::Confirm) => RoundAction::Confirm,
            Ok(replica::RoundAction::Settle) => RoundAction::Settle,
            Ok(replica::RoundAction::Compare) => RoundAction::Compare,
            Ok(replica::RoundAction::Unspecified) | Err(_) => return Err(DecodeError::Missing("action")),
        };
        Ok(Self { action, through: required_tag(round.through)?, vnodes: vnodes(round.vnodes)? })
    }
}

impl From<Listing> for replica::List {
    fn from(listing: Listing) -> Self {
        Self {
            vnode: listing.vnode.0.into(),
            above: tag_to_wire(listing.above),
            through: listing.through.to_bits(),
            after: listing.after,
            limit: listing.limit,
        }
    }
}

impl TryFrom<replica::List> for Listing {
    type Error = DecodeError;

    fn try_from(listing: replica::List) -> Result<Self, DecodeError> {
        Ok(Self {
            vnode: Vnode(narrow("vnode", listing.vnode)?),
            above: Tag::from_bits(listing.above),
            through: required_tag(listing.through)?,
            after: listing.after,
            limit: listing.limit,
        })
    }
}

impl From<Listed> for replica::Listed {
    fn from(Listed { hash, version, ghost }: Listed) -> Self {
        Self { hash, version: Some(version.into()), ghost }
    }
}

impl TryFrom<replica::Listed> for Listed {
    type Error = DecodeError;

    fn try_from(listed: replica::Listed) -> Result<Self, DecodeError> {
        let replica::Listed { hash, version, ghost } = listed;
        Ok(Self { hash, version: required_version(version)?, ghost })
    }
}

impl From<PullCursor> for replica::Cursor {
    fn from(cursor: PullCursor) -> Self {
        Self { vnode: cursor.vnode.0.into(), hash: cursor.hash }
    }
}

impl TryFrom<replica::Cursor> for PullCursor {
    type Error = DecodeError;

    fn try_from(cursor: replica::Cursor) -> Result<Self, DecodeError> {
        Ok(Self { vnode: Vnode(narrow("vnode", cursor.vnode)?), hash: cursor.hash })
    }
}
