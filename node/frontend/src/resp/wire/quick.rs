//! Pure: finds short requests in the buffer they came in, as clients write them. Anything else is left to the parser.
//!
//! The table of commands marks reads of one key, plain writes and edits. A connection serves these from its input buffer, without
//! a plan (`connection/fast_path.rs`), and answers without a batch if its own copy is enough (`node/coordinator/src/quorum/local.rs`).
//!
//! **Rejected:** a plan and a batch for everything. On one node, in pipelines of 16, a plan costs `GET` 1.6 times as much, `SET`
//! 1.3 times and `HGET` 2.3 times; a batch costs reads 1.5 times and writes 1.7 times. Memcached's `get` costs 1.8 times as much
//! through its parser. These are medians of five turns, with `WATCH`, `CL EACH_QUORUM` or a second blank to force the long way.
//!
//! **Cost:** two ways to the same reply. Property tests compare them.

use super::{
    parser::{Length, length},
    request::{Request, Span, Spans},
};
use bytes::{Buf as _, Bytes, BytesMut};
use shoal_commands::{
    dump::WITH_EXPIRY,
    options::SetOptions,
    program::Call,
    table::{
        self, Command, Plain, Route,
        flags::{BATCHABLE, BLOCKING, COMPUTES, FIELD, PATTERNS, WRITE},
        keys::Keys,
    },
    transaction,
};
use shoal_node_base::limits;
use shoal_node_coordinator::Expiry;
use shoal_proto::types::{Key, Keyspace, MAX_KEY_BYTES, NamedKey, Program, UnixMillis, Value};
use std::ops::Range;

/// Words of a short request: as many as `SET` has with everything it takes.
const SHORT: usize = 8;

// So its keys are valid, also with the prefix of a keyspace.
const _: () = assert!(limits::RESP_READ_BYTES <= MAX_KEY_BYTES / 2);

/// A short request at the front of a buffer. It has the right number of arguments, and no subcommand.
pub(in crate::resp) struct Short {
    pub(in crate::resp) row: &'static Command,
    words: [Span; SHORT],
    count: usize,
    /// Where the next request begins.
    pub(in crate::resp) end: usize,
}

/// A read of one key. Only a query needs the code of its command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::resp) enum Lookup {
    String,
    Exists,
    Field,
    Query,
}

/// Several edits with the same name, key and number of arguments, as one transaction.
pub(in crate::resp) struct RepeatedEdits {
    pub(in crate::resp) program: Program,
    /// Where the next request begins.
    pub(in crate::resp) end: usize,
}

/// A plain write of one key that has no condition.
#[derive(Debug, Clone, Copy)]
pub(in crate::resp) enum Write {
    /// The value is the word with this number.
    Set(usize, Expiry),
    Delete,
    Expire(Expiry),
}

impl Short {
    #[inline]
    pub(in crate::resp) fn find(buffer: &[u8]) -> Option<Self> {
        let (bytes, mut at) = (&buffer[..buffer.len().min(limits::RESP_READ_BYTES)], 0);
        let count = number(bytes, &mut at, b'*').filter(|count| (1..=SHORT).contains(count))?;
        let mut words = [Span { start: 0, end: 0 }; SHORT];
        for span in &mut words[..count] {
            let word = word(bytes, &mut at)?;
            *span = Span { start: word.start as u32, end: word.end as u32 };
        }
        let name = &bytes[words[0].start as usize..words[0].end as usize];
        let row = table::get(name).filter(|row| row.subcommands.is_empty() && row.takes(count))?;
        Some(Self { row, words, count, end: at })
    }

    /// Where a word lies; 0 is the name.
    #[inline]
    pub(in crate::resp) fn word(&self, index: usize) -> Range<usize> {
        self.words[index].start as usize..self.words[index].end as usize
    }

    /// Takes it off the front of `buffer`.
    #[inline]
    pub(in crate::resp) fn take(&self, buffer: &mut BytesMut) -> Request {
        Request::of_row(
            self.row,
            buffer.split_to(self.end).freeze(),
            Spans::from_slice(&self.words[..self.count]),
        )
    }

