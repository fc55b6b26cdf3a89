//! Commands run where their value lies. Proxies between the nodes count what travels.

use crate::{
    atomic::series::pipeline,
    support::{
        cluster::{PATIENCE, TestCluster, ask, owners},
        raw::Raw,
    },
};
use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

/// Values consist of this byte, which is rare in other messages.
const MARK: char = '~';
const VALUE_BYTES: usize = 30_000;
/// It shares its zone with node 0.
const COORDINATOR: usize = 3;

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    marks: &AtomicUsize,
) -> io::Result<()> {
    let mut buffer = vec![0; 64 << 10];
    while let count @ 1.. = from.read(&mut buffer).await? {
        let runs = buffer[..count].chunks_exact(8).filter(|run| **run == [MARK as u8; 8]);
        marks.fetch_add(8 * runs.count(), SeqCst);
        to.write_all(&buffer[..count]).await?;
    }
    to.shutdown().await
}

async fn proxy(listener: TcpListener, node: SocketAddr, marks: Arc<AtomicUsize>) {
    while let Ok((mut client, _)) = listener.accept().await {
        let marks = marks.clone();
        tokio::spawn(async move {
            let mut server = TcpStream::connect(node).await?;
            client.set_nodelay(true).and(server.set_nodelay(true))?;
            let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
            tokio::try_join!(copy(from_client, to_server, &marks), copy(from_server, to_client, &marks))
        });
    }
}

/// Four nodes in three zones, the bytes of values that each has been sent or asked for, and keys that the coordinator does not own.
async fn start() -> (TestCluster, [Arc<AtomicUsize>; 4], Vec<String>) {
    let mut cluster = TestCluster::prepare(4, |config| {
        (config.read_patience, config.request_timeout) = (PATIENCE, PATIENCE)
    });
    let marks: [Arc<AtomicUsize>; 4] = Default::default();
    for (node, marks) in marks.iter().enumerate() {
        let (listener, config) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), &mut cluster.nodes[node].config);
        (config.advertise.grpc, config.zone) =
            (listener.local_addr().unwrap().to_string(), format!("z{}", node % 3));
        tokio::spawn(proxy(listener, config.listen.grpc, marks.clone()));
        cluster.start_node(node).await;
    }
    cluster.wait_known().await;
    let (addresses, mut keys) =
        (Vec::from_iter(cluster.nodes.iter().map(|node| node.config.listen)), Vec::new());
    for key in (0..).map(|number| format!("key{number}")) {
        if !owners(&addresses, &key).await.contains(&COORDINATOR) {
            keys.push(key);
        }
        if keys.len() == 6 {
            break;
        }
    }
    (cluster, marks, keys)
}

fn value() -> String {
    MARK.to_string().repeat(VALUE_BYTES)
}

fn take(marks: &[Arc<AtomicUsize>; 4]) -> [usize; 4] {
    marks.each_ref().map(|marks| marks.swap(0, SeqCst))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_needs_no_value_moves_none() {
    let (cluster, marks, keys) = start().await;
    let mut client = Raw::connect(cluster.resp(COORDINATOR)).await;
    for (key, level) in keys.iter().zip(["ONE", "QUORUM", "ALL"]) {
        assert_eq!(pipeline(&mut client, &format!("CL ALL SET {key} {}", value())).await, ["OK"]);
        assert!(take(&marks).iter().sum::<usize>() > 2 * VALUE_BYTES, "the proxies see values");
        // An owner that is still to get a change would differ, and be repaired with the value.
        let lines = "EXISTS K; STRLEN K; TYPE K; TTL K; GETRANGE K 0 1; CL ALL EXPIREAT K 4000000000; EXPIRETIME K; \
            CL ALL PERSIST K; TTL K; DEL K; EXISTS K";
        let replies =
            pipeline(&mut client, &format!("CL {level}; {}", lines.replace(" K", &format!(" {key}")))).await;
        assert_eq!(replies.join(" "), "OK 1 30000 string -1 ~~ 1 4000000000 1 -1 1 0", "at {level}");
        assert_eq!(take(&marks), [0; 4], "at {level}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_asks_the_owner_in_its_own_zone() {
    let (cluster, marks, keys) = start().await;
    let client = cluster.connect(COORDINATOR).await;
    for key in &keys {
        ask::<()>(&client, &format!("CL ALL SET {key} {}", value())).await.unwrap();
    }
    take(&marks);
    for key in &keys {
        assert!(ask::<String>(&client, &format!("GET {key}")).await.unwrap() == value());
    }
    let [near, far @ ..] = take(&marks);
    assert!(near > (keys.len() - 1) * VALUE_BYTES && far == [0; 3], "{near}, {far:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_or_a_rename_of_a_long_string_moves_only_the_change() {
    let (cluster, marks, keys) = start().await;
    let mut client = Raw::connect(cluster.resp(COORDINATOR)).await;
    let len = (VALUE_BYTES + 1).to_string();
    let edits = [
        ("APPEND K x", &*len),
        ("SETRANGE K 9 y", &len),
        ("SETBIT K 0 1", "0"),
        ("EXPIRE K 900", "1"),
        ("RENAME K O", "OK"),
    ];
    let mut moved_whole = edits.map(|_| 0);
    for slot in &keys {
        let [key, other] = ["a", "b"].map(|name| format!("{{{slot}}}{name}"));
        assert_eq!(pipeline(&mut client, &format!("CL ALL; SET {key} {}", value())).await, ["OK", "OK"]);
        take(&marks);
        for ((line, reply), moved_whole) in edits.iter().zip(&mut moved_whole) {
            let line = line.replace(" K", &format!(" {key}")).replace(" O", &format!(" {other}"));
            assert_eq!(pipeline(&mut client, &line).await, [*reply]);
            *moved_whole += usize::from(take(&marks).iter().sum::<usize>() >= VALUE_BYTES / 10);
        }
        let read = pipeline(&mut client, &format!("GETRANGE {other} 8 10; STRLEN {other}")).await;
        assert_eq!(read, ["~y~", &len]);
    }
    // A round during which its vnode settles is repeated, and the owners then exchange the value of its undecided edit.
    assert!(moved_whole.iter().all(|times| *times < keys.len() / 2), "{moved_whole:?} of {edits:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_of_several_keys_of_one_slot_runs_at_an_owner() {
    let (cluster, marks, keys) = start().await;
    let mut client = Raw::connect(cluster.resp(COORDINATOR)).await;
    let [large, small] = ["a", "b"].map(|name| format!("{{{}}}{name}", keys[0]));
    let fill = format!("CL ALL; SADD {large} both {}; SADD {small} both other", value());
    assert_eq!(pipeline(&mut client, &fill).await, ["OK", "2", "2"]);
    take(&marks);
    for level in ["ONE", "QUORUM"] {
        assert_eq!(pipeline(&mut client, &format!("CL {level} SINTERCARD 2 {large} {small}")).await, ["1"]);
        assert_eq!(take(&marks), [0; 4], "at {level}");
    }
}
