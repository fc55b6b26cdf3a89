//! The steps that scripts take, and how they end at their limits. `benches/scripts.py` compares larger ones with Redis.

use super::shown;
use crate::{Cell, TimeLimit, Workspace, limits, program::call};
use bytes::Bytes;
use shoal_proto::types::{Key, NamedKey, Output, Tag, UnixMillis};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

/// A time limit with a clock that advances by a millisecond at each look.
#[derive(Debug)]
struct Looks {
    taken: AtomicU32,
    allowed: u32,
}

impl TimeLimit for Looks {
    fn is_over(&self) -> bool {
        self.taken.fetch_add(1, Relaxed) >= self.allowed
    }

    fn elapsed(&self) -> Duration {
        Duration::from_millis(self.taken.load(Relaxed).into())
    }
}

fn looks(allowed: u32) -> Option<Arc<dyn TimeLimit>> {
    Some(Arc::new(Looks { taken: AtomicU32::new(0), allowed }))
}

/// Runs `test` on a workspace with the key `k`, which `fill` has written.
fn with_key<T>(fill: &str, test: impl FnOnce(&mut Workspace<'_>) -> T) -> T {
    let keys: [NamedKey; 1] = [Key::new("k").unwrap().into()];
    let mut workspace = Workspace::new(&keys, UnixMillis(1), Tag::FIRST, |_| Cell::default());
    assert_eq!(eval(&mut workspace, fill), "nil");
    workspace.script_steps = 0;
    test(&mut workspace)
}

fn eval(workspace: &mut Workspace<'_>, source: &str) -> String {
    let arguments = ["EVAL", source, "1", "k"].map(|word| Bytes::copy_from_slice(word.as_bytes()));
    shown(&call(workspace, &arguments).unwrap_or_else(Output::from))
}

/// Checks the answer of a script, and that it takes fewer than `most` steps.
#[track_caller]
fn costs(fill: &str, source: &str, answer: &str, most: usize) {
    with_key(fill, |workspace| {
        assert_eq!(eval(workspace, source), answer, "{source}");
        assert!(workspace.script_steps < most, "{source}: {} steps", workspace.script_steps);
    });
}

#[test]
fn a_call_pays_for_the_bytes_that_it_touches_and_not_for_the_whole_string() {
    for command in [
        "'getbit', 'k', i * 9001",
        "'setbit', 'k', i * 9001, 1",
        "'bitfield', 'k', 'incrby', 'u8', i * 9001, 1",
        "'getrange', 'k', i, i + 9",
        "'setrange', 'k', i, 'part'",
        "'append', 'k', 'line'",
        "'bitcount', 'k', i, i + 9",
        "'strlen', 'k'",
        "'exists', 'k'",
        "'pexpire', 'k', 1000",
    ] {
        let source = format!("for i = 1, 700 do redis.call({command}) end return 1");
        costs("redis.call('setrange', 'k', 6 * 2^20, 'x')", &source, ":1", 400_000);
    }
}

#[test]
fn a_call_pays_for_the_elements_that_it_touches_and_not_for_the_whole_collection() {
    for (add, command) in [
        ("'zadd', 'k', i, i", "'zrem', 'k', i"),
        ("'hset', 'k', i, i", "'hset', 'k', i, 'other'"),
        ("'rpush', 'k', i", "'lpop', 'k'"),
        ("'rpush', 'k', i", "'lrem', 'k', 1, i"),
        ("'pfadd', 'k', i", "'pfadd', 'k', -i"),
    ] {
        let each = |call| format!("for i = 1, 2000 do redis.call({call}) end");
        costs(&each(add), &each(command), "nil", 2000 * 300);
    }
}

#[test]
fn instructions_cost_the_same_beside_a_long_reply_or_string() {
    let list = "for i = 1, 5000 do redis.call('rpush', 'k', ('%036d'):format(i * 7919 % 10007)) end";
    let read = |rest| format!("local ids = redis.call('lrange', 'k', 0, -1) {rest}");
    costs(
        list,
        &read("local n = 0 for _, id in ipairs(ids) do n = n + #id end return n"),
        ":180000",
        300_000,
    );
    costs(list, &read("table.sort(ids) return #ids"), ":5000", 1_000_000);
    let bytes = "local s, n = redis.call('get', 'k'), 0 for i = 1, 1e4 do n = n + s:byte(i) end return n";
    costs("redis.call('setrange', 'k', 2^22, 'x')", bytes, ":0", 300_000);
    costs("", "for word in ('ab '):rep(1e6):gmatch('%a+') do return word end", "ab", 200_000);
}

#[test]
fn garbage_and_the_work_of_many_commands_count_only_as_steps() {
    let joins = "local s, n = ('a'):rep(1e6), 0 for i = 1, 200 do n = n + #(s .. i) end return n > 2e8";
    costs("", joins, ":1", 500_000);
    let beside_much = "local kept, s = {}, ('a'):rep(1e5) for i = 1, 500 do kept[i] = s .. i end
        for i = 1, 500 do local _ = i .. s end return #kept";
    costs("", beside_much, ":500", 10_000_000);
    let reads = "for i = 1, 300 do redis.call('getrange', 'k', 0, -1) end";
    costs("redis.call('setrange', 'k', 2^20, 'x')", reads, "nil", 12_000_000);
}

/// Checks that a script which writes and then runs `rest` fails for this reason and changes nothing.
#[track_caller]
fn ends(workspace: &mut Workspace<'_>, rest: &str, why: &str) {
    let source = format!("redis.call('set', 'k', 1) local function spin() while true do end end {rest}");
    let answer = eval(workspace, &source);
    assert!(answer.starts_with("-ERR Script exceeded") && answer.contains(why), "{rest}: {answer}");
    assert_eq!(workspace.item(b"k"), Ok(None), "{rest}");
}

const ENDLESS: &[&str] = &[
    "spin()",
    "while true do pcall(spin) end",
    "xpcall(spin, spin) return 1",
    "xpcall(error, spin) return 1",
    "while true do coroutine.resume(coroutine.create(spin)) end",
    "local function fork() pcall(coroutine.wrap(fork)) pcall(coroutine.wrap(fork)) end fork()",
    "table.sort({1, 2}, spin)",
    "string.gsub('a', 'a', spin)",
    "load(spin) return 1",
    "load(function() return ' ' end)",
    "string.find(('a'):rep(40), ('a*'):rep(40) .. 'b')",
    "local t = {} for i = 1, 30 do t = {t, t} end return t",
    "local t = {} for i = 1, 30 do t = {t, t} end cjson.encode(t)",
    "local t = {1} for i = 1, 15 do t = {t, t, t, t} end cmsgpack.pack(t)",
    "while true do redis.call('setrange', 'k', 4e6, 'a') end",
    "local s = ('1'):rep(1e6) while true do s:upper() end",
    "local s = ('1'):rep(1e6) while true do tonumber(s) end",
    "while true do bit.band(1, 2) end",
];

#[test]
fn nothing_runs_past_the_limit_of_steps() {
    for endless in ENDLESS.iter().chain(&["table.insert({}, -1e9, 1)", "table.concat({}, '', 1, 1e9)"]) {
        with_key("", |workspace| {
            workspace.script_steps = limits::SCRIPT_STEPS - 200_000;
            ends(workspace, endless, "steps");
        });
    }
}

#[test]
fn nothing_runs_past_the_time_limit() {
    for endless in ENDLESS {
        with_key("", |workspace| {
            workspace.time_limit = looks(20);
            ends(workspace, endless, "its time");
            assert!(workspace.script_steps < 10_000_000, "{endless}: {} steps", workspace.script_steps);
        });
    }
}

#[test]
fn few_instructions_on_long_strings_do_not_pass_for_a_short_script() {
    for slow in ["local _ = s <= s", "local _ = s .. 1", "s:sub(2)"] {
        with_key("", |workspace| {
            workspace.time_limit = looks(0);
            ends(workspace, &format!("local s = ('1'):rep(1e6) for i = 1, 200 do {slow} end"), "its time");
        });
    }
}

#[test]
fn the_clock_of_a_script_is_that_of_its_time_limit() {
    with_key("", |workspace| {
        workspace.time_limit = looks(100);
        assert_eq!(eval(workspace, "while os.clock() < 0.05 do end return os.clock() * 1000"), ":50");
    });
}

#[test]
fn the_sources_of_known_scripts_do_not_make_a_series_of_them_long() {
    let source = format!("return 1 --{}", "x".repeat(limits::SCRIPT_SHARED_STEPS * 3 / 4));
    with_key("", |workspace| eval(workspace, &source));
    with_key("", |workspace| {
        workspace.must_be_brief = true;
        (0..4).for_each(|_| assert_eq!(eval(workspace, &source), ":1"));
        assert!(!workspace.ends_round() && workspace.script_steps > 4 * source.len());
    });
}
