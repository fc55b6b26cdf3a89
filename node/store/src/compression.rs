//! Compresses strings as they turn cold. `shard/cooling.rs` chooses them.
//!
//! A string from 1 KiB stays plain while it is new: until a sixteenth of the memory has been written after it, or nobody has read
//! it for 10 s. Then it is compressed, if that saves an eighth. A second read soon after the first makes it plain again. A new
//! codec also reaches the plain values that are held.

use crate::{Store, body::Body, cold::Summary, shard::Due};
use bytes::Bytes;
use shoal_proto::types::{Keyspace, UnixMillis, Value};
use std::{cell::RefCell, str::FromStr, sync::Arc, sync::atomic::Ordering::Relaxed};
use zstd::bulk::{Compressor, Decompressor};

/// Compression must save one part in so many, or the value stays as it is.
const LEAST_SAVING: usize = 8;
const ZSTD_LEVEL: i32 = 1;
/// Compressing so many bytes counts as one step of [`Store::expire`].
const STEP_BYTES: usize = 1024;

thread_local! {
    // Making a context takes longer than using it on a few kilobytes.
    static ZSTD_COMPRESSOR: RefCell<Compressor<'static>> = RefCell::new(Compressor::new(ZSTD_LEVEL).unwrap_or_default());
    static ZSTD_DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

/// An algorithm of compression. Snapshots store these numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Codec {
    /// None.
    #[default]
    Off = 0,
    /// The quickest.
    Lz4 = 1,
    /// The smallest.
    Zstd = 2,
}

impl Codec {
    /// All of them, by their numbers.
    pub const ALL: [Self; 3] = [Self::Off, Self::Lz4, Self::Zstd];

    /// Its name in the settings.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// `None` if the value does not shrink enough.
    pub(crate) fn compress(self, plain: &[u8]) -> Option<Vec<u8>> {
        let compressed = match self {
            Self::Off => return None,
            Self::Lz4 => lz4_flex::block::compress(plain),
            Self::Zstd => ZSTD_COMPRESSOR.with_borrow_mut(|context| context.compress(plain)).ok()?,
        };
        (compressed.len() <= plain.len() - plain.len() / LEAST_SAVING).then_some(compressed)
    }
}

impl FromStr for Codec {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let named = Self::ALL.into_iter().find(|codec| codec.name().eq_ignore_ascii_case(text));
        named.ok_or("expected off, lz4 or zstd")
    }
}

impl Summary {
    /// The plain value of the bytes that were `stored` with this summary.
    pub(crate) fn expand(&self, stored: Vec<u8>) -> Option<Value> {
        let len = self.len as usize;
        let plain = match self.codec {
            Codec::Off => stored,
            Codec::Lz4 => lz4_flex::block::decompress(&stored, len).ok()?,
            Codec::Zstd => {
                ZSTD_DECOMPRESSOR.with_borrow_mut(|context| context.decompress(&stored, len)).ok()?
            }
        };
        Value::new(plain).ok().filter(|value| value.size() == len)
    }
}

/// Which keys get which codec.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Compression {
    /// For the keys of no namespace.
    pub default: Codec,
    /// By prefix, in all databases. The longest that fits counts.
    pub namespaces: Vec<(Bytes, Codec)>,
}

impl Compression {
    /// Whether any key gets a codec.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.default != Codec::Off || self.namespaces.iter().any(|(_, codec)| *codec != Codec::Off)
    }

    pub(crate) fn codec(&self, key: &[u8]) -> Codec {
        let name = Keyspace::name_of(key);
        let fitting = self.namespaces.iter().filter(|(prefix, _)| name.starts_with(prefix));
        fitting.max_by_key(|(prefix, _)| prefix.len()).map_or(self.default, |(_, codec)| *codec)
    }
}

impl Store {
    /// Compresses by these rules from now on. [`Store::expire`] applies them to the plain values that are held.
    #[doc(hidden)]
    pub fn set_compression(&self, compression: Compression) {
        self.compresses.store(compression.is_on(), Relaxed);
        let rules = compression.is_on().then(|| Arc::new(compression));
        if self.shards.look(self.shards.len() - 1).compression() != rules.as_deref() {
            self.shards.lock_each().for_each(|mut shard| shard.set_compression(rules.clone()));
        }
    }

    /// Compresses the values of a shard that are `due`, outside its lock. Returns the steps that it took, at most `budget`.
    #[inline]
    pub(crate) fn cool(&self, shard: usize, due: Due, budget: usize, now: UnixMillis) -> usize {
        let mut done = 0;
        while self.compresses.load(Relaxed) && done < budget {
            let Some(bytes) = self.cool_one(shard, due, now) else { break };
            done += 1 + bytes / STEP_BYTES;
        }
        done.min(budget)
    }

    /// Returns the bytes that it has tried to compress; `None` if nothing is due.
    fn cool_one(&self, shard: usize, due: Due, now: UnixMillis) -> Option<usize> {
        let Some(job) = self.shards.lock(shard).next_to_compress(due, now)? else { return Some(0) };
        let plain = job.value.as_bytes();
        if let Some(compressed) = job.codec.compress(plain).and_then(|bytes| Value::new(bytes).ok()) {
            let body = Body::compressed(Summary::of(plain, job.codec), &compressed);
            body.pages();
            self.shards.lock(shard).store_compressed(&job, &body);
        }
        Some(plain.len())
    }
}
