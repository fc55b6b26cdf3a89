//! Every change of credentials ends what they allowed, on every protocol.

use crate::{
    protocols::databases::{ask, check},
    security::{
        auth::{APP, by, channel, credentials},
        users::login,
    },
    support::{
        cluster::{PATIENCE, TestCluster, eventually},
        raw::Raw,
        rest_client::send,
    },
};
use futures::future::{BoxFuture, FutureExt as _, join_all};
use redis::aio::MultiplexedConnection;
use shoal_node::auth::Scope;
use shoal_proto::{
    copies::{self, ReadHints},
    wire::{
        commands::v1::{RunRequest, commands_client::CommandsClient},
        kv::v1::{self as kv, kv_client::KvClient, operation::Op},
        leases::v1::{AcquireRequest, leases_client::LeasesClient},
    },
};
use tokio::{task::JoinHandle, time::timeout};
use tokio_stream::StreamExt as _;
use tonic::{Code, Status, Streaming};

const SECRET: &str = "the-secret-of-the-user";

/// A node on which `user` has all permissions, from a file or by ACL, and its administrator.
async fn node(user: &'static str, is_in_file: bool) -> (TestCluster, MultiplexedConnection) {
    let all = [("app", Scope::Write, APP), (user, Scope::Write, SECRET)];
    let known = &all[..1 + usize::from(is_in_file)];
    let cluster = TestCluster::start_with(1, |config| config.credentials = credentials(known)).await;
    let mut admin = login(cluster.resp(0), "app", APP).await;
    if !is_in_file {
        check(&mut admin, &format!("ACL SETUSER {user} on >{SECRET} ~* &* +@all"), "OK").await;
    }
    (cluster, admin)
}

/// A connection that has sent `commands`, and read up to the line `last`.
async fn resp(cluster: &TestCluster, user: &str, commands: &str, last: &str) -> Raw {
    let mut client = Raw::connect(cluster.resp(0)).await;
    assert_eq!(client.ask(&[b"AUTH", user.as_bytes(), SECRET.as_bytes()]).await, "+OK");
    client.send(format!("{commands}\r\n").as_bytes()).await;
    client.until(last).await;
    client
}

async fn memcached(cluster: &TestCluster, user: &str) -> Raw {
    let mut client = Raw::connect(cluster.nodes[0].config.listen.memcached.unwrap()).await;
    let shown = format!("{user} {SECRET}");
    client.send(format!("set auth 0 0 {}\r\n{shown}\r\n", shown.len()).as_bytes()).await;
    client.until("STORED").await;
    client
}

/// A pipeline that has read the key `k`, and tracks it.
async fn pipeline(cluster: &TestCluster) -> Streaming<kv::PipelineResponse> {
    let get = Op::Get(kv::GetRequest { key: "k".into(), ..Default::default() });
    let operation = kv::Operation { id: ReadHints { hits: 0, track: true }.id(1), op: Some(get) };
    let message = kv::PipelineRequest { operations: vec![operation], sent_ms: 0 };
    let mut request = by(SECRET, tokio_stream::once(message).chain(tokio_stream::pending()));
    request.metadata_mut().insert(copies::HEADER, 1_u16.into());
    let mut replies = KvClient::new(channel(cluster).await).pipeline(request).await.unwrap().into_inner();
    replies.message().await.unwrap().unwrap();
    replies
}

fn assert_refused(status: &Status) {
    assert!(matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied), "{status}");
}

/// Commands that wait, on each protocol that has any. Each task ends once its command is closed or refused.
async fn waits(cluster: &TestCluster, admin: &mut MultiplexedConnection, user: &str) -> Vec<JoinHandle<()>> {
    assert!(ask(admin, "SHOAL.LEASE page FOR 600000").await.ends_with("granted]"));
    let mut waits: Vec<BoxFuture<'static, ()>> = Vec::new();
    for command in ["BLPOP jobs 0", "XREAD BLOCK 0 STREAMS events $", "SHOAL.LEASE page WAIT 60000"] {
        let mut client = resp(cluster, user, &format!("PING\r\n{command}"), "+PONG").await;
        waits.push(async move { assert_eq!(client.rest().await, "", "{command}") }.boxed());
    }
    for command in ["BLPOP jobs 0", "SHOAL.LEASE page WAIT 60000"] {
        let arguments = command.split(' ').map(Into::into).collect();
        let (mut client, request) = (
            CommandsClient::new(channel(cluster).await),
            by(SECRET, RunRequest { arguments, ..Default::default() }),
        );
        waits.push(async move { assert_refused(&client.run(request).await.unwrap_err()) }.boxed());
    }
    let request = by(SECRET, AcquireRequest { key: "page".into(), wait_ms: 60_000, ..Default::default() });
    let mut leases = LeasesClient::new(channel(cluster).await);
    waits.push(async move { assert_refused(&leases.acquire(request).await.unwrap_err()) }.boxed());
    let (http, bearer) = (cluster.http(0), format!("Bearer {SECRET}"));
    waits.push(Box::pin(async move {
        let reply =
            send(http, "POST", "/leases/page?waitMs=60000", &[("authorization", bearer.as_str())], b"").await;
        assert!(matches!(reply.status, 401 | 403), "{reply:?}");
    }));
    let waits = waits.into_iter().map(tokio::spawn).collect();
    eventually("all wait", async || {
        ["shoal_resp_blocked_clients", "shoal_lease_waits_total"].map(|it| cluster.metric(0, it)) == [3, 4]
    })
    .await;
    waits
}

