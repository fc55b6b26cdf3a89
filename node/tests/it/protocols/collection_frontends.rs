//! Collections over gRPC, REST, memcached and the command line.

use crate::{
    security::auth::{PROBE, guarded},
    support::{
        child::run,
        cluster::{PATIENCE, TestCluster, eventually, patient},
        raw::Raw,
        rest_client::{JSON, send},
    },
};
use bytes::Bytes;
use serde_json::{Value as Json, json};
use shoal_client::{
    CallOptions, Client, ClientConfig, ClientError, Consistency, Key, Value,
    collections::{Content, End, Order, ScoreRange},
};
use shoal_proto::wire::{
    atomic::v1::OperationNumber,
    collections::v1::{
        self as wire, collections_client::CollectionsClient, edit_request::Edit, read_request::Query,
        reply::Answer,
    },
    kv::v1::{self as kv, batch_get_response::item, kv_client::KvClient},
};
use std::{fmt::Debug, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::Code;

const HOUR: Duration = Duration::from_secs(3_600);
const PLAIN: &CallOptions = &CallOptions { consistency: None, timeout: None, tag: None };

fn key(name: &'static str) -> Key {
    Key::new(name).unwrap()
}

fn grpc(cluster: &TestCluster) -> String {
    cluster.nodes[0].config.listen.grpc.to_string()
}

async fn start(nodes: usize) -> (TestCluster, Client) {
    let cluster = TestCluster::start_with(nodes, |config| config.request_timeout = PATIENCE).await;
    let client = Client::connect(&[grpc(&cluster)], patient()).await.unwrap();
    (cluster, client.with_consistency(Consistency::Quorum))
}

#[track_caller]
fn is_invalid(answer: Result<impl Debug, ClientError>, words: &str) {
    assert!(matches!(&answer, Err(ClientError::Invalid(why)) if why.contains(words)), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_client_reads_and_edits_each_type() {
    let (mut cluster, client) = start(3).await;
    let hash = client.hash(key("h"));
    assert_eq!(hash.all().await, Ok(vec![]));
    hash.clone().with_ttl(2 * HOUR).set([("a", "1"), ("b", "")], None).await.unwrap();
    hash.set([("c", "x")], Some(HOUR)).await.unwrap();
    assert_eq!(hash.increment("a", -3).await, Ok(-2));
    assert_eq!(hash.get_many(["b", "z"]).await, Ok(vec![Some(Bytes::new()), None]));
    assert!(hash.field_ttl("c").await.unwrap() > Some(HOUR / 2));
    assert_eq!(hash.field_ttl("a").await, Ok(None));
    is_invalid(hash.clone().with_ttl(HOUR / 2).increment("c", 1).await, "not an integer");
    assert_eq!((hash.remove(["b", "c", "z"]).await, hash.length().await), (Ok(2), Ok(1)));
    let (content, outcome) = client.get_any(key("h"), PLAIN).await.unwrap();
    assert_eq!(content, Some(Content::Hash(vec![("a".into(), "-2".into())])));
    assert!(outcome.ttl > Some(HOUR) && outcome.reached == Consistency::Quorum, "{outcome:?}");

    let set = client.unordered_set(key("s"));
    assert_eq!((set.add(["a", "b", "a"]).await, set.remove(["a", "z"]).await), (Ok(2), Ok(1)));
    assert_eq!(set.contains_each(["a", "b"]).await, Ok(vec![false, true]));
    assert_eq!(set.members().await.unwrap(), ["b"]);
    is_invalid(set.add([""; 0]).await, "1 to 10000");
    is_invalid(set.add(vec![""; 20_000]).await, "at most 10000");
    is_invalid(client.hash(key("s")).all().await, "holds a set");
    is_invalid(client.hash(key("s")).get("a").await, "wrong kind");

    let board = client.sorted_set(key("z"));
    assert_eq!(board.add([("a", 1.0), ("b", 2.0), ("c", f64::INFINITY), ("NX", 0.0)]).await, Ok(4));
    assert_eq!((board.increment("a", 1.5).await, board.score("b").await), (Ok(2.5), Ok(Some(2.0))));
    assert_eq!((board.rank("a", Order::Descending).await, board.score("z").await), (Ok(Some(1)), Ok(None)));
    let range = ScoreRange { min: Some(2.0), order: Order::Descending, offset: 1, ..Default::default() };
    assert_eq!(board.range(range).await, Ok(vec![("a".into(), 2.5), ("b".into(), 2.0)]));
    is_invalid(board.add([("a", f64::NAN)]).await, "float");
    assert_eq!((board.remove(["a"]).await, board.length().await), (Ok(1), Ok(3)));

    let list = client.list(key("l"));
    assert_eq!(list.push(End::Back, ["c", "d", "e"]).await, Ok(3));
    let leader = client.explain(key("l")).await.unwrap().owners.remove(0).node_id;
    let leader = cluster.nodes.iter().position(|node| node.config.node_id == leader).unwrap();
    cluster.kill_node(leader).await;
    let moved = list.clone();
    assert_eq!(tokio::spawn(async move { moved.push(End::Front, ["b", "a"]).await }).await.unwrap(), Ok(5));
    list.trim(0, -2).await.unwrap();
    assert_eq!(list.range(1, 2).await.unwrap(), ["b", "c"]);
    assert_eq!(list.pop(End::Back, 9).await.unwrap(), ["d", "c", "b", "a"]);
    assert_eq!(list.pop(End::Front, 1).await, Ok(vec![]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_numbered_edit_takes_effect_once_and_malformed_ones_never() {
    let (cluster, client) = start(1).await;
    let mut service = CollectionsClient::connect(format!("http://{}", grpc(&cluster))).await.unwrap();
    let push = |count| wire::EditRequest {
        key: "l".into(),
        edit: Some(Edit::ListPush(wire::Push { items: vec![Bytes::new(); count], front: false })),
        ..Default::default()
    };
    let read = |query| wire::ReadRequest { query, ..Default::default() };
    let mut number = None;
    eventually("the owner takes a number", async || {
        let issued_ms =
            service.read(read(Some(Query::Whole(wire::Whole {})))).await.unwrap().get_ref().clock_ms;
        number = Some(OperationNumber { id: vec![7; 16].into(), issued_ms, first_attempt: false });
        service.edit(wire::EditRequest { number: number.clone(), ..push(1) }).await.is_ok()
    })
    .await;
    let repeated = service.edit(wire::EditRequest { number, ..push(1) }).await.unwrap();
    assert_eq!(repeated.into_inner().answer, Some(Answer::Number(1)));
    for (request, code) in [
        (wire::EditRequest::default(), Code::InvalidArgument),
        (wire::EditRequest { ttl_ms: u64::MAX, ..push(1) }, Code::InvalidArgument),
        (push(10_001), Code::InvalidArgument),
        (push(20_000), Code::ResourceExhausted),
    ] {
        assert_eq!(service.edit(request).await.unwrap_err().code(), code);
    }
    for query in [None, Some(Query::Length(wire::Length { r#type: 9 }))] {
        assert_eq!(service.read(read(query)).await.unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(client.list(key("l")).length().await, Ok(1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_needs_the_scope_write() {
    let cluster = TestCluster::start_with(1, guarded).await;
    let config = ClientConfig { token: PROBE.parse().ok(), ..patient() };
    let set = Client::connect(&[grpc(&cluster)], config).await.unwrap().unordered_set(key("s"));
    assert!(matches!(set.add(["a"]).await, Err(ClientError::PermissionDenied(_))));
    assert_eq!(set.contains("a").await, Ok(false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_frontend_shows_a_collection_as_a_string() {
    let (cluster, client) = start(1).await;
    client.hash(key("h")).set([("a", "1\n")], None).await.unwrap();
    client.set(key("k"), Value::new("v").unwrap(), None, PLAIN).await.unwrap();

    is_invalid(client.get(key("h"), PLAIN).await, "holds a hash");
    is_invalid(client.get_with_revision(key("h"), PLAIN).await, "holds a hash");
    let mut service = KvClient::connect(format!("http://{}", grpc(&cluster))).await.unwrap();
    let refused = service.get(kv::GetRequest { key: "h".into(), ..Default::default() }).await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
    let batch = kv::BatchGetRequest { keys: vec!["h".into(), "k".into()], ..Default::default() };
    let items = service.batch_get(batch).await.unwrap().into_inner().items;
    assert!(
        matches!(&items[0].result, Some(item::Result::Failure(it)) if it.kind() == kv::failure::Kind::Invalid)
    );
    assert!(matches!(&items[1].result, Some(item::Result::Answer(_))));

    let many = send(cluster.http(0), "GET", "/cache?keys=k,h", &[], b"").await;
    assert_eq!((many.status, &many.json()["key"]), (422, &json!("h")));
    let bytes =
        send(cluster.http(0), "GET", "/cache/h", &[("accept", "application/octet-stream")], b"").await;
    assert_eq!(bytes.status, 422);

    let address = cluster.nodes[0].config.listen.memcached.unwrap();
    let mut text = Raw::connect(address).await;
    for (request, answer) in [
        ("get h", "END"),
        ("gats 1 h", "END"),
        ("mg h v", "EN"),
        ("add h 0 0 1\r\nx", "NOT_STORED"),
        ("append h 0 0 1\r\nx", "NOT_STORED"),
        ("replace h 0 0 1\r\nx", "NOT_STORED"),
        ("cas h 0 0 1 5\r\nx", "NOT_FOUND"),
        ("md h C5", "EX"),
        ("incr h 1", "CLIENT_ERROR cannot increment or decrement non-numeric value"),
    ] {
        text.send(format!("{request}\r\n").as_bytes()).await;
        assert_eq!(text.line().await.trim_end(), answer, "{request}");
    }
    let mut binary = TcpStream::connect(address).await.unwrap();
    binary.write_all(&[&[0x80, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1][..], &[0; 12], b"h"].concat()).await.unwrap();
    assert_eq!(binary.read_u64().await.unwrap() & 0xffff, 1, "the status is a miss");

    let node = grpc(&cluster);
    let shoal = async |words: &[&str]| run(&[words, &["--node", node.as_str()]].concat(), b"").await;
    assert_eq!(shoal(&["get", "h"]).await.text(), "a\t1\\n\n");
    assert_eq!(
        shoal(&["get", "h", "--json"]).await.json()["hash"],
        json!([{ "field": "a", "value": "1\n" }])
    );
    assert_eq!(shoal(&["ttl", "h"]).await.text(), "never expires\n");
    assert!(shoal(&["mget", "h"]).await.stderr.contains("holds a hash"));
    assert_eq!(shoal(&["explain", "h", "--json"]).await.json()["type"], "hash");

    text.send(b"delete h\r\n").await;
    assert_eq!(text.line().await.trim_end(), "DELETED");
}

/// A target, the body of a POST, and the answer or the status of a problem.
const DIALOGUE: &str = r#"
/hashes/h?ttlSeconds=900 | {"set":{"fields":{"a":"1","b,":"x"}}} | {"stored":true}
/hashes/h | {"increment":{"field":"a","amount":2}} | {"value":3}
/hashes/h?fields=b%2C,z&consistency=all | | {"values":["x",null]}
/hashes/h | {"remove":["b,","z"]} | {"removed":1}
/sets/s | {"add":["a","b"]} | {"added":2}
/sets/s | {"remove":["a"]} | {"removed":1}
/sets/s?members=a,b | | {"contains":[false,true]}
/cache/s | | {"type":"set","members":["b"]}
/sorted-sets/z | {"add":{"a":1,"b":2.5,"c":1e308}} | {"added":3}
/sorted-sets/z | {"increment":{"member":"c","amount":1e308}} | {"score":"inf"}
/sorted-sets/z?max=9&order=desc&limit=1 | | {"members":[{"member":"b","score":2.5}]}
/ranks/z?member=c | | {"rank":2,"score":"inf"}
/ranks/z?member=x | | {"rank":null,"score":null}
/sorted-sets/z | {"remove":["a","c"]} | {"removed":2}
/cache/z | | {"type":"zset","members":[{"member":"b","score":2.5}]}
/lists/l | {"pushFront":["c","b","a"]} | {"length":4}
/lists/l | {"popBack":1} | {"items":[{"base64":"/w=="}]}
/lists/l | {"trim":{"start":1,"stop":-1}} | {"trimmed":true}
/lists/l?start=-1 | | {"items":["c"]}
/lengths/l?type=list | | {"length":2}
/cache/l | | {"type":"list","items":["b","c"]}
/lists/h | | 422
/sets/h | {"add":["a"]} | 422
/sets/s | {"add":[]} | 400
/sets/s | {"add":["a"],"remove":["b"]} | 400
/sets/s?ttlSeconds=0 | {"add":["a"]} | 400
/hashes/h | {"set":{"fields":{}}} | 400
/hashes/h | {"set":{"fields":{"a":"1"},"ttl":1}} | 400
/hashes/h | | 400
/sorted-sets/z?min=nan | | 400
/lengths/l?type=tree | | 400
/cache/h | | {"type":"hash","fields":{"a":"3"}}
/hashes/h | {"set":{"fields":{"brief":"x"},"ttlSeconds":1}} | {"stored":true}
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rest_reads_and_edits_each_type() {
    let (cluster, client) = start(1).await;
    client.list(key("l")).push(End::Back, [b"\xff"]).await.unwrap();
    for line in DIALOGUE.trim().lines() {
        let [target, body, expected] = line.split('|').map(str::trim).collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let method = if body.is_empty() { "GET" } else { "POST" };
        let reply = send(cluster.http(0), method, target, &[JSON], body.as_bytes()).await;
        let answer = if reply.status == 200 { reply.json() } else { reply.status.into() };
        assert_eq!(answer, expected.parse::<Json>().unwrap(), "{line}: {}", reply.text());
    }
    let mut copy = send(cluster.http(0), "GET", "/cache/h", &[], b"").await;
    assert!(copy.header("shoal-ttl-ms").parse::<u64>().unwrap() > 600_000);
    eventually("a client that validates its copy sees the field expire", async || {
        let reply =
            send(cluster.http(0), "GET", "/cache/h", &[("if-none-match", copy.header("etag"))], b"").await;
        if reply.status == 200 {
            copy = reply;
        }
        copy.json()["fields"] == json!({ "a": "3" })
    })
    .await;
}
