use super::*;
use crate::{
    Command, Reply,
    resp::{
        plan::{Commands, TranslateReply, answer::Answer},
        testing::{foreign, hit, idle_frontend, miss, outcome, value},
        wire::{
            inline,
            parser::{Parsed, Parser},
        },
    },
};
use bytes::BytesMut;
use shoal_node_base::auth::{Auth, Credential, Credentials, Digest, Identity, Scope};
use shoal_node_coordinator::{
    ExistedReply, Expiry, SetReply,
    operations::{KeyFilter, ScanReply, ScanRequest},
};
use shoal_proto::types::{Consistency, Key, MAX_KEY_BYTES, MAX_VALUE_BYTES, Output, Value, ValueType};
use std::time::Duration;

const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

fn known(name: &str, scope: Scope) -> Credential {
    Credential::new(name, scope, Digest::of(name.as_bytes()))
}

fn anybody() -> Option<Identity> {
    Auth::default().anonymous()
}

fn request(line: &str) -> Request {
    inline::split(line.as_bytes()).unwrap().unwrap()
}

fn prepared(line: &str) -> Prepared {
    prepared_by(&idle_frontend(), line)
}

fn prepared_by(frontend: &RespFrontend, line: &str) -> Prepared {
    let mut session = Session::new(1, "".into(), "".into(), NOW, anybody());
    prepare(frontend, &mut session, request(line), NOW)
}

fn plan(line: &str) -> Plan {
    plan_by(&idle_frontend(), line)
}

fn plan_by(frontend: &RespFrontend, line: &str) -> Plan {
    match prepared_by(frontend, line) {
        Prepared::Plan(plan) => {
            let name = plan.terms.name;
            assert!(line.to_ascii_uppercase().contains(name) && !name.is_empty(), "{line}");
            let options = plan.terms.options;
            plan.named("", options)
        }
        other => panic!("{line}: {other:?}"),
    }
}

/// The plan of `line` for a foreign backend, whatever it answers.
fn asked(line: &str) -> Plan {
    let mut plan = plan_by(&foreign::idle_frontend(), line);
    plan.terms.translate = TranslateReply::Plain(Answer::ok);
    plan
}

/// What `line` answers at `now` to a reply of a foreign backend, for which `TTL` and its like are plain reads.
fn answer(line: &str, reply: Reply, now: UnixMillis) -> Answer {
    match plan_by(&foreign::idle_frontend(), line).terms.answer(Ok(reply), now) {
        // Clients cannot distinguish these pairs.
        Answer::Output(Output::Integer(number)) => Answer::Integer(number),
        Answer::Output(Output::Bulk(bytes)) => Answer::Value(Some(Value::new(bytes).unwrap())),
        Answer::Output(Output::Nil) => Answer::NULL,
        other => other,
    }
}

/// The error `line` is refused with.
fn refusal(line: &str) -> String {
    match prepared(line) {
        Prepared::Refused(error) => error.text(),
        other => panic!("{line}: {other:?}"),
    }
}

fn key(text: &str) -> Key {
    Key::new(text.to_owned()).unwrap()
}

fn set(text: &str, expiry: Expiry) -> Plan {
    Plan::standard(Command::Set(key("k"), value(text), expiry))
}

/// A request for the row with as few arguments as it takes.
fn shortest(row: Row) -> String {
    line_of(row, row.arity.unsigned_abs().into())
}

fn line_of(row: Row, arguments: usize) -> String {
    Vec::from_iter(row.name.split('|').chain(std::iter::repeat("1")).take(arguments)).join(" ")
}

/// The rows that serve requests: all but the containers.
fn leaves() -> impl Iterator<Item = Row> {
    table::offered_with_subcommands().filter(|row| row.subcommands.is_empty() || row.takes(1))
}

fn refused_rows() -> impl Iterator<Item = (&'static str, &'static str)> {
    table::all().filter_map(|row| {
        if let Route::Refused(reason) = row.route { Some((row.name, reason)) } else { None }
    })
}

