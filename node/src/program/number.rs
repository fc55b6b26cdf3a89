//! Numbers in arguments and values.

use super::ProgramError;

const LONGEST: &str = "-9223372036854775808";

/// A whole number in its one spelling, as Redis demands: no plus sign, blanks or leading zeros.
pub(crate) fn integer(text: &[u8]) -> Result<i64, ProgramError> {
    let is_canonical = matches!(text, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let text =
        (is_canonical && text.len() <= LONGEST.len()).then(|| std::str::from_utf8(text).ok()).flatten();
    text.and_then(|text| text.parse().ok()).ok_or(ProgramError::NotInteger)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_have_one_spelling() {
        for (text, value) in
            [("0", 0), ("-1", -1), ("9223372036854775807", i64::MAX), ("-9223372036854775808", i64::MIN)]
        {
            assert_eq!(integer(text.as_bytes()), Ok(value));
        }
        for bad in ["", "-", "+1", " 1", "1 ", "01", "-0", "1.0", "0x1", "9223372036854775808", "1e3", "٣"] {
            assert_eq!(integer(bad.as_bytes()), Err(ProgramError::NotInteger), "{bad:?}");
        }
    }
}