    #[inline]
    pub(in crate::resp) fn lookup(&self) -> Option<Lookup> {
        match self.row.route {
            Route::Plain(Plain::Get) => Some(Lookup::String),
            Route::Plain(Plain::Exists) if self.count == 2 => Some(Lookup::Exists),
            _ if self.row.has(FIELD) => Some(Lookup::Field),
            Route::Query | Route::Read if self.has_one_key() => {
                // The coordinator has a part in the replies of dumps.
                let needs_plan =
                    self.row.has(COMPUTES | PATTERNS) || matches!(self.row.name, "DUMP" | WITH_EXPIRY);
                (!needs_plan).then_some(Lookup::Query)
            }
            _ => None,
        }
    }

    #[inline]
    pub(in crate::resp) fn has_one_key(&self) -> bool {
        matches!(self.row.keys, Keys { first: 1, last: 1, movable: None, .. })
    }

    /// `None` also if an argument is wrong.
    #[inline]
    pub(in crate::resp) fn write(&self, buffer: &[u8], now: UnixMillis) -> Option<Write> {
        let (Route::Plain(plain), word) = (self.row.route, |index| &buffer[self.word(index)]) else {
            return None;
        };
        Some(match (plain, self.count) {
            (Plain::Set, 3) => Write::Set(2, Expiry::Never),
            (Plain::Set, _) => match SetOptions::parse((3..self.count).map(word), now).ok()? {
                SetOptions { condition: None, gets: false, expiry } => Write::Set(2, expiry),
                _ => return None,
            },
            (Plain::SetEx(timing), _) => Write::Set(3, timing.positive(word(2), now, self.row.name).ok()?),
            (Plain::Delete, 2) => Write::Delete,
            (Plain::Expire(timing), 3) => Write::Expire(timing.future(word(2), now, self.row.name).ok()??),
            _ => return None,
        })
    }

    /// Takes its `write` off the front of `buffer`, as the command of a client of `keyspace`.
    #[inline]
    pub(in crate::resp) fn take_write(
        &self,
        write: Write,
        buffer: &mut BytesMut,
        keyspace: Keyspace,
    ) -> crate::Command {
        let mut request = buffer.split_to(self.end).freeze();
        let key = self.key(&request, keyspace);
        match write {
            Write::Set(value, expiry) => {
                request.truncate(self.word(value).end);
                request.advance(self.word(value).start);
                crate::Command::Set(key, Value::new(request).expect("values may be longer than keys"), expiry)
            }
            Write::Delete => crate::Command::Delete(key),
            Write::Expire(expiry) => crate::Command::Expire(key, expiry),
        }
    }

    /// The same for a query of its key.
    #[inline]
    pub(in crate::resp) fn take_query(&self, buffer: &mut BytesMut, keyspace: Keyspace) -> Program {
        let request = buffer.split_to(self.end).freeze();
        let arguments = Vec::from_iter((0..self.count).map(|index| request.slice(self.word(index))));
        let key = NamedKey { name: arguments[1].clone(), key: self.key(&request, keyspace) };
        Program { keys: vec![key], arguments }
    }

    /// Takes an edit off the front of `buffer`, and lends it to `work` in the memory of `call`.
    #[inline]
    pub(in crate::resp) fn take_call(
        &self,
        (buffer, keyspace): (&mut BytesMut, Keyspace),
        call: &mut Call,
        work: impl FnOnce(&Call),
    ) {
        let request = buffer.split_to(self.end).freeze();
        let key = NamedKey { name: request.slice(self.word(1)), key: self.key(&request, keyspace) };
        call.reused(self.row, key, (2..self.count).map(|index| request.slice(self.word(index))), work);
    }

    #[inline]
    fn key(&self, request: &Bytes, keyspace: Keyspace) -> Key {
        let key = match keyspace {
            Keyspace::FIRST => Key::new(request.slice(self.word(1))),
            _ => keyspace.key(&request[self.word(1)]),
        };
        key.expect("a short request is no longer than a key may be")
    }