#[test]
fn no_command_is_reached_without_the_scope_its_flags_say() {
    let frontend = idle_frontend();
    let auth =
        Auth::new(Credentials::new(vec![known("probe", Scope::Read), known("app", Scope::Write)]).unwrap());
    let (probe, app) = (auth.prove(None, b"probe"), auth.prove(None, b"app"));
    assert!(probe.is_some() && app.is_some());
    let refusal = |identity: &Option<Identity>, line: &str| {
        let mut session = Session::new(1, "".into(), "".into(), NOW, identity.clone());
        match prepare(&frontend, &mut session, request(line), NOW) {
            Prepared::Refused(error) => {
                Some(error.text()).filter(|text| text.starts_with("NOAUTH") || text.starts_with("NOPERM"))
            }
            _ => None,
        }
    };
    let mut reached = 0;
    for row in leaves() {
        let line = shortest(row);
        let noauth = (!row.has(NO_AUTH)).then(|| "NOAUTH Authentication required.".to_owned());
        let noperm = row.needs_write_scope().then(|| {
            let name = row.name.to_ascii_lowercase();
            format!("NOPERM User probe has no permissions to run the '{name}' command")
        });
        assert_eq!(refusal(&None, &line), noauth, "{line}");
        assert_eq!(refusal(&probe, &line), noperm, "{line}");
        assert_eq!(refusal(&app, &line), None, "{line}");
        // A level in front makes no difference, except that commands which take none may not be given at all.
        let leveled = format!("CL ONE {line}");
        assert_eq!(refusal(&None, &leveled), Some("NOAUTH Authentication required.".into()), "{leveled}");
        assert_eq!(refusal(&probe, &leveled), noperm, "{leveled}");
        // What a command does to the data is what its flags say.
        let mut session = Session::new(1, "".into(), "".into(), NOW, app.clone());
        if let Prepared::Plan(plan) = prepare(&frontend, &mut session, request(&line), NOW) {
            let writes = plan.commands().iter().any(|command| command.scope() == Scope::Write);
            // GETEX without options only reads.
            assert!(writes == row.needs_write_scope() || row.name == "GETEX", "{line}");
            reached += 1;
        }
    }
    assert!(reached > 20, "only {reached} commands reach the data");
    for (name, _) in refused_rows() {
        assert_eq!(refusal(&None, name), Some("NOAUTH Authentication required.".into()), "{name}");
        assert_eq!(refusal(&probe, name), None, "{name}");
    }
    for line in
        ["ACL SETUSER a", "CLIENT KILL a", "CONFIG SET a b", "FUNCTION FLUSH", "SCRIPT FLUSH", "PUBLISH a b"]
    {
        assert!(refusal(&probe, line).is_some(), "{line}");
    }
    for line in ["ACL WHOAMI", "CLIENT LIST", "CONFIG GET a", "SCRIPT LOAD a", "EVAL_RO a 0", "ROLE"] {
        assert_eq!(refusal(&probe, line), None, "{line}");
    }
}

#[test]
fn before_a_client_has_authenticated_it_may_say_what_redis_lets_it_say() {
    let names: Vec<&str> = leaves().filter(|row| row.has(NO_AUTH)).map(|row| row.name).collect();
    assert_eq!(names, ["AUTH", "HELLO", "QUIT", "RESET"]);
}

#[test]
fn too_few_or_too_many_arguments_are_refused_for_every_command() {
    for row in table::offered_with_subcommands() {
        let (arity, words) = (usize::from(row.arity.unsigned_abs()), row.name.split('|').count());
        let wrong = [(arity > words).then(|| arity - 1), (row.arity > 0).then_some(arity + 1)];
        for count in wrong.into_iter().flatten() {
            let expected =
                format!("ERR wrong number of arguments for '{}' command", row.name.to_ascii_lowercase());
            assert_eq!(refusal(&line_of(row, count)), expected);
        }
    }
    assert_eq!(refusal("MSET a 1 b"), "ERR wrong number of arguments for 'mset' command");
}

#[test]
fn unknown_commands_are_told_as_redis_does() {
    assert_eq!(refusal("FOO"), "ERR unknown command 'FOO', with args beginning with: ");
    assert_eq!(refusal("foo a 'b c'"), "ERR unknown command 'foo', with args beginning with: 'a' 'b c' ");
    assert!(refusal(&format!("foo {}", "x".repeat(5000))).len() < 300);
    assert_eq!(refusal("CL QUORUM FOO"), "ERR unknown command 'FOO', with args beginning with: ");
}

