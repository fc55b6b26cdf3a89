//! Commands on streams. `node/tests/clients/differential.py` compares them with a real server.

use super::Stream;
use crate::{
    limits::STREAM_BYTES,
    rdb,
    testing::Keyspace,
    tests::{check, keyspace, program, shown},
};
use proptest::{collection::vec, prelude::*};
use shoal_proto::types::{Collection, Output, UnixMillis, Value};

fn run(keys: &mut Keyspace, line: &str) -> String {
    shown(&keys.run(&program(line)))
}

fn held(keys: &Keyspace) -> Value {
    keys.items.values().next().unwrap().0.value.clone()
}

#[test]
fn entries_are_added_listed_and_trimmed() {
    check(&[
        ("XADD a * f 1; XADD a * f 2; TYPE a", "'1700000000250-0' '1700000000250-1' stream"),
        (
            "XADD a 5 f 1; XADD a 5-* f 2; XADD a 6-* g 3 h 4; XREVRANGE a + (5-0 COUNT 1",
            "'5-0' '5-1' '6-0' '6-0' 'g' '3' 'h' '4'",
        ),
        ("XADD a 1 f 1; XADD a MAXLEN ~ 1 2 f 2; XRANGE a - +", "'1-0' '2-0' '2-0' 'f' '2'"),
        (
            "XADD a 1 f 1; XADD a 2 f 2; XADD a 3 f 3; XTRIM a MINID ~ 9 LIMIT 2; XLEN a",
            "'1-0' '2-0' '3-0' 2 1",
        ),
        ("XADD a 1 f 1; XDEL a 1 2; EXISTS a; XADD a 1 f 1", &format!("'1-0' 1 1 {TOO_SMALL}")),
        (
            "XADD a 1 f 1; XDEL a 1 x; XLEN a",
            "'1-0' ERR Invalid stream ID specified as stream command argument 1",
        ),
        ("XADD a NOMKSTREAM * f 1; EXISTS a", "nil 0"),
        (
            "XADD a 1 f 1; XADD b 2 f 2; XREAD STREAMS a b c 1 + 0; XREAD BLOCK 0 STREAMS a $",
            "'1-0' '2-0' 'b' '2-0' 'f' '2' nil",
        ),
    ]);
}

const TOO_SMALL: &str = "ERR The ID specified in XADD is equal or smaller than the target stream top item";

#[test]
fn ids_grow_when_the_clock_goes_back() {
    let mut keys = keyspace();
    assert_eq!(run(&mut keys, "XADD a MAXLEN 0 * f 1"), "'1700000000250-0'");
    keys.now.0 -= 100;
    assert_eq!(run(&mut keys, "XADD a * f 1"), "'1700000000250-1'");
}

#[test]
fn an_idle_entry_passes_to_another_consumer() {
    let mut keys = keyspace();
    for (millis, line, expected) in [
        (0, "XGROUP CREATE a g $ MKSTREAM", "OK"),
        (0, "XADD a 1 f 1", "'1-0'"),
        (0, "XADD a 2 f 2", "'2-0'"),
        (0, "XREADGROUP GROUP g dead STREAMS a >", "'a' '1-0' 'f' '1' '2-0' 'f' '2'"),
        (99, "XAUTOCLAIM a g heir 100 0", "'0-0'  "),
        (1, "XDEL a 1", "1"),
        (0, "XAUTOCLAIM a g heir 100 0", "'0-0' '2-0' 'f' '2' '1-0'"),
        (5, "XPENDING a g - + 9", "'2-0' 'heir' 5 2"),
        (
            0,
            "XINFO CONSUMERS a g",
            "'name' 'dead' 'pending' 0 'idle' 105 'inactive' 105 'name' 'heir' 'pending' 1 'idle' 5 'inactive' 5",
        ),
        (0, "XACK a g 1 2 2", "1"),
        (0, "XPENDING a g", "0 nil nil nil"),
    ] {
        keys.now.0 += millis;
        assert_eq!(run(&mut keys, line), expected, "{line}");
    }
}

