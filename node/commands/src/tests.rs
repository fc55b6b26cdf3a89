//! The commands of Redis. `node/tests/clients/differential.py` compares them with a real server.

use crate::{
    ProgramError, TOO_MUCH, flag,
    program::{inspect, is_slow},
    table,
    testing::Keyspace,
    transaction::{self, Bundle},
};
use proptest::prelude::*;
use shoal_proto::types::{Key, Output, Program, UnixMillis};

/// A program that may use the keys `a`, `b` and `c`.
pub(crate) fn program(line: &str) -> Program {
    let keys = ["a", "b", "c"].map(|name| Key::new(name).unwrap().into()).into();
    Program { keys, arguments: line.split(' ').map(|word| word.to_owned().into()).collect() }
}

fn bundle<'a>(lines: impl IntoIterator<Item = &'a str>) -> Bundle {
    let mut bundle = Bundle::default();
    lines.into_iter().for_each(|line| bundle.push(&program(line)).unwrap());
    bundle
}

pub(crate) fn keyspace() -> Keyspace {
    Keyspace { now: UnixMillis(1_700_000_000_250), ..Keyspace::default() }
}

pub(crate) fn shown(output: &Output) -> String {
    match output {
        Output::Nil | Output::NilArray => "nil".into(),
        Output::Integer(number) => number.to_string(),
        Output::Bulk(bytes) => format!("'{}'", bytes.escape_ascii()),
        Output::Double(text) | Output::Status(text) | Output::Error(text) => text.clone(),
        Output::Array(outputs) | Output::Set(outputs) | Output::Map(outputs) | Output::Pairs(outputs) => {
            outputs.iter().map(shown).collect::<Vec<_>>().join(" ")
        }
    }
}

/// Each row begins without keys, and runs once command by command and once as a transaction.
pub(crate) fn check(rows: &[(&str, &str)]) {
    for (lines, expected) in rows {
        let mut keys = keyspace();
        let outputs = Output::Array(lines.split("; ").map(|line| keys.run(&program(line))).collect());
        assert_eq!(shown(&outputs), *expected, "{lines}");
        assert_eq!(keyspace().run(&bundle(lines.split("; ")).finish(&[]).unwrap()), outputs, "{lines}");
    }
}

#[test]
fn strings_are_stored_under_conditions_and_edited() {
    check(&[
        ("SET a 1 XX; SET a 2 NX; SET a 3 NX GET; SET a 4 xx get; GET a", "nil OK '2' '2' '4'"),
        ("SET a 1 IFEQ 0; SET a 1; SET a 2 IFEQ 1; DELIFEQ a 1; DELIFEQ a 2", "nil OK OK 0 1"),
        ("SET a 1 NX IFEQ 0; SET a 1 EX x PX 1", "ERR syntax error ERR syntax error"),
        ("SETEX a 9 1; SET a 2 KEEPTTL; APPEND a 3; TTL a; GETSET a 4; TTL a", "OK OK 2 9 '23' -1"),
        ("SETNX b 1; MSETNX a 2 b 2; GETDEL b; MSETNX a 3 a 4; MGET a b", "1 0 '1' 1 '4' nil"),
        ("SETRANGE a 5 ; TYPE a; SETRANGE a 1 xy; GETRANGE a 0 -2", r"0 none 3 '\x00x'"),
        (
            "SETRANGE a 8388607 x; APPEND a y",
            "8388608 ERR string exceeds maximum allowed size (proto-max-bulk-len) of 8 MiB",
        ),
    ]);
}