#[test]
fn commands_that_are_not_offered_say_why_whatever_their_arguments() {
    for (name, reason) in refused_rows() {
        for line in [name.to_owned(), name.to_lowercase(), format!("CL ONE {name} a b c")] {
            assert_eq!(refusal(&line), format!("ERR '{name}' {reason}"));
        }
    }
    assert_eq!(refusal("CONFIG REWRITE"), "ERR The server is running without a config file");
    assert_eq!(refusal("CONFIG FOO"), "ERR unknown subcommand 'FOO'. Try CONFIG HELP.");
    assert_eq!(refusal("SHOAL.EXEC 0"), "ERR unknown command 'SHOAL.EXEC', with args beginning with: '0' ");
    assert_eq!(
        refusal("LCS a b"),
        "ERR 'LCS' computes from whole values; read them, and compute in the client"
    );
}

#[test]
fn set_understands_every_way_to_expire() {
    for (line, expiry) in [
        ("SET k v", Expiry::Never),
        ("set k v ex 5", Expiry::After(Duration::from_secs(5))),
        ("SET k v PX 5", Expiry::After(Duration::from_millis(5))),
        ("SET k v EXAT 1700000001", Expiry::At(UnixMillis(1_700_000_001_000))),
        ("SET k v PXAT 1700000000001", Expiry::At(UnixMillis(1_700_000_000_001))),
        ("SET k v KEEPTTL", Expiry::Keep),
        ("SETEX k 5 v", Expiry::After(Duration::from_secs(5))),
        ("PSETEX k 5 v", Expiry::After(Duration::from_millis(5))),
    ] {
        assert_eq!(plan(line), set("v", expiry), "{line}");
    }
}

#[test]
fn expiries_are_read_strictly() {
    let integer = "ERR value is not an integer or out of range";
    let expire = |command| format!("ERR invalid expire time in '{command}' command");
    for (line, error) in [
        ("SET k v EX", "ERR syntax error".to_owned()),
        ("SET k v 5", "ERR syntax error".to_owned()),
        ("SET k v EX 5 PX 5", "ERR syntax error".to_owned()),
        ("SET k v EX 5 KEEPTTL", "ERR syntax error".to_owned()),
        ("SET k v NX XX", "ERR syntax error".to_owned()),
        ("SET k v EX five", integer.to_owned()),
        ("SET k v EX 1.5", integer.to_owned()),
        ("SET k v EX 9223372036854775808", integer.to_owned()),
        ("SET k v EX 0", expire("set")),
        ("SET k v PX -1", expire("set")),
        ("SET k v EX 9223372036854775807", expire("set")),
        ("SET k v PX 9223372036854775807", expire("set")),
        ("SET k v PXAT 0", expire("set")),
        ("SET k v EXAT 9223372036854776", expire("set")),
        ("SETEX k 0 v", expire("setex")),
        ("PSETEX k -1 v", expire("psetex")),
        ("EXPIRE k x", integer.to_owned()),
        ("EXPIRE k 9223372036854775807", expire("expire")),
        ("PEXPIRE k 9223372036854775807", expire("pexpire")),
        ("EXPIREAT k 9223372036854775807", expire("expireat")),
        ("EXPIRE k 5 FOO", "ERR Unsupported option FOO".to_owned()),
    ] {
        assert_eq!(refusal(line), error, "{line}");
    }
}

