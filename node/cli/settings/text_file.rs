//! Text files as people save them: in UTF-8, or in UTF-16 as Windows does it, with a byte-order mark or without.

use std::{fs, io, path::Path};

const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";
/// Makes a unit of UTF-16 of its two bytes.
type Unit = fn([u8; 2]) -> u16;
const UTF16_MARKS: [(&[u8], Unit); 2] =
    [(b"\xff\xfe", u16::from_le_bytes), (b"\xfe\xff", u16::from_be_bytes)];
/// They begin, or end, like a mark of UTF-16.
const UTF32_MARKS: [&[u8]; 2] = [b"\xff\xfe\0\0", b"\0\0\xfe\xff"];

/// Reads a file that is text.
///
/// # Errors
/// When it cannot be read, or is in no encoding that can be told; says how to save it then.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    decode(fs::read(path)?)
}

/// The text of a file, without its mark.
///
/// # Errors
/// As [`read`].
pub(crate) fn decode(bytes: Vec<u8>) -> io::Result<String> {
    let bytes = unmarked(bytes)?;
    if bytes.contains(&0) {
        return Err(unreadable("it looks like UTF-16 without a byte-order mark"));
    }
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = valid.iter().filter(|byte| **byte == b'\n').count() + 1;
        unreadable(&format!(
            "line {line} is not UTF-8 but an older encoding, such as Windows-1252, or no text"
        ))
    })
}

/// The same bytes in UTF-8 if a mark says that they are text; any others as they are.
///
/// # Errors
/// When they are not in the encoding that the mark names, or that is UTF-32.
pub(crate) fn unmarked(mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    if UTF32_MARKS.iter().any(|mark| bytes.starts_with(mark)) {
        return Err(unreadable("it is UTF-32"));
    }
    if bytes.starts_with(UTF8_MARK) {
        bytes.drain(..UTF8_MARK.len());
        return Ok(bytes);
    }
    let Some((units, read)) =
        UTF16_MARKS.iter().find_map(|(mark, read)| Some((bytes.strip_prefix(*mark)?, read)))
    else {
        return Ok(bytes);
    };
    let (units, rest) = units.as_chunks();
    let text = String::from_utf16(&units.iter().map(|unit| read(*unit)).collect::<Vec<u16>>());
    match text {
        Ok(text) if rest.is_empty() => Ok(text.into_bytes()),
        _ => Err(unreadable("it begins like UTF-16 and goes on otherwise")),
    }
}

fn unreadable(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{why}: save it as UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"Käse 🧀\"\r\n";

    fn utf16(bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        "\u{feff}".encode_utf16().chain(TEXT.encode_utf16()).flat_map(bytes).collect()
    }

    #[test]
    fn marked_text_is_read_in_the_encoding_its_mark_names() {
        let with_mark = format!("\u{feff}{TEXT}").into_bytes();
        for bytes in [TEXT.into(), with_mark, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(unmarked(bytes.clone()).unwrap(), TEXT.as_bytes());
            assert_eq!(decode(bytes).unwrap(), TEXT);
        }
        assert_eq!(decode(Vec::new()).unwrap(), "");
        assert_eq!(unmarked(b"\x30\x82\0\xff".to_vec()).unwrap(), b"\x30\x82\0\xff", "no text is left alone");
    }

    #[test]
    fn what_cannot_be_read_is_told_by_its_encoding_and_how_to_save_it() {
        let mut cut = utf16(u16::to_le_bytes);
        cut.pop();
        for (bytes, expected) in [
            (
                b"one\ntwo\nK\xe4se".to_vec(),
                "line 3 is not UTF-8 but an older encoding, such as Windows-1252",
            ),
            (utf16(u16::to_le_bytes).split_off(2), "UTF-16 without a byte-order mark"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "it is UTF-32"),
            (b"\0\0\xfe\xff\0\0\0a".to_vec(), "it is UTF-32"),
            (cut, "begins like UTF-16 and goes on otherwise"),
            (b"\xff\xfe\0\xd8".to_vec(), "begins like UTF-16 and goes on otherwise"),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert!(error.contains(expected) && error.ends_with(": save it as UTF-8"), "{error}");
        }
    }
}
