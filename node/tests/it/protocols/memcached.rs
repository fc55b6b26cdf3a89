//! The memcached frontend, as its clients speak to it.

use crate::{
    security::auth::{APP, PROBE, guarded},
    support::{
        cluster::{PATIENCE, TestCluster, ask, eventually},
        raw::Raw,
    },
};
use redis::AsyncTypedCommands as _;
use shoal_proto::types::MAX_VALUE_BYTES;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::{Instant, timeout},
};

struct Client(TcpStream);

impl Client {
    async fn connect(cluster: &TestCluster, node: usize) -> Self {
        Self(TcpStream::connect(cluster.nodes[node].config.listen.memcached.unwrap()).await.unwrap())
    }

    /// Sends `text` and expects exactly `answer`.
    #[track_caller]
    fn says<'a>(&'a mut self, text: &'a str, answer: &'a str) -> impl Future<Output = ()> + 'a {
        let caller = std::panic::Location::caller();
        async move {
            self.0.write_all(text.as_bytes()).await.unwrap();
            let mut bytes = vec![0; answer.len()];
            let read = timeout(PATIENCE, self.0.read_exact(&mut bytes)).await;
            let said = String::from_utf8_lossy(&bytes);
            assert!(read.is_ok_and(|read| read.is_ok()) && said == answer, "{caller}: {text:?} got {said:?}");
        }
    }

    async fn rest(mut self) -> String {
        let mut rest = String::new();
        timeout(PATIENCE, self.0.read_to_string(&mut rest)).await.expect("not closed").unwrap();
        rest
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn classic_commands_do_what_their_clients_expect() {
    let cluster = TestCluster::start(3).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.says("set k 5 0 2\r\nv1\r\n", "STORED\r\n").await;
    client.says("get k none\r\n", "VALUE k 5 2\r\nv1\r\nEND\r\n").await;
    client
        .says("set j 0 100 0 noreply\r\n\r\nget j k\r\n", "VALUE j 0 0\r\n\r\nVALUE k 5 2\r\nv1\r\nEND\r\n")
        .await;
    client.says("gat 1000 k\r\n", "VALUE k 5 2\r\nv1\r\nEND\r\n").await;
    client.says("touch none 5\r\ntouch k 0\r\n", "NOT_FOUND\r\nTOUCHED\r\n").await;
    client.says("delete k\r\ndelete k\r\nget k\r\n", "DELETED\r\nNOT_FOUND\r\nEND\r\n").await;
    client.says("set gone 0 -1 1\r\nx\r\nget gone\r\n", "STORED\r\nEND\r\n").await;
    client.says("nonsense\r\nget\r\n", "ERROR\r\nCLIENT_ERROR bad command line format\r\n").await;
    client.says("flush_all\r\nget j\r\n", "OK\r\nEND\r\n").await;
    client
        .says(
            "set k 0 0 1\r\nx\r\nflush_all 1000\r\nget k\r\n",
            "STORED\r\nOK\r\nVALUE k 0 1\r\nx\r\nEND\r\n",
        )
        .await;
    client.says("flush_all 1\r\n", "OK\r\n").await;
    let mut redis = cluster.connect(0).await;
    eventually("the flush that was put off comes", async || redis.get("k").await.unwrap().is_none()).await;
    client.says("stats slabs\r\nverbosity 1\r\n", "END\r\nOK\r\n").await;
    client.0.write_all(b"stats\r\nquit\r\n").await.unwrap();
    let stats = client.rest().await;
    assert!(stats.contains("\r\nSTAT curr_connections 1\r\n") && stats.ends_with("END\r\n"), "{stats}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn meta_commands_tell_what_they_are_asked_for() {
    let cluster = TestCluster::start(3).await;
    let mut client = Client::connect(&cluster, 1).await;
    let mut reader = Raw::connect(cluster.nodes[1].config.listen.memcached.unwrap()).await;
    let began = Instant::now();
    client.says("ms k 2 T100 F9 Oab\r\nv1\r\n", "HD Oab\r\n").await;
    reader.send(b"mg k v f t s k Ocd\r\n").await;
    let head = reader.line().await;
    let mut seconds_left = 98_u64.saturating_sub(began.elapsed().as_secs())..=100;
    assert!(seconds_left.any(|left| head == format!("VA 2 f9 t{left} s2 kk Ocd")), "{head}");
    assert_eq!(reader.line().await, "v1");
    client.says("mg k\r\nmg none v\r\nmg none v q\r\nmn\r\n", "HD\r\nEN\r\nMN\r\n").await;
    client
        .says("mg aw== b k v\r\nmg aw== k O1 b v\r\n", "VA 2 kaw== b\r\nv1\r\nVA 2 kaw== b O1\r\nv1\r\n")
        .await;
    client.says("ms aw== 2 b T60\r\nv1\r\nms aw== 2 s b k q\r\nv1\r\nmn\r\n", "HD\r\nMN\r\n").await;
    client.says("mg k T0 t\r\nmg k t\r\n", "HD t-1\r\nHD t-1\r\n").await;
    let misses = "mg none v Oabc k\r\nmg bm9uZQ== b k O1 v\r\nmg none k O1 q\r\nmn\r\n";
    client.says(misses, "EN Oabc knone\r\nEN kbm9uZQ== b O1\r\nMN\r\n").await;
    client.says("mg k P1 L2 u v s\r\nms k 2 P L I s k\r\nv1\r\n", "VA 2 s2\r\nv1\r\nHD s2 kk\r\n").await;
    client.says("mg k h v\r\n", "SERVER_ERROR no node keeps when a value was last read\r\n").await;
    client.says("md k P q\r\nmd k q\r\nmd k k O1\r\nmn\r\n", "NF\r\nNF kk O1\r\nMN\r\n").await;
    client.says("ms k 2\r\nv1\r\nmd k O1\r\nmd k\r\n", "HD\r\nHD O1\r\nNF\r\n").await;
    client
        .says(
            "md k N30\r\nmg k z\r\n",
            "SERVER_ERROR only mg and ma take the flag N\r\nCLIENT_ERROR invalid flag\r\n",
        )
        .await;
}

/// Requests and their answers, with `|` for a line's end. `@` is the present token of `k`, and `~` the one that `@` was last.
const EDITS: &[(&str, &str)] = &[
    ("replace k 0 0 1|x|append k 0 0 1|x|prepend k 0 0 1|x", "NOT_STORED|NOT_STORED|NOT_STORED"),
    ("cas k 0 0 1 0|x|incr k 1|ma k q k c|md k C1 q", "NOT_FOUND|NOT_FOUND|NF kk|NF"),
    ("add k 0 -1 1|x|add k 1 0 1|x|add k 1 0 1|y|replace k 2 0 1|b", "STORED|STORED|NOT_STORED|STORED"),
    ("append k 9 -1 1|c|prepend k 9 0 1|a|get k", "STORED|STORED|VALUE k 2 3|abc|END"),
    ("gets k|cas k 0 0 1 0|x|cas k 3 0 1 @|x", "VALUE k 2 3 @|abc|END|EXISTS|STORED"),
    ("cas k 0 0 1 ~|y|ms k 1 C~ c q|y|ms k 1 MA C~|y|md k C~|ma k C~", "EXISTS|EX c0|EX|EX|EX"),
    ("incr k 1", "CLIENT_ERROR cannot increment or decrement non-numeric value"),
    ("incr k -1", "CLIENT_ERROR invalid numeric delta argument"),
    ("cas k 0 0 1|x", "CLIENT_ERROR bad command line format"),
    ("set k 5 0 20|18446744073709551615", "STORED"),
    ("ma k C@ D2 v|decr k 5|incr k 10 noreply|get k", "VA 1|1|0|VALUE k 5 2|10|END"),
    ("ms k 1 ME O1|x|ms k 1 MP C0 s|2|ms k 1 MA q|3|ma k MD T900 t v", "NS O1|HD s3|VA 4 t900|2102"),
    (
        "ms k 1 MX|x|ma k MX",
        "CLIENT_ERROR invalid mode for ms M token|CLIENT_ERROR invalid mode for ma M token",
    ),
    ("md k C@|ms k 1 MR|x|ma k N900 J5 t v|ma k q|ma k N0 J5 v", "HD|NS|VA 1 t900|5|VA 1|7"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_read_and_write_in_one_step() {
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = PATIENCE).await;
    let mut client = Client::connect(&cluster, 0).await;
    let mut other = Raw::connect(cluster.nodes[0].config.listen.memcached.unwrap()).await;
    let mut token_after = async |request: &str| {
        other.send(request.as_bytes()).await;
        other.line().await.strip_prefix("HD c").unwrap().to_owned()
    };
    let mut token = String::new();
    for (requests, answers) in EDITS {
        if requests.contains('@') {
            token = token_after("mg k c\r\n").await;
        }
        let spell = |text: &str| format!("{text}|").replace('|', "\r\n").replace(['@', '~'], &token);
        client.says(&spell(requests), &spell(answers)).await;
    }
    for request in ["ma k c\r\n", "ms k 1 MR c\r\nx\r\n", "mg k T900 c\r\n", "ms k 1 c\r\nx\r\n"] {
        client.says(&format!("cas k 0 0 1 {}\r\nx\r\n", token_after(request).await), "STORED\r\n").await;
    }
    let (size, largest) = (MAX_VALUE_BYTES, "x".repeat(MAX_VALUE_BYTES));
    let requests =
        format!("append k 0 0 {size}\r\n{largest}\r\nreplace k 1 0 {size}\r\n{largest}\r\nmg k s\r\n");
    client.says(&requests, "NOT_STORED\r\nSERVER_ERROR object too large for cache\r\nHD s1\r\n").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_wants_no_reply_gets_none() {
    let cluster = TestCluster::start(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let (long, largest) = ("k".repeat(251), "x".repeat(MAX_VALUE_BYTES));
    for request in [
        "set k 0 0 1 noreply\r\nx",
        "add k 0 0 1 noreply\r\nx",
        "replace k 0 0 1 noreply\r\nx",
        "append k 0 0 1 noreply\r\nx",
        "prepend k 0 0 1 noreply\r\nx",
        "cas k 0 0 1 7 noreply\r\nx",
        "incr k 1 noreply",
        "decr k 1 noreply",
        "set k many 0 1 noreply\r\nx",
        "set k 0 0 many noreply",
        "set k 0 0 1 noreply\r\nx",
        "touch none soon noreply",
        "delete none noreply",
        "flush_all soon noreply",
        "verbosity 1 noreply",
        &format!("delete {long} noreply"),
        &format!("touch {long} 0 noreply"),
        &format!("set {long} 0 0 1 noreply\r\nx"),
        &format!("set large 1 0 {MAX_VALUE_BYTES} noreply\r\n{largest}"),
        &format!("set large 0 0 {} noreply\r\n{largest}x", MAX_VALUE_BYTES + 1),
    ] {
        client.says(&format!("{request}\r\nmn\r\n"), "MN\r\n").await;
    }
    // What was asked for before is answered.
    client.says("get k\r\ndelete none noreply\r\nget k\r\n", &"VALUE k 0 1\r\nx\r\nEND\r\n".repeat(2)).await;
    let keyed = "set noreply 0 0 1\r\nx\r\nget k noreply\r\ngets none noreply none\r\n";
    client
        .says(keyed, "STORED\r\nVALUE k 0 1\r\nx\r\nVALUE noreply 0 1\r\nx\r\nEND\r\nVALUE noreply 0 1 ")
        .await;
    let mut other = Client::connect(&cluster, 0).await;
    other.says("delete noreply\r\ndelete noreply\r\n", "DELETED\r\nNOT_FOUND\r\n").await;
    other.0.write_all(b"set k 0 0 1 noreply\r\nmore than one\r\n").await.unwrap();
    assert_eq!(other.rest().await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_too_large_takes_the_old_value_with_it() {
    let cluster = TestCluster::start(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let value = "x".repeat(MAX_VALUE_BYTES + 1);
    let largest = &value[1..];
    for request in [
        format!("set k 0 0 {}\r\n{value}", value.len()),
        format!("set k 7 0 {}\r\n{largest}", largest.len()),
        format!("ms k {}\r\n{value}", value.len()),
        format!("ms k {} F7 q\r\n{largest}", largest.len()),
    ] {
        client.says("set k 0 0 3\r\nold\r\n", "STORED\r\n").await;
        let answer = "SERVER_ERROR object too large for cache\r\nEND\r\n";
        client.says(&format!("{request}\r\nget k\r\n"), answer).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_may_name_any_number_of_keys() {
    // Some of the keys are here, the others are not.
    let cluster = TestCluster::start_with(2, |config| {
        config.replicas = 1;
        config.request_timeout = PATIENCE;
    })
    .await;
    let mut client = Client::connect(&cluster, 0).await;
    let value = "v".repeat(9_000);
    let keys: Vec<String> = (0..1_300).map(|n| format!("{n:060}")).collect();
    let sets: String = keys.iter().map(|key| format!("set {key} 0 0 9000 noreply\r\n{value}\r\n")).collect();
    client.says(&format!("{sets}mn\r\n"), "MN\r\n").await;
    let line = keys.join(" none ");
    let all: String = keys.iter().map(|key| format!("VALUE {key} 0 9000\r\n{value}\r\n")).collect();
    client.says(&format!("get {line}\r\nmn\r\n"), &format!("{all}END\r\nMN\r\n")).await;

    let (long, refusal) =
        ("k".repeat(251), "CLIENT_ERROR a key has at most 250 bytes and no control characters\r\n");
    client.says(&format!("get {long} {line}\r\nmn\r\n"), &format!("{refusal}MN\r\n")).await;
    // The values of the first part have been told when the last one shows what is wrong.
    client.0.write_all(format!("get {line} {long}\r\nmn\r\nquit\r\n").as_bytes()).await.unwrap();
    let said = client.rest().await;
    let told = said.strip_suffix(&format!("{refusal}MN\r\n")).expect("an error ends the answer");
    assert!(told.len() > 9_000 && all.starts_with(told));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn values_are_the_same_at_every_frontend_and_every_node() {
    let cluster = TestCluster::start(3).await;
    let mut redis = cluster.connect(2).await;
    let mut client = Client::connect(&cluster, 0).await;
    let large = "x".repeat(300_000);
    let set = format!("set large 0 0 {}\r\n{large}\r\n", large.len());
    client.says(&set, "STORED\r\n").await;
    eventually("the value is at the other door", async || {
        redis.get("large").await.unwrap().is_some_and(|value| value == large)
    })
    .await;
    redis.set("small", "v").await.unwrap();
    let mut there = Client::connect(&cluster, 2).await;
    there.says("get small\r\n", "VALUE small 0 1\r\nv\r\nEND\r\n").await;
    let many = "get large large large\r\n".repeat(20);
    let value = format!("VALUE large 0 {}\r\n{large}\r\n", large.len());
    let answer = format!("{}END\r\n", value.repeat(3)).repeat(20);
    client.says(&many, &answer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_begin_with_a_secret_is_let_go() {
    let cluster = TestCluster::start_with(1, guarded).await;
    for text in ["get k\r\n", "stats\r\n", "set k 0 0 9\r\napp wrong\r\n"] {
        let mut client = Client::connect(&cluster, 0).await;
        client.0.write_all(text.as_bytes()).await.unwrap();
        let said = client.rest().await;
        assert!(said.starts_with("CLIENT_ERROR ") && said.contains("authentic"), "{said}");
    }
    let mut client = Client::connect(&cluster, 0).await;
    let secret = format!("app {APP}");
    client.says(&format!("set any 0 0 {}\r\n{secret}\r\n", secret.len()), "STORED\r\n").await;
    client.says("get any\r\nset k 0 0 1\r\nv\r\n", "END\r\nSTORED\r\n").await;
    let mut reader = Client::connect(&cluster, 0).await;
    let secret = format!("probe {PROBE}");
    reader.says(&format!("set any 0 0 {}\r\n{secret}\r\n", secret.len()), "STORED\r\n").await;
    reader.says("set k 0 0 1 noreply\r\nw\r\nget k\r\n", "VALUE k 0 1\r\nv\r\nEND\r\n").await;
    reader
        .says(
            "delete k\r\ngat 5 k\r\n",
            &"CLIENT_ERROR user probe has the scope read, this needs write\r\n".repeat(2),
        )
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_with_noreply_waits_until_a_starting_node_has_found_its_cluster() {
    let mut cluster = TestCluster::prepare(3, |config| config.request_timeout = PATIENCE);
    cluster.start_node(0).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.says("set k 0 0 1 noreply\r\nx\r\n", "").await;
    cluster.start_node(1).await;
    cluster.start_node(2).await;
    cluster.wait_ready().await;
    client.says("mn\r\n", "MN\r\n").await;
    // The write was at ONE, and owners that were still starting get it later.
    assert_eq!(ask::<String>(&cluster.connect(0).await, "CL ALL GET k").await.unwrap(), "x");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_finds_no_cluster_closes_the_connection_of_a_write_with_noreply() {
    let mut cluster = TestCluster::prepare(3, |_| ());
    cluster.start_node(0).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.0.write_all(b"delete k noreply\r\nversion\r\nquit\r\n").await.unwrap();
    assert_eq!(client.rest().await, "");
}