#[test]
fn an_expiry_can_depend_on_the_one_it_replaces() {
    let after = Expiry::After(Duration::from_secs(5));
    for (line, exists, later, expiry) in [
        ("EXPIRE k 5 NX", Some(false), None, after),
        ("EXPIRE k 5 xx", Some(true), None, after),
        ("EXPIRE k 5 GT", None, Some(true), after),
        ("EXPIRE k 5 LT XX", Some(true), Some(false), after),
        ("PEXPIRE k 5000 GT GT", None, Some(true), after),
        ("PERSIST k", Some(true), None, Expiry::Never),
        ("EXPIRE k -1 LT", None, Some(false), Expiry::At(UnixMillis(1))),
        ("PEXPIREAT k 1 LT", None, Some(false), Expiry::At(UnixMillis(1))),
        ("EXPIREAT k 1700000001 LT", None, Some(false), Expiry::At(UnixMillis(1_700_000_001_000))),
    ] {
        let condition = shoal_node_coordinator::ExpiryCondition { exists, later };
        assert_eq!(plan(line), Plan::standard(Command::ExpireIf(key("k"), expiry, condition)), "{line}");
    }
    for (line, error) in [
        ("EXPIRE k 5 NX GT", "ERR NX and XX, GT or LT options at the same time are not compatible"),
        ("EXPIRE k 5 XX NX", "ERR NX and XX, GT or LT options at the same time are not compatible"),
        ("EXPIRE k 5 GT LT", "ERR GT and LT options at the same time are not compatible"),
        ("EXPIRE k 5 GT NOW", "ERR Unsupported option NOW"),
    ] {
        assert_eq!(refusal(line), error, "{line}");
    }
}

#[test]
fn a_read_can_change_the_expiry_of_what_it_reads() {
    assert_eq!(plan("GETEX k"), Plan::standard(Command::Get(key("k"))));
    for (line, expiry) in [
        ("GETEX k EX 5", Expiry::After(Duration::from_secs(5))),
        ("GETEX k px 5", Expiry::After(Duration::from_millis(5))),
        ("GETEX k EXAT 1", Expiry::At(UnixMillis(1_000))),
        ("GETEX k PXAT 1700000000001", Expiry::At(UnixMillis(1_700_000_000_001))),
        ("GETEX k PERSIST", Expiry::Never),
    ] {
        assert_eq!(plan(line), Plan::standard(Command::GetAndExpire(key("k"), expiry)), "{line}");
    }
    for (line, error) in [
        ("GETEX k EX", "ERR syntax error"),
        ("GETEX k PERSIST EX 5", "ERR syntax error"),
        ("GETEX k KEEPTTL", "ERR syntax error"),
    ] {
        assert_eq!(refusal(line), error, "{line}");
    }
}

#[test]
fn to_expire_a_key_now_or_earlier_is_to_delete_it() {
    let delete = Plan::standard(Command::Delete(key("k")));
    for line in [
        "EXPIRE k 0",
        "EXPIRE k -1",
        "PEXPIRE k -5",
        "EXPIREAT k 1700000000",
        "PEXPIREAT k -1",
        "DEL k",
        "UNLINK k",
    ] {
        assert_eq!(plan(line), delete, "{line}");
    }
    for (line, expiry) in [
        ("EXPIRE k 7", Expiry::After(Duration::from_secs(7))),
        ("PEXPIRE k 7", Expiry::After(Duration::from_millis(7))),
        ("EXPIREAT k 1700000001", Expiry::At(UnixMillis(1_700_000_001_000))),
        ("PEXPIREAT k 1700000000001", Expiry::At(UnixMillis(1_700_000_000_001))),
    ] {
        assert_eq!(plan(line), Plan::standard(Command::Expire(key("k"), expiry)), "{line}");
    }
}

#[test]
fn reads_differ_only_in_what_they_tell() {
    let found = hit("This is a string", Some(NOW.0 + 1_500));
    for (line, expected) in [
        ("GET k", Answer::Value(Some(value("This is a string")))),
        ("STRLEN k", Answer::Integer(16)),
        ("TYPE k", Answer::Output(Output::Status("string".into()))),
        ("EXISTS k", Answer::Integer(1)),
        ("TOUCH k", Answer::Integer(1)),
        ("GETRANGE k 0 -1", Answer::Value(Some(value("This is a string")))),
        ("SUBSTR k -2 15", Answer::Value(Some(value("ng")))),
        ("TTL k", Answer::Integer(2)),
        ("PTTL k", Answer::Integer(1_500)),
        ("EXPIRETIME k", Answer::Integer(1_700_000_002)),
        ("PEXPIRETIME k", Answer::Integer(1_700_000_001_500)),
    ] {
        assert_eq!(asked(line), Plan::one(Command::Get(key("k")), Answer::ok), "{line}");
        assert_eq!(answer(line, found.clone(), NOW), expected, "{line}");
    }
}