#[test]
fn a_full_stream_refuses_entries_and_can_be_drained() {
    let (mut keys, add) = (keyspace(), format!("XADD a * f {}", "x".repeat(2_000)));
    let added = (0..).take_while(|_| !run(&mut keys, &add).starts_with("ERR a stream holds at most")).count();
    assert!((STREAM_BYTES / 2_100..STREAM_BYTES / 2_000).contains(&added), "{added}");
    run(&mut keys, "XGROUP CREATE a g 0");
    while keys.run(&program("XREADGROUP GROUP g c STREAMS a >")) != Output::NilArray {}
    assert!(run(&mut keys, "XPENDING a g").starts_with(&format!("{added} ")));
    assert!(run(&mut keys, &add.replace("a *", "a MAXLEN 9 *")).starts_with('\''));
}

/// A command that changes the stream `a`.
fn edit((choice, name, number): (u8, usize, usize)) -> String {
    let (group, consumer) = (["g", "gg", ""][name % 3], ["c", "cc", ""][name / 3]);
    match choice {
        0..4 => format!("XADD a {number}-* f{} {}", name / 4, "x".repeat(number * number * number)),
        4 => format!("XDEL a {number}"),
        5 => format!("XTRIM a MAXLEN {}", 2 * number),
        6 | 7 => format!("XGROUP CREATE a {group} {}", number / 8),
        8 | 9 => format!("XREADGROUP GROUP {group} {consumer} COUNT {number} STREAMS a >"),
        10 => format!("XCLAIM a {group} {consumer} 0 {number} FORCE"),
        11 => format!("XACK a {group} {number}"),
        12 => format!("XGROUP SETID a {group} {number}"),
        13 => format!("XGROUP DELCONSUMER a {group} {consumer}"),
        _ => format!("XGROUP DESTROY a {group}"),
    }
}

proptest! {
    #[test]
    fn records_stay_valid_and_survive_patches_and_dumps(edits in vec((0..15u8, 0..9usize, 1..20usize), 1..80)) {
        let mut keys = keyspace();
        run(&mut keys, "XGROUP CREATE a g 0 MKSTREAM");
        for line in edits.into_iter().map(edit) {
            let before = held(&keys).collection().unwrap().clone();
            run(&mut keys, &line);
            let after = held(&keys).collection().unwrap().clone();
            prop_assert!(Stream(after.clone()).is_valid(), "{line}");
            prop_assert_eq!(before.patched(&after.difference_from(&before)).unwrap().encode(), after.encode());
        }
        let value = held(&keys);
        prop_assert_eq!(rdb::from_payload(&rdb::to_payload(&value, UnixMillis(0))).unwrap(), Ok(value));
    }

    #[test]
    fn damaged_records_are_refused_or_harmless(place: prop::sample::Index, byte: u8) {
        let mut keys = keyspace();
        for line in ["XGROUP CREATE a g 0 MKSTREAM", "XADD a 1 f v", "XADD a 2 f v", "XREADGROUP GROUP g c STREAMS a >"] {
            run(&mut keys, line);
        }
        let mut encoded = held(&keys).collection().map(Collection::encode).unwrap();
        *place.get_mut(&mut encoded) = byte;
        let mut restore = program("SHOAL.RESTORE b 0");
        restore.arguments.push(encoded.into());
        if keys.run(&restore) == Output::ok() {
            run(&mut keys, "RENAME b a");
            prop_assert!(rdb::from_payload(&rdb::to_payload(&held(&keys), UnixMillis(0))).is_ok());
            for line in ["XINFO STREAM a FULL", "XAUTOCLAIM a g d 0 0", "XTRIM a MINID 2", "XGROUP DELCONSUMER a g d"] {
                run(&mut keys, line);
            }
        }
    }
}
