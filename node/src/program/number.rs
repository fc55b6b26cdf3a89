//! Numbers in arguments and values.

use super::ProgramError;

/// A whole number in its one spelling, as Redis demands: no plus sign, blanks or leading zeros.
pub(super) fn integer(text: &[u8]) -> Result<i64, ProgramError> {
    let is_canonical = matches!(text, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let text = std::str::from_utf8(text).ok().filter(|_| is_canonical);
    text.and_then(|text| text.parse().ok()).ok_or(ProgramError::NotInteger)
}