#[test]
fn a_reply_becomes_what_the_command_promised() {
    let existed = |existed| Reply::Deleted(ExistedReply { existed, outcome: outcome() });
    let scanned = |cursor, keys: &[&str]| {
        Reply::Scanned(ScanReply { keys: keys.iter().map(|text| key(text)).collect(), cursor })
    };
    let too_many = "ERR there are too many keys for one answer of KEYS: use SCAN";
    for (line, reply, expected) in [
        ("GET k", hit("v", None), Answer::Value(Some(value("v")))),
        ("GET k", miss(), Answer::Value(None)),
        ("STRLEN k", hit("four", None), Answer::Integer(4)),
        ("STRLEN k", miss(), Answer::Integer(0)),
        ("TYPE k", hit("", None), Answer::Output(Output::Status("string".into()))),
        ("TYPE k", miss(), Answer::Output(Output::Status("none".into()))),
        ("OBJECT ENCODING k", hit("-9223372036854775808", None), Answer::Value(Some(value("int")))),
        ("OBJECT ENCODING k", hit("9223372036854775808", None), Answer::Value(Some(value("embstr")))),
        ("OBJECT ENCODING k", hit("007", None), Answer::Value(Some(value("embstr")))),
        ("OBJECT ENCODING k", hit(&"x".repeat(44), None), Answer::Value(Some(value("embstr")))),
        ("OBJECT ENCODING k", hit(&"x".repeat(45), None), Answer::Value(Some(value("raw")))),
        ("OBJECT ENCODING k", miss(), Answer::Value(None)),
        ("OBJECT REFCOUNT k", hit("v", None), Answer::Integer(1)),
        ("MEMORY USAGE k", Reply::Usage(Some(97)), Answer::Integer(97)),
        ("MEMORY USAGE k", Reply::Usage(None), Answer::Value(None)),
        ("EXISTS k", hit("", None), Answer::Integer(1)),
        ("EXISTS k", miss(), Answer::Integer(0)),
        ("DEL k", existed(true), Answer::Integer(1)),
        ("DEL k", existed(false), Answer::Integer(0)),
        ("SET k v", Reply::Stored(SetReply { outcome: outcome() }), Answer::Ok),
        ("KEYS *", scanned(0, &["a", "b"]), Answer::Values(vec![Some(value("a")), Some(value("b"))])),
        ("KEYS *", scanned(7, &[]), Answer::Untold(too_many)),
        ("RANDOMKEY", scanned(7, &["a"]), Answer::Value(Some(value("a")))),
        ("RANDOMKEY", scanned(0, &[]), Answer::Value(None)),
        ("SCAN 0", scanned(7, &["a"]), Answer::Encoded("*2\r\n$1\r\n7\r\n*1\r\n$1\r\na\r\n".into())),
    ] {
        assert_eq!(answer(line, reply, NOW), expected, "{line}");
    }
}

#[test]
fn a_part_of_a_value_is_what_redis_takes_it_for() {
    for (start, end, expected) in [
        (0, -1, "This is a string"),
        (0, 3, "This"),
        (-3, -1, "ing"),
        (10, 100, "string"),
        (5, 1, ""),
        (-1, -5, ""),
        (-100, 3, "This"),
        (0, -100, "T"),
        (100, 200, ""),
        (i64::MIN, i64::MAX, "This is a string"),
    ] {
        let line = format!("GETRANGE k {start} {end}");
        let part = answer(&line, hit("This is a string", None), NOW);
        assert_eq!(part, Answer::Value(Some(value(expected))), "{start} {end}");
    }
    assert_eq!(answer("GETRANGE k 0 -1", miss(), NOW), Answer::Value(Some(value(""))));
    assert_eq!(answer("GETRANGE k 0 0", hit("", None), NOW), Answer::Value(Some(value(""))));
}

#[test]
fn times_to_live_are_rounded_like_those_of_redis() {
    for (line, reply, expected) in [
        ("TTL k", miss(), -2),
        ("TTL k", hit("", None), -1),
        ("TTL k", hit("", Some(10_499)), 0),
        ("TTL k", hit("", Some(10_500)), 1),
        ("TTL k", hit("", Some(12_499)), 2),
        ("TTL k", hit("", Some(9_000)), 0),
        ("PTTL k", hit("", Some(10_499)), 499),
        ("PEXPIRETIME k", hit("", Some(10_499)), 10_499),
        ("EXPIRETIME k", hit("", Some(10_499)), 10),
        ("EXPIRETIME k", hit("", Some(10_500)), 11),
    ] {
        assert_eq!(answer(line, reply, UnixMillis(10_000)), Answer::Integer(expected), "{line}");
    }
}

