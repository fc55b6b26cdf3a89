//! Redis's format, against files that real servers have written through `node/tests/migration/samples.sh`.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use shoal_node::rdb::{self, Format, RdbError, Reader, Record, Unsupported, Writer};
use shoal_proto::types::{Element, MAX_ELEMENTS, UnixMillis, Value, ValueType};
use std::collections::BTreeSet;

pub(crate) const REDIS_8: &[u8] = include_bytes!("../migration/redis-8.8.rdb");
const LASTING: &str = "0 expiring: hash a=1 b=2 c=3; 0 large-expiring: hash a=1 b=2 c=x70";
const EXPIRING: &str = "0 expiring: hash a=1@4000000000001 b=2 c=3; 0 large-expiring: hash a=1@4000000000001 b=2@4100000000000 c=x70";
const COMMON: &str = "0 int8 until 4000000000123: -7; 0 int16: -300; 0 int32: 70000; 0 compressed: x300; 3 far: away; \
    0 list: list 0 12 -1 127 -4096 4096 -70000 9000000 -5000000000 a x70 x300 b x5000 x16378 x20000; \
    0 set16: set -2 1; 0 set32: set -70000 1; 0 set64: set -5000000000 1; 0 set: set 1 a; 0 large-set: set a x70; \
    0 zset: zset 3@2 a@-inf b@0.1; 0 large-zset: zset a@0.1 x70@inf; 0 hash: hash 2 a=1; 0 large-hash: hash a=x70";
const STREAM: &str = "0 stream: streams";
const SAMPLES: [(&[u8], &[&str]); 4] = [
    (include_bytes!("../migration/redis-6.2.rdb"), &[COMMON, LASTING, STREAM]),
    (include_bytes!("../migration/redis-7.0.rdb"), &[COMMON, LASTING, STREAM, "library"]),
    (REDIS_8, &[COMMON, EXPIRING, STREAM, "library; 0 array: arrays; 0 module: values of modules"]),
    (include_bytes!("../migration/valkey-9.1.rdb"), &[COMMON, EXPIRING, STREAM, "library"]),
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

fn text(bytes: &[u8]) -> String {
    if bytes.iter().all(|byte| *byte == b'x') {
        format!("x{}", bytes.len())
    } else {
        bytes.escape_ascii().to_string()
    }
}

fn describe(value: &Value) -> String {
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
    verify(file).unwrap();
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
    SAMPLES.iter().for_each(|(file, expected)| check(file, expected));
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
        check(&file, &[COMMON, hashes]);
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
    let items = vec![0; MAX_ELEMENTS + 1];
    let large: [&[&[u8]]; _] = [&[b"\0\x01k\xc3\x01", huge, b"a"], &[b"\x01\x01k\x80\0\x10\0\x01", &items]];
    for parts in large {
        let found = file(parts).unwrap();
        assert!(matches!(
            found[..],
            [Record::Key { value: Err(Unsupported::TooLarge), .. }, Record::Key { value: Ok(_), .. }]
        ));
    }
}
