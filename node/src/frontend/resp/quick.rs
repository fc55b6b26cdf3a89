//! What can be told of requests in the buffer they came in. Who can answer plain reads at once, which most requests are, need not
//! take them out of it, nor make a request, a plan and a reply of them.

use super::parser::{Length, length};
use std::ops::Range;

/// Words of a request that is looked through before its turn: as many as `SET` has with everything it takes.
const SHORT: usize = 8;

/// A `GET` that has arrived in full.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Get {
    /// Where its key lies.
    pub(super) key: Range<usize>,
    /// Where the next request begins.
    pub(super) end: usize,
}

/// The `GET` at the front of `buffer`, if there is one as clients write it. What is anything else the parser can tell.
#[inline]
pub(super) fn get(buffer: &[u8]) -> Option<Get> {
    let (front, rest) = buffer.split_first_chunk::<8>()?;
    let (name, rest) = rest.split_first_chunk::<3>()?;
    if front != b"*2\r\n$3\r\n" || !name.eq_ignore_ascii_case(b"GET") || !rest.starts_with(b"\r\n$") {
        return None;
    }
    argument(buffer, 14)
}

/// The same for `HGET`, with its field.
pub(super) fn hget(buffer: &[u8]) -> Option<(Get, &[u8])> {
    const FRONT: &[u8] = b"*3\r\n$4\r\nHGET\r\n$";
    buffer.get(..FRONT.len()).filter(|front| front[5] == b'4' && front.eq_ignore_ascii_case(FRONT))?;
    let Get { key, end } = argument(buffer, FRONT.len()).filter(|key| buffer.get(key.end) == Some(&b'$'))?;
    let Get { key: field, end } = argument(buffer, end + 1)?;
    Some((Get { key, end }, &buffer[field]))
}

/// The argument whose length begins `at` this place.
#[inline]
fn argument(buffer: &[u8], at: usize) -> Option<Get> {
    let Length { value, end: start } = length(buffer, at).ok()??;
    let key = start..start.checked_add(usize::try_from(value).ok()?)?;
    buffer.get(key.end..)?.starts_with(b"\r\n").then(|| Get { end: key.end + 2, key })
}

/// What follows the name in each request that `buffer` begins with, as far as they are short and whole: of most commands, a key.
pub(super) fn keys(buffer: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut at = 0;
    let requests = std::iter::from_fn(move || {
        let words = number(buffer, &mut at, b'*').filter(|words| *words <= SHORT)?;
        let mut key = None;
        for word in 0..words {
            let len = number(buffer, &mut at, b'$')?;
            let start = at;
            at = start.checked_add(len)?.checked_add(2)?;
            let bytes = buffer.get(start..at)?;
            if word == 1 {
                key = Some(&bytes[..len]);
            }
        }
        Some(key)
    });
    requests.flatten()
}

/// The number behind a sign. Moves `at` to what follows it.
fn number(buffer: &[u8], at: &mut usize, sign: u8) -> Option<usize> {
    buffer.get(*at).filter(|found| **found == sign)?;
    let Length { value, end } = length(buffer, *at + 1).ok()??;
    *at = end;
    usize::try_from(value).ok()
}

#[cfg(test)]
mod tests {
    use super::{
        super::parser::{Parsed, Parser},
        *,
    };
    use bytes::BytesMut;
    use proptest::prelude::*;

    fn agrees_with_parser(bytes: &[u8]) -> Result<bool, TestCaseError> {
        let Some(Get { key, end }) = get(bytes) else { return Ok(false) };
        let mut buffer = BytesMut::from(bytes);
        let parsed = Parser::new().next(&mut buffer);
        let Ok(Some(Parsed::Request(request))) = parsed else { panic!("{parsed:?}") };
        prop_assert!(request.len() == 2 && request.argument(0).eq_ignore_ascii_case(b"get"));
        prop_assert_eq!(request.argument(1), &bytes[key]);
        prop_assert_eq!(&*buffer, &bytes[end..]);
        Ok(true)
    }

    proptest! {
        #[test]
        fn what_is_found_is_what_the_parser_finds(
            key in proptest::collection::vec(any::<u8>(), 0..200),
            cut in 0usize..260,
            changed in proptest::option::of((0usize..40, any::<u8>())),
        ) {
            let mut bytes = format!("*2\r\n$3\r\nGeT\r\n${}\r\n", key.len()).into_bytes();
            bytes.extend_from_slice(&key);
            bytes.extend_from_slice(b"\r\n");
            prop_assert!(agrees_with_parser(&bytes)?);
            bytes.extend_from_slice(b"*1\r\n");
            prop_assert!(agrees_with_parser(&bytes)?);
            if let Some((at, byte)) = changed {
                let at = at.min(bytes.len() - 1);
                bytes[at] = byte;
            }
            agrees_with_parser(&bytes[..cut.min(bytes.len())])?;
        }
    }

    #[test]
    fn keys_are_told_of_short_requests_up_to_one_that_is_not_whole() {
        let long = format!("*9\r\n{}", "$1\r\nx\r\n".repeat(9));
        let two =
            "*2\r\n$3\r\nGET\r\n$1\r\na\r\n*1\r\n$4\r\nPING\r\n*3\r\n$3\r\nSET\r\n$2\r\nb\n\r\n$0\r\n\r\n";
        let told = |rest: &str| -> Vec<String> {
            let bytes = format!("{two}{rest}").into_bytes();
            keys(&bytes).map(|key| String::from_utf8(key.to_vec()).unwrap()).collect()
        };
        for rest in [
            "",
            "*2\r\n$3\r\nGET\r\n$1\r\n",
            "GET c\r\n",
            "*-1\r\n",
            "*2\r\n$3\r\nGET\r\n$99999999999\r\nc",
            &long,
        ] {
            assert_eq!(told(rest), ["a", "b\n"], "{rest}");
        }
        assert_eq!(told("*2\r\n$3\r\nGET\r\n$1\r\nc\r\n"), ["a", "b\n", "c"]);
    }
}
