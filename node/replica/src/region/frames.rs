//! What both ends of a stream share: the handshake's identity, and batches.

use super::RegionConfig;
use crate::handshake::{HandshakeError, Identity};
use prost::Message as _;
use shoal_node_base::limits;
use shoal_proto::{
    types::{Change, NodeId},
    wire::region::v1::{Batch, Changes, Envelope, Frame, frame::Kind},
};
use std::time::Duration;
use tokio::{sync::mpsc, time::timeout};
use tonic::Streaming;

/// Frames handed to the transport ahead of the wire.
pub(super) const FRAMES_AHEAD: usize = 4;
pub(super) const CLOSED: &str = "the stream has closed";
pub(super) const UNEXPECTED: &str = "unexpected message";
/// Zstandard's fastest regular level.
const LEVEL: i32 = 1;

/// A region shakes hands like a node. No cluster has this name, so a proof is of no use on a peer link.
pub(super) fn identity(config: &RegionConfig) -> Result<Identity, String> {
    let node_id = NodeId::new(&config.name).map_err(text)?;
    Ok(Identity { cluster: "shoal regions".into(), secrets: config.secrets.clone(), node_id, generation: 0 })
}

pub(super) fn refusal(error: HandshakeError) -> String {
    match error {
        HandshakeError::BadProof => "the region secrets differ".into(),
        HandshakeError::WrongNode { expected, found } => {
            format!("the address of region {expected} leads to region {found}")
        }
        other => other.to_string(),
    }
}

pub(super) fn text(error: impl ToString) -> String {
    error.to_string()
}

pub(super) fn frame(kind: Kind) -> Frame {
    Frame { kind: Some(kind) }
}

/// The next frame, unless the other end refuses, closes or is silent.
pub(super) async fn next(inbound: &mut Streaming<Frame>, patience: Duration) -> Result<Kind, String> {
    let frame = timeout(patience, inbound.message()).await.map_err(|_| format!("silent for {patience:?}"))?;
    match frame.ok().flatten().and_then(|frame| frame.kind) {
        Some(Kind::Rejected(why)) => Err(why),
        kind => kind.ok_or_else(|| CLOSED.into()),
    }
}

/// Waits for envelopes, and compresses as many as one frame takes.
pub(super) async fn pack(queue: &mut mpsc::Receiver<Envelope>) -> Result<Frame, String> {
    let first = queue.recv().await.ok_or(CLOSED)?;
    let (mut bytes, mut envelopes) = (first.encoded_len(), vec![first]);
    while bytes < limits::REGION_BATCH_BYTES
        && let Ok(envelope) = queue.try_recv()
    {
        bytes += envelope.encoded_len();
        envelopes.push(envelope);
    }
    let packed = zstd::bulk::compress(&Batch { envelopes }.encode_to_vec(), LEVEL).map_err(text)?;
    Ok(frame(Kind::Batch(packed.into())))
}

pub(super) fn unpack(kind: Kind) -> Result<Vec<Envelope>, String> {
    let Kind::Batch(packed) = kind else { return Err(UNEXPECTED.into()) };
    let size = zstd::zstd_safe::get_frame_content_size(&packed).ok().flatten();
    let size = size
        .filter(|size| *size <= limits::MAX_MESSAGE_BYTES as u64)
        .ok_or("a batch is damaged or too large")?;
    let bytes = bytes::Bytes::from(zstd::bulk::decompress(&packed, size as usize).map_err(text)?);
    Ok(Batch::decode(bytes).map_err(text)?.envelopes)
}

pub(super) fn encode(changes: impl IntoIterator<Item = Change>) -> Changes {
    Changes { changes: changes.into_iter().map(Into::into).collect(), answered: 0 }
}

pub(super) fn decode(changes: Changes) -> Result<Vec<Change>, String> {
    changes.changes.into_iter().map(|change| Change::try_from(change).map_err(text)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_that_is_damaged_or_unpacks_beyond_the_limit_is_refused() {
        let huge = zstd::bulk::compress(&vec![0; limits::MAX_MESSAGE_BYTES + 1], LEVEL).unwrap();
        for packed in [huge, b"no frame".to_vec()] {
            assert_eq!(unpack(Kind::Batch(packed.into())).unwrap_err(), "a batch is damaged or too large");
        }
    }
}
