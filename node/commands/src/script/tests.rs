mod cost;

use crate::testing::Keyspace;
use bytes::Bytes;
use proptest::prelude::*;
use shoal_proto::types::{Key, Output, Program, UnixMillis};

fn shown(output: &Output) -> String {
    match output {
        Output::Nil | Output::NilArray => "nil".into(),
        Output::Integer(number) => format!(":{number}"),
        Output::Bulk(bytes) => String::from_utf8_lossy(bytes).into(),
        Output::Double(text) | Output::Status(text) => format!("+{text}"),
        Output::Error(text) => format!("-{text}"),
        Output::Array(items) | Output::Set(items) | Output::Map(items) | Output::Pairs(items) => {
            format!("[{}]", items.iter().map(shown).collect::<Vec<_>>().join(" "))
        }
    }
}

/// Runs `head 2 k j arguments...`.
fn run(keyspace: &mut Keyspace, head: &[&str], arguments: &[&str]) -> String {
    let words = [head, &["2", "k", "j"], arguments].concat();
    let arguments = words.iter().map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    shown(
        &keyspace
            .run(&Program { keys: ["k", "j"].map(|key| Key::new(key).unwrap().into()).into(), arguments }),
    )
}

fn keyspace() -> Keyspace {
    Keyspace { now: UnixMillis(1_800_000_000_000), ..Keyspace::default() }
}

fn eval(source: &str) -> String {
    run(&mut keyspace(), &["EVAL", source], &[])
}

/// Runs each step after so many milliseconds, with its arguments.
#[track_caller]
fn follow(keyspace: &mut Keyspace, source: &str, steps: &[(u64, &[&str], &str)]) {
    for (later, arguments, expected) in steps {
        keyspace.now.0 += later;
        assert_eq!(run(keyspace, &["EVAL", source], arguments), *expected, "{later} ms later: {arguments:?}");
    }
}

