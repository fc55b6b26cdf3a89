//! The name by which clients know a script.

use sha1::{Digest, Sha1};

/// SHA-1 in lower-case hexadecimal.
#[must_use]
pub fn digest(source: &[u8]) -> String {
    format!("{:x}", Sha1::digest(source))
}
