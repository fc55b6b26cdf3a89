//! Plain reads of one key, which most requests are, found in the buffer they came in: who can answer them at once need not take
//! them out of it, nor make commands and replies of them.

use super::request::MAX_KEY_BYTES;
use std::ops::Range;

/// A `get` of one key that has arrived in full.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Get {
    /// Where its key lies.
    pub(super) key: Range<usize>,
    /// Where the next request begins.
    pub(super) end: usize,
}

/// The `get`s that `buffer` begins with, as clients write them. What is anything else the parser can tell.
pub(super) fn gets(buffer: &[u8]) -> impl Iterator<Item = Get> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let start = at + buffer[at..].strip_prefix(NAME).map(|_| NAME.len())?;
        let longest = buffer.len().min(start + MAX_KEY_BYTES + 1);
        let len = buffer[start..longest].iter().position(|byte| *byte == b' ' || byte.is_ascii_control())?;
        let end = start + len;
        (len > 0 && buffer[end..].starts_with(b"\r\n")).then(|| {
            at = end + 2;
            Get { key: start..end, end: at }
        })
    })
}

const NAME: &[u8] = b"get ";

#[cfg(test)]
mod tests {
    use super::{super::parser::Parser, *};
    use bytes::BytesMut;
    use proptest::prelude::*;

    #[test]
    fn plain_reads_are_found_up_to_anything_else() {
        let keys = |bytes: &str| -> Vec<String> {
            gets(bytes.as_bytes()).map(|get| bytes[get.key].into()).collect()
        };
        let long = "k".repeat(MAX_KEY_BYTES);
        assert_eq!(keys(&format!("get a\r\nget {long}\r\nget {long}k\r\n")), ["a", &long]);
        for rest in [
            "",
            "get b",
            "get b\r",
            "get b\n",
            "get b c\r\n",
            "get  b\r\n",
            "get \r\n",
            "gets b\r\n",
            "get \tb\r\n",
        ] {
            assert_eq!(keys(&format!("get a\r\n{rest}")), ["a"], "{rest:?}");
        }
    }

    proptest! {
        #[test]
        fn what_is_found_is_what_the_parser_finds(bytes in "(get [a-c]{0,3}[ \t]?[a-c]?\r?\n|[a-z ]{0,5}){0,5}") {
            let (mut buffer, mut parser) = (BytesMut::from(&*bytes), Parser::default());
            for Get { key, end } in gets(bytes.as_bytes()) {
                let parsed = parser.next(&mut buffer);
                let Ok(Some(frame)) = parsed else { panic!("{parsed:?}") };
                let words: Vec<_> = frame.words().collect();
                prop_assert_eq!(&words, &["get", &bytes[key]]);
                prop_assert_eq!(&*buffer, &bytes.as_bytes()[end..]);
            }
        }
    }
}