#[test]
fn scripts_answer_as_in_redis() {
    let examples =
        include_str!("examples.txt").lines().filter(|line| !line.is_empty() && !line.starts_with("--"));
    let wrong: Vec<_> = examples
        .map(|line| line.split_once("  =>  ").unwrap())
        .map(|(source, expected)| (source, expected, eval(source)))
        .filter(|(_, expected, got)| got.split(" script: ").next() != Some(expected))
        .collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_lock_is_taken_extended_and_released_only_with_its_token() {
    let keyspace = &mut keyspace();
    let take = "return redis.call('exists', KEYS[1]) == 0 and redis.call('setex', KEYS[1], 10, ARGV[1])";
    let held =
        |then: &str| format!("if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return {then}");
    let extend = held("redis.call('pexpire', KEYS[1], redis.call('pttl', KEYS[1]) + ARGV[2])");
    follow(keyspace, take, &[(0, &["a"], "+OK"), (9_999, &["b"], "nil"), (1, &["b"], "+OK")]);
    follow(keyspace, &extend, &[(0, &["a", "5000"], ":0"), (0, &["b", "5000"], ":1")]);
    follow(keyspace, &held("redis.call('del', KEYS[1])"), &[(14_999, &["a"], ":0"), (0, &["b"], ":1")]);
    assert!(keyspace.items.is_empty());
}

#[test]
fn counters_begin_their_window_and_tell_its_end() {
    let keyspace = &mut keyspace();
    let fixed = "local n = redis.call('incrby', KEYS[1], 1) if n == 1 then redis.call('expire', KEYS[1], 1) end return n";
    let telling = "redis.call('set', KEYS[1], 0, 'PX', 500, 'NX') return {redis.call('incr', KEYS[1]), redis.call('pttl', KEYS[1])}";
    let existing = "return redis.call('exists', KEYS[1]) == 1 and redis.call('incrby', KEYS[1], ARGV[1])";
    follow(keyspace, fixed, &[(0, &[], ":1"), (999, &[], ":2"), (1, &[], ":1")]);
    follow(keyspace, telling, &[(1_000, &[], "[:1 :500]"), (200, &[], "[:2 :300]")]);
    follow(keyspace, existing, &[(0, &["5"], ":7"), (300, &["5"], "nil")]);
}

#[test]
fn a_leaky_bucket_follows_the_time_of_the_cluster() {
    let source = "redis.replicate_commands()
        local time = redis.call('TIME')
        local now = time[1] + time[2] / 1e6
        local empty_at = math.max(tonumber(redis.call('GET', KEYS[1]) or 0), now) + 0.25
        if empty_at - now > 0.5 then return tostring(empty_at - now - 0.5) end
        return redis.call('SET', KEYS[1], empty_at, 'EX', math.ceil(empty_at - now))";
    follow(
        &mut keyspace(),
        source,
        &[(0, &[], "+OK"), (0, &[], "+OK"), (125, &[], "0.125"), (125, &[], "+OK")],
    );
}

#[test]
fn a_sliding_window_moves_one_counter_to_the_other() {
    let source = "local left = redis.call('pttl', KEYS[1])
        if left > 0 and left <= 1000 then redis.call('rename', KEYS[1], KEYS[2]) end
        redis.call('set', KEYS[1], 0, 'PX', 2000, 'NX')
        return {redis.call('get', KEYS[2]), redis.call('incrby', KEYS[1], 2)}";
    follow(&mut keyspace(), source, &[(0, &[], "[nil :2]"), (500, &[], "[nil :4]"), (500, &[], "[4 :2]")]);
}

/// Checks that a script which writes and then runs `rest` fails for this reason and changes nothing.
#[track_caller]
fn is_undone(rest: &str, why: &str) {
    let keyspace = &mut keyspace();
    let answer = run(keyspace, &["EVAL", &format!("redis.call('set', 'k', 1) {rest}")], &[]);
    assert!(answer.starts_with("-ERR") && answer.contains(why), "{rest}: {answer}");
    assert!(keyspace.items.is_empty(), "{rest}");
}

#[test]
fn a_script_that_reaches_beyond_its_keys_changes_nothing() {
    is_undone(
        "for _, key in ipairs(redis.call('keys', '*')) do redis.call('del', key) end",
        "all hash slots",
    );
    is_undone("redis.call('del', 'tagged')", "one {tag}");
    is_undone("redis.pcall('get', '{other}k') return 1", "one {tag}");
    is_undone("redis.call('lcs', KEYS[2], 0)", "no 'lcs'");
}

#[test]
fn a_script_may_catch_the_refusal_of_a_key() {
    assert_eq!(eval("return pcall(redis.call, 'del', 'other') or redis.call('incr', 'k')"), ":1");
}

#[test]
fn nothing_grows_past_the_limits_of_memory() {
    is_undone("local s = 'a' while true do s = s .. s end", "allocations");
    is_undone(
        "pcall(function() local s = ('a'):rep(8e6) return s..s..s..s..s..s..s..s..s..s end)",
        "allocations",
    );
    is_undone("local t = {} for i = 1, 99 do t[i] = i .. ('a'):rep(1e6) end", "allocations");
    is_undone("cjson.decode('[' .. ('[],'):rep(2e6) .. '0]')", "allocations");
    is_undone("pcall(string.rep, 'ab', 1e18)", "9 MiB");
    is_undone("local s = ('a'):rep(5e6) return {s, s}", "9 MiB");
    is_undone("local s = ('a'):rep(5e6) redis.call('mset', 'k', s, 'j', s)", "9 MiB");
}

#[test]
fn deep_and_wide_input_is_an_error_of_the_script() {
    for (source, why) in [
        ("local function f() return 1 + f() end f()", "ERR"),
        ("local function f() table.sort({1, 2}, f) end f()", "stack overflow"),
        ("local function f() coroutine.wrap(f)() end f()", "stack overflow"),
        ("string.find(('a'):rep(1e5), ('a?'):rep(1e5))", "too complex"),
        ("cjson.decode(('{\"a\":'):rep(1e5))", "nested"),
        ("local t = {} t.t = t cjson.encode(t)", "nested"),
        ("cmsgpack.unpack(('\\145'):rep(1e5))", "nested"),
        ("assert(loadstring(('('):rep(1000)))", "syntax levels"),
        ("unpack({}, 0, 2^31 - 1)", "out of range"),
        ("local t = {} for i = 1, 7990 do t[i] = 'a' end string.find(unpack(t))", "bad argument"),
        ("local t = {} for i = 1, 7990 do t[i] = 'a' end redis.call('get', unpack(t))", "Wrong number"),
    ] {
        let answer = eval(source);
        assert!(answer.starts_with("-ERR") && answer.contains(why), "{source}: {answer}");
    }
    assert_eq!(eval("local t = {} t[1] = t return t").matches('[').count(), Output::MAX_DEPTH - 1);
}

#[test]
fn a_script_reaches_nothing_outside_and_leaves_nothing_for_the_next() {
    for name in "io debug package require dofile loadfile print getfenv setfenv newproxy".split(' ') {
        assert!(eval(&format!("return {name}")).contains("nonexistent global"), "{name}");
    }
    assert_eq!(
        eval("return {type(string.dump), type(('').dump), type((loadstring('\\27LuaQ'))), type(os.execute)}"),
        "[nil nil nil nil]"
    );
    assert!(eval("\x1bLuaQ").contains("binary chunk"));
    for table in
        ["_G", "redis", "math", "getmetatable('')", "getmetatable('').__index", "(select(2, pairs(bit)))"]
    {
        for change in ["t.x = 1", "rawset(t, 'x', 1)", "table.insert(t, 1)", "setmetatable(t, {})"] {
            assert!(eval(&format!("local t = {table} {change}")).contains("readonly"), "{table}: {change}");
        }
    }
    let source =
        "local seen = {type(redis.call('get', 'k')), #KEYS} redis.setresp(3) KEYS[3] = 1 return seen";
    assert_eq!([eval(source), eval(source)], ["[boolean :2]"; 2]);
}

/// Each run has the same ballot, as the scripts of one round have.
#[test]
fn random_numbers_differ_from_run_to_run_whatever_seed_an_earlier_script_has_set() {
    let source = "local drawn = tostring(math.random()) math.randomseed(7) return drawn";
    let drawn: std::collections::BTreeSet<_> = (0..20).map(|_| eval(source)).collect();
    assert_eq!(drawn.len(), 20, "{drawn:?}");
}

#[test]
fn json_nests_a_thousand_deep_on_half_the_stack_of_a_thread() {
    let deep = || {
        for (open, close) in [("[", "]"), ("{\"a\":", "}"), ("[1,", ",2]")] {
            let json = |depth: usize| format!("('{open}'):rep({depth}) .. 1 .. ('{close}'):rep({depth})");
            let source = format!("local s = {} return cjson.encode(cjson.decode(s)) == s", json(1000));
            assert_eq!(eval(&source), ":1");
            assert!(eval(&format!("cjson.decode({})", json(1001))).contains("too many nested"));
        }
        let forked = "local s = ('['):rep(127) .. '[[1,[2]],3,[4]]' .. (']'):rep(127) return cjson.encode(cjson.decode(s)) == s";
        assert_eq!(eval(forked), ":1");
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(deep).unwrap().join().unwrap();
}

#[test]
fn a_script_gets_what_is_true_of_the_server_on_every_node() {
    let info = eval("return redis.call('info', 'SERVER', 'memory', 'cluster')");
    assert_eq!(
        info,
        "# Server\r\nredis_version:7.4.0\r\nredis_mode:cluster\r\n\r\n# Cluster\r\ncluster_enabled:1\r\n"
    );
    assert_eq!(eval("return redis.call('info'):match('role:(%a+)')"), "master");
    assert_eq!(eval("redis.call('set', 'k', 'value') return redis.call('memory', 'usage', 'k')"), ":44");
    is_undone("redis.call('select', 1)", "stays in its caller's database");
    is_undone("redis.call('object', 'freq', 'k')", "no 'object freq'");
    is_undone("redis.call('memory', 'stats')", "no 'memory stats'");
    is_undone("redis.call('pubsub', 'numsub', 'news')", "no 'pubsub numsub'");
}

#[test]
fn a_script_asks_what_its_user_may_do() {
    let as_user = |question: &str| {
        let source = format!("return redis.acl_check_cmd({question})");
        let head = [
            "SHOAL.AS",
            "u",
            "~k ~j &news +eval +get +mset +del +publish +ping +config|get",
            "EVAL",
            &source,
        ];
        run(&mut keyspace(), &head, &[])
    };
    for allowed in [
        "'get', 'k'",
        "'MSET', 'k', 1, 'j', 2",
        "'publish', 'news', 1",
        "'ping', 'x'",
        "'config', 'get', '*'",
    ] {
        assert_eq!(as_user(allowed), ":1", "{allowed}");
    }
    for denied in [
        "'get', 'x'",
        "'set', 'k', 1",
        "'mset', 'k', 1, 'x', 2",
        "'del', 'k', 'x'",
        "'publish', 'other', 1",
        "'config', 'set', 'a', 1",
    ] {
        assert_eq!(as_user(denied), "nil", "{denied}");
    }
    let info = run(&mut keyspace(), &["SHOAL.AS", "u", "~* +eval", "EVAL", "return redis.call('info')"], &[]);
    assert!(info.starts_with("-NOPERM"), "{info}");
}

#[test]
fn an_error_names_its_line_and_keeps_earlier_writes() {
    let (keyspace, source) = (&mut keyspace(), "#!lua\nredis.call('set', 'k', 'a')\nredis.call('incr', 'k')");
    let digest = crate::digest(source.as_bytes());
    let error = format!("-ERR value is not an integer or out of range script: {digest}, on @user_script:3.");
    assert_eq!(run(keyspace, &["EVAL", source], &[]), error);
    assert_eq!(keyspace.items.len(), 1);
}

#[test]
fn flags_and_read_only_commands_forbid_writes() {
    let library = "#!lua name=l\nlocal function f(keys) return redis.call('incr', keys[1]) end
        redis.register_function('w', f) redis.register_function{function_name = 'r', callback = f, flags = {'no-writes'}}";
    for (head, why) in [
        (&["EVAL_RO", "redis.call('incr', 'k')"][..], "Write commands are not allowed"),
        (&["EVAL_RO", "redis.call('eval', 'return 1', 0)"], "not allowed from script"),
        (
            &["EVAL", "#!lua flags=allow-oom,no-writes\nredis.call('incr', 'k')"],
            "Write commands are not allowed",
        ),
        (&["EVAL_RO", "#!lua\nreturn 1"], "with write flag"),
        (&["EVAL", "#!lua flags=fast\nreturn 1"], "Unexpected flag"),
        (&["FCALL", library, "r"], "Write commands are not allowed"),
        (&["FCALL_RO", library, "w"], "with write flag"),
    ] {
        let answer = run(&mut keyspace(), head, &[]);
        assert!(answer.contains(why), "{head:?}: {answer}");
    }
}

proptest! {
    #[test]
    fn patterns_match_as_in_lua(
        text in "[ab1 ()]{0,8}",
        pattern in r"\^?(([ab.]|%[adsW(]|\[\^?(a-b|%d|\]a|a-)\])[*+?-]?|\(\)|\(\.[*-]?\)|%1|%b\(\)|%f\[a\]|[()\[%]){0,4}\$?",
        from in -9..9,
    ) {
        let source = format!(
            "local s, p, all = '{text}', '{pattern}', {{}}
            local function note(ok, ...) all[#all + 1] = ok and table.concat({{...}}, ',') or 'error' end
            note(pcall(string.find, s, p, {from}))
            note(pcall(string.match, s, p, {from}))
            note(pcall(string.gsub, s, p, '<%0%%>'))
            note(pcall(string.gsub, s, p, string.upper, 2))
            note(pcall(function() local t = {{}} for m in s:gmatch(p) do t[#t + 1] = m end return unpack(t) end))
            return table.concat(all, '|')"
        );
        prop_assert_eq!(eval(&source), mlua::Lua::new().load(&source).eval::<String>().unwrap());
    }

    #[test]
    fn decoders_take_any_bytes(data in prop::collection::vec(any::<u8>(), 0..24), format in "[bHicsxd<>!0-9]{0,6}") {
        let source = format!(
            "local s = string.char({}) pcall(cjson.decode, s) pcall(cmsgpack.unpack, s) pcall(struct.unpack, '{format}', s)
            return cjson.decode(cjson.encode(s)) == s and cmsgpack.unpack(cmsgpack.pack(s)) == s",
            format!("{data:?}").trim_matches(['[', ']']),
        );
        prop_assert_eq!(eval(&source), ":1");
    }
}
