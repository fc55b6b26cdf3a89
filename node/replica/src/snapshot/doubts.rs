//! The doubts that a node keeps when it stops, for itself and for other owners.

use super::SnapshotError;
use crate::{LocalReplica, packed};
use bytes::Bytes;
use prost::Message;
use shoal_peer::{
    batch::Source,
    message::{Doubt, DoubtPage},
};
use shoal_proto::types::NodeId;

/// Fields that follow those of the head. Older releases skip them.
#[derive(Message)]
struct HeadAppendix {
    #[prost(bytes = "bytes", repeated, tag = "110")]
    patterns: Vec<Bytes>,
    /// An owner and its missed keys in each. 0.1.5 does not know it.
    #[prost(bytes = "bytes", repeated, tag = "119")]
    missed: Vec<Bytes>,
}

/// The appendix of the head.
pub(super) fn save(replica: &LocalReplica) -> Vec<u8> {
    let (kept, mut appendix) = (&replica.vnodes.doubts, HeadAppendix::default());
    for owner in kept.pending_owners() {
        let DoubtPage { patterns, missed } = kept.of(&owner);
        appendix.patterns.extend(patterns.iter().map(packed));
        appendix.missed.push(packed(&(owner, missed)));
    }
    appendix.encode_to_vec()
}

pub(super) fn load(head: &[u8]) -> Result<Vec<(NodeId, DoubtPage)>, SnapshotError> {
    let HeadAppendix { patterns, missed } = HeadAppendix::decode(head)?;
    let patterns = patterns.iter().map(|it| Source::copy(it).map(|it: Doubt| (it.owner.clone(), it.into())));
    let missed = missed.iter().map(|it| {
        Source::copy(it).map(|(owner, missed)| (owner, DoubtPage { patterns: Vec::new(), missed }))
    });
    patterns.chain(missed).collect::<Option<_>>().ok_or(SnapshotError::Damaged)
}
