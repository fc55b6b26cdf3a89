//! `MULTI`, `EXEC` and `WATCH`. Keys that share a hash tag share a slot.

use crate::resp::testing::{client::Client, cluster::Cluster, frontend, frontend_of};
use shoal_node_base::metrics::Operation;
use shoal_node_coordinator::testing::TestNode;
use std::sync::Arc;

const ABORTED: &str = "-EXECABORT Transaction discarded because of previous errors.\r\n";

/// Answers as redis-server 7.0 gives them.
async fn conversation(client: &mut Client, lines: &[(&str, &str)]) {
    for (line, answer) in lines {
        client.ask(line, &format!("{answer}\r\n")).await;
    }
}

#[tokio::test]
async fn commands_after_multi_are_run_by_exec_and_answered_in_one_array() {
    let mut client = Client::connect(&frontend());
    conversation(
        &mut client,
        &[
            ("MULTI", "+OK"),
            ("SET a 1", "+QUEUED"),
            ("GET a", "+QUEUED"),
            ("PING", "+QUEUED"),
            ("GET nobody", "+QUEUED"),
            ("EXEC", "*4\r\n+OK\r\n$1\r\n1\r\n+PONG\r\n$-1"),
            ("GET a", "$1\r\n1"),
            ("EXEC", "-ERR EXEC without MULTI"),
            ("DISCARD", "-ERR DISCARD without MULTI"),
            ("MULTI", "+OK"),
            ("EXEC", "*0"),
            ("MULTI", "+OK"),
            ("MULTI", "-ERR MULTI calls can not be nested"),
            ("SET a 2", "+QUEUED"),
            ("DISCARD", "+OK"),
            ("GET a", "$1\r\n1"),
            ("MULTI", "+OK"),
            ("MULTI", "-ERR MULTI calls can not be nested"),
            ("CL ONE GET a", "+QUEUED"),
            ("EXEC", "*1\r\n$1\r\n1"),
            ("MULTI", "+OK"),
            ("SET a 2", "+QUEUED"),
            ("RESET", "+RESET"),
            ("GET a", "$1\r\n1"),
        ],
    )
    .await;
    client.request("MULTI\r\nSET a 2\r\nCLIENT INFO\r\nQUIT\r\nEXEC").await;
    assert_eq!(client.rest().await.0, "+OK\r\n+QUEUED\r\n+QUEUED\r\n+OK\r\n");
}

#[tokio::test]
async fn nothing_takes_effect_of_a_transaction_with_a_command_that_is_refused() {
    let mut client = Client::connect(&frontend());
    client.ask("SET a 1", "+OK\r\n").await;
    for (line, error) in [
        ("NOPE x", "unknown command 'NOPE', with args beginning with: 'x' "),
        ("GET", "wrong number of arguments for 'get' command"),
        ("RENAME a", "wrong number of arguments for 'rename' command"),
        ("LCS a b", "'LCS' computes from whole values; read them, and compute in the client"),
        ("DISCARD x", "wrong number of arguments for 'discard' command"),
        ("DEBUG SLEEP 0", "Command not allowed inside a transaction"),
        ("CLIENT REPLY OFF", "Command not allowed inside a transaction"),
    ] {
        client.ask("MULTI", "+OK\r\n").await;
        client.ask("SET a 2", "+QUEUED\r\n").await;
        client.ask(line, &format!("-ERR {error}\r\n")).await;
        client.ask("SET a 3", "+QUEUED\r\n").await;
        client.ask("EXEC", ABORTED).await;
        client.ask("GET a", "$1\r\n1\r\n").await;
    }
    // So it is if all of it was sent at once, as libraries do, and if a value was thrown away.
    let len = shoal_proto::types::MAX_VALUE_BYTES + 1;
    client.send(format!("MULTI\r\nSET a 2\r\n*3\r\n$3\r\nSET\r\n$1\r\nb\r\n${len}\r\n").as_bytes()).await;
    client.send(&vec![b'x'; len]).await;
    client.send(b"\r\nSET a 3\r\nEXEC\r\nGET a\r\n").await;
    client
        .expect("+OK\r\n+QUEUED\r\n-ERR value of 8388609 bytes exceeds the limit of 8388608 bytes\r\n")
        .await;
    client.expect(&format!("+QUEUED\r\n{ABORTED}$1\r\n1\r\n")).await;
    // The next one begins anew.
    conversation(&mut client, &[("MULTI", "+OK"), ("GET a", "+QUEUED"), ("EXEC", "*1\r\n$1\r\n1")]).await;
}

