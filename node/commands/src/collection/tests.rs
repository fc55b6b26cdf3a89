//! Commands on collections against naive ones. `node/tests/clients/differential.py` compares them with a real server.

use crate::{
    Cell, Item, Workspace, parts,
    program::call,
    tests::{check, keyspace, program, shown},
};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
use shoal_proto::types::{
    Collection, Element, MAX_COLLECTION_BYTES, MAX_VALUE_BYTES, Output, Program, Tag, UnixMillis, ValueType,
};
use std::collections::{BTreeMap, VecDeque};

fn quoted(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| format!("'{}'", item.to_string())).collect::<Vec<_>>().join(" ")
}

fn or_nil(item: Option<impl ToString>) -> String {
    if item.is_some() { quoted(item) } else { "nil".into() }
}

/// A command on the list `a`, and what it must answer.
fn on_list(list: &mut VecDeque<usize>, (choice, item, place): (u8, usize, usize)) -> (String, String) {
    match choice {
        0..6 => {
            if choice < 3 {
                list.push_front(item)
            } else {
                list.push_back(item)
            }
            (format!("{} a {item}", if choice < 3 { "LPUSH" } else { "RPUSH" }), list.len().to_string())
        }
        6 => ("RPOP a".into(), or_nil(list.pop_back())),
        7 => {
            let removed = list.iter().rposition(|other| *other == item).and_then(|at| list.remove(at));
            (format!("LREM a -1 {item}"), removed.iter().count().to_string())
        }
        8 => (format!("LINDEX a -{}", place + 1), or_nil(list.iter().nth_back(place))),
        _ => (format!("LRANGE a {place} {item}"), quoted(list.iter().take(item + 1).skip(place))),
    }
}

/// The same for the sorted set `b`.
fn on_sorted(
    scores: &mut BTreeMap<String, usize>,
    (choice, name, score): (u8, usize, usize),
) -> (String, String) {
    let mut ranked: Vec<_> = scores.iter().map(|(name, score)| (*score, name.clone())).collect();
    ranked.sort();
    let name = name.to_string();
    match choice {
        0..6 => (
            format!("ZINCRBY b {score} {name}"),
            scores.entry(name).and_modify(|it| *it += score).or_insert(score).to_string(),
        ),
        6 => (format!("ZREM b {name}"), scores.remove(&name).iter().count().to_string()),
        7 => (
            "ZPOPMAX b".into(),
            ranked
                .pop()
                .map(|(_, last)| format!("'{last}' {}", scores.remove(&last).unwrap()))
                .unwrap_or_default(),
        ),
        8 => (
            format!("ZRANK b {name}"),
            ranked.iter().position(|it| it.1 == name).map_or("nil".into(), |at| at.to_string()),
        ),
        _ => (
            format!("ZRANGE b 60 ({score} BYSCORE REV LIMIT 2 9"),
            quoted(
                ranked.iter().rev().filter(|it| it.0 > score && it.0 <= 60).skip(2).take(9).map(|it| &it.1),
            ),
        ),
    }
}

