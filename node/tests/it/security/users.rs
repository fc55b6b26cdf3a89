//! The users of `ACL SETUSER`, on every frontend.

use crate::{
    protocols::databases::{ask, check, connect_at_all},
    security::auth::{APP, PROBE, credentials, guarded},
    support::{
        cluster::{TestCluster, connect, connect_by, eventually, patient},
        raw::Raw,
        rest_client::{BYTES, JSON, send},
    },
};
use redis::aio::MultiplexedConnection;
use shoal_client::{CallOptions, Client, ClientConfig, ClientError, Key, Value};
use shoal_node::auth::Scope;
use shoal_proto::types::Database;
use shoal_proto::wire::kv::v1::{BatchGetRequest, kv_client::KvClient};
use std::net::SocketAddr;

const NO_KEY: &str = "User shop has no permissions to access the 'other' key";
/// The SHA-256 of `p`.
const HASH: &str = "148de9c5a7a44d19e56cd9ae1a554bf67847afb0c58f6e12fa29ac7ddfca9940";

fn no_command(name: &str) -> String {
    format!("User shop has no permissions to run the '{name}' command")
}

pub(crate) async fn login(node: SocketAddr, user: &str, password: &str) -> MultiplexedConnection {
    connect_by(&format!("redis://{user}:{password}@{node}/")).await.unwrap()
}

pub(crate) async fn refused(client: &mut MultiplexedConnection, commands: &str, why: &str) {
    let answer = ask(client, commands).await;
    assert!(answer.contains(why), "{commands}: {answer}");
}

/// A connection of `shop` that has sent `commands` and read up to the line `last`.
async fn listener(node: SocketAddr, commands: &str, last: &str) -> Raw {
    let mut client = Raw::connect(node).await;
    assert_eq!(client.ask(&[b"AUTH", b"shop", b"p"]).await, "+OK");
    client.send(format!("{commands}\r\n").as_bytes()).await;
    client.until(last).await;
    client
}