/// Follows a change at once with a job, which nobody may take.
async fn assert_ended(admin: &mut MultiplexedConnection, waits: Vec<JoinHandle<()>>) {
    check(admin, "RPUSH jobs job; XADD events 1-1 a b", "1; 1-1").await;
    for ended in timeout(PATIENCE, join_all(waits)).await.expect("some still wait") {
        ended.unwrap();
    }
    check(admin, "LLEN jobs", "1").await;
}

/// Reads a stream up to its error.
async fn assert_stream_ends<T>(mut stream: Streaming<T>) {
    let error = async {
        while stream.message().await?.is_some() {}
        Ok::<(), Status>(())
    };
    assert_refused(&timeout(PATIENCE, error).await.expect("it goes on").unwrap_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_credential_ends_all_its_connections_waits_and_streams() {
    for (user, rule) in [("old", None), ("default", None), ("old", Some("off")), ("old", Some("resetpass"))] {
        let (cluster, mut admin) = node(user, rule.is_none()).await;
        let waits = waits(&cluster, &mut admin, user).await;
        let mut connections = vec![memcached(&cluster, user).await];
        for (commands, last) in [
            ("PING", "+PONG"),
            ("SUBSCRIBE news", ":1"),
            ("HELLO 3\r\nCLIENT TRACKING ON BCAST", "+OK"),
            ("MONITOR", "+OK"),
        ] {
            connections.push(resp(&cluster, user, commands, last).await);
        }
        let pipeline = pipeline(&cluster).await;
        let topology =
            KvClient::new(channel(&cluster).await).topology(by(SECRET, kv::TopologyRequest {})).await;
        match rule {
            Some(rule) => check(&mut admin, &format!("ACL SETUSER {user} {rule}"), "OK").await,
            None => {
                let others = [("app", Scope::Write, APP), ("default", Scope::Write, "another password")];
                assert!(cluster.node(0).auth().replace(credentials(&others)));
            }
        }
        ask(&mut admin, "PUBLISH news jobs").await;
        assert_ended(&mut admin, waits).await;
        for mut connection in connections {
            let rest = connection.rest().await;
            assert!(!rest.contains("jobs"), "{rest}");
        }
        assert_stream_ends(pipeline).await;
        assert_stream_ends(topology.unwrap().into_inner()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn more_permissions_end_no_wait() {
    let (cluster, mut admin) = node("old", false).await;
    check(&mut admin, "ACL SETUSER old resetkeys resetchannels -@all ~jobs +@list +@connection", "OK").await;
    for grant in ["~more:*", "+@hash", "&news", "allkeys"] {
        let mut worker = resp(&cluster, "old", "PING\r\nBLPOP jobs 0", "+PONG").await;
        eventually("it waits", async || cluster.metric(0, "shoal_resp_blocked_clients") == 1).await;
        check(&mut admin, &format!("ACL SETUSER old {grant}; RPUSH jobs job"), "OK; 1").await;
        worker.until("job").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fewer_permissions_end_what_needed_them_and_nothing_else() {
    for is_in_file in [true, false] {
        let (cluster, mut admin) = node("old", is_in_file).await;
        let waits = waits(&cluster, &mut admin, "old").await;
        let mut monitor = resp(&cluster, "old", "MONITOR", "+OK").await;
        let mut subscriber = resp(&cluster, "old", "SUBSCRIBE news", ":1").await;
        let mut tracking = resp(&cluster, "old", "HELLO 3\r\nCLIENT TRACKING ON", "+OK").await;
        let (mut idle, mut pipeline) = (memcached(&cluster, "old").await, pipeline(&cluster).await);
        check(&mut admin, "ACL SETUSER other on", "OK").await;
        assert!(!waits.iter().any(JoinHandle::is_finished));
        if is_in_file {
            cluster
                .node(0)
                .auth()
                .replace(credentials(&[("app", Scope::Write, APP), ("old", Scope::Read, SECRET)]));
        } else {
            check(&mut admin, "ACL SETUSER old resetkeys ~own -monitor", "OK").await;
            tracking.until("invalidate").await;
            assert_eq!(tracking.line().await, "_", "it would not hear of the keys that it has read");
        }
        assert_ended(&mut admin, waits).await;
        monitor.closed().await;
        check(&mut admin, "PUBLISH news more", "1").await;
        subscriber.until("more").await;
        assert_eq!(tracking.ask(&[b"PING"]).await, "+PONG");
        idle.send(b"get own\r\n").await;
        assert_eq!(idle.line().await, "END");
        let drops_copies = async {
            while !pipeline.message().await.unwrap().unwrap().take_copies().is_some_and(|it| it.all_changed) {
            }
        };
        timeout(PATIENCE, drops_copies).await.expect("it keeps its copies");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_whose_body_comes_after_the_change_is_refused() {
    let (cluster, mut admin) = node("old", false).await;
    let mut client = Raw::connect(cluster.http(0)).await;
    let head = format!(
        "PUT /cache/k HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {SECRET}\r\nexpect: 100-continue\r\n\
         content-type: application/octet-stream\r\ncontent-length: 1\r\n\r\n"
    );
    client.send(head.as_bytes()).await;
    assert_eq!([client.line().await, client.line().await], ["HTTP/1.1 100 Continue", ""]);
    check(&mut admin, "ACL DELUSER old", "1").await;
    client.send(b"v").await;
    assert_eq!(client.line().await, "HTTP/1.1 401 Unauthorized");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_that_removes_its_own_user_gets_the_answer_and_is_closed() {
    let (cluster, _admin) = node("old", false).await;
    let mut client = resp(&cluster, "old", "HELLO 3\r\nSUBSCRIBE news", "news").await;
    client.send(b"ACL DELUSER old\r\n").await;
    assert_eq!(client.rest().await, ":1\r\n:1\r\n");
}