#[test]
fn increx_keeps_a_number_within_its_bounds() {
    check(&[
        ("INCREX a; INCREX a BYINT 5 UBOUND 3; INCREX a BYINT 5 UBOUND 3 SATURATE", "1 1 1 0 3 2"),
        ("INCREX a BYINT 5 UBOUND 3 EX 9; EXISTS a; INCREX a LBOUND 4 SATURATE", "0 0 0 4 4"),
        ("INCREX a BYFLOAT 0.1; INCREX a BYFLOAT 0.2 UBOUND 0.3; GET a", "0.1 0.1 0.3 0.2 '0.3'"),
        ("INCREX a BYFLOAT 8.1; INCREX a BYFLOAT 1 UBOUND 2.5 SATURATE", "8.1 8.1 2.5 -5.6"),
        ("INCREX a EX 9 ENX; INCREX a EX 50 ENX; TTL a; INCREX a PERSIST; TTL a", "1 1 2 1 9 3 1 -1"),
        ("INCREX a; INCREX a EXAT 1; EXISTS a", "1 1 2 1 0"),
        ("SET a 9223372036854775807; INCREX a", "OK 9223372036854775807 0"),
        ("SET a 1; INCREX a UBOUND -9223372036854775808 SATURATE", "OK ERR applied increment would overflow"),
        ("INCREX a ENX; INCREX a EX 1 EX 1", "ERR ENX flag requires an expiration ERR syntax error"),
    ]);
}

#[test]
fn strings_are_compared_by_value_or_digest() {
    check(&[
        (
            "DIGEST a; SET a v; DIGEST a; SET a 123; DIGEST a",
            "nil OK 'f7042be43fb80714' OK '404a763b3f4c8c9a'",
        ),
        ("SET a v IFNE v; SET a w IFNE v; SET a w IFDEQ F7042BE43FB80714 GET; GET a", "OK nil 'v' 'w'"),
        ("SET a v IFDEQ x; SET a v IFDNE x; SET a w IFDNE f7042be43fb80714", "nil OK nil"),
        ("SET a v; DELEX a IFDEQ x", "OK ERR must be exactly 16 hexadecimal characters"),
        ("DELEX a IFNE v; SET a v; DELEX a IFEQ w; DELEX a IFNE v; DELEX a IFEQ v; GET a", "0 OK 0 0 1 nil"),
        (
            "SADD a 1; DELEX a IFEQ 1; DELEX a",
            "1 ERR Key should be of string type if conditions are specified 1",
        ),
        (
            "MSETEX 2 a 1 b 2 EX 9; MSETEX 2 a 3 c 3 NX; MSETEX 1 b 4 XX KEEPTTL; MGET a b c; TTL b",
            "1 0 1 '1' '4' nil 9",
        ),
        ("MSETEX 2 a 1; MSETEX 1 a 1 GET", "ERR wrong number of key-value pairs ERR syntax error"),
    ]);
}

#[test]
fn counters_keep_their_expiry_and_their_range() {
    check(&[
        ("DECR a; EXPIRE a 9; INCRBY a 5; DECRBY a 2; INCR a; TTL a", "-1 1 4 2 3 9"),
        ("SET a 9223372036854775807; INCR a", "OK ERR increment or decrement would overflow"),
        ("DECRBY a -9223372036854775808", "ERR decrement would overflow"),
        ("INCRBYFLOAT a 0.1; INCRBYFLOAT a .2; INCRBYFLOAT a -3e-1", "'0.1' '0.3' '0'"),
        ("INCRBYFLOAT a 5.0e3; INCRBYFLOAT b -6e-18", "'5000' '-0.00000000000000001'"),
        ("INCRBYFLOAT a 1e22; INCRBYFLOAT a nan", "'10000000000000000000000' ERR value is not a valid float"),
        ("INCRBYFLOAT a +inf", "ERR increment would produce NaN or Infinity"),
    ]);
}

#[test]
fn keys_expire_and_move() {
    check(&[
        ("SET a 1; EXPIRE a 9 GT; EXPIRE a 9 LT; EXPIRE a 5 NX; PERSIST a; PERSIST a", "OK 0 1 0 1 0"),
        ("SET a 1; GETEX a PX 1250; EXPIRETIME a; PEXPIREAT a 1; PTTL a", "OK '1' 1700000002 1 -2"),
        ("PSETEX a 9 1; COPY a b; COPY a b; RENAMENX a b; RENAME b c; PTTL c", "OK 1 0 0 OK 9"),
        ("RENAME a a; SET a 1; RENAME a a; EXISTS a a b; DEL a a b", "ERR no such key OK OK 2 1"),
        ("TIME; PING; ECHO x", "'1700000000' '250000' PONG 'x'"),
    ]);
}

