//! Redis's format, against files that real servers have written through `node/tests/migration/samples.sh`.

use crc::{CRC_64_REDIS, Crc};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_node::rdb::{self, Format, RdbError, Reader, Record, Unsupported, Writer};
use shoal_proto::types::{Element, Key, Output, Program, UnixMillis, Value, ValueType};
use std::{collections::BTreeSet, io::Cursor};

pub(crate) const REDIS_8: &[u8] = include_bytes!("../../migration/redis-8.8.rdb");
const LASTING: &str = "0 expiring: hash a=1 b=2 c=3; 0 large-expiring: hash a=1 b=2 c=x70";
const EXPIRING: &str = "0 expiring: hash a=1@4000000000001 b=2 c=3; 0 large-expiring: hash a=1@4000000000001 b=2@4100000000000 c=x70";
const COMMON: &str = "0 int8 until 4000000000123: -7; 0 int16: -300; 0 int32: 70000; 0 compressed: x300; 3 far: away; \
    0 list: list 0 12 -1 127 -4096 4096 -70000 9000000 -5000000000 a x70 x300 b x5000 x16378 x20000; \
    0 set16: set -2 1; 0 set32: set -70000 1; 0 set64: set -5000000000 1; 0 set: set 1 a; 0 large-set: set a x70; \
    0 zset: zset 3@2 a@-inf b@0.1; 0 large-zset: zset a@0.1 x70@inf; 0 hash: hash 2 a=1; 0 large-hash: hash a=x70";
const STREAM: &str = "0 stream: stream 1-1 a b 2-1 a b, pending from 1-1";
const SAMPLES: [(&[u8], &[&str]); 4] = [
    (include_bytes!("../../migration/redis-6.2.rdb"), &[COMMON, LASTING, STREAM]),
    (include_bytes!("../../migration/redis-7.0.rdb"), &[COMMON, LASTING, STREAM, "library"]),
    (REDIS_8, &[COMMON, EXPIRING, STREAM, "library; 0 array: arrays; 0 module: values of modules"]),
    (include_bytes!("../../migration/valkey-9.1.rdb"), &[COMMON, EXPIRING, STREAM, "library"]),
];
const NOW: UnixMillis = UnixMillis(1);

fn records(mut file: &[u8]) -> Result<Vec<Record>, RdbError> {
    let mut reader = Reader::new(&mut file)?;
    std::iter::from_fn(|| reader.record().transpose()).collect()
}

fn verify(mut file: &[u8]) -> Result<(), RdbError> {
    let len = file.len() as u64;
    rdb::verify(&mut file, len)
}

fn summed(bytes: &[u8]) -> Vec<u8> {
    [bytes, &Crc::<u64>::new(&CRC_64_REDIS).checksum(bytes).to_le_bytes()].concat()
}

/// A file with these records and a checksum.
pub(crate) fn file(header: &str, records: &[u8]) -> Vec<u8> {
    summed(&[header.as_bytes(), records, b"\xff"].concat())
}

fn refusal(file: &[u8]) -> String {
    rdb::check(&mut Cursor::new(file)).and_then(|()| records(file)).unwrap_err().to_string()
}

fn text(bytes: &[u8]) -> String {
    if bytes.iter().all(|byte| *byte == b'x') {
        format!("x{}", bytes.len())
    } else {
        bytes.escape_ascii().to_string()
    }
}

/// The words of the reply to a command on `value`, which it calls `k`.
fn inspect(value: &Value, name: &'static str, rest: &'static str) -> Vec<String> {
    fn words(output: Output) -> Vec<String> {
        match output {
            Output::Array(parts) => parts.into_iter().flat_map(words).collect(),
            Output::Bulk(bytes) => vec![text(&bytes)],
            _ => Vec::new(),
        }
    }
    let program = Program::on(Key::new("k").unwrap(), name, rest.split(' ').map(Into::into));
    words(shoal_commands::program::inspect(&program, [Some(value.clone())], NOW, 1))
}

