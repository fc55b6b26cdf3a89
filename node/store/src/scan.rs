//! Pure: collects a page of entries for a scan.

use crate::{Compressed, cold::Held};
use bytes::{Bytes, BytesMut};
use shoal_proto::types::{Entry, Key, Keyspace};

/// The bytes that an entry takes on the wire beyond key and value, roughly.
const ENVELOPE_BYTES: usize = 48;
/// Small keys and values share allocations of this size.
const CHUNK_BYTES: usize = 16 * 1024;

/// Entries collected in ascending order of hash until they are about as many bytes as were asked for.
pub(super) struct Page {
    entries: Vec<(Key, Held)>,
    /// A page that has this list takes compressed strings as they lie.
    pub(super) compressed: Option<Vec<Compressed>>,
    /// A page that has one takes only its keys.
    pub(super) keyspace: Option<Keyspace>,
    /// Hash of the last entry, of this page or the one before.
    last: Option<u64>,
    bytes: usize,
    max_bytes: usize,
    chunk: BytesMut,
}

impl Page {
    pub(super) fn new(after: Option<u64>, max_bytes: usize) -> Self {
        Self {
            entries: Vec::new(),
            compressed: None,
            keyspace: None,
            last: after,
            bytes: 0,
            max_bytes,
            chunk: BytesMut::new(),
        }
    }

    /// The hash beyond which to go on.
    pub(super) fn last(&self) -> Option<u64> {
        self.last
    }

    /// Nothing more belongs on it up to this hash.
    pub(super) fn skip_to(&mut self, hash: u64) {
        self.last = Some(hash);
    }

    /// Whether an entry may be added. One of the last entry's hash is never refused: the next page begins after that
    /// hash.
    pub(super) fn has_room(&self, hash: u64) -> bool {
        self.bytes == 0 || self.bytes < self.max_bytes || self.last == Some(hash)
    }

    /// Copies a small key or value. An allocation for each takes a quarter of a rebuild's time.
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if self.chunk.capacity() < bytes.len() {
            // It grows with the page, since many pages have few entries.
            self.chunk = BytesMut::with_capacity(self.bytes.min(CHUNK_BYTES) + bytes.len());
        }
        self.chunk.extend_from_slice(bytes);
        self.chunk.split().freeze()
    }

    pub(super) fn add(&mut self, hash: u64, key: Key, held: Held) {
        self.bytes += key.as_bytes().len() + held.value_size() + ENVELOPE_BYTES;
        self.last = Some(hash);
        self.entries.push((key, held));
    }

    pub(super) fn add_compressed(&mut self, hash: u64, string: Compressed) {
        self.bytes += string.key.as_bytes().len() + string.bytes.len() + ENVELOPE_BYTES;
        self.last = Some(hash);
        self.compressed.get_or_insert_default().push(string);
    }

    /// The entries, and the hash after which the next page begins unless this one is the `end`.
    pub(super) fn finish(self, end: bool) -> (Vec<(Key, Held)>, Option<u64>) {
        (self.entries, self.last.filter(|_| !end))
    }
}

/// The entries of a page whose values are in memory.
pub(super) fn in_memory(page: Vec<(Key, Held)>) -> Vec<(Key, Entry)> {
    page.into_iter().filter_map(|(key, held)| Some((key, held.in_memory()?))).collect()
}
