//! Scripts and functions.

use crate::resp::testing::{client::Client, frontend};
use shoal_node_base::limits;

/// The digest of `return 1`.
const ONE: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";
const NO_SCRIPT: &str = "-NOSCRIPT No matching script. Please use EVAL.";

/// Sends all lines at once, so that each must wait for what those before it load.
async fn pipelined(lines: &[(&str, &str)]) {
    let (lines, answers): (Vec<_>, Vec<_>) = lines.iter().copied().unzip();
    Client::connect(&frontend()).ask(&lines.join("\r\n"), &(answers.join("\r\n") + "\r\n")).await;
}

#[tokio::test]
async fn a_node_knows_the_scripts_that_it_was_sent() {
    pipelined(&[
        (&format!("EVALSHA {ONE} 0"), NO_SCRIPT),
        ("SCRIPT LOAD 'return 1'", &format!("$40\r\n{ONE}")),
        (&format!("EVALSHA {} 1 k", ONE.to_uppercase()), ":1"),
        (&format!("SCRIPT EXISTS {ONE} other"), "*2\r\n:1\r\n:0"),
        ("SCRIPT FLUSH ASYNC", "+OK"),
        (&format!("EVALSHA_RO {ONE} 0"), NO_SCRIPT),
        ("EVAL 'return 1' 1 k", ":1"),
        (&format!("EVALSHA_RO {ONE} 0"), ":1"),
        (
            "SCRIPT LOAD ?",
            "-ERR Error compiling script (new function): user_script:1: unexpected symbol near '?'",
        ),
        ("SCRIPT KILL", "-NOTBUSY No scripts in execution right now."),
    ])
    .await;
}

#[tokio::test]
async fn a_script_takes_keys_of_one_slot_in_the_selected_database() {
    pipelined(&[
        ("EVAL return 2 a bb", &format!("-{}", shoal_commands::CROSS_SLOT)),
        ("EVAL return 2 a", "-ERR Number of keys can't be greater than number of args"),
        ("EVAL return -1", "-ERR Number of keys can't be negative"),
        ("COMMAND GETKEYS EVAL return 1 a b", "*1\r\n$1\r\na"),
        ("SELECT 1", "+OK"),
        (r#"EVAL 'return {KEYS[1], redis.call("incr", KEYS[1])}' 1 k"#, "*2\r\n$1\r\nk\r\n:1"),
        ("GET k", "$1\r\n1"),
        ("SELECT 0", "+OK"),
        ("GET k", "$-1"),
    ])
    .await;
}

#[tokio::test]
async fn a_transaction_loads_scripts_and_shares_its_steps_among_them() {
    let half = format!("EVAL 'table.remove({{}}, -{})' 1 k", limits::SCRIPT_STEPS * 3 / 10);
    pipelined(&[
        ("MULTI", "+OK"),
        ("SCRIPT LOAD 'return 1'", "+QUEUED"),
        ("PING", "+QUEUED"),
        ("EXEC", &format!("*2\r\n$40\r\n{ONE}\r\n+PONG")),
        ("MULTI", "+OK"),
        (&format!("EVALSHA {ONE} 1 k"), "+QUEUED"),
        (&half, "+QUEUED"),
        (&half, "+QUEUED"),
        ("EXEC", "*3\r\n:1\r\n$-1\r\n-ERR Script exceeded the limit of 100000000 steps and changed nothing"),
    ])
    .await;
}

#[tokio::test]
async fn libraries_are_loaded_replaced_listed_and_deleted() {
    let library = |name: &str, result: &str| {
        format!(
            r##""#!lua name={name}\nredis.register_function('f', function(keys, args) return {result} end)""##
        )
    };
    let listed = "*1 *6 $12 library_name $1 a $6 engine $3 LUA $9 functions *1 *6 $4 name $1 f $11 description $-1 $5 flags *0";
    pipelined(&[
        ("FUNCTION LOAD 'return 1'", "-ERR Missing library metadata"),
        ("FUNCTION LOAD '#!lua name=a'", "-ERR No functions registered"),
        (&format!("FUNCTION LOAD {}", library("a", "redis.call('incrby', keys[1], args[1])")), "$1\r\na"),
        ("FCALL F 1 k 5", ":5"),
        (&format!("FUNCTION LOAD {}", library("a", "2")), "-ERR Library 'a' already exists"),
        (&format!("FUNCTION LOAD {}", library("b", "2")), "-ERR Function f already exists"),
        (&format!("FUNCTION LOAD REPLACE {}", library("a", "2")), "$1\r\na"),
        ("FCALL f 0", ":2"),
        ("FUNCTION LIST", &listed.replace(' ', "\r\n")),
        ("FUNCTION LIST LIBRARYNAME b*", "*0"),
        ("FUNCTION DELETE a", "+OK"),
        ("FUNCTION DELETE a", "-ERR Library not found"),
        ("FCALL f 0", "-ERR Function not found"),
    ])
    .await;
}