fn describe(value: &Value) -> String {
    if value.value_type() == ValueType::Stream {
        let (entries, pending) = (inspect(value, "XRANGE", "- 2"), inspect(value, "XPENDING", "group"));
        return format!("stream {}, pending from {}", entries.join(" "), pending[0]);
    }
    let Some(collection) = value.collection() else { return text(value.as_bytes()) };
    let element = |it: Element<'_>| {
        let value = if it.value.is_empty() { String::new() } else { format!("={}", text(it.value)) };
        format!("{}{value}{}", text(it.name), it.score.map(|score| format!("@{score}")).unwrap_or_default())
    };
    let mut elements: Vec<_> = collection.elements().iter().map(element).collect();
    if value.value_type() != ValueType::List {
        elements.sort();
    }
    format!("{} {}", value.value_type().name(), elements.join(" "))
}

#[track_caller]
fn check(file: &[u8], expected: &[&str]) {
    rdb::check(&mut Cursor::new(file)).unwrap();
    let line = |record| match record {
        Record::Key { database, key, value, expires_at } => {
            let until = expires_at.map(|at| format!(" until {}", at.0)).unwrap_or_default();
            let value = value.map_or_else(|what| what.to_string(), |value| describe(&value));
            Some(format!("{database} {}{until}: {value}", text(&key)))
        }
        Record::Library => Some("library".into()),
        Record::Auxiliary(..) => None,
    };
    let found: BTreeSet<_> = records(file).unwrap().into_iter().filter_map(line).collect();
    assert_eq!(found, expected.iter().flat_map(|lines| lines.split("; ")).map(String::from).collect());
}

#[test]
fn every_server_s_encodings_give_the_same_values() {
    for (file, expected) in SAMPLES {
        verify(file).unwrap();
        check(file, expected);
    }
}

#[test]
fn versions_without_a_checksum_are_read_unless_they_are_cut_short() {
    for version in 1..=4 {
        let records = b"\xfe\x01\xfd\x00\x94\x35\x77\x03\x01z\x01\x01a\x030.5\xff";
        let file = [format!("REDIS000{version}").as_bytes(), records].concat();
        check(&file, &["1 z until 2000000000000: zset a@0.5"]);
        for len in 9..file.len() {
            assert!(rdb::check(&mut Cursor::new(&file[..len])).is_err(), "{len}");
        }
    }
}

#[test]
fn zipmaps_and_the_hashes_of_release_candidates_are_read_in_files_and_payloads() {
    let string = |bytes: &[u8]| [&(0x4000 | bytes.len() as u16).to_be_bytes(), bytes].concat();
    // Its first value has two unused bytes, and its second a long length.
    let pairs = [&b"\x01a\x01\x021??\x01b\xfe\x2c\x01\0\0\0"[..], &[b'x'; 300], b"\xff"].concat();
    let listpack = b"\x17\0\0\0\x06\0\x81a\x02\x01\x01\x64\x01\x81b\x02\x02\x01\0\x01\xff";
    let listpack = [&[listpack.len() as u8][..], &listpack[1..]].concat();
    for (kind, value, expected) in [
        (9, string(&[&[2], &pairs[..]].concat()), "hash a=1 b=x300"),
        (9, string(&[&[0xfe], &pairs[..]].concat()), "hash a=1 b=x300"),
        (22, b"\x02\x40\x64\x01a\x011\0\x01b\x012".to_vec(), "hash a=1@100 b=2"),
        (23, string(&listpack), "hash a=1@100 b=2"),
    ] {
        check(&file("REDIS0012", &[&[kind, 1, b'h'], &value[..]].concat()), &[&format!("0 h: {expected}")]);
        let payload = summed(&[&[kind], &value[..], &[12, 0]].concat());
        assert_eq!(describe(&rdb::from_payload(&payload).unwrap().unwrap()), expected);
    }
    let miscounted = [&b"\x09\x01h"[..], &string(&[&[3], &pairs[..]].concat())].concat();
    assert!(refusal(&file("REDIS0006", &miscounted)).contains("damaged"));
}

#[test]
fn opcodes_of_redis_enterprise_and_of_release_candidates_are_passed_over() {
    let records =
        b"\xf6\x01n\x03lua\x01\x01d\x01c\xf6\x01n\x03lua\0\x01c\x79\x7f\xff\x6b\x80\0\x01\0\0\0\x01k\x01v";
    check(&file("REDIS0012", records), &["library; 0 k: v"]);
}