#[test]
fn bits_are_set_counted_and_combined() {
    check(&[
        ("SETBIT a 1 1; SETBIT a 1 1; GET a; GETBIT a 99", "0 1 '@' 0"),
        ("SET a foobarfoobar; BITCOUNT a; BITCOUNT a 1 1; BITCOUNT a 5 30 BIT", "OK 52 6 17"),
        ("BITPOS a 0; BITPOS a 1; SETBIT a 200 1; BITPOS a 1; BITPOS a 1 3 199 BIT", "0 -1 0 200 -1"),
        ("BITFIELD a SET i8 0 -1; BITPOS a 0; BITPOS a 0 0 -1", "0 8 -1"),
        ("MSET a ab b c; BITOP AND c a b; GET c; DEL a; BITOP NOT c a; TYPE c", r"OK 2 'a\x00' 1 0 none"),
        ("MSET a c b fg; BITOP DIFF c a b; GET c; BITOP DIFF1 c a b; GET c", r"OK 2 '\x01\x00' 2 '\x04g'"),
        ("MSET a c b fg; BITOP ANDOR c a b; GET c; BITOP ONE c a b a; GET c", r"OK 2 'b\x00' 2 '\x04g'"),
        ("BITFIELD a INCRBY u2 #1 5 OVERFLOW SAT INCRBY u2 2 9 OVERFLOW FAIL INCRBY u2 2 1", "1 3 nil"),
        ("BITFIELD a SET i64 3 9223372036854775807 INCRBY i64 3 1", "0 -9223372036854775808"),
        ("BITFIELD_RO a SET u1 0 1", "ERR BITFIELD_RO only supports the GET subcommand"),
    ]);
}

#[test]
fn work_on_large_values_is_bounded_and_edits_in_a_row_copy_once() {
    let mut keys = keyspace();
    keys.run(&program("SETRANGE a 8000000 x"));
    let bitop = program(&format!("BITOP OR b{}", " a".repeat(40)));
    assert_eq!(keys.run(&bitop), ProgramError::TooMuchWork.into());
    let edits = bundle(["SETBIT a 0 0"; 1000]).finish(&[]).unwrap();
    assert_eq!(keys.run(&edits), Output::Array(vec![flag(false); 1000]));
    let is_slow_with = |line| is_slow(&bundle(["GET a", line]).finish(&[]).unwrap());
    assert!(is_slow(&edits) && is_slow_with("BITOP NOT a a") && !is_slow_with("INCR a"));
}

#[test]
fn elements_added_one_by_one_give_the_same_hyperloglog_as_all_at_once() {
    let (mut keys, mut added) = (keyspace(), 0);
    // The last two are beyond the sparse encoding.
    for count in [1, 2, 300, 1_500, 2_000, 3_000] {
        (added..count).for_each(|n| drop(keys.run(&program(&format!("PFADD a {n}")))));
        added = count;
        keys.run(&program("DEL b"));
        keys.run(&program(&(0..count).fold("PFADD b".into(), |line: String, n| format!("{line} {n}"))));
        assert_eq!(keys.run(&program("GET a")), keys.run(&program("GET b")), "{count}");
        assert_eq!(keys.run(&program("PFADD a 0")), flag(false));
    }
}

#[test]
fn a_read_whose_reply_is_too_long_for_a_connection_fails() {
    let long = "x".repeat(1 << 20);
    for (write, read) in [
        (format!("HSET a f {long}"), "HRANDFIELD a -121 WITHVALUES".into()),
        (format!("HSET a f {long}"), format!("HMGET a{}", " f".repeat(121))),
        (format!("SADD a {long}"), "SRANDMEMBER a -121".into()),
        (format!("ZADD a 1 {long}"), "ZRANDMEMBER a -121".into()),
    ] {
        let mut keys = keyspace();
        keys.run(&program(&write));
        let values = keys.items.into_values().map(|(item, _)| Some(item.value));
        assert!(
            inspect(&program(&read), values, keys.now, 0) == ProgramError::Invalid(TOO_MUCH).into(),
            "{read}"
        );
    }
}