/// The same for the hash `c`.
fn on_hash(
    fields: &mut BTreeMap<usize, usize>,
    (choice, name, value): (u8, usize, usize),
) -> (String, String) {
    match choice {
        0..6 => {
            (format!("HSET c {name} {value}"), u8::from(fields.insert(name, value).is_none()).to_string())
        }
        6 => (format!("HDEL c {name}"), fields.remove(&name).iter().count().to_string()),
        7 => ("HLEN c".into(), fields.len().to_string()),
        _ => (format!("HGET c {name}"), or_nil(fields.get(&name))),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 4, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn commands_answer_as_naive_collections_do(steps in vec((0..10_u8, 0..300_usize, 0..50_usize), 900)) {
        let (mut keys, (mut list, mut scores, mut fields)) = (keyspace(), Default::default());
        for step in steps {
            for (line, expected) in [on_list(&mut list, step), on_sorted(&mut scores, step), on_hash(&mut fields, step)] {
                prop_assert_eq!(shown(&keys.run(&program(&line))), expected, "{}", line);
            }
        }
    }

    #[test]
    fn a_command_that_fails_or_reads_changes_nothing(lines in vec(vec(select(WORDS.split(' ').collect::<Vec<_>>()), 1..7), 100)) {
        let mut keys = keyspace();
        for line in ["RPUSH a 1 2", "ZADD b 1 1 inf 2", if lines[0].len() % 2 == 0 { "HSET c 1 1" } else { "SADD c 1 2" }] {
            keys.run(&program(line));
        }
        let before = keys.items.clone();
        for (words, key) in lines.iter().zip(["a", "b", "c", "1"].iter().cycle()) {
            for command in crate::table::all().filter(|command| command.runs_in_programs()) {
                let line = format!("{} {key} {}", command.name, words.join(" "));
                let has_failed = matches!(keys.run(&program(&line)), Output::Error(_));
                let after = std::mem::replace(&mut keys.items, before.clone());
                prop_assert!(after == before || (command.may_write() && !has_failed), "{}", line);
            }
        }
    }
}

const WORDS: &str = "a b c 0 1 1 2 -1 9223372036854775807 -9223372036854775808 -inf ( + LEFT MIN FIELDS LIMIT COUNT RANK STORE km";

#[test]
fn sets_combine_and_end_with_their_last_member() {
    check(&[
        ("SADD a 1 2 3 3; SADD b 3 4; SINTER a b; SDIFF a b; SUNIONSTORE c a b", "3 2 '3' '1' '2' 4"),
        (
            "SADD a 1; SMOVE a b 1; TYPE a; TYPE b; SRANDMEMBER b -2; SPOP b; EXISTS b",
            "1 1 none set '1' '1' '1' 0",
        ),
        ("SADD a x; ZADD b 2 x 1 y; ZUNION 2 a b WEIGHTS 5 0.5 WITHSCORES", "1 2 'y' 0.5 'x' 6"),
        ("ZADD a 7 x; ZUNION 2 a a WEIGHTS 2 3 AGGREGATE COUNT WITHSCORES", "1 'x' 5"),
        ("RPUSH a 10 9; EXPIRE a 9; RPOPLPUSH a a; TTL a; SORT a DESC", "2 1 '9' 9 '10' '9'"),
    ]);
}

#[test]
fn places_and_estimates_are_those_of_redis() {
    check(&[
        (
            "GEOADD a 13.361389 38.115556 p 15.087269 37.502669 c; GEODIST a p c; GEOHASH a p; GEORADIUS a 15 37 100 km WITHDIST",
            "2 '166274.1516' 'sqc8b49rny0' 'c' '56.4413'",
        ),
        ("PFCOUNT a; PFADD a 1 2 3; PFADD a 2; PFADD b 3 4; PFMERGE c a b; PFCOUNT c", "0 1 0 1 OK 4"),
    ]);
}

#[test]
fn corners_are_those_of_redis() {
    check(&[
        ("HSET a f 1 g 2; HGETEX a EX 0 FIELDS 1 f; HSETEX a PXAT 0 FIELDS 1 g 3; EXISTS a", "2 '1' 1 0"),
        ("HSETEX a EX -1 FIELDS 1 f 1", "ERR invalid expire time, must be >= 0"),
        ("LINDEX a x", "nil"),
        ("SADD a 1; GETBIT a x", "1 ERR bit offset is not an integer or out of range"),
        (
            "GEOSEARCHSTORE a b FROMLONLAT 0 0 BYRADIUS 1 m WITHDIST",
            "ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
        ),
    ]);
}

#[test]
fn scores_take_the_form_of_redis() {
    for (score, text) in [
        ("1798263000123456789", "1798263000123456768"),
        ("4611686018427387904", "4611686018427387904"),
        ("9223372036854775807", "9223372036854776000"),
        ("5e18", "5e+18"),
        ("-1.5e300", "-1.5e+300"),
        ("0.00001", "0.00001"),
        ("0.000015", "0.000015"),
        ("1e-7", "1e-7"),
        ("0.00123456789", "0.00123456789"),
        ("0.000123456789", "1.23456789e-4"),
        ("1798263000.123456", "1798263000.123456"),
        ("12345.123456789", "1.2345123456789e+4"),
        ("-inf", "-inf"),
    ] {
        let lines = format!("ZINCRBY a {score} m; ZSCAN a 0; EVAL return{{double=ARGV[1]+0}} 0 {score}");
        check(&[(&lines, &format!("{text} '0' 'm' '{text}' '{text}'"))]);
    }
    check(&[("ZINCRBY a -0 m; ZSCORE a m", "-0 0")]);
}

#[test]
fn bounds_of_scores_are_read_as_in_redis() {
    check(&[
        ("ZADD a -1 x 0 y 1 z; ZCOUNT a  inf; ZCOUNT a ( inf; ZCOUNT a -1e400 1e400", "3 2 1 3"),
        ("SADD a 1; ZCOUNT a nan 1", "1 ERR min or max is not a float"),
    ]);
}

#[test]
fn a_few_integers_come_in_ascending_order() {
    check(&[
        (
            "SADD a 10 -1 9; SMEMBERS a; SSCAN a 0; SUNION a b",
            "3 '-1' '9' '10' '0' '-1' '9' '10' '-1' '9' '10'",
        ),
        ("SADD a 10 9; SRANDMEMBER a 2; SPOP a 2", "2 '9' '10' '9' '10'"),
        ("SADD a 10 x 9; SMEMBERS a", "3 '10' 'x' '9'"),
    ]);
}

#[test]
fn coordinates_have_the_fewest_digits_and_reach_the_edges() {
    check(&[
        ("GEOADD a 13.361389 38.115556 p; GEOPOS a p", "1 13.361389338970184 38.1155563954963"),
        ("GEOADD a 180 0 p; ZSCORE a p; GEOPOS a p", "1 10133099161583616 180 1.2673605809254695e-6"),
        ("GEOADD a 180 85.05112878 p; GEOPOS a p; GEORADIUS a -179.99 85.05 1 km", "1 180 85.05112878 'p'"),
    ]);
}

#[test]
fn options_of_fields_stand_before_or_behind_them() {
    check(&[
        (
            "HSET a NX 1; HEXPIRE a 9 FIELDS 1 NX NX; HEXPIRE a 5 FIELDS 1 NX NX; HTTL a FIELDS 1 NX",
            "1 1 0 9",
        ),
        ("HSETEX a FIELDS 1 f 1 EX 9 FNX; HGETEX a FIELDS 1 f EX 5; HTTL a FIELDS 1 f", "1 '1' 5"),
        ("HSET a f 1; HGETEX a EX 0 FIELDS 2 f f", "1 '1' nil"),
    ]);
}

#[test]
fn bad_arguments_get_the_answers_of_redis() {
    check(&[
        ("GETEX a EX -1; HSCAN a 0 NX; GEORADIUSBYMEMBER a m -1 km", "nil '0'  "),
        ("SET a 1; GETEX a EX -1", "OK ERR invalid expire time in 'getex' command"),
        ("HSETEX a PXAT 9223372036854775807 FIELDS 1 f 1", "ERR invalid expire time in 'hsetex' command"),
        ("HEXPIRE a 9 FIELDS 2 f", "ERR wrong number of arguments"),
        ("HEXPIRE a 9 FIELDS 1 f g", "ERR unknown argument: g"),
        ("HTTL a FIELDS 0 f", "ERR Number of fields must be a positive integer"),
        ("GEOSEARCH a FROMLONLAT 0 0 BYBOX -1 1 km", "ERR height or width cannot be negative"),
        ("RPUSH a  1; SORT a", "2 ERR One or more scores can't be converted into double"),
        ("SADD a 1; BITCOUNT a x 1", "1 ERR value is not an integer or out of range"),
        ("SADD a 1; HEXPIRE a x FIELDS 1 f", &format!("1 {}", crate::WRONG_TYPE)),
    ]);
}

#[test]
fn an_expired_field_is_gone_for_reads_and_edits() {
    let mut keys = keyspace();
    keys.run(&program("HSET a short 5 long 6"));
    assert_eq!(shown(&keys.run(&program("HPEXPIRE a 100 FIELDS 2 short none"))), "1 -2");
    keys.now.0 += 100;
    let lines = [
        "HGET a short",
        "HLEN a",
        "HKEYS a",
        "HRANDFIELD a -2",
        "HSCAN a 0",
        "HINCRBY a short 1",
        "HTTL a FIELDS 1 short",
    ];
    assert_eq!(
        lines.map(|line| shown(&keys.run(&program(line)))),
        ["nil", "1", "'long'", "'long' 'long'", "'0' 'long' '6'", "1", "-1"]
    );
}

#[test]
fn a_collection_stays_within_its_limit() {
    let (mut keys, push) = (keyspace(), program(&format!("RPUSH a {}", "x".repeat(MAX_VALUE_BYTES))));
    let most = MAX_COLLECTION_BYTES / MAX_VALUE_BYTES - 1;
    (1..=most).for_each(|len| assert_eq!(keys.run(&push), Output::Integer(len as i64)));
    assert!(shown(&keys.run(&push)).starts_with("ERR a collection holds at most 536870912 bytes"));
    assert_eq!(keys.run(&program("LLEN a")), Output::Integer(most as i64));
}

#[test]
fn an_import_in_parts_gives_the_same_collection_even_if_it_repeats_them() {
    let reads =
        "XGROUP CREATE a g 0; XREADGROUP GROUP g b COUNT 9 STREAMS a >; XREADGROUP GROUP g c STREAMS a >";
    for (add, then) in [
        ("RPUSH a ?", "LPOP a"),
        ("SADD a ?", "SREM a 7"),
        ("ZADD a ? ?", "ZREM a 7"),
        ("HSET a ? ?", "HEXPIRE a 9 FIELDS 1 7"),
        ("XADD a * f ?", reads),
    ] {
        let mut keys = keyspace();
        for line in
            (0..150).map(|n| add.replace('?', &n.to_string())).chain(then.split("; ").map(String::from))
        {
            assert!(!shown(&keys.run(&program(&line))).starts_with("ERR"), "{line}");
        }
        let (key, (Item { value, .. }, _)) = keys.items.first_key_value().unwrap();
        let (mut imported, mut length) = (keyspace(), 0);
        for part in parts::parts(value.collection().unwrap()) {
            let name = if length == 0 { "SHOAL.RESTORE" } else { parts::NAME };
            let write = Program::on(key.clone(), name, [length.to_string().into(), part.encode().into()]);
            assert_eq!([imported.run(&write), imported.run(&write)], [Output::ok(), Output::ok()]);
            length += part.elements().len();
        }
        assert_eq!(imported.items[key].0.value, *value);
        let stray = Collection::of(value.value_type(), vec![Element::scored(b"x", f64::NAN)]).encode();
        for length in [length, length + 1] {
            let write =
                Program::on(key.clone(), parts::NAME, [length.to_string().into(), stray.clone().into()]);
            assert!(shown(&imported.run(&write)).starts_with("ERR"));
        }
    }
}

#[test]
fn a_command_with_a_limit_reads_no_further() {
    let names = Vec::from_iter((0..10_000).map(|number: u32| number.to_string()));
    let named = Vec::from_iter(names.iter().map(|it| Element::named(it.as_bytes())));
    let scored =
        Vec::from_iter(names.iter().zip(0..).map(|(it, score)| Element::scored(it.as_bytes(), score.into())));
    for (value_type, elements, command, expected) in [
        (ValueType::Set, &named, "SINTERCARD 2 a b LIMIT 3", "3"),
        (ValueType::List, &named, "SORT a BY nosort LIMIT 5000 2", "'5000' '5001'"),
        (ValueType::List, &named, "SORT a BY nosort LIMIT 9999 -1 DESC", "'0'"),
        (ValueType::List, &named, "SORT a BY nosort LIMIT 20000 2 DESC", ""),
        (ValueType::SortedSet, &scored, "SORT a BY nosort LIMIT 1 2 DESC", "'9998' '9997'"),
        (ValueType::SortedSet, &scored, "GEOSEARCH a FROMMEMBER 0 BYRADIUS 100 km COUNT 1 ANY", "'0'"),
    ] {
        let value = Collection::of(value_type, elements.clone()).try_into().unwrap();
        let (item, program) = (Some(Item { value, expires_at: None }), program(command));
        let cell = |_: &_| Cell { item: item.clone(), ..Cell::default() };
        let mut workspace = Workspace::new(&program.keys, UnixMillis(1), Tag::FIRST, cell);
        assert_eq!(shown(&call(&mut workspace, &program.arguments).unwrap()), expected, "{command}");
        assert!(workspace.work < 1_000, "{command}: {}", workspace.work);
    }
}

#[test]
fn intersections_check_types_and_limits_in_the_order_of_redis() {
    let mut keys = keyspace();
    keys.run(&program("HSET a field 1"));
    for (command, error) in
        [("SINTERCARD 2 a b LIMIT -1", "negative"), ("ZINTERCARD 2 a b LIMIT -1", "WRONGTYPE")]
    {
        let answer = shown(&keys.run(&program(command)));
        assert!(answer.contains(error), "{command}: {answer}");
    }
}

#[test]
fn an_edit_removes_expired_fields_in_steps_and_never_sees_one() {
    let mut keys = keyspace();
    let names = Vec::from_iter((0..3_000).map(|number| format!("f{number:04} 7")));
    keys.run(&program(&format!("HSETEX a PX 5 FIELDS 3000 {}", names.join(" "))));
    keys.run(&program("HSET a stays 1"));
    keys.now.0 += 10;
    let mut run = |line| {
        let output = shown(&keys.run(&program(line)));
        (
            output,
            keys.items.values().next().map(|(item, _)| item.value.collection().unwrap().elements().len()),
        )
    };
    assert_eq!(run("HINCRBY a f2999 1"), ("1".into(), Some(3_001 - crate::limits::EXPIRED_FIELDS)));
    for (line, expected) in [("HDEL a f2998 f2999", "1"), ("HSETNX a f2997 1", "1"), ("HLEN a", "2")] {
        assert_eq!(run(line).0, expected, "{line}");
    }
    assert_eq!(run("HDEL a f2997 stays"), ("2".into(), None));
}

#[test]
fn a_search_passes_a_list_beyond_the_work_of_one_operation() {
    let (large, mut list) = (vec![0; MAX_VALUE_BYTES], Collection::new(ValueType::List));
    let count = crate::limits::PROGRAM_WORK_BYTES / MAX_VALUE_BYTES + 1;
    list.splice(0..0, std::iter::repeat_n(&large[..], count).chain([&b"last"[..]]));
    let (item, program) =
        (Some(Item { value: list.try_into().unwrap(), expires_at: None }), program("LREM a 0 last"));
    let cell = |_: &_| Cell { item: item.clone(), ..Cell::default() };
    let mut workspace = Workspace::new(&program.keys, UnixMillis(1), Tag::FIRST, cell);
    assert_eq!(call(&mut workspace, &program.arguments), Ok(Output::Integer(1)));
}

#[test]
fn large_sets_combine_as_small_ones_do() {
    let mut keys = keyspace();
    for (key, step, count) in [("a", 2, 3_000), ("b", 3, 2_000), ("c", 600, 10)] {
        let members = String::from_iter((0..count).map(|it| format!(" {step} m{}", it * step)));
        keys.run(&program(&format!("ZADD {key}{members}")));
    }
    for (line, count, sixes) in [
        ("ZUNIONSTORE c 3 a b c", 4_000, 990),
        ("ZINTERSTORE c 2 a b", 1_000, 1_000),
        ("ZDIFFSTORE c 2 a b", 2_000, 0),
    ] {
        assert_eq!(keys.run(&program(line)), Output::Integer(count), "{line}");
        assert_eq!(keys.run(&program("ZCOUNT c 5 5")), Output::Integer(sixes), "{line}");
    }
}
