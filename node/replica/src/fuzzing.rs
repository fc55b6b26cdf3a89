//! What the bytes of peers must never do, whatever they are. `node/fuzz` calls this with inputs that a fuzzer makes up, and the
//! test below with those that are kept.

use prost::Message as _;
use shoal_peer::{
    batch::{Packed, Source},
    message,
    round::{Intent, Promise},
};
use shoal_proto::types::{
    Accept, Fence, NodeState, OperationNumber, Output, Prepare, Program, ReplicaAnswer, ReplicaOp, RingRecord,
};
use shoal_proto::wire::{replica::v1 as replica, ring::v1 as ring};

/// A message of a peer, or a state file, as the first byte says, is understood or refused; what was understood means the
/// same once it was sent on.
///
/// # Panics
/// When it does not.
pub fn peer_messages(data: &[u8]) {
    let Some((kind, bytes)) = data.split_first() else { return };
    match kind % 8 {
        0 => requests(bytes),
        1 => replies(bytes),
        2 => {
            let state = ring::NodeState::decode(bytes).map(NodeState::try_from);
            if let Ok(Ok(state)) = state {
                assert_eq!(NodeState::try_from(ring::NodeState::from(state.clone())), Ok(state));
            }
        }
        4 => packed::<(Prepare, Accept)>(bytes),
        5 => packed::<(Intent, Promise)>(bytes),
        6 => packed::<(Program, OperationNumber)>(bytes),
        7 => {
            packed::<Output>(bytes);
            packed::<message::Request>(bytes);
            packed::<message::Reply>(bytes);
        }
        _ => {
            let record = ring::RingRecord::decode(bytes).map(RingRecord::try_from);
            if let Ok(Ok(record)) = record {
                assert_eq!(RingRecord::try_from(ring::RingRecord::from(record.clone())), Ok(record));
            }
        }
    }
}

fn packed<T: Packed>(bytes: &[u8]) {
    let repack = |bytes: &[u8]| {
        let mut packed = Vec::new();
        Source::copy::<T>(bytes)?.pack(&mut packed);
        Some(packed)
    };
    if let Some(packed) = repack(bytes) {
        assert_eq!(repack(&packed), Some(packed));
    }
}

fn requests(bytes: &[u8]) {
    use replica::link_request::Body;
    let Ok(replica::LinkRequest { body: Some(Body::Batch(batch)) }) = replica::LinkRequest::decode(bytes)
    else {
        return;
    };
    for request in batch.requests {
        if let Some(Ok(stamp)) = request.stamp.map(Fence::try_from) {
            assert_eq!(Fence::try_from(replica::Stamp::from(stamp.clone())), Ok(stamp));
        }
        if let Some(Ok(op)) = request.op.map(ReplicaOp::try_from) {
            assert_eq!(ReplicaOp::try_from(replica::request::Op::from(op.clone())), Ok(op));
        }
    }
}

fn replies(bytes: &[u8]) {
    use replica::link_response::Body;
    let Ok(replica::LinkResponse { body: Some(Body::Replies(replies)) }) =
        replica::LinkResponse::decode(bytes)
    else {
        return;
    };
    for reply in replies.replies {
        if let Some(Ok(answer)) = reply.answer.map(ReplicaAnswer::try_from) {
            assert_eq!(ReplicaAnswer::try_from(replica::reply::Answer::from(answer.clone())), Ok(answer));
        }
    }
}

#[cfg(all(test, not(madsim)))]
#[test]
fn what_was_kept_for_peers_does_no_harm() {
    shoal_node_base::testing::replay("peer_messages", peer_messages);
}