#[test]
fn a_transaction_runs_unless_a_watched_key_has_changed() {
    for (between, runs) in [
        ("SET a 2 NX", true),
        ("DEL b", true),
        ("SET a 1", false),
        ("EXPIRE a 9", false),
        ("DEL a", false),
        ("INCR b", false),
    ] {
        let (mut keys, set) = (keyspace(), program("SET a 1"));
        keys.run(&set);
        let Output::Array(states) = keys.run(&transaction::watch(set.keys.clone())) else { panic!() };
        let watched = transaction::watched(set.keys, &states).unwrap();
        keys.run(&program(between));
        assert_eq!(keys.run(&bundle(["INCR c"]).finish(&watched).unwrap()) != Output::Nil, runs, "{between}");
        assert_eq!(keys.run(&program("EXISTS c")), flag(runs), "{between}");
    }
}

const WORDS: &str =
    "a a a b b c undeclared 0 1 -1 70 9223372036854775807 -9223372036854775808 NX GET SET EX OR BIT i64 u3";

proptest! {
    /// [`call`] relies on this, and takes no snapshot.
    #[test]
    fn a_command_of_redis_that_reads_or_fails_changes_nothing(
        words in prop::collection::vec(prop::sample::select(WORDS.split(' ').collect::<Vec<_>>()), 1..6),
    ) {
        for command in table::all().filter(|command| command.runs_in_programs()) {
            let mut keys = keyspace();
            keys.run(&program("MSET a 12 b text"));
            let before = keys.items.clone();
            let output = keys.run(&program(&format!("{} {}", command.name, words.join(" "))));
            if !command.may_write() || matches!(output, Output::Error(_)) {
                prop_assert_eq!(&keys.items, &before, "{}", command.name);
            }
        }
    }
}

#[test]
fn commands_on_parts_of_a_long_string_cost_a_few_pages_and_cross_their_borders() {
    use crate::{Cell, Item, Workspace, program::call};
    use shoal_proto::types::{PAGE_BYTES, Tag, Value};
    let plain = Value::new(vec![0; 64 * PAGE_BYTES]).unwrap().overwritten(PAGE_BYTES + 1, &[0x40]).unwrap();
    let paged = Value::from_pages(plain.to_pages(bytes::Bytes::copy_from_slice), bytes::Bytes::new());
    for (lines, expected) in [
        ("APPEND a xy; GETRANGE a -3 -1; STRLEN a", r"1048578 '\x00xy' 1048578"),
        ("SETRANGE a 16383 xy; GETRANGE a 16382 16385", r"1048576 '\x00xy@'"),
        ("SETBIT a 131071 1; GETBIT a 131071; BITCOUNT a 16383 16385; BITPOS a 1", "0 1 2 131071"),
        ("BITFIELD a SET u16 131064 258; BITFIELD_RO a GET u8 131072", "0 2"),
        ("BITPOS a 1; BITPOS a 0 16385; BITPOS a 1 -9", "131081 131080 -1"),
    ] {
        let (keys, item) = (program("a").keys, Some(Item { value: paged.clone(), expires_at: None }));
        let cell = |_: &_| Cell { item: item.clone(), ..Cell::default() };
        let mut workspace = Workspace::new(&keys, UnixMillis(1), Tag::FIRST, cell);
        let run = |line| call(&mut workspace, &program(line).arguments).unwrap();
        assert_eq!(shown(&Output::Array(lines.split("; ").map(run).collect())), expected, "{lines}");
        assert!(workspace.work <= 4 * PAGE_BYTES, "{lines}: {}", workspace.work);
    }
}