    #[inline]
    pub(in crate::resp) fn is_mget(&self) -> bool {
        matches!(self.row.route, Route::Plain(Plain::GetMany))
    }

    /// Whether it is an atomic operation on the key that follows its name, which never blocks.
    #[inline]
    pub(in crate::resp) fn is_edit(&self) -> bool {
        let Self { row, .. } = self;
        matches!(row.route, Route::Atomic) && self.has_one_key() && row.has(WRITE) && !row.has(BLOCKING)
    }

    /// An edit and its repeats, `most` in all. `None` without a repeat.
    #[inline]
    pub(in crate::resp) fn repeats(&self, buffer: &[u8], most: usize) -> Option<RepeatedEdits> {
        let key = self.word(1);
        let (front, len) = (&buffer[..key.end + 2], self.count - 2);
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
        Some(RepeatedEdits { program, end })
    }
}

/// The keys of the `MGET` at the front of `buffer`, and where the next request begins, if it has arrived in full and is not too
/// long for one batch.
pub(in crate::resp) fn mget(buffer: &[u8]) -> Option<(Vec<&[u8]>, usize)> {
    let mut at = 0;
    let count = number(buffer, &mut at, b'*').filter(|count| (2..=limits::RESP_BATCH).contains(count))?;
    word(buffer, &mut at).filter(|name| buffer[name.clone()].eq_ignore_ascii_case(b"MGET"))?;
    let mut keys = Vec::with_capacity(count - 1);
    for _ in 1..count {
        keys.push(&buffer[word(buffer, &mut at).filter(|key| key.len() <= MAX_KEY_BYTES)?]);
    }
    Some((keys, at))
}

/// Where the next word lies. Moves `at` to what follows it.
#[inline(always)]
fn word(buffer: &[u8], at: &mut usize) -> Option<Range<usize>> {
    let mut start = *at;
    let len = number(buffer, &mut start, b'$')?;
    let end = start.checked_add(len)?;
    buffer.get(end..)?.starts_with(b"\r\n").then(|| {
        *at = end + 2;
        start..end
    })
}

/// The first of the [`keys`], if there is no second.
pub(in crate::resp) fn only_key(buffer: &[u8]) -> Option<&[u8]> {
    let mut keys = keys(buffer);
    keys.next().filter(|_| keys.next().is_none()).map(|key| &buffer[key])
}

