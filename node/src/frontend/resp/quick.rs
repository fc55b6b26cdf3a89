//! Pure: recognizes the most common requests in the buffer they came in, for the shortcuts of a connection.

use super::{
    parser::{Length, length},
    request::{Request, Span, Spans},
};
use crate::{coordinator::Expiry, limits};
use bytes::{Buf as _, Bytes, BytesMut};
use shoal_commands::{
    expiry::Timing,
    table::{
        self, Command, Route,
        flags::{BATCHABLE, BLOCKING, WRITE},
        keys::Keys,
    },
    transaction,
};
use shoal_proto::types::{Key, MAX_KEY_BYTES, Program, UnixMillis, Value};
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
    if front != b"*2\r\n$3\r\n"
        || !matches!(rest, [b'G' | b'g', b'E' | b'e', b'T' | b't', b'\r', b'\n', b'$', ..])
    {
        return None;
    }
    argument(buffer, 14)
}

/// The same for `HGET`, with its field.
pub(super) fn hget(buffer: &[u8]) -> Option<(Get, Range<usize>)> {
    const FRONT: &[u8] = b"*3\r\n$4\r\nHGET\r\n$";
    buffer.get(..FRONT.len()).filter(|front| front[5] == b'4' && front.eq_ignore_ascii_case(FRONT))?;
    let Get { key, end } = argument(buffer, FRONT.len()).filter(|key| buffer.get(key.end) == Some(&b'$'))?;
    let Get { key: field, end } = argument(buffer, end + 1)?;
    Some((Get { key, end }, field))
}

/// The keys of the `MGET` at the front of `buffer`, and where the next request begins, if it has arrived in full and is not too
/// long for one batch.
pub(super) fn mget(buffer: &[u8]) -> Option<(Vec<&[u8]>, usize)> {
    let mut at = 0;
    let count = number(buffer, &mut at, b'*').filter(|count| (2..=limits::RESP_BATCH).contains(count))?;
    word(buffer, &mut at).filter(|name| buffer[name.clone()].eq_ignore_ascii_case(b"MGET"))?;
    let mut keys = Vec::with_capacity(count - 1);
    for _ in 1..count {
        keys.push(&buffer[word(buffer, &mut at)?]);
    }
    Some((keys, at))
}

/// An unconditional write.
pub(super) struct Set {
    pub(super) name: &'static str,
    pub(super) key: Key,
    pub(super) value: Value,
    pub(super) expiry: Expiry,
}

/// Takes a short `SET key value [EX|PX time]` or `SETEX` off the front of `buffer`. It leaves anything else there.
#[inline]
pub(super) fn take_set(buffer: &mut BytesMut, now: UnixMillis) -> Option<Set> {
    const _: () = assert!(limits::RESP_READ_BYTES <= MAX_KEY_BYTES);
    let (bytes, mut at) = (&buffer[..buffer.len().min(limits::RESP_READ_BYTES)], 0);
    let (count, name) = (number(bytes, &mut at, b'*')?, &bytes[word(bytes, &mut at)?]);
    let (name, key, value, expiry) =
        if matches!(count, 3 | 5) && matches!(name, [b'S' | b's', b'E' | b'e', b'T' | b't']) {
            let (key, value) = (word(bytes, &mut at)?, word(bytes, &mut at)?);
            ("SET", key, value, if count == 3 { Expiry::Never } else { expiry_option(bytes, &mut at, now)? })
        } else if count == 4 && name.eq_ignore_ascii_case(b"SETEX") {
            let (key, seconds) = (word(bytes, &mut at)?, word(bytes, &mut at)?);
            ("SETEX", key, word(bytes, &mut at)?, Timing::EX.positive(&bytes[seconds], now, "SETEX").ok()?)
        } else {
            return None;
        };
    let mut request = buffer.split_to(at).freeze();
    let key = Key::new(request.slice(key)).expect("the request is no longer than a key may be");
    request.truncate(value.end);
    request.advance(value.start);
    Some(Set { name, key, value: Value::new(request).expect("values may be longer than keys"), expiry })
}

