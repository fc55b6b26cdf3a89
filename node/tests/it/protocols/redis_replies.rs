//! Replies that the RESP frontend decides itself are those of Redis. `clients/differential.py` compares all others.

use crate::support::cluster::{TestCluster, ask};
use redis::Value;
use std::time::Duration;

const ZERO_RANK: &str = "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
                         start from the end of the list";

fn shown(reply: &Value) -> String {
    match reply {
        Value::Nil => "nil".into(),
        Value::Okay => "OK".into(),
        Value::SimpleString(text) => text.clone(),
        Value::Int(number) => number.to_string(),
        Value::BulkString(bytes) => bytes.escape_ascii().to_string(),
        Value::Array(items) => format!("[{}]", items.iter().map(shown).collect::<Vec<_>>().join(" ")),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_of_several_slots_and_bad_arguments_are_answered_as_by_redis() {
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = Duration::from_secs(20)).await;
    let client = cluster.connect(0).await;
    let cross_slot = shoal_commands::CROSS_SLOT.trim_start_matches("CROSSSLOT ");
    for (line, expected) in [
        ("GETEX a EX -1", "nil"),
        ("MSETEX 3 a 1 b 2 a 3 EXAT 4000000000", "1"),
        ("MGET a b", "[3 2]"),
        ("EXPIRETIME b", "4000000000"),
        ("MSETEX 2 a 1 {a}2 2 NX", "0"),
        ("MSETEX 2 a 1 b 2 XX", cross_slot),
        ("COMMAND GETKEYS MSETEX 2 a 1 b 2 EX 9", "[a b]"),
        ("GETEX a EX -1", "invalid expire time in 'getex' command"),
        ("SET a v IFNE 1", "OK"),
        ("DIGEST a", "f7042be43fb80714"),
        ("DELEX a IFDEQ f7042be43fb80714", "1"),
        ("LMPOP 2 a LEFT", "syntax error"),
        ("BZMPOP 1 3 a b MIN COUNT 1", "syntax error"),
        ("LMPOP 2 a b LEFT", cross_slot),
        ("MULTI", "OK"),
        ("BLMPOP 1 2 a LEFT", "QUEUED"),
        ("EXEC", "syntax error"),
        ("LPOS a x RANK 0 RANK 1", ZERO_RANK),
        ("BITPOS a 1 0 x x", "syntax error"),
        ("ROLE", "[master 0 []]"),
    ] {
        let reply = ask::<Value>(&client, line).await;
        let reply = reply.map_or_else(|error| error.detail().unwrap().into(), |reply| shown(&reply));
        assert_eq!(reply, expected, "{line}");
    }
}
