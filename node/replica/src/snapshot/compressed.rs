//! The compressed strings in a snapshot.

use super::SnapshotError;
use bytes::Bytes;
use prost::Message;
use shoal_proto::{
    types::{Key, Vnode},
    wire::replica::v1 as replica,
};
use shoal_store::{Compressed, Recency, Restore};

/// The first message of a snapshot that has such strings. It is no protobuf, so an earlier release refuses the snapshot and
/// rebuilds. Otherwise it would skip them, and vouch for a memory that lacks them.
pub(super) const MARK: &[u8] = b"\0compressed";

/// A field that follows those of a page.
#[derive(Message)]
struct PageAppendix {
    #[prost(message, repeated, tag = "103")]
    strings: Vec<SavedString>,
}

/// See [`Compressed`].
#[derive(Message)]
struct SavedString {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, required, tag = "2")]
    version: replica::Version,
    #[prost(bytes = "vec", tag = "3")]
    summary: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    bytes: Vec<u8>,
    /// Absent from 0.1.5.
    #[prost(bool, optional, tag = "5")]
    is_quorum: Option<bool>,
}

/// The appendix of a page.
pub(super) fn save(strings: Vec<Compressed>) -> Vec<u8> {
    let saved = |Compressed { key, rank, summary, bytes, is_quorum }| SavedString {
        key: key.into_bytes(),
        version: rank.into(),
        summary,
        bytes,
        is_quorum: Some(is_quorum),
    };
    PageAppendix { strings: strings.into_iter().map(saved).collect() }.encode_to_vec()
}

/// Takes the strings that follow `page`. Returns how many there were.
pub(super) fn load(
    page: &[u8],
    vnode: Vnode,
    restore: &Restore<'_>,
    recencies: impl Iterator<Item = Recency>,
) -> Result<u64, SnapshotError> {
    let strings = PageAppendix::decode(page)?.strings;
    let count = strings.len() as u64;
    for (SavedString { key, version, summary, bytes, is_quorum }, recency) in
        strings.into_iter().zip(recencies)
    {
        let key = Key::new(key).map_err(|_| SnapshotError::Damaged)?;
        let is_quorum = is_quorum.unwrap_or(true);
        let string = Compressed { key, rank: version.try_into()?, summary, bytes, is_quorum };
        restore.put_compressed(vnode, string, recency).ok_or(SnapshotError::Damaged)?;
    }
    Ok(count)
}