/// An atomic operation on the key that follows its name, which never blocks.
pub(super) struct Edit {
    pub(super) row: &'static Command,
    pub(super) key: Key,
    pub(super) request: Request,
}

/// Where a short one lies at the front of a buffer.
pub(super) struct FoundEdit {
    pub(super) row: &'static Command,
    spans: Spans,
    end: usize,
}

/// Several edits with the same name, key and number of arguments, as one transaction.
pub(super) struct Repeats {
    pub(super) program: Program,
    /// Where the next request begins.
    pub(super) end: usize,
}

pub(super) fn edit(buffer: &[u8]) -> Option<FoundEdit> {
    let (bytes, mut at) = (&buffer[..buffer.len().min(limits::RESP_READ_BYTES)], 0);
    let count = number(bytes, &mut at, b'*').filter(|count| (2..=SHORT).contains(count))?;
    let name = word(bytes, &mut at)?;
    let row = table::get(&bytes[name.clone()]).filter(|row| {
        let has_one_key = matches!(row.keys, Keys { first: 1, last: 1, movable: None, .. });
        row.route == Route::Atomic && row.has(WRITE) && !row.has(BLOCKING) && has_one_key && row.takes(count)
    })?;
    let span = |word: Range<usize>| Span { start: word.start as u32, end: word.end as u32 };
    let mut spans = Spans::from_slice(&[span(name)]);
    for _ in 1..count {
        spans.push(span(word(bytes, &mut at)?));
    }
    Some(FoundEdit { row, spans, end: at })
}

impl FoundEdit {
    /// Takes it off the front of `buffer`.
    pub(super) fn take(self, buffer: &mut BytesMut) -> Edit {
        let request = Request::of_row(self.row, buffer.split_to(self.end).freeze(), self.spans);
        let key = Key::new(request.shared(1)).expect("the request is no longer than a key may be");
        Edit { row: self.row, key, request }
    }

    /// It and its repeats, `most` in all. `None` without a repeat.
    #[inline]
    pub(super) fn repeats(&self, buffer: &[u8], most: usize) -> Option<Repeats> {
        let key = self.spans[1].start as usize..self.spans[1].end as usize;
        let (front, len) = (&buffer[..key.end + 2], self.spans.len() - 2);
        if !self.row.has(BATCHABLE) || !buffer[self.end..].starts_with(front) {
            return None;
        }
        let buffer = &buffer[..buffer.len().min(limits::REPEATED_EDIT_BYTES)];
        let (mut words, mut count, mut end) = (Vec::with_capacity(len * limits::USUAL_RUN), 0, 0);
        while count < most.min(limits::REPEATED_EDITS) && buffer[end..].starts_with(front) {
            let mut at = end + front.len();
            words.extend((0..len).map_while(|_| word(buffer, &mut at)));
            if words.len() < (count + 1) * len {
                break;
            }
            (count, end) = (count + 1, at);
        }
        let bytes = (count > 1).then(|| Bytes::copy_from_slice(&buffer[..end]))?;
        let rest = |place: usize| words[place * len..][..len].iter().map(|word| bytes.slice(word.clone()));
        let program = transaction::repeated(self.row, Key::new(bytes.slice(key)).ok()?, (0..count).map(rest));
        Some(Repeats { program, end })
    }
}

fn expiry_option(buffer: &[u8], at: &mut usize, now: UnixMillis) -> Option<Expiry> {
    let timing = match buffer[word(buffer, at)?] {
        [b'E' | b'e', b'X' | b'x'] => Timing::EX,
        [b'P' | b'p', b'X' | b'x'] => Timing::PX,
        _ => return None,
    };
    timing.positive(&buffer[word(buffer, at)?], now, "SET").ok()
}

/// Where the next word lies. Moves `at` to what follows it.
#[inline(always)]
fn word(buffer: &[u8], at: &mut usize) -> Option<Range<usize>> {
    buffer.get(*at).filter(|sign| **sign == b'$')?;
    let Get { key, end } = argument(buffer, *at + 1)?;
    *at = end;
    Some(key)
}

