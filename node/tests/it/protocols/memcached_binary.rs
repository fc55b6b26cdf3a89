//! The memcached frontend, as clients of the binary protocol speak to it.

use crate::{
    security::auth::{APP, PROBE, guarded},
    support::{
        cluster::{PATIENCE, TestCluster},
        raw::Raw,
    },
};
use shoal_proto::types::MAX_VALUE_BYTES;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

const GET: u8 = 0x00;
const SET: u8 = 0x01;
const ADD: u8 = 0x02;
const REPLACE: u8 = 0x03;
const DELETE: u8 = 0x04;
const INCREMENT: u8 = 0x05;
const DECREMENT: u8 = 0x06;
const QUIT: u8 = 0x07;
const FLUSH: u8 = 0x08;
const GET_Q: u8 = 0x09;
const NOOP: u8 = 0x0a;
const VERSION: u8 = 0x0b;
const GET_K: u8 = 0x0c;
const GET_KQ: u8 = 0x0d;
const PREPEND: u8 = 0x0f;
const STAT: u8 = 0x10;
const SET_Q: u8 = 0x11;
const DELETE_Q: u8 = 0x14;
const APPEND_Q: u8 = 0x19;
const TOUCH: u8 = 0x1c;
const GAT: u8 = 0x1d;
const GAT_Q: u8 = 0x1e;
const MECHANISMS: u8 = 0x20;
const AUTH: u8 = 0x21;

/// A request: its opcode, extras, key and value.
fn packet(opcode: u8, extras: &[u8], key: &str, value: &[u8]) -> Vec<u8> {
    let body = extras.len() + key.len() + value.len();
    let mut bytes = vec![0x80, opcode];
    bytes.extend((key.len() as u16).to_be_bytes());
    bytes.extend([extras.len() as u8, 0, 0, 0]);
    bytes.extend((body as u32).to_be_bytes());
    bytes.extend([0, 0, 0, opcode, 0, 0, 0, 0, 0, 0, 0, 0]);
    [&bytes, extras, key.as_bytes(), value].concat()
}

fn set(opcode: u8, key: &str, value: &[u8]) -> Vec<u8> {
    packet(opcode, &[0, 0, 0, 5, 0, 0, 0, 60], key, value)
}

fn ask(opcode: u8, key: &str) -> Vec<u8> {
    packet(opcode, &[], key, &[])
}

/// What an answer says: its opcode, its status, and its extras, key and value as text.
#[derive(Debug, PartialEq)]
struct ResponsePacket(u8, u16, String, String, String);

fn told(opcode: u8, status: u16, key: &str, value: &str) -> ResponsePacket {
    let extras = if [GET, GET_Q, GET_K, GET_KQ, GAT, GAT_Q].contains(&opcode) && status == 0 {
        "\0\0\0\x05"
    } else {
        ""
    };
    ResponsePacket(opcode, status, extras.into(), key.into(), value.into())
}

struct Client(TcpStream);

impl Client {
    async fn connect(cluster: &TestCluster, node: usize) -> Self {
        Self(TcpStream::connect(cluster.nodes[node].config.listen.memcached.unwrap()).await.unwrap())
    }

    async fn send(&mut self, requests: &[Vec<u8>]) {
        self.0.write_all(&requests.concat()).await.unwrap();
    }

    /// The next answer; `None` once the connection is closed.
    async fn next(&mut self) -> Option<ResponsePacket> {
        let read = async {
            let mut head = [0; 24];
            self.0.read_exact(&mut head).await.ok()?;
            let [0x81, opcode, key, key_low, extras, _, status, status_low, a, b, c, d, 0, 0, 0, same, ..] =
                head
            else {
                panic!("{head:?}")
            };
            assert_eq!(same, opcode, "what was sent along comes back");
            let mut body = vec![0; u32::from_be_bytes([a, b, c, d]) as usize];
            self.0.read_exact(&mut body).await.ok()?;
            let key = usize::from(extras) + usize::from(u16::from_be_bytes([key, key_low]));
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            let (extras, rest) = body.split_at(extras.into());
            let (key, value) = rest.split_at(key - extras.len());
            Some(ResponsePacket(
                opcode,
                u16::from_be_bytes([status, status_low]),
                text(extras),
                text(key),
                text(value),
            ))
        };
        timeout(PATIENCE, read).await.expect("no answer")
    }

