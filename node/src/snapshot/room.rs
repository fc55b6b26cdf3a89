//! The limit and the policy under which a snapshot was written, and whether they had cost the store any value.

use super::SnapshotError;
use crate::store::{RoomSince, Store};
use prost::Message;

/// Fields that follow those of the head.
#[derive(Message)]
struct HeadAppendix {
    #[prost(uint64, optional, tag = "101")]
    max_bytes: Option<u64>,
    #[prost(string, tag = "102")]
    policy: String,
    /// The opposite of [`Store::may_have_evicted`].
    #[prost(bool, tag = "103")]
    is_whole: bool,
}

/// The appendix of the head.
pub(super) fn save(store: &Store) -> Vec<u8> {
    of(store).encode_to_vec()
}

/// Compares `store` with the one that has written `head`, whose gaps it inherits.
pub(super) fn load(head: &[u8], store: &Store) -> Result<RoomSince, SnapshotError> {
    let (then, now) = (HeadAppendix::decode(head)?, of(store));
    if !then.is_whole {
        store.note_gap();
    }
    Ok(match then.max_bytes {
        None => RoomSince::Unknown,
        limit if limit <= now.max_bytes && then.policy == now.policy => RoomSince::NoLess,
        Some(_) => RoomSince::Changed,
    })
}

fn of(store: &Store) -> HeadAppendix {
    HeadAppendix {
        max_bytes: Some(store.stats().max_bytes),
        policy: store.memory_policy().name().into(),
        is_whole: !store.may_have_evicted(),
    }
}