/// The argument whose length begins `at` this place.
#[inline(always)]
fn argument(buffer: &[u8], at: usize) -> Option<Get> {
    let Length { value, end: start } = length(buffer, at).ok()??;
    let key = start..start.checked_add(usize::try_from(value).ok()?)?;
    buffer.get(key.end..)?.starts_with(b"\r\n").then(|| Get { end: key.end + 2, key })
}

/// The first of the [`keys`], if there is no second.
pub(super) fn only_key(buffer: &[u8]) -> Option<&[u8]> {
    let mut keys = keys(buffer);
    keys.next().filter(|_| keys.next().is_none()).map(|key| &buffer[key])
}

/// Where the word after the name lies in each request that `buffer` begins with, as far as they are short and whole: of most commands, a key.
/// Of a script it is the word after `numkeys`.
pub(super) fn keys(buffer: &[u8]) -> impl Iterator<Item = Range<usize>> + Clone {
    let mut at = 0;
    let requests = std::iter::from_fn(move || {
        if let Some(Get { key, end }) = get(buffer.get(at..)?) {
            let key = at + key.start..at + key.end;
            at += end;
            return Some(Some(key));
        }
        let words = number(buffer, &mut at, b'*').filter(|words| *words <= SHORT)?;
        let (mut key, mut key_at) = (None, 1);
        for word in 0..words {
            let len = number(buffer, &mut at, b'$')?;
            let start = at;
            at = start.checked_add(len)?.checked_add(2)?;
            let bytes = buffer.get(start..at)?;
            if word == key_at {
                key = Some(start..start + len);
            } else if word == 0 && matches!(bytes, [b'E' | b'e', b'V' | b'v', ..]) {
                key_at = 3;
            }
        }
        Some(key)
    });
    requests.flatten()
}