#[test]
fn only_an_end_mark_or_padding_may_follow_a_file() {
    let (mark, log) = (b"0123456789abcdef0123456789abcdef01234567", b"*1\r\n$8\r\nFLUSHALL\r\n");
    let with_checksum = file("REDIS0009", b"\0\x01k\x01v");
    verify(&[&with_checksum[..], mark].concat()).unwrap();
    for whole in
        [&with_checksum[..], b"REDIS0009\0\x01k\x01v\xff\0\0\0\0\0\0\0\0", b"REDIS0004\0\x01k\x01v\xff"]
    {
        for harmless in [&b""[..], mark, b"\n", &[0; 512]] {
            check(&[whole, harmless].concat(), &["0 k: v"]);
        }
        assert!(refusal(&[whole, log].concat()).contains("append-only log"));
        assert!(refusal(&[whole, whole].concat()).contains("other data follows"));
    }
    let mut damaged = [&with_checksum[..], mark].concat();
    damaged[13] = b'w';
    assert!(refusal(&damaged).contains("checksum is wrong"));
}

#[test]
fn an_intact_file_is_refused_for_its_true_cause() {
    for (file, cause) in [
        (file("VALKEY080", b"\xf3\x01j\x01\0\0"), "slots were moving"),
        (file("VALKEY081", b"\x17\x01k\0"), "type 23"),
        (file("REDIS0099", b"\x40\x01k\0"), "type 64"),
        (file("REDIS0008", b"\x06\x01k\0"), "only that module"),
        (b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n".to_vec(), "append-only log"),
        (b"file appendonly.aof.1.base.rdb seq 1 type b\n".to_vec(), "append-only log"),
    ] {
        assert!(refusal(&file).contains(cause), "{}", refusal(&file));
    }
}

#[test]
fn files_and_payloads_keep_what_their_format_can_hold() {
    for (format, hashes) in
        [(Format::Portable, LASTING), (Format::Redis74, EXPIRING), (Format::Valkey9, EXPIRING)]
    {
        let mut file = Vec::new();
        let mut writer = Writer::new(&mut file, format);
        for record in records(REDIS_8).unwrap() {
            let Record::Key { database, key, value: Ok(value), expires_at } = record else { continue };
            writer.key(database, &key, &value, expires_at, NOW).unwrap();
            let restored = rdb::from_payload(&rdb::to_payload(&value, NOW)).unwrap().unwrap();
            assert_eq!(describe(&restored), describe(&value));
        }
        writer.finish().unwrap();
        check(&file, &[COMMON, hashes, STREAM]);
    }
}

#[test]
fn damage_fails_the_checksum_and_never_makes_the_reader_panic() {
    let (mut rng, mut refused) = (StdRng::seed_from_u64(1), 0);
    for (sample, _) in SAMPLES.iter().cycle().take(2_000) {
        let (mut file, at) = (sample.to_vec(), rng.random_range(0..sample.len()));
        file[at] ^= rng.random_range(1..=255_u8);
        assert!(verify(&file).is_err());
        refused += usize::from(records(&file).is_err());
        assert!(verify(&sample[..at]).is_err() || records(&sample[..at]).is_err());
    }
    assert!(refused > 500, "{refused}");
}

#[test]
fn claimed_lengths_are_not_trusted_and_large_values_are_passed_over() {
    let file = |parts: &[&[u8]]| records(&[b"REDIS0009", &parts.concat()[..], b"\0\x01z\0\xff"].concat());
    let huge = b"\x81\x7f\xff\xff\xff\xff\xff\xff\xff";
    let (repeated_member, nan) = (b"\x02\x01k\x02\x01a\x01a", f64::NAN.to_le_bytes());
    let damaged: [&[&[u8]]; _] =
        [&[b"\0\x01k", huge], &[b"\x01\x01k", huge], &[repeated_member], &[b"\x05\x01k\x01\x01a", &nan]];
    for parts in damaged {
        assert!(matches!(file(parts), Err(RdbError::Damaged(_))), "{parts:?}");
    }
    let large: [&[&[u8]]; _] = [&[b"\0\x01k\xc3\x01", huge, b"a"], &[b"\x01\x01k\x01\xc3\x01", huge, b"a"]];
    for parts in large {
        let found = file(parts).unwrap();
        assert!(matches!(
            found[..],
            [Record::Key { value: Err(Unsupported::TooLarge), .. }, Record::Key { value: Ok(_), .. }]
        ));
    }
}
