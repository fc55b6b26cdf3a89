//! Encrypts each record with AES-256-GCM, and binds it to the summary of its value.
//!
//! ```text
//! ciphertext | tag 16 | nonce 12
//! ```
//!
//! So a record opens only for a stub of the same value. A torn or lost write, or one from an earlier lap, does not.

use crate::{cold::Summary, fault};
use bytes::Bytes;
use ring::{
    aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey},
    rand::{SecureRandom as _, SystemRandom},
};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(super) const OVERHEAD: usize = MAX_TAG_LEN + NONCE_LEN;

pub(super) type Secret = [u8; 32];

pub(super) struct Cipher {
    pub(super) secret: Secret,
    key: LessSafeKey,
    /// Nonces count up from a random one, because a snapshot passes the key on to the next start.
    first_nonce: u128,
    sealed: AtomicU64,
}

impl Cipher {
    pub(super) fn new(secret: Secret) -> Self {
        let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &secret).expect("has the length of a key"));
        Self { secret, key, first_nonce: u128::from_le_bytes(random()), sealed: AtomicU64::new(0) }
    }

    pub(super) fn seal(&self, summary: Summary, mut stored: Vec<u8>) -> Bytes {
        let mut nonce = [0; NONCE_LEN];
        let number = self.first_nonce.wrapping_add(self.sealed.fetch_add(1, Relaxed).into());
        nonce.copy_from_slice(&number.to_le_bytes()[..NONCE_LEN]);
        self.key
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), binding(summary), &mut stored)
            .expect("a value is far below the limit of the cipher");
        stored.extend_from_slice(&nonce);
        // The buffer is bounded by the lengths of its records, so they keep no spare capacity.
        stored.into_boxed_slice().into()
    }

    pub(super) fn open(&self, summary: Summary, mut record: Vec<u8>) -> Option<Vec<u8>> {
        let (sealed, nonce) = record.split_last_chunk_mut()?;
        let len = self
            .key
            .open_in_place(Nonce::assume_unique_for_key(*nonce), binding(summary), sealed)
            .ok()?
            .len();
        record.truncate(len);
        Some(record)
    }
}

fn binding(summary: Summary) -> Aad<[u8; Summary::BYTES]> {
    let hash = if fault::active("flash_trusts_any_record") { 0 } else { summary.hash };
    Aad::from(Summary { hash, ..summary }.to_bytes())
}

/// From the operating system, because a node's seed has only 64 bits. No decision depends on these bytes.
pub(super) fn random<const LEN: usize>() -> [u8; LEN] {
    let mut bytes = [0; LEN];
    SystemRandom::new().fill(&mut bytes).expect("the system has given the node its seed");
    bytes
}
