//! Scripts use keys of their slot that they have not declared.

use crate::{
    protocols::databases::{ask, check},
    security::users::refused,
    support::cluster::{TestCluster, eventually, for_edits},
};
use futures::future::join_all;

/// With one, three and five owners an edit runs in place, as a guess, and in two phases.
pub(crate) async fn start(owners: usize) -> TestCluster {
    TestCluster::start_with(owners, |config| {
        config.replicas = owners;
        for_edits(config);
    })
    .await
}

/// `EVAL` of a script whose blanks do not split the command.
pub(crate) fn eval(source: &str, rest: &str) -> String {
    format!("EVAL {} {rest}", source.replace([' ', '\n'], "\t"))
}

const ADD: &str = "local id = redis.call('INCR', '{q}:id')
    redis.call('HSET', '{q}:job:' .. id, 'data', ARGV[1]) redis.call('LPUSH', KEYS[1], id) return id";
const TAKE: &str = "local job = '{q}:job:' .. redis.call('RPOP', KEYS[1])
    local data = redis.call('HGET', job, 'data') redis.call('DEL', job) return data";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_whose_keys_depend_on_its_data_hands_out_each_job_once() {
    for owners in [1, 3, 5] {
        let cluster = &start(owners).await;
        let work = |worker: usize| async move {
            let (client, mut taken) = (&mut cluster.connect(worker % owners).await, Vec::new());
            check(client, "SELECT 2", "OK").await;
            for turn in 0..10 {
                let id = ask(client, &eval(ADD, &format!("1 {{q}}:wait {}", 10 * worker + turn))).await;
                assert!(id.parse::<usize>().is_ok(), "{owners} owners: {id}");
                let data = ask(client, &eval(TAKE, "1 {q}:wait")).await;
                taken.push(data.parse::<usize>().expect(&data));
            }
            taken
        };
        let mut taken = join_all((0..6).map(work)).await.concat();
        taken.sort_unstable();
        assert_eq!(taken, Vec::from_iter(0..60), "{owners} owners");
        let client = &mut cluster.connect(0).await;
        check(client, "CL QUORUM; GET {q}:id; SELECT 2; GET {q}:id", "OK; nil; OK; 60").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_known_script_sees_what_others_have_written_between_its_runs() {
    for owners in [1, 3, 5] {
        let cluster = start(owners).await;
        let (reader, writer) = (&mut cluster.connect(0).await, &mut cluster.connect(owners - 1).await);
        let double = eval("return redis.call('INCRBY', '{n}1', redis.call('GET', '{n}1'))", "1 n");
        for number in 1..10 {
            check(writer, &format!("CL QUORUM SET {{n}}1 {number}"), "OK").await;
            check(reader, &double, &(2 * number).to_string()).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_may_be_many_or_named_after_chance_and_time() {
    for owners in [1, 3] {
        let cluster = start(owners).await;
        let client = &mut cluster.connect(owners - 1).await;
        let many = "for i = 1, tonumber(ARGV[1]) do redis.call('INCR', '{m}' .. i) end return 1";
        check(client, &eval(many, "1 m 300"), "1").await;
        check(client, "CL QUORUM; MGET {m}1 {m}300 {m}301", "OK; [1 1 nil]").await;
        let too_many =
            "redis.call('DEL', '{m}1') for i = 1, 20 do redis.call('GET', '{m}' .. i .. ('x'):rep(6e4)) end";
        assert!(ask(client, &eval(too_many, "1 m")).await.contains("keys of 1 MiB together"));
        check(client, "GET {m}1; SADD m 1 2 3 4 5 6 7 8 9", "1; 9").await;
        for name in ["math.random(1e9)", "table.concat(redis.call('TIME'))", "redis.call('SPOP', 'm')"] {
            // The loop makes it a long script, whose runs lie in different rounds.
            let source =
                format!("for i = 1, 1e5 do end return redis.call('APPEND', '{{m}}:' .. {name}, 'ab')");
            check(client, &eval(&source, "1 m"), "2").await;
        }
        check(client, "SCARD m", "8").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_without_keys_runs_in_the_slot_of_the_first_that_it_uses() {
    let cluster = start(3).await;
    let client = &mut cluster.connect(0).await;
    let both = |keys| eval("redis.call('INCR', ARGV[1]) return redis.call('INCR', ARGV[2])", keys);
    for database in 0..2 {
        check(client, &format!("CL QUORUM; SELECT {database}; {}", both("0 a {a}b")), "OK; OK; 1").await;
        check(client, &format!("MULTI; {}; EXEC", both("0 a {a}b")), "OK; QUEUED; [2]").await;
        let refused = ask(client, &both("0 a b")).await;
        assert!(refused.contains("{tag}") && refused.contains("--single-slot"), "{refused}");
        check(client, "MGET a {a}b b", "[2 2 nil]").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sort_reads_the_keys_that_its_patterns_name_if_its_user_may() {
    let cluster = start(3).await;
    let client = &mut cluster.connect(0).await;
    check(client, "CL ALL; RPUSH l a b c; MSET {l}w:a 3 {l}w:b 1 {l}w:c 2", "OK; 3; OK").await;
    check(client, "HSET {l}h:b f x; SORT_RO l BY {l}w:* GET # GET {l}h:*->f", "1; [b x c nil a nil]").await;
    check(client, "SORT l BY {l}w:* DESC LIMIT 0 2 STORE {l}to; LRANGE {l}to 0 -1", "2; [a c]").await;
    assert!(ask(client, "SORT l BY w:*").await.contains("--single-slot"));
    check(client, "ACL SETUSER u on >p ~l +@all; AUTH u p; SORT l ALPHA", "OK; OK; [a b c]").await;
    for command in ["SORT_RO l ALPHA GET {l}w:*".into(), eval("return redis.call('GET', '{l}w:a')", "1 l")] {
        let refused = ask(client, &command).await;
        assert!(refused.contains("User u"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operand_that_looks_like_an_option_hides_no_destination() {
    let cluster = crate::atomic::single_slot::start(1, &[0]).await;
    let client = &mut cluster.connect(0).await;
    check(client, "SET price:1 100; RPUSH articles 1; GEOADD area 1 1 shop", "OK; 1; 1").await;
    check(client, "COMMAND GETKEYS GEORADIUS area 1 1 1 km STORE store ASC", "[area store]").await;
    check(client, "ACL SETUSER app on nopass ~a* %R~price:* +@all; AUTH app any", "OK; OK").await;
    for commands in [
        "SORT articles STORE price:1 GET price:* GET store asc",
        "SORT articles STORE price:1 GET price:* BY store alpha",
        "MULTI; GET price:1; SORT articles STORE price:1 GET store asc; EXEC",
    ] {
        refused(client, commands, "no permissions to access the 'price:1' key").await;
    }
    check(client, "SORT articles STORE all GET price:* GET store desc; GET price:1", "2; 100").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_that_a_command_finds_count_against_the_quota_of_requests() {
    for nodes in [1, 3] {
        let cluster = crate::atomic::single_slot::start(nodes, &[1]).await;
        let client = &mut cluster.connect(0).await;
        let script = |rest| eval("return redis.call('INCR', ARGV[1])", rest);
        check(client, "RPUSH {t}list 1", "1").await;
        for (prefix, database, commands) in [
            ("a:", 0, script("0 a:n")),
            ("b:", 0, script("1 {t} b:{t}")),
            ("c:", 1, script("0 c:n")),
            ("d:", 1, format!("MULTI; GET other; {}; EXEC", script("0 d:n"))),
            ("e:", 0, "SORT_RO {t}list GET e:{t}*".into()),
            ("f:", 0, "OBJECT IDLETIME f:n".into()),
            ("g:", 0, "WATCH g:n; UNWATCH".into()),
        ] {
            assert_eq!(cluster.shoal(&format!("quota set {prefix} --requests 1")).await.code, Some(0));
            let commands = format!("SELECT {database}; {commands}");
            for is_refused in [false, true] {
                let holds =
                    async || ask(client, &commands).await.contains("quota of 1 requests") == is_refused;
                eventually(&commands, holds).await;
            }
        }
    }
}
