//! The stubs in a snapshot. Their values stay in the log, whose key follows the head.
//!
//! An unsettled stub is listed as an eviction record, too. So a start that lacks the log, or an older release, finds its value evicted.

use super::SnapshotError;
use bytes::Bytes;
use prost::Message;
use shoal_node_base::mutant;
use shoal_proto::{
    types::{Key, Listed, SnapshotPage, Tag, UnixMillis, Vnode},
    wire::replica::v1 as replica,
};
use shoal_store::{FlashState, Held, Store};

/// A field that follows those of the head.
#[derive(Message)]
struct HeadAppendix {
    #[prost(message, optional, tag = "100")]
    log: Option<SavedLog>,
}

/// See [`FlashState`].
#[derive(Message)]
struct SavedLog {
    #[prost(bytes = "vec", tag = "1")]
    secret: Vec<u8>,
    #[prost(uint64, tag = "2")]
    size: u64,
    #[prost(uint64, tag = "3")]
    head: u64,
}

/// A field that follows those of a page.
#[derive(Message)]
struct PageAppendix {
    #[prost(message, repeated, tag = "102")]
    stubs: Vec<SavedStub>,
}

#[derive(Message)]
struct SavedStub {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, required, tag = "2")]
    version: replica::Version,
    #[prost(bytes = "vec", tag = "3")]
    stub: Vec<u8>,
    /// Absent from 0.1.5.
    #[prost(bool, optional, tag = "4")]
    is_quorum: Option<bool>,
}

/// The appendix of the head; empty without flash.
pub(super) fn save_log(store: &Store) -> Vec<u8> {
    let log = store.flash_state().map(|FlashState { secret, size, head }| SavedLog {
        secret: secret.into(),
        size,
        head,
    });
    HeadAppendix { log }.encode_to_vec()
}

/// Continues the log that `head` describes. Returns whether the snapshot's stubs are of use.
pub(super) fn load_log(head: &[u8], store: &Store) -> Result<bool, SnapshotError> {
    let Some(SavedLog { secret, size, head }) = HeadAppendix::decode(head)?.log else { return Ok(false) };
    let secret = secret.try_into().map_err(|_| SnapshotError::Damaged)?;
    let is_resumed = store.resume_flash(FlashState { secret, size, head });
    if !is_resumed {
        tracing::warn!("flash is gone or has another size: its values are evicted");
    }
    Ok(is_resumed)
}

/// Adds the entries among `held` to `page`, and returns the stubs as its appendix. Versions up to `released` need no trace.
pub(super) fn fill_page(
    page: &mut SnapshotPage,
    held: Vec<(Key, Held)>,
    released: Option<Tag>,
    store: &Store,
) -> Vec<u8> {
    let mut stubs = Vec::new();
    for (key, held) in held {
        match store.saved_form(held) {
            Held::Entry(entry) => page.entries.push((key, entry)),
            Held::Stub(_) if mutant::active("snapshot_without_stubs") => {}
            Held::Stub(stub) => {
                let record = Listed { hash: stub.key_hash(), version: stub.rank(), ghost: true };
                page.ghosts.extend((Some(stub.rank().stamp()) > released).then_some(record));
                stubs.push(SavedStub {
                    key: key.into_bytes(),
                    version: stub.rank().into(),
                    stub: stub.to_bytes(),
                    is_quorum: Some(stub.is_quorum()),
                });
            }
        }
    }
    PageAppendix { stubs }.encode_to_vec()
}

/// Takes the stubs that follow `page`. Call it before taking the page's eviction records. Returns how many there were.
pub(super) fn load_stubs(
    page: &[u8],
    vnode: Vnode,
    store: &Store,
    now: UnixMillis,
) -> Result<u64, SnapshotError> {
    let stubs = PageAppendix::decode(page)?.stubs;
    let count = stubs.len() as u64;
    for SavedStub { key, version, stub, is_quorum } in stubs {
        let key = Key::new(key).map_err(|_| SnapshotError::Damaged)?;
        let marked = (version.try_into()?, is_quorum.unwrap_or(true));
        store.put_stub(vnode, &key, marked, &stub, now).ok_or(SnapshotError::Damaged)?;
    }
    Ok(count)
}

/// How many stubs follow `page`.
pub(super) fn count_stubs(page: &[u8]) -> Result<u64, SnapshotError> {
    Ok(PageAppendix::decode(page)?.stubs.len() as u64)
}