/// Sends a whole transaction at once, and expects this answer of `EXEC`.
async fn transact(client: &mut Client, commands: &[&str], answer: &str) {
    let lines = [&["MULTI"], commands, &["EXEC"]].concat().join("\r\n");
    client.ask(&lines, &format!("+OK\r\n{}{answer}", "+QUEUED\r\n".repeat(commands.len()))).await;
}

#[tokio::test]
async fn a_command_that_fails_leaves_the_others_of_its_transaction() {
    let mut client = Client::connect(&frontend());
    let answer = "*4\r\n+OK\r\n-ERR value is not an integer or out of range\r\n+OK\r\n:1\r\n";
    for last in ["INCR {a}b", "INCR elsewhere"] {
        transact(&mut client, &["SET a x", "INCR a", "UNWATCH", last], answer).await;
        client.ask("GETDEL a", "$1\r\nx\r\n").await;
    }
}

#[tokio::test]
async fn a_bad_value_fails_only_its_own_command() {
    let mut client = Client::connect(&frontend());
    for (line, error) in [
        ("SETEX a 0 v", "ERR invalid expire time in 'setex' command"),
        ("SET a v EX", "ERR syntax error"),
        ("EXPIRE a soon", "ERR value is not an integer or out of range"),
        ("MSET a 1 b", "ERR wrong number of arguments for 'mset' command"),
        ("MOVE a 99", "ERR DB index is out of range"),
        ("EVAL return -1", "ERR Number of keys can't be negative"),
        ("EVALSHA 00 0", "NOSCRIPT No matching script. Please use EVAL."),
    ] {
        for last in ["SET {a}b 2", "SET elsewhere 2"] {
            transact(&mut client, &["SET a 1", line, last], &format!("*3\r\n+OK\r\n-{error}\r\n+OK\r\n"))
                .await;
            client.ask("GETDEL a", "$1\r\n1\r\n").await;
        }
    }
}

#[tokio::test]
async fn commands_on_one_slot_are_one_operation_unless_they_need_more_than_a_quorum() {
    let cluster = Cluster::start(3, &[]).await;
    let runs_as_one = async |level: &str, commands: [&str; 2]| {
        let dispatcher = crate::resp::testing::backend_of(cluster.first());
        let answered = || {
            let plain = [Operation::Get, Operation::Set, Operation::Delete, Operation::Expire];
            (dispatcher.answered(Operation::Atomic), plain.map(|it| dispatcher.answered(it)))
        };
        let (mut client, (atomic, plain)) = (Client::connect(&cluster.frontend), answered());
        client.ask(&format!("CL {level}"), "+OK\r\n").await;
        transact(&mut client, &commands, "*2\r\n").await;
        client.request("PING end").await;
        client.until("end\r\n").await;
        answered() == (atomic + 1, plain)
    };
    for (level, commands, is_one) in [
        ("ONE", ["INCR a", "EXPIRE {a}b 9"], true),
        ("ONE", ["GET a", "DEL a"], true),
        ("ALL", ["SET a 1", "INCR a"], true),
        ("ALL", ["GET a", "DEL a"], true),
        ("ONE", ["GET a", "CL ONE DEL a"], true),
        ("ONE", ["CL QUORUM SET a 1", "CL QUORUM SET {a}b 1"], true),
        ("ONE", ["SET a 1", "CL EACH_QUORUM SET {a}b 1"], false),
        ("ONE", ["INCR a", "INCR elsewhere"], false),
        ("ONE", ["GET a", "PING"], true),
        ("QUORUM", ["GET a", "PING"], false),
        ("ALL", ["GET a", "TTL {a}b"], true),
        ("ONE", ["CL QUORUM GET a", "CL QUORUM HGET {a}b f"], true),
        ("ONE", ["SUNION a {a}b", "PING"], true),
    ] {
        assert_eq!(runs_as_one(level, commands).await, is_one, "{commands:?} at {level}");
    }
    cluster.unplug_last().await;
    assert!(!runs_as_one("ALL", ["GET a", "DEL a"]).await, "an owner is out of reach");
}

#[tokio::test]
async fn reads_of_one_slot_that_exceed_one_operation_are_refused() {
    let mut client = Client::connect(&frontend());
    let exists = |keys: std::ops::Range<usize>| {
        format!("EXISTS{}", String::from_iter(keys.map(|key| format!(" {{a}}{key:04x}"))))
    };
    let (some, rest) = (&exists(0..9_000), &exists(9_000..shoal_node_base::limits::ROUND_KEYS + 1));
    let refusal = "-EXECABORT Transaction discarded because of: reads in one hash slot must fit one";
    transact(&mut client, &[some, rest], refusal).await;
    client.until("\r\n").await;
    transact(&mut client, &[some, "GET elsewhere"], "*2\r\n:0\r\n$-1\r\n").await;
}