/// Where the word after the name lies in each request that `buffer` begins with, as far as they are short and whole: of most commands, a key.
/// Of a script it is the word after `numkeys`.
pub(in crate::resp) fn keys(buffer: &[u8]) -> impl Iterator<Item = Range<usize>> + Clone {
    let mut at = 0;
    let requests = std::iter::from_fn(move || {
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
        super::parser::{Parsed, Parser},
        *,
    };
    use crate::resp::{
        command::{Prepared, prepare},
        plan::Plan,
        session::Session,
        testing::idle_frontend,
    };
    use proptest::prelude::*;
    use shoal_commands::{program::Call, transaction::Bundle};
    use std::sync::Arc;

    proptest! {
        #[test]
        fn a_short_request_is_what_the_parser_finds(
            line in "(incr|HSET|GeT|SET|PING|CLIENT|NOTHING|EXPIRE|HGET|SHOAL.INCR)( [a-z0-9\\r\\n]{0,120}){0,8}",
            changed in proptest::option::of((any::<prop::sample::Index>(), any::<u8>())),
            cut in proptest::option::of(any::<prop::sample::Index>()),
        ) {
            let words: Vec<_> = line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
            let mut bytes = format!("*{}\r\n{}*1", words.len(), words.concat()).into_bytes();
            changed.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
            cut.iter().for_each(|at| bytes.truncate(at.index(bytes.len())));
            let (mut quick, mut ordinary) = (BytesMut::from(&bytes[..]), BytesMut::from(&bytes[..]));
            if let Some(short) = Short::find(&bytes) {
                let Ok(Some(Parsed::Request(request))) = Parser::new().next(&mut ordinary) else { panic!() };
                prop_assert_eq!(request.command().map(|row| row.name), Some(short.row.name));
                prop_assert_eq!(&short.take(&mut quick), &request);
                let (frontend, now) = (idle_frontend(), UnixMillis(1_000));
                let mut session = Session::new(1, "".into(), "".into(), now, frontend.gate.anonymous());
                if short.is_edit() {
                    let keys = vec![Key::new(request.shared(1)).unwrap().into()];
                    let planned = Arc::new(Program { keys, arguments: request.to_vec() });
                    let Prepared::Plan(plan) = prepare(&frontend, &mut session, request, now) else { panic!() };
                    prop_assert_eq!((plan.terms.name, plan.program()), (short.row.head, Some(&planned)));
                }
            } else {
                prop_assert!(!(line.starts_with("GeT") && words.len() == 2) || changed.is_some() || cut.is_some());
            }
            prop_assert_eq!(quick, ordinary);
        }

        #[test]
        fn a_write_is_taken_as_its_plan_has_it(
            line in "(SET k v{0,120}( (EX|px|EXAT) [0-9]{1,4})?|(setex|PSETEX) k [0-9]{1,4} v|DEL k|UNLINK k|(EXPIRE|PEXPIREAT) k -?[0-9]{1,4})",
            rest in "( (NX|GET|EX|KEEPTTL|0|-1|99999999999999999999)){0,2}",
            keyspace in 0..2,
        ) {
            let line = line + &rest;
            let words: Vec<_> = line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
            let (bytes, now) = (format!("*{}\r\n{}", words.len(), words.concat()).into_bytes(), UnixMillis(1_000));
            if let Some((write, short)) = Short::find(&bytes).and_then(|it| Some((it.write(&bytes, now)?, it))) {
                let frontend = idle_frontend();
                let mut session = Session::new(1, "".into(), "".into(), now, frontend.gate.anonymous());
                session.keyspace = Keyspace::new(keyspace).unwrap();
                let command = short.take_write(write, &mut bytes[..].into(), session.keyspace);
                let request = short.take(&mut bytes[..].into());
                let Prepared::Plan(plan) = prepare(&frontend, &mut session, request, now) else { panic!() };
                prop_assert_eq!(plan, Plan::standard(command).named(short.row.head, session.options()));
            } else {
                prop_assert!(!rest.is_empty() || words.len() > 2);
            }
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
            if let Some(RepeatedEdits { program, end }) = Short::find(&bytes).filter(Short::is_edit).and_then(|it| it.repeats(&bytes, most)) {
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
    }

    #[test]
    fn every_query_is_taken_as_its_plan_has_it() {
        let (frontend, now) = (idle_frontend(), UnixMillis(1_000));
        let mut session = Session::new(1, "".into(), "".into(), now, frontend.gate.anonymous());
        session.keyspace = Keyspace::new(1).unwrap();
        let mut queries = 0;
        for row in table::all() {
            for count in 2..=SHORT {
                let (name, rest) = (row.name, "$1\r\n1\r\n".repeat(count - 1));
                let bytes = format!("*{count}\r\n${}\r\n{name}\r\n{rest}", name.len()).into_bytes();
                let is_query = |it: &Short| matches!(it.lookup(), Some(Lookup::Field | Lookup::Query));
                let Some(short) = Short::find(&bytes).filter(is_query) else { continue };
                let query =
                    crate::Command::Query(short.take_query(&mut bytes[..].into(), session.keyspace).into());
                let request = short.take(&mut bytes[..].into());
                let Prepared::Plan(plan) = prepare(&frontend, &mut session, request, now) else {
                    panic!("{name}")
                };
                assert!(plan.terms.suit_batch() && !plan.terms.is_slow, "{name}");
                assert_eq!(plan.commands(), [query]);
                queries += 1;
            }
        }
        assert!(queries > 50, "{queries}");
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