#[test]
fn an_explanation_takes_no_level_of_its_own() {
    assert_eq!(asked("shoal.explain k"), Plan::one(Command::Explain(key("k")), Answer::ok));
    assert_eq!(refusal("CL ALL SHOAL.EXPLAIN k"), "ERR 'SHOAL.EXPLAIN' takes no consistency level");
}

#[test]
fn of_many_keys_each_is_written_once() {
    let sets = |pairs: &[(&str, &str)]| {
        let commands = pairs.iter().map(|(k, v)| Command::Set(key(k), value(v), Expiry::Never));
        Commands::Many(commands.collect())
    };
    assert_eq!(plan("MSET a 1 b 2").commands, sets(&[("a", "1"), ("b", "2")]));
    assert_eq!(plan("MSET a 1 b 2 a 3").commands, sets(&[("b", "2"), ("a", "3")]));
    assert_eq!(
        plan("DEL a b a").commands,
        Commands::Many(vec![Command::Delete(key("a")), Command::Delete(key("b"))])
    );
    assert_eq!(plan("EXISTS a a").commands.len(), 2);
    assert_eq!(plan("MGET a b a").commands.len(), 3);
}

#[test]
fn keys_and_values_over_their_limits_are_told_by_size() {
    let long = "k".repeat(MAX_KEY_BYTES + 1);
    for (name, before, after) in
        [("GET", 1, 0), ("SET", 1, 1), ("MGET", 2, 0), ("DEL", 2, 0), ("EXPIRE", 1, 1)]
    {
        let arguments = [name.to_owned()].into_iter().chain(std::iter::repeat_n("a".to_owned(), before - 1));
        let arguments = arguments.chain([long.clone()]).chain(std::iter::repeat_n("1".to_owned(), after));
        let line = arguments.collect::<Vec<_>>().join(" ");
        assert_eq!(refusal(&line), "ERR key of 65537 bytes exceeds the limit of 65536 bytes");
    }
    let too_long =
        ["*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8388609\r\n", &"v".repeat(MAX_VALUE_BYTES + 1), "\r\n"].concat();
    let Ok(Some(Parsed::TooLarge(error))) = Parser::new().next(&mut BytesMut::from(too_long.as_bytes()))
    else {
        panic!("a value over the limit was taken")
    };
    assert_eq!(
        CommandError::from(error).text(),
        "ERR value of 8388609 bytes exceeds the limit of 8388608 bytes"
    );
}

#[test]
fn a_level_is_taken_from_the_command_before_the_connection_before_the_node() {
    let frontend = idle_frontend();
    let mut session = Session::new(1, "".into(), "".into(), NOW, anybody());
    let level = |session: &mut Session, line| match prepare(&frontend, session, request(line), NOW) {
        Prepared::Plan(plan) => plan.terms.options.consistency,
        other => panic!("{line}: {other:?}"),
    };
    assert_eq!(level(&mut session, "DEL k"), None);
    assert_eq!(level(&mut session, "cl quorum GET k"), Some(Consistency::Quorum));
    session.consistency = Some(Consistency::All);
    assert_eq!(level(&mut session, "GET k"), Some(Consistency::All));
    assert_eq!(level(&mut session, "CL ONE GET k"), Some(Consistency::One));
    assert_eq!(level(&mut session, "CL DEFAULT GET k"), None);
    assert_eq!(refusal("CL QUORUM PING"), "ERR 'PING' takes no consistency level");
    assert_eq!(refusal("CL QUORUM GET"), "ERR wrong number of arguments for 'get' command");
    assert_eq!(
        refusal("CL MOST GET k"),
        "ERR unknown consistency level 'MOST': expected one of ONE, TWO, THREE, QUORUM, ALL, LINEARIZABLE, LOCAL_ONE, LOCAL_QUORUM, EACH_QUORUM"
    );
}