/// The number behind a sign. Moves `at` to what follows it.
#[inline(always)]
fn number(buffer: &[u8], at: &mut usize, sign: u8) -> Option<usize> {
    buffer.get(*at).filter(|found| **found == sign)?;
    let Length { value, end } = length(buffer, *at + 1).ok()??;
    *at = end;
    usize::try_from(value).ok()
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            command::{Prepared, prepare},
            parser::{Parsed, Parser},
            session::Session,
            testing::{MapBackend, frontend},
        },
        *,
    };
    use crate::frontend::Command;
    use proptest::prelude::*;
    use shoal_commands::{program::Call, transaction::Bundle};
    use std::sync::Arc;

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
        fn a_write_is_taken_as_the_command_table_plans_it(
            line in "(SET [a-z]{0,12} v{0,120}( (EX|px|eX) [1-9][0-9]{0,3})?|setex k [1-9][0-9]{0,3} v{0,120})",
            rest in "( (NX|GET|EX|KEEPTTL|0|-1|99999999999999999999)){0,2}",
            changed in proptest::option::of((any::<prop::sample::Index>(), any::<u8>())),
            cut in proptest::option::of(any::<prop::sample::Index>()),
        ) {
            let line = line + &rest;
            let words: Vec<_> = line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
            let mut bytes = format!("*{}\r\n{}*1", words.len(), words.concat()).into_bytes();
            changed.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            cut.iter().for_each(|at| bytes.truncate(at.index(bytes.len())));
            let (mut quick, mut ordinary) = (BytesMut::from(&bytes[..]), BytesMut::from(&bytes[..]));
            let now = UnixMillis(1_000);
            if let Some(Set { name, key, value, expiry }) = take_set(&mut quick, now) {
                let Ok(Some(Parsed::Request(request))) = Parser::new().next(&mut ordinary) else { panic!() };
                let frontend = frontend(Arc::<MapBackend>::default());
                let mut session = Session::new(1, "".into(), "".into(), now, frontend.gate.anonymous());
                let Prepared::Plan(plan) = prepare(&frontend, &mut session, request, now) else { panic!() };
                prop_assert_eq!((plan.terms.name, plan.commands()), (name, &[Command::Set(key, value, expiry)][..]));
            } else {
                prop_assert!(!rest.is_empty() || changed.is_some() || cut.is_some());
            }
            prop_assert_eq!(quick, ordinary);
        }

        #[test]
        fn an_edit_is_taken_as_the_command_table_plans_it(
            line in "(incr|HSET|LPOP|BLPOP|RENAME|SORT|EXPIRE|HGET|SHOAL.INCR)( [a-z0-9]{0,12}){0,8}",
            changed in proptest::option::of((any::<prop::sample::Index>(), any::<u8>())),
            cut in proptest::option::of(any::<prop::sample::Index>()),
        ) {
            let words: Vec<_> = line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
            let mut bytes = format!("*{}\r\n{}*1", words.len(), words.concat()).into_bytes();
            changed.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            cut.iter().for_each(|at| bytes.truncate(at.index(bytes.len())));
            let (mut quick, mut ordinary) = (BytesMut::from(&bytes[..]), BytesMut::from(&bytes[..]));
            if let Some(Edit { row, key, request: taken }) = edit(&bytes).map(|found| found.take(&mut quick)) {
                let Ok(Some(Parsed::Request(request))) = Parser::new().next(&mut ordinary) else { panic!() };
                let (frontend, now) = (frontend(Arc::<MapBackend>::default()), UnixMillis(1_000));
                let mut session = Session::new(1, "".into(), "".into(), now, frontend.gate.anonymous());
                let Prepared::Plan(plan) = prepare(&frontend, &mut session, request, now) else { panic!() };
                let planned = Program { keys: vec![key.into()], arguments: taken.to_vec() };
                prop_assert_eq!((plan.terms.name, plan.program()), (row.head, Some(&Arc::new(planned))));
            } else {
                prop_assert!(!(line.starts_with("incr") && words.len() == 2) || changed.is_some() || cut.is_some());
            }
            prop_assert_eq!(quick, ordinary);
        }

        #[test]
        fn repeats_are_the_transaction_of_what_the_parser_finds(
            lines in proptest::collection::vec("(INCR k|RPUSH k [a-z]{0,12}|RPUSH k v{3000}|RPUSH k2 a|RPUSH k a b)", 1..4),
            times in 1usize..40,
            most in 1usize..40,
            changed in proptest::option::of((any::<prop::sample::Index>(), any::<u8>())),
            cut in proptest::option::of(any::<prop::sample::Index>()),
        ) {
            let encoded = |line: &String| {
                let words: Vec<_> = line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
                format!("*{}\r\n{}", words.len(), words.concat()).repeat(times)
            };
            let mut bytes = lines.iter().map(encoded).collect::<String>().into_bytes();
            changed.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            cut.iter().for_each(|at| bytes.truncate(at.index(bytes.len())));
            if let Some(Repeats { program, end }) = edit(&bytes).and_then(|found| found.repeats(&bytes, most)) {
                let (mut ordinary, mut bundle, mut count) = (BytesMut::from(&bytes[..end]), Bundle::default(), 0);
                while !ordinary.is_empty() {
                    let Ok(Some(Parsed::Request(request))) = Parser::new().next(&mut ordinary) else { panic!() };
                    let keys = vec![Key::new(request.shared(1)).unwrap().into()];
                    bundle.push(&Program { keys, arguments: request.to_vec() }).unwrap();
                    count += 1;
                }
                prop_assert!((2..=most).contains(&count));
                prop_assert_eq!(bundle.finish(&[]), Some(program.clone()));
                prop_assert!(Call::new(Arc::new(program)).is_small());
            } else {
                prop_assert!(times == 1 || most == 1 || changed.is_some() || cut.is_some());
            }
        }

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
            keys(&bytes).map(|key| String::from_utf8(bytes[key].to_vec()).unwrap()).collect()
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
        assert_eq!(told("*4\r\n$4\r\nEVAL\r\n$0\r\n\r\n$1\r\n1\r\n$1\r\nc\r\n"), ["a", "b\n", "c"]);
        assert_eq!(told("*2\r\n$3\r\nGET\r\n$1\r\nc\r\n"), ["a", "b\n", "c"]);
    }
}