#[tokio::test]
async fn a_change_of_a_watched_key_stops_the_commands_on_all_slots() {
    let mut client = Client::connect(&frontend());
    let commands = ["INCRBY elsewhere 10", "INCR {a}b"];
    client.ask("WATCH a {a}b\r\nSET a 1\r\nWATCH a", &"+OK\r\n".repeat(3)).await;
    transact(&mut client, &commands, "*-1\r\n").await;
    client.ask("WATCH a {a}b", "+OK\r\n").await;
    transact(&mut client, &commands, "*2\r\n:10\r\n:1\r\n").await;
    client.ask("WATCH b\r\nSELECT 1", "+OK\r\n+OK\r\n").await;
    transact(&mut client, &["SET b 5", "INCR b"], "*2\r\n+OK\r\n:6\r\n").await;
    for (forgets, answer) in [("UNWATCH", "+OK"), ("MULTI\r\nDISCARD", "+OK\r\n+OK"), ("RESET", "+RESET")] {
        conversation(
            &mut client,
            &[("SET a 1", "+OK"), ("WATCH a", "+OK"), ("DEL a", ":1"), (forgets, answer)],
        )
        .await;
        transact(&mut client, &["PING"], "*1\r\n+PONG\r\n").await;
    }
    client.ask("MULTI\r\nWATCH a\r\nEXEC", "+OK\r\n-ERR WATCH inside MULTI is not allowed\r\n*0\r\n").await;
}

#[tokio::test]
async fn a_transaction_that_cannot_be_guarded_is_not_run() {
    let node = TestNode::new(0, "");
    let mut client = Client::connect(&Arc::new(frontend_of(&node, Arc::default())));
    let many = format!("WATCH{}", " a".repeat(257));
    for (watch, answer, command, why) in [
        ("WATCH a", "-LOADING", "PING", "WATCH has failed"),
        ("WATCH a bb", "-CROSSSLOT", "PING", "WATCH has failed"),
        ("WATCH a\r\nWATCH bb", "+OK\r\n-CROSSSLOT", "PING", "WATCH has failed"),
        (&many, "-ERR a connection watches", "PING", "WATCH has failed"),
        ("WATCH a", "+OK", "DEL a bb", "after WATCH"),
        ("WATCH a", "+OK", "FLUSHALL", "after WATCH"),
    ] {
        client.ask(watch, answer).await;
        client.until("\r\n").await;
        if answer == "-LOADING" {
            node.own_all_keys();
        }
        let aborted = format!("-EXECABORT Transaction discarded because of: {why}");
        transact(&mut client, &["SET a 1", command], &aborted).await;
        client.until("\r\n").await;
        transact(&mut client, &["GET a"], "*1\r\n$-1\r\n").await;
    }
}

#[tokio::test]
async fn who_wants_no_answers_gets_no_part_of_the_array() {
    let mut client = Client::connect(&frontend());
    client.request("CLIENT REPLY OFF\r\nMULTI\r\nSET a 1\r\nPING\r\nEXEC\r\nCLIENT REPLY ON\r\nGET a").await;
    client.expect("+OK\r\n$1\r\n1\r\n").await;
    client.request("CLIENT REPLY SKIP\r\nMULTI\r\nGET a\r\nEXEC").await;
    client.expect("+QUEUED\r\n*1\r\n$1\r\n1\r\n").await;
}

#[tokio::test]
async fn what_was_chosen_before_multi_counts_for_all_that_is_read_and_changes_are_told_behind_the_array() {
    let frontend = frontend();
    let mut client = Client::connect(&frontend);
    client.request("HELLO 3\r\nCLIENT TRACKING ON OPTIN\r\nPING start").await;
    client.until("$5\r\nstart\r\n").await;
    client
        .ask("CLIENT CACHING YES\r\nMULTI\r\nPTTL a\r\nGET b", "+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n")
        .await;
    client.ask("EXEC", "*2\r\n:-2\r\n_\r\n").await;
    client.ask("GET c", "_\r\n").await;
    Client::connect(&frontend).ask("MSET a 1 b 1 c 1", "+OK\r\n").await;
    client.ask("PING", ">2\r\n$10\r\ninvalidate\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n+PONG\r\n").await;
}