#[test]
fn a_flush_waits_for_memory_unless_told_not_to() {
    for (line, swept) in [("FLUSHALL", true), ("flushall sync", true), ("FLUSHALL ASYNC", false)] {
        assert_eq!(
            plan(line),
            Plan::one(Command::Flush { prefix: bytes::Bytes::new(), swept }, Answer::ok),
            "{line}"
        );
    }
    for line in ["FLUSHALL NOW", "FLUSHDB SYNC ASYNC"] {
        assert_eq!(refusal(line), "ERR syntax error", "{line}");
    }
    assert_eq!(refusal("CL ALL FLUSHALL"), "ERR 'FLUSHALL' takes no consistency level");
}

#[test]
fn a_scan_is_read_as_redis_reads_it() {
    let scan =
        |cursor, count, filter| Plan::one(Command::Scan(ScanRequest { cursor, count, filter }), Answer::ok);
    let glob = |pattern: &'static str| KeyFilter::Glob(pattern.into());
    for (line, expected) in [
        ("SCAN 0", scan(0, 10, KeyFilter::All)),
        ("scan 17 match a* count 100", scan(17, 100, glob("a*"))),
        ("SCAN 0 COUNT 99999999999", scan(0, u32::MAX, KeyFilter::All)),
        ("SCAN 0 TYPE STRING MATCH *", scan(0, 10, KeyFilter::Typed(ValueType::String, Some("*".into())))),
        ("SCAN 0 MATCH * TYPE array", scan(0, 10, KeyFilter::Nothing)),
    ] {
        assert_eq!(asked(line), expected, "{line}");
    }
    for (line, error) in [
        ("SCAN", "ERR wrong number of arguments for 'scan' command"),
        ("SCAN -1", "ERR invalid cursor"),
        ("SCAN +1", "ERR invalid cursor"),
        ("SCAN 18446744073709551616", "ERR invalid cursor"),
        ("SCAN 0 COUNT", "ERR syntax error"),
        ("SCAN 0 COUNT 0", "ERR syntax error"),
        ("SCAN 0 COUNT x", "ERR value is not an integer or out of range"),
        ("SCAN 0 NOVALUES 1", "ERR syntax error"),
    ] {
        assert_eq!(refusal(line), error, "{line}");
    }
    assert_eq!(asked("KEYS a*"), Plan::one(Command::Keys(KeyFilter::Glob("a*".into())), Answer::ok));
}

#[test]
fn what_is_asked_of_one_key_names_it_and_the_rest_is_answered_here() {
    let get = Plan::one(Command::Get(key("k")), Answer::ok);
    assert_eq!(asked("OBJECT ENCODING k"), get);
    assert_eq!(asked("OBJECT FREQ k"), Plan::one(Command::Explain(key("k")), Answer::ok));
    assert_eq!(asked("object refcount k"), get);
    assert_eq!(asked("MEMORY USAGE k"), Plan::one(Command::Usage(key("k")), Answer::ok));
    assert_eq!(asked("MEMORY USAGE k SAMPLES 0"), Plan::one(Command::Usage(key("k")), Answer::ok));
    for (line, error) in [
        ("OBJECT", "ERR wrong number of arguments for 'object' command"),
        ("CLUSTER COUNTKEYSINSLOT", "ERR wrong number of arguments for 'cluster|countkeysinslot' command"),
        ("MEMORY USAGE k SAMPLES -1", "ERR syntax error"),
        ("MEMORY USAGE k FOO 1", "ERR syntax error"),
    ] {
        assert_eq!(refusal(line), error, "{line}");
    }
    for line in ["OBJECT HELP", "MEMORY STATS", "CLUSTER SLOTS"] {
        assert!(matches!(prepared(line), Prepared::Local(..)), "{line}");
    }
    let slot = |slot, limit| Plan::one(Command::Slot { slot, limit }, Answer::ok);
    assert_eq!(asked("CLUSTER COUNTKEYSINSLOT 16383"), slot(16_383, 0));
    assert_eq!(asked("cluster getkeysinslot 0 5"), slot(0, 5));
    assert_eq!(refusal("CLUSTER COUNTKEYSINSLOT 16384"), "ERR Invalid slot");
    assert_eq!(refusal("CLUSTER GETKEYSINSLOT 0 -1"), "ERR Invalid number of keys");
}
