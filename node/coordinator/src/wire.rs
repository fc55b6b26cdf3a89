//! The coordinator's replies as messages of gRPC. Rust lets only this crate or `shoal-proto` implement these conversions.

use crate::{
    CoordinatorError, ExistedReply, GetReply, Outcome, SetReply,
    operations::{Explanation, FlushReply, MembersReply, NamespaceReply, OwnerCopy, ScanReply},
};
use shoal_proto::types::{CopyState, Key, NodeId, Tag, Trust, Value, ValueType};
use shoal_proto::wire::{
    admin::v1::{
        self as admin,
        owner_copy::{State, Trust as WireTrust},
    },
    kv::v1 as kv,
};

/// Why a read of a string fails on `value`, if that is a collection.
#[inline]
pub fn wrong_type(value: Option<&Value>) -> Option<String> {
    let name = value?.collection()?.value_type().name();
    Some(format!("wrong type: the key holds a {name}, not a string"))
}

impl TryFrom<GetReply> for kv::GetResponse {
    type Error = CoordinatorError;

    /// A collection is INVALID: all clients know that kind, and none repeats the request.
    fn try_from(GetReply { value, outcome }: GetReply) -> Result<Self, CoordinatorError> {
        match wrong_type(value.as_ref()) {
            Some(why) => Err(CoordinatorError::Invalid(why)),
            None => {
                Ok(Self { value: value.map(Value::into_bytes), outcome: Some(outcome.into()), session: None })
            }
        }
    }
}

impl From<SetReply> for kv::SetResponse {
    fn from(reply: SetReply) -> Self {
        Self { outcome: Some(reply.outcome.into()), session: None }
    }
}

impl From<ExistedReply> for kv::DeleteResponse {
    fn from(reply: ExistedReply) -> Self {
        Self { existed: reply.existed, outcome: Some(reply.outcome.into()), session: None }
    }
}

impl From<ExistedReply> for kv::ExpireResponse {
    fn from(reply: ExistedReply) -> Self {
        Self { existed: reply.existed, outcome: Some(reply.outcome.into()), session: None }
    }
}

impl From<Outcome> for kv::Outcome {
    fn from(outcome: Outcome) -> Self {
        Self {
            tag: outcome.tag.map_or(0, Tag::to_bits),
            reached: kv::Consistency::from(outcome.reached).into(),
            asked: outcome.asked.into(),
            answered: outcome.answered.into(),
            superseded_by: outcome.superseded_by.map_or(0, Tag::to_bits),
            repaired: outcome.repaired,
            hinted: outcome.hinted,
            degraded: outcome.degraded,
            unknown: outcome.unknown,
            session_unknown: outcome.session_unknown,
            expires_at: outcome.expires_at.map_or(0, |at| at.0),
            ttl_ms: outcome.ttl.map_or(0, |ttl| ttl.as_millis() as u64),
        }
    }
}

impl From<FlushReply> for admin::FlushResponse {
    fn from(reply: FlushReply) -> Self {
        Self { tag: reply.tag.to_bits(), epoch: reply.epoch, adopted: reply.adopted, members: reply.members }
    }
}

impl From<NamespaceReply> for admin::SetNamespaceResponse {
    fn from(reply: NamespaceReply) -> Self {
        Self { epoch: reply.epoch, adopted: reply.adopted, members: reply.members }
    }
}

impl From<MembersReply> for admin::ChangeMembersResponse {
    fn from(reply: MembersReply) -> Self {
        Self { epoch: reply.epoch, members: reply.members }
    }
}

impl From<ScanReply> for admin::ScanResponse {
    fn from(reply: ScanReply) -> Self {
        Self { keys: reply.keys.into_iter().map(Key::into_bytes).collect(), cursor: reply.cursor }
    }
}

impl From<Explanation> for admin::ExplainResponse {
    fn from(explanation: Explanation) -> Self {
        Self {
            key: explanation.key.into_bytes(),
            slot: explanation.slot.into(),
            vnode: explanation.vnode.0.into(),
            epoch: explanation.epoch,
            phase: explanation.phase.number(),
            owners: explanation.owners.into_iter().map(Into::into).collect(),
            clock_ms: explanation.now.0,
            silent: names(&explanation.silent),
        }
    }
}

impl From<OwnerCopy> for admin::OwnerCopy {
    fn from(owner: OwnerCopy) -> Self {
        let unknown = Self {
            node_id: owner.node_id.to_string(),
            zone: owner.zone,
            live: owner.live,
            generation: owner.generation,
            hinted_by: names(&owner.hinted_by),
            ..Self::default()
        };
        let held = match owner.held {
            Ok(held) => held,
            Err(error) => return Self { error, ..unknown },
        };
        let trust = match held.trust {
            Trust::Starting => WireTrust::Starting,
            Trust::Rebuilding => WireTrust::Rebuilding,
            Trust::Ready => WireTrust::Ready,
        };
        let state = match held.state() {
            CopyState::Absent => State::Absent,
            CopyState::Value => State::Value,
            CopyState::Tombstone => State::Tombstone,
            CopyState::Expired => State::Expired,
            CopyState::Evicted => State::Evicted,
        };
        Self {
            trust: trust.into(),
            state: state.into(),
            tag: held.tag().map_or(0, Tag::to_bits),
            touch: held.version.map_or(0, |version| version.touch.into()),
            expires_at: held.version.and_then(|version| version.expires_at).map_or(0, |at| at.0),
            value_bytes: held.value_bytes,
            value_type: held.value_type.map_or("", ValueType::name).into(),
            newest: held.newest,
            settled_ms: held.settled.map_or(0, |at| at.0),
            ..unknown
        }
    }
}

fn names(nodes: &[NodeId]) -> Vec<String> {
    nodes.iter().map(ToString::to_string).collect()
}
