//! Numbers in arguments and values.

use crate::{ProgramError, float};
use std::time::Duration;

const LONGEST: &str = "-9223372036854775808";

/// A whole number in its one spelling, as Redis demands: no plus sign, blanks or leading zeros.
pub fn integer(text: &[u8]) -> Result<i64, ProgramError> {
    let is_canonical = matches!(text, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let text =
        (is_canonical && text.len() <= LONGEST.len()).then(|| std::str::from_utf8(text).ok()).flatten();
    text.and_then(|text| text.parse().ok()).ok_or(ProgramError::NotInteger)
}

/// The cursor of a scan.
pub fn cursor(text: &[u8]) -> Result<u64, ProgramError> {
    let digits = std::str::from_utf8(text).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
    digits.and_then(|digits| digits.parse().ok()).ok_or(ProgramError::Invalid("invalid cursor"))
}

/// The `COUNT` of a scan. It may ask for more than one step looks at.
pub fn scan_count(text: &[u8]) -> Result<u32, ProgramError> {
    match integer(text)? {
        ..1 => Err(ProgramError::Syntax),
        count => Ok(u32::try_from(count).unwrap_or(u32::MAX)),
    }
}

/// The seconds that a blocking command waits; `None` for ever.
pub(crate) fn timeout(text: &[u8]) -> Result<Option<Duration>, ProgramError> {
    match float::double(text).or(Err(ProgramError::Invalid("timeout is not a float or out of range")))? {
        ..0.0 => Err(ProgramError::Invalid("timeout is negative")),
        seconds if seconds >= (i64::MAX / 1000) as f64 => {
            Err(ProgramError::Invalid("timeout is out of range"))
        }
        seconds => Ok((seconds > 0.0).then(|| Duration::from_secs_f64(seconds))),
    }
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
