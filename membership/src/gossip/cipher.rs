//! Pure: XChaCha20-Poly1305, whose nonces are long enough to be drawn at random.
//!
//! HChaCha20 derives a key from the first 16 bytes of the nonce, and ring does the rest. Its assembly is fast in an unoptimized
//! build, too, where idle nodes would spend half of their time in generic Rust code.

use chacha20::{cipher::consts::U10, hchacha};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};

pub(super) const NONCE_BYTES: usize = 24;
pub(super) const TAG_BYTES: usize = 16;

/// A key.
#[derive(Clone)]
pub(super) struct Cipher(pub(super) [u8; 32]);

impl Cipher {
    /// Encrypts `payload`, and appends a tag that also authenticates `covered`. `None` if it exceeds 256 GiB.
    pub(super) fn seal(&self, nonce: &[u8; NONCE_BYTES], covered: &[u8], payload: &[u8]) -> Option<Vec<u8>> {
        let ((key, nonce), mut sealed) = (self.derive(nonce), payload.to_vec());
        key.seal_in_place_append_tag(nonce, Aad::from(covered), &mut sealed).ok()?;
        Some(sealed)
    }

    /// The payload, if the tag at the end of `sealed` matches.
    pub(super) fn open(&self, nonce: &[u8; NONCE_BYTES], covered: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let ((key, nonce), mut payload) = (self.derive(nonce), sealed.to_vec());
        let len = key.open_in_place(nonce, Aad::from(covered), &mut payload).ok()?.len();
        payload.truncate(len);
        Some(payload)
    }

    fn derive(&self, nonce: &[u8; NONCE_BYTES]) -> (LessSafeKey, Nonce) {
        let (head, tail) = nonce.split_at(16);
        let key = hchacha::<U10>(&self.0.into(), head.into());
        let key = UnboundKey::new(&CHACHA20_POLY1305, &key).expect("HChaCha20 gives 32 bytes");
        let mut short = [0; 12];
        short[4..].copy_from_slice(tail);
        (LessSafeKey::new(key), Nonce::assume_unique_for_key(short))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chacha20poly1305::{AeadInPlace as _, KeyInit as _, XChaCha20Poly1305};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_agrees_with_the_library_of_the_releases(
            key: [u8; 32], nonce: [u8; NONCE_BYTES], covered: Vec<u8>, payload: Vec<u8>
        ) {
            let mut sealed = payload.clone();
            let library = XChaCha20Poly1305::new(&key.into());
            let tag = library.encrypt_in_place_detached(&nonce.into(), &covered, &mut sealed).unwrap();
            sealed.extend(tag);
            prop_assert_eq!(Cipher(key).open(&nonce, &covered, &sealed), Some(payload.clone()));
            prop_assert_eq!(Cipher(key).seal(&nonce, &covered, &payload), Some(sealed));
        }
    }
}
