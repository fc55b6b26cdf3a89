//! Pure: the receipts of a lane, packed one behind the other, the oldest first. Keeping and dropping one touches no other memory.

use shoal_peer::batch::{Packed as _, Source};
use shoal_proto::types::{Receipt, Tag, Vnode};
use std::{collections::VecDeque, iter};

/// Bytes of a chunk. The largest receipt without a large output takes a few thousand.
pub(super) const CHUNK_BYTES: usize = 64 * 1024;
/// A record is its length, its vnode, its ballot and the receipt.
const LENGTH_BYTES: usize = 4;
const BALLOT_AT: usize = LENGTH_BYTES + 2;

/// Records in chunks. It drops a chunk at a time.
#[derive(Debug, Default)]
pub(super) struct ReceiptLog {
    chunks: VecDeque<Vec<u8>>,
    /// The number of the first chunk. It wraps.
    first: u16,
}

/// Where a receipt begins.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    chunk: u16,
    offset: u16,
}

impl ReceiptLog {
    /// Keeps a receipt.
    pub(super) fn push(&mut self, vnode: Vnode, ballot: Tag, receipt: &Receipt) -> Place {
        // Its memory exceeds its packed form.
        if self.chunks.back().is_none_or(|chunk| chunk.len() + BALLOT_AT + receipt.bytes() >= CHUNK_BYTES) {
            self.chunks.push_back(Vec::with_capacity(CHUNK_BYTES));
        }
        let last = self.chunks.len() - 1;
        let chunk = &mut self.chunks[last];
        let offset = chunk.len();
        (0_u32, (vnode, ballot)).pack(chunk);
        receipt.pack(chunk);
        let len = (chunk.len() - offset) as u32;
        chunk[offset..][..LENGTH_BYTES].copy_from_slice(&len.to_le_bytes());
        Place { chunk: self.first.wrapping_add(last as u16), offset: offset as u16 }
    }

    /// How many chunks take no further receipt.
    pub(super) fn full_chunks(&self) -> usize {
        self.chunks.len().saturating_sub(1)
    }

    /// Drops the oldest chunk. Tells `dropped` the vnode and the ballot of each of its receipts, the oldest first.
    pub(super) fn drop_oldest(&mut self, dropped: impl FnMut((Vnode, Tag))) {
        let Some(chunk) = self.chunks.pop_front() else { return };
        self.first = self.first.wrapping_add(1);
        records(&chunk).for_each(dropped);
    }

    /// The ballot and the operation of a receipt that it has not dropped.
    pub(super) fn head(&self, place: Place) -> (Tag, u128) {
        Source::copy(self.at(place)).expect("a record begins with these")
    }

    /// The ballot and the rest of one.
    pub(super) fn get(&self, place: Place) -> (Tag, Receipt) {
        Source::copy(self.at(place)).expect("it was packed here")
    }

    fn at(&self, Place { chunk, offset }: Place) -> &[u8] {
        &self.chunks[usize::from(chunk.wrapping_sub(self.first))][usize::from(offset) + BALLOT_AT..]
    }
}

fn records(mut chunk: &[u8]) -> impl Iterator<Item = (Vnode, Tag)> {
    iter::from_fn(move || {
        let (len, record): (u32, _) = Source::copy(chunk)?;
        chunk = &chunk[len as usize..];
        Some(record)
    })
}