    /// Sends requests and expects exactly these answers.
    async fn says(&mut self, requests: &[Vec<u8>], answers: &[ResponsePacket]) {
        self.send(requests).await;
        for answer in answers {
            assert_eq!(self.next().await.as_ref(), Some(answer));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packets_do_what_their_clients_expect() {
    let cluster = TestCluster::start(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    let (noop, missing) = (ask(NOOP, ""), |opcode| told(opcode, 1, "", "Not found"));
    let done = |opcode| told(opcode, 0, "", "");
    client.says(&[set(SET, "k", b"v1")], &[done(SET)]).await;
    client
        .says(&[ask(GET, "k"), ask(GET_K, "k")], &[told(GET, 0, "", "v1"), told(GET_K, 0, "k", "v1")])
        .await;
    client.says(&[ask(GET, "none"), ask(GET_K, "none")], &[missing(GET), told(GET_K, 1, "none", "")]).await;
    let quiet = [ask(GET_Q, "k"), ask(GET_Q, "none"), ask(GET_KQ, "none"), ask(GET_KQ, "k"), noop.clone()];
    client.says(&quiet, &[told(GET_Q, 0, "", "v1"), told(GET_KQ, 0, "k", "v1"), done(NOOP)]).await;
    let soon = [0, 0, 0, 60];
    client
        .says(
            &[
                packet(TOUCH, &soon, "k", &[]),
                packet(TOUCH, &soon, "none", &[]),
                packet(GAT, &soon, "k", &[]),
                packet(GAT_Q, &soon, "none", &[]),
            ],
            &[done(TOUCH), missing(TOUCH), told(GAT, 0, "", "v1")],
        )
        .await;
    let writes =
        [set(SET_Q, "j", b"v2"), ask(DELETE_Q, "j"), ask(DELETE_Q, "j"), ask(DELETE, "k"), ask(DELETE, "k")];
    client.says(&writes, &[missing(DELETE_Q), done(DELETE), missing(DELETE)]).await;

    let mut lines = Raw::connect(cluster.nodes[0].config.listen.memcached.unwrap()).await;
    client.says(&[set(SET, "k", b"v3")], &[done(SET)]).await;
    lines.send(b"get k\r\n").await;
    assert_eq!([lines.line().await, lines.line().await, lines.line().await], ["VALUE k 5 2", "v3", "END"]);
    lines.send(b"version\r\n").await;
    let version = lines.line().await.strip_prefix("VERSION ").unwrap().to_owned();
    client.says(&[ask(VERSION, "")], &[told(VERSION, 0, "", &version)]).await;
    client.says(&[ask(STAT, "settings")], &[]).await;
    assert_eq!(client.next().await.unwrap().3, "maxbytes");
    assert_eq!(client.next().await.unwrap().3, "maxconns");
    client.says(&[], &[done(STAT)]).await;
    lines.send(b"stats\r\n").await;
    lines.until("STAT cmd_set 3").await;
    lines.until(&format!("STAT version {version}")).await;

    client.says(&[ask(FLUSH, ""), ask(GET, "k")], &[done(FLUSH), missing(GET)]).await;
    client.says(&[ask(QUIT, ""), noop], &[done(QUIT)]).await;
    assert_eq!(client.next().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packets_read_and_write_in_one_step() {
    let cluster = TestCluster::start_with(1, |config| config.request_timeout = PATIENCE).await;
    let mut client = Client::connect(&cluster, 0).await;
    let count = |opcode, key, delta: u64, exptime: u32| {
        packet(
            opcode,
            &[&delta.to_be_bytes()[..], &7u64.to_be_bytes(), &exptime.to_be_bytes()].concat(),
            key,
            &[],
        )
    };
    client.send(&[set(ADD, "k", b"0")]).await;
    let mut added = [0; 24];
    client.0.read_exact(&mut added).await.unwrap();
    let with_token = |request: Vec<u8>| [&request[..16], &added[16..], &request[24..]].concat();
    let exists = "Data exists for key.";
    for (request, status, value) in [
        (set(ADD, "k", b"x"), 2, exists),
        (with_token(set(SET, "k", b"1")), 0, ""),
        (with_token(set(SET, "k", b"x")), 2, exists),
        (with_token(ask(DELETE, "k")), 2, exists),
        (count(INCREMENT, "k", 2, 0), 0, "\0\0\0\0\0\0\0\x03"),
        (packet(PREPEND, &[], "k", b"x"), 0, ""),
        (count(INCREMENT, "k", 1, 0), 6, "cannot increment or decrement non-numeric value"),
        (set(REPLACE, "n", b"x"), 1, "Not found"),
        (packet(APPEND_Q, &[], "n", b"x"), 5, "Not stored."),
        (count(DECREMENT, "n", 9, u32::MAX), 1, "Not found"),
        (count(DECREMENT, "n", 9, 0), 0, "\0\0\0\0\0\0\0\x07"),
        (count(DECREMENT, "n", 9, 0), 0, "\0\0\0\0\0\0\0\0"),
    ] {
        let answer = told(request[1], status, "", value);
        client.says(&[request], &[answer]).await;
    }
    client.says(&[packet(APPEND_Q, &[], "k", b"y"), ask(GET, "k")], &[told(GET, 0, "", "x3y")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_be_done_is_told_by_a_status_at_once() {
    let cluster = TestCluster::start(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.says(&[ask(MECHANISMS, "")], &[told(MECHANISMS, 0x81, "", "unknown command")]).await;
    client.says(&[ask(GET, &"k".repeat(251))], &[told(GET, 4, "", "invalid arguments")]).await;
    let (value, too_large) = (vec![b'x'; MAX_VALUE_BYTES + 1], "object too large for cache");
    for value in [&value[..], &value[1..]] {
        let requests = [set(SET_Q, "k", b"old"), set(SET_Q, "k", value), ask(GET, "k")];
        client.says(&requests, &[told(SET_Q, 3, "", too_large), told(GET, 1, "", "Not found")]).await;
    }
    client.send(&[ask(NOOP, ""), b"get k\r\n".to_vec()]).await;
    assert_eq!(client.next().await, Some(told(NOOP, 0, "", "")));
    assert_eq!(client.next().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_keys_are_read_together_wherever_they_are() {
    // Some of the keys are here, the others are not.
    let cluster = TestCluster::start_with(2, |config| {
        config.replicas = 1;
        config.request_timeout = PATIENCE;
    })
    .await;
    let mut client = Client::connect(&cluster, 0).await;
    let (keys, value) = ((0..300).map(|n| format!("key-{n}")), "v".repeat(40_000));
    let sets = keys.clone().map(|key| set(SET_Q, &key, value.as_bytes())).chain([ask(NOOP, "")]);
    client.says(&sets.collect::<Vec<_>>(), &[told(NOOP, 0, "", "")]).await;
    let gets = keys.clone().flat_map(|key| [ask(GET_KQ, &key), ask(GET_KQ, "none")]).chain([ask(NOOP, "")]);
    let answers = keys.map(|key| told(GET_KQ, 0, &key, &value)).chain([told(NOOP, 0, "", "")]);
    client.says(&gets.collect::<Vec<_>>(), &answers.collect::<Vec<_>>()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_user_proves_who_it_is_by_sasl_plain() {
    let cluster = TestCluster::start_with(1, guarded).await;
    let login =
        |user: &str, secret: &str| packet(AUTH, &[], "PLAIN", format!("\0{user}\0{secret}").as_bytes());
    for request in [ask(GET, "k"), ask(STAT, ""), ask(NOOP, ""), login("app", "wrong"), ask(0x77, "")] {
        let mut client = Client::connect(&cluster, 0).await;
        client.send(&[request]).await;
        assert_eq!(client.next().await.unwrap().1, 0x20);
        assert_eq!(client.next().await, None);
    }
    let mut app = Client::connect(&cluster, 0).await;
    app.says(&[ask(MECHANISMS, "")], &[told(MECHANISMS, 0, "", "PLAIN")]).await;
    let authenticated = [told(AUTH, 0, "", "Authenticated")];
    app.says(&[login("app", APP)], &authenticated).await;
    app.says(&[set(SET, "k", b"v")], &[told(SET, 0, "", "")]).await;
    let mut probe = Client::connect(&cluster, 0).await;
    probe.says(&[login("probe", PROBE)], &authenticated).await;
    let refusal = "user probe has the scope read, this needs write";
    let requests = [set(SET_Q, "k", b"w"), ask(FLUSH, ""), ask(GET, "k")];
    let answers = [told(SET_Q, 0x20, "", refusal), told(FLUSH, 0x20, "", refusal), told(GET, 0, "", "v")];
    probe.says(&requests, &answers).await;

    let mut admin = Raw::connect(cluster.resp(0)).await;
    admin.ask(&[b"AUTH", b"app", APP.as_bytes()]).await;
    assert_eq!(admin.ask(&[b"ACL", b"SETUSER", b"shop", b"on", b">p", b"~k", b"+get"]).await, "+OK");
    probe.says(&[login("shop", "p")], &authenticated).await;
    let refusal = told(GET, 0x20, "", "User shop has no permissions to access the 'j' key");
    probe.says(&[ask(GET, "k"), ask(GET, "j")], &[told(GET, 0, "", "v"), refusal]).await;
}