/// Reads up to a line that contains `wanted`. None before may contain `hidden`.
async fn hears(client: &mut Raw, wanted: &str, hidden: &str) {
    let mut line = String::new();
    while !line.contains(wanted) {
        line = client.line().await;
        assert!(!line.contains(hidden), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rules_hold_at_once_on_every_node_and_in_scripts_and_transactions() {
    let cluster = TestCluster::start(3).await;
    let admin = &mut connect_at_all(cluster.resp(0)).await;
    check(admin, "MSET other 1 shop:a 2 {shop:a}ro 3; HSET hash f v", "OK; 1").await;
    check(admin, "ACL SETUSER shop on >p ~shop:* %R~*ro %W~log &shop:* +@all -@admin -strlen", "OK").await;
    let listed =
        format!("user shop on #{HASH} ~shop:* %R~*ro %W~log resetchannels &shop:* +@all -@admin -strlen");
    check(admin, "ACL LIST", &format!("[user default on nopass ~* &* +@all {listed}]")).await;
    // At least one of them forwards its scripts to their leader.
    for node in [1, 2] {
        let shop = &mut login(cluster.resp(node), "shop", "p").await;
        check(shop, "ACL WHOAMI; GET shop:a; EVAL return(redis.call('get',KEYS[1])) 1 shop:a", "shop; 2; 2")
            .await;
        refused(shop, "EVAL redis.call('strlen',KEYS[1]) 1 shop:a", &no_command("strlen")).await;
    }
    let shop = &mut login(cluster.resp(1), "shop", "p").await;
    for command in [
        "GET other",
        "CL ALL GET other",
        "MGET shop:a other",
        "WATCH other",
        "BLPOP shop:l other 0",
        "COPY shop:a other",
        "SORT shop:l STORE other",
        "ZUNION 2 shop:z other",
        "EVAL return 1 other",
        "MEMORY USAGE other",
    ] {
        check(shop, command, NO_KEY).await;
    }
    for (commands, why) in [
        ("HGET hash f", "'hash' key"),
        ("SET log 1 GET", "'log' key"),
        ("DEL {shop:a}ro", "ro' key"),
        ("FLUSHALL", "'*' key"),
        ("RPUSH shop:s 1; SORT shop:s BY {shop:s}w*; DEL shop:s", "w1' key"),
        ("ACL SETUSER shop ~*", "'acl|setuser' command"),
        ("PUBLISH news x", "'news' channel"),
        ("MULTI; SET shop:a 9; GET other; EXEC", "Transaction discarded"),
        ("EVAL redis.call('publish','news','x') 0", "'news' channel"),
        ("EVAL redis.call('del','{shop:a}ro') 1 shop:a", "ro' key"),
        ("MULTI; GET {shop:a}ro; EVAL redis.call('del','{shop:a}ro') 0; EXEC", "ro' key"),
    ] {
        refused(shop, commands, why).await;
    }
    check(shop, "SET log 1; CL ALL MGET shop:a {shop:a}ro; KEYS [osl]*", "OK; [2 3]; [shop:a]").await;
    check(shop, "SCAN 0 MATCH [osl]* COUNT 1000", "[0 [shop:a]]").await;
    check(
        shop,
        "SELECT 1; CL ALL SET shop:b 1; KEYS *; GET other; SELECT 0",
        &format!("OK; OK; [shop:b]; {NO_KEY}; OK"),
    )
    .await;
    let log = ask(&mut connect(cluster.resp(1)).await, "ACL LOG 1").await;
    assert!(log.starts_with("[[count 11 reason key context toplevel object other username shop"), "{log}");
    check(admin, "ACL DRYRUN shop GET other; ACL DRYRUN shop GET shop:a", &format!("{NO_KEY}; OK")).await;

    check(shop, "MULTI; GET shop:a", "OK; QUEUED").await;
    check(admin, "ACL SETUSER shop -get >new", "OK").await;
    check(shop, "EXEC; GET shop:a", &format!("[{0}]; {0}", no_command("get"))).await;
    let (mut old, new) =
        (listener(cluster.resp(2), "PING", "+PONG").await, &mut login(cluster.resp(2), "shop", "new").await);
    check(admin, "ACL SETUSER shop <p", "OK").await;
    assert_eq!(old.rest().await, "");
    check(new, "EXISTS shop:a", "1").await;
    check(admin, "ACL DELUSER shop nobody; ACL USERS", "1; [default]").await;
    assert!(redis::cmd("PING").exec_async(new).await.is_err());

    check(
        admin,
        "ACL SETUSER default >p; GET other; AUTH p; GET other",
        "OK; Authentication required.; OK; 1",
    )
    .await;
    assert_eq!(send(cluster.http(2), "GET", "/cache/other", &[], b"").await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listeners_hear_only_of_their_keys_and_go_with_their_permissions() {
    let cluster = TestCluster::start(1).await;
    let (node, admin) = (cluster.resp(0), &mut cluster.connect(0).await);
    check(admin, "ACL SETUSER shop on >p ~shop:* &* +@all; CONFIG SET notify-keyspace-events KEA", "OK; OK")
        .await;
    let mut events = listener(node, "PSUBSCRIBE __key*", ":1").await;
    let mut tracking = listener(node, "HELLO 3\r\nCLIENT TRACKING ON BCAST", "+OK").await;
    let mut monitor = listener(node, "MONITOR", "+OK").await;
    let mut of_all = Raw::connect(node).await;
    assert_eq!(of_all.ask(&[b"MONITOR"]).await, "+OK");
    let blocked = listener(node, "PING\r\nBLPOP shop:l 0", "+PONG").await;
    eventually("it is blocked", async || ask(admin, "CLIENT LIST").await.contains("flags=b")).await;
    check(admin, "SET other secret; CL ONE MSET shop:b 1 other secret", "OK; OK").await;
    check(admin, "MULTI; SET other secret; EXEC; EVAL return(1) 0 secret", "OK; QUEUED; [OK]; 1").await;
    check(admin, "ACL SETUSER x >secret; CL ONE SET shop:a 1", "OK; OK").await;
    hears(&mut events, "shop:a", "other").await;
    hears(&mut tracking, "shop:a", "other").await;
    hears(&mut monitor, "shop:a", "secret").await;
    hears(&mut of_all, "shop:a", ">secret").await;
    check(admin, "ACL SETUSER shop resetchannels -monitor -blpop", "OK").await;
    for mut closed in [events, monitor, blocked] {
        closed.rest().await;
    }
    assert_eq!(tracking.ask(&[b"PING"]).await, "+PONG");

    let patterns = String::from_iter((0..300).map(|n| format!(" ~{n:0250}")));
    for (rules, why) in [
        ("y on +nope", "'+nope': Unknown command"),
        ("y (+get)", "Selectors"),
        ("y <secret", "'<...': The password"),
        ("y ~* ~a", "resetkeys"),
        ("y ~a\n+@all", "control characters"),
        (&format!("y{patterns}"), "at most 65536 bytes"),
    ] {
        refused(admin, &format!("ACL SETUSER {rules}"), why).await;
    }
    check(admin, "ACL GETUSER y", "nil").await;
    let password = ask(admin, "ACL GENPASS").await;
    assert!(password.len() == 64 && password != ask(admin, "ACL GENPASS").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rest_grpc_and_memcached_follow_the_same_rules() {
    let cluster = TestCluster::start_with(1, guarded).await;
    let listen = cluster.nodes[0].config.listen;
    let admin = &mut login(listen.resp, "app", APP).await;
    check(admin, "ACL SETUSER shop on >p ~shop:* +@read +@write -del; SET other 1", "OK; OK").await;
    refused(admin, "ACL SETUSER probe +@all", "tokens_file").await;
    refused(&mut login(listen.resp, "probe", PROBE).await, "ACL LIST", "'acl|list' command").await;

    let bearer = ("authorization", "Bearer p");
    for (method, path, form, body, status) in [
        ("PUT", "/cache/shop:a", BYTES, "1", 204),
        ("GET", "/cache/shop:a", JSON, "", 200),
        ("POST", "/counters/shop:n", JSON, "{}", 200),
        ("POST", "/counters/other", JSON, "{}", 403),
        ("DELETE", "/cache/shop:a", JSON, "", 403),
        ("GET", "/cache/other", JSON, "", 403),
        ("GET", "/hashes/other?fields=f", JSON, "", 403),
        ("GET", "/cache?keys=shop:a,other", JSON, "", 403),
        ("POST", "/leases/other", JSON, "", 403),
        ("POST", "/leases/shop:a", JSON, "", 200),
        ("GET", "/cluster.json", JSON, "", 403),
    ] {
        assert_eq!(
            send(listen.http, method, path, &[bearer, form], body.as_bytes()).await.status,
            status,
            "{method} {path}"
        );
    }

    let config = ClientConfig { token: Some("p".parse().unwrap()), ..patient() };
    let client = Client::connect(&[listen.grpc.to_string()], config).await.unwrap();
    let (key, options) = (|name: &'static str| Key::new(name).unwrap(), &CallOptions::default());
    assert!(client.get(key("shop:a"), options).await.unwrap().value.is_some());
    assert_eq!(client.scan(0, Some(b"*[ar]"), 1000).await.unwrap().keys, [key("shop:a")]);
    for error in [
        client.get(key("other"), options).await.err(),
        client.get_any(key("other"), options).await.err(),
        client.set(key("other"), Value::default(), None, options).await.err(),
        client.explain(key("other")).await.err(),
        client.flush_prefix(b"").await.err(),
        client.status().await.err(),
        client.set_setting("timeout", Some("1")).await.err(),
    ] {
        assert!(matches!(error, Some(ClientError::PermissionDenied(_))), "{error:?}");
    }
    let mut batch = tonic::Request::new(BatchGetRequest { keys: vec!["other".into()], ..Default::default() });
    batch.metadata_mut().insert(bearer.0, bearer.1.parse().unwrap());
    let mut unary = KvClient::connect(format!("http://{}", listen.grpc)).await.unwrap();
    assert_eq!(unary.batch_get(batch).await.unwrap_err().message(), NO_KEY);

    let mut memcached = Raw::connect(listen.memcached.unwrap()).await;
    for (request, answer) in [
        ("set auth 0 0 6\r\nshop p", "STORED"),
        ("incr shop:a 1", "2"),
        ("get other", NO_KEY),
        ("mg other v", NO_KEY),
        ("mg other v N30", NO_KEY),
        ("mg shop:missing N30", " W"),
        ("incr other 1", NO_KEY),
        ("flush_all 9", "'*' key"),
    ] {
        memcached.send(format!("{request}\r\n").as_bytes()).await;
        let line = memcached.line().await;
        assert!(line.ends_with(answer), "{request}: {line}");
    }

    check(admin, "ACL SETUSER shop off", "OK").await;
    assert!(matches!(client.get(key("shop:a"), options).await, Err(ClientError::Unauthenticated(_))));
    check(admin, "ACL SETUSER shop on; ACL SETUSER twin on >p ~* +@all", "OK; OK").await;
    assert_eq!(
        send(listen.http, "GET", "/cache/shop:a", &[bearer], b"").await.status,
        401,
        "the password names no one user"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_need_the_access_of_redis_key_specifications() {
    let cluster = TestCluster::start(1).await;
    let admin = &mut cluster.connect(0).await;
    check(
        admin,
        "ACL SETUSER shop on >p %R~{a}r %W~{a}w ~{a}b +@all -@array -pfdebug -lolwut +vadd -xackdel",
        "OK",
    )
    .await;
    refused(admin, "ACL SETUSER shop -nosuchcommand", "Unknown command").await;
    // Each command with the keys that it may have in the place of the `?`: one to read, one to write, one for both.
    for (allowed, commands) in [
        (
            "rwb",
            "EXISTS ?; TYPE ?; WATCH ?; STRLEN ?; LLEN ?; HEXISTS ? f; SISMEMBER ? m; MEMORY USAGE ?; OBJECT ENCODING ?",
        ),
        ("rb", "TTL ?; SORT ?; SORT ? STORE {a}w; GEORADIUS ? 0 0 1 m; BITFIELD ? GET u8 0; PFMERGE {a}b ?"),
        (
            "wb",
            "HSETEX ? FIELDS 1 f v; HEXPIRE ? 9 FIELDS 1 f; HPERSIST ? FIELDS 1 f; SORT {a}r STORE ?; SET ? GET",
        ),
        ("wb", "XCLAIM ? g c 0 1-1 JUSTID; XAUTOCLAIM ? g c 0 0 JUSTID; ZADD ? 1 INCR"),
        // Redis asks only for write access, although they return entries and a score.
        ("b", "XCLAIM ? g JUSTID 0 1-1; XAUTOCLAIM ? g c 0 0; ZADD ? XX INCR 0 m"),
        ("wb", "RENAME {a}b ?; LMOVE {a}b ? LEFT LEFT; SMOVE {a}b ? m; GEORADIUS {a}r 0 0 1 m STORE ?"),
        (
            "b",
            "RENAME ? {a}w; LMOVE ? {a}w LEFT LEFT; PFMERGE ? {a}r; BITFIELD ? GET u8 0 SET u8 0 1; SET ? v GET",
        ),
    ] {
        for (command, key) in
            commands.split("; ").flat_map(|command| ['r', 'w', 'b', 'x'].map(|key| (command, key)))
        {
            let command = command.replace('?', &format!("{{a}}{key}"));
            let answer = ask(admin, &format!("ACL DRYRUN shop {command}")).await;
            assert_eq!(answer == "OK", allowed.contains(key), "{command}: {answer}");
        }
    }
    let shop = &mut login(cluster.resp(0), "shop", "p").await;
    check(
        shop,
        "RPUSH {a}b 2 1; LMOVE {a}b {a}w LEFT LEFT; LLEN {a}w; EXISTS {a}w; SORT {a}r",
        "2; 2; 1; 1; []",
    )
    .await;
    refused(shop, "LRANGE {a}w 0 -1", "'{a}w' key").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_calls_of_a_backup_need_the_right_to_read_all_values() {
    let mut cluster = TestCluster::prepare(1, guarded);
    cluster.nodes[0].options.single_slot_databases = vec![Database::new(0).unwrap()];
    cluster.start_node(0).await;
    cluster.wait_ready().await;
    let admin = &mut login(cluster.resp(0), "app", APP).await;
    check(admin, "ACL SETUSER monitor on >m +info %R~*; ACL SETUSER shop on >s +@all ~shop:*", "OK; OK")
        .await;
    check(admin, "ACL SETUSER backup on >b +info +shoal.dump %R~*; SET k old", "OK; OK").await;
    let client = async |token: &str| {
        let config = ClientConfig { token: Some(token.parse().unwrap()), ..patient() };
        Client::connect(&[cluster.nodes[0].config.listen.grpc.to_string()], config).await.unwrap()
    };
    let backup = client("b").await;
    let log = backup.open_undo_log(0).await.unwrap().unwrap().log.unwrap();
    check(admin, "SET k new", "OK").await;
    for other in [client("m").await, client("s").await] {
        for error in [
            other.open_undo_log(0).await.err(),
            other.read_undo_log(&log.leader, log.number).await.err(),
            other.note_backup(1, 1).await.err(),
        ] {
            assert!(matches!(error, Some(ClientError::PermissionDenied(_))), "{error:?}");
        }
    }
    let page = backup.read_undo_log(&log.leader, log.number).await.unwrap();
    assert_eq!(page.values[0].part.as_deref(), Some(&b"old"[..]));

    let probe = client(PROBE).await;
    probe.note_backup(1_000, 60).await.unwrap();
    for future in [4_000_000_000, u64::MAX] {
        assert!(matches!(probe.note_backup(future, 60).await, Err(ClientError::Invalid(_))));
    }
    assert_eq!(cluster.metric(0, "shoal_backup_taken_at_seconds"), 1_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_administrator_stays() {
    const LAST: &str = "first define another user";
    let cluster = TestCluster::start(1).await;
    let anybody = &mut cluster.connect(0).await;
    check(anybody, "ACL SETUSER shop on >p ~* +@all -@admin; ACL SETUSER idle >p +@all", "OK; OK").await;
    for rules in ["off", "reset", "resetpass", "-@all", "-@admin", "-acl|setuser"] {
        refused(anybody, &format!("ACL SETUSER default {rules}"), LAST).await;
    }
    check(anybody, "ACL SETUSER admin on >word +acl; ACL SETUSER default off", "OK; OK").await;
    let admin = &mut login(cluster.resp(0), "admin", "word").await;
    for command in ["ACL DELUSER shop admin", "ACL SETUSER admin <word", "ACL SETUSER admin off"] {
        refused(admin, command, LAST).await;
    }
    // Only a token that may write leaves a way in.
    cluster.node(0).auth().replace(credentials(&[("probe", Scope::Read, PROBE)]));
    refused(admin, "ACL SETUSER admin off", LAST).await;
    cluster.node(0).auth().replace(credentials(&[("app", Scope::Write, APP)]));
    check(&mut login(cluster.resp(0), "app", APP).await, "ACL DELUSER admin", "1").await;
}
