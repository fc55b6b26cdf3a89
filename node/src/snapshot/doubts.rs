//! The doubts that a node keeps when it stops, for itself and for other owners.

use super::SnapshotError;
use crate::replica::{LocalReplica, packed};
use bytes::Bytes;
use prost::Message;
use shoal_peer::{batch::Source, message::Doubt};

/// A field that follows those of the head. Older releases skip it.
#[derive(Message)]
struct HeadAppendix {
    #[prost(bytes = "bytes", repeated, tag = "110")]
    doubts: Vec<Bytes>,
}

/// The appendix of the head.
pub(super) fn save(replica: &LocalReplica) -> Vec<u8> {
    let kept = &replica.vnodes.doubts;
    let doubts = kept.owners().iter().flat_map(|owner| kept.of(owner)).map(|doubt| packed(&doubt)).collect();
    HeadAppendix { doubts }.encode_to_vec()
}

pub(super) fn load(head: &[u8]) -> Result<Vec<Doubt>, SnapshotError> {
    HeadAppendix::decode(head)?
        .doubts
        .iter()
        .map(|it| Source::copy(it).ok_or(SnapshotError::Damaged))
        .collect()
}
